//! The inter-broker protocol: which versions of its requests a broker sends to other brokers, in a cluster with
//! ZooKeeper. `kafka` renders the version that this file chooses.
//!
//! Kafka takes the versions from `inter.broker.protocol.version` and does not negotiate them
//! (`MetadataVersion.fetchRequestVersion`, `BrokerBlockingSender` with `discoverBrokerVersions=false`, 3.6.0). If an
//! upgraded broker used the protocol of its new release, the old brokers would drop its requests, and it would never
//! get in sync. So a new release keeps the protocol of its cluster until the operator raises it. Clusters without
//! ZooKeeper do not have this setting.

use std::fmt;

use crate::config::Config;
use crate::model::{NodeName, Release, Role, Version};

use super::properties::parse;
use super::{Plan, ServiceSpec};

/// Kafka's property for the protocol.
pub const KEY: &str = "inter.broker.protocol.version";

/// A protocol, named after the release that introduced it: `2.5`, `3.6`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InterBroker(Version);

impl InterBroker {
    /// Reads a protocol (`2.5`, `3.6-IV2`) or the version of a release (`3.9.1`, `7.9.1-ccs`).
    pub fn read(text: &str) -> Option<InterBroker> {
        let name = text.trim().split('-').next()?;
        let version = Version::of(if Version::is_confluent(text) { text } else { name });
        // Before 1.0 the name of a release had three numbers, such as 0.11.0.
        let length = if version.line()?.0 == 0 { version.numbers().len().min(3) } else { 2 };
        (Version::of(name).to_string() == name).then(|| InterBroker(Version::new(&version.numbers()[..length])))
    }

    fn is(&self, major: u32, minor: u32) -> bool {
        self.0.numbers() == [major, minor]
    }
}

impl fmt::Display for InterBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What is known about the protocol of a cluster; empty for a new cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterProtocol {
    /// The release and protocol that this node's broker last ran with.
    pub last: Option<LastRun>,
    /// The responses from brokers of other nodes.
    pub others: Vec<BrokerProtocol>,
    /// At least one broker of another node did not respond.
    pub is_incomplete: bool,
}

/// The release and protocol that a broker was started with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastRun {
    /// The release of Kafka, e.g. `2.6.0`; empty if unknown.
    pub release: String,
    pub protocol: InterBroker,
}

/// The protocols that another broker supports and uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerProtocol {
    /// The newest protocol that the broker may support. Some releases have the same requests as the next one.
    pub newest: InterBroker,
    /// The protocol that the broker uses; `None` if the broker did not report it.
    pub used: Option<InterBroker>,
}

/// The major and the minor version of a release.
type Line = [u32; 2];

/// The highest versions of Fetch and LeaderAndIsr, with the first and the last release that has them.
/// `core/tests/decisions/upgrade/releases.tsv` has the figures of each release.
const RELEASES_BY_REQUESTS: [((i16, i16), Line, Line); 9] = [
    ((11, 4), [2, 6], [2, 6]),
    ((12, 4), [2, 7], [2, 7]),
    ((12, 5), [2, 8], [3, 0]),
    ((13, 5), [3, 1], [3, 1]),
    ((13, 6), [3, 2], [3, 3]),
    ((13, 7), [3, 4], [3, 4]),
    ((15, 7), [3, 5], [3, 6]),
    ((16, 7), [3, 7], [3, 8]),
    ((17, 7), [3, 9], [3, 9]),
];

/// The first and the last protocol of the releases that other nodes cannot tell from `protocol` by their requests.
fn alike(protocol: &InterBroker) -> Option<(InterBroker, InterBroker)> {
    let named = |line: &Line| InterBroker(Version::new(line));
    RELEASES_BY_REQUESTS
        .iter()
        .map(|(_, first, last)| (named(first), named(last)))
        .rfind(|(first, _)| first <= protocol)
}

impl BrokerProtocol {
    /// A broker that supports Fetch and LeaderAndIsr up to these versions. `used` is the protocol that it uses, if it
    /// reported one.
    pub fn new(fetch: i16, leader_and_isr: i16, used: Option<InterBroker>) -> BrokerProtocol {
        let entry =
            RELEASES_BY_REQUESTS.iter().rev().find(|((one, other), ..)| *one <= fetch && *other <= leader_and_isr);
        let newest = entry.map_or_else(BrokerProtocol::oldest, |(.., last)| InterBroker(Version::new(last)));
        BrokerProtocol { newest: used.clone().map_or(newest.clone(), |used| used.max(newest)), used }
    }

    /// Whether a broker that reports this runs `release`.
    pub fn fits(&self, release: &Release) -> bool {
        // With an authorizer a broker may not tell which protocol it uses.
        let uses_protocol = self.used.is_none() || self.used == release.protocol.as_deref().and_then(InterBroker::read);
        let last_alike = InterBroker::read(&release.kafka).as_ref().and_then(alike).map(|(_, last)| last);
        uses_protocol && Some(&self.newest) == last_alike.as_ref().max(self.used.as_ref())
    }

    /// A broker that exists but does not respond. It may run the oldest supported release.
    pub fn unknown() -> BrokerProtocol {
        BrokerProtocol { newest: BrokerProtocol::oldest(), used: None }
    }

    fn oldest() -> InterBroker {
        InterBroker(Version::new(&[2, 6]))
    }
}

impl LastRun {
    /// The text that is stored in `state_dir`. Later versions may add lines; a version ignores lines that it does not
    /// know.
    pub fn text(&self) -> String {
        let head = "# What the broker of this node last ran with. Written by kafka-node before each start.";
        format!("{head}\nkafka={}\n{KEY}={}\n", self.release, self.protocol)
    }

    /// Reads the text of [`LastRun::text`], or a `server.properties` that sets the protocol.
    pub fn read(text: &[u8]) -> Option<LastRun> {
        let lines = parse(text);
        let value = |key: &str| lines.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.as_str());
        Some(LastRun {
            release: value("kafka").unwrap_or_default().to_owned(),
            protocol: InterBroker::read(value(KEY)?)?,
        })
    }

    /// The release and protocol that `broker` starts with: the protocol in its properties, else the release's default.
    pub fn of(broker: &ServiceSpec, release: &str) -> Option<LastRun> {
        let file = broker.files.iter().find(|file| broker.properties_path() == file.path.to_str())?;
        let configured = LastRun::read(file.text.as_bytes()).map(|configured| configured.protocol);
        Some(LastRun { release: release.to_owned(), protocol: configured.or_else(|| InterBroker::read(release))? })
    }
}

impl ClusterProtocol {
    /// Whether this node's broker already ran with `release` and the protocol of that release. Then the other brokers
    /// very likely use it too.
    pub fn is_established(&self, release: &str) -> bool {
        let of_release = InterBroker::read(release).as_ref().map(avoid_2_6);
        self.last.as_ref().is_some_and(|last| last.release == release && of_release.as_ref() == Some(&last.protocol))
    }

    /// Adds the responses from the brokers of the other nodes; `None` for a broker that did not respond.
    pub fn with_answers(self, answers: &[(NodeName, Option<BrokerProtocol>)]) -> ClusterProtocol {
        let others = answers.iter().filter_map(|(_, response)| response.clone()).collect();
        ClusterProtocol { others, is_incomplete: answers.iter().any(|(_, response)| response.is_none()), ..self }
    }

    /// The oldest protocol that the other brokers use, if `release` does not support it.
    pub fn beyond(&self, release: &str) -> Option<&InterBroker> {
        let of_release = InterBroker::read(release)?;
        self.others.iter().filter_map(|other| other.used.as_ref()).min().filter(|used| **used > of_release)
    }

    /// The protocol for a broker that runs `release`.
    pub fn for_release(&self, release: &str) -> Option<InterBroker> {
        let of_release = InterBroker::read(release)?;
        let used: Vec<&InterBroker> = self.others.iter().filter_map(|other| other.used.as_ref()).collect();
        let agreed = used.first().filter(|first| used.iter().all(|protocol| protocol == *first)).copied();
        let last = self.last.as_ref().map(|last| &last.protocol);
        // During a rolling change of the protocol the brokers differ: this broker then keeps its last protocol. It also
        // does so if a broker did not respond, because that broker may use another protocol.
        let joined = agreed.filter(|_| !self.is_incomplete || last.is_none());
        let wanted = joined.or(last).or_else(|| used.iter().min().copied());
        let newest = self.others.iter().map(|other| &other.newest).min();
        // If no broker has shown that it supports the later one of two such protocols, take the earlier one.
        let certain = newest.filter(|_| wanted.is_none()).and_then(alike).map(|(first, _)| first);
        let understood = certain.as_ref().or(newest);
        [Some(&of_release), wanted, understood].into_iter().flatten().min().map(avoid_2_6)
    }
}

/// Replaces protocol 2.6 with 2.5. The only addition in 2.6 is an epoch in StopReplica, and because of it a broker
/// keeps replicating while it shuts down. The new leader then counts that broker as in sync for
/// `replica.lag.time.max.ms` (30 s), and does not show consumers any message that the broker has not fetched. In a
/// rolling restart, partitions made no progress for 19.5 s and 31.9 s. The code is in `ReplicaManager.stopReplicas` and
/// `Partition.maybeIncrementLeaderHW`.
fn avoid_2_6(protocol: &InterBroker) -> InterBroker {
    if protocol.is(2, 6) { InterBroker(Version::new(&[2, 5])) } else { protocol.clone() }
}

/// Whether the release has the bug KAFKA-13972: `ReplicaManager.stopReplicas` ignores a request with the epoch that it
/// already knows. This concerns 2.6.0 to 3.4.0 (fixed in 3.4.1 and 3.5.0). With protocol 2.6 or later, a broker that
/// shuts down receives such requests, and acks=all writes to its partitions can wait for `replica.lag.time.max.ms`.
pub fn has_roll_stall(release: &str) -> bool {
    (Version::new(&[2, 6])..Version::new(&[3, 4, 1])).contains(&Version::by_fixes(release))
}

/// Whether kafka-node chooses the protocol of this node's broker, because `config` does not set it.
pub fn is_ours(config: &Config) -> bool {
    let node = config.this_node();
    config.uses_zookeeper() && node.roles.kafka && !node.passes(KEY)
}

/// The release and the protocol that the broker of `plan` starts with; `None` without a broker, or in a cluster without
/// ZooKeeper.
pub fn planned(plan: &Plan) -> Option<LastRun> {
    let broker = plan.service(Role::Kafka).filter(|_| plan.config.uses_zookeeper())?;
    LastRun::of(broker, plan.facts.kafka.kafka.as_deref()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn protocol(text: &str) -> InterBroker {
        InterBroker::read(text).expect("a protocol")
    }

    fn last(release: &str, used: &str) -> Option<LastRun> {
        Some(LastRun { release: release.to_owned(), protocol: protocol(used) })
    }

    fn used(text: &str) -> BrokerProtocol {
        BrokerProtocol { newest: protocol("3.9"), used: Some(protocol(text)) }
    }

    #[track_caller]
    fn chosen(release: &str, last: Option<LastRun>, others: &[BrokerProtocol], expected: &str) {
        let cluster = ClusterProtocol { last, others: others.to_vec(), is_incomplete: false };
        assert_eq!(cluster.for_release(release).map(|it| it.to_string()).as_deref(), Some(expected), "{cluster:?}");
    }

    #[test]
    fn a_new_release_keeps_the_protocol_of_its_cluster_and_a_new_cluster_takes_the_new_one() {
        chosen("3.9.1", last("2.6.0", "2.5"), &[], "2.5");
        chosen("3.9.1", None, &[used("2.5-IV0"), used("2.5")], "2.5");
        chosen("3.9.1", last("3.6.1", "3.6"), &[used("3.6-IV2")], "3.6");
        chosen("3.9.1", None, &[], "3.9");
        chosen("2.6.0", None, &[], "2.5");
    }

    #[test]
    fn the_old_release_comes_back_with_a_protocol_that_it_knows() {
        chosen("2.6.0", last("3.9.1", "2.5"), &[used("2.5")], "2.5");
        chosen("3.6.1", last("3.9.1", "3.9"), &[], "3.6");
        chosen("2.6.0", last("3.9.1", "3.9"), &[used("3.9")], "2.5");
        let raised = ClusterProtocol { others: vec![used("3.9")], ..ClusterProtocol::default() };
        assert_eq!(raised.beyond("2.6.0"), Some(&protocol("3.9")), "that broker cannot get in sync");
        assert_eq!(raised.beyond("3.9.1"), None);
    }

    #[test]
    fn a_broker_that_was_away_or_replaced_joins_with_the_protocol_of_the_others() {
        chosen("3.9.1", last("3.9.1", "2.5"), &[used("3.9"), used("3.9")], "3.9");
        chosen("3.9.1", last("3.9.1", "3.9"), &[used("2.6"), used("2.6")], "2.5");
        // The brokers are being changed one after the other.
        chosen("3.9.1", last("3.9.1", "2.5"), &[used("3.9"), used("2.5")], "2.5");
        chosen("3.9.1", None, &[used("3.9"), used("2.5")], "2.5");
        // The other broker exists, but does not respond.
        chosen("3.9.1", None, &[BrokerProtocol::unknown()], "2.5");
        let one_is_down =
            ClusterProtocol { last: last("3.9.1", "2.5"), others: vec![used("3.9")], is_incomplete: true };
        assert_eq!(one_is_down.for_release("3.9.1"), Some(protocol("2.5")), "the one that is down may run 2.6.0");
    }

    #[test]
    fn a_broker_that_does_not_tell_its_protocol_is_known_by_its_requests() {
        chosen("3.9.1", None, &[BrokerProtocol::new(11, 4, None)], "2.5");
        chosen("3.9.1", None, &[BrokerProtocol::new(15, 7, None), BrokerProtocol::new(17, 7, None)], "3.5");
        chosen("3.9.1", last("3.9.1", "3.0"), &[BrokerProtocol::new(12, 5, None)], "3.0");
        assert_eq!(BrokerProtocol::new(3, 0, None), BrokerProtocol::unknown(), "older than what is supported");
        assert_eq!(BrokerProtocol::new(99, 9, None).newest, protocol("3.9"), "newer than what has ZooKeeper");
    }

    #[test]
    fn a_broker_is_settled_once_it_ran_with_the_protocol_of_its_release() {
        let settled =
            |release: &str, last| ClusterProtocol { last, ..ClusterProtocol::default() }.is_established(release);
        assert!(settled("2.6.0", last("2.6.0", "2.5")) && settled("3.9.1", last("3.9.1", "3.9")));
        assert!(!settled("3.9.1", last("2.6.0", "2.5")) && !settled("3.9.1", last("3.9.1", "2.5")));
        assert!(!settled("3.9.1", None));
    }

    #[test]
    fn what_is_remembered_is_read_again_with_lines_of_later_versions_in_it() {
        let run = last("3.9.1", "2.5").expect("a run");
        assert_eq!(LastRun::read(run.text().as_bytes()), Some(run.clone()));
        assert_eq!(LastRun::read(format!("phase=2\n{}x=y\n", run.text()).as_bytes()), Some(run));
        for damaged in ["", "kafka=3.9.1\n", "inter.broker.protocol.version=\n", "inter.broker.protocol.version=x.y\n"]
        {
            assert_eq!(LastRun::read(damaged.as_bytes()), None, "{damaged}");
        }
        assert_eq!(InterBroker::read("0.11.0-IV2").map(|it| it.to_string()).as_deref(), Some("0.11.0"));
    }
}
