//! Joins what the nodes show on their ports, this node's disks and the backups of `--from`, and lets `quorum` decide.
//!
//! Effects: through `responses`, `copy`, `disks` and `backup`, asks the other nodes and reads files; the clock.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crate::config::Config;
use crate::jvm::running_roles;
use crate::machine::clock::unix_seconds;
use crate::model::{NodeName, Role, Span};

use super::backup::{self, Manifest};
use super::copy::{self, Files};
use super::freshness::{self, Freshness};
use super::installation::VALIDITY;
use super::new_epoch::last_change;
use super::quorum::{NodeFacts, Request, decide};
use super::rebuild::BrokerDisks;
use super::site::Look;
use super::tree::Tree;
use super::{disks, order, responses, topic_znodes};

/// A file of `--from`.
#[derive(Clone, Debug)]
pub(crate) struct Given {
    pub path: PathBuf,
    pub manifest: Manifest,
}

pub(crate) type Situation = Look<Sources>;

/// What was read of the nodes' disks.
pub(crate) struct Sources {
    /// The newest copy of this node.
    pub(super) files: Files,
    /// When that has last changed, in seconds since 1970. Only for ZooKeeper.
    pub changed_at: Option<u64>,
    pub freshness: Freshness,
    /// The backups that show what other nodes have now.
    current: Vec<Given>,
    /// Of the other backups, the one with the newest metadata.
    pub earlier: Option<Given>,
    /// What the disks of each node have, or why that is unknown. With KRaft, only if no node has metadata.
    pub disks: BTreeMap<NodeName, Result<BrokerDisks, String>>,
}

pub(crate) async fn look(config: &Config, from: &[PathBuf], lost: &[NodeName]) -> Result<Situation, String> {
    if copy::lacks_snapshot(config) {
        return Err(format!(
            "ZooKeeper has no snapshot here, so it cannot start. If kafka-node backup FILE succeeds, its logs are \
                 whole: use that file with --from. In any case move {} aside first",
            copy::places(config)
        ));
    }
    let mut nodes = responses::nodes(config, lost).await;
    let (current, earlier) = sorted(config, from, &nodes)?;
    let (own, files) = copy::of_node(config)?;
    let this = &config.this_node().name;
    let mut disks = BTreeMap::new();
    let is_surviving_server = config.quorum() == Role::ZooKeeper && own.end.is_some();
    let has_no_copy = own.end.is_none() && current.iter().all(|given| given.manifest.metadata.end.is_none());
    if has_no_copy || is_surviving_server {
        disks.insert(this.clone(), disks::of_node(config));
        for Given { path, manifest } in &current {
            disks.insert(manifest.node.clone(), backup::disks_of(path));
        }
        // A broker that has run since may have had a quorum, and the others with it.
        let last_run = disks.values().flatten().map(|read| read.last_run).max().unwrap_or(0);
        for Given { path, manifest } in current.iter().filter(|given| given.manifest.made_at < last_run) {
            disks.insert(manifest.node.clone(), Err(format!("a broker has run since {} was made", path.display())));
        }
    }
    for node in &mut nodes {
        let given = current.iter().find(|given| given.manifest.node == node.name);
        node.metadata = given.map(|given| given.manifest.metadata.clone());
        node.has_unread_disks &= !disks.get(&node.name).is_some_and(Result::is_ok);
        if node.name == *this {
            node.metadata = Some(own.clone());
            node.runs_broker |= running_roles(&config.paths.state_dir).contains(&Role::Kafka);
        }
    }
    let quorum = config.quorum();
    // An interrupted command continues with the copy that it has made.
    let is_restored =
        |given: &Given| own.end.is_some_and(|end| order::has_restored(config, &given.manifest, end.epoch));
    let is_newer = |given: &Given| is_surviving_server && given.manifest.metadata.end > own.end;
    let changed_at =
        files.iter().filter(|(name, _)| name.starts_with("log.")).filter_map(|(_, log)| last_change(log)).max();
    let freshness = if earlier.as_ref().is_some_and(is_newer) {
        Freshness::Outdated
    } else if is_surviving_server && let Ok((tree, _)) = Tree::read(&files) {
        let mut on_disks = Vec::new();
        for node in config.nodes_with(Role::Kafka) {
            let read = disks.get(&node.name).into_iter().flatten();
            on_disks.extend(read.flat_map(|read| &read.replicas).map(|replica| (node.broker, replica)));
        }
        let copy = topic_znodes::leaderships(&tree, &config.ensemble.chroot);
        let lost =
            Vec::from_iter(config.nodes_with(Role::Kafka).filter(|it| lost.contains(&it.name)).map(|it| it.broker));
        freshness::judge(&copy, changed_at.unwrap_or(0), &lost, &responses::leaderships(config).await, &on_disks)
    } else {
        Freshness::Unrefuted
    };
    let request = Request {
        quorum,
        is_dynamic: config.is_dynamic(quorum),
        has_earlier: earlier.as_ref().is_some_and(|given| !is_restored(given) && !is_newer(given)),
        freshness,
    };
    let own_facts = nodes.iter().find(|node| node.name == *this).ok_or("this node has no [[node]]")?;
    let verdict = decide(request, own_facts, &nodes);
    Ok(Situation { nodes, verdict, sources: Sources { files, changed_at, freshness, current, earlier, disks } })
}

impl Sources {
    /// The files of the copy that `node` has now. Blocks.
    pub(super) fn files_of(&self, node: &NodeName) -> Result<Files, String> {
        match self.current.iter().find(|given| given.manifest.node == *node) {
            Some(given) => backup::metadata_of(&given.path),
            None => Ok(self.files.clone()),
        }
    }

    /// The backups that the same command needs again: those that have told all that was asked.
    pub(crate) fn useful_backups(&self) -> Vec<&PathBuf> {
        let is_whole = |given: &&Given| self.disks.get(&given.manifest.node).is_none_or(Result::is_ok);
        self.earlier.iter().chain(self.current.iter().filter(is_whole)).map(|given| &given.path).collect()
    }
}

/// The latest backup of each other node that was made since the quorum is gone, and the best of the rest. Blocks.
fn sorted(config: &Config, paths: &[PathBuf], nodes: &[NodeFacts]) -> Result<(Vec<Given>, Option<Given>), String> {
    let mut all = Vec::new();
    for path in paths {
        let manifest = backup::manifest_of(path)?;
        if manifest.cluster == config.cluster && manifest.quorum == Role::ZooKeeper && config.uses_controllers() {
            return Err(format!("{} is from before the migration to KRaft: leave it out", path.display()));
        }
        if !manifest.is_of(config) {
            let Manifest { node, cluster, .. } = manifest;
            return Err(format!("{} is a backup of {node} in another cluster ({cluster})", path.display()));
        }
        all.push(Given { path: path.clone(), manifest });
    }
    // Of two within a second, the one without metadata was made after that was moved aside.
    all.sort_by_key(|given| (std::cmp::Reverse(given.manifest.made_at), given.manifest.metadata.end));
    let mut current: Vec<Given> = Vec::new();
    let mut earlier: Vec<Given> = Vec::new();
    for given in all {
        let Manifest { node, made_at, had_quorum, metadata, .. } = &given.manifest;
        let age = unix_seconds().saturating_sub(*made_at);
        let other = nodes.iter().find(|it| it.name == *node && *node != config.this_node().name);
        let is_lost = other.is_some_and(|it| it.is_lost);
        // It may have been made during a stop of the cluster, before the loss.
        let is_outdated =
            metadata.member_end.is_some() && other.is_some_and(|it| it.has_empty_member() || it.seems_empty);
        let is_recent = !had_quorum && age <= VALIDITY && !is_outdated;
        let is_wanted = other.is_some() && !is_lost && current.iter().all(|it| it.manifest.node != *node);
        if is_lost && is_recent && metadata.end.is_none() {
            return Err(format!(
                "--lost gives up the disks of {node}, but --from shows them: leave out one of the two"
            ));
        } else if is_wanted && is_recent {
            current.push(given);
        } else if metadata.end.is_some() {
            earlier.push(given);
        } else if is_wanted {
            return Err(format!(
                "{} has no metadata, and is too old ({}) to show what the disks have: make a new backup on {node}",
                given.path.display(),
                Span(Duration::from_secs(age))
            ));
        }
    }
    Ok((current, earlier.into_iter().max_by_key(|given| given.manifest.metadata.end)))
}
