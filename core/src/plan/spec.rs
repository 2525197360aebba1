//! The plan as data: facts about the machine, the processes to start, their files, and the reason for each number.
//! `machine::host` collects the facts, and `make` builds the rest.

use std::fmt;
use std::path::PathBuf;

use crate::config::{Config, ConfigWarning, masked};
use crate::model::{Release, Role, Roles};

use super::inter_broker::ClusterProtocol;
use super::java_flags::{EXITS_ON_FULL_HEAP, SURVIVES_FULL_HEAP};

/// Everything that is decided before the first process starts. It can be printed, and tests compare it as text.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The configuration that the plan was made from.
    pub config: Config,
    /// The facts that the plan was made from.
    pub facts: HostFacts,
    pub memory: MemoryBudget,
    /// The services of this node, in start order; never empty.
    pub services: Vec<ServiceSpec>,
    /// Settings that work but are not advisable, including the warnings of the configuration.
    pub warnings: Vec<ConfigWarning>,
}

/// How the memory of the node is divided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    /// Available memory: the smaller one of the machine's memory and the cgroup limit.
    pub total: MemoryShare,
    /// The heap of ZooKeeper or of the controller; 0 bytes if the node has neither.
    pub quorum_heap: MemoryShare,
    /// 0 bytes if the node has no broker.
    pub kafka_heap: MemoryShare,
    /// What is left for the page cache and everything else, after the heaps and the memory that the JVMs use outside
    /// their heaps.
    pub page_cache: MemoryShare,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryShare {
    pub bytes: u64,
    /// Why it has this size: one sentence without a full stop.
    pub why: String,
}

impl MemoryBudget {
    pub fn heap(&self, role: Role) -> &MemoryShare {
        match role {
            Role::ZooKeeper | Role::Controller => &self.quorum_heap,
            Role::Kafka => &self.kafka_heap,
        }
    }

    /// Bytes of both heaps.
    pub fn heaps(&self) -> u64 {
        self.quorum_heap.bytes.saturating_add(self.kafka_heap.bytes)
    }
}

/// One JVM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceSpec {
    pub roles: Roles,
    /// Absolute path of `bin/java`.
    pub program: PathBuf,
    /// Every argument after the program.
    pub args: Vec<Reasoned>,
    /// The complete environment of the process.
    pub environment: Vec<(String, String)>,
    /// Its working directory, under `state_dir`, for the GC log, `hs_err` files and heap dumps. kafka-node creates it
    /// before the start, because a JVM does not start if it cannot open its GC log.
    pub directory: PathBuf,
    /// Files in `runtime_dir` that kafka-node writes before each start. They may contain secrets from the operator's
    /// properties, so only the owner can read them.
    pub files: Vec<RenderedFile>,
    /// The files that identify the owner of a data directory: `myid` for ZooKeeper, `meta.properties` for KRaft.
    /// kafka-node writes a file if it is missing or empty, and never overwrites one. If the text here is empty, the
    /// service writes the file itself, and kafka-node only removes an empty file.
    pub identity: Vec<RenderedFile>,
    /// `host:port` for the probes of this node: ZooKeeper's client port, the controller's port, or the broker's
    /// listener.
    pub probe_address: String,
    /// Main class, as `jps` and `/proc/PID/cmdline` show it.
    pub main_class: &'static str,
    /// Only the options that `java -XX:+PrintFlagsFinal -version` must accept before the first start.
    pub proof_args: Vec<String>,
}

/// A value and its reason. `Debug` does not show secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct Reasoned {
    pub text: String,
    /// One sentence without a full stop.
    pub why: String,
}

/// The text of a file to write. `Debug` does not show the text, because it may contain secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct RenderedFile {
    pub path: PathBuf,
    pub text: String,
}

impl fmt::Debug for Reasoned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", masked(&self.text), self.why)
    }
}

impl fmt::Debug for RenderedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} bytes)", self.path.display(), self.text.len())
    }
}

impl ServiceSpec {
    /// The role after which the JVM is named.
    pub fn role(&self) -> Role {
        self.roles.name()
    }

    /// Lets the JVM run on after an `OutOfMemoryError`. The same option of the operator comes later, and stays.
    pub fn survive_full_heap(&mut self) {
        if let Some(arg) = self.args.iter_mut().find(|arg| arg.text == EXITS_ON_FULL_HEAP) {
            SURVIVES_FULL_HEAP.clone_into(&mut arg.text);
        }
    }

    /// Length of the command line in bytes as in `/proc/PID/cmdline`: program and arguments, each with a NUL at its
    /// end.
    pub fn argv_length(&self) -> usize {
        let program = self.program.as_os_str().len() + 1;
        program + self.args.iter().map(|arg| arg.text.len() + 1).sum::<usize>()
    }

    /// Path of the service's properties file. It is the last argument, by which kafka-node recognizes its own
    /// processes.
    pub fn properties_path(&self) -> Option<&str> {
        self.args.last().map(|arg| arg.text.as_str())
    }
}

impl Plan {
    /// The configuration of the service with `role`. It differs from `config` only for the second quorum member that a
    /// node runs during a migration to KRaft.
    pub fn config_of(&self, role: Role) -> &Config {
        let other = self.config.other_member().filter(|_| !self.config.this_node().roles.has(role));
        other.unwrap_or(&self.config)
    }

    /// The service with `role`; `None` if this node does not have it.
    pub fn service(&self, role: Role) -> Option<&ServiceSpec> {
        self.services.iter().find(|service| service.roles.has(role))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct HostFacts {
    /// Memory of the machine in bytes (`MemTotal`).
    pub memory: u64,
    /// The lowest memory limit of the supervisor's cgroup and its parents, in bytes; `None` without a limit.
    pub cgroup_memory: Option<u64>,
    /// CPUs that the supervisor may use, after CPU affinity and cgroup quota; at least 1.
    pub cores: u32,
    /// The Java that runs the services.
    pub java: Java,
    /// The releases and jars in `[kafka] home` and `[zookeeper] home`.
    pub kafka: KafkaInstall,
    /// The user that both JVMs run as.
    pub user: String,
    /// PATH, LANG and TZ for the JVMs, if they are set.
    pub environment: Vec<(String, String)>,
}

/// A Java that can run both services.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Java {
    /// Its home directory, which contains `bin/java`.
    pub home: PathBuf,
    /// The version as Java prints it, e.g. `11.0.24` or `1.8.0_412`.
    pub version: String,
    /// The feature number: 8, 11, 17 ..
    pub major: u32,
    /// How it was found, in words: "JAVA_HOME", "/usr/lib/jvm", "PATH", "[java] home".
    pub found: String,
}

/// What the home directories of the two services contain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaInstall {
    /// Kafka's version, from the name of `kafka_2.13-2.6.0.jar`. It may be a vendor's: compare it only as a `Version`.
    pub kafka: Option<String>,
    /// ZooKeeper's version, from the name of `zookeeper-3.5.8.jar`.
    pub zookeeper: Option<String>,
    /// The directories with Kafka's jars; empty if they were not searched for.
    pub jars: Vec<PathBuf>,
    /// The directories with ZooKeeper's jars, if ZooKeeper has its own home directory.
    pub zookeeper_jars: Vec<PathBuf>,
    /// What is known about the cluster's inter-broker protocol.
    pub protocol: ClusterProtocol,
    /// The directory of `chosen`.
    pub home: Option<PathBuf>,
    /// The release that an upgrade has chosen for this node; `None` if the node runs what is in `[kafka] home`.
    pub chosen: Option<Release>,
    /// The release that the controller and ZooKeeper run during a migration to KRaft, if it differs from the broker's.
    pub bridge: Option<Box<KafkaInstall>>,
}

impl KafkaInstall {
    /// The bridge release, if the JVM of `role` runs that instead of this one.
    pub fn bridge_of(&self, role: Role) -> Option<&KafkaInstall> {
        if role == Role::Kafka { None } else { self.bridge.as_deref() }
    }
}
