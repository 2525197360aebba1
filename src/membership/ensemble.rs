//! A node's part in a change of ZooKeeper's ensemble by one server: it stores the next members, restarts its server
//! together with the others where a rolling restart cannot work, and proves the result.
//!
//! A server with ZOOKEEPER-3829 has a second list of members, which it gets from its leader and hands to its followers
//! when it leads. A write needs a majority of both lists, and a leader that is not in the second list commits nothing.
//! Only a leader that has never followed since its start replaces that list (`Leader.lead` and
//! `Leader.startZkServer` of 3.5.8), so a stale list survives every rolling restart.
//!
//! Effects: reads, writes and removes files in `state_dir` and `runtime_dir`; reads the data directory; sends
//! requests to ZooKeeper servers and to this node's supervisor.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::checks::{VOTERS, data_log_dir};
use crate::client::connection::connector::Connector;
use crate::client::connection::parallel::in_parallel;
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::client::zookeeper::{srvr, znode};
use crate::config::{Config, Node, has_vote};
use crate::jvm::files::{LAST_SEEN_MEMBERS, PLAIN_MODE};
use crate::jvm::started;
use crate::machine::atomic_write::{Durability, remove_whole, write_whole};
use crate::machine::background::block_on;
use crate::machine::chosen_members::{self, ChosenMembers};
use crate::machine::deadline::{Deadline, poll, poll_forever};
use crate::model::{NodeName, QuorumAnswer, QuorumRole, Role};
use crate::plan::properties::parse;
use crate::report::ask;

use super::servers::{ServerData, Serving, check_new_server, latest};

/// The time limit for all nodes to become ready, and again for the servers to return.
const LIMIT: Duration = Duration::from_secs(60);
/// Much shorter than the start of a JVM: all old servers must be down before the first new one looks for a leader.
const PAUSE: Duration = Duration::from_millis(50);
const SRVR_LIMIT: Duration = Duration::from_secs(2);
/// If a server has a stale list after so many restarts, the node of its leader does not take part.
const MOST_RESTARTS: u32 = 4;

/// Why this node's server does not work with the present members.
#[derive(Debug, thiserror::Error)]
enum Unproven {
    #[error("the ZooKeeper server of this node does not serve; run kafka-node why on the node")]
    NotServing,
    #[error("the ZooKeeper server of this node was started with other members")]
    OtherMembers,
    #[error("the ZooKeeper server of this node has got the earlier members from its leader (ZOOKEEPER-3829)")]
    Stale {
        /// It leads, and the stale list lacks it.
        refuses_writes: bool,
    },
}

/// Why the servers must not restart together, if that adds the server of this node to the `present` ones.
pub async fn new_server_obstacle(config: &Config, present: &[NodeName]) -> Option<String> {
    let own = &config.this_node().name;
    if present.contains(own) {
        return None;
    }
    let (data, serving) = (server_data(config), serving(config).await);
    // It has passed the check in the plan. An earlier step can have left too few servers for it to find the leader.
    let is_left_behind = serving.iter().all(|server| server.node != *own)
        && matches!((data, latest(present, &serving)), (Some(ServerData::Epoch(own)), Some(old)) if (1..old.epoch).contains(&own));
    check_new_server(own, data, present, &serving).err().filter(|_| !is_left_behind)
}

/// `None` if a directory cannot be read. A server that has only looked for a leader has written `snapshot.0`. Blocks.
pub fn server_data(config: &Config) -> Option<ServerData> {
    let data = &config.zookeeper.data_dir;
    let text = fs::read_to_string(data.join("version-2/currentEpoch")).unwrap_or_default();
    let epoch = text.trim().parse().unwrap_or(0);
    let is_data =
        |name: &str| name.starts_with("log.") || name.starts_with("snapshot.") && name.split('.').nth(1) != Some("0");
    let mut has_data = epoch > 0;
    for directory in data_log_dir(config).iter().map(|(_, path)| path).chain([data]) {
        match fs::read_dir(directory.join("version-2")) {
            Ok(files) => has_data |= files.flatten().any(|file| is_data(&file.file_name().to_string_lossy())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(_) => return None,
        }
    }
    Some(if has_data { ServerData::Epoch(epoch) } else { ServerData::Empty })
}

/// The servers of `config` that serve.
pub async fn serving(config: &Config) -> Vec<Serving> {
    let mut found = Vec::new();
    for server in &config.ensemble.servers {
        let (answer, zxid) = srvr::survey(&Connector::for_zookeeper(config), &server.at.to_string(), SRVR_LIMIT).await;
        let QuorumAnswer::Serving(role) = answer else { continue };
        let mut alone = config.clone();
        alone.ensemble.servers = vec![server.clone()];
        let session = ZooKeeperSession::of(&alone);
        let read =
            session.ask(SRVR_LIMIT * 3, |client| async move { Ok(znode::read(&client, "/cluster/id").await?.data) });
        let (cluster, leads) = (read.await.ok(), matches!(role, QuorumRole::Leader | QuorumRole::Standalone));
        session.close().await;
        found.push(Serving { node: server.name.clone(), leads, epoch: zxid.unwrap_or(0) >> 32, cluster });
    }
    found
}

/// Makes `members` the nodes with a ZooKeeper server in every configuration that this node loads from `files`.
pub fn choose_members(files: &Config, members: &[NodeName]) -> Result<(), String> {
    let files = files.with_members(None);
    let (before, after) = (chosen_members::apply(files.clone()), files.with_members(Some(members)));
    if !after.ensemble.servers.iter().any(|server| server.votes) {
        return Err("the list of ZooKeeper servers has no voter of this node's configuration".to_owned());
    }
    let failed = |path: &Path, error: io::Error| format!("cannot change {}: {error}", path.display());
    // No member counts the vote of a server outside the ensemble, so any list may follow the one of its last start.
    let voters = files.paths.state_dir.join(Role::ZooKeeper.as_str()).join(VOTERS);
    if (before.is_outside_ensemble() || after.is_outside_ensemble()) && voters.exists() {
        write_whole(&voters, b"", PLAIN_MODE, Durability::PowerCut).map_err(|error| failed(&voters, error))?;
    }
    let path = chosen_members::file(&files);
    // The last list of a change equals the files, but other nodes may not have it yet: `Config::rank_in_change`.
    let changed = match after.ensemble == files.ensemble && !before.has_chosen_members() {
        true => remove_whole(&path),
        false => serde_json::to_vec(&ChosenMembers::new(&files, members))
            .map_err(io::Error::from)
            .and_then(|text| write_whole(&path, &text, PLAIN_MODE, Durability::PowerCut)),
    };
    changed.map_err(|error| failed(&path, error))
}

/// Restarts this node's server at the same time as the other `servers`, and returns when [`has_members`] holds. Does
/// nothing if it holds already for a member. `all_are_ready` tells the other nodes that this one is ready, and is
/// repeated while it returns `None`.
pub async fn restart_together(
    config: &Config,
    servers: &[NodeName],
    all_are_ready: impl AsyncFn() -> Option<Result<(), String>>,
) -> Result<(), String> {
    let planned = config.origin.config().map_err(|error| error.one_line().to_owned())?;
    if is_member(&planned) && prove(&planned).await.is_ok() {
        return Ok(());
    }
    // The others may go down before this node has the reply to its own word.
    let before = ask_others(config, servers).await;
    let have_begun = async || have_begun(&before, &ask_others(config, servers).await).then_some(());
    let begin = async {
        tokio::select! {
            ready = poll_forever(PAUSE, all_are_ready) => ready,
            () = poll_forever(PAUSE, have_begun) => Ok(()),
        }
    };
    let late = |_| format!("not all nodes were ready to restart their ZooKeeper server within {} s", LIMIT.as_secs());
    timeout(LIMIT, begin).await.map_err(late)??;
    let (deadline, mut restarts) = (Deadline::after(LIMIT), 1);
    restart(&planned).await?;
    if !is_member(&planned) {
        return Ok(());
    }
    loop {
        let Err(problem) = prove(&planned).await else { return Ok(()) };
        // Each server with a stale list goes down as soon as it has one, so the list dies out.
        let restarts_again = match problem {
            Unproven::Stale { refuses_writes } => refuses_writes || restarts < MOST_RESTARTS,
            Unproven::NotServing | Unproven::OtherMembers => false,
        };
        if restarts_again {
            restarts += 1;
            restart(&planned).await?;
        }
        if deadline.is_over() {
            return Err(problem.to_string());
        }
        sleep(PAUSE).await;
    }
}

/// Fails unless this node's server serves with the present members, and knows no others. A node that is no member has
/// nothing to prove. Blocks.
pub fn has_members(config: &Config) -> Result<(), String> {
    let planned = config.origin.config().map_err(|error| error.one_line().to_owned())?;
    if !is_member(&planned) {
        return Ok(());
    }
    let proof = block_on(Deadline::after(SRVR_LIMIT * 2), async move || prove(&planned).await);
    proof.unwrap_or(Err(Unproven::NotServing)).map_err(|problem| problem.to_string())
}

fn is_member(planned: &Config) -> bool {
    planned.uses_zookeeper() && planned.ensemble.servers.iter().any(|server| server.name == planned.this_node().name)
}

async fn prove(planned: &Config) -> Result<(), Unproven> {
    let running = started::running(planned);
    let server = running.jvm(Role::ZooKeeper).ok_or(Unproven::NotServing)?;
    let line = |node: &Node| (format!("server.{}", node.my_id), planned.server_line(node));
    let lines: Vec<(String, String)> = planned.nodes_with(Role::ZooKeeper).map(line).collect();
    let (members, own) = (voters(&lines), planned.this_node().my_id.to_string());
    let started_with = server.properties.iter().filter(|(key, _)| key.starts_with("server."));
    // A standalone server has no line.
    let expected = lines.iter().filter(|_| lines.len() > 1);
    if started_with.collect::<BTreeSet<_>>() != expected.collect() {
        return Err(Unproven::OtherMembers);
    }
    // A server writes the file before it serves, so the file must be read after the reply.
    let config = planned.as_running(&running);
    let address = config.ensemble.servers.iter().find(|server| server.name == config.this_node().name);
    let address = address.ok_or(Unproven::NotServing)?.at.to_string();
    let (answer, _) = srvr::survey(&Connector::for_zookeeper(&config), &address, SRVR_LIMIT).await;
    let last_seen = fs::read(planned.paths.runtime_dir.join(LAST_SEEN_MEMBERS)).ok().map(|text| voters(&parse(&text)));
    match (last_seen.filter(|seen| *seen != members), answer) {
        (Some(seen), answer) => Err(Unproven::Stale {
            refuses_writes: answer == QuorumAnswer::Serving(QuorumRole::Leader) && seen.get(&own) != members.get(&own),
        }),
        (None, QuorumAnswer::Serving(_)) => Ok(()),
        (None, _) => Err(Unproven::NotServing),
    }
}

/// The hosts in the lines `server.N` that have a vote, by `N`. Java writes an IPv6 address in its long form.
fn voters(properties: &[(String, String)]) -> BTreeMap<String, String> {
    let host = |line: &str| {
        let host = line.strip_prefix('[').map_or(line.split(':').next(), |rest| rest.split(']').next())?;
        Some(host.parse::<IpAddr>().map_or(host.to_lowercase(), |address| address.to_string()))
    };
    let voting = properties.iter().filter(|(_, line)| has_vote(line));
    voting.filter_map(|(key, line)| Some((key.strip_prefix("server.")?.to_owned(), host(line)?))).collect()
}

/// The replies of the other `servers` to `srvr`, always in the same order.
async fn ask_others(config: &Config, servers: &[NodeName]) -> Vec<QuorumAnswer> {
    let connector = Connector::for_zookeeper(config);
    let others = config.ensemble.servers.iter().filter(|it| servers.contains(&it.name));
    let requests = others.filter(|it| it.name != config.this_node().name).map(|server| {
        let (address, connector) = (server.at.to_string(), connector.clone());
        async move { srvr::survey(&connector, &address, SRVR_LIMIT).await.0 }
    });
    in_parallel(requests).await.into_iter().map(|answer| answer.unwrap_or(QuorumAnswer::TimedOut)).collect()
}

/// Whether other nodes have seen that all are ready, which this node may no longer be able to read: a server has gone
/// down, or all are back and have no leader.
fn have_begun(before: &[QuorumAnswer], now: &[QuorumAnswer]) -> bool {
    let serves = |answer: &QuorumAnswer| matches!(answer, QuorumAnswer::Serving(_));
    let has_gone = |(before, now): (&QuorumAnswer, &QuorumAnswer)| {
        (serves(before) || *before == QuorumAnswer::NotServing) && *now == QuorumAnswer::Refused
    };
    let all_elect = before.iter().any(serves) && now.iter().all(|answer| *answer == QuorumAnswer::NotServing);
    all_elect || before.iter().zip(now).any(has_gone)
}

/// Lets the supervisor restart its server, and waits until the old process is gone and the files of the next are
/// written.
async fn restart(config: &Config) -> Result<(), String> {
    let directory = &config.paths.runtime_dir;
    let pid = || ask::status(directory).map(|report| report.services.zookeeper.and_then(|server| server.pid));
    let Some(old) = pid().map_err(|error| error.to_string())? else { return Ok(()) };
    ask::restart_zookeeper(directory).map_err(|error| error.to_string())?;
    let is_replaced = async || match pid() {
        // A server whose role is gone does not start again.
        Ok(new) if new != Some(old) && (new.is_some() || !is_member(config)) => Ok(()),
        Ok(_) => Err("the ZooKeeper server of this node has not restarted; run kafka-node why on the node".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    poll(Deadline::after(LIMIT), PAUSE, is_replaced).await
}

#[cfg(test)]
mod tests {
    use super::QuorumAnswer::{NotServing, Refused, TimedOut};
    use super::*;

    const SERVES: QuorumAnswer = QuorumAnswer::Serving(QuorumRole::Follower);

    #[test]
    fn a_node_follows_the_others_even_if_it_has_missed_the_moment_when_they_were_down() {
        let before = [SERVES, NotServing];
        for now in [[Refused, NotServing], [SERVES, Refused], [NotServing, NotServing]] {
            assert!(have_begun(&before, &now), "{now:?}");
        }
        for now in [[SERVES, NotServing], [TimedOut, NotServing], [TimedOut, TimedOut]] {
            assert!(!have_begun(&before, &now), "{now:?}");
        }
        assert!(!have_begun(&[NotServing], &[NotServing]), "a new server cannot follow a single one");
        assert!(!have_begun(&[SERVES, Refused], &[SERVES, Refused]));
    }
}
