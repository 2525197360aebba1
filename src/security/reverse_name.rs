//! Kafka before 2.7.2, and 2.8.0, looks up the name of an IP address before a SASL login, and checks the certificate for
//! that name (KAFKA-8562). Machines in a cloud usually have such a name.
//!
//! Effects: asks the resolver that Java uses; finds the release.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::net::ToSocketAddrs;
use std::time::Duration;

use crate::config::{Config, Node};
use crate::machine::host::{self, HostRoot};
use crate::machine::programs::{Programs, SystemPrograms};
use crate::model::{Version, ip_address};

const LIMIT: Duration = Duration::from_secs(3);

/// The name for which this node's Kafka checks the certificate of the broker at `host`, if it is another. Blocks.
pub(crate) fn checked_instead(config: &Config, host: &str) -> Option<String> {
    let address = ip_address(host)?;
    let release = host::facts(config, &HostRoot::machine()).ok()?.kafka.kafka?;
    let is_below = |fixed: &str| Version::of(&release) < Version::of(fixed);
    if !is_below("2.7.2") && (is_below("2.8.0") || !is_below("2.8.1")) {
        return None;
    }
    let found = SystemPrograms(LIMIT).stdout_of(&["getent", "hosts", &address.to_string()]).ok()?;
    let name = found.split_whitespace().nth(1)?.to_ascii_lowercase();
    // Java takes only a name that leads back to the address.
    (name.as_str(), 0).to_socket_addrs().ok()?.any(|it| it.ip() == address).then_some(name)
}

/// The sentence if the certificate of `node` lacks that `name`.
pub(crate) fn problem(node: &Node, host: &str, name: &str) -> String {
    format!(
        "this release of Kafka checks the certificate of {host} for the name {name}, which it lacks: run kafka-node cert \
         renew {} --name {name}, copy the bundle, and run kafka-node roll restart",
        node.name
    )
}
