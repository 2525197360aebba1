//! Judges a change of ZooKeeper's servers beyond their ids: the data of a new server, and the address and the vote of a
//! present one. A server with ZOOKEEPER-3829 that leads with another address or vote than in the stale list commits
//! nothing (`Leader.getDesignatedLeader`), so any difference in a line `server.N` is a change of the members.

use crate::config::{Config, Node, has_vote};
use crate::membership::servers::check_new_server;
use crate::model::Objection;
use crate::model::ObjectionCode::{ServerHasData, ServersChangeTooMuch};

use super::Known;

/// The lines with which the running servers know the server of `node`, if the files have another one.
pub(super) fn former_lines<'a>(config: &Config, known: &'a Known, node: &Node) -> Vec<&'a String> {
    let lines = known.reports.iter().filter_map(|report| report.server_lines.get(&node.my_id.to_string()));
    lines.filter(|line| **line != config.server_line(node)).collect()
}

/// `kept` are the present members, except dead ones that leave.
pub(super) fn objections(
    config: &Config,
    known: &Known,
    kept: &[&Node],
    added: &[&Node],
    removes: bool,
) -> Vec<Objection> {
    let changes_vote = |node: &Node| former_lines(config, known, node).iter().any(|line| has_vote(line) != node.votes);
    let changed: Vec<&Node> = kept.iter().copied().filter(|it| !former_lines(config, known, it).is_empty()).collect();
    let serves = |node: &Node| known.seen.servers.iter().any(|server| server.node == node.name);
    // Another name for the same address costs no vote in the meantime.
    let steps = changed.iter().filter(|node| changes_vote(node) || !serves(node)).count();
    let mut objections = Vec::new();
    if steps > 1 || !changed.is_empty() && (removes || !added.is_empty()) {
        objections.push(ServersChangeTooMuch.because(format!(
            "the ZooKeeper server of {} gets another address or vote, and ZooKeeper can change only one member at a \
             time: make each change of the servers in an edit of its own, and apply that",
            changed.iter().map(|node| node.name.as_str()).collect::<Vec<_>>().join(" and ")
        )));
    }
    let is_new = |node: &&&Node| added.contains(node) || node.votes && changes_vote(node);
    let present: Vec<_> = kept.iter().filter(|node| !is_new(node)).map(|node| node.name.clone()).collect();
    for node in kept.iter().chain(added).filter(is_new) {
        let data = known.reports.iter().find(|it| it.node == node.name.as_str()).and_then(|it| it.server_data);
        objections.extend(
            check_new_server(&node.name, data, &present, &known.seen.servers)
                .err()
                .map(|text| ServerHasData.because(text)),
        );
    }
    objections
}
