//! An upgrade of Kafka: how far its stages are, which node does what next, and the document in the shared store.
//! `stage` has the stages themselves.
//!
//! # Invariants
//! - Each node is restarted at most once in a stage, and only if the stage changes something on it.
//! - The step without a way back to ZooKeeper begins only after an operator has agreed to it.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::documents::json::{self, ParseError, check_length, check_name};
use crate::cluster::documents::procedure::Procedure;
use crate::cluster::documents::roll::{RollDoc, RollState, StepState, with_age};
use crate::cluster::documents::workflow::{OperatorOrder, Workflow};
use crate::model::ObjectionCode;
use crate::model::documents::UPGRADE;
use crate::model::{
    Awaited, Migration, MigrationPhase, NodeFacts, NodeName, Release, RollVerb, Span, StoppedWork, UpgradeSeen,
    Version, WorkCommand, WorkKind, WorkTask,
};
use crate::plan::inter_broker::InterBroker;
use crate::workflow::{LongWork, Question};

use super::features::FeatureChange;
use super::finish::Finish;
use super::link::Link;
use super::release_check::{CheckAnswer, ReleaseCheck};
use super::stage::{self, MigrationPath, Stage};

/// The highest number of nodes in a cluster: ids go up to 255.
const MAX_NODES: usize = 255;
const MAX_STAGES: usize = 16;
/// How often the dual write is checked while the upgrade waits for an operator.
const WATCH_SECONDS: u64 = 60;
const WHAT: &str = "the upgrade";
/// The format version of an unfinished upgrade with a pause, a skipped feature or a withheld finish.
const FORMAT_WITH_CHOICE: u64 = 2;
/// The format version while the upgrade has [`Upgrade::restarts`]. A node that dropped them would store a default that
/// makes those brokers delete records. Without [`Upgrade::later_restarts`], the last stage would never end.
const LATEST_FORMAT: u64 = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeDoc {
    /// The question to all nodes whether they can run a release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<ReleaseCheck>,
    /// The last upgrade, finished or not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<Upgrade>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    #[serde(flatten)]
    pub flow: Workflow<Stage>,
    /// What the nodes ran before.
    pub from: Release,
    pub to: Release,
    /// If this is the way back: the version of Kafka that the undone upgrade led to, whether or not a node has run it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undoes: Option<String>,
    /// How long the new release must run before the protocol or the features are raised.
    pub soak_seconds: u64,
    /// An operator has agreed to the step after which there is no way back to ZooKeeper.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub through: bool,
    /// The move of the shared documents to the topic has begun, so there is no way back to ZooKeeper.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaves_zookeeper: bool,
    pub nodes: Vec<NodeProgress>,
    /// Another controller has become the active one for the next stage, and has written all metadata to ZooKeeper
    /// again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rewritten: bool,
    #[serde(default, skip_serializing_if = "Finish::is_timer")]
    pub finish: Finish,
    /// An operator has agreed to the next stage, in place of the timer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_agreed: bool,
    /// The nodes on which the action `finish-upgrade` only reports.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub reporting: BTreeSet<String>,
    /// What [`Stage::Features`] changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub features: Vec<FeatureChange>,
    /// The features that an operator has left out of that list.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub skipped_features: BTreeSet<String>,
    /// The nodes whose broker restarts in the next stage, and keeps its release. In the first stage, that lets the brokers
    /// read their times in milliseconds before the upgrade stores a default for logs.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub restarts: BTreeSet<String>,
    /// These become the [`Upgrade::restarts`] of the stage that repeats the new release.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub later_restarts: BTreeSet<String>,
    /// For [`RollDoc::examined`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub examined: Option<String>,
    /// The levels of the cluster that the release `from` does not support. Only a view adds them, and never stores them.
    #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    pub outgrown: Vec<String>,
}

impl Deref for Upgrade {
    type Target = Workflow<Stage>;

    fn deref(&self) -> &Workflow<Stage> {
        &self.flow
    }
}

impl DerefMut for Upgrade {
    fn deref_mut(&mut self) -> &mut Workflow<Stage> {
        &mut self.flow
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProgress {
    pub node: String,
    /// What the node runs after the stages that are complete.
    pub runs: Release,
    /// The node has made the class data archives for its next release.
    pub prepared: bool,
    /// `None` if the operator has to run `setup` there after the upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<Link>,
    /// After an abort, the node has made sure that it keeps the release that it runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_settled: bool,
}

impl Procedure for UpgradeDoc {
    const PATH: &str = UPGRADE;
    type Seen = UpgradeSeen;

    /// Parses the document; an empty one has neither a check nor an upgrade.
    fn parse(bytes: &[u8]) -> Result<UpgradeDoc, ParseError> {
        if bytes.is_empty() {
            return Ok(UpgradeDoc::default());
        }
        let doc: UpgradeDoc = json::parse_up_to(LATEST_FORMAT, bytes, WHAT)?;
        if let Some(check) = &doc.check {
            check_name(&check.id, "id", WHAT)?;
            check_length(&check.answers, "answers", MAX_NODES, WHAT)?;
        }
        if let Some(upgrade) = &doc.upgrade {
            check_name(&upgrade.id, "id", WHAT)?;
            check_length(&upgrade.nodes, "nodes", MAX_NODES, WHAT)?;
            check_length(&upgrade.stages, "stages", MAX_STAGES, WHAT)?;
        }
        Ok(doc)
    }

    fn render(&self) -> String {
        match &self.upgrade {
            Some(upgrade) if upgrade.has_extra_restarts() && !upgrade.is_over(None) => {
                json::render_as(LATEST_FORMAT, self)
            }
            Some(upgrade) if upgrade.has_choice() && !upgrade.is_over(None) => {
                json::render_as(FORMAT_WITH_CHOICE, self)
            }
            Some(_) | None => json::render(self),
        }
    }

    fn as_finished(&self) -> Option<UpgradeDoc> {
        let downloads = self.check.as_ref().is_some_and(|check| check.sets_up);
        (!downloads && self.next_roll().is_none()).then(|| self.without_question())
    }

    fn next_roll(&self) -> Option<String> {
        self.flow().filter(|flow| !flow.is_over(None)).map(Workflow::roll_id)
    }

    fn awaited(&self, roll: Option<&RollDoc>) -> Option<Awaited> {
        self.upgrade.as_ref()?.awaited_finish(roll)
    }

    fn stopped(&self, roll: Option<&RollDoc>) -> Option<StoppedWork> {
        self.flow()?.current_state(roll).as_stopped(WorkCommand::Upgrade)
    }

    fn with_facts(&self, node: &NodeName, facts: &NodeFacts, roll: Option<&RollDoc>) -> Option<UpgradeDoc> {
        let upgrade = self.upgrade.as_ref().filter(|upgrade| !upgrade.is_over(roll))?;
        Some(UpgradeDoc { upgrade: Some(upgrade.with_mode(node, facts.withholds_finish)?), ..self.clone() })
    }

    fn abortable_roll(&self) -> Option<String> {
        // While the controllers stop there is no rolling restart, and an abort would leave the cluster without a
        // controller.
        self.upgrade.as_ref().filter(|it| !it.is_over(None) && !it.is_stopping_controllers()).map(|it| it.roll_id())
    }

    fn seen_by(&self, node: &NodeName, roll: Option<&RollDoc>) -> Option<UpgradeSeen> {
        let unanswered = |check: &&ReleaseCheck| !check.answers.iter().any(|answer| answer.node == node.as_str());
        let outside_of_stages = |work, id: &String, to: &String| {
            let task = Some(WorkTask { work, id: id.clone(), after_seconds: 0 });
            Some(UpgradeSeen { to: to.clone(), stages: 0, done: 0, reversible: true, task })
        };
        if let Some(check) = self.check.as_ref().filter(unanswered) {
            return outside_of_stages(WorkKind::Check, &check.id, &check.kafka);
        }
        if let Some(upgrade) = self.upgrade.as_ref().filter(|it| it.links_due().any(|it| it == node.as_str())) {
            return outside_of_stages(WorkKind::Link, &upgrade.id, &upgrade.to.kafka);
        }
        if let Some(upgrade) = &self.upgrade
            && upgrade.unsettled_nodes(roll).iter().any(|it| it.node == node.as_str())
        {
            return outside_of_stages(WorkKind::Keep, &upgrade.id, &upgrade.to.kafka);
        }
        let upgrade = self.upgrade.as_ref().filter(|upgrade| !upgrade.is_over(roll) || upgrade.is_disobeyed(roll))?;
        Some(UpgradeSeen {
            to: upgrade.to.kafka.clone(),
            stages: upgrade.stages.len(),
            done: upgrade.done,
            reversible: !upgrade.has_raised(roll),
            task: upgrade.admission().or_else(|| upgrade.task(node, roll)),
        })
    }
}

impl UpgradeDoc {
    /// The upgrade asks again before each step that only an operator may begin.
    pub fn without_consents(&self) -> UpgradeDoc {
        let upgrade = self.upgrade.clone().map(|upgrade| Upgrade {
            through: upgrade.leaves_zookeeper,
            is_agreed: false,
            examined: None,
            ..upgrade
        });
        UpgradeDoc { check: None, upgrade }
    }
}

impl LongWork for UpgradeDoc {
    const COMMAND: &str = "upgrade";
    const IN_PROGRESS: (ObjectionCode, &str) =
        (ObjectionCode::UpgradeInProgress, "an upgrade of Kafka is not finished: see kafka-node upgrade status");
    type Stage = Stage;
    type Answer = CheckAnswer;

    fn flow(&self) -> Option<&Workflow<Stage>> {
        self.upgrade.as_deref()
    }

    fn flow_mut(&mut self) -> Option<&mut Workflow<Stage>> {
        self.upgrade.as_deref_mut()
    }

    fn task(&self, node: &NodeName, roll: Option<&RollDoc>) -> Option<WorkTask> {
        self.seen_by(node, roll)?.task
    }

    fn rests(&self, roll: Option<&RollDoc>) -> bool {
        self.upgrade.as_ref().is_some_and(|upgrade| upgrade.rests(roll))
    }

    fn may_have_rested(&self, roll: Option<&RollDoc>) -> bool {
        self.upgrade.as_ref().is_some_and(|upgrade| upgrade.is_before_finish(roll))
    }

    fn question(&self) -> Option<Question<'_, CheckAnswer>> {
        let ReleaseCheck { id, kafka, cluster, sets_up, answers } = self.check.as_ref()?;
        Some(Question { id, subject: format!("{kafka} {cluster:?} {sets_up}"), answers })
    }

    fn with_answer(&self, id: &str, answer: &CheckAnswer) -> UpgradeDoc {
        let mut doc = self.clone();
        if let Some(check) = doc.check.as_mut().filter(|check| check.id == id) {
            check.answers.retain(|other| other.node != answer.node);
            check.answers.push(answer.clone());
        }
        doc
    }

    fn without_question(&self) -> UpgradeDoc {
        UpgradeDoc { check: None, ..self.clone() }
    }
}

impl Upgrade {
    /// A new upgrade of nodes that run these releases. `to` comes from [`target`].
    pub fn plan(to: Release, nodes: Vec<(String, Release)>, raises_features: bool, soak_seconds: u64) -> Upgrade {
        Upgrade::new(stage::stages(&releases(&nodes), &to, raises_features), to, nodes, soak_seconds)
    }

    /// A new upgrade from ZooKeeper to KRaft.
    pub fn migrate(path: MigrationPath<'_>, nodes: Vec<(String, Release)>, soak_seconds: u64) -> Upgrade {
        let migration = Some(Migration { phase: MigrationPhase::Done, cluster: path.cluster.to_owned(), bridge: None });
        let to = Release { kafka: path.kafka.to_owned(), protocol: None, migration };
        Upgrade::new(stage::migration(&releases(&nodes), path), to, nodes, soak_seconds)
    }

    /// The way back from a migration that is in progress; `None` if there is none any more.
    pub fn withdraw(to: Release, nodes: Vec<(String, Release)>, soak_seconds: u64) -> Option<Upgrade> {
        Some(Upgrade::new(stage::withdrawal(&releases(&nodes), &to)?, to, nodes, soak_seconds))
    }

    /// The planned upgrade, as the person `by` has started it.
    pub fn started(mut self, id: &str, by: &str, at: &str) -> Upgrade {
        self.start(id, by, at);
        self
    }

    fn new(stages: Vec<Stage>, to: Release, nodes: Vec<(String, Release)>, soak_seconds: u64) -> Upgrade {
        // A broker that is ahead of its quorum members would return to their release.
        let runs = nodes.iter().map(|(_, runs)| Release { kafka: runs.of_quorum_members().to_owned(), ..runs.clone() });
        let runs: Vec<Release> = runs.collect();
        // After an aborted upgrade the nodes differ. The way back leads to the release that is farthest from the new
        // one.
        let returns = runs.iter().any(|runs| Version::of(&runs.kafka) > Version::of(&to.kafka));
        // In the middle of a migration, a broker without ZooKeeper has no protocol, but returns to that of its release.
        let migrates = |runs: &Release| runs.migration.as_ref().is_some_and(|it| it.phase < MigrationPhase::Done);
        let read = |runs: &Release| {
            InterBroker::read(runs.protocol.as_deref().or(migrates(runs).then_some(runs.kafka.as_str()))?)
        };
        let by_age = |runs: &&Release| Version::of(&runs.kafka);
        let (kafka, protocol) = match returns {
            true => (runs.iter().max_by_key(by_age), runs.iter().filter_map(read).max()),
            false => (runs.iter().min_by_key(by_age), runs.iter().filter_map(read).min()),
        };
        // If a node has stopped its ZooKeeper, no node can return to it. Otherwise the way back leads to ZooKeeper.
        let migration =
            runs.iter().filter_map(|runs| runs.migration.clone()).find(|it| it.phase == MigrationPhase::Done);
        let from = Release {
            kafka: kafka.map(|runs| runs.kafka.clone()).unwrap_or_default(),
            protocol: protocol.filter(|_| migration.is_none()).map(|protocol| protocol.to_string()),
            migration,
        };
        let nodes = nodes.into_iter().map(|(node, runs)| NodeProgress {
            node,
            runs,
            prepared: false,
            link: None,
            is_settled: false,
        });
        Upgrade {
            flow: Workflow::new(stages),
            from,
            to,
            undoes: None,
            soak_seconds,
            through: false,
            leaves_zookeeper: false,

            nodes: nodes.collect(),
            rewritten: false,
            finish: Finish::Timer,
            is_agreed: false,
            reporting: BTreeSet::new(),
            features: Vec::new(),
            skipped_features: BTreeSet::new(),
            restarts: BTreeSet::new(),
            later_restarts: BTreeSet::new(),
            examined: None,
            outgrown: Vec::new(),
        }
    }

    /// The same upgrade, with a first stage in which the brokers of these `nodes` only restart.
    pub fn with_restarts(mut self, nodes: BTreeSet<String>) -> Upgrade {
        if !nodes.is_empty() {
            self.flow.stages.insert(0, Stage::Release(Release { migration: None, ..self.from.clone() }));
        }
        Upgrade { restarts: nodes, ..self }
    }

    /// The same upgrade, with a stage before the features in which the brokers of these `nodes` restart once more.
    pub fn with_later_restarts(mut self, nodes: BTreeSet<String>) -> Upgrade {
        if nodes.is_empty() {
            return self;
        }
        let Some(at) = self.stages.iter().position(|stage| matches!(stage, Stage::Features(_))) else { return self };
        let Some(release) = self.stages[..at].last().cloned() else { return self.with_restarts(nodes) };
        self.flow.stages.insert(at, release);
        Upgrade { later_restarts: nodes, ..self }
    }

    fn has_extra_restarts(&self) -> bool {
        !self.restarts.is_empty() || !self.later_restarts.is_empty()
    }

    /// Sets [`Upgrade::restarts`] after a stage has ended.
    fn choose_restarts(&mut self) {
        let repeats = self.done > 0 && self.stages.get(self.done) == self.stages.get(self.done - 1);
        self.restarts = if repeats { std::mem::take(&mut self.later_restarts) } else { BTreeSet::new() };
    }

    /// Whether it needs [`FORMAT_WITH_CHOICE`].
    fn has_choice(&self) -> bool {
        self.pause_after_first.is_some()
            || matches!(self.finish, Finish::Operator | Finish::Withheld)
            || !self.skipped_features.is_empty()
            || !self.reporting.is_empty()
    }

    /// What will happen, as text for the question to the operator.
    pub fn plan_text(&self) -> String {
        let pace = self.together.map_or("one node".to_owned(), |most| format!("up to {most} nodes"));
        let mut text =
            format!("from {} to {}, {pace} at a time, when the safety check allows it:\n", self.from, self.to);
        let (order, mut next): (Vec<NodeName>, _) =
            (self.nodes.iter().map(|progress| NodeName::new(&progress.node)).collect(), self.clone());
        for (number, stage) in self.stages.iter().enumerate() {
            let steps = next.steps(&order);
            let restarts = match (next.verb(&steps), steps.len()) {
                (_, 0) => "no restart".to_owned(),
                (RollVerb::Reload, _) => "the brokers keep running".to_owned(),
                (RollVerb::Restart | RollVerb::Reboot, 1) => "1 restart".to_owned(),
                (RollVerb::Restart | RollVerb::Reboot, all) => format!("{all} restarts"),
            };
            let complete = match (stage, steps.len()) {
                (Stage::Release(_), 1) => {
                    "all replicas are in sync and the broker reports the API versions of this Kafka release"
                }
                _ => stage.proof(), // for several brokers
            };
            let soak = match self.soak_before(number) {
                0 if self.needs_agreement(number) => "after the command kafka-node upgrade resume: ".to_owned(),
                0 => String::new(),
                soak => format!("when the new Kafka release has run for {}: ", Span(Duration::from_secs(soak))),
            };
            text += &format!("{:>2}. {soak}{stage}: {restarts}\n    complete when {complete}\n", number + 1);
            if let Stage::Features(_) = stage {
                text += &self.feature_plan();
            }
            if let (Stage::Migration(release), Some(MigrationPhase::Brokers)) = (stage, stage.phase())
                && let Some(bridge) = release.bridge()
            {
                text += &format!(
                    "    the Kafka project does not test this step: brokers of Kafka {} with controllers of Kafka {bridge} that still write to ZooKeeper\n",
                    release.kafka
                );
            }
            for (node, release) in steps {
                next.nodes.iter_mut().filter(|it| it.node == node.as_str()).for_each(|it| it.runs = release.clone());
            }
            next.done += 1;
            next.choose_restarts();
        }
        text.extend(self.link_plan());
        let documents = self.stages.iter().position(|stage| *stage == Stage::Documents);
        let raise = documents.or_else(|| (0..self.stages.len()).find(|stage| self.is_raise(*stage)));
        text += &format!(
            "way back{}: {}\n",
            raise.map_or(String::new(), |stage| format!(" before step {}", stage + 1)),
            self.way_back(None)
        );
        if let Some(stage) = raise {
            let mut raised = self.clone();
            raised.done = self.stages.len();
            text += &format!("way back from step {} on: {}\n", stage + 1, raised.way_back(None));
        }
        text
    }

    /// The version of Kafka that the nodes run after the next stage that names one.
    pub fn next_release(&self) -> &str {
        let release =
            self.stages.iter().skip(self.done + usize::from(!self.restarts.is_empty())).find_map(|stage| match stage {
                Stage::Release(release) | Stage::Migration(release) => Some(&release.kafka),
                Stage::Protocol(_) | Stage::Documents | Stage::Features(_) => None,
            });
        release.unwrap_or(&self.to.kafka)
    }

    /// The nodes run the new release, and the soak time before the next stage is not over.
    pub fn soaks(&self, roll: Option<&RollDoc>) -> bool {
        let waits = self.soak_before(self.done) > 0 && self.own_roll(roll).is_none();
        waits && self.state == RollState::Running
    }

    /// What `node` runs at this point of the upgrade; `None` if that is not known. Before the end, a node that was added
    /// has [`Upgrade::release_for_new_node`].
    pub fn release_of(&self, node: &NodeName, roll: Option<&RollDoc>) -> Option<Release> {
        if let Some(interrupted) = self.interrupted_nodes(roll).into_iter().find(|it| it.node == node.as_str()) {
            return Some(interrupted.runs.clone());
        }
        let step = self.own_roll(roll).and_then(|roll| roll.steps.iter().find(|step| step.node == node.as_str()));
        let begun = step.filter(|step| step.state != StepState::Waiting).and_then(|step| step.release.as_ref());
        let before = self.nodes.iter().find(|progress| progress.node == node.as_str()).map(|progress| &progress.runs);
        begun.or(before).or((self.state == RollState::Done).then_some(&self.to)).cloned()
    }

    /// Where `upgrade --back` leads after this upgrade. A second one only completes the first.
    pub fn earlier_release(&self) -> &Release {
        if self.undoes.is_some() { &self.to } else { &self.from }
    }

    /// Whether this is the way back from a migration.
    pub fn returns_to_zookeeper(&self) -> bool {
        self.stages.iter().any(|stage| matches!(stage, Stage::Migration(release) if release.migration.is_none()))
    }

    /// The next stage cannot be undone, needs the agreement of an operator, and does not have it yet.
    pub fn waits_for_operator(&self, roll: Option<&RollDoc>) -> bool {
        let waits =
            self.awaits_leaving_zookeeper() || (self.needs_agreement(self.done) && self.own_roll(roll).is_none());
        waits && self.state == RollState::Running && !self.is_over(roll)
    }

    /// The next stage has no way back to ZooKeeper, and no operator has agreed to it yet.
    pub fn awaits_leaving_zookeeper(&self) -> bool {
        self.stages.get(self.done) == Some(&Stage::Documents) && !self.through
    }

    /// All nodes enter the next stage at the same time, without a rolling restart: without a majority of controllers
    /// the cluster has none.
    fn withdraws(&self) -> Option<&Stage> {
        self.stages.get(self.done).filter(|stage| stage.phase() == Some(MigrationPhase::Withdrawn))
    }

    /// Some controllers have stopped for the way back, and others have not. Until all have, the cluster may have no
    /// controller.
    pub fn is_stopping_controllers(&self) -> bool {
        self.withdraws().is_some_and(|stage| (1..self.nodes.len()).contains(&self.missing(stage)))
    }

    /// The controllers are about to stop for the way back, and ZooKeeper may lack one of their changes. An active
    /// controller never repeats a write that has failed; only its successor compares all metadata with ZooKeeper
    /// (`KRaftMigrationDriver`, Kafka 3.9.1).
    pub fn must_rewrite(&self) -> bool {
        !self.rewritten && self.withdraws().is_some_and(|stage| self.missing(stage) == self.nodes.len())
    }

    /// How many nodes have not entered this stage yet.
    fn missing(&self, stage: &Stage) -> usize {
        self.nodes.iter().filter(|progress| stage.after(&progress.runs) != progress.runs).count()
    }

    fn task(&self, node: &NodeName, roll: Option<&RollDoc>) -> Option<WorkTask> {
        let own = self.nodes.iter().find(|progress| progress.node == node.as_str())?;
        let task = |work, after_seconds| Some(WorkTask { work, id: self.roll_id(), after_seconds });
        // A pause that comes just before the first controller stops takes effect when the cluster has a controller
        // again.
        let stops_controllers = self.withdraws().is_some_and(|stage| self.missing(stage) < self.nodes.len());
        match (&self.state, self.own_roll(roll).map(|roll| &roll.state)) {
            _ if self.is_disobeyed(roll) => task(WorkKind::Begin, 0),
            _ if self.state != RollState::Running && !stops_controllers => None,
            _ if !own.prepared => task(WorkKind::Prepare, 0),
            _ if self.nodes.iter().any(|other| !other.prepared) => None,
            (_, Some(RollState::Done)) => task(WorkKind::Complete, 0),
            (_, Some(_)) => None,
            (_, None) if self.needs_agreement(self.done) => None,
            (_, None) if self.waits_for_operator(roll) => {
                let id = format!("{}{}", self.roll_id(), WorkTask::WATCH);
                Some(WorkTask { work: WorkKind::Begin, id, after_seconds: WATCH_SECONDS })
            }
            // One node does it, so that the active controller changes only once.
            (_, None) if self.must_rewrite() => task(WorkKind::Begin, 0).filter(|_| self.nodes.first() == Some(own)),
            (_, None) => match self.withdraws() {
                Some(stage) if stage.after(&own.runs) != own.runs => task(WorkKind::Withdraw, 0),
                // The rest of the controllers can decide nothing: it is time for a broker to become the controller
                // again.
                Some(stage) if self.missing(stage) * 2 < self.nodes.len() => task(WorkKind::Complete, 0),
                Some(_) => None,
                None => task(WorkKind::Begin, self.soak_before(self.done)),
            },
        }
    }

    /// The stages that cannot be undone.
    pub fn irreversible(&self) -> impl Iterator<Item = &Stage> {
        self.stages.iter().enumerate().filter(|(index, _)| self.is_raise(*index)).map(|(_, stage)| stage)
    }

    /// Whether this stage raises the protocol or the features: Kafka supports no way back from that.
    pub(super) fn is_raise(&self, stage: usize) -> bool {
        match self.stages.get(stage) {
            Some(Stage::Protocol(protocol)) => self.is_raised(protocol),
            Some(Stage::Features(_) | Stage::Documents) => true,
            Some(stage @ Stage::Migration(Release { protocol: Some(protocol), .. })) => {
                stage.phase() == Some(MigrationPhase::Enabled) && self.is_raised(protocol)
            }
            Some(Stage::Release(_) | Stage::Migration(_)) | None => false,
        }
    }

    /// Whether a protocol is newer than the one before the upgrade.
    fn is_raised(&self, protocol: &str) -> bool {
        let before = self.from.protocol.as_deref().and_then(InterBroker::read);
        InterBroker::read(protocol) > before
    }

    /// The protocol or the features of at least one node may have been raised.
    pub(super) fn has_raised(&self, roll: Option<&RollDoc>) -> bool {
        let begun = self.done + usize::from(self.own_roll(roll).is_some());
        // Without a soak time the last node of a stage also takes the protocol of the next one. Features are raised
        // only when all nodes are done.
        let features_wait = begun > self.done && matches!(self.stages.get(begun), Some(Stage::Features(_)));
        let raised = begun + usize::from(self.is_in_one_go() && begun > 0 && !features_wait);
        // After an aborted upgrade some nodes may use the new protocol from the beginning.
        let uses = |progress: &NodeProgress| progress.runs.protocol.as_ref().is_some_and(|it| self.is_raised(it));
        (0..raised.min(self.stages.len())).any(|stage| self.is_raise(stage)) || self.nodes.iter().any(uses)
    }

    /// The steps of the next stage: the nodes that it changes, in this order, and what each of them will run.
    pub fn steps(&self, order: &[NodeName]) -> Vec<(NodeName, Release)> {
        let Some(stage) = self.stages.get(self.done) else { return Vec::new() };
        let step = |node: &NodeName| {
            let runs = &self.nodes.iter().find(|progress| progress.node == node.as_str())?.runs;
            if !self.restarts.is_empty() {
                return self.restarts.contains(node.as_str()).then(|| (node.clone(), runs.clone()));
            }
            Some((node.clone(), stage.after(runs))).filter(|(_, after)| after != runs)
        };
        let mut steps: Vec<_> = order.iter().filter_map(step).collect();
        if let (Some(next), Some((_, last))) = (self.merged_stage(self.done), steps.last_mut()) {
            *last = next.after(last);
        }
        steps
    }

    /// The nodes whose brokers may restart together in the next stage, if the nodes have this `order`.
    pub fn brokers_for_batches(&self, order: &[NodeName], is_broker: impl Fn(&str) -> bool) -> Vec<NodeName> {
        let mut steps = self.steps(order);
        // That node begins the next stage too, which needs all other nodes on the new release.
        if self.merged_stage(self.done).is_some() {
            steps.pop();
        }
        let may_batch = |(node, runs): &(NodeName, Release)| is_broker(node.as_str()) && runs.phase().is_none();
        match self.stage() {
            Some(Stage::Release(_) | Stage::Protocol(_)) => {
                steps.into_iter().filter(may_batch).map(|it| it.0).collect()
            }
            Some(Stage::Migration(_) | Stage::Documents | Stage::Features(_)) | None => Vec::new(),
        }
    }

    /// How the nodes enter the next stage, which has these steps.
    pub fn verb(&self, steps: &[(NodeName, Release)]) -> RollVerb {
        let runs = |name: &NodeName| self.nodes.iter().find(|progress| progress.node == name.as_str());
        let verb = |node| Some(self.stages.get(self.done)?.verb(&runs(node)?.runs));
        let keeps_brokers = steps.iter().all(|(node, _)| verb(node) == Some(RollVerb::Reload));
        if keeps_brokers { RollVerb::Reload } else { RollVerb::Restart }
    }

    /// The upgrade after `node` has entered its next stage without a rolling restart.
    pub fn enter(&self, node: &NodeName) -> Upgrade {
        let mut upgrade = self.clone();
        if let Some(stage) = self.withdraws() {
            let own = upgrade.nodes.iter_mut().filter(|progress| progress.node == node.as_str());
            own.for_each(|progress| progress.runs = stage.after(&progress.runs));
        }
        upgrade
    }

    /// The upgrade after its next stage, which `roll` has carried out (`None` if no node had to restart).
    pub fn complete(&self, roll: Option<&RollDoc>, at: &str) -> Upgrade {
        if self.withdraws().is_some_and(|stage| self.missing(stage) > 0) {
            return self.clone();
        }
        let mut upgrade = Upgrade { rewritten: false, is_agreed: false, ..self.clone() };
        upgrade.advance(at);
        upgrade.choose_restarts();
        for step in self.own_roll(roll).iter().flat_map(|roll| &roll.steps) {
            if let (StepState::Done { .. }, Some(release)) = (&step.state, &step.release) {
                let own = upgrade.nodes.iter_mut().filter(|progress| progress.node == step.node);
                own.for_each(|progress| progress.runs = release.clone());
            }
        }
        // A migration has a second new release.
        if let Some(Stage::Migration(next)) = self.stages.get(upgrade.done) {
            let behind = upgrade.nodes.iter_mut().filter(|it| Version::of(&it.runs.kafka) < Version::of(&next.kafka));
            behind.for_each(|progress| progress.prepared = false);
        }
        upgrade
    }

    /// The next stage does not begin until the upgrade is resumed.
    pub fn pause(&self, by: &str) -> Upgrade {
        self.in_state(OperatorOrder::Pause.state(by))
    }

    /// Continues after a pause. `agrees` means that an operator agrees to the step without a way back, if the upgrade
    /// waits for that.
    pub fn resume(&self, agrees: bool) -> Upgrade {
        let agrees = agrees && self.waits_for_operator(None);
        let through = self.through || (agrees && self.awaits_leaving_zookeeper());
        let is_agreed = self.is_agreed || (agrees && self.needs_agreement(self.done));
        // During a pause the active controller may have lost another write.
        let rewritten = self.rewritten && self.state == RollState::Running;
        Upgrade { through, is_agreed, rewritten, ..self.in_state(RollState::Running) }
    }

    /// Ends the upgrade. All nodes keep what they run.
    pub fn abort(&self, by: &str) -> Upgrade {
        self.in_state(OperatorOrder::Abort.state(by))
    }

    pub fn in_state(&self, state: RollState) -> Upgrade {
        Upgrade { flow: Workflow { state, ..self.flow.clone() }, ..self.clone() }
    }

    /// The upgrade as lines of text: a summary, each stage, and the way back. `now` is RFC 3339 in UTC and is used to
    /// show ages.
    pub fn lines(&self, roll: Option<&RollDoc>, now: &str) -> Vec<String> {
        let title = format!("upgrade from {} to {}", self.from, self.to);
        let mut lines = self.stage_lines(&title, self.wait(self.done, now), roll, now);
        lines.extend(self.link_lines());
        lines.push(format!("way back: {}", self.way_back(roll)));
        lines
    }

    /// What the next stage waits for before a node may begin it.
    pub(super) fn wait(&self, stage: usize, now: &str) -> Option<String> {
        let unprepared = self.nodes.iter().filter(|progress| !progress.prepared).map(|progress| progress.node.as_str());
        let unprepared = unprepared.collect::<Vec<_>>().join(", ");
        Some(match self.soak_before(stage) {
            _ if !unprepared.is_empty() => {
                format!("waiting for {unprepared} to create class data archives, which shorten the JVM's start")
            }
            _ if self.needs_agreement(stage) => {
                let cause = if self.finish == Finish::Withheld { ", and finish-upgrade only reports" } else { "" };
                format!("waiting for the command kafka-node upgrade resume: this step cannot be undone{cause}")
            }
            _ if self.waits_for_operator(None) => {
                "waiting for the command kafka-node upgrade resume: from this step on there is no way back to ZooKeeper"
                    .to_owned()
            }
            soak @ 1.. => {
                let soak = Span(Duration::from_secs(soak));
                format!(
                    "begins when the new Kafka release has run for {soak}; it has run since {}{}",
                    with_age(&self.at, now),
                    self.reporting_remark()
                )
            }
            _ => return None,
        })
    }

    /// How to return to the release before.
    pub fn way_back(&self, roll: Option<&RollDoc>) -> String {
        if let Some(undone) = &self.undoes {
            return format!("these steps are the way back; to upgrade again: kafka-node upgrade --to {undone}");
        }
        let features = self.stages.iter().any(|stage| matches!(stage, Stage::Features(_)));
        let mut begun = self.stages.iter().take(self.done + usize::from(self.own_roll(roll).is_some()));
        let is_final = self.leaves_zookeeper || begun.any(|stage| *stage == Stage::Documents);
        if self.stages.contains(&Stage::Documents) && !is_final {
            let back = "kafka-node upgrade --back undoes the completed steps and returns to";
            let step = self.stages.iter().position(|stage| *stage == Stage::Documents).unwrap_or_default() + 1;
            let limit = stage::return_limit(&self.from, &self.stages);
            return format!("{back} {}; this is possible until step {step} begins{limit}", self.from);
        }
        if self.stages.contains(&Stage::Documents) {
            return "a return to ZooKeeper is not possible, because the controllers no longer write to it".to_owned();
        }
        match (self.has_raised(roll), features) {
            (false, _) if !self.outgrown.is_empty() => format!(
                "not possible, because the cluster already uses feature levels that {} does not support: {}",
                self.from,
                self.outgrown.join(", ")
            ),
            (false, _) if self.from.kafka == self.to.kafka => {
                format!("kafka-node upgrade abort ends the upgrade, and all nodes keep Kafka {}", self.to.kafka)
            }
            (false, _) => format!("kafka-node upgrade --back restarts each node with {}", self.from),
            (true, true) if self.keeps_metadata_version() => {
                "kafka-features.sh downgrade lowers these features again, because metadata.version stays as it is"
                    .to_owned()
            }
            (true, true) => "not possible, because Kafka cannot lower metadata.version again".to_owned(),
            (true, false) => format!(
                "kafka-node upgrade --back lowers the protocol, restarts each node twice, and returns to {}. \
                 The Kafka project does not support this downgrade, but kafka-node was tested with a downgrade from 3.9.1 to 2.6.0",
                self.from
            ),
        }
    }
}

fn releases(nodes: &[(String, Release)]) -> Vec<Release> {
    nodes.iter().map(|(_, runs)| runs.clone()).collect()
}
