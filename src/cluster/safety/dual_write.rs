//! Whether the controllers still write their changes to ZooKeeper, as they must during a migration to KRaft. Brokers
//! that use ZooKeeper hear of a new leader only after that write, and the way back trusts ZooKeeper.
//!
//! Each write depends on the version of `/migration`. If the reply to one is lost, for example because a ZooKeeper
//! server stops, all later writes of that controller fail, and it only logs that (`KRaftMigrationDriver`, Kafka 3.9.1).
//!
//! Effects: asks the controllers, and reads ZooKeeper.

use std::time::Duration;

use serde::Deserialize;

use crate::client::kafka::quorum::{self, Controller, QuorumSeen};
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::client::zookeeper::znode::read;
use crate::config::Config;
use crate::machine::deadline::{Deadline, poll};
use crate::model::Role;

/// Says how far the controllers have written their log to ZooKeeper.
pub const MIGRATION: &str = "/migration";
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Deserialize)]
pub struct MigrationZnode {
    /// Negative until the controllers have copied the metadata.
    pub kraft_metadata_offset: i64,
    pub kraft_metadata_epoch: i64,
    pub kraft_controller_epoch: i64,
}

impl MigrationZnode {
    /// Whether the active controller of `quorum` has written everything that was decided then. Before the copy, the
    /// controllers decide nothing.
    fn follows(&self, quorum: &QuorumSeen) -> bool {
        let is_by_leader = self.kraft_metadata_epoch >= i64::from(quorum.epoch);
        self.kraft_metadata_offset < 0 || is_by_leader && self.kraft_metadata_offset + 1 >= quorum.high_watermark
    }
}

/// Waits, within `limit`, until ZooKeeper has every change that the controllers have decided until now.
///
/// # Errors
/// What is missing, and what to do.
pub async fn await_written(config: &Config, limit: Duration) -> Result<(), String> {
    let deadline = Deadline::after(limit);
    let Some((controllers, zookeeper)) = config.with_controllers().zip(config.with_zookeeper()) else { return Ok(()) };
    let Some((_, seen)) = quorum::leader(&Controller::all(controllers), deadline.left() / 2).await else {
        return Ok(()); // without an active controller nothing more is written
    };
    let session = ZooKeeperSession::of(zookeeper);
    let look = async || {
        let znode = session.ask(deadline.left(), |client| async move { Ok(read(&client, MIGRATION).await?) });
        let data = znode.await.map_err(|error| format!("{MIGRATION} in ZooKeeper: {error}"))?.data;
        if data.is_empty() || serde_json::from_slice(&data).is_ok_and(|written: MigrationZnode| written.follows(&seen))
        {
            return Ok(());
        }
        let leader = controllers.nodes_with(Role::Controller).find(|node| node.controller == seen.leader);
        let node = leader.map_or("its node", |node| node.name.as_str());
        Err(format!(
            "the active controller has not written its last changes to ZooKeeper; if this continues for a minute, run on {node}: systemctl restart kafka-node"
        ))
    };
    // The last read needs time too: its timeout would take the place of the reason.
    let written = poll(Deadline::after(deadline.left() * 3 / 4), PAUSE, look).await;
    session.close().await;
    written
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_of_the_present_leader_up_to_its_last_decision_counts() {
        let quorum =
            QuorumSeen { leader: 1001, epoch: 7, high_watermark: 100, voters: Vec::new(), observers: Vec::new() };
        let follows = |kraft_metadata_offset, kraft_metadata_epoch| {
            MigrationZnode { kraft_metadata_offset, kraft_metadata_epoch, kraft_controller_epoch: 7 }.follows(&quorum)
        };
        assert!(follows(99, 7) && follows(120, 8) && follows(-1, -1));
        assert!(!follows(98, 7), "it stands still");
        assert!(!follows(99, 6), "the new leader has not compared ZooKeeper with its metadata yet");
    }
}
