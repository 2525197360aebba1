//! The steps of `kafka-node disks rescue`, and the guard that lets a rescued broker start only under the brake.
//!
//! Effects: reads and changes the data directories, on threads; through `quota_store` the quotas; asks the other
//! brokers; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(crate) use kafka_node_core::space::rescue::is_full;
use kafka_node_core::space::rescue::{HALVING, Memory, Others, needs_brake, next_rate};
use tokio::time::sleep;

use crate::checks::{Finding, Guard, data_log_dir};
use crate::client::connection::connector::Connector;
use crate::client::connection::dial::NoConnection;
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::broker::{KafkaError, KafkaErrorKind};
use crate::cluster::store::topic_settings::MIN_IN_SYNC;
use crate::config::Config;
use crate::machine::background::spawn;
use crate::machine::clock::{Clock, unix_seconds};
use crate::machine::deadline::Deadline;
use crate::machine::owner::as_owner_of;
use crate::model::{Role, WaitReason};

use super::quota_requests::{Brake, Rate, steps};
use super::quota_store::{self, Via};
use super::reserve::{self, Found, Room};
use super::{catch_up, sample};

/// For reading and writing the quotas.
pub(crate) const BRAKE_LIMIT: Duration = Duration::from_secs(20);
const OTHERS_LIMIT: Duration = Duration::from_secs(8);
const DISK_LIMIT: Duration = Duration::from_secs(5);

/// A file system with data directories of this node.
pub(crate) struct Disk {
    pub directories: Vec<PathBuf>,
    pub room: Room,
    pub reserve: Found,
}

/// Holds back a broker whose released reserve the producers would fill at once.
#[derive(Default)]
pub(crate) struct RescueGuard {
    memory: Memory,
    /// For the moments in `memory`.
    clock: Option<Clock>,
}

impl Disk {
    pub(crate) fn name(&self) -> String {
        format!("the disk of {}", self.directories.first().map_or(Path::new(""), PathBuf::as_path).display())
    }

    pub(crate) fn has_partitions(&self, config: &Config) -> bool {
        config.this_node().roles.kafka && self.directories.iter().any(|it| config.kafka.log_dirs.contains(it))
    }

    /// Acts with the rights of the service, which could have replaced any part of a path by a link. Blocks.
    pub(crate) fn release(&mut self, config: &Config) -> io::Result<()> {
        as_owner_of(&config.paths.state_dir, || reserve::release(&self.directories))?;
        self.reserve = Found::Released;
        self.room = self.directories.iter().find_map(|it| reserve::room_of(it).ok()).unwrap_or(self.room);
        Ok(())
    }
}

impl RescueGuard {
    /// Sets the brake if the start needs it; the finding says why that has failed. The broker starts without its `failed`
    /// directories. Blocks.
    pub(crate) fn judge(
        &mut self,
        config: &Config,
        failed: &[PathBuf],
        only_votes: bool,
        set_brake: fn(&Config) -> Result<(), String>,
    ) -> Option<Finding> {
        let is_rescued =
            |it: &Disk| it.has_partitions(config) && needs_brake(config.disks.reserve, it.reserve, it.room);
        let disk = disks(config, failed).0.into_iter().find(is_rescued)?;
        let file = override_file(config);
        if file.exists() {
            return None;
        }
        let now = self.clock.get_or_insert_with(Clock::start).now();
        let error = self.memory.admit(now, only_votes, || set_brake(config)).err()?;
        let text = format!("producers would fill {} at once, and the brake is not set yet: {error}", disk.name());
        let remedy = format!(
            "if there is no quorum, run kafka-node disks rescue on the other full nodes; to start without the brake, stop \
             the producers, then: touch {}",
            file.display()
        );
        let reason = WaitReason::BrakeAwaited { text: format!("{text}; help: {remedy}") };
        Some(Guard::BrakeAwaited.holds(Role::Kafka, text, remedy).waits_for(reason))
    }

    /// The broker starts. An override counts only for one start. Blocks.
    pub(crate) fn note_start(&mut self, config: &Config) {
        let _ = fs::remove_file(override_file(config));
        *self = RescueGuard::default();
    }
}

fn override_file(config: &Config) -> PathBuf {
    config.paths.runtime_dir.join(Guard::BrakeAwaited.ignore_file().unwrap_or_default())
}

/// This node's disks without the `skipped` directories, and a sentence for each directory that cannot be read. Blocks.
pub(crate) fn disks(config: &Config, skipped: &[PathBuf]) -> (Vec<Disk>, Vec<String>) {
    let paths = sample::directories(config).into_iter();
    let look = |path: PathBuf| spawn(move || io::Result::Ok((fs::metadata(&path)?.dev(), reserve::room_of(&path)?)));
    let looks = Vec::from_iter(paths.filter(|it| !skipped.contains(it)).map(|it| (look(it.clone()), it)));
    let deadline = Deadline::after(DISK_LIMIT);
    let mut devices = BTreeMap::new();
    let mut unread = Vec::new();
    for (look, path) in looks {
        match look.wait(deadline).unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())) {
            Ok((device, room)) => devices.entry(device).or_insert((Vec::new(), room)).0.push(path),
            Err(error) => unread.push(format!("cannot read {}: {error}", path.display())),
        }
    }
    let disk =
        |(directories, room): (Vec<PathBuf>, Room)| Disk { reserve: reserve::find(&directories), directories, room };
    (devices.into_values().map(disk).collect(), unread)
}

/// Takes the next step to the brake and the throttle that this node's broker needs for its start. The error says why it
/// must still wait. Only for a child.
pub(crate) async fn set_brake(config: &Config) -> Result<(), String> {
    let deadline = Deadline::after(BRAKE_LIMIT);
    let mut quotas = quota_store::read(config, Via::Quorum, deadline).await?;
    let before = Brake::of(&quotas);
    let others = others(config).await;
    let Some(rate) = next_rate(before, others) else { return catch_up::begin(config, deadline).await };
    if others == Others::Serve && before.rate().is_some_and(|before| before > rate) {
        sleep(HALVING).await;
        quotas = quota_store::read(config, Via::Quorum, deadline).await?;
    }
    // Otherwise another node has taken this step.
    let is_due = Brake::of(&quotas) == before;
    if is_due {
        let steps = steps(&quotas, Brake::On(rate), unix_seconds());
        quota_store::write(config, Via::Quorum, &steps, deadline, |_| false).await?;
    }
    if is_due && rate <= Rate::CRAWL {
        return catch_up::begin(config, deadline).await;
    }
    Err("another broker may still serve producers, so the quota falls in steps, for about a minute".to_owned())
}

/// Each broker is asked itself: after a lost quorum, the metadata still lists the dead ones.
async fn others(config: &Config) -> Others {
    let deadline = Deadline::after(OTHERS_LIMIT);
    let me = config.this_node().broker;
    let others = config.nodes_with(Role::Kafka).filter(|node| node.broker != me);
    let connections = others.filter_map(|node| {
        let id = node.broker;
        let connector = Connector::to_listener(config, config.this_node().client_listener()?);
        let mut client = connector.client(node.client_listener()?.advertised.to_string());
        Some(async move { client.connect(OTHERS_LIMIT / 4).await.map(|()| (id, client)) })
    });
    let replies = Vec::from_iter(in_parallel(connections).await.into_iter().flatten());
    // The supervisor of a broker that waits closes the connection. Silence or a failed login proves nothing.
    let is_down = |it: &KafkaError| {
        matches!(it.kind, KafkaErrorKind::NoConnection(NoConnection::Refused) | KafkaErrorKind::Broken(_))
    };
    if replies.iter().all(|reply| reply.as_ref().is_err_and(is_down)) {
        return Others::AreDown;
    }
    let mut serving = BTreeMap::from_iter(replies.into_iter().flatten());
    let ids = Vec::from_iter(serving.keys().copied());
    let Some((_, mut broker)) = serving.pop_first() else { return Others::Serve };
    let Ok(mut cluster) = broker.metadata(None, deadline.left()).await else { return Others::Serve };
    let names = Vec::from_iter(cluster.topics.keys().cloned());
    let Ok(settings) = broker.topic_configs(&names, &[MIN_IN_SYNC], deadline.left()).await else {
        return Others::Serve;
    };
    let minimum = |topic: &str| settings.get(topic)?.as_ref().ok()?.get(MIN_IN_SYNC)?.trim().parse::<usize>().ok();
    for (name, topic) in &mut cluster.topics {
        topic.partitions.retain(|it| it.replicas != [me] || has_records(config, name, it.index));
    }
    let topics = cluster.topics.iter().map(|(name, topic)| (&topic.partitions[..], minimum(name).unwrap_or(1)));
    Others::of(me, &ids, topics)
}

/// A forgotten topic without records is no reason to slow all producers.
fn has_records(config: &Config, topic: &str, index: i32) -> bool {
    let directories =
        config.kafka.log_dirs.iter().filter_map(|it| fs::read_dir(it.join(format!("{topic}-{index}"))).ok());
    let mut files = directories.flatten().flatten().map(|entry| entry.path());
    files.any(|path| path.extension().is_some_and(|it| it == "log") && !is_empty(&path))
}

/// ZooKeeper's last transaction log on `disk`, if it is empty. ZooKeeper exits at it, or from 3.9.3 deletes it. Blocks.
pub(crate) fn empty_log(config: &Config, disk: &Disk) -> Option<PathBuf> {
    let directory = data_log_dir(config).map_or(config.zookeeper.data_dir.clone(), |(_, path)| path);
    if !disk.directories.contains(&directory) {
        return None;
    }
    let entries = fs::read_dir(directory.join("version-2")).into_iter().flatten().flatten();
    let zxid = |it: &fs::DirEntry| u64::from_str_radix(it.file_name().to_str()?.strip_prefix("log.")?, 16).ok();
    let (_, last) = entries.filter_map(|entry| Some((zxid(&entry)?, entry.path()))).max()?;
    is_empty(&last).then_some(last)
}

/// Removes the [`empty_log`]. Blocks.
pub(crate) fn remove_empty_log(config: &Config, path: &Path) -> io::Result<()> {
    as_owner_of(&config.paths.state_dir, || match is_empty(path) {
        true => fs::remove_file(path),
        false => Err(io::Error::other("it has changed")),
    })
}

fn is_empty(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|file| file.is_file() && file.len() == 0)
}
