//! Lowers `min.insync.replicas` of the topics that lack replicas, and restores it. A file in `state_dir` has the former
//! values: a topic's note is stored before its change, and dropped after its value is back.
//!
//! Effects: asks a broker and the active controller; changes the settings of topics; reads, writes and locks files in
//! `state_dir`. The requests are only for short-lived processes.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kafka_node_core::recover::min_insync::{Lowering, Notes, Partition, Step, Topic};
use nix::fcntl::{Flock, FlockArg};

use crate::checks::{Finding, Weight};
use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::kafka::requests::ClusterMetadata;
use crate::client::kafka::settings::{Alteration, Levels, Resource, Settings};
use crate::cluster::store::topic_settings::MIN_IN_SYNC;
use crate::config::Config;
use crate::machine::atomic_write::{Durability, remove_whole, write_whole};
use crate::machine::capped;
use crate::machine::deadline::{Deadline, poll};
use crate::machine::owner::as_owner_of;
use crate::model::{ActionMode, PartitionSeen};
use crate::start_guard::metadata;
use crate::upgrade::settings::carry::ELIGIBLE_LEADERS;

use super::held_topics::some_of;

/// The time for one look, or for one change.
pub(crate) const LIMIT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(250);
/// Topics in one request.
const BATCH: usize = 500;

type Topics = BTreeMap<String, Topic>;
/// The own value that each topic gets.
type Values = Vec<(String, Option<usize>)>;

/// The topics with a partition that has a leader, but too few replicas in sync. Changes nothing.
pub(crate) async fn short_topics(config: &Config) -> Result<Vec<String>, String> {
    let (_, topics) = look(config, None, Deadline::after(LIMIT)).await?;
    Ok(topics.into_iter().filter(|(_, topic)| topic.lower_minimum().is_some()).map(|(name, _)| name).collect())
}

/// Lowers the minimum of those `topics` that still need it. After an error, some may be lowered; their values return too.
pub(crate) async fn lower(config: &Config, topics: &[String]) -> Result<(), String> {
    let state_dir = &config.paths.state_dir;
    let _lock = lock(state_dir, Deadline::after(LIMIT * 2)).await?;
    let mut notes = read(state_dir).map_err(|error| unreadable(state_dir, &error))?;
    let deadline = Deadline::after(LIMIT);
    let (mut broker, mut topics) = look(config, Some(topics), deadline).await?;
    update_from_quorum(config, &mut topics).await;
    let features = broker.features(LIMIT).await.map_err(|error| error.to_string())?;
    let has_eligible_leaders = features.get(ELIGIBLE_LEADERS).is_some_and(|level| *level > 0);

    let mut values = Values::new();
    let mut leaderless = Vec::new();
    for (name, topic) in &topics {
        match topic.lowering(notes.get(name), has_eligible_leaders) {
            Lowering::NotNeeded => {}
            Lowering::NeedsLeaders => leaderless.push(name.as_str()),
            Lowering::To(value, note) => {
                notes.insert(name.clone(), note);
                values.push((name.clone(), Some(value)));
            }
        }
    }
    store(state_dir, &notes)?;
    set(&mut broker, &values, Deadline::after(LIMIT)).await?;
    match some_of(leaderless) {
        None => Ok(()),
        Some(topics) => Err(format!(
            "{MIN_IN_SYNC} of {topics} stays, because a partition has no leader, and Kafka would forget which of its \
             replicas are complete; run the command again when it has one"
        )),
    }
}

/// Gives the topics with enough replicas their former values. Returns the lines for the journal.
pub(crate) async fn restore(config: &Config, mode: ActionMode) -> Result<Vec<String>, String> {
    let state_dir = &config.paths.state_dir;
    let deadline = Deadline::after(LIMIT);
    let _lock = lock(state_dir, Deadline::after(LIMIT / 3)).await?;
    let notes = read(state_dir).map_err(|error| unreadable(state_dir, &error))?;
    let (mut broker, mut topics) = look(config, Some(&Vec::from_iter(notes.keys().cloned())), deadline).await?;
    // Both have the same names, in the same order.
    if notes.values().zip(topics.values()).all(|(note, topic)| note.step(topic) == Step::Keep(note.clone())) {
        return Ok(Vec::new());
    }
    update_from_quorum(config, &mut topics).await;

    let mut kept = Notes::new();
    let mut values = Values::new();
    let mut forgotten = Vec::new();
    for ((name, note), topic) in notes.iter().zip(topics.values()) {
        match note.step(topic) {
            Step::Keep(note) => _ = kept.insert(name.clone(), note),
            Step::Restore(former) => values.push((name.clone(), former)),
            Step::Forget => forgotten.push(name.as_str()),
        }
    }
    let mut lines = Vec::new();
    if let Some(topics) = some_of(values.iter().map(|(name, _)| name.as_str()).collect()) {
        if mode == ActionMode::Reports {
            return Err(format!("kafka-node would restore it for {topics}, but restore-min-insync only reports"));
        }
        set(&mut broker, &values, deadline).await?;
        lines.push(format!("restored {MIN_IN_SYNC} of {topics}: enough replicas are in sync again"));
    }
    if let Some(topics) = some_of(forgotten) {
        lines.push(format!("{MIN_IN_SYNC} of {topics} is left as it is: it was changed, or the topic was deleted"));
    }
    store(state_dir, &kept)?;
    Ok(lines)
}

/// Whether this node has values to restore. Blocks.
pub(crate) fn is_lowered(state_dir: &Path) -> bool {
    file(state_dir).exists()
}

/// The warning of `kafka-node check`. Blocks.
pub(crate) fn finding(state_dir: &Path) -> Option<Finding> {
    if !is_lowered(state_dir) {
        return None;
    }
    let (topics, remedy) = match read(state_dir) {
        Ok(notes) => {
            let remedy = "start the missing brokers; this node restores the values when enough replicas are in sync, \
                          unless its watchdog is off";
            (some_of(notes.keys().map(String::as_str).collect())?, remedy.to_owned())
        }
        Err(error) => ("some topics".to_owned(), unreadable(state_dir, &error)),
    };
    let text =
        format!("kafka-node recover has lowered {MIN_IN_SYNC} of {topics}, so acknowledged records have fewer copies");
    Some(Finding::new(Weight::Warn, "min-insync-lowered", text, remedy))
}

/// Returns an entry for each of `names`, or else for all topics.
async fn look(config: &Config, names: Option<&[String]>, deadline: Deadline) -> Result<(BrokerClient, Topics), String> {
    let failed = |error: KafkaError| error.to_string();
    // Right after an election, the controllers call no broker current.
    let mut broker = poll(Deadline::after(LIMIT / 6), PAUSE, async || connect(config, deadline).await).await?;
    let cluster = broker.metadata(None, deadline.left()).await.map_err(failed)?;
    if cluster.controller.is_none() {
        return Err(format!("the broker at {} has no metadata yet", broker.address()));
    }
    let mut ids = broker.topic_ids(deadline.left()).await.map_err(failed)?;
    let names = names.map_or_else(|| cluster.topics.keys().cloned().collect(), <[String]>::to_vec);
    let mut topics = Topics::new();
    for some in names.chunks(BATCH) {
        let resources = Vec::from_iter(some.iter().cloned().map(Resource::Topic));
        let settings = broker.settings(&resources, &[MIN_IN_SYNC], deadline.left()).await.map_err(failed)?;
        for (name, levels) in some.iter().zip(settings) {
            let seen = cluster.topics.get(name).into_iter().flat_map(|topic| &topic.partitions);
            let partitions = seen.map(|it| partition(&cluster, it)).collect();
            let topic =
                Topic { id: ids.remove(name), own: minimum(&levels.topic), default: default(&levels), partitions };
            topics.insert(name.clone(), topic);
        }
    }
    Ok((broker, topics))
}

/// A dead broker may stay among the in-sync replicas until `replica.lag.time.max.ms` is over.
fn partition(cluster: &ClusterMetadata, seen: &PartitionSeen) -> Partition {
    let has_leader = seen.leader.is_some_and(|leader| cluster.brokers.contains_key(&leader));
    let live = seen.in_sync.iter().filter(|broker| cluster.brokers.contains_key(broker)).count();
    Partition { replicas: seen.replicas.len(), in_sync: has_leader.then_some(live.max(1)) }
}

fn minimum(settings: &Settings) -> Option<usize> {
    settings.get(MIN_IN_SYNC)?.trim().parse().ok()
}

fn default(levels: &Levels) -> usize {
    [&levels.broker, &levels.cluster, &levels.file, &levels.built_in].into_iter().find_map(minimum).unwrap_or(1)
}

/// A busy KRaft broker does not show the value that an operator has just set. If the metadata log cannot be read, the
/// broker's values count: otherwise a missing right would keep the minimums low permanently.
async fn update_from_quorum(config: &Config, topics: &mut Topics) {
    if !config.uses_zookeeper()
        && let Ok(image) = metadata::committed(config, Deadline::after(LIMIT / 3)).await
    {
        let settings = image.into_topic_settings();
        for (name, topic) in topics {
            topic.own = settings.get(name).and_then(minimum);
        }
    }
}

/// A topic for which Kafka refuses the change holds up no other.
async fn set(broker: &mut BrokerClient, values: &Values, deadline: Deadline) -> Result<(), String> {
    let alterations = values.iter().map(|(name, value)| Alteration {
        resource: Resource::Topic(name.clone()),
        values: [(MIN_IN_SYNC, value.map(|it| it.to_string()))].into(),
    });
    let mut result = Ok(());
    for some in Vec::from_iter(alterations).chunks(BATCH) {
        result = result.and(broker.alter(some, deadline.left()).await);
    }
    result.map_err(|error| error.to_string())
}

fn file(state_dir: &Path) -> PathBuf {
    state_dir.join("min-insync.json")
}

/// The command and the supervisor's child each hold this from their look to their last change.
async fn lock(state_dir: &Path, deadline: Deadline) -> Result<Flock<File>, String> {
    let path = file(state_dir).with_extension("lock");
    let failed = |error: io::Error| format!("cannot lock {}: {error}", path.display());
    let open = || File::options().create(true).append(true).open(&path);
    let opened = as_owner_of(state_dir, open).map_err(failed)?;
    let acquire = async || {
        Flock::lock(opened.try_clone()?, FlockArg::LockExclusiveNonblock).map_err(|(_, errno)| io::Error::from(errno))
    };
    poll(deadline, PAUSE, acquire).await.map_err(failed)
}

fn read(state_dir: &Path) -> io::Result<Notes> {
    match as_owner_of(state_dir, || capped::read(file(state_dir), capped::LONG)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Notes::new()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}

fn unreadable(state_dir: &Path, error: &io::Error) -> String {
    format!(
        "cannot read the former values in {}: {error}; if it is damaged, set them with kafka-configs.sh and delete it",
        file(state_dir).display()
    )
}

/// Root must not write where the service's user can plant a link.
fn store(state_dir: &Path, notes: &Notes) -> Result<(), String> {
    let path = file(state_dir);
    let write = || match notes.is_empty() {
        true => remove_whole(&path),
        false => write_whole(&path, &serde_json::to_vec(notes)?, 0o640, Durability::PowerCut),
    };
    as_owner_of(state_dir, write).map_err(|error| format!("cannot write {}: {error}", path.display()))
}
