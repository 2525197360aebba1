//! The model of the cluster: what each task of an upgrade does to it, and what its brokers and controllers confirm.

use kafka_node_core::apply::document::{self as apply, Parts};
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::cluster::documents::workflow::Workflow;
use kafka_node_core::model::{MigrationPhase, NodeName, ObjectionCode, RollTask, RollVerb, StepResult};
use kafka_node_core::upgrade::stages::link::Link;
use kafka_node_core::upgrade::stages::release_check::{CheckAnswer, ReleaseCheck};
use kafka_node_core::upgrade::stages::stage::Stage;
use kafka_node_core::upgrade::stages::step::{Change, Proof, Task};
use kafka_node_core::upgrade::work::tasks::Work;
use kafka_node_core::workflow::setup::NodeSetup;

use super::{AT, World};

impl World {
    /// A supervisor reads the documents, or does one task of the work that it found in them.
    pub(super) fn work(&mut self, at: usize) {
        let Some((work, mut tasks)) = self.nodes[at].work.take() else { return self.read_documents(at) };
        let Some(task) = tasks.pop_front() else { return };
        let is_done = self.execute(at, &work, &task).is_some();
        self.story.push(format!("{}: {task:?} for {}: {is_done}", work.node, work.upgrade.roll_id()));
        self.nodes[at].work = Some((work, tasks)).filter(|(_, tasks)| is_done && !tasks.is_empty());
    }

    fn read_documents(&mut self, at: usize) {
        let (node, roll) = (self.nodes[at].name.clone(), self.roll.clone());
        if let Some(doc) = self.doc.with_facts(&node, &self.nodes[at].facts(), roll.as_ref()) {
            self.doc = doc;
        }
        self.nodes[at].has_reported = self.nodes[at].reports;
        let Some(task) = self.doc.seen_by(&node, roll.as_ref()).and_then(|seen| seen.task) else { return };
        // The soak time takes some events.
        let Some(upgrade) = self.doc.upgrade.clone().filter(|_| task.after_seconds == 0 || self.rng.chance(10)) else {
            return;
        };
        let work = Work { kind: task.work, node, upgrade, roll };
        let tasks = work.tasks(&self.names()).into_iter().filter(|task| !(self.forgets)(task)).collect();
        self.nodes[at].work = Some((work, tasks));
    }

    /// The answer of a node to the question of a command.
    pub(super) fn answer(&mut self, at: usize, check: &ReleaseCheck) -> CheckAnswer {
        let node = &mut self.nodes[at];
        let mut answer = CheckAnswer { node: node.name.to_string(), ..CheckAnswer::default() };
        if check.sets_up {
            if node.lacks.remove(&check.kafka) {
                self.count("setup");
            }
            return answer;
        }
        let mut setup = NodeSetup { links: true, ..NodeSetup::default() };
        if node.lacks.contains(&check.kafka) {
            setup.steps.push(format!("download Kafka {}", check.kafka));
            answer.add_problem(ObjectionCode::ReleaseUnsuitable.because("it is not unpacked"));
        }
        CheckAnswer { runs: node.runs.clone(), ran_kafka_4: node.ran_kafka_4, setup, ..answer }
    }

    /// A colleague starts a change, unless an upgrade excludes it.
    pub(super) fn begin_apply(&mut self) {
        if !self.is_over() {
            return;
        }
        self.apply.change = Some(apply::Change {
            flow: Workflow::new(vec![kafka_node_core::apply::stage::Stage::DynamicQuorum]),
            fingerprint: String::new(),
            throttle: 0,
            workers: Vec::new(),
            beat: 0,
            moving: Default::default(),
            rests: false,
            parts: Parts::default(),
        });
        self.story.push("a colleague runs apply".to_owned());
    }

    fn names(&self) -> Vec<NodeName> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }

    /// `None` if the task fails.
    fn execute(&mut self, at: usize, work: &Work, task: &Task) -> Option<()> {
        match task {
            Task::Prove(proof) => self.confirms(work, proof).then_some(())?,
            Task::Record(change) => {
                self.doc = work.record(*change, &self.doc, AT).ok()?;
                self.require(
                    *change != Change::LeavesZooKeeper || self.has_topic,
                    "the way back ended before the topic existed",
                );
            }
            Task::ChangeController => self.has_lost_write = false,
            Task::MakeTopic => self.has_topic = true,
            Task::ConfirmRunning => {
                work.confirm_running(&self.doc).ok()?;
                self.check_finish(work);
            }
            Task::BeginRoll => self.begin_roll(work)?,
            Task::FollowOperator => self.roll = Some(work.follow_operator(&self.doc, self.roll.as_ref()?).ok()?),
            Task::MakeArchives(kafka) => self.nodes[at].archived.clone_from(kafka),
            Task::Choose(release) => {
                self.require(
                    self.is_written || !self.has_majority(),
                    "a controller stopped before ZooKeeper had its last changes",
                );
                self.require(
                    !self.has_lost_write || !self.has_majority(),
                    "the controllers stopped although ZooKeeper lacked a write",
                );
                (self.nodes[at].runs, self.nodes[at].chosen) = (release.clone(), release.clone());
                self.note_controllers();
            }
            Task::Keep(former) => {
                let node = &mut self.nodes[at];
                if work.upgrade.returns_to(former, Some(&node.chosen), std::slice::from_ref(&node.runs.kafka)) {
                    node.chosen.clone_from(former);
                }
            }
            Task::Link => {
                self.require(self.nodes[at].runs == work.upgrade.to, "a link changed before its node had the release");
                self.doc = work.linked(&self.doc, &Link::Done);
            }
            Task::CarrySettings { .. } => {}
            Task::RaiseFeatures(kafka) => {
                self.require(
                    self.nodes.iter().all(|node| node.runs.kafka >= *kafka),
                    "the features were raised above a node's release",
                );
            }
            Task::ClearZnodes => {
                (!self.has_majority()).then_some(())?;
                self.has_znodes = false;
            }
            Task::KeepCopy => self.copies.push(work.upgrade.roll_id()),
            Task::MoveDocuments => {
                self.require(self.moved || self.is_written, "the migration left ZooKeeper while its metadata differed");
                let is_recorded = self.doc.upgrade.as_ref().is_some_and(|upgrade| upgrade.leaves_zookeeper);
                self.require(
                    self.moved || is_recorded,
                    "the documents moved while the plan still offered the way back",
                );
                self.moved = true;
            }
        }
        Some(())
    }

    /// The stage of `work` begins now.
    fn check_finish(&mut self, work: &Work) {
        let upgrade = &work.upgrade;
        let is_irreversible =
            upgrade.irreversible().any(|stage| Some(stage) == upgrade.stage() && *stage != Stage::Documents);
        if !is_irreversible || self.waits.agreed.contains(&upgrade.roll_id()) {
            return;
        }
        self.require(!self.waits.before_finish, "a step that cannot be undone began without the planned command");
        let reports = self.nodes.iter().any(|node| node.has_reported);
        let follows_release = matches!(upgrade.stages[..upgrade.done].last(), Some(Stage::Release(_)));
        let is_in_one_go = upgrade.soak_seconds == 0 && upgrade.pause_after_first.is_none();
        let has_begun = follows_release && is_in_one_go && !matches!(upgrade.stage(), Some(Stage::Features(_)));
        self.require(has_begun || !reports, "the timer finished the upgrade although it only reports");
    }

    fn confirms(&self, work: &Work, proof: &Proof) -> bool {
        let all = |least| self.phases().all(|phase| phase >= Some(least));
        match proof {
            Proof::Phase(MigrationPhase::Withdrawn) => !self.has_majority() && !self.has_znodes,
            Proof::Phase(MigrationPhase::Enabled) => all(MigrationPhase::Withdrawn),
            Proof::Phase(MigrationPhase::Copying) => self.copied && self.is_written,
            Proof::Phase(phase) => all(*phase),
            Proof::NoController => self.phases().all(|phase| phase < Some(MigrationPhase::Copying)),
            Proof::SameMetadata => self.is_written,
            Proof::Written | Proof::MayWithdraw => self.is_written || !self.has_majority(),
            Proof::Settings | Proof::Healthy | Proof::Readable | Proof::Storable => true,
            Proof::Releases => work.judge_releases(&[]) == Ok(None),
        }
    }

    fn begin_roll(&mut self, work: &Work) -> Option<()> {
        let new = work.new_roll(&self.names(), AT);
        let roll = new.begin_after(self.roll.as_ref()).ok()?;
        if self.roll.as_ref().is_none_or(|last| last.id != roll.id) {
            self.steps = vec![(0, 1); self.nodes.len()];
            for node in self.nodes.clone() {
                let Some(next) = new.release_of(&node.name) else { continue };
                self.require(
                    next.kafka <= node.runs.kafka || next.kafka == node.archived,
                    "a release starts without class data archives",
                );
                self.require(!node.lacks.contains(&next.kafka), "a node restarts with a release that it lacks");
                let must_wait = self.waits.before_finish && work.upgrade.irreversible().next().is_some();
                let keeps_protocol = next.protocol == work.upgrade.stages[work.upgrade.done].after(&node.runs).protocol;
                self.require(keeps_protocol || !must_wait, "a restart raised the protocol ahead of its stage");
                let leaves = next.phase() == Some(MigrationPhase::Brokers);
                self.require(!leaves || self.is_written, "a broker left ZooKeeper while the metadata differed");
                let is_of_migration = work.upgrade.stages[work.upgrade.done].phase().is_some();
                self.require(
                    !is_of_migration || self.copies.contains(&roll.id),
                    "a phase began without a copy of ZooKeeper's data",
                );
            }
        }
        self.roll = Some(roll);
        Some(())
    }

    /// The controllers copy the metadata, write their changes to ZooKeeper, or fall behind with that. Nothing can be
    /// proved about a change that comes after the proof, so they fall behind only while no node works.
    pub(super) fn let_controllers_work(&mut self) {
        if self.phases().all(|phase| phase >= Some(MigrationPhase::Copying)) {
            (self.copied, self.has_znodes) = (true, true);
        }
        // The seconds between the change of the active controller and the stop of all controllers are not simulated.
        let stage = self.doc.upgrade.as_ref().and_then(|upgrade| upgrade.stages.get(upgrade.done)?.phase());
        let all_run = self.phases().all(|phase| phase >= Some(MigrationPhase::Copying));
        self.has_lost_write |= all_run && stage != Some(MigrationPhase::Withdrawn) && self.rng.chance(10);
        self.is_written = !(self.copied && self.is_idle() && self.rng.chance(30));
    }

    /// Whether the controllers can decide anything.
    fn has_majority(&self) -> bool {
        self.phases().filter(|phase| *phase >= Some(MigrationPhase::Copying)).count() * 2 > self.nodes.len()
    }

    fn note_controllers(&mut self) {
        self.copied &= self.has_majority();
        self.has_lost_write &= self.copied;
    }

    pub(super) fn require(&mut self, is_true: bool, broken: &str) {
        if !is_true {
            self.broken.get_or_insert_with(|| broken.to_owned());
        }
    }

    /// A supervisor follows the rolling restart. The machine may fail after each effect.
    pub(super) fn follow(&mut self, at: usize) {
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
                self.require(!self.waits.is_unseen, "a second node began before the planned resume");
                self.steps[at].0 += u32::from(roll.verb == RollVerb::Restart);
                let keeps_release = self.nodes[at].chosen.kafka == node.runs.kafka;
                self.require(
                    keeps_release || roll.verb == RollVerb::Restart,
                    "a reload cannot change the release of a broker",
                );
                let has_controller = self.has_majority() || !self.has_znodes;
                self.require(
                    has_controller || roll.verb != RollVerb::Restart,
                    "a broker was restarted while the cluster had no controller",
                );
                self.restart(at);
            }
            RollTask::Finish { .. } => {
                self.roll = mark(&roll, StepResult::Done).ok().or(self.roll.take());
                if self.doc.upgrade.as_ref().is_some_and(|upgrade| upgrade.roll_id() == roll.id) {
                    self.waits.is_unseen |= std::mem::take(&mut self.waits.after_first);
                }
            }
        }
    }

    fn restart(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.work = None;
        node.ran_kafka_4 |= node.chosen.bridge().is_some();
        (node.runs, node.life) = (node.chosen.clone(), node.life + 1);
        self.story.push(format!("{} runs {}", node.name, node.runs));
        self.note_controllers();
    }

    /// The machine loses power and starts again.
    pub(super) fn fail(&mut self, at: usize) {
        self.nodes[at].boot += 1;
        self.steps[at].1 += 1;
        self.restart(at);
    }
}
