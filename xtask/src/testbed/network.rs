//! The network of the nodes: a bridge in its own namespace and one namespace per node, without a route to the outside.
//! Partitions are made on the bridge, where the nodes can neither see nor undo them. Delay and packet loss are not
//! simulated, because the kernel may lack netem.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::bed::{Bed, Node};
use crate::process;

/// Additional machines in the namespace of the bridge. Each runs one process.
pub const GUESTS: [Ipv4Addr; 3] =
    [Ipv4Addr::new(10, 0, 2, 241), Ipv4Addr::new(10, 0, 2, 242), Ipv4Addr::new(10, 0, 2, 243)];

/// The nftables table on the bridge that contains the partitions.
const TABLE: &str = "cuts";

/// Creates missing namespaces, and recreates those that a killed task left incomplete.
pub fn create(bed: &Bed<'_>) -> Result<()> {
    let switch = bed.switch();
    if ip(&["-n", &switch, "link", "show", "dev", "br0", "up"]).map_or(true, |shown| shown.is_empty()) {
        delete(&switch)?;
        ip(&["netns", "add", &switch])?;
        ip(&["-n", &switch, "link", "set", "lo", "up"])?;
        ip(&["-n", &switch, "link", "add", "br0", "type", "bridge"])?;
        // The last address of the subnet. Clients in this namespace use it to reach all nodes.
        ip(&["-n", &switch, "addr", "add", "10.0.2.254/24", "dev", "br0"])?;
        ip(&["-n", &switch, "link", "set", "br0", "up"])?;
    }
    for node in bed.nodes() {
        let (own, port) = (node.slug(), node.port());
        if node.is_vm() {
            if ip(&["-n", &switch, "link", "show", "dev", &port]).is_err() {
                ip(&["-n", &switch, "tuntap", "add", &port, "mode", "tap"])?;
            }
            ip(&["-n", &switch, "link", "set", &port, "master", "br0", "up"])?;
            continue;
        }
        let shown = ip(&["-n", &own, "addr", "show", "dev", "eth0", "up"]).unwrap_or_default();
        if shown.contains(&format!("{}/", node.address())) {
            continue;
        }
        delete(&own)?;
        ip(&["netns", "add", &own])?;
        ip(&["-n", &own, "link", "set", "lo", "up"])?;
        ip(&["link", "add", &port, "netns", &switch, "type", "veth", "peer", "name", "eth0", "netns", &own])?;
        ip(&["-n", &switch, "link", "set", &port, "master", "br0", "up"])?;
        ip(&["-n", &own, "addr", "add", &format!("{}/24", node.address()), "dev", "eth0"])?;
        ip(&["-n", &own, "link", "set", "eth0", "up"])?;
    }
    Ok(())
}

/// Adds the addresses [`GUESTS`] to the bridge. They exist until the network is removed.
pub fn guests(bed: &Bed<'_>) -> Result<()> {
    GUESTS.iter().try_for_each(|guest| {
        ip(&["-n", &bed.switch(), "addr", "add", &format!("{guest}/24"), "dev", "br0"]).map(|_| ())
    })
}

/// Removes the namespaces with all their links.
pub fn remove(bed: &Bed<'_>) -> Result<()> {
    bed.nodes().map(|node| node.slug()).chain([bed.switch()]).try_for_each(|name| delete(&name))
}

/// Plugs in the network cable of a node, or unplugs it.
pub fn plug(node: Node<'_>, plugged: bool) -> Result<()> {
    ip(&["-n", &node.bed.switch(), "link", "set", &node.port(), if plugged { "up" } else { "down" }]).map(|_| ())
}

/// Drops all packets between two nodes. Both still reach the other nodes.
pub fn cut(one: Node<'_>, other: Node<'_>) -> Result<()> {
    let bed = one.bed;
    if nft(bed, &["list", "table", "bridge", TABLE]).is_err() {
        nft(bed, &["add", "table", "bridge", TABLE])?;
        let hook = "{ type filter hook forward priority 0; policy accept; }";
        nft(bed, &["add", "chain", "bridge", TABLE, "forward", hook])?;
    }
    for (from, to) in [(one.port(), other.port()), (other.port(), one.port())] {
        nft(bed, &["add", "rule", "bridge", TABLE, "forward", "iifname", &from, "oifname", &to, "counter", "drop"])?;
    }
    Ok(())
}

/// Removes all partitions, and plugs in the cables of the running nodes.
pub fn heal(bed: &Bed<'_>) -> Result<()> {
    if nft(bed, &["list", "table", "bridge", TABLE]).is_ok() {
        nft(bed, &["delete", "table", "bridge", TABLE])?;
    }
    bed.nodes().filter(|node| node.is_on()).try_for_each(|node| plug(node, true))
}

/// The partitions and ports, as `nft` and `ip` print them.
pub fn status(bed: &Bed<'_>) -> String {
    let cuts = nft(bed, &["list", "table", "bridge", TABLE]).unwrap_or_default();
    let cuts = cuts.lines().filter(|line| line.contains("drop")).map(|line| format!("cut: {}\n", line.trim()));
    let ports = ip(&["-n", &bed.switch(), "-br", "link", "show", "master", "br0"]).unwrap_or_default();
    cuts.collect::<String>() + &ports
}

/// Removes a namespace with all its links. A missing namespace is no error.
fn delete(name: &str) -> Result<()> {
    if Path::new("/run/netns").join(name).exists() { ip(&["netns", "del", name]).map(|_| ()) } else { Ok(()) }
}

fn ip(args: &[&str]) -> Result<String> {
    process::output(Command::new("ip").args(args))
}

fn nft(bed: &Bed<'_>, args: &[&str]) -> Result<String> {
    ip(&[&["netns", "exec", &bed.switch(), "nft"], args].concat())
}
