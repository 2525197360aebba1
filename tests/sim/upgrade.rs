//! Simulates upgrades of Kafka: nodes follow the shared documents in random order, machines fail at every step, and operators pause, resume, abort and
//! return. Some upgrades migrate the cluster from ZooKeeper to KRaft. After each event the invariants must hold. The documents and all decisions are the
//! real ones (`upgrade::stages::document`, `cluster::documents::roll`); what brokers and controllers report follows from what the nodes run.

use kafka_node::cluster::documents::roll::{RollDoc, RollState};
use kafka_node::cluster::safety::verdict::order;
use kafka_node::cluster::store::Procedure;
use kafka_node::model::{MigrationPhase, NodeName, Release, Rng, RollTask, RollVerb, StepResult, UpgradeWork};
use kafka_node::plan::inter_broker::InterBroker;
use kafka_node::upgrade::stages::document::{Upgrade, UpgradeDoc};
use kafka_node::upgrade::stages::stage::{MigrationPath, Stage, oldest_return, target};

const SCHEDULES: u64 = 3000;
const EVENTS: u32 = 400;
const AT: &str = "2026-01-01T02:00:00Z";
const RELEASES: [&str; 5] = ["2.6.0", "2.8.2", "3.4.1", "3.6.2", "3.9.1"];
const WITHOUT_ZOOKEEPER: [&str; 2] = ["3.9.1", "4.4.0"];
const CAREFUL: MigrationPath<'_> =
    MigrationPath { kafka: "4.4.0", bridge: "3.9.1", cluster: "MkU3OEVBNTcwNTJENDM2Qg", fast: false };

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
}

#[derive(Debug)]
struct World {
    rng: Rng,
    nodes: Vec<Node>,
    doc: UpgradeDoc,
    roll: Option<RollDoc>,
    /// How often each node went down for the present rolling restart, and how often it may.
    steps: Vec<(u32, u32)>,
    /// The controllers have copied the metadata from ZooKeeper.
    copied: bool,
    /// The controllers have lost their majority, and no broker has become the controller yet.
    has_no_controller: bool,
    /// A broker was restarted while the cluster had no controller.
    lost_leaders: bool,
    /// An operator has agreed to the step without a way back.
    agreed: bool,
    /// The shared documents are in the topic.
    moved: bool,
    upgrades: u64,
    migrations: u64,
    withdrawals: u64,
    story: Vec<String>,
}

fn release(kafka: &str, protocol: &str) -> Release {
    Release { kafka: kafka.to_owned(), protocol: Some(protocol.to_owned()), migration: None }
}

impl World {
    fn new(seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let size = 1 + rng.below(5) as usize;
        let node = |n: usize| Node {
            name: NodeName::new(format!("kafkanode{n}")),
            runs: release("2.6.0", "2.5"),
            chosen: release("2.6.0", "2.5"),
            boot: 0,
            life: 0,
            archived: String::new(),
        };
        let nodes = (1..=size).map(node).collect();
        World {
            rng,
            nodes,
            doc: UpgradeDoc::default(),
            roll: None,
            steps: vec![(0, 1); size],
            copied: false,
            has_no_controller: false,
            lost_leaders: false,
            agreed: false,
            moved: false,
            upgrades: 0,
            migrations: 0,
            withdrawals: 0,
            story: Vec::new(),
        }
    }

    fn is_over(&self) -> bool {
        self.doc.upgrade.as_ref().is_none_or(|upgrade| upgrade.is_over(self.roll.as_ref()))
    }

    fn phases(&self) -> impl Iterator<Item = Option<MigrationPhase>> {
        self.nodes.iter().map(|node| node.runs.phase())
    }

    /// An operator starts an upgrade from what the nodes run now, as `kafka-node upgrade` does.
    fn start(&mut self, soak: u64) {
        let runs: Vec<Release> = self.nodes.iter().map(|node| node.runs.clone()).collect();
        let nodes: Vec<_> = self.nodes.iter().map(|node| (node.name.to_string(), node.runs.clone())).collect();
        let back = self.doc.upgrade.as_ref().map(|upgrade| upgrade.from.clone()).filter(|_| self.rng.chance(50));
        let is_without = self.phases().all(|phase| phase == Some(MigrationPhase::Done));
        let migrates = !is_without && self.phases().any(|phase| phase.is_some());
        let leaves_zookeeper = self.doc.upgrade.as_ref().is_some_and(|last| last.leaves_zookeeper);
        let returns = migrates && !leaves_zookeeper && !self.moved;
        let withdrawal = back.clone().filter(|_| returns).and_then(|to| Upgrade::withdraw(to, nodes.clone(), soak));
        let upgrade = if let Some(upgrade) = withdrawal {
            self.withdrawals += 1;
            upgrade
        } else if migrates || (!is_without && self.rng.chance(30)) {
            self.migrations += 1;
            let through = self.rng.chance(30);
            self.agreed = through || self.moved;
            let path = MigrationPath { fast: self.rng.chance(50), ..CAREFUL };
            Upgrade { through, leaves_zookeeper, ..Upgrade::migrate(path, nodes, soak) }
        } else {
            let releases = if is_without { &WITHOUT_ZOOKEEPER[..] } else { &RELEASES };
            let target = target(releases[self.rng.below(releases.len() as u64) as usize], &runs);
            let back = back.filter(|back| back.migration == target.migration);
            Upgrade::plan(back.unwrap_or(target), nodes, false, soak)
        };
        self.upgrades += 1;
        let upgrade = Upgrade { id: format!("u{}", self.upgrades), ..upgrade };
        self.story.push(format!("start {:?}", upgrade.stages));
        if !upgrade.stages.is_empty() {
            self.doc.upgrade = Some(upgrade);
        }
    }

    fn operate(&mut self) {
        let own = |world: &World| {
            let id = world.doc.upgrade.as_ref()?.roll_id();
            world.roll.clone().filter(|roll| roll.id == id && !roll.is_over())
        };
        let soak = self.rng.below(2) * 3600;
        let Some(upgrade) = self.doc.upgrade.clone().filter(|_| !self.is_over()) else {
            return self.start(soak);
        };
        let (change, roll): (Upgrade, Option<RollDoc>) = match self.rng.below(8) {
            0 => (upgrade.pause("ada"), own(self).and_then(|roll| roll.pause("ada").ok())),
            1 | 2 => {
                let abort = own(self).and_then(|roll| roll.abort("ada").ok());
                (upgrade.abort("ada"), abort)
            }
            // `--back` resumes the upgrade if it cannot return.
            3 => (upgrade.resume(false), own(self).and_then(|roll| roll.resume().ok())),
            _ => {
                self.agreed |= upgrade.waits_for_operator(self.roll.as_ref());
                (upgrade.resume(true), own(self).and_then(|roll| roll.resume().ok()))
            }
        };
        self.story.push(format!("operator: {:?}", change.state));
        self.doc.upgrade = Some(change);
        self.roll = roll.or(self.roll.take());
        // A node that failed is tried again.
        self.steps.iter_mut().for_each(|(_, may)| *may += 1);
    }

    /// A supervisor does its task of the upgrade, as `upgrade_work` does.
    fn work(&mut self, at: usize) {
        let (name, roll) = (self.nodes[at].name.clone(), self.roll.clone());
        let Some(task) = self.doc.seen_by(&name, roll.as_ref()).and_then(|seen| seen.task) else { return };
        let Some(mut upgrade) = self.doc.upgrade.clone() else { return };
        if task.after_seconds > 0 && !self.rng.chance(10) {
            return; // the soak time is not over
        }
        match task.work {
            UpgradeWork::Check => unreachable!("no node is asked"),
            UpgradeWork::Prepare => {
                self.nodes[at].archived = upgrade.next_release().to_owned();
                upgrade.nodes.iter_mut().filter(|it| it.node == name.as_str()).for_each(|it| it.prepared = true);
            }
            UpgradeWork::Begin if !self.may_begin(&upgrade) => return,
            UpgradeWork::Begin => {
                self.has_no_controller &=
                    self.have_majority() || !self.phases().any(|it| it == Some(MigrationPhase::Withdrawn));
                let names: Vec<NodeName> = self.nodes.iter().map(|node| node.name.clone()).collect();
                let order: Vec<_> = order(&Default::default(), &names).into_iter().map(|(node, _)| node).collect();
                let steps = upgrade.steps(&order);
                for (node, (_, next)) in self
                    .nodes
                    .iter()
                    .flat_map(|node| steps.iter().find(|step| step.0 == node.name).map(|step| (node, step)))
                {
                    assert!(
                        next.kafka <= node.runs.kafka || next.kafka == node.archived,
                        "no class data archive for {next}: {:#?}",
                        self.story
                    );
                }
                if upgrade.stages.get(upgrade.done) == Some(&Stage::Documents) && !upgrade.leaves_zookeeper {
                    upgrade.leaves_zookeeper = true; // the node may crash before it moves them
                } else if steps.is_empty() {
                    self.moved |= upgrade.stages.get(upgrade.done) == Some(&Stage::Documents);
                    upgrade = upgrade.complete(None, AT);
                } else if roll.is_none_or(|roll| roll.is_over()) {
                    let nodes = steps.iter().map(|(node, _)| node.clone()).collect();
                    let roll = RollDoc::plan(&upgrade.roll_id(), upgrade.verb(&steps), "ada", "", AT, nodes);
                    self.roll = Some(roll.with_releases(&steps));
                    self.steps = vec![(0, 1); self.nodes.len()];
                }
            }
            UpgradeWork::Complete => {
                let stage = upgrade.stages.get(upgrade.done).and_then(Stage::phase);
                self.has_no_controller &= stage != Some(MigrationPhase::Withdrawn) || self.have_majority();
                upgrade = upgrade.complete(roll.as_ref(), AT);
            }
            UpgradeWork::Withdraw => {
                upgrade = upgrade.enter(&name);
                let own = upgrade.nodes.iter().find(|it| it.node == name.as_str()).expect("it is part of the upgrade");
                (self.nodes[at].runs, self.nodes[at].chosen) = (own.runs.clone(), own.runs.clone());
            }
        }
        self.story.push(format!("{name}: {:?} {}", task.work, task.id));
        self.doc.upgrade = Some(upgrade);
    }

    /// Whether the controllers can decide anything.
    fn have_majority(&self) -> bool {
        self.phases().filter(|phase| *phase >= Some(MigrationPhase::Copying)).count() * 2 > self.nodes.len()
    }

    /// What a node checks before the next stage of a migration. Brokers and controllers report it (`upgrade::kraft::proofs`).
    fn may_begin(&self, upgrade: &Upgrade) -> bool {
        match upgrade.stages.get(upgrade.done).and_then(Stage::phase) {
            Some(MigrationPhase::Brokers) => self.copied,
            Some(MigrationPhase::Finalized) => self.phases().all(|phase| phase >= Some(MigrationPhase::Brokers)),
            _ => true, // any: nothing is lost if these begin too early
        }
    }

    /// A supervisor follows the rolling restart. The machine may fail after each effect.
    fn follow(&mut self, at: usize) {
        let Some(roll) = self.roll.clone() else { return };
        let node = self.nodes[at].clone();
        let (boot, life) = (node.boot.to_string(), node.life.to_string());
        let mark = |roll: &RollDoc, result| roll.record(&node.name, &roll.id, &result, &boot, &life, AT);
        match roll.task_of(&node.name, &boot, &life) {
            RollTask::Rest | RollTask::Finish { this_life: true, .. } => {}
            RollTask::Begin { .. } => {
                self.nodes[at].chosen = roll.release_of(&node.name).cloned().unwrap_or(node.chosen.clone());
                if self.rng.chance(5) {
                    return self.fail(at);
                }
                self.roll = Some(mark(&roll, StepResult::Began).expect("its turn"));
                self.steps[at].0 += u32::from(roll.verb == RollVerb::Restart);
                let keeps_release = self.nodes[at].chosen.kafka == node.runs.kafka;
                assert!(
                    keeps_release || roll.verb == RollVerb::Restart,
                    "a reload cannot change the release of a broker: {:#?}",
                    self.story
                );
                self.lost_leaders |= self.has_no_controller && roll.verb == RollVerb::Restart;
                self.restart(at);
            }
            RollTask::Finish { .. } => self.roll = mark(&roll, StepResult::Done).ok().or(self.roll.take()),
        }
    }

    fn restart(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        (node.runs, node.life) = (node.chosen.clone(), node.life + 1);
        self.story.push(format!("{} runs {}", node.name, node.runs));
    }

    /// The machine loses power and starts again.
    fn fail(&mut self, at: usize) {
        self.nodes[at].boot += 1;
        self.steps[at].1 += 1;
        self.restart(at);
    }

    /// The invariants of a migration. Each of them once cost somebody data (docs/upgrades.md).
    fn check_migration(&mut self) -> Result<(), String> {
        let phases: Vec<_> = self.phases().collect();
        let place = |phase: Option<MigrationPhase>| match phase {
            None => 0,
            // The controllers are gone, and the broker is as before.
            Some(MigrationPhase::Withdrawn | MigrationPhase::Enabled) => 1,
            Some(phase) => phase as usize,
        };
        let (first, last) = (phases.iter().copied().map(place).min(), phases.iter().copied().map(place).max());
        let broken = |what: &str| Err(format!("{what}: {phases:?}"));
        if last > first.map(|first| first + 1) {
            return broken("two nodes are more than one phase apart");
        }
        if phases.iter().all(|phase| *phase >= Some(MigrationPhase::Copying)) {
            self.copied = true;
        }
        self.has_no_controller |= self.copied && !self.have_majority();
        self.copied &= self.have_majority();
        if self.lost_leaders {
            return broken("a broker was restarted while the cluster had no controller");
        }
        if phases.iter().any(|phase| *phase >= Some(MigrationPhase::Brokers)) && !self.copied {
            return broken("a broker left ZooKeeper before the metadata was copied");
        }
        let uses_zookeeper = |phase: &Option<MigrationPhase>| *phase < Some(MigrationPhase::Brokers);
        if phases.contains(&Some(MigrationPhase::Finalized)) && phases.iter().any(uses_zookeeper) {
            return broken("the migration ended while a broker used ZooKeeper");
        }
        if self.moved && phases.iter().any(uses_zookeeper) {
            return broken("a node returned to ZooKeeper, but the shared documents are in the topic");
        }
        let needs_zookeeper = self.nodes.iter().filter(|node| node.runs.phase() < Some(MigrationPhase::Done));
        if needs_zookeeper.map(|node| node.runs.of_quorum_members()).any(|kafka| kafka == CAREFUL.kafka) {
            return broken("ZooKeeper would have to run from a release that does not contain it");
        }
        if self.moved && !self.agreed {
            return broken("no operator has agreed to the step without a way back");
        }
        Ok(())
    }

    fn check(&mut self) -> Result<(), String> {
        self.check_migration()?;
        let read = |text: &str| InterBroker::read(text).expect("a protocol");
        for (one, other) in self.nodes.iter().flat_map(|one| self.nodes.iter().map(move |other| (one, other))) {
            let used = one.runs.protocol.as_deref().map(read);
            if used.is_some_and(|used| used > read(&other.runs.kafka)) {
                return Err(format!("{} uses a protocol that {} does not support", one.name, other.name));
            }
        }
        if let Some(at) = self.steps.iter().position(|(went, may)| went > may) {
            return Err(format!("{} was restarted twice in one stage", self.nodes[at].name));
        }
        let Some(upgrade) = self.doc.upgrade.as_ref().filter(|_| !self.is_over()) else { return Ok(()) };
        if self.phases().any(|phase| phase.is_some()) {
            return Ok(()); // `Upgrade::withdraw` decides about the way back, and `run` tries it
        }
        let seen = self.doc.seen_by(&self.nodes[0].name, self.roll.as_ref()).expect("it is in progress");
        let nodes = self.nodes.iter().map(|node| (node.name.to_string(), node.runs.clone())).collect();
        let stages = Upgrade::plan(upgrade.from.clone(), nodes, false, 0).stages;
        if seen.reversible && stages.iter().any(|it| matches!(it, Stage::Protocol(_))) && !self.is_older(upgrade) {
            return Err(format!("the way back is said to be supported, but needs {stages:?}"));
        }
        Ok(())
    }

    /// The upgrade itself returns to an older release.
    fn is_older(&self, upgrade: &Upgrade) -> bool {
        let place = |kafka: &str| RELEASES.iter().position(|release| *release == kafka);
        let read = |release: &Release| release.protocol.as_deref().and_then(InterBroker::read);
        place(&upgrade.to.kafka) < place(&upgrade.from.kafka) || read(&upgrade.to) < read(&upgrade.from)
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..EVENTS {
            let at = self.rng.below(self.nodes.len() as u64) as usize;
            match self.rng.below(100) {
                0..3 => self.operate(),
                3..5 => self.fail(at),
                5..50 => self.work(at),
                _ => self.follow(at),
            }
            self.check()?;
        }
        // The operator resumes, and nothing fails any more.
        for _ in 0..2000 {
            let Some(upgrade) = self.doc.upgrade.clone().filter(|_| !self.is_over()) else { break };
            self.agreed |= upgrade.waits_for_operator(self.roll.as_ref());
            self.doc.upgrade = Some(upgrade.resume(true));
            self.roll = self.roll.as_ref().and_then(|roll| roll.resume().ok()).or(self.roll.take());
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
    let (mut upgrades, mut migrations, mut withdrawals, mut migrated) = (0, 0, 0, 0);
    for seed in 0..SCHEDULES {
        let mut world = World::new(seed);
        if let Err(broken) = world.run() {
            let from = world.story.len().saturating_sub(40);
            panic!("seed {seed}: {broken}\n{}", world.story[from..].join("\n"));
        }
        upgrades += world.upgrades;
        migrations += world.migrations;
        withdrawals += world.withdrawals;
        migrated += u64::from(world.phases().all(|phase| phase == Some(MigrationPhase::Done)));
    }
    println!(
        "{upgrades} upgrades, {migrations} migrations, {withdrawals} ways back, {migrated} clusters without ZooKeeper"
    );
    assert!(migrations > 500 && withdrawals > 200 && migrated > 200, "{migrations} {withdrawals} {migrated}");
    assert!(upgrades > SCHEDULES, "only {upgrades} upgrades");
}

#[test]
fn the_plan_says_each_step_and_the_way_back() {
    let nodes: Vec<_> = (1..=3).map(|n| (format!("kafkanode{n}"), release("2.6.0", "2.5"))).collect();
    let runs: Vec<Release> = nodes.iter().map(|(_, runs)| runs.clone()).collect();
    insta::assert_snapshot!(Upgrade::plan(target("3.9.1", &runs), nodes.clone(), false, 86_400).plan_text());
    let quick = Upgrade::plan(target("3.9.1", &runs), nodes, false, 0);
    assert!(quick.plan_text().contains("inter-broker protocol 3.9: 2 restarts"), "{}", quick.plan_text());
    let raised = vec![("kafkanode1".to_owned(), release("3.9.1", "3.9"))];
    let back = Upgrade::plan(target("2.6.0", &[raised[0].1.clone()]), raised, false, 0);
    assert_eq!(back.stages, [Stage::Protocol("2.5".to_owned()), Stage::Release(release("2.6.0", "2.5"))]);
    let kraft = Release { kafka: "3.9.1".to_owned(), ..Release::default() };
    let upgrade = Upgrade::plan(target("4.4.0", std::slice::from_ref(&kraft)), vec![("a".to_owned(), kraft)], true, 0);
    assert_eq!(upgrade.stages.last(), Some(&Stage::Features("4.4.0".to_owned())));
}

#[test]
fn the_plan_of_a_migration_says_where_there_is_no_way_back() {
    let nodes: Vec<_> = (1..=3).map(|n| (format!("kafkanode{n}"), release("2.6.0", "2.5"))).collect();
    let upgrade = Upgrade::migrate(CAREFUL, nodes.clone(), 0);
    insta::assert_snapshot!(upgrade.plan_text());
    assert_eq!(broker_restarts(&upgrade.plan_text()), 11);
    let runs = upgrade.stages.iter().rfind(|stage| stage.phase() == Some(MigrationPhase::Brokers));
    let Some(Stage::Migration(runs)) = runs else { panic!("{:?}", upgrade.stages) };
    let nodes = nodes.into_iter().map(|(node, _)| (node, runs.clone())).collect();
    let back = Upgrade::withdraw(release("2.6.0", "2.5"), nodes, 0).expect("a way back");
    insta::assert_snapshot!(back.plan_text());
}

#[test]
fn the_fast_migration_restarts_each_broker_once_less_and_says_what_kafka_does_not_test() {
    let nodes = (1..=3).map(|n| (format!("kafkanode{n}"), release("2.6.0", "2.5"))).collect();
    let text = Upgrade::migrate(MigrationPath { fast: true, ..CAREFUL }, nodes, 0).plan_text();
    assert_eq!(broker_restarts(&text), 8, "{text}");
    assert_eq!(text.matches("does not test this step").count(), 1, "{text}");
}

#[test]
fn no_way_back_leads_to_a_release_that_cannot_read_the_offsets_of_kafka_4() {
    let back = |from: Release, fast| {
        let upgrade = Upgrade::migrate(MigrationPath { fast, ..CAREFUL }, vec![("n1".to_owned(), from.clone())], 0);
        let runs = upgrade.stages.iter().find(|stage| stage.phase() == Some(MigrationPhase::Brokers));
        let Some(Stage::Migration(runs)) = runs else { panic!("{:?}", upgrade.stages) };
        (oldest_return(&from, [runs].into_iter()), upgrade.plan_text().contains("returns only to Kafka 3.9.1"))
    };
    assert_eq!(back(release("2.6.0", "2.5"), true), (Some(release("3.9.1", "3.9")), true));
    assert_eq!(back(release("2.6.0", "2.5"), false), (None, false));
    assert_eq!(back(release("3.5.0", "3.5"), true), (None, false));
}

fn broker_restarts(plan: &str) -> u32 {
    plan.lines().filter_map(|line| line.strip_suffix(" restarts")?.rsplit(' ').next()?.parse::<u32>().ok()).sum()
}
