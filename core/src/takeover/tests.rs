//! Carries out takeovers in both directions on a model of a node. Each effect fails, is interrupted, or is the one
//! before which the command is killed; then the machine may reboot, and either command runs again, until no new state
//! is found.
//!
//! The model's cluster keeps its quorum without this node. Its kafka-node releases the lock only between two commands.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::model::Role;

use super::procedure::{Effect, Facts, Failure, Problem, Refusal, Site, Takeover};
use super::service::{Jvm, OldService, ServiceManager};
use super::steps::{Executor, Step, UNIT, steps_to_kafka_node, steps_to_old};
use super::ties::Ties;

/// The two sides that can run the services, as indexes.
const OLD: usize = 0;
const NEW: usize = 1;
const ROLES: [Role; 2] = [Role::ZooKeeper, Role::Kafka];
/// A unit that requires both old ones, and starts at each boot.
const APP: &str = "app.service";

fn service(role: Role, manager: ServiceManager, data: &[&str]) -> OldService {
    let properties = if role == Role::ZooKeeper { "/etc/zoo.cfg" } else { "/etc/server.properties" };
    let enable = if let ServiceManager::Unit(unit) = &manager { Some(unit.clone()) } else { None };
    let jvm = Jvm {
        role,
        pid: 812,
        start_time: 0,
        program: "/bin/java".into(),
        args: Vec::new(),
        class_path: Vec::new(),
        main_class: String::new(),
        properties: properties.into(),
        overrides: Vec::new(),
        environment: BTreeMap::new(),
        directory: "/".into(),
        user: String::new(),
        uid: 0,
        gid: 0,
        open_files: 0,
        output: PathBuf::new(),
        manager,
    };
    OldService { jvm, enable, data: data.iter().map(PathBuf::from).collect(), ties: None }
}

fn units(data: &[&str]) -> Vec<OldService> {
    let unit = |role: Role| ServiceManager::Unit(format!("{role}.service"));
    let ties = Some(Ties { stopped: [APP.to_owned()].into(), ..Ties::default() });
    ROLES.map(|role| OldService { ties: ties.clone(), ..service(role, unit(role), data) }).to_vec()
}

/// The state of a node that a takeover changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    enabled: [bool; 2],
    /// Which services run, by side and role.
    runs: [[bool; 2]; 2],
    /// kafka-node runs, and starts the services that it can start.
    supervisor: bool,
    /// The side that owns the data; `None` if both sides run as the same user.
    owner: Option<usize>,
    in_sync: bool,
    /// This node has the maintenance lock.
    lock: bool,
    record: bool,
    /// The drop-in of each old unit exists, and systemd has loaded it.
    drop_ins: [bool; 2],
    blocked: [bool; 2],
    app_runs: bool,
    /// The record says that the takeover may have stopped the application.
    app_recorded: bool,
    /// The cluster may have the brake or a throttle of this node's kafka-node.
    has_limits: bool,
}

impl World {
    fn facts(&self, old: &[OldService]) -> Facts {
        let mut running = Vec::from_iter(old.iter().zip(self.runs[OLD]).filter(|it| it.1).map(|it| it.0.clone()));
        running.iter_mut().filter(|_| !self.app_runs).for_each(|it| it.ties = Some(Ties::default()));
        let mut recorded = if self.record { old.to_vec() } else { Vec::new() };
        recorded
            .iter_mut()
            .filter(|_| !self.app_recorded && !self.app_runs)
            .for_each(|it| it.ties = Some(Ties::default()));
        let disabled = old.iter().filter(|_| !self.enabled[OLD]).filter_map(|it| it.enable.clone()).collect();
        Facts { recorded, running, disabled, idle: Vec::new(), supervised: self.supervisor, user: "kafka".to_owned() }
    }

    /// Simulates what the machine does without a command, and checks the invariants.
    fn goes_on(&mut self) {
        let is_free = |world: &World, role: usize| !world.runs[OLD][role];
        if self.supervisor && self.may_use_data(NEW) {
            self.runs[NEW][0] |= is_free(self, 0);
            self.runs[NEW][1] |= is_free(self, 1) && self.runs[NEW][0];
        }
        self.has_limits |= self.supervisor;
        let [old, new] = self.runs;
        assert!(!(old[0] && new[0] || old[1] && new[1]), "a service runs twice: {self:?}");
        assert!((old[0] || new[0]) || !(old[1] || new[1]), "a broker without its ZooKeeper: {self:?}");
        assert!(self.enabled[OLD] || self.enabled[NEW], "nothing starts with the machine: {self:?}");
        assert!(self.record || self.is_moved(OLD), "no record for the way back: {self:?}");
        for side in [OLD, NEW] {
            assert!(self.runs[side] == [false; 2] || self.may_use_data(side), "on foreign data: {self:?}");
        }
    }

    fn may_use_data(&self, side: usize) -> bool {
        self.owner.is_none_or(|owner| owner == side)
    }

    fn start(&mut self, side: usize, role: usize) {
        match side {
            // If kafka-node cannot write its data, it exits and is not restarted. If a port is in use, it waits.
            NEW => self.supervisor = self.may_use_data(NEW),
            _ if self.blocked[role] && self.enabled[NEW] => {}
            _ => self.runs[OLD][role] = self.may_use_data(OLD),
        }
    }

    fn start_app(&mut self) {
        [0, 1].into_iter().for_each(|role| self.start(OLD, role));
        self.app_runs = true;
    }

    fn boots(&mut self) {
        (self.runs, self.supervisor, self.in_sync) = ([[false; 2]; 2], false, false);
        let enabled = self.enabled;
        self.blocked = self.drop_ins;
        for side in [OLD, NEW].into_iter().filter(|side| enabled[*side]) {
            [0, 1].into_iter().for_each(|role| self.start(side, role));
        }
        self.start_app();
        assert!(!self.supervisor || self.runs[OLD] == [false; 2], "a boot starts both sides: {self:?}");
        self.goes_on();
    }

    /// Later, a node that runs is in sync, and kafka-node has released its lock.
    fn settles(&mut self) {
        self.in_sync = self.runs.contains(&[true; 2]);
        self.lock &= self.runs[NEW] != [true; 2];
    }

    fn is_moved(&self, side: usize) -> bool {
        let mut runs = [[false; 2]; 2];
        runs[side] = [true; 2];
        self.runs == runs && self.enabled[side] && !self.enabled[1 - side] && self.may_use_data(side)
    }
}

/// What happens to one effect.
#[derive(Clone, Debug, PartialEq)]
enum Fate {
    Done,
    /// The command is killed before the effect.
    Killed,
    Fails(Failure),
    /// The effect changes the world, but reports a failure.
    FailsLate(Failure),
}

/// One command on the model.
struct Command {
    world: World,
    /// kafka-node exits at its start.
    refuses: bool,
    unit_failed: bool,
    /// This command has run the safety check.
    is_safe: bool,
    /// The fate of each effect in turn. Further effects are done.
    fates: Vec<Fate>,
    next: usize,
    /// The other fates that those further effects could have had.
    alternatives: Vec<Vec<Fate>>,
    has_stepped: bool,
    has_acquired: bool,
    has_named_lock: bool,
    problems: Vec<Problem>,
}

impl Command {
    fn is_killed(&self) -> bool {
        self.fates[..self.next].contains(&Fate::Killed)
    }

    /// Makes `change`, or not, as the next fate says. `failures` are those that the real effect can have.
    fn attempt(&mut self, failures: &[Failure], change: impl FnOnce(&mut Command)) -> Result<(), Failure> {
        if self.is_killed() {
            return Err(error());
        }
        if self.next == self.fates.len() {
            let failing = failures.iter().flat_map(|it| [Fate::Fails(it.clone()), Fate::FailsLate(it.clone())]);
            self.alternatives.extend(failing.chain([Fate::Killed]).map(|fate| [&self.fates[..], &[fate]].concat()));
            self.fates.push(Fate::Done);
        }
        let (fate, before) = (self.fates[self.next].clone(), self.world);
        self.next += 1;
        if matches!(fate, Fate::Done | Fate::FailsLate(_)) {
            change(self);
            self.world.goes_on();
        }
        for side in [OLD, NEW].into_iter().filter(|side| self.world.runs[*side] < before.runs[*side]) {
            assert!(self.world.lock, "a stop without the lock: {before:?}");
            assert!(self.is_safe || before.runs[side] != [true; 2], "a stop without the safety check: {before:?}");
            self.world.in_sync = false;
        }
        match fate {
            Fate::Done => Ok(()),
            Fate::Killed => Err(error()),
            Fate::Fails(failure) | Fate::FailsLate(failure) => Err(failure),
        }
    }

    fn take_lock(&mut self) {
        self.has_acquired |= !self.world.lock;
        self.world.lock = true;
    }

    fn step(&mut self, change: impl FnOnce(&mut Command)) -> Result<(), String> {
        self.has_stepped = true;
        self.attempt(&[error()], change).map_err(|_| "failed".to_owned())
    }

    fn await_side(&mut self, side: usize) -> Result<(), Failure> {
        assert!(self.is_killed() || self.world.runs[side] == [true; 2], "a wait for ever: {:?}", self.world);
        self.attempt(&[CTRL_C], |it| it.world.in_sync = true)
    }
}

const CTRL_C: Failure = Failure::Interrupted("SIGINT");

fn error() -> Failure {
    Failure::Error("failed".to_owned())
}

impl Site for Command {
    fn may_have_acquired_lock(&self) -> bool {
        self.has_acquired
    }

    fn execute(&mut self, effect: &Effect) -> Result<(), Failure> {
        match effect {
            Effect::LockWhenSafe => {
                self.attempt(&[error(), CTRL_C, Failure::Unsafe], Command::take_lock)?;
                self.is_safe = true;
                Ok(())
            }
            Effect::TryLock => self.attempt(&[error(), CTRL_C], Command::take_lock),
            Effect::WithdrawLock => self.attempt(&[error()], |it| it.world.lock = false),
            Effect::WriteRecord(old) | Effect::UpdateRecord(old) => self.attempt(&[error()], |it| {
                it.world.record = true;
                it.world.app_recorded = old.iter().flat_map(|it| &it.ties).any(|ties| !ties.stopped.is_empty());
            }),
            Effect::RemoveTemporary => Ok(()),
            Effect::Step(step) => step.perform(self).map_err(Failure::Error),
            Effect::AwaitKafkaNode if self.unit_failed => self.attempt(&[CTRL_C], |_| {}).and(Err(Failure::UnitFailed)),
            Effect::AwaitKafkaNode => self.await_side(NEW),
            Effect::AwaitOld => self.await_side(OLD),
            Effect::ReleaseLock => self.attempt(&[error(), CTRL_C], |Command { world, .. }| {
                assert!(world.in_sync, "the lock is released too early: {world:?}");
                world.lock = false;
            }),
            Effect::LiftLimits => self.attempt(&[CTRL_C], |it| it.world.has_limits = false),
            Effect::DeleteRecord => self.attempt(&[error()], |Command { world, .. }| {
                assert!(!world.has_limits, "without the record, the way back cannot lift the limits: {world:?}");
                assert!(!world.lock, "without the record, the way back cannot release the lock: {world:?}");
                world.record = false;
            }),
        }
    }

    fn progress(&mut self, text: &str) {
        self.has_named_lock |= text.contains("keeps the maintenance lock");
    }

    fn problem(&mut self, problem: &Problem) {
        self.problems.push(problem.clone());
    }
}

impl Executor for Command {
    fn run(&mut self, command: &[String]) -> Result<(), String> {
        let command: Vec<&str> = command.iter().map(String::as_str).collect();
        self.step(|Command { world, refuses, unit_failed, .. }| match command.as_slice() {
            ["systemctl", "daemon-reload"] => world.blocked = world.drop_ins,
            ["systemctl", "start", _, APP] => world.start_app(),
            ["systemctl", _, helper, ..] if helper.starts_with("kafka-node-") => {}
            ["systemctl", verb, units @ ..] => {
                for unit in units.iter().filter(|unit| **unit != "--no-block") {
                    let side = usize::from(*unit == UNIT);
                    let role = usize::from(unit.starts_with("kafka"));
                    match *verb {
                        "enable" | "disable" => world.enabled[side] = *verb == "enable",
                        "start" if side == NEW && *refuses => *unit_failed = !world.supervisor,
                        "start" => world.start(side, role),
                        "stop" if side == NEW => (world.supervisor, world.runs[NEW]) = (false, [false; 2]),
                        "stop" => {
                            world.app_runs &= !world.runs[OLD][role];
                            world.runs[OLD][role] = false;
                        }
                        other => panic!("systemctl {other}"),
                    }
                }
            }
            ["kafka-node", "sweep", "--now"] => world.runs[NEW] = [false; 2],
            ["chown", _, _, owner, _] => world.owner = Some(usize::from(*owner == "kafka:kafka")),
            other => panic!("{other:?}"),
        })
    }

    fn set_drop_in(&mut self, path: &Path, text: Option<&str>) -> Result<(), String> {
        let role = usize::from(path.starts_with("/etc/systemd/system/kafka.service.d"));
        self.step(|it| it.world.drop_ins[role] = text.is_some())
    }

    fn stop_jvm(&mut self, jvm: &Jvm) -> Result<(), String> {
        self.step(|it| it.world.runs[OLD][usize::from(jvm.role == Role::Kafka)] = false)
    }

    fn start_jvm(&mut self, jvm: &Jvm) -> Result<(), String> {
        self.step(|it| it.world.runs[OLD][usize::from(jvm.role == Role::Kafka)] = true)
    }
}

/// Carries out the move to `side` with every possible fate of its effects, checks each result, and returns the states
/// in which it leaves the node.
fn outcomes(world: World, takeover: &Takeover, side: usize, refuses: bool) -> Vec<World> {
    let (mut open, mut found) = (vec![Vec::new()], Vec::new());
    while let Some(fates) = open.pop() {
        let mut command = Command {
            world,
            refuses,
            unit_failed: false,
            is_safe: false,
            fates,
            next: 0,
            alternatives: Vec::new(),
            has_stepped: false,
            has_acquired: false,
            has_named_lock: false,
            problems: Vec::new(),
        };
        let result = takeover.carry_out(&mut command).map_err(|problem| *problem);
        if !command.is_killed() {
            check_result(world, side, &command, result);
        }
        open.append(&mut command.alternatives);
        found.push(command.world);
    }
    found
}

fn check_result(before: World, side: usize, command: &Command, result: Result<(), Problem>) {
    let Command { world, fates, problems, .. } = command;
    let story = || format!("to side {side} from {before:?} with {fates:?}: {result:?}, {world:?}");
    if fates.iter().all(|fate| *fate == Fate::Done) {
        let (side, failure) = if command.unit_failed { (OLD, Some(&Failure::UnitFailed)) } else { (side, None) };
        assert_eq!(result.as_ref().err().map(|it| &it.failure), failure, "{}", story());
        assert!(world.is_moved(side) && world.in_sync && world.app_runs, "done, and not moved: {}", story());
        let is_repeated = side == NEW && before.supervisor && before.runs[OLD] == [false; 2];
        let lock = if is_repeated { before.lock } else { side == NEW };
        assert_eq!([world.lock, world.record], [lock, side == NEW], "{}", story());
        assert_eq!([world.drop_ins, world.blocked], [[side == NEW; 2]; 2], "{}", story());
        return;
    }
    let (withdrawals, others): (Vec<_>, Vec<_>) = problems.iter().partition(|it| it.effect == Effect::WithdrawLock);
    assert!(result.is_err() && result.as_ref().err() == others.last().copied(), "a hidden failure: {}", story());
    if result.as_ref().is_err_and(|it| matches!(it.effect, Effect::LockWhenSafe | Effect::TryLock)) {
        assert_eq!(World { lock: before.lock, ..*world }, before, "something was changed: {}", story());
    }
    if !command.has_stepped && before.lock {
        assert!(world.lock, "a node that may not be in sync loses its lock: {}", story());
        assert!(command.has_named_lock, "the lock is not mentioned: {}", story());
    } else if !command.has_stepped {
        assert!(!world.lock || !withdrawals.is_empty(), "the lock is leaked: {}", story());
    }
}

/// Explores every state that a node can reach, and returns their number. `edit` may change the effects of the move to
/// a side.
fn explore(old: &[OldService], edit: impl Fn(usize, &mut Vec<Effect>)) -> usize {
    let owner = old.iter().any(|service| !service.data.is_empty()).then_some(OLD);
    let begin = World {
        enabled: [true, false],
        runs: [[true; 2], [false; 2]],
        supervisor: false,
        owner,
        in_sync: true,
        lock: false,
        record: false,
        drop_ins: [false; 2],
        blocked: [false; 2],
        app_runs: true,
        app_recorded: false,
        has_limits: false,
    };
    let (mut seen, mut open) = (BTreeSet::from([begin]), vec![begin]);
    while let Some(world) = open.pop() {
        let (mut rebooted, mut settled) = (world, world);
        rebooted.boots();
        settled.settles();
        let mut found = vec![rebooted, settled];
        for (side, refuses) in [(OLD, false), (NEW, false), (NEW, true)] {
            match Takeover::new(&world.facts(old), side == OLD) {
                Ok(mut takeover) => {
                    edit(side, &mut takeover.effects);
                    found.extend(outcomes(world, &takeover, side, refuses));
                }
                Err(refusal) => assert!(refusal == Refusal::NoRecord && world.is_moved(OLD), "{refusal}: {world:?}"),
            }
        }
        open.extend(found.into_iter().filter(|next| seen.insert(*next)));
    }
    seen.len()
}

#[test]
fn a_move_that_fails_or_is_cut_off_anywhere_goes_on_or_back() {
    for data in [&["/data"][..], &[]] {
        let seen = explore(&units(data), |_, _| {});
        assert!(seen > 20, "only {seen} states");
    }
}

/// If two adjacent effects are swapped, an invariant fails, except for pairs whose order does not matter.
#[test]
fn a_wrong_order_is_found_out() {
    let mut old = units(&[]);
    old[1].data.push("/data".into());
    let harmless = |of: usize| -> Vec<usize> {
        let facts = Facts {
            recorded: old.clone(),
            running: Vec::new(),
            disabled: Vec::new(),
            idle: Vec::new(),
            supervised: false,
            user: String::new(),
        };
        let effects = Takeover::new(&facts, of == OLD).expect("a takeover").effects;
        let is_harmless = |at: &usize| {
            // A repeated command may have fewer effects.
            let swap = |side: usize, edited: &mut Vec<Effect>| {
                // The model has no settings.
                edited.retain(|effect| *effect != Effect::RemoveTemporary);
                if side == of && edited.len() == effects.len() {
                    edited.swap(*at, at + 1);
                }
            };
            std::panic::catch_unwind(|| explore(&old, swap)).is_ok()
        };
        (0..effects.len() - 1).filter(is_harmless).collect()
    };
    // A drop-in has no effect before kafka-node is enabled, and a boot loads it too. The old units may be disabled before
    // or after the broker's stop. The application and the last write of the record need not wait for kafka-node.
    assert_eq!(harmless(NEW), [1, 2, 4, 6, 10, 12]);
    // The record exists already. kafka-node may be disabled before or after its stop, and in the model it leaves no JVM
    // to sweep. The application starts what it needs, and the cleaning up may be in any order. The limits do not
    // depend on the lock.
    assert_eq!(harmless(OLD), [1, 3, 4, 5, 8, 9, 10, 12, 13, 14, 16]);
}

#[test]
fn only_a_first_takeover_is_checked_and_only_a_node_that_is_up_waits() {
    let old = units(&[]);
    let needs = |recorded: &[OldService], running: &[OldService], supervised, back| {
        let facts = Facts {
            recorded: recorded.to_vec(),
            running: running.to_vec(),
            disabled: Vec::new(),
            idle: Vec::new(),
            supervised,
            user: String::new(),
        };
        Takeover::new(&facts, back).map(|it| (it.needs_check, it.needs_safety()))
    };
    assert_eq!(needs(&[], &old, false, false), Ok((true, true)));
    assert_eq!(needs(&old, &old[..1], false, false), Ok((false, false)));
    assert_eq!(needs(&old, &[], true, true), Ok((false, true)));
    assert_eq!(needs(&old, &old, false, true), Ok((false, false)));
    assert_eq!(needs(&[], &[], true, false), Err(Refusal::NoServices));
    assert_eq!(needs(&[], &old, false, true), Err(Refusal::NoRecord));
}

#[test]
fn a_service_that_has_replaced_the_recorded_one_is_the_one_that_counts() {
    let running = vec![service(Role::Kafka, ServiceManager::Unit("plain.service".to_owned()), &[])];
    let facts = Facts {
        recorded: units(&[]),
        running,
        disabled: Vec::new(),
        idle: Vec::new(),
        supervised: false,
        user: String::new(),
    };
    let steps = Vec::from_iter(Takeover::new(&facts, false).expect("a takeover").steps().map(Step::to_string));
    assert!(steps.contains(&"$ systemctl stop plain.service".to_owned()), "{steps:?}");
    assert_eq!(Takeover::new(&facts, true).err(), Some(Refusal::OtherService(Role::Kafka)));
}

#[test]
fn a_node_whose_old_unit_is_stopped_is_not_taken_for_a_new_one() {
    let idle = vec!["kafka.service".to_owned()];
    let facts =
        Facts { recorded: vec![], running: vec![], disabled: vec![], idle, supervised: false, user: String::new() };
    assert_eq!(Takeover::new(&facts, false).err(), Some(Refusal::Idle("kafka.service".to_owned())));
}

#[test]
fn a_repeated_takeover_stops_nothing() {
    let (recorded, disabled) = (units(&["/data"]), ROLES.map(|role| format!("{role}.service")).into());
    let facts =
        Facts { recorded, running: Vec::new(), disabled, idle: Vec::new(), supervised: true, user: String::new() };
    let steps = String::from_iter(Takeover::new(&facts, false).expect("a takeover").steps().map(Step::to_string));
    assert!(
        steps.contains("Condition") && !["stop", "chown", "disable"].iter().any(|it| steps.contains(it)),
        "{steps}"
    );
}

#[test]
fn the_effects_are_shown_as_one_would_type_them() {
    let lines = |steps: Vec<Step>| steps.iter().map(Step::to_string).collect::<Vec<_>>();
    let block = "kafka-node.conf: ConditionPathExists=!/etc/systemd/system/multi-user.target.wants/kafka-node.service, \
                 After=kafka-node.service";
    assert_eq!(
        lines(steps_to_kafka_node(&units(&[]), "kafka")),
        [
            &format!("write /etc/systemd/system/kafka.service.d/{block}"),
            &format!("write /etc/systemd/system/zookeeper.service.d/{block}"),
            "$ systemctl daemon-reload",
            "$ systemctl enable kafka-node.service",
            "$ systemctl disable zookeeper.service kafka.service",
            "$ systemctl stop kafka.service",
            "$ systemctl stop zookeeper.service",
            "$ systemctl start --no-block kafka-node.service",
            "$ systemctl start --no-block app.service",
        ]
    );
    let by_hand = [service(Role::Kafka, ServiceManager::None, &["/data/a", "/data/b"])];
    assert_eq!(
        lines(steps_to_kafka_node(&by_hand, "kafka")),
        [
            "$ systemctl enable kafka-node.service",
            "$ kill -TERM 812  # stop kafka, and wait until it has exited",
            "$ chown --recursive --no-dereference kafka:kafka /data/a",
            "$ chown --recursive --no-dereference kafka:kafka /data/b",
            "$ systemctl start --no-block kafka-node.service",
        ]
    );
    assert_eq!(
        lines(steps_to_old(&by_hand)),
        [
            "$ systemctl disable kafka-node.service",
            "$ systemctl stop kafka-node.service",
            "$ kafka-node sweep --now",
            "$ chown --recursive --no-dereference 0:0 /data/a",
            "$ chown --recursive --no-dereference 0:0 /data/b",
            "start kafka with /etc/server.properties, as before",
            "$ systemctl disable kafka-node-backup.timer kafka-node-reboot.timer",
            "$ systemctl stop kafka-node-backup.timer kafka-node-reboot.timer kafka-node-setup.socket kafka-node-reboot.path \
             kafka-node-reload.path kafka-node-sweep.service",
        ]
    );
}

#[test]
fn the_way_back_deletes_temporary_settings_before_its_first_step_if_the_node_is_up() {
    let effects = |supervised| {
        let facts = Facts {
            recorded: units(&[]),
            running: Vec::new(),
            disabled: Vec::new(),
            idle: Vec::new(),
            supervised,
            user: "kafka".to_owned(),
        };
        Takeover::new(&facts, true).unwrap().effects
    };
    assert!(matches!(effects(true)[..], [Effect::LockWhenSafe, Effect::WriteRecord(_), Effect::RemoveTemporary, ..]));
    assert!(!effects(false).contains(&Effect::RemoveTemporary));
}
