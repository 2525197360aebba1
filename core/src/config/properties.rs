//! Determines the properties that the services of each node get: the operator's properties with `{name}`, `{address}`
//! and `{id}` replaced, without those that kafka-node decides; and the listeners that result from them. `rules` calls
//! it.
//!
//! The file may exist on one machine only. So properties for all nodes are compared only with the settings of this
//! node. A property that one release of kafka-node accepted must never be refused by a later release: a warning tells
//! which value is used.

use std::collections::BTreeMap;

use crate::model::Role;

use super::WarningKind;
use super::controller_listeners::{Inheritance, is_inherited};
use super::controller_properties::{is_shared, names_plugin};
use super::endpoints::{CLIENT_LISTENER, Endpoint, Listener, has_plaintext_at, listeners};
use super::file::{ConfigError, Files};
use super::kind::ClusterKind;
use super::passwords::names_password;
use super::security::{self, SecurityPhase};
use super::valid::{Config, Node, NodeTable, Property, QuorumKind};
use super::zookeeper_ports::is_loopback;
use super::{combined, loopback};

/// `file:line` of the properties that are common to all nodes, by table and key.
type CommonLines = BTreeMap<&'static str, BTreeMap<String, String>>;

/// Sets the properties and listeners of each node; `written` are the `[[node]]`s as the files have them.
pub(super) fn each_node(files: &Files<'_>, config: &mut Config, written: &[NodeTable]) -> Result<(), ConfigError> {
    let lines = CommonLines::from(Role::ALL.map(|role| (role.as_str(), files.property_lines(role.as_str()))));
    for (index, table) in written.iter().enumerate() {
        let mut node = config.nodes[index].clone();
        let by_keys = KeyListener::of(config, &node, table);
        if node.roles.member() && !node.is_combined() {
            node.member_properties = service_properties(
                files,
                &lines,
                config,
                (index, &node),
                config.quorum(),
                &table.properties,
                &by_keys,
            )?;
        }
        if node.roles.kafka {
            node.properties =
                service_properties(files, &lines, config, (index, &node), Role::Kafka, &table.properties, &by_keys)?;
            security::listeners(&config.security, &mut node.properties, &by_keys.bind, &by_keys.advertised);
            node.listeners = broker_listeners(files, config, (index, &node), &by_keys)?;
            loopback::add_properties(&mut node);
        }
        if node.is_combined() {
            combined::share_properties(config, &mut node);
        }
        config.nodes[index] = node;
    }
    Ok(())
}

/// Corrects the advertised addresses of the other brokers. Two brokers cannot advertise the same address
/// (`KafkaServer.createBrokerInfo` refuses it). So if another broker seems to advertise this broker's address,
/// `advertised.listeners` in this file applies to this machine only, and the other machine has a file of its own. The
/// best guess is then the host in the other node's `advertised` key.
pub(super) fn correct_other_brokers(config: &mut Config, written: &[NodeTable]) {
    let local_listeners = config.this_node().listeners.clone();
    for (index, table) in written.iter().enumerate().filter(|(index, _)| *index != config.this) {
        let host = KeyListener::of(config, &config.nodes[index], table).advertised;
        let same = |place: &Endpoint| local_listeners.iter().any(|listener| listener.advertised == *place);
        for listener in config.nodes[index].listeners.iter_mut().filter(|listener| same(&listener.advertised)) {
            listener.advertised.host.clone_from(&host);
        }
    }
}

/// The listener that the keys `port`, `bind` and `advertised` describe, without Kafka's `listeners` property.
struct KeyListener {
    bind: Endpoint,
    advertised: String,
}

impl KeyListener {
    fn of(config: &Config, node: &Node, table: &NodeTable) -> KeyListener {
        let host = |of_node: &Option<String>, common: &Option<String>| match of_node
            .as_ref()
            .or(common.as_ref())
            .map(String::as_str)
        {
            Some("address") => node.address.clone(),
            Some("name") | None => node.name.to_string(),
            Some(host) => host.to_owned(),
        };
        let kafka = &config.kafka;
        let bind = Endpoint { host: host(&table.bind, &kafka.bind), port: kafka.port };
        KeyListener { bind, advertised: host(&table.advertised, &kafka.advertised) }
    }
}

/// The properties for one service of a node: those of the node's broker (`of_node`) override the common ones.
/// Properties that kafka-node decides are left out.
fn service_properties(
    files: &Files<'_>,
    lines: &CommonLines,
    config: &mut Config,
    (index, node): (usize, &Node),
    role: Role,
    of_node: &[Property],
    by_keys: &KeyListener,
) -> Result<Vec<Property>, ConfigError> {
    let (common, id) = match role {
        Role::ZooKeeper => (&config.zookeeper.properties, node.my_id.to_string()),
        Role::Controller => (&config.controller.properties, node.controller.to_string()),
        Role::Kafka => (&config.kafka.properties, node.broker.to_string()),
    };
    let is_this = index == config.this;
    let index = index.to_string();
    let of_brokers = &config.kafka.properties;
    let inheritance = Inheritance::of(config);
    let has_plugin = names_plugin(of_brokers.iter().map(|it| it.key.as_str()));
    let inherits = |key: &str| role == Role::Controller && is_inherited(config, inheritance, key);
    let is_passed = |property: &&Property| {
        inherits(&property.key) || role == Role::Controller && is_shared(&property.key, has_plugin)
    };
    let needs_providers = of_brokers.iter().filter(is_passed).any(|property| property.value.contains("${"));
    let shared =
        of_brokers.iter().filter(|it| is_passed(it) || (needs_providers && it.key.starts_with("config.providers")));
    let shared = shared.map(|property| (vec!["kafka", "properties", &property.key], property));
    let common = common.iter().map(|property| (vec![role.as_str(), "properties", &property.key], property));
    let of_node = of_node.iter().map(|property| (vec!["node", &index, "properties", &property.key], property));
    let inherited = of_node.clone().filter(|(_, property)| inherits(&property.key));
    let (shared, of_node) = (shared.chain(inherited), of_node.filter(|_| role == Role::Kafka));
    let of_controller = config.controller.properties.iter().filter(|_| node.is_combined());
    let shared =
        shared.chain(of_controller.map(|property| (vec!["controller", "properties", &property.key], property)));
    // If a key occurs twice, the later value wins.
    let all: BTreeMap<&str, _> =
        shared.chain(common).chain(of_node).map(|(path, property)| (property.key.as_str(), (path, property))).collect();
    let (mut passed, mut warnings) = (Vec::new(), Vec::new());
    for (key, (path, property)) in all {
        let value = with_node_values(property, node, &id);
        let reserved = match role {
            Role::ZooKeeper => on_zookeeper(config, node, key, value.trim()),
            Role::Controller => on_controller(config, node, key),
            Role::Kafka if path[0] == "controller" && key.ends_with("listeners") => on_controller(config, node, key),
            Role::Kafka => on_kafka(config, node, by_keys, key),
        };
        match reserved {
            None => {
                let line = match lines.get(path[0]) {
                    Some(of_table) => of_table.get(key).cloned().unwrap_or_default(),
                    None => files.line(&path),
                };
                passed.push(Property { key: key.to_owned(), value, place: line + &property.place });
            }
            Some(reserved) if reserved.same_values.iter().any(|ours| is_same_list(ours, value.trim())) => {
                let text = format!(
                    "kafka-node sets the property \"{key}\" to the same value as this line: remove the property, because it becomes an error if the two values ever differ"
                );
                warnings.push(files.warning(&[&path], text).of_kind(WarningKind::Ineffective));
            }
            // The value may be right on another machine, which can have a file of its own.
            Some(_) if !is_this && path[0] != "node" => {}
            Some(reserved) if reserved.accepted => {
                let text = format!("the property \"{key}\" has no effect: {}", reserved.advice);
                warnings.push(files.warning(&[&path], text));
            }
            Some(reserved) => {
                let table = if path[0] == "node" {
                    "[[node]] properties"
                } else {
                    &format!("[{}.properties]", if node.is_combined() { path[0] } else { role.as_str() })
                };
                let what = format!(
                    "{table} \"{key}\" conflicts with the settings that kafka-node generates: {}",
                    reserved.advice
                );
                return Err(files.refuse(&[&path], &what));
            }
        }
    }
    config.warnings.extend(warnings);
    Ok(passed)
}

/// The listeners of the node's broker. If its properties contradict `port`, `bind` or `advertised`, the properties win.
fn broker_listeners(
    files: &Files<'_>,
    config: &mut Config,
    (index, node): (usize, &Node),
    by_keys: &KeyListener,
) -> Result<Vec<Listener>, ConfigError> {
    let is_this = index == config.this;
    let index = index.to_string();
    let refuse = |key: &str, what: &str| {
        if key == CLIENT_LISTENER {
            return files.refuse(&[&["kafka", "client", "listener"]], what);
        }
        let paths = [key, "listener.security.protocol.map"].map(|key| ["kafka", "properties", key]);
        files.refuse(&[&["node", &index, "properties", key], &paths[0], &paths[1], &["node", &index]], what)
    };
    // A configuration that the first release of kafka-node accepted must stay valid, so its problems are only warnings.
    let first_release_accepted = has_plaintext_at(by_keys.bind.port, &node.properties);
    let listeners = listeners(
        &node.properties,
        &by_keys.bind,
        &by_keys.advertised,
        &config.kafka.client,
        loopback::offered(config, node),
        config.nodes.len() == 1,
    );
    let (listeners, wrong) = listeners.map_err(|(key, what)| match loopback::obstacle(config, node) {
        Some(more) if key == "sasl.mechanism.inter.broker.protocol" => refuse(key, &format!("{what}. {more}")),
        Some(_) | None => refuse(key, &what),
    })?;
    let mut warnings = Vec::new();
    for (key, what) in wrong {
        if !first_release_accepted {
            return Err(refuse(key, &what));
        }
        let paths: [&[&str]; 2] = [&["node", &index, "properties", key], &["kafka", "properties", key]];
        warnings.push(files.warning(&paths, format!("Kafka does not start with these listeners: {what}")));
    }
    let is_spread = config.nodes.len() > 1 && listeners.iter().any(|it| it.between_brokers && !it.is_local());
    if let Some(local) = listeners.iter().find(|it| is_spread && it.for_kafka_node && !it.is_loopback && it.is_local())
    {
        let text = format!(
            "kafka-node connects to the listener {}, at which it cannot reach the brokers of other machines: name another one in [kafka] client.listener, with its trust store and login in client.properties_file",
            local.name
        );
        let paths: [&[&str]; 3] = [
            &["kafka", "client", "listener"],
            &["node", &index, "properties", "listeners"],
            &["kafka", "properties", "listeners"],
        ];
        warnings.push(files.warning(&paths, text));
    }
    let is_described_by_keys = |listener: &&Listener| {
        if first_release_accepted { listener.name == "PLAINTEXT" } else { listener.between_brokers }
    };
    let Some(described) = listeners.iter().find(is_described_by_keys) else { return Ok(listeners) };
    for (property, key, same) in [
        ("listeners", "port", described.bind.port == by_keys.bind.port),
        ("listeners", "bind", described.bind.host == by_keys.bind.host),
        ("advertised.listeners", "advertised", described.advertised.host == by_keys.advertised),
    ] {
        let keys: [&[&str]; 2] = [&["node", &index, key], &["kafka", key]];
        let is_derived = config.security.phase > SecurityPhase::Open;
        if same || is_derived || !node.passes(property) || keys.iter().all(|path| files.line(path).is_empty()) {
            continue;
        }
        if !first_release_accepted {
            let what = format!(
                "the property \"{property}\" and the key \"{key}\" (in [kafka] or the [[node]]) set different values for the listener that connects the brokers: remove one of these settings"
            );
            return Err(refuse(property, &what));
        }
        let text = format!("{key} has no effect: the property \"{property}\" overrides it");
        warnings.push(files.warning(&keys, text).of_kind(WarningKind::Ineffective));
    }
    config.warnings.extend(warnings.into_iter().filter(|_| is_this));
    Ok(listeners)
}

/// The value with `{name}`, `{address}` and `{id}` replaced by those of the node. Passwords stay unchanged, and so does
/// `${name}`, which is a variable of another program.
fn with_node_values(property: &Property, node: &Node, id: &str) -> String {
    let text = &property.value;
    if names_password(&property.key) && !property.key.ends_with("jaas.config") && super::why_unread(text).is_none() {
        return text.clone();
    }
    filled(text, node, id)
}

pub(super) fn filled(text: &str, node: &Node, id: &str) -> String {
    let mut text = text.to_owned();
    for (placeholder, value) in [("{name}", node.name.as_str()), ("{address}", &node.address), ("{id}", id)] {
        let mut parts = text.split(placeholder);
        let mut filled = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            filled.push_str(if filled.ends_with(['$', '%', '{']) { placeholder } else { value });
            filled.push_str(part);
        }
        text = filled;
    }
    text
}

/// A property that kafka-node decides.
struct Reserved {
    /// Values that kafka-node would set anyway: they only cause a warning.
    same_values: Vec<String>,
    /// What the operator should do instead of setting the property.
    advice: &'static str,
    /// An earlier release accepted any value. The property is now ignored with a warning.
    accepted: bool,
}

fn reserved(same_values: impl IntoIterator<Item = String>, advice: &'static str) -> Option<Reserved> {
    Some(Reserved { same_values: same_values.into_iter().collect(), advice, accepted: false })
}

fn ignored(same_values: Option<&str>, advice: &'static str) -> Option<Reserved> {
    Some(Reserved { same_values: same_values.map(str::to_owned).into_iter().collect(), advice, accepted: true })
}

/// Properties that kafka-node decides for both controllers and brokers in a KRaft cluster.
fn on_kraft(config: &Config, key: &str) -> Option<Reserved> {
    let is_dynamic = config.controller.quorum == QuorumKind::Dynamic;
    match key {
        "controller.quorum.voters" => reserved(
            [config.voters()],
            "remove this property, because kafka-node takes the voters from the [[node]]s with the role \"controller\"",
        ),
        "controller.quorum.bootstrap.servers" => reserved(
            is_dynamic.then(|| config.bootstrap_controllers()),
            "remove this property, because kafka-node takes the controllers from the [[node]]s; for a dynamic quorum, set [controller] quorum",
        ),
        // With it, Kafka adds a removed voter again, and replaces a voter without checking the others.
        "controller.quorum.auto.join.enable" if is_dynamic => reserved(
            ["false".to_owned()],
            "remove this property, because kafka-node replaces a voter that has a new disk",
        ),
        "controller.listener.names" => {
            reserved([config.controller.listener_names()], "set [controller] listener instead")
        }
        _ if key.starts_with("zookeeper.") => {
            reserved([], "remove this property, because a KRaft cluster does not use ZooKeeper")
        }
        _ => None,
    }
}

fn on_controller(config: &Config, node: &Node, key: &str) -> Option<Reserved> {
    match key {
        "process.roles" => reserved(["controller".to_owned()], "set the roles of the [[node]] instead"),
        "node.id" => reserved([node.controller.to_string()], "set the id or controller_id of the [[node]] instead"),
        "listeners" | "advertised.listeners" => {
            reserved([], "set [controller] port and bind, or the address of the [[node]] instead")
        }
        "log.dir" | "log.dirs" | "metadata.log.dir" => reserved([], "set [controller] data_dir instead"),
        _ => on_kraft(config, key),
    }
}

fn on_kafka(config: &Config, node: &Node, by_keys: &KeyListener, key: &str) -> Option<Reserved> {
    let of_kind = match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => None,
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => match key {
            "process.roles" => reserved(
                [if node.is_combined() { "broker,controller" } else { "broker" }.to_owned()],
                "set the roles of the [[node]] instead, and for both in one JVM [controller] combined",
            ),
            "node.id" => reserved([node.broker.to_string()], "set the id or broker_id of the [[node]] instead"),
            _ => on_kraft(config, key),
        },
    };
    if of_kind.is_some() {
        return of_kind;
    }
    match key {
        "broker.id" => reserved([node.broker.to_string()], "set the id or broker_id of the [[node]] instead"),
        "zookeeper.connect" => {
            let servers: Vec<String> = config.ensemble.servers.iter().map(|server| server.at.to_string()).collect();
            reserved(
                [servers.join(",") + &config.ensemble.chroot],
                "set [zookeeper] connect, or change the [[node]]s instead",
            )
        }
        "log.dir" | "log.dirs" => {
            let dirs: Vec<_> = config.kafka.log_dirs.iter().map(|dir| dir.to_string_lossy()).collect();
            reserved([dirs.join(",").replace("{node}", node.name.as_str())], "set [kafka] log_dirs instead")
        }
        "port" | "advertised.port" => {
            reserved([config.kafka.port.to_string()], "set [kafka] port, or the property \"listeners\" instead")
        }
        "host.name" => reserved([by_keys.bind.host.clone()], "set bind, or the property \"listeners\" instead"),
        "advertised.host.name" => {
            reserved([by_keys.advertised.clone()], "set advertised, or the property \"advertised.listeners\" instead")
        }
        "broker.id.generation.enable" => reserved(
            ["false".to_owned()],
            "remove this property, because kafka-node takes the id of each broker from its [[node]]",
        ),
        // Kafka's default.
        "reserved.broker.max.id" => reserved(
            ["1000".to_owned()],
            "remove this property, because kafka-node takes the id of each broker from its [[node]]",
        ),
        "process.roles" | "node.id" => {
            reserved([], "remove this property, because it is only for KRaft clusters, which have a [cluster] id")
        }
        _ => None,
    }
}

/// Properties that kafka-node decides for ZooKeeper servers. `text` is the operator's value.
fn on_zookeeper(config: &Config, node: &Node, key: &str, text: &str) -> Option<Reserved> {
    let zookeeper = &config.zookeeper;
    match key {
        "dataDir" => {
            let dir = zookeeper.data_dir.to_string_lossy().replace("{node}", node.name.as_str());
            reserved([dir], "set [zookeeper] data_dir instead")
        }
        "clientPort" => reserved([zookeeper.client_port.to_string()], "set [zookeeper] client_port instead"),
        "clientPortAddress" if is_loopback(text) && config.zookeeper_tls_port().is_some() => None,
        "clientPortAddress" if is_loopback(text) && text != node.address => reserved(
            [node.name.to_string()],
            "a loopback address is allowed only if the brokers use ZooKeeper's TLS port; remove this property, or first set secureClientPort in [zookeeper.properties] and zookeeper.ssl.client.enable in [kafka.properties] (docs/zookeeper/zookeeper-security.md)",
        ),
        "clientPortAddress" => {
            reserved([node.address.clone(), node.name.to_string()], "set the address of the [[node]] instead")
        }
        // If `peerType` contradicts the server.N lines, ZooKeeper uses the lines (QuorumPeerConfig of 3.5 to 3.9:
        // "Defaulting to servers list").
        "peerType" if node.votes => ignored(
            Some("participant"),
            "this ZooKeeper server has a vote; remove the property, and if you want an observer, set observer = true in the server's [[node]]",
        ),
        "peerType" => ignored(
            Some("observer"),
            "remove it, because observer = true in the [[node]] makes this ZooKeeper server an observer",
        ),
        // ZooKeeper writes a reconfigured membership to a separate file (QuorumPeer.setQuorumVerifier of 3.5 to 3.9),
        // but kafka-node renders the original one again at each start. The old and the new members could then each
        // elect a leader.
        "reconfigEnabled" if text.eq_ignore_ascii_case("true") => ignored(
            None,
            "the value stays false, because kafka-node takes the ZooKeeper servers from the [[node]]s at each start; remove the property, and if you have changed the servers with ZooKeeper's command reconfig, make the same changes to the [[node]]s before the next start",
        ),
        "dynamicConfigFile" => reserved(
            [],
            "remove this property, because kafka-node takes the ZooKeeper servers from the [[node]]s with the role \"zookeeper\"",
        ),
        "4lw.commands.whitelist" if text.split(',').any(|word| matches!(word.trim(), "srvr" | "*")) => None,
        "4lw.commands.whitelist" => reserved([], "kafka-node needs srvr for its health checks: add srvr to the list"),
        _ => {
            let id = key.strip_prefix("server.")?;
            let member = config.nodes_with(Role::ZooKeeper).find(|node| node.my_id.to_string() == id);
            reserved(
                member.map(|node| config.server_line(node)),
                "remove this property, because kafka-node takes the ZooKeeper servers from the [[node]]s and their ports from [zookeeper]",
            )
        }
    }
}

/// Whether two values are equal, apart from the order and spacing of a list.
fn is_same_list(rendered: &str, text: &str) -> bool {
    let parts = |list: &str| {
        let mut parts: Vec<String> = list.split(',').map(|part| part.trim().trim_end_matches('/').to_owned()).collect();
        parts.sort();
        parts
    };
    parts(rendered) == parts(text)
}
