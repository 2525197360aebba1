//! The request to all nodes to check whether they can run a release of Kafka, and their answers. Both are stored with
//! the plan of an upgrade (`document`).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::model::{Objection, ObjectionCode, Release};
use crate::workflow::setup::NodeSetup;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseCheck {
    pub id: String,
    /// The version of Kafka.
    pub kafka: String,
    /// The id of the cluster, if the question is about running the release without ZooKeeper, after a migration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// An operator has agreed that each node sets itself up for this release. The answers then have only `setup`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sets_up: bool,
    pub answers: Vec<CheckAnswer>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckAnswer {
    pub node: String,
    /// What the node runs now.
    pub runs: Release,
    /// Its broker has run Kafka 4 before the end of a migration, so the cluster may have consumer offsets in that
    /// format.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ran_kafka_4: bool,
    /// Why the node cannot run the release, as lines for an operator; empty if it can.
    pub problems: Vec<String>,
    /// The code of each problem.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub codes: Vec<String>,
    /// What the operator should know.
    pub remarks: Vec<String>,
    /// Number and size of the release's jars. They are the same on every node, unless a copy is incomplete.
    pub files: String,
    /// For a migration whose controllers have TLS or SASL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<QuorumAccess>,
    #[serde(default, skip_serializing_if = "NodeSetup::is_empty")]
    pub setup: NodeSetup,
}

/// How the JVMs of a node will connect to the controllers, and whom its controller will admit. It has no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumAccess {
    /// Name, protocol and port.
    pub listener: String,
    /// The principals of its broker and controller; empty without an authorizer.
    pub principals: BTreeSet<String>,
    /// Those of its controller, or else of the first one in its files; `None` without an authorizer.
    pub super_users: Option<BTreeSet<String>>,
}

impl CheckAnswer {
    pub fn add_problem(&mut self, problem: Objection) {
        self.problems.push(problem.to_string());
        self.codes.push(problem.code);
    }

    fn objections(&self) -> Vec<Objection> {
        let mut objections = Objection::of_answer(&self.node, &self.problems, &self.codes);
        for objection in objections.iter_mut().filter(|objection| setup_helps(objection)) {
            objection.text += &self.setup.why_not_automatic();
        }
        objections
    }

    /// The answer for an operator, without the problems. `kafka` is the version in the question.
    pub fn text(&self, kafka: &str) -> String {
        let able = match self.problems.is_empty() {
            true => "can run",
            false if self.setup.provides_files => "is not set up for",
            false => "cannot run",
        };
        let remarks: String = self.remarks.iter().map(|remark| format!("\n    note: {remark}")).collect();
        format!("  {}: {able} Kafka {kafka}; now runs {}{remarks}", self.node, self.runs)
    }
}

/// Whether `kafka-node setup` can remove the problem, so that an operator wonders why the node has not done that.
fn setup_helps(problem: &Objection) -> bool {
    const FINDINGS: [&str; 4] = ["kafka-home", "directory-missing", "directory-denied", "directory-foreign"];
    problem.is(ObjectionCode::ControllerPortClosed) || FINDINGS.contains(&problem.code.as_str())
}

/// Why the nodes cannot run the release.
pub fn obstacles(answers: &[CheckAnswer]) -> Vec<Objection> {
    let mut obstacles: Vec<Objection> = answers.iter().flat_map(CheckAnswer::objections).collect();
    let unpacked: Vec<&CheckAnswer> = answers.iter().filter(|answer| !answer.files.is_empty()).collect();
    if unpacked.windows(2).any(|pair| pair[0].files != pair[1].files) {
        let files = unpacked.iter().map(|answer| format!("{} has {}", answer.node, answer.files));
        obstacles.push(ObjectionCode::JarsDiffer.because(format!(
            "the jars of this Kafka version differ between the nodes ({}); \
             on the node with the incomplete copy, move the directory of this version away, and run as root: kafka-node setup --kafka VERSION",
            files.collect::<Vec<_>>().join(", ")
        )));
    }
    obstacles
}
