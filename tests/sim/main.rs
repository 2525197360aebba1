//! Simulation: the real `Supervisor` of one to five nodes with model JVMs and a model ensemble, in virtual time.
//!
//! One seed is one schedule: a cluster, its faults, the recovery until all nodes are ready, and sometimes a stop of all
//! nodes. No test sleeps, and the same seed always produces the same events.
//!
//! # States of the models
//! ```text
//! ZooKeeper:  Loads -> Listens -> Joined -> Stops                        (srvr: refused, not serving, serving with a quorum)
//! broker:     Loads -> Connects -> [Recovers] -> LoadsLogs -> Registers -> Serves -> Stops
//!             Connects exits after 18 s (code 1); Registers exits with code 1 if another session holds the registration (NodeExists);
//!             SIGTERM before Serves exits with code 1, and log recovery must start again; Stops hangs while there is no quorum, until
//!             kafka-node tells the broker that its session has expired
//! both:       healthy <-> frozen, traced, deadlocked, busy, on a slow or stalled disk, in a GC spiral (responding or not), in forced collections, starved
//! session:    held by a running broker -> (unclean exit, frozen, or disconnected from the quorum) -> expires 18 s later if there is
//!             a leader; the broker registers with a new session, or never if another broker has taken its id
//! quorum:     a majority of joined members that respond and are on the same side of the network, after an election
//! controller: like ZooKeeper; a broker has its session from Connects on, and waits there until its previous run is forgotten (5 s);
//!             SIGTERM before Serves exits with 143; Stops needs no quorum, because kafka-node has asked the controllers before
//! combined:   a broker whose controller listens after Loads and until the exit; Connects waits until that controller serves;
//!             a hang affects both roles, only the broker, or (without a restart) only the controller
//! supervisor: starts with the run record -> running <-> frozen -> dies, immediately or in the middle of a batch of actions
//! fence:      requested -> the session is closed, up to 5 s later; a running broker then registers with a new one
//! token:      free -> held by the session of a supervisor -> released, taken over by the next supervisor of the same node, or
//!             expired 10 s after its holder died or was disconnected
//! machine:    off -> on -> shutting down -> off; it may lose power at any time, and may be broken until an operator replaces it
//! presence:   an ephemeral znode of a supervisor; it remains for seconds if the supervisor did not close its session
//! replica:    in sync -> (its broker stops or loses its registration, unless it is the last one) -> behind -> in sync
//! ```
//! # Events
//! - JVMs: deaths by signals and exit codes; stops that are slow, flush, idle, spin, or survive SIGKILL;
//!   all kinds of hangs, of one JVM
//!   and of all brokers at once; brokers that lose their registration permanently; processes that cannot be started;
//!   findings before a start.
//! - Supervisors: killed, frozen, reloaded, killed between two actions; an event loop that is delayed; one or two stop
//!   requests.
//! - Machines and network: partitions, power cuts, frozen machines, clocks that differ, a second broker with the same
//!   id, reused pids.
//! - The watchdog: switched off; hangs that repeat beyond its budget; lookups that fail; a broker with the only in-sync
//!   replica.
//! - Messages: slow, lost, late (about runs that ended long ago), duplicated, or with a wrong report of a failure; a
//!   ZooKeeper session that cannot be opened; brokers that log their session late or never.
//! - Operators, in maintenance schedules: stops, reboots, reloads, rolling restarts, cluster stops, reassignments,
//!   deleted documents.
//! - Edits of the settings, with some of which a JVM exits, hangs or crashes: `settings.rs` runs schedules with them.
//! - Obstacles that never end, and that plain Kafka would not notice: `obstacles.rs` runs schedules with them.
//!
//! # Invariants
//! Each invariant is a function in `invariants/` whose name is the sentence. The invariants use records that are
//! independent of the supervisor: `observer.rs` for each supervisor, `history.rs` for the cluster. `health.rs` and
//! `requests.rs` contain what only the world knows. `mutants.rs` contains supervisors with one flaw each, to show that
//! the invariants can fail.
//!
//! # What is not simulated
//! - Maintenance schedules have three or five nodes with ZooKeeper, and no hung JVMs. The other schedules have no
//!   topics, no safety check before a stop, and no replies to the probes of other machines.
//! - No disk has records, a size or a speed, and only the supervisor of each node runs. `nodes` has a world with all that.
//! - The quorum is static; `nodes` has a dynamic one too.
//! - If no supervisor saw a run ready, and the run then hangs forever, the supervisor never restarts it, because it may
//!   recover. The world ends such hangs when the faults are over.
//! - In KRaft mode, no supervisor sees a broker vanish together with its machine, no other broker removes a broker from
//!   the list, and the model does not use that Kafka 3.9 lets a fenced broker return immediately.
//! - If messages are unreliable, a timeout that is reported late counts against a JVM even if its later responses were
//!   lost. Real probes reply once and in time.
//! - The effect of a signal on a pid that no longer belongs to the run: `tests/processes/process.rs` covers it.
//!
//! # Replay
//! `KAFKA_NODE_SIM_SEED=n cargo test --test sim replay -- --nocapture` prints all events of a seed.
//! `KAFKA_NODE_SIM_SCHEDULES=n` sets how many seeds `schedules` runs, `KAFKA_NODE_SIM_MAINTENANCE=n` how many
//! `maintenance_schedules` runs, and `KAFKA_NODE_SIM_COMBINED=n` how many `combined_schedules` runs.
//! `KAFKA_NODE_SIM_FIRST=n` skips the first n seeds of each. A seed that broke an invariant is added to `regressions/`
//! in the commit with the fix.

mod apply;
mod clock;
mod cluster_stop;
mod combined;
mod coverage;
mod driver;
mod ensemble;
mod health;
mod history;
mod invariants;
mod jvm;
mod moves;
mod mutants;
mod nodes;
mod observer;
mod obstacles;
mod operator;
mod probes;
mod processes;
mod record;
mod requests;
mod schedule;
mod settings;
mod sites;
mod stages;
mod store;
mod supervisors;
mod topics;
mod upgrade;
mod watchdog;
mod world;

use std::collections::BTreeMap;
use std::time::Instant;

use kafka_node_core::model::{BrokerId, NodeName, Rng, Role};

use crate::driver::Flaw;
use crate::invariants::Broken;
use crate::schedule::{FIRST_COMBINED_SEED, FIRST_MAINTENANCE_SEED, Kind, Schedule};
use crate::world::{Counts, Trace, World};

/// The two services of a node in the models. `Role::ZooKeeper` also means a controller where the quorum consists of
/// controllers: see [`slot`].
const ROLES: [Role; 2] = [Role::ZooKeeper, Role::Kafka];

/// A test ends after this number of broken seeds.
const MOST_FAILURES: usize = 20;

/// The index of a service on its node. A node has at most one quorum member, of either kind, and one broker.
fn slot(role: Role) -> usize {
    usize::from(role == Role::Kafka)
}

fn name(node: usize) -> NodeName {
    NodeName::new(["node1", "node2", "node3", "node4", "node5", "node6"][node])
}

fn broker_id(node: usize) -> BrokerId {
    BrokerId(node as i32 + 1)
}

fn from_environment(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// The share of all schedules that runs. `cargo xtask` sets a larger one.
fn percent() -> u64 {
    from_environment("KAFKA_NODE_SIM_PERCENT").unwrap_or(1)
}

/// How many of `full` schedules to run: at least one.
fn scaled(full: u64) -> u64 {
    (full * percent() / 100).max(1)
}

fn run(seed: u64, flaw: Option<Flaw>) -> Result<Counts, Broken> {
    World::new(seed, flaw, Trace::Off).run()
}

/// Runs the seeds, and returns their totals. A failure reports the first broken seed. For work on the models, it also
/// lists the seeds that break each invariant.
fn expect_all_hold(seeds: impl Iterator<Item = u64>) -> Counts {
    let (mut all, mut failures) = (Counts::default(), Vec::new());
    for seed in seeds {
        let counts = run(seed, None).unwrap_or_else(|broken| {
            failures.push((seed, broken));
            Counts::default()
        });
        if failures.len() == MOST_FAILURES {
            break;
        }
        all.events += counts.events;
        all.spawns += counts.spawns;
        all.permissions += counts.permissions;
        all.roll_steps += counts.roll_steps;
        all.lasted += counts.lasted;
    }
    let Some((first, broken)) = failures.first() else { return all };
    let mut seeds = BTreeMap::<&str, Vec<u64>>::new();
    failures.iter().for_each(|(seed, broken)| seeds.entry(broken.invariant).or_default().push(*seed));
    panic!("{}\nbroken seeds, at most {MOST_FAILURES}: {seeds:?}", report(*first, broken));
}

/// Runs a failed seed again with a trace, and describes the failure.
fn report(seed: u64, broken: &Broken) -> String {
    let mut world = World::new(seed, None, Trace::Kept);
    let same = if world.run().as_ref() == Err(broken) { "" } else { ", but only once: it is not deterministic" };
    let (Broken { invariant, seen }, views, schedule) = (broken, world.views(), &world.schedule);
    let trace = world.trace.make_contiguous().join("\n");
    format!(
        "seed {seed} broke `{invariant}`{same}\n{seen}\n\nschedule: {schedule:?}\n\nend of the trace:\n{trace}\n\n{views}\n\
         replay: KAFKA_NODE_SIM_SEED={seed} cargo test --test sim replay -- --nocapture\n"
    )
}

/// Runs `number` seeds from `first` on, and prints their totals.
fn run_schedules(first: u64, number: u64) -> Counts {
    let (first, began) = (first + from_environment("KAFKA_NODE_SIM_FIRST").unwrap_or(0), Instant::now());
    let counts = expect_all_hold(first..first + number);
    let seconds = began.elapsed().as_secs_f64();
    let rate = counts.events as f64 / seconds;
    println!("sim: {number} schedules from seed {first}, {counts:?}, {seconds:.1} s, {rate:.0} events/s");
    counts
}

#[test]
fn schedules() {
    run_schedules(0, from_environment("KAFKA_NODE_SIM_SCHEDULES").unwrap_or(scaled(10_000)));
}

#[test]
fn maintenance_schedules() {
    let number = from_environment("KAFKA_NODE_SIM_MAINTENANCE").unwrap_or(scaled(2000));
    let counts = run_schedules(FIRST_MAINTENANCE_SEED, number);
    assert!(counts.permissions > number / 4, "the safety check hardly ever lets a node go down");
}

#[test]
fn combined_schedules() {
    run_schedules(FIRST_COMBINED_SEED, from_environment("KAFKA_NODE_SIM_COMBINED").unwrap_or(scaled(800)));
}

/// A line of a file in `regressions/` starts with a seed. All other text is a comment.
#[test]
fn regressions_stay_fixed() {
    for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/regressions")).unwrap() {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
        expect_all_hold(text.lines().filter_map(|line| line.split_whitespace().next()?.parse().ok()));
    }
}

/// The first seeds whose schedules are of this kind.
fn seeds_of(kind: Kind, number: usize) -> impl Iterator<Item = u64> {
    (0..).filter(move |seed| Schedule::new(*seed, &mut Rng::new(*seed)).kind == kind).take(number)
}

#[test]
fn a_node_alone_for_long_and_then_the_others_all_become_ready_without_help() {
    expect_all_hold(seeds_of(Kind::Alone, 60));
}

#[test]
fn nodes_that_come_up_in_any_order_become_ready_and_stop_cleanly_where_they_can() {
    expect_all_hold(seeds_of(Kind::Calm, 100));
}

#[test]
fn the_same_seed_produces_the_same_events() {
    let story = |seed| {
        let mut world = World::new(seed, None, Trace::Kept);
        (world.run(), world.trace)
    };
    for seed in (0..20).chain((FIRST_MAINTENANCE_SEED..).take(10)).chain((FIRST_COMBINED_SEED..).take(5)) {
        assert_eq!(story(seed), story(seed), "seed {seed}");
    }
}

/// With `KAFKA_NODE_SIM_SEED`, this test is the command that a failure prints.
#[test]
fn a_replay_ends_like_the_run_without_a_trace() {
    let seed = from_environment("KAFKA_NODE_SIM_SEED").unwrap_or(0);
    let mut world = World::new(seed, None, Trace::Printed);
    println!("{:?}", world.schedule);
    let end = world.run();
    println!("{end:?}\n{}", world.views());
    assert_eq!(end, run(seed, None), "the trace changes seed {seed}");
    assert!(end.is_ok(), "seed {seed} broke an invariant");
}
