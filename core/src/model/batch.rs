//! What a node knows of a rolling restart besides its own task, and what it tells the safety check.

use serde::{Deserialize, Serialize};

use super::{NodeName, Role, RollVerb, StepNote};

/// Nodes that may be down together in a rolling restart (`--together`), as one of them sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// No other batch of any rolling restart has it. The members share the maintenance lock by it.
    pub id: String,
    /// All members, also this node and those that are done.
    pub nodes: Vec<NodeName>,
    /// The member that goes before this node if the batch has to go one at a time.
    pub earlier: Option<NodeName>,
    /// What this node's step would change. The supervisor and the runtime add it for the safety check.
    #[serde(default)]
    pub note: StepNote,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollSeen {
    /// Empty if there was no rolling restart yet.
    pub id: String,
    /// `None` if this node goes alone, or has no step left.
    pub batch: Option<Batch>,
    /// The members of a batch that have begun their steps. They are down on purpose.
    pub down_together: Vec<NodeName>,
    /// This node is done, but its failure would still make the later steps more cautious.
    pub wants_trouble_reported: bool,
    /// The roles that this node's restart has changed.
    #[serde(default)]
    pub changed: Vec<Role>,
    /// The verb and the services of this node's step, if that is done and a failure can still stop the others.
    #[serde(default)]
    pub done_step: Option<(RollVerb, Vec<Role>)>,
}

/// What the safety check is asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Departure {
    /// A stop or reboot outside a rolling restart.
    Stop,
    /// The machine will not start again automatically.
    PowerOff,
    /// This node's step in a rolling restart.
    Step(Option<Batch>),
}

impl Departure {
    pub fn batch(&self) -> Option<&Batch> {
        match self {
            Departure::Step(batch) => batch.as_ref(),
            Departure::Stop | Departure::PowerOff => None,
        }
    }
}
