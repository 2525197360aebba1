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
const OF_ACCESS: [&str; 13] = [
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
    "portunification",
];
/// Unless it has one of these: it then says how the JVM itself connects or is named.
const OF_ITSELF: [&str; 6] =
    ["keystore", "key.password", "inter.broker", "mechanism.controller", "zookeeper.ssl.", "rlmm.config."];
/// The endings of the lists in which each item admits something.
const LISTS: [&str; 4] = ["super.users", "sasl.enabled.mechanisms", "sasl.jaas.config", AGENTS];
const MIN_INSYNC: &str = "min.insync.replicas";
const UNCLEAN: &str = "unclean.leader.election.enable";

/// One reason against a rollback.
#[derive(Debug, PartialEq, Eq)]
pub enum Harm {
    Deletes(Loss),
    /// The former value of this key protects acknowledged records less.
    Endangers(&'static str),
    /// The former value of this key may admit a client that the present one refuses.
    Admits(String),
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Harm::Deletes(loss) => write!(f, "{loss}, so Kafka deletes what it keeps now"),
            Harm::Endangers(key) => write!(f, "{key} changes, so a failure can lose acknowledged records"),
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
            properties.entry(AGENTS.to_owned()).or_default().extend([value, " "]);
        }
    }
    properties
}

/// The reasons against a return from the `present` settings of a JVM to its `former` ones.
pub fn harms(former: &Settings, present: &Settings) -> Vec<Harm> {
    [harms_to_records(former, present), harms_to_access(former, present)].into_iter().flatten().collect()
}

/// Those of the [`harms`] that lose records.
pub fn harms_to_records(former: &Settings, present: &Settings) -> Vec<Harm> {
    let mut harms = Vec::from_iter(deletion::losses(present, former).into_iter().map(Harm::Deletes));
    // The value of a config provider is unknown.
    let is_unknown =
        |key: &&String| [former, present].iter().any(|it| it.get(*key).is_some_and(|it| it.contains("${")));
    if changed(former, present).filter(is_unknown).any(|key| deletion::is_retention(key)) {
        harms.push(Harm::Endangers("a retention from a config provider"));
    }
    let min_insync = |it: &Settings| it.get(MIN_INSYNC).and_then(|text| text.trim().parse().ok()).unwrap_or(1_u32);
    if min_insync(former) < min_insync(present) {
        harms.push(Harm::Endangers(MIN_INSYNC));
    }
    let is_unclean = |it: &Settings| it.get(UNCLEAN).is_some_and(|text| text.trim().eq_ignore_ascii_case("true"));
    if is_unclean(former) && !is_unclean(present) {
        harms.push(Harm::Endangers(UNCLEAN));
    }
    harms
}

/// Those of the [`harms`] that let clients in.
pub fn harms_to_access(former: &Settings, present: &Settings) -> Vec<Harm> {
    let (before, now) = (listeners(former), listeners(present));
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
    let (old, new) = (former.get(key), present.get(key));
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
            !items(old).is_subset(&items(new.map_or("", String::as_str)))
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
    } else if name.starts_with("ssl.") {
        !has_protocol("SSL")
    } else if name.starts_with("sasl.") || name == "java.security.auth.login.config" {
        !has_protocol("SASL")
    } else {
        false
    }
}

/// The users, mechanisms or options in a list. The login with which the JVM itself connects admits no client.
fn items(list: &str) -> BTreeSet<&str> {
    let items = list.split(|it: char| it.is_whitespace() || it == ',' || it == ';');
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
