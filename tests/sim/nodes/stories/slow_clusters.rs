//! Clusters whose machines reply late, or are starved. The model's Kafka serves in all of them, so ours should too.
//!
//! Where a time limit still prevents that, the test names the case and the limit, and expects the failure. So a better
//! limit fails the test until its exception is gone.

use kafka_node_core::cluster::documents::roll::{RollState, StepState};
use kafka_node_core::model::{Automatic, RollVerb, WaitReason};
use kafka_node_core::node::Input;
use kafka_node_core::supervisor::{Action, Event};

use crate::clock::{MIN, MS, SEC, Time};
use crate::nodes::program::guard::{Decisions, REAL};
use crate::nodes::schedule::Slowness::{Late, Starved};
use crate::nodes::schedule::Step::{Pass, Reboot, Repair, Roll, Slow, Stop, StopCluster};
use crate::nodes::schedule::{Cluster, Kind, Slowness};
use crate::nodes::world::World;
use crate::percent;

const ZOOKEEPER: Kind = Kind::MAIN[0];
const SEPARATE: Kind = Kind::MAIN[1];
const COMBINED: Kind = Kind::MAIN[2];
const SLIGHTLY_LATE: Slowness = Late(600 * MS);
const GATE_LIMIT: Time = MIN;

#[derive(Clone, Copy, Debug)]
struct Case {
    kind: Kind,
    slowness: Slowness,
    is_secured: bool,
}

impl Case {
    /// With the smallest share of schedules, each slowness meets one kind of cluster.
    fn tried() -> Vec<Case> {
        let each = [
            Case::plain(SEPARATE, SLIGHTLY_LATE),
            Case { is_secured: true, ..Case::plain(ZOOKEEPER, SLIGHTLY_LATE) },
            Case::plain(ZOOKEEPER, Late(2 * SEC)),
            Case::plain(COMBINED, Late(5 * SEC)),
            Case::plain(COMBINED, Starved),
        ];
        if percent() == 1 {
            return each.to_vec();
        }
        Kind::MAIN.into_iter().flat_map(|kind| each.map(|case| Case { kind, ..case })).collect()
    }

    fn plain(kind: Kind, slowness: Slowness) -> Case {
        Case { kind, slowness, is_secured: false }
    }

    fn round_trip(self) -> Time {
        match self.slowness {
            Late(round_trip) => round_trip,
            Starved => 0,
        }
    }

    /// The time for a start or a stop. A broker waits 90 s for a ZooKeeper that only kafka-node cannot read.
    fn patience(self) -> Time {
        if self.slowness == SLIGHTLY_LATE { MIN } else { 5 * MIN }
    }

    /// A supervisor gives up on the active controller where real brokers do, and so does not start its own.
    fn misses_active_controller(self) -> bool {
        self.kind == SEPARATE && self.round_trip() >= 2 * SEC
    }

    /// A new session of a follower takes longer than a real broker waits for it.
    fn misses_zookeeper(self) -> bool {
        self.kind == ZOOKEEPER && self.round_trip() >= 5 * SEC
    }

    /// New connections to the topic and its first read take longer than `SLOW_REQUEST`.
    fn misses_documents(self) -> bool {
        self.misses_zookeeper() || (self.kind.is_kraft() && (self.round_trip() >= 2 * SEC || self.is_secured))
    }

    fn cluster(self) -> Cluster {
        let settings = "stop.gate_limit = '60s'";
        Cluster { is_secured: self.is_secured, settings, ..Cluster::new(self.kind, 3) }.with_topic("events", 3, |_| {})
    }

    fn healthy(self) -> World {
        let mut world = World::started(&self.cluster(), 0);
        world.wait(30 * SEC);
        world
    }

    fn slowed(self, mut world: World) -> World {
        world.go(&[0, 1, 2].map(|node| Slow(node, self.slowness)));
        world
    }

    #[track_caller]
    fn expect(self, world: &World, has_succeeded: bool, is_exception: bool) {
        assert!(has_succeeded || is_exception, "{self:?}: {world}");
        assert!(!has_succeeded || !is_exception, "{self:?} works now, so remove its exception");
        assert!(!has_acted(world), "{self:?}: {:?}: {world}", world.counts.acted);
    }
}

fn comes_true(world: &mut World, within: Time, is_true: impl Fn(&World) -> bool) -> bool {
    let end = world.now + within;
    while !is_true(world) && world.now < end {
        world.wait(SEC);
    }
    is_true(world)
}

fn all_serve(world: &World) -> bool {
    world.all().all(|node| world.works(node))
}

fn all_are_down(world: &World) -> bool {
    world.hosts.iter().all(|host| host.process.is_none())
}

/// Whether kafka-node has fenced, restarted or taken out a JVM that runs.
fn has_acted(world: &World) -> bool {
    let actions = [Automatic::FenceDeadMachine, Automatic::FenceSilent, Automatic::RestartHung, Automatic::TakeOut];
    actions.iter().any(|action| world.counts.acted.contains(action))
}

/// Stops these nodes, and starts them again. Returns whether all brokers serve.
fn restart(case: Case, world: &mut World, nodes: &[usize]) -> bool {
    world.go(&Vec::from_iter(nodes.iter().copied().map(Stop)));
    let have_stopped = |world: &World| nodes.iter().all(|node| world.hosts[*node].process.is_none());
    assert!(comes_true(world, case.patience(), have_stopped), "{case:?}: a stop does not end: {world}");
    world.go(&[Repair]);
    comes_true(world, case.patience(), all_serve)
}

fn reboots(case: Case, world: &mut World) -> bool {
    world.go(&[Reboot(1)]);
    comes_true(world, GATE_LIMIT + case.patience(), |world| world.hosts[1].boots == 1)
}

/// Whether a rolling restart ends, or else its next node knows why it waits while all brokers serve.
fn rolls(case: Case, world: &mut World) -> bool {
    world.go(&[Roll(RollVerb::Restart), Pass(45 * SEC)]);
    // The lock takes more round trips than a presence.
    let may_wait = case.kind.is_kraft() || case.slowness != SLIGHTLY_LATE;
    comes_true(world, 5 * MIN, |world| {
        let roll = world.documents.roll.as_ref().expect("a rolling restart");
        let next = roll.steps.iter().position(|step| step.state == StepState::Waiting);
        let has_reason = next.and_then(|node| world.view(node)).is_some_and(|view| {
            let is_denial =
                |reason: &WaitReason| matches!(reason, WaitReason::Gate { denials, .. } if !denials.is_empty());
            view.is_shared_unread || view.waiting_for.iter().any(|it| is_denial(&it.reason))
        });
        all_serve(world) && (roll.state == RollState::Done || (may_wait && has_reason))
    })
}

#[test]
fn a_new_cluster_forms() {
    for case in Case::tried() {
        let mut world = case.slowed(World::new(&case.cluster(), 0));
        world.go(&[Repair]);
        let has_formed = comes_true(&mut world, case.patience(), all_serve);
        case.expect(&world, has_formed, case.misses_zookeeper() || case.misses_active_controller());
    }
}

#[test]
fn the_brokers_serve_again_after_a_restart_of_each_node_and_of_all() {
    for case in Case::tried() {
        let mut world = case.slowed(case.healthy());
        let turns: [&[usize]; 4] = [&[0], &[1], &[2], &[0, 1, 2]];
        let have_returned = turns.into_iter().all(|nodes| restart(case, &mut world, nodes));
        case.expect(&world, have_returned, case.misses_active_controller());
    }
}

#[test]
fn a_rolling_restart_ends_or_has_a_reason_to_wait_and_a_reboot_ends() {
    for case in Case::tried() {
        let mut world = case.slowed(case.healthy());
        let has_succeeded = rolls(case, &mut world) && reboots(case, &mut world);
        case.expect(&world, has_succeeded, false);
    }
}

#[test]
fn all_nodes_follow_a_stop_of_the_cluster() {
    for case in Case::tried() {
        let mut world = case.slowed(case.healthy());
        world.go(&[StopCluster]);
        let have_stopped = comes_true(&mut world, if case.slowness == Starved { 5 * MIN } else { MIN }, all_are_down);
        case.expect(&world, have_stopped, case.misses_documents());
    }
}

#[test]
fn the_broker_of_the_only_slow_machine_is_left_alone_unless_it_seems_dead() {
    for case in Case::tried() {
        let mut world = case.healthy();
        let follower = world.all().find(|node| world.quorum.leader != Some(*node)).expect("a follower");
        world.go(&[Slow(follower, case.slowness), Pass(45 * SEC)]);
        // Its kernel misses `MACHINE_LIMIT`, and its supervisor `ANSWER_LIMIT` or its broker `FETCH_SILENCE`.
        let seems_dead = case.round_trip() >= if case.kind.is_kraft() { 5 * SEC } else { 2 * SEC };
        assert_eq!(has_acted(&world), seems_dead, "{case:?}: {:?}: {world}", world.counts.acted);
        assert!(all_serve(&world), "{case:?}: {world}");
    }
}

#[test]
fn a_node_that_reads_the_stop_of_the_cluster_after_a_gap_follows_while_the_servers_wait_for_it() {
    let mut world = Case::plain(ZOOKEEPER, SLIGHTLY_LATE).healthy();
    world.hosts[0].quirks.cannot_reach_store = true;
    world.go(&[Pass(40 * SEC), StopCluster, Pass(20 * SEC)]);
    world.hosts[0].quirks.cannot_reach_store = false;
    assert!(comes_true(&mut world, MIN, all_are_down), "{world}");
}

#[test]
fn caught_losing_the_safety_check_and_the_signal_of_a_stop() {
    let case = Case::plain(ZOOKEEPER, SLIGHTLY_LATE);
    let mut world = case.slowed(case.healthy());
    world.decisions = Decisions {
        drop_input: |input| matches!(input, Input::Event(Event::Safety { .. })),
        drop_action: |action| matches!(action, Action::Terminate { .. }),
        ..REAL
    };
    assert!(!rolls(case, &mut world) && !reboots(case, &mut world), "{world}");
}
