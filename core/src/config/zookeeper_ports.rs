//! The client ports of the nodes' ZooKeeper servers: the plain one, and the one with TLS (`secureClientPort`). The
//! checks of ports, the plan and the probes use them.
//!
//! They follow from the properties of ZooKeeper and Kafka, so that each step from plain connections to TLS is one
//! change and one rolling restart.

use std::net::Ipv4Addr;

use super::endpoints::Endpoint;
use super::valid::{Config, Node, value};

pub(super) fn is_loopback(address: &str) -> bool {
    address.parse().is_ok_and(|address: Ipv4Addr| address.is_loopback())
}

impl Config {
    /// The secure client port, if the brokers and kafka-node connect to it. With `client.portUnification` the brokers
    /// use TLS on the plain port.
    pub fn zookeeper_tls_port(&self) -> Option<u16> {
        let zookeeper = &self.zookeeper;
        let is_on = |properties, key| value(properties, key).is_some_and(|text| text.eq_ignore_ascii_case("true"));
        let is_unified = is_on(&zookeeper.properties, "client.portUnification")
            || zookeeper.jvm_options.iter().any(|option| option.text == "-Dzookeeper.client.portUnification=true");
        let is_used =
            is_on(&self.kafka.properties, "zookeeper.ssl.client.enable") && !is_unified && !self.ensemble.is_external;
        value(&zookeeper.properties, "secureClientPort").filter(|_| is_used)?.parse().ok()
    }

    /// The client port to which other nodes connect.
    pub fn zookeeper_network_port(&self) -> u16 {
        self.zookeeper_tls_port().unwrap_or(self.zookeeper.client_port)
    }

    /// Where the ZooKeeper server of `node` accepts clients without TLS.
    pub fn zookeeper_plain(&self, node: &Node) -> Endpoint {
        let host = value(&node.member_properties, "clientPortAddress").unwrap_or(&node.address);
        Endpoint { host: host.to_owned(), port: self.zookeeper.client_port }
    }
}
