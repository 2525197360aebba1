//! What a return to a JVM's former properties would bring back that an operator has taken away: a shorter retention, a
//! login, a super user or an open port. Plain Kafka stays down in that case, and keeps its records and its locks.
//!
//! A key about access counts unless its change is known to be harmless, because plugins have keys of their own. The
//! options of the JVM count as properties.

use std::collections::BTreeSet;
use std::fmt;

use crate::config::{DEFAULT_PROTOCOLS, protocol_in};
use crate::model::settings::Settings;

use super::deletion::{self, Loss};

const LISTENERS: &str = "listeners";
const PROTOCOLS: &str = "listener.security.protocol.map";
/// Not a property: the arguments of the JVM's agents, which open ports.
const AGENTS: &str = "agents";
/// A key with one of these parts decides who may connect, or what a client may do.
const OF_ACCESS: [&str; 14] = [
    "security",
    "ssl",
    "sasl",
    "auth",
    "super",
    "acl",
    "principal",
    "token",
    "jmxremote",
    "admin.",
    "4lw",
    "portaddress",
    "httphost",
    "portunification",
];
/// Unless it has one of these: it then says how the JVM itself connects or is named.
const OF_ITSELF: [&str; 5] = ["keystore", "key.password", "inter.broker", "mechanism.controller", "rlmm.config."];
/// The endings of the lists in which each item admits something.
const LISTS: [&str; 4] = ["super.users", "sasl.enabled.mechanisms", "sasl.jaas.config", AGENTS];
const MIN_INSYNC: &str = "min.insync.replicas";
/// Each with Kafka's default.
const RISKY_SWITCHES: [(&str, bool); 3] =
    [("unclean.leader.election.enable", false), ("delete.topic.enable", true), ("log.cleaner.enable", true)];

/// One reason against a rollback.
#[derive(Debug, PartialEq, Eq)]
pub enum Harm {
    Deletes(Loss),
    /// The former value of this key protects acknowledged records less.
    Endangers(&'static str),
    /// The former value of this key may admit a client that the present one refuses.
    Admits(String),
    /// The former file lacks this key in milliseconds, beside a stored default for logs (`log_times`).
    Forgets(&'static str),
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Harm::Deletes(loss) => write!(f, "{loss}, so Kafka may delete what it keeps now"),
            Harm::Endangers(key) => write!(f, "{key} changes, which protects records less"),
            Harm::Forgets(key) => {
                write!(f, "this release of Kafka forgets a time and uses its default, unless the file has it as {key}")
            }
            Harm::Admits(key) => write!(f, "{key} changes, which may admit clients that are refused now"),
        }
    }
}

/// The `properties` of a JVM together with what its `options` set.
pub fn with_options<'a>(mut properties: Settings, options: impl IntoIterator<Item = &'a str>) -> Settings {
    for option in options {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        if let Some(key) = name.strip_prefix("-D") {
            properties.insert(key.to_owned(), value.to_owned());
        } else if name.starts_with("-javaagent:") || name.starts_with("-agent") {
            properties.entry(AGENTS.to_owned()).or_default().extend([value, ";"]);
        }
    }
    properties
}

/// Marks each reference to one of the JVM's `variables` with its value, so that another value counts as a change.
pub fn with_variables(mut settings: Settings, variables: &[(String, String)]) -> Settings {
    for value in settings.values_mut().filter(|value| value.contains("${")) {
        for (name, content) in variables {
            *value = value.replace(&format!(":{name}}}"), &format!(":{name}={content}}}"));
        }
    }
    settings
}

/// The reasons against a return from the `present` settings of a JVM to its `former` ones.
pub fn harms(former: &Settings, present: &Settings) -> Vec<Harm> {
    [harms_to_records(former, present), harms_to_access(former, present)].into_iter().flatten().collect()
}

/// Those of the [`harms`] that lose records.
pub fn harms_to_records(former: &Settings, present: &Settings) -> Vec<Harm> {
    let mut harms = Vec::from_iter(deletion::losses(present, former).into_iter().map(Harm::Deletes));
    // A typo in a longer retention is a reason why Kafka does not start.
    for key in changed(former, present).filter(|key| deletion::is_retention(key)) {
        if [former, present].iter().any(|it| it.get(key).is_some_and(|value| deletion::is_unreadable(key, value))) {
            harms.push(Harm::Deletes(Loss::Unknown { key: key.clone() }));
        }
    }
    let min_insync = |it: &Settings| it.get(MIN_INSYNC).and_then(|text| text.trim().parse().ok()).unwrap_or(1_u32);
    if min_insync(former) < min_insync(present) {
        harms.push(Harm::Endangers(MIN_INSYNC));
    }
    for (key, default) in RISKY_SWITCHES {
        let is_on = |it: &Settings| it.get(key).map_or(default, |text| text.trim().eq_ignore_ascii_case("true"));
        if is_on(former) && !is_on(present) {
            harms.push(Harm::Endangers(key));
        }
    }
    harms
}

/// Those of the [`harms`] that let clients in.
pub fn harms_to_access(former: &Settings, present: &Settings) -> Vec<Harm> {
    let before = listeners(former);
    let now = listeners(present);
    let reopens = before.iter().any(|old| !now.iter().any(|new| new.covers(old)));
    let keys = changed(former, present).filter(|key| may_admit_more(key, former, present, &before));
    reopens.then(|| LISTENERS.to_owned()).into_iter().chain(keys.cloned()).map(Harm::Admits).collect()
}

fn changed<'a>(former: &'a Settings, present: &'a Settings) -> impl Iterator<Item = &'a String> {
    let keys = BTreeSet::from_iter(former.keys().chain(present.keys()));
    keys.into_iter().filter(|key| former.get(*key).map(|it| it.trim()) != present.get(*key).map(|it| it.trim()))
}

/// `listeners` are the former ones.
fn may_admit_more(key: &str, former: &Settings, present: &Settings, listeners: &[Listener]) -> bool {
    let name = key.to_ascii_lowercase();
    let old = former.get(key);
    let new = present.get(key);
    // A port that has only moved admits the same clients.
    if name.ends_with("port") {
        return old.is_some() && new.is_none();
    }
    let is_of_access = key == AGENTS || OF_ACCESS.iter().any(|part| name.contains(part));
    if !is_of_access || key == PROTOCOLS || OF_ITSELF.iter().any(|part| name.contains(part)) {
        return false;
    }
    if had_no_effect(&name, former, listeners) {
        return false;
    }
    match old {
        Some(old) if LISTS.iter().any(|ending| name.ends_with(ending)) => {
            !items(&name, old).is_subset(&items(&name, new.map_or("", String::as_str)))
        }
        // These lists are empty by default. Any other key that is new may be a restriction.
        None => name != "super.users" && name != AGENTS,
        Some(_) => true,
    }
}

/// Whether the key `name` is about a listener or a kind of login that the `former` settings do not have.
fn had_no_effect(name: &str, former: &Settings, listeners: &[Listener]) -> bool {
    let has_protocol = |part: &str| listeners.iter().any(|it| it.protocol.contains(part));
    if name.contains("jmxremote") {
        !former.keys().any(|key| key.ends_with("jmxremote.port"))
    } else if let Some(rest) = name.strip_prefix("listener.name.") {
        !listeners.iter().any(|it| rest.starts_with(&format!("{}.", it.name.to_ascii_lowercase())))
    } else if listeners.is_empty() {
        // ZooKeeper accepts logins at each port.
        false
    } else if name.starts_with("zookeeper.ssl.") {
        // A broker is only a client of ZooKeeper.
        true
    } else if name.starts_with("ssl.") {
        !has_protocol("SSL")
    } else if name.starts_with("sasl.") || name == "java.security.auth.login.config" {
        !has_protocol("SASL")
    } else {
        false
    }
}

/// The users, agents, mechanisms or options in the list `name`. The login with which the JVM itself connects admits no client.
fn items<'a>(name: &str, list: &'a str) -> BTreeSet<&'a str> {
    // The name in a certificate has commas and blanks, and the arguments of an agent count together.
    let has_only_semicolons = name.ends_with("super.users") || name == AGENTS;
    let is_separator = |it: char| it == ';' || (!has_only_semicolons && (it.is_whitespace() || it == ','));
    let items = list.split(is_separator).map(str::trim);
    items.filter(|it| !it.is_empty() && !it.starts_with("username=") && !it.starts_with("password=")).collect()
}

struct Listener {
    name: String,
    protocol: String,
    /// `None` for all addresses of the machine.
    host: Option<String>,
}

impl Listener {
    /// Whether it admits whatever `other` admits, perhaps at another port.
    fn covers(&self, other: &Listener) -> bool {
        self.name == other.name && self.protocol == other.protocol && (self.host.is_none() || self.host == other.host)
    }
}

/// Those of a broker or controller; none for ZooKeeper.
fn listeners(settings: &Settings) -> Vec<Listener> {
    let default = if settings.contains_key("dataDir") { "" } else { "PLAINTEXT://:9092" };
    let protocols = settings.get(PROTOCOLS).map_or(DEFAULT_PROTOCOLS, String::as_str);
    let listener = |entry: &str| {
        let (name, address) = entry.trim().split_once("://")?;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        Some(Listener {
            name: name.to_ascii_uppercase(),
            // Kafka's default for the listener of a controller.
            protocol: protocol_in(protocols, name).unwrap_or_else(|| "PLAINTEXT".to_owned()),
            host: (!["", "0.0.0.0", "[::]"].contains(&host)).then(|| host.to_owned()),
        })
    };
    settings.get(LISTENERS).map_or(default, String::as_str).split(',').filter_map(listener).collect()
}
