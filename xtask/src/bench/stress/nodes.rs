//! Three nodes on the [`machines`], under kafka-node or as plain Kafka, and the part of systemd that restarts them.

use std::fmt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::libc::{SIGHUP, SIGINT, SIGPIPE, SIGTERM};
use nix::sys::signal::Signal;

use super::Side;
use super::disk::Disk;
use super::machines::{self, BRIDGE, NAMES};
use crate::bench::{RESTART, stock};
use crate::cluster::{CLUSTER_ID, COMBINED, SYSTEMD_VARIABLES, Status};
use crate::fetch::Fetched;
use crate::files;
use crate::process::{self, CommandOutput, ProcessId};
use crate::task::POLL;

/// The heaps of a quorum member and of a broker.
const HEAPS: (&str, &str) = ("256m", "512m");
/// Java's optimising compiler would keep the processors busy for minutes after each start of a cluster.
const C1: &str = "-XX:TieredStopAtLevel=1";
/// Leaders move only because of a situation, and a query of a topic does not create it.
const PROPERTIES: &str = "auto.leader.rebalance.enable=false\nauto.create.topics.enable=false\n";
/// `max.connections` of the brokers with an external ensemble.
pub const MAX_CONNECTIONS: usize = 30;
/// The maximum time for killed processes to exit.
const KILL_LIMIT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// Each node has a broker and a ZooKeeper server.
    ZooKeeper,
    /// Each node has only a broker. One ZooKeeper server runs on the bridge.
    External,
    /// Each node has a broker and a controller.
    Kraft,
    /// Each node has broker and controller in one JVM. The quorum is dynamic.
    Combined,
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Layout::ZooKeeper => "with ZooKeeper",
            Layout::External => "with an external ensemble",
            Layout::Kraft => "with KRaft",
            Layout::Combined => "of combined nodes",
        })
    }
}

/// A running cluster. Dropping it kills every descendant of this process.
#[derive(Debug)]
pub struct Nodes<'a> {
    pub side: &'a Side,
    pub layout: Layout,
    pub dir: &'a Path,
    pub disks: Vec<Disk>,
    /// In the order of their start.
    units: Vec<Unit>,
}

/// A running ZooKeeper server, controller or broker of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Jvm {
    pub id: ProcessId,
    pub node: usize,
    pub is_broker: bool,
}

#[derive(Debug)]
struct Unit {
    /// `None` for the external ensemble.
    node: Option<usize>,
    words: Vec<String>,
    log: PathBuf,
    child: Child,
    /// When the process was first found dead.
    died: Option<Instant>,
    stopping: bool,
}

impl<'a> Nodes<'a> {
    pub fn start(side: &'a Side, layout: Layout, fetched: &Fetched, dir: &'a Path) -> Result<Self> {
        let disks = NAMES.iter().map(|name| Disk::create(&dir.join(name))).collect::<Result<_>>()?;
        let mut nodes = Self { side, layout, dir, disks, units: Vec::new() };
        if layout == Layout::External {
            let home = dir.join("ensemble");
            let text = stock::zookeeper_properties(&home.join("data"), &[BRIDGE], 0)?;
            let arguments = stock::arguments(fetched, &home, "zookeeper", HEAPS.0, stock::ZOOKEEPER, &text)?;
            nodes.launch(None, "ensemble", [vec![fetched.java("java"), C1.to_owned()], arguments].concat())?;
        }
        let units = (0..NAMES.len()).map(|n| match side {
            Side::KafkaNode(binary) => nodes.supervisor(binary, fetched, n),
            Side::Plain => nodes.plain(fetched, n),
        });
        for (n, units) in units.collect::<Result<Vec<_>>>()?.into_iter().enumerate() {
            for (name, words) in units {
                let words = [machines::enter(n).to_vec(), words].concat();
                nodes.launch(Some(n), &format!("{}-{name}", NAMES[n]), words)?;
            }
        }
        Ok(nodes)
    }

    /// Writes the configuration of a node. Returns the name and the command of its one unit.
    fn supervisor(&self, binary: &Path, fetched: &Fetched, n: usize) -> Result<Vec<(&'static str, Vec<String>)>> {
        for below in ["member", "run", "state", "cache"] {
            files::make_dir(self.dir.join(NAMES[n]).join(below))?;
        }
        let text = self.configuration(fetched);
        files::write(self.dir.join("kafka-node.toml"), &text)?;
        files::write(self.file(n), &text)?;
        let (binary, file) = (binary.display().to_string(), self.file(n).display().to_string());
        Ok(vec![("supervisor", [&binary, "--config", &file, "--node", NAMES[n], "run"].map(str::to_owned).to_vec())])
    }

    fn configuration(&self, fetched: &Fetched) -> String {
        let own = format!("{}/{{node}}", self.dir.display());
        // With an option for class data sharing, kafka-node creates no archives in the middle of a measurement.
        let options = format!("jvm_options = [\"{C1}\", \"-Xshare:auto\"]");
        let member = format!("data_dir = \"{own}/member\"\nheap = \"{}\"\n{options}", HEAPS.0);
        let quorum = match self.layout {
            Layout::ZooKeeper => format!("[zookeeper]\n{member}"),
            Layout::External => format!("[zookeeper]\nconnect = \"{BRIDGE}:2181\""),
            Layout::Kraft => format!("[cluster]\nid = \"{CLUSTER_ID}\"\n[controller]\n{member}"),
            Layout::Combined => format!("[cluster]\nid = \"{CLUSTER_ID}\"\n[controller]\n{COMBINED}"),
        };
        let nodes = NAMES.iter().zip(1..).map(|(name, id)| format!("[[node]]\nname = \"{name}\"\nid = {id}\n"));
        format!(
            r#"{nodes}{quorum}
[java]
home = "{java}"
[reboot]
settle = "5s"
[paths]
runtime_dir = "{own}/run"
state_dir = "{own}/state"
cache_dir = "{own}/cache"
allow_temporary = true
[kafka]
home = "{kafka}"
log_dirs = ["{own}/disk/kafka"]
port = 9092
heap = "{heap}"
{options}
[kafka.properties]
{properties}"#,
            nodes = nodes.collect::<String>(),
            java = fetched.java_home.display(),
            kafka = fetched.kafka_home.display(),
            heap = HEAPS.1,
            properties = self.properties(),
        )
    }

    /// The broker properties of both sides, as lines that are also TOML.
    fn properties(&self) -> String {
        match self.layout {
            Layout::External => format!("{PROPERTIES}max.connections={MAX_CONNECTIONS}\n"),
            Layout::ZooKeeper | Layout::Kraft | Layout::Combined => PROPERTIES.to_owned(),
        }
    }

    /// Writes the files of a node without kafka-node. Returns the names and the commands of its units.
    fn plain(&self, fetched: &Fetched, n: usize) -> Result<Vec<(&'static str, Vec<String>)>> {
        let home = self.dir.join(NAMES[n]);
        let (data, log_dir) = (home.join("member"), self.disks[n].log_dir());
        let unit = |name, heap, main, text: &str| -> Result<_> {
            let arguments = stock::arguments(fetched, &home, name, heap, main, text)?;
            Ok((name, [vec![fetched.java("java"), C1.to_owned()], arguments].concat()))
        };
        let (member, quorum) = match self.layout {
            Layout::ZooKeeper => {
                let text = stock::zookeeper_properties(&data, &NAMES, n)?;
                (Some(unit("zookeeper", HEAPS.0, stock::ZOOKEEPER, &text)?), stock::with_zookeeper(&NAMES, n))
            }
            Layout::External => (None, stock::with_zookeeper(&[BRIDGE], n)),
            Layout::Kraft => {
                let text = stock::controller_properties(&data, &NAMES, n);
                let controller = unit("controller", HEAPS.0, stock::BROKER, &text)?;
                stock::format_storage(fetched, &home.join("controller.properties"), &NAMES[..0])?;
                // A broker needs only this file of a formatted directory, which saves a JVM.
                let identity = format!("version=1\ncluster.id={CLUSTER_ID}\nnode.id={}\n", n + 1);
                files::write(log_dir.join("meta.properties"), identity)?;
                (Some(controller), stock::with_controllers(&NAMES, "broker", n + 1))
            }
            Layout::Combined => {
                let text = stock::combined_properties(&log_dir, &NAMES, n, true) + &self.properties();
                let server = unit("server", HEAPS.1, stock::BROKER, &text)?;
                return stock::format_storage(fetched, &self.file(n), &NAMES).map(|()| vec![server]);
            }
        };
        let text = stock::broker_properties(&log_dir, NAMES[n]) + &quorum + &self.properties();
        Ok(member.into_iter().chain([unit("server", HEAPS.1, stock::BROKER, &text)?]).collect())
    }

    fn launch(&mut self, node: Option<usize>, name: &str, words: Vec<String>) -> Result<()> {
        let log = self.dir.join(format!("{name}.log"));
        let child = spawn(&words, &log)?;
        self.units.push(Unit { node, words, log, child, died: None, stopping: false });
        Ok(())
    }

    /// The file in which an operator configures the broker of a node.
    pub fn file(&self, n: usize) -> PathBuf {
        self.dir.join(NAMES[n]).join(if *self.side == Side::Plain { "server.properties" } else { "kafka-node.toml" })
    }

    /// Restarts the units that have died, like `Restart=on-abnormal`: after a signal, except those that ask for a stop.
    pub fn tend(&mut self) -> Result<()> {
        for unit in self.units.iter_mut().filter(|unit| !unit.stopping) {
            let signal = unit.child.try_wait()?.and_then(|status| status.signal());
            let abnormal = signal.is_some_and(|signal| ![SIGHUP, SIGINT, SIGTERM, SIGPIPE].contains(&signal));
            if abnormal && unit.died.get_or_insert_with(Instant::now).elapsed() >= RESTART {
                (unit.child, unit.died) = (spawn(&unit.words, &unit.log)?, None);
            }
        }
        Ok(())
    }

    /// Advances the stop of a node: its units get SIGTERM one after the other, the broker first. Returns `true` when
    /// all have exited.
    pub fn stop(&mut self, n: usize) -> Result<bool> {
        for unit in self.units.iter_mut().rev().filter(|unit| unit.node == Some(n)) {
            let asked = std::mem::replace(&mut unit.stopping, true);
            if unit.child.try_wait()?.is_none() {
                if !asked {
                    process::signal(unit.child.id(), Signal::SIGTERM);
                }
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reloads all supervisors. Plain Kafka has no reload.
    pub fn reload(&mut self) -> Result<()> {
        for unit in self.units.iter_mut().filter(|unit| unit.node.is_some() && *self.side != Side::Plain) {
            if unit.child.try_wait()?.is_none() {
                process::signal(unit.child.id(), Signal::SIGHUP);
            }
        }
        Ok(())
    }

    /// The units and the JVMs of a node.
    pub fn pids(&self, n: usize) -> Vec<u32> {
        let units = self.units.iter().filter(|unit| unit.node == Some(n)).map(|unit| unit.child.id());
        units.chain(self.jvms().iter().filter(|jvm| jvm.node == n).map(|jvm| jvm.id.pid)).collect()
    }

    /// The running JVMs, by their command lines: the last word is a file of their node.
    pub fn jvms(&self) -> Vec<Jvm> {
        let jvm = |pid: u32| {
            let line = process::command_line(pid);
            let (_, file) =
                [stock::BROKER, stock::ZOOKEEPER].iter().find_map(|it| line.split_once(&format!(" {it} ")))?;
            let file = Path::new(file.trim_end());
            let node = NAMES.iter().position(|name| file.starts_with(self.dir.join(name)))?;
            Some(Jvm { id: ProcessId::of(pid)?, node, is_broker: file.ends_with("server.properties") })
        };
        process::tree(std::process::id()).into_iter().filter_map(jvm).collect()
    }

    /// The number of JVMs in a healthy cluster.
    pub fn all_jvms(&self) -> usize {
        NAMES.len() * if matches!(self.layout, Layout::External | Layout::Combined) { 1 } else { 2 }
    }

    pub fn broker(&self, n: usize) -> Result<ProcessId> {
        let found = self.jvms().into_iter().find(|jvm| jvm.node == n && jvm.is_broker);
        found.map(|jvm| jvm.id).with_context(|| format!("{} has no broker", NAMES[n]))
    }

    /// Runs a kafka-node command on a node, with the file that the cluster was started with. `None` for plain Kafka.
    pub fn ask(&self, n: usize, words: &[&str]) -> Result<Option<CommandOutput>> {
        let Side::KafkaNode(binary) = self.side else { return Ok(None) };
        let mut command = Command::new("timeout");
        command.arg("20").args(machines::enter(n)).arg(binary).arg("--config").arg(self.dir.join("kafka-node.toml"));
        process::capture(command.args(["--node", NAMES[n]]).args(words)).map(Some)
    }

    /// The status of a node, which is empty if the node does not respond. `None` for plain Kafka.
    pub fn status(&self, n: usize) -> Result<Option<Status>> {
        Ok(self.ask(n, &["status", "--json"])?.map(|said| Status::read(&said.out).unwrap_or_default()))
    }

    /// The ends of all logs, for error messages.
    pub fn diagnostics(&self) -> String {
        let end = |unit: &Unit| format!("  {}:\n{}", unit.log.display(), process::last_lines(&unit.log, 0, 8));
        self.units.iter().map(end).collect()
    }
}

fn spawn(words: &[String], log: &Path) -> Result<Child> {
    let mut command = Command::new(&words[0]);
    for variable in SYSTEMD_VARIABLES {
        command.env_remove(variable);
    }
    process::spawn_into(command.args(&words[1..]), files::append(log)?)
}

impl Drop for Nodes<'_> {
    fn drop(&mut self) {
        // A process that waits for a stalled disk cannot be killed. The disks report their errors when they are
        // dropped.
        for disk in &mut self.disks {
            let _ = disk.heal();
        }
        let (me, begun) = (std::process::id(), Instant::now());
        while begun.elapsed() < KILL_LIMIT {
            let others = process::tree(me).into_iter().filter(|pid| *pid != me);
            // A JVM looks dead as soon as its first thread has exited, but keeps its ports and its cgroup until the
            // last.
            let threads = |pid: &u32| files::entries(format!("/proc/{pid}/task")).map_or(0, |all| all.len());
            let killed = |pid: &u32| ProcessId::of(*pid).is_some_and(|process| process.signal(Signal::SIGKILL));
            if others.filter(|pid| killed(pid) || threads(pid) > 1).count() == 0 {
                break;
            }
            std::thread::sleep(POLL);
        }
    }
}
