//! The listeners of KRaft controllers: which settings for TLS and SASL a controller takes from the broker, and which
//! combinations cannot work. `rules` and `properties` call it.
//!
//! Nodes connect to the first listener. The second one exists so that rolling restarts can change the security
//! protocol: all controllers open it, then the two listeners swap places, then the old one is closed.

use std::fmt;

use crate::model::Role;

use super::endpoints::MECHANISMS;
use super::file::{ConfigError, Files};
use super::valid::{Config, ControllerConfig, Node, Property, value};

/// The property that names the SASL mechanism of connections to controllers.
pub const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";
const MAP: &str = "listener.security.protocol.map";
const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// Written like an entry of `listener.security.protocol.map`: `CONTROLLER:SASL_SSL`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerListener {
    /// In capitals, as Kafka expects it.
    pub name: String,
    pub protocol: String,
}

impl fmt::Display for ControllerListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.name, self.protocol)
    }
}

impl ControllerListener {
    pub(super) fn parse(text: &str) -> Option<ControllerListener> {
        let text = text.to_ascii_uppercase();
        let (name, protocol) = text.split_once(':').map(|(name, protocol)| (name.trim(), protocol.trim()))?;
        let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
        // Kafka's default map has a listener with the name of each protocol.
        let is_valid = is_name && PROTOCOLS.contains(&protocol) && (name == protocol || !PROTOCOLS.contains(&name));
        is_valid.then(|| ControllerListener { name: name.to_owned(), protocol: protocol.to_owned() })
    }

    /// The listener with this name in a `listener.security.protocol.map`.
    pub fn in_map(map: &str, name: &str) -> Option<ControllerListener> {
        map.split(',').filter_map(ControllerListener::parse).find(|listener| listener.name.eq_ignore_ascii_case(name))
    }

    pub fn has_tls(&self) -> bool {
        self.protocol.ends_with("SSL")
    }

    pub fn has_sasl(&self) -> bool {
        self.protocol.starts_with("SASL_")
    }

    /// The name of a property that applies only to this listener.
    pub(super) fn key(&self, key: &str) -> String {
        format!("listener.name.{}.{key}", self.name.to_ascii_lowercase())
    }

    /// The value of a property for this listener: its own, or else the general one.
    fn value<'a>(&self, properties: &'a [Property], key: &str) -> Option<&'a str> {
        value(properties, &self.key(key)).or_else(|| value(properties, key))
    }
}

impl ControllerConfig {
    /// Each listener with its port; first the one that nodes connect to.
    pub fn listeners(&self) -> impl Iterator<Item = (&ControllerListener, u16)> {
        let second = self.second_listener.iter().map(|listener| (listener, self.second_port));
        [(&self.listener, self.port)].into_iter().chain(second)
    }

    /// `controller.listener.names`.
    pub fn listener_names(&self) -> String {
        self.listeners().map(|(listener, _)| listener.name.as_str()).collect::<Vec<_>>().join(",")
    }

    pub fn has_sasl(&self) -> bool {
        self.listeners().any(|(listener, _)| listener.has_sasl())
    }

    /// Whether brokers have a user name on every listener of a controller with these properties.
    pub(super) fn authenticates(&self, properties: &[Property]) -> bool {
        self.listeners().all(|(listener, _)| {
            let requests_certificate =
                listener.value(properties, "ssl.client.auth").is_some_and(|auth| !auth.eq_ignore_ascii_case("none"));
            listener.has_sasl() || listener.has_tls() && requests_certificate
        })
    }
}

fn has_jaas_file(config: &Config, role: Role) -> bool {
    config.jvm(role).1.iter().any(|option| option.text.starts_with("-Djava.security.auth.login.config="))
}

/// Which of the broker's settings a controller takes. A controller with its own key store inherits no TLS setting, and
/// a controller with its own login inherits no SASL setting: a type or password of the broker's store would not fit the
/// controller's.
#[derive(Clone, Copy)]
pub(super) struct Inheritance {
    takes_tls: bool,
    takes_sasl: bool,
}

impl Inheritance {
    pub fn of(config: &Config) -> Inheritance {
        let controller_sets =
            |part: &str| config.controller.properties.iter().any(|property| property.key.contains(part));
        let takes_tls = !controller_sets("ssl.keystore.location") && !controller_sets("ssl.keystore.key");
        let takes_sasl = !controller_sets("sasl.jaas.config") && !has_jaas_file(config, Role::Controller);
        Inheritance { takes_tls, takes_sasl }
    }
}

/// Whether a controller gets the broker's property `key` for its listeners.
pub(super) fn is_inherited(config: &Config, inheritance: Inheritance, key: &str) -> bool {
    let Inheritance { takes_tls, takes_sasl } = inheritance;
    config.controller.listeners().any(|(listener, _)| {
        let (tls, sasl) = (takes_tls && listener.has_tls(), takes_sasl && listener.has_sasl());
        match key.strip_prefix(&listener.key("")) {
            Some(key) => tls && key.starts_with("ssl.") || sasl && key.contains("sasl."),
            None if key.starts_with("config.providers") || key == "security.providers" => tls || sasl,
            // The general mechanisms are those for clients. The controller would need a login module for each.
            None => tls && key.starts_with("ssl.") || sasl && key == CONTROLLER_MECHANISM,
        }
    })
}

/// Refuses listeners with which the controllers could not elect a leader, or the brokers could not register.
pub(super) fn validate(files: &Files<'_>, config: &Config) -> Result<(), ConfigError> {
    let controller = &config.controller;
    // Earlier releases had only this listener, and checked none of these rules.
    if controller.second_listener.is_none() && controller.listener.to_string() == "CONTROLLER:PLAINTEXT" {
        return Ok(());
    }
    // With ZooKeeper the listener is that of a later migration, which reads the files as those of a KRaft cluster.
    if config.uses_zookeeper() {
        return Ok(());
    }
    let keys = [["controller", "listener"], ["controller", "second_listener"]];
    if controller.second_listener.as_ref().is_some_and(|second| second.name == controller.listener.name) {
        let what = "both listeners of the controllers have the same name: rename one of them";
        return Err(files.refuse(&[&keys[1]], what));
    }
    // Check only this node: other nodes may have their properties in files of their own.
    let node = config.this_node();
    for ((listener, _), key) in controller.listeners().zip(&keys) {
        let mut roles = [Role::Controller, Role::Kafka].into_iter().filter(|role| node.roles.has(*role));
        let problem = conflict(node, listener).or_else(|| roles.find_map(|role| missing(config, role, listener)));
        if let Some(what) = problem {
            return Err(files.refuse(&[key, &keys[1]], &what));
        }
    }
    Ok(())
}

/// How the broker's own listeners contradict a listener of the controllers.
fn conflict(node: &Node, listener: &ControllerListener) -> Option<String> {
    let name = &listener.name;
    if node.listeners.iter().any(|of_broker| of_broker.name == *name) {
        return Some(format!("brokers and controllers both have a listener {name}: rename one of them"));
    }
    let mapped = ControllerListener::in_map(value(&node.properties, MAP)?, name).filter(|mapped| mapped != listener)?;
    Some(format!(
        "two settings disagree: [controller] has the listener {listener}, but the broker's property \"{MAP}\" has {mapped}; use the same protocol in both settings, or remove {mapped} from the property"
    ))
}

/// What a service of this node lacks to open the listener, or to connect to it.
fn missing(config: &Config, role: Role, listener: &ControllerListener) -> Option<String> {
    let (node, is_controller) = (config.this_node(), role == Role::Controller);
    let (service, properties) =
        if is_controller { ("controller", &node.member_properties) } else { ("broker", &node.properties) };
    let has = |keys: &[&str]| keys.iter().any(|key| listener.value(properties, key).is_some());
    let lacks = |what: &str, key: &str| {
        let alternative =
            if is_controller { ", or in [controller.properties] if it differs from the broker's" } else { "" };
        Some(format!("the {service} has no {what} for {listener}: set \"{key}\" in [kafka.properties]{alternative}"))
    };
    if listener.has_tls() && is_controller && !has(&["ssl.keystore.location", "ssl.keystore.key"]) {
        return lacks("key store", "ssl.keystore.location");
    }
    if listener.has_tls() && !has(&["ssl.truststore.location", "ssl.truststore.certificates"]) {
        return lacks("trust store", "ssl.truststore.location");
    }
    if !listener.has_sasl() {
        return None;
    }
    let mechanism = value(properties, CONTROLLER_MECHANISM).unwrap_or("PLAIN");
    if is_controller && mechanism.starts_with("SCRAM") {
        return Some(format!(
            "controllers cannot log in to each other with {mechanism}, because they can read the SCRAM users only after they have elected a leader: use PLAIN in \"{CONTROLLER_MECHANISM}\", or change this listener to SSL with client certificates"
        ));
    }
    if !MECHANISMS.contains(&mechanism) {
        return Some(format!(
            "kafka-node cannot log in to the controllers with the SASL mechanism {mechanism}: use PLAIN in \"{CONTROLLER_MECHANISM}\""
        ));
    }
    let login = listener.key(&format!("{}.sasl.jaas.config", mechanism.to_ascii_lowercase()));
    if has(&[&login]) || has_jaas_file(config, role) { None } else { lacks("login", &login) }
}
