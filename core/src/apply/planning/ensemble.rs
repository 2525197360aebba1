//! The stages with which ZooKeeper's servers get other members. A server reads them only at its start, so each change
//! is a reload that stores the members on all nodes, and then a restart of the servers.

use std::collections::BTreeSet;

use crate::apply::report::NodeReport;
use crate::apply::stage::Stage;
use crate::config::Node;
use crate::membership::servers::restarts_together;
use crate::model::Role;

use super::server_changes::former_lines;
use super::{Planner, names};

impl<'a> Planner<'a> {
    /// Adds the server of `node` to `servers`, or removes it. Returns the nodes whose servers restart for that.
    pub(super) fn change_server(&mut self, servers: &mut Vec<&'a Node>, node: &'a Node) -> Vec<String> {
        let reason = if servers.contains(&node) {
            servers.retain(|server| *server != node);
            format!("ZooKeeper loses the server of {}", node.name)
        } else {
            servers.push(node);
            format!("ZooKeeper gains the server of {}", node.name)
        };
        let restarted = self.restart_servers(servers, Some(node), &reason);
        // A removed server has no part in the ensemble any more, so it stops before the next change.
        self.stop_member_without_its_role(node);
        self.remove_if_leaving(node);
        restarted
    }

    /// Changes the address or the vote of a server, or completes a change of the servers that was aborted. Returns the
    /// nodes whose servers restart for that.
    pub(super) fn unify_servers(&mut self, servers: &[&'a Node]) -> Vec<String> {
        if let Some(node) = servers.iter().find(|node| !former_lines(self.config, self.known, node).is_empty()) {
            let reason = format!("the ZooKeeper server of {} gets another address or vote", node.name);
            return self.restart_servers(servers, None, &reason);
        }
        let wanted: BTreeSet<i32> = servers.iter().map(|node| node.id).collect();
        let has_others = |report: &NodeReport| {
            let members: BTreeSet<i32> = report.servers.iter().map(|id| i32::from(*id)).collect();
            !members.is_empty() && members != wanted
        };
        if servers.iter().filter_map(|node| self.report(node)).any(has_others) {
            return self.restart_servers(servers, None, "ZooKeeper's servers have different members");
        }
        Vec::new()
    }

    /// `servers` are the members afterwards, and `changed` is the node whose server they gain or lose.
    fn restart_servers(&mut self, servers: &[&'a Node], changed: Option<&'a Node>, reason: &str) -> Vec<String> {
        let answering = self.known.reports.iter().map(|report| report.node.clone());
        let remaining = answering.filter(|node| !self.was_removed(node)).collect();
        self.add(Stage::Reload { nodes: remaining, servers: Some(names(servers)), adjusts: None }, reason);

        // A server that is removed restarts with the others, so that none keeps the old members.
        let removed = changed.filter(|node| !servers.contains(node));
        let running = servers.iter().chain(&removed).filter(|node| !self.is_lost(node));
        let running: Vec<&NodeReport> = running.filter_map(|node| self.report(node)).collect();
        let nodes: Vec<String> = running.iter().map(|report| report.node.clone()).collect();

        match changed {
            Some(changed) if self.can_roll(servers, changed, &running) => {
                let jvms = nodes.iter().map(|node| (node.clone(), vec![Role::ZooKeeper])).collect();
                let stage = Stage::Restart { jvms, first: Some(changed.name.to_string()), drains: Vec::new() };
                self.add(stage, "a server reads the members at its start; the brokers keep running");
            }
            // A server whose role is gone stops at that moment instead.
            Some(_) | None => {
                let reason = "a rolling restart cannot make this change here; the brokers keep running";
                self.add(Stage::RestartServers { nodes: nodes.clone() }, reason);
            }
        }
        nodes
    }

    /// Whether the `running` servers can restart one after the other, to gain or lose the server of `changed`.
    fn can_roll(&self, servers: &[&Node], changed: &Node, running: &[&NodeReport]) -> bool {
        // While a dead server has a vote, the safety check allows no rolling restart.
        if servers.iter().any(|node| self.is_lost(node)) {
            return false;
        }
        // A server whose role is gone would not return from its restart, but the old leader needs its vote until the end.
        if !servers.contains(&changed) && !changed.roles.zookeeper {
            return false;
        }
        let is_observer = |node: &Node| node.roles.zookeeper && !node.votes;
        let other_voters = servers.iter().filter(|node| **node != changed && !is_observer(node)).count();
        !running.iter().any(|report| restarts_together(&report.zookeeper, other_voters))
    }

    /// Whether its server is down, and will not return.
    fn is_lost(&self, node: &Node) -> bool {
        (node.leaves || !node.roles.zookeeper) && self.is_down(node)
    }

    /// Whether an earlier stage removes the node with this `name`.
    fn was_removed(&self, name: &str) -> bool {
        self.planned.stages.iter().any(|(stage, _)| matches!(stage, Stage::Remove { node, .. } if node == name))
    }
}
