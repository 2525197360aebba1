//! Finds the old services, those that kafka-node did not start, and refuses one that the configuration does not fit.
//!
//! Effects: asks systemd; reads `/proc`, the properties, the metadata log and the owners of log files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::checks::start_facts::METADATA_LOG;
use crate::checks::{METADATA_LOG_DIR, data_directories, data_log_dir};
use crate::config::{ClusterKind, Config, QuorumKind};
use crate::machine::host::HostRoot;
use crate::machine::metadata_log;
use crate::machine::proc::NODE_TAG;
use crate::machine::programs::Programs;
use crate::model::Role;
use crate::takeover::import::logging::log_directory;
use crate::takeover::import::{self, VOTERS, effective};
use crate::takeover::running::jvms;
use crate::takeover::service::{Jvm, OldService, ServiceManager};
use crate::takeover::steps::UNIT;
use crate::takeover::surroundings::ties;

/// Returns the running services of this node that kafka-node did not start, in the order in which they start. `user` is
/// the user that runs kafka-node.
///
/// # Errors
/// One of the services cannot be taken over as it is: the reason, and what to do.
pub fn old_services(
    config: &Config,
    root: &HostRoot,
    programs: &mut dyn Programs,
    user: &str,
) -> Result<Vec<OldService>, String> {
    let mut running = jvms(&root.root).map_err(|error| error.to_string())?;
    let roles = config.this_node().roles;
    running.retain(|jvm| roles.has(jvm.role) && !jvm.environment.contains_key(NODE_TAG));
    // Beside the service with this node's data, another one of its kind is not ours.
    let has_our_data = |jvm: &Jvm| has_our_data(config, root, jvm);
    let found = Vec::from_iter(running.iter().filter(|jvm| has_our_data(jvm)).map(|jvm| jvm.role));
    running.retain(|jvm| !found.contains(&jvm.role) || has_our_data(jvm));
    running.sort_by_key(|jvm| jvm.role);
    if let Some([one, other]) = running
        .windows(2)
        .find_map(|pair| <&[Jvm; 2]>::try_from(pair).ok().filter(|[one, other]| one.role == other.role))
    {
        return Err(format!(
            "two instances of the same service run here, {one} and {other}: stop the one that kafka-node should not replace"
        ));
    }
    running.into_iter().map(|jvm| service(config, root, programs, user, jvm)).collect()
}

pub(super) fn has_our_data(config: &Config, root: &HostRoot, jvm: &Jvm) -> bool {
    let text = fs::read(root.at(&jvm.properties)).unwrap_or_default();
    let (theirs, ours) = (effective(jvm, &text), data_directories(config, jvm.role));
    import::data(jvm.role, &theirs).iter().any(|dir| ours.iter().any(|(_, path)| path == Path::new(dir)))
}

pub(super) fn is_enabled(programs: &mut dyn Programs, unit: &str) -> Result<bool, String> {
    Ok(programs.run(&["systemctl", "is-enabled", unit])?.out.trim() == "enabled")
}

/// Asks systemd about the ties of the `services`, some of which are from the record.
pub(super) fn add_ties(
    root: &HostRoot,
    programs: &mut dyn Programs,
    services: &mut [&mut OldService],
) -> Result<(), String> {
    let replaced = Vec::from_iter(services.iter().filter_map(|service| service.unit()).map(str::to_owned));
    let replaced = Vec::from_iter(replaced.iter().map(String::as_str));
    for service in services {
        let Some(now) = service.unit().map(|unit| ties(root, programs, unit, &replaced)).transpose()? else { continue };
        service.ties.get_or_insert_with(|| now.clone()).update(now);
    }
    Ok(())
}

/// The directory into which the operator's log4j file writes, if it has only files of the old user. Another one may be
/// shared with other programs.
fn own_log_directory(config: &Config, root: &HostRoot, jvm: &Jvm) -> Option<PathBuf> {
    let directory = config.log4j(jvm.role).and(log_directory(jvm)).filter(|path| !root.is_system_directory(path))?;
    let mut files = fs::read_dir(root.at(&directory)).ok()?.map(|entry| entry?.metadata());
    files.all(|file| file.is_ok_and(|file| file.is_file() && file.uid() == jvm.uid)).then_some(directory)
}

fn service(
    config: &Config,
    root: &HostRoot,
    programs: &mut dyn Programs,
    user: &str,
    jvm: Jvm,
) -> Result<OldService, String> {
    let enable = match &jvm.manager {
        ServiceManager::Other(parent) => {
            return Err(format!(
                "{parent} runs {0} (pid {1}) and may restart it after a stop: stop and disable {0} in that process manager, then run: kafka-node setup --chown && systemctl enable --now {UNIT}",
                jvm.role, jvm.pid
            ));
        }
        ServiceManager::None => None,
        ServiceManager::Unit(unit) => {
            let enabled = is_enabled(programs, unit)?;
            let linked = fs::read_link(root.at(format!("/etc/systemd/system/{unit}")));
            enabled.then(|| linked.map_or_else(|_| unit.clone(), |file| file.display().to_string()))
        }
    };
    let text = fs::read(root.at(&jvm.properties))
        .map_err(|error| format!("cannot read {}: {error}", jvm.properties.display()))?;
    let properties = effective(&jvm, &text);
    match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => {}
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => check_kraft(config, root, &jvm, &properties)?,
    }
    let mut configured = data_directories(config, jvm.role);
    let expected = configured.iter().filter(|(key, _)| *key != METADATA_LOG_DIR).map(|(_, path)| path.clone());
    let mut data: Vec<PathBuf> = import::data(jvm.role, &properties).into_iter().map(PathBuf::from).collect();
    let mut expected: Vec<PathBuf> = expected.collect();
    data.sort();
    expected.sort();
    if data != expected {
        let key = configured.first().map(|(key, _)| *key).unwrap_or_default();
        let list =
            |paths: &[PathBuf]| paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ");
        return Err(format!(
            "the data of {jvm} is in {}, but {key} is {}: correct {key}, or create the configuration with kafka-node import",
            list(&data),
            list(&expected)
        ));
    }
    configured.extend(data_log_dir(config).filter(|_| jvm.role == Role::ZooKeeper));
    if let Some((key, path)) = configured.iter().find(|(_, path)| jvm.user != user && root.is_system_directory(path)) {
        return Err(format!(
            "{key} {} is a system directory, whose owner takeover does not change: move the data to a directory below it",
            path.display()
        ));
    }
    let owned = configured.into_iter().map(|(_, path)| path).chain(own_log_directory(config, root, &jvm));
    let data = owned.map(|path| root.behind_link(&path)).filter(|_| jvm.user != user).collect();
    Ok(OldService { jvm, enable, data, ties: None })
}

/// Refuses a configuration with which the node would not find its metadata log, or not join its quorum.
fn check_kraft(config: &Config, root: &HostRoot, jvm: &Jvm, properties: &import::Effective) -> Result<(), String> {
    let combined = import::is_combined(properties);
    if combined != config.this_node().is_combined() {
        let (runs, configured) = if combined { ("one JVM", "does not") } else { ("separate JVMs", "does") };
        return Err(format!(
            "{jvm} is set up for broker and controller in {runs}, but the configuration {configured} combine them on this node: correct [controller] combined and the [[node]], or create the configuration with kafka-node import"
        ));
    }
    // The order of the log directories matters here, because the first one has the metadata log by default.
    let metadata = PathBuf::from(import::data(Role::Controller, properties).concat());
    if combined && metadata != config.controller.data_dir {
        return Err(format!(
            "the metadata log of {jvm} is in {}, but the configuration has it in {}: correct metadata.log.dir or the order of [kafka] log_dirs",
            metadata.display(),
            config.controller.data_dir.display()
        ));
    }
    let logged = metadata_log::voters(&root.at(metadata.join(METADATA_LOG))).ok().flatten();
    let mut voters: BTreeSet<i32> = logged.iter().flat_map(|log| &log.voters).map(|voter| voter.voter_id.0).collect();
    if logged.is_some() && voters.is_empty() != (config.controller.quorum == QuorumKind::Static) {
        let kind = if voters.is_empty() { "static" } else { "dynamic" };
        return Err(format!("the metadata log of {jvm} shows a {kind} quorum: set [controller] quorum = \"{kind}\""));
    }
    if let Some(list) = properties.get(VOTERS).filter(|_| config.controller.quorum == QuorumKind::Static) {
        voters.extend(list.split(',').filter_map(|voter| voter.trim().split_once('@')?.0.parse::<i32>().ok()));
    }
    // The safety check counts the configured controllers. With other voters it could allow a stop that ends the quorum.
    let configured: BTreeSet<i32> = config.nodes_with(Role::Controller).map(|node| node.controller).collect();
    if !voters.is_empty() && voters != configured {
        return Err(format!(
            "{jvm} has the voters {voters:?}, but the configuration has the controllers {configured:?}: correct the [[node]]s, or import on every node and join the files"
        ));
    }
    Ok(())
}
