//! Resolves a host name as Java does, so that kafka-node reaches what Kafka reaches.
//!
//! Effects: asks the name server, which may block.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

/// The addresses of `name`, IPv4 first. The C library prefers IPv6, which a firewall may drop without Kafka noticing.
pub(crate) fn look_up(name: impl ToSocketAddrs) -> io::Result<Vec<SocketAddr>> {
    let mut addresses = Vec::from_iter(name.to_socket_addrs()?);
    addresses.sort_by_key(SocketAddr::is_ipv6);
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_comes_first_and_each_kind_keeps_its_order() {
        let all = ["[::2]:1", "10.0.0.2:1", "[::1]:1", "10.0.0.1:1"].map(|it| it.parse::<SocketAddr>().unwrap());
        assert_eq!(look_up(&all[..]).unwrap(), [all[1], all[3], all[0], all[2]]);
    }
}
