//! Finds the properties of the files that have no effect, because the cluster stores a dynamic setting. A broker's own
//! setting comes first, then the cluster default, then the file (`DynamicBrokerConfig.updateCurrentConfig`).
//!
//! Absent on purpose: removing a setting, which belongs to the operator who made it; and the settings of topics, which
//! are meant to differ from the files.

use std::collections::BTreeMap;
use std::path::Path;

use crate::config::{Config, Node, Property, may_show, pairs, why_unread};
use crate::model::settings::{Levels, Resource, Settings};
use crate::model::{BrokerId, KafkaFault, Role};
use crate::plan::deletion::{self, is_retention};
use crate::plan::log_times::{LogTime, is_log_default};
use crate::upgrade::settings::stored::MIN_INSYNC;

use super::forgotten;

const LISTENER: &str = "listener.name.";
/// A listener's limit applies in addition to the broker's.
const ADDED_BY_LISTENER: [&str; 2] = ["max.connections", "max.connection.creation.rate"];
/// A key with one of these words decides who can connect.
const OF_ACCESS: [&str; 4] = ["ssl.", "sasl.", "listeners", "listener.security."];
const OF_DURABILITY: [&str; 2] = [MIN_INSYNC, "unclean.leader.election.enable"];
/// The endings of the lists whose order matters.
const ORDERED: [&str; 2] = [".rules", ".suites"];

/// What the running brokers report.
#[derive(Clone, Debug, Default)]
pub struct StoredSettings {
    pub brokers: BTreeMap<BrokerId, Levels>,
    /// Eligible leader replicas are on, or may be. Kafka then refuses to delete the cluster's `min.insync.replicas`
    /// (`ConfigurationControlManager.isDisallowedClusterMinIsrTransition`).
    pub keeps_min_insync: bool,
    /// The release of Kafka that each broker runs.
    pub releases: BTreeMap<BrokerId, String>,
}

impl StoredSettings {
    pub(super) fn has_fault(&self, broker: BrokerId, fault: KafkaFault) -> bool {
        self.releases.get(&broker).is_some_and(|release| fault.is_in(release))
    }
}

/// One property, and one stored setting that takes precedence over it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Override {
    /// The key in the files.
    pub property: String,
    /// A broker, or the cluster.
    pub on: Resource,
    pub nodes: Vec<String>,
    /// `false` if one of the values is hidden, so that they may be equal.
    pub differs: bool,
    pub text: String,
    /// The options of `kafka-configs.sh` after which the property is in effect. `None` while such a command would make a
    /// broker forget a time of its file: the brokers have to restart first.
    pub options: Option<String>,
    /// What the operator must know before that command.
    pub cautions: Vec<&'static str>,
}

pub const DELETES_RECORDS: &str = "Kafka then deletes records that it keeps now";
pub const RESTART_FIRST: &str = "first let apply restart the brokers, or they return to the value of their last start";
pub const OTHER_BROKERS: &str = "the brokers without this property then use Kafka's default";
pub const CHANGES_ACCESS: &str = "that can lock clients out or let others in, so if the stored value is the right one, write it into the file instead";
pub const CHANGES_DURABILITY: &str =
    "that can stop writes or allow a loss of records, so first ask why the value was stored";
pub const ALL_BROKERS: &str = "Kafka does not delete this default, and all brokers share it";
pub const RETURNS_IF_DELETED: &str =
    "this release can bring a deleted setting back at the next start, so the command stores the file's value";
pub const FORGETS_TIMES: &str = "until the brokers have restarted, a change of this setting would make them forget the retention or roll time of the file; \
     afterwards kafka-node check prints the command that deletes it";

/// A stored setting that hides a property of a node.
struct Hit<'a> {
    node: &'a Node,
    property: &'a Property,
    on: Resource,
    key: &'a str,
    /// `None` if Kafka hides it.
    value: Option<&'a str>,
    comparison: Comparison,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Equal,
    Different,
    Unknown,
}

/// `config` is that of the files. A setting that hides the same line on several nodes is named once.
pub fn find(config: &Config, stored: &StoredSettings) -> Vec<Override> {
    let hits = Vec::from_iter(config.nodes.iter().filter(|node| !node.leaves).flat_map(|node| of_node(node, stored)));
    let mut found: Vec<Override> = Vec::new();
    for hit in &hits {
        let new = describe(config, stored, hit, &hits);
        let Some(known) = found.iter_mut().find(|known| known.text == new.text) else {
            found.push(new);
            continue;
        };
        add_missing(&mut known.nodes, new.nodes);
        add_missing(&mut known.cautions, new.cautions);
    }
    // A broker that loses its own setting falls back on the cluster default, so that must go first.
    found.sort_by_key(|it| it.on != Resource::Cluster);
    found
}

/// Lets [`find`] see each temporary setting that contradicts a line with which its broker has started, and which the files
/// still have. Returns those. Beside any other line it is the trace of an edit, which `apply` is about to follow.
pub fn expose_leftovers(config: &Config, stored: &mut StoredSettings) -> Vec<(Resource, String)> {
    let mut leftovers = Vec::new();
    for node in config.staying_brokers() {
        let Some(levels) = stored.brokers.get_mut(&node.broker) else { continue };
        for property in &node.properties {
            let Some(value) = levels.temporary.get(&property.key).map(i64::to_string) else { continue };
            let differs = compare(&property.key, Some(value.as_str()), &property.value, 1) == Comparison::Different;
            if differs && !lacks(levels, property) {
                levels.broker.insert(property.key.clone(), value);
                leftovers.push((Resource::Broker(node.broker), property.key.clone()));
            }
        }
    }
    leftovers
}

/// The nodes whose broker stays, but has not reported its settings.
pub fn unread(config: &Config, stored: &StoredSettings) -> Vec<String> {
    let silent = config.staying_brokers().filter(|node| !stored.brokers.contains_key(&node.broker));
    silent.map(|node| node.name.to_string()).collect()
}

fn add_missing<T: PartialEq>(list: &mut Vec<T>, more: Vec<T>) {
    for item in more {
        if !list.contains(&item) {
            list.push(item);
        }
    }
}

fn of_node<'a>(node: &'a Node, stored: &'a StoredSettings) -> Vec<Hit<'a>> {
    let own = stored.brokers.get(&node.broker).filter(|_| node.roles.kafka);
    // Each broker knows the cluster defaults, also for one that is down.
    let Some(any) = own.or(stored.brokers.values().next()) else { return Vec::new() };
    let mut hits = Vec::new();
    if node.roles.kafka {
        hits.extend(of_jvm(node, &node.properties, own, any));
    }
    if node.roles.controller && !node.is_combined() {
        hits.extend(of_jvm(node, &node.member_properties, None, any));
    }
    hits
}

fn of_jvm<'a>(node: &'a Node, file: &'a [Property], own: Option<&'a Levels>, any: &'a Levels) -> Vec<Hit<'a>> {
    let of_broker = own.map(|levels| (Resource::Broker(node.broker), &levels.broker, levels));
    let mut hits = Vec::new();
    let mut in_effect = Vec::new();
    for (on, settings, levels) in of_broker.into_iter().chain([(Resource::Cluster, &any.cluster, any)]) {
        for (key, value) in settings.iter().filter(|(key, _)| !in_effect.contains(key)).collect::<Vec<_>>() {
            let Some((property, unit)) = hidden_by(key, file) else { continue };
            let value = (!levels.hidden.contains(key)).then_some(value.as_str());
            match compare(key, value, &property.value, unit) {
                // The level below does not matter then. Below another value it does, once that is deleted.
                Comparison::Equal => in_effect.push(key),
                comparison => hits.push(Hit { node, property, on: on.clone(), key, value, comparison }),
            }
        }
    }
    hits
}

/// The property that would be in effect without the stored `key`, and how many units of that key its own unit has.
fn hidden_by<'a>(key: &str, file: &'a [Property]) -> Option<(&'a Property, u64)> {
    let property = |name: &str| file.iter().find(|property| property.key == name);
    if let Some(time) = LogTime::named(key).filter(|time| time.key() == key) {
        return time.names.iter().find_map(|(name, unit)| Some((property(name)?, *unit)));
    }
    // Kafka stores any name of a listener, and the key is printed in a command for a shell.
    if !key.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it)) {
        return None;
    }
    let general = || {
        let (_, name) = key.strip_prefix(LISTENER)?.split_once('.')?;
        let without_mechanism = name.split_once('.').map(|(_, rest)| rest);
        let of_mechanism = without_mechanism.filter(|it| it.starts_with("sasl.") || *it == "connections.max.reauth.ms");
        if ADDED_BY_LISTENER.contains(&name) { None } else { property(of_mechanism.unwrap_or(name)) }
    };
    Some((property(key).or_else(general)?, 1))
}

/// Compares as Kafka's `ConfigDef.parseType` reads the values.
fn compare(key: &str, stored: Option<&str>, written: &str, unit: u64) -> Comparison {
    // Only Kafka knows what a config provider supplies.
    let is_known = |value: &&str| !value.contains("${") && why_unread(value).is_none();
    let (Some(stored), true) = (stored.filter(is_known), is_known(&written)) else { return Comparison::Unknown };
    let (stored, written) = (stored.trim(), written.trim());
    let is_equal = if let (Ok(stored), Ok(written)) = (stored.parse::<i64>(), written.parse::<i64>()) {
        let are_unlimited = key.starts_with("log.retention.") && stored < 0 && written < 0;
        are_unlimited || i128::from(stored) == i128::from(written) * i128::from(unit)
    } else if let (Ok(stored), Ok(written)) = (stored.parse::<f64>(), written.parse::<f64>()) {
        stored.total_cmp(&written).is_eq()
    } else if key.ends_with(".location") {
        Path::new(stored) == Path::new(written)
    } else {
        items(key, stored) == items(key, written)
    };
    if is_equal { Comparison::Equal } else { Comparison::Different }
}

/// Kafka ignores the case of booleans, protocols and types, but not that of the patterns in a rule.
fn items(key: &str, value: &str) -> Vec<String> {
    let mut items = Vec::from_iter(value.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned));
    if !ORDERED.iter().any(|ending| key.ends_with(ending)) {
        items.iter_mut().for_each(|item| item.make_ascii_lowercase());
        items.sort();
    }
    items
}

fn describe(config: &Config, stored: &StoredSettings, hit: &Hit<'_>, all: &[Hit<'_>]) -> Override {
    let (options, cautions) = if makes_a_broker_forget(config, stored, hit) {
        (None, vec![FORGETS_TIMES])
    } else {
        let (options, cautions) = command(config, stored, hit, all);
        (Some(options), cautions)
    };
    Override {
        property: hit.property.key.clone(),
        on: hit.on.clone(),
        nodes: vec![hit.node.name.to_string()],
        differs: hit.comparison == Comparison::Different,
        text: sentence(hit),
        options,
        cautions,
    }
}

/// The brokers that use the setting of `hit`, or would without one of their own.
fn concerned<'a>(config: &'a Config, hit: &Hit<'_>) -> impl Iterator<Item = &'a Node> {
    config.nodes_with(Role::Kafka).filter(|node| hit.on == Resource::Cluster || node.name == hit.node.name)
}

fn makes_a_broker_forget(config: &Config, stored: &StoredSettings, hit: &Hit<'_>) -> bool {
    is_log_default(hit.key) && concerned(config, hit).any(|node| !forgotten::at_risk(node, stored).is_empty())
}

/// The options of `kafka-configs.sh` that put the property of `hit` into effect, and its cautions.
fn command(config: &Config, stored: &StoredSettings, hit: &Hit<'_>, all: &[Hit<'_>]) -> (String, Vec<&'static str>) {
    let Hit { on, key, .. } = hit;
    // With that default the cluster never loses its last setting.
    let has_permanent = stored.keeps_min_insync && *on == Resource::Cluster;
    let may_return = !has_permanent
        && (is_retention(key) || OF_DURABILITY.contains(key))
        && concerned(config, hit).any(|node| stored.has_fault(node.broker, KafkaFault::RevivesSettings));
    // A value for the cluster would reach the brokers whose file has another one.
    let written = |node: &Node| hidden_by(key, &node.properties).map(|(it, unit)| (it.value.clone(), unit));
    let files_differ = concerned(config, hit).any(|node| written(node) != written(hit.node));
    let target =
        if may_return && files_differ && hit.node.roles.kafka { &Resource::Broker(hit.node.broker) } else { on };
    let (change, mut cautions) = if has_permanent && *key == MIN_INSYNC {
        (format!("--add-config {key}={}", value_to_store(hit)), vec![ALL_BROKERS])
    } else if may_return {
        let file = Settings::from_iter(pairs(&hit.node.properties));
        let deletes = deletes_records(hit, &file, None).then_some(DELETES_RECORDS);
        (
            format!("--add-config {key}={}", value_to_store(hit)),
            deletes.into_iter().chain([RETURNS_IF_DELETED]).collect(),
        )
    } else {
        // A store does not open with the password of another one, so Kafka must get both changes in one request.
        let is_joined = |other: &&Hit<'_>| {
            other.on == *on && (other.key == *key || store_prefix(key).is_some_and(|it| other.key.starts_with(it)))
        };
        let mut keys = Vec::new();
        add_missing(&mut keys, all.iter().filter(is_joined).map(|other| other.key).collect());
        (format!("--delete-config {}", keys.join(",")), cautions(config, stored, hit))
    };
    if OF_ACCESS.iter().any(|word| key.contains(word)) {
        cautions.push(CHANGES_ACCESS);
    }
    if OF_DURABILITY.contains(key) {
        cautions.push(CHANGES_DURABILITY);
    }
    (format!("--alter {} {change}", target.options()), cautions)
}

/// The value of the property for the stored key, as a shell and `kafka-configs.sh` take it; `N` if it is unknown.
fn value_to_store(hit: &Hit<'_>) -> String {
    let written = Settings::from([(hit.property.key.clone(), hit.property.value.clone())]);
    let value = match LogTime::named(hit.key).and_then(|time| time.millis(&written)) {
        Some(millis) => millis.to_string(),
        None => hit.property.shown().replace(' ', ""),
    };
    let is_plain = value.chars().all(|it| it.is_ascii_alphanumeric() || "-,".contains(it));
    match hit.comparison {
        Comparison::Different if is_plain && value.contains(',') => format!("'[{value}]'"),
        Comparison::Different if is_plain => value,
        Comparison::Different | Comparison::Equal | Comparison::Unknown => "N".to_owned(),
    }
}

/// What all keys of one listener's key store, or of its trust store, begin with.
fn store_prefix(key: &str) -> Option<&str> {
    let end = [".ssl.key", ".ssl.truststore."].iter().find_map(|part| Some(key.find(part)? + part.len()))?;
    key.starts_with(LISTENER).then(|| &key[..end])
}

fn sentence(Hit { node, property, on, key, value, comparison }: &Hit<'_>) -> String {
    let setting = match on {
        Resource::Cluster => "the cluster default".to_owned(),
        Resource::Broker(_) | Resource::Topic(_) => format!("{}'s dynamic setting", node.name),
    };
    let shows_own = property.shown() == property.value && why_unread(&property.value).is_none();
    let shown = |value: &str| if value.trim().is_empty() { "\"\"".to_owned() } else { value.trim().to_owned() };
    let own = if shows_own { shown(&property.value) } else { "set".to_owned() };
    let stored = match (value.filter(|value| shows_own && may_show(key, value)), *key == property.key) {
        (Some(value), true) => format!(" of {}", shown(value)),
        (Some(value), false) => format!(" {key}={}", shown(value)),
        (None, true) => String::new(),
        (None, false) => format!(" {key}"),
    };
    let doubt = if *comparison == Comparison::Unknown { "; the values cannot be compared" } else { "" };
    let text = format!("{}: {} is {own}, but {setting}{stored} takes precedence{doubt}", property.place, property.key);
    text.replace(char::is_control, " ")
}

/// What follows from deleting the setting of `hit`.
fn cautions(config: &Config, stored: &StoredSettings, hit: &Hit<'_>) -> Vec<&'static str> {
    let mut cautions = Vec::new();
    for node in concerned(config, hit).filter(|node| !node.leaves) {
        let levels = stored.brokers.get(&node.broker);
        if levels.is_some_and(|it| hit.on == Resource::Cluster && it.broker.contains_key(hit.key))
            && node.name != hit.node.name
        {
            continue;
        }
        let written = hidden_by(hit.key, &node.properties);
        let file = Settings::from_iter(pairs(&node.properties));
        let is_pending = |(property, _): (&Property, u64)| levels.is_some_and(|it| lacks(it, property));
        let found = [
            (deletes_records(hit, &file, levels), DELETES_RECORDS),
            (written.is_some_and(is_pending), RESTART_FIRST),
            (written.is_none(), OTHER_BROKERS),
        ];
        add_missing(&mut cautions, found.into_iter().filter_map(|(applies, it)| applies.then_some(it)).collect());
    }
    cautions
}

/// Without the setting of `hit`, a broker falls back on the cluster default, then on the file of its last start, and after
/// a restart on the present `file`. `levels` are those of that broker, if it runs.
fn deletes_records(hit: &Hit<'_>, file: &Settings, levels: Option<&Levels>) -> bool {
    if hit.comparison == Comparison::Unknown {
        return is_retention(hit.key);
    }
    let default = if hit.on == Resource::Cluster { None } else { levels.and_then(|it| it.cluster.get(hit.key)) };
    let with = |file: &Settings, value: Option<&str>| {
        let mut settings = file.clone();
        settings.extend(value.map(|value| (hit.key.to_owned(), value.to_owned())));
        settings
    };
    let files = [Some(file), levels.map(|it| &it.file)].into_iter().flatten();
    let mut fallbacks = files.flat_map(|file| [(file, None), (file, default.map(String::as_str))]);
    fallbacks.any(|(file, value)| !deletion::losses(&with(file, hit.value), &with(file, value)).is_empty())
}

/// Whether the running broker has started without this value of `property`.
fn lacks(levels: &Levels, property: &Property) -> bool {
    let Property { key, value, .. } = property;
    if LogTime::named(key).is_some_and(|time| time.is_same(&levels.file, &[(key.clone(), value.clone())].into())) {
        return false;
    }
    // A property that a listener's setting hides is listed too, as a synonym of that setting.
    let Some(running) = levels.file.get(key) else { return true };
    compare(key, (!levels.hidden.contains(key)).then_some(running), value, 1) == Comparison::Different
}
