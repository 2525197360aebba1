//! What the document of an upgrade does not cover: a node that was added while the upgrade waits, and an upgrade whose
//! document is gone.

use std::collections::BTreeMap;

use crate::cluster::documents::roll::RollDoc;
use crate::model::{MigrationPhase, NodeName, Release, Version};
use crate::plan::features::{METADATA, lower_than};

use super::document::Upgrade;
use super::stage::target;

impl Upgrade {
    /// What a node that is not in the plan should run: the release that all others have after the completed stages.
    /// `None` if they differ, and while a migration has both quorums.
    pub fn release_for_new_node(&self) -> Option<&Release> {
        // A node without a broker has no protocol.
        let usual = self.nodes.iter().map(|it| &it.runs).max_by_key(|runs| runs.protocol.is_some())?;
        let is_common = self.nodes.iter().all(|it| it.runs.kafka == usual.kafka && it.runs.phase() == usual.phase());
        let has_one_quorum = usual.phase().is_none_or(|phase| phase == MigrationPhase::Done);
        (is_common && has_one_quorum).then_some(usual)
    }

    /// Those of the `running` nodes that were added with another version of Kafka while the upgrade waits.
    pub fn nodes_behind<'a>(&self, running: &'a [Running], roll: Option<&RollDoc>) -> Vec<&'a Running> {
        let Some(usual) = self.release_for_new_node() else { return Vec::new() };
        if !self.is_before_finish(roll) {
            return Vec::new();
        }
        let is_new = |node: &NodeName| self.nodes.iter().all(|it| it.node != node.as_str());
        running.iter().filter(|it| is_new(&it.node) && it.kafka != usual.kafka).collect()
    }
}

/// The version of Kafka that a node runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Running {
    pub node: NodeName,
    pub kafka: String,
}

/// The version of Kafka to which an upgrade has begun and not ended, judged without its document. `chosen` is what an
/// upgrade has chosen for this node. Without that, old `features` are no sign: the cluster may have had them for years.
pub fn unfinished<'a>(
    running: &'a [Running],
    chosen: Option<&'a Release>,
    features: &BTreeMap<String, i16>,
) -> Option<&'a str> {
    let newest = running.iter().map(|it| it.kafka.as_str()).max_by_key(|kafka| Version::of(kafka));
    if running.iter().any(|it| Some(it.kafka.as_str()) != newest) {
        return newest;
    }
    let chosen = chosen?;
    let has_old_protocol = target(&chosen.kafka, std::slice::from_ref(chosen)).protocol != chosen.protocol;
    // An operator may leave out the other features.
    let has_old_metadata = features.contains_key(METADATA)
        && lower_than(features, &chosen.kafka).iter().any(|(name, _)| *name == METADATA);
    (has_old_protocol || has_old_metadata).then_some(&chosen.kafka)
}
