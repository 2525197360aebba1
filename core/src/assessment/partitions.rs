//! The partitions that a view has counted, and what their state means for clients.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::cluster::safety::verdict::ClusterSnapshot;
use crate::model::{self, Code, Counted, PartitionSeen, Span};

use super::READ_LASTS;
use super::observation::Observation;
use super::warning::{Level, Subject, Warning};

/// A supervisor repeats its count of the partitions after 10 s, or up to 90 s if that takes long. An older one says
/// nothing about the present.
const COUNT_LASTS: Duration = Duration::from_secs(120);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionCount {
    pub all: usize,
    pub under_replicated: usize,
    /// The under-replicated ones that have a leader, but a smaller ISR than `min.insync.replicas`.
    pub refusing: usize,
    /// The first topics with such partitions, in words; may be empty.
    pub refusing_topics: String,
    /// If not, `refusing` may be too low. A supervisor counts it only of the partitions that its broker leads.
    pub knows_minimums: bool,
    pub offline: usize,
    pub age: Duration,
}

impl PartitionCount {
    /// `None` if there are no partitions only because they could not be read.
    pub fn of(view: &ClusterSnapshot) -> Option<PartitionCount> {
        let partitions = || view.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let lacks_replica = |it: &PartitionSeen| it.replicas.iter().any(|id| !it.in_sync.contains(id));
        let refusing = partitions().filter(|(topic, it)| {
            it.leader.is_some() && it.in_sync.len() < topic.min_insync as usize && lacks_replica(it)
        });
        let refusing = Vec::from_iter(refusing.map(|(topic, _)| topic.name.as_str()));
        let mut topics = Counted::default();
        // The topics of applications come first, because an operator knows them.
        let names = BTreeSet::from_iter(refusing.iter().map(|name| (name.starts_with('_'), name)));
        names.into_iter().for_each(|(_, name)| topics.add(name));
        // A minimum above the number of replicas stops the writes only in some releases.
        let has_doubt = partitions().any(|(topic, it)| it.replicas.len() < topic.min_insync as usize);
        let count = PartitionCount {
            all: partitions().count(),
            under_replicated: partitions().filter(|(_, it)| lacks_replica(it)).count(),
            refusing: refusing.len(),
            refusing_topics: topics.to_string(),
            knows_minimums: view.unread.is_empty() && !has_doubt,
            offline: partitions().filter(|(_, it)| it.leader.is_none()).count(),
            age: Duration::ZERO,
        };
        (count.all > 0 || view.unread.is_empty()).then_some(count)
    }

    pub fn counted(counts: &model::Partitions, age: Duration) -> PartitionCount {
        PartitionCount {
            all: counts.all as usize,
            under_replicated: counts.under_replicated as usize,
            refusing: counts.under_min_isr.unwrap_or(0) as usize,
            refusing_topics: String::new(),
            knows_minimums: false,
            offline: counts.offline as usize,
            age,
        }
    }

    fn share(&self, number: usize) -> String {
        format!("{number} of {} partitions {}", self.all, if number == 1 { "is" } else { "are" })
    }

    fn refused_writes(&self) -> Warning {
        let at_least = if self.knows_minimums { "" } else { "at least " };
        let mut text =
            format!("{at_least}{} below min.insync.replicas, so writes with acks=all fail", self.share(self.refusing));
        if !self.refusing_topics.is_empty() {
            text += &format!("; topics: {}", self.refusing_topics);
        }
        let remedy = "start or repair the nodes that are not healthy, or wait for a reassignment; writes continue when the replicas are in sync";
        of_partitions(Level::Critical, Code::WritesRefused, &text, remedy)
    }

    fn missing_replicas(&self) -> Warning {
        let is_harmless = self.knows_minimums && self.refusing == 0 && self.offline == 0;
        let effect = if is_harmless { ", but none is below min.insync.replicas" } else { "" };
        let text = format!("{} under-replicated{effect}", self.share(self.under_replicated));
        of_partitions(Level::Warning, Code::UnderReplicated, &text, "")
    }
}

pub(super) fn warnings(seen: &Observation) -> Vec<Warning> {
    let Some(count) = &seen.partitions else {
        let is_explained = seen.warnings.iter().any(|it| it.code == Code::Unread);
        let has_brokers = seen.nodes.iter().any(|it| it.serves_clients);
        let unknown = Warning::new(Level::Unknown, Code::Unread, "the state of the partitions is unknown", "");
        return Vec::from_iter((has_brokers && !is_explained).then_some(unknown));
    };
    let mut warnings = Vec::new();
    // The safety check's sentence also names the partitions.
    if count.offline > 0 && seen.warnings.iter().all(|it| it.code != Code::Offline) {
        warnings.push(offline(&format!("{} offline", count.share(count.offline))).with_age(count.age));
    }
    if count.refusing > 0 {
        warnings.push(count.refused_writes().with_age(count.age));
    }
    if count.under_replicated > 0 {
        warnings.push(count.missing_replicas().with_age(count.age));
    }
    if count.age > COUNT_LASTS && seen.age <= READ_LASTS {
        let text = format!("the partitions were last counted {} ago", Span(count.age));
        warnings
            .push(Warning { age_seconds: count.age.as_secs(), ..Warning::new(Level::Unknown, Code::Unread, text, "") });
    }
    warnings
}

/// `which` says how many partitions have no leader.
pub(super) fn offline(which: &str) -> Warning {
    let text = format!("{which}; clients can neither write nor read there");
    let remedy = "start the nodes that have the replicas; kafka-node recover --dry-run names them";
    of_partitions(Level::Critical, Code::Offline, &text, remedy)
}

fn of_partitions(level: Level, code: Code, text: &str, remedy: &str) -> Warning {
    Warning { subject: Subject::Partitions, ..Warning::new(level, code, text, remedy) }
}
