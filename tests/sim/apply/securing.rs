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

use std::collections::BTreeMap;

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::apply::planning::{Known, Planned, Request, plan};
use kafka_node_core::apply::securing::phases::{self, Choice, LastReady};
use kafka_node_core::apply::tasks::of_duty;
use kafka_node_core::apply::worker::TasksOfDuty;
use kafka_node_core::config::Config;
use kafka_node_core::config::security::SecurityPhase::{self, Closed, Offered, Open, Used};
use kafka_node_core::model::Objection;
use kafka_node_core::model::Role;

use crate::coverage::Coverage;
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

/// The phases in which the schedules must meet an event, each with a seed that does.
type Expected = (&'static str, &'static [(SecurityPhase, u64)]);

const USUAL_EVENTS: &[Expected] = &[
    ("choice", &[(Open, 0), (Offered, 0), (Used, 0), (Closed, 0)]),
    ("JVM crashes", &[(Open, 0), (Offered, 0), (Used, 0), (Closed, 0)]),
    ("crash", &[(Open, 0), (Offered, 0), (Used, 0), (Closed, 0)]),
    ("automation", &[(Open, 0), (Offered, 0), (Used, 0), (Closed, 0)]),
    ("abort", &[(Offered, 0), (Used, 0)]),
    ("way back ends", &[(Open, 0)]),
    ("agreement", &[(Used, 0)]),
    ("end", &[(Closed, 0)]),
];

const RARE_EVENTS: &[Expected] = &[
    ("power cut of all nodes", &[(Open, 0), (Offered, 0), (Used, 3), (Closed, 2)]),
    ("power cut of one node", &[(Open, 0), (Offered, 0), (Used, 3), (Closed, 2)]),
    ("machine is replaced", &[(Open, 5), (Offered, 2), (Used, 6), (Closed, 2)]),
    ("JVM goes back", &[(Open, 12), (Offered, 0), (Used, 0), (Closed, 5)]),
    ("supervisor crashes", &[(Open, 0), (Offered, 0), (Used, 1), (Closed, 1)]),
    ("stall", &[(Open, 0), (Offered, 0), (Used, 0), (Closed, 2)]),
    ("key is removed", &[(Open, 3), (Offered, 0), (Used, 5), (Closed, 2)]),
    ("key is set", &[(Open, 7), (Offered, 0), (Used, 5), (Closed, 2)]),
    ("other edit", &[(Open, 7), (Offered, 0), (Used, 0), (Closed, 2)]),
    ("pause", &[(Open, 0), (Offered, 3), (Used, 0), (Closed, 2)]),
    ("resume", &[(Open, 0), (Offered, 0), (Used, 0), (Closed, 2)]),
    ("abort", &[(Open, 0), (Offered, 0), (Used, 0), (Closed, 5)]),
    ("new node", &[(Offered, 5), (Used, 10)]),
    ("login is rejected", &[(Offered, 1)]),
    ("znodes are released", &[(Used, 0)]),
    ("znodes are protected", &[(Closed, 6)]),
    ("end", &[(Open, 0)]),
];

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
    let mut by_seed = BTreeMap::new();
    let mut failures = Vec::new();
    for seed in first..first + number {
        match schedule::run(World::new(seed, REAL)) {
            Ok(events) => _ = by_seed.insert(seed, events),
            Err(broken) => failures.push((seed, broken)),
        }
    }
    if let Some((seed, broken)) = failures.first() {
        let seeds = Vec::from_iter(failures.iter().take(crate::MOST_FAILURES).map(|(seed, it)| (seed, it.invariant)));
        panic!("{}\nbroken seeds: {seeds:?}", report(*seed, broken));
    }

    let mut coverage = Coverage::new(by_seed, &expect_holds);
    println!("sim: {number} schedules of securing: {:?}", coverage.totals());
    for (events, one_in) in [(USUAL_EVENTS, 10), (RARE_EVENTS, 20)] {
        for (event, phases) in events {
            for (phase, seed) in *phases {
                coverage.expect((event, *phase), one_in, *seed);
            }
        }
    }
}

fn expect_holds(seed: u64) -> Counts {
    schedule::run(World::new(seed, REAL)).unwrap_or_else(|broken| panic!("{}", report(seed, &broken)))
}

fn report(seed: u64, Broken { invariant, seen }: &Broken) -> String {
    format!(
        "seed {seed} broke `{invariant}`\n{seen}\n\
         replay: KAFKA_NODE_SIM_SECURING_SEED={seed} cargo test --test sim securing::schedules -- --nocapture"
    )
}
