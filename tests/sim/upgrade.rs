//! Simulates upgrades of Kafka: nodes do their tasks one at a time in random order, machines fail between any two, and
//! operators pause, resume, abort and return. Some upgrades migrate the cluster from ZooKeeper to KRaft. After each
//! event the invariants must hold.
//!
//! The documents and all decisions are the real ones: `upgrade::work::command`, `upgrade::work::planning`,
//! `upgrade::work::tasks`, `upgrade::stages` and the rules of a rolling restart. `cluster` models only what a task does
//! and what brokers and controllers report. A command can die, stall or lose a reply at each request (`session`), and
//! `interruptions` tries all of these.
//!
//! Not simulated: a node that stays down or does not stop; the key for orders; edits of the configuration; `apply`
//! while an upgrade rests. Two commands run at the same time only in `interruptions`.

mod cluster;
mod interruptions;
mod invariants;
mod operator;
mod schedule;
mod session;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::cluster::documents::presence::{self, OnlineNode};
use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::cluster::store::readers::Readers;
use kafka_node_core::config::{self, Config};
use kafka_node_core::model::{Awaited, MigrationPhase, NodeFacts, NodeName, Release, Rng, WorkCommand};
use kafka_node_core::upgrade::stages::document::UpgradeDoc;
use kafka_node_core::upgrade::stages::step::{Change, Proof, Task};
use kafka_node_core::upgrade::work::tasks::Work;

use self::schedule::Schedule;
use self::session::Mishap;

const SCHEDULES: u64 = 3000;
const AT: &str = "2026-01-01T02:00:00Z";
const CLUSTER: &str = "the-cluster";
const FIRST_RELEASE: &str = "2.6.0";
const BRIDGE: &str = "3.9.1";
const RELEASES: [&str; 5] = [FIRST_RELEASE, "2.8.2", "3.4.1", "3.6.2", BRIDGE];
const KAFKA_4: &str = "4.4.0";

#[derive(Clone, Debug)]
struct Node {
    name: NodeName,
    runs: Release,
    /// The file in `state_dir`.
    chosen: Release,
    boot: u32,
    life: u32,
    /// The versions of Kafka that it has to download before it can run them.
    lacks: BTreeSet<String>,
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
        OnlineNode { facts: self.facts(), life: self.life.to_string(), ..parsed }
    }
}

/// Where the last upgrade must wait for a person, by what the operator has typed.
#[derive(Clone, Default)]
struct Waits {
    after_first: bool,
    before_finish: bool,
    /// Its first node is done, and no operator has resumed it since.
    is_unseen: bool,
    /// The stages that an operator has begun.
    agreed: Vec<String>,
}

#[derive(Clone)]
pub struct World {
    rng: Rng,
    /// In seconds.
    now: u64,
    ids: u64,
    /// Processes crash and stall.
    has_faults: bool,
    waits: Waits,
    /// How often each event has happened.
    counts: BTreeMap<String, u64>,
    nodes: Vec<Node>,
    /// The configuration of a node in each phase of the migration.
    configs: BTreeMap<Option<MigrationPhase>, Rc<Config>>,
    doc: UpgradeDoc,
    /// The ids of all upgrades that were ever stored.
    started: BTreeSet<String>,
    /// The change of a colleague.
    apply: ApplyDoc,
    /// The chance in percent that such a change begins just before an upgrade is stored.
    apply_races: u64,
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
    readers: Readers,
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
    story: Vec<String>,
}

impl World {
    fn new(seed: u64, forgets: fn(&Task) -> bool) -> World {
        let mut rng = Rng::new(seed);
        let size = 1 + rng.below(5) as usize;
        let mut world = World { forgets, apply_races: 10, ..World::with_nodes(size, rng.next_u64()) };
        for node in &mut world.nodes {
            node.lacks.extend([BRIDGE, KAFKA_4].into_iter().filter(|_| rng.chance(10)).map(str::to_owned));
        }
        world
    }

    fn with_nodes(size: usize, seed: u64) -> World {
        let first = Release { kafka: FIRST_RELEASE.to_owned(), protocol: Some("2.5".to_owned()), migration: None };
        let node = |n: usize| Node {
            name: NodeName::new(format!("kafkanode{n}")),
            runs: first.clone(),
            chosen: first.clone(),
            boot: 0,
            life: 0,
            lacks: BTreeSet::new(),
            archived: String::new(),
            ran_kafka_4: false,
            reports: false,
            has_reported: false,
            work: None,
        };
        World {
            rng: Rng::new(seed),
            now: 0,
            ids: 0,
            has_faults: false,
            waits: Waits::default(),
            counts: BTreeMap::new(),
            nodes: (1..=size).map(node).collect(),
            configs: BTreeMap::new(),
            doc: UpgradeDoc::default(),
            started: BTreeSet::new(),
            apply: ApplyDoc::default(),
            apply_races: 0,
            roll: None,
            steps: vec![(0, 1); size],
            copied: false,
            is_written: true,
            has_lost_write: false,
            has_topic: false,
            readers: Readers::default(),
            has_znodes: false,
            copies: Vec::new(),
            agreed: false,
            moved: false,
            forgets: |_| false,
            broken: None,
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

    fn count(&mut self, event: &str) {
        *self.counts.entry(event.to_owned()).or_default() += 1;
        self.story.push(event.to_owned());
    }

    fn end_of_story(&self) -> String {
        self.story[self.story.len().saturating_sub(40)..].join("\n")
    }

    /// What a command loads on the node `at`.
    fn config(&mut self, at: usize) -> Rc<Config> {
        let phase = self.nodes[at].runs.phase();
        let read = || {
            let entry = |(id, node): (u32, &Node)| format!("[[node]]\nname = '{}'\nid = {id}\n", node.name);
            let text: String = (1..).zip(&self.nodes).map(entry).collect();
            let files = config::read(&[("kafka-node.toml".into(), &text)], Some(self.nodes[0].name.as_str()), &[]);
            let migration = phase.map(|phase| (phase, CLUSTER.to_owned()));
            let config = files.and_then(|files| files.origin.in_phase(migration).config());
            Rc::new(config.unwrap_or_else(|error| panic!("{error}")))
        };
        Rc::clone(self.configs.entry(phase).or_insert_with(read))
    }
}

#[test]
fn upgrades_hold_their_invariants_whatever_fails() {
    let schedules = crate::from_environment("KAFKA_NODE_SIM_UPGRADES").unwrap_or(crate::scaled(SCHEDULES));
    let mut failures = BTreeMap::new();
    let mut counts = BTreeMap::<String, u64>::new();
    for seed in 0..schedules {
        let mut schedule = Schedule::new(World::new(seed, |_| false));
        let result = schedule.run();
        let mut world = schedule.world.borrow_mut();
        if let Err(broken) = result {
            let kind: String = broken.chars().take(24).collect();
            failures.entry(kind).or_insert(format!("seed {seed}: {broken}\n{}\n", world.end_of_story()));
        }
        if world.phases().all(|phase| phase == Some(MigrationPhase::Done)) {
            world.count("cluster without ZooKeeper");
        }
        world.counts.iter().for_each(|(event, count)| *counts.entry(event.clone()).or_default() += count);
    }
    assert!(failures.is_empty(), "{}", failures.into_values().collect::<String>());
    println!("sim: {schedules} schedules of upgrades: {counts:?}");
    // Each event must happen more often than once in so many schedules, and so at least once.
    let expect = |event: &str, once_in: u64| {
        let count = counts.get(event).copied().unwrap_or_default();
        assert!(count > schedules / once_in, "only {count} times: {event}");
    };
    expect("upgrade", 1);
    expect("migration", 6);
    expect("withdrawal", 15);
    expect("cluster without ZooKeeper", 15);
    for awaited in [Awaited::AfterFirstNode(WorkCommand::Upgrade), Awaited::BeforeFinish, Awaited::FinishWithheld] {
        expect(&format!("resume: {awaited:?}"), 100);
    }
    for mishap in Mishap::ALL {
        expect(&format!("{mishap:?}"), 15);
    }
    for event in ["crash", "repeated command", "setup"] {
        expect(event, 15);
    }
    expect("way back that does not begin", 100);
    expect("admission by a node", 15);
    expect("upgrade that its command withdraws", 15);
}

#[test]
fn a_task_that_is_left_out_breaks_an_invariant() {
    // The number is the seed that caught the flaw last time, which saves the search.
    type Flaw = (fn(&Task) -> bool, &'static str, u64);
    let flaws: [Flaw; 10] = [
        (|task| *task == Task::ChangeController, "ZooKeeper lacked a write", 1),
        (|task| *task == Task::MakeTopic, "before the topic existed", 0),
        (|task| *task == Task::Prove(Proof::Phase(MigrationPhase::Copying)), "before the metadata was copied", 18),
        (|task| *task == Task::Prove(Proof::SameMetadata), "while its metadata differed", 104),
        (|task| *task == Task::Prove(Proof::MayWithdraw), "before ZooKeeper had its last changes", 87),
        (|task| *task == Task::ClearZnodes, "it never ends", 3),
        (
            |task| matches!(task, Task::ClearZnodes | Task::Prove(Proof::Phase(MigrationPhase::Withdrawn))),
            "had no controller",
            0,
        ),
        (|task| *task == Task::KeepCopy, "without a copy", 0),
        (|task| *task == Task::Record(Change::LeavesZooKeeper), "still offered the way back", 0),
        (|task| matches!(task, Task::MakeArchives(_)), "without class data archives", 0),
    ];
    for (forgets, invariant, first) in flaws {
        let breaks = |seed| Schedule::new(World::new(seed, forgets)).run().is_err_and(|it| it.contains(invariant));
        let seed = (first..first + SCHEDULES).find(|seed| breaks(*seed));
        println!("seed {} broke: {invariant}", seed.unwrap_or_else(|| panic!("no schedule broke: {invariant}")));
    }
}
