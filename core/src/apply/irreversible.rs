//! Names the topics of which restarted brokers delete what they keep now. `plan::deletion` compares the settings.

use std::collections::{BTreeMap, BTreeSet};

use crate::apply::report::NodeReport;
use crate::config::Config;
use crate::membership::placement::Layout;
use crate::model::settings::Settings;
use crate::model::{BrokerId, MIB, size};
use crate::plan::deletion::{self, Loss};

use super::cluster_facts::ClusterFacts;

pub const DYNAMIC_QUORUM: &str = "the quorum of controllers becomes dynamic, and can never become static again";
/// What follows a refusal of `--yes`.
pub const WAY_ON: &str = "correct the configuration on all nodes; if this is intended, add --allow-irreversible";

/// A sentence names at most so many topics.
const NAMED: usize = 10;

/// The `sentences` about what cannot be undone, as a command prints them.
pub fn listing(sentences: &[String]) -> String {
    format!("THIS CANNOT BE UNDONE:\n    {}", sentences.join("\n    "))
}

/// One sentence for each loss that concerns a topic. `config` is that of the files.
pub fn sentences(config: &Config, reports: &[NodeReport], seen: &ClusterFacts, layout: Option<&Layout>) -> Vec<String> {
    let sentence = |(loss, brokers): (Loss, BTreeSet<BrokerId>)| {
        if let Loss::Offsets { .. } = loss {
            let effect = "Kafka deletes the committed offsets of groups that have been inactive for longer";
            return Some(format!("{loss}: {effect}"));
        }
        let Some(topics) = &seen.topics else {
            return Some(format!(
                "{loss}: Kafka deletes records of all topics without their own setting, which could not be listed"
            ));
        };
        let is_affected = |topic: &String| topics.get(topic).is_some_and(|own| loss.concerns(own));
        let mut bytes: BTreeMap<&String, u64> = BTreeMap::new();
        match layout {
            Some(layout) => (layout.partitions.iter())
                .filter(|it| is_affected(&it.topic) && it.replicas.iter().any(|broker| brokers.contains(broker)))
                .for_each(|it| *bytes.entry(&it.topic).or_default() += it.bytes.saturating_sub(loss.kept_bytes())),
            None => bytes.extend(topics.keys().filter(|topic| is_affected(topic)).map(|topic| (topic, 0))),
        }
        let mut names: Vec<&String> = bytes.keys().copied().collect();
        names.sort_by_key(|name| std::cmp::Reverse(bytes[name]));
        let more = names.len().checked_sub(NAMED + 1).map(|more| format!("and {} more", more + 1));
        let names: Vec<String> = names.into_iter().take(NAMED).cloned().chain(more).collect();
        let amount = layout.map_or("records".to_owned(), |_| {
            format!("up to {}", size(bytes.values().sum::<u64>().next_multiple_of(MIB)))
        });
        (!names.is_empty()).then(|| format!("{loss}: Kafka deletes {amount} of these topics: {}", names.join(", ")))
    };
    losses(config, reports, seen).into_iter().filter_map(sentence).collect()
}

/// Each with the brokers that it concerns.
pub fn losses(config: &Config, reports: &[NodeReport], seen: &ClusterFacts) -> BTreeMap<Loss, BTreeSet<BrokerId>> {
    let mut losses: BTreeMap<Loss, BTreeSet<BrokerId>> = BTreeMap::new();
    for node in config.staying_brokers() {
        let report = reports.iter().find(|it| it.node == node.name.as_str());
        let levels = seen.settings.get(&node.broker);
        // The broker itself also knows the values of config providers.
        let written = report.and_then(|it| it.retention.as_ref());
        let Some(running) = levels.map(|it| &it.file).or(written) else { continue };
        let mut old = running.clone();
        let mut new = deletion::file_of(config, node);
        let of_cluster = levels.or(seen.settings.values().next()).map(|it| &it.cluster);
        for stored in of_cluster.into_iter().chain(levels.map(|it| &it.broker)) {
            old.extend(stored.clone());
            new.extend(stored.clone());
        }
        for loss in deletion::losses_of_restart(&old, written, &new) {
            losses.entry(loss).or_default().insert(node.broker);
        }
    }
    losses
}

/// Why a node must not begin its step in a rolling restart that `apply` has not planned. Its broker has the properties
/// `running`, the step loads `files`, and the command has examined the files with the fingerprint `examined`.
pub fn refusal_of_step(running: &Settings, files: &Config, examined: Option<&str>) -> Option<String> {
    if examined == Some(&files.fingerprint) || !files.this_node().roles.kafka {
        return None;
    }
    let file = deletion::file_of(files, files.this_node());
    let loss = deletion::losses_of_restart(running, Some(running), &file).into_iter().next()?;
    Some(format!(
        "with the configuration files of this node {loss}, which cannot be undone: correct the files and resume; \
         if this is intended, abort, and run kafka-node apply"
    ))
}
