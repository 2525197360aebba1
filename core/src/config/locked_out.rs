//! The properties with which a plugin connects to a listener that `[security] enabled` closes.

use super::security::{LISTENER, SecurityPhase, TIERED_LISTENER};
use super::valid::{Config, Node, Property, value};

/// Those of this node's broker. It is empty before the last phase, because the old listeners are open until then.
pub fn properties(config: &Config) -> Vec<&Property> {
    let node = config.this_node();
    if config.security.phase != SecurityPhase::Closed || !node.roles.kafka {
        return Vec::new();
    }
    let of_tiered_client = addresses_of_tiered_client(config);
    let is_locked_out = |property @ Property { key, value, .. }: &&Property| match key.as_str() {
        "controller.quorum.bootstrap.servers" => false,
        // The key gives that client TLS and a login, whatever name it has for the brokers.
        _ if of_tiered_client.contains(property) => !value.split(',').all(|server| has_port_of(node, server.trim())),
        _ if key.ends_with("bootstrap.servers") => value.split(',').any(|server| is_closed(config, server.trim())),
        _ if key.ends_with(".listener.name") => {
            !node.listeners.iter().any(|it| it.name.eq_ignore_ascii_case(value.trim()))
        }
        _ => false,
    };
    node.properties.iter().filter(is_locked_out).collect()
}

/// The addresses that the operator has given the client of tiered storage, if the key moves that to the secured listener.
/// None of them is right in all phases: the client gets TLS and its login in the middle of the change.
pub fn addresses_of_tiered_client(config: &Config) -> Vec<&Property> {
    let properties = &config.this_node().properties;
    let is_moved = value(properties, TIERED_LISTENER) == Some(LISTENER);
    let is_address = |key: &str| key.contains(".remote.log.metadata.") && key.ends_with("bootstrap.servers");
    properties.iter().filter(|it| is_moved && is_address(&it.key)).collect()
}

fn has_port_of(node: &Node, server: &str) -> bool {
    let port = server.rsplit(':').next().and_then(|port| port.parse().ok());
    node.listeners.iter().any(|it| [it.bind.port, it.advertised.port].map(Some).contains(&port))
}

/// Whether `server` is a broker of this cluster, with a port that it does not have.
fn is_closed(config: &Config, server: &str) -> bool {
    let Some((host, port)) = server.rsplit("://").next().and_then(|it| it.rsplit_once(':')) else { return false };
    let is_named = |node: &&Node| {
        let is_this = ["localhost", "127.0.0.1"].contains(&host) && node.name == config.this_node().name;
        is_this || node.address == host || node.listeners.iter().any(|it| it.advertised.host == host)
    };
    let mut ports = config.nodes.iter().filter(is_named).flat_map(|node| &node.listeners).peekable();
    ports.peek().is_some() && !ports.any(|it| [it.bind.port, it.advertised.port].map(Ok).contains(&port.parse()))
}
