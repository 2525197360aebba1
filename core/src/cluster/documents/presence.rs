//! Reads the "presence" of a node: one line of JSON with its identity and its state, which its supervisor publishes for
//! the other nodes.

use std::time::Duration;

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::model::{NodeFacts, NodeName, Presence, WatchdogOff, Witness};

use super::json;

/// A node whose supervisor is online, with the state that it publishes.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct OnlineNode {
    /// The name of the node, from the name of the znode.
    #[serde(skip)]
    pub node: NodeName,
    pub machine: String,
    pub boot: String,
    /// Identifies the start of its supervisor.
    #[serde(default)]
    pub life: String,
    /// The switch that turns the watchdog off on that node alone.
    #[serde(default)]
    pub watchdog_off: Option<WatchdogOff>,
    /// Empty before kafka-node 0.3.0.
    #[serde(default)]
    pub facts: NodeFacts,
    #[serde(flatten)]
    pub seen: PresenceSeen,
}

/// Reads two facts from the presence of another node: which machines it cannot reach, and whether its broker is
/// stopping and needs the quorum for that. Only an old kafka-node needs the quorum to stop its broker. A presence that
/// cannot be parsed reports neither.
pub fn witness(node: NodeName, data: &[u8], all_nodes_stop: bool) -> Witness {
    let presence: Presence = json::parse(data, "the presence").unwrap_or_default();
    // Every release that can stop a broker without a quorum publishes the list of silent machines, even if the list is
    // empty.
    let is_old_kafka_node = json::parse(data, "the presence").is_ok_and(|SilentField { silent }| silent.is_none());
    let needs_quorum = is_old_kafka_node && (all_nodes_stop || presence.status == Presence::STOPPING);
    Witness { node, session: presence.session, silent: presence.silent, needs_quorum }
}

#[derive(Deserialize)]
struct SilentField {
    silent: Option<IgnoredAny>,
}

/// How long before `now` the time `mtime` was. Zero if `mtime` is later, because the clock of a new leader is behind.
pub fn age(now: i64, mtime: i64) -> Duration {
    Duration::from_millis(u64::try_from(now.saturating_sub(mtime)).unwrap_or(0))
}

pub fn parse(node: NodeName, data: &[u8], lasting: Duration) -> Result<OnlineNode, String> {
    let invalid = |_| {
        format!(
            "the state published by kafka-node on {node} cannot be parsed; check that all nodes run the same kafka-node release"
        )
    };
    let mut online: OnlineNode = json::parse(data, "the presence").map_err(invalid)?;
    (online.node, online.seen.lasting) = (node, lasting);
    Ok(online)
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct PresenceSeen {
    /// The quorum member of the node serves, its broker is in sync, and the node is not about to stop.
    #[serde(rename = "well")]
    pub healthy: bool,
    #[serde(rename = "words")]
    pub status: String,
    /// How long `healthy` has had this value, by ZooKeeper's clock.
    #[serde(skip)]
    pub lasting: Duration,
    #[serde(default)]
    pub powers_off: bool,
    pub version: String,
    /// The fingerprint of the node's configuration.
    pub config: String,
}
