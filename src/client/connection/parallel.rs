//! Runs requests to several nodes at the same time, for `quorum`, `snapshot` and `runtime::probes`.
//!
//! Effects: starts tasks.

use std::collections::BTreeMap;

use tokio::task::JoinSet;

/// Runs all requests concurrently and returns their results in order; `None` for a request whose code panicked.
/// Cancelled with the caller.
pub async fn in_parallel<T: Send + 'static>(
    requests: impl Iterator<Item = impl Future<Output = T> + Send + 'static>,
) -> Vec<Option<T>> {
    let mut tasks = JoinSet::new();
    for (index, request) in requests.enumerate() {
        tasks.spawn(async move { (index, request.await) });
    }
    let (count, mut results) = (tasks.len(), BTreeMap::new());
    while let Some(result) = tasks.join_next().await {
        results.extend(result);
    }
    (0..count).map(|index| results.remove(&index)).collect()
}
