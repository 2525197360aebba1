//! Keeps a member down that `kafka-node recover` has given up.
//!
//! A ZooKeeper server could form a second ensemble with the other lost ones. In the first, it would serve znodes that the
//! others lack. A controller follows the leader of the higher epoch and truncates its log, but keeps the state of its
//! snapshot. In a combined JVM, the broker's guard sees that.
//!
//! Effects: reads the member's epoch; asks the other members; a file in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::timeout_at;

use crate::checks::start_facts::controller_log;
use crate::client::kafka::quorum::{self, Controller, ControllerOutcome};
use crate::machine::capped;
use crate::start_guard::copies::LogEnd;
use crate::start_guard::patience::{Patience, WHILE_VOTE_IS_NEEDED, completes_majority};
use crate::start_guard::segments;
use kafka_node_core::recover::new_epoch::is_left_out;

use crate::checks::{Finding, Guard, START_EMPTY, data_log_dir};
use crate::client::connection::connector::Connector;
use crate::client::zookeeper::srvr;
use crate::config::Config;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::background::block_on;
use crate::machine::deadline::Deadline;
use crate::model::{NodeName, QuorumAnswer, Role};

/// Each start waits this long for a machine that is down.
const LIMIT: Duration = Duration::from_secs(1);

/// The epoch of this server's data, and the node with the new ensemble.
type LeftOut = (u64, NodeName);

/// As [`finding`], and remembers it: the new ensemble has one member, and may be down at the next look. Blocks.
pub(super) fn hold(config: &Config, role: Role, patience: &mut Patience) -> Option<Finding> {
    if role == Role::Controller {
        return of_controller(config, patience);
    }
    let found = find(config, role, patience)?;
    if remembered(config).as_ref() != Some(&found) {
        // Without the file, the server still waits while the other one responds.
        let _ =
            write_whole(&file(config), &serde_json::to_vec(&found).unwrap_or_default(), 0o640, Durability::PowerCut);
    }
    Some(describe(config, &found.1))
}

/// Blocks.
pub(super) fn finding(config: &Config, role: Role, patience: &mut Patience) -> Option<Finding> {
    if role == Role::Controller {
        return of_controller(config, patience);
    }
    find(config, role, patience).map(|(_, node)| describe(config, &node))
}

/// It holds only while a leader responds, so the log is never the last copy.
fn of_controller(config: &Config, patience: &mut Patience) -> Option<Finding> {
    if config.this_node().is_combined() {
        return None;
    }
    let log = controller_log(config);
    let names = fs::read_dir(&log).ok()?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let snapshot = names.filter_map(|name| LogEnd::of_snapshot(&name)).max().filter(|end| end.offset > 0)?;
    let own = snapshot.epoch.max(segments::log_end(&log).ok()?.epoch);
    let controllers = Controller::all(config);
    let limits = patience.limits(LIMIT);
    let id = config.this_node().controller;
    let begun = Instant::now();
    let ask = async move || limits.ask_controllers(&controllers, Some(id)).await;
    let outcomes = block_on(Deadline::after(limits.beyond()), ask)?;
    let Some(serving) = quorum::active(&outcomes).map(|quorum| quorum.epoch) else {
        if outcomes.iter().any(|(_, outcome)| matches!(outcome, ControllerOutcome::TimedOut)) {
            note_if_late(begun, patience);
        }
        return None;
    };
    is_left_out(own.try_into().ok()?, serving.try_into().ok()?).then(|| {
        let text = "kafka-node recover has begun a new quorum without this controller, whose snapshot may have \
                    metadata that the others lack";
        let kept = config.paths.state_dir.join("metadata.left-out");
        Guard::QuorumChanged.holds(
            Role::Controller,
            text,
            format!("move it aside: mv {} {}", log.display(), kept.display()),
        )
    })
}

fn file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("left-out")
}

fn remembered(config: &Config) -> Option<LeftOut> {
    serde_json::from_slice(&capped::read(file(config), capped::SHORT).ok()?).ok()
}

fn find(config: &Config, role: Role, patience: &mut Patience) -> Option<LeftOut> {
    if role != Role::ZooKeeper {
        return None;
    }
    let own = fs::read_to_string(config.zookeeper.data_dir.join("version-2/currentEpoch")).ok()?.trim().parse().ok()?;
    if let Some(known) = remembered(config).filter(|(epoch, _)| *epoch == own) {
        return Some(known);
    }
    let limits = patience.limits(LIMIT);
    let begun = Instant::now();
    let requests = Vec::from_iter(config.other_voters().map(|server| {
        let name = server.name.clone();
        let address = server.at.to_string();
        let connector = Connector::for_zookeeper(config);
        async move {
            let reply = limits.await_reply(&address, srvr::survey(&connector, &address, limits.beyond())).await;
            reply.ok().map(|(answer, zxid)| Reply { node: name, answer, epoch: zxid.map(|zxid| zxid >> 32) })
        }
    }));
    let others = requests.len();
    let deadline = Deadline::after(limits.beyond());
    let replies = block_on(deadline, async move || collect(JoinSet::from_iter(requests), deadline).await)?;
    if replies.len() < others && replies.iter().all(|reply| reply.epoch.is_none()) {
        note_if_late(begun, patience);
    }
    let reply = replies.into_iter().find(|reply| reply.epoch.is_some_and(|epoch| is_left_out(own, epoch)))?;
    Some((own, reply.node))
}

/// What another ZooKeeper server has said.
struct Reply {
    node: NodeName,
    answer: QuorumAnswer,
    /// Only a server in a quorum tells it.
    epoch: Option<u64>,
}

/// Awaits the other servers, but no slow one once there is a quorum, or one would form with this server.
async fn collect(mut requests: JoinSet<Option<Reply>>, mut until: Deadline) -> Vec<Reply> {
    let members = requests.len() + 1;
    let mut replies = Vec::new();
    while let Ok(Some(result)) = timeout_at(until.into(), requests.join_next()).await {
        replies.extend(result.ok().flatten());
        let electing = replies.iter().filter(|reply| reply.answer == QuorumAnswer::NotServing).count();
        if replies.iter().any(|reply| reply.epoch.is_some()) {
            until = until.min(Deadline::after(LIMIT));
        } else if completes_majority(electing, members) {
            until = until.min(Deadline::after(WHILE_VOTE_IS_NEEDED));
        }
    }
    replies
}

/// No member has shown a quorum, and one has not replied. Only a machine that runs was awaited for long.
fn note_if_late(begun: Instant, patience: &mut Patience) {
    if begun.elapsed() >= WHILE_VOTE_IS_NEEDED {
        patience.skip("another member runs, but has not told in time whether a recovery has left this one out".into());
    }
}

fn describe(config: &Config, node: &NodeName) -> Finding {
    let text = format!(
        "kafka-node recover has begun a new ensemble on {node} without this server, whose data could form a second one"
    );
    let directories = [config.zookeeper.data_dir.clone()].into_iter().chain(data_log_dir(config).map(|(_, path)| path));
    let moves: String = directories.map(|it| format!("mv {0}/version-2 {0}/version-2.old; ", it.display())).collect();
    let remedy = format!(
        "move that data aside: {moves}then kafka-node apply. Only if the new ensemble is lost: touch {}",
        config.paths.runtime_dir.join(START_EMPTY).display()
    );
    Guard::QuorumChanged.holds(Role::ZooKeeper, text, remedy)
}
