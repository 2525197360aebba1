//! What the next round reads and may write. Rounds that only start moves follow each other quickly. Those that write
//! the shared document or read all topics do not, because every node or broker pays for them.

use std::time::Duration;

use crate::model::Moment;

use super::state::Freed;
use super::{Mode, Moving};

/// The shortest time between two writes of the moves.
pub(super) const BETWEEN_WRITES: Duration = Duration::from_secs(2);
/// The shortest time between two plans while all receivers have work.
pub(super) const BETWEEN_PLANS: Duration = Duration::from_secs(20);
/// A plan is due although no move has ended: what has hindered another one may be over.
const OLDEST_PLAN: Duration = Duration::from_secs(120);
/// While moves run, the time after reading all topics is this many times as long as that took.
const REST: u32 = 3;
/// A cluster whose batch takes longer to read gets no quick rounds.
const QUICK_LOOK: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    /// All topics are read, for a new plan.
    #[default]
    Whole,
    /// Only [`Moving::topics`] are read.
    Batch,
    /// As `Batch`, but the round only starts moves and elects leaders, which needs no write.
    Glance,
}

#[derive(Clone, Debug, Default)]
pub struct RoundTiming {
    /// When all topics had last been read, and how long that took.
    plan: Option<(Moment, Duration)>,
    is_slow: bool,
}

impl RoundTiming {
    /// `written` is the time of this process's last write of the document.
    pub fn scope(&self, now: Moment, written: Option<Moment>, mode: Mode, moving: &Moving) -> Scope {
        let wait = match moving.memory.freed {
            Freed::Nothing => OLDEST_PLAN,
            Freed::Place => BETWEEN_PLANS,
            Freed::Broker => Duration::ZERO,
        };
        let is_due = self.plan.is_none_or(|(at, took)| now.since(at) >= wait.max(took * REST));
        match mode {
            Mode::Pause | Mode::Abort => Scope::Batch,
            Mode::Run if moving.has_chosen() => Scope::Batch,
            Mode::Run if !moving.has_batch() => Scope::Whole,
            Mode::Run if written.is_some_and(|at| now.since(at) < BETWEEN_WRITES) => Scope::Glance,
            Mode::Run if is_due && moving.memory.may_grow => Scope::Whole,
            Mode::Run => Scope::Batch,
        }
    }

    pub fn has_looked(&mut self, scope: Scope, begun: Moment, now: Moment) {
        match scope {
            Scope::Whole => self.plan = Some((now, now.since(begun))),
            Scope::Batch | Scope::Glance => self.is_slow = now.since(begun) > QUICK_LOOK,
        }
    }

    pub fn allows_haste(&self) -> bool {
        !self.is_slow
    }
}
