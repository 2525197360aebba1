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
/// The time limit for reading all topics. ZooKeeper has a znode for each partition.
pub const WHOLE_CLUSTER: Duration = Duration::from_secs(40);
/// The least such limit while moves run.
const BESIDE_MOVES: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    /// All topics are read, for a new plan.
    #[default]
    Whole,
    /// Only [`Moving::topics`] are read.
    Batch,
    /// As `Batch`, but the round only starts moves and elects leaders, which needs no write.
    StartOnly,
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
            Mode::Run if written.is_some_and(|at| now.since(at) < BETWEEN_WRITES) => Scope::StartOnly,
            Mode::Run if is_due && moving.memory.may_grow => Scope::Whole,
            Mode::Run => Scope::Batch,
        }
    }

    pub fn has_looked(&mut self, scope: Scope, begun: Moment, now: Moment) {
        match scope {
            Scope::Whole => self.plan = Some((now, now.since(begun))),
            Scope::Batch | Scope::StartOnly => self.is_slow = now.since(begun) > QUICK_LOOK,
        }
    }

    pub fn allows_haste(&self) -> bool {
        !self.is_slow
    }
}

/// How long reading all topics may take while moves run. That is short, because a move that ends meanwhile keeps its
/// throttle, which can delay writes. But a large cluster must be able to refill its batch.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanLimit {
    last_read: Duration,
}

impl PlanLimit {
    pub fn beside_moves(self) -> Duration {
        (self.last_read * 2).clamp(BESIDE_MOVES, WHOLE_CLUSTER)
    }

    /// A read of all topics has ended after this time, perhaps at its limit.
    pub fn has_read(&mut self, took: Duration) {
        self.last_read = took;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_is_slow_to_read_gets_the_time_for_a_plan() {
        for (needs, failures) in [(1, 0), (8, 1), (30, 3)] {
            let (needs, mut limit, mut failed) = (Duration::from_secs(needs), PlanLimit::default(), 0);
            for _ in 0..10 {
                failed += usize::from(needs > limit.beside_moves());
                limit.has_read(needs.min(limit.beside_moves()));
            }
            assert_eq!(failed, failures, "{needs:?}");
            limit.has_read(Duration::from_secs(1));
            assert_eq!(limit.beside_moves(), BESIDE_MOVES);
        }
    }
}
