//! Examines the machine before a start, for `kafka-node run`; `checks` judges the facts. This module only reads: it
//! creates, changes and removes nothing.
//!
//! The functions block for about two seconds at most: an operation that can hang (a name server, a file server) runs on
//! its own thread, which is abandoned if it does not return.
//!
//! Effects: reads `/proc` and the data directories, binds ports for a moment, and resolves names; on separate threads
//! if this may hang.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::unistd::{AccessFlags, access};

use crate::config::{Config, METADATA_DIR, QuorumKind};
use crate::machine::background::spawn;
use crate::machine::capacity::Capacity;
use crate::machine::capped;
use crate::machine::deadline::Deadline;
use crate::machine::host::{HostRoot, uptime};
use crate::machine::names;
use crate::machine::{Fact, last_start, metadata_log, mounts, sockets};
use crate::model::{Role, Roles, without_brackets};
use crate::plan::{Plan, properties};

use super::data_files::{ZooKeeperFiles, damaged_epochs, entries, file_defects, is_partition, name, not_partitions};
use super::directory_check::DirectoryCheck;
use super::settings::LogBeside;
use super::{
    DATA_LOG_DIR, Defect, DirectoryFacts, DirectoryState, Finding, Guard, LOOPBACK_CODE, METADATA_LOG_DIR, MOUNTS,
    OwnAddress, ServiceFacts, Space, VOTERS, Weight, binds, data_directories, data_log_dir, identity_file, is_blank,
    is_safe_change, voters,
};

pub(crate) use crate::machine::mounts::unmounted;

/// Time limit for all checks together.
const LIMIT: Duration = Duration::from_secs(2);
/// The directory of KRaft's metadata log.
pub(crate) const METADATA_LOG: &str = "__cluster_metadata-0";

/// Examines this machine for a start of `role`.
pub fn examine(plan: &Plan, role: Role) -> ServiceFacts {
    examine_below(&HostRoot::machine(), plan.config_of(role), role, LIMIT)
}

/// Examines the machine below `root` for a start of `role`, within `limit`.
pub fn examine_below(root: &HostRoot, config: &Config, role: Role, limit: Duration) -> ServiceFacts {
    begin(root, config, role)(Deadline::after(limit))
}

/// Examines only the data directories of `role` that `wanted` selects.
pub fn directories(config: &Config, role: Role, wanted: impl Fn(&Path) -> bool) -> Vec<DirectoryFacts> {
    begin_directories(&HostRoot::machine(), config, role, ignored(config), wanted)(Deadline::after(LIMIT))
}

/// The file that records the voters at the last start of `role`, if the configuration changes too many of them in one
/// step.
pub fn changed_voters(config: &Config, role: Role) -> Option<PathBuf> {
    let record = config.paths.state_dir.join(role.as_str()).join(VOTERS);
    let is_safe = match capped::read_to_string(&record, capped::SHORT) {
        // As with a damaged record, no former voter is known.
        Err(error) if error.kind() == ErrorKind::FileTooLarge => false,
        before => is_safe_change(&before.unwrap_or_default(), &voters(config, role)),
    };
    // The voters of a dynamic quorum do not follow the configuration.
    let directory = &config.controller.data_dir;
    let is_dynamic = config.controller.quorum == QuorumKind::Dynamic
        && (static_voters(directory).is_none() || has_become_dynamic(directory));
    let is_member = config.this_node().roles.has(role) && !is_dynamic && !config.is_outside_ensemble();
    (is_member && !is_safe).then_some(record)
}

/// The file in which Kafka lists the voters of a static quorum, and their ids, if `directory` has the metadata log.
fn static_voters(directory: &Path) -> Option<(PathBuf, Vec<i64>)> {
    let path = directory.join(METADATA_LOG).join("quorum-state");
    let state: serde_json::Value = serde_json::from_slice(&content(&path).ok()??).ok()?;
    let ids: Vec<i64> = state["currentVoters"].as_array()?.iter().filter_map(|it| it["voterId"].as_i64()).collect();
    (!ids.is_empty()).then_some((path, ids))
}

/// Whether the metadata log in `directory` has the voters. Kafka keeps those of [`static_voters`] until it next changes
/// its state in an election.
fn has_become_dynamic(directory: &Path) -> bool {
    metadata_log::voters(&directory.join(METADATA_LOG)).is_ok_and(|found| found.is_some_and(|it| !it.voters.is_empty()))
}

/// The file that shows that this node's controller had another JVM than the configuration gives it. It would then vote
/// with the broker's copy of the metadata, or with none, in a second quorum.
pub fn changed_jvms(config: &Config) -> Option<PathBuf> {
    let (node, copy) = (config.this_node(), controller_copy(config));
    let stored = properties::parse(&content(&copy).ok()??);
    let was_combined = stored.iter().find(|(key, _)| key == "node.id")?.1 == node.broker.to_string();
    (node.roles == Roles::COMBINED && was_combined != node.is_combined()).then_some(copy)
}

/// The broker's metadata log, if the broker has voted with it: its JVM was a controller too. That shows a change of
/// `[controller] combined` on a node without a record in `state_dir`.
fn log_of_combined(config: &Config) -> Option<PathBuf> {
    let node = config.this_node();
    let (id, has_broker) = (i64::from(node.broker.0), node.roles.kafka);
    let mut directories = data_directories(config, Role::Kafka).into_iter().map(|(_, path)| path);
    let has_voted = move |path: &PathBuf| static_voters(path).is_some_and(|(_, ids)| ids.contains(&id));
    // A disk of the broker may hang, and must not hold back the controller.
    let found = has_broker.then(|| spawn(move || directories.find(has_voted)))?.wait(Deadline::after(LIMIT / 2))??;
    Some(found.join(METADATA_LOG))
}

/// The copy of the controller's `meta.properties` in `state_dir`.
fn controller_copy(config: &Config) -> PathBuf {
    config.paths.state_dir.join(Role::Controller.as_str()).join(identity_file(Role::Controller))
}

/// Whether a log directory has a partition or a copy of the metadata log. One that cannot be read may have them.
pub(crate) fn has_partitions(config: &Config) -> bool {
    let has = |directory: &PathBuf| {
        !entries(directory)
            .is_ok_and(|all| !all.iter().any(|it| is_partition(name(it)) && !name(it).ends_with("-delete")))
    };
    config.kafka.log_dirs.iter().any(has)
}

/// The directory of the metadata log of this node's controller.
pub(crate) fn controller_log(config: &Config) -> PathBuf {
    let own = config.this_node().member_properties.iter().rfind(|property| property.key == "metadata.log.dir");
    own.map_or(config.controller.data_dir.clone(), |property| property.value.trim().into()).join(METADATA_LOG)
}

/// Whether the quorum member `role` has never run with its data directory. An unreadable directory is not empty.
pub(crate) fn is_member_empty(config: &Config, role: Role) -> bool {
    let lacks = |path: PathBuf, starts: &str| {
        entries(&path).is_ok_and(|files| !files.iter().any(|file| name(file).starts_with(starts)))
    };
    if role == Role::Controller {
        return lacks(controller_log(config), "");
    }
    let logs = data_log_dir(config).map_or(config.zookeeper.data_dir.clone(), |(_, path)| path);
    lacks(config.zookeeper.data_dir.join("version-2"), "snapshot.") && lacks(logs.join("version-2"), "log.")
}

/// The directory with the metadata log of this node's controller, if the configured one has none: a log directory of
/// its JVM, or the directory of its last start. A disk that does not respond counts as one without the log.
pub(crate) fn metadata_log_elsewhere(config: &Config) -> Option<PathBuf> {
    if !is_member_empty(config, Role::Controller) {
        return None;
    }
    let (node, deadline) = (config.this_node(), Deadline::after(LIMIT / 2));
    let log_dirs = config.kafka.log_dirs.iter().filter(|_| node.is_combined()).cloned();
    let mut looks = Vec::new();
    for path in log_dirs.chain(former_metadata_dir(config)) {
        let cluster = config.cluster_id().map(str::to_owned);
        looks.push(spawn(move || has_log_of(&path, cluster.as_deref()).then_some(path)));
    }
    looks.iter().find_map(|look| look.wait(deadline)?)
}

/// The other directory in which a controller without data last started, and its mount point if that is not mounted.
pub(crate) fn unmounted_log(root: &HostRoot, config: &Config) -> Option<(PathBuf, String)> {
    let former = former_metadata_dir(config).filter(|former| *former != config.controller.data_dir)?;
    let point = unmounted(root, &former).filter(|_| is_member_empty(config, Role::Controller))?;
    Some((former, point))
}

fn former_metadata_dir(config: &Config) -> Option<PathBuf> {
    let (_, last) = last_start::read(&config.paths.state_dir, config.this_node().jvm_with(Role::Controller).name())?;
    let value = |key: &str| last.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.trim());
    let former = value(METADATA_DIR).or_else(|| value("log.dirs")?.split(',').next())?;
    value("process.roles")?.contains("controller").then(|| PathBuf::from(former))
}

/// Which metadata log `directory` has, compared with the one in `beside`.
pub(crate) fn log_beside(directory: &Path, beside: &Path) -> LogBeside {
    let id = |path: &Path| fs::metadata(path.join(METADATA_LOG)).ok().map(|it| (it.dev(), it.ino()));
    match entries(&directory.join(METADATA_LOG)) {
        Ok(_) if id(directory).is_some() && id(directory) == id(beside) => LogBeside::Same,
        Ok(files) if !files.is_empty() => LogBeside::Other,
        Ok(_) | Err(_) => LogBeside::None,
    }
}

/// Whether `directory` has a metadata log, and does not belong to another cluster.
fn has_log_of(directory: &Path, cluster: Option<&str>) -> bool {
    let meta = content(&directory.join(identity_file(Role::Controller))).ok().flatten().unwrap_or_default();
    let is_foreign = properties::parse(&meta).iter().any(|(key, id)| key == "cluster.id" && Some(id.trim()) != cluster);
    !is_foreign && entries(&directory.join(METADATA_LOG)).is_ok_and(|files| !files.is_empty())
}

/// The partitions in the former log directory `removed` that none of the configured ones has, by topic and index.
pub(crate) fn left_behind(config: &Config, removed: &Path) -> Vec<(String, i32)> {
    let is_kept = |name: &str| config.kafka.log_dirs.iter().any(|directory| directory.join(name).exists());
    let mut found = entries(removed).unwrap_or_default();
    found
        .retain(|path| is_partition(name(path)) && name(path) != METADATA_LOG && path.is_dir() && !is_kept(name(path)));
    found.sort();
    let parts = found.iter().filter_map(|path| name(path).rsplit_once('-'));
    parts.filter_map(|(topic, index)| Some((topic.to_owned(), index.parse().ok()?))).collect()
}

/// Starts all queries at once. The returned function waits for their results until a deadline.
pub(crate) fn begin(root: &HostRoot, config: &Config, role: Role) -> impl FnOnce(Deadline) -> ServiceFacts {
    let ignored = ignored(config);
    let directories = begin_directories(root, config, role, ignored.clone(), |_| true);
    let binds = binds(config, role);
    let mut hosts: Vec<String> = binds.iter().map(|(_, at)| at.host.clone()).collect();
    hosts.sort_unstable();
    hosts.dedup();
    let own_addresses: Vec<_> = hosts
        .into_iter()
        .map(|host| {
            let name = host.clone();
            (host, spawn(move || own_address(&name)))
        })
        .collect();
    // A quorum member resolves the addresses of the other members when it starts.
    let this = &config.this_node().name;
    let others = config.nodes_with(role).filter(|node| role != Role::Kafka && node.name != *this);
    let peers: Vec<_> = others
        .map(|node| {
            let address = node.address.clone();
            (node.name.clone(), spawn(move || resolve(&address).is_ok_and(|addresses| !addresses.is_empty())))
        })
        .collect();

    move |deadline| {
        let unresolved = peers.into_iter().filter(|(_, answer)| !answer.wait(deadline).unwrap_or(false));
        let ports: Vec<u16> = binds.into_iter().map(|(_, at)| at.port).collect();
        let own_addresses: Vec<_> = own_addresses
            .into_iter()
            .map(|(host, answer)| (host, answer.wait(deadline).unwrap_or(OwnAddress::Unanswered)))
            .collect();
        let mut listeners = sockets::listeners(root, &ports);
        listeners.retain(|it| it.address != Ipv6Addr::UNSPECIFIED || !is_free_in_ipv4(&own_addresses, it.port));
        ServiceFacts {
            directories: directories(deadline),
            own_addresses,
            unresolved: unresolved.map(|(name, _)| name).collect(),
            listeners,
            uptime: uptime(),
            ignored,
        }
    }
}

/// Whether a service with these addresses can bind `port` beside a listener on `::`, which may have left IPv4 free.
fn is_free_in_ipv4(own: &[(String, OwnAddress)], port: u16) -> bool {
    own.iter().all(|(_, address)| match address {
        OwnAddress::Up(IpAddr::V4(it)) => !it.is_unspecified() && TcpListener::bind((*it, port)).is_ok(),
        OwnAddress::Up(_) | OwnAddress::NotUp(_) | OwnAddress::Unresolved(_) | OwnAddress::Unanswered => false,
    })
}

/// The guards that an operator has overridden with a file.
pub(crate) fn ignored(config: &Config) -> Vec<Guard> {
    let is_ignored = |guard: &Guard| guard.ignore_file().is_some_and(|it| config.paths.runtime_dir.join(it).exists());
    Guard::ALL.iter().copied().filter(is_ignored).collect()
}

/// Examines each directory on its own thread, so that a disk that hangs does not hide the results of the others.
fn begin_directories(
    root: &HostRoot,
    config: &Config,
    role: Role,
    ignored: Vec<Guard>,
    wanted: impl Fn(&Path) -> bool,
) -> impl FnOnce(Deadline) -> Vec<DirectoryFacts> {
    // A relative path, or a secret that is not read yet, names no known place.
    let is_separate = |path: &Path| role == Role::ZooKeeper && path.is_absolute() && path != config.zookeeper.data_dir;
    let directories: Vec<_> = data_directories(config, role)
        .into_iter()
        .chain(data_log_dir(config).filter(|(_, path)| is_separate(path)))
        .filter(|(_, path)| wanted(path))
        .map(|(key, path)| {
            let (root, config, thread_path) = (root.clone(), config.clone(), path.clone());
            let check = DirectoryCheck::begin(role, &path, move || directory(&root, &config, role, key, thread_path));
            (key, path, check)
        })
        .collect();
    move |deadline| {
        let facts = directories.into_iter().map(|(key, path, check)| {
            check.wait(deadline).unwrap_or_else(|waited| DirectoryFacts::new(key, path, DirectoryState::Silent(waited)))
        });
        facts.map(|facts| DirectoryFacts { ignored: ignored.clone(), ..facts }).collect()
    }
}

/// Whether this machine has the address of `host`, which a service binds: resolves the name, then binds a port that the
/// kernel chooses.
fn own_address(host: &str) -> OwnAddress {
    let address = match resolve(host) {
        Ok(addresses) => match first(&addresses) {
            Some(address) => address,
            None => return OwnAddress::Unresolved("it has no address".into()),
        },
        Err(reason) => return OwnAddress::Unresolved(reason),
    };
    match TcpListener::bind(SocketAddr::new(address, 0)) {
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => OwnAddress::NotUp(address),
        // The service itself reports any other error, such as no IPv6 or no free port.
        Ok(_) | Err(_) => OwnAddress::Up(address),
    }
}

/// The refusal if the broker could be reached only on this machine, although another node is elsewhere. A name that is
/// a loopback address only here does no harm if the broker binds another one. Blocks while it resolves names.
pub(crate) fn on_loopback(config: &Config) -> Option<Finding> {
    let is_local = |host: &str| Some(first(&resolve(host).ok()?)?.to_canonical().is_loopback());
    let listener = config.this_node().listeners_for_nodes().find(|listener| {
        let host = listener.advertised.host.as_str();
        let is_local_everywhere = host == "localhost" || host.parse::<IpAddr>().is_ok();
        is_local(host) == Some(true) && (is_local_everywhere || is_local(&listener.bind.host) == Some(true))
    })?;
    let mut others = config.nodes.iter().filter(|node| node.name != config.this_node().name);
    let other = &others.find(|node| is_local(&node.address) == Some(false))?.name;
    let text = format!("the broker advertises {}, a loopback address: {other} cannot connect", listener.advertised);
    let remedy =
        "set bind and advertised to the address that other nodes use; if /etc/hosts is wrong, run kafka-node setup";
    Some(Finding::new(Weight::Refuse, LOOPBACK_CODE, text, remedy))
}

/// IPv4 before IPv6, as Java prefers it.
pub(crate) fn first(addresses: &[IpAddr]) -> Option<IpAddr> {
    addresses.iter().find(|address| address.is_ipv4()).or(addresses.first()).copied()
}

/// The addresses of a host, or the error message of the resolver.
pub(crate) fn resolve(host: &str) -> Fact<Vec<IpAddr>> {
    let bare = without_brackets(host);
    if bare.is_empty() {
        return Ok(vec![Ipv4Addr::UNSPECIFIED.into()]); // Kafka treats an empty host as the wildcard address
    }
    let addresses = names::look_up((bare, 0)).map_err(|error| {
        // The standard library adds its own text to the message of getaddrinfo.
        let reason = error.to_string();
        reason.strip_prefix("failed to lookup address information: ").unwrap_or(&reason).to_owned()
    })?;
    Ok(addresses.iter().map(|address| address.ip()).collect())
}

fn directory(root: &HostRoot, config: &Config, role: Role, key: &'static str, path: PathBuf) -> DirectoryFacts {
    let state = state(&path);
    let usable = state == DirectoryState::Usable;
    if key == DATA_LOG_DIR {
        return log_directory(root, config, DirectoryFacts::new(key, path, state));
    }
    let identity = if usable { content(&path.join(identity_file(role))) } else { Ok(None) };
    let service_dir = config.paths.state_dir.join(role.as_str());
    let mut facts = DirectoryFacts {
        real: fs::canonicalize(&path).ok(),
        unmounted: mounts::missing(root, &path, &service_dir.join(MOUNTS), identity == Ok(None)),
        mount: mounts::point(root, &path),
        ..DirectoryFacts::new(key, path.clone(), state)
    };
    if !usable {
        return facts;
    }
    facts.space = space(&path);
    facts.defects = file_defects(&path, role);
    let has_controller = config.this_node().jvm_with(role).controller && path == config.controller.data_dir;
    // Without data, this is a new node or a new cluster.
    if matches!(identity, Ok(Some(_))) {
        // The new controllers may form an empty quorum with the same cluster id, and a broker that follows it gives up
        // its partitions. An empty ZooKeeper ensemble has another cluster id, which the broker refuses.
        let follows_controllers = role == Role::Kafka && config.quorum() == Role::Controller;
        let member = if has_controller || follows_controllers { Role::Controller } else { role };
        facts.defects.push((Defect::ChangedVoters, changed_voters(config, member).into_iter().collect()));
    }
    if config.uses_controllers() && role != Role::ZooKeeper {
        facts.defects.extend(kraft_defects(config, role, &path, has_controller.then_some(&identity)));
    }
    match role {
        Role::ZooKeeper => {
            let logs = data_log_dir(config).map_or(path.clone(), |(_, path)| path);
            let files = ZooKeeperFiles::read(&path, &logs);
            facts.defects.extend([files.empty_logs(), (Defect::Denied, files.unreadable())]);
            facts.defects.push((Defect::LostSnapshot, files.lost_snapshot().into_iter().collect()));
            // A single server does not read its epoch.
            if config.ensemble.servers.len() > 1 {
                facts.defects.push((Defect::DamagedEpoch, damaged_epochs(&path)));
            }
        }
        Role::Controller => {}
        // Kafka does not search this directory for partitions.
        Role::Kafka if key == METADATA_LOG_DIR => {}
        Role::Kafka => facts.defects.push((Defect::NotAPartition, not_partitions(&path))),
    }
    DirectoryFacts { identity, ..facts }
}

/// Completes the `facts` of ZooKeeper's `dataLogDir`. The logs themselves are examined with the snapshots.
fn log_directory(root: &HostRoot, config: &Config, facts: DirectoryFacts) -> DirectoryFacts {
    let (path, data) = (&facts.path, &config.zookeeper.data_dir);
    let (logs, record) = (path.join("version-2"), config.paths.state_dir.join(Role::ZooKeeper.as_str()).join(MOUNTS));
    // Every start creates this directory, before the first snapshot.
    let is_new = matches!(facts.state, DirectoryState::Usable | DirectoryState::Missing) && !logs.exists();
    let is_lost = is_new && ZooKeeperFiles::read(data, data).has_only_snapshots();
    DirectoryFacts {
        unmounted: mounts::missing(root, path, &record, is_new),
        mount: mounts::point(root, path),
        space: space(path).filter(|_| mounts::point(root, path) != mounts::point(root, data)),
        defects: vec![(Defect::LostLogs, is_lost.then_some(logs).into_iter().collect())],
        ..facts.clone()
    }
}

/// What is wrong with the metadata in `path`. `identity` is its `meta.properties`, if the directory is a controller's.
fn kraft_defects(
    config: &Config,
    role: Role,
    path: &Path,
    identity: Option<&Fact<Option<Vec<u8>>>>,
) -> Vec<(Defect, Vec<PathBuf>)> {
    let (node, voters, copy) = (config.this_node(), static_voters(path), controller_copy(config));
    let is_dynamic = config.controller.quorum == QuorumKind::Dynamic;
    let is_other_jvm = |ids: &[i64]| role == Role::Kafka && ids.contains(&node.broker.0.into()) != node.is_combined();
    let log = voters.as_ref().filter(|(_, ids)| is_other_jvm(ids)).map(|_| path.join(METADATA_LOG));
    let is_empty = role == Role::Controller && !path.join(METADATA_LOG).exists();
    let changed = changed_jvms(config).or(log).or_else(|| is_empty.then(|| log_of_combined(config)).flatten());
    let is_lost = match identity {
        Some(Ok(Some(bytes))) => is_blank(bytes) && !path.join(METADATA_LOG).exists(),
        Some(Ok(None)) => true,
        Some(Err(_)) | None => false,
    };
    // In a dynamic quorum a new directory has no vote.
    let lost = (is_lost && !is_dynamic && changed.is_none() && copy.exists()).then_some(copy);
    // Kafka exits at a log in another log directory. `cluster::preconditions::empty_member` decides about one in another place,
    // unless the controller is held back anyway: then the advice must not be to start without it.
    let elsewhere = identity.filter(|_| changed.is_none()).and_then(|_| metadata_log_elsewhere(config));
    let elsewhere =
        elsewhere.filter(|found| lost.is_some() || (role == Role::Kafka && config.kafka.log_dirs.contains(found)));
    let lost = lost.filter(|_| elsewhere.is_none());
    let fixed = voters.filter(|_| is_dynamic && !has_become_dynamic(path)).map(|(file, _)| file);
    let all = [
        (Defect::ChangedJvms, changed),
        (Defect::MetadataElsewhere, elsewhere),
        (Defect::LostMetadata, lost),
        (Defect::StaticQuorum, fixed),
    ];
    all.into_iter().filter_map(|(defect, file)| Some((defect, vec![file?]))).collect()
}

fn state(path: &Path) -> DirectoryState {
    let failed = |error: &std::io::Error| match error.kind() {
        ErrorKind::PermissionDenied => DirectoryState::Denied(error.to_string()),
        _ => DirectoryState::Failed(error.to_string()),
    };
    match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => match fs::read_link(path) {
            Ok(target) => DirectoryState::Dangling(target),
            Err(_) => DirectoryState::Missing,
        },
        Err(error) if error.kind() == ErrorKind::NotADirectory => DirectoryState::NotADirectory,
        Err(error) => failed(&error),
        Ok(meta) if !meta.is_dir() => DirectoryState::NotADirectory,
        // access(2) also detects what the mode does not show: a read-only mount, an ACL.
        Ok(_) => match access(path, AccessFlags::R_OK | AccessFlags::W_OK | AccessFlags::X_OK) {
            // If the disk has failed, the directory itself may still be in the cache, so an entry is read too.
            Ok(()) => match fs::read_dir(path).and_then(|mut entries| entries.next().transpose()) {
                Ok(_) => DirectoryState::Usable,
                Err(error) => failed(&error),
            },
            Err(Errno::EACCES | Errno::EPERM) => DirectoryState::Denied(Errno::EACCES.desc().to_owned()),
            Err(errno) => DirectoryState::Failed(errno.desc().to_owned()),
        },
    }
}

fn content(path: &Path) -> Fact<Option<Vec<u8>>> {
    match capped::read(path, capped::SHORT) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

pub(crate) fn space(path: &Path) -> Option<Space> {
    let Capacity { size, free, inodes, free_inodes } = Capacity::of(path).ok()?;
    Some(Space { free, total: size, free_files: (inodes > 0).then_some(free_inodes) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oversized_record_of_the_voters_does_not_count_as_missing() {
        let state_dir = tempfile::tempdir().expect("a directory");
        let text = format!("[[node]]\nname = 'a'\nid = 1\n[paths]\nstate_dir = '{}'\n", state_dir.path().display());
        let config = crate::config::read(&[("a.toml".to_owned(), text)], Some("a"), &[]).expect("valid");
        assert_eq!(changed_voters(&config, Role::ZooKeeper), None);
        let record = state_dir.path().join("zookeeper").join(VOTERS);
        fs::create_dir(state_dir.path().join("zookeeper")).expect("made");
        fs::File::create(&record).and_then(|file| file.set_len(capped::SHORT + 1)).expect("a file of zeros");
        assert_eq!(changed_voters(&config, Role::ZooKeeper), Some(record));
    }
}
