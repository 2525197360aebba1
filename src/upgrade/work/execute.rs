//! Carries out what `tasks` has decided for this node. The supervisor runs it in a child process.
//!
//! Effects: ZooKeeper, brokers, controllers, Java processes, files in `state_dir` and `cache_dir`; the root unit.

use std::time::Duration;

use crate::client::kafka::inter_broker::ask_all;
use crate::cluster::documents::identity::wall_clock;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::safety::batches::{self, Together};
use crate::cluster::safety::dual_write::await_written;
use crate::cluster::safety::roll_order::order;
use crate::cluster::safety::snapshot::read_snapshot;
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store, StoreError};
use crate::config::{ClusterKind, Config};
use crate::machine::background::spawn_blocking;
use crate::machine::deadline::poll_forever;
use crate::machine::host::release_in;
use crate::machine::node_config::{in_phase, load_in_phase};
use crate::machine::node_release::chosen_release;
use crate::model::{NodeName, WorkKind, WorkTask};
use crate::upgrade::kraft::{copies, inventory, proofs};
use crate::upgrade::settings::apply;
use crate::upgrade::stages::document::UpgradeDoc;
use crate::upgrade::stages::link::Link;
use crate::upgrade::stages::release_check::CheckAnswer;
use crate::upgrade::stages::step::{Change, Proof, Task};
use crate::workflow::LongWork;
use crate::workflow::setup::RootUnit;
use crate::workflow::worker::{self, Outcome, Turn, Worker};

use super::answer::{answer, set_up};
use super::choose::{choose, may_enter};
use super::features::raise;
use super::keep::keep;
use super::next_release::prepare;
use super::tasks::{Obsolete, Work};

/// Timeout of one broker.
const BROKER: Duration = Duration::from_secs(3);
const QUESTION_PAUSE: Duration = Duration::from_secs(10);

/// Why a task was not done.
enum TaskError {
    /// There is nothing more to do.
    Ended,
    /// The supervisor logs the text, and repeats the work.
    Failed(String),
}

impl From<Obsolete> for TaskError {
    fn from(Obsolete: Obsolete) -> TaskError {
        TaskError::Ended
    }
}

impl From<String> for TaskError {
    fn from(error: String) -> TaskError {
        TaskError::Failed(error)
    }
}

impl From<StoreError> for TaskError {
    fn from(error: StoreError) -> TaskError {
        TaskError::Failed(error.to_string())
    }
}

/// Does this node's next work. `due` is the task for which the supervisor has waited, and work of the kind `Other`
/// excludes an upgrade.
pub async fn work<Other: LongWork>(config: &Config, due: Option<&WorkTask>) -> Result<Outcome, String> {
    // An earlier task may have chosen another phase for this node, which its supervisor enters only at its restart.
    let planned =
        config.origin.in_phase(None).config().and_then(in_phase).map_err(|error| error.one_line().to_owned())?;
    let config = planned.as_running(&config.origin.running);
    let (store, order) = (Store::of(&config), config.nodes.iter().map(|node| node.name.clone()).collect());
    let mut worker = UpgradeWorker {
        config: &config,
        planned: &planned,
        store: &store,
        order,
        batches: Vec::new(),
        lines: Vec::new(),
        has_returned: false,
    };
    let outcome = worker::work::<_, Other>(&store, &config.this_node().name, due, &mut worker).await;
    store.close().await;
    outcome
}

struct UpgradeWorker<'a> {
    config: &'a Config,
    /// The configuration of the next start.
    planned: &'a Config,
    store: &'a Store,
    /// The nodes in the order of a rolling restart, once [`Proof::Readable`] has read the cluster.
    order: Vec<NodeName>,
    batches: Vec<Vec<NodeName>>,
    lines: Vec<String>,
    /// The node has chosen its former release again, which only the next supervisor knows.
    has_returned: bool,
}

impl Worker for UpgradeWorker<'_> {
    type Doc = UpgradeDoc;

    async fn answer(&mut self, doc: &UpgradeDoc) -> Result<CheckAnswer, String> {
        const WITHDRAWN: &str = "the question was withdrawn";
        let check = doc.check.as_ref().ok_or(WITHDRAWN)?;
        if !check.sets_up {
            return answer(self.config, self.planned, check).await;
        }
        // A long download must not keep this node from the next question.
        let is_other = |now: UpgradeDoc| now.check.is_none_or(|now| !now.sets_up || now.kafka != check.kafka);
        let replaced = async || self.store.read(REQUEST_TIMEOUT).await.is_ok_and(is_other).then_some(());
        tokio::select! {
            answer = set_up(self.config, &check.kafka) => answer,
            () = poll_forever(QUESTION_PAUSE, replaced) => Err(format!("{WITHDRAWN}, but the setup continues")),
        }
    }

    fn is_for_all(&self, _: &UpgradeDoc, _: Option<&RollDoc>, task: &WorkTask) -> bool {
        matches!(task.work, WorkKind::Begin | WorkKind::Complete)
    }

    async fn round(
        &mut self,
        doc: &UpgradeDoc,
        roll: Option<&RollDoc>,
        task: &WorkTask,
        outcome: &mut Outcome,
    ) -> Result<Turn, String> {
        let (Some(upgrade), node) = (doc.upgrade.clone(), self.config.this_node().name.clone()) else {
            return Ok(Turn::Obsolete);
        };
        let work = Work { kind: task.work, node, upgrade, roll: roll.cloned() };
        let done = self.execute_all(&work).await;
        if done.is_ok() {
            outcome.finish = work.finish_mode().map(|mode| (mode, work.stage()));
        }
        outcome.lines.append(&mut self.lines);
        // After a withdrawal the next supervisor stops the controller.
        outcome.reloads = task.work == WorkKind::Withdraw || self.has_returned;
        match done {
            // A task can change the phase of this node, and with it the configuration of the next one.
            Ok(()) | Err(TaskError::Ended) => Ok(Turn::HandsOver(None)),
            // An error would drop the reload, and the next try finds nothing to return from.
            Err(TaskError::Failed(error)) if self.has_returned => {
                outcome.lines.push(format!("{error}; retrying"));
                Ok(Turn::HandsOver(None))
            }
            Err(TaskError::Failed(error)) => Err(error),
        }
    }
}

impl UpgradeWorker<'_> {
    async fn execute_all(&mut self, work: &Work) -> Result<(), TaskError> {
        for task in work.tasks(&self.order) {
            self.execute(work, &task).await.map_err(|error| match error {
                TaskError::Failed(missing) if work.kind == WorkKind::Begin => {
                    TaskError::Failed(format!("cannot start the step \"{}\": {missing}", work.stage()))
                }
                error => error,
            })?;
        }
        Ok(())
    }

    async fn execute(&mut self, work: &Work, task: &Task) -> Result<(), TaskError> {
        let (config, store) = (self.config, self.store);
        match task {
            Task::Prove(proof) => self.prove(work, proof).await?,
            Task::Record(change) => self.record(work, *change).await?,
            Task::ConfirmRunning => work.confirm_running(&store.read(REQUEST_TIMEOUT).await?)?,
            Task::BeginRoll => {
                let roll = work.new_roll(&self.order, &wall_clock()).in_batches(&self.batches);
                let roll = roll.pausing_after_broker(|node| self.config.has_broker_on(node));
                store.begin_roll(roll, REQUEST_TIMEOUT).await?;
            }
            Task::FollowOperator => {
                let doc = store.read(REQUEST_TIMEOUT).await?;
                match work.confirm_running(&doc) {
                    Ok(()) => self.say(work, format!("started the step \"{}\"", work.stage())),
                    Err(Obsolete) => {
                        drop(store.change_roll(REQUEST_TIMEOUT, |roll| work.follow_operator(&doc, roll)).await?)
                    }
                }
            }
            Task::MakeArchives(kafka) => {
                let (own, kafka) = (self.planned.clone(), kafka.clone());
                let made = spawn_blocking(move || prepare(&own, &kafka)).await.map_err(|error| error.to_string())?;
                // Without an archive the node starts more slowly, but it starts.
                self.lines.extend(made.unwrap_or_else(|error| {
                    vec![format!("kafka-node could not create the class data archives for the new Kafka version; the upgrade continues, but the services will start more slowly: {error}")]
                }));
            }
            Task::Link => {
                let link = self.link(&work.upgrade.to.kafka).await?.map_or(Link::Done, Link::Failed);
                store.edit(REQUEST_TIMEOUT, |doc| Ok(work.linked(doc, &link))).await?;
            }
            Task::Choose(release) => {
                may_enter(config, release).await?;
                let chosen = choose(config, Some(release.clone())).await;
                chosen.map_err(|error| format!("cannot save which Kafka release this node will run: {error}"))?;
            }
            Task::Keep(former) => {
                let kept = keep(config, &work.upgrade, former).await;
                self.has_returned =
                    kept.map_err(|error| format!("cannot save that this node keeps {former}: {error}"))?;
                if self.has_returned {
                    self.say(work, format!("aborted, so this node keeps {former}"));
                }
            }
            Task::CarrySettings { keeps_dropped } => {
                self.lines.extend(apply::carry_over(config, &work.upgrade, *keeps_dropped, CLUSTER_TIMEOUT).await?);
            }
            Task::RaiseFeatures(kafka) => {
                self.lines.extend(raise(config, &work.upgrade, kafka, CLUSTER_TIMEOUT).await?)
            }
            Task::ClearZnodes => proofs::clear(config, REQUEST_TIMEOUT).await?,
            Task::KeepCopy => copies::keep(config, &work.upgrade.roll_id()).await?,
            Task::ChangeController => {
                if let Some(line) = proofs::change_controller(config, CLUSTER_TIMEOUT).await? {
                    self.say(work, line);
                }
            }
            Task::MakeTopic => store.make_topic(CLUSTER_TIMEOUT).await?,
            Task::MoveDocuments => store.move_to_topic(CLUSTER_TIMEOUT).await?,
        }
        Ok(())
    }

    /// Returns why the link stays as it is.
    async fn link(&self, kafka: &str) -> Result<Option<String>, String> {
        let files = load_in_phase(&self.planned.origin.source()).map_err(|error| error.one_line().to_owned())?;
        // The node may have been down for long, and an operator may have given it another release.
        match chosen_release(&files).map(|chosen| chosen.kafka).or_else(|| release_in(&files.kafka.home)) {
            Some(own) if own == kafka => RootUnit { running: self.config, files: &files }.link(kafka).await,
            Some(_) | None => Ok(Some("the node runs another release by now".to_owned())),
        }
    }

    async fn prove(&mut self, work: &Work, proof: &Proof) -> Result<(), TaskError> {
        let config = self.config;
        match proof {
            Proof::Phase(phase) => proofs::check(config, *phase, CLUSTER_TIMEOUT).await?,
            Proof::NoController => proofs::none_runs(config).await?,
            Proof::SameMetadata => inventory::compare(config, CLUSTER_TIMEOUT).await?,
            Proof::Storable => inventory::check_storable(config, CLUSTER_TIMEOUT).await?,
            Proof::Written => await_written(config, CLUSTER_TIMEOUT).await?,
            Proof::MayWithdraw => proofs::may_withdraw(config, CLUSTER_TIMEOUT).await?,
            Proof::Settings => apply::prove(config, &work.upgrade, CLUSTER_TIMEOUT).await?,
            Proof::Healthy => {
                if let Some(fault) = read_snapshot(config, CLUSTER_TIMEOUT).await.first_fault() {
                    return Err(format!("the way back stays open until the cluster is healthy: {fault}; to end it anyway, run kafka-node upgrade abort, and then upgrade --to again").into());
                }
            }
            Proof::Readable => {
                let snapshot = read_snapshot(config, CLUSTER_TIMEOUT).await;
                if let Some(unread) = snapshot.unread.first() {
                    return Err(format!("the state of the cluster cannot be read completely: {unread}").into());
                }
                let order = Vec::from_iter(order(&snapshot, &self.order).into_iter().map(|(node, _)| node));
                let brokers = work.upgrade.brokers_for_batches(&order, |node| config.has_broker_on(node));
                let together = Together { most: work.upgrade.together.unwrap_or(1), brokers };
                let turns = batches::plan(config, &snapshot, &order, &together);
                self.order = turns.order();
                self.batches = turns.batches;
            }
            Proof::Releases => {
                // Without ZooKeeper brokers do not tell their release. They are in sync, which the rolling restart has
                // checked.
                let brokers = match config.kind {
                    ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => ask_all(config, BROKER).await,
                    ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => Vec::new(),
                };
                if let Some(stopped) = work.judge_releases(&brokers)? {
                    self.store.edit(REQUEST_TIMEOUT, |doc| Ok(work.stop(doc, &stopped))).await?;
                    self.say(work, stopped.to_string());
                    return Err(TaskError::Ended);
                }
            }
        }
        Ok(())
    }

    async fn record(&mut self, work: &Work, change: Change) -> Result<(), TaskError> {
        let edit = |doc: &UpgradeDoc| {
            work.record(change, doc, &wall_clock()).map_err(|Obsolete| "the upgrade does not run any more".to_owned())
        };
        match self.store.edit(REQUEST_TIMEOUT, edit).await {
            Err(StoreError::Refused(_)) => return Err(TaskError::Ended),
            edited => drop(edited?),
        }
        match change {
            Change::Complete => self.say(work, format!("completed the step \"{}\"", work.stage())),
            Change::Entered => self.lines.push(
                "stopping the KRaft controller of this node, because kafka-node upgrade --back has cancelled the migration from ZooKeeper".to_owned(),
            ),
            Change::Prepared | Change::Settled | Change::LeavesZooKeeper | Change::Rewritten | Change::Withheld => {}
        }
        Ok(())
    }

    fn say(&mut self, work: &Work, text: String) {
        self.lines.push(format!("upgrade to Kafka {}: {text}", work.upgrade.to.kafka));
    }
}
