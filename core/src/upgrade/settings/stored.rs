//! The settings of a cluster that matter for an upgrade to Kafka 4, and their names.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::settings::{Resource, Settings};
use crate::model::{BrokerId, KafkaFault, Release};
use crate::plan::log_times::forgettable;

/// The name of a setting for topics, and for brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key(pub &'static str, pub &'static str);

pub const SEGMENT_BYTES: Key = Key("segment.bytes", "log.segment.bytes");
pub const BEFORE: Key = Key("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms");
pub const AFTER: Key = Key("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms");
/// [`BEFORE`] and [`AFTER`] replace it; they exist since Kafka 3.6.
pub const DIFFERENCE: Key = Key("message.timestamp.difference.max.ms", "log.message.timestamp.difference.max.ms");
/// What `LogConfig` of 3.9 has, and that of Kafka 4 has not.
pub const DROPPED: [Key; 3] = [
    DIFFERENCE,
    Key("message.format.version", "log.message.format.version"),
    Key("message.downconversion.enable", "log.message.downconversion.enable"),
];
pub const MIN_INSYNC: &str = "min.insync.replicas";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// The brokers use ZooKeeper, so the controllers will copy all of this.
    pub is_in_zookeeper: bool,
    /// A broker runs a release before Kafka 4.
    pub is_before_4: bool,
    /// What topics set themselves.
    pub topics: BTreeMap<String, Settings>,
    /// The dynamic defaults for all brokers.
    pub cluster: Settings,
    /// Each broker of the configuration.
    pub brokers: BTreeMap<BrokerId, Broker>,
    /// Brokers that are not in the configuration, each with the topics that have a replica on it. Only with ZooKeeper.
    pub stray_replicas: BTreeMap<BrokerId, BTreeSet<String>>,
    /// Brokers that the controllers have registered, but that are not in the configuration.
    pub strangers: BTreeSet<BrokerId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broker {
    pub node: String,
    /// It is not running, so only what ZooKeeper and the configuration have is known.
    pub is_down: bool,
    /// Set with `kafka-configs.sh` for this broker.
    pub dynamic: Settings,
    /// Its `server.properties`.
    pub file: Settings,
}

impl Key {
    pub(super) fn of(self, resource: &Resource) -> &'static str {
        if matches!(resource, Resource::Topic(_)) { self.0 } else { self.1 }
    }
}

impl Stored {
    /// Everything that was set with `kafka-configs.sh`: of the topics, then of the brokers, then of the cluster.
    pub(super) fn dynamic(&self) -> impl Iterator<Item = (Resource, &Settings)> {
        let topics = self.topics.iter().map(|(name, settings)| (Resource::Topic(name.clone()), settings));
        let brokers = self.brokers.iter().map(|(id, broker)| (Resource::Broker(*id), &broker.dynamic));
        topics.chain(brokers).chain([(Resource::Cluster, &self.cluster)])
    }

    /// The nodes whose running broker forgets a time of its file when a default for logs changes. `releases` has what each
    /// node runs.
    pub(super) fn forgetful(&self, releases: &[(String, Release)]) -> BTreeSet<String> {
        let has_fault =
            |node: &String| releases.iter().any(|(it, runs)| it == node && KafkaFault::ForgetsTimes.is_in(&runs.kafka));
        let at_risk = self.brokers.values().filter(|it| has_fault(&it.node) && !forgettable(&it.file).is_empty());
        at_risk.map(|broker| broker.node.clone()).collect()
    }

    /// The value that applies to a broker, unless that is Kafka's default.
    pub(super) fn effective(&self, broker: &Broker, key: &str) -> Option<i64> {
        [&broker.dynamic, &self.cluster, &broker.file].into_iter().find_map(|settings| number(settings, key))
    }
}

pub(super) fn number(settings: &Settings, key: &str) -> Option<i64> {
    settings.get(key)?.trim().parse().ok()
}
