//! Which of `[kafka.properties]` the controllers get too. In a cluster without ZooKeeper the brokers forward requests
//! about topics, permissions and quotas to the controllers, and each controller decides by its own properties.
//! `properties` calls it. Also warns if a controller would refuse the nodes by those properties.
//!
//! The lists are from Kafka 3.9.1 to 4.4.0.

use super::WarningKind;
use super::file::Files;
use super::valid::{Config, Property, value};

/// Properties that `ControllerServer`, `ControllerApis`, `QuotaFactory` and `QuorumController` read.
const DECIDED: [&str; 20] = [
    "allow.everyone.if.no.acl.found",
    "alter.config.policy.class.name",
    "authorizer.class.name",
    "auto.leader.rebalance.enable",
    "broker.session.timeout.ms",
    "client.quota.callback.class",
    "create.topic.policy.class.name",
    "default.replication.factor",
    "delete.topic.enable",
    "leader.imbalance.check.interval.seconds",
    "metadata.max.idle.interval.ms",
    "min.insync.replicas",
    "num.partitions",
    "principal.builder.class",
    "remote.log.storage.system.enable",
    "super.users",
    "unclean.leader.election.enable",
    "unclean.leader.election.interval.ms",
    "unstable.api.versions.enable",
    "unstable.feature.versions.enable",
];

/// Prefixes of further such properties. Kafka compares the settings of a topic or group with these defaults
/// (`ControllerConfigurationValidator`).
const DECIDED_PREFIXES: [&str; 7] = [
    "controller.quota.",
    "delegation.token.",
    "group.consumer.",
    "group.share.",
    "group.streams.",
    "log.",
    "quota.window.",
];

/// These properties name classes that are not part of Kafka, and that read properties of their own.
const PLUGINS: [&str; 5] = [
    "alter.config.policy.class.name",
    "authorizer.class.name",
    "client.quota.callback.class",
    "create.topic.policy.class.name",
    "principal.builder.class",
];

/// A property that Kafka does not define may be that of a plugin, unless it begins like one of the second list.
const DEFINED: &str = include_str!("kafka_keys.txt");
const DEFINED_PREFIXES: [&str; 5] = ["config.providers", "listener.name.", "rlmm.config.", "rsm.config.", "zookeeper."];

/// Whether the brokers have a plugin that controllers load too. `of_brokers` are the keys of all their properties.
pub fn names_plugin<'a>(mut of_brokers: impl Iterator<Item = &'a str>) -> bool {
    of_brokers.any(|key| PLUGINS.contains(&key))
}

/// Whether controllers get the property `key`. `has_plugin` is the result of [`names_plugin`].
pub fn is_shared(key: &str, has_plugin: bool) -> bool {
    let is_defined = || DEFINED.lines().any(|it| it == key) || DEFINED_PREFIXES.iter().any(|it| key.starts_with(it));
    let of_plugin = has_plugin && !is_defined();
    let decided = DECIDED.contains(&key) || DECIDED_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    (decided || of_plugin) && !["log.dir", "log.dirs"].contains(&key)
}

/// Kafka's defaults of the shared properties. The others name classes, users or secrets, or have no fixed default.
const DEFAULTS: [(&str, &str); 17] = [
    ("allow.everyone.if.no.acl.found", "false"),
    ("auto.leader.rebalance.enable", "true"),
    ("broker.session.timeout.ms", "9000"),
    ("controller.quota.window.num", "11"),
    ("controller.quota.window.size.seconds", "1"),
    ("default.replication.factor", "1"),
    ("delete.topic.enable", "true"),
    ("leader.imbalance.check.interval.seconds", "300"),
    ("metadata.max.idle.interval.ms", "500"),
    ("num.partitions", "1"),
    ("quota.window.num", "11"),
    ("quota.window.size.seconds", "1"),
    ("remote.log.storage.system.enable", "false"),
    ("unclean.leader.election.enable", "false"),
    ("unclean.leader.election.interval.ms", "300000"),
    ("unstable.api.versions.enable", "false"),
    ("unstable.feature.versions.enable", "false"),
];

/// Whether a controller that gets this property of the brokers decides differently than without it. The brokers apply
/// `log.*` and `group.*` themselves, and a controller only validates with them. They apply `min.insync.replicas` too, until
/// a controller stores its own value for all of them, so a lower one there would only do harm.
pub fn changes_controllers(key: &str, value: &str, has_plugin: bool) -> bool {
    let is_default = DEFAULTS.iter().any(|(name, default)| *name == key && default.eq_ignore_ascii_case(value));
    let brokers_apply = key.starts_with("log.") || key.starts_with("group.") || key == "min.insync.replicas";
    is_shared(key, has_plugin) && !is_default && !brokers_apply
}

/// The value with which a controller decides as it did without the property; `None` if there is none. A controller that
/// had no authorizer gets that of the brokers, and so must get their rule for resources without ACLs too.
pub fn former_value(key: &str, had_authorizer: bool) -> Option<&'static str> {
    if key == "allow.everyone.if.no.acl.found" && !had_authorizer {
        return None;
    }
    DEFAULTS.iter().find(|(name, _)| *name == key).map(|(_, default)| *default)
}

/// Kafka's name for a client on a listener without TLS and SASL.
pub(super) const ANONYMOUS: &str = "User:ANONYMOUS";

const AUTHORIZER: &str = "authorizer.class.name";
pub(super) const SUPER_USERS: &str = "super.users";

pub(super) fn has_authorizer(properties: &[Property]) -> bool {
    value(properties, AUTHORIZER).is_some_and(|class| !class.is_empty())
}

pub(super) fn is_super_user(properties: &[Property], user: &str) -> bool {
    value(properties, SUPER_USERS).is_some_and(|users| users.split(';').any(|it| it.trim() == user))
}

/// Warns if this node's controller has an authorizer, but the nodes have no login at its listener.
pub(super) fn warn_of_refused_nodes(files: &Files<'_>, config: &mut Config) {
    let node = config.this_node();
    let properties = &node.member_properties;
    let allows_everyone = value(properties, "allow.everyone.if.no.acl.found").is_some_and(|it| it.contains("true"));
    let is_allowed = is_super_user(properties, ANONYMOUS) || allows_everyone;
    if node.roles.controller
        && has_authorizer(properties)
        && !is_allowed
        && !config.controller.authenticates(properties)
    {
        let text = format!(
            "the nodes connect to the controllers as {ANONYMOUS}, and the authorizer refuses that user unless an ACL allows it: use SSL with client certificates or SASL in [controller] listener"
        );
        let places: [&[&str]; 2] = [&["kafka", "properties", AUTHORIZER], &["controller", "properties", AUTHORIZER]];
        config.warnings.push(files.warning(&places, text).of_kind(WarningKind::NodesRefused));
    }
}
