//! Two machines and the clients, with the same round trip between any two. Each machine is a network namespace.

use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context, Result};

use crate::bench::machines::{self, ADDRESSES, BRIDGE, NAMES, ip};
use crate::bench::relay::Relay;
use crate::files;

pub const BROKERS: [Ipv4Addr; 2] = [ADDRESSES[0], ADDRESSES[1]];
const CLIENTS: &str = "clients";

/// This process must have namespaces of its own. The network ends with the relay.
pub fn create(dir: &Path) -> Result<Relay> {
    machines::isolate()?;
    let relay = Relay::start(dir, &[NAMES[0], NAMES[1], CLIENTS])?;
    for (name, address) in NAMES.iter().zip(BROKERS) {
        ip(&format!("netns add {name}"))?;
        ip(&format!("link set {name} netns {name}"))?;
        bring_up(&format!("-n {name} "), name, address)?;
    }
    bring_up("", CLIENTS, BRIDGE).map(|()| relay)
}

/// With the packet size of a cloud's network.
fn bring_up(namespace: &str, device: &str, address: Ipv4Addr) -> Result<()> {
    ip(&format!("{namespace}link set lo up"))?;
    ip(&format!("{namespace}addr add {address}/24 dev {device}"))?;
    ip(&format!("{namespace}link set {device} mtu 9000 txqueuelen 4000 up"))
}

/// The bytes that all TCP sockets of the machine hold.
pub fn socket_memory() -> Result<f64> {
    const PAGE: f64 = 4096.0;
    let text = files::read("/proc/net/sockstat")?;
    let pages = text.lines().find(|line| line.starts_with("TCP:")).and_then(|line| line.rsplit(' ').next());
    Ok(pages.context("find TCP in /proc/net/sockstat")?.parse::<f64>()? * PAGE)
}
