//! Whether a node may change to the release that an order names. The plan has made sure of that, but a node does not
//! rely on a document where its own files tell: one wrong phase of the migration costs the metadata, or all replicas.

use crate::model::MigrationPhase::{self, Brokers, Copying, Done, Enabled, Finalized, Withdrawn};
use crate::model::Release;

/// What a node knows about itself.
#[derive(Clone, Copy, Debug)]
pub struct Own<'a> {
    /// Its configuration files describe a cluster with ZooKeeper.
    pub has_zookeeper: bool,
    /// What an upgrade has chosen for it so far.
    pub chosen: Option<&'a Release>,
}

impl Own<'_> {
    fn phase(&self) -> Option<MigrationPhase> {
        self.chosen?.phase()
    }

    /// Whether the node's controller begins anew with `next`, so that data of an earlier attempt must go.
    pub fn begins_attempt(&self, next: &Release) -> bool {
        self.phase() == Some(Enabled) && next.phase() == Some(Copying)
    }

    /// Why `next` cannot be right for this node, wherever it has been before.
    pub fn contradiction(&self, next: &Release) -> Option<String> {
        let versions = [Some(next.kafka.as_str()), next.protocol.as_deref(), next.bridge()];
        let cluster = next.migration.as_ref().map(|it| it.cluster.as_str());
        if let Some(text) = versions.into_iter().chain([cluster]).flatten().find(|text| !is_one_word(text)) {
            return Some(format!("{text:?} is neither a version nor the id of a cluster"));
        }
        let own_cluster = self.chosen.and_then(|it| it.migration.as_ref()).map(|it| it.cluster.as_str());
        if own_cluster.zip(cluster).is_some_and(|(own, named)| own != named) {
            return Some("it belongs to another cluster".to_owned());
        }
        if next.phase() == Some(Done) && next.bridge().is_some() {
            return Some("no JVM keeps an earlier release after the migration".to_owned());
        }
        let needs_zookeeper = next.phase().map_or(self.has_zookeeper, |phase| phase < Done);
        let has_zookeeper = self.has_zookeeper && self.phase() != Some(Done);
        (needs_zookeeper && !has_zookeeper).then(|| "this node runs without ZooKeeper".to_owned())
    }

    /// As [`Own::contradiction`], for one step from what the node has chosen.
    pub fn refusal_of_step(&self, next: &Release) -> Option<String> {
        let is_neighbour = match (self.phase(), next.phase()) {
            (from, to) if from == to => true,
            (_, None | Some(Done)) if !self.has_zookeeper => true,
            (None | Some(Withdrawn | Enabled), None | Some(Withdrawn | Enabled))
            | (Some(Enabled | Brokers), Some(Copying))
            | (Some(Copying), Some(Withdrawn | Brokers))
            | (Some(Brokers), Some(Finalized))
            | (Some(Finalized), Some(Done)) => true,
            _ => false,
        };
        let present = self.phase().map_or("outside a migration", MigrationPhase::text);
        let skips = || format!("this node runs {present}, and the migration has no such step");
        self.contradiction(next).or_else(|| (!is_neighbour).then(skips))
    }
}

/// The text becomes a part of a path, and a line of a file.
fn is_one_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "-_.+=~".contains(it))
}

#[cfg(test)]
mod tests {
    use super::super::stage::{MigrationPath, migration, withdrawal};
    use super::*;
    use crate::model::Migration;

    fn release(phase: Option<MigrationPhase>) -> Release {
        let migration = phase.map(|phase| Migration { phase, cluster: "id".to_owned(), bridge: None });
        Release { kafka: "3.9.1".to_owned(), protocol: Some("3.9".to_owned()), migration }
    }

    fn refusal(has_zookeeper: bool, chosen: &Release, next: &Release) -> Option<String> {
        Own { has_zookeeper, chosen: Some(chosen) }.refusal_of_step(next)
    }

    #[test]
    fn each_planned_step_passes_from_wherever_two_nodes_can_be() {
        let neighbours = [
            [None, Some(Enabled)],
            [None, Some(Withdrawn)],
            [Some(Withdrawn), Some(Enabled)],
            [Some(Withdrawn), Some(Copying)],
            [Some(Enabled), Some(Copying)],
            [Some(Copying), Some(Brokers)],
            [Some(Brokers), Some(Finalized)],
            [Some(Finalized), Some(Done)],
        ];
        for (phases, fast) in neighbours.into_iter().flat_map(|phases| [(phases, false), (phases, true)]) {
            let nodes = phases.map(release);
            let forward = migration(&nodes, MigrationPath { kafka: "4.4.0", bridge: "3.9.1", cluster: "id", fast });
            for stages in [forward, withdrawal(&nodes, &release(None)).unwrap_or_default()] {
                for mut runs in nodes.clone() {
                    for stage in &stages {
                        let next = stage.after(&runs);
                        assert_eq!(refusal(true, &runs, &next), None, "{phases:?}: {runs} -> {next}");
                        runs = next;
                    }
                }
            }
        }
    }

    #[test]
    fn no_step_skips_a_phase_or_returns_to_a_zookeeper_that_is_gone() {
        for (has_zookeeper, from, to) in [
            (false, None, Some(Copying)),
            (false, None, Some(Enabled)),
            (false, Some(Done), Some(Finalized)),
            (true, Some(Done), Some(Copying)),
            (true, Some(Done), None),
            (true, Some(Finalized), Some(Brokers)),
            (true, Some(Brokers), None),
            (true, Some(Copying), Some(Enabled)),
            (true, None, Some(Copying)),
            (true, None, Some(Done)),
            (true, Some(Enabled), Some(Brokers)),
        ] {
            assert!(refusal(has_zookeeper, &release(from), &release(to)).is_some(), "{from:?} -> {to:?}");
        }
        let mut other = release(Some(Copying));
        other.migration.iter_mut().for_each(|it| it.cluster = "other".to_owned());
        assert!(refusal(true, &release(Some(Enabled)), &other).is_some());
        let mut bridged = release(Some(Done));
        bridged.migration.iter_mut().for_each(|it| it.bridge = Some("9.9.9".to_owned()));
        assert!(Own { has_zookeeper: false, chosen: None }.contradiction(&bridged).is_some());
        for kafka in ["../../tmp/x", "3.9.1\\", ""] {
            assert!(refusal(true, &release(None), &Release { kafka: kafka.to_owned(), ..release(None) }).is_some());
        }
    }
}
