//! Lets this node's supervisor carry out the order of `kafka-node recover`, and waits until the cluster can elect
//! leaders again.
//!
//! Effects: asks the supervisor, the quorum and the brokers; starts the unit.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use crate::config::Config;
use crate::machine::deadline::{Deadline, poll};
use crate::machine::programs::{Programs, SystemPrograms};
use crate::model::{Code, NodeName, Role};
use crate::recover::leaders::Cluster;
use crate::report::ask;
use crate::start_guard::peers;

use super::order;
use super::quorum::names;
use super::site::Setback;

const PAUSE: Duration = Duration::from_millis(250);
/// For the stop of a JVM that has to flush, and for the recovery of a broker's logs.
const JVM_LIMIT: Duration = Duration::from_secs(30 * 60);
/// The sessions of the lost brokers expire within a minute.
const BROKERS_LIMIT: Duration = Duration::from_secs(180);
/// What a broker waits for within this time passes unaided.
const USUAL_START: Duration = Duration::from_secs(30);
/// A broker that does not start for this long has another problem, and the others get their leaders without it.
const HELD_LIMIT: Duration = Duration::from_secs(45);
/// A supervisor that has just been started opens its socket within this time.
const SOCKET_LIMIT: Duration = Duration::from_secs(60);
/// The `runtime_dir` of the unit.
const OF_THE_UNIT: &str = "/run/kafka-node";

/// Makes a supervisor start on this node, without its quorum member if there is an order. Blocks.
pub(crate) fn start(config: &Config) -> Result<(), String> {
    let runtime_dir = &config.paths.runtime_dir;
    if !ask::is_listening(runtime_dir) {
        if runtime_dir != Path::new(OF_THE_UNIT) || !Path::new("/run/systemd/system").exists() {
            return Err("kafka-node does not run on this node: start it".to_owned());
        }
        let command = ["systemctl", "--no-block", "start", "kafka-node.service"];
        return SystemPrograms(SOCKET_LIMIT).stdout_of(&command).map(drop);
    }
    if order::read(config).is_none() {
        return Ok(());
    }
    ask::restart_member(runtime_dir).map_err(|error| error.to_string())
}

/// Waits until the order is carried out, if there is one.
pub(crate) async fn installation(config: &Config) -> Result<(), Setback> {
    let has_order = order::read(config).is_some();
    let mut silent_until = Deadline::after(SOCKET_LIMIT);
    let is_done = async || {
        if ask::is_listening(&config.paths.runtime_dir) {
            silent_until = Deadline::after(SOCKET_LIMIT);
        }
        match order::read(config) {
            None => Ok(Ok(())),
            Some(_) if silent_until.is_over() => Ok(Err("kafka-node does not start; see kafka-node logs".to_owned())),
            Some(_) => Err(format!("the {} has not stopped yet", config.quorum())),
        }
    };
    poll(Deadline::after(JVM_LIMIT), PAUSE, is_done).await.and_then(|done| done).map_err(Setback::Late)?;
    if has_order && let Some(reason) = order::why_dropped(config) {
        return Err(Setback::Dropped(reason));
    }
    Ok(())
}

/// Waits until the brokers of all nodes but the `lost` ones serve, and Kafka has elected them. `show` gets the nodes that it waits for.
pub(crate) async fn all_brokers(config: &Config, lost: &[NodeName], mut show: impl FnMut(&str)) -> Result<(), String> {
    let wanted = || config.nodes_with(Role::Kafka).filter(|node| !lost.contains(&node.name));
    let brokers = wanted().map(|node| node.broker).collect();
    let mut is_shown = false;
    let all_run = async || {
        let running = peers::running(config, &brokers, PAUSE * 8).await;
        let missing = wanted().filter(|node| !running.contains(&node.broker));
        let missing: Vec<NodeName> = missing.map(|node| node.name.clone()).collect();
        if missing.is_empty() {
            return Ok(());
        }
        let others: Vec<NodeName> = missing.iter().filter(|it| **it != config.this_node().name).cloned().collect();
        if !others.is_empty() && !std::mem::replace(&mut is_shown, true) {
            show(&format!("  if kafka-node is stopped on {}, start it now", names(&others)));
        }
        Err(format!("the metadata is back, but no broker serves yet on {}: see kafka-node why there", names(&missing)))
    };
    poll(Deadline::after(BROKERS_LIMIT), PAUSE * 4, all_run).await?;
    let all_are_led = async || {
        let mut cluster = Cluster::connect(config).await?;
        // With ZooKeeper, a new controller first sends the brokers without any partition (`onControllerFailover`).
        let has_elected = !cluster.leaders().await?.is_empty();
        if has_elected && cluster.cases(&BTreeSet::new()).await?.is_empty() { Ok(()) } else { Err(String::new()) }
    };
    // The command goes on to those that Kafka does not elect.
    let _ = poll(Deadline::after(USUAL_START), PAUSE * 4, all_are_led).await;
    Ok(())
}

/// Waits until this node's broker serves or cannot start, and the cluster lists exactly the brokers that run. `show`
/// gets what that broker waits for, if it takes long.
pub(crate) async fn brokers(config: &Config, mut show: impl FnMut(&str)) -> Result<(), String> {
    let (usual, mut patience, mut shown) = (Deadline::after(USUAL_START), Deadline::after(HELD_LIMIT), BTreeSet::new());
    let has_started = async || {
        let Ok(report) = ask::status(&config.paths.runtime_dir) else { return Ok(()) };
        let Some(broker) = &report.services.kafka else { return Ok(()) };
        if broker.pid.is_some() && broker.last_exit.is_none() {
            patience = Deadline::after(HELD_LIMIT);
        }
        for waiting in report.waiting_for.iter().filter(|waiting| usual.is_over() && shown.insert(waiting.code.clone()))
        {
            show(&format!("  {}: {}", waiting.code, waiting.text));
        }
        let needs_election = report.waits_for(Code::ReplicasLost);
        match broker.state == "ready" || needs_election || patience.is_over() {
            true => Ok(()),
            false => Err("the broker of this node does not serve yet; see kafka-node why".to_owned()),
        }
    };
    poll(Deadline::after(JVM_LIMIT), PAUSE, has_started).await?;
    // The leaders change a moment after the list of brokers.
    let mut before = None;
    let is_settled = async || {
        let leaders = Cluster::connect(config).await?.settled_leaders().await?;
        match before.replace(leaders.clone()) == Some(leaders) {
            true => Ok(()),
            false => Err("the leaders are still changing".to_owned()),
        }
    };
    poll(Deadline::after(BROKERS_LIMIT), PAUSE * 4, is_settled).await
}
