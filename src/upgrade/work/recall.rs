//! A node without the file `release` finds out what an upgrade has chosen for it: a replaced machine, or one that has
//! lost its `state_dir`. Otherwise it would start the release in `[kafka] home`, which may be the one before the
//! upgrade, or a ZooKeeper server that the cluster no longer has.
//!
//! Effects: reads the shared documents and asks a broker; reads and writes the files of `choose`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::time::Duration;

use crate::client::kafka::bootstrap::connect_to_any;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::store::{Store, StoreError, Trust};
use crate::config::{ClusterKind, Config};
use crate::machine::deadline::{Deadline, poll};
use crate::machine::host::{HostRoot, facts, has_release, releases};
use crate::machine::node_release::{chosen_file, chosen_release, last_run};
use crate::model::{MigrationPhase, Release, Role, Version};
use crate::upgrade::stages::document::{Upgrade, UpgradeDoc};

use super::choose::{copy_to_data, own, read_from_data, save};

/// Between two tries to read the upgrade.
const PAUSE: Duration = Duration::from_millis(250);

/// Writes the file `release` before a start if it is missing, and returns the release if it did. `ask_cluster` returns
/// the result of [`from_cluster`]. Blocks.
pub fn recall(config: &Config, ask_cluster: impl FnOnce() -> Option<Release>) -> io::Result<Option<Release>> {
    if chosen_file(config).exists() {
        // An earlier kafka-node made no copies.
        chosen_release(config).inspect(|release| copy_to_data(config, release));
        return Ok(None);
    }
    let in_data = read_from_data(config);
    let in_home = facts(config, &HostRoot::machine()).ok().and_then(|facts| facts.kafka.kafka).unwrap_or_default();
    let last = last_run(config).map(|last| last.release);
    // Most nodes have never seen an upgrade, and their start does not wait for the cluster.
    let has_later = releases(config).iter().any(|release| Version::of(release) > Version::of(&in_home));
    let has_run = |role: Role| config.paths.state_dir.join(role.as_str()).exists();
    let main_role = if config.this_node().roles.kafka { Role::Kafka } else { Role::Controller };
    let is_new = config.uses_controllers() && !has_run(main_role);
    let may_have_lost_it = in_data.is_some() || is_new || has_later && last.as_ref() != Some(&in_home);
    let asked = (may_have_lost_it && config.nodes.len() > 1).then(ask_cluster).flatten();
    let asked = asked.filter(|asked| own(config, in_data.as_ref()).contradiction(asked).is_none());
    let release = asked.and_then(|asked| adopted(asked, &in_home)).or_else(|| adopted(in_data?, &in_home));
    release.map(|release| save(config, &release).map(|()| release)).transpose()
}

/// What the node takes over of the release that was `found`. An operator may have installed a later one by hand since
/// that upgrade.
fn adopted(found: Release, in_home: &str) -> Option<Release> {
    match (found.phase(), Version::of(&found.kafka) > Version::of(in_home)) {
        (None, false) => None,
        (Some(MigrationPhase::Done), false) => Some(Release { kafka: in_home.to_owned(), ..found }),
        (_, true) | (Some(_), false) => Some(found),
    }
}

/// What this node runs according to the last upgrade of the cluster, within `limit`. `None` if there was none, or if
/// the cluster does not respond.
pub async fn from_cluster(config: &Config, limit: Duration) -> Option<Release> {
    // During and after a migration the documents may be in either place, whatever the configuration says.
    let mut places = vec![config.clone()];
    let (deadline, last_try) = (Deadline::after(limit / 3), Deadline::after(limit * 2 / 3));
    if config.uses_zookeeper()
        && let Ok(mut broker) = connect_to_any(config, deadline, |_| true).await
        && broker.features(deadline.left()).await.is_ok_and(|features| features.contains_key("metadata.version"))
        && let Some(id) = broker.metadata(Some(&[]), deadline.left()).await.ok().and_then(|cluster| cluster.id)
    {
        places.extend(config.origin.in_phase(Some((MigrationPhase::Done, id))).config());
    }
    let read = async || {
        for place in &places {
            let store = Store::of(place);
            let read = own_release(config, &store, limit / 3).await;
            store.close().await;
            if let Ok(release) = read {
                return Ok(release);
            }
            // A new cluster has had no upgrade.
            if store.zookeeper().is_some_and(|session| session.lacks_chroot()) {
                return Ok(Default::default());
            }
        }
        Err(())
    };
    // ZooKeeper refuses sessions during an election, and the stop of this node may have caused one.
    match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => poll(last_try, PAUSE, read).await,
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => read().await,
    }
    .ok()?
}

/// An upgrade without a signature may be older than the key. But a client may have written it too, so it must not keep
/// the node from starting with a release that does not exist.
async fn own_release(config: &Config, store: &Store, limit: Duration) -> Result<Option<Release>, StoreError> {
    let read = async |trust| {
        let (doc, roll) = store.trusting(trust).read_with_roll::<UpgradeDoc>(limit).await?;
        Ok::<_, StoreError>(doc.upgrade.and_then(|upgrade| release_in(config, &upgrade, roll.as_ref())))
    };
    match read(Trust::Signed).await {
        Ok(Some(release)) => return Ok(Some(release)),
        Err(error) if !error.is_unsigned() => return Err(error),
        Ok(None) | Err(_) => {}
    }
    Ok(read(Trust::Any).await?.filter(|release| is_usable(config, release)))
}

/// Before the end of an upgrade the cluster still admits the former release, so a new node that lacks the one of the
/// others starts all the same.
fn release_in(config: &Config, upgrade: &Upgrade, roll: Option<&RollDoc>) -> Option<Release> {
    let of_others = || upgrade.release_for_new_node().filter(|release| is_usable(config, release)).cloned();
    upgrade.release_of(&config.this_node().name, roll).or_else(of_others)
}

fn is_usable(config: &Config, release: &Release) -> bool {
    // Without its phase, the node would start a ZooKeeper server that the cluster no longer has.
    let needs_phase = release.migration.is_some() && config.uses_zookeeper();
    needs_phase || has_release(config, &release.kafka)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_added_while_an_upgrade_waits_takes_the_release_of_the_others_if_it_has_that() {
        let root = tempfile::tempdir().expect("a directory");
        let text = format!("[[node]]\nname = 'new'\nid = 2\n[kafka]\nhome = '{}/kafka'\n", root.path().display());
        let config = crate::config::read(&[("a.toml".to_owned(), text)], Some("new"), &[]).expect("valid");
        let release = Release { kafka: "3.9.1".to_owned(), protocol: Some("2.6".to_owned()), migration: None };
        let to = Release { protocol: Some("3.9".to_owned()), ..release.clone() };
        let upgrade = Upgrade::plan(to, vec![("old".to_owned(), release.clone())], false, 3600);
        assert_eq!(release_in(&config, &upgrade, None), None);
        let libs = root.path().join("kafka-3.9.1/libs");
        std::fs::create_dir_all(&libs)
            .and_then(|()| std::fs::write(libs.join("kafka_2.13-3.9.1.jar"), ""))
            .expect("made");
        assert_eq!(release_in(&config, &upgrade, None), Some(release));
    }

    #[test]
    fn a_later_release_in_home_stays_but_a_migration_is_always_taken_over() {
        let taken = |kafka: &str, phase: Option<MigrationPhase>, in_home| {
            let migration =
                phase.map(|phase| crate::model::Migration { phase, cluster: "id".to_owned(), bridge: None });
            adopted(Release { kafka: kafka.to_owned(), protocol: None, migration }, in_home)
                .map(|it| (it.phase(), it.kafka))
        };
        let (done, copying) = (Some(MigrationPhase::Done), Some(MigrationPhase::Copying));
        assert_eq!(taken("3.9.1", None, "2.6.0"), Some((None, "3.9.1".to_owned())));
        assert_eq!(taken("3.9.1", None, "3.9.2"), None);
        assert_eq!(taken("4.0.0", done, "4.4.0"), Some((done, "4.4.0".to_owned())));
        assert_eq!(taken("3.9.1", copying, "3.9.1"), Some((copying, "3.9.1".to_owned())));
    }
}
