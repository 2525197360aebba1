//! A node's own part in the stages that restart or stop its quorum member without a rolling restart.
//!
//! Effects: the shared documents, ZooKeeper servers, the control socket, a signal to a JVM.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::cell::Cell;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::cluster::safety::snapshot::read_snapshot;
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT};
use crate::config::Config;
use crate::machine::deadline::{Deadline, poll};
use crate::membership::ensemble;
use crate::model::{NodeName, Role};
use crate::report::ask;
use crate::workflow::Round;

use super::document::{ApplyDoc, CONTINUED, Change};
use super::execute::RealSite;
use super::stage::Stage;
use super::worker::edit;

const STOP_LIMIT: Duration = Duration::from_secs(60);
const STOP_PAUSE: Duration = Duration::from_millis(200);

/// Restarts this node's ZooKeeper server together with those of the other `nodes`, and proves that it has the new
/// members. If it has not, all servers restart again.
pub(super) async fn restart_together(site: &RealSite<'_>, change: &Change, nodes: &[String]) -> Result<Round, String> {
    let (config, node, repeated) = (site.config, &site.config.this_node().name, change.parts.repeated);
    let own = node.to_string();
    if !change.parts.ready.contains(&own) {
        if let Some(reason) = obstacle(site, change, nodes).await? {
            return Ok(Round::Waits(reason));
        }
        let has_said = Cell::new(false);
        let say_ready = async || {
            let ready = |stored: &mut Change| {
                (stored.parts.repeated == repeated).then(|| stored.parts.ready.push(own.clone())).is_some()
            };
            has_said.set(true);
            edit(site.store, change, ready).await
        };
        let all_are_ready = async || {
            let stored = site.store.read::<ApplyDoc>(REQUEST_TIMEOUT).await.ok()?.change?;
            if stored.flow.roll_id() != change.flow.roll_id() || stored.parts.repeated != repeated {
                return Some(Err(CONTINUED.to_owned()));
            }
            // A write that fails may have taken effect, so the node goes on waiting.
            if !stored.parts.ready.contains(&own) {
                say_ready().await.ok()?;
            }
            nodes.iter().all(|node| *node == own || stored.parts.ready.contains(node)).then_some(Ok(()))
        };
        let servers: Vec<NodeName> = nodes.iter().map(NodeName::new).collect();
        ensemble::restart_together(config, &servers, all_are_ready).await?;
        if !has_said.get() {
            say_ready().await?;
        }
        // The supervisor's next child knows what the new server runs with.
        return Ok(Round::Continues);
    }
    let Err(problem) = ensemble::has_members(config) else { return Ok(Round::Done) };
    let repeat = |stored: &mut Change| (stored.parts.repeated == repeated).then(|| stored.repeat_parts(node, &problem));
    edit(site.store, change, |stored| repeat(stored).is_some()).await?;
    Err(problem)
}

/// Why the servers must not restart now.
async fn obstacle(site: &RealSite<'_>, change: &Change, nodes: &[String]) -> Result<Option<String>, String> {
    let view = read_snapshot(site.config, CLUSTER_TIMEOUT).await;
    let is_online = |node: &&String| {
        *node == site.config.this_node().name.as_str()
            || view.nodes.iter().any(|it| it.node.as_str() == *node && it.presence.is_some())
    };
    let absent = nodes.iter().find(|node| !is_online(node)).map(|node| format!("kafka-node on {node} is down"));
    let serving = view.members.iter().filter(|member| member.state.role().is_some()).count();
    let down =
        view.members.iter().find(|it| it.state.role().is_none() && change.workers.contains(&it.node.to_string()));
    // A new server may be unable to follow before the others know it.
    let down = down.filter(|_| serving + 1 < nodes.len()).map(|it| format!("ZooKeeper on {} is not ready", it.node));
    let foreign = match servers_before(&change.flow.stages[..change.flow.done]) {
        Some(present) => ensemble::new_server_obstacle(site.config, &present).await,
        None => None,
    };
    Ok(view.unread.first().cloned().or(foreign).or(absent).or(down).or(site.lock_holder(change).await?))
}

/// The members of the ensemble before the last reload among the stages that are `done`.
fn servers_before(done: &[Stage]) -> Option<Vec<NodeName>> {
    let mut lists =
        done.iter().filter_map(|it| if let Stage::Reload { servers, .. } = it { servers.as_ref() } else { None });
    Some(lists.nth_back(1)?.iter().map(NodeName::new).collect())
}

/// Stops the quorum member whose `role` the configuration no longer has. Returns whether the
/// supervisor has to reload to forget it.
pub(super) async fn stop_member(config: &Config, role: Role) -> Result<bool, String> {
    let member = || -> Result<Option<Option<i32>>, String> {
        let status = ask::status(&config.paths.runtime_dir).map_err(|error| error.to_string())?;
        Ok(status.services.members().find(|(other, _)| *other == role).map(|(_, member)| member.pid))
    };
    let Some(pid) = member()? else { return Ok(false) };
    if let Some(pid) = pid {
        kill(Pid::from_raw(pid), Signal::SIGTERM).map_err(|error| format!("cannot stop {role}: {error}"))?;
        let has_exited = async || member()?.flatten().map_or(Ok(()), |_| Err(format!("{role} has not exited yet")));
        poll(Deadline::after(STOP_LIMIT), STOP_PAUSE, has_exited).await?;
    }
    Ok(true)
}
