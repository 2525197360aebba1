//! The repeated question whether one JVM of this node responds. A probe has a short time limit, but its request keeps
//! waiting after that: an overloaded JVM replies late, and the next probe returns that reply.
//!
//! A second request goes over a new connection, in case a firewall has dropped the first one. There is never a third:
//! new connections would add load to a JVM that has too much of it.
//!
//! Effects: a task for each request; a TCP connection to a silent quorum member; the clock for time limits.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{timeout, timeout_at};

use crate::client::connection::dial::connect;
use crate::client::connection::resolver;
use crate::client::kafka::prober::BrokerProber;
use crate::machine::deadline::Deadline;
use crate::model::{BrokerOutcome, QuorumAnswer};

/// How long a request waits for its reply: twice as long as Kafka's clients do.
pub const LATE_LIMIT: Duration = Duration::from_secs(60);
const MOST_REQUESTS: usize = 2;
/// The kernel of this machine establishes a connection at once, also for a JVM that hangs.
const CONNECT_LIMIT: Duration = Duration::from_millis(200);

/// The requests to one JVM that have no reply yet.
#[derive(Debug)]
struct Requests<T> {
    address: String,
    waiting: JoinSet<T>,
}

impl<T: Send + 'static> Requests<T> {
    fn to(address: String) -> Requests<T> {
        resolver::unpin(&address);
        Requests { address, waiting: JoinSet::new() }
    }

    /// The first reply to `request` or to an earlier one; `None` if there is none within `limit`. The error says why no
    /// request could be sent.
    async fn reply<F>(&mut self, limit: Duration, request: impl FnOnce() -> F) -> Result<Option<T>, String>
    where
        F: Future<Output = T> + Send + 'static,
    {
        let deadline = Deadline::after(limit);
        let pinned = timeout(limit, resolver::pin(&self.address)).await;
        let pinned = pinned.unwrap_or_else(|_| Err("the name server does not respond".to_owned()));
        pinned.map_err(|error| format!("{} cannot be resolved: {error}", self.address))?;
        let mut ended = self.waiting.try_join_next();
        if ended.is_none() {
            if self.waiting.len() < MOST_REQUESTS {
                self.waiting.spawn(request());
            }
            ended = timeout_at(deadline.into(), self.waiting.join_next()).await.ok().flatten();
        }
        let Some(ended) = ended else { return Ok(None) };
        self.waiting = JoinSet::new();
        ended.map(Some).map_err(|error| error.to_string())
    }
}

/// Whether one run of the broker responds.
#[derive(Debug)]
pub struct BrokerLiveness {
    /// The prober that no request uses.
    idle: BrokerProber,
    requests: Requests<(BrokerProber, BrokerOutcome)>,
    /// A request since the last reply went over a connection on which the broker had replied before.
    accepts: bool,
}

impl BrokerLiveness {
    pub fn new(prober: BrokerProber) -> BrokerLiveness {
        BrokerLiveness { requests: Requests::to(prober.address().to_owned()), idle: prober, accepts: false }
    }

    pub async fn probe(&mut self, limit: Duration) -> BrokerOutcome {
        let BrokerLiveness { idle, requests, accepts } = self;
        let request = || {
            *accepts |= idle.is_connected();
            let unconnected = idle.unconnected();
            let mut prober = std::mem::replace(idle, unconnected);
            async move {
                let outcome = prober.probe(LATE_LIMIT).await;
                (prober, outcome)
            }
        };
        match requests.reply(limit, request).await {
            Ok(None | Some((_, BrokerOutcome::TimedOut { .. }))) => BrokerOutcome::TimedOut { accepts: *accepts },
            Ok(Some((prober, outcome))) => {
                (*idle, *accepts) = (prober, false);
                outcome
            }
            Err(error) => BrokerOutcome::Invalid(error),
        }
    }
}

/// Whether one run of a ZooKeeper server or controller responds.
#[derive(Debug)]
pub struct MemberLiveness {
    requests: Requests<QuorumAnswer>,
    /// A new connection was established since the last reply.
    accepts: bool,
}

impl MemberLiveness {
    pub fn new(address: String) -> MemberLiveness {
        MemberLiveness { requests: Requests::to(address), accepts: false }
    }

    /// `request` asks the member, within [`LATE_LIMIT`].
    pub async fn probe(
        &mut self,
        limit: Duration,
        request: impl Future<Output = QuorumAnswer> + Send + 'static,
    ) -> QuorumAnswer {
        let reply = self.requests.reply(limit, || request).await;
        let answer = reply.map_or_else(QuorumAnswer::Invalid, |answer| answer.unwrap_or(QuorumAnswer::TimedOut));
        if answer != QuorumAnswer::TimedOut {
            self.accepts = false;
            return answer;
        }
        // A firewall that drops new connections makes a healthy, idle member look like a deadlocked one.
        self.accepts =
            self.accepts || matches!(timeout(CONNECT_LIMIT, connect(&self.requests.address)).await, Ok(Ok(_)));
        if self.accepts { answer } else { QuorumAnswer::Unaccepted }
    }
}
