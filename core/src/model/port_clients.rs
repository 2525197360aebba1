//! What one node has seen of the clients of its broker's closing ports. `runtime::old_port` collects it, and
//! `apply::securing::old_port` joins those of all nodes. Times are seconds since 1970.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PortClients {
    pub ports: Vec<u16>,
    /// Since when the node has watched. From then on its own broker uses other ports.
    pub since: u64,
    /// The broker logs each new connection. Otherwise only those are seen that are open during a look.
    pub sees_short: bool,
    /// The latest ones, sorted by address.
    pub clients: Vec<PortClient>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortClient {
    pub address: IpAddr,
    pub connected: bool,
    pub last_seen: u64,
}

/// The new connections that a broker has logged since the last look.
#[derive(Debug, Default)]
pub struct Accepted {
    /// The time of the first one, to any port.
    pub first: Option<u64>,
    /// The time of the last one of each client, to a closing port.
    pub last: BTreeMap<IpAddr, u64>,
}

impl PortClients {
    /// The limit for `clients`. It keeps a presence below 3 kB.
    pub const MOST: usize = 24;

    /// Adds a look at the time `now`, at which the clients `open` are connected.
    pub fn add(&mut self, accepted: Accepted, open: &BTreeSet<IpAddr>, now: u64) {
        if let Some(first) = accepted.first.filter(|_| !self.sees_short) {
            (self.sees_short, self.since) = (true, first);
        }
        // If the clock was set back, new clients must still count.
        self.since = self.since.min(now);
        let known = self.clients.iter().map(|client| (client.address, client.last_seen.min(now)));
        let mut seen: BTreeMap<IpAddr, u64> = known.collect();
        seen.extend(accepted.last.into_iter().chain(open.iter().map(|address| (*address, now))));
        let client = |(address, last_seen)| PortClient { address, connected: open.contains(&address), last_seen };
        self.clients = seen.into_iter().map(client).collect();
        self.clients.sort_by_key(|client| Reverse((client.connected, client.last_seen)));
        self.clients.truncate(PortClients::MOST);
        self.clients.sort_by_key(|client| client.address);
    }

    /// Whether both say the same. The time of a connected client says nothing.
    pub fn is_like(&self, other: &PortClients) -> bool {
        let state = |it: &PortClient| (it.address, (!it.connected).then_some(it.last_seen));
        !self.adds_to(other) && self.clients.iter().map(state).eq(other.clients.iter().map(state))
    }

    /// Whether this has another beginning or more clients than `earlier`, which can happen only a few times.
    pub fn adds_to(&self, earlier: &PortClients) -> bool {
        (self.since, self.sees_short, self.clients.len()) != (earlier.since, earlier.sees_short, earlier.clients.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_clients_are_kept_and_a_lasting_connection_is_no_change() {
        let (address, mut seen) = (|last| IpAddr::from([10, 0, 0, last]), PortClients::default());
        let last = (1..=100).map(|number| (address(number), u64::from(number))).collect();
        seen.add(Accepted { first: Some(1), last }, &[address(2)].into(), 100);
        let kept: Vec<_> = seen.clients.iter().map(|client| client.address).collect();
        assert_eq!(kept, [2].into_iter().chain(78..=100).map(address).collect::<Vec<_>>());
        let before = seen.clone();
        seen.add(Accepted { first: Some(150), ..Accepted::default() }, &[address(2)].into(), 200);
        assert!(seen.is_like(&before) && seen.sees_short && seen.since == 1, "{seen:?}");
        seen.add(Accepted::default(), &BTreeSet::new(), 300);
        assert!(!seen.is_like(&before));
        assert_eq!(seen.clients[0], PortClient { address: address(2), connected: false, last_seen: 200 });
    }
}
