//! Decides whether this node's network link loses packets.
//!
//! Both ends of a connection retransmit, whichever direction loses, because acknowledgements get lost too. So all nodes
//! see one bad link. But only its own node sees it towards most other nodes. Connections of remote clients do not count.

use crate::model::{Code, NodeName, Shortage};

use super::sample::Segments;
use super::window::{Window, percent, ratio};

/// Retransmissions a second. An idle follower sends two requests a second.
const FEWEST: f64 = 0.2;
/// The share of the machine's segments from which the connections are read.
const SUSPECT: f64 = 0.002;
/// The share of the segments to one node. TCP needs far less to find the speed of a full link.
const LOSSY: f64 = 0.02;
/// The same if each retransmission was needless. A receiver that is short of processor time acknowledges late, which
/// made TCP send up to 5 % again on loopback. But a node that loses what arrives also loses acknowledgements.
const LOSSY_IF_NEEDLESS: f64 = 0.08;
/// The share of those from one node that arrive after a gap. One lost segment puts many out of order.
const GAPPY: f64 = 0.05;
/// Segments a second, below which connections say nothing about their link.
const IN_USE: f64 = 1.0;

pub(super) fn needs_links(window: Window) -> bool {
    let retransmitted = window.rate(|it| Some(it.segments?.retransmitted)).unwrap_or_default();
    retransmitted >= FEWEST && ratio(retransmitted, sent_by_machine(window)) >= Some(SUSPECT)
}

/// `nodes` is their number in the cluster.
pub(super) fn packet_loss(window: Window, own: &NodeName, nodes: usize) -> Option<Shortage> {
    let links = &window.0.iter().rfind(|it| !it.links.is_empty())?.links;
    let used = Vec::from_iter(links.keys().filter(|node| *node != own).filter_map(|node| loss(window, node, nodes)));
    let lossy = Vec::from_iter(used.iter().copied().filter(|share| *share >= LOSSY));
    let (share, connections) = match lossy[..] {
        [_, _, ..] if lossy.len() * 2 > used.len() => {
            (lossy.iter().sum::<f64>() / lossy.len() as f64, format!("{} other nodes", lossy.len()))
        }
        // Two nodes cannot tell whose link it is.
        [share] if nodes == 2 => (share, "the other node".to_owned()),
        // The machine itself drops them, for example in its firewall.
        _ => (loss(window, own, nodes).filter(|share| *share >= LOSSY)?, "the node's own address".to_owned()),
    };
    Some(Shortage::new(
        Code::PacketLoss,
        format!(
            "the network link loses packets: {} % of those to or from {connections} are sent again or arrive late",
            percent(share)
        ),
        "run ip -s link on that node, and check its cable, switch port and firewall; kafka-node stop there relieves \
         the clients",
    ))
}

/// The share of the segments to `node` that were sent again, or else of those from it that were out of order;
/// `None` if there are hardly any.
fn loss(window: Window, node: &NodeName, nodes: usize) -> Option<f64> {
    let rate = |counter: fn(&Segments) -> Option<u64>| window.rate(|it| counter(it.links.get(node)?));
    let retransmitted = rate(|it| Some(it.retransmitted))?;
    let sent = rate(|it| it.sent).or_else(|| ratio(sent_by_machine(window), nodes as f64))?;
    if sent < IN_USE {
        return None;
    }
    let least = LOSSY + (LOSSY_IF_NEEDLESS - LOSSY) * needless(window).unwrap_or_default();
    let outgoing = if retransmitted >= FEWEST && retransmitted / sent >= least { retransmitted / sent } else { 0.0 };
    // A broker that only follows hardly retransmits: each segment of a large reply acknowledges its request.
    let incoming = ratio(rate(|it| Some(it.out_of_order))?, rate(|it| Some(it.received))?).unwrap_or_default();
    Some(if outgoing < LOSSY && incoming >= GAPPY { incoming } else { outgoing })
}

/// The share of the machine's retransmissions whose original had arrived.
fn needless(window: Window) -> Option<f64> {
    let all = window.rate(|it| it.needless_retransmissions.and(it.segments).map(|it| it.retransmitted))?;
    ratio(window.rate(|it| it.needless_retransmissions)?, all).map(|share| share.min(1.0))
}

fn sent_by_machine(window: Window) -> f64 {
    window.rate(|it| it.segments?.sent).unwrap_or_default()
}
