//! What a store of documents knows of long work.

use crate::model::{Awaited, NodeFacts, NodeName, StoppedWork};

use super::json::ParseError;
use super::roll::RollDoc;

/// The document of a long procedure whose steps are rolling restarts, such as an upgrade of Kafka. The store knows no
/// more of it than this.
pub trait Procedure: Clone + Default + PartialEq + Send + 'static {
    const PATH: &'static str;
    /// What a supervisor knows of it.
    type Seen;

    fn parse(bytes: &[u8]) -> Result<Self, ParseError>;
    fn render(&self) -> String;
    /// What may count of it without a signature; `None` if it orders something. An open question is dropped: a command
    /// that has died can leave one.
    fn as_finished(&self) -> Option<Self>;
    /// The id for the rolling restart of the next stage, unless the work is over.
    fn next_roll(&self) -> Option<String>;
    /// What `node` has to do and to show; `None` if nothing. `roll` is the last rolling restart.
    fn seen_by(&self, node: &NodeName, roll: Option<&RollDoc>) -> Option<Self::Seen>;
    /// What it awaits from a person, apart from a pause of its rolling restart.
    fn awaited(&self, _roll: Option<&RollDoc>) -> Option<Awaited> {
        None
    }
    /// Why it has stopped, also if the rolling restart of its stage has.
    fn stopped(&self, roll: Option<&RollDoc>) -> Option<StoppedWork>;
    /// The document with what it must know of the `facts` of `node`; `None` if it has that already.
    fn with_facts(&self, _node: &NodeName, _facts: &NodeFacts, _roll: Option<&RollDoc>) -> Option<Self> {
        None
    }
    /// Whether the last procedure has completed all its stages.
    fn is_complete(&self) -> bool {
        false
    }
    /// The id of the rolling restart of the present step, if aborting that restart may end the procedure.
    fn abortable_roll(&self) -> Option<String>;
}

/// The work that has stopped. The rolling restart comes last, because it may be a stage of the others.
pub fn stopped_work(
    upgrade: Option<&impl Procedure>,
    apply: Option<&impl Procedure>,
    roll: Option<&RollDoc>,
) -> Option<StoppedWork> {
    upgrade.and_then(|doc| doc.stopped(roll)).or_else(|| apply?.stopped(roll)).or_else(|| roll?.stopped())
}
