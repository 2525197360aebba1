//! kafka-node processes on this machine, for the demo and the benchmarks. Each node has its own loopback address with
//! the production ports; all share one configuration file. The tasks query them with kafka-node's own commands and stop
//! them with SIGTERM.

pub mod secured;
pub mod wire;

use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::fetch::Fetched;
use crate::files;
use crate::load::TOPIC;
use crate::process::{self, CommandOutput, ProcessId};
use crate::task::{Task, sleep, time_until, wait};
use wire::Metadata;

/// The maximum time until all nodes are ready and in sync: ten times what three nodes need on 2 cores.
pub const HEALTHY_LIMIT: Duration = Duration::from_secs(180);
/// The maximum time until all nodes have stopped: thirty times what they need when they stop at the same time.
pub const STOP_LIMIT: Duration = Duration::from_secs(120);
/// The interval between two status queries. Each query starts a process.
const STATUS_INTERVAL: Duration = Duration::from_millis(100);
/// The production ports: ZooKeeper's client, peer and election port, Kafka's, the controller's, and Kafka's with TLS.
const PORTS: [u16; 6] = [2181, 2888, 3888, 9092, 9093, secured::PORT];
/// Variables that systemd sets for a service. If this task itself runs in a service, a node must not report that
/// service as ready, nor inherit its watchdog.
pub const SYSTEMD_VARIABLES: [&str; 6] =
    ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID", "LISTEN_FDS", "LISTEN_PID", "KAFKA_NODE_NAME"];
/// The file that Kafka writes into each log directory during a clean stop.
pub const CLEAN_STOP: &str = ".kafka_cleanshutdown";
/// The id of every cluster without ZooKeeper.
pub const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";
/// The keys of `[controller]` for [`Variant::combined`].
pub const COMBINED: &str = "combined = true\nquorum = \"dynamic\"\n";

/// The settings in which the clusters of the demo and the benchmarks differ.
#[derive(Debug, Clone, Copy)]
pub struct ClusterSpec<'a> {
    /// The addresses of the nodes. Node ids are counted from 1.
    pub addresses: &'a [Ipv4Addr],
    pub heaps: (&'a str, &'a str),
    pub properties: &'a [(&'a str, &'a str)],
    /// More sections of the configuration, as TOML text.
    pub more: &'a str,
}

/// The running nodes, and what is needed to start them again.
#[derive(Debug)]
pub struct Cluster {
    pub nodes: Vec<Node>,
    pub config: PathBuf,
    /// The program of the commands, and of each supervisor at its next start.
    pub binary: PathBuf,
}

#[derive(Debug)]
pub struct Node {
    pub name: String,
    /// The broker id, from 1.
    pub id: i32,
    pub address: Ipv4Addr,
    pub log: PathBuf,
    pub seen: Option<Status>,
    child: Child,
}

/// The steps of a broker's restart, each as the time since a moment that the caller chose.
#[derive(Debug, Clone, Copy)]
pub struct Recovery {
    pub gone: Option<Duration>,
    pub exec: Option<Duration>,
    /// The broker answered a Metadata request and listed itself.
    pub serving: Option<Duration>,
    /// `status` reported in-sync, and another broker's metadata showed all replicas in sync.
    pub in_sync: Option<Duration>,
}

/// What forms the quorum in a demo or a benchmark. The options are those of the demo; without any it is ZooKeeper.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Args)]
pub struct Variant {
    /// Use Kafka 4 in KRaft mode, without ZooKeeper, on Java 17
    #[arg(long)]
    kraft: bool,
    /// Like --kraft, with broker and controller in one JVM, and a dynamic quorum
    #[arg(long)]
    pub combined: bool,
}

impl Variant {
    pub const COMBINED: Variant = Variant { kraft: false, combined: true };
    pub const SEPARATE: Variant = Variant { kraft: true, combined: false };
    pub const ZOOKEEPER: Variant = Variant { kraft: false, combined: false };

    pub fn is_kraft(self) -> bool {
        self.kraft || self.combined
    }

    /// For KRaft, writes a `conf.d` file that turns the configuration in `dir` into one without ZooKeeper.
    pub fn write(self, dir: &Path) -> Result<()> {
        let controller = match (self.combined, self.kraft) {
            (true, _) => COMBINED.to_owned(),
            (false, true) => format!("data_dir = \"{}/{{node}}/controller\"\nheap = \"256m\"\n", dir.display()),
            (false, false) => return Ok(()),
        };
        let text = format!("[cluster]\nid = \"{CLUSTER_ID}\"\n\n[controller]\n{controller}");
        files::make_dir(dir.join("conf.d"))?;
        files::write(dir.join("conf.d/kraft.toml"), text)
    }
}

/// Writes the `cluster.key` for a configuration in `dir`. It is the same for all clusters, which only tests can reach.
pub fn write_key(dir: &Path) -> Result<()> {
    files::write(dir.join("cluster.key"), "the-key-of-the-clusters-that-xtask-makes\n")
}

impl Cluster {
    /// Writes the configuration and starts all nodes.
    pub fn start(dir: &Path, binary: &Path, fetched: &Fetched, spec: &ClusterSpec<'_>) -> Result<Self> {
        Self::start_with(dir, binary, &configuration(dir, fetched, spec), spec.addresses)
    }

    /// The same with an edited [`configuration`].
    pub fn start_with(dir: &Path, binary: &Path, text: &str, addresses: &[Ipv4Addr]) -> Result<Self> {
        check_ports(addresses)?;
        let config = dir.join("kafka-node.toml");
        files::write(&config, text)?;
        write_key(dir)?;
        let mut cluster = Self { nodes: Vec::new(), config, binary: binary.to_owned() };
        addresses.iter().try_for_each(|address| cluster.start_next(dir, *address))?;
        Ok(cluster)
    }

    /// Adds a node with only a broker to the configuration, and starts it. The other supervisors learn of it at their
    /// next start.
    pub fn add_broker(&mut self, dir: &Path, address: Ipv4Addr) -> Result<()> {
        check_ports(&[address])?;
        let entry = entry(address, self.nodes.len() + 1);
        // The broker that was added before may be reading the file.
        let new = self.config.with_extension("new");
        files::write(&new, format!("{}{entry}roles = [\"kafka\"]\n", files::read(&self.config)?))?;
        std::fs::rename(&new, &self.config)?;
        self.start_next(dir, address)
    }

    fn start_next(&mut self, dir: &Path, address: Ipv4Addr) -> Result<()> {
        let id = i32::try_from(self.nodes.len() + 1)?;
        let name = format!("kafkanode{id}");
        for below in ["zookeeper", "controller", "kafka", "run", "state", "cache"] {
            files::make_dir(dir.join(&name).join(below))?;
        }
        let log = dir.join(format!("{name}.log"));
        let child = self.run(&name, &log)?;
        self.nodes.push(Node { name, id, address, log, seen: None, child });
        Ok(())
    }

    /// A kafka-node command for the node of this name.
    pub fn command(&self, name: &str, words: &[&str]) -> Command {
        let mut command = Command::new(&self.binary);
        command.arg("--config").arg(&self.config).args(["--node", name]).args(words);
        command
    }

    /// Starts a supervisor in its own process group, so that Ctrl-C and the end of the terminal do not reach it.
    fn run(&self, name: &str, log: &Path) -> Result<Child> {
        let mut command = self.command(name, &["run"]);
        for variable in SYSTEMD_VARIABLES {
            command.env_remove(variable);
        }
        process::spawn_into(&mut command, files::append(log)?)
    }

    /// Starts the supervisor of a node again after it has exited, as systemd would: with the same command and the same
    /// log.
    pub fn start_again(&mut self, n: usize) -> Result<Instant> {
        let begun = Instant::now();
        self.nodes[n].child = self.run(&self.nodes[n].name, &self.nodes[n].log)?;
        Ok(begun)
    }

    /// Runs another kafka-node command for a node, with a time limit in seconds.
    pub fn run_command(&self, n: usize, seconds: u32, words: &[&str]) -> Result<CommandOutput> {
        // timeout(1) of coreutils limits the time, so that a command that hangs does not block the task.
        let mut command = Command::new("timeout");
        command.arg(seconds.to_string()).arg(&self.binary).arg("--config").arg(&self.config);
        process::capture(command.args(["--node", &self.nodes[n].name]).args(words))
    }

    /// Queries the status of a node. Returns `None` if the node does not respond, and fails if its supervisor has
    /// exited.
    pub fn status(&mut self, n: usize) -> Result<Option<Status>> {
        let seen = Status::read(&self.run_command(n, 5, &["status", "--json"])?.out);
        if seen.is_some() {
            self.nodes[n].seen.clone_from(&seen);
        }
        if self.nodes[n].ended()?.is_some() {
            bail!("a supervisor exited\n{}", self.diagnostics());
        }
        Ok(seen)
    }

    /// The status of all nodes. Fails if one does not respond.
    pub fn statuses(&mut self) -> Result<Vec<Status>> {
        let all = 0..self.nodes.len();
        all.map(|n| self.status(n)?.with_context(|| format!("node {} does not respond to `status`", n + 1))).collect()
    }

    /// The metadata of the cluster and of the benchmark's topic, from the first broker that responds. `except` is not
    /// queried.
    pub fn metadata(&self, except: Option<usize>) -> Option<Metadata> {
        let asked = self.nodes.iter().enumerate().filter(|(n, _)| Some(*n) != except);
        asked.map(|(_, node)| node.address).find_map(|address| wire::metadata(address, Some(TOPIC)))
    }

    /// Waits until all nodes are ready.
    pub fn await_ready(&mut self) -> Result<()> {
        self.await_all(HEALTHY_LIMIT, Status::ready)
    }

    /// Waits until all nodes and all replicas of the benchmark's topic are in sync.
    pub fn await_in_sync(&mut self, limit: Duration) -> Result<()> {
        self.await_all(limit, Status::in_sync)?;
        wait(limit, "all replicas to be in sync", || Ok(self.metadata(None).filter(Metadata::all_in_sync).map(|_| ())))
    }

    fn await_all(&mut self, limit: Duration, is_so: fn(&Status) -> bool) -> Result<()> {
        let waited = wait(limit, "all nodes to be healthy", || {
            for n in 0..self.nodes.len() {
                if !self.status(n)?.as_ref().is_some_and(is_so) {
                    return Ok(None);
                }
            }
            Ok(Some(()))
        });
        waited.map_err(|failure| self.with_diagnostics(&failure))
    }

    /// Follows the restart of a broker until the broker and the topic are in sync or the limit has passed. `old` is the
    /// JVM that must exit first.
    pub fn watch(&mut self, n: usize, begun: Instant, old: Option<ProcessId>, limit: Duration) -> Result<Recovery> {
        let (address, id) = (self.nodes[n].address, self.nodes[n].id);
        let gone = time_until(begun, limit, || Ok(!old.is_some_and(ProcessId::alive)))?.filter(|_| old.is_some());
        let serving = time_until(begun, limit, || Ok(wire::broker_serves(address, id)))?;
        let mut exec = None;
        let in_sync = time_until(begun, limit, || {
            sleep(STATUS_INTERVAL)?;
            let Some(look) = self.status(n)? else { return Ok(false) };
            // If the first new JVM fails, this is the start time of the last one.
            exec = look.pid("kafka").and_then(process::age).map(|age| begun.elapsed().saturating_sub(age));
            Ok(look.in_sync() && self.metadata(Some(n)).is_some_and(|seen| seen.all_in_sync()))
        })?;
        Ok(Recovery { gone, exec, serving, in_sync })
    }

    pub fn stop_one(&mut self, n: usize) -> Result<()> {
        self.nodes[n].terminate();
        self.nodes[n].await_clean_end()
    }

    /// Stops all nodes at the same time. Each must exit with code 0.
    pub fn stop(&mut self) -> Result<()> {
        self.nodes.iter_mut().for_each(Node::terminate);
        let ends: Vec<Result<()>> = self.nodes.iter_mut().map(Node::await_clean_end).collect();
        ends.into_iter().collect()
    }

    /// Stops all nodes after some work with them. If the work failed, the error includes the status and the log of each
    /// node.
    pub fn stop_after<T>(&mut self, task: &Task, done: Result<T>) -> Result<T> {
        let done = done.map_err(|failure| self.with_diagnostics(&failure));
        task.print("SIGTERM to all nodes at the same time");
        let stopped = self.stop();
        let done = done?;
        stopped.map(|()| done)
    }

    pub fn diagnostics(&self) -> String {
        self.nodes.iter().map(Node::diagnostics).collect()
    }

    fn with_diagnostics(&self, failure: &Error) -> Error {
        anyhow!("{failure:#}\n{}", self.diagnostics())
    }
}

impl Node {
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The exit status of the supervisor, or `None` while it is running.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Sends SIGTERM for a clean stop. (A second SIGTERM would shorten the stop.)
    fn terminate(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            process::signal(self.pid(), Signal::SIGTERM);
        }
    }

    /// Waits until the supervisor has exited with code 0.
    fn await_clean_end(&mut self) -> Result<()> {
        let status = wait(STOP_LIMIT, "a node to stop", || self.ended());
        let status = status.map_err(|failure| anyhow!("{failure:#}\n{}", self.diagnostics()))?;
        ensure!(status.success(), "a supervisor exited ({status})\n{}", self.diagnostics());
        Ok(())
    }

    /// The last known status and the end of the log, for error messages.
    fn diagnostics(&self) -> String {
        let status = self.seen.as_ref().map_or("no response to `status` yet", Status::line);
        format!("  {}: {status}\n{}", self.name, process::last_lines(&self.log, 0, 15))
    }
}

/// The output of `status --json`. New versions may add fields; a missing field reads as null.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Status(Value);

impl Status {
    /// Parses the JSON. Returns `None` if it is not a status.
    pub fn read(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok().filter(|value: &Value| value.get("node").is_some()).map(Self)
    }

    /// Returns `true` if the node has reached its configured readiness level.
    pub fn ready(&self) -> bool {
        self.0["node"]["ready"] == true
    }

    /// Returns `true` if the node reports that it is ready and in sync.
    pub fn in_sync(&self) -> bool {
        let serves = |name| self.service(name).is_null() || self.service(name)["state"] == "ready";
        self.ready() && self.service("kafka")["readiness"] == "in-sync" && serves("zookeeper") && serves("controller")
    }

    /// Returns `true` while the watchdog keeps the broker stopped because of a slow disk.
    pub fn is_taken_out(&self) -> bool {
        self.0["waiting_for"].as_array().is_some_and(|waits| waits.iter().any(|wait| wait["code"] == "taken-out"))
    }

    /// The `state`, `reason` and `unwritten_millis` of the write-back.
    pub fn write_back(&self) -> &Value {
        &self.0["figures"]["write_back"]
    }

    /// The status of `kafka`, `zookeeper` or `controller`.
    pub fn service(&self, name: &str) -> &Value {
        &self.0["services"][name]
    }

    pub fn pid(&self, service: &str) -> Option<u32> {
        self.service(service)["pid"].as_u64().and_then(|pid| u32::try_from(pid).ok())
    }

    /// The pid of each JVM. A combined node reports its one JVM for both services.
    pub fn jvms(&self) -> impl Iterator<Item = u32> {
        let controller = self.pid("controller").filter(|pid| self.pid("kafka") != Some(*pid));
        [self.pid("zookeeper"), controller, self.pid("kafka")].into_iter().flatten()
    }

    /// The time of the supervisor's first event. It is later after a reload.
    pub fn first_event(&self) -> Option<&str> {
        self.0["events"][0]["at"].as_str()
    }

    /// The status line that `systemctl status` shows.
    pub fn line(&self) -> &str {
        self.0["node"]["status"].as_str().unwrap_or_default()
    }

    /// Returns `true` if the status line differs from an earlier one in more than its numbers. A time that only
    /// advances is no change.
    pub fn differs_from(&self, earlier: Option<&Self>) -> bool {
        earlier.is_none_or(|earlier| !without_numbers(earlier.line()).eq(without_numbers(self.line())))
    }
}

/// The words of a line without numbers and times (`12 s`, `(3m 12s`). Node names stay.
fn without_numbers(line: &str) -> impl Iterator<Item = &str> {
    line.split_whitespace().filter(|word| {
        let word = word.trim_matches(|c: char| c.is_ascii_punctuation());
        word != "s" && !word.starts_with(|c: char| c.is_ascii_digit())
    })
}

/// Fails if a port is in use, for example by a broker that listens on all addresses.
fn check_ports(addresses: &[Ipv4Addr]) -> Result<()> {
    addresses.iter().flat_map(|address| PORTS.map(|port| (*address, port))).try_for_each(|(address, port)| {
        let words = "`ss -ltnp` shows which process uses it (to stop a running demo: cargo xtask demo --stop)";
        TcpListener::bind((address, port)).map(|_| ()).with_context(|| format!("bind {address}:{port}; {words}"))
    })
}

fn entry(address: Ipv4Addr, id: usize) -> String {
    format!("\n[[node]]\nname = \"kafkanode{id}\"\naddress = \"{address}\"\nid = {id}\n")
}

pub fn configuration(dir: &Path, fetched: &Fetched, spec: &ClusterSpec<'_>) -> String {
    let mut text = String::from("[cluster]\nname = \"demo\"\n");
    text.extend(spec.addresses.iter().zip(1..).map(|(address, id)| entry(*address, id)));
    text.push_str(&format!(
        r#"
[java]
home = "{java}"

[zookeeper]
data_dir = "{dir}/{{node}}/zookeeper"
heap = "{}"

[kafka]
home = "{kafka}"
log_dirs = ["{dir}/{{node}}/kafka"]
heap = "{}"
bind = "address"
advertised = "address"

[http]
listen = "{{address}}:9645"

[paths]
runtime_dir = "{dir}/{{node}}/run"
state_dir = "{dir}/{{node}}/state"
cache_dir = "{dir}/{{node}}/cache"
allow_temporary = true

[kafka.properties]
"#,
        spec.heaps.0,
        spec.heaps.1,
        dir = dir.display(),
        kafka = fetched.kafka_home.display(),
        java = fetched.java_home.display(),
    ));
    text.extend(spec.properties.iter().map(|(key, value)| format!("\"{key}\" = \"{value}\"\n")));
    text.push_str(spec.more);
    text
}

/// Creates a directory in the cache for running nodes. It cannot be in `/tmp`: kafka-node refuses data there, because a
/// clean-up of old files would delete it.
pub fn make_run_dir(task: &Task, name: &str) -> Result<PathBuf> {
    process::adopt_orphans()?;
    let dir = task.cache.join(format!("{name}-{}", std::process::id()));
    files::make_dir(&dir).map(|()| dir)
}

/// Stops leftover processes and removes the directory. If `keep` is set, first copies the logs to a directory of that
/// name in the cache.
pub fn clear_run_dir(task: &Task, dir: &Path, keep: Option<&str>) -> Result<()> {
    let swept = process::stop_leftovers(&[]);
    if let Some(name) = keep {
        let to = task.log(name).with_extension("");
        // Remove the logs of the last run, so that they do not mix with these.
        files::remove(&to)?;
        files::make_dir(&to)?;
        for file in files::entries(dir)?.iter().filter(|path| path.is_file()) {
            files::copy(file, to.join(file.file_name().unwrap_or_default()))?;
        }
        task.print(format!("{name}: the logs are in {}", to.display()));
    }
    files::remove(dir)?;
    swept
}

/// Runs `work` with a new directory. Afterwards always stops leftover processes and removes the directory. Keeps the
/// logs if `keep_logs` is set or `work` fails.
pub fn within<T>(task: &Task, name: &str, keep_logs: bool, work: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
    let dir = make_run_dir(task, name)?;
    let done = work(&dir);
    let cleared = clear_run_dir(task, &dir, (keep_logs || done.is_err()).then_some(name));
    let done = done?;
    cleared.map(|()| done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_file_serves_all_nodes() {
        let addresses = [Ipv4Addr::new(127, 0, 0, 1), Ipv4Addr::new(127, 0, 0, 2)];
        let (properties, more) = (&[("num.partitions", "3")], "\n[reboot]\nsettle = \"5s\"\n");
        let spec = ClusterSpec { addresses: &addresses, heaps: ("256m", "512m"), properties, more };
        let text = configuration(Path::new("/d"), &Fetched { kafka_home: "/k".into(), java_home: "/j".into() }, &spec);
        for line in [
            "name = \"kafkanode2\"\naddress = \"127.0.0.2\"\nid = 2\n",
            "data_dir = \"/d/{node}/zookeeper\"",
            "[kafka.properties]\n\"num.partitions\" = \"3\"\n\n[reboot]\nsettle",
        ] {
            assert!(text.contains(line), "{text}");
        }
    }

    fn saying(words: &str) -> Status {
        let text = format!(
            r#"{{"node": {{"ready": false, "status": "{words}"}}, "services":
            {{"kafka": {{"pid": null}}, "zookeeper": {{"state": "ready", "pid": 12}}}}}}"#
        );
        Status::read(&text).unwrap_or_default()
    }

    #[test]
    fn a_node_is_known_by_its_status() {
        let waiting = saying("no answer from kafkanode2");
        assert_eq!(waiting.line(), "no answer from kafkanode2");
        assert_eq!(waiting.jvms().collect::<Vec<_>>(), [12]);
        assert!(!waiting.ready() && !waiting.in_sync());
        let text = r#"{"node": {"ready": true}, "services": {"zookeeper": {"state": "ready"}, "kafka": {"readiness": "in-sync"}}}"#;
        assert!(Status::read(text).is_some_and(|status| status.in_sync()));
        for text in ["", "null", "[]", "{}", "{\"node\":", "\u{0}"] {
            assert_eq!(Status::read(text), None, "{text:?}");
        }
        assert!(Status::read(r#"{"node": 3}"#).is_some_and(|seen| !seen.ready()));
    }

    #[test]
    fn a_time_that_passes_is_no_change_and_another_name_is() {
        let earlier = saying("controlled shutdown (59 s so far)");
        assert!(earlier.differs_from(None));
        assert!(!saying("controlled shutdown (1m 2s so far)").differs_from(Some(&earlier)));
        assert!(saying("no answer from kafkanode2").differs_from(Some(&saying("no answer from kafkanode3"))));
    }

    #[test]
    fn the_jvm_of_a_combined_node_counts_once() {
        let status = Status::read(r#"{"node": {}, "services": {"controller": {"pid": 7}, "kafka": {"pid": 7}}}"#);
        assert_eq!(status.unwrap_or_default().jvms().collect::<Vec<_>>(), [7]);
    }
}
