//! The order of a takeover in either direction: the maintenance lock, the record, the steps, and the proof that the
//! node is in sync; and what follows if one of them fails. The program and the tests carry out the same lists, each on
//! its own [`Site`].
//!
//! # Invariants
//! - A node that is up stops only when that is safe, and with the maintenance lock.
//! - The record exists from before the first step until the old services are in sync again and the lock is released.
//! - A command that gives up before its first step releases only a lock that it has acquired itself.
//! - After a takeover kafka-node releases the lock, as after every restart. After the way back this command does.

use std::fmt;

use thiserror::Error;

use crate::model::Role;

use super::service::OldService;
use super::steps::{Step, UNIT, steps_beside_kafka_node, steps_to_kafka_node, steps_to_old};

/// What the command finds on the machine.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The services in the record of an earlier takeover.
    pub recorded: Vec<OldService>,
    /// The services that run outside of kafka-node.
    pub running: Vec<OldService>,
    /// The recorded units that are no longer enabled.
    pub disabled: Vec<String>,
    /// The enabled units that would start a service on this node's data, but do not run.
    pub idle: Vec<String>,
    /// kafka-node runs, and is not stopping.
    pub supervised: bool,
    /// The user that runs kafka-node.
    pub user: String,
}

/// Why there is nothing to do.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    #[error("cannot return to the old services: this machine has no record of a takeover")]
    NoRecord,
    #[error(
        "nothing to take over: no ZooKeeper or Kafka runs on this machine outside of kafka-node\n  help: a new node needs no takeover; to start it: systemctl enable --now {}",
        UNIT
    )]
    NoServices,
    #[error(
        "nothing was changed: the old services do not run, but the next boot would start them on this node's data\n  help: start them, and run takeover again: systemctl start {0}; if you no longer need them: systemctl disable {0}"
    )]
    Idle(String),
    #[error(
        "cannot return to the old services: another {0} than the recorded one runs here, and both would use the same data"
    )]
    OtherService(Role),
}

/// One thing that a takeover does. Each can be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Waits until the node is safe to stop, and acquires the maintenance lock.
    LockWhenSafe,
    /// Acquires the lock if that is possible at once. The quorum may need this node, so a failure does not count.
    TryLock,
    /// Releases the lock that a takeover may have acquired before it gave up. A signal does not interrupt this.
    WithdrawLock,
    /// Stores how the old services run.
    WriteRecord(Vec<OldService>),
    /// Tries to delete the broker's temporary settings while it still admits kafka-node. A failure does not count.
    RemoveTemporary,
    Step(Box<Step>),
    /// Stores that the dependents run again, so that a later way back starts none that an operator has stopped.
    UpdateRecord(Vec<OldService>),
    /// Waits until kafka-node reports that the node is in sync, or its unit has failed.
    AwaitKafkaNode,
    /// Waits until the cluster shows that the old services are in sync. Then deletes the broker's temporary settings,
    /// unless [`Effect::RemoveTemporary`] has.
    AwaitOld,
    ReleaseLock,
    /// Tries to lift the brake and the throttles, if no other node runs kafka-node (`lift`). Only a signal is a
    /// failure.
    LiftLimits,
    DeleteRecord,
}

/// Why an effect is not complete. It may have changed something nevertheless.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The signal with this name has ended a wait.
    Interrupted(&'static str),
    /// The node was not safe to stop within `[stop] gate_limit`.
    Unsafe,
    /// kafka-node has exited, and systemd does not restart it.
    UnitFailed,
    Error(String),
}

/// An effect that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub effect: Effect,
    pub failure: Failure,
}

/// The machine, the cluster and the operator.
pub trait Site {
    /// Whether an effect has requested the maintenance lock while this node did not have it, and has not released it.
    fn may_have_acquired_lock(&self) -> bool;
    fn execute(&mut self, effect: &Effect) -> Result<(), Failure>;
    /// Shows the step that begins, or the result.
    fn progress(&mut self, text: &str);
    /// Shows a problem, before anything is done about it.
    fn problem(&mut self, problem: &Problem);
}

/// A takeover or its way back, as lists of effects.
#[derive(Clone, Debug)]
pub struct Takeover {
    /// Whether it must be checked first that kafka-node can start. If an interrupted takeover has already stopped a
    /// service, that was checked, and the node is down.
    pub needs_check: bool,
    pub(super) effects: Vec<Effect>,
    /// What follows if kafka-node fails to start.
    way_back: Vec<Effect>,
}

impl Takeover {
    /// The move to kafka-node; with `back`, to the old services.
    pub fn new(facts: &Facts, back: bool) -> Result<Takeover, Refusal> {
        if back && facts.recorded.is_empty() {
            return Err(Refusal::NoRecord);
        }
        // After an interrupted takeover, some services are only in its record.
        // The record is outdated if the operator has replaced a service since.
        let is_other = |running: &&OldService| {
            let recorded = facts.recorded.iter().find(|it| it.jvm.role == running.jvm.role);
            recorded.is_some_and(|it| (it.unit(), &it.jvm.properties) != (running.unit(), &running.jvm.properties))
        };
        let others = facts.running.iter().filter(is_other);
        if let Some(other) = others.clone().next().filter(|_| back) {
            return Err(Refusal::OtherService(other.jvm.role));
        }
        let all = others.chain(&facts.recorded).chain(&facts.running);
        let service = |role| all.clone().find(|it| it.jvm.role == role).cloned();
        let old: Vec<OldService> = Role::ALL.into_iter().filter_map(service).collect();
        if old.is_empty() {
            return Err(if facts.idle.is_empty() { Refusal::NoServices } else { Refusal::Idle(facts.idle.join(" ")) });
        }
        let all_run = facts.running.len() == old.len();
        let is_up = if back { facts.supervised } else { all_run };
        // A repeated command stops nothing, so it needs no lock.
        let is_done = !back && facts.supervised && facts.running.is_empty();
        let lock = (!is_done).then_some(if is_up { Effect::LockWhenSafe } else { Effect::TryLock });
        let begin = lock.into_iter().chain([Effect::WriteRecord(old.clone())]);
        // `systemctl disable` fails for a unit whose link it has deleted before.
        let mut present = old.clone();
        let is_disabled = |service: &&mut OldService| facts.disabled.iter().any(|unit| service.unit() == Some(unit));
        present.iter_mut().filter(is_disabled).for_each(|service| service.enable = None);
        let steps =
            if is_done { steps_beside_kafka_node(&present) } else { steps_to_kafka_node(&present, &facts.user) };
        let end = [Effect::AwaitOld, Effect::ReleaseLock, Effect::LiftLimits, Effect::DeleteRecord];
        let way_back = with_steps(steps_to_old(&old), end);
        let mut moved = old.clone();
        moved.iter_mut().filter_map(|service| service.ties.as_mut()).for_each(|ties| ties.stopped.clear());
        let update = (moved != old).then_some(Effect::UpdateRecord(moved));
        let switch = match back {
            true => way_back.clone(),
            false => with_steps(steps, update.into_iter().chain([Effect::AwaitKafkaNode])),
        };
        let removal = (back && is_up).then_some(Effect::RemoveTemporary);
        let effects = begin.chain(removal).chain(switch).collect();
        Ok(Takeover { needs_check: !back && all_run, effects, way_back })
    }

    /// The steps to which the operator agrees.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.effects.iter().filter_map(|effect| if let Effect::Step(step) = effect { Some(&**step) } else { None })
    }

    /// Whether the takeover waits until the node is safe to stop.
    pub fn needs_safety(&self) -> bool {
        self.effects.contains(&Effect::LockWhenSafe)
    }

    /// Executes the effects until one fails, and then those that follow this failure.
    ///
    /// # Errors
    /// The problem that decides the result. `site` has shown it already.
    pub fn carry_out(&self, site: &mut dyn Site) -> Result<(), Box<Problem>> {
        let Err(problem) = run(&self.effects, site) else { return Ok(()) };
        match (&problem.effect, &problem.failure) {
            // A lock of an earlier command, or of the supervisor, stays until the node is in sync.
            (Effect::LockWhenSafe | Effect::TryLock | Effect::WriteRecord(_), _) if site.may_have_acquired_lock() => {
                // A lock that stays is only a remark: the takeover has not begun either way.
                let _ = run(&[Effect::WithdrawLock], site);
            }
            (Effect::LockWhenSafe | Effect::TryLock | Effect::WriteRecord(_), _) => site.progress(
                "this node keeps the maintenance lock if it has it, until it is healthy under kafka-node, or a takeover in either direction is complete; to check: kafka-node lock show",
            ),
            (_, Failure::UnitFailed) => run(&self.way_back, site)?,
            // The operator chooses the direction.
            (_, Failure::Interrupted(_) | Failure::Unsafe | Failure::Error(_)) => {}
        }
        Err(problem)
    }
}

fn with_steps(steps: Vec<Step>, then: impl IntoIterator<Item = Effect>) -> Vec<Effect> {
    steps.into_iter().map(|step| Effect::Step(Box::new(step))).chain(then).collect()
}

fn run(effects: &[Effect], site: &mut dyn Site) -> Result<(), Box<Problem>> {
    for effect in effects {
        if let Effect::Step(step) = effect {
            site.progress(&step.to_string());
        }
        if let Err(failure) = site.execute(effect) {
            let problem = Box::new(Problem { effect: effect.clone(), failure });
            site.problem(&problem);
            return Err(problem);
        }
        match effect {
            Effect::AwaitKafkaNode => site.progress(
                "the takeover is complete, and the node is in sync; if you need the old services again: kafka-node takeover --back",
            ),
            Effect::DeleteRecord => site.progress("the node runs with the old services again, and is in sync"),
            _ => {}
        }
    }
    Ok(())
}

impl Problem {
    /// Whether the same command may succeed later, without a fix on this machine.
    pub fn is_temporary(&self) -> bool {
        matches!(self.failure, Failure::Interrupted(_) | Failure::Unsafe)
    }
}

/// What has happened, in which state the node is, and what to do.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.failure, &self.effect) {
            (Failure::Unsafe, _) => f.write_str(
                "nothing was changed: this node is still not safe to stop after the time in [stop] gate_limit; fix the reason above, then run the command again",
            ),
            (Failure::UnitFailed, _) => f.write_str(
                "kafka-node failed to start (see journalctl -u kafka-node); starting the old services again",
            ),
            (Failure::Interrupted(signal), Effect::AwaitKafkaNode) => write!(
                f,
                "interrupted by {signal}: stopped watching; kafka-node keeps running. To see its progress: kafka-node why"
            ),
            (Failure::Interrupted(signal), Effect::AwaitOld | Effect::ReleaseLock) => write!(
                f,
                "interrupted by {signal}: the old services run, but this node still has the maintenance lock; to release it: kafka-node takeover --back"
            ),
            (Failure::Interrupted(signal), Effect::LiftLimits) => write!(
                f,
                "interrupted by {signal}: the old services are in sync, but kafka-node's quota and throttles may still be set; to lift them: kafka-node takeover --back"
            ),
            // The only other waits are those for the lock.
            (Failure::Interrupted(signal), _) => write!(f, "interrupted by {signal}: nothing was changed"),
            (Failure::Error(error), Effect::LockWhenSafe | Effect::TryLock | Effect::WriteRecord(_)) => {
                write!(f, "nothing was changed: {error}")
            }
            (Failure::Error(error), Effect::WithdrawLock) => write!(
                f,
                "this node may still have the maintenance lock, because releasing it failed ({error}); to check: kafka-node lock show; \
                 to release the lock: kafka-node lock release --holder NAME --because TEXT"
            ),
            (Failure::Error(error), Effect::RemoveTemporary | Effect::Step(_) | Effect::UpdateRecord(_) | Effect::AwaitKafkaNode | Effect::AwaitOld) => write!(
                f,
                "a step failed, so the later steps were not run: {error}\n  help: fix the cause, then complete the takeover: kafka-node takeover; or return to the old services: kafka-node takeover --back"
            ),
            (Failure::Error(error), Effect::ReleaseLock | Effect::LiftLimits | Effect::DeleteRecord) => write!(
                f,
                "the old services are in sync, but releasing the maintenance lock or removing the record of the takeover failed: {error}\n  help: fix the cause, then run again: kafka-node takeover --back"
            ),
        }
    }
}
