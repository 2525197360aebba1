//! What `kafka-node apply` does in a cluster: finds out what `planning` needs, starts the change, and passes on the
//! orders of an operator.
//!
//! Effects: the shared documents, brokers and controllers, the unit's credentials, the clock.

use std::time::Duration;

use crate::checks::credentials::outdated;
use crate::client::kafka::quorum::{self, Controller, QuorumSeen};
use crate::cluster::documents::identity::{new_id, wall_clock};
use crate::cluster::documents::workflow::{Order, Workflow};
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store, StoreError};
use crate::config::{Config, Node};
use crate::machine::deadline::{Deadline, poll};
use crate::machine::host::HostRoot;
use crate::membership::moves::observe;
use crate::membership::report::NodeReport;
use crate::model::{Presence, Role, Version};
use crate::upgrade::stages::document::UpgradeDoc;
use crate::upgrade::work::command::{CommandError, unavailable};

use super::document::{ApplyDoc, Change, Parts, Survey};
use super::planning::{Known, Planned, Request, plan};

/// How long the nodes may take to answer. Each reads the question within 10 s.
const SURVEY_LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(500);

pub struct Command<'a> {
    /// That of the files, with the addresses of the running JVMs.
    pub config: &'a Config,
    pub store: &'a Store,
    /// The user and the node.
    pub by: String,
}

/// The result of comparing the configuration with what runs.
pub enum Comparison {
    /// A change to this configuration has been started before.
    InProgress(Box<Change>),
    Planned(Planned, Box<ApplyDoc>),
}

impl Command<'_> {
    pub async fn compare(&self, request: &Request) -> Result<Comparison, CommandError> {
        let (doc, roll) = self.store.read_with_roll::<ApplyDoc>(REQUEST_TIMEOUT).await.map_err(unavailable)?;
        if let Some(change) = doc.change.filter(|change| !change.flow.is_over(roll.as_ref())) {
            return match change.fingerprint == self.config.fingerprint {
                true => Ok(Comparison::InProgress(Box::new(change))),
                false => Err(refused(&[IN_PROGRESS.to_owned()])),
            };
        }
        let reports = self.survey().await?;
        let files = self.config.origin.config().map_err(|error| CommandError::Failed(error.to_string()))?;
        let (observed, quorum) =
            tokio::join!(observe(self.config, self.store, CLUSTER_TIMEOUT * 3), self.quorum(&reports));
        let (doc, roll) = self.store.read_with_roll::<ApplyDoc>(REQUEST_TIMEOUT).await.map_err(unavailable)?;
        let seen = super::seen::read(self.config, self.store, &reports).await;
        let is_reassigning = observed.as_ref().is_ok_and(|it| it.is_reassigning());
        let known = Known { reports, quorum, layout: observed.map(|it| it.layout), is_reassigning, doc, seen };
        let mut planned = plan(&files.with_members(None), request, &known).map_err(|reasons| refused(&reasons))?;
        if let Some(roll) = roll.filter(|roll| !roll.is_over() && !planned.stages.is_empty()) {
            return Err(refused(&[format!("a rolling {} is in progress: see kafka-node roll status", roll.verb)]));
        }
        let credentials = outdated(&HostRoot::machine());
        planned.notes.extend(credentials.iter().map(|name| format!("the credential {name} has changed: {RENEW}")));
        // It must not block other work, such as the removal of a dead node. But it is not "nothing to do".
        if !planned.stages.is_empty() {
            self.check_no_upgrade().await?;
        } else if !credentials.is_empty() {
            return Err(refused(&planned.notes));
        }
        Ok(Comparison::Planned(planned, Box::new(known.doc)))
    }

    /// Stores what was `planned` from the document `before`. Returns the id of the change, if it has stages.
    pub async fn start(
        &self,
        planned: &Planned,
        before: &ApplyDoc,
        throttle: u64,
    ) -> Result<Option<String>, CommandError> {
        let mut flow = Workflow::new(planned.stages.iter().map(|(stage, _)| stage.clone()).collect());
        flow.start(&new_id(), &self.by, &wall_clock());
        let (nodes, own) = (&self.config.nodes, &self.config.this_node().name);
        let mut workers: Vec<String> = nodes.iter().filter(|it| !it.leaves).map(|it| it.name.to_string()).collect();
        workers.sort_by_key(|worker| worker != own.as_str());
        let id = |doc: &ApplyDoc| doc.change.as_ref().map(|change| change.flow.id.clone());
        let start = |stored: &ApplyDoc| {
            if id(stored) != id(before) {
                return if id(stored) == Some(flow.id.clone()) {
                    Ok(stored.clone())
                } else {
                    Err(OVERTAKEN.to_owned())
                };
            }
            let mut doc = ApplyDoc { left_empty: planned.left_empty.clone(), ..stored.clone() };
            doc.left.retain(|name| nodes.iter().any(|node| node.leaves && node.name.as_str() == name));
            if !flow.stages.is_empty() {
                let (beat, moving) = doc.change.map(|last| (last.beat + 1, last.moving)).unwrap_or_default();
                let (flow, workers, fingerprint) = (flow.clone(), workers.clone(), self.config.fingerprint.clone());
                let parts = Parts::default();
                doc.change = Some(Change { flow, fingerprint, throttle, workers, beat, moving, rests: false, parts });
            }
            Ok(doc)
        };
        // The question to the operator may have taken long.
        if !flow.stages.is_empty() {
            self.check_no_upgrade().await?;
        }
        self.store.edit(REQUEST_TIMEOUT, start).await.map_err(|error| unknown("the change was started", &error))?;
        Ok((!flow.stages.is_empty()).then_some(flow.id))
    }

    /// Changes the state of the change, and that of its rolling restart if there is one.
    pub async fn order(&self, order: Order, throttle: Option<u64>) -> Result<(), CommandError> {
        let failed = |error| unknown("the order was stored", &error);
        let roll = self.store.read_roll(REQUEST_TIMEOUT).await.map_err(unavailable)?;
        let ordered = |doc: &ApplyDoc| doc.ordered(order, throttle, roll.as_ref(), &self.by);
        let Some(change) = self.store.edit(REQUEST_TIMEOUT, ordered).await.map_err(failed)?.change else {
            return Ok(());
        };
        self.store.order_roll(order, &change.flow, &self.by, REQUEST_TIMEOUT).await.map_err(failed)
    }

    async fn check_no_upgrade(&self) -> Result<(), CommandError> {
        let (doc, roll) = self.store.read_with_roll::<UpgradeDoc>(REQUEST_TIMEOUT).await.map_err(unavailable)?;
        match self.config.phase().is_some() || doc.upgrade.is_some_and(|upgrade| !upgrade.is_over(roll.as_ref())) {
            true => Err(refused(&["an upgrade of Kafka is not finished: see kafka-node upgrade status".to_owned()])),
            false => Ok(()),
        }
    }

    /// The quorum of controllers. Its leader may be one whose role the files no longer have.
    async fn quorum(&self, reports: &[NodeReport]) -> Option<QuorumSeen> {
        let mut config = self.config.uses_controllers().then(|| self.config.clone())?;
        for node in &mut config.nodes {
            let report = reports.iter().find(|report| report.node == node.name.as_str());
            node.roles.controller |= report.is_some_and(|report| report.runs.contains(&Role::Controller));
        }
        let controllers = Controller::all(&config);
        match reports
            .iter()
            .any(|report| !report.kafka.is_empty() && Version::of(&report.kafka) < Version::new(&[3, 9]))
        {
            true => quorum::leader(&controllers, REQUEST_TIMEOUT).await.map(|(_, quorum)| quorum),
            false => poll(Deadline::after(REQUEST_TIMEOUT), PAUSE, async || {
                quorum::describe(&controllers).await.map(|it| it.1)
            })
            .await
            .ok(),
        }
    }

    /// Stores the question, and waits until each node has answered, except dead ones that leave.
    async fn survey(&self) -> Result<Vec<NodeReport>, CommandError> {
        let (store, id) = (self.store, new_id());
        let survey = Some(Survey { id: id.clone(), reports: Vec::new() });
        let ask = |doc: &ApplyDoc| Ok(ApplyDoc { survey: survey.clone(), ..doc.clone() });
        store.edit(REQUEST_TIMEOUT, ask).await.map_err(unavailable)?;
        let attempt = async || {
            let read = tokio::try_join!(store.read::<ApplyDoc>(REQUEST_TIMEOUT), store.presences(REQUEST_TIMEOUT));
            let (doc, online) = read.map_err(|error| error.to_string())?;
            let Some(Survey { mut reports, .. }) = doc.survey.filter(|survey| survey.id == id) else {
                return Ok(Err(OVERTAKEN.to_owned()));
            };
            let presence = |node: &Node| online.iter().flatten().find(|it| it.node == node.name).map(|it| &it.seen);
            let runs = |node: &Node| presence(node).is_some_and(|seen| seen.status != Presence::STOPPING);
            let has_answered = |node: &Node| reports.iter().any(|report| report.node == node.name.as_str());
            let silent: Vec<&Node> =
                self.config.nodes.iter().filter(|it| !has_answered(it) && (!it.leaves || runs(it))).collect();
            let is_old =
                |node: &&&Node| presence(node).is_some_and(|it| Version::of(&it.version) < Version::new(&[0, 3]));
            if let Some(old) = silent.iter().find(is_old) {
                return Ok(Err(format!("{} runs a kafka-node without apply: update its package first", old.name)));
            }
            if !silent.is_empty() {
                let names: Vec<&str> = silent.iter().map(|node| node.name.as_str()).collect();
                return Err(format!("kafka-node does not answer on {}: {SILENT}", names.join(", ")));
            }
            let place = |report: &NodeReport| self.config.nodes.iter().position(|it| it.name.as_str() == report.node);
            if let Some(stranger) = reports.iter().find(|report| place(report).is_none()) {
                let node = &stranger.node;
                return Ok(Err(format!(
                    "{node} runs, but has no [[node]]: to remove it, put its entry back with leaves = true"
                )));
            }
            reports.sort_by_key(place);
            Ok(Ok(reports))
        };
        let reports = poll(Deadline::after(SURVEY_LIMIT), PAUSE, attempt).await.and_then(|reports| reports);
        // Only this command reads the answers.
        let close =
            |doc: &ApplyDoc| Ok(ApplyDoc { survey: doc.survey.clone().filter(|it| it.id != id), ..doc.clone() });
        let _ = store.edit(REQUEST_TIMEOUT, close).await;
        reports.map_err(|reason| refused(&[reason]))
    }
}

pub const IN_PROGRESS: &str =
    "a change is in progress: to see it, run kafka-node apply status; to end it, kafka-node apply abort";
const OVERTAKEN: &str = "another kafka-node apply ran at the same time; run this one again";
const RENEW: &str = "systemd passes it on only when the unit starts, so run on each node in turn: \
                     kafka-node can-reboot && systemctl restart kafka-node";
const SILENT: &str = "start it, and see kafka-node why there. For a new node, first run kafka-node setup on the others, \
                      which opens their firewalls. To remove a dead machine, set leaves = true in its [[node]]";

fn refused(reasons: &[String]) -> CommandError {
    CommandError::Failed(format!("cannot apply the configuration; nothing was changed:\n  {}", reasons.join("\n  ")))
}

/// The failed change of the document, which may have been `done` nevertheless.
fn unknown(done: &str, error: &StoreError) -> CommandError {
    CommandError::Failed(format!("{}\n  help: kafka-node apply status", error.describe(done)))
}
