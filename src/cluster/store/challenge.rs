//! Asks the supervisor of another node through ZooKeeper whether it is alive, and answers such challenges.
//! `runtime::probes` calls it for `supervisor::machines`.
//!
//! Each supervisor watches an empty ephemeral znode, `/kafka-node/alive/NAME`. A challenger writes into it, and the
//! supervisor empties it again. The number of a challenge is the transaction that wrote it, so all challengers share
//! an open one. A supervisor that cannot answer has no such znode.
//!
//! Absent on purpose: how long an answer may take. The supervisor decides that.
//!
//! Effects: reads, writes and watches ZooKeeper; a task for the answers.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::Duration;

use tokio::time::sleep;
use zookeeper_client::{Client, CreateMode, Error};

use crate::client::zookeeper::session::{ZooKeeperError, ZooKeeperSession};
use crate::client::zookeeper::znode::{ALIVE, created, make, read};
use crate::model::{ChallengeOutcome, NodeName};

use super::znodes::presence_path;

const CHALLENGE: &[u8] = b"alive?";
/// The least time between two answers, or between two attempts while the client reconnects.
const ANSWER_PAUSE: Duration = Duration::from_millis(100);
/// The time between attempts after ZooKeeper has refused a request, for example for lack of permission.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);

impl ZooKeeperSession {
    /// Challenges the supervisor of `node`, unless a challenge is open already, within `limit`.
    pub async fn challenge(&self, node: &NodeName, limit: Duration) -> ChallengeOutcome {
        let (path, presence) = (alive_path(node), presence_path(node));
        let (path, presence) = (path.as_str(), presence.as_str());
        let outcome = self.ask(limit, |client| async move {
            // Repeated if another challenger or the answer came between the read and the write.
            loop {
                // Without `sync`, a server that lags behind would show a challenge that has been answered.
                let (synced, presence, alive) = (client.sync(path), client.check_stat(presence), read(&client, path));
                synced.await?;
                let (presence, alive) = (presence.await?, alive.await?);
                let Some(presence) = presence else { return Ok(ChallengeOutcome::Absent) };
                // The znode of an earlier session says nothing about the supervisor that is present now.
                let Some(stat) = alive.stat.filter(|stat| stat.ephemeral_owner == presence.ephemeral_owner) else {
                    return Ok(ChallengeOutcome::Unsupported);
                };
                if !alive.data.is_empty() {
                    return Ok(ChallengeOutcome::Open(stat.mzxid));
                }
                match client.set_data(path, CHALLENGE, Some(stat.version)).await {
                    Ok(stat) => return Ok(ChallengeOutcome::Open(stat.mzxid)),
                    Err(Error::BadVersion | Error::NoNode) => {}
                    Err(error) => return Err(ZooKeeperError::from(error)),
                }
            }
        });
        outcome.await.unwrap_or(ChallengeOutcome::Undelivered)
    }

    /// Answers the challenges to `node` for as long as the present session lasts. Opens no session, and does nothing
    /// if this one answers already. Call it after the presence was published.
    ///
    /// The answers come from a task of the caller's runtime, so a frozen supervisor gives none.
    pub async fn answer_challenges(&self, node: &NodeName) {
        let (path, protects) = (alive_path(node), self.protects());
        let answer = |client: Client| async move {
            while !client.state().is_terminated() {
                let refused = matches!(
                    answer_or_watch(&client, &path, protects).await.map_err(ZooKeeperError::from),
                    Err(ZooKeeperError::Failed(_))
                );
                sleep(if refused { REFUSED_PAUSE } else { ANSWER_PAUSE }).await;
            }
        };
        self.accompany("challenges", answer).await;
    }
}

/// Creates the znode, or answers the challenge in it, or waits for one and answers it.
async fn answer_or_watch(client: &Client, path: &str, protects: bool) -> Result<(), Error> {
    match client.get_and_watch_data(path).await {
        Ok((data, stat, watcher)) if stat.ephemeral_owner == client.session_id().0 => {
            if data.is_empty() {
                watcher.changed().await;
            }
            return client.set_data(path, b"", None).await.map(drop);
        }
        // An earlier supervisor of this node has left it.
        Ok((_, stat, _)) => client.delete(path, Some(stat.version)).await?,
        Err(Error::NoNode) => make(client, ALIVE, protects).await?,
        Err(error) => return Err(error),
    }
    client.create(path, b"", &created(CreateMode::Ephemeral, protects)).await.map(drop)
}

fn alive_path(node: &NodeName) -> String {
    format!("{ALIVE}/{node}")
}
