//! What a document without a signature counts for. Such a document may be forged, or of a cluster that has no key yet,
//! or older than the key.
//!
//! # Invariants
//! - No node gets a task from it.
//! - Its unfinished work gets a signature only from `kafka-node key adopt`, which shows that work to an operator.

use crate::client::zookeeper::znode::ROLL;
use crate::cluster::documents::json::ParseError;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::signature::ReplayGuard;
use crate::model::RollVerb;

use super::{Document, Procedure};

/// Which documents a reader takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// For a node that carries out orders. To it, finished work without a signature does not exist.
    Signed,
    /// For a command. It needs the past, such as the way back from the last upgrade.
    SignedOrFinished,
    /// For a command that shows, pauses or ends work. What it writes has a signature only if the document had one.
    Any,
}

impl Trust {
    /// `finished` returns what counts of a document without a signature, unless that orders something.
    fn admit<D: Default>(self, stored: &Document, doc: D, finished: impl Fn(&D) -> Option<D>) -> Result<D, ParseError> {
        let Err(doubt) = stored.serial else { return Ok(doc) };
        match (self, finished(&doc)) {
            (Trust::Any, _) => Ok(doc),
            (Trust::Signed | Trust::SignedOrFinished, None) => Err(ParseError::Unsigned(doubt)),
            (Trust::SignedOrFinished, Some(finished)) => Ok(finished),
            (Trust::Signed, Some(_)) => Ok(D::default()),
        }
    }

    pub(super) fn work<P: Procedure>(self, stored: &Document) -> Result<P, ParseError> {
        self.admit(stored, P::parse(&stored.text)?, P::as_finished)
    }

    pub(super) fn roll(self, stored: &Document) -> Result<Option<RollDoc>, ParseError> {
        let finished = |roll: &Option<RollDoc>| roll.as_ref().is_none_or(RollDoc::is_over).then(|| roll.clone());
        self.admit(stored, RollDoc::parse_optional(&stored.text)?, finished)
    }

    /// The rolling restart by which `work` decides. Without a signature, a finished one must not complete its stage.
    /// And if it was erased, the stage must not begin again: an operator may have ended it. Both count as an abort.
    pub(super) fn roll_of<P: Procedure>(
        self,
        work: &P,
        stored: &Document,
        replay_guard: &ReplayGuard,
    ) -> Result<Option<RollDoc>, ParseError> {
        let roll = self.roll(stored)?;
        let own = work.next_roll().filter(|_| stored.serial.is_err() && self != Trust::Any);
        let found = Trust::Any.roll(stored)?.map(|roll| roll.id);
        let Some(id) = own.filter(|id| found.as_ref() == Some(id) || replay_guard.id(ROLL) == Some(id)) else {
            return Ok(roll);
        };
        let state = RollState::Aborted { by: "a client, or a kafka-node without the key".to_owned() };
        Ok(Some(RollDoc { state, ..RollDoc::plan(&id, RollVerb::Restart, "", "", "", Vec::new()) }))
    }
}
