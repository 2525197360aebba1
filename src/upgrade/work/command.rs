//! What `kafka-node upgrade` does in a cluster: finds out what `planning` needs, starts the upgrade, and passes on the
//! orders of an operator.
//!
//! Effects: the shared documents, ZooKeeper, brokers, the clock.

use std::time::Duration;

use crate::cluster::documents::identity::{new_id, wall_clock};
use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::workflow::Order;
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store, StoreError};
use crate::config::{Config, ZOOKEEPER_RELEASE};
use crate::machine::deadline::{Deadline, poll};
use crate::machine::host::bridge_version;
use crate::model::Objection;
use crate::model::ObjectionCode::{ClusterUnavailable, Interrupted, NodeLeaves, NodeNotStopped, NodeSilent};
use crate::plan::release_faults;
use crate::report::ask;
use crate::upgrade::kraft::proofs;
use crate::upgrade::settings::apply;
use crate::upgrade::stages::document::{NodeProgress, Upgrade, UpgradeDoc};
use crate::upgrade::stages::order::stopping_node;
use crate::upgrade::stages::refusal::Refusal;
use crate::upgrade::stages::release_check::{CheckAnswer, ReleaseCheck};
use crate::workflow::setup::{SetupPlan, failures};
use crate::workflow::{CommandError, Documents, LongWork, exclusion, orders, question};

use super::features::of_cluster;
use super::planning::{Known, Need, Planned, Question, Request, Unplanned, Way, plan, start};

/// How long the nodes may take to check themselves. A node that is just being restarted answers when it is back.
const CHECK_LIMIT: Duration = Duration::from_secs(300);
/// As long as the root unit lets a download take.
const SETUP_LIMIT: Duration = Duration::from_secs(7200);
/// A node learns of its task within 10 s, and then reloads.
const SETTLE_LIMIT: Duration = Duration::from_secs(60);
/// A supervisor that has just started or reloaded can answer before its first presence, which follows within 10 s.
const PRESENCE_LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(1);

/// The person who runs the command.
pub(crate) trait Operator {
    fn tell(&self, text: &str);
    /// Shows the plan. Without stages there is nothing to do.
    fn show(&self, upgrade: &Upgrade, notes: &[String]);
    /// Shows the steps that come before the plan. Returns whether they may be carried out.
    fn agrees_to(&self, setup: &SetupPlan) -> bool;
    /// Whether the upgrade that was just shown may start.
    fn agrees(&self) -> bool;
    /// Returns when the operator interrupts the command.
    async fn interrupts(&self);
}

/// How a request ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begun {
    Started,
    NothingToDo,
    DryRun,
    /// The nodes have to set themselves up first, and the operator has not agreed.
    NotSetUp,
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
    /// Changes the state of the upgrade, and that of its rolling restart if there is one.
    pub async fn order(&self, order: Order) -> Result<(), CommandError> {
        let by = self.by.as_str();
        let (doc, roll) = read(self.store).await.map_err(|error| ClusterUnavailable.because(error.to_string()))?;
        let current = order.check(&doc, roll.as_ref(), by)?;
        let change = |doc: &UpgradeDoc| order.change_upgrade(current, doc, by).map_err(Objection::from);
        orders::give(self.store, order, by, change).await
    }

    /// Prepares the `resume` of an upgrade that rests. Work of the kind `Other` must be over, and may have changed the
    /// nodes.
    pub async fn end_rest<Other: LongWork>(&self) -> Result<(), CommandError> {
        let (doc, roll) = read(self.store).await.map_err(CommandError::unavailable)?;
        let Some(resting) = doc.upgrade.filter(|upgrade| upgrade.rests(roll.as_ref())) else { return Ok(()) };
        self.check_no_other_work::<Other>().await?;
        // With ZooKeeper, the remaining stages also depend on each node's roles and security.
        let has_same_nodes =
            resting.has_nodes(&Vec::from_iter(self.config.nodes.iter().map(|node| node.name.as_str())));
        if has_same_nodes && self.config.with_zookeeper().is_none() {
            return Ok(());
        }
        let cluster = resting.to.migration.as_ref().filter(|_| self.config.with_zookeeper().is_some());
        let question = Question { kafka: resting.to.kafka.clone(), cluster: cluster.map(|it| it.cluster.clone()) };
        let nodes = resting.of_present_nodes(&self.ask_nodes(&question).await?)?.nodes;
        let replace_nodes = |doc: &UpgradeDoc| {
            let mut doc = doc.clone();
            if let Some(stored) = doc.upgrade.as_mut().filter(|stored| stored.roll_id() == resting.roll_id()) {
                stored.nodes.clone_from(&nodes);
            }
            Ok(doc)
        };
        self.store.edit(REQUEST_TIMEOUT, replace_nodes).await.map(drop).map_err(CommandError::unavailable)
    }

    /// Fails while work of the kind `Other` is in progress, or a node leaves.
    pub async fn check_no_other_work<Other: LongWork>(&self) -> Result<(), CommandError> {
        exclusion::check::<Other>(self.store).await?;
        let Some(node) = self.config.nodes.iter().find(|node| node.leaves) else { return Ok(()) };
        let help = "run kafka-node apply, then delete its [[node]]";
        Err(NodeLeaves.because(format!("cannot upgrade while {} leaves: {help}", node.name)).into())
    }

    /// After an abort, waits until each node that has gone back keeps its former release, so that `apply` can follow at
    /// once. Tells the operator if that has not happened.
    pub async fn await_settled(&self) {
        let Ok((UpgradeDoc { upgrade: Some(upgrade), .. }, roll)) = read(self.store).await else { return };
        for progress in upgrade.unsettled_nodes(roll.as_ref()) {
            self.await_node_settled(progress).await;
        }
    }

    async fn await_node_settled(&self, progress: &NodeProgress) {
        let NodeProgress { node, runs, .. } = progress;
        let _ = ask::read_documents(&self.config.paths.runtime_dir); // otherwise it reads them within 10 s
        let mut has_gone_back = false;
        let attempt = async || {
            let online = self.store.online().await.map_err(drop)?;
            match online.iter().find(|it| it.node.as_str() == node).map(|it| &it.facts) {
                Some(facts) if facts.former_settings.is_empty() => Ok(()),
                Some(_) => {
                    has_gone_back = true;
                    Err(())
                }
                // A presence is missing for a moment in a reload.
                None if has_gone_back => Err(()),
                None => Ok(()),
            }
        };
        if poll(Deadline::after(SETTLE_LIMIT), PAUSE, attempt).await.is_err() {
            self.operator.tell(&format!(
                "warning: {node} has gone back to {runs}, but may try the new release again at its next restart; to prevent that: kafka-node upgrade --back"
            ));
        }
    }

    /// Starts the upgrade, if every node can run the release, the operator agrees, and no work of the kind `Other` is
    /// in progress.
    pub async fn begin<Other: LongWork>(&self, request: &Request, is_dry_run: bool) -> Result<Begun, CommandError> {
        let (doc, roll) = read(self.store).await.map_err(CommandError::unavailable)?;
        let (has_zookeeper, uses_controllers) =
            (self.config.with_zookeeper().is_some(), self.config.uses_controllers());
        let known = Known { last: doc.upgrade, has_zookeeper, uses_controllers, ..Known::default() };
        request.version(&known)?;
        let Some(current) = request.replaces(&known, roll.as_ref())?.filter(|_| !is_dry_run) else {
            return self.plan_and_start::<Other>(request, known.clone(), is_dry_run).await;
        };
        let (was_running, to) = (*current.current_state(roll.as_ref()) == RollState::Running, &current.to.kafka);
        if was_running {
            // The releases of the nodes must not change between their answers and the new plan.
            self.order(Order::Pause).await?;
            self.operator.tell(&format!("paused the upgrade to Kafka {to}"));
        }
        let begun = async {
            self.await_no_node_stopping().await?;
            self.plan_and_start::<Other>(request, known.clone(), is_dry_run).await
        };
        let begun = begun.await;
        // The first node may have finished meanwhile, and only a person ends the pause after it.
        let is_awaited = read(self.store)
            .await
            .is_ok_and(|(_, roll)| current.own_roll(roll.as_ref()).and_then(RollDoc::awaited).is_some());
        match begun {
            Ok(Begun::NothingToDo) => {
                self.order(Order::Abort).await?;
                self.operator.tell(&format!("aborted the upgrade to Kafka {to}, which had not changed any node"));
            }
            Ok(Begun::NotSetUp) | Err(_) if was_running && !is_awaited => {
                match self.order(Order::Resume { agrees: false }).await {
                    Ok(()) => self.operator.tell(&format!("the upgrade to Kafka {to} continues")),
                    Err(error) => self.operator.tell(&format!("the upgrade to Kafka {to} is still paused: {error}")),
                }
            }
            Ok(Begun::Started | Begun::DryRun | Begun::NotSetUp) | Err(_) => {}
        }
        begun
    }

    async fn plan_and_start<Other: LongWork>(
        &self,
        request: &Request,
        mut known: Known,
        is_dry_run: bool,
    ) -> Result<Begun, CommandError> {
        let Planned { upgrade, mut notes } = loop {
            known.documents_moved = self.store.has_moved();
            match plan(request, &known) {
                Ok(planned) => break planned,
                Err(Unplanned::Refused(refusal)) => return Err(refusal.into()),
                Err(Unplanned::Needs(Need::Setup(plan, _))) if !self.operator.agrees_to(&plan) => {
                    return Ok(Begun::NotSetUp);
                }
                Err(Unplanned::Needs(need)) => self.find_out(need, request, &mut known).await?,
            }
        };
        let from = Vec::from_iter(upgrade.nodes.iter().map(|node| node.runs.kafka.as_str()));
        let faults = release_faults::of_upgrade(self.config, &from, &upgrade.to.kafka);
        notes.extend(faults.iter().map(|fault| format!("{}; {}", fault.text, fault.remedy)));
        self.operator.show(&upgrade, &notes);
        if upgrade.stages.is_empty() {
            return Ok(Begun::NothingToDo);
        }
        if is_dry_run {
            return Ok(Begun::DryRun);
        }
        if !self.operator.agrees() {
            return Err(CommandError::Declined);
        }
        let upgrade = upgrade.started(&new_id(), &self.by, &wall_clock());
        let (last, (_, roll)) = (known.last.as_ref(), read(self.store).await.map_err(CommandError::unavailable)?);
        if last.is_some_and(|last| last.roll_in_progress(roll.as_ref()).is_some()) {
            self.order(Order::Abort).await?;
        }
        let start = |doc: &UpgradeDoc| start(doc, last, &upgrade).map(Some).map_err(Objection::from);
        exclusion::begin::<_, Other>(self.store, &upgrade.id, start).await.map(|_| Begun::Started)
    }

    async fn find_out(&self, need: Need, request: &Request, known: &mut Known) -> Result<(), CommandError> {
        match need {
            Need::Answers(question) => {
                let answers = self.ask_nodes(&question).await?;
                // A plan that depends on a missing presence asks for it.
                known.online = self.store.online().await.unwrap_or_default();
                known.answers.insert(question, answers);
            }
            Need::Setup(plan, questions) => {
                for question in &questions {
                    self.set_up(&plan, &question.kafka).await?;
                }
                known.answers.clear();
                known.is_set_up = true;
            }
            Need::Presences(nodes) => known.online.extend(self.await_presences(&nodes).await?),
            Need::Way => known.way = Some(self.way(request.version(known)?).await?),
            Need::Settings => {
                known.settings = Some(
                    apply::read(self.config, CLUSTER_TIMEOUT).await.map_err(|text| ClusterUnavailable.because(text))?,
                )
            }
            Need::Features => {
                known.features = Some(
                    of_cluster(self.config, CLUSTER_TIMEOUT).await.map_err(|text| ClusterUnavailable.because(text))?,
                )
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
        let bridge = bridge_version(config).unwrap_or_else(|| ZOOKEEPER_RELEASE.to_owned());
        let cluster = match config.with_controllers().and_then(Config::cluster_id) {
            Some(cluster) => cluster.to_owned(),
            None => proofs::cluster_id(config, REQUEST_TIMEOUT).await.map_err(CommandError::Unavailable)?,
        };
        Ok(Way { bridge, cluster })
    }

    /// The presence of each of these `nodes`.
    async fn await_presences(&self, nodes: &[String]) -> Result<Vec<OnlineNode>, CommandError> {
        let attempt = async || {
            let mut online = self.store.online().await.map_err(|error| error.to_string())?;
            online.retain(|it| nodes.iter().any(|node| node == it.node.as_str()));
            match nodes.iter().find(|node| online.iter().all(|it| it.node.as_str() != *node)) {
                Some(node) => Err(format!("{node} does not publish its state")),
                None => Ok(online),
            }
        };
        let unavailable = |cause: String| {
            CommandError::Unavailable(format!(
                "cannot tell whether finish-upgrade only reports on a node: {cause}\n  help: see kafka-node status --cluster; then run this command again"
            ))
        };
        self.unless_interrupted(async {
            poll(Deadline::after(PRESENCE_LIMIT), PAUSE, attempt).await.map_err(unavailable)
        })
        .await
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
        self.unless_interrupted(async {
            poll(Deadline::after(CHECK_LIMIT), PAUSE, attempt).await.map_err(|text| NodeNotStopped.because(text).into())
        })
        .await
    }

    /// Stores the question, and waits until each node has added its answer.
    async fn ask_nodes(&self, Question { kafka, cluster }: &Question) -> Result<Vec<CheckAnswer>, CommandError> {
        let pose = |doc: &UpgradeDoc, id: &str| {
            let (id, kafka, cluster) = (id.to_owned(), kafka.clone(), cluster.clone());
            UpgradeDoc { check: Some(ReleaseCheck { id, kafka, cluster, ..ReleaseCheck::default() }), ..doc.clone() }
        };
        self.operator.tell(&format!("every node checks whether it can run Kafka {kafka}"));
        let mut told = Vec::new();
        let judge = async |_: &UpgradeDoc, answers: &[CheckAnswer]| {
            for answer in answers {
                if !told.contains(&answer.node) {
                    self.operator.tell(&answer.text(kafka));
                    told.push(answer.node.clone());
                }
            }
            let nodes = self.config.nodes.iter().map(|node| node.name.as_str());
            let silent: Vec<&str> = nodes.filter(|node| answers.iter().all(|answer| answer.node != *node)).collect();
            if silent.is_empty() {
                return Ok(answers.to_vec());
            }
            let help = "run on each of these nodes: kafka-node why, and journalctl -u kafka-node";
            Err(NodeSilent
                .because(format!("kafka-node did not answer on {}\n  help: {help}", silent.join(", ")))
                .into())
        };
        self.unless_interrupted(question::ask(self.store, CHECK_LIMIT, pose, judge)).await
    }

    /// Waits until the nodes of `plan` have set themselves up for this version of Kafka.
    async fn set_up(&self, plan: &SetupPlan, kafka: &str) -> Result<(), CommandError> {
        let pose = |doc: &UpgradeDoc, id: &str| {
            let check =
                ReleaseCheck { id: id.to_owned(), kafka: kafka.to_owned(), sets_up: true, ..Default::default() };
            UpgradeDoc { check: Some(check), ..doc.clone() }
        };
        let (mut told, mut patience) = (String::new(), Deadline::after(CHECK_LIMIT));
        let judge = async |_: &UpgradeDoc, answers: &[CheckAnswer]| {
            let failures = failures(answers.iter().map(|answer| (answer.node.as_str(), &answer.setup)));
            let nodes = self.config.nodes.iter().map(|node| node.name.as_str());
            let busy: Vec<&str> = nodes.filter(|it| plan.has(it) && answers.iter().all(|a| a.node != *it)).collect();
            if busy.is_empty() || !failures.is_empty() {
                return Ok(failures);
            }
            let online = self.store.online().await.unwrap_or_default();
            match busy.iter().find(|node| online.iter().all(|it| it.node.as_str() != **node)) {
                Some(node) if patience.is_over() => {
                    return Ok(vec![NodeSilent.because(format!("kafka-node no longer runs on {node}"))]);
                }
                Some(_) => {}
                None => patience = Deadline::after(CHECK_LIMIT),
            }
            let text = format!("waiting for {} to be set up for Kafka {kafka}", busy.join(", "));
            if told != text {
                self.operator.tell(&text);
                told = text;
            }
            Err(NodeSilent
                .because(format!("gave up {told}\n  help: run there: journalctl -u 'kafka-node-setup@*'"))
                .into())
        };
        match self.unless_interrupted(question::ask(self.store, SETUP_LIMIT, pose, judge)).await? {
            obstacles if obstacles.is_empty() => Ok(()),
            obstacles => Err(Refusal::Obstacles { to: kafka.to_owned(), obstacles }.into()),
        }
    }

    async fn unless_interrupted<T>(
        &self,
        wait: impl Future<Output = Result<T, CommandError>>,
    ) -> Result<T, CommandError> {
        tokio::select! {
            result = wait => return result,
            () = self.operator.interrupts() => {}
        }
        let _ = self.store.edit(REQUEST_TIMEOUT, |doc: &UpgradeDoc| Ok(doc.without_question())).await;
        // The terminal has printed ^C in the present line.
        Err(CommandError::Failed {
            head: "\n".to_owned(),
            objections: vec![Interrupted.because("nothing was changed")],
        })
    }
}
