//! Which ports clients and the other nodes need, and which of them the firewall of this machine does not open.
//!
//! `check` reports the closed ports and `setup` opens them; both use the same judgement. The ports of ZooKeeper and of
//! the controller have no authentication by default, so they are opened only to the other nodes. What an operator or an
//! earlier version has opened or restricted is left as it is.

mod firewalld;
mod ufw;

use std::net::IpAddr;

use crate::config::Config;
use crate::model::NodeName;

pub use firewalld::{ACCEPT, Zone, from};
pub use ufw::Ufw;

/// The firewall that is active.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Firewall {
    Firewalld(Zone),
    Ufw(Ufw),
}

/// The other nodes, each with the addresses to which its `address` resolves.
pub type OtherNodes = Vec<(NodeName, Vec<IpAddr>)>;

impl Firewall {
    pub fn name(&self) -> &'static str {
        match self {
            Firewall::Firewalld(_) => "firewalld",
            Firewall::Ufw(_) => "ufw",
        }
    }

    /// If a needed port is closed: the state in words, and the commands that open the port now and permanently.
    pub fn closed(&self, config: &Config) -> Option<(String, Vec<Vec<String>>)> {
        match self {
            Firewall::Firewalld(zone) => zone.closed(config).map(|(detail, options)| {
                let of_zone = format!("--zone={}", zone.name);
                let add = options.iter().map(|option| words(&["firewall-cmd", "--permanent", &of_zone, option]));
                (detail, add.chain([words(&["firewall-cmd", "--reload"])]).collect())
            }),
            Firewall::Ufw(ufw) => ufw.closed(config),
        }
    }

    /// The ports that an operator has restricted to some addresses, in words.
    pub fn limited(&self, config: &Config) -> Option<String> {
        match self {
            Firewall::Firewalld(zone) => zone.limited(config),
            Firewall::Ufw(ufw) => ufw.limited(config),
        }
    }

    /// The nodes to which a port cannot be opened, because their addresses do not resolve.
    pub fn unresolved(&self, config: &Config) -> Vec<String> {
        let (nodes, are_needed) = match self {
            Firewall::Firewalld(zone) => (&zone.nodes, zone.needs_addresses(config)),
            Firewall::Ufw(ufw) => (&ufw.nodes, ufw.needs_addresses(config)),
        };
        let unresolved = nodes.iter().filter(|(_, addresses)| are_needed && addresses.is_empty());
        unresolved.map(|(name, _)| name.to_string()).collect()
    }
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// Why the ports must be open: a sentence that lists them.
pub fn reason(config: &Config) -> String {
    let ports: Vec<u16> = needed(config).iter().map(|(_, port)| *port).collect();
    format!("clients and other nodes connect to TCP {}", listed(&ports))
}

fn listed(ports: &[u16]) -> String {
    ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ")
}

/// The service whose ports are for clients too.
const KAFKA: &str = "kafka";
/// In the place of a service's name, for the ports of the controller.
const CONTROLLER: &str = "controller";

/// The ports of this node, each with its service.
fn needed(config: &Config) -> Vec<(&'static str, u16)> {
    let (roles, zookeeper) = (config.this_node().roles, &config.zookeeper);
    let ports = [config.zookeeper_network_port(), zookeeper.peer_port, zookeeper.election_port];
    let kafka =
        config.this_node().listeners.iter().filter(|it| !it.is_loopback).map(|listener| (KAFKA, listener.bind.port));
    let controller = config.controller.listeners().filter(|_| roles.controller).map(|(_, port)| (CONTROLLER, port));
    kafka
        .chain(controller)
        .chain(ports.map(|port| ("zookeeper", port)).into_iter().filter(|_| roles.zookeeper))
        .collect()
}

/// Whether a source, such as `10.0.2.4` or `10.0.2.0/24`, contains the address. A MAC address contains none.
pub fn contains(source: &str, address: IpAddr) -> bool {
    let (network, length) = source.split_once('/').unwrap_or((source, "128"));
    let (Ok(network), Ok(length)) = (network.parse::<IpAddr>(), length.parse::<u32>()) else { return false };
    let prefix = |bits: u128, width: u32| bits.checked_shr(width.saturating_sub(length)).unwrap_or(0);
    match (network, address) {
        (IpAddr::V4(one), IpAddr::V4(other)) => prefix(one.to_bits().into(), 32) == prefix(other.to_bits().into(), 32),
        (IpAddr::V6(one), IpAddr::V6(other)) => prefix(one.to_bits(), 128) == prefix(other.to_bits(), 128),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_has_its_addresses() {
        let address = |text: &str| text.parse().expect("an address");
        for (source, other, expected) in [
            ("10.0.2.0/24", "10.0.2.5", true),
            ("10.0.2.0/24", "10.0.3.5", false),
            ("10.0.2.5", "10.0.2.5", true),
            ("10.0.2.4", "10.0.2.5", false),
            ("0.0.0.0/0", "10.0.2.5", true),
            ("fd00::/8", "fd12::1", true),
            ("fd00::/8", "10.0.2.5", false),
            ("00:11:22:33:44:55", "10.0.2.5", false),
        ] {
            assert_eq!(contains(source, address(other)), expected, "{source} {other}");
        }
    }
}
