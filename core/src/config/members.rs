//! The ZooKeeper servers that are members of the ensemble at present. The files have the state after a change, but
//! ZooKeeper can gain or lose only one server at a time. So `kafka-node apply` stores a list of the members on each
//! node, and `machine::node_config` applies it when the configuration is loaded.
//!
//! A node that is not in the list still runs the server that the files give it. Only its own `zookeeper.properties`
//! lists that server, so the members let it follow without a vote, and no client uses it.

use std::time::Duration;

use crate::model::{NodeName, Role};

use super::valid::{Config, Node, Tables};

/// The defaults of kafka-node for ZooKeeper's `tickTime` and `initLimit`.
pub const TICK_MILLIS: u32 = 2000;
pub const INIT_TICKS: u32 = 10;

/// Gives the role of a ZooKeeper server to the `members` that have lost it in the files.
pub(super) fn add_roles(tables: &mut Tables, members: &[String]) {
    let listed = tables.node.iter_mut().filter(|node| node.name.as_ref().is_some_and(|name| members.contains(name)));
    // No roles mean the default, which includes a server.
    for node in listed.filter(|node| !node.roles.is_empty() && !node.roles.contains(&Role::ZooKeeper)) {
        node.roles.push(Role::ZooKeeper);
    }
}

/// An observer has no vote, so it need not wait for its turn.
fn is_member(node: &Node, members: &[String]) -> bool {
    node.roles.zookeeper && (!node.votes && !node.leaves || members.iter().any(|name| name == node.name.as_str()))
}

impl Config {
    /// This configuration as it is when `kafka-node apply` has finished: with all new ZooKeeper servers, and without
    /// those of other nodes that leave.
    pub fn at_end_of_change(&self) -> Config {
        let files = self.with_members(None);
        let stays = |node: &&Node| !node.leaves || node.name == self.this_node().name;
        let members: Vec<NodeName> =
            files.nodes_with(Role::ZooKeeper).filter(stays).map(|it| it.name.clone()).collect();
        files.with_members(Some(&members))
    }

    /// The configuration of the same files with these ZooKeeper servers; with `None`, with those of the files.
    pub fn with_members(&self, members: Option<&[NodeName]>) -> Config {
        let mut origin = self.origin.clone();
        origin.members = members.map(|names| names.iter().map(NodeName::to_string).collect());
        // Only a node whose id cannot be a `myid` makes valid files invalid, and it has never had a server.
        origin.config().map_or_else(
            |_| self.clone(),
            |mut config| {
                config.secrets.provided.clone_from(&self.secrets.provided);
                config
            },
        )
    }

    pub fn has_chosen_members(&self) -> bool {
        self.origin.members.is_some()
    }

    /// Whether a list of members applies that lacks this node.
    pub fn is_outside_ensemble(&self) -> bool {
        let is_outside = |members: &[String]| !is_member(self.this_node(), members);
        self.uses_zookeeper() && self.origin.members.as_deref().is_some_and(is_outside)
    }

    /// How many servers have a higher id than this node's, which win an election against it. `None` unless the server
    /// votes, and a change of the members has begun for these files.
    pub fn rank_in_change(&self) -> Option<u32> {
        let this = self.this_node();
        let begun = self.has_chosen_members() || self.nodes_with(Role::ZooKeeper).any(|node| node.leaves);
        (begun && self.quorum() == Role::ZooKeeper && this.roles.zookeeper && this.votes).then(|| {
            let files = self.with_members(None);
            let outbids = |(now, later): &(&Node, &Node)| (now.votes || later.votes) && now.my_id > this.my_id;
            self.nodes.iter().zip(&files.nodes).filter(outbids).count() as u32
        })
    }

    /// The time that ZooKeeper gives a new leader and its followers to agree.
    pub fn init_limit(&self) -> Duration {
        let set = |key| self.this_node().member_properties.iter().find(|it| it.key == key)?.value.trim().parse().ok();
        Duration::from_millis(set("tickTime").unwrap_or(TICK_MILLIS).into()) * set("initLimit").unwrap_or(INIT_TICKS)
    }

    /// This configuration as if the `[[node]]`s of these other nodes were deleted.
    pub fn without_nodes(&self, names: &[NodeName]) -> Config {
        let mut config = self.clone();
        config.this = self.nodes.iter().take(self.this).filter(|node| !names.contains(&node.name)).count();
        config.nodes.retain(|node| !names.contains(&node.name) || node.name == self.this_node().name);
        config.ensemble.servers.retain(|server| !names.contains(&server.name));
        config
    }

    /// These former settings of the JVM `role` with the log directories and the ZooKeeper servers of `present`. One edit
    /// can change both, but only the settings may be undone.
    pub fn in_cluster_of(mut self, present: &Config, role: Role) -> Config {
        self.kafka.log_dirs.clone_from(&present.kafka.log_dirs);
        let servers = |config: &Config| -> Vec<_> {
            config.nodes_with(Role::ZooKeeper).map(|node| (node.my_id, node.address.clone(), node.votes)).collect()
        };
        if role == Role::ZooKeeper && servers(&self) != servers(present) {
            let own = Node { votes: present.this_node().votes, ..self.this_node().clone() };
            let node = |node: &Node| if node.name == own.name { own.clone() } else { node.clone() };
            (self.nodes, self.this) = (present.nodes.iter().map(node).collect(), present.this);
            self.ensemble.clone_from(&present.ensemble);
        }
        self
    }

    /// Removes the servers that are not among `members`.
    pub(super) fn keep_members(&mut self, members: &[String]) {
        let nodes = &self.nodes;
        self.ensemble.servers.retain(|it| nodes.iter().any(|node| node.name == it.name && is_member(node, members)));
        for (index, node) in self.nodes.iter_mut().enumerate() {
            if index != self.this && !is_member(node, members) {
                (node.roles.zookeeper, node.votes) = (false, false);
            }
        }
    }
}
