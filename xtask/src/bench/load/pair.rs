//! Two combined nodes on the machines of `network`, under kafka-node or with Kafka's own command line. A third one
//! would take the processors from them, and show no other limit.

use std::path::Path;
use std::process::{Child, Command};

use anyhow::{Context, Result};
use nix::sys::signal::Signal;

use super::network::BROKERS;
use crate::bench::machines::{self, NAMES};
use crate::bench::{stock, tls};
use crate::cluster::{self, CLUSTER_ID, COMBINED, SYSTEMD_VARIABLES};
use crate::fetch::Fetched;
use crate::files;
use crate::process::{self, ProcessId};

/// What runs the JVMs.
#[derive(Debug, Clone, Copy)]
pub enum Side<'a> {
    Plain,
    /// With these further JVM options and properties, separated by spaces.
    KafkaNode {
        binary: &'a Path,
        trial: &'a str,
    },
}

/// Dropping it kills the nodes.
pub struct Pair {
    nodes: Vec<Child>,
}

/// What both sides have in common.
#[derive(Debug, Clone, Copy)]
pub struct Setup<'a> {
    pub dir: &'a Path,
    pub server: &'a Fetched,
    pub heap: &'a str,
    pub has_tls: bool,
}

impl Side<'_> {
    pub fn name(self) -> String {
        match self {
            Side::Plain => "plain".to_owned(),
            Side::KafkaNode { trial, .. } => format!("kafka-node {trial}").trim_end().to_owned(),
        }
    }
}

impl Pair {
    pub fn start(side: Side<'_>, setup: Setup<'_>) -> Result<Pair> {
        if setup.has_tls {
            tls::create(setup.dir)?;
        }
        let mut pair = Pair { nodes: Vec::new() };
        for (n, name) in NAMES.iter().enumerate().take(BROKERS.len()) {
            let words = match side {
                Side::Plain => plain(setup, n)?,
                Side::KafkaNode { binary, trial } => supervised(setup, binary, trial, n)?,
            };
            let [enter, namespace] = machines::enter(n);
            let mut command = Command::new(enter);
            for variable in SYSTEMD_VARIABLES {
                command.env_remove(variable);
            }
            let log = files::append(setup.dir.join(format!("{name}.log")))?;
            pair.nodes.push(process::spawn_into(command.arg(namespace).args(words), log)?);
        }
        Ok(pair)
    }

    /// The processor time of both nodes so far, in seconds. It includes kafka-node.
    pub fn cpu(&self) -> f64 {
        self.nodes.iter().map(|node| process::cpu_time_of_tree(node.id()).as_secs_f64()).sum()
    }

    pub fn brokers(&self) -> Result<Vec<ProcessId>> {
        let is_broker = |pid: &u32| process::command_line(*pid).contains(&format!(" {} ", stock::BROKER));
        let broker = |node: &Child| process::tree(node.id()).into_iter().find(is_broker).and_then(ProcessId::of);
        self.nodes.iter().map(|node| broker(node).context("a node has no broker")).collect()
    }
}

/// A clean stop would write all records to the disk.
impl Drop for Pair {
    fn drop(&mut self) {
        // A supervisor comes before its children, so it restarts nothing.
        let all = Vec::from_iter(self.nodes.iter().flat_map(|node| process::tree(node.id())).filter_map(ProcessId::of));
        for process in &all {
            process.signal(Signal::SIGKILL);
        }
        self.nodes.iter_mut().for_each(process::stop);
        process::stop_all(&all);
    }
}

/// The properties of a client, and those that a broker has in addition.
pub fn tls_properties(dir: &Path) -> [String; 2] {
    let trust = format!("ssl.truststore.type=PEM\nssl.truststore.location={}/ca.pem\n", dir.display());
    let key = format!("ssl.keystore.location={}/broker.p12\nssl.keystore.password={}\n", dir.display(), tls::PASSWORD);
    [format!("security.protocol=SSL\n{trust}"), format!("{trust}{key}ssl.keystore.type=PKCS12\n")]
}

fn plain(setup: Setup<'_>, n: usize) -> Result<Vec<String>> {
    let home = setup.dir.join(NAMES[n]);
    let mut text = stock::combined_properties(&home.join("kafka"), &BROKERS, n, true);
    if setup.has_tls {
        text = text.replace("PLAINTEXT://", "SSL://").replace("PLAINTEXT:PLAINTEXT", "SSL:SSL");
        text = text.replace("listener.name=PLAINTEXT", "listener.name=SSL") + &tls_properties(setup.dir)[1];
    }
    let arguments = stock::arguments(setup.server, &home, "server", setup.heap, stock::BROKER, &text)?;
    stock::format_storage(setup.server, &home.join("server.properties"), &BROKERS)?;
    Ok([vec![setup.server.java("java")], arguments].concat())
}

fn supervised(setup: Setup<'_>, binary: &Path, trial: &str, n: usize) -> Result<Vec<String>> {
    for below in ["kafka", "state", "run", "cache"] {
        files::make_dir(setup.dir.join(NAMES[n]).join(below))?;
    }
    let (mut options, given): (Vec<&str>, Vec<&str>) = trial.split_whitespace().partition(|it| it.starts_with('-'));
    // With this option, kafka-node creates no class data archive in the middle of a measurement.
    options.push("-Xshare:auto");
    let (tables, given): (Vec<&str>, Vec<&str>) = given.into_iter().partition(|it| it.starts_with("disks."));
    let mut lines = given.join("\n");
    if setup.has_tls {
        lines += "\nlisteners=SSL://{name}:9092\nsecurity.inter.broker.protocol=SSL\n";
        lines += &tls_properties(setup.dir)[1];
    }
    let own = format!("{}/{{node}}", setup.dir.display());
    let node = |(name, id)| format!("[[node]]\nname = \"{name}\"\nid = {id}\n");
    let text = format!(
        r#"{tables}java.home = {java:?}
cluster.id = "{CLUSTER_ID}"
{nodes}[controller]
{COMBINED}[paths]
runtime_dir = "{own}/run"
state_dir = "{own}/state"
cache_dir = "{own}/cache"
allow_temporary = true
[kafka]
home = {kafka:?}
log_dirs = ["{own}/kafka"]
port = 9092
heap = "{heap}"
jvm_options = {options:?}
[kafka.properties]
{properties}"#,
        tables = as_toml(&tables.join("\n")),
        java = setup.server.java_home,
        nodes = String::from_iter(NAMES.iter().zip(1..=BROKERS.len()).map(node)),
        kafka = setup.server.kafka_home,
        heap = setup.heap,
        properties = as_toml(&lines),
    );
    let file = setup.dir.join("kafka-node.toml");
    if n == 0 {
        files::write(&file, text)?;
        cluster::write_key(setup.dir)?;
    }
    let (binary, file) = (binary.display().to_string(), file.display().to_string());
    Ok([&binary, "--config", &file, "--node", NAMES[n], "run"].map(str::to_owned).to_vec())
}

/// Each line `KEY=VALUE`, with its value as a string.
fn as_toml(lines: &str) -> String {
    lines.lines().filter_map(|line| line.split_once('=')).map(|(key, value)| format!("{key} = {value:?}\n")).collect()
}
