//! Findings about the operator's settings that never hold back a start: what the release has said about them, and what
//! it accepts although it cannot work with it. `preflight` calls it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use strsim::osa_distance;

use crate::config::{Property, WarningKind, why_unread};
use crate::model::{MIB, Role, Version, size};
use crate::plan::diff::OPTION;
use crate::plan::{Plan, metadata_dir};

use super::Finding;
use super::Weight::{Refuse, Warn};

pub const MIN_INSYNC: &str = "min.insync.replicas";
/// Like [`MIN_INSYNC`], but most of them matter only when a topic is created.
const REPLICAS: [&str; 4] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
];
const CLEANER_BUFFER: &str = "log.cleaner.dedupe.buffer.size";
/// The level of `metadata.version` 3.7-IV2.
const SEVERAL_DIRECTORIES: i16 = 17;
/// The beginnings of names that Kafka's documentation lacks: those of listeners, of the plugins that come with Kafka or
/// Confluent, and those that `KafkaConfig` of 3.6 to 4.4 defines as internal.
const UNDOCUMENTED: &str = "listener.name. config.providers allow.everyone.if.no.acl.found authorizer. super.users \
    confluent. kafka.csv.metrics. metrics.context. metrics.jmx. remote.log. rlmm.config. rsm.config. \
    controller.performance. group.consumer. group.coordinator. group.share. group.streams. internal. \
    log.initial.task.delay.ms metadata.log.segment.min.bytes producer.id.expiration.check.interval.ms \
    server.max.startup.time.ms share.coordinator. unclean.leader.election.interval.ms unstable. \
    zookeeper.metadata.migration.";
/// The keys of `QuorumPeerConfig`. ZooKeeper turns any other key into a system property, and has no list of those.
const OF_ZOOKEEPER: &str = "4lw.commands.whitelist autopurge.purgeInterval autopurge.snapRetainCount clientPort \
    clientPortAddress dataDir dataLogDir initLimit maxClientCnxns maxSessionTimeout minSessionTimeout portUnification \
    quorumListenOnAllIPs secureClientPort secureClientPortAddress ssl.protocol ssl.provider sslQuorum syncEnabled \
    syncLimit tickTime";
/// A name with at most this many wrong letters is a typing error.
const TYPO: usize = 2;
/// Only so many unknown properties are compared with all names.
const MOST_UNKNOWN: usize = 200;

/// A finding, and parts of the names of the settings that cause it. While a JVM runs with these settings unchanged, it
/// may have a dynamic setting or a network that the configuration does not show.
pub type Caused = (Finding, &'static [&'static str]);

/// The operator's properties for the JVM of `role`.
pub fn operator_properties(plan: &Plan, role: Role) -> &[Property] {
    let node = plan.config_of(role).this_node();
    if role == Role::Kafka { &node.properties } else { &node.member_properties }
}

fn property<'a>(plan: &'a Plan, role: Role, key: &str) -> Option<&'a Property> {
    operator_properties(plan, role).iter().find(|property| property.key == key)
}

/// The finding if the release refuses the properties of `role` with `sentence`. `changed` are the keys that differ from
/// the running JVM.
pub fn refused_setting(plan: &Plan, role: Role, sentence: &str, changed: &[&str]) -> Finding {
    let words = sentence.split(|c: char| !c.is_alphanumeric() && !"._-".contains(c)).map(|it| it.trim_end_matches('.'));
    let words: Vec<&str> = words.collect();
    let is_quoted =
        |value: &str| ['"', '\'', '`'].iter().any(|mark| sentence.contains(&format!("{mark}{value}{mark}")));
    // Kafka speaks of `log.retention.ms` if `log.retention.hours` is wrong. ZooKeeper names only the value.
    let in_millis = |key: &str| key.replace(".hours", ".ms").replace(".minutes", ".ms");
    let clues: [&dyn Fn(&Property) -> bool; 3] = [
        &|it| words.contains(&in_millis(&it.key).as_str()) || words.contains(&it.key.as_str()),
        &|it| is_quoted(it.value.trim()),
        &|it| changed.contains(&it.key.as_str()),
    ];
    let mut found = clues.iter().map(|clue| operator_properties(plan, role).iter().filter(|it| clue(it)).collect());
    let named: Vec<&Property> = found.find(|named: &Vec<_>| !named.is_empty()).unwrap_or_default();
    let (places, keys): (Vec<&str>, Vec<&str>) = named.iter().map(|it| (it.place.as_str(), it.key.as_str())).unzip();
    let text = match named.is_empty() {
        true => format!("{} refuses its properties: {sentence}", release(plan, role)),
        false => format!("{}: {} refuses {}: {sentence}", places.join(", "), release(plan, role), keys.join(" and ")),
    };
    match named.iter().find_map(|it| why_unread(&it.value)) {
        Some(reason) => unjudged(plan, role, reason),
        None => {
            of(role, Finding::new(Refuse, "setting-refused", text, "kafka-node plan shows each value and its source"))
        }
    }
}

/// As [`refused_setting`] if `sentence` says that a class is missing. Without a property that names the class or has
/// changed, the release lacks a jar.
pub(crate) fn unloadable_class(plan: &Plan, role: Role, sentence: &str, changed: &[&str]) -> Finding {
    let class = sentence.rsplit(' ').next().unwrap_or_default();
    let is_suspect = |it: &Property| it.value.contains(class) || changed.contains(&it.key.as_str());
    if operator_properties(plan, role).iter().any(is_suspect) {
        return refused_setting(plan, role, sentence, changed);
    }
    let text = format!("{} cannot load a class that it needs: {sentence}", release(plan, role));
    let remedy = "compare the jars in [kafka] home or [zookeeper] home with those of the release; a plugin needs all its jars in class_path";
    of(role, Finding::new(Refuse, "setting-refused", text, remedy))
}

/// The finding if the release could not judge the properties of `role`.
pub fn unjudged(plan: &Plan, role: Role, reason: &str) -> Finding {
    let text = format!("{} could not check the properties of {role}: {reason}", release(plan, role));
    of(role, Finding::new(Warn, "settings-unchecked", text, ""))
}

fn release(plan: &Plan, role: Role) -> String {
    let install = &plan.facts.kafka;
    let install = install.bridge_of(role).unwrap_or(install);
    let (name, version) =
        if role == Role::ZooKeeper { ("ZooKeeper", &install.zookeeper) } else { ("Kafka", &install.kafka) };
    version.as_ref().map_or(name.to_owned(), |version| format!("{name} {version}"))
}

fn of(role: Role, finding: Finding) -> Finding {
    Finding { role: Some(role), ..finding }
}

/// A warning for each property of `role` that its release ignores. `known` are the names in Kafka's documentation.
pub fn unknown_properties(plan: &Plan, role: Role, known: &BTreeSet<String>) -> Vec<Finding> {
    let (properties, is_zookeeper) = (operator_properties(plan, role), role == Role::ZooKeeper);
    let names: BTreeSet<&str> =
        if is_zookeeper { OF_ZOOKEEPER.split(' ').collect() } else { known.iter().map(String::as_str).collect() };
    let is_foreign =
        |class: &str| class.contains('.') && !["kafka.", "org.apache.kafka."].iter().any(|it| class.starts_with(it));
    let has_plugin = properties.iter().any(|Property { key, value, .. }| {
        let names_class =
            [".class", ".class.name", ".classes", ".reporters", ".providers"].iter().any(|it| key.ends_with(it));
        names_class && value.split(',').map(str::trim).any(is_foreign)
    });
    let finding = |Property { key, place, .. }: &Property| {
        // The broker's default for the setting `retention.ms` of a topic is `log.retention.ms`.
        let distance = |name: &str| {
            let is_default = name.strip_prefix("log.") == Some(key);
            if is_default { 0 } else { osa_distance(&key.to_lowercase(), &name.to_lowercase()) }
        };
        let (distance, nearest) = names.iter().map(|name| (distance(name), name)).min()?;
        // Any name may be that of a plugin, so only one that is close to Kafka's own counts.
        let is_legal = match is_zookeeper || UNDOCUMENTED.split(' ').any(|start| key.starts_with(start)) {
            true => distance > TYPO,
            false => has_plugin && distance > TYPO.max(key.len() / 5),
        };
        let remedy = match is_zookeeper && known.contains(key) {
            true => "move it to [kafka.properties]".to_owned(),
            false if is_legal => return None,
            false => format!("the nearest name is {nearest}"),
        };
        let text = format!("{place}: {} has no property {key}, and ignores it", release(plan, role));
        Some(of(role, Finding::new(Warn, "property-unknown", text, remedy)))
    };
    properties.iter().filter(|it| !names.contains(it.key.as_str())).take(MOST_UNKNOWN).filter_map(finding).collect()
}

/// Settings of the broker that Kafka accepts, but with which it does not start or serve. `edits_min_insync`: a broker
/// runs with another `min.insync.replicas`.
pub fn unworkable(plan: &Plan, edits_min_insync: bool) -> Vec<Caused> {
    let mut found: Vec<Caused> = Vec::new();
    found.extend(small_heap(plan).map(|it| (it, &[OPTION, "log.cleaner."][..])));
    found.extend(too_many_replicas(plan, edits_min_insync).map(|it| (it, &[MIN_INSYNC][..])));
    found.extend(without_key_store(plan).map(|it| (it, &["listener", "ssl.", "protocol"][..])));
    found.extend(shared_address(plan).map(|it| (it, &["advertised.listeners"][..])));
    found.into_iter().map(|(finding, causes)| (of(Role::Kafka, finding), causes)).collect()
}

/// The threads of the log cleaner allocate their whole buffer in the heap when the broker starts (`SkimpyOffsetMap`).
fn small_heap(plan: &Plan) -> Option<Finding> {
    let value = |key| property(plan, Role::Kafka, key).map(|it| it.value.trim().to_lowercase());
    let buffer = value(CLEANER_BUFFER).map_or(Some(128 * MIB), |it| it.parse().ok())?;
    let threads: u64 = value("log.cleaner.threads").map_or(Some(1), |it| it.parse().ok())?;
    let (buffer, heap) = (buffer.min(threads.saturating_mul(i32::MAX as u64)), &plan.memory.kafka_heap);
    let text = format!(
        "the broker's heap has {} ({}), but its log cleaner alone allocates {} at the start",
        size(heap.bytes),
        heap.why,
        size(buffer)
    );
    let remedy = format!("raise [kafka] heap, or lower {CLEANER_BUFFER} in [kafka.properties]");
    let cleans = value("log.cleaner.enable").is_none_or(|it| it == "true");
    (cleans && heap.bytes <= buffer).then(|| Finding::new(Refuse, "heap-too-small", text, remedy))
}

fn too_many_replicas(plan: &Plan, is_edited: bool) -> impl Iterator<Item = Finding> {
    let brokers = plan.config.staying_brokers().count();
    // Later brokers ask for no more replicas than a partition has (`Partition.effectiveMinIsr`). They serve, but only
    // while all replicas are in sync, so not during the restarts that apply an edit. A single broker is away
    // during its restart in any case.
    let is_capped = (!is_edited || plan.config.nodes_with(Role::Kafka).count() == 1)
        && plan.facts.kafka.kafka.as_deref().and_then(|it| Version::of(it).line()) >= Some((3, 9));
    [MIN_INSYNC].into_iter().chain(REPLICAS).filter_map(move |key| {
        let Property { value, place, .. } = property(plan, Role::Kafka, key)?;
        let wanted = value.trim().parse::<usize>().ok().filter(|wanted| *wanted > brokers)?;
        let text = format!("{place}: {key} is {wanted}, but no partition can have more replicas than the cluster has brokers ({brokers})");
        // An external ensemble may have brokers that the configuration does not list.
        let weight = if key == MIN_INSYNC && !plan.config.ensemble.is_external && !is_capped { Refuse } else { Warn };
        Some(Finding::new(weight, "replicas-too-many", text, "lower the value, or add brokers first"))
    })
}

/// A broker tries a handshake with itself on the listener between brokers (`SslFactory`). Other listeners open, but
/// refuse each client.
fn without_key_store(plan: &Plan) -> impl Iterator<Item = Finding> {
    let node = plan.config.this_node();
    node.listeners.iter().filter(|listener| listener.protocol.ends_with("SSL")).filter_map(|listener| {
        let (name, own) = (&listener.name, format!("listener.name.{}.", listener.name.to_lowercase()));
        let has = |key: &str| node.passes(key) || node.passes(&format!("{own}{key}"));
        let text = format!("the listener {name} uses TLS, but has no key store");
        // With this secret, the store may be a dynamic setting.
        let weight = if listener.between_brokers && !has("password.encoder.secret") { Refuse } else { Warn };
        let finding = Finding::new(weight, "keystore-unset", text, "set ssl.keystore.location in [kafka.properties]");
        (!["ssl.keystore.location", "ssl.keystore.key", "ssl.engine.factory.class"].into_iter().any(has))
            .then_some(finding)
    })
}

/// The configuration only warns, because each machine may have a file of its own with its own host.
fn shared_address(plan: &Plan) -> Option<Finding> {
    let node = plan.config.this_node();
    let advertised = &node.client_listener()?.advertised;
    let is_own = [node.name.as_str(), &node.address].contains(&advertised.host.as_str());
    let shared = WarningKind::SharedAddress(advertised.clone());
    let warning = plan.config.warnings.iter().find(|warning| !is_own && warning.kind == shared)?;
    Some(Finding { weight: Refuse, ..Finding::from(warning) })
}

/// The metadata log of a directory, compared with that of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogBeside {
    None,
    /// One directory has both names, by a link or a mount.
    Same,
    Other,
}

/// The finding if the log directory `path` has a metadata log. Kafka refuses one in any other directory than its
/// `metadata.log.dir`, which is the first log directory by default (`KafkaRaftServer.initializeLogDirs`).
pub fn misplaced_metadata(plan: &Plan, path: &Path, log_beside: fn(&Path, &Path) -> LogBeside) -> Option<Finding> {
    let config = &plan.config;
    let default = config.kafka.log_dirs.first().filter(|_| !config.this_node().passes("metadata.log.dir"));
    let next =
        metadata_dir(config).or(default.map(Path::new)).filter(|next| config.uses_controllers() && *next != path)?;
    let there = log_beside(next, path);
    if there == LogBeside::Same {
        let (path, next) = (path.display(), next.display());
        let text = format!("{next} is another name of {path}, but Kafka would take them for two directories");
        let remedy = format!("set \"metadata.log.dir\" to {path}, and move nothing");
        return Some(of(Role::Kafka, Finding::new(Refuse, "metadata-log-moved", text, remedy)));
    }
    if there == LogBeside::Other {
        let (path, next) = (path.display(), next.display());
        let text =
            format!("both {path} and {next} have a metadata log; Kafka would look in {next}, and refuse the other");
        let remedy = "stop the node, keep the __cluster_metadata-0 that its last start used, and move the other one out of \
                      the data directories; if you have changed the directories since, undo that";
        return Some(of(Role::Kafka, Finding::new(Refuse, "metadata-log-moved", text, remedy)));
    }
    if config.this_node().is_combined() {
        // The checks before a start find it too. With the same words it is shown once.
        return Some(Finding { hold: None, ..super::metadata_elsewhere(Role::Kafka, path, next) });
    }
    let (path, next) = (path.display(), next.display());
    let text = format!("the metadata log is in {path}, but Kafka would look for it in {next}, and refuse to start");
    let remedy =
        format!("keep {path} first in [kafka] log_dirs, or set \"metadata.log.dir\" to it in [kafka.properties]");
    Some(of(Role::Kafka, Finding::new(Refuse, "metadata-log-moved", text, remedy)))
}

/// The finding if a cluster with these `features` does not support this broker's several log directories. Kafka 3.6
/// does not check that (`KafkaConfig.validateWithMetadataVersion`).
pub fn several_directories(plan: &Plan, features: &BTreeMap<String, i16>) -> Option<Finding> {
    let release = plan.facts.kafka.kafka.as_deref().filter(|it| Version::of(it).line() >= Some((3, 7)))?;
    let level = features.get("metadata.version").filter(|level| **level < SEVERAL_DIRECTORIES)?;
    let text = format!(
        "Kafka {release} does not start with several [kafka] log_dirs while metadata.version is below 3.7-IV2 (its level is {level})"
    );
    let remedy = format!("first raise it with one directory: kafka-node upgrade --to {release}");
    Some(of(Role::Kafka, Finding::new(Refuse, "directories-unsupported", text, remedy)))
}

/// The refusals for quorum members whose directory has another name. Only the disks can show that it is the same one, or
/// that the old one stays: `on_disk` is `None` if they were too slow.
pub fn moved_quorum_data(by_name: &[Role], on_disk: Option<&[Role]>) -> Vec<Finding> {
    let unproven = |role: &Role| Finding {
        text: format!("the metadata of {role} may get another directory, and the disks did not respond in time"),
        remedy: "try again".to_owned(),
        ..moved(*role)
    };
    on_disk.map_or_else(|| by_name.iter().map(unproven).collect(), |roles| roles.iter().copied().map(moved).collect())
}

/// The finding if the running quorum member in the JVM of `role` would get another directory. An empty one or an older
/// copy looks like a good one, and after a power cut all members would start with theirs.
fn moved(role: Role) -> Finding {
    const LOG: &str = "__cluster_metadata-0 and meta.properties";
    let (code, what, data) = match role {
        Role::ZooKeeper => ("zookeeper-data-moved", "[zookeeper] data_dir or dataLogDir", "version-2"),
        Role::Controller => ("metadata-log-moved", "[controller] data_dir", LOG),
        Role::Kafka => ("metadata-log-moved", "the directory of the metadata log", LOG),
    };
    let text = format!("the edit changes {what}, but the running JVM has the cluster's metadata in the old place");
    let remedy = format!("undo the edit; or, one node at a time, stop the node, move {data}, and start the node");
    of(role, Finding::new(Refuse, code, text, remedy))
}

/// Whether a finding of the checks before a start forbids a reload or restart. `is_new` means that the running JVM does
/// not have it, `restarts` that the JVM would be stopped. An old problem must not block its remedy, such as a new
/// broker for full disks.
pub fn forbids(finding: &Finding, is_new: bool, restarts: bool) -> bool {
    let holds_back = finding.hold.is_some();
    match finding.code {
        // Kafka would run without a directory of another node, and without its partitions.
        "identity-broker" | "identity-cluster" | "identity-myid" => holds_back || is_new,
        // The node's own JVMs use its ports, and `apply` changes the voters in steps.
        "port-held" => is_new,
        "port-earlier-run" | "quorum-changed" => false,
        "address-not-up" | "address-unresolved" | "directory-unmounted" => holds_back && (is_new || restarts),
        _ => finding.endangers_restart() && (is_new || restarts),
    }
}
