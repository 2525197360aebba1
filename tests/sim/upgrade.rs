//! Simulates upgrades of Kafka: nodes do their tasks one at a time in random order, machines fail between any two, and
//! operators pause, resume, abort and return. Some upgrades migrate the cluster from ZooKeeper to KRaft. After each
//! event the invariants must hold.
//!
//! The documents and all decisions are the real ones: `upgrade::work::planning`, `upgrade::work::tasks`,
//! `upgrade::stages` and the rules of a rolling restart. `cluster` models only what a task does and what brokers and
//! controllers report.
//!
//! Not simulated: an operator's command is one event.

mod cluster;
mod invariants;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kafka_node_core::cluster::documents::presence::{self, OnlineNode};
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState};
use kafka_node_core::cluster::documents::workflow::Order;
use kafka_node_core::model::{MigrationPhase, NodeFacts, NodeName, Release, Rng};
use kafka_node_core::upgrade::stages::document::{Upgrade, UpgradeDoc};
use kafka_node_core::upgrade::stages::release_check::CheckAnswer;
use kafka_node_core::upgrade::stages::stage::Stage;
use kafka_node_core::upgrade::stages::step::{Change, Proof, Task};
use kafka_node_core::upgrade::work::planning::{Known, Need, Request, Unplanned, Way, plan, start};
use kafka_node_core::upgrade::work::tasks::Work;
use kafka_node_core::workflow::setup::NodeSetup;

const SCHEDULES: u64 = 3000;
const EVENTS: u32 = 1200;
const AT: &str = "2026-01-01T02:00:00Z";
const BY: &str = "root";
const RELEASES: [&str; 5] = ["2.6.0", "2.8.2", "3.4.1", "3.6.2", "3.9.1"];
const KAFKA_4: &str = "4.4.0";

#[derive(Clone, Debug)]
struct Node {
    name: NodeName,
    runs: Release,
    /// The file in `state_dir`.
    chosen: Release,
    boot: u32,
    life: u32,
    /// The version of Kafka for which the node has last made class data archives.
    archived: String,
    /// Its broker has run Kafka 4 while the cluster had ZooKeeper.
    ran_kafka_4: bool,
    /// `finish-upgrade` only reports on this node.
    reports: bool,
    /// That mode when its supervisor last read the documents, or answered the plan.
    has_reported: bool,
    /// What its child process is doing, and the tasks that are left.
    work: Option<(Work, VecDeque<Task>)>,
}

impl Node {
    fn facts(&self) -> NodeFacts {
        NodeFacts { withholds_finish: self.reports, ..NodeFacts::default() }
    }

    fn presence(&self) -> OnlineNode {
        let line = br#"{"v": 1, "machine": "", "boot": "", "version": "", "well": true, "words": "", "config": ""}"#;
        let parsed = presence::parse(self.name.clone(), line, Duration::ZERO).expect("a presence");
        OnlineNode { facts: self.facts(), ..parsed }
    }
}

/// Where the last upgrade must wait for a person, by what the operator has typed.
#[derive(Default)]
struct Waits {
    after_first: bool,
    before_finish: bool,
    /// Its first node is done, and no operator has resumed it since.
    is_unseen: bool,
    /// The stages that an operator has begun.
    agreed: Vec<String>,
}

struct World {
    rng: Rng,
    waits: Waits,
    /// How often an operator has ended a planned wait, by its sentence.
    resumed: BTreeMap<String, u64>,
    nodes: Vec<Node>,
    doc: UpgradeDoc,
    roll: Option<RollDoc>,
    /// How often each node went down for the present rolling restart, and how often it may.
    steps: Vec<(u32, u32)>,
    /// The controllers have copied the metadata from ZooKeeper.
    copied: bool,
    /// ZooKeeper has every change that the controllers have decided.
    is_written: bool,
    /// The active controller has lost a write to ZooKeeper, and nothing shows that.
    has_lost_write: bool,
    /// The topic for the shared documents exists.
    has_topic: bool,
    /// The znodes of the controllers exist, so no broker can become the controller.
    has_znodes: bool,
    /// The stages for which a copy of ZooKeeper's data was made.
    copies: Vec<String>,
    /// An operator has agreed to the step without a way back.
    agreed: bool,
    /// The shared documents are in the topic.
    moved: bool,
    /// The tasks that a flawed kafka-node leaves out.
    forgets: fn(&Task) -> bool,
    /// The first invariant that a task has broken.
    broken: Option<String>,
    upgrades: u64,
    migrations: u64,
    withdrawals: u64,
    story: Vec<String>,
}

impl World {
    fn new(seed: u64, forgets: fn(&Task) -> bool) -> World {
        let mut rng = Rng::new(seed);
        let size = 1 + rng.below(5) as usize;
        let first = Release { kafka: "2.6.0".to_owned(), protocol: Some("2.5".to_owned()), migration: None };
        let node = |n: usize| Node {
            name: NodeName::new(format!("kafkanode{n}")),
            runs: first.clone(),
            chosen: first.clone(),
            boot: 0,
            life: 0,
            archived: String::new(),
            ran_kafka_4: false,
            reports: false,
            has_reported: false,
            work: None,
        };
        World {
            rng,
            waits: Waits::default(),
            resumed: BTreeMap::new(),
            nodes: (1..=size).map(node).collect(),
            doc: UpgradeDoc::default(),
            roll: None,
            steps: vec![(0, 1); size],
            copied: false,
            is_written: true,
            has_lost_write: false,
            has_topic: false,
            has_znodes: false,
            copies: Vec::new(),
            agreed: false,
            moved: false,
            forgets,
            broken: None,
            upgrades: 0,
            migrations: 0,
            withdrawals: 0,
            story: Vec::new(),
        }
    }

    fn is_over(&self) -> bool {
        self.doc.upgrade.as_ref().is_none_or(|upgrade| upgrade.is_over(self.roll.as_ref()))
    }

    fn is_idle(&self) -> bool {
        self.nodes.iter().all(|node| node.work.is_none())
    }

    fn phases(&self) -> impl Iterator<Item = Option<MigrationPhase>> {
        self.nodes.iter().map(|node| node.runs.phase())
    }

    fn operate(&mut self) {
        match self.rng.below(10) {
            _ if self.is_over() => self.request(),
            0 => self.order(Order::Pause),
            1 | 2 => self.order(Order::Abort),
            3 => self.order(Order::Resume { agrees: false }),
            4 | 5 => self.request(),
            _ => self.order(Order::Resume { agrees: true }),
        }
    }

    fn order(&mut self, order: Order) {
        let Ok(current) = order.check(&self.doc, self.roll.as_ref(), BY).cloned() else { return };
        let agrees = order == Order::Resume { agrees: true } && current.waits_for_operator(self.roll.as_ref());
        self.agreed |= agrees && current.stage() == Some(&Stage::Documents);
        self.waits.agreed.extend(agrees.then(|| current.roll_id()));
        if let Order::Resume { .. } = order {
            self.waits.is_unseen = false;
            if let Some(awaited) = current.awaited(self.roll.as_ref()) {
                *self.resumed.entry(awaited.to_string()).or_default() += 1;
            }
        }
        self.doc = order.change_upgrade(&current, &self.doc, BY).expect("the same upgrade");
        self.roll = self.roll.as_ref().map(|roll| order.change_roll(&current, roll, BY));
        self.story.push(format!("operator: {order:?}"));
        // A node that failed is tried again.
        self.steps.iter_mut().for_each(|(_, may)| *may += 1);
    }

    /// An operator runs `kafka-node upgrade` on any node, with any release or with `--back`.
    fn request(&mut self) {
        let to = if self.rng.chance(45) { KAFKA_4 } else { RELEASES[self.rng.below(RELEASES.len() as u64) as usize] };
        let request = Request {
            to: self.rng.chance(60).then(|| to.to_owned()),
            soak_seconds: self.rng.below(2) * 3600,
            fast: self.rng.chance(50),
            through: self.rng.chance(30),
            pause_after_first: self.rng.chance(15),
            pause_before_finish: self.rng.chance(15),
            ..Request::default()
        };
        let phase = self.nodes[self.rng.below(self.nodes.len() as u64) as usize].runs.phase();
        let known = Known {
            last: self.doc.upgrade.clone(),
            has_zookeeper: phase != Some(MigrationPhase::Done),
            uses_controllers: phase >= Some(MigrationPhase::Brokers),
            documents_moved: self.moved,
            online: self.nodes.iter().map(Node::presence).collect(),
            ..Known::default()
        };
        let Ok(replaced) = request.replaces(&known, self.roll.as_ref()) else { return };
        if replaced.is_some() {
            self.order(Order::Pause);
        }
        // A node answers only when it has finished its work.
        for at in 0..self.nodes.len() {
            while self.nodes[at].work.is_some() {
                self.work(at);
            }
        }
        let Some(upgrade) = self.plan(&request, known.clone()).filter(|upgrade| !upgrade.stages.is_empty()) else {
            return self.order(Order::Resume { agrees: false });
        };
        if known.last.as_ref().is_some_and(|last| last.roll_in_progress(self.roll.as_ref()).is_some()) {
            self.order(Order::Abort);
        }
        let upgrade = upgrade.started(&format!("u{}", self.upgrades + 1), "", "");
        let Ok(doc) = start(&self.doc, known.last.as_ref(), &upgrade) else { return };
        self.story.push(format!("start {:?}", upgrade.stages));
        self.doc = doc;
        self.nodes.iter_mut().for_each(|node| node.has_reported = node.reports);
        let is_withheld = request.soak_seconds == 0 && self.nodes.iter().any(|node| node.reports);
        self.waits = Waits {
            after_first: request.pause_after_first,
            before_finish: request.pause_before_finish || is_withheld,
            ..Waits::default()
        };
        self.upgrades += 1;
        self.withdrawals += u64::from(upgrade.returns_to_zookeeper());
        if upgrade.stages.contains(&Stage::Documents) {
            self.migrations += 1;
            self.agreed = upgrade.through || self.moved;
        }
    }

    /// Tells the planner what it needs. `None` if it refuses.
    fn plan(&self, request: &Request, mut known: Known) -> Option<Upgrade> {
        let answer = |node: &Node| CheckAnswer {
            node: node.name.to_string(),
            runs: node.runs.clone(),
            ran_kafka_4: node.ran_kafka_4,
            setup: NodeSetup { links: true, ..NodeSetup::default() },
            ..CheckAnswer::default()
        };
        loop {
            match plan(request, &known) {
                Ok(planned) => return Some(planned.upgrade),
                Err(Unplanned::Refused(_)) => return None,
                Err(Unplanned::Needs(Need::Answers(question))) => {
                    drop(known.answers.insert(question, self.nodes.iter().map(answer).collect()))
                }
                Err(Unplanned::Needs(Need::Setup(..))) => unreachable!("every node has all releases"),
                Err(Unplanned::Needs(Need::Presences(_))) => unreachable!("every node has a presence"),
                Err(Unplanned::Needs(Need::Way)) => {
                    known.way = Some(Way { bridge: "3.9.1".to_owned(), cluster: "the-cluster".to_owned() })
                }
                Err(Unplanned::Needs(Need::Settings)) => known.settings = Some(Default::default()),
                Err(Unplanned::Needs(Need::Features)) => known.features = Some(BTreeMap::new()),
            }
        }
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..EVENTS {
            let (at, before) = (self.rng.below(self.nodes.len() as u64) as usize, self.story.len());
            match self.rng.below(300) {
                0..4 => self.operate(),
                4..7 => self.fail(at),
                7 if self.nodes[at].reports || self.rng.chance(15) => self.nodes[at].reports ^= true,
                7..25 => self.let_controllers_work(),
                25..220 => self.work(at),
                _ => self.follow(at),
            }
            if self.story.len() > before {
                self.check()?;
            }
        }
        // The operator resumes, and nothing fails any more.
        for _ in 0..2000 {
            if self.is_over() {
                break;
            }
            self.order(Order::Resume { agrees: true });
            self.let_controllers_work();
            for at in 0..self.nodes.len() {
                self.work(at);
                self.follow(at);
            }
            self.check()?;
        }
        match &self.doc.upgrade {
            Some(upgrade) if !self.is_over() => Err(format!("it never ends: {upgrade:?} {:?}", self.roll)),
            Some(upgrade) if upgrade.state == RollState::Done => {
                let other = self.nodes.iter().find(|node| node.runs != upgrade.to);
                other.map_or(Ok(()), |node| Err(format!("{} runs {}, not {}", node.name, node.runs, upgrade.to)))
            }
            Some(_) | None => Ok(()),
        }
    }
}

#[test]
fn upgrades_hold_their_invariants_whatever_fails() {
    let (schedules, mut failures) =
        (crate::from_environment("KAFKA_NODE_SIM_UPGRADES").unwrap_or(crate::scaled(SCHEDULES)), BTreeMap::new());
    let (mut upgrades, mut migrations, mut withdrawals, mut migrated) = (0, 0, 0, 0);
    let mut resumed = BTreeMap::<String, u64>::new();
    for seed in 0..schedules {
        let mut world = World::new(seed, |_| false);
        if let Err(broken) = world.run() {
            let story = world.story[world.story.len().saturating_sub(40)..].join("\n");
            failures
                .entry(broken.chars().take(12).collect::<String>())
                .or_insert(format!("seed {seed}: {broken}\n{story}\n"));
        }
        world.resumed.iter().for_each(|(wait, count)| *resumed.entry(wait.clone()).or_default() += count);
        upgrades += world.upgrades;
        migrations += world.migrations;
        withdrawals += world.withdrawals;
        migrated += u64::from(world.phases().all(|phase| phase == Some(MigrationPhase::Done)));
    }
    assert!(failures.is_empty(), "{}", failures.into_values().collect::<String>());
    println!(
        "{upgrades} upgrades, {migrations} migrations, {withdrawals} ways back, {migrated} clusters without ZooKeeper"
    );
    assert!(migrations > schedules / 6 && withdrawals > schedules / 15 && migrated > schedules / 15);
    assert!(upgrades > schedules, "only {upgrades} upgrades");
    assert!(resumed.len() == 3 && resumed.values().all(|count| *count > schedules / 100), "{resumed:?}");
}

#[test]
fn a_task_that_is_left_out_breaks_an_invariant() {
    type Flaw = (fn(&Task) -> bool, &'static str);
    let flaws: [Flaw; 10] = [
        (|task| *task == Task::ChangeController, "ZooKeeper lacked a write"),
        (|task| *task == Task::MakeTopic, "before the topic existed"),
        (|task| *task == Task::Prove(Proof::Phase(MigrationPhase::Copying)), "before the metadata was copied"),
        (|task| *task == Task::Prove(Proof::SameMetadata), "while its metadata differed"),
        (|task| *task == Task::Prove(Proof::MayWithdraw), "before ZooKeeper had its last changes"),
        (|task| *task == Task::ClearZnodes, "it never ends"),
        (
            |task| matches!(task, Task::ClearZnodes | Task::Prove(Proof::Phase(MigrationPhase::Withdrawn))),
            "had no controller",
        ),
        (|task| *task == Task::KeepCopy, "without a copy"),
        (|task| *task == Task::Record(Change::LeavesZooKeeper), "still offered the way back"),
        (|task| matches!(task, Task::MakeArchives(_)), "without class data archives"),
    ];
    for (forgets, invariant) in flaws {
        let is_caught =
            (0..SCHEDULES).any(|seed| World::new(seed, forgets).run().is_err_and(|it| it.contains(invariant)));
        assert!(is_caught, "no schedule broke: {invariant}");
    }
}
