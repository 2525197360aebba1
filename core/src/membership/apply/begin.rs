//! How `kafka-node apply` gets from the files to a stored change: it asks all nodes, plans, and starts the change or
//! joins the one in progress. Any number of commands may do that at the same time.
//!
//! Effects: through `Documents` and the `Planner`.

use std::time::Duration;

use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::workflow::{Order, Workflow};
use crate::config::{Config, Node};
use crate::membership::placement::Job;
use crate::membership::report::NodeReport;
use crate::model::{Presence, Version};
use crate::upgrade::stages::document::UpgradeDoc;
use crate::workflow::{CommandError, Documents, LongWork, exclusion, orders, question};

use super::document::{ApplyDoc, Change, Parts, Survey};
use super::planning::{Planned, Request};
use super::stage::Stage;
use super::succession::{Succession, behind_job, succession};

/// How long the nodes may take to answer. Each reads the question within 10 s, and then lets Kafka judge its settings.
const SURVEY_LIMIT: Duration = Duration::from_secs(90);
/// The operator learns after this time which nodes have not answered.
const SURVEY_PATIENCE: Duration = Duration::from_secs(20);
const SILENT: &str = "start it, and see kafka-node why there. For a new node, first run kafka-node setup on the others, \
                      which opens their firewalls. To remove a dead machine, set leaves = true in its [[node]]";

/// What a command does outside the shared documents.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Planner {
    /// Finds out what `planning` needs besides the `reports`, and plans. The error has each reason for a refusal.
    async fn plan(&self, request: &Request, reports: Vec<NodeReport>, doc: ApplyDoc) -> Result<Planned, Vec<String>>;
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
        let (fingerprint, job) = (&self.config.fingerprint, request.job.as_ref());
        loop {
            let (before, roll) = read().await?;
            match (succession(&before, roll.as_ref(), fingerprint, job, retries), &before.change) {
                (Succession::Yields, _) if !request.fill.is_empty() => {
                    return Err(refused(job, &[ApplyDoc::IN_PROGRESS.to_owned()]));
                }
                (Succession::Joins, Some(last)) => return Ok(Comparison::joining(last, roll.as_ref())),
                (Succession::Refused(error), _) => return Err(error),
                _ => {}
            }
            let Some(reports) = self.survey(&before, job).await? else { continue };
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
            let running = doc.change.as_ref().filter(|_| succession == Succession::Yields);
            // The planner would take the moves of the job for those of an aborted change.
            let known = ApplyDoc { change: doc.change.clone().filter(|_| running.is_none()), ..doc.clone() };
            let planned = match self.planner.plan(request, reports, known).await {
                Ok(planned) => planned,
                // The cluster may have been in the middle of the change of another command.
                Err(_) if !read().await?.0.has_same_change(&before) => continue,
                Err(reasons) => return Err(refused(job, &reasons)),
            };
            if let Some((running, state)) = running.and_then(|last| Some((last.job()?, &last.flow.state))) {
                let Some((stage, _)) = planned.stages.first() else {
                    return Ok(Comparison::BehindJob(running.clone(), state.clone()));
                };
                let reason = format!("the step \"{stage}\" is needed, but {}", behind_job(running, state));
                return Err(refused(job, &[format!("{reason}; wait for its end, or run kafka-node apply abort")]));
            }
            if !planned.stages.is_empty() {
                if let Succession::IfEmpty(error) = succession {
                    return Err(error);
                }
                if let Some(roll) = roll.filter(|roll| !roll.is_over() && !ApplyDoc::is_own(roll)) {
                    return Err(refused(
                        job,
                        &[format!("a rolling {} is in progress: see kafka-node roll status", roll.verb)],
                    ));
                }
                if self.config.phase().is_some() {
                    return Err(exclusion::excluded::<UpgradeDoc>());
                }
                exclusion::check::<UpgradeDoc>(self.documents).await?;
            }
            return Ok(Comparison::Planned(planned, Box::new(doc)));
        }
    }

    /// Stores what was `planned` from the document `before`.
    pub async fn start(&self, planned: &Planned, before: &ApplyDoc, throttle: u64) -> Result<Start, CommandError> {
        let mut flow = Workflow::new(planned.stages.iter().map(|(stage, _)| stage.clone()).collect());
        flow.start(&self.documents.new_id(), &self.by, &self.documents.wall_clock());
        let (nodes, own) = (&self.config.nodes, &self.config.this_node().name);
        let mut workers: Vec<String> = nodes.iter().filter(|it| !it.leaves).map(|it| it.name.to_string()).collect();
        workers.sort_by_key(|worker| worker != own.as_str());
        let start = |stored: &ApplyDoc| {
            let mut doc = ApplyDoc { left_empty: planned.left_empty.clone(), ..stored.clone() };
            doc.left.retain(|name| nodes.iter().any(|node| node.leaves && node.name.as_str() == name));
            // A node that has returned has left only once this removal is complete too.
            doc.left
                .retain(|name| !flow.stages.iter().any(|it| matches!(it, Stage::Remove { node, .. } if node == name)));
            if !flow.stages.is_empty() {
                let (beat, moving) = doc.change.map(|last| (last.beat + 1, last.moving)).unwrap_or_default();
                let (flow, workers, fingerprint) = (flow.clone(), workers.clone(), self.config.fingerprint.clone());
                let parts = Parts::default();
                doc.change = Some(Change { flow, fingerprint, throttle, workers, beat, moving, rests: false, parts });
            } else if let Some(last) = doc.change.as_mut().filter(|last| last.flow.state != RollState::Done) {
                // Nothing is left of it that a later command must not repeat.
                if last.job().is_none() {
                    last.fingerprint.clear();
                }
                if !last.flow.is_over(None) {
                    last.flow.state = Order::Abort.state(&self.by);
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
    pub async fn order(&self, order: Order, throttle: Option<u64>) -> Result<(), CommandError> {
        let (_, roll) = self.documents.read_with_roll::<ApplyDoc>().await.map_err(CommandError::unavailable)?;
        let ordered =
            |doc: &ApplyDoc| doc.ordered(order, throttle, roll.as_ref(), &self.by, &self.documents.wall_clock());
        orders::give(self.documents, order, &self.by, ordered).await.inspect(|()| self.planner.wake_supervisor())
    }

    /// The answers of all nodes, except dead ones that leave. `None` if the change is no longer that of `before`.
    async fn survey(&self, before: &ApplyDoc, job: Option<&Job>) -> Result<Option<Vec<NodeReport>>, CommandError> {
        let pose = |doc: &ApplyDoc, id: &str| ApplyDoc {
            survey: Some(Survey { id: id.to_owned(), reports: Vec::new() }),
            ..doc.clone()
        };
        let (mut is_first, mut patience) = (true, Some(self.documents.now() + SURVEY_PATIENCE));
        let judge = async |doc: &ApplyDoc, reports: &[NodeReport]| {
            if std::mem::take(&mut is_first) {
                self.planner.wake_supervisor();
            }
            if !doc.has_same_change(before) {
                return Ok(Ok(None));
            }
            let online = self.documents.online().await.map_err(|error| error.to_string())?;
            let is_old = |it: &&OnlineNode| Version::of(&it.seen.version) < Version::new(&[0, 4]);
            if let Some(OnlineNode { node, seen, .. }) = online.iter().find(is_old).filter(|_| job.is_some()) {
                let version = &seen.version;
                return Ok(Err(format!(
                    "{node} runs kafka-node {version}, which lacks this job: update its package first"
                )));
            }
            let silent = match silent(self.config, reports, &online) {
                Ok(silent) if silent.is_empty() => return Ok(Ok(Some(sorted(self.config, reports)))),
                Ok(silent) => silent.join(", "),
                Err(reason) => return Ok(Err(reason)),
            };
            if patience.take_if(|until| self.documents.now() >= *until).is_some() {
                self.planner.tell(&format!("waiting for the answer of {silent}"));
            }
            Err(refused(job, &[format!("kafka-node does not answer on {silent}: {SILENT}")]).to_string())
        };
        question::ask(self.documents, SURVEY_LIMIT, pose, judge).await?.map_err(|reason| refused(job, &[reason]))
    }
}

/// The nodes whose answer is missing. Fails if no answer can lead to a plan any more.
fn silent<'a>(config: &'a Config, reports: &[NodeReport], online: &[OnlineNode]) -> Result<Vec<&'a str>, String> {
    let presence = |node: &Node| online.iter().find(|it| it.node == node.name).map(|it| &it.seen);
    let runs = |node: &Node| presence(node).is_some_and(|seen| seen.status != Presence::STOPPING);
    let report = |node: &Node| reports.iter().find(|report| report.node == node.name.as_str());
    let silent: Vec<&Node> =
        config.nodes.iter().filter(|it| report(it).is_none() && (!it.leaves || runs(it))).collect();
    let is_old = |node: &&&Node| presence(node).is_some_and(|it| Version::of(&it.version) < Version::new(&[0, 3]));
    if let Some(old) = silent.iter().find(is_old) {
        return Err(format!("{} runs a kafka-node without apply: update its package first", old.name));
    }
    // A typing error is the same on all nodes, and this node answers first.
    let own = report(config.this_node()).filter(|it| it.needs_setup.is_empty() && it.blocked_by.is_empty());
    match own.filter(|own| !own.problems.is_empty() && !silent.is_empty()) {
        Some(NodeReport { node, problems, .. }) => {
            Err(problems.iter().map(|problem| format!("{node}: {problem}")).collect::<Vec<_>>().join("\n  "))
        }
        None => Ok(silent.iter().map(|node| node.name.as_str()).collect()),
    }
}

/// The `reports` in the order of the nodes.
fn sorted(config: &Config, reports: &[NodeReport]) -> Vec<NodeReport> {
    let mut reports = reports.to_vec();
    reports.sort_by_key(|report| config.nodes.iter().position(|it| it.name.as_str() == report.node));
    reports
}

pub(super) fn refused(job: Option<&Job>, reasons: &[String]) -> CommandError {
    let what = job.map_or("apply the configuration".to_owned(), Job::to_string);
    CommandError::Failed(format!("cannot {what}; nothing was changed:\n  {}", reasons.join("\n  ")))
}
