//! Adds up the replicas by topic, and ranks the topics by size and by growth.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use crate::client::kafka::replicas::LogDir;
use crate::model::settings::Settings;

pub(crate) const RETENTION_MS: &str = "retention.ms";
pub(crate) const RETENTION_BYTES: &str = "retention.bytes";
pub(crate) const POLICY: &str = "cleanup.policy";
pub(super) const SEGMENT_MS: &str = "segment.ms";
pub(super) const SEGMENT_BYTES: &str = "segment.bytes";
pub(super) const TIERED: &str = "remote.storage.enable";
pub(super) const KEYS: [&str; 6] = [RETENTION_MS, RETENTION_BYTES, POLICY, SEGMENT_MS, SEGMENT_BYTES, TIERED];

/// What one broker has.
pub(super) struct Replicas {
    pub log_dirs: Vec<LogDir>,
    /// An earlier sample, and its age.
    pub earlier: Option<(Vec<LogDir>, Duration)>,
}

pub(super) struct Replica<'a> {
    directory: &'a str,
    topic: &'a str,
    pub bytes: u64,
    growth: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct TopicUse {
    pub name: String,
    /// Of all replicas that were seen.
    pub bytes: u64,
    pub largest_replica: u64,
    /// In bytes a second; `None` without two samples.
    pub growth: Option<u64>,
    /// Empty if they are unknown.
    pub settings: Settings,
}

impl Replicas {
    /// A replica that has shrunk has no growth. Otherwise one deleted segment would hide that of all other replicas.
    pub(super) fn all(&self) -> Vec<Replica<'_>> {
        let mut before = BTreeMap::new();
        for directory in self.earlier.iter().flat_map(|(log_dirs, _)| log_dirs) {
            before.extend(directory.logs.iter().map(|log| ((&directory.path, &log.partition), log.bytes)));
        }
        let logs = self.log_dirs.iter().flat_map(|it| it.logs.iter().map(move |log| (&it.path, log)));
        let replicas = logs.map(|(directory, log)| {
            let added = log.bytes.saturating_sub(before.get(&(directory, &log.partition)).copied().unwrap_or(0));
            let growth = self.earlier.as_ref().map(|(_, age)| (added as f64 / age.as_secs_f64()) as u64);
            Replica { directory, topic: &log.partition.0, bytes: log.bytes, growth }
        });
        replicas.collect()
    }

    pub(super) fn within(&self, directories: &[String]) -> Vec<Replica<'_>> {
        self.all().into_iter().filter(|replica| has_path(directories, replica.directory)).collect()
    }
}

/// Kafka reports a directory without a slash at its end.
pub(super) fn has_path(paths: &[String], path: &str) -> bool {
    paths.iter().any(|it| Path::new(it) == Path::new(path))
}

impl TopicUse {
    pub(crate) fn number(&self, key: &str) -> Option<i64> {
        self.settings.get(key)?.parse().ok()
    }
}

/// The largest topic first.
pub(super) fn rank<'a>(
    replicas: impl IntoIterator<Item = Replica<'a>>,
    settings: &BTreeMap<String, Settings>,
) -> Vec<TopicUse> {
    let mut topics: BTreeMap<&str, TopicUse> = BTreeMap::new();
    for replica in replicas {
        let topic = topics.entry(replica.topic).or_insert_with(|| TopicUse {
            name: replica.topic.to_owned(),
            settings: settings.get(replica.topic).cloned().unwrap_or_default(),
            ..TopicUse::default()
        });
        topic.bytes = topic.bytes.saturating_add(replica.bytes);
        topic.largest_replica = topic.largest_replica.max(replica.bytes);
        topic.growth = topic.growth.into_iter().chain(replica.growth).reduce(u64::saturating_add);
    }
    let mut ranked = Vec::from_iter(topics.into_values());
    ranked.sort_by_key(|topic| Reverse(topic.bytes));
    ranked
}

/// The topics that grow, the fastest first.
pub(crate) fn growing(topics: &[TopicUse]) -> Vec<&TopicUse> {
    let mut growing = Vec::from_iter(topics.iter().filter(|topic| topic.growth > Some(0)));
    growing.sort_by_key(|topic| Reverse(topic.growth));
    growing
}
