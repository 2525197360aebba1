//! `kafka-node stop --cluster` in the layouts that the maintenance schedules lack, and with a node that misses it.

use kafka_node_core::config::Gate;
use kafka_node_core::model::{ReadinessLevel, Rng, Role, Roles};

use crate::clock::{MIN, SEC, Time};
use crate::operator::Operation;
use crate::schedule::{FIRST_MAINTENANCE_SEED, Fault, Kind, NodePlan, ReplyFaults, Schedule};
use crate::world::{Trace, World};

/// Every node is healthy by then.
const ORDER_AT: Time = 5 * MIN;
const ORDER: Fault = Fault::Operator(Operation::ClusterStop);

fn run_until(schedule: Schedule, rng: Rng, end: Time) -> World {
    let mut world = World::of(schedule, rng, None, Trace::Kept);
    if let Err(broken) = world.run_until(end) {
        panic!("{broken:?}\n{}", story(&mut world));
    }
    world
}

fn story(world: &mut World) -> String {
    format!("{:?}\n{}", world.schedule, world.trace.make_contiguous().join("\n"))
}

/// The slowest broker of the model needs 6 minutes for its stop. One that hangs is ended only by the grace period.
#[test]
fn all_nodes_stop_cleanly_before_the_grace_period_ends_wherever_zookeeper_runs() {
    let [server, broker] = [Role::ZooKeeper, Role::Kafka].map(Roles::only);
    let both = Roles::BOTH;
    let layouts: [&[Roles]; 4] = [
        &[server, broker, broker],
        &[both, broker, broker],
        &[server, server, server, broker, broker],
        &[server, server, both],
    ];
    for (layout, seed) in layouts.into_iter().flat_map(|layout| (0..10).map(move |seed| (layout, seed))) {
        let mut rng = Rng::new(seed);
        let any = Schedule::new(seed, &mut rng);
        let plan = |roles: &Roles| NodePlan {
            roles: *roles,
            combined: false,
            first_on: rng.below(20 * SEC),
            offset: rng.below(MIN),
            dirty: false,
        };
        let schedule = Schedule {
            kind: Kind::Calm,
            quorum: Role::ZooKeeper,
            nodes: layout.iter().map(plan).collect(),
            level: ReadinessLevel::Serving,
            grace: 10 * MIN,
            gate: Gate::Shutdown,
            gate_limit: 15 * MIN,
            reply_faults: ReplyFaults::default(),
            faults: vec![(ORDER_AT, ORDER)],
            heal_at: 60 * MIN,
            ..any
        };
        let mut world = run_until(schedule, rng, ORDER_AT + 8 * MIN);
        let left = world.mask(|node| world.nodes[node].alive.is_some() || world.nodes[node].dirty);
        assert!(left == 0, "seed {seed}: the nodes {left:05b} run, or were killed\n{}", story(&mut world));
    }
}

#[test]
fn a_node_that_has_missed_the_stop_keeps_running_when_the_others_start_again() {
    for seed in (FIRST_MAINTENANCE_SEED..).take(10) {
        let mut rng = Rng::new(seed);
        let faults = vec![(ORDER_AT - 20 * SEC, Fault::NoSession { node: 0, lasts: 10 * MIN }), (ORDER_AT, ORDER)];
        let schedule = Schedule { faults, interrupts: 0, heal_at: ORDER_AT + 8 * MIN, ..Schedule::new(seed, &mut rng) };
        let mut world = run_until(schedule, rng, Time::MAX);
        let followed = world.mask(|node| !world.history.nodes[node].followed.is_empty());
        assert!(followed == world.mask(|node| node != 0), "seed {seed}: {followed:05b}\n{}", story(&mut world));
    }
}
