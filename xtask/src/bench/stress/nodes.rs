//! Three nodes on the [`machines`], under kafka-node or as plain Kafka, and the part of systemd that stops and
//! restarts them.

use std::fmt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::libc::{SIGHUP, SIGINT, SIGPIPE, SIGTERM};
use nix::sys::signal::Signal;

use super::machines::{self, BRIDGE, NAMES};
use super::slowness::{Slowing, Slowness};
use super::{Side, tls};
use crate::bench::disk::Disk;
use crate::bench::{RESTART, stock};
use crate::cluster::{CLUSTER_ID, COMBINED, STOP_LIMIT, SYSTEMD_VARIABLES, Status};
use crate::fetch::Fetched;
use crate::files;
use crate::process::{self, CommandOutput, ProcessId};
use crate::task::{POLL, wait};

/// The heaps of a quorum member and of a broker.
const HEAPS: (&str, &str) = ("256m", "512m");
/// Java's optimising compiler would keep the processors busy for minutes after each start of a cluster.
const C1: &str = "-XX:TieredStopAtLevel=1";
/// Leaders move only because of a situation, and a query of a topic does not create it.
const PROPERTIES: &str = "auto.leader.rebalance.enable=false\nauto.create.topics.enable=false\n";
/// The keys in which kafka-node differs from its defaults.
const KEYS: &str = "[reboot]\nsettle = \"5s\"\n";
const TAKES_OUT: &str = "[actions]\ntake-out = \"act\"\n";
/// What all situations change, for [`crate::bench::print_changes`].
pub const CHANGES: [&str; 3] = [KEYS, PROPERTIES, C1];
/// `max.connections` of the brokers with an external ensemble.
pub const MAX_CONNECTIONS: usize = 30;
/// The maximum time for killed processes to exit.
const KILL_LIMIT: Duration = Duration::from_secs(10);
/// `RestartPreventExitStatus` of kafka-node's unit.
const STAYS_DOWN: [i32; 2] = [78, 3];
/// systemd gives up on a process after this many times `TimeoutStopSec`: it sends SIGTERM and SIGKILL twice each.
const STOP_TIMEOUTS: u32 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// Each node has a broker and a ZooKeeper server.
    ZooKeeper,
    /// Each node has only a broker. One ZooKeeper server runs on the bridge.
    External,
    /// Each node has a broker. The first also has the only ZooKeeper server, to which the brokers connect with TLS.
    Tls,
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
            Layout::Tls => "with TLS to ZooKeeper",
            Layout::Kraft => "with KRaft",
            Layout::Combined => "of combined nodes",
        })
    }
}

/// What a situation needs of its cluster, besides the layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setup {
    Default,
    /// The data of the quorum member and the state of kafka-node are on the broker's disk.
    OneDisk,
    /// kafka-node stops a broker whose disk is slow, which by default it only reports.
    TakesOut,
    /// The machines are slow before anything starts on them.
    Slow(Slowness),
}

impl Setup {
    /// The directory of these two, below that of the node.
    fn state_prefix(self) -> &'static str {
        match self {
            Setup::Default | Setup::TakesOut | Setup::Slow(_) => "",
            Setup::OneDisk => "disk/",
        }
    }
}

/// A running cluster. Dropping it kills every descendant of this process.
#[derive(Debug)]
pub struct Nodes<'a> {
    pub side: &'a Side,
    pub layout: Layout,
    setup: Setup,
    pub dir: &'a Path,
    pub disks: Vec<Disk>,
    /// In the order of their start.
    units: Vec<Unit>,
    slowing: Option<Slowing>,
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
    /// When its stop began.
    stopping: Option<Instant>,
    is_supervisor: bool,
    /// `child` is `kafka-node sweep`, which the unit runs after the supervisor (`ExecStopPost`).
    sweeps: bool,
}

impl Unit {
    fn start(&mut self) -> Result<()> {
        (self.child, self.died, self.stopping, self.sweeps) = (spawn(&self.words, &self.log)?, None, None, false);
        Ok(())
    }

    /// Whether systemd restarts the unit after this exit. A JVM exits with 143 after SIGTERM.
    fn restarts_after(&self, status: ExitStatus) -> bool {
        match (self.is_supervisor, status.code()) {
            (true, code) => code.is_none_or(|code| !STAYS_DOWN.contains(&code)),
            (false, Some(code)) => ![0, 143].contains(&code),
            (false, None) => status.signal().is_some_and(|it| ![SIGHUP, SIGINT, SIGTERM, SIGPIPE].contains(&it)),
        }
    }

    /// Advances the stop, and returns `true` when it has ended. kafka-node's unit has no `timeout`.
    fn stop(&mut self, timeout: Option<Duration>) -> Result<bool> {
        let (is_first, waited) = (self.stopping.is_none(), self.stopping.get_or_insert_with(Instant::now).elapsed());
        if self.child.try_wait()?.is_some() {
            if !self.is_supervisor || self.sweeps {
                return Ok(true);
            }
            let mut words = self.words.clone();
            words.pop();
            words.push("sweep".to_owned());
            (self.child, self.sweeps) = (spawn(&words, &self.log)?, true);
            return Ok(false);
        }
        let timeout = timeout.filter(|_| !self.is_supervisor);
        if is_first {
            process::signal(self.child.id(), Signal::SIGTERM);
        } else if timeout.is_some_and(|timeout| waited >= timeout) {
            process::signal(self.child.id(), Signal::SIGKILL);
        }
        Ok(timeout.is_some_and(|timeout| waited >= timeout * STOP_TIMEOUTS))
    }
}

impl<'a> Nodes<'a> {
    pub fn create(side: &'a Side, layout: Layout, setup: Setup, fetched: &Fetched, dir: &'a Path) -> Result<Self> {
        let disks = NAMES.iter().map(|name| Disk::create(&dir.join(name))).collect::<Result<_>>()?;
        let slowing = if let Setup::Slow(slowness) = setup { Some(Slowing::begin(slowness, dir)?) } else { None };
        let mut nodes = Self { side, layout, setup, dir, disks, units: Vec::new(), slowing };
        if layout == Layout::Tls {
            tls::create(dir)?;
        }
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
                let slowed = nodes.slowing.as_ref().map(|slowing| slowing.enter(n)).unwrap_or_default();
                let words = [slowed, machines::enter(n).to_vec(), words].concat();
                nodes.launch(Some(n), &format!("{}-{name}", NAMES[n]), words)?;
            }
        }
        Ok(nodes)
    }

    /// Writes the configuration of a node. Returns the name and the command of its one unit.
    fn supervisor(&self, binary: &Path, fetched: &Fetched, n: usize) -> Result<Vec<(&'static str, Vec<String>)>> {
        let prefix = self.setup.state_prefix();
        for below in [&format!("{prefix}member"), &format!("{prefix}state"), "run", "cache"] {
            files::make_dir(self.dir.join(NAMES[n]).join(below))?;
        }
        let text = self.configuration(fetched);
        files::write(self.dir.join("kafka-node.toml"), &text)?;
        files::write(self.file(n), &text)?;
        [self.dir, &self.dir.join(NAMES[n])].into_iter().try_for_each(crate::cluster::write_key)?;
        let (binary, file) = (binary.display().to_string(), self.file(n).display().to_string());
        Ok(vec![("supervisor", [&binary, "--config", &file, "--node", NAMES[n], "run"].map(str::to_owned).to_vec())])
    }

    fn configuration(&self, fetched: &Fetched) -> String {
        let own = format!("{}/{{node}}", self.dir.display());
        let prefix = self.setup.state_prefix();
        let actions = if self.setup == Setup::TakesOut { TAKES_OUT } else { "" };
        // With an option for class data sharing, kafka-node creates no archives in the middle of a measurement.
        let options = format!("jvm_options = [\"{C1}\", \"-Xshare:auto\"]");
        let member = format!("data_dir = \"{own}/{prefix}member\"\nheap = \"{}\"\n{options}", HEAPS.0);
        let quorum = match self.layout {
            Layout::ZooKeeper => format!("[zookeeper]\n{member}"),
            Layout::External => format!("[zookeeper]\nconnect = \"{BRIDGE}:2181\""),
            Layout::Tls => {
                format!("[zookeeper]\n{member}\n[zookeeper.properties]\n{}", tls::server_properties(self.dir))
            }
            Layout::Kraft => format!("[cluster]\nid = \"{CLUSTER_ID}\"\n[controller]\n{member}"),
            Layout::Combined => format!("[cluster]\nid = \"{CLUSTER_ID}\"\n[controller]\n{COMBINED}"),
        };
        let nodes = NAMES.iter().zip(1..).map(|(name, id)| {
            let roles = if self.layout == Layout::Tls && id > 1 { "roles = [\"kafka\"]\n" } else { "" };
            format!("[[node]]\nname = \"{name}\"\nid = {id}\n{roles}")
        });
        format!(
            r#"{nodes}{quorum}
[java]
home = "{java}"
{KEYS}{actions}[paths]
runtime_dir = "{own}/run"
state_dir = "{own}/{prefix}state"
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

    /// The broker properties of both sides, as lines of TOML.
    fn properties(&self) -> String {
        match self.layout {
            Layout::External => format!("{PROPERTIES}max.connections={MAX_CONNECTIONS}\n"),
            Layout::Tls => format!("{PROPERTIES}{}", tls::broker_properties(self.dir)),
            Layout::ZooKeeper | Layout::Kraft | Layout::Combined => PROPERTIES.to_owned(),
        }
    }

    /// Writes the files of a node without kafka-node. Returns the names and the commands of its units.
    fn plain(&self, fetched: &Fetched, n: usize) -> Result<Vec<(&'static str, Vec<String>)>> {
        let home = self.dir.join(NAMES[n]);
        let (data, log_dir) = (home.join(self.setup.state_prefix()).join("member"), self.disks[n].log_dir());
        // Without their quotes, the lines of TOML are properties.
        let unit = |name, heap, main, text: &str| -> Result<_> {
            let arguments = stock::arguments(fetched, &home, name, heap, main, &text.replace('"', ""))?;
            Ok((name, [vec![fetched.java("java"), C1.to_owned()], arguments].concat()))
        };
        let (member, quorum) = match self.layout {
            Layout::ZooKeeper => {
                let text = stock::zookeeper_properties(&data, &NAMES, n)?;
                (Some(unit("zookeeper", HEAPS.0, stock::ZOOKEEPER, &text)?), stock::with_zookeeper(&NAMES, n))
            }
            Layout::External => (None, stock::with_zookeeper(&[BRIDGE], n)),
            Layout::Tls => {
                let server = || {
                    let text = stock::zookeeper_properties(&data, &NAMES[..1], 0)? + &tls::server_properties(self.dir);
                    unit("zookeeper", HEAPS.0, stock::ZOOKEEPER, &text)
                };
                let quorum = stock::with_zookeeper(&NAMES[..1], n).replace(":2181", &format!(":{}", tls::PORT));
                ((n == 0).then(server).transpose()?, quorum)
            }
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
        let is_supervisor = node.is_some() && *self.side != Side::Plain;
        self.units.push(Unit { node, words, log, child, died: None, stopping: None, is_supervisor, sweeps: false });
        Ok(())
    }

    /// The file in which an operator configures the broker of a node.
    pub fn file(&self, n: usize) -> PathBuf {
        self.dir.join(NAMES[n]).join(if *self.side == Side::Plain { "server.properties" } else { "kafka-node.toml" })
    }

    /// Restarts the units that have died: kafka-node as its unit says, plain Kafka like `Restart=on-failure`.
    pub fn tend(&mut self) -> Result<()> {
        for unit in self.units.iter_mut().filter(|unit| unit.stopping.is_none()) {
            let restarts = unit.child.try_wait()?.is_some_and(|status| unit.restarts_after(status));
            if restarts && unit.died.get_or_insert_with(Instant::now).elapsed() >= RESTART {
                unit.start()?;
            }
        }
        Ok(())
    }

    /// Starts the units of a node that do not run, like `systemctl start`.
    pub fn start(&mut self, n: usize) -> Result<()> {
        for unit in self.units.iter_mut().filter(|unit| unit.node == Some(n)) {
            if unit.child.try_wait()?.is_some() {
                unit.start()?;
            }
        }
        Ok(())
    }

    /// Advances the stop of a node: its units stop one after the other, the broker first. Returns `true` when
    /// `systemctl stop` would return. `timeout` is `TimeoutStopSec` of plain Kafka's units.
    pub fn stop(&mut self, n: usize, timeout: Option<Duration>) -> Result<bool> {
        for unit in self.units.iter_mut().rev().filter(|unit| unit.node == Some(n)) {
            if !unit.stop(timeout)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reloads the supervisors of these nodes. Plain Kafka has no reload.
    pub fn reload(&mut self, nodes: &[usize]) -> Result<()> {
        for unit in self.units.iter_mut().filter(|it| it.is_supervisor && it.node.is_some_and(|n| nodes.contains(&n))) {
            if unit.child.try_wait()?.is_none() {
                process::signal(unit.child.id(), Signal::SIGHUP);
            }
        }
        Ok(())
    }

    /// The exit code and the last line of a node's supervisor, if it has exited and is not restarted.
    pub fn refusal(&mut self, n: usize) -> Result<Option<(i32, String)>> {
        let Some(unit) = self.units.iter_mut().find(|it| it.is_supervisor && it.node == Some(n)) else {
            return Ok(None);
        };
        let code = unit.child.try_wait()?.and_then(|status| status.code()).filter(|code| STAYS_DOWN.contains(code));
        Ok(code.map(|code| (code, process::last_lines(&unit.log, 0, 1).trim().to_owned())))
    }

    /// The units and the JVMs of a node.
    pub fn pids(&self, n: usize) -> Vec<u32> {
        let units = self.units.iter().filter(|unit| unit.node == Some(n)).map(|unit| unit.child.id());
        units.chain(self.jvms().iter().filter(|jvm| jvm.node == n).map(|jvm| jvm.id.pid)).collect()
    }

    /// The same with all their descendants, as far as they exist.
    pub fn processes(&self, n: usize) -> Vec<ProcessId> {
        let (own, all) = (process::tree(std::process::id()), self.pids(n).into_iter().flat_map(process::tree));
        // The pid of a unit that has exited may belong to a stranger by now.
        all.filter(|pid| own.contains(pid)).filter_map(ProcessId::of).collect()
    }

    /// Stops the processes of all nodes with SIGSTOP, and returns them. A stopped process cannot react to the exit of
    /// another, or start a child that the second search misses.
    pub fn suspend_all(&self) -> Vec<ProcessId> {
        let mut processes = Vec::new();
        for _ in 0..2 {
            processes = (0..NAMES.len()).flat_map(|n| self.processes(n)).collect();
            for process in &processes {
                process.signal(Signal::SIGSTOP);
            }
        }
        processes
    }

    /// Kills the processes of [`Nodes::suspend_all`], and empties the runtime directories as a boot does.
    pub fn kill_all(&self, processes: &[ProcessId]) -> Result<()> {
        for process in processes {
            process.signal(Signal::SIGKILL);
        }
        wait(STOP_LIMIT, "the killed processes to exit", || {
            Ok(processes.iter().all(|it| has_exited(it.pid)).then_some(()))
        })?;
        if *self.side != Side::Plain {
            NAMES.iter().try_for_each(|name| empty(&self.dir.join(name).join("run")))?;
        }
        Ok(())
    }

    /// Takes the speed from the machines of [`Setup::Slow`], or gives it back.
    pub fn set_slow(&self, is_slow: bool) -> Result<()> {
        self.slowing.as_ref().context("slow down these machines")?.set(is_slow)
    }

    /// A slow disk is slow for every process of its node, also for the one that probes it.
    pub fn slow_down(&mut self, n: usize, writes: u32) -> Result<()> {
        let processes = self.processes(n);
        self.disks[n].slow_down(&processes, writes)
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
        match self.layout {
            Layout::External | Layout::Combined => NAMES.len(),
            Layout::Tls => NAMES.len() + 1,
            Layout::ZooKeeper | Layout::Kraft => NAMES.len() * 2,
        }
    }

    pub fn broker(&self, n: usize) -> Result<ProcessId> {
        let found = self.jvms().into_iter().find(|jvm| jvm.node == n && jvm.is_broker);
        found.map(|jvm| jvm.id).with_context(|| format!("{} has no broker", NAMES[n]))
    }

    /// Runs a kafka-node command on a node, with the file that the cluster was started with. `None` for plain Kafka.
    pub fn ask(&self, n: usize, words: &[&str]) -> Result<Option<CommandOutput>> {
        let Side::KafkaNode(binary) = self.side else { return Ok(None) };
        let mut command = Command::new("timeout");
        command.arg("60").args(machines::enter(n)).arg(binary).arg("--config").arg(self.dir.join("kafka-node.toml"));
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

/// A JVM looks dead as soon as its first thread has exited, but keeps its ports and its cgroup until the last.
pub fn has_exited(pid: u32) -> bool {
    let threads = files::entries(format!("/proc/{pid}/task")).map_or(0, |all| all.len());
    threads <= 1 && !ProcessId::of(pid).is_some_and(ProcessId::alive)
}

pub fn empty(dir: &Path) -> Result<()> {
    files::entries(dir)?.iter().try_for_each(files::remove)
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
            let killed = |pid: &u32| ProcessId::of(*pid).is_some_and(|process| process.signal(Signal::SIGKILL));
            if others.filter(|pid| killed(pid) || !has_exited(*pid)).count() == 0 {
                break;
            }
            std::thread::sleep(POLL);
        }
    }
}
