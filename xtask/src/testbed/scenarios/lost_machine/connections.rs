//! To which ZooKeeper server a broker or a supervisor is connected, from the socket table of its node.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};

use crate::testbed::bed::Node;

/// A reply counts as just received for this many milliseconds. An idle broker gets one every 6 s.
const FRESH: u64 = 500;

/// A process that has a ZooKeeper session.
#[derive(Debug, Clone, Copy)]
pub enum Client {
    Broker,
    Supervisor,
}

/// Whether this process of `node` has its session on the ZooKeeper server of `server`.
pub fn is_connected(node: Node<'_>, client: Client, server: Node<'_>) -> Result<bool> {
    let pid = pid(node, client)?;
    let filter = format!("dst {}:2181", server.address());
    // A probe of a supervisor lasts milliseconds, so only the connection of a session is in both tables.
    let first = local_ends(node, pid, &filter)?;
    Ok(!first.is_empty() && !first.is_disjoint(&local_ends(node, pid, &filter)?))
}

/// Closes the connection of the broker on `node` until the broker has chosen the ZooKeeper server of `server`. Its
/// client tries the entries of `zookeeper.connect` in turn, and keeps its session.
pub fn move_broker(node: Node<'_>, server: Node<'_>) -> Result<()> {
    let pid = pid(node, Client::Broker)?;
    let elsewhere = format!("dport = :2181 and not dst {}", server.address());
    node.bed.wait(&format!("the broker on {node} to connect to ZooKeeper on {server}"), || {
        if is_connected(node, Client::Broker, server)? {
            return Ok(());
        }
        let ends = local_ends(node, pid, &elsewhere)?;
        for port in ends.iter().filter_map(|end| end.rsplit(':').next()) {
            node.shell(&format!("ss --kill --tcp '{elsewhere} and sport = :{port}'"))?;
        }
        bail!("it has the connections {ends:?}; to close them, the kernel needs CONFIG_INET_DIAG_DESTROY")
    })
}

/// Waits until the broker on `node` has just received a reply from the ZooKeeper server of `server`.
pub fn await_reply_to_broker(node: Node<'_>, server: Node<'_>) -> Result<()> {
    let pid = pid(node, Client::Broker)?;
    node.bed.wait(&format!("ZooKeeper on {server} to reply to the broker on {node}"), || {
        let lines = connections(node, pid, &format!("dst {}:2181", server.address()))?;
        let mut words = lines.iter().flat_map(|line| line.split_whitespace());
        let silence: Option<u64> = words.find_map(|word| word.strip_prefix("lastrcv:")?.parse().ok());
        ensure!(silence.is_some_and(|silence| silence < FRESH), "{lines:?}");
        Ok(())
    })
}

fn pid(node: Node<'_>, client: Client) -> Result<u32> {
    match client {
        Client::Broker => node.status()?.pid("kafka").with_context(|| format!("{node} runs no broker")),
        Client::Supervisor => Ok(node.unit()?.main_pid),
    }
}

/// The local address and port of each of these [`connections`].
fn local_ends(node: Node<'_>, pid: u32, filter: &str) -> Result<BTreeSet<String>> {
    let lines = connections(node, pid, filter)?;
    // The first two columns are the lengths of the queues.
    Ok(lines.iter().filter_map(|line| line.split_whitespace().nth(2)).map(str::to_owned).collect())
}

/// The line of ss(8) for each established connection of a process that matches this filter.
fn connections(node: Node<'_>, pid: u32, filter: &str) -> Result<Vec<String>> {
    let table = node.shell(&format!("ss --oneline --tcp --numeric --processes --info state established '{filter}'"))?;
    Ok(table.lines().filter(|line| line.contains(&format!(",pid={pid},"))).map(str::to_owned).collect())
}
