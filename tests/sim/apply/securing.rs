//! `kafka-node apply` secures a running cluster, with ZooKeeper, with separate controllers and with combined nodes.
//! Meanwhile processes crash and stall, machines lose their power or are replaced, JVMs crash or fail in their new phase,
//! and one node may have the bundle of another authority. An operator removes and sets the key, edits other settings,
//! adds a node, pauses, resumes and aborts; automation runs `apply --yes`.
//!
//! Commands, planner and workers are the real ones, and so are the properties of each JVM in each phase (`settings`).
//! `jvm` is the model of what Kafka and ZooKeeper do with them, and `invariants/securing.rs` has the sentences that must
//! hold. `KAFKA_NODE_SIM_SECURING=n` sets the number of schedules, and `KAFKA_NODE_SIM_SECURING_SEED=n` prints the events
//! of one.
//!
//! Not simulated: partitions and clients; listeners of the operator; nodes that leave; files that differ between the
//! nodes; a bundle that becomes wrong during the change. A new machine starts only where it can learn its phase: with the
//! key in its files, and beside a cluster that responds.

#[path = "securing/checks.rs"]
mod checks;
#[path = "securing/flaws.rs"]
mod flaws;
#[path = "securing/jvm.rs"]
mod jvm;
#[path = "securing/machine.rs"]
mod machine;
#[path = "securing/operator.rs"]
mod operator;
#[path = "securing/schedule.rs"]
mod schedule;
#[path = "securing/settings.rs"]
mod settings;
#[path = "securing/site.rs"]
mod site;
#[path = "securing/world.rs"]
mod world;

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::apply::planning::{Known, Planned, Request, plan};
use kafka_node_core::apply::securing::phases::{self, Choice, LastReady};
use kafka_node_core::apply::tasks::of_duty;
use kafka_node_core::apply::worker::TasksOfDuty;
use kafka_node_core::config::Config;
use kafka_node_core::config::security::SecurityPhase::{self, Closed, Offered, Open, Used};
use kafka_node_core::model::Objection;
use kafka_node_core::model::Role;

use crate::invariants::Broken;
use crate::{from_environment, scaled};

use self::jvm::Jvm;
use self::settings::Settings;
use self::world::{Counts, World};

/// The code under test, in which `flaws` replaces a part.
#[derive(Clone, Copy)]
pub struct Decisions {
    plan: fn(&Config, &Request, &Known) -> Result<Planned, Vec<Objection>>,
    tasks: TasksOfDuty,
    choice: fn(SecurityPhase, SecurityPhase) -> Choice,
    reported: fn(SecurityPhase, &[LastReady]) -> [SecurityPhase; 2],
    of_new_machine: fn(SecurityPhase, &ApplyDoc) -> SecurityPhase,
    jvm: fn(Settings, Role) -> Jvm,
}

const REAL: Decisions = Decisions {
    plan,
    tasks: of_duty,
    choice: phases::choice,
    reported: phases::reported,
    of_new_machine: |by_ports, doc| phases::of_new_machine(by_ports, || Some(doc.clone())),
    jvm: Settings::jvm,
};

#[test]
fn schedules() {
    if let Some(seed) = from_environment("KAFKA_NODE_SIM_SECURING_SEED") {
        let mut world = World::new(seed, REAL);
        world.is_traced = true;
        schedule::run(world).unwrap();
        return;
    }
    let first = from_environment("KAFKA_NODE_SIM_FIRST").unwrap_or(0);
    let number = from_environment("KAFKA_NODE_SIM_SECURING").unwrap_or(scaled(1200));
    let mut counts = Counts::new();
    let mut failures = Vec::new();
    for seed in first..first + number {
        match schedule::run(World::new(seed, REAL)) {
            Ok(events) => events.into_iter().for_each(|(event, count)| *counts.entry(event).or_default() += count),
            Err(broken) => failures.push((seed, broken)),
        }
    }
    println!("sim: {number} schedules of securing: {counts:?}");
    if let Some((seed, Broken { invariant, seen })) = failures.first() {
        let seeds = Vec::from_iter(failures.iter().take(crate::MOST_FAILURES).map(|(seed, it)| (seed, it.invariant)));
        panic!(
            "seed {seed} broke `{invariant}`\n{seen}\nbroken seeds: {seeds:?}\n\
             replay: KAFKA_NODE_SIM_SECURING_SEED={seed} cargo test --test sim securing::schedules -- --nocapture"
        );
    }
    expect_reached(&counts, number);
}

/// Expects that the schedules have met each phase, order and fault often enough to find something.
fn expect_reached(counts: &Counts, schedules: u64) {
    let expect = |event: &'static str, phases: &[SecurityPhase], least: u64| {
        for phase in phases {
            let count = counts.get(&(event, *phase)).copied().unwrap_or_default();
            assert!(count >= least, "\"{event}\" happened {count} times in the phase {phase}, not {least} times");
        }
    };
    let usual = schedules / 10;
    for event in ["choice", "JVM crashes", "crash", "automation"] {
        expect(event, &SecurityPhase::ALL, usual);
    }
    expect("abort", &[Offered, Used], usual);
    expect("way back ends", &[Open], usual);
    expect("agreement", &[Used], usual);
    expect("end", &[Closed], usual);

    // The few schedules of a plain `cargo test` may miss these.
    let rare = schedules / 20;
    let of_machines = ["power cut of all nodes", "power cut of one node", "machine is replaced", "JVM goes back"];
    let of_processes = ["supervisor crashes", "stall"];
    let of_operator = ["key is removed", "key is set", "other edit", "pause", "resume", "abort"];
    for event in [&of_machines[..], &of_processes, &of_operator].concat() {
        expect(event, &SecurityPhase::ALL, rare);
    }
    expect("new node", &[Offered, Used], rare);
    expect("login is rejected", &[Offered], rare);
    expect("znodes are released", &[Used], rare);
    expect("znodes are protected", &[Closed], rare);
    expect("end", &[Open], rare);
}
