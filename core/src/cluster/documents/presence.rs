//! Reads the "presence" of a node: one line of JSON with its identity and its state, which its supervisor publishes for
//! the other nodes.

use std::time::Duration;

use serde::Deserialize;

use crate::model::{NodeFacts, NodeName, Presence, Shortage, Span, Version, WatchdogOff, Witness, since_1970};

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
    #[serde(default)]
    pub facts: NodeFacts,
    /// When `facts` were stored, by the clock of ZooKeeper or of the topic's leader.
    #[serde(skip)]
    pub stored_at: Option<i64>,
    /// How long ago it was published. Only a read of the topic without a write sets this: in ZooKeeper a presence is
    /// current while it exists.
    #[serde(skip)]
    pub age: Duration,
    #[serde(flatten)]
    pub seen: PresenceSeen,
}

/// The oldest release that may run beside this one. The first change after a release also changes this line.
const LAST_RELEASE: [u32; 2] = [0, 8];

/// A supervisor publishes its presence in the topic more often than this, including the time for the write.
pub const OVERDUE: Duration = Duration::from_secs(15);

impl OnlineNode {
    /// The end of a sentence about this presence: its age if the next one is overdue, or else nothing.
    pub fn as_of(&self) -> String {
        if self.age > OVERDUE { format!(" (as of {} ago)", Span(self.age)) } else { String::new() }
    }

    /// For how long the node has been healthy, or has not. `now` is RFC 3339. Only for people, because it compares two
    /// clocks.
    pub fn lasting_at(&self, now: &str) -> Duration {
        let now = since_1970(now).and_then(|now| i64::try_from(now.as_millis()).ok());
        match (self.facts.healthy_since, now) {
            (Some(since), Some(now)) if self.seen.healthy => age(now, since).max(self.seen.lasting),
            _ => self.seen.lasting,
        }
    }

    /// Its shortages, each with [`OnlineNode::as_of`].
    pub fn dated_shortages(&self) -> Vec<Shortage> {
        self.facts.shortages.iter().map(|it| Shortage { text: it.text.clone() + &self.as_of(), ..it.clone() }).collect()
    }
}

/// Far more than a write takes, and less than the 5 minutes at which Kerberos fails.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);
/// Facts are stored again every 5 minutes. If two are more milliseconds apart, the store's clock has jumped in between,
/// and they cannot be compared.
const STORE_JUMPED: u64 = 10 * 60_000;

/// A sentence for each node whose clock differs from the middle one. Each clock is first compared with that of the
/// store, so the reader's own does not matter.
pub fn differing_clocks<'a>(nodes: impl Iterator<Item = &'a OnlineNode>) -> Vec<String> {
    let ahead = |it: &'a OnlineNode| Some((it.facts.sent_at?.saturating_sub(it.stored_at?), &it.node, it.stored_at?));
    let mut clocks: Vec<(i64, &NodeName, i64)> = nodes.filter_map(ahead).collect();
    clocks.sort();
    let Some((middle, reference, then)) = clocks.get(clocks.len().saturating_sub(1) / 2) else { return Vec::new() };
    let sentence = |(ahead, node, stored_at): &(i64, &NodeName, i64)| {
        let seconds = ahead.abs_diff(*middle).saturating_add(5000) / 10_000 * 10;
        let (by, side) = (Duration::from_secs(seconds), if ahead > middle { "ahead of" } else { "behind" });
        (by >= CLOCK_TOLERANCE && stored_at.abs_diff(*then) < STORE_JUMPED)
            .then(|| format!("the clock of {node} is {} {side} that of {reference}", Span(by)))
    };
    clocks.iter().filter_map(sentence).collect()
}

/// Reads from the presence of another node which machines it cannot reach. One that cannot be parsed reports none.
pub fn witness(node: NodeName, data: &[u8]) -> Witness {
    let presence: Presence = json::parse(data, "the presence").unwrap_or_default();
    Witness::of(node, &presence)
}

/// Whether the node with this presence sees the brake for producers, or asks for it.
pub fn tells_of_brake(data: &[u8]) -> bool {
    let brake = parse(NodeName::default(), data, Duration::ZERO).ok().and_then(|it| it.facts.brake);
    brake.is_some_and(|it| it.quota.or(it.demand).is_some())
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
    // Its word means something else, so nothing counts on that node.
    if let Some(reason) = online.seen.too_old() {
        (online.seen.healthy, online.seen.status) = (false, reason);
    }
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
    #[serde(default)]
    pub is_steady: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_relapsing: bool,
    pub version: String,
    /// The fingerprint of the node's configuration.
    pub config: String,
}

impl PresenceSeen {
    /// Why this release does not work with that node, if it is more than one release behind.
    pub fn too_old(&self) -> Option<String> {
        let version = Version::of(&self.version);
        (!version.numbers().is_empty() && version < Version::new(&LAST_RELEASE))
            .then(|| format!("its kafka-node {} is too old, so its state is unknown: update its package", self.version))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::PublishedReason;

    const DAYS_30: i64 = 30 * 86_400_000;

    /// Each node's facts were stored at another time. `None` is a node without facts.
    fn clocks(ahead: &[Option<i64>]) -> Vec<String> {
        let node = |(number, ahead): (i64, &Option<i64>)| {
            let stored_at = DAYS_30 * 600 + number * 100_000;
            let facts = ahead.map_or(String::new(), |ahead| format!(r#","facts":{{"sent_at":{}}}"#, stored_at + ahead));
            let text =
                format!(r#"{{"v":1,"machine":"","boot":"","well":true,"words":"","version":"","config":""{facts}}}"#);
            let node = parse(NodeName::new(format!("n{number}")), text.as_bytes(), Duration::ZERO).expect("valid");
            OnlineNode { stored_at: Some(stored_at), ..node }
        };
        differing_clocks((1..).zip(ahead).map(node).collect::<Vec<_>>().iter())
    }

    #[test]
    fn the_clock_that_differs_from_most_others_is_named_whichever_the_store_has() {
        let ahead = ["the clock of n3 is 30d 0h ahead of that of n2"];
        assert_eq!(clocks(&[Some(-9), Some(-5), Some(DAYS_30 - 80)]), ahead);
        assert_eq!(clocks(&[Some(-DAYS_30 - 9), Some(-DAYS_30), Some(-80)]), ahead, "n3 has the store");
        assert_eq!(clocks(&[Some(-120_000), Some(0), Some(9), None]), ["the clock of n1 is 2m 0s behind that of n2"]);
        for same in [&[Some(-20_000), Some(0), Some(0)][..], &[Some(DAYS_30), None], &[]] {
            assert_eq!(clocks(same), [""; 0]);
        }
    }

    #[test]
    fn a_node_that_is_two_releases_behind_is_named_and_never_healthy() {
        let seen = |version: &str| {
            let text =
                format!(r#"{{"v":1,"machine":"","boot":"","well":true,"words":"","version":"{version}","config":""}}"#);
            parse(NodeName::new("n2"), text.as_bytes(), Duration::ZERO).expect("valid").seen
        };
        assert_eq!(["0.7.9", "0.8.0", "0.10.0"].map(|version| seen(version).healthy), [false, true, true]);
        assert!(seen("0.7.9").status.starts_with("its kafka-node 0.7.9 is too old"));
    }

    #[test]
    fn a_jump_of_the_stores_clock_blames_no_other_node() {
        let text = r#"{"v":1,"machine":"","boot":"","well":true,"words":"","version":"","config":""}"#;
        let node = |(name, sent_at, stored_at)| {
            let node = parse(NodeName::new(name), text.as_bytes(), Duration::ZERO).expect("valid");
            OnlineNode { facts: NodeFacts { sent_at: Some(sent_at), ..node.facts }, stored_at: Some(stored_at), ..node }
        };
        // n3 has the store. n1 has not written since the jump.
        let nodes = [("n1", 0, 0), ("n2", 9, DAYS_30 + 9), ("n3", DAYS_30, DAYS_30)].map(node);
        assert_eq!(differing_clocks(nodes.iter()), [""; 0]);
    }

    #[test]
    fn a_node_stays_healthy_for_as_long_when_its_presence_is_written_again() {
        let lasting = |well: bool| {
            let text = format!(
                r#"{{"v":1,"machine":"","boot":"","well":{well},"words":"","version":"","config":"","facts":{{"healthy_since":9000}}}}"#
            );
            let node = parse(NodeName::new("n2"), text.as_bytes(), Duration::from_secs(4)).expect("valid");
            node.lasting_at("1970-01-01T00:01:40Z").as_secs()
        };
        assert_eq!([lasting(true), lasting(false)], [91, 4]);
    }

    #[test]
    fn a_reason_whose_figures_change_is_stored_again_after_ten_seconds() {
        let at = |time: i64, code: &str| {
            let reason = PublishedReason { code: code.into(), text: format!("for {time} ms"), ..Default::default() };
            NodeFacts { sent_at: Some(time), reasons: vec![reason], ..NodeFacts::default() }
        };
        let alike = [at(9000, "slow"), at(10_000, "slow"), at(1, "hung")].map(|new| new.is_like(&at(0, "slow")));
        assert_eq!(alike, [true, false, false]);
    }

    #[test]
    fn only_a_change_or_an_old_time_replaces_stored_facts() {
        let at = |time| NodeFacts { sent_at: Some(time), ..NodeFacts::default() };
        assert!(at(DAYS_30 + 60_000).is_like(&at(DAYS_30)));
        for new in [at(0), at(DAYS_30 + 300_000), NodeFacts { needs_reload: true, ..at(DAYS_30) }] {
            assert!(!new.is_like(&at(DAYS_30)), "{new:?}");
        }
        assert!(!at(0).is_like(&NodeFacts::default()));
    }
}
