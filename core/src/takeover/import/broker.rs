//! Imports the data directories, the broker's ZooKeeper connection, its listeners and its advertised listeners.
//! `import` calls this after `nodes`; `me` is the `[[node]]` of this machine in the draft (the new configuration).

use std::net::IpAddr;
use std::path::Path;

use crate::config::{DEFAULT_PROTOCOLS, inter_broker_listener, protocol_in};
use crate::model::{Role, without_brackets};

use super::draft::DraftNode;
use super::{Effective, Import, NoteKind, Service, data, shown};

pub(super) const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
/// Directories with data that stay properties in the configuration.
const SEPARATE_LOGS: [(Role, &str); 2] = [(Role::ZooKeeper, "dataLogDir"), (Role::Kafka, "metadata.log.dir")];

/// Whether a listener's host means all addresses of the machine, or is empty.
pub(super) fn is_wildcard(host: &str) -> bool {
    ["", "0.0.0.0", "::"].contains(&host)
}

/// The hosts of a listener list such as `INTERNAL://a:9092,EXTERNAL://b:9094`.
pub(super) fn hosts(listeners: &str) -> impl Iterator<Item = &str> {
    listeners.split(',').filter_map(|listener| Some(host_and_port(listener.split_once("://")?.1)?.0))
}

/// The host of the listener between brokers in `listeners`, a list of the broker with the properties `file`.
pub(super) fn host_for_brokers<'a>(file: &Effective, listeners: &'a str) -> Option<&'a str> {
    let wanted = inter_broker_listener(|key| file.get(key).map(String::as_str));
    let is_wanted = |listener: &&str| listener.trim().to_ascii_uppercase().starts_with(&format!("{wanted}://"));
    hosts(listeners.split(',').find(is_wanted)?).next()
}

/// Splits `host:port`. An IPv6 address is returned without its brackets.
pub(super) fn host_and_port(text: &str) -> Option<(&str, u16)> {
    let (host, port) = text.trim().rsplit_once(':')?;
    Some((without_brackets(host), port.parse().ok()?))
}

impl Import<'_> {
    /// Imports the data directories of all services, and the ZooKeeper connection and listeners of this broker.
    pub fn broker(&mut self, me: &DraftNode) {
        let found = self.found;
        for Service { jvm, properties, .. } in found.services.iter().filter(|service| service.jvm.role != Role::Kafka) {
            let (role, key) = (jvm.role, if found.kraft() { "log.dirs" } else { "dataDir" });
            let dir = self.directory(key, &data(role, properties).concat(), &format!("[{role}] data_dir"), me);
            self.draft.set(&format!("{role}.data_dir"), dir);
        }
        for (role, key) in SEPARATE_LOGS {
            self.check_temporary(key, found.property(role, key), &format!("{key} in [{role}.properties]"));
        }
        let Some(file) = found.file(Role::Kafka) else { return };
        let dirs = data(Role::Kafka, file).into_iter();
        let dirs: Vec<String> = dirs.map(|dir| self.directory("log.dirs", dir, "[kafka] log_dirs", me)).collect();
        self.draft.set("kafka.log_dirs", dirs);
        if !found.kraft() {
            self.connect(file);
        }
        self.listeners(file, me);
    }

    /// Returns a data directory as the configuration names it: a path component that is the node's name becomes
    /// `{node}`.
    fn directory(&mut self, key: &str, dir: &str, to: &str, me: &DraftNode) -> String {
        self.check_temporary(key, dir, to);
        dir.split('/').map(|part| if part == me.name { "{node}" } else { part }).collect::<Vec<_>>().join("/")
    }

    /// Reports data in a directory that the system empties. `to` is its place in the configuration.
    fn check_temporary(&mut self, key: &str, dir: &str, to: &str) {
        let cause = match Path::new(dir) {
            path if path.starts_with("/tmp") || path.starts_with("/var/tmp") => {
                "deletes old files in /tmp and /var/tmp"
            }
            path if path.starts_with("/dev/shm") => "empties /dev/shm at each boot",
            _ => return,
        };
        let mut why = format!(
            "the system {cause}, so data can be lost: stop the service, move the data (mv {dir} /data/), and set the new path as {to}"
        );
        if SEPARATE_LOGS.iter().all(|(_, name)| *name != key) {
            why += ". kafka-node does not start with this path, unless [paths] allow_temporary = true";
        }
        self.warn(shown(key, dir), why);
    }

    /// Imports `zookeeper.connect`. If this machine has a ZooKeeper server, the broker must use the same ensemble, and
    /// only the chroot is written. Otherwise the hosts are written too.
    fn connect(&mut self, file: &Effective) {
        let text = file.get("zookeeper.connect").map_or("", String::as_str);
        let (list, chroot) = text.split_at(text.find('/').unwrap_or(text.len()));
        let entries: Vec<&str> = list.split(',').map(str::trim).filter(|entry| !entry.is_empty()).collect();
        let chroot = chroot.trim_end_matches('/');
        let Some(zookeeper) = self.found.file(Role::ZooKeeper) else {
            // ZooKeeper's client uses its default port for entries without a port.
            let entries = entries.iter().map(|entry| {
                if host_and_port(entry).is_some() { (*entry).to_owned() } else { format!("{entry}:2181") }
            });
            return self.draft.set("zookeeper.connect", entries.collect::<Vec<_>>().join(",") + chroot);
        };
        let port = zookeeper.get("clientPort").map_or("2181", String::as_str);
        let is_member = |entry: &&str| {
            let (host, found_port) =
                host_and_port(entry).map_or((*entry, "2181".to_owned()), |(host, port)| (host, port.to_string()));
            found_port == port
                && (self.found.is_here(host) || self.draft.node.iter().any(|node| self.is_host_of(node, host)))
        };
        let foreign_entries: Vec<&str> = entries.iter().copied().filter(|entry| !is_member(entry)).collect();
        let host = |entry: &str| host_and_port(entry).map_or(entry, |(host, _)| host).to_owned();
        // A host name and an IP address may be the same machine; only DNS could tell.
        let unlisted_nodes =
            self.draft.node.iter().filter(|node| !entries.iter().any(|entry| self.is_host_of(node, &host(entry))));
        let unlisted_nodes: Vec<&str> = unlisted_nodes.map(DraftNode::address).collect();
        let is_address = |host: &str| host.parse::<IpAddr>().is_ok();
        let may_be_alias =
            |entry: &&str| unlisted_nodes.iter().all(|node| is_address(node) != is_address(&host(entry)));
        if !foreign_entries.is_empty()
            && foreign_entries.len() <= unlisted_nodes.len()
            && foreign_entries.iter().all(may_be_alias)
        {
            let why = format!(
                "import assumes that these hosts of zookeeper.connect are the nodes {}, but /etc/hosts does not list them: check that each host is one of these nodes",
                unlisted_nodes.join(", ")
            );
            self.warn(foreign_entries.join(", "), why);
        } else if entries.is_empty() || !foreign_entries.is_empty() {
            let why = format!(
                "the ZooKeeper ensemble of this machine (clientPort {port}) does not include {}. Correct zookeeper.connect, or, if the broker uses another ensemble, \
                 import only the broker: --pid BROKER_PID",
                if entries.is_empty() { "this empty value".to_owned() } else { foreign_entries.join(", ") }
            );
            return self.refuse(shown("zookeeper.connect", text), why);
        }
        self.draft.set("zookeeper.connect", chroot);
    }

    /// Whether `host` is the name or the address of `node`.
    fn is_host_of(&self, node: &DraftNode, host: &str) -> bool {
        [&node.name, node.address()].iter().any(|name| self.found.same_host(name, host))
    }

    /// Imports Kafka's listener properties, unless kafka-node writes the same by default: PLAINTEXT on port 9092,
    /// advertised with the node's name.
    fn listeners(&mut self, file: &Effective, me: &DraftNode) {
        let property = |key: &str| file.get(key).map(String::as_str);
        // Kafka uses `listeners` instead only if the property is not set at all (`KafkaConfig`).
        if let (Some(""), Some(broker)) = (property("advertised.listeners"), self.found.service(Role::Kafka)) {
            let why = "Kafka reads an empty value as no listener at all, so the broker cannot start: remove this line to advertise the listeners as they are, and import again";
            return self.refuse(broker.text.line("advertised.listeners"), why);
        }
        // Kafka 0.8 had separate properties for host and port.
        let (old_host, old_port) = (property("host.name").unwrap_or(""), property("port").unwrap_or("9092"));
        let text = property("listeners").map_or_else(|| format!("PLAINTEXT://{old_host}:{old_port}"), str::to_owned);
        let advertised = match (property("advertised.listeners"), property("advertised.host.name")) {
            (Some(text), _) => text.to_owned(),
            (None, Some(host)) => format!("PLAINTEXT://{host}:{}", property("advertised.port").unwrap_or(old_port)),
            (None, None) => text.clone(),
        };
        if hosts(&advertised).any(|host| LOOPBACK.contains(&host)) {
            let why = "other machines cannot connect to a loopback address: if they must reach this broker, advertise its host name";
            self.warn(shown("advertised.listeners", &advertised), why);
        }
        if hosts(&advertised).any(is_wildcard) {
            let what = "advertised.listeners has no host, so the broker advertised the full host name";
            let why =
                format!("kafka-node advertises {}; if clients need another name, set [[node]] advertised", me.name);
            self.note(NoteKind::Dangerous, "advertised.listeners", what, why);
        }
        let with_placeholders = |text: &str| {
            let text = me.address.iter().fold(text.to_owned(), |text, address| {
                // The brackets of an IPv6 address belong to the placeholder.
                replaced(&text.replace(&format!("[{address}]"), "{address}"), address, "{address}")
            });
            replaced(&text, &me.name, "{name}")
        };
        let to_advertise = advertised.replace("://0.0.0.0:", "://:").replace("://:", &format!("://{}:", me.name));
        let (text, to_advertise) = (with_placeholders(&text), with_placeholders(&to_advertise));
        let by_name = hosts(&to_advertise).all(|host| host == "{name}");
        if ["PLAINTEXT://:9092", "PLAINTEXT://0.0.0.0:9092"].contains(&text.as_str())
            && to_advertise == "PLAINTEXT://{name}:9092"
        {
            return;
        }
        let keys = ["listener.security.protocol.map", "inter.broker.listener.name", "security.inter.broker.protocol"];
        // Without the mechanism, a draft whose only listener has SASL would be invalid. Kafka's default is GSSAPI.
        let map = property("listener.security.protocol.map").unwrap_or(DEFAULT_PROTOCOLS);
        let has_sasl = protocol_in(map, &inter_broker_listener(property)).is_some_and(|it| it.starts_with("SASL_"));
        let key = "sasl.mechanism.inter.broker.protocol";
        let mechanism = property(key).or(has_sasl.then_some("GSSAPI")).map(|mechanism| (key, mechanism));
        let security_properties = keys.into_iter().filter_map(|key| Some((key, property(key)?))).chain(mechanism);
        // These properties belong together: if one contains an address of this machine, all of them go into the
        // properties of this `[[node]]`.
        let is_node_specific = [&text, &to_advertise]
            .into_iter()
            .any(|text| hosts(text).any(|host| !is_wildcard(host) && !host.contains('{')));
        let to_advertise = (!by_name || property("advertised.listeners").is_some())
            .then_some(("advertised.listeners", to_advertise.as_str()));
        for (key, text) in security_properties.chain([("listeners", text.as_str())]).chain(to_advertise) {
            self.set_nested(Role::Kafka, (key, property(key).unwrap_or(text)), text, me, is_node_specific);
        }
    }
}

/// Replaces `old` with `new` in `text`, but only where `old` is a whole word or the first label of a longer host name.
pub(super) fn replaced(text: &str, old: &str, new: &str) -> String {
    let part = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let mut parts = text.split(old);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |before, after| {
        let is_word = !before.ends_with(|c| part(c) || c == '.') && !after.starts_with(part);
        before + if is_word { new } else { old } + after
    })
}
