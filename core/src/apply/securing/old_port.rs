//! Who still uses the ports that `apply resume` would close, from what each node publishes.
//!
//! An address does not tell a node's JVM from an application on that node. So clients count from the moment at which
//! the last broker has changed to the new port: after that no node uses the old one.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;

use crate::model::{NodeName, PortClient, PortClients, Span};

/// Seconds for which a client counts as present. An idle one asks for metadata this often (`metadata.max.age.ms`).
const RECENT: u64 = 5 * 60;

/// Times are seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct OldPort {
    pub ports: BTreeSet<u16>,
    pub at: u64,
    /// `None` if no node reports.
    pub watched_since: Option<u64>,
    /// The latest first.
    pub clients: Vec<PortClient>,
    /// A node may have seen more clients than it keeps.
    pub truncated: bool,
    /// The nodes about whose clients nothing is known.
    pub unreported: Vec<NodeName>,
    pub short_connections_unseen: Vec<NodeName>,
}

impl OldPort {
    /// `nodes` has each node with a broker, and its report.
    pub fn new(nodes: &[(&NodeName, Option<&PortClients>)], now: u64) -> OldPort {
        let reports = || nodes.iter().filter_map(|(_, report)| *report);
        let named = |is: &dyn Fn(Option<&PortClients>) -> bool| {
            nodes.iter().filter(|it| is(it.1)).map(|it| it.0.clone()).collect()
        };
        let watched_since = reports().map(|report| report.since).max();
        // A node whose clock is ahead must not hide what the others see.
        let counts =
            |it: &PortClient| it.connected || Some(it.last_seen) >= watched_since.filter(|since| *since <= now);
        let all = reports().flat_map(|report| report.clients.iter().copied()).filter(counts);
        let mut clients: Vec<_> =
            all.map(|it| if it.connected { PortClient { last_seen: now, ..it } } else { it }).collect();
        clients.sort_by_key(|it| (Reverse((it.connected, it.last_seen)), it.address));
        let mut addresses = BTreeSet::new();
        clients.retain(|client| addresses.insert(client.address));
        OldPort {
            ports: reports().flat_map(|report| report.ports.iter().copied()).collect(),
            at: now,
            watched_since,
            clients,
            truncated: reports().any(|it| it.clients.len() >= PortClients::MOST && it.clients.iter().all(counts)),
            unreported: named(&|report| report.is_none()),
            // A broker that has just started may not have logged a connection yet.
            short_connections_unseen: named(&|report| {
                report.is_some_and(|it| !it.sees_short && now >= it.since.saturating_add(60))
            }),
        }
    }

    /// Whether a client is connected, or was in the last minutes. It says nothing about `unreported` nodes.
    pub fn is_in_use(&self) -> bool {
        self.clients.first().is_some_and(|client| self.at.saturating_sub(client.last_seen) < RECENT)
    }

    /// Whether all nodes have watched for some minutes, and have seen no client in them.
    pub fn is_quiet(&self) -> bool {
        let has_watched = self.watched_since.is_some_and(|since| self.at.saturating_sub(since) >= RECENT);
        has_watched && self.unreported.is_empty() && !self.is_in_use()
    }

    pub fn json(&self) -> serde_json::Value {
        let mut json = serde_json::to_value(self).unwrap_or_default();
        json["in_use"] = self.is_in_use().into();
        json
    }

    pub fn lines(&self) -> Vec<String> {
        let age = |time| Span(Duration::from_secs(self.at.saturating_sub(time)));
        let ports = format!("{} {}", if self.ports.len() == 1 { "port" } else { "ports" }, list(&self.ports));
        let head = self.watched_since.map(|since| match self.clients.first() {
            None => format!("{ports}: no client for {}; nothing is known about the time before", age(since)),
            Some(_) if self.is_in_use() => format!("{ports}: in use; watched for {}", age(since)),
            Some(last) => format!("{ports}: no client for {}; watched for {}", age(last.last_seen), age(since)),
        });
        let clients = self.clients.iter().map(|client| match client.connected {
            true => format!("  {}: connected", client.address),
            false => format!("  {}: last seen {} ago", client.address, age(client.last_seen)),
        });
        let more = self.truncated.then(|| format!("  perhaps more: each node keeps its latest {}", PortClients::MOST));
        let gaps = [
            (&self.unreported, "no report about the clients of the old port"),
            (
                &self.short_connections_unseen,
                "short connections are not seen, because the broker does not log them; see [kafka] log4j",
            ),
        ];
        let gaps = gaps.into_iter().filter(|it| !it.0.is_empty()).map(|(nodes, gap)| format!("{}: {gap}", list(nodes)));
        head.into_iter().chain(clients).chain(more).chain(gaps).collect()
    }
}

fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(since: u64, clients: &[(u8, bool, u64)]) -> PortClients {
        let client = |&(last, connected, last_seen): &(u8, bool, u64)| PortClient {
            address: [10, 0, 0, last].into(),
            connected,
            last_seen,
        };
        PortClients { ports: vec![9092], since, sees_short: true, clients: clients.iter().map(client).collect() }
    }

    fn joined(first: &PortClients, second: Option<&PortClients>, now: u64) -> OldPort {
        OldPort::new(&[(&NodeName::new("n1"), Some(first)), (&NodeName::new("n2"), second)], now)
    }

    #[test]
    fn a_broker_before_its_restart_is_no_client_but_an_application_on_its_node_is() {
        let last = report(200, &[]);
        let broker = joined(&report(100, &[(2, false, 190)]), Some(&last), 230);
        assert_eq!(broker.lines(), ["port 9092: no client for 30 s; nothing is known about the time before"]);
        let application = |now| joined(&report(100, &[(2, false, 210)]), Some(&last), now);
        assert!(!broker.is_in_use() && application(500).is_in_use() && !application(510).is_in_use());
        let lines = ["port 9092: no client for 3h 12m; watched for 3h 12m", "  10.0.0.2: last seen 3h 12m ago"];
        assert_eq!(application(11_730).lines(), lines);
    }

    #[test]
    fn each_client_is_listed_once_with_its_latest_state() {
        let seen = joined(
            &report(0, &[(7, false, 50), (8, false, 900)]),
            Some(&report(9, &[(7, true, 1), (8, false, 20)])),
            909,
        );
        assert_eq!(
            seen.lines(),
            ["port 9092: in use; watched for 15m 0s", "  10.0.0.7: connected", "  10.0.0.8: last seen 9 s ago"]
        );
        assert_eq!((&seen.json()["in_use"], &seen.json()["clients"][1]["address"]), (&true.into(), &"10.0.0.8".into()));
    }

    #[test]
    fn what_is_not_known_is_named() {
        let lines = joined(&PortClients { sees_short: false, ..report(0, &[]) }, None, 60).lines();
        assert!(lines[1].starts_with("n2: no report") && lines[2].starts_with("n1: short connections"), "{lines:?}");
    }

    #[test]
    fn a_port_is_quiet_only_after_all_nodes_have_watched_it_for_a_while() {
        let (name, seen) = (NodeName::new("a"), report(1000, &[]));
        let is_quiet = |second, now| OldPort::new(&[(&name, Some(&seen)), (&name, second)], now).is_quiet();
        assert_eq!(
            [is_quiet(Some(&seen), 1010), is_quiet(Some(&seen), 1300), is_quiet(None, 1300)],
            [false, true, false]
        );
    }
}
