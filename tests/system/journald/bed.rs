//! A separate journald for a test: a mount namespace with a new /run, the real daemon in it, and processes that log to
//! it.
//!
//! All processes are children of the test and exit at the end of their stdin. So even a killed test leaves none behind.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

/// A generous limit, because the machine is shared.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// Prepares the namespace. The arguments are journald's settings and the name of the unit.
///
/// A unit is needed because journald limits only the messages of units. A file of the journal must hold the largest
/// entry, and all files together must hold the whole test. If the machine has no machine-id, an overlay over its /etc
/// contains one. `/run/units` is the cgroup hierarchy in which journald looks for the unit of a sender.
const SETUP: &str = r#"
set -eu
mount -t tmpfs -o size=160m tmpfs /run
mkdir -p /run/systemd/journal /run/systemd/journald.conf.d /run/log/journal /run/layer
printf '[Journal]\nStorage=volatile\nRuntimeMaxUse=128M\nRuntimeMaxFileSize=64M\nReadKMsg=no\nAudit=\nForwardToSyslog=no\nForwardToWall=no\n%s\n' "$1" > /run/systemd/journald.conf.d/zz-test.conf
if ! [ -s /etc/machine-id ]; then
    mkdir /run/layer/upper /run/layer/work
    mount -t overlay -o lowerdir=/etc,upperdir=/run/layer/upper,workdir=/run/layer/work overlay /etc
    echo 0123456789abcdef0123456789abcdef > /etc/machine-id
fi
units=/sys/fs/cgroup
if ! [ -e $units/cgroup.controllers ]; then
    mount -t tmpfs tmpfs /sys/fs/cgroup
    units=/sys/fs/cgroup/systemd
    mkdir $units
    mount -t cgroup -o none,name=systemd cgroup $units
fi
mkdir /run/units
mount --bind $units /run/units
mkdir -p "/run/units/system.slice/$2"
echo ready
exec cat
"#;

/// The paths of the machine's journald and journalctl.
pub struct Systemd {
    pub journald: PathBuf,
    pub journalctl: PathBuf,
}

impl Systemd {
    pub fn found() -> Systemd {
        let find = |names: [&str; 2]| {
            let there = names.iter().map(PathBuf::from).find(|path| path.exists());
            there.unwrap_or_else(|| panic!("no {}: install the package systemd, or run `cargo xtask test`", names[0]))
        };
        Systemd {
            journald: find(["/usr/lib/systemd/systemd-journald", "/lib/systemd/systemd-journald"]),
            journalctl: find(["/usr/bin/journalctl", "/bin/journalctl"]),
        }
    }

    /// A command without the environment of the test.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        command.env_remove("NOTIFY_SOCKET").env("LC_ALL", "C");
        command
    }
}

/// Whether the kernel of the sender has memfd_create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memfd {
    Present,
    Missing,
}

/// Where journald gets its socket from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Socket {
    /// As with systemd: the socket remains while journald is down.
    Held,
    /// journald creates the socket, which is lost when journald dies.
    Own,
}

/// The conditions of a test.
pub struct Conditions {
    pub socket: Socket,
    /// Lines of journald's configuration.
    pub settings: &'static str,
}

impl Default for Conditions {
    fn default() -> Conditions {
        Conditions { socket: Socket::Held, settings: "RateLimitIntervalSec=0" }
    }
}

/// The namespace, with or without a running journald.
pub struct Bed {
    pub systemd: Systemd,
    keeper: Spoken,
    holder: Spoken,
    journald: Option<Pid>,
    unit: String,
    dir: tempfile::TempDir,
}

impl Bed {
    pub fn new(conditions: &Conditions) -> Bed {
        assert!(nix::unistd::Uid::effective().is_root(), "a journald of our own takes root: run these tests as root");
        static COUNT: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
        let number = COUNT.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        let unit = format!("kafka-node-test-{}-{number}.service", std::process::id());
        let systemd = Systemd::found();
        let mut command = systemd.command("unshare");
        command.args(["--mount", "--net", "--propagation", "private", "sh", "-c", SETUP, "sh", conditions.settings]);
        let mut keeper = Spoken::start(command.arg(&unit));
        assert_eq!(keeper.hear(), "ready", "the namespace could not be made");
        let mode = if conditions.socket == Socket::Held { "hold" } else { "bare" };
        let holder = Spoken::start(inside(&systemd, &keeper).arg(child()).arg(mode));
        Bed { systemd, keeper, holder, journald: None, unit, dir: tempfile::tempdir().expect("a directory") }
    }

    pub fn start_journald(&mut self) {
        let answer = self.holder.ask(&format!("start {}", self.systemd.journald.display()));
        self.journald = Some(Pid::from_raw(answer.parse().unwrap_or_else(|_| panic!("no pid: {answer:?}"))));
        let socket = self.path("run/systemd/journal/socket");
        let begun = Instant::now();
        while !socket.exists() {
            assert!(begun.elapsed() < PATIENCE, "journald made no socket; it said: {}", self.holder.complaints());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Writes a configuration that the running journald has not read.
    pub fn configure(&self, settings: &str) {
        let file = self.path("run/systemd/journald.conf.d/zz-test.conf");
        std::fs::write(file, format!("[Journal]\n{settings}\n")).expect("a configuration");
    }

    pub fn signal(&self, signal: Signal) {
        kill(self.journald.expect("a journald"), signal).expect("a signal");
    }

    pub fn kill_journald(&mut self) {
        self.signal(Signal::SIGKILL);
        self.holder.ask("reap");
        self.journald = None;
    }

    /// Starts a process in the unit that logs with the production code.
    pub fn sender(&self, memfd: Memfd) -> Spoken {
        let procs = format!("/run/units/system.slice/{}/cgroup.procs", self.unit);
        let mut command = inside(&self.systemd, &self.keeper);
        command.args(["sh", "-c", "echo $$ > \"$0\"; exec \"$@\"", &procs]);
        if memfd == Memfd::Missing {
            command.arg(self.no_memfd());
        }
        Spoken::start(command.arg(child()).arg("send"))
    }

    fn no_memfd(&self) -> PathBuf {
        let program = self.dir.path().join("no_memfd");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/journald/no_memfd.c");
        let made = Command::new("cc")
            .args(["-o".as_ref(), program.as_os_str(), source.as_ref()])
            .output()
            .expect("cc, which links Rust");
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        program
    }

    /// The path of a file in the namespace, as seen from outside.
    fn path(&self, inside: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root/{inside}", self.keeper.child.id()))
    }

    /// The files of the journal.
    fn files(&self) -> BTreeSet<PathBuf> {
        let list = |dir| std::fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path());
        list(self.path("run/log/journal")).flat_map(list).collect()
    }

    /// All entries of the test's senders in the journal, oldest first.
    pub fn entries(&self) -> Vec<Value> {
        let mut command = self.systemd.command(&self.systemd.journalctl);
        command.arg("-D").arg(self.path("run/log/journal"));
        command.args(["-o", "json", "--all", "--no-pager", "-q", "_TRANSPORT=journal"]);
        // A new journald renames the file of a killed one. journalctl misses that file if it has listed the old name.
        let out = loop {
            let (files, out) = (self.files(), command.output().expect("journalctl"));
            if files == self.files() {
                break out;
            }
        };
        let text = String::from_utf8_lossy(&out.stdout);
        let all = text
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap_or_else(|error| panic!("{error}: {line}")));
        all.filter(|entry| entry["_COMM"] == "journal-child").collect()
    }

    /// Reads the journal until `enough` returns `true`, and returns the entries.
    pub fn until(&self, what: &str, mut enough: impl FnMut(&[Value]) -> bool) -> Vec<Value> {
        let begun = Instant::now();
        loop {
            let entries = self.entries();
            if enough(&entries) {
                return entries;
            }
            let last = entries.last().map(|entry| entry.to_string().chars().take(600).collect::<String>());
            assert!(begun.elapsed() < PATIENCE, "{what}: {} entries, the last {last:?}", entries.len());
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        if let Some(pid) = self.journald {
            // The process may be frozen, and no other code kills it.
            let _ = kill(pid, Signal::SIGKILL);
            self.holder.ask("reap");
        }
        // The cgroup remains after the namespace. It can be removed once its processes have exited.
        let group = self.path("run/units/system.slice").join(&self.unit);
        let begun = Instant::now();
        while std::fs::remove_dir(&group).is_err() && group.exists() && begun.elapsed() < Duration::from_secs(10) {
            std::thread::sleep(Duration::from_millis(20));
        }
        let _ = std::fs::remove_dir(self.path("run/units/system.slice"));
    }
}

/// The MESSAGE of an entry.
pub fn message(entry: &Value) -> &str {
    entry["MESSAGE"].as_str().unwrap_or_else(|| panic!("no text: {entry}"))
}

/// A command in the namespace of `keeper`.
fn inside(systemd: &Systemd, keeper: &Spoken) -> Command {
    let mut command = systemd.command("nsenter");
    let pid = keeper.child.id().to_string();
    command.args(["--target", &pid, "--mount", "--net", "--"]);
    command
}

fn child() -> PathBuf {
    std::path::Path::new(env!("CARGO_BIN_EXE_kafka-node")).with_file_name("examples").join("journal-child")
}

/// A child process that answers each line with a line, and exits at the end of stdin.
pub struct Spoken {
    child: Child,
    stdin: Option<ChildStdin>,
    stdout: BufReader<ChildStdout>,
    stderr: Option<ChildStderr>,
}

impl Spoken {
    fn start(command: &mut Command) -> Spoken {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let stdout = BufReader::new(child.stdout.take().expect("stdout"));
        Spoken { stdin: child.stdin.take(), stdout, stderr: child.stderr.take(), child }
    }

    pub fn say(&mut self, word: &str) {
        writeln!(self.stdin.as_mut().expect("stdin"), "{word}").expect("a word");
    }

    pub fn hear(&mut self) -> String {
        let mut answer = String::new();
        self.stdout.read_line(&mut answer).expect("an answer");
        assert!(answer.ends_with('\n'), "it ended without an answer, and said: {}", self.complaints());
        answer.trim_end().to_owned()
    }

    pub fn ask(&mut self, word: &str) -> String {
        self.say(word);
        self.hear()
    }

    /// Its stderr, after it has exited.
    pub fn complaints(&mut self) -> String {
        self.end();
        let mut text = String::new();
        if let Some(mut stderr) = self.stderr.take() {
            stderr.read_to_string(&mut text).expect("text");
        }
        text
    }

    /// Waits until the process has written to stderr, and reads nothing.
    pub fn await_complaint(&self) {
        let mut stderr = [PollFd::new(self.stderr.as_ref().expect("not read yet").as_fd(), PollFlags::POLLIN)];
        let limit = PollTimeout::try_from(PATIENCE).expect("a time limit");
        assert_eq!(poll(&mut stderr, limit), Ok(1), "nothing on stderr");
    }

    fn end(&mut self) {
        drop(self.stdin.take());
        let begun = Instant::now();
        while self.child.try_wait().is_ok_and(|status| status.is_none()) {
            if begun.elapsed() > PATIENCE {
                let _ = self.child.kill();
                let _ = self.child.wait();
                break;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}

impl Drop for Spoken {
    fn drop(&mut self) {
        self.end();
    }
}
