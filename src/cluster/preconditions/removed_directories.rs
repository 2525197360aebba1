//! Protects the partitions in a directory that was removed from `[kafka] log_dirs`: Kafka would create them again, empty.
//! The directory stays in `log.dirs` if `plan::log_dirs` says so, which needs no answer of the cluster. If it cannot
//! stay, the cluster must have its partitions elsewhere; `check`, a step of a rolling restart and each start ask that.
//!
//! `last` is always the list of the broker's last start, in which offline directories have their prefix.
//!
//! Effects: reads the log directories, and a record in `state_dir`, which it also writes; asks ZooKeeper or a broker.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;

use crate::checks::start_facts::{self, METADATA_LOG, left_behind};
use crate::checks::{DirectoryState, Finding, removed_directory, with_duplicates};
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::client::zookeeper::znode::read_all;
use crate::config::{ClusterKind, Config, METADATA_DIR, OFFLINE};
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::background::{block_on, spawn};
use crate::machine::capped;
use crate::machine::deadline::Deadline;
use crate::machine::host::uptime;
use crate::model::Role;
use crate::plan::log_dirs::{Removed, for_start};
use crate::plan::{Plan, make};

use super::questions::{Answer, Ask, CLUSTER_LIMIT, LATE, OTHER_REPLY, Partition, Question};

/// The time limit for a directory. With that for the cluster it is below the limit of a supervisor's probe, unless the
/// child process that asks the cluster hangs.
const DISK_LIMIT: Duration = Duration::from_millis(1500);
/// How long a start waits for a slow disk, or for a mount after the boot, as it does for a configured directory.
const DISK_PATIENCE: Duration = Duration::from_secs(90);

const REPORTED: &str = "offline-directories";

/// `plan` with the removed directories that stay; `None` if none does. Blocks.
pub fn with_kept(plan: &Plan, last: &[PathBuf]) -> Option<Plan> {
    let mut config = plan.config.clone();
    let log_dirs = for_start(&config.kafka.log_dirs, &online(last), |path| examine(&config, path));
    if log_dirs == config.kafka.log_dirs {
        return None;
    }
    if config.this_node().is_combined() && !config.this_node().passes(METADATA_DIR) {
        config.controller.data_dir.clone_from(log_dirs.first()?);
    }
    config.kafka.log_dirs = log_dirs;
    Some(make(config, plan.facts.clone()))
}

/// One sentence for each directory that is `kept`, although `plan` lacks it.
pub fn remarks(plan: &Plan, kept: &Plan) -> Vec<String> {
    let removed = kept.config.kafka.log_dirs.iter().filter(|it| !plan.config.kafka.log_dirs.contains(it));
    let remark = |path: &PathBuf| {
        format!(
            "{} is no longer in [kafka] log_dirs, but stays in log.dirs, because it may still have replicas; \
             kafka-node apply moves them away. To give them up, stop the node, and rename or delete the directory",
            path.display()
        )
    };
    removed.map(remark).collect()
}

/// The finding about the first removed directory that cannot stay, although it has partitions. Blocks.
pub fn finding(config: &Config, last: Vec<PathBuf>, ask: Ask) -> Option<Finding> {
    let removed = online(&last).into_iter().filter(|path| !config.kafka.log_dirs.contains(path));
    removed.filter(|_| config.this_node().roles.kafka).find_map(|path| {
        let obstacle = match examine(config, &path) {
            Removed::HasDuplicates => "another log directory has some of its partitions too",
            Removed::Unusable { is_reported: true } => "the broker cannot write to it",
            _ => return None,
        };
        let (moved, directory) = (config.clone(), path.clone());
        let found = spawn(move || (left_behind(&moved, &directory), duplicates(&moved, &directory)));
        let (left, twice) = found.wait(Deadline::after(DISK_LIMIT)).filter(|(left, _)| !left.is_empty())?;
        let own = config.this_node().broker.0;
        let unknown =
            |left: &[Partition], why: &str| removed_directory(&path, left, Some(&format!("{obstacle}; {why}")));
        let found = match in_sync(config, left.clone(), ask) {
            Ok(replicas) => {
                removed_directory(&path, &whose_isr(&left, &replicas, |isr| isr.iter().all(|it| *it == own)), None)
                    .or_else(|| {
                        unknown(
                            &whose_isr(&left, &replicas, |isr| isr.contains(&own)),
                            "this broker is still in the ISR",
                        )
                    })
            }
            Err(_) if config.nodes_with(Role::Kafka).count() == 1 => removed_directory(&path, &left, None),
            Err(reason) => unknown(&left, &reason),
        };
        found.map(|finding| with_duplicates(finding, &path, &twice))
    })
}

/// Records which directories the running broker reports as `offline`. A new one counts only if the cluster `can_spare`
/// it: Kafka keeps the last member of an ISR, also on a failed disk. Blocks.
pub fn record_offline(state_dir: &Path, offline: &[PathBuf], can_spare: impl FnOnce() -> bool) {
    let before = reported(state_dir);
    let known: Vec<PathBuf> = offline.iter().filter(|path| before.contains(path)).cloned().collect();
    let offline = if known == offline || can_spare() { offline } else { &known };
    if before != offline {
        let text = serde_json::to_vec(offline).unwrap_or_default();
        // Without the record, a failed directory that is removed stays offline until the operator renames it.
        let _ = write_whole(&state_dir.join(REPORTED), &text, 0o640, Durability::PowerCut);
    }
}

/// Whether the cluster answers that no other replica would have to truncate its log to this broker's. Blocks.
pub fn others_are_in_sync(config: &Config, ask: Ask) -> bool {
    matches!(ask(config, Question::OthersInSync), Ok(Answer::OthersInSync(true)))
}

fn reported(state_dir: &Path) -> Vec<PathBuf> {
    serde_json::from_slice(&capped::read(state_dir.join(REPORTED), capped::SHORT).unwrap_or_default())
        .unwrap_or_default()
}

fn online(last: &[PathBuf]) -> Vec<PathBuf> {
    last.iter().map(|path| path.strip_prefix(OFFLINE).map_or(path.clone(), |rest| Path::new("/").join(rest))).collect()
}

fn examine(config: &Config, path: &PathBuf) -> Removed {
    let mut alone = config.clone();
    alone.kafka.log_dirs = vec![path.clone()];
    let Some(facts) = start_facts::directories(&alone, Role::Kafka, |it| it == path).pop() else {
        return Removed::Drained;
    };
    let is_usable = match (&facts.unmounted, facts.state) {
        (Some(_), _) if uptime().is_some_and(|up| up < DISK_PATIENCE) => return Removed::Awaited,
        (None, DirectoryState::Silent(waited)) if waited < DISK_PATIENCE => return Removed::Awaited,
        (None, DirectoryState::Missing | DirectoryState::NotADirectory) => return Removed::Drained,
        (unmounted, state) => unmounted.is_none() && state == DirectoryState::Usable,
    };
    let (config, directory) = (config.clone(), path.clone());
    let look = spawn(move || {
        if !is_usable {
            return Removed::Unusable { is_reported: reported(&config.paths.state_dir).contains(&directory) };
        }
        // A controller's metadata log is a replica too; a broker only has a copy.
        let has_vote = config.this_node().is_combined() && directory.join(METADATA_LOG).exists();
        if left_behind(&config, &directory).is_empty() && !has_vote {
            Removed::Drained
        } else if !duplicates(&config, &directory).is_empty() {
            Removed::HasDuplicates
        } else {
            Removed::HasReplicas
        }
    });
    look.wait(Deadline::after(DISK_LIMIT)).unwrap_or(Removed::Awaited)
}

/// The partitions in `directory` that a configured one has too. A crash can interrupt a move between its two renames.
fn duplicates(config: &Config, directory: &Path) -> Vec<String> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten().filter(|entry| entry.path().is_dir());
    let names = all.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let is_twice = |name: &String| config.kafka.log_dirs.iter().any(|other| other.join(name).exists());
    let mut names: Vec<String> = names.filter(is_twice).collect();
    names.sort();
    names
}

fn whose_isr(partitions: &[Partition], in_sync: &[Option<Vec<i32>>], is: impl Fn(&[i32]) -> bool) -> Vec<Partition> {
    let each = partitions.iter().zip(in_sync).filter(|(_, replicas)| replicas.as_deref().is_some_and(&is));
    each.map(|(partition, _)| partition.clone()).collect()
}

/// The in-sync replicas of each partition; `None` for one that no longer exists.
fn in_sync(config: &Config, partitions: Vec<Partition>, ask: Ask) -> Result<Vec<Option<Vec<i32>>>, String> {
    match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => {
            let (config, deadline) = (config.clone(), Deadline::after(CLUSTER_LIMIT));
            let replicas = block_on(deadline, async move || in_zookeeper(&config, &partitions).await);
            replicas.unwrap_or_else(|| Err(LATE.to_owned()))
        }
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => {
            match ask(config, Question::InSync(partitions))? {
                Answer::InSync(replicas) => Ok(replicas),
                Answer::OthersInSync(_) | Answer::Features(_) | Answer::ClusterActors(_) => Err(OTHER_REPLY.to_owned()),
            }
        }
    }
}

async fn in_zookeeper(config: &Config, partitions: &[Partition]) -> Result<Vec<Option<Vec<i32>>>, String> {
    #[derive(Default, Deserialize)]
    struct State {
        isr: Vec<i32>,
    }
    let paths = partitions.iter().map(|(topic, index)| format!("/brokers/topics/{topic}/partitions/{index}/state"));
    let (paths, session) = (&paths.collect::<Vec<_>>(), ZooKeeperSession::of(config));
    let znodes = session.ask(CLUSTER_LIMIT, |client| async move { Ok(read_all(&client, paths).await?) }).await;
    session.close().await;
    let znodes = znodes.map_err(|error| format!("cannot read ZooKeeper: {error}"))?;
    let replicas = |data: &[u8]| serde_json::from_slice::<State>(data).unwrap_or_default().isr;
    Ok(znodes.iter().map(|znode| znode.stat.is_some().then(|| replicas(&znode.data))).collect())
}
