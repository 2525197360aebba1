//! Collects what `kafka-node check` examines in addition to the checks before a start. All queries run in parallel,
//! within one time limit.
//!
//! It only reads, with the rights of the caller, and reports what the caller may not read. It opens and closes
//! connections to other nodes, but sends them nothing. Absent on purpose: queries to a broker (`cluster`), and judging
//! the results (`checks`).
//!
//! Effects: reads files, runs programs, and connects to the ports of other nodes.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit};
use nix::unistd::{AccessFlags, Uid, User, access};

use crate::config::ClusterKind;
use crate::config::{Config, Endpoint, Node};
use crate::machine::Fact;
use crate::machine::background::{Pending, spawn};
use crate::machine::block_devices::disks_below;
use crate::machine::deadline::Deadline;
use crate::machine::host::{HostRoot, meminfo};
use crate::machine::mounts::{mount_of, mounts};
use crate::machine::own_directories::is_created_by_unit;
use crate::machine::programs::{self, Programs};
use crate::machine::unit_environment;
use crate::machine::unit_environment::{DROP_INS, UNITS};
use crate::model::{NodeName, Role};
use crate::plan::Plan;

use super::account::Account;
use super::data_files::{entries, is_partition, name, opened_files};
use super::start_facts::{self, first, resolve};
use super::{
    ClosedPath, DiskFacts, Finding, PeerPort, PortState, Survey, UnitFacts, Weight, data_directories, data_log_dir,
    firewall, forbidden_paths, service_user, to_resolve,
};

/// Time limit for one connection; a machine in the same network responds faster. Four connections in sequence stay
/// below the limit of the whole check.
const CONNECT_LIMIT: Duration = Duration::from_millis(600);

/// The permission bit with which all users can read a file.
const EVERYONE_READS: u32 = 0o004;

/// How to examine the machine. Tests use a directory with files instead.
#[derive(Clone, Debug)]
pub struct HostAccess {
    /// The file tree to read.
    pub root: HostRoot,
    /// Whether root runs the check.
    pub as_root: bool,
    /// Creates the runner for system programs.
    pub programs: fn() -> Box<dyn Programs>,
}

/// Collects everything that is known by `deadline`. The caller fills in `topics`, which needs a broker, and `running`,
/// whether a supervisor runs this node.
pub fn examine(access: &HostAccess, config: &Config, deadline: Deadline) -> Survey {
    let (root, node) = (&access.root, config.this_node());
    let roles = node.jvms();
    let services: Vec<_> = roles.map(|role| (role, start_facts::begin(root, config, role))).collect();
    let disks = query(access, config, |access, config| {
        let logging = Role::ALL.into_iter().filter_map(|role| Some((role, logging(config, role)?)));
        (disks(&access.root, config), logging.collect())
    });
    let segments = query(access, config, |_, config| segments(config));
    let clock =
        query(access, config, |access, _| programs::clock_synchronized(&access.root, (access.programs)().as_mut()));
    let unit = unit_of(root, config);
    let user = service_user(&unit).filter(|_| access.as_root);
    let files = unit.clone();
    let closed = query(access, config, move |_, config| user.map(|user| closed_paths(config, &user, &files)));
    let files = unit.clone();
    let unit_facts = query(access, config, move |access, config| {
        unit_facts(&access.root, config, &files, (access.programs)().as_mut())
    });
    let firewall = query(access, config, |access, config| {
        let mut programs = (access.programs)();
        match access.as_root || !firewall::PROGRAMS.iter().any(|name| programs.has(name)) {
            true => firewall::active(programs.as_mut(), config),
            false => Err("only root can query the firewall (sudo kafka-node check)".to_owned()),
        }
    });
    let mut names = vec![("address", node.address.clone())];
    names.extend(node.listeners_for_nodes().map(|listener| ("advertised", listener.advertised.host.clone())));
    names.dedup_by(|one, other| one.1 == other.1);
    let names = names.into_iter().map(|(key, host)| (key, host.clone(), spawn(move || resolve(&host))));
    let names: Vec<_> = names.collect();
    let others = config
        .nodes
        .iter()
        .filter(|other| other.name != node.name)
        .map(|other| [peer_ports(config, other), probed_port(config, other)].concat());
    let outside = config.ensemble.servers.iter().filter(|_| config.ensemble.is_external);
    let others = others.chain(outside.map(|server| vec![peer_port(&server.name, &server.at)]));
    let peers: Vec<_> =
        others.map(|ports| (ports.clone(), spawn(move || ports.into_iter().map(connect).collect()))).collect();

    let late = |what: &str| format!("{what} did not respond in time");
    let hard_limit = |resource| getrlimit(resource).ok().map(|(_, hard)| hard);
    let number = |path: &str| {
        let text = read(root, path)?;
        text.trim().parse::<u64>().map_err(|_| format!("{path} contains no number"))
    };
    let memory = |name: &str| {
        meminfo(read(root, "/proc/meminfo")?.as_bytes(), name).ok_or_else(|| format!("/proc/meminfo has no {name}"))
    };
    let swap = memory("SwapTotal");
    let huge_pages = "/sys/kernel/mm/transparent_hugepage/enabled";
    let services = services.into_iter().map(|(role, wait_for_facts)| (role, wait_for_facts(deadline))).collect();
    let (disks, logging) = disks.wait(deadline).unwrap_or_default();
    Survey {
        services,
        available_memory: memory("MemAvailable"),
        tmp_kind: mounts(root).and_then(|mounts| mount_of(Path::new("/tmp"), &mounts)).ok().map(|mount| mount.kind),
        swap_used: swap.clone().and_then(|total| Ok(total.saturating_sub(memory("SwapFree")?))),
        swappiness: number("/proc/sys/vm/swappiness").ok().filter(|_| swap.is_ok_and(|total| total > 0)),
        pid_max: number("/proc/sys/kernel/pid_max"),
        threads_max: number("/proc/sys/kernel/threads-max"),
        max_map_count: number("/proc/sys/vm/max_map_count"),
        // An old or small kernel does not support them.
        huge_pages: match root.at(huge_pages).try_exists() {
            Ok(false) => Ok(String::new()),
            Ok(true) | Err(_) => read(root, huge_pages),
        },
        own_limits: (hard_limit(Resource::RLIMIT_NOFILE), hard_limit(Resource::RLIMIT_NPROC)),
        unit,
        unit_facts: unit_facts.wait(deadline).unwrap_or_default(),
        untrusted_environment: unit_environment::untrusted(root),
        disks,
        closed: closed.wait(deadline).flatten().unwrap_or_default(),
        logging,
        segments: segments
            .wait(deadline)
            .unwrap_or_else(|| Err("the log directories did not respond in time".to_owned())),
        names: names
            .into_iter()
            .map(|(key, host, addresses)| {
                (key, host, addresses.wait(deadline).unwrap_or_else(|| Err(late("the name service"))))
            })
            .collect(),
        peers: peers.into_iter().flat_map(|(ports, connected)| connected.wait(deadline).unwrap_or(ports)).collect(),
        clock_synchronized: clock.wait(deadline).unwrap_or_else(|| Err(late("timedatectl"))),
        firewall: firewall.wait(deadline).unwrap_or_else(|| Err(late("the firewall"))),
        topics: None,
        as_root: access.as_root,
        running: false,
    }
}

/// Runs a query on its own thread.
fn query<T: Send + 'static>(
    access: &HostAccess,
    config: &Config,
    query: impl FnOnce(&HostAccess, &Config) -> T + Send + 'static,
) -> Pending<T> {
    let (access, config) = (access.clone(), config.clone());
    spawn(move || query(&access, &config))
}

fn read(root: &HostRoot, path: &str) -> Fact<String> {
    let bytes = fs::read(root.at(path)).map_err(|error| format!("{path}: {error}"))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// As [`unit`], unless no unit runs this configuration.
pub(crate) fn unit_of(root: &HostRoot, config: &Config) -> Vec<(String, Fact<String>)> {
    if config.is_trial() { Vec::new() } else { unit(root) }
}

/// The unit and its drop-ins with their paths, in systemd's order.
pub fn unit(root: &HostRoot) -> Vec<(String, Fact<String>)> {
    let units = UNITS.iter().map(|directory| format!("{directory}/kafka-node.service"));
    let unit = units.filter_map(|path| read(root, &path).ok().map(|text| (path, text))).next();
    // A masked unit is a link to /dev/null.
    let Some((path, text)) = unit.filter(|(_, text)| !text.trim().is_empty()) else { return Vec::new() };
    let mut files = vec![(path, Ok(text))];
    let mut drop_ins: BTreeMap<String, String> = BTreeMap::new();
    // Directories with the highest precedence come last, so that their drop-ins replace others of the same name.
    for folder in UNITS.iter().rev().flat_map(|directory| DROP_INS.map(|folder| format!("{directory}/{folder}"))) {
        match fs::read_dir(root.at(&folder)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => files.push((folder.clone(), Err(format!("{folder}: {error}")))),
            Ok(entries) => {
                let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
                let names = names.filter(|name| name.ends_with(".conf"));
                drop_ins.extend(names.map(|name| (name.clone(), format!("{folder}/{name}"))));
            }
        }
    }
    files.extend(drop_ins.into_values().map(|path| (path.clone(), read(root, &path))));
    files
}

/// Paths that kafka-node.service makes unusable for a node with this configuration, on the machine below `root`.
pub fn forbidden(root: &HostRoot, config: &Config, programs: &mut dyn Programs) -> Vec<Finding> {
    let unit = unit(root);
    forbidden_paths(config, &unit, &unit_facts(root, config, &unit, programs))
}

fn unit_facts(
    root: &HostRoot,
    config: &Config,
    unit: &[(String, Fact<String>)],
    programs: &mut dyn Programs,
) -> UnitFacts {
    let links = to_resolve(config, unit).into_iter().map(|path| (resolved(root, &path), path));
    let links = links.filter(|(real, path)| real != path).map(|(real, path)| (path, real));
    UnitFacts { systemd: programs::systemd_version(programs), links: links.collect() }
}

/// `path` with symbolic links resolved as far as the path exists.
fn resolved(root: &HostRoot, path: &Path) -> PathBuf {
    let found = path.ancestors().find_map(|ancestor| Some((ancestor, fs::canonicalize(root.at(ancestor)).ok()?)));
    let Some((ancestor, real)) = found else { return path.to_owned() };
    // An absolute link has led out of `root`, into the file tree of the real machine.
    let Ok(real) = real.strip_prefix(&root.root) else { return path.to_owned() };
    let missing = path.strip_prefix(ancestor).unwrap_or(Path::new(""));
    Path::new("/").join(real).join(missing).components().collect()
}

/// Why the logging of `role` cannot work as configured: the operator's log4j file is not readable, or the directory of
/// the default log files is not writable. log4j creates that directory if it has the permission.
pub fn logging(config: &Config, role: Role) -> Option<String> {
    if let Some(path) = config.log4j(role) {
        return fs::File::open(path).err().map(|error| error.to_string());
    }
    let path = config.log.files.then_some(&config.paths.log_dir)?;
    let existing = path.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(path);
    access(existing, AccessFlags::W_OK).err().map(|error| error.desc().to_owned())
}

/// Each data directory of this node, and ZooKeeper's transaction log directory if that is separate.
fn disks(root: &HostRoot, config: &Config) -> Vec<DiskFacts> {
    let (mounts, node_roles) = (mounts(root), config.this_node().roles);
    let roles = node_roles.iter();
    let places = roles.flat_map(|role| data_directories(config, role).into_iter().map(move |place| (role, place)));
    let disk_facts = |(role, (key, path)): (Role, (&'static str, PathBuf))| {
        let owner = fs::metadata(&path).ok().map(|meta| meta.uid());
        // Root can open every file, so only owner and mode show which files the service cannot open.
        let stranger = opened_files(&path, role).find_map(|file| {
            let meta = fs::symlink_metadata(&file.path).ok()?;
            let is_denied = Some(meta.uid()) != owner && (file.is_written || meta.mode() & EVERYONE_READS == 0);
            is_denied.then_some((meta.uid(), file.path))
        });
        let mount = mounts.as_ref().map_err(Clone::clone).and_then(|mounts| mount_of(&path, mounts));
        DiskFacts {
            key,
            real_disks: mount.as_ref().map(disks_below).unwrap_or_default(),
            mount,
            owner: owner.map(user_name),
            stranger: stranger.map(|(uid, file)| (file, user_name(uid))),
            path,
        }
    };
    let log = data_log_dir(config).filter(|_| node_roles.zookeeper).map(|place| (Role::ZooKeeper, place));
    places.chain(log).map(disk_facts).collect()
}

fn user_name(uid: u32) -> String {
    User::from_uid(Uid::from_raw(uid)).ok().flatten().map_or(uid.to_string(), |user| user.name)
}

const ENTER: u32 = 0o1;
const READ: u32 = 0o4;
const WRITE: u32 = 0o2;

/// `None` for root, which may do everything.
fn uid_of(user: &str) -> Option<u32> {
    User::from_name(user).ok().flatten().map(|user| user.uid.as_raw()).filter(|uid| *uid != 0)
}

/// `path` and its owner, if its mode denies `uid` one of the `needed` permissions.
fn denied(uid: u32, path: &Path, needed: u32) -> Option<(PathBuf, String)> {
    let meta = fs::metadata(path).ok()?;
    let allowed = if meta.uid() == uid { meta.mode() >> 6 } else { meta.mode() >> 3 | meta.mode() };
    (allowed & needed != needed).then(|| (path.to_owned(), user_name(meta.uid())))
}

/// `file` or a directory above it, if its mode certainly keeps `user` from reading `file`.
pub(crate) fn closed_to(user: &str, file: &Path) -> Option<PathBuf> {
    let uid = uid_of(user)?;
    denied(uid, file, READ).or_else(|| file.ancestors().skip(1).find_map(|it| denied(uid, it, ENTER))).map(|it| it.0)
}

/// The finding about the first configuration file that `user` cannot read. One that only the group root may read gets a
/// warning, because it may have an ACL.
pub fn closed_configuration(config: &Config, user: &str) -> Option<Finding> {
    uid_of(user)?;
    config.origin.paths().map(Path::new).find_map(|file| {
        let closed = closed_to(user, file);
        let is_roots = fs::metadata(file).is_ok_and(|it| (it.uid(), it.gid(), it.mode() & READ) == (0, 0, 0));
        let (weight, obstacle) =
            closed.map(|it| (Weight::Refuse, it)).or(is_roots.then(|| (Weight::Warn, file.into())))?;
        let (file, obstacle) = (file.display(), obstacle.display());
        let text = format!("the service runs as {user}, but the mode of {obstacle} does not let that user read {file}");
        Some(Finding::new(
            weight,
            "configuration-unreadable",
            text,
            format!("chgrp {user} {obstacle} && chmod g+rX {obstacle}"),
        ))
    })
}

/// The finding about the first program of the services that `user` cannot read.
pub fn closed_programs(plan: &Plan) -> Option<Finding> {
    let user = &plan.facts.user;
    let homes = [&plan.config.kafka.home, &plan.facts.java.home].into_iter().chain(&plan.config.zookeeper.home);
    homes.flat_map(|home| [Some(home.clone()), fs::canonicalize(home).ok()]).flatten().find_map(|home| {
        let obstacle = closed_to(user, &home)?;
        let (home, obstacle) = (home.display(), obstacle.display());
        let text = format!("the service runs as {user}, but the mode of {obstacle} does not let that user read {home}");
        Some(Finding::new(Weight::Refuse, "path-unusable", text, format!("chmod a+rX {obstacle}")))
    })
}

/// The directories of a start that `user` certainly cannot use, judged by owners and modes because root can use all of
/// them.
pub fn closed_paths(config: &Config, user: &str, unit: &[(String, Fact<String>)]) -> Vec<ClosedPath> {
    let account = Account::of(user, unit);
    let denied = |path: &Path, needed: u32| {
        let meta = if account.is_denied(path, needed) { fs::metadata(path).ok()? } else { return None };
        Some((path.to_owned(), user_name(meta.uid())))
    };
    let roles = config.this_node().roles.iter();
    let data = roles.flat_map(|role| data_directories(config, role).into_iter().map(move |it| (Some(role), it)));
    let log = data_log_dir(config).filter(|_| config.this_node().roles.zookeeper).map(|it| (Some(Role::ZooKeeper), it));
    let own = [("[paths] state_dir", &config.paths.state_dir), ("[paths] runtime_dir", &config.paths.runtime_dir)];
    let own = own.into_iter().filter(|(_, path)| !is_created_by_unit(config, path));
    let own = own.map(|(key, path)| (None, (key, path.clone())));
    let closed = data.chain(log).chain(own).filter_map(|(role, (key, path))| {
        let above = path.ancestors().skip(1).find_map(|above| denied(above, ENTER));
        // A start creates its own directories.
        let created_in = || denied(path.ancestors().find(|it| role.is_none() && it.exists())?, WRITE | ENTER);
        let within = || {
            opened_files(&path, role?)
                .find_map(|file| denied(&file.path, if file.is_written { READ | WRITE } else { READ }))
        };
        let (obstacle, owner) =
            above.or_else(|| denied(&path, READ | WRITE | ENTER)).or_else(created_in).or_else(within)?;
        Some(ClosedPath { key, path, obstacle, owner })
    });
    closed.collect()
}

/// Counts the log segments in all log directories. If a directory cannot be opened, the result is an error, not a
/// smaller number.
fn segments(config: &Config) -> Fact<u64> {
    let mut count = 0;
    for directory in config.kafka.log_dirs.iter().filter(|_| config.this_node().roles.kafka) {
        for partition in entries(directory)?.iter().filter(|path| is_partition(name(path))) {
            count += entries(partition)?.iter().filter(|path| name(path).ends_with(".log")).count() as u64;
        }
    }
    Ok(count)
}

/// The ports of `node` to which other nodes connect.
pub(crate) fn peer_ports(config: &Config, node: &Node) -> Vec<PeerPort> {
    let zookeeper = &config.zookeeper;
    let mut ports = Vec::new();
    if node.roles.zookeeper {
        let of_member = [config.zookeeper_network_port(), zookeeper.peer_port, zookeeper.election_port];
        ports.extend(
            of_member.map(|number| peer_port(&node.name, &Endpoint { host: node.address.clone(), port: number })),
        );
    }
    if node.roles.controller {
        let of_member = config.controller.listeners().map(|(_, port)| Endpoint { host: node.address.clone(), port });
        ports.extend(of_member.map(|at| peer_port(&node.name, &at)));
    }
    ports.extend(node.listeners_for_nodes().map(|listener| peer_port(&node.name, &listener.advertised)));
    ports
}

/// The port at which this node's probes find out whether the machine of a KRaft broker is dead, if they do.
fn probed_port(config: &Config, node: &Node) -> Vec<PeerPort> {
    let is_witness = config.this_node().roles.controller && config.nodes_with(Role::Controller).count() > 1;
    let at = Endpoint { host: node.address.clone(), port: config.zookeeper_network_port() };
    let is_probed = is_witness && node.roles.kafka && matches!(config.kind, ClusterKind::Kraft { .. });
    Vec::from_iter(is_probed.then(|| peer_port(&node.name, &at)))
}

fn peer_port(node: &NodeName, at: &Endpoint) -> PeerPort {
    PeerPort {
        node: node.to_string(),
        host: at.host.clone(),
        port: at.port,
        state: PortState::Silent("did not respond in time".into()),
    }
}

fn connect(peer: PeerPort) -> PeerPort {
    let state = match resolve(&peer.host).map(|addresses| first(&addresses)) {
        Err(reason) => PortState::Unresolved(reason),
        Ok(None) => PortState::Unresolved("it has no address".into()),
        Ok(Some(address)) => match TcpStream::connect_timeout(&SocketAddr::new(address, peer.port), CONNECT_LIMIT) {
            Ok(_) => PortState::Open,
            Err(error) => match error.kind() {
                ErrorKind::ConnectionRefused => PortState::Refused,
                ErrorKind::TimedOut => PortState::Silent("did not respond".into()),
                // The error if a firewall rejects the connection, or if a router has no route.
                ErrorKind::HostUnreachable => {
                    PortState::Silent("is not reachable, or a firewall rejects the connection".into())
                }
                _ => PortState::Silent(error.to_string()),
            },
        },
    };
    PeerPort { state, ..peer }
}
