//! The names and settings of the shared topics, and which of them an existing topic gets.

use std::collections::BTreeMap;

use crate::config::security::SecurityPhase;
use crate::config::{ClusterKind, Config, Node};
use crate::model::Role;
use crate::model::settings::Settings;

pub const TOPIC: &str = "__kafka_node";
pub const PRESENCE_TOPIC: &str = "__kafka_node_presence";
/// The patterns of a subscription that leaves these two out.
pub const OTHER_TOPICS: &str = "(?!__kafka_node).* in Java, or ^_?[^_].* in clients without lookahead";
pub const MIN_IN_SYNC: &str = "min.insync.replicas";
/// Of each topic, if the cluster has that many brokers.
pub const REPLICAS: usize = 3;
/// What both topics need.
pub const COMMON: [(&str, &str); 5] = [
    ("cleanup.policy", "compact"),
    ("unclean.leader.election.enable", "false"),
    ("message.timestamp.type", "LogAppendTime"),
    ("compression.type", "uncompressed"),
    ("segment.ms", "86400000"),
];

const SEGMENT_BYTES: &str = "segment.bytes";
/// The least that Kafka 4 accepts, and twice the largest document.
const SMALLEST_SEGMENT: u64 = 1024 * 1024;

/// Kafka never compacts the active segment. Each claim has a key of its own, so it leaves a tombstone. A replica or
/// reader that misses a tombstone only keeps a claim that no longer counts.
pub const SMALL: [(&str, &str); 3] =
    [(SEGMENT_BYTES, "1048576"), ("delete.retention.ms", "3600000"), ("min.compaction.lag.ms", "0")];

/// What an operator must know before kafka-node creates its topics in a cluster that applications use already.
pub fn note_for_takeover(config: &Config) -> Option<String> {
    config.uses_controllers().then(|| {
        format!(
            "kafka-node keeps its state in the topics {TOPIC} and {PRESENCE_TOPIC}, which the first node creates. An \
             application that subscribes to .* gets their records, and a sink of Kafka Connect can fail on them\n  \
             help: before the first takeover, let such applications subscribe to the pattern {OTHER_TOPICS}"
        )
    })
}

/// The replicas with which the topic of the documents is created. They follow from the configured brokers.
pub fn wanted_replicas(config: &Config) -> usize {
    config.nodes_with(Role::Kafka).take(REPLICAS).count()
}

/// What the topic of the documents needs too. Kafka acknowledges other records before they are on disk, so a power
/// failure of all nodes would lose the lock or the plan of an upgrade.
pub fn of_documents(replicas: usize) -> [(&'static str, &'static str); 2] {
    [(MIN_IN_SYNC, if replicas > 1 { "2" } else { "1" }), ("flush.messages", "1")]
}

/// All settings of the topic `name` with so many replicas, if it is one of the two.
pub(crate) fn of_new(config: &Config, name: &str, replicas: usize) -> Option<Settings> {
    let [minimum, flush] = of_documents(replicas);
    let own = match name {
        TOPIC => vec![minimum, flush],
        PRESENCE_TOPIC => vec![minimum],
        _ => return None,
    };
    let needed = own.into_iter().chain(COMMON).map(|(key, value)| (key, value.to_owned()));
    Some(needed.chain(missing(config, &Settings::new())).map(|(key, value)| (key.to_owned(), value)).collect())
}

/// The settings to add to a topic that has the `stored` ones. Those are an operator's, or were added before.
pub fn missing(config: &Config, stored: &BTreeMap<String, String>) -> BTreeMap<&'static str, String> {
    // A follower fails if one fetch returns more than `segment.bytes` (`UnifiedLog.append`), and the topic still has
    // larger segments.
    let segment = config.nodes_with(Role::Kafka).map(largest_fetch).fold(SMALLEST_SEGMENT, u64::max);
    let value = |key, value: &str| if key == SEGMENT_BYTES { segment.to_string() } else { value.to_owned() };
    SMALL.into_iter().filter(|(key, _)| !stored.contains_key(*key)).map(|(key, it)| (key, value(key, it))).collect()
}

/// The settings to add to the topic of the presences, so that it stays small even if the log cleaner is dead or
/// disabled. A presence counts for less than a minute. Nothing is added once the `stored` ones have a retention.
pub fn expiry_of_presences(stored: &BTreeMap<String, String>) -> BTreeMap<&'static str, String> {
    const RETENTION: &str = "retention.ms";
    let expiry = [("cleanup.policy", "compact,delete".to_owned()), (RETENTION, "3600000".to_owned())];
    if stored.contains_key(RETENTION) { BTreeMap::new() } else { expiry.into() }
}

/// Whether the topic of the presences may be used. If a topic without ACLs is open to everyone, a client could forge
/// presences there, although the operator has protected the topic of the documents.
pub fn trusts_presence_topic(config: &Config) -> bool {
    let mut properties = config.nodes_with(Role::Kafka).flat_map(|node| &node.properties);
    !properties.any(|it| it.key == "allow.everyone.if.no.acl.found" && it.value.trim().eq_ignore_ascii_case("true"))
}

/// Whether kafka-node hides its topics from everybody else. An ACL for all topics, as mirroring tools get it, would let
/// a client read and change the shared documents. Only the nodes' own user is certainly a super user.
pub fn denies_others(config: &Config) -> bool {
    let is_secured = config.security.phase == SecurityPhase::Closed && config.kafka.client.properties_file.is_none();
    is_secured && matches!(config.kind, ClusterKind::Kraft { .. })
}

/// Kafka could put a replica of a new topic on a broker that leaves, even on a dead one.
pub fn may_create_presence_topic(config: &Config) -> bool {
    trusts_presence_topic(config) && !config.nodes_with(Role::Kafka).any(|node| node.leaves)
}

/// How many bytes of one partition the broker of `node` fetches at once.
fn largest_fetch(node: &Node) -> u64 {
    let bytes = |key: &str, default: u64| {
        let property = node.properties.iter().rfind(|property| property.key == key);
        property.and_then(|property| property.value.trim().parse().ok()).unwrap_or(default)
    };
    bytes("replica.fetch.max.bytes", 1024 * 1024).min(bytes("replica.fetch.response.max.bytes", 10 * 1024 * 1024))
}
