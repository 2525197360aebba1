//! What `kafka-node apply` has to know about one node: how its files differ from what runs, and what prevents a change.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::config::Node;
use crate::config::node_logins::LoginStep;
use crate::config::security::SecurityPhase;
use crate::membership::servers::ServerData;
use crate::model::{Objection, ObjectionCode, Role};
use crate::plan::diff::BOOTSTRAP;
use crate::workflow::setup::NodeSetup;

/// Other nodes read it, so it has no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    pub node: String,
    /// Of the files on disk; empty if they are invalid, and then `problems` says why.
    pub fingerprint: String,
    /// The supervisor's configuration or its secrets are not those of the files.
    pub needs_reload: bool,
    /// The nodes of the files that the supervisor's configuration lacks.
    pub new_nodes: Vec<String>,
    /// The roles of the JVMs that run. A combined JVM has two.
    pub runs: Vec<Role>,
    /// The ids with which the JVMs run; for a JVM that is down, the id in its data.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub ids: BTreeMap<Role, i32>,
    /// Its broker has had replicas, whether it still has any or not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub had_replicas: Option<bool>,
    /// The release that runs, such as `4.4.0`.
    pub kafka: String,
    /// The version of ZooKeeper; empty without ZooKeeper.
    pub zookeeper: String,
    /// The ids of the servers that the running ZooKeeper server was started with; its own if it is standalone.
    pub servers: Vec<u8>,
    /// The lines `server.N` of the running ZooKeeper server, by `N`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub server_lines: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_data: Option<ServerData>,
    /// The lowest and the highest phase in which its JVMs run or would start.
    pub security: [SecurityPhase; 2],
    /// `None` unless the node uses the secured ports, and has a bundle.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logins: Option<LoginsReport>,
    /// The JVMs that differ from the files, also one whose role is gone.
    pub restarts: Vec<Restart>,
    /// The properties that decide what the broker deletes: those with which it runs, or was last ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<BTreeMap<String, String>>,
    /// The log directories of the running broker that the files lack.
    pub removed_directories: Vec<String>,
    /// The file systems of the running broker, if it has several log directories and the files are applied.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<DiskReport>,
    /// Why `kafka-node setup` must run on this node first.
    pub needs_setup: Vec<String>,
    #[serde(skip_serializing_if = "NodeSetup::is_empty")]
    pub setup: NodeSetup,
    /// The other nodes with a port that this node needs and that a firewall filters.
    pub blocked_by: Vec<String>,
    /// Why this node must not be reloaded or restarted with these files, as lines for an operator.
    pub problems: Vec<String>,
    /// The code of each problem.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub codes: Vec<String>,
    /// What the operator should know before the change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    /// The log directories on it.
    pub paths: Vec<String>,
    /// With the bytes of the logs that Kafka is about to delete.
    pub free: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginsReport {
    /// The nodes' user in the bundle. Each change of the passwords makes another one.
    pub user: String,
    /// With which step a JVM would start.
    pub stored: LoginStep,
    /// The lowest of that step and those of the JVMs that run.
    pub lowest: LoginStep,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restart {
    pub role: Role,
    /// A few short lines, such as `-Xmx1g -> -Xmx2g`.
    pub reasons: Vec<String>,
    /// The properties that change, at most [`Restart::MOST_KEYS`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<Vec<String>>,
}

impl Restart {
    /// The answers of all nodes share one document.
    pub const MOST_KEYS: usize = 20;
    /// The properties that decide something. A report names them first, so that no limit cuts them off.
    pub const DECISIVE_KEYS: [&str; 1] = [BOOTSTRAP];

    /// Whether `key`, one of the [`Restart::DECISIVE_KEYS`], gets another value.
    pub fn changes(&self, key: &str) -> bool {
        self.keys.iter().flatten().any(|it| it == key)
    }
}

impl NodeReport {
    pub fn add_problem(&mut self, problem: Objection) {
        let line = problem.to_string();
        if !self.problems.contains(&line) {
            self.problems.push(line);
            self.codes.push(problem.code);
        }
    }

    pub fn objections(&self) -> Vec<Objection> {
        Objection::of_answer(&self.node, &self.problems, &self.codes)
    }

    /// The refusal, if the entry `node` has other ids than its machine. A role that is gone counts too: its vote is
    /// removed by the id of the entry.
    pub fn wrong_id(ids: &BTreeMap<Role, i32>, node: &Node) -> Option<Objection> {
        ids.iter().rev().find_map(|(role, id)| {
            let (what, key, wanted) = match role {
                Role::Kafka => ("broker", "id or broker_id", node.broker.0),
                Role::Controller => ("controller", "id or controller_id", node.controller),
                Role::ZooKeeper => ("ZooKeeper server", "id", node.id),
            };
            let help = format!("an id cannot change, so correct {key} there");
            let text = format!("its {what} has the id {id}, but its [[node]] says {wanted}: {help}");
            (*id != wanted).then(|| ObjectionCode::IdWrong.because(text))
        })
    }

    /// The operator's firewall rules that matter if the node is secured: every client has to move to the secured port
    /// before the old ones close.
    pub fn limits_for_moving_clients(&self) -> Option<String> {
        self.setup.limited.clone().filter(|_| self.security[0] < SecurityPhase::Closed)
    }
}
