//! Runs requests to several nodes at the same time, for `quorum`, `snapshot` and `runtime::probes`.
//!
//! Effects: starts tasks; the clock for time limits.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{timeout, timeout_at};

use crate::machine::deadline::Deadline;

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

/// The first success of two requests, or both errors. The second starts when the first has failed, or has taken
/// `head_start`. The first can still win after that.
pub(crate) async fn first_success<T, E>(
    first: impl Future<Output = Result<T, E>>,
    head_start: Duration,
    second: impl Future<Output = Result<T, E>>,
) -> Result<T, [E; 2]> {
    let mut first = pin!(first);
    let mut second = pin!(second);
    let of_first = match timeout(head_start, &mut first).await {
        Ok(result) => result,
        Err(_) => tokio::select! {
            result = &mut first => result,
            result = &mut second => return match result {
                Ok(answer) => Ok(answer),
                Err(other) => first.await.map_err(|error| [error, other]),
            },
        },
    };
    match of_first {
        Ok(answer) => Ok(answer),
        Err(error) => second.await.map_err(|other| [error, other]),
    }
}

/// The results that arrive until `grace` after the first success, or until `deadline`.
pub(crate) async fn without_laggards<T: 'static, E: 'static>(
    mut requests: JoinSet<Result<T, E>>,
    grace: Duration,
    mut deadline: Deadline,
) -> Vec<Result<T, E>> {
    let mut results = Vec::new();
    while let Ok(Some(result)) = timeout_at(deadline.into(), requests.join_next()).await {
        if matches!(result, Ok(Ok(_))) {
            deadline = deadline.min(Deadline::after(grace));
        }
        results.extend(result);
    }
    results
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    type Answer = Result<u8, u8>;
    const LONG: Duration = Duration::from_secs(3600);

    async fn late(answer: Answer) -> Answer {
        tokio::time::sleep(Duration::from_millis(10)).await;
        answer
    }

    #[tokio::test]
    async fn one_request_that_hangs_or_fails_does_not_decide() {
        assert_eq!(first_success(late(Ok(1)), LONG, ready(Ok(2))).await, Ok(1));
        assert_eq!(first_success(pending(), Duration::ZERO, late(Ok(2))).await, Ok(2));
        assert_eq!(first_success(ready(Err(1)), LONG, late(Ok(2))).await, Ok(2));
        assert_eq!(first_success(late(Ok(1)), Duration::ZERO, ready(Err(2))).await, Ok(1));
        assert_eq!(first_success(late(Err(1)), Duration::ZERO, ready(Err(2))).await, Err([1, 2]));
    }

    #[tokio::test]
    async fn only_a_success_ends_the_wait_for_a_request_that_hangs() {
        let mut requests = JoinSet::new();
        requests.spawn(pending());
        requests.spawn(ready(Err(1)));
        requests.spawn(late(Ok(2)));
        assert_eq!(without_laggards(requests, Duration::ZERO, Deadline::after(LONG)).await, [Err(1), Ok(2)]);
    }
}
