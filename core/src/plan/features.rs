//! The features that a new cluster without ZooKeeper (KRaft) starts with. `jvm::files` writes them to a new
//! controller's directory; `check` and `upgrade` compare a running cluster with them.
//!
//! Without `bootstrap.checkpoint` the first controller sets only `metadata.version` (`BootstrapMetadata.fromVersion`,
//! 4.0.0 to 4.4.0), and brokers then refuse the consumer, share and Streams protocols of their own release. Every
//! release reads the file, but only while the metadata log is empty. The file is the same on every controller, so any
//! of them may become the first leader.

use std::collections::BTreeMap;

use crate::config::{Config, QuorumKind};
use crate::model::Version;

use super::properties::parse;
use super::records::{batch, compact_text};

/// The file in a controller's data directory that contains the features.
pub const FILE: &str = "bootstrap.checkpoint";

/// All features that a release of Kafka can have, in the order of [`LEVELS`].
const NAMES: [&str; 6] = [
    "metadata.version",
    "transaction.version",
    "group.version",
    "eligible.leader.replicas.version",
    "share.version",
    "streams.version",
];

/// The feature levels that `kafka-storage.sh format` gives a cluster, by release: `Feature.defaultLevel` of the
/// release's `MetadataVersion.LATEST_PRODUCTION`, read from the classes of 4.4.0. A newer release that is not listed
/// yet gets the features of the last entry.
const LEVELS: [((u32, u32), [i16; 6]); 5] = [
    ((4, 0), [25, 2, 1, 0, 0, 0]),
    ((4, 1), [27, 2, 1, 1, 0, 0]),
    ((4, 2), [29, 2, 1, 1, 1, 1]),
    ((4, 3), [30, 2, 1, 1, 1, 1]),
    ((4, 4), [33, 2, 1, 1, 2, 1]),
];

/// The features of a new cluster of this release. Empty if `metadata.version` is the only feature, as in 3.9.
pub fn of_release(version: &str) -> impl Iterator<Item = (&'static str, i16)> {
    let line = Version::of(version).line();
    let levels = LEVELS.iter().rev().find(|(first, _)| Some(*first) <= line).map(|(_, levels)| levels);
    NAMES.into_iter().zip(levels.into_iter().flatten().copied()).filter(|(_, level)| *level > 0)
}

/// The `metadata.version` that `kafka-storage.sh format` gives a cluster before Kafka 4, by the minor version of the
/// release: the last stable entry of its `MetadataVersion`. These releases need no [`FILE`] to start with it.
const METADATA_OF_3: [(u32, i16); 7] = [(3, 7), (4, 8), (5, 11), (6, 14), (7, 19), (8, 20), (9, 21)];

/// The name of the feature that every cluster has.
pub(crate) const METADATA: &str = NAMES[0];

/// The features of this release with their default levels. `kraft.version` is never among them: it changes the kind of
/// the quorum, which the configuration chooses.
pub(crate) fn defaults(version: &str) -> impl Iterator<Item = (&'static str, i16)> {
    let line = Version::of(version).line();
    let of_3 = METADATA_OF_3.iter().find(|(minor, _)| line == Some((3, *minor)));
    of_release(version).chain(of_3.map(|(_, level)| (METADATA, *level)))
}

/// The text of [`FILE`] for this release; empty if it needs none. Confluent Platform 7 gets one, because that replaces
/// the file of a later release ([`is_of_later_release`]).
pub fn text(version: &str) -> String {
    let line = |(name, level)| format!("{name}={level}\n");
    match Version::is_confluent(version) {
        true => defaults(version).map(line).collect(),
        false => of_release(version).map(line).collect(),
    }
}

/// Whether `present` is the [`FILE`] that kafka-node writes for a later release than the one with the features
/// `planned`, which are empty for Kafka 3. Kafka cannot start from it. kafka-node 0.3.0 gave each release of Confluent
/// the file of 4.4.
pub fn is_of_later_release(present: &[u8], planned: &str) -> bool {
    let level = parse(planned.as_bytes()).into_iter().find(|(name, _)| name == METADATA);
    let level = level.and_then(|(_, level)| level.parse().ok()).unwrap_or_default();
    let mut later = LEVELS.iter().filter(|(_, levels)| levels[0] > level);
    later.any(|((major, minor), _)| encoded(&text(&format!("{major}.{minor}"))) == present)
}

/// The features whose level in `cluster` is below this release's default, each with that default.
pub fn lower_than(cluster: &BTreeMap<String, i16>, version: &str) -> Vec<(&'static str, i16)> {
    let level = |name: &str| cluster.get(name).copied().unwrap_or_default();
    defaults(version).filter(|(name, of_release)| level(name) < *of_release).collect()
}

/// The features whose level in `cluster` is above this release's default, each as `name level`.
pub fn newer_than(cluster: &BTreeMap<String, i16>, version: &str) -> Vec<String> {
    let supported = |name: &str| defaults(version).find(|(feature, _)| *feature == name).map_or(0, |(_, level)| level);
    let newer = cluster.iter().filter(|(name, level)| NAMES.contains(&name.as_str()) && **level > supported(name));
    newer.map(|(name, level)| format!("{name} {level}")).collect()
}

/// The `metadata.version` of `cluster`, if this release is too new for it. Kafka 4 needs that of 3.3
/// (`MetadataVersion.MINIMUM_VERSION`). A cluster keeps the level of its first release until an operator raises it.
pub fn too_old_for(cluster: &BTreeMap<String, i16>, version: &str) -> Option<i16> {
    let is_too_old = |level: &i16| Version::of(version).is_kafka_4_or_later() && *level < METADATA_OF_3[0].1;
    cluster.get(METADATA).copied().filter(is_too_old)
}

/// Whether the `metadata.version` of `cluster` has UnregisterController: 4.4-IV2.
pub fn can_unregister_controllers(cluster: &BTreeMap<String, i16>) -> bool {
    cluster.get(METADATA).is_some_and(|level| *level >= 33)
}

/// Checks whether a release can run in a cluster that uses ZooKeeper or controllers.
///
/// # Errors
/// The reason, as a verb phrase about the release, such as "needs ZooKeeper".
pub fn suits(uses_controllers: bool, version: &str) -> Result<(), String> {
    match (Version::of(version).major(), uses_controllers) {
        (Some(4..), false) => Err("does not support ZooKeeper: use 2.6 to 3.9".to_owned()),
        (Some(..=2), true) => Err("needs ZooKeeper, but this cluster uses KRaft: use Kafka 3.6 or later".to_owned()),
        _ => Ok(()),
    }
}

/// As [`suits`], for the cluster that this configuration describes.
///
/// # Errors
/// The reason, as a verb phrase about the release.
pub fn suits_config(config: &Config, version: &str) -> Result<(), String> {
    suits(config.uses_controllers(), version)?;
    let is_too_old = Version::of(version).line().is_some_and(|line| line < (3, 9));
    match config.controller.quorum == QuorumKind::Dynamic && is_too_old {
        true => Err("does not support [controller] quorum = \"dynamic\": use Kafka 3.9 or later".to_owned()),
        false => Ok(()),
    }
}

/// Why the way back may end before the release that an upgrade began with.
pub const UNREADABLE_OFFSETS: &str = "Kafka before 3.5 cannot read the consumer offsets that Kafka 4 writes";

/// Kafka 4 writes version 4 of `OffsetCommitValue`. A coordinator before 3.5 that finds one loads no offsets at all, so
/// consumers skip records or read them again.
pub fn reads_offsets_of_kafka_4(version: &str) -> bool {
    Version::of(version) >= Version::new(&[3, 5])
}

/// Checks whether a node that runs `present` can change to `version` with the data that it has. `ran_kafka_4`: a broker
/// has run Kafka 4 in a migration that was undone. `features` are those of a cluster with controllers, empty if they
/// are unknown; `None` with ZooKeeper.
///
/// # Errors
/// The reason, and what to do.
pub fn may_change(
    features: Option<&BTreeMap<String, i16>>,
    ran_kafka_4: bool,
    present: &str,
    version: &str,
) -> Result<(), String> {
    let line = Version::of(version).line();
    if ran_kafka_4 && !reads_offsets_of_kafka_4(version) {
        return Err(format!(
            "a broker of this cluster has run Kafka 4, and {UNREADABLE_OFFSETS}; use Kafka 3.5 or later"
        ));
    }
    // Each release before 3.9 has a `metadata.version` of its own, and refuses the higher ones.
    let is_older = line < Some((3, 9)) && line < Version::of(present).line();
    let Some(features) = features.filter(|_| is_older) else { return Ok(()) };
    let remedy = match features.contains_key(METADATA) {
        _ if line < Some((3, 6)) => "stay on the present release",
        true if newer_than(features, version).is_empty() => return Ok(()),
        true => "the feature levels were raised, and Kafka cannot lower them; stay on the present release",
        false => "kafka-node upgrade --to returns to this release if the feature levels were not raised",
    };
    Err(format!("it cannot read the KRaft metadata that Kafka {present} has written; {remedy}"))
}

/// The header of a metadata record (`MetadataRecordSerde`): frame version 1, then record type 12 (FeatureLevelRecord)
/// in version 0.
const FEATURE_LEVEL: [u8; 3] = [1, 12, 0];

/// Encodes `bootstrap.checkpoint` from lines of `feature=level`, as one batch in record format 2.
pub fn encoded(text: &str) -> Vec<u8> {
    let line = |(name, level): (String, String)| (None, record(&name, level.parse().unwrap_or_default()));
    batch(0, &parse(text.as_bytes()).into_iter().map(line).collect::<Vec<_>>())
}

/// The value of the record that sets a feature. It has no tagged fields.
pub(crate) fn record(name: &str, level: i16) -> Vec<u8> {
    [&FEATURE_LEVEL[..], &compact_text(name), &level.to_be_bytes(), &[0]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_cluster_gets_the_features_that_kafkas_own_tool_gives_it() {
        let of =
            |version| of_release(version).map(|(name, level)| format!("{name}={level}")).collect::<Vec<_>>().join(" ");
        let newest = "metadata.version=33 transaction.version=2 group.version=1 eligible.leader.replicas.version=1 share.version=2 streams.version=1";
        assert_eq!(of("4.4.0"), newest);
        assert_eq!(of("4.9.0"), newest, "a later release has at least these");
        assert_eq!(of("4.0.2"), "metadata.version=25 transaction.version=2 group.version=1");
        assert_eq!(of("3.9.1"), "");
    }

    #[test]
    fn a_dynamic_quorum_needs_kafka_3_9() {
        let suited = |quorum: &str| {
            let text = format!("cluster.id = 'a'\ncontroller.quorum = '{quorum}'\n[[node]]\nname = 'a'\nid = 1\n");
            let config = crate::config::read(&[("a.toml".to_owned(), text)], Some("a"), &[]).expect("valid");
            ["2.8.2", "3.6.0", "3.8.1", "3.9.0", "4.4.0"].map(|version| suits_config(&config, version).is_ok())
        };
        assert_eq!(suited("static"), [false, true, true, true, true]);
        assert_eq!(suited("dynamic"), [false, false, false, true, true]);
    }
}
