//! The listener that kafka-node adds for itself if the brokers use GSSAPI or OAUTHBEARER: on a loopback address, with
//! SASL/PLAIN. `properties` adds it to the broker's listeners.
//!
//! Through it kafka-node reaches only the broker of its own node, and reads the rest from ZooKeeper. So every node
//! needs a broker. KRaft clusters cannot use it, because their shared documents (maintenance lock, state of a rolling
//! restart) are written to the leader of a partition, which may be on any node.
//!
//! Absent on purpose: the login, which changes with each start (`plan::login`).

use std::net::Ipv4Addr;

use super::endpoints::{DEFAULT_PROTOCOLS, Endpoint, Listener};
use super::valid::{self, Config, Node, Property};

pub(super) const NAME: &str = "KAFKANODE";
/// The property with the login.
pub const LOGIN_KEY: &str = "listener.name.kafkanode.plain.sasl.jaas.config";
/// Placeholders for the login and its user in the plan. The first is not valid JAAS, so no broker can start with it.
pub const PLANNED_LOGIN: &str = "(login made at each start)";
pub const PLANNED_USER: &str = "(user made at each start)";
const WHY: &str = "for kafka-node's own listener on the loopback address (docs/reference/security-reference.md)";

/// An empty value counts as none.
fn value<'a>(properties: &'a [Property], key: &str) -> Option<&'a str> {
    valid::value(properties, key).filter(|value| !value.is_empty())
}

/// The listener that the broker of `node` gets if kafka-node cannot log in to any other listener.
pub(super) fn offered(config: &Config, node: &Node) -> Option<Listener> {
    with_a_broker_everywhere(config, node).filter(|_| config.nodes.iter().all(|node| node.roles.kafka))
}

/// Why `node` is not [`offered`] the listener, if the only reason is a node without a broker.
pub(super) fn obstacle(config: &Config, node: &Node) -> Option<String> {
    with_a_broker_everywhere(config, node)?;
    let name = &config.nodes.iter().find(|node| !node.roles.kafka)?.name;
    let remedy = match config.nodes.iter().any(|node| node.roles.kafka && node.roles.member()) {
        true => "give it one",
        false => {
            "leave the ZooKeeper servers out of this configuration, and name them in [zookeeper] connect \
             (with import --join: join only the files of the brokers)"
        }
    };
    Some(format!(
        "It would add a listener for itself instead if every node had a broker, but {name} has none: {remedy}"
    ))
}

fn with_a_broker_everywhere(config: &Config, node: &Node) -> Option<Listener> {
    let has = |key| value(&node.properties, key);
    // GSSAPI is also Kafka's default. Without any sign of Kerberos, the operator has probably forgotten the mechanism.
    let mechanism =
        has("sasl.mechanism.inter.broker.protocol").or(has("sasl.kerberos.service.name").map(|_| "GSSAPI"))?;
    let is_possible = ["GSSAPI", "OAUTHBEARER"].contains(&mechanism)
        && config.uses_zookeeper()
        && config.kafka.client.listener.is_none();
    // Several nodes on one machine differ by their loopback addresses.
    let host = node.address.parse().ok().filter(Ipv4Addr::is_loopback).unwrap_or(Ipv4Addr::LOCALHOST);
    let port = config.kafka.client.loopback_port;
    is_possible.then(|| Listener {
        name: NAME.to_owned(),
        protocol: "SASL_PLAINTEXT".to_owned(),
        bind: Endpoint { host: host.to_string(), port },
        // A broker lists itself in its metadata only on advertised listeners, and Kafka refuses an address that another
        // broker advertises.
        advertised: Endpoint { host: node.address.clone(), port },
        between_brokers: false,
        for_kafka_node: true,
        is_loopback: true,
    })
}

/// Adds the loopback listener, if the node has one, to the operator's properties.
pub(super) fn add_properties(node: &mut Node) {
    let Some(Listener { bind, advertised, protocol, .. }) = node.loopback_listener().cloned() else { return };
    let properties = &mut node.properties;
    let mut added = vec![
        ("listener.name.kafkanode.sasl.enabled.mechanisms", "PLAIN".to_owned()),
        (LOGIN_KEY, PLANNED_LOGIN.to_owned()),
    ];
    // Without these properties, the plan renders all of the node's listeners.
    for (key, at) in [("listeners", bind), ("advertised.listeners", advertised)] {
        added.extend(value(properties, key).map(|list| (key, format!("{},{NAME}://{at}", list.trim_end_matches(',')))));
    }
    let key = "listener.security.protocol.map";
    added.push((
        key,
        format!("{},{NAME}:{protocol}", value(properties, key).unwrap_or(DEFAULT_PROTOCOLS).trim_end_matches(',')),
    ));
    if value(properties, "authorizer.class.name").is_some() {
        let others = value(properties, "super.users").map(|users| format!("{};", users.trim_end_matches(';')));
        added.push(("super.users", format!("{}User:{PLANNED_USER}", others.unwrap_or_default())));
    }
    for (key, value) in added {
        let written = properties.iter().position(|property| property.key == key).map(|at| properties.remove(at));
        let place = written.map_or_else(|| WHY.to_owned(), |property| format!("{}; extended {WHY}", property.place));
        properties.push(Property { key: key.to_owned(), value, place });
    }
    properties.sort_by(|one, other| one.key.cmp(&other.key));
}

/// The value of a broker's property without what [`add_properties`] has appended to it.
pub(crate) fn without_loopback<'a>(key: &str, value: &'a str) -> &'a str {
    let added = match key {
        "listeners" | "advertised.listeners" | "listener.security.protocol.map" => format!(",{NAME}:"),
        "super.users" => format!("User:{PLANNED_USER}"),
        _ => return value,
    };
    value.rsplit_once(&added).map_or(value, |(before, _)| before.trim_end_matches(';'))
}

impl Config {
    /// This configuration for a broker that kafka-node has not started, and to which it therefore cannot log in.
    #[must_use]
    pub fn without_loopback_login(&self) -> Config {
        let mut config = self.clone();
        config.nodes[self.this].properties.retain(|property| property.key != LOGIN_KEY);
        config
    }
}

impl Node {
    /// Whether kafka-node can log in to the [loopback listener](Node::loopback_listener).
    pub fn has_loopback_login(&self) -> bool {
        self.passes(LOGIN_KEY)
    }

    /// The listener that kafka-node has added for itself. With it, kafka-node cannot log in to the brokers of other
    /// nodes.
    pub fn loopback_listener(&self) -> Option<&Listener> {
        self.listeners.iter().find(|listener| listener.is_loopback)
    }

    /// The listener at which kafka-node on another node can query this broker.
    pub fn network_listener(&self) -> Option<&Listener> {
        self.listeners_for_nodes().min_by_key(|listener| !listener.for_kafka_node)
    }
}
