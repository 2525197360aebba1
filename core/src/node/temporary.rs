//! When the node deletes the temporary settings of its broker (`plan::temporary`).
//!
//! It looks once at each run, whatever its own files say: `state_dir` may be new, and Kafka can bring a deleted setting
//! back ([`crate::model::KafkaFault::RevivesSettings`]). No switch stops it, because it completes an operator's `apply`.
//! While the present run has such settings, it keeps looking for a default of the cluster that they would hide.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{Moment, Priority, RunId};

use super::messages::{Job, JobKind, Output};
use super::wiring::Node;

/// The pause after a failure doubles from the first to the last. kafka-node may never be able to log in.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const LAST_PAUSE: Duration = Duration::from_secs(600);
/// The longest time for which a temporary setting hides a new default. Each look is a child process.
const WHILE_NEEDED: Duration = Duration::from_secs(20);

/// The result of a look.
#[derive(Debug, Serialize, Deserialize)]
pub enum Removal {
    /// With the keys that were deleted.
    Done(Vec<String>),
    /// The same, but the broker needs further ones until its next start.
    Partial(Vec<String>),
    /// The settings of the broker are unknown.
    Unread(String),
    Failed(String),
}

#[derive(Debug, Default)]
pub(super) struct Leftovers {
    /// The run of the last look.
    run: Option<RunId>,
    /// `None` if that run has no leftover.
    next_look: Option<Moment>,
    pause: Duration,
}

impl Leftovers {
    fn begins_look(&mut self, now: Moment, run: RunId) -> bool {
        if self.run != Some(run) {
            *self = Leftovers { run: Some(run), next_look: Some(now), pause: FIRST_PAUSE };
        }
        let is_due = self.next_look.is_some_and(|due| due <= now);
        if is_due {
            self.next_look = Some(now + self.pause);
            self.pause = (self.pause * 2).min(LAST_PAUSE);
        }
        is_due
    }

    pub(super) fn note(&mut self, removal: Removal) -> Option<Output> {
        let deleted = |keys: Vec<String>| {
            let text = format!("deleted the broker's temporary settings: {}", keys.join(", "));
            (!keys.is_empty()).then_some(Output::Log(Priority::Info, text))
        };
        match removal {
            Removal::Done(keys) => {
                self.next_look = None;
                deleted(keys)
            }
            Removal::Partial(keys) => {
                self.pause = WHILE_NEEDED;
                deleted(keys)
            }
            Removal::Unread(error) => {
                Some(Output::Log(Priority::Debug, format!("cannot look for temporary settings: {error}")))
            }
            Removal::Failed(error) => Some(Output::Announce(Priority::Warning, format!("{error}; retrying"))),
        }
    }
}

impl Node {
    /// `run` is that of the broker, which is ready.
    pub(super) fn remove_temporary_settings(&mut self, now: Moment, run: RunId) {
        if !self.is_running(JobKind::TemporarySettings) && self.leftovers.begins_look(now, run) {
            self.run(Job::RemoveTemporarySettings);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_run_is_examined_until_that_succeeds() {
        let mut leftovers = Leftovers::default();
        let looks = |leftovers: &mut Leftovers, run, seconds: std::ops::Range<u64>| {
            let at = |second: &u64| Moment::ZERO + Duration::from_secs(*second);
            Vec::from_iter(seconds.filter(|second| leftovers.begins_look(at(second), RunId(run))))
        };
        assert_eq!(looks(&mut leftovers, 1, 0..20), [0, 2, 6, 14]);
        assert!(leftovers.note(Removal::Done(Vec::new())).is_none());
        assert_eq!(looks(&mut leftovers, 1, 20..2000), [0; 0]);
        assert_eq!(looks(&mut leftovers, 2, 2000..2003), [2000, 2002]);
    }

    #[test]
    fn a_run_that_needs_temporary_settings_is_examined_at_a_steady_pace() {
        let mut leftovers = Leftovers::default();
        let mut looks = Vec::new();
        for second in 0..70 {
            if leftovers.begins_look(Moment::ZERO + Duration::from_secs(second), RunId(1)) {
                looks.push(second);
                leftovers.note(Removal::Partial(Vec::new()));
            }
        }
        assert_eq!(looks, [0, 2, 22, 42, 62]);
    }
}
