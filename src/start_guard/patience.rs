//! Tells a slow node from a dead one, for the checks before a start. A kernel accepts a connection at once, however busy
//! the JVM is. So only the connection has a short limit, and a machine that has accepted it gets time for its reply.
//!
//! Effects: TCP connections; the clock for time limits.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout_at};

use crate::client::connection::dial::{self, NoConnection};
use crate::client::kafka::quorum::{self, Controller, ControllerOutcome, LATER_EPOCH};
use crate::machine::deadline::Deadline;

use super::start::PATIENCE;

/// The time for slow replies in `kafka-node check`, for which an operator waits.
pub(crate) const IN_FORECAST: Duration = Duration::from_secs(10);
/// A controller that does not lead is asked again after this time, while another one has not replied.
const ELECTION_PAUSE: Duration = Duration::from_millis(500);

/// What is left for a slow member once the others have no quorum, and would have one with the vote of this node. Each
/// further second is an outage, and a leader that is as slow as this has lost its followers.
pub(crate) const WHILE_VOTE_IS_NEEDED: Duration = Duration::from_secs(4);

/// Whether this node's vote would make a majority of all `members`, with the others that have `replied` without a leader.
pub(crate) fn completes_majority(replied: usize, members: usize) -> bool {
    (replied + 1) * 2 > members
}

/// The time that all slow replies of one check share, and what the check has done without.
pub(crate) struct Patience {
    pub deadline: Deadline,
    /// One sentence for each missing reply.
    pub skipped: Vec<String>,
}

impl Patience {
    pub(crate) fn for_start() -> Patience {
        Patience::of(PATIENCE)
    }

    pub(crate) fn for_forecast() -> Patience {
        Patience::of(IN_FORECAST)
    }

    pub(crate) fn of(time: Duration) -> Patience {
        Patience { deadline: Deadline::after(time), skipped: Vec::new() }
    }

    pub(crate) fn skip(&mut self, why: String) {
        if !self.skipped.contains(&why) {
            self.skipped.push(why);
        }
    }

    /// `connection` is the time for a machine that is down.
    pub(crate) fn limits(&self, connection: Duration) -> Limits {
        Limits { connection, reply: self.deadline.max(Deadline::after(connection)) }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Limits {
    connection: Duration,
    reply: Deadline,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoReply {
    /// The machine does not respond.
    Unreachable,
    /// The machine runs.
    Late,
}

impl Limits {
    /// A limit for the request itself, which does not end before [`Limits::await_reply`] has.
    pub(crate) fn beyond(self) -> Duration {
        self.reply.left() + self.connection
    }

    /// Awaits a `request` to `address`. Only if that is slow, a second connection shows whether the machine runs.
    pub(crate) async fn await_reply<T>(self, address: &str, request: impl Future<Output = T>) -> Result<T, NoReply> {
        let silence = async {
            let connected = Deadline::after(self.connection);
            sleep(self.connection / 4).await;
            let (until, why) = match timeout_at(connected.into(), dial::connect(address)).await {
                Ok(Ok(_) | Err(NoConnection::Refused)) => (self.reply, NoReply::Late),
                Ok(Err(_)) | Err(_) => (connected, NoReply::Unreachable),
            };
            sleep_until(until.into()).await;
            why
        };
        tokio::select! {
            reply = request => Ok(reply),
            why = silence => Err(why),
        }
    }

    /// Asks the `controllers` until one of them leads, or each has replied or run out of time. Returns their ids with
    /// their replies. A slow one may be a former leader, so the others are asked again meanwhile. `waiting` is the id of a
    /// controller whose start waits for the result.
    pub(crate) async fn ask_controllers(
        self,
        controllers: &[Controller],
        waiting: Option<i32>,
    ) -> Vec<(i32, ControllerOutcome)> {
        let ask = |controller: Controller, pause| async move {
            sleep(pause).await;
            let reply = self.await_reply(&controller.address, quorum::probe(&controller, self.beyond())).await;
            (reply.unwrap_or(ControllerOutcome::TimedOut), controller)
        };
        let mut requests = JoinSet::from_iter(controllers.iter().map(|it| ask(it.clone(), Duration::ZERO)));
        let (mut outcomes, mut until) = (BTreeMap::new(), self.reply);
        while outcomes.len() < controllers.len()
            && let Ok(Some(Ok((outcome, controller)))) = timeout_at(until.into(), requests.join_next()).await
        {
            let id = controller.id;
            match &outcome {
                ControllerOutcome::Leads(seen) if seen.high_watermark >= 0 => {
                    until = until.min(Deadline::after(LATER_EPOCH));
                }
                ControllerOutcome::Leads(_) | ControllerOutcome::Follows | ControllerOutcome::Refused => {
                    requests.spawn(ask(controller, ELECTION_PAUSE));
                }
                ControllerOutcome::NoAccess(_) | ControllerOutcome::TimedOut | ControllerOutcome::Invalid(_) => {}
            }
            outcomes.insert(id, outcome);
            let is_down = waiting.is_some_and(|own| matches!(outcomes.get(&own), Some(ControllerOutcome::Refused)));
            let following = outcomes.values().filter(|it| matches!(it, ControllerOutcome::Follows)).count();
            if is_down && completes_majority(following, controllers.len()) {
                until = until.min(Deadline::after(WHILE_VOTE_IS_NEEDED));
            }
        }
        controllers.iter().map(|it| (it.id, outcomes.remove(&it.id).unwrap_or(ControllerOutcome::TimedOut))).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::net::{TcpListener, TcpSocket, TcpStream};

    use super::*;

    const CONNECTION: Duration = Duration::from_millis(400);

    #[tokio::test]
    async fn only_a_machine_that_accepts_a_connection_gets_time_for_its_reply() {
        let ask = async |address: String, time, request| {
            Patience::of(time).limits(CONNECTION).await_reply(&address, request).await
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let running = listener.local_addr().expect("an address").to_string();
        assert_eq!(ask(running.clone(), PATIENCE, sleep(CONNECTION * 2)).await, Ok(()));
        assert_eq!(ask(running, CONNECTION * 2, sleep(PATIENCE)).await, Err(NoReply::Late));

        // Its queue is full, so Linux drops each further attempt, as for a machine that is down.
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let full = socket.listen(0).expect("a listener");
        let dead = full.local_addr().expect("an address").to_string();
        let _queued = TcpStream::connect(&dead).await.expect("a connection");
        let limits = Patience::for_start().limits(CONNECTION);
        assert_eq!(limits.await_reply(&dead, pending::<()>()).await, Err(NoReply::Unreachable));
        assert!(!limits.reply.is_over());
    }
}
