//! Real nodes for tests: one configuration file, and a directory and a supervisor process per node, on loopback
//! addresses.
//!
//! The tests wait only for conditions, with generous limits. A failure shows the last status and the end of the log.
//! Dropping the bed always stops its processes, by pid.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::thread::ThreadId;
use std::time::{Duration, Instant, SystemTime};

use kafka_node::config::{Config, ConfigError, Source};
use kafka_node::machine::node_config::load_in_phase;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::archives;
use crate::budget;
use crate::pause::{pause, pause_between_commands};
use crate::server_jvm::provided;

/// A cluster with a few nodes.
pub struct Bed {
    dir: tempfile::TempDir,
    running: Vec<Option<Child>>,
    shares_archives: bool,
    /// The directory of the supervisors' logs.
    logs: PathBuf,
}

/// Up to six JVMs start on two cores, and the second compiler would use most of their time.
pub const QUICK: &str = "jvm_options = [\"-XX:TieredStopAtLevel=1\"]";

/// The test that uses each loopback network.
static NETWORKS: Mutex<BTreeMap<String, ThreadId>> = Mutex::new(BTreeMap::new());

impl Bed {
    /// A cluster of `nodes` nodes at `net`.1, .2, .3 (a loopback /24 that only this test uses), with the Java that the
    /// variable `java` names. It takes two JVMs for each node from the budget, unless the test has its share already.
    pub fn new(net: &str, nodes: usize, java: &str, more: &str) -> Bed {
        Bed::below(&std::env::temp_dir(), net, nodes, java, more)
    }

    /// The same for a test that moves replicas. They move only to a disk with 15 % of free space, which the machine's
    /// may lack.
    pub fn in_memory(net: &str, nodes: usize, java: &str, more: &str) -> Bed {
        Bed::below(Path::new("/dev/shm"), net, nodes, java, more)
    }

    fn below(parent: &Path, net: &str, nodes: usize, java: &str, more: &str) -> Bed {
        let test = std::thread::current().id();
        let owner = *NETWORKS.lock().expect("the networks").entry(net.to_owned()).or_insert(test);
        // Any other network exists only in the namespaces of its test.
        assert!(owner == test || !net.starts_with("127."), "another test uses the network {net}");
        budget::take(2 * nodes, 20 * nodes as u32);
        let dir = tempfile::Builder::new().prefix("kafka-node-test-").tempdir_in(parent).expect("a directory");
        let root = dir.path().display();
        // With a later release beside its own, a new node would first ask the cluster about upgrades, for 8 s.
        symlink(provided("KAFKA_NODE_TEST_KAFKA_HOME"), dir.path().join("home")).expect("a link");
        let mut text = String::from("[cluster]\nname = \"test\"\n");
        for n in 1..=nodes {
            let _ = write!(text, "[[node]]\nname = \"kafkanode{n}\"\naddress = \"{net}.{n}\"\nid = {n}\n");
            for sub in ["zookeeper", "kafka-a", "kafka-b", "run", "state", "cache"] {
                fs::create_dir_all(dir.path().join(format!("kafkanode{n}/{sub}"))).expect("a directory of the bed");
            }
        }
        let _ = write!(
            text,
            "[java]\nhome = \"{}\"\n[zookeeper]\ndata_dir = \"{root}/{{node}}/zookeeper\"\nheap = \"128m\"\n{QUICK}\n\
             [kafka]\nhome = \"{root}/home\"\nlog_dirs = [\"{root}/{{node}}/kafka-a\", \"{root}/{{node}}/kafka-b\"]\nheap = \"256m\"\n{QUICK}\n\
             bind = \"address\"\nadvertised = \"address\"\n\
             [http]\nlisten = \"{{address}}:9645\"\n[paths]\nruntime_dir = \"{root}/{{node}}/run\"\nstate_dir = \"{root}/{{node}}/state\"\n\
             cache_dir = \"{root}/{{node}}/cache\"\nallow_temporary = true\n{more}",
            provided(java),
        );
        fs::write(dir.path().join("kafka-node.toml"), text).expect("the configuration");
        crate::keyed::copy_key_beside(&dir.path().join("kafka-node.toml"));
        Bed { logs: dir.path().to_owned(), dir, running: (0..nodes).map(|_| None).collect(), shares_archives: true }
    }

    pub fn remove_key(&self) {
        fs::remove_file(self.config().with_file_name("cluster.key")).expect("the key");
    }

    /// The nodes get none of the shared class data archives, so they create their own.
    pub fn with_own_archives(mut self) -> Bed {
        self.shares_archives = false;
        self
    }

    /// The supervisors' logs go to a directory that outlasts the bed.
    pub fn logging_to(mut self, directory: &Path) -> Bed {
        directory.clone_into(&mut self.logs);
        self
    }

    /// Gives the nodes from the second on only a broker.
    pub fn with_one_member(self) -> Bed {
        let mut text = fs::read_to_string(self.config()).expect("the configuration");
        for n in self.nodes().skip(1) {
            text = text.replace(&format!("id = {n}\n"), &format!("id = {n}\nroles = ['kafka']\n"));
        }
        fs::write(self.config(), text).expect("written");
        self
    }

    /// The configuration of node `n`, as its supervisor would load it now.
    pub fn load(&self, n: usize) -> Result<Config, ConfigError> {
        load_in_phase(&Source { path: self.config(), node: Some(format!("kafkanode{n}")), host_names: Vec::new() })
    }

    /// Gives node `n` a copy of `program` for its supervisor and its commands. Like a package manager, it renames the
    /// copy over the former one, which a running supervisor keeps using.
    pub fn install(&self, n: usize, program: &Path) {
        let copy = self.installed(n).with_extension("new");
        fs::create_dir_all(self.programs(n)).expect("a directory");
        // If this process wrote the file, the child of another test could inherit it, and `exec` would fail (ETXTBSY).
        assert!(Command::new("cp").arg(program).arg(&copy).status().expect("cp").success());
        fs::rename(copy, self.installed(n)).expect("the program in its place");
    }

    /// From now on, this shell script runs the supervisor and the commands of node `n`. Its arguments are their words.
    pub fn wrap_commands(&self, n: usize, script: &str) {
        fs::create_dir_all(self.programs(n)).and_then(|()| fs::write(self.wrapper(n), script)).expect("a script");
    }

    fn installed(&self, n: usize) -> PathBuf {
        self.programs(n).join("kafka-node")
    }

    fn wrapper(&self, n: usize) -> PathBuf {
        self.programs(n).join("wrapper.sh")
    }

    /// It is not on a disk that a test gives to the node.
    fn programs(&self, n: usize) -> PathBuf {
        self.dir.path().join(format!("programs-{n}"))
    }

    /// A `kafka-node` command with the configuration of this cluster, as node `n`.
    pub fn command(&self, n: usize) -> Command {
        let installed = self.installed(n);
        let program = if installed.exists() { installed } else { program() };
        let mut command = Command::new(&program);
        if self.wrapper(n).exists() {
            command = Command::new("sh");
            command.arg(self.wrapper(n)).arg(program);
        }
        command.arg("--config").arg(self.dir.path().join("kafka-node.toml"));
        command.arg("--node").arg(format!("kafkanode{n}")).env_remove("NOTIFY_SOCKET").stdin(Stdio::null());
        command.env("CREDENTIALS_DIRECTORY", self.node_dir(n));
        command
    }

    /// Starts the supervisor of node `n`.
    pub fn start(&mut self, n: usize) {
        if let Some(config) = self.load(n).ok().filter(|_| self.shares_archives) {
            archives::link(&config, config.kafka.home.starts_with(self.dir.path()));
        }
        let log = fs::File::options().create(true).append(true).open(self.log(n)).expect("the log file");
        let errors = log.try_clone().expect("the log file again");
        let child = self.command(n).arg("run").stdout(log).stderr(errors).spawn().expect("kafka-node run");
        self.running[n - 1] = Some(child);
    }

    /// The numbers of the nodes.
    pub fn nodes(&self) -> std::ops::RangeInclusive<usize> {
        1..=self.running.len()
    }

    /// Starts all nodes, and waits until they are ready.
    pub fn start_all(&mut self) {
        self.nodes().for_each(|n| self.start(n));
        self.nodes().for_each(|n| drop(self.until(n, "ready", super::START, super::ready)));
    }

    /// Kills the processes of all nodes, but not that of a `client`, and empties what a boot empties. The page cache stays.
    pub fn kill_all(&mut self, client: Option<u32>) {
        self.kill(&Vec::from_iter(self.nodes()), client);
        self.nodes().for_each(|n| self.empty_runtime_dir(n));
    }

    /// Kills the processes of these nodes, but not that of a `client`.
    pub fn kill(&mut self, nodes: &[usize], client: Option<u32>) {
        for n in nodes {
            let children = self.children(*n);
            signal(self.supervisor(*n), Signal::SIGKILL);
            children.into_iter().for_each(|pid| signal(pid, Signal::SIGKILL));
        }
        nodes.iter().for_each(|n| _ = self.ended(*n, super::STOP));
        let spared = Vec::from_iter(self.nodes().filter(|n| !nodes.contains(n)).map(|n| format!("/kafkanode{n}/")));
        self.until(1, "without JVMs", super::STOP, |_| {
            let mut left = self.processes();
            left.retain(|(pid, line)| Some(*pid) != client && !spared.iter().any(|it| line.contains(it)));
            left.iter().for_each(|(pid, _)| signal(*pid, Signal::SIGKILL));
            left.is_empty()
        });
    }

    /// The child processes of the supervisor of node `n`.
    pub fn children(&self, n: usize) -> Vec<u32> {
        let tasks = fs::read_dir(format!("/proc/{}/task", self.supervisor(n))).expect("a supervisor").flatten();
        let children: String = tasks.filter_map(|it| fs::read_to_string(it.path().join("children")).ok()).collect();
        children.split_whitespace().flat_map(str::parse).collect()
    }

    pub fn empty_runtime_dir(&self, n: usize) {
        let runtime_dir = self.node_dir(n).join("run");
        fs::remove_dir_all(&runtime_dir).and_then(|()| fs::create_dir(&runtime_dir)).expect("an empty directory");
    }

    /// Kills the supervisor of node `n`, and starts the next one, which adopts the JVMs.
    pub fn restart_supervisor(&mut self, n: usize) {
        signal(self.supervisor(n), Signal::SIGKILL);
        self.ended(n, super::STOP);
        self.start(n);
    }

    /// The pid of the supervisor of node `n`.
    pub fn supervisor(&self, n: usize) -> u32 {
        self.running[n - 1].as_ref().expect("the node was started").id()
    }

    /// Whether node `n` has a supervisor whose exit was not seen yet.
    pub fn is_started(&self, n: usize) -> bool {
        self.running[n - 1].is_some()
    }

    /// Tells once that the supervisor of node `n` has exited.
    pub fn exit(&mut self, n: usize) -> Option<ExitStatus> {
        let status = self.running[n - 1].as_mut()?.try_wait().expect("the supervisor is our child")?;
        self.running[n - 1] = None;
        Some(status)
    }

    /// SIGTERM to the supervisor of node `n`.
    pub fn terminate(&self, n: usize) {
        signal(self.supervisor(n), Signal::SIGTERM);
    }

    /// Waits until the supervisor of node `n` has exited.
    pub fn ended(&mut self, n: usize, limit: Duration) -> ExitStatus {
        let begin = Instant::now();
        assert!(self.is_started(n), "kafkanode{n} was not started");
        loop {
            if let Some(status) = self.exit(n) {
                return status;
            }
            assert!(begin.elapsed() < limit, "kafkanode{n} has not ended in {limit:?}\n{}", self.story(n));
            pause();
        }
    }

    /// What `status --json` would print for node `n`; `Null` if its supervisor does not respond. It reads the control
    /// socket as plain JSON, so the supervisor may be of another build.
    pub fn status(&self, n: usize) -> Value {
        let ask = || -> io::Result<Value> {
            let mut socket = UnixStream::connect(self.node_dir(n).join("run/control.sock"))?;
            socket.set_read_timeout(Some(Duration::from_secs(5)))?;
            socket.write_all(b"{\"verb\":\"status\"}\n")?;
            let mut line = String::new();
            BufReader::new(socket).read_line(&mut line)?;
            Ok(serde_json::from_str::<Value>(&line)?["status"].take())
        };
        ask().unwrap_or(Value::Null)
    }

    /// Waits until the status of node `n` meets the condition `fact`, which `what` describes.
    pub fn until(&self, n: usize, what: &str, limit: Duration, fact: impl Fn(&Value) -> bool) -> Value {
        let begin = Instant::now();
        loop {
            let status = self.status(n);
            if fact(&status) {
                return status;
            }
            assert!(begin.elapsed() < limit, "kafkanode{n}: not {what} in {limit:?}\n{}", self.story(n));
            pause();
        }
    }

    /// Repeats a command on node `n` until its output contains `wanted`, and returns the output.
    pub fn until_printed(&self, n: usize, command: &str, wanted: &str) -> String {
        let begin = Instant::now();
        loop {
            let output = self.command(n).args(command.split(' ')).output().expect("a command");
            let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            if text.contains(wanted) {
                return text;
            }
            assert!(begin.elapsed() < super::STOP, "{command} does not print {wanted}: {text}\n{}", self.story(n));
            pause_between_commands();
        }
    }

    /// Asserts that the condition `fact` is true at every check during `span`.
    pub fn throughout(&self, n: usize, what: &str, span: Duration, fact: impl Fn(&Value) -> bool) {
        let begin = Instant::now();
        while begin.elapsed() < span {
            let status = self.status(n);
            assert!(fact(&status), "kafkanode{n}: not {what} any more\n{}", self.story(n));
            pause();
        }
    }

    /// Returns `true` if every log directory of node `n` contains the marker of a clean stop.
    pub fn stopped_cleanly(&self, n: usize) -> bool {
        ["kafka-a", "kafka-b"].iter().all(|sub| self.node_dir(n).join(sub).join(".kafka_cleanshutdown").exists())
    }

    /// The command lines of the processes of this cluster, except for the supervisors.
    pub fn processes(&self) -> Vec<(u32, String)> {
        let root = self.dir.path().display().to_string();
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
        pids.filter_map(|pid| {
            let line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
            let line = String::from_utf8_lossy(&line).replace('\0', " ");
            (line.contains(&root) && line.contains("java")).then_some((pid, line))
        })
        .collect()
    }

    /// The configuration file of all nodes.
    pub fn config(&self) -> PathBuf {
        self.dir.path().join("kafka-node.toml")
    }

    /// The directory of node `n`.
    pub fn node_dir(&self, n: usize) -> PathBuf {
        self.dir.path().join(format!("kafkanode{n}"))
    }

    /// The log of the supervisor of node `n`, including the lines of its JVMs.
    pub fn log_text(&self, n: usize) -> String {
        String::from_utf8_lossy(&fs::read(self.log(n)).unwrap_or_default()).into_owned()
    }

    /// When the supervisor of node `n` last wrote to its log.
    pub fn last_word(&self, n: usize) -> SystemTime {
        fs::metadata(self.log(n)).and_then(|log| log.modified()).expect("the log's time")
    }

    fn log(&self, n: usize) -> PathBuf {
        self.logs.join(format!("kafkanode{n}.log"))
    }

    /// The last status and the end of the log, for error messages.
    pub fn story(&self, n: usize) -> String {
        let log = self.log_text(n);
        let lines: Vec<&str> = log.lines().collect();
        let end = lines[lines.len().saturating_sub(60)..].join("\n");
        let change = self.command(n).args(["apply", "status"]).output().map(|it| it.stdout).unwrap_or_default();
        format!("last status: {:#}\n{}end of its log:\n{end}", self.status(n), String::from_utf8_lossy(&change))
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        for child in self.running.iter().flatten() {
            signal(child.id(), Signal::SIGTERM);
        }
        let begin = Instant::now();
        for child in self.running.iter_mut().flatten() {
            while begin.elapsed() < Duration::from_secs(40) && matches!(child.try_wait(), Ok(None)) {
                pause();
            }
            let _ = child.kill();
            let _ = child.wait();
        }
        for (pid, _) in self.processes() {
            signal(pid, Signal::SIGKILL);
        }
    }
}

/// The program under test. `KAFKA_NODE_TEST_BINARY` names another build, such as an earlier release with which a test
/// must fail.
pub fn program() -> PathBuf {
    std::env::var_os("KAFKA_NODE_TEST_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_kafka-node").into()).into()
}

/// Sends `signal` to `pid`. It is no error if the process has already exited.
pub fn signal(pid: u32, signal: Signal) {
    let pid = nix::unistd::Pid::from_raw(i32::try_from(pid).expect("a pid"));
    let _ = nix::sys::signal::kill(pid, signal);
}

/// The pid of a service in a status.
pub fn pid_of(status: &Value, service: &str) -> Option<u64> {
    status["services"][service]["pid"].as_u64()
}

/// Returns `true` if the status shows a wait with this code.
pub fn waits_for(status: &Value, code: &str) -> bool {
    status["waiting_for"].as_array().is_some_and(|list| list.iter().any(|w| w["code"] == code))
}
