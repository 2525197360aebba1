//! The properties of a service as Kafka or ZooKeeper reads them.

use std::collections::BTreeSet;

use crate::model::Role;
use crate::plan::properties::parse;
use crate::takeover::command::absolute;
use crate::takeover::service::Jvm;

use super::Effective;

/// Properties whose values are directories.
const DIRECTORIES: [&str; 5] = ["dataDir", "dataLogDir", "log.dir", "log.dirs", "metadata.log.dir"];

/// Numeric properties that import compares with others.
const NUMBERS: [&str; 3] = ["broker.id", "node.id", "clientPort"];

/// A UTF-8 byte order mark as Java reads it. Java decodes each byte as one character, so the mark becomes the beginning
/// of the first key.
pub const BYTE_ORDER_MARK: &str = "\u{ef}\u{bb}\u{bf}";

/// Whether the text after a byte order mark is empty or a comment, and not a key.
pub fn is_comment(key: &str) -> bool {
    key.is_empty() || key.starts_with(['#', '!'])
}

/// Properties that ZooKeeper reads only from its file. For any other line `NAME`, ZooKeeper sets the system property
/// `zookeeper.NAME` (`QuorumPeerConfig.parseProperties`, 3.4 to 3.9).
const FILE_ONLY: &str = "dataDir dataLogDir clientPort clientPortAddress clientPortListenBacklog secureClientPort secureClientPortAddress tickTime \
                          maxClientCnxns minSessionTimeout maxSessionTimeout initLimit syncLimit electionAlg quorumListenOnAllIPs peerType \
                          syncEnabled dynamicConfigFile autopurge.snapRetainCount autopurge.purgeInterval standaloneEnabled reconfigEnabled \
                          sslQuorum sslQuorumReloadCertFiles portUnification localSessionsEnabled localSessionsUpgradingEnabled \
                          connectToLearnerMasterLimit observerMasterPort metricsProvider.className oraclePath quorum.cnxn.threads.size \
                          quorum.auth.enableSasl quorum.auth.serverRequireSasl quorum.auth.learnerRequireSasl quorum.auth.learner.loginContext \
                          quorum.auth.server.loginContext quorum.auth.kerberos.servicePrincipal";
/// Prefixes of the system properties that ZooKeeper's log4j file uses. log4j reads them before ZooKeeper reads its
/// properties file.
const OF_LOG4J: [&str; 5] = ["log.", "root.logger", "console.", "tracelog.", "auditlog."];

/// The ZooKeeper property that a Java option sets: `-Dzookeeper.NAME=value` is the same as the line `NAME=value`.
pub fn as_property(role: Role, option: &str) -> Option<(&str, &str)> {
    let (name, value) = option.strip_prefix("-Dzookeeper.").filter(|_| role == Role::ZooKeeper)?.split_once('=')?;
    let is_line = !FILE_ONLY.split_whitespace().any(|key| key == name)
        && !["server.", "group.", "weight."].iter().chain(&OF_LOG4J).any(|beginning| name.starts_with(beginning));
    is_line.then_some((name, value))
}

/// The effective properties of a service, from `text` (its properties file) and its Java options. If ZooKeeper has a
/// value in both, the file takes precedence.
pub fn effective(jvm: &Jvm, text: &[u8]) -> Effective {
    let options = jvm.args.iter().filter_map(|option| as_property(jvm.role, option));
    let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let pairs = parse(text).into_iter().filter(|(key, _)| !key.strip_prefix(BYTE_ORDER_MARK).is_some_and(is_comment));
    let pairs = pairs.map(|(key, value)| (key, value.trim().to_owned()));
    let mut properties: Effective = options.chain(pairs).chain(jvm.overrides.iter().cloned()).collect();
    // An empty `process.roles` counts as not set: such a broker uses ZooKeeper.
    properties.retain(|key, value| key != "process.roles" || !value.is_empty());
    if let Some(roles) = properties.get_mut("process.roles") {
        let each: BTreeSet<&str> = roles.split(',').map(str::trim).collect();
        *roles = Vec::from_iter(each).join(",");
    }
    // Kafka accepts both names for the same id.
    let (id_key, alias_key) =
        if properties.contains_key("process.roles") { ("node.id", "broker.id") } else { ("broker.id", "node.id") };
    if let Some(id) = properties.get(alias_key).cloned()
        && properties.entry(id_key.to_owned()).or_insert_with(|| id.clone()) == &id
    {
        properties.remove(alias_key);
    }
    // Java parses 07 and +7 as 7.
    for (_, value) in properties.iter_mut().filter(|(key, _)| NUMBERS.contains(&key.as_str())) {
        *value = value.parse().map_or(value.clone(), |number: i64| number.to_string());
    }
    for (_, value) in properties.iter_mut().filter(|(key, _)| DIRECTORIES.contains(&key.as_str())) {
        let each = value.split(',').map(str::trim).filter(|dir| !dir.is_empty());
        *value = each.map(|dir| absolute(&jvm.directory, dir).display().to_string()).collect::<Vec<_>>().join(",");
    }
    properties
}

/// The configured data directories of a service. A controller uses only the first one.
pub fn data(role: Role, properties: &Effective) -> Vec<&str> {
    let (keys, default, most) = match role {
        Role::ZooKeeper => (&["dataDir"][..], "/tmp/zookeeper", 1),
        Role::Controller => (&["metadata.log.dir", "log.dirs", "log.dir"][..], "/tmp/kafka-logs", 1),
        Role::Kafka => (&["log.dirs", "log.dir"][..], "/tmp/kafka-logs", usize::MAX),
    };
    let value = keys.iter().find_map(|key| properties.get(*key));
    value.map_or(default, String::as_str).split(',').take(most).collect()
}
