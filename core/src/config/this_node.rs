//! Which `[[node]]` this machine is. No name is resolved, so that the answer does not depend on a name server.

use std::net::IpAddr;

use crate::model::ip_address;

use super::file::{ConfigError, Files};
use super::valid::Node;

/// The addresses of a machine, from the texts of its `/proc/net/fib_trie` and `/proc/net/if_inet6`.
pub fn local_addresses(fib_trie: &str, if_inet6: &str) -> Vec<IpAddr> {
    let mut found = Vec::new();
    // In `fib_trie`, the address is above the line that marks it as local (`host LOCAL`).
    let mut address = "";
    for line in fib_trie.lines() {
        address = line.split_once("|-- ").map_or(address, |(_, address)| address.trim());
        found.extend(line.contains("host LOCAL").then(|| ip_address(address)).flatten());
    }
    for line in if_inet6.lines() {
        let digits = line.split_whitespace().next().and_then(|digits| u128::from_str_radix(digits, 16).ok());
        found.extend(digits.map(|digits| IpAddr::V6(digits.into())));
    }
    found
}

/// The index of the node called `requested`, else of the node that fits `host_names`.
pub(super) fn find(
    files: &Files<'_>,
    nodes: &[Node],
    requested: Option<&str>,
    host_names: &[String],
) -> Result<usize, ConfigError> {
    let refuse = |tried: &str, why: &str| {
        let names: Vec<&str> = nodes.iter().take(20).map(|node| node.name.as_str()).collect();
        files.refuse(&[&["node", "0"]], &format!("no [[node]] is named \"{tried}\", {why} {}", names.join(", ")))
    };
    let named = |name: &str| nodes.iter().position(|node| node.name.as_str().eq_ignore_ascii_case(name));
    if let Some(name) = requested {
        let why = "which is the name in --node or KAFKA_NODE_NAME: change that name to one of";
        return named(name).ok_or_else(|| refuse(name, why));
    }
    // The first entry is the host name, even if it looks like an address.
    let count = 1 + host_names.iter().skip(1).take_while(|name| ip_address(name).is_none()).count();
    let names: Vec<&str> = host_names.iter().take(count).map(String::as_str).collect();
    let addresses: Vec<IpAddr> = host_names.iter().skip(count).filter_map(|name| ip_address(name)).collect();
    let is_own = |host: &str| names.iter().any(|name| name.eq_ignore_ascii_case(host));
    // A machine in another domain, such as a clone for tests, is another machine.
    let has_domain = names.first().is_some_and(|name| name.trim_end_matches(".localdomain").contains('.'));
    let has_own_label =
        |host: &str| !has_domain && ip_address(host).is_none() && host.split('.').next().is_some_and(is_own);
    // Every machine has the loopback addresses, so they do not tell nodes apart.
    let address_of =
        |node: &Node| ip_address(&node.address).filter(|address| nodes.len() == 1 || !address.is_loopback());
    names.iter().find_map(|name| named(name))
        .or_else(|| only(nodes, |node| is_own(&node.address)))
        .or_else(|| only(nodes, |node| has_own_label(node.name.as_str()) || has_own_label(&node.address)))
        .or_else(|| only(nodes, |node| address_of(node).is_some_and(|address| addresses.contains(&address))))
        // Nothing in such a configuration depends on the host name.
        .or_else(|| only(nodes, |node| nodes.len() == 1 && node.address == "localhost"))
        .ok_or_else(|| {
            let has_addresses = nodes.iter().any(|node| address_of(node).is_some());
            let nor = if has_addresses { ", and its IP addresses do not identify one" } else { "" };
            let why = format!(
                "which is this machine's host name{nor}: add a [[node]] for this machine, or set --node or KAFKA_NODE_NAME to one of"
            );
            let mut error = refuse(&names.join("\" or \""), &why);
            error.lacks_address = has_addresses;
            error.is_of_machine = true;
            error
        })
}

/// The index of the node that `fits`, unless there are several.
fn only(nodes: &[Node], fits: impl Fn(&Node) -> bool) -> Option<usize> {
    let first = nodes.iter().position(&fits)?;
    (!nodes[first + 1..].iter().any(fits)).then_some(first)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_machine_is_the_node_with_its_name_or_else_the_only_one_that_fits() {
        for (nodes, machine, expected) in [
            ("k1.example.com K2.example.com", "k2", Some(2)),
            ("k1.prod.example k2.prod.example", "k2.staging.example k2", None),
            ("k1.example.com k2.example.com", "k2.localdomain k2", Some(2)),
            ("k1.example.com k1", "k1", Some(2)),
            ("k.a.example k.b.example", "k", None),
            ("k.a.example k.b.example", "k.b.example k", Some(2)),
            ("a=k.a.example b=k.b.example", "k.b.example k", Some(2)),
            ("a=k1.example.com b=k2.example.com", "k2", Some(2)),
            ("a=192.0.2.1 b=192.0.2.2", "x 127.0.0.1 192.0.2.2", Some(2)),
            ("a=192.0.2.1 b=192.0.2.2", "a 192.0.2.2", Some(1)),
            ("192.0.2.1 192.0.2.2", "x 192.0.2.1 192.0.2.2", None),
            ("192.0.2.1", "192", None),
            ("a=2001:db8::1 b=2001:DB8:0::2", "x 2001:db8::2", Some(2)),
            ("a=127.0.0.1", "x 127.0.0.1", Some(1)),
            ("vm-1=localhost", "vm-2", Some(1)),
            ("a=localhost b=localhost", "x", None),
            ("a=127.0.0.1 b=127.0.0.2", "x 127.0.0.1", None),
        ] {
            let entry = |(node, id): (&str, i32)| {
                let (name, address) = node.split_once('=').unwrap_or((node, node));
                format!("[[node]]\nname = '{name}'\naddress = '{address}'\nid = {id}\n")
            };
            let text: String = nodes.split(' ').zip(1..).map(entry).collect();
            let names: Vec<String> = machine.split(' ').map(str::to_owned).collect();
            let found = crate::config::read(&[("a.toml".to_owned(), text)], None, &names).map(|it| it.this_node().id);
            assert_eq!(found.clone().ok(), expected, "{nodes} on {machine}: {found:?}");
        }
    }
}
