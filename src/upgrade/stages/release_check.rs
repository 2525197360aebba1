//! The request to all nodes to check whether they can run a release of Kafka, and their answers. Both are stored with the plan of an upgrade (`document`).
//! `cli::release_check` and `cli::upgrade_work` use them.

use serde::{Deserialize, Serialize};

use crate::model::Release;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseCheck {
    pub id: String,
    /// The version of Kafka.
    pub kafka: String,
    /// The id of the cluster, if the question is about running the release without ZooKeeper, after a migration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    pub answers: Vec<CheckAnswer>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckAnswer {
    pub node: String,
    /// What the node runs now.
    pub runs: Release,
    /// Why the node cannot run the release; empty if it can.
    pub problems: Vec<String>,
    /// What the operator should know.
    pub remarks: Vec<String>,
    /// Number and size of the release's jars. They are the same on every node, unless a copy is incomplete.
    pub files: String,
}
