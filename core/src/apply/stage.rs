//! The stages of a change, and which nodes carry each out.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::config::node_logins::LoginStep;
use crate::config::security::SecurityPhase;
use crate::membership::placement::Goal;
use crate::model::{BrokerId, NodeName, Role};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "is")]
pub enum Stage {
    /// One request makes a static quorum of controllers dynamic. There is no way back.
    DynamicQuorum,
    /// These supervisors load the files; their JVMs keep running. `servers` are the members of ZooKeeper's ensemble
    /// from then on, if kafka-node runs it.
    Reload {
        nodes: Vec<String>,
        servers: Option<Vec<String>>,
        /// Only in a plan of kafka-node 0.8.0: their brokers get temporary settings (`plan::temporary`).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        adjusts: Option<Adjusts>,
    },
    AddVoter {
        node: String,
        id: i32,
    },
    RemoveVoter {
        node: String,
        id: i32,
    },
    Move {
        goal: Goal,
    },
    /// A rolling restart of these JVMs. If it adds or removes a ZooKeeper server, that one is `first`.
    Restart {
        jvms: Vec<(String, Vec<Role>)>,
        first: Option<String>,
        /// The removed log directories of these brokers. They are drained again just before.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        drains: Vec<(BrokerId, String)>,
    },
    /// The ZooKeeper servers of these nodes restart at the same time.
    RestartServers {
        nodes: Vec<String>,
    },
    /// A node that stays stops the quorum member whose role it no longer has.
    StopMember {
        node: String,
        role: Role,
    },
    /// A node that leaves stops, and the cluster forgets it.
    Remove {
        node: String,
        broker: Option<BrokerId>,
        controller: Option<i32>,
    },
    /// These nodes choose the phase for the next start of their JVMs. `back`: it is an earlier one.
    Secure {
        phase: SecurityPhase,
        back: bool,
        nodes: Vec<String>,
    },
    ProveLogins {
        nodes: Vec<String>,
    },
    /// The change pauses here. `from` is the highest phase that a node had before the change.
    AwaitClients {
        from: SecurityPhase,
    },
    Znodes {
        protects: bool,
    },
    /// These nodes store a step on the way to the logins of bundles with this `user`.
    Logins {
        step: LoginStep,
        user: String,
        nodes: Vec<String>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Adjusts {
    /// One broker, which is then watched.
    First,
    Others,
}

impl Stage {
    pub fn moves_replicas(&self) -> bool {
        matches!(self, Stage::Move { .. } | Stage::Remove { .. })
            || matches!(self, Stage::Restart { drains, .. } if !drains.is_empty())
    }

    pub(super) fn is_of_securing(&self) -> bool {
        matches!(
            self,
            Stage::Secure { .. } | Stage::ProveLogins { .. } | Stage::AwaitClients { .. } | Stage::Znodes { .. }
        )
    }

    /// The nodes that each do their own part. Empty if one node, the worker, does the stage for the cluster.
    pub fn own_parts(&self) -> &[String] {
        match self {
            Stage::Reload { nodes, .. }
            | Stage::RestartServers { nodes }
            | Stage::Secure { nodes, .. }
            | Stage::Logins { nodes, .. }
            | Stage::ProveLogins { nodes } => nodes,
            Stage::StopMember { node, .. } => std::slice::from_ref(node),
            Stage::DynamicQuorum
            | Stage::AddVoter { .. }
            | Stage::RemoveVoter { .. }
            | Stage::Move { .. }
            | Stage::Restart { .. }
            | Stage::Remove { .. }
            | Stage::AwaitClients { .. }
            | Stage::Znodes { .. } => &[],
        }
    }

    /// The nodes whose brokers it may restart in batches. ZooKeeper's members change on one node after the other.
    pub fn brokers_for_batches(&self) -> Vec<NodeName> {
        let Stage::Restart { jvms, first: None, .. } = self else { return Vec::new() };
        jvms.iter().filter(|(_, roles)| roles.contains(&Role::Kafka)).map(|(node, _)| NodeName::new(node)).collect()
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stage::DynamicQuorum => f.write_str("make the quorum of controllers dynamic"),
            Stage::Reload { nodes, adjusts: None, .. } => write!(f, "reload kafka-node on {}", named(nodes)),
            Stage::AddVoter { node, .. } => write!(f, "give the controller of {node} a vote"),
            Stage::RemoveVoter { node, .. } => write!(f, "remove the vote of the controller of {node}"),
            Stage::Move { goal } if !goal.disks.is_empty() => f.write_str("even out the disks of each broker"),
            Stage::Move { goal: Goal { job: Some(job), .. } } => write!(f, "{job}"),
            Stage::Move { .. } => f.write_str("move replicas"),
            Stage::Restart { jvms, .. } => {
                let mut roles: Vec<Role> = Role::ALL.to_vec();
                roles.retain(|role| jvms.iter().any(|(_, roles)| roles.contains(role)));
                let roles: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
                let nodes: Vec<String> = jvms.iter().map(|(node, _)| node.clone()).collect();
                write!(f, "restart {} on {}", roles.join(" and "), named(&nodes))
            }
            Stage::Reload { nodes, adjusts: Some(adjusts), .. } => {
                let then = if *adjusts == Adjusts::First { ", and watch it" } else { "" };
                write!(f, "change kafka on {} without a restart{then}", named(nodes))
            }
            Stage::RestartServers { nodes } => write!(f, "restart zookeeper on {} at the same time", named(nodes)),
            Stage::StopMember { node, role } => write!(f, "stop {role} on {node}"),
            Stage::Remove { node, .. } => write!(f, "stop {node} and remove it from the cluster"),
            Stage::Secure { phase, back, .. } => f.write_str(match phase {
                SecurityPhase::Open => "configure the nodes to close the secured ports",
                SecurityPhase::Offered if *back => "configure the nodes to use the old ports again",
                SecurityPhase::Offered => "configure the nodes to open the secured ports",
                SecurityPhase::Used => "configure the nodes to use the secured ports",
                SecurityPhase::Closed => "configure the nodes to close the old ports",
            }),
            Stage::ProveLogins { .. } => f.write_str("log in at the secured ports"),
            Stage::AwaitClients { .. } => f.write_str("wait until you have moved the clients"),
            Stage::Znodes { protects: true } => f.write_str("protect the znodes"),
            Stage::Znodes { protects: false } => f.write_str("remove the protection of the znodes"),
            Stage::Logins { step, .. } => f.write_str(match step {
                LoginStep::Former => "keep the former passwords",
                LoginStep::Accepted => "configure the nodes to accept the new passwords",
                LoginStep::Used => "configure the nodes to use the new passwords",
                LoginStep::Only => "configure the nodes to refuse the former passwords",
            }),
        }
    }
}

/// The names, or their number if they would not fit into a line.
pub(super) fn named(nodes: &[String]) -> String {
    if nodes.len() > 3 { format!("{} nodes", nodes.len()) } else { nodes.join(", ") }
}
