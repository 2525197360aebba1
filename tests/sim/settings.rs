//! Edits of the settings in the usual schedules. A supervisor may load an edit when it starts, and with half of the
//! edits a JVM exits, hangs in its start, or crashes soon after it. Only its former settings then let the node become
//! ready, which every schedule requires.

use kafka_node_core::model::{ExitCause, ExitStatus, Intervention, Notice, Rng, Role, StepResult};
use kafka_node_core::model::{RollTask, RollVerb, SharedOutcome};
use kafka_node_core::supervisor::policy::PROBATION;
use kafka_node_core::supervisor::{Action, Event, Probe};

use crate::clock::{MIN, MS, SEC, Time, to_time};
use crate::driver::{CORRECT, Flaw, Memory};
use crate::invariants::{Broken, hold};
use crate::jvm::{Jvm, Phase};
use crate::schedule::{FIRST_COMBINED_SEED, FIRST_MAINTENANCE_SEED};
use crate::stages::Stage;
use crate::watchdog::BUDGET;
use crate::world::{Counts, Trace, World};
use crate::{from_environment, scaled, slot};

/// The model's JVM crashes this long after it serves, and only if its probation lasts a minute more.
const CRASHES_AFTER: Time = 10 * SEC;
/// For this long after the last fault, operators resume a rolling restart that has failed because of its settings.
const TRIED_FOR: Time = 30 * MIN;

/// What bad settings do in a schedule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Failure {
    #[default]
    Exits,
    Hangs,
    CrashesLater,
}

/// The versions of the settings of one JVM. The odd ones are bad.
#[derive(Debug, Default)]
pub struct Settings {
    failure: Failure,
    configured: u32,
    /// On disk: the version that was last ready, and whether the JVM has gone back to it.
    ready: Option<u32>,
    is_back: bool,
    /// On disk: the version before `ready`, and until when that is on probation.
    earlier: Option<(u32, Time)>,
    /// The version of the last start.
    started: u32,
    /// The last start had the configured settings, and was not ready.
    pub is_unproven: bool,
    /// Exits in a row for which this supervisor should have gone back.
    pub tries: u32,
    /// The same for crashes on probation.
    pub crashes: u32,
    /// This supervisor has gone back.
    pub went_back_in_step: bool,
}

impl Settings {
    /// What the settings of the last start do.
    pub fn failure(&self) -> Option<Failure> {
        (self.started % 2 == 1).then_some(self.failure)
    }

    pub fn is_outdated(&self) -> bool {
        self.started != self.configured
    }

    pub fn is_on_probation(&self) -> bool {
        self.earlier.is_some() && self.started == self.configured
    }

    fn crashes_at(&self, now: Time) -> bool {
        let has_time = self.earlier.is_some_and(|(_, until)| now + MIN < until);
        self.failure() == Some(Failure::CrashesLater) && self.is_on_probation() && has_time
    }

    pub fn has_way_back(&self) -> bool {
        self.ready.is_some_and(|ready| ready != self.configured)
    }
}

impl World {
    /// A new supervisor loads the files and the former settings.
    pub fn load_settings(&mut self, node: usize) {
        let Some((rng, failure)) = &mut self.edits else { return };
        let (failure, lasts) = (*failure, *failure == Failure::CrashesLater);
        let edit = (self.stage == Stage::Faults && rng.chance(50)).then(|| 2 + u32::from(rng.chance(50)));
        for role in self.roles().into_iter().skip(usize::from(self.nodes[node].plan.combined)) {
            let runs = self.jvm(node, role).is_some();
            let settings = &mut self.nodes[node].settings[slot(role)];
            (settings.failure, settings.tries, settings.crashes, settings.went_back_in_step) = (failure, 0, 0, false);
            if let Some(edit) = edit.filter(|_| settings.ready.is_some()) {
                (settings.configured, settings.is_back) = (settings.configured / 2 * 2 + edit, false);
            }
            if let Some((earlier, until)) = settings.earlier.take()
                && self.now < until
            {
                settings.ready = Some(earlier);
            }
            settings.is_unproven = runs && settings.started == settings.configured;
            let (failure, is_on_trial) = (settings.is_back.then(String::new), settings.is_unproven);
            let former = settings.has_way_back().then_some(Event::Former { role, failure, is_on_trial, lasts });
            let outdated = (runs && settings.is_outdated()).then_some(Event::Outdated { role });
            let now = self.local(node);
            if let Some(alive) = &mut self.nodes[node].alive {
                former.into_iter().chain(outdated).for_each(|event| alive.supervisor.handle_event(now, event));
            }
        }
    }

    /// Whether the operators have stopped trying settings from which a JVM has gone back. Each resumed rolling restart
    /// tries them again, so a node that needs minutes to go back would otherwise become healthy only by chance.
    pub fn has_given_up_settings(&self) -> bool {
        let is_back = self.nodes.iter().flat_map(|node| &node.settings).any(|settings| settings.is_back);
        is_back && self.now > self.schedule.heal_at + TRIED_FOR
    }

    /// Lets the JVMs crash whose settings fail only after the start.
    pub fn fail_late(&mut self, node: usize) {
        for role in self.roles() {
            let serves = |jvm: &Jvm| {
                matches!(jvm.phase, Phase::Serves | Phase::Joined) && jvm.entered + CRASHES_AFTER < self.now
            };
            let is_due = self.nodes[node].settings[slot(role)].crashes_at(self.now) && self.stage == Stage::Faults;
            if is_due && self.jvm(node, role).is_some_and(serves) {
                self.exit_within(node, role, ExitStatus::Code(1), 2 * MS);
            }
        }
    }

    /// Checks an action, and keeps the record as `runtime::former` does.
    pub fn follow_settings(&mut self, node: usize, action: &Action) -> Result<(), Broken> {
        let this = &mut self.nodes[node];
        let Some(alive) = this.alive.as_ref().filter(|_| self.edits.is_some()) else { return Ok(()) };
        match *action {
            Action::Spawn { role, .. } => {
                let settings = &mut this.settings[slot(role)];
                settings.started = settings.ready.filter(|_| settings.is_back).unwrap_or(settings.configured);
                settings.is_unproven = !settings.is_back;
                self.counts.fallbacks += u64::from(settings.is_back);
            }
            Action::UseSettings { role, ref failure } => {
                let settings = &mut this.settings[slot(role)];
                if failure.is_some() {
                    hold!(no_action_while_the_watchdog_is_off(Intervention::GoBack(role), alive.observer.watchdog_off));
                    hold!(a_jvm_goes_back_only_after_a_failed_start_with_changed_settings(settings));
                }
                settings.ready = settings.earlier.take().map(|(earlier, _)| earlier).or(settings.ready);
                (settings.is_back, settings.went_back_in_step) = (failure.is_some(), failure.is_some());
                (settings.is_unproven, settings.tries, settings.crashes) = (false, 0, 0);
            }
            Action::Announce(Notice::Exited { role, cause: ExitCause::Code(_, 1), again_in: Some(_), .. }) => {
                // Without a quorum, the exit of a broker says nothing about its settings.
                let counts = role != Role::Kafka || this.plan.combined || !this.plan.roles.member();
                let is_free = !alive.observer.watchdog_off
                    && !alive.observer.stopping
                    && this.restraints.count(Intervention::GoBack(role)) < BUDGET as usize;
                let settings = &mut this.settings[slot(role)];
                settings.tries =
                    if counts && is_free && settings.failure() == Some(Failure::Exits) && settings.is_unproven {
                        settings.tries + 1
                    } else {
                        0
                    };
                settings.crashes = if is_free && settings.crashes_at(self.now) { settings.crashes + 1 } else { 0 };
                hold!(a_failed_change_is_not_tried_again_unless_the_watchdog_is_restrained(settings));
            }
            Action::Announce(ref notice @ (Notice::MemberReady { .. } | Notice::BrokerReady { .. })) => {
                let role = notice.role().filter(|role| *role == Role::Kafka || !this.plan.combined);
                if let Some(settings) = role.map(|role| &mut this.settings[slot(role)])
                    && std::mem::take(&mut settings.is_unproven)
                {
                    let former = settings.ready.replace(settings.configured).filter(|it| *it != settings.configured);
                    if let Some(former) = former.filter(|_| settings.failure == Failure::CrashesLater) {
                        settings.earlier = Some((former, self.now + to_time(PROBATION)));
                    }
                }
            }
            Action::Probe(Probe::RecordStep { result: StepResult::Done, .. })
                if self.store.roll.as_ref().is_some_and(|it| it.verb != RollVerb::Reload) =>
            {
                for settings in &this.settings {
                    hold!(no_restart_is_done_with_former_settings(settings));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn run(seed: u64, failure: Failure, flaw: Option<Flaw>, trace: Trace) -> Result<Counts, Broken> {
    let mut world = World::new(seed, flaw, trace);
    world.edits = Some((Rng::new(seed), failure));
    world.run()
}

fn run_schedules(failure: Failure, usual_number: u64) {
    if let Some(seed) = from_environment("KAFKA_NODE_SIM_EDITS_SEED") {
        return assert_eq!(run(seed, failure, None, Trace::Printed).err(), None);
    }
    let number = from_environment("KAFKA_NODE_SIM_EDITS").unwrap_or(scaled(usual_number).max(40));
    let seeds = [0, FIRST_MAINTENANCE_SEED, FIRST_COMBINED_SEED].into_iter().flat_map(|first| first..first + number);
    let (mut fallbacks, mut broken) = (0, Vec::new());
    for seed in seeds {
        match run(seed, failure, None, Trace::Off) {
            Ok(counts) => fallbacks += counts.fallbacks,
            Err(failure) => broken.push(format!("KAFKA_NODE_SIM_EDITS_SEED={seed} {failure:?}")),
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
    assert!(fallbacks > number / 4, "only {fallbacks} JVMs went back");
}

#[test]
fn schedules_with_edits() {
    run_schedules(Failure::Exits, 500);
}

#[test]
fn schedules_with_starts_that_hang() {
    run_schedules(Failure::Hangs, 250);
}

/// In these schedules both JVMs of a node hang, and the operators resume before the second one has gone back.
#[test]
fn a_node_recovers_when_the_operators_stop_trying_settings_that_hang() {
    for seed in [105, 135, 214].map(|number| FIRST_MAINTENANCE_SEED + number) {
        assert_eq!(run(seed, Failure::Hangs, None, Trace::Off).err(), None, "seed {seed}");
    }
}

#[test]
fn schedules_with_crashes_after_the_start() {
    run_schedules(Failure::CrashesLater, 250);
}

fn expect_caught(flaw: Flaw, first: u64, invariant: &str) {
    expect_caught_with(Failure::Exits, flaw, first, invariant);
}

fn expect_caught_with(failure: Failure, flaw: Flaw, first: u64, invariant: &str) {
    let mut broken = (first..first + 2000).filter_map(|seed| run(seed, failure, Some(flaw), Trace::Off).err());
    assert!(broken.any(|broken| broken.invariant == invariant), "`{invariant}` always held");
}

#[test]
fn caught_never_going_back() {
    let flaw = Flaw { drop_event: |event| matches!(event, Event::Former { .. }), ..CORRECT };
    let tried_again = "a_failed_change_is_not_tried_again_unless_the_watchdog_is_restrained";
    expect_caught(flaw, 0, tried_again);
    expect_caught_with(Failure::CrashesLater, flaw, 0, tried_again);
    expect_caught_with(Failure::Hangs, flaw, 0, "every_node_becomes_ready_after_the_last_fault");
}

#[test]
fn caught_going_back_after_any_exit() {
    let after_action = |action: &Action| {
        let Action::Announce(Notice::Exited { role, .. }) = *action else { return None };
        Some(Action::UseSettings { role, failure: Some(String::new()) })
    };
    expect_caught(
        Flaw { after_action, ..CORRECT },
        0,
        "a_jvm_goes_back_only_after_a_failed_start_with_changed_settings",
    );
}

#[test]
fn caught_continuing_a_restart_after_going_back() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::SharedState { outcome: SharedOutcome::Seen(shared), .. } = event
            && let RollTask::Finish { verb, .. } = &mut shared.roll
        {
            *verb = RollVerb::Reload;
        }
    };
    expect_caught(Flaw { change_event, ..CORRECT }, FIRST_MAINTENANCE_SEED, "no_restart_is_done_with_former_settings");
}
