//! The files of a cluster, and what the product makes of them in each phase. Nothing here knows what a phase means:
//! `config::security` and `plan::make` render the properties, and `jvm` reads them.
//!
//! Rendering takes longer than a schedule, so all schedules share its results.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use kafka_node_core::config::security::SecurityPhase;
use kafka_node_core::config::{self, Config, Running, StartedWith};
use kafka_node_core::model::Role;
use kafka_node_core::plan::properties::parse;
use kafka_node_core::plan::{HostFacts, Java, KafkaInstall, ServiceSpec, make};

use crate::name;

use super::jvm::{Authority, Client, Jvm};

/// The first nodes have a quorum member and a broker, and the others only a broker.
pub const MEMBERS: usize = 3;
pub const MOST_NODES: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Quorum {
    ZooKeeper,
    /// A static quorum of controllers with JVMs of their own.
    Separate,
    /// A dynamic quorum of controllers in the JVMs of the brokers.
    Combined,
}

/// They are the same on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Files {
    pub quorum: Quorum,
    pub nodes: usize,
    /// `[security] enabled`.
    pub enabled: bool,
    /// A setting of the brokers that has nothing to do with securing.
    pub has_more_threads: bool,
}

/// What a supervisor has loaded, or a JVM was started with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Settings {
    /// The node whose configuration this is. Nodes with the same roles differ only in their ids and addresses.
    model: usize,
    pub files: Files,
    pub phase: SecurityPhase,
    bundle: Authority,
}

struct Rendered {
    config: Config,
    jvms: Vec<(StartedWith, Jvm)>,
}

impl Files {
    /// The configuration of the first node, in the phase that the key alone says.
    pub fn config(self) -> &'static Config {
        self.config_of(0)
    }

    fn config_of(self, node: usize) -> &'static Config {
        static CONFIGS: Cache<(Files, usize), Config> = Cache::new();
        CONFIGS.get((self, node), || {
            let config = config::read(&[("kafka-node.toml".into(), self.text())], Some(name(node).as_str()), &[]);
            config.unwrap_or_else(|error| panic!("{error}"))
        })
    }

    fn text(self) -> String {
        let mut text = match self.quorum {
            Quorum::ZooKeeper => "",
            Quorum::Separate => "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\ncontroller.quorum = 'static'\n",
            Quorum::Combined => {
                "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\ncontroller = { combined = true, quorum = 'dynamic' }\n"
            }
        }
        .to_owned();
        text += &format!("security.enabled = {}\n", self.enabled);
        text += &format!("kafka.properties.'num.io.threads' = {}\n", if self.has_more_threads { 16 } else { 8 });
        for node in 0..self.nodes {
            let roles = if node < MEMBERS { "" } else { "roles = ['kafka']\n" };
            text += &format!("[[node]]\nname = '{}'\nid = {}\n{roles}", name(node), node + 1);
        }
        text
    }
}

impl Settings {
    pub fn new(node: usize, files: Files, phase: SecurityPhase, bundle: Authority) -> Settings {
        let model = if node < MEMBERS { 0 } else { MEMBERS };
        // An open node does not read its bundle.
        let bundle = if phase == SecurityPhase::Open { Authority::Cluster } else { bundle };
        Settings { model, files, phase, bundle }
    }

    /// The same files and the same bundle in another phase.
    pub fn in_phase(self, phase: SecurityPhase) -> Settings {
        Settings::new(self.model, self.files, phase, self.bundle)
    }

    /// The role after which each JVM is named.
    pub fn roles(self) -> Vec<Role> {
        self.rendered().jvms.iter().map(|(started, _)| started.role).collect()
    }

    pub fn jvm(self, role: Role) -> Jvm {
        Jvm { bundle: self.bundle, ..self.of(role).1.clone() }
    }

    /// Whether a restart with the `other` settings would change the JVM of `role`.
    pub fn differ_from(self, other: Settings, role: Role) -> bool {
        self != other && (self.bundle != other.bundle || self.of(role).0 != other.of(role).0)
    }

    /// Whether a rolling restart may apply these settings to the JVMs that are `running`.
    pub fn check_rolling(self, running: Vec<(Role, Settings)>) -> Result<(), String> {
        type Restart = (Settings, Vec<(Role, Settings)>);
        static VERDICTS: Cache<Restart, Result<(), String>> = Cache::new();
        VERDICTS.get((self, running.clone()), || self.rendered().config.check_rolling(&started(&running))).clone()
    }

    /// How a supervisor with these settings connects, while its broker runs with those of `broker`.
    pub fn supervisor(self, broker: Option<Settings>) -> &'static Client {
        static CLIENTS: Cache<(Settings, Option<Settings>), Client> = Cache::new();
        CLIENTS.get((self, broker), || {
            let running = started(broker.map(|broker| (Role::Kafka, broker)).as_slice());
            Client::of_supervisor(&self.rendered().config.as_running(&running), broker.unwrap_or(self).bundle)
        })
    }

    fn of(self, role: Role) -> &'static (StartedWith, Jvm) {
        self.rendered().jvms.iter().find(|(started, _)| started.role == role).expect("a JVM of this node")
    }

    fn rendered(self) -> &'static Rendered {
        static RENDERED: Cache<(Files, usize, SecurityPhase), Rendered> = Cache::new();
        RENDERED.get((self.files, self.model, self.phase), || {
            let mut origin = self.files.config_of(self.model).origin.clone();
            origin.security = Some(self.phase);
            let plan = make(origin.config().unwrap_or_else(|error| panic!("{error}")), facts());
            let jvm = |spec: &ServiceSpec| {
                let options = spec.args.iter().map(|it| it.text.clone()).filter(|it| it.starts_with("-D")).collect();
                let properties = parse(spec.files[0].text.as_bytes());
                let started = StartedWith { role: spec.role(), properties, options };
                let jvm = Jvm::new(&started);
                (started, jvm)
            };
            Rendered { jvms: plan.services.iter().map(jvm).collect(), config: plan.config }
        })
    }
}

fn started(running: &[(Role, Settings)]) -> Running {
    let jvms = running.iter().map(|(role, settings)| settings.of(*role).0.clone()).collect();
    Running { jvms, ..Running::default() }
}

fn facts() -> HostFacts {
    HostFacts {
        memory: 16 << 30,
        cgroup_memory: None,
        cores: 4,
        java: Java { home: "/java".into(), version: "17.0.15".to_owned(), major: 17, found: String::new() },
        kafka: KafkaInstall { kafka: Some("3.9.1".to_owned()), ..KafkaInstall::default() },
        user: "kafka".to_owned(),
        environment: Vec::new(),
    }
}

struct Cache<K, V: 'static>(Mutex<BTreeMap<K, &'static V>>);

impl<K: Ord, V> Cache<K, V> {
    const fn new() -> Cache<K, V> {
        Cache(Mutex::new(BTreeMap::new()))
    }

    fn get(&self, key: K, make: impl FnOnce() -> V) -> &'static V {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.entry(key).or_insert_with(|| Box::leak(Box::new(make())))
    }
}
