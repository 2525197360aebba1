//! The engine of long work in stages, such as an upgrade or the change of `kafka-node apply`: the `question` to all
//! nodes, the `setup` of their machines, the `exclusion` of other work, the `orders` of an operator, the loop of a
//! `worker`, and the `follower` that starts it. Every command that asks before it acts decides by `consent`.
//!
//! The engine reaches the outside only through [`Documents`], so the simulation runs it unchanged. Absent on purpose:
//! what a stage does, and which node does it.

pub mod consent;
pub mod documents;
mod error;
pub mod exclusion;
pub mod follower;
pub mod orders;
pub mod question;
pub mod setup;
pub mod worker;

use crate::cluster::documents::procedure::Procedure;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::documents::workflow::Workflow;
use crate::model::{NodeName, Objection, ObjectionCode, WorkTask};

pub use documents::Documents;
pub use error::CommandError;

/// The shared document of one kind of long work.
pub trait LongWork: Procedure {
    /// The command that starts the work.
    const COMMAND: &'static str;
    /// Why no other work may begin meanwhile.
    const IN_PROGRESS: (ObjectionCode, &'static str);
    type Stage: Clone + Sync;
    /// What one node answers to the question.
    type Answer: Clone;

    fn in_progress() -> Objection {
        Self::IN_PROGRESS.0.because(Self::IN_PROGRESS.1)
    }

    /// The last work, finished or not.
    fn flow(&self) -> Option<&Workflow<Self::Stage>>;
    fn flow_mut(&mut self) -> Option<&mut Workflow<Self::Stage>>;
    fn task(&self, node: &NodeName, roll: Option<&RollDoc>) -> Option<WorkTask>;
    /// Whether the work stands between two stages until a person continues it. Other work may begin meanwhile.
    fn rests(&self, _roll: Option<&RollDoc>) -> bool {
        false
    }
    /// Whether the work may have rested before its next stage, which then has to wait for other work.
    fn may_have_rested(&self, _roll: Option<&RollDoc>) -> bool {
        false
    }

    fn question(&self) -> Option<Question<'_, Self::Answer>>;
    /// The document with this answer, if the question `id` is still open.
    fn with_answer(&self, id: &str, answer: &Self::Answer) -> Self;
    fn without_question(&self) -> Self;
}

/// An open question to all nodes.
#[derive(Debug)]
pub struct Question<'a, A> {
    pub id: &'a str,
    /// Two questions about the same subject have the same answers.
    pub subject: String,
    pub answers: &'a [A],
}

/// How far one round of a task has got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Round {
    Done,
    Continues,
    Waits(String),
    /// The task cannot be done as it was planned, but a new plan can complete the work.
    Outdated(String),
}
