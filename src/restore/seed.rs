//! Makes the files with which the new quorum begins, and lets the installed release read them.
//!
//! With KRaft, a real controller runs on a private copy. It has an address that cannot be bound, and tries to bind it
//! only after it has become the leader and has loaded all metadata. So it opens no port, and its error is the proof.
//!
//! Effects: reads files and random bytes; runs Java for some seconds, in a temporary directory; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;

use crate::checks::preflight::{METADATA_LOG, controller_log};
use crate::config::Config;
use crate::jvm::files::random;
use crate::jvm::rehearsal::{PIPE, java};
use crate::machine::clock::unix_seconds;
use crate::machine::scratch::Scratch;
use crate::membership::voters::directory;
use crate::model::{DirectoryId, Role, Version};
use crate::plan::records::Voter;
use crate::plan::{Plan, ServiceSpec};
use crate::recovery::copies::LogEnd;
use crate::recovery::metadata::{batches, values};

use super::appendix::{self, new_epoch, next_producer_id, transaction_log};
use super::copy::{self, Copy, Files};
use super::quorum::Seed;

/// The releases of Kafka whose metadata log is known.
const KNOWN: RangeInclusive<(u32, u32)> = (3, 6)..=(4, 4);
const JAVA_LIMIT: Duration = Duration::from_secs(180);
/// Neither an address nor a name.
const NO_HOST: &str = "[:::]";
const BIND_FAILED: &str = "failed to bind";
const LOG_READER: &str = "org.apache.zookeeper.server.persistence.TxnLogToolkit";
const ONE_TRANSACTION: &str = "EOF reached after 1 txns";

/// What the member gets.
pub(crate) struct Prepared {
    /// For a controller the whole log; for ZooKeeper, what is added.
    pub copy: Copy,
    /// The directory of the only voter of a dynamic quorum.
    pub directory: Option<DirectoryId>,
}

/// Fails if kafka-node does not know how this release stores its metadata.
pub(crate) fn require_known_release(plan: &Plan) -> Result<(), String> {
    let release = plan.facts.kafka.kafka.as_deref().unwrap_or("of this node");
    if plan.config.uses_controllers() && !Version::of(release).line().is_some_and(|line| KNOWN.contains(&line)) {
        let ((major, minor), (last_major, last_minor)) = KNOWN.into_inner();
        return Err(format!(
            "recover knows the metadata of Kafka {major}.{minor} to {last_major}.{last_minor}, but not that of Kafka \
             {release}: update kafka-node"
        ));
    }
    Ok(())
}

/// `files` are those of the newest copy. Blocks.
pub(crate) fn prepare(plan: &Plan, seed: &Seed, files: Files) -> Result<Prepared, String> {
    let config = &plan.config;
    let service = plan.service(config.quorum()).ok_or("this node has no quorum member")?;
    let (scratch, time) = (Scratch::create()?, unix_seconds().cast_signed() * 1000);
    let epoch = new_epoch(seed.end.epoch.max(latest_epoch(config)))?;
    if config.quorum() == Role::ZooKeeper {
        let (name, bytes, end) = transaction_log(epoch, time);
        let files = vec![(name, bytes)];
        let_zookeeper_read(service, &scratch.0, &files)?;
        return Ok(Prepared { copy: Copy { files, end }, directory: None });
    }

    // The files may have come from another machine.
    let log = scratch.0.join(METADATA_LOG);
    write_all(&log, &files)?;
    let mut copy = copy::of_log(&log).ok().flatten().filter(|copy| copy.end == seed.end).ok_or_else(|| {
        format!("the copy of {} is damaged: make a new backup there, and copy it as a binary file", seed.node)
    })?;
    let own = match directory::read(config) {
        Some(id) => id,
        None => DirectoryId::from_random(random().map_err(|failure| failure.to_string())?),
    };
    let voter = seed.is_dynamic.then(|| Voter::of(config, config.this_node(), own));
    let (added, end) = appendix::batches(copy.end.offset, epoch, time, voter.as_ref(), last_producer_id(&copy.files));
    copy.files.last_mut().ok_or("the copy has no log")?.1.extend(added);
    copy.end = end;
    fs::remove_dir_all(&log).map_err(|error| format!("{}: {error}", log.display()))?;
    write_all(&log, &copy.files)?;
    let_kafka_read(config, service, &scratch.0, own, seed.is_dynamic)?;
    require_whole(&log, end)?;
    Ok(Prepared { copy, directory: seed.is_dynamic.then_some(own) })
}

/// The epoch of the member's last election, which is higher than that of its log if none was won.
fn latest_epoch(config: &Config) -> i32 {
    if config.quorum() == Role::ZooKeeper {
        let text = fs::read_to_string(copy::zookeeper_directories(config).0.join("acceptedEpoch"));
        return text.ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0);
    }
    let text = fs::read(controller_log(config).join("quorum-state")).unwrap_or_default();
    let state: serde_json::Value = serde_json::from_slice(&text).unwrap_or_default();
    state["leaderEpoch"].as_i64().and_then(|epoch| epoch.try_into().ok()).unwrap_or(0)
}

fn last_producer_id(files: &Files) -> i64 {
    let all = files.iter().flat_map(|(_, bytes)| batches(Bytes::copy_from_slice(bytes)));
    let records = all.flat_map(|(_, batch)| values(batch).unwrap_or_default());
    records.filter_map(|value| next_producer_id(&value)).max().unwrap_or(0)
}

fn write_all(directory: &Path, files: &Files) -> Result<(), String> {
    let write = || -> io::Result<()> {
        fs::create_dir_all(directory)?;
        files.iter().try_for_each(|(name, bytes)| fs::write(directory.join(name), bytes))
    };
    write().map_err(|error| format!("cannot write to {}: {error}; TMPDIR names another place", directory.display()))
}

fn let_zookeeper_read(service: &ServiceSpec, scratch: &Path, files: &Files) -> Result<(), String> {
    write_all(scratch, files)?;
    for (name, _) in files {
        let output = java(service, None, &[LOG_READER, &scratch.join(name).to_string_lossy()], "", JAVA_LIMIT)?;
        if !output.is_ok() || !output.out.contains(ONE_TRANSACTION) || output.err.contains("CRC") {
            return Err(format!("ZooKeeper cannot read the new transaction log: {}", output.summary()));
        }
    }
    Ok(())
}

fn let_kafka_read(
    config: &Config,
    service: &ServiceSpec,
    scratch: &Path,
    directory: DirectoryId,
    is_dynamic: bool,
) -> Result<(), String> {
    let (id, listener) = (config.this_node().controller, &config.controller.listener.name);
    let cluster = config.cluster_id().unwrap_or_default();
    let identity = format!("version=1\ncluster.id={cluster}\nnode.id={id}\ndirectory.id={directory}\n");
    write_all(scratch, &vec![("meta.properties".to_owned(), identity.into_bytes())])?;
    let voters = match is_dynamic {
        true => format!("controller.quorum.bootstrap.servers={NO_HOST}:1"),
        false => format!("controller.quorum.voters={id}@{NO_HOST}:1"),
    };
    // The authorizer makes the listener wait for the metadata.
    let properties = format!(
        "process.roles=controller\nnode.id={id}\nlog.dirs={}\n{voters}\ncontroller.listener.names={listener}\n\
         listeners={listener}://{NO_HOST}:1\nlistener.security.protocol.map={listener}:PLAINTEXT\n\
         early.start.listeners=\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n",
        crate::plan::properties::escape_value(&scratch.to_string_lossy())
    );
    let refused = |why: String| format!("Kafka does not start with the new metadata: {why}");
    let output =
        java(service, Some("-Xmx2g"), &[service.main_class, PIPE], &properties, JAVA_LIMIT).map_err(refused)?;
    if output.out.contains(BIND_FAILED) || output.err.contains(BIND_FAILED) {
        return Ok(());
    }
    let first_error = output.out.lines().chain(output.err.lines()).find(|line| line.contains("Exception"));
    Err(refused(first_error.map_or_else(|| output.summary(), str::to_owned)))
}

/// Kafka cuts off a batch that it cannot read, and a static quorum would have started without it.
fn require_whole(log: &Path, end: LogEnd) -> Result<(), String> {
    match copy::of_log(log) {
        Ok(Some(copy)) if copy.end.epoch > end.epoch && copy.end.offset > end.offset => Ok(()),
        Ok(_) => Err("Kafka has not continued the new metadata log".to_owned()),
        Err(error) => Err(format!("Kafka has left a metadata log that cannot be read: {error}")),
    }
}
