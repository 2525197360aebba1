//! Why `kafka-node upgrade` does not do what an operator has asked for.

use thiserror::Error;

use crate::model::{Objection, ObjectionCode};
use crate::workflow::CommandError;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    #[error(
        "no upgrade is stored, so the earlier release is unknown; to change the release: kafka-node upgrade --to VERSION"
    )]
    NoEarlierRelease,
    /// The cluster as a whole cannot get to this version of Kafka.
    #[error("cannot upgrade to Kafka {to}: {reason}")]
    Unsuitable { to: String, reason: String },
    /// What nodes or the cluster have to fix first.
    #[error("{}", listing(to, obstacles))]
    Obstacles { to: String, obstacles: Vec<Objection> },
    #[error(
        "an upgrade to Kafka {to} is in progress\n  help: to see its progress: kafka-node upgrade status; to end it: kafka-node upgrade abort"
    )]
    InProgress { to: String },
    #[error("an operator has aborted the upgrade to Kafka {to}\n  help: to continue it, add --retry")]
    Aborted { to: String },
    #[error("an operator has gone back from Kafka {to}\n  help: to upgrade to it again, add --retry")]
    Undone { to: String },
    #[error(
        "{node} runs Kafka {runs}, unlike the other nodes\n  help: run kafka-node upgrade abort, and then kafka-node upgrade --to {to}"
    )]
    NodeBehind { node: String, runs: String, to: String },
    #[error("no upgrade is in progress")]
    NotInProgress,
    #[error(
        "the return to ZooKeeper cannot be interrupted while it stops the KRaft controllers, which takes some seconds\n  \
         help: try again when this step is done"
    )]
    StoppingControllers,
    /// The rolling restart of the present stage does not allow it; the text says why.
    #[error("{0}")]
    Roll(String),
    #[error(
        "the cluster is in the middle of its migration from ZooKeeper to KRaft\n  \
         help: continue the migration: kafka-node upgrade --to VERSION (Kafka 4.0 or later); or return to ZooKeeper: kafka-node upgrade --back"
    )]
    Migrating,
    #[error(
        "there is no way back to ZooKeeper any more, because the migration has begun a step that cannot be undone\n  \
         help: to continue the migration, or to change the release after it: kafka-node upgrade --to VERSION"
    )]
    NoWayBack,
    #[error(
        "{node} does not know that the cluster is migrating from ZooKeeper; was its machine replaced?\n  \
         help: unpack both releases of Kafka on {node} with kafka-node setup --kafka VERSION, then run there: systemctl restart kafka-node"
    )]
    LostPhase { node: String },
    #[error("another upgrade was started meanwhile")]
    Overtaken,
    #[error("another upgrade has replaced this one")]
    Replaced,
}

impl From<Refusal> for Objection {
    fn from(refusal: Refusal) -> Objection {
        let code = match refusal {
            Refusal::NoEarlierRelease => ObjectionCode::NoEarlierRelease,
            Refusal::Unsuitable { .. } | Refusal::Obstacles { .. } => ObjectionCode::ReleaseUnsuitable,
            Refusal::InProgress { .. } => ObjectionCode::UpgradeInProgress,
            Refusal::Aborted { .. } | Refusal::Undone { .. } => ObjectionCode::ChangeAborted,
            Refusal::NodeBehind { .. } => ObjectionCode::OrderImpossible,
            Refusal::NotInProgress => ObjectionCode::NothingInProgress,
            Refusal::StoppingControllers => ObjectionCode::ControllersStopping,
            Refusal::Roll(_) => ObjectionCode::OrderImpossible,
            Refusal::Migrating => ObjectionCode::Migrating,
            Refusal::NoWayBack => ObjectionCode::NoWayBack,
            Refusal::LostPhase { .. } => ObjectionCode::PhaseLost,
            Refusal::Overtaken | Refusal::Replaced => ObjectionCode::OtherCommand,
        };
        code.because(refusal.to_string())
    }
}

impl From<Refusal> for CommandError {
    fn from(refusal: Refusal) -> CommandError {
        match &refusal {
            Refusal::Obstacles { to, obstacles } => listing(to, obstacles),
            Refusal::StoppingControllers => CommandError::TryLater(refusal.into()),
            _ => Objection::from(refusal).into(),
        }
    }
}

fn listing(to: &str, obstacles: &[Objection]) -> CommandError {
    CommandError::listing(&format!("cannot change to Kafka {to}"), obstacles.to_vec())
}
