//! How fast replicas move, and what that costs. The real worker, with its pauses and its shifts of ten minutes, runs
//! against a model of Kafka's speed in virtual time. `apply` has the faults.

#[path = "moves/cluster.rs"]
mod cluster;

use std::cell::RefCell;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use kafka_node_core::apply::document::{ApplyDoc, BEAT, Change, Survey};
use kafka_node_core::apply::report::NodeReport;
use kafka_node_core::apply::stage::Stage;
use kafka_node_core::apply::tasks::{Action, of_duty};
use kafka_node_core::apply::worker::{ApplyWorker, Site};
use kafka_node_core::cluster::documents::error::DocumentError;
use kafka_node_core::cluster::documents::presence::OnlineNode;
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::cluster::documents::workflow::Workflow;
use kafka_node_core::cluster::safety::batches::{Batches, Together};
use kafka_node_core::membership::moves::{Decision, Effect, Mode, Moving, Observed, Scope, Stalls, decide};
use kafka_node_core::membership::placement::{Goal, Partition};
use kafka_node_core::model::{BrokerId, Moment, NodeName, Rng};
use kafka_node_core::upgrade::stages::document::UpgradeDoc;
use kafka_node_core::workflow::worker::{Outcome, work};
use kafka_node_core::workflow::{Documents, Round};

use self::cluster::{CREATION, Cluster, REQUEST};

const GIB: u64 = 1 << 30;
const THROTTLE: u64 = 50 << 20;
/// The time to read one partition.
const READING: Duration = Duration::from_micros(50);
const DEAD: BrokerId = BrokerId(30);

#[derive(Default)]
struct World {
    cluster: RefCell<Cluster>,
    doc: RefCell<String>,
    /// The size of each write.
    writes: RefCell<Vec<usize>>,
    plans: RefCell<u64>,
    stalls: RefCell<Stalls>,
}

impl Documents for World {
    async fn read<P: Procedure>(&self) -> Result<P, DocumentError> {
        let doc = self.doc.borrow();
        Ok(if P::PATH == ApplyDoc::PATH { P::parse(doc.as_bytes()).expect("a document") } else { P::default() })
    }

    async fn read_with_roll<P: Procedure>(&self) -> Result<(P, Option<RollDoc>), DocumentError> {
        Ok((self.read().await?, None))
    }

    async fn edit<P: Procedure>(&self, change: impl Fn(&P) -> Result<P, String>) -> Result<P, DocumentError> {
        let after = change(&self.read().await?).map_err(DocumentError::Refused)?;
        self.doc.replace(after.render());
        self.writes.borrow_mut().push(self.doc.borrow().len());
        self.cluster.borrow_mut().pass(REQUEST);
        Ok(after)
    }

    async fn edit_roll(&self, _: impl Fn(Option<&RollDoc>) -> Result<RollDoc, String>) -> Result<(), DocumentError> {
        panic!("nothing restarts")
    }

    async fn online(&self) -> Result<Vec<OnlineNode>, DocumentError> {
        panic!("a move needs no presence")
    }

    async fn pause(&self, span: Duration) {
        self.cluster.borrow_mut().pass(span);
    }

    fn now(&self) -> Moment {
        Moment::from_origin(self.cluster.borrow().now)
    }

    fn wall_clock(&self) -> String {
        String::new()
    }

    fn new_id(&self) -> String {
        String::new()
    }
}

impl Site for &World {
    async fn examine(&mut self, _: &Survey) -> Result<NodeReport, String> {
        panic!("this model has no survey")
    }

    async fn look(
        &mut self,
        goal: &Goal,
        throttle: u64,
        mode: Mode,
        moving: &Moving,
        scope: Scope,
    ) -> Result<Decision, String> {
        let mut cluster = self.cluster.borrow_mut();
        let (observed, values) = cluster.observe(&moving.topics(), scope == Scope::Whole);
        cluster.pass(5 * REQUEST + READING * observed.layout.partitions.len() as u32);
        *self.plans.borrow_mut() += u64::from(scope == Scope::Whole);
        let behind = self.stalls.borrow_mut().behind(Moment::from_origin(cluster.now), &observed);
        let decision = decide(&Observed { scope, behind, ..observed }, &values, goal, throttle, mode, moving);
        assert!(cluster.written > 0 || !matches!(decision.round, Round::Waits(_)), "{:?}", decision.round);
        Ok(decision)
    }

    async fn move_replicas(&mut self, effect: Effect) -> Result<(), String> {
        self.cluster.borrow_mut().perform(effect);
        Ok(())
    }

    async fn order(&mut self, nodes: &[NodeName], _: Option<&str>, _: &Together) -> Batches {
        Batches::one_at_a_time(nodes)
    }

    async fn act(&mut self, _: &Action, _: &Change, _: &mut Moving, _: &mut Outcome) -> Result<Round, String> {
        Ok(Round::Done)
    }
}

/// What it took to reach a goal.
struct Run {
    cluster: Cluster,
    writes: Vec<usize>,
    plans: u64,
}

fn run(cluster: Cluster, goal: Goal) -> Run {
    let (mut flow, node) = (Workflow::new(vec![Stage::Move { goal }]), NodeName::new("n1"));
    flow.start("c1", "root", "");
    let (fingerprint, moving, parts) = Default::default();
    let workers = vec![node.to_string(), "n2".to_owned()];
    let change = Some(Change { flow, fingerprint, throttle: THROTTLE, workers, beat: 0, moving, rests: false, parts });
    let doc = ApplyDoc { change, ..ApplyDoc::default() }.render();
    let world = World { cluster: cluster.into(), doc: doc.into(), ..World::default() };
    let is_active = || ApplyDoc::parse(world.doc.borrow().as_bytes()).unwrap().change.unwrap().is_active(None);
    while is_active() {
        assert!(world.cluster.borrow().now < Duration::from_secs(6 * 3600), "{}", world.doc.borrow());
        world.stalls.take();
        let mut worker = ApplyWorker::new(&world, &world, of_duty, node.clone(), Vec::new());
        let shift = pin!(work::<_, UpgradeDoc>(&world, &node, None, &mut worker));
        assert!(matches!(shift.poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(Ok(_))));
    }
    let run = Run { cluster: world.cluster.take(), writes: world.writes.take(), plans: world.plans.take() };
    let (seconds, largest) = (run.cluster.now.as_secs(), run.writes.iter().copied().max().unwrap_or(0));
    println!("{seconds} s, {} plans, {} writes of at most {largest} bytes", run.plans, run.writes.len());
    assert!(run.cluster.settings.is_empty(), "{:?}", run.cluster.settings);
    assert!(run.writes.len() as u64 <= seconds / 2 + 2 && largest < 100 * 1024);
    run
}

/// Brokers from 1 to `brokers` that are up, and topics with this many partitions each.
fn cluster(brokers: i32, each: usize, partitions: impl Iterator<Item = (Vec<BrokerId>, u64)>) -> Cluster {
    let mut cluster = Cluster::default();
    cluster.free = (1..=brokers).map(|id| (BrokerId(id), 1000 * GIB)).collect();
    for (at, (replicas, bytes)) in partitions.enumerate() {
        let in_sync = Vec::from_iter(replicas.iter().copied().filter(|it| it.0 <= brokers));
        let (topic, index, leader) = (format!("topic-{:04}", at / each), (at % each) as i32, Some(in_sync[0]));
        cluster.partitions.push(Partition { topic, index, bytes, replicas, in_sync, leader });
    }
    cluster
}

/// 30 brokers, of which the dead one had `count` partitions of about this size. `leader` says who leads each now.
fn with_dead_broker(count: i32, bytes: u64, leader: impl Fn(i32) -> i32) -> (Cluster, Goal) {
    let mut rng = Rng::new(1);
    let partition = |at: i32| {
        let mut replicas = [leader(at), at + 1 + at / 29 % 28].map(|it| BrokerId(1 + it % 29)).to_vec();
        if replicas[0] == replicas[1] {
            replicas[1] = BrokerId(1 + replicas[0].0 % 29);
        }
        replicas.insert(at as usize % 3, DEAD);
        (replicas, bytes * 4 / 5 + rng.below(bytes * 2 / 5))
    };
    (cluster(29, 20, (0..count).map(partition)), Goal { drain: vec![DEAD], ..Goal::default() })
}

/// The lowest share of the throttle, in percent, at which a broker has received from the start to its last byte.
fn slowest_receiver(cluster: &Cluster) -> u64 {
    let shares = cluster.received.values().map(|(bytes, last)| bytes * 100 / (THROTTLE * last.as_secs()));
    let slowest = shares.min().expect("a receiver");
    println!("the slowest of {} receivers: {slowest} %", cluster.received.len());
    slowest
}

#[test]
fn ten_terabytes_of_a_dead_broker_reach_every_other_one_at_the_throttle() {
    let (cluster, goal) = with_dead_broker(512, 20 * GIB, |at| at);
    let Run { cluster, writes, plans, .. } = run(cluster, goal);
    assert!(cluster.partitions.iter().all(|it| !it.replicas.contains(&DEAD) && it.leader == Some(it.replicas[0])));
    assert!(cluster.received.len() == 29 && slowest_receiver(&cluster) >= 80);
    let beats = cluster.now.as_secs() / BEAT.as_secs();
    assert!(writes.len() as u64 <= beats + 512 && plans <= 512, "{} writes, {plans} plans", writes.len());
}

#[test]
fn more_partitions_than_a_batch_has_places_keep_every_broker_busy() {
    let (cluster, goal) = with_dead_broker(2000, GIB / 2, |at| at);
    assert!(slowest_receiver(&run(cluster, goal).cluster) >= 80);
}

#[test]
fn a_broker_that_leads_more_than_its_share_sends_all_the_time() {
    let (cluster, goal) = with_dead_broker(60, 8 * GIB, |at| if at % 6 == 0 { 0 } else { at });
    let cluster = run(cluster, goal).cluster;
    assert!(cluster.sent[&BrokerId(1)] * 100 / (THROTTLE * cluster.now.as_secs()) >= 80);
}

#[test]
fn moves_that_run_keep_their_room_on_the_disks() {
    let (mut cluster, goal) = with_dead_broker(60, 8 * GIB, |at| at);
    // The plan prefers this broker while it has the fewest bytes.
    cluster.free.extend((31..34).map(|id| (BrokerId(id), 22 * GIB)));
    let cluster = run(cluster, goal).cluster;
    assert!((31..34).all(|id| cluster.free[&BrokerId(id)] < 10 * GIB), "{:?}", cluster.free);
}

#[test]
fn empty_partitions_take_at_most_twice_the_time_of_one_request() {
    for each in [100, 4] {
        let partitions = (0..6000).map(|at| ([0, 1, 2].map(|it| BrokerId(1 + (at + it) % 3)).to_vec(), 0));
        let goal = Goal { fill: vec![BrokerId(4)], ..Goal::default() };
        let cluster = run(cluster(4, each, partitions), goal).cluster;
        let moved = cluster.partitions.iter().filter(|it| it.replicas.contains(&BrokerId(4))).count() as u32;
        assert!(moved > 4250 && cluster.now <= 2 * CREATION * moved, "{moved} in {:?}", cluster.now);
        assert!(cluster.longest_backlog < Duration::from_secs(2), "{:?}", cluster.longest_backlog);
    }
}

#[test]
fn moves_that_starve_each_other_end_one_after_the_other() {
    for (count, bytes, written) in [(2, 16 * GIB, 10 << 20), (300, 30 << 20, 150 << 10)] {
        let mut cluster = cluster(5, 100, (0..count).map(|_| ([1, 2, 3].map(BrokerId).to_vec(), bytes)));
        cluster.written = written;
        let cluster = run(cluster, Goal { drain: vec![BrokerId(3)], ..Goal::default() }).cluster;
        assert!(cluster.partitions.iter().all(|it| !it.replicas.contains(&BrokerId(3))));
        assert!(cluster.now.as_secs() < 2400 && (1..=count).contains(&cluster.cancelled), "{}", cluster.cancelled);
    }
}
