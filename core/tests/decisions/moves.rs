//! The decisions of `membership::moves`, against a model of a cluster.

mod evening;
mod feasibility;
mod obstacles;
mod parallel;

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_node_core::cluster::store::topic_settings::{PRESENCE_TOPIC, TOPIC};
use kafka_node_core::membership::moves::{
    Decision, Effect, Key, Meter, Mode, Moving, Observed, PartitionId, Round, Stalls, Transfer, Values, decide,
};
use kafka_node_core::membership::placement::{Broker, Directory, Goal, Partition, Space};
use kafka_node_core::model::settings::Resource;
use kafka_node_core::model::{BrokerId, Moment, MoveProgress};

const MIB: u64 = 1024 * 1024;

#[derive(Clone, Debug)]
struct World {
    cluster: Observed,
    values: Values,
    /// The replicas that each partition had before its reassignment.
    old: BTreeMap<usize, Vec<BrokerId>>,
    goal: Goal,
    throttle: u64,
    moving: Moving,
    stored: String,
    saves: usize,
    /// The process crashes after this many more effects.
    crash_after: Option<usize>,
    /// Kafka refuses to change the settings of this resource.
    refuses: Option<Resource>,
}

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn broker(id: i32) -> Resource {
    Resource::Broker(BrokerId(id))
}

fn topic() -> Resource {
    Resource::Topic("t".to_owned())
}

fn refused() -> Round {
    Round::Waits("Kafka refuses the request".to_owned())
}

#[track_caller]
fn assert_waits(round: Round, text: &str) {
    assert!(matches!(&round, Round::Waits(why) if why.contains(text)), "{round:?} does not wait for: {text}");
}

fn render(moving: &Moving) -> String {
    let text = serde_json::to_string(moving).expect("JSON");
    assert!(text.split('"').all(|piece| piece.len() <= 500), "a shared document would truncate a text of {text}");
    assert!(text.len() < 400 * 1024, "a shared document has no room for {} bytes", text.len());
    text
}

impl World {
    /// Broker 4 leaves, and is the preferred leader of all partitions. The operator has set throttles.
    fn new(partitions: i32, bytes: u64) -> World {
        let mut cluster = Observed { can_cordon: true, ..Observed::default() };
        let directories = vec![Directory { path: "/a".to_owned(), ..Directory::default() }];
        cluster.layout.brokers.extend(
            ids(&[1, 2, 3, 4])
                .into_iter()
                .map(|id| (id, Broker { is_up: true, directories: directories.clone(), ..Broker::default() })),
        );
        cluster.layout.partitions.extend((0..partitions).map(|index| {
            let replicas = ids(&[4, 1 + index % 3]);
            Partition {
                topic: "t".to_owned(),
                index,
                bytes,
                in_sync: replicas.clone(),
                replicas,
                leader: Some(BrokerId(4)),
            }
        }));
        let values = (1..=4).map(broker).chain([topic()]).map(|it| (it, BTreeMap::new())).collect();
        let (goal, moving) = (Goal { drain: ids(&[4]), ..Goal::default() }, Moving::default());
        let stored = render(&moving);
        let mut world = World {
            cluster,
            values,
            old: BTreeMap::new(),
            goal,
            throttle: MIB,
            moving,
            stored,
            saves: 0,
            crash_after: None,
            refuses: None,
        };
        world.set(broker(1), Key::LeaderRate, "777");
        world.set(topic(), Key::Leaders, &Vec::from_iter((100..300).map(|index| format!("{index}:1"))).join(", "));
        world
    }

    /// Broker 1 also loses the directory `/a`, which has its replica of `t-0`.
    fn with_removed_directory(mut self) -> World {
        let directories = &mut self.cluster.layout.brokers.get_mut(&BrokerId(1)).expect("a broker").directories;
        directories[0].partitions = vec![0];
        directories.push(Directory { path: "/b".to_owned(), ..Directory::default() });
        (self.goal.directories, self.cluster.can_cordon) = (vec![(BrokerId(1), "/a".to_owned())], false);
        self
    }

    fn set(&mut self, on: Resource, key: Key, value: &str) {
        self.values.entry(on).or_default().insert(key.name().to_owned(), value.to_owned());
    }

    fn get(&self, on: &Resource, key: Key) -> Option<&str> {
        self.values[on].get(key.name()).map(String::as_str)
    }

    fn set_up(&mut self, id: i32, is_up: bool) {
        self.broker(id).is_up = is_up;
    }

    /// A cluster before Kafka 4.3.
    fn with_zookeeper(mut self) -> World {
        (self.cluster.uses_zookeeper, self.cluster.can_cordon) = (true, false);
        self
    }

    fn broker(&mut self, id: i32) -> &mut Broker {
        self.cluster.layout.brokers.get_mut(&BrokerId(id)).expect("a broker")
    }

    /// The directory `/z` of this broker fails with all its replicas.
    fn break_disk(&mut self, id: i32) {
        self.broker(id).offline = vec!["/z".to_owned()];
        self.cluster.layout.partitions.iter_mut().for_each(|it| it.in_sync.retain(|it| it.0 != id));
    }

    /// The last result of some rounds in which no move ends.
    fn stuck(&mut self, mode: Mode) -> Round {
        (0..10).for_each(|_| drop(self.round(mode)));
        self.round(mode)
    }

    fn replicas(&self) -> Vec<Vec<BrokerId>> {
        self.cluster.layout.partitions.iter().map(|it| it.replicas.clone()).collect()
    }

    fn round(&mut self, mode: Mode) -> Round {
        let mut values = self.values.clone();
        values.retain(|on, _| !matches!(on, Resource::Broker(id) if !self.cluster.layout.brokers[id].is_up));
        let decision = decide(&self.cluster, &values, &self.goal, self.throttle, mode, &self.moving);
        for effect in decision.effects {
            let (mut effect, mut is_refused) = (effect, false);
            let reports = matches!(effect, Effect::Alter(_));
            if let Effect::Alter(all) | Effect::Restore(all) = &mut effect {
                is_refused = all.extract_if(.., |it| self.refuses.as_ref() == Some(&it.resource)).count() > 0;
            }
            self.perform(effect);
            if is_refused && reports {
                return refused();
            }
            self.crash_after = self.crash_after.and_then(|left| left.checked_sub(1));
            if self.crash_after == Some(0) {
                self.moving = serde_json::from_str(&self.stored).expect("a document");
                return Round::Continues;
            }
        }
        self.moving = decision.moving;
        decision.round
    }

    fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::Save(moving) => (self.stored, self.saves, self.moving) = (render(&moving), self.saves + 1, *moving),
            Effect::Cordon(alteration) => self.perform(Effect::Alter(vec![alteration])),
            Effect::Alter(all) | Effect::Restore(all) => {
                for alteration in all {
                    let settings = self.values.entry(alteration.resource).or_default();
                    for (key, value) in alteration.values {
                        settings.remove(key);
                        settings.extend(value.map(|value| (key.to_owned(), value)));
                    }
                }
            }
            Effect::Reassign(targets) => targets.into_iter().for_each(|(id, to)| self.reassign(id, to)),
            Effect::Elect(partitions) => {
                for (id, leader) in partitions {
                    let at = self.position(&id);
                    self.cluster.layout.partitions[at].leader = Some(leader);
                }
            }
            Effect::MoveLog { of, broker, to } if to == "/a" => {
                assert_eq!(
                    self.get(&Resource::Broker(broker), Key::Cordon),
                    None,
                    "Kafka refuses a cordoned directory"
                );
                self.cluster.future_logs.remove(&(of, broker));
            }
            Effect::MoveLog { of, broker, to } => drop(self.cluster.future_logs.insert((of, broker), (to, 0))),
        }
    }

    fn position(&self, (topic, index): &PartitionId) -> usize {
        self.cluster
            .layout
            .partitions
            .iter()
            .position(|it| it.topic == *topic && it.index == *index)
            .expect("a partition")
    }

    fn reassign(&mut self, id: PartitionId, to: Option<Vec<BrokerId>>) {
        let (index, at) = (id.1, self.position(&id));
        let from = self.cluster.layout.partitions[at].replicas.clone();
        let Some(to) = to else {
            self.cluster.reassignments.remove(&id);
            let old = self.old.remove(&at).expect("a reassignment of kafka-node");
            return self.cluster.layout.partitions[at].replicas.retain(|it| old.contains(it));
        };
        assert_eq!(to.len(), 2, "the replication factor");
        assert!(to.iter().all(|it| self.get(&Resource::Broker(*it), Key::Cordon).is_none()), "cordoned: {to:?}");
        for new in to.iter().filter(|it| !from.contains(it)) {
            if ![TOPIC, PRESENCE_TOPIC].contains(&id.0.as_str()) {
                let list = self.get(&Resource::Topic(id.0.clone()), Key::Followers).expect("a list");
                assert!(list.split(',').any(|it| it == format!("{index}:{}", new.0)), "{list}");
                assert_eq!(self.get(&Resource::Broker(*new), Key::FollowerRate), Some(&*self.throttle.to_string()));
            }
            self.cluster.reassignments.insert(id.clone(), to.clone());
            self.old.insert(at, from.clone());
        }
        let removed = from.into_iter().filter(|it| !to.contains(it));
        self.cluster.layout.partitions[at].replicas = to.iter().copied().chain(removed).collect();
    }

    /// Completes all reassignments. The last replica leads if the leader was removed.
    fn copy(&mut self) {
        for (id, to) in std::mem::take(&mut self.cluster.reassignments) {
            let at = self.position(&id);
            let it = &mut self.cluster.layout.partitions[at];
            it.leader = it.leader.filter(|leader| to.contains(leader)).or(to.last().copied());
            (it.replicas, it.in_sync) = (to.clone(), to);
        }
        self.old.clear();
    }

    fn start(&mut self) {
        for _ in 0..20 {
            if self.cluster.is_reassigning() {
                return;
            }
            assert_eq!(self.round(Mode::Run), Round::Continues);
        }
        panic!("no move starts: {:?}", self.moving);
    }

    /// The result once it no longer changes. An abort does not wait for any copy.
    fn settle(&mut self, mode: Mode) -> Round {
        let mut round = Round::Continues;
        for _ in 0..100 {
            round = self.round(mode);
            if round == Round::Done {
                break;
            }
            if mode != Mode::Abort {
                self.copy();
            }
        }
        round
    }
}

#[test]
fn a_drain_survives_a_crash_after_any_effect() {
    let mut expected = World::new(120, MIB);
    expected.set(broker(4), Key::Cordon, "*");
    for crash_after in (0..30).map(Some) {
        let mut world = World { crash_after, ..World::new(120, MIB) };
        assert_eq!(world.settle(Mode::Run), Round::Done, "{crash_after:?}");
        assert_eq!(world.values, expected.values, "{crash_after:?}");
        for it in &world.cluster.layout.partitions {
            assert!(!it.replicas.contains(&BrokerId(4)) && it.leader == Some(it.replicas[0]), "{it:?}");
        }
        assert!(world.saves <= 4, "{} writes for three portions", world.saves);
        assert!(world.stored.len() < 9000, "{}", world.stored);
        assert_eq!(Vec::from_iter(world.moving.saved.iter().map(|it| it.key)), [Key::Cordon]);
    }
}

#[test]
fn an_abort_restores_replicas_and_settings_after_a_crash_at_any_point() {
    let before = World::new(6, MIB);
    for (rounds, crash_after) in (0..5).flat_map(|rounds| (0..20).map(move |effects| (rounds, Some(effects)))) {
        let mut world = World { crash_after, ..before.clone() };
        (0..rounds).for_each(|_| assert_eq!(world.round(Mode::Run), Round::Continues));
        // Kafka puts the target first, whatever the planner has chosen.
        world.old.keys().for_each(|at| world.cluster.layout.partitions[*at].replicas.sort());
        assert_eq!(world.settle(Mode::Abort), Round::Done, "{rounds} {crash_after:?}");
        assert_eq!((world.replicas(), &world.values), (before.replicas(), &before.values), "{rounds} {crash_after:?}");
        assert!(world.moving.is_clean() && !world.cluster.is_reassigning());
    }
}

#[test]
fn an_abort_keeps_the_only_replica_that_is_in_sync() {
    let mut world = World::new(1, MIB);
    world.start();
    let partition = &mut world.cluster.layout.partitions[0];
    partition.in_sync = partition.replicas.iter().copied().filter(|it| !world.old[&0].contains(it)).collect();
    assert!(matches!(world.settle(Mode::Abort), Round::Waits(why) if why.contains("t-0 would lose records")));
    assert!(world.cluster.is_reassigning());
}

#[test]
fn a_pause_lets_the_moves_end_that_run_and_starts_no_other() {
    let mut world = World::new(600, MIB);
    world.start();
    let left = 600 - world.cluster.reassignments.len();
    assert!(world.moving.batch.len() > 600 - left, "further moves are ready");
    assert_eq!(world.settle(Mode::Pause), Round::Done);
    assert_eq!(world.replicas().iter().filter(|it| it.contains(&BrokerId(4))).count(), left);
    let progress = world.moving.progress.as_ref().map(|it| (it.partitions_left, it.bytes_left));
    assert_eq!(progress, Some((left, left as u64 * MIB)));
    assert_eq!(world.values[&topic()], World::new(1, 0).values[&topic()]);
}

#[test]
fn settings_on_which_the_brokers_disagree_are_a_reason_to_wait() {
    let mut world = World::new(2, MIB);
    world.values.remove(&topic());
    assert!(matches!(world.settle(Mode::Run), Round::Waits(why) if why.contains("different throttles for topic t")));
    assert!(!world.cluster.is_reassigning());
}

#[test]
fn a_move_that_is_complete_loses_its_throttle_while_the_batch_runs() {
    let mut world = World::new(2, MIB);
    world.start();
    let first = ("t".to_owned(), 0);
    world.cluster.layout.partitions[0].replicas = world.cluster.reassignments.remove(&first).expect("it runs");
    assert_eq!(world.round(Mode::Run), Round::Continues);
    let followers = world.get(&topic(), Key::Followers).expect("a list");
    let partitions: Vec<_> = followers.split(',').filter_map(|item| item.split_once(':')).map(|it| it.0).collect();
    assert!(partitions.contains(&"1") && !partitions.contains(&"0"), "{followers}");
}

#[test]
fn a_batch_takes_five_minutes_or_has_two_moves_for_a_broker() {
    for (bytes, moves) in [(MIB, 60), (100 * MIB, 3), (1000 * MIB, 2)] {
        let mut world = World::new(60, bytes);
        world.start();
        assert_eq!(world.cluster.reassignments.len(), moves);
    }
}

#[test]
fn the_operators_latest_value_is_restored_and_no_rate_of_kafka_node() {
    let mut world = World::new(6, MIB);
    world.start();
    world.set(broker(2), Key::LeaderRate, "888");
    for throttle in [5, 6, 7, 8] {
        // The process crashes after it has stored the new rate, and then after it has set it on one broker.
        (world.throttle, world.crash_after) = (throttle, Some(2));
        (0..3).for_each(|_| assert_eq!(world.round(Mode::Run), Round::Continues));
        assert_eq!(world.get(&broker(2), Key::LeaderRate), Some(&*throttle.to_string()));
    }
    assert_eq!(world.settle(Mode::Run), Round::Done);
    assert_eq!([1, 2, 3].map(|id| world.get(&broker(id), Key::LeaderRate)), [Some("777"), Some("888"), None]);
}

#[test]
fn a_reassignment_of_another_program_is_awaited_and_never_cancelled() {
    for rounds in 0..3 {
        let mut world = World::new(6, MIB);
        (0..rounds).for_each(|_| assert_eq!(world.round(Mode::Run), Round::Continues));
        world.cluster.reassignments.insert(("t".to_owned(), 2), ids(&[1, 2, 3]));
        let last = (0..4).map(|_| world.round(Mode::Run)).collect::<Vec<_>>().pop();
        assert_eq!(last, Some(Round::Waits("another program is moving t-2".to_owned())));
        assert_eq!(world.settle(Mode::Abort), Round::Done);
        assert_eq!(world.cluster.reassignments.len(), 1);
    }
}

#[test]
fn old_metadata_after_a_move_makes_no_new_plan() {
    let mut world = World::new(6, MIB);
    world.start();
    let (batch, targets) = (world.moving.batch.clone(), std::mem::take(&mut world.cluster.reassignments));
    (0..5).for_each(|_| assert_waits(world.round(Mode::Run), "Kafka has not shown yet how the move has ended"));
    assert_eq!(world.moving.batch, batch);
    world.cluster.reassignments = targets;
    assert_eq!(world.settle(Mode::Run), Round::Done);
}

#[test]
fn a_broker_that_stays_is_awaited_but_not_one_that_leaves() {
    let (mut world, before) = (World::new(6, MIB), World::new(6, MIB));
    world.set_up(2, false);
    assert_eq!(world.settle(Mode::Run), Round::Waits("broker 2 is down".to_owned()));
    assert_eq!(world.replicas(), before.replicas());
    world.set_up(2, true);
    world.start();
    [2, 4].into_iter().for_each(|id| world.set_up(id, false));
    assert_waits(world.round(Mode::Run), "waits for its replica on broker 2: the broker is down");
    let waits = Round::Waits("broker 2 is down, so its settings cannot be restored yet".to_owned());
    assert_eq!(world.settle(Mode::Abort), waits);
    world.set_up(2, true);
    assert_eq!(world.settle(Mode::Abort), Round::Done);
    assert_eq!(world.values, before.values);
}

#[test]
fn the_moves_of_a_deleted_topic_end() {
    let mut world = World::new(6, MIB);
    world.start();
    world.cluster.reassignments.clear();
    world.cluster.layout.partitions.clear();
    world.values.insert(topic(), BTreeMap::new());
    assert_eq!(world.settle(Mode::Run), Round::Done);
    assert_eq!(world.values[&topic()], BTreeMap::new());
}

#[test]
fn replicas_without_a_place_are_a_reason_to_wait_without_a_throttle() {
    let mut world = World::new(2, MIB);
    world.cluster.layout.partitions[1].replicas = ids(&[1, 2, 3, 4]);
    assert!(matches!(world.settle(Mode::Run), Round::Waits(why) if why.contains("t-1")));
    assert!(!world.replicas()[0].contains(&BrokerId(4)));
    assert_eq!(Vec::from_iter(world.moving.saved.iter().map(|it| it.key)), [Key::Cordon]);
}

#[test]
fn a_partition_moves_between_brokers_or_between_directories_but_not_both_at_once() {
    let mut world = World::new(1, MIB).with_removed_directory();
    world.start();
    assert_eq!(world.moving.batch.len(), 1, "{:?}", world.moving.batch);
}

#[test]
fn a_stalled_copy_starts_again_only_if_it_is_empty_and_only_a_few_times() {
    let mut begun = World::new(1, MIB).with_removed_directory();
    begun.goal.drain.clear();
    begun.start();
    begun.cluster.stalled.insert(BrokerId(1));
    let is_named = |round| matches!(round, Round::Waits(why) if why.contains("broker 1 has stopped copying t-0 to /b"));

    let mut world = begun.clone();
    for _ in 0..5 {
        assert_eq!((world.round(Mode::Run), world.cluster.is_reassigning()), (Round::Continues, false));
        world.start();
    }
    assert!(is_named(world.round(Mode::Run)) && world.cluster.is_reassigning());
    assert_eq!(world.settle(Mode::Pause), Round::Done);

    let mut world = World { crash_after: Some(2), ..begun.clone() };
    world.round(Mode::Run);
    assert_eq!((world.moving.restarts, world.cluster.is_reassigning()), (1, false), "an interrupted round counts too");

    begun.cluster.future_logs.values_mut().for_each(|(_, bytes)| *bytes = 1);
    assert!(is_named(begun.round(Mode::Run)) && begun.cluster.is_reassigning());
    assert_eq!(begun.settle(Mode::Abort), Round::Done);
}

#[test]
fn a_copy_that_its_batch_has_lost_is_taken_up_again() {
    let mut world = World::new(1, MIB).with_removed_directory();
    world.goal.drain.clear();
    world.start();
    (world.moving.batch, world.moving.is_begun) = (Vec::new(), false);
    world.cluster.stalled.insert(BrokerId(1));

    let mut foreign = world.clone();
    foreign.goal.directories.clear();
    assert_eq!(foreign.round(Mode::Run), Round::Waits("another program is moving t-0".to_owned()));

    world.stored = render(&world.moving);
    let mut aborted = world.clone();
    aborted.round(Mode::Run);
    aborted.moving = serde_json::from_str(&aborted.stored).expect("a document");
    assert_eq!(
        (aborted.settle(Mode::Abort), aborted.cluster.is_reassigning()),
        (Round::Done, false),
        "on another node"
    );

    assert_eq!([world.round(Mode::Run), world.round(Mode::Run)], [Round::Continues, Round::Continues]);
    assert!(!world.cluster.is_reassigning(), "the stalled copy is cancelled");
    world.start();
    assert_eq!(world.settle(Mode::Abort), Round::Done);
}

#[test]
fn the_progress_of_a_copy_that_is_taken_up_includes_the_later_moves() {
    let mut world = World::new(9, MIB).with_removed_directory();
    world.goal.drain.clear();
    world.broker(1).directories[0].partitions = vec![0, 3, 6];
    world.cluster.future_logs.insert((("t".to_owned(), 0), BrokerId(1)), ("/b".to_owned(), 1000));
    world.stuck(Mode::Run);
    assert_eq!(world.moving.progress.map(|it| (it.partitions_left, it.bytes_left)), Some((3, 3 * MIB - 1000)));
}

/// An empty copy of `t-0` runs to `/b`, which is too full for a plan, but not for its end. `/c` has room.
fn copy_to_a_full_directory(partitions: &[usize]) -> World {
    let mut world = World::new(9, 400 * MIB).with_removed_directory();
    world.goal.drain.clear();
    let directories = &mut world.broker(1).directories;
    directories[0].partitions = partitions.to_vec();
    (directories[1].space, directories[1].arriving) =
        (Some(Space { total: 1000 * MIB, free: 500 * MIB }), vec![(0, 0)]);
    directories.push(Directory { path: "/c".to_owned(), ..Directory::default() });
    world.cluster.future_logs.insert((("t".to_owned(), 0), BrokerId(1)), ("/b".to_owned(), 0));
    world
}

#[test]
fn a_copy_without_room_hides_no_later_move_from_the_progress() {
    let mut world = copy_to_a_full_directory(&[0, 3, 6]);
    world.stuck(Mode::Run);
    assert_eq!(world.moving.progress.map(|it| (it.partitions_left, it.bytes_left)), Some((3, 1200 * MIB)));
}

#[test]
fn a_stalled_copy_starts_again_in_a_directory_that_has_room() {
    let mut world = copy_to_a_full_directory(&[0]);
    world.cluster.stalled.insert(BrokerId(1));
    assert_eq!([world.round(Mode::Run), world.round(Mode::Run)], [Round::Continues, Round::Continues]);
    assert!(!world.cluster.is_reassigning(), "the stalled copy is cancelled");
    world.broker(1).directories[1].arriving.clear();
    world.start();
    assert_eq!(Vec::from_iter(world.cluster.future_logs.values().map(|it| it.0.as_str())), ["/c"]);
}

#[test]
fn stalled_copies_share_the_room_of_their_directory() {
    let mut world = copy_to_a_full_directory(&[0, 3]);
    world.broker(1).directories[1].space = Some(Space { total: 1000 * MIB, free: 860 * MIB });
    world.cluster.future_logs.insert((("t".to_owned(), 3), BrokerId(1)), ("/b".to_owned(), 0));
    world.cluster.stalled.insert(BrokerId(1));
    assert_eq!([world.round(Mode::Run), world.round(Mode::Run)], [Round::Continues, Round::Continues]);
    world.cluster.stalled.clear();
    world.start();
    world.round(Mode::Run);
    assert_eq!(Vec::from_iter(world.cluster.future_logs.values().map(|it| it.0.as_str())), ["/b", "/c"]);
}

#[test]
fn a_copy_between_the_directories_of_a_broker_that_leaves_holds_up_no_move() {
    let mut world = World::new(1, MIB);
    world.cluster.future_logs.insert((("t".to_owned(), 0), BrokerId(4)), ("/b".to_owned(), 0));
    assert_eq!(world.settle(Mode::Run), Round::Done);
}

#[test]
fn a_broker_has_stalled_once_none_of_its_copies_changes() {
    let mut stalls = Stalls::default();
    let mut stalled_at = |second, sizes: &[(i32, u64)]| {
        let logs = sizes.iter().zip(0..);
        let logs = logs.map(|((id, bytes), index)| ((("t".to_owned(), index), BrokerId(*id)), (String::new(), *bytes)));
        let observed = Observed { future_logs: logs.collect(), ..Observed::default() };
        Vec::from_iter(stalls.notice(Moment::from_origin(Duration::from_secs(second)), &observed))
    };
    assert_eq!(stalled_at(0, &[(1, 0), (2, 0), (2, 0)]), []);
    assert_eq!(stalled_at(19, &[(1, 0), (2, 0), (2, 5)]), []);
    assert_eq!(stalled_at(20, &[(1, 0), (2, 0), (2, 5)]), ids(&[1]));
    assert_eq!(stalled_at(22, &[]), []);
    assert_eq!(stalled_at(60, &[(1, 0)]), [], "it was started again");
}

#[test]
fn a_broker_is_behind_once_its_new_replicas_come_no_closer() {
    let (mut world, mut stalls) = (World::new(1, MIB), Stalls::default());
    world.start();
    let mut behind_at = |second, leader: u64, copy: u64| {
        world.cluster.layout.partitions[0].bytes = leader;
        world.cluster.sizes.insert((("t".to_owned(), 0), BrokerId(2)), copy);
        Vec::from_iter(stalls.behind(Moment::from_origin(Duration::from_secs(second)), &world.cluster))
    };
    assert_eq!([behind_at(0, 100, 0), behind_at(30, 100, 10), behind_at(69, 200, 50)], [[], [], []]);
    assert_eq!(behind_at(70, 200, 60), ids(&[2]));
    assert_eq!(behind_at(72, 200, 190), []);
}

#[test]
fn the_progress_has_the_rate_or_the_throttle_that_would_finish() {
    let with = |from: &[i32], (round, waits_for_copy): &(Round, bool), seconds: u64, left: &dyn Fn(u64) -> u64| {
        let batch = vec![Transfer::Replicas { of: ("t".to_owned(), 0), from: ids(from), to: ids(&[4]) }];
        let (mut meter, mut moving) = (Meter::default(), Moving { batch, ..Moving::default() });
        moving.memory.waits_for_copy = *waits_for_copy;
        for second in (0..=seconds).step_by(2) {
            moving.progress = Some(MoveProgress { bytes_left: left(second) * MIB, ..MoveProgress::default() });
            meter.measure(Moment::from_origin(Duration::from_secs(second)), 5 * MIB, round, &mut moving);
        }
        moving.progress.map(|it| (it.rate, it.seconds_left, it.needed_throttle)).expect("the progress")
    };
    let after = |seconds, left: &dyn Fn(u64) -> u64| with(&[1], &(Round::Continues, false), seconds, left);
    assert_eq!(after(2, &|second| 1000 - 4 * second), (None, None, None));
    assert_eq!(after(100, &|second| 1000 - 4 * second), (Some(4 * MIB), Some(150), None));
    assert_eq!(after(20, &|second| 1000 + 3 * second), (Some(0), None, None));
    assert_eq!(after(30, &|second| 1000 + 3 * second), (Some(0), None, Some(16 * MIB)));
    assert_eq!(after(60, &|_| 1000), (Some(0), None, None), "no producer writes");

    // Two followers in sync use up 5 MiB a second if producers write 3, and leave 1 if they write 2.
    let mut world = World::new(1, MIB);
    world.start();
    world.cluster.behind.insert(BrokerId(2));
    let next = |world: &mut World| (world.round(Mode::Run), world.moving.memory.waits_for_copy);
    for round in [(Round::Continues, false), next(&mut world)] {
        assert_eq!(with(&[1, 2, 3], &round, 30, &|second| 1000 + 3 * second).2, Some(12 * MIB));
        assert_eq!(with(&[1, 2, 3], &round, 30, &|second| 1000 + second).2, Some(8 * MIB));
    }
    world.set_up(2, false);
    assert_eq!(with(&[1, 2, 3], &next(&mut world), 30, &|second| 1000 + second).2, None);
}

#[test]
fn the_topics_of_kafka_node_move_without_a_throttle() {
    let mut world = World::new(3, MIB);
    let own = [TOPIC, PRESENCE_TOPIC];
    for (partition, name) in world.cluster.layout.partitions.iter_mut().zip(own) {
        partition.topic = name.to_owned();
        world.values.insert(Resource::Topic(name.to_owned()), BTreeMap::new());
    }
    world.start();
    for name in own {
        assert_eq!(world.values[&Resource::Topic(name.to_owned())], BTreeMap::new(), "{name}");
    }
    assert_eq!(world.settle(Mode::Run), Round::Done);
    assert!(!world.replicas().concat().contains(&BrokerId(4)));
}
