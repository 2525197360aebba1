//! Which throttles and cordons a round sets, and when it gives the operator's values back.

use std::collections::BTreeSet;

use crate::membership::moves::batch::Phase;
use crate::membership::moves::throttles::{Wanted, alterations, claim, cordons, requests, throttles};
use crate::membership::moves::{Key, Saved, Transfer};
use crate::model::BrokerId;
use crate::model::settings::Resource;

use super::{Decider, Effect, Mode, Wait, is_down};

/// What becomes of the record of a changed setting.
enum Fate {
    /// The moves need the setting, or a pause leaves it to the next run.
    Kept,
    /// The operator's value cannot be written or read back now, for this reason.
    Blocked(String),
    /// The operator's value is written. The record stays until that is read back.
    Restoring,
    /// The record goes. The value is written once more, because a broker's copy of the settings lags behind.
    Finished,
}

impl Decider<'_> {
    pub(super) fn wanted_throttles(&self) -> Wanted {
        let is_throttled = |transfer: &&Transfer| match self.mode {
            Mode::Run => !self.unlisted.contains(transfer.id()),
            Mode::Pause => matches!(transfer.phase(self.observed), Phase::Running | Phase::Unknown),
            Mode::Abort => false,
        };
        throttles(&Vec::from_iter(self.next.batch.iter().filter(is_throttled).cloned()), self.observed, self.throttle)
    }

    /// The effects that set the cordons and these throttles, after the one that stores how to undo them.
    pub(super) fn claim(&mut self, wanted: &Wanted, is_idle: bool, must_save: bool) -> Vec<Effect> {
        let before = self.next.saved.clone();
        for record in &mut self.next.saved {
            if let Some(settings) = self.values.get(&record.on) {
                record.notice(settings);
            }
        }
        let cordons = if self.mode == Mode::Run { cordons(self.goal, self.observed, !is_idle) } else { Wanted::new() };
        let cordons = claim(&mut self.next.saved, &cordons, self.values).into_iter().map(Effect::Cordon);
        let throttles = claim(&mut self.next.saved, wanted, self.values);
        let save = (must_save || self.next.saved != before).then(|| Effect::Save(Box::new(self.next.clone())));
        save.into_iter().chain(cordons).chain(requests(&throttles).map(Effect::Alter)).collect()
    }

    /// Restores the settings that are no longer needed. Returns whether all of them have been read back.
    pub(super) fn restore(&mut self, wanted: &Wanted, is_idle: bool, effects: &mut Vec<Effect>) -> bool {
        let mut changes = Vec::new();
        let mut unconfirmed = BTreeSet::new();
        let mut is_blocked = false;
        for record in std::mem::take(&mut self.next.saved) {
            let change = (record.on.clone(), record.key, record.theirs());
            match self.fate(&record, wanted, is_idle) {
                Fate::Kept => {}
                Fate::Blocked(why) => {
                    is_blocked = true;
                    if is_idle {
                        self.waits = Some(Wait::Other(format!("{why}, so its settings cannot be restored yet")));
                    }
                }
                Fate::Restoring => {
                    changes.push(change);
                    unconfirmed.insert(record.on.clone());
                }
                Fate::Finished => {
                    if !self.is_deleted(&record.on) {
                        changes.push(change);
                    }
                    continue;
                }
            }
            self.next.saved.push(record);
        }

        // One is repeated last, so that a refusal is reported, but blocks nothing else.
        let alterations = alterations(changes);
        let repeated = alterations.iter().find(|it| unconfirmed.contains(&it.resource));
        self.actions.extend(repeated.map(|it| Effect::Alter(vec![it.clone()])));
        effects.extend(requests(&alterations).map(Effect::Restore));
        !is_blocked && unconfirmed.is_empty()
    }

    fn fate(&self, record: &Saved, wanted: &Wanted, is_idle: bool) -> Fate {
        let observed = self.observed;
        if self.is_needed(record, wanted, is_idle) {
            return Fate::Kept;
        }
        if let Resource::Broker(broker) = record.on
            && !observed.is_up(broker)
        {
            // A broker that leaves may never return, so its settings cannot be read back.
            if self.leaves(broker) && is_idle && !observed.silent.contains(&broker) {
                return Fate::Finished;
            }
            // A pause does not wait for a broker: without the lists of the batch, its rate limits no move.
            return if self.mode == Mode::Pause { Fate::Kept } else { Fate::Blocked(is_down(observed, broker)) };
        }
        match self.values.get(&record.on) {
            None => Fate::Blocked(format!("the brokers report different throttles for {}", record.on)),
            Some(settings) if record.is_restored(settings) => Fate::Finished,
            Some(_) => Fate::Restoring,
        }
    }

    fn is_needed(&self, record: &Saved, wanted: &Wanted, is_idle: bool) -> bool {
        if record.key != Key::Cordon {
            return match self.mode {
                Mode::Run | Mode::Pause => wanted.contains_key(&(record.on.clone(), record.key)),
                // A move that cannot be cancelled yet must not run at full speed.
                Mode::Abort => self.next.has_batch(),
            };
        }
        match (self.mode, &record.on) {
            // The cordon of a broker that leaves outlasts its moves, or new topics would land on it again.
            (Mode::Run, Resource::Broker(broker)) => {
                self.leaves(*broker) || (!is_idle && self.goal.directories.iter().any(|(of, _)| of == broker))
            }
            (Mode::Pause, Resource::Broker(broker)) => !self.reopened.contains(broker),
            (Mode::Pause, Resource::Topic(_) | Resource::Cluster) => true,
            (Mode::Run, Resource::Topic(_) | Resource::Cluster) | (Mode::Abort, _) => false,
        }
    }

    fn leaves(&self, broker: BrokerId) -> bool {
        self.goal.drain.contains(&broker) || !self.observed.layout.brokers.contains_key(&broker)
    }

    fn is_deleted(&self, resource: &Resource) -> bool {
        matches!(resource, Resource::Topic(name) if self.observed.position(&(name.clone(), 0)).is_none())
    }
}
