//! How long a member without data waits for the other voters. A short limit misses a slow machine, and a long one lets
//! each look wait for a dead one. So the limit follows the time of replies that are awaited beside the looks.
//!
//! Effects: TCP connections, on a thread; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use kafka_node_core::supervisor::limits;

use crate::client::connection::dial::{self, NoConnection};
use crate::client::connection::exchange::exchange;
use crate::client::connection::parallel::in_parallel;
use crate::machine::background::{block_on, spawn};
use crate::machine::deadline::Deadline;

/// A measurement has two round trips, and a request with a login up to six.
const FACTOR: u32 = 3;

#[derive(Default)]
pub(super) struct Pace {
    /// The time of the last reply from each address. A measurement has a clone while it runs.
    times: Arc<Mutex<BTreeMap<String, Duration>>>,
}

impl Pace {
    /// The limit of one exchange, which is at least the `usual` one.
    pub(super) fn limit(&self, usual: Duration) -> Duration {
        let slowest = self.times.lock().unwrap_or_else(PoisonError::into_inner).values().max().copied();
        (slowest.unwrap_or_default() * FACTOR).clamp(usual, limits::VOTER_OF_EMPTY_MEMBER)
    }

    /// Begins a measurement, unless one runs.
    pub(super) fn measure(&self, addresses: Vec<String>) {
        if Arc::strong_count(&self.times) > 1 {
            return;
        }
        let requests = Vec::from_iter(addresses.into_iter().map(|address| {
            let times = Arc::clone(&self.times);
            async move {
                let begun = Instant::now();
                if responds(&address).await {
                    times.lock().unwrap_or_else(PoisonError::into_inner).insert(address, begun.elapsed());
                }
            }
        }));
        let all = async move || drop(in_parallel(requests.into_iter()).await);
        spawn(move || block_on(Deadline::after(limits::VOTER_OF_EMPTY_MEMBER), all));
    }
}

/// Whether a supervisor replies, a JVM closes the connection, or the machine refuses it.
async fn responds(address: &str) -> bool {
    exchange(address.to_owned(), b"", limits::VOTER_OF_EMPTY_MEMBER).await.is_some()
        || matches!(dial::connect(address).await, Err(NoConnection::Refused))
}
