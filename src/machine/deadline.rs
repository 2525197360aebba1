//! Time limits that span several steps, and the loop in which a command waits for something.
//!
//! Effects: reads the clock, and sleeps.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::{Duration, Instant};

use tokio::time::sleep;

/// The moment at which a time limit ends. It does not move when the system clock is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(Instant);

impl Deadline {
    pub fn after(limit: Duration) -> Deadline {
        Deadline(Instant::now() + limit)
    }

    /// The remaining time. A request with no time left fails at once with a timeout.
    pub fn left(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }

    pub fn is_over(self) -> bool {
        self.left().is_zero()
    }
}

impl From<Deadline> for tokio::time::Instant {
    fn from(deadline: Deadline) -> tokio::time::Instant {
        deadline.0.into()
    }
}

/// Repeats `attempt` until it succeeds, with `pause` in between. Returns the last error if the next attempt would begin
/// after `deadline`.
pub async fn poll<T, E>(
    deadline: Deadline,
    pause: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, E> {
    poll_forever(pause, async || Some(attempt().await).filter(|result| result.is_ok() || deadline.left() <= pause))
        .await
}

/// Repeats `attempt` until it has a result, with `pause` in between.
pub async fn poll_forever<T>(pause: Duration, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    loop {
        if let Some(result) = attempt().await {
            return result;
        }
        sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn polling_ends_with_the_first_success_or_with_the_last_error() {
        let run = async |limit, needed| {
            let mut tries = 0;
            let attempt = async || {
                tries += 1;
                if tries == needed { Ok(tries) } else { Err(tries) }
            };
            poll(Deadline::after(limit), Duration::from_millis(1), attempt).await
        };
        assert_eq!(run(Duration::from_secs(60), 3).await, Ok(3));
        assert_eq!(run(Duration::ZERO, 1).await, Ok(1), "there is always one attempt");
        assert_eq!(run(Duration::ZERO, 2).await, Err(1));
    }
}
