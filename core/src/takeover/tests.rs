//! Simulates moves in both directions. Each move is interrupted after every step by a kill or a reboot, again and
//! again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use crate::model::Role;

use super::service::{Jvm, OldService, ServiceManager};
use super::steps::{Executor, Step, UNIT, perform, steps_to_kafka_node, steps_to_old};

/// The two sides that can run the services, as indexes.
const OLD: usize = 0;
const NEW: usize = 1;
const ROLES: [Role; 2] = [Role::ZooKeeper, Role::Kafka];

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
    OldService { jvm, enable, data: data.iter().map(PathBuf::from).collect() }
}

fn units(data: &[&str]) -> Vec<OldService> {
    let unit = |role: Role| ServiceManager::Unit(format!("{role}.service"));
    ROLES.map(|role| service(role, unit(role), data)).to_vec()
}

/// The state of a node that a move changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    enabled: [bool; 2],
    /// Which services run, by side and role.
    runs: [[bool; 2]; 2],
    /// kafka-node runs, and starts the services that it can start.
    supervisor: bool,
    /// The side that owns the data; `None` if both sides run as the same user.
    owner: Option<usize>,
    /// The number of steps until the move is killed.
    left: usize,
}

impl World {
    fn step(&mut self, change: impl FnOnce(&mut World)) -> Result<(), String> {
        self.left = self.left.checked_sub(1).ok_or("killed")?;
        change(self);
        self.goes_on();
        Ok(())
    }

    /// Simulates what the machine does without a command, and checks the invariants.
    fn goes_on(&mut self) {
        let is_free = |world: &World, role: usize| !world.runs[OLD][role];
        if self.supervisor && self.may_use_data(NEW) {
            self.runs[NEW][0] |= is_free(self, 0);
            self.runs[NEW][1] |= is_free(self, 1) && self.runs[NEW][0];
        }
        let [old, new] = self.runs;
        assert!(!(old[0] && new[0] || old[1] && new[1]), "a service runs twice: {self:?}");
        assert!((old[0] || new[0]) || !(old[1] || new[1]), "a broker without its ZooKeeper: {self:?}");
        assert!(self.enabled[OLD] || self.enabled[NEW], "nothing starts with the machine: {self:?}");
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
            _ => self.runs[OLD][role] = self.may_use_data(OLD),
        }
    }

    fn boots(&mut self) {
        (self.runs, self.supervisor) = ([[false; 2]; 2], false);
        let enabled = self.enabled;
        for side in [OLD, NEW].into_iter().filter(|side| enabled[*side]) {
            [0, 1].into_iter().for_each(|role| self.start(side, role));
        }
        self.goes_on();
    }

    fn is_moved(&self, side: usize) -> bool {
        let mut runs = [[false; 2]; 2];
        runs[side] = [true; 2];
        self.runs == runs && self.enabled[side] && !self.enabled[1 - side] && self.may_use_data(side)
    }
}

impl Executor for World {
    fn run(&mut self, command: &[String]) -> Result<(), String> {
        let command: Vec<&str> = command.iter().map(String::as_str).collect();
        self.step(|world| match command.as_slice() {
            ["systemctl", verb, units @ ..] => {
                for unit in units.iter().filter(|unit| **unit != "--no-block") {
                    let side = usize::from(*unit == UNIT);
                    let role = usize::from(unit.starts_with("kafka"));
                    match *verb {
                        "enable" | "disable" => world.enabled[side] = *verb == "enable",
                        "start" => world.start(side, role),
                        "stop" if side == NEW => (world.supervisor, world.runs[NEW]) = (false, [false; 2]),
                        "stop" => world.runs[OLD][role] = false,
                        other => panic!("systemctl {other}"),
                    }
                }
            }
            ["kafka-node", "sweep", "--now"] => world.runs[NEW] = [false; 2],
            ["chown", _, _, owner, _] => world.owner = Some(usize::from(*owner == "kafka:kafka")),
            other => panic!("{other:?}"),
        })
    }

    fn stop_jvm(&mut self, jvm: &Jvm) -> Result<(), String> {
        self.step(|world| world.runs[OLD][usize::from(jvm.role == Role::Kafka)] = false)
    }

    fn start_jvm(&mut self, jvm: &Jvm) -> Result<(), String> {
        self.step(|world| world.runs[OLD][usize::from(jvm.role == Role::Kafka)] = true)
    }
}

/// Explores every state that a node can reach: runs either command, kills it after each number of steps, with and
/// without a reboot, and continues from the new state. `way` returns the steps to a side. Returns the number of states.
fn explore(owner: Option<usize>, way: impl Fn(usize) -> Vec<Step>) -> usize {
    let begin = World { enabled: [true, false], runs: [[true; 2], [false; 2]], supervisor: false, owner, left: 0 };
    let (mut seen, mut open) = (BTreeSet::from([begin.clone()]), vec![begin]);
    while let Some(world) = open.pop() {
        for side in [OLD, NEW] {
            for left in 0.. {
                let mut next = World { left, ..world.clone() };
                let done = perform(&way(side), &mut next, &mut |_| {}).is_ok();
                let mut rebooted = next.clone();
                rebooted.boots();
                for next in [next, rebooted] {
                    assert!(!done || next.is_moved(side), "done, and not moved: {next:?}");
                    let next = World { left: 0, ..next };
                    if seen.insert(next.clone()) {
                        open.push(next);
                    }
                }
                if done {
                    break;
                }
            }
        }
    }
    seen.len()
}

fn way(side: usize, old: &[OldService]) -> Vec<Step> {
    if side == NEW { steps_to_kafka_node(old, "kafka") } else { steps_to_old(old) }
}

#[test]
fn a_move_that_is_cut_off_anywhere_goes_on_or_back() {
    for (data, owner) in [(&["/data"][..], Some(OLD)), (&[], None)] {
        let seen = explore(owner, |side| way(side, &units(data)));
        assert!(seen > 10, "only {seen} states");
    }
}

/// If two adjacent steps are swapped, an invariant fails, except for pairs whose order does not matter.
#[test]
fn a_wrong_order_is_found_out() {
    let mut old = units(&[]);
    old[1].data.push("/data".into());
    let caught = |of: usize| -> Vec<usize> {
        let swapped = |at: usize| {
            let old = &old;
            move |side: usize| {
                let mut steps = way(side, old);
                if side == of {
                    steps.swap(at, at + 1);
                }
                steps
            }
        };
        let is_caught = |at: &usize| std::panic::catch_unwind(|| explore(Some(OLD), swapped(*at))).is_err();
        (0..way(of, &old).len() - 1).filter(is_caught).collect()
    };
    assert_eq!(caught(NEW), [0, 2, 3, 4]);
    assert_eq!(caught(OLD), [0, 4, 5]);
}

#[test]
fn the_deeds_are_shown_as_one_would_type_them() {
    let lines = |steps: Vec<Step>| steps.iter().map(Step::to_string).collect::<Vec<_>>();
    assert_eq!(
        lines(steps_to_kafka_node(&units(&[]), "kafka")),
        [
            "$ systemctl enable kafka-node.service",
            "$ systemctl disable zookeeper.service kafka.service",
            "$ systemctl stop kafka.service",
            "$ systemctl stop zookeeper.service",
            "$ systemctl start --no-block kafka-node.service",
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
        ]
    );
}
