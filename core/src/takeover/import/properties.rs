//! The properties of a service as Kafka or ZooKeeper reads them.

use std::collections::BTreeSet;
use std::path::Path;

use crate::config::is_secret;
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

/// What a path leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    File,
    Directory,
    Missing,
}

/// Makes each relative path in an option, or in the `text` of the property `key`, absolute. A word counts as a path if it
/// has the form of one, and exists in the working `directory`. Of a log or dump that an option names, only the
/// directory must exist.
pub fn with_absolute_paths(key: &str, text: &str, directory: &Path, entry: &dyn Fn(&Path) -> Entry) -> String {
    let is_separator = |c: char| c.is_whitespace() || "=:,;\"'{}".contains(c);
    let mut result = String::new();
    for part in text.split_inclusive(is_separator) {
        let word = part.trim_end_matches(is_separator);
        let name = if result.is_empty() { key } else { &result }.trim_end_matches('=');
        let has_end =
            |end: &str| name.get(name.len().saturating_sub(end.len())..).is_some_and(|it| it.eq_ignore_ascii_case(end));
        let is_named = ["dir", "path", "file", "location"].into_iter().any(has_end);
        let has_form =
            !word.is_empty() && !word.starts_with(['/', '-', '$']) && (is_named || word.contains(['/', '.']));
        let path = absolute(directory, word);
        let is_path = has_form
            && match entry(&path) {
                Entry::File => true,
                Entry::Directory => !is_secret(key) && (is_named || word.contains('/')),
                Entry::Missing => {
                    text.starts_with("-X") && word.contains('/') && path.parent().map(entry) == Some(Entry::Directory)
                }
            };
        result += &if is_path { part.replacen(word, &path.display().to_string(), 1) } else { part.to_owned() };
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_words_that_are_files_become_absolute_paths() {
        let entry = |path: &Path| match path.to_str() {
            Some("/k" | "/k/logs" | "/k/conf") => Entry::Directory,
            Some("/k/conf/a.jks" | "/k/agent.jar" | "/k/LICENSE") => Entry::File,
            _ => Entry::Missing,
        };
        for (key, text, expected) in [
            ("", "-javaagent:agent.jar=7071:conf/a.jks", "-javaagent:/k/agent.jar=7071:/k/conf/a.jks"),
            ("", "-XX:HeapDumpPath=logs", "-XX:HeapDumpPath=/k/logs"),
            ("", "-Xlog:safepoint:file=logs/s.log:time", "-Xlog:safepoint:file=/k/logs/s.log:time"),
            ("", "-Duser.timezone=Europe/Oslo", ""),
            ("", "-Dmode=logs", ""),
            ("ssl.keystore.location", "./conf/a.jks", "/k/conf/a.jks"),
            ("ssl.key.password", "${file:conf/a.jks:key}", "${file:/k/conf/a.jks:key}"),
            ("ssl.key.password", "./", ""),
            ("ssl.key.password", "LICENSE", ""),
            ("zookeeper.connect", "a.example:2181/conf", ""),
            ("a.separator", ".", ""),
        ] {
            let expected = if expected.is_empty() { text } else { expected };
            assert_eq!(with_absolute_paths(key, text, Path::new("/k"), &entry), expected);
        }
    }
}
