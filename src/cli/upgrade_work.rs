//! Does what comes next in an upgrade of Kafka, as far as this node can do it. The supervisor runs it in a child process.
//!
//! Each task can be repeated, and two nodes may do the same one at the same time: the shared documents decide which result counts.
//!
//! Effects: ZooKeeper, brokers, Java processes, files in `cache_dir`.

use std::time::Duration;

use tokio::task::spawn_blocking;

use crate::client::kafka::inter_broker::ask_all;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::safety::snapshot::read_snapshot;
use crate::cluster::safety::verdict::order;
use crate::cluster::store::{Procedure, Store, StoreError};
use crate::config::Config;
use crate::machine::host::{HostRoot, facts};
use crate::machine::last_broker::{chosen_release, in_phase, last_run, load_in_phase, release_of};
use crate::model::{Migration, MigrationPhase, NodeName, Release, Role, UpgradeWork};
use crate::plan::inter_broker::InterBroker;
use crate::report::ask;
use crate::report::status::jvms;
use crate::upgrade::kraft::proofs;
use crate::upgrade::stages::document::{Upgrade, UpgradeDoc};
use crate::upgrade::stages::release_check::{CheckAnswer, ReleaseCheck};
use crate::upgrade::stages::stage::Stage;
use crate::upgrade::work::choose::choose;
use crate::upgrade::work::features::raise;
use crate::upgrade::work::next_release::{ReleaseReport, examine, prepare};

use super::common::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, now};
use super::migration::{may_begin, unreachable_controllers, untested};

/// Timeout of one broker.
const BROKER: Duration = Duration::from_secs(3);

/// Why a task was not done.
enum TaskError {
    /// Another node has already done it, or an operator has paused or ended the upgrade.
    Obsolete,
    /// The supervisor logs the text, and repeats the task.
    Failed(String),
}

impl<E: ToString> From<E> for TaskError {
    fn from(error: E) -> TaskError {
        TaskError::Failed(error.to_string())
    }
}

/// Returns what happened as lines for the journal, or why the task must be repeated.
pub(super) async fn work(config: &Config) -> Result<Vec<String>, String> {
    // An earlier task may have chosen another phase for this node, which its supervisor enters only at its restart.
    let planned =
        config.origin.in_phase(None).config().and_then(in_phase).map_err(|error| error.one_line().to_owned())?;
    let config = planned.as_running(&config.origin.running);
    let store = Store::of(&config);
    let done = next(&config, &planned, &store).await;
    store.close().await;
    match done {
        Ok(lines) => Ok(lines),
        Err(TaskError::Obsolete) => Ok(Vec::new()),
        Err(TaskError::Failed(error)) => Err(error),
    }
}

/// Does the next task, and returns what happened as lines for the journal. `planned` is the configuration of the next start.
async fn next(config: &Config, planned: &Config, store: &Store) -> Result<Vec<String>, TaskError> {
    let (doc, roll) = tokio::try_join!(store.read::<UpgradeDoc>(REQUEST_TIMEOUT), store.read_roll(REQUEST_TIMEOUT))?;
    let task = doc.seen_by(&config.this_node().name, roll.as_ref()).and_then(|seen| seen.task);
    match (task.map(|task| task.work), &doc.check, &doc.upgrade) {
        (Some(UpgradeWork::Check), Some(check), _) => {
            let (own, asked) = (planned.clone(), check.clone());
            let mut answer = spawn_blocking(move || answer_by_files(&own, &asked)).await?;
            if check.cluster.is_some() {
                answer.problems.extend(unreachable_controllers(config).await);
            }
            let id = &check.id;
            let answered = store.edit::<UpgradeDoc>(REQUEST_TIMEOUT, |doc| {
                let mut doc = doc.clone();
                if let Some(check) = doc.check.as_mut().filter(|check| check.id == *id) {
                    check.answers.retain(|other| other.node != answer.node);
                    check.answers.push(answer.clone());
                }
                Ok(doc)
            });
            answered.await?;
            Ok(Vec::new())
        }
        (Some(UpgradeWork::Prepare), _, Some(upgrade)) => {
            let (own, kafka) = (planned.clone(), upgrade.next_release().to_owned());
            let made = spawn_blocking(move || prepare(&own, &kafka)).await?;
            let node = &config.this_node().name;
            change(store, upgrade, |upgrade| {
                let mut upgrade = upgrade.clone();
                let own = upgrade.nodes.iter_mut().filter(|progress| progress.node == node.as_str());
                own.for_each(|progress| progress.prepared = true);
                upgrade
            })
            .await?;
            // Without an archive the node starts more slowly, but it starts.
            Ok(made.unwrap_or_else(|error| {
                vec![format!("kafka-node could not create the class data archives for the new Kafka version; the upgrade continues, but the services will start more slowly: {error}")]
            }))
        }
        (Some(UpgradeWork::Begin), _, Some(upgrade)) => begin(config, store, upgrade).await,
        (Some(UpgradeWork::Complete), _, Some(upgrade)) => complete(config, store, upgrade, roll.as_ref()).await,
        (Some(UpgradeWork::Withdraw), _, Some(upgrade)) => {
            let node = &config.this_node().name;
            proofs::may_withdraw(config, CLUSTER_TIMEOUT).await?;
            let entered = upgrade.enter(node);
            let own = entered.nodes.into_iter().find(|progress| progress.node == node.as_str());
            // The phase is on disk before the others count this node as changed.
            let release = own.map(|progress| progress.runs);
            choose(config, release)
                .await
                .map_err(|error| format!("cannot save which Kafka release this node will run: {error}"))?;
            change(store, upgrade, |upgrade| upgrade.enter(node)).await?;
            Ok(vec![
                "stopping the KRaft controller of this node, because kafka-node upgrade --back has cancelled the migration from ZooKeeper"
                    .to_owned(),
            ])
        }
        _ => Ok(Vec::new()), // another node was faster
    }
}

/// As [`answer`], for the configuration files as they are now: each restart of the upgrade reads them.
fn answer_by_files(planned: &Config, check: &ReleaseCheck) -> CheckAnswer {
    match load_in_phase(&planned.origin.source()) {
        Ok(config) => answer(&config, check),
        Err(error) => {
            let mut answer = answer(planned, check);
            answer
                .problems
                .push(format!("this node would not start again; fix its configuration: {}", error.one_line()));
            answer
        }
    }
}

/// This node's answer to the question whether it can run a release.
fn answer(config: &Config, check: &ReleaseCheck) -> CheckAnswer {
    let release = |migration| Release { kafka: check.kafka.clone(), protocol: None, migration };
    let report = match &check.cluster {
        // On the way back from a migration, an old release still uses ZooKeeper.
        None => examine(config, config.with_zookeeper().unwrap_or(config), release(None)),
        Some(cluster) => match config.origin.in_phase(Some((MigrationPhase::Done, cluster.clone()))).config() {
            Ok(next) => {
                let migration = Migration { phase: MigrationPhase::Done, cluster: cluster.clone(), bridge: None };
                let mut report = examine(config, &next, release(Some(migration)));
                report.problems.extend(untested(&next));
                report
            }
            Err(error) => {
                let problem = format!(
                    "the configuration of this node would be invalid with KRaft (the migration sets [cluster] id); fix this first: {}",
                    error.one_line()
                );
                ReleaseReport { problems: vec![problem], ..ReleaseReport::default() }
            }
        },
    };
    CheckAnswer {
        node: config.this_node().name.to_string(),
        runs: running(config),
        problems: report.problems,
        remarks: report.remarks,
        files: report.files,
    }
}

/// What this node runs now: the release of the JVMs, not that of the next start.
fn running(config: &Config) -> Release {
    let migration = chosen_release(config).and_then(|chosen| chosen.migration);
    let mut pids = ask::status(&config.paths.runtime_dir).map(|report| jvms(&report)).unwrap_or_default();
    if migration.as_ref().is_some_and(|migration| migration.bridge.is_some()) {
        pids.retain(|(role, _)| *role == Role::Kafka);
    }
    let installed = || facts(config, &HostRoot::machine()).ok().and_then(|facts| facts.kafka.kafka);
    let kafka = pids.iter().find_map(|(_, pid)| release_of(*pid)).or_else(installed).unwrap_or_default();
    let has_protocol = config.uses_zookeeper() && config.this_node().roles.kafka;
    let protocol = has_protocol.then(|| last_run(config).map(|run| run.protocol).or_else(|| InterBroker::read(&kafka)));
    Release { kafka, protocol: protocol.flatten().map(|protocol| protocol.to_string()), migration }
}

/// Begins the next stage: its rolling restart, or the request that raises the features.
async fn begin(config: &Config, store: &Store, upgrade: &Upgrade) -> Result<Vec<String>, TaskError> {
    may_begin(config, upgrade).await?;
    let view = read_snapshot(config, CLUSTER_TIMEOUT).await;
    if let Some(unread) = view.unread.first() {
        return Err(format!(
            "cannot start the next step, because the state of the cluster cannot be read completely: {unread}"
        )
        .into());
    }
    let names: Vec<NodeName> = config.nodes.iter().map(|node| node.name.clone()).collect();
    let order: Vec<NodeName> = order(&view, &names).into_iter().map(|(node, _)| node).collect();
    let steps = upgrade.steps(&order);
    let Some(stage) = upgrade.stages.get(upgrade.done) else { return Ok(Vec::new()) };
    if steps.is_empty() {
        match stage {
            Stage::Features(kafka) => {
                still_runs(store, upgrade).await?;
                raise(config, kafka, CLUSTER_TIMEOUT).await?;
            }
            Stage::Documents => {
                leave_zookeeper(store, upgrade).await?;
                store.move_to_topic(CLUSTER_TIMEOUT).await?;
            }
            Stage::Release(_) | Stage::Protocol(_) | Stage::Migration(_) => {}
        }
        change(store, upgrade, |upgrade| upgrade.complete(None, &now())).await?;
        return Ok(vec![format!("upgrade to Kafka {}: completed the step \"{stage}\"", upgrade.to.kafka)]);
    }
    still_runs(store, upgrade).await?;
    let number = upgrade.done + 1;
    let because = format!("upgrade to Kafka {}, step {number} of {}", upgrade.to.kafka, upgrade.stages.len());
    let nodes = steps.iter().map(|(node, _)| node.clone()).collect();
    let roll = RollDoc::plan(&upgrade.roll_id(), upgrade.verb(&steps), &upgrade.by, &because, &now(), nodes);
    store.begin_roll(roll.with_releases(&steps), REQUEST_TIMEOUT).await?;
    // An operator may have stopped the upgrade before the rolling restart existed (`upgrade::change_state`).
    let state = state(store, upgrade).await?;
    if state != Some(RollState::Running) {
        let stop = |roll: &RollDoc| match &state {
            _ if roll.id != upgrade.roll_id() || roll.state != RollState::Running => Ok(roll.clone()),
            Some(RollState::Paused { by }) => roll.pause(by),
            Some(_) | None => roll.abort(&upgrade.by),
        };
        store.change_roll(REQUEST_TIMEOUT, stop).await?;
        return Err(TaskError::Obsolete);
    }
    Ok(vec![format!("upgrade to Kafka {}: started the step \"{stage}\"", upgrade.to.kafka)])
}

/// Fails if an operator has paused, ended or replaced the upgrade since `present` was read.
async fn still_runs(store: &Store, present: &Upgrade) -> Result<(), TaskError> {
    if state(store, present).await? == Some(RollState::Running) { Ok(()) } else { Err(TaskError::Obsolete) }
}

/// The state of the upgrade now; `None` if it was replaced, or another node has completed its stage.
async fn state(store: &Store, present: &Upgrade) -> Result<Option<RollState>, TaskError> {
    let doc = store.read::<UpgradeDoc>(REQUEST_TIMEOUT).await?;
    Ok(doc.upgrade.filter(|upgrade| upgrade.roll_id() == present.roll_id()).map(|upgrade| upgrade.state))
}

/// Records that there is no way back to ZooKeeper from now on. Fails if an operator has paused or replaced the upgrade.
async fn leave_zookeeper(store: &Store, present: &Upgrade) -> Result<(), TaskError> {
    let changed = store.edit::<UpgradeDoc>(REQUEST_TIMEOUT, |doc| match &doc.upgrade {
        Some(upgrade) if upgrade.roll_id() == present.roll_id() && upgrade.state == RollState::Running => {
            Ok(UpgradeDoc { upgrade: Some(Upgrade { leaves_zookeeper: true, ..upgrade.clone() }), ..doc.clone() })
        }
        Some(_) | None => Err("the upgrade does not run any more".to_owned()),
    });
    match changed.await {
        Err(StoreError::Refused(_)) => Err(TaskError::Obsolete),
        changed => Ok(changed.map(drop)?),
    }
}

/// Records that the stage is complete, if the brokers confirm it.
async fn complete(
    config: &Config,
    store: &Store,
    upgrade: &Upgrade,
    roll: Option<&RollDoc>,
) -> Result<Vec<String>, TaskError> {
    let Some(stage) = upgrade.stages.get(upgrade.done) else { return Ok(Vec::new()) };
    match stage.phase() {
        Some(MigrationPhase::Withdrawn) => {
            proofs::await_written(config, CLUSTER_TIMEOUT).await?;
            proofs::clear(config, REQUEST_TIMEOUT).await?;
            proofs::check(config, MigrationPhase::Withdrawn, CLUSTER_TIMEOUT).await?;
        }
        Some(phase) => proofs::check(config, phase, CLUSTER_TIMEOUT).await?,
        None => {}
    }
    let after = upgrade.complete(roll, &now());
    if after.done == upgrade.done {
        return Err(format!(
            "the step \"{stage}\" is not complete yet, because not all nodes have stopped their controllers"
        )
        .into());
    }
    // Without ZooKeeper brokers do not tell their release. They are in sync, which the rolling restart has checked.
    let brokers = if config.uses_zookeeper() { ask_all(config, BROKER).await } else { Vec::new() };
    for (node, seen) in brokers {
        let Some(own) = after.nodes.iter().find(|progress| progress.node == node.as_str()) else { continue };
        let seen = seen.ok_or_else(|| format!("the broker on {node} does not respond"))?;
        if !seen.fits(&own.runs) {
            let reason = format!(
                "its broker should run {} by now, but does not; find the cause with kafka-node why on {node}, then continue: kafka-node upgrade resume",
                own.runs
            );
            let stopped = RollState::Stopped { node: node.to_string(), reason };
            change(store, upgrade, |upgrade| Upgrade { state: stopped.clone(), ..upgrade.clone() }).await?;
            return Ok(vec![format!("upgrade to Kafka {}: {stopped}", upgrade.to.kafka)]);
        }
    }
    change(store, upgrade, |upgrade| upgrade.complete(roll, &now())).await?;
    Ok(vec![format!("upgrade to Kafka {}: completed the step \"{stage}\"", upgrade.to.kafka)])
}

/// Changes the upgrade, unless another node has already recorded the end of its present stage.
async fn change(store: &Store, present: &Upgrade, to: impl Fn(&Upgrade) -> Upgrade) -> Result<(), TaskError> {
    let changed = store.edit::<UpgradeDoc>(REQUEST_TIMEOUT, |doc| {
        let same = doc.upgrade.as_ref().filter(|upgrade| upgrade.roll_id() == present.roll_id());
        Ok(same.map_or_else(|| doc.clone(), |upgrade| UpgradeDoc { upgrade: Some(to(upgrade)), ..doc.clone() }))
    });
    Ok(changed.await.map(drop)?)
}
