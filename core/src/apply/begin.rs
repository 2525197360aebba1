//! How `kafka-node apply` gets from the files to a stored change: it asks all nodes, lets them set themselves up, plans,
//! and starts the change or joins the one in progress. Any number of commands may do that at the same time.
//!
//! Effects: through `Documents` and the `Planner`.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::apply::report::NodeReport;
use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::workflow::{OperatorOrder, Workflow};
use crate::config::{Config, Node};
use crate::membership::placement::Job;
use crate::model::ObjectionCode::{
    BrokerDown, ClusterUnavailable, JobUnfinished, NodeSilent, OtherCommand, RollInProgress, SetupFailed,
    UpgradeInProgress,
};
use crate::model::{Objection, Presence};
use crate::plan::inter_broker;
use crate::upgrade::stages::document::UpgradeDoc;
use crate::workflow::setup::{SetupPlan, failures};
use crate::workflow::{CommandError, Documents, LongWork, exclusion, orders, question};

use super::document::{ApplyDoc, Change, Parts, Survey};
use super::planning::{Planned, Request};
use super::setup;
use super::stage::Stage;
use super::succession::{Succession, behind_job, succession};

/// How long the nodes may take to answer. Each reads the question within 10 s, and then lets Kafka judge its settings.
const SURVEY_LIMIT: Duration = Duration::from_secs(90);
/// The operator learns after this time which nodes have not answered.
const SURVEY_PATIENCE: Duration = Duration::from_secs(20);
/// The firewall of a node takes a second for each rule.
const SETUP_LIMIT: Duration = Duration::from_secs(300);
/// The question of another command can replace that for the setup, so it may take several.
const MOST_SETUPS: u32 = 5;
/// How long a new broker may take to register.
const BROKER_LIMIT: Duration = Duration::from_secs(180);
const BROKER_PAUSE: Duration = Duration::from_secs(3);
const SILENT: &str = "start it, and see kafka-node why there. The firewalls of the others must admit a new node. To \
                      remove a dead machine, set leaves = true in its [[node]]";

/// What a command does outside the shared documents.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Planner {
    /// Finds out what `planning` needs besides the `reports`, and plans. The error has each reason for a refusal.
    async fn plan(&self, request: &Request, reports: Vec<NodeReport>, doc: ApplyDoc)
    -> Result<Planned, Vec<Objection>>;
    /// Shows the steps that come before the plan. Returns whether they may be carried out.
    fn agrees_to(&self, setup: &SetupPlan) -> bool;
    /// Lets the supervisor of this node read the documents now.
    fn wake_supervisor(&self);
    fn tell(&self, text: &str);
}

pub struct Command<'a, D, P> {
    pub config: &'a Config,
    pub documents: &'a D,
    pub planner: &'a P,
    /// The user and the node.
    pub by: String,
}

/// The result of comparing the configuration with what runs.
pub enum Comparison {
    /// A change to this configuration has been started before, and has this state.
    InProgress(Box<Change>, RollState),
    /// Nothing differs, but this job is not finished, and has this state.
    BehindJob(Job, RollState),
    Planned(Planned, Box<ApplyDoc>),
    /// The nodes have to set themselves up first, and the operator has not agreed.
    NotSetUp,
}

/// What the nodes have answered.
enum Surveyed {
    /// The reports of all nodes, except dead ones that leave.
    Reports(Vec<NodeReport>),
    NeedsSetup(SetupPlan),
    /// Another command has let them set themselves up.
    SetUp,
    /// The change is no longer that of before the question.
    Overtaken,
}

impl Comparison {
    fn joining(change: &Change, roll: Option<&RollDoc>) -> Comparison {
        Comparison::InProgress(Box::new(change.clone()), change.flow.current_state(roll).clone())
    }
}

/// The result of storing a plan.
#[derive(Debug, PartialEq, Eq)]
pub enum Start {
    /// The id of the change.
    Started(String),
    NothingToDo,
    /// Another command was faster: compare again.
    Overtaken,
}

impl<D: Documents, P: Planner> Command<'_, D, P> {
    /// `retries`: a person wants to repeat a change that has failed or was aborted.
    pub async fn compare(&self, request: &Request, retries: bool) -> Result<Comparison, CommandError> {
        let read = async || self.documents.read_with_roll::<ApplyDoc>().await.map_err(CommandError::unavailable);
        let fingerprint = &self.config.fingerprint;
        let job = request.job.as_ref();
        let mut setups = 0;
        let mut awaits_brokers = None;
        loop {
            let (before, roll) = read().await?;
            let may_set_up = match (succession(&before, roll.as_ref(), fingerprint, job, retries), &before.change) {
                (Succession::Yields, _) if !request.fill.is_empty() => {
                    return Err(refused(job, vec![ApplyDoc::in_progress()]));
                }
                (Succession::Joins, Some(last)) => return Ok(Comparison::joining(last, roll.as_ref())),
                (Succession::Refused(error), _) => return Err(error),
                (Succession::Plans | Succession::IfCorrected, _) => job.is_none() && setups < MOST_SETUPS,
                _ => false,
            };
            let reports = match self.survey(&before, request, may_set_up).await? {
                Surveyed::Reports(reports) => reports,
                Surveyed::NeedsSetup(plan) => {
                    self.check_no_upgrade().await?;
                    if !self.planner.agrees_to(&plan) {
                        return Ok(Comparison::NotSetUp);
                    }
                    self.set_up(&plan).await?;
                    setups += 1;
                    awaits_brokers = Some(self.documents.now() + BROKER_LIMIT);
                    continue;
                }
                Surveyed::SetUp => {
                    awaits_brokers = Some(self.documents.now() + BROKER_LIMIT);
                    continue;
                }
                Surveyed::Overtaken => continue,
            };
            let (doc, roll) = read().await?;
            if !doc.has_same_change(&before) {
                continue;
            }
            let succession = succession(&doc, roll.as_ref(), fingerprint, job, retries);
            match (&succession, &doc.change) {
                (Succession::Joins | Succession::Refused(_), _) => continue,
                (Succession::IfCorrected, Some(last)) if !reports.iter().any(|report| report.needs_reload) => {
                    return Ok(Comparison::joining(last, roll.as_ref()));
                }
                _ => {}
            }
            let running = if succession == Succession::Yields { doc.change.as_ref() } else { None };
            // The planner would take the moves of the job for those of an aborted change.
            let known = if running.is_some() { ApplyDoc { change: None, ..doc.clone() } } else { doc.clone() };
            let new = BTreeSet::from_iter(reports.iter().flat_map(|it| it.new_nodes.clone()));
            // Automation may be the first to run after an operator has corrected the files.
            let inherits =
                job.is_none() && doc.change.as_ref().is_some_and(|last| last.flow.has_pause_left(roll.as_ref()));
            let with_pause = Request { pause_after_first: inherits || request.pause_after_first, ..request.clone() };
            let mut planned = match self.planner.plan(&with_pause, reports, known).await {
                Ok(planned) => planned,
                // The cluster may have been in the middle of the change of another command.
                Err(_) if !read().await?.0.has_same_change(&before) => continue,
                Err(objections) => {
                    let down = Vec::from_iter(objections.iter().filter(|it| it.is(BrokerDown)).flat_map(|it| &it.node));
                    // A supervisor answers before its broker has registered.
                    if down.iter().any(|node| new.contains(*node)) {
                        awaits_brokers.get_or_insert(self.documents.now() + BROKER_LIMIT);
                    }
                    if down.is_empty() || awaits_brokers < Some(self.documents.now()) {
                        return Err(refused(job, objections));
                    }
                    self.planner.tell("waiting for all brokers to run");
                    self.documents.pause(BROKER_PAUSE).await;
                    continue;
                }
            };
            if let Some((running, state)) = running.and_then(|last| Some((last.job()?, &last.flow.state))) {
                let Some((stage, _)) = planned.stages.first() else {
                    return Ok(Comparison::BehindJob(running.clone(), state.clone()));
                };
                let reason = format!("the step \"{stage}\" is needed, but {}", behind_job(running, state));
                let text = format!("{reason}; wait for its end, or run kafka-node apply abort");
                return Err(refused(job, vec![JobUnfinished.because(text)]));
            }
            if !planned.stages.is_empty() {
                if let Succession::IfEmpty(error) = succession {
                    return Err(error);
                }
                if let Some(roll) = roll.as_ref().filter(|roll| !roll.is_over() && !ApplyDoc::is_own(roll)) {
                    let text = format!("a rolling {} is in progress: see kafka-node roll status", roll.verb);
                    return Err(refused(job, vec![RollInProgress.because(text)]));
                }
                self.check_no_upgrade().await?;
                self.check_way_back_stays(&planned).await?;
                // Other files may replace a change at its planned pause, but not move that pause on to the next node.
                let waiting = doc.change.as_ref().and_then(|last| last.flow.own_roll(roll.as_ref()));
                if !retries && waiting.and_then(RollDoc::first_node_shown).is_some_and(|it| planned.passes_over(it)) {
                    return Err(refused(job, vec![ApplyDoc::in_progress()]));
                }
                if inherits && !request.pause_after_first {
                    planned.notes.push("this change keeps --pause-after-first from the change that it replaces".into());
                }
                if with_pause.pause_after_first {
                    planned.add_pause();
                }
            }
            return Ok(Comparison::Planned(planned, Box::new(doc)));
        }
    }

    /// Stores what was `planned` from the document `before`.
    pub async fn start(&self, planned: &Planned, before: &ApplyDoc, throttle: u64) -> Result<Start, CommandError> {
        let mut flow = Workflow::new(planned.stages.iter().map(|(stage, _)| stage.clone()).collect());
        flow.pause_after_first = planned.pause_after_first;
        flow.together = planned.together;
        flow.start(&self.documents.new_id(), &self.by, &self.documents.wall_clock());
        let nodes = &self.config.nodes;
        let own = &self.config.this_node().name;
        let mut workers: Vec<String> = nodes.iter().filter(|it| !it.leaves).map(|it| it.name.to_string()).collect();
        workers.sort_by_key(|worker| worker != own.as_str());
        let start = |stored: &ApplyDoc| {
            let mut doc = ApplyDoc { left_empty: planned.left_empty.clone(), ..stored.clone() };
            doc.left.retain(|name| nodes.iter().any(|node| node.leaves && node.name.as_str() == name));
            // A node that has returned has left only once this removal is complete too.
            doc.left
                .retain(|name| !flow.stages.iter().any(|it| matches!(it, Stage::Remove { node, .. } if node == name)));
            if !flow.stages.is_empty() {
                let last = doc.change.take();
                doc.change = Some(Change {
                    flow: flow.clone(),
                    fingerprint: self.config.fingerprint.clone(),
                    throttle,
                    workers: workers.clone(),
                    beat: last.as_ref().map_or(0, |last| last.beat + 1),
                    moving: last.map(|last| last.moving.inherited()).unwrap_or_default(),
                    rests: false,
                    parts: Parts::default(),
                });
            } else if let Some(last) = doc.change.as_mut().filter(|last| last.flow.state != RollState::Done) {
                // Nothing is left of it that a later command must not repeat.
                if last.job().is_none() {
                    last.fingerprint.clear();
                }
                if !last.flow.is_over(None) {
                    last.flow.state = OperatorOrder::Abort.state(&self.by);
                }
            }
            stored.has_same_change(before).then_some(doc)
        };
        if flow.stages.is_empty() {
            let stored = self.documents.edit(|doc: &ApplyDoc| Ok(start(doc).unwrap_or_else(|| doc.clone()))).await;
            return stored.map(|_| Start::NothingToDo).map_err(CommandError::unavailable);
        }
        if !exclusion::begin::<ApplyDoc, UpgradeDoc>(self.documents, &flow.id, |doc| Ok(start(doc))).await? {
            return Ok(Start::Overtaken);
        }
        self.planner.wake_supervisor();
        Ok(Start::Started(flow.id))
    }

    /// Changes the state of the change, and that of its rolling restart if there is one.
    pub async fn order(&self, order: OperatorOrder, throttle: Option<u64>) -> Result<(), CommandError> {
        let (_, roll) = self.documents.read_with_roll::<ApplyDoc>().await.map_err(CommandError::unavailable)?;
        let ordered =
            |doc: &ApplyDoc| doc.ordered(order, throttle, roll.as_ref(), &self.by, &self.documents.wall_clock());
        orders::give(self.documents, order, &self.by, ordered).await.inspect(|()| self.planner.wake_supervisor())
    }

    async fn check_no_upgrade(&self) -> Result<(), CommandError> {
        if self.config.phase().is_some() {
            return Err(exclusion::excluded::<UpgradeDoc>());
        }
        exclusion::check::<UpgradeDoc>(self.documents).await
    }

    /// While an upgrade rests, no change may end its way back.
    async fn check_way_back_stays(&self, planned: &Planned) -> Result<(), CommandError> {
        let cause = if planned.stages.iter().any(|(stage, _)| *stage == Stage::DynamicQuorum) {
            "a dynamic quorum"
        } else if self.config.nodes.iter().any(|node| node.passes(inter_broker::KEY)) {
            inter_broker::KEY
        } else {
            return Ok(());
        };
        let (doc, roll) = self.documents.read_with_roll::<UpgradeDoc>().await.map_err(CommandError::unavailable)?;
        if doc.rests(roll.as_ref()) {
            let text = format!("{cause} would end the way back from the upgrade: first run kafka-node upgrade resume");
            return Err(refused(None, vec![UpgradeInProgress.because(text)]));
        }
        Ok(())
    }

    /// Returns when the nodes of `plan` have answered. If another command has replaced the question, they may have done
    /// nothing.
    async fn set_up(&self, plan: &SetupPlan) -> Result<(), CommandError> {
        let mut is_first = true;
        let judge = async |_: &ApplyDoc, reports: &[NodeReport]| {
            if std::mem::take(&mut is_first) {
                self.planner.wake_supervisor();
            }
            let mut nodes = self.config.nodes.iter().map(|node| node.name.as_str());
            match nodes.find(|node| plan.has(node) && reports.iter().all(|report| report.node != *node)) {
                Some(node) => {
                    let text = "it has not finished its setup: see journalctl -t kafka-node there";
                    Err(SetupFailed.because(text).on(node).into())
                }
                None => Ok(failures(setup::of_nodes(reports))),
            }
        };
        let pose = |doc: &ApplyDoc, id: &str| {
            with_survey(doc, id, Survey { sets_up: Some(self.config.fingerprint.clone()), ..Survey::default() })
        };
        match question::ask(self.documents, SETUP_LIMIT, pose, judge).await? {
            failures if failures.is_empty() => {
                self.planner.tell("every node compares its configuration again");
                Ok(())
            }
            failures => Err(refused(None, failures)),
        }
    }

    async fn survey(&self, before: &ApplyDoc, request: &Request, may_set_up: bool) -> Result<Surveyed, CommandError> {
        let job = request.job.as_ref();
        let refuses_deletions = request.refuses_deletions;
        let pose = |doc: &ApplyDoc, id: &str| with_survey(doc, id, Survey { refuses_deletions, ..Survey::default() });
        let mut is_first = true;
        let mut patience = Some(self.documents.now() + SURVEY_PATIENCE);
        let judge = async |doc: &ApplyDoc, reports: &[NodeReport]| {
            if std::mem::take(&mut is_first) {
                self.planner.wake_supervisor();
            }
            if !doc.has_same_change(before) {
                return Ok(Ok(Surveyed::Overtaken));
            }
            let online =
                self.documents.online().await.map_err(|error| ClusterUnavailable.because(error.to_string()))?;
            let silent = match silent(self.config, reports, &online) {
                Ok(silent) => silent,
                Err(objections) => return Ok(Err(objections)),
            };
            // A new node may be unable to answer before the others have opened their firewalls.
            let is_new = |node: &&str| online.iter().all(|it| it.node.as_str() != *node);
            // These answers are no reports. A new question now would keep the other nodes from their setup.
            if doc.survey.as_ref().is_some_and(|survey| survey.sets_up.is_some()) {
                let busy =
                    || refused(job, vec![OtherCommand.because("another kafka-node apply still sets up the nodes")]);
                return silent.iter().all(is_new).then_some(Ok(Surveyed::SetUp)).ok_or_else(busy);
            }
            let reports = sorted(self.config, reports);
            if may_set_up
                && silent.iter().all(is_new)
                && let Some(due) = setup::due(self.config, &reports, silent.is_empty())
            {
                return Ok(due.map(Surveyed::NeedsSetup));
            }
            if silent.is_empty() {
                return Ok(Ok(Surveyed::Reports(reports)));
            }
            let silent = silent.join(", ");
            if patience.take_if(|until| self.documents.now() >= *until).is_some() {
                self.planner.tell(&format!("waiting for the answer of {silent}"));
            }
            let mut lines = vec![format!("kafka-node does not answer on {silent}: {SILENT}")];
            lines.extend(setup::hints_for_new_nodes(&reports));
            Err(refused(job, vec![NodeSilent.because(lines.join("\n  "))]))
        };
        question::ask(self.documents, SURVEY_LIMIT, pose, judge).await?.map_err(|objections| refused(job, objections))
    }
}

fn with_survey(doc: &ApplyDoc, id: &str, question: Survey) -> ApplyDoc {
    ApplyDoc { survey: Some(Survey { id: id.to_owned(), ..question }), ..doc.clone() }
}

/// The nodes whose answer is missing. Fails if no answer can lead to a plan any more.
fn silent<'a>(
    config: &'a Config,
    reports: &[NodeReport],
    online: &[OnlineNode],
) -> Result<Vec<&'a str>, Vec<Objection>> {
    let presence = |node: &Node| online.iter().find(|it| it.node == node.name).map(|it| &it.seen);
    let runs = |node: &Node| presence(node).is_some_and(|seen| seen.status != Presence::STOPPING);
    let report = |node: &Node| reports.iter().find(|report| report.node == node.name.as_str());
    let silent: Vec<&Node> =
        config.nodes.iter().filter(|it| report(it).is_none() && (!it.leaves || runs(it))).collect();
    // A typing error is the same on all nodes, and this node answers first.
    let own = report(config.this_node())
        .filter(|it| it.needs_setup.is_empty() && it.blocked_by.is_empty() && !it.setup.provides_files);
    match own.filter(|own| !own.problems.is_empty() && !silent.is_empty()) {
        Some(own) => Err(own.objections()),
        None => Ok(silent.iter().map(|node| node.name.as_str()).collect()),
    }
}

/// The `reports` in the order of the nodes.
fn sorted(config: &Config, reports: &[NodeReport]) -> Vec<NodeReport> {
    let mut reports = reports.to_vec();
    reports.sort_by_key(|report| config.nodes.iter().position(|it| it.name.as_str() == report.node));
    reports
}

pub(super) fn refused(job: Option<&Job>, objections: Vec<Objection>) -> CommandError {
    let what = job.map_or("apply the configuration".to_owned(), Job::to_string);
    CommandError::listing(&format!("cannot {what}; nothing was changed"), objections)
}
