//! Sets and removes the throttle of a rescued broker. That goes through the quorum, because no broker accepts a setting
//! for another one. During a migration no throttle is set. Only for short-lived processes.
//!
//! Effects: lists the log directories; reads and changes settings in ZooKeeper or at the active controller.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

pub(crate) use kafka_node_core::space::catch_up::is_own;
use kafka_node_core::space::catch_up::{self, Edit, Values, key};

use crate::client::kafka::quorum::{self, Controller};
use crate::client::kafka::settings::Operation;
use crate::client::zookeeper::config_znode::ConfigZnode;
use crate::client::zookeeper::quotas::edit_entity;
use crate::client::zookeeper::znode::read_all;
use crate::config::{ClusterKind, Config};
use crate::machine::deadline::Deadline;
use crate::model::BrokerId;
use crate::model::settings::{Resource, Settings};
use crate::start_guard::copies::partition_of;
use crate::start_guard::metadata;

use super::quota_store::{ask, own_broker};
use super::reserve;

/// For [`end`]. What is left after this time is done by the next call.
pub(crate) const LIMIT: Duration = Duration::from_secs(15);

pub(super) async fn begin(config: &Config, deadline: Deadline) -> Result<(), String> {
    let directories = &config.kafka.log_dirs;
    let entries = directories.iter().filter_map(|it| fs::read_dir(it).ok()).flatten().flatten();
    let replicas = BTreeSet::from_iter(entries.filter_map(|it| partition_of(it.file_name().to_str()?)));
    let free = directories.iter().filter_map(|it| Some(reserve::room_of(it).ok()?.free)).min().unwrap_or(0);
    let values = read(config, deadline).await?;
    write(config, &catch_up::begin(config.this_node().broker, &values, &replicas, free), deadline).await
}

/// This follows each start, because the machine may have been replaced since the rescue.
pub(crate) async fn end(config: &Config) -> Result<(), String> {
    let deadline = Deadline::after(LIMIT);
    if !has_rate(config, deadline).await? {
        return Ok(());
    }
    end_in_quorum(config, deadline).await
}

/// As [`end`], also while this node's broker is down, or does not admit kafka-node.
pub(crate) async fn end_in_quorum(config: &Config, deadline: Deadline) -> Result<(), String> {
    let edits = catch_up::end(config.this_node().broker, &read(config, deadline).await?);
    if edits.is_empty() { Ok(()) } else { write(config, &edits, deadline).await }
}

/// Much cheaper than [`read`].
async fn has_rate(config: &Config, deadline: Deadline) -> Result<bool, String> {
    let me = Resource::Broker(config.this_node().broker);
    let rate = key(&me);
    if config.uses_zookeeper() {
        return Ok(read_znodes(config, &[config.this_node().broker], false, deadline)
            .await?
            .iter()
            .any(|(_, it)| it.contains_key(rate)));
    }
    let mut broker = own_broker(config, deadline).await?;
    let levels = broker.settings(&[me], &[rate], deadline.left()).await.map_err(|error| error.to_string())?;
    Ok(levels.iter().any(|it| it.broker.contains_key(rate)))
}

async fn read(config: &Config, deadline: Deadline) -> Result<Values, String> {
    Ok(catch_up::values_of(&stored_settings(config, &[config.this_node().broker], deadline).await?))
}

/// The dynamic settings of these brokers, running or not, and of the topics, as the quorum has them.
pub(crate) async fn stored_settings(
    config: &Config,
    brokers: &[BrokerId],
    deadline: Deadline,
) -> Result<BTreeMap<Resource, Settings>, String> {
    if config.uses_zookeeper() {
        return Ok(read_znodes(config, brokers, true, deadline).await?.into_iter().collect());
    }
    let image = metadata::committed(config, deadline).await?;
    let mut all = BTreeMap::from_iter(brokers.iter().map(|id| (Resource::Broker(*id), image.settings_of(*id))));
    all.extend(image.into_topic_settings().into_iter().map(|(name, it)| (Resource::Topic(name), it)));
    Ok(all)
}

async fn read_znodes(
    config: &Config,
    brokers: &[BrokerId],
    with_topics: bool,
    deadline: Deadline,
) -> Result<Vec<(Resource, Settings)>, String> {
    let read = ask(config, deadline, |client, _| async move {
        client.sync("/config").await?;
        let topics = if with_topics { client.list_children("/config/topics").await? } else { Vec::new() };
        let mut resources = Vec::from_iter(brokers.iter().copied().map(Resource::Broker));
        resources.extend(topics.into_iter().map(Resource::Topic));
        let paths = Vec::from_iter(resources.iter().map(ConfigZnode::path));
        let znodes = paths.iter().zip(read_all(&client, &paths).await?);
        let settings = znodes.map(|(path, znode)| ConfigZnode::parse(path, &znode.data).unwrap_or_default().config);
        Ok(resources.into_iter().zip(settings).collect())
    });
    read.await
}

async fn write(config: &Config, edits: &[(Resource, Edit)], deadline: Deadline) -> Result<(), String> {
    match config.kind {
        ClusterKind::ZooKeeper => write_znodes(config, edits, deadline).await,
        ClusterKind::Kraft { .. } => write_to_controller(config, edits, deadline).await,
        ClusterKind::ZooKeeperInMigration(_) | ClusterKind::KraftInMigration(_) => Ok(()),
    }
}

async fn write_znodes(config: &Config, edits: &[(Resource, Edit)], deadline: Deadline) -> Result<(), String> {
    let written = ask(config, deadline, |client, protects| async move {
        for (resource, edit) in edits {
            let path = ConfigZnode::path(resource);
            // The directory may be that of a deleted topic.
            if matches!(resource, Resource::Broker(_)) || client.check_stat(&path).await?.is_some() {
                let name = path.trim_start_matches("/config/");
                edit_entity(&client, name, key(resource), &|value| edit.apply(value), protects).await?;
            }
        }
        Ok(())
    });
    written.await
}

async fn write_to_controller(config: &Config, edits: &[(Resource, Edit)], deadline: Deadline) -> Result<(), String> {
    let controllers = Controller::all(config);
    let mut controller = quorum::leading(&controllers, deadline.left() / 2).await?.client();
    for (resource, edit) in edits {
        let (operation, value) = match edit {
            Edit::Set(value) => (Operation::Set, Some(value)),
            Edit::Add(list) => (Operation::Append, Some(list)),
            Edit::Remove(list) => (Operation::Subtract, Some(list)),
            Edit::Delete => (Operation::Set, None),
        };
        match controller.alter_key(resource, key(resource), operation, value.cloned(), deadline.left()).await {
            // A policy that forbids throttles must not hold back the broker. No list is set without the rate.
            Err(error) if error.is_refusal() && matches!(edit, Edit::Set(_)) => break,
            Err(error) if error.is_refusal() && matches!(edit, Edit::Add(_)) => {}
            result => result.map_err(|error| error.to_string())?,
        }
    }
    Ok(())
}
