//! Everything that the checks of the machine examine. Plain data: `machine` collects it, tests write it by hand.

#![allow(missing_docs)] // most names need no explanation

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::machine::Fact;
use crate::machine::mounts::Mount;
use crate::machine::sockets::Listener;
use crate::model::{NodeName, Role};
use crate::plan::firewall::Firewall;

use super::{Guard, UnitFacts};

/// What the checks before the start of one service examine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceFacts {
    /// The service's data directories, in the order of the configuration.
    pub directories: Vec<DirectoryFacts>,
    /// The hosts that the service binds ([`super::binds`]), and whether this machine has their addresses.
    pub own_addresses: Vec<(String, OwnAddress)>,
    /// Listening sockets on the ports that the service binds, of any process.
    pub listeners: Vec<Listener>,
    /// Other quorum members whose address does not resolve.
    pub unresolved: Vec<NodeName>,
    /// Time since the machine booted, if it is known.
    pub uptime: Option<Duration>,
    /// The guards that an operator has overridden.
    pub ignored: Vec<Guard>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryFacts {
    /// The path as configured.
    pub path: PathBuf,
    /// The config key that names the directory, e.g. `[kafka] log_dirs`.
    pub key: &'static str,
    /// The path with links resolved; `None` if they cannot be resolved.
    pub real: Option<PathBuf>,
    /// A mount point at or above the directory that is not mounted, although `/etc/fstab` lists it, or the data was on
    /// it at an earlier start.
    pub unmounted: Option<String>,
    /// The mount point of the file system that contains the directory.
    pub mount: Option<PathBuf>,
    pub state: DirectoryState,
    pub space: Option<Space>,
    /// The content of `myid` or `meta.properties` in the directory; `None` if there is no such file.
    pub identity: Fact<Option<Vec<u8>>>,
    /// Problems with files in the directory, each with the files that have it. A list of files may be empty.
    pub defects: Vec<(Defect, Vec<PathBuf>)>,
    /// As [`ServiceFacts::ignored`].
    pub ignored: Vec<Guard>,
}

impl DirectoryFacts {
    /// A directory of which only the state is known.
    pub fn new(key: &'static str, path: PathBuf, state: DirectoryState) -> DirectoryFacts {
        DirectoryFacts {
            path,
            key,
            real: None,
            unmounted: None,
            mount: None,
            state,
            space: None,
            identity: Ok(None),
            defects: Vec::new(),
            ignored: Vec::new(),
        }
    }
}

/// A problem with files in a data directory that prevents the service from starting, or lets it start with missing
/// data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// The current user cannot open the files as the service does.
    Denied,
    /// The same for files of ZooKeeper that its start does not need.
    DeniedLater,
    /// Transaction logs of ZooKeeper without a header.
    EmptyLog,
    /// The only such log is the last one, and has no byte.
    EmptyLastLog,
    /// ZooKeeper has snapshots, but this directory of its transaction logs does not exist.
    LostLogs,
    /// An incomplete ZooKeeper snapshot that all transaction logs build on.
    LostSnapshot,
    /// Files with the epoch of a ZooKeeper server that contain no number.
    DamagedEpoch,
    /// Checkpoint files of Kafka that contain zero bytes.
    DamagedCheckpoint,
    /// Files `partition.metadata` without the id of their topic.
    ErasedTopicId,
    /// Directories in a log directory of Kafka that are not partitions.
    NotAPartition,
    /// The directory of a controller is empty, but contained data before. The file is the one in `state_dir` that shows
    /// this.
    LostMetadata,
    /// The directory of a controller has no metadata log, but this other directory has it.
    MetadataElsewhere,
    /// The configuration changes too many voters of the quorum in one step. The file is the one that records the voters
    /// of the last start.
    ChangedVoters,
    /// The data is that of a combined JVM and the configuration has two, or the reverse. The file shows this.
    ChangedJvms,
    /// The configuration has a dynamic quorum, but this file lists the voters of a static one.
    StaticQuorum,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectoryState {
    /// A directory that the current user can read and write.
    Usable,
    Missing,
    /// A symbolic link whose target does not exist.
    Dangling(PathBuf),
    NotADirectory,
    /// A directory that the current user cannot read and write; with the system's error message.
    Denied(String),
    /// A directory that no user can read and write, because it is read-only or its disk has failed; with the system's
    /// error message.
    Failed(String),
    /// The disk has not responded for this long.
    Silent(Duration),
}

/// Space on a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    pub free: u64,
    pub total: u64,
    /// Number of files that can still be created; `None` if the file system does not count files.
    pub free_files: Option<u64>,
}

/// Whether this machine has the address of a host that a service binds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnAddress {
    /// The machine has this address, or it is a wildcard.
    Up(IpAddr),
    /// The host resolves to this address, which the machine does not have.
    NotUp(IpAddr),
    /// The host does not resolve; with the system's error message.
    Unresolved(String),
    /// The resolver has not responded yet.
    Unanswered,
}

/// What `kafka-node check` examines: the same as a start of each service, and more that only an operator needs to know.
#[derive(Clone, Debug, PartialEq)]
pub struct Survey {
    pub services: Vec<(Role, ServiceFacts)>,
    /// Memory in bytes that is available without swapping.
    pub available_memory: Fact<u64>,
    /// The file system type of `/tmp`; `None` if it is not known.
    pub tmp_kind: Option<String>,
    /// In bytes.
    pub swap_used: Fact<u64>,
    /// `None` if it could not be read, or if the machine has no swap.
    pub swappiness: Option<u64>,
    pub pid_max: Fact<u64>,
    pub threads_max: Fact<u64>,
    pub max_map_count: Fact<u64>,
    /// The content of `/sys/kernel/mm/transparent_hugepage/enabled`; empty if the kernel does not have the file.
    pub huge_pages: Fact<String>,
    /// Limits of this process for open files and for processes (hard limits).
    pub own_limits: (Option<u64>, Option<u64>),
    /// Whether a time service synchronizes the clock.
    pub clock_synchronized: Fact<bool>,
    /// Services whose log4j file cannot be read, or whose log directory cannot be written; with the system's error
    /// message.
    pub logging: Vec<(Role, String)>,
    /// One for each data directory.
    pub disks: Vec<DiskFacts>,
    /// Paths that a start needs, but whose owner and mode keep the user of the unit out.
    pub closed: Vec<ClosedPath>,
    /// Number of log segments in all log directories.
    pub segments: Fact<u64>,
    /// Host names of this node: the key (e.g. `advertised`), the name as configured, and the addresses to which it
    /// resolves.
    pub names: Vec<(&'static str, String, Fact<Vec<IpAddr>>)>,
    /// Ports of the other nodes, in the order of the configuration.
    pub peers: Vec<PeerPort>,
    /// What the firewall allows; `None` if neither firewalld nor ufw is active.
    pub firewall: Fact<Option<Firewall>>,
    /// The unit, then its drop-ins in systemd's order: path and content. Empty if there is no unit.
    pub unit: Vec<(String, Fact<String>)>,
    /// Facts of the machine that change the effect of the unit's settings.
    pub unit_facts: UnitFacts,
    /// The environment files of the units that another user than root can change, each with the reason.
    pub untrusted_environment: Vec<(&'static str, String)>,
    /// Topics, and the number of live brokers; `None` if no broker responds.
    pub topics: Option<(Vec<ListedTopic>, usize)>,
    /// Whether root runs the check. Root can read and write everything, even if the service cannot.
    pub as_root: bool,
    /// Whether a supervisor runs this node.
    pub running: bool,
}

/// The disk of a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFacts {
    /// The config key that names the directory.
    pub key: &'static str,
    pub path: PathBuf,
    pub mount: Fact<Mount>,
    /// The numbers of the disks below that mount's partition, logical volume or array; empty if they are not known.
    pub real_disks: Vec<u64>,
    /// The owner of the directory; `None` if the directory does not exist or cannot be examined.
    pub owner: Option<String>,
    /// A file of the service in the directory that belongs to another user, and the name of that user.
    pub stranger: Option<(PathBuf, String)>,
}

/// A directory that the user of the unit cannot use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedPath {
    /// The config key that names the directory.
    pub key: &'static str,
    pub path: PathBuf,
    /// The directory itself, one above it, or a file in it.
    pub obstacle: PathBuf,
    /// The owner of `obstacle`.
    pub owner: String,
}

/// A port of another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerPort {
    pub node: String,
    /// The host to which the check connected.
    pub host: String,
    pub port: u16,
    pub state: PortState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortState {
    Open,
    /// The machine responds that no process listens on the port.
    Refused,
    /// There was no response, or there is no route; with the reason.
    Silent(String),
    /// The name does not resolve; with the resolver's error message.
    Unresolved(String),
}

/// A topic as the running cluster reports it in the list of all topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedTopic {
    pub name: String,
    /// Whether it is an internal topic of Kafka, such as `__consumer_offsets`.
    pub internal: bool,
    /// Number of replicas of the partition that has the fewest.
    pub replicas: usize,
    /// `min.insync.replicas`, if the broker has told it.
    pub min_insync: Option<u32>,
}
