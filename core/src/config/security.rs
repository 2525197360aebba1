//! What `[security] enabled` means: the properties, options and listeners that an operator would otherwise write. They
//! are added before validation, so all other code sees an ordinary secured configuration.
//!
//! A running cluster gets there in [`SecurityPhase`]s, which `kafka-node apply` chooses for each node. Nodes in
//! neighbouring phases work together.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::controller_listeners::ControllerListener;
use super::controller_properties::ANONYMOUS;
use super::endpoints::{DEFAULT_PROTOCOLS, Endpoint, inter_broker_listener, protocol_in};
use super::file::{ConfigError, Files};
use super::node_logins::InEffect;
use super::notation;
use super::secret_files::unread;
use super::valid::{Config, JvmOption, Property, Tables, value};

// The files of a bundle.
pub const KEY_STORE: &str = "keystore.p12";
pub const TRUST_STORE: &str = "truststore.p12";
pub const STORE_PASSWORD: &str = "store.password";
pub const KAFKA_LOGIN: &str = "kafka.login";
pub const ZOOKEEPER_JAAS: &str = "zookeeper.jaas";

// The users in `KAFKA_LOGIN`. After a change of the passwords, the name of the nodes' user only begins like this.
pub const NODE_USER: &str = "kafka-node";
pub const ADMIN_USER: &str = "admin";

/// Name and protocol of the brokers' listener.
pub(super) const LISTENER: &str = "SASL_SSL";
const PLACE: &str = "[security] enabled";
const MAP: &str = "listener.security.protocol.map";
const JAAS_OPTION: &str = "-Djava.security.auth.login.config=";
const FIPS_OPTION: &str = "-Dzookeeper.fips-mode=";
pub(super) const TIERED_LISTENER: &str = "remote.log.metadata.manager.listener.name";
const SET_ACL: &str = "zookeeper.set.acl";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SecurityPhase {
    /// The key has no effect.
    #[default]
    Open,
    /// The secured ports are open beside the old ones, on which every client keeps all rights.
    Offered,
    /// The nodes use only the secured ports.
    Used,
    /// The old ports are closed.
    Closed,
}

use SecurityPhase::{Closed, Offered, Open, Used};

impl SecurityPhase {
    pub const ALL: [SecurityPhase; 4] = [Open, Offered, Used, Closed];

    /// The phase of a new node. `ports` says for each other broker whether it has its old and its secured port. The
    /// node is open only if the cluster is.
    pub fn beside(ports: &[[bool; 2]]) -> SecurityPhase {
        match [[true, false], [true, true], [false, true]].map(|kind| ports.contains(&kind)) {
            [_, _, true] | [false, false, false] => Closed,
            [false, true, false] => Used,
            [true, true, false] => Offered,
            [true, false, false] => Open,
        }
    }
}

/// What the `state_dir` of a node says about its phase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredPhase {
    pub chosen: Option<SecurityPhase>,
    /// The node has started a JVM before.
    pub has_run: bool,
}

impl StoredPhase {
    /// Whether the node has to choose its phase before its first start. `enabled` is the key.
    pub fn is_undecided(self, enabled: bool) -> bool {
        enabled && !self.has_run && self.chosen.is_none()
    }

    /// The phase in which the node loads its files; `None` if it has nothing to do with securing.
    pub fn for_loading(self, enabled: bool) -> Option<SecurityPhase> {
        match self.chosen {
            Some(phase) => Some(phase),
            None if !enabled => None,
            // The other nodes and the clients could not reach it in another phase.
            None if self.has_run => Some(Open),
            None => Some(Closed),
        }
    }
}

impl fmt::Display for SecurityPhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SecurityConfig {
    pub enabled: bool,
    /// That of this node.
    #[serde(deserialize_with = "notation::path")]
    pub bundle: PathBuf,
    #[serde(deserialize_with = "notation::port")]
    pub port: u16,
    #[serde(deserialize_with = "notation::port")]
    pub controller_port: u16,
    #[serde(skip)]
    pub phase: SecurityPhase,
    /// The ports of this node's broker that only clients still use, and that the next phase closes.
    #[serde(skip)]
    pub closing_ports: Vec<u16>,
    /// The key also secures ZooKeeper: its servers run on the nodes, and the operator has no logins of his own.
    #[serde(skip)]
    pub covers_zookeeper: bool,
    #[serde(skip)]
    pub logins: InEffect,
}

impl SecurityConfig {
    fn file(&self, name: &str) -> String {
        self.bundle.join(name).display().to_string()
    }

    /// The value of a property with the logins.
    fn logins(&self) -> String {
        unread(&self.logins.file.as_ref().map_or_else(|| self.file(KAFKA_LOGIN), |file| file.display().to_string()))
    }
}

/// Adds what is the same for all nodes. Without a chosen `phase` the key alone decides. All nodes get the bundle of
/// the node `this`, because a node without a broker connects with the properties of another one.
pub(super) fn add(
    files: &Files<'_>,
    tables: &mut Tables,
    this: usize,
    phase: Option<SecurityPhase>,
) -> Result<(), ConfigError> {
    let (security, has_zookeeper) = (&mut tables.security, tables.cluster.id.is_none());
    let name = tables.node[this].name.as_deref().unwrap_or_default();
    security.bundle = security.bundle.to_string_lossy().replace("{node}", name).into();
    security.phase = phase.unwrap_or(if security.enabled { Closed } else { Open });
    let mut options = tables.kafka.jvm_options.iter().chain(&tables.zookeeper.jvm_options);
    security.covers_zookeeper =
        has_zookeeper && !tables.zookeeper.connect.is_external && !options.any(|it| it.text.starts_with(JAAS_OPTION));
    if security.phase == Open {
        return Ok(());
    }
    if security.covers_zookeeper {
        zookeeper(tables);
    } else if has_zookeeper
        && !value(&tables.kafka.properties, SET_ACL).is_some_and(|it| it.eq_ignore_ascii_case("true"))
    {
        let what = "this key cannot secure an external ZooKeeper, or add logins to your own JAAS file, so every client of ZooKeeper could change the ACLs: first let the brokers log in there, set zookeeper.set.acl = true, and protect the existing znodes (docs/zookeeper/zookeeper-security.md)";
        return Err(files.refuse(&[&["security", "enabled"]], what));
    }
    brokers(tables);
    super_users(tables);
    // With ZooKeeper the listener is that of a later migration.
    if !has_zookeeper || tables.security.phase == Closed {
        controllers(tables);
    }
    Ok(())
}

fn brokers(Tables { security, kafka, cluster, .. }: &mut Tables) {
    let properties = &mut kafka.properties;
    for (store, file) in [("ssl.keystore.", KEY_STORE), ("ssl.truststore.", TRUST_STORE)] {
        // The type and the password of the bundle would not fit a store of the operator.
        if ["location", "key", "certificates"].iter().all(|key| value(properties, &format!("{store}{key}")).is_none()) {
            set_default(properties, &format!("{store}type"), "PKCS12");
            set_default(properties, &format!("{store}location"), &security.file(file));
            set_default(properties, &format!("{store}password"), &unread(&security.file(STORE_PASSWORD)));
        }
    }
    // SCRAM users are stored in the cluster, so the nodes could not use them to form it.
    set_default(properties, "sasl.enabled.mechanisms", "SCRAM-SHA-512,PLAIN");
    set_default(properties, "sasl.mechanism.inter.broker.protocol", "PLAIN");
    let authorizer = match cluster.id {
        Some(_) => "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        None => "kafka.security.authorizer.AclAuthorizer",
    };
    set_default(properties, "authorizer.class.name", authorizer);
    if security.phase >= Used && kafka.client.properties_file.is_none() {
        kafka.client.listener = Some(LISTENER.to_owned());
    }
}

/// A list of the operator replaces the administrator, but not the users that the nodes need.
fn super_users(Tables { security, kafka, controller, node, .. }: &mut Tables) {
    set_default(&mut kafka.properties, "super.users", &format!("User:{ADMIN_USER}"));
    let of_nodes = security.logins.node_users.iter().map(|user| format!("User:{user}"));
    let needed: Vec<String> = of_nodes.chain((security.phase < Closed).then(|| ANONYMOUS.to_owned())).collect();
    let tables =
        node.iter_mut().map(|it| &mut it.properties).chain([&mut kafka.properties, &mut controller.properties]);
    for list in tables.flatten().filter(|property| property.key == "super.users") {
        let mut users: Vec<&str> = needed.iter().map(String::as_str).collect();
        let others = list.value.split(';').map(str::trim).filter(|it| !it.is_empty() && !users.contains(it));
        users.extend(others.collect::<Vec<_>>());
        list.value = users.join(";");
    }
}

fn controllers(Tables { security, kafka, controller, .. }: &mut Tables) {
    if !controller.listener.has_tls() {
        let old = (controller.listener.clone(), controller.port);
        let name = if old.0.name == "QUORUM" { "SECURED_QUORUM" } else { "QUORUM" }.to_owned();
        let new = (ControllerListener { name, protocol: LISTENER.to_owned() }, security.controller_port);
        let (first, second) = if security.phase >= Used { (new, old) } else { (old, new) };
        (controller.listener, controller.port) = first;
        (controller.second_listener, controller.second_port) =
            ((security.phase < Closed).then_some(second.0), second.1);
    }
    for (listener, _) in controller.listeners().filter(|(listener, _)| listener.has_sasl()) {
        let key = listener.key("plain.sasl.jaas.config");
        set_default(&mut kafka.properties, &key, &security.logins());
    }
}

/// Servers first accept logins, then servers and brokers use them, and then they are required.
fn zookeeper(Tables { security, kafka, zookeeper, .. }: &mut Tables) {
    let logins = JvmOption { text: format!("{JAAS_OPTION}{}", security.file(ZOOKEEPER_JAAS)), place: PLACE.to_owned() };
    zookeeper.jvm_options.push(logins.clone());
    // From 3.9 on that mode is the default, and later releases of 3.9 refuse these logins in it (ZOOKEEPER-4889).
    if !zookeeper.jvm_options.iter().any(|it| it.text.starts_with(FIPS_OPTION)) {
        zookeeper.jvm_options.push(JvmOption { text: format!("{FIPS_OPTION}false"), place: PLACE.to_owned() });
    }
    kafka.jvm_options.extend((security.phase >= Used).then_some(logins));
    let of_servers = [
        (Offered, "authProvider.sasl", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"),
        (Offered, "quorum.auth.enableSasl", "true"),
        (Used, "quorum.auth.learnerRequireSasl", "true"),
        (Closed, "quorum.auth.serverRequireSasl", "true"),
    ];
    for (_, key, value) in of_servers.into_iter().filter(|(from, ..)| security.phase >= *from) {
        set_default(&mut zookeeper.properties, key, value);
    }
    if security.phase == Closed {
        set_default(&mut kafka.properties, SET_ACL, "true");
    }
}

/// Changes the listeners among the `properties` of one broker. Those without TLS are the old ones. `bind` is that of
/// the only listener, if the properties have none. `known` is the host that kafka-node assumes where they name none.
pub(super) fn listeners(security: &SecurityConfig, properties: &mut Vec<Property>, bind: &Endpoint, known: &str) {
    let phase = security.phase;
    // Without the stores of the bundle, a listener that the operator has added together with the key has to wait.
    let waits = security.enabled && !properties.iter().any(|it| it.key.contains("ssl.keystore."));
    if phase == Open && !waits {
        return;
    }
    let mut map = value(properties, MAP).unwrap_or(DEFAULT_PROTOCOLS).to_owned();
    if protocol_in(&map, LISTENER).is_none() {
        map = format!("{},{LISTENER}:{LISTENER}", map.trim_end_matches(','));
        properties.iter_mut().filter(|it| it.key == MAP && phase > Open).for_each(|it| replace(it, &map));
    }
    let protocol = |entry: &str| protocol_in(&map, &name_of(entry)).unwrap_or_default();
    let is_old = |entry: &str| protocol(entry).ends_with("PLAINTEXT");
    let between_brokers = inter_broker_listener(|key| value(properties, key));
    if phase > Open {
        set_default(properties, "listeners", &format!("PLAINTEXT://{bind}"));
    }
    let mut port = security.port.to_string();
    for key in ["listeners", "advertised.listeners"] {
        let Some(list) = properties.iter_mut().find(|it| it.key == key) else { continue };
        let written: Vec<&str> = list.value.split(',').map(str::trim).filter(|it| !it.is_empty()).collect();
        let place = |name: &str| written.iter().find(|it| name_of(it) == name)?.split_once("://")?.1.rsplit_once(':');
        let host = place(&between_brokers).map_or("", |(host, _)| host);
        // The certificate could not name a host that only Kafka finds out.
        let host = if key != "listeners" && (host.is_empty() || host.contains("${")) { known } else { host };
        let added = place(LISTENER).is_none().then(|| format!("{LISTENER}://{host}:{port}"));
        port = place(LISTENER).map_or(port, |(_, own)| own.to_owned());
        let mut entries: Vec<&str> = written.iter().copied().chain(added.as_deref()).collect();
        entries.retain(|entry| match phase {
            Open => !protocol(entry).ends_with("SSL"),
            Offered | Used => true,
            Closed => !is_old(entry),
        });
        if entries != written {
            let entries = entries.join(",");
            replace(list, &entries);
        }
    }
    if phase == Open {
        return;
    }
    let list = |key| Vec::from_iter(value(properties, key).unwrap_or_default().split(',').map(name_of));
    let (names, mechanisms) = (list("listeners"), list("sasl.enabled.mechanisms"));
    for name in names.iter().filter(|name| protocol(name) == LISTENER) {
        for mechanism in &mechanisms {
            let login = match mechanism.as_str() {
                "PLAIN" => security.logins(),
                it if it.starts_with("SCRAM") => {
                    "org.apache.kafka.common.security.scram.ScramLoginModule required;".into()
                }
                _ => continue,
            };
            set_default(
                properties,
                &format!("listener.name.{name}.{mechanism}.sasl.jaas.config").to_lowercase(),
                &login,
            );
        }
    }
    if phase >= Used {
        if value(properties, TIERED_LISTENER).is_some_and(|name| is_old(name) || name_of(name) == LISTENER) {
            client_of_tiered_storage(security, properties);
        }
        let keys = ["inter.broker.listener.name", "security.inter.broker.protocol", "control.plane.listener.name"];
        properties.retain(|it| !(keys.contains(&it.key.as_str()) && is_old(&it.value)));
        if value(properties, keys[1]).is_none() {
            set_default(properties, keys[0], LISTENER);
        }
    }
}

/// A broker with tiered storage is a client of its own cluster, for the topic `__remote_log_metadata`. Kafka gives that
/// client only the address and the protocol of a listener (`RemoteLogManager.configureRLMM`).
fn client_of_tiered_storage(security: &SecurityConfig, properties: &mut Vec<Property>) {
    properties
        .iter_mut()
        .filter(|it| it.key == TIERED_LISTENER && it.value != LISTENER)
        .for_each(|it| replace(it, LISTENER));
    let prefix = value(properties, "remote.log.metadata.manager.impl.prefix").unwrap_or("rlmm.config.");
    let of_clients = format!("{prefix}remote.log.metadata.");
    let prefix = format!("{of_clients}common.client.");
    // The operator's protocol would win over that of the listener.
    properties.retain(|it| !(it.key.starts_with(&of_clients) && it.key.ends_with(".security.protocol")));
    let is_set = |part: &str| properties.iter().any(|it| it.key.starts_with(&format!("{prefix}{part}")));
    let mut needed = Vec::new();
    if !is_set("sasl.") {
        needed.extend([
            ("sasl.mechanism".to_owned(), "PLAIN".to_owned()),
            ("sasl.jaas.config".to_owned(), security.logins()),
        ]);
    }
    if !is_set("ssl.truststore.") {
        let of_broker = properties.iter().filter(|it| it.key.starts_with("ssl.truststore."));
        needed.extend(of_broker.map(|it| (it.key.clone(), it.value.clone())));
    }
    needed.iter().for_each(|(key, text)| set_default(properties, &format!("{prefix}{key}"), text));
}

/// Refuses a port that is needed twice, finds the closing ports, and warns if the node does not follow the key yet.
pub(super) fn validate(files: &Files<'_>, config: &mut Config) -> Result<(), ConfigError> {
    let SecurityConfig { enabled, phase, .. } = config.security;
    let listeners = &config.this_node().listeners;
    let old = Vec::from_iter(listeners.iter().filter(|it| it.protocol.ends_with("PLAINTEXT")).map(|it| it.bind.port));
    if phase > Open && listeners.iter().any(|it| it.name == LISTENER && old.contains(&it.bind.port)) {
        let what = "a running cluster needs the old and the secured port side by side: choose another [security] port";
        return Err(files.refuse(&[&["security", "port"], &["security", "enabled"]], what));
    }
    let warning = match (enabled, phase) {
        (true, Closed) | (false, Open) => None,
        (true, Open) => Some(
            "this node is still open to every client: kafka-node apply secures the cluster, and kafka-node plan --secured shows the result",
        ),
        (true, Offered | Used) => Some("the old ports are still open to every client: see kafka-node apply status"),
        (false, Offered | Used) => {
            Some("[security] enabled is not set, but this node keeps its secured ports until kafka-node apply")
        }
        (false, Closed) => Some("[security] enabled is not set, but this node stays secured: set the key again"),
    };
    let former_passwords = config.security.logins.file.as_ref().map(|file| {
        format!(
            "this node still has its former passwords: kafka-node apply brings in those of its bundle; only if all other \
             nodes have them already, remove {} and restart kafka-node",
            file.display()
        )
    });
    config.warnings.extend(former_passwords.map(|text| files.warning(&[&["security", "enabled"]], text)));
    config.security.closing_ports = if phase == Used { old } else { Vec::new() };
    config.warnings.extend(warning.map(|text| files.warning(&[&["security", "enabled"]], text.to_owned())));
    Ok(())
}

/// The name in `NAME://host:port` or `NAME`.
fn name_of(entry: &str) -> String {
    entry.split("://").next().unwrap_or_default().trim().to_ascii_uppercase()
}

/// Adds a property, unless the operator has set it.
fn set_default(properties: &mut Vec<Property>, key: &str, text: &str) {
    if value(properties, key).is_none() {
        properties.push(Property { key: key.to_owned(), value: text.to_owned(), place: PLACE.to_owned() });
        properties.sort_by(|one, other| one.key.cmp(&other.key));
    }
}

fn replace(property: &mut Property, text: &str) {
    text.clone_into(&mut property.value);
    if property.place != PLACE {
        property.place = format!("{}, and {PLACE}", property.place);
    }
}
