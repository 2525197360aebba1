//! A test bed and its nodes: names, paths and settings, which `up` saves for later commands; and commands inside a
//! node, which run as root in all its namespaces and cgroups, each with a time limit. Several beds can run at the same
//! time: namespaces and cgroups contain the name of the bed, and the addresses are the same in each.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::{Args, ValueEnum};
use nix::fcntl::{Flock, FlockArg};

use super::cgroup;
use crate::bench::stock::{BROKER, ZOOKEEPER};
use crate::cluster::Status;
use crate::files;
use crate::package::Family;
use crate::process::{self, CommandOutput, ProcessId};
use crate::task::{KAFKA, KAFKA_3, KAFKA_4, Task, name, wait, wait_until};

/// The number of nodes of a bed. The short test has one.
pub const NODES: u8 = 3;
/// The highest number of nodes: a scenario adds up to two.
pub const MOST_NODES: u8 = NODES + 2;
/// The default of [`Bed::throughput`].
pub const THROUGHPUT: u32 = 200;
/// The time limit of a short command in a node, and of `kafka-node verify`.
const COMMAND_LIMIT: Duration = Duration::from_secs(20);
const VERIFY_LIMIT: Duration = Duration::from_secs(75);

/// The root file system of all nodes, by Debian's name of the release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Suite {
    /// systemd 252, glibc 2.36, Java 17
    Bookworm,
    /// systemd 247, glibc 2.31, Java 11
    Bullseye,
}

/// The cgroup hierarchy of a node, or of this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Layout {
    /// cgroup v1 only, as on CentOS 7
    Legacy,
    /// cgroup v1, and v2 for systemd itself
    Hybrid,
    /// cgroup v2 only, as on EL9
    Unified,
}

/// The variant of the systemd unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum UnitFor {
    /// The unit as systemd 219 reads it, without the settings for later versions
    #[value(name = "219")]
    Old,
    /// With the settings for systemd 231 and later
    #[value(name = "231")]
    New,
    /// 219 on the first node and on the fourth, 231 on the others
    Mixed,
}

/// The Kafka release in the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kafka {
    /// With ZooKeeper
    #[value(name = KAFKA)]
    Two,
    /// In KRaft mode
    #[value(name = KAFKA_3)]
    Three,
    /// In KRaft mode
    #[value(name = KAFKA_4)]
    Four,
}

/// The options that choose a bed. Without any, it has the cluster that `kafka-node init --plaintext` makes.
#[derive(Debug, Clone, Copy, Args)]
pub struct BedOptions {
    /// The root file system
    #[arg(long, value_enum, default_value = "bookworm")]
    root: Suite,
    /// The cgroup hierarchy in the nodes (default: that of this machine; if it has both, unified for Kafka 4 and
    /// legacy for older releases)
    #[arg(long, value_enum)]
    cgroup: Option<Layout>,
    /// The Kafka release
    #[arg(long, value_enum, default_value = KAFKA_4)]
    kafka: Kafka,
    /// With KRaft: run each controller in a JVM of its own
    #[arg(long)]
    separate: bool,
    /// With KRaft: give the controllers a static quorum
    #[arg(long = "static")]
    static_quorum: bool,
    /// The systemd version that the unit is made for
    #[arg(long, value_enum, default_value = "231")]
    unit: UnitFor,
    /// Emulate the third node with qemu
    #[arg(long)]
    vm: bool,
}

impl BedOptions {
    /// Fails if the options contradict each other, or this machine.
    pub fn settings(&self) -> Result<Settings> {
        self.settings_on(cgroup::of_host())
    }

    fn settings_on(&self, host: Layout) -> Result<Settings> {
        let Self { root, cgroup, kafka, separate, static_quorum, unit, vm } = *self;
        let usual = Settings::on(host, kafka, NODES);
        ensure!(
            usual.is_kraft() || !(separate || static_quorum),
            "--separate and --static need KRaft, but Kafka {KAFKA} has ZooKeeper"
        );
        let has_java = root == Suite::Bookworm || kafka != Kafka::Four;
        ensure!(
            has_java,
            "Kafka {KAFKA_4} needs Java 17; with --root bullseye add --kafka {KAFKA_3} or --kafka {KAFKA}"
        );
        let cgroup = cgroup.unwrap_or(usual.cgroup);
        ensure!(host == Layout::Hybrid || cgroup == host, "this machine allows only --cgroup {}", name(&host));
        let (combined, dynamic) = (usual.combined && !separate, usual.dynamic && !static_quorum);
        Ok(Settings { root, cgroup, combined, dynamic, unit, vm, ..usual })
    }
}

/// The machines and the cluster of a bed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    pub root: Suite,
    pub cgroup: Layout,
    pub kafka: Kafka,
    /// Broker and controller run in one JVM.
    pub combined: bool,
    /// The controllers have a dynamic quorum.
    pub dynamic: bool,
    pub unit: UnitFor,
    /// The third node is an emulated machine.
    pub vm: bool,
    /// The number of nodes, numbered from 1. 0 if the bed does not exist.
    pub nodes: u8,
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { root, cgroup, kafka, combined, dynamic, unit, vm, nodes } = self;
        write!(f, "{} {} {} {} {nodes}", name(root), name(cgroup), name(kafka), name(unit))?;
        let flags = [(combined, "combined"), (dynamic, "dynamic"), (vm, "vm")];
        flags.iter().filter(|(is_set, _)| **is_set).try_for_each(|(_, flag)| write!(f, " {flag}"))
    }
}

impl Settings {
    /// The default settings for this release: with KRaft, combined nodes and a dynamic quorum.
    pub fn of(kafka: Kafka, nodes: u8) -> Self {
        Self::on(cgroup::of_host(), kafka, nodes)
    }

    fn on(host: Layout, kafka: Kafka, nodes: u8) -> Self {
        let cgroup = match (host, kafka) {
            (Layout::Legacy | Layout::Unified, _) => host,
            // Old releases of Kafka run on old distributions.
            (Layout::Hybrid, Kafka::Two | Kafka::Three) => Layout::Legacy,
            (Layout::Hybrid, Kafka::Four) => Layout::Unified,
        };
        let is_kraft = kafka != Kafka::Two;
        Self {
            root: Suite::Bookworm,
            cgroup,
            kafka,
            combined: is_kraft,
            dynamic: is_kraft,
            unit: UnitFor::New,
            vm: false,
            nodes,
        }
    }

    pub fn is_kraft(&self) -> bool {
        self.kafka != Kafka::Two
    }

    fn parse(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        let root = ValueEnum::from_str(words.next()?, false).ok()?;
        let cgroup = ValueEnum::from_str(words.next()?, false).ok()?;
        let kafka = ValueEnum::from_str(words.next()?, false).ok()?;
        let unit = ValueEnum::from_str(words.next()?, false).ok()?;
        let nodes = words.next()?.parse().ok()?;
        let [combined, dynamic, vm] = ["combined", "dynamic", "vm"].map(|flag| words.clone().any(|word| word == flag));
        Some(Self { root, cgroup, kafka, combined, dynamic, unit, vm, nodes })
    }
}

/// A bed.
#[derive(Debug, Clone)]
pub struct Bed<'a> {
    pub task: &'a Task,
    pub name: String,
    /// The directory with its disks, logs and state files.
    pub dir: PathBuf,
    /// The settings that `up` used, or is about to use.
    pub settings: Settings,
    /// The package to install, or the kafka-node binary if it is installed by hand.
    pub program: PathBuf,
    /// The deadline of the current scenario.
    pub until: Instant,
    /// Records per second that the clients of a scenario write.
    pub throughput: u32,
}

fn check_name(name: &str) -> Result<()> {
    let good = (1..=6).contains(&name.len()) && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
    ensure!(good, "invalid bed name {name:?}: use one to six lowercase letters and digits");
    Ok(())
}

impl<'a> Bed<'a> {
    /// The bed with this name, with the settings that `up` saved. It has no nodes if it does not exist.
    pub fn found(task: &'a Task, name: &str) -> Result<Self> {
        check_name(name)?;
        let dir = task.cache.join("testbed").join(format!("bed-{name}"));
        files::make_dir(dir.join("share"))?;
        let mut settings = Settings::of(Kafka::Four, 0);
        if let Ok(text) = files::read(dir.join("settings")) {
            let read = Settings::parse(&text);
            settings = read.with_context(|| format!("the settings file in {} is invalid", dir.display()))?;
        }
        let until = Instant::now() + Duration::from_secs(600);
        Ok(Self { task, name: name.to_owned(), dir, settings, program: PathBuf::new(), until, throughput: THROUGHPUT })
    }

    /// Locks the bed, so that no other command changes it at the same time. Commands that only read need no lock.
    pub fn lock(&self) -> Result<Flock<File>> {
        let file = self.dir.with_extension("lock");
        // A killed process may hold the lock for another moment.
        let held = wait(Duration::from_secs(2), "the lock", || {
            Ok(Flock::lock(files::create(&file)?, FlockArg::LockExclusiveNonblock).ok())
        });
        let words = || format!("another testbed command is using the bed {}; wait, or choose another --bed", self.name);
        held.with_context(words)
    }

    /// The same bed with another number of nodes.
    pub fn with_nodes(&self, nodes: u8) -> Self {
        Self { settings: Settings { nodes, ..self.settings }, ..self.clone() }
    }

    pub fn nodes(&self) -> impl Iterator<Item = Node<'_>> {
        (1..=self.settings.nodes).map(|number| self.node(number))
    }

    pub fn node(&self, number: u8) -> Node<'_> {
        Node { bed: self, number }
    }

    /// A node by its number or its name.
    pub fn named(&self, name: &str) -> Result<Node<'_>> {
        let number = name.strip_prefix("kafkanode").unwrap_or(name).parse::<u8>().ok();
        let found = self.nodes().find(|node| Some(node.number) == number);
        found.with_context(|| format!("the bed has no node {name}; its nodes are 1 to {}", self.settings.nodes))
    }

    /// The network namespace that holds the bridge.
    pub fn switch(&self) -> String {
        format!("kn-{}-sw", self.name)
    }

    /// The directory that all nodes see as `/mnt/share`.
    pub fn share(&self) -> PathBuf {
        self.dir.join("share")
    }

    /// The root file system that all nodes share read-only. Its name has the number of its packages, so a new
    /// package makes a new root.
    pub fn root(&self) -> PathBuf {
        let packages = super::install::packages(&self.settings).split(',').count();
        self.task.cache.join(format!("testbed/roots/{}-{packages}", name(&self.settings.root)))
    }

    /// A script or program in `xtask/testbed`.
    pub fn script(&self, name: &str) -> PathBuf {
        self.task.root.join("xtask/testbed").join(name)
    }

    /// The family of the package; `None` if kafka-node is installed without one.
    pub fn family(&self) -> Option<Family> {
        match self.program.extension()?.to_str()? {
            "rpm" => Some(Family::Rpm),
            "deb" => Some(Family::Deb),
            _ => None,
        }
    }

    pub fn left(&self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }

    /// Calls `look` until it succeeds, or until the deadline.
    pub fn wait<T>(&self, what: &str, look: impl FnMut() -> Result<T>) -> Result<T> {
        wait_until(self.until, what, look)
    }

    /// Runs `act` on all nodes in parallel. The error contains the failures of all nodes.
    pub fn on_all_nodes(&self, act: impl Fn(Node<'_>) -> Result<()> + Sync) -> Result<()> {
        let failed: Vec<String> = std::thread::scope(|scope| {
            let act = &act;
            let threads: Vec<_> = self.nodes().map(|node| (node, scope.spawn(move || act(node)))).collect();
            let ends = threads.into_iter().map(|(node, thread)| {
                let done = thread.join().unwrap_or_else(|_| Err(anyhow!("a thread of the task panicked")));
                done.err().map(|failure| format!("{node}: {failure:#}"))
            });
            ends.flatten().collect()
        });
        ensure!(failed.is_empty(), failed.join("; "));
        Ok(())
    }
}

/// A node of a bed. Its display form is the host name.
#[derive(Debug, Clone, Copy)]
pub struct Node<'a> {
    pub bed: &'a Bed<'a>,
    /// Counted from 1.
    pub number: u8,
}

impl fmt::Display for Node<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kafkanode{}", self.number)
    }
}

/// The properties of the kafka-node unit.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Unit {
    /// `active`, `inactive`, `failed`, ..
    pub active: String,
    pub main_pid: u32,
    /// The unit's status text.
    pub status: String,
    /// How often systemd has restarted the unit.
    pub restarts: u32,
    /// `enabled`, `disabled`, ..
    pub file: String,
}

impl Node<'_> {
    /// The address of the node: the first one has 10.0.2.4.
    pub fn address(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, 2, self.number.saturating_add(3))
    }

    /// Whether its unit lacks the settings for systemd 231 and later.
    pub fn has_old_unit(&self) -> bool {
        match self.bed.settings.unit {
            UnitFor::Old => true,
            UnitFor::New => false,
            UnitFor::Mixed => self.number % NODES == 1,
        }
    }

    /// The directory with its disk, logs and state files.
    pub fn dir(&self) -> PathBuf {
        self.bed.dir.join(self.to_string())
    }

    /// The name of its network namespace, and of its cgroup in every hierarchy.
    pub fn slug(&self) -> String {
        format!("kn-{}-{}", self.bed.name, self.number)
    }

    /// The name of its port on the bridge, in the bridge's namespace.
    pub fn port(&self) -> String {
        format!("port{}", self.number)
    }

    /// The process whose pid and start time are in a file of the node's directory, while it is running.
    pub fn noted(&self, file: &str) -> Option<ProcessId> {
        let text = files::read(self.dir().join(file)).ok()?;
        let (pid, start) = text.trim().split_once(' ')?;
        Some(ProcessId { pid: pid.parse().ok()?, start: start.parse().ok()? }).filter(|noted| noted.alive())
    }

    fn enter(&self, mut command: Command, user: &str, words: &[&str]) -> Result<Command> {
        let leader = self.leader()?;
        if self.is_vm() {
            self.login(&mut command, user, words);
            return Ok(command);
        }
        ensure!(user == "root", "{user} cannot log in to {self}, which is a container");
        command.arg(self.bed.script("enter.sh")).arg(self.dir().join("cgroups")).arg(leader.to_string()).args(words);
        Ok(command)
    }

    /// Runs a command in the node. The caller checks the exit status.
    pub fn run(&self, limit: Duration, words: &[&str]) -> Result<CommandOutput> {
        self.run_as("root", limit, words)
    }

    /// The same as another user, which only the emulated node allows.
    pub fn run_as(&self, user: &str, limit: Duration, words: &[&str]) -> Result<CommandOutput> {
        let (mut command, limit) = (Command::new("timeout"), self.stretched(limit));
        command.args(["--kill-after=2", &format!("{}", limit.as_secs_f64().max(0.1))]).arg("sh");
        process::capture(&mut self.enter(command, user, words)?)
    }

    /// Runs a command that must succeed, and returns its stdout.
    pub fn run_checked(&self, limit: Duration, words: &[&str]) -> Result<String> {
        let CommandOutput { status, out, err } = self.run(limit, words)?;
        let late = if status.code() == Some(124) { " after its time limit" } else { "" };
        ensure!(status.success(), "`{}` on {self} exited ({status}{late}): {out}{err}", words.join(" "));
        Ok(out)
    }

    /// Replaces this process with the command, which inherits stdin, stdout and stderr. Returns only on failure.
    pub fn exec(&self, words: &[String]) -> Result<()> {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        Err(self.enter(Command::new("sh"), "root", &words)?.exec()).context("enter the node")
    }

    /// Runs a shell command line that finishes quickly, and returns its output.
    pub fn shell(&self, line: &str) -> Result<String> {
        self.run_checked(COMMAND_LIMIT.min(self.bed.left()), &["sh", "-c", line]).map(|text| text.trim().to_owned())
    }

    /// Runs a command that may use all the remaining time of the scenario.
    pub fn command(&self, words: &[&str]) -> Result<String> {
        self.run_checked(self.bed.left(), words)
    }

    /// Runs `systemctl` for the unit of kafka-node, and returns how long it took.
    pub fn systemctl(&self, verb: &str) -> Result<Duration> {
        let begun = Instant::now();
        self.command(&["systemctl", verb, "kafka-node"]).map(|_| begun.elapsed())
    }

    pub fn unit(&self) -> Result<Unit> {
        let properties = "ActiveState,MainPID,StatusText,NRestarts,UnitFileState";
        // systemd 219 exits with an error for an unknown property, but prints the others first.
        let text = self.shell(&format!("systemctl show --property {properties} kafka-node || true"))?;
        let fields: BTreeMap<&str, &str> = text.lines().filter_map(|line| line.split_once('=')).collect();
        let field = |key: &str| fields.get(key).copied().unwrap_or_default().to_owned();
        let number = |key: &str| field(key).parse().unwrap_or(0);
        Ok(Unit {
            active: field("ActiveState"),
            main_pid: number("MainPID"),
            status: field("StatusText"),
            restarts: number("NRestarts"),
            file: field("UnitFileState"),
        })
    }

    /// Process id and start time of the JVM of each service, one in a line.
    pub fn jvms(&self) -> Result<String> {
        self.shell(&list_services("$(pgrep -u kafka -x java)"))
    }

    /// The same, if all services are running: two JVMs, or one on a combined node.
    pub fn all_jvms(&self) -> Result<String> {
        let (found, expected) = (self.jvms()?, if self.bed.settings.combined { 1 } else { 2 });
        ensure!(found.lines().count() == expected, "the number of JVMs on {self} should be {expected}: {found:?}");
        Ok(found)
    }

    /// Fails if a JVM has exited or started since `before`.
    pub fn same_jvms(&self, before: &str) -> Result<()> {
        let found = self.all_jvms()?;
        ensure!(found == before, "{self}: the JVMs were replaced: {before:?} before, {found:?} after");
        Ok(())
    }

    /// Repeats a kafka-node command until it succeeds, and returns how long that took.
    fn until_it_passes(&self, verb: &str, limit: Duration) -> Result<Duration> {
        let begun = Instant::now();
        self.bed.wait(&format!("kafka-node {verb} to succeed on {self}"), || {
            let answer = self.run(limit.min(self.bed.left()), &["kafka-node", verb])?;
            ensure!(answer.status.success(), answer.summary());
            Ok(())
        })?;
        Ok(begun.elapsed())
    }

    /// Waits until the node says that it is ready.
    pub fn ready(&self) -> Result<Duration> {
        self.until_it_passes("status", COMMAND_LIMIT)
    }

    /// Waits until `kafka-node verify` passes on it.
    pub fn verified(&self) -> Result<Duration> {
        self.until_it_passes("verify", VERIFY_LIMIT)
    }

    pub fn status(&self) -> Result<Status> {
        let answer = self.run(COMMAND_LIMIT.min(self.bed.left()), &["kafka-node", "status", "--json"])?;
        Status::read(&answer.out).with_context(|| format!("{self} has no status: {}", answer.summary()))
    }

    /// Whether its ZooKeeper server or its controller leads the quorum.
    pub fn leads_quorum(&self) -> Result<bool> {
        let member = if self.bed.settings.is_kraft() { "controller" } else { "zookeeper" };
        Ok(self.status()?.service(member)["role"] == "leader")
    }

    /// Waits until the safety check allows this node to stop. It does not while partitions are being moved.
    pub fn safe_to_stop(&self) -> Result<()> {
        self.until_it_passes("can-reboot", self.bed.left()).map(|_| ())
    }

    /// Waits until the node reports that it is ready and in sync.
    pub fn in_sync(&self) -> Result<()> {
        self.bed.wait(&format!("{self} to be in sync"), || {
            let answer = self.run(COMMAND_LIMIT.min(self.bed.left()), &["kafka-node", "status", "--json"])?;
            ensure!(Status::read(&answer.out).is_some_and(|look| look.in_sync()), answer.summary());
            Ok(())
        })
    }

    /// Runs a command that must exit with code 1, and returns its output.
    pub fn run_refused(&self, words: &[&str]) -> Result<String> {
        let answer = self.run(COMMAND_LIMIT.min(self.bed.left()), words)?;
        let said_no = answer.status.code() == Some(1);
        ensure!(said_no, "`{}` on {self} exited ({}): {}", words.join(" "), answer.status, answer.summary());
        // Return the whole output, because the expected text may be at its end.
        Ok(format!("{} {}", answer.out, answer.err))
    }

    /// Waits until the unit meets a condition.
    pub fn await_unit(&self, what: &str, is_it: impl Fn(&Unit) -> bool) -> Result<Unit> {
        self.bed.wait(&format!("{self} to have {what}"), || {
            let unit = self.unit()?;
            if is_it(&unit) { Ok(unit) } else { bail!("{unit:?}") }
        })
    }

    /// Waits until systemd has started another supervisor than `old` and the node is ready again.
    pub fn replaced(&self, old: u32) -> Result<()> {
        let another = |unit: &Unit| unit.main_pid != 0 && unit.main_pid != old && unit.active == "active";
        self.await_unit(&format!("another supervisor than {old}"), another)?;
        self.ready().map(|_| ())
    }

    /// Fails if the unit has processes in any cgroup hierarchy, or if its user has any processes.
    pub fn nothing_left(&self) -> Result<()> {
        let line = "find /sys/fs/cgroup -path '*/kafka-node.service*' -name cgroup.procs -exec cat {} + 2>/dev/null; \
                    pgrep -u kafka -a | cut -c1-100; true";
        let left = self.shell(line)?;
        ensure!(left.is_empty(), "{self} still has processes: {left}");
        Ok(())
    }

    /// Fails unless the unit is inactive, has no processes left, and Kafka has stopped cleanly.
    pub fn stopped_cleanly(&self) -> Result<()> {
        let unit = self.unit()?;
        ensure!(unit.active == "inactive", "{self} should be inactive: {unit:?}");
        self.nothing_left()?;
        self.shell("test -e /data/kafka/.kafka_cleanshutdown || { ls -la /data/kafka >&2; exit 1; }").map(|_| ())
    }

    /// Fails unless the node's history shows a clean stop before the last boot.
    pub fn clean_end(&self) -> Result<()> {
        let history = self.shell("kafka-node history --lines 40")?;
        let end = history.lines().rfind(|line| line.contains("supervisor-end")).unwrap_or_default();
        let clean = end.contains("clean") && !end.contains("unclean");
        ensure!(clean, "{self} was not stopped cleanly before its reboot:\n{history}");
        Ok(())
    }
}

/// A script that prints the id and start time of those processes that are services. kafka-node also runs Java for
/// other work: without their main class, or in a rehearsal, which reads its properties from `/dev/stdin`.
fn list_services(pids: &str) -> String {
    format!(
        r"for p in {pids}; do case $(cat /proc/$p/cmdline 2>/dev/null | tr '\0' '|') in
            *\|/dev/stdin\|*) ;;
            *\|{BROKER}\|* | *\|{ZOOKEEPER}\|*) echo $p $(cut -d' ' -f22 /proc/$p/stat) ;;
        esac; done"
    )
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    fn chosen(host: Layout, options: &str) -> Result<String> {
        let command = BedOptions::augment_args(clap::Command::new("up").no_binary_name(true));
        let options = BedOptions::from_arg_matches(&command.try_get_matches_from(options.split_whitespace())?)?;
        Ok(options.settings_on(host)?.to_string())
    }

    #[test]
    fn the_default_is_the_cluster_of_init_with_cgroups_that_the_machine_has() -> Result<()> {
        for (host, options, expected) in [
            (Layout::Hybrid, "", "bookworm unified 4.4.0 231 3 combined dynamic"),
            (Layout::Legacy, "--static", "bookworm legacy 4.4.0 231 3 combined"),
            (Layout::Hybrid, "--separate --cgroup hybrid", "bookworm hybrid 4.4.0 231 3 dynamic"),
            (Layout::Hybrid, "--kafka 2.6.0", "bookworm legacy 2.6.0 231 3"),
            (Layout::Unified, "--kafka 2.6.0", "bookworm unified 2.6.0 231 3"),
        ] {
            assert_eq!(chosen(host, options)?, expected);
        }
        Ok(())
    }

    #[test]
    fn a_bed_that_cannot_run_is_refused() {
        for (options, reason) in [
            ("--cgroup legacy", "only --cgroup unified"),
            ("--kafka 2.6.0 --static", "need KRaft"),
            ("--root bullseye", "needs Java 17"),
        ] {
            let refusal = chosen(Layout::Unified, options).unwrap_err().to_string();
            assert!(refusal.contains(reason), "{refusal}");
        }
    }

    #[test]
    fn a_jvm_that_does_other_work_is_no_service() -> Result<()> {
        // The shell examines itself, so its arguments stand for those of a JVM.
        let listed = |args: &[&str]| process::output(Command::new("sh").args(["-c", &list_services("$$")]).args(args));
        for class in [BROKER, ZOOKEEPER] {
            assert_eq!(listed(&["-Xmx1g", class, "properties"])?.split_whitespace().count(), 2, "{class}");
        }
        for other in [&["-Xshare:dump"][..], &["-Xshare:on", "-version"], &[BROKER, "/dev/stdin"]] {
            assert_eq!(listed(other)?, "", "{other:?}");
        }
        Ok(())
    }

    #[test]
    fn settings_are_read_as_they_were_written() {
        for settings in [
            Settings::of(Kafka::Two, 3),
            Settings {
                root: Suite::Bullseye,
                cgroup: Layout::Unified,
                kafka: Kafka::Four,
                combined: true,
                dynamic: true,
                unit: UnitFor::Old,
                vm: true,
                nodes: 1,
            },
            Settings { combined: false, ..Settings::of(Kafka::Three, 3) },
        ] {
            assert_eq!(Settings::parse(&settings.to_string()), Some(settings));
        }
        assert_eq!(Settings::parse("bookworm"), None);
    }
}
