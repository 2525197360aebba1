//! What `kafka-node upgrade` does in a cluster: finds out what `planning` needs, starts the upgrade, and passes on the
//! orders of an operator.
//!
//! Effects: the shared documents, ZooKeeper, brokers, the clock.

use std::time::Duration;

use thiserror::Error;

use crate::cluster::documents::identity::{new_id, wall_clock};
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::workflow::Order;
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store, StoreError};
use crate::config::Config;
use crate::machine::deadline::{Deadline, poll};
use crate::machine::host::bridge_version;
use crate::model::Version;
use crate::upgrade::kraft::proofs;
use crate::upgrade::settings::apply;
use crate::upgrade::stages::document::UpgradeDoc;
use crate::upgrade::stages::order::stopping_node;
use crate::upgrade::stages::refusal::Refusal;
use crate::upgrade::stages::release_check::{CheckAnswer, ReleaseCheck};

use super::features::of_cluster;
use super::planning::{Known, Need, Planned, Question, Request, Unplanned, Way, plan, start};

/// How long the nodes may take to check themselves. A node that is just being restarted answers when it is back.
const CHECK_LIMIT: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_secs(1);

/// The person who runs the command.
pub(crate) trait Operator {
    fn tell(&self, text: &str);
    /// Whether the upgrade that was just shown may start.
    fn agrees(&self) -> bool;
    /// Returns when the operator interrupts the command.
    async fn interrupts(&self);
}

#[derive(Debug, Error)]
pub enum CommandError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The cluster does not respond, and nothing was changed.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Failed(String),
    /// The operator did not agree.
    #[error("nothing was changed")]
    Declined,
}

/// How a request ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begun {
    Started,
    NothingToDo,
    DryRun,
}

pub struct Command<'a, O> {
    pub config: &'a Config,
    pub store: &'a Store,
    pub operator: &'a O,
    /// The user and the node.
    pub by: String,
}

/// The upgrade and the last rolling restart.
pub async fn read(store: &Store) -> Result<(UpgradeDoc, Option<RollDoc>), StoreError> {
    store.read_with_roll(REQUEST_TIMEOUT).await
}

impl<O: Operator> Command<'_, O> {
    /// Starts the upgrade, if every node can run the release and the operator agrees.
    pub async fn begin(&self, request: &Request, is_dry_run: bool) -> Result<Begun, CommandError> {
        let begun = self.begin_or_return(request, is_dry_run).await;
        // Remove the question whether the nodes can run the release, because only this command reads the answers.
        let _ =
            self.store.edit(REQUEST_TIMEOUT, |doc: &UpgradeDoc| Ok(UpgradeDoc { check: None, ..doc.clone() })).await;
        begun
    }

    /// Changes the state of the upgrade, and that of its rolling restart if there is one.
    pub async fn order(&self, order: Order) -> Result<(), CommandError> {
        let (store, by) = (self.store, self.by.as_str());
        let failed = |error| unknown("the upgrade was changed", &error);
        let (doc, roll) = read(store).await.map_err(failed)?;
        let current = order.check(&doc, roll.as_ref(), by)?;
        let change = |doc: &UpgradeDoc| order.change_upgrade(current, doc, by).map_err(|refusal| refusal.to_string());
        store.edit(REQUEST_TIMEOUT, change).await.map_err(failed)?;
        store.order_roll(order, current, by, REQUEST_TIMEOUT).await.map_err(failed)
    }

    async fn begin_or_return(&self, request: &Request, is_dry_run: bool) -> Result<Begun, CommandError> {
        let (doc, roll) = read(self.store).await.map_err(unavailable)?;
        let (has_zookeeper, uses_controllers) =
            (self.config.with_zookeeper().is_some(), self.config.uses_controllers());
        let known = Known { last: doc.upgrade, has_zookeeper, uses_controllers, ..Known::default() };
        request.version(&known)?;
        let Some(current) = request.replaces(&known, roll.as_ref())?.filter(|_| !is_dry_run) else {
            return self.plan_and_start(request, known.clone(), is_dry_run).await;
        };
        let (was_running, to) = (*current.current_state(roll.as_ref()) == RollState::Running, &current.to.kafka);
        if was_running {
            // The releases of the nodes must not change between their answers and the new plan.
            self.order(Order::Pause).await?;
            self.operator.tell(&format!("paused the upgrade to Kafka {to}"));
        }
        let begun = async {
            self.await_no_node_stopping().await?;
            self.plan_and_start(request, known.clone(), is_dry_run).await
        };
        let begun = begun.await;
        match begun {
            Ok(Begun::NothingToDo) => {
                self.order(Order::Abort).await?;
                self.operator.tell(&format!("aborted the upgrade to Kafka {to}, which had not changed any node"));
            }
            Err(_) if was_running => match self.order(Order::Resume { agrees: false }).await {
                Ok(()) => self.operator.tell(&format!("the upgrade to Kafka {to} continues")),
                Err(error) => self.operator.tell(&format!("the upgrade to Kafka {to} is still paused: {error}")),
            },
            Ok(Begun::Started | Begun::DryRun) | Err(_) => {}
        }
        begun
    }

    async fn plan_and_start(
        &self,
        request: &Request,
        mut known: Known,
        is_dry_run: bool,
    ) -> Result<Begun, CommandError> {
        let Planned { upgrade, notes } = loop {
            known.documents_moved = self.store.has_moved();
            match plan(request, &known) {
                Ok(planned) => break planned,
                Err(Unplanned::Refused(refusal)) => return Err(refusal.into()),
                Err(Unplanned::Needs(need)) => self.find_out(need, request, &mut known).await?,
            }
        };
        notes.iter().for_each(|note| self.operator.tell(&format!("note: {note}")));
        if upgrade.stages.is_empty() {
            self.operator.tell(&format!("nothing to do: every node runs {}", upgrade.to));
            return Ok(Begun::NothingToDo);
        }
        self.operator.tell(&upgrade.plan_text());
        if is_dry_run {
            return Ok(Begun::DryRun);
        }
        if !self.operator.agrees() {
            return Err(CommandError::Declined);
        }
        let upgrade = upgrade.started(&new_id(), &self.by, &wall_clock());
        let (last, roll) = (known.last.as_ref(), self.store.read_roll(REQUEST_TIMEOUT).await.map_err(unavailable)?);
        if last.is_some_and(|last| last.roll_in_progress(roll.as_ref()).is_some()) {
            self.order(Order::Abort).await?;
        }
        let started =
            self.store.edit(REQUEST_TIMEOUT, |doc| start(doc, last, &upgrade).map_err(|refusal| refusal.to_string()));
        started.await.map(|_| Begun::Started).map_err(|error| unknown("the upgrade was started", &error))
    }

    async fn find_out(&self, need: Need, request: &Request, known: &mut Known) -> Result<(), CommandError> {
        match need {
            Need::Answers(question) => {
                let answers = self.ask_nodes(&question).await?;
                known.answers.insert(question, answers);
            }
            Need::Way => known.way = Some(self.way(request.version(known)?).await?),
            Need::Settings => {
                known.settings = Some(apply::read(self.config, CLUSTER_TIMEOUT).await.map_err(CommandError::Failed)?)
            }
            Need::Features => {
                known.features = Some(of_cluster(self.config, CLUSTER_TIMEOUT).await.map_err(CommandError::Failed)?)
            }
        }
        Ok(())
    }

    /// The release between the present one and `to`, and the id of the cluster.
    async fn way(&self, to: &str) -> Result<Way, CommandError> {
        let config = self.config;
        let refuse = |reason: &str| Refusal::Unsuitable { to: to.to_owned(), reason: reason.to_owned() };
        if config.ensemble.is_external {
            let reason = "kafka-node cannot migrate a cluster whose ZooKeeper runs elsewhere ([zookeeper] connect); stay on Kafka 3.9 or older";
            return Err(refuse(reason).into());
        }
        let bridge = bridge_version(config).ok_or_else(|| {
            refuse(
                "only Kafka 3.9 can migrate from ZooKeeper, but Kafka 3.9 is not unpacked on this node\n  \
                 help: unpack Kafka 3.9 on every node, as root: kafka-node setup --kafka kafka_2.13-3.9.1.tgz",
            )
        })?;
        let cluster = match config.with_controllers().and_then(Config::cluster_id) {
            Some(cluster) => cluster.to_owned(),
            None => proofs::cluster_id(config, REQUEST_TIMEOUT).await.map_err(CommandError::Unavailable)?,
        };
        Ok(Way { bridge, cluster })
    }

    async fn await_no_node_stopping(&self) -> Result<(), CommandError> {
        let attempt = async || {
            let read = tokio::try_join!(self.store.read_roll(REQUEST_TIMEOUT), self.store.presences(REQUEST_TIMEOUT));
            let (roll, online) = read.map_err(|error| error.to_string())?;
            let online: Vec<_> = online.into_iter().flatten().collect();
            roll.as_ref().and_then(|roll| stopping_node(roll, &online)).map_or(Ok(()), |node| {
                Err(format!(
                    "{node} must restart for the upgrade, but has not stopped yet; run on that node: kafka-node why"
                ))
            })
        };
        self.wait(attempt).await
    }

    /// Stores the question, and waits until each node has added its answer.
    async fn ask_nodes(&self, Question { kafka, cluster }: &Question) -> Result<Vec<CheckAnswer>, CommandError> {
        let check = ReleaseCheck { id: new_id(), kafka: kafka.clone(), cluster: cluster.clone(), answers: Vec::new() };
        let asked = self
            .store
            .edit(REQUEST_TIMEOUT, |doc: &UpgradeDoc| Ok(UpgradeDoc { check: Some(check.clone()), ..doc.clone() }));
        asked.await.map_err(|error| {
            let help = "check that the cluster responds: kafka-node status --cluster; then run this command again";
            CommandError::Unavailable(format!(
                "cannot ask the nodes whether they can run Kafka {kafka}: {error}\n  help: {help}"
            ))
        })?;
        self.operator.tell(&format!("every node checks whether it can run Kafka {kafka}"));
        let mut silent: Vec<&str> = self.config.nodes.iter().map(|node| node.name.as_str()).collect();
        let attempt = async || {
            // While a node restarts, ZooKeeper may not respond for a moment.
            if let Ok(doc) = self.store.read::<UpgradeDoc>(REQUEST_TIMEOUT).await {
                let Some(stored) = doc.check.filter(|stored| stored.id == check.id) else {
                    return Ok(Err("this command started no upgrade, because another kafka-node upgrade command ran at the same time; \
                         if kafka-node upgrade status shows no upgrade in progress, run this command again"
                        .to_owned()));
                };
                let new = stored.answers.iter().filter(|answer| silent.contains(&answer.node.as_str()));
                new.for_each(|answer| self.operator.tell(&answer.text(kafka)));
                silent.retain(|node| !stored.answers.iter().any(|answer| answer.node == *node));
                if silent.is_empty() {
                    return Ok(Ok(stored.answers));
                }
            }
            let help = "run on each of these nodes: kafka-node why, and journalctl -u kafka-node";
            let late = || format!("kafka-node did not answer on {}\n  help: {help}", silent.join(", "));
            self.cannot_answer(&silent).await.map(Err).ok_or_else(late)
        };
        self.wait(attempt).await?.map_err(CommandError::Failed)
    }

    /// Why waiting for these nodes is pointless: their kafka-node is too old to know the question.
    async fn cannot_answer(&self, silent: &[&str]) -> Option<String> {
        let online = self.store.presences(REQUEST_TIMEOUT).await.ok()?;
        let is_old = |version: &str| Version::of(version) < Version::new(&[0, 2]);
        let old = online.iter().flatten().find(|it| silent.contains(&it.node.as_str()) && is_old(&it.seen.version))?;
        Some(format!(
            "{} runs kafka-node {}, which cannot upgrade Kafka: first update the kafka-node package on that node",
            old.node, old.seen.version
        ))
    }

    /// Repeats `attempt` for [`CHECK_LIMIT`], unless the operator interrupts.
    async fn wait<T>(&self, attempt: impl AsyncFnMut() -> Result<T, String>) -> Result<T, CommandError> {
        tokio::select! {
            result = poll(Deadline::after(CHECK_LIMIT), PAUSE, attempt) => result.map_err(CommandError::Failed),
            () = self.operator.interrupts() => Err(CommandError::Failed("\ninterrupted; nothing was changed".to_owned())),
        }
    }
}

pub fn unavailable(error: StoreError) -> CommandError {
    CommandError::Unavailable(error.to_string())
}

/// The failed change of a shared document, which may have been `done` nevertheless.
fn unknown(done: &str, error: &StoreError) -> CommandError {
    CommandError::Failed(format!("{}\n  help: kafka-node upgrade status", error.describe(done)))
}
