//! Long work that has stopped after a failure, and stays so until a person continues or ends it.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::WorkCommand;

#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("{} has stopped at {node}: {reason}", .work.noun())]
pub struct StoppedWork {
    pub work: WorkCommand,
    /// The node whose step has failed.
    pub node: String,
    pub reason: String,
}

impl StoppedWork {
    pub fn next_step(&self) -> &'static str {
        match self.work {
            WorkCommand::Roll => "fix the cause, then run kafka-node roll resume; to end it: kafka-node roll abort",
            WorkCommand::Apply => {
                "after an edit of the configuration, run kafka-node apply; after another fix: kafka-node apply resume; to end it: kafka-node apply abort"
            }
            WorkCommand::Upgrade => {
                "fix the cause, then run kafka-node upgrade resume; kafka-node upgrade status shows the way back"
            }
        }
    }
}
