//! What the surviving nodes have logged since a machine vanished. `from` is that moment, in milliseconds since 1970, and
//! results are in seconds after it. All nodes have the clock of this machine.

use anyhow::Result;
use serde_json::Value;

use super::survivors;
use crate::testbed::bed::Node;

/// `EventId::FENCED` of kafka-node.
const FENCED: &str = "MESSAGE_ID=848a7ed5496343ddaf6064cf05acd281";
/// What ZooKeeper's client logs when it gives up a silent server.
const TIMED_OUT: &str = "Client session timed out";
/// The lines of the JVMs that mark the steps of a failover.
const MILESTONES: [&str; 6] = [
    TIMED_OUT,
    "Session establishment complete",
    "LEADER ELECTION TOOK",
    "Expiring session",
    "successfully elected as the controller",
    "deleted brokers",
];

struct Entry {
    after: f64,
    is_of_supervisor: bool,
    message: String,
}

/// When kafka-node closed the session of the lost broker, if it did.
pub fn fenced(lost: Node<'_>, from: u64) -> Result<Option<f64>> {
    let mut times = Vec::new();
    for node in survivors(lost) {
        times.extend(entries(node, from, FENCED)?.iter().map(|entry| entry.after));
    }
    Ok(times.into_iter().min_by(f64::total_cmp))
}

/// When the broker of this node gave up its ZooKeeper server, if it did.
pub fn broker_timed_out(node: Node<'_>, from: u64) -> Result<Option<f64>> {
    Ok(entries(node, from, "")?.iter().find(|entry| entry.message.contains(TIMED_OUT)).map(|entry| entry.after))
}

/// All messages of kafka-node and the [`MILESTONES`], one in a line, in the order of their times.
pub fn timeline(lost: Node<'_>, from: u64) -> Result<String> {
    let counts = |entry: &Entry| entry.is_of_supervisor || MILESTONES.iter().any(|it| entry.message.contains(it));
    let mut found = Vec::new();
    for node in survivors(lost) {
        found.extend(entries(node, from, "")?.into_iter().filter(counts).map(|entry| (node, entry)));
    }
    found.sort_by(|(_, one), (_, other)| one.after.total_cmp(&other.after));
    let line = |(node, entry): &(Node<'_>, Entry)| {
        format!("    {:>5.1} {node} {:.200}", entry.after, entry.message.lines().next().unwrap_or_default())
    };
    Ok(found.iter().map(line).collect::<Vec<_>>().join("\n"))
}

/// The entries of the unit that have this field of the journal, or all if `field` is empty.
fn entries(node: Node<'_>, from: u64, field: &str) -> Result<Vec<Entry>> {
    let since = format!("@{}.{:03}", from / 1000, from % 1000);
    let text = node.shell(&format!("journalctl --no-pager -o json -u kafka-node --since {since} {field}"))?;
    let entry = |line: &str| {
        let fields: Value = serde_json::from_str(line).ok()?;
        let microseconds: f64 = fields["__REALTIME_TIMESTAMP"].as_str()?.parse().ok()?;
        Some(Entry {
            after: microseconds / 1e6 - from as f64 / 1e3,
            is_of_supervisor: fields["SYSLOG_IDENTIFIER"] == "kafka-node",
            message: fields["MESSAGE"].as_str()?.to_owned(),
        })
    };
    Ok(text.lines().filter_map(entry).collect())
}
