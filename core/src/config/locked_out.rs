//! The properties with which a plugin connects to a listener that `[security] enabled` closes.

use super::security::SecurityPhase;
use super::valid::{Config, Node, Property};

/// Those of this node's broker. It is empty before the last phase, because the old listeners are open until then.
pub fn properties(config: &Config) -> Vec<&Property> {
    let node = config.this_node();
    if config.security.phase != SecurityPhase::Closed || !node.roles.kafka {
        return Vec::new();
    }
    let is_locked_out = |Property { key, value, .. }: &&Property| match key.as_str() {
        "controller.quorum.bootstrap.servers" => false,
        _ if key.ends_with("bootstrap.servers") => value.split(',').any(|server| is_closed(config, server.trim())),
        _ if key.ends_with(".listener.name") => {
            !node.listeners.iter().any(|it| it.name.eq_ignore_ascii_case(value.trim()))
        }
        _ => false,
    };
    node.properties.iter().filter(is_locked_out).collect()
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
