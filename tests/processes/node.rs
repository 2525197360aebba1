//! A node for the tests in `run.rs`: its directories and its supervisor, and the clean-up of both.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

/// A generous limit, because the machine is shared. A passing test never waits this long.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// A zip file without files.
pub const EMPTY_JAR: &[u8] = b"PK\x05\x06\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";

/// A node with its own directory and its own address.
pub struct Node {
    dir: TempDir,
    number: u8,
    environment: Vec<(String, String)>,
    supervisor: Option<Child>,
}

impl Node {
    /// The node on 127.0.34.`number`, with a fake JVM that runs `script`.
    pub fn new(number: u8, script: &str) -> Node {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path();
        for below in ["data", "run", "kafka/libs", "java/bin"] {
            fs::create_dir_all(root.join(below)).expect("made");
        }
        for jar in ["kafka_2.13-2.6.0.jar", "zookeeper-3.5.8.jar"] {
            fs::write(root.join("kafka/libs").join(jar), EMPTY_JAR).expect("made");
        }
        symlink(fake_jvm(), root.join("java/bin/java")).expect("linked");
        fs::write(root.join("run/script-zookeeper"), script).expect("written");
        let at = root.display();
        let text = format!(
            "[[node]]\nname = \"n{number}\"\naddress = \"127.0.34.{number}\"\nid = {number}\nroles = [\"zookeeper\"]\n\
             [java]\nhome = \"{at}/java\"\n[zookeeper]\ndata_dir = \"{at}/data\"\nheap = \"64m\"\n\
             [kafka]\nhome = \"{at}/kafka\"\n[stop]\ngrace = \"1s\"\n[watchdog]\nprobe_interval = \"1s\"\n\
             [paths]\nruntime_dir = \"{at}/run\"\nstate_dir = \"{at}/state\"\ncache_dir = \"{at}/cache\"\n\
             allow_temporary = true\n[http]\nlisten = \"{{address}}:9645\"\n"
        );
        fs::write(root.join("kafka-node.toml"), text).expect("written");
        Node { dir, number, environment: Vec::new(), supervisor: None }
    }

    pub fn address(&self) -> String {
        format!("127.0.34.{}", self.number)
    }

    pub fn path(&self, below: &str) -> PathBuf {
        self.dir.path().join(below)
    }

    /// Sets an environment variable for later supervisors.
    pub fn environment(&mut self, name: &str, value: &str) {
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// Starts a supervisor that logs to a file.
    pub fn run(&mut self) {
        let log = File::options().create(true).append(true).open(self.path("log")).expect("a log");
        self.run_with_stderr(log.into());
    }

    pub fn run_with_stderr(&mut self, stderr: Stdio) {
        let child = self.command(&["run"]).stdout(Stdio::null()).stderr(stderr).spawn().expect("a supervisor");
        self.supervisor = Some(child);
    }

    pub fn pid(&self) -> i32 {
        let child = self.supervisor.as_ref().expect("a supervisor");
        i32::try_from(child.id()).expect("a pid")
    }

    pub fn terminate(&self) {
        kill(self.pid(), "TERM");
    }

    /// Waits until the supervisor exits, and returns its exit code.
    pub fn end(&mut self) -> i32 {
        self.ended().code().expect("it exits by itself")
    }

    /// Kills the supervisor with SIGKILL, and waits until it is gone.
    pub fn crash(&mut self) {
        kill(self.pid(), "KILL");
        assert_eq!(self.ended().code(), None);
    }

    fn ended(&mut self) -> std::process::ExitStatus {
        let mut child = self.supervisor.take().expect("a supervisor");
        let began = Instant::now();
        loop {
            if let Some(status) = child.try_wait().expect("a child of ours") {
                return status;
            }
            if began.elapsed() > PATIENCE {
                self.supervisor = Some(child);
                panic!("the supervisor does not end; its status: {}\nits log:\n{}", self.status(), self.log());
            }
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Runs another command for this node. Returns stdout, stderr and the exit code.
    pub fn cli(&self, args: &[&str]) -> (String, String, i32) {
        let output = self.command(args).output().expect("the binary runs");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (text(&output.stdout), text(&output.stderr), output.status.code().expect("it exits"))
    }

    /// Starts another command for this node, with pipes for its output. The command must exit on its own.
    pub fn spawn(&self, args: &[&str]) -> Child {
        self.command(args).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary runs")
    }

    /// The status as JSON; null while there is none.
    pub fn status(&self) -> Value {
        serde_json::from_str(&self.cli(&["status", "--json"]).0).unwrap_or_default()
    }

    /// Waits until the status meets the condition `is`.
    pub fn status_with(&self, what: &str, is: impl Fn(&Value) -> bool) -> Value {
        until(what, || Some(self.status()).filter(&is), || format!("{}\nits log:\n{}", self.status(), self.log()))
    }

    /// The pid of the JVM in `status`.
    pub fn jvm(&self, status: &Value) -> i32 {
        let pid = status["services"]["zookeeper"]["pid"].as_i64().expect("a JVM");
        i32::try_from(pid).expect("a pid")
    }

    /// Everything that the supervisors have written to stderr.
    pub fn log(&self) -> String {
        let mut text = String::new();
        let _ = File::open(self.path("log")).and_then(|mut file| file.read_to_string(&mut text));
        text
    }

    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kafka-node"));
        command
            .args(args)
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env("KAFKA_NODE_CONFIG", self.path("kafka-node.toml"))
            .env("KAFKA_NODE_NAME", format!("n{}", self.number))
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null());
        command
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut child) = self.supervisor.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        // The JVMs outlive their supervisor, also those that the test has never seen in a status.
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter(|pid| runs_below(*pid, self.dir.path())).for_each(|pid| kill(pid, "KILL"));
    }
}

/// Polls `look` until it returns a value. After the time limit, panics with the text of `last`.
pub fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>, last: impl Fn() -> String) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(began.elapsed() < PATIENCE, "waited in vain: {what}; last seen:\n{}", last());
        // Most looks start the program, and take processor time from the other tests.
        thread::sleep(Duration::from_millis(50));
    }
}

/// Sends a signal by name.
pub fn kill(pid: i32, signal: &str) {
    let status = Command::new("/bin/kill").args([format!("-{signal}"), pid.to_string()]).stderr(Stdio::null()).status();
    status.expect("kill runs");
}

/// Returns `true` if the process is running and not only waiting to be reaped.
pub fn is_running(pid: i32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

fn runs_below(pid: i32, dir: &Path) -> bool {
    let arguments = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&arguments).contains(&dir.display().to_string())
}

fn fake_jvm() -> PathBuf {
    crate::guard::example("fake-jvm")
}
