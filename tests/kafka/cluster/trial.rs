//! `kafka-node try` with Kafka 4, as a user without rights. Its addresses are fixed, so each test has its own ports.

use std::fs::{self, File};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Instant;

use nix::sys::signal::Signal;
use tempfile::TempDir;

use super::bed::{program, signal};
use super::{JAVA_17, START};
use crate::budget;
use crate::pause::pause;
use crate::server_jvm::provided;

const UNPRIVILEGED_ID: u32 = 65534;

/// A home directory with the program and an archive of Kafka.
struct Laptop {
    home: TempDir,
    running: Option<Child>,
}

impl Laptop {
    fn new() -> Laptop {
        let home = tempfile::Builder::new().prefix("my home").tempdir().expect("a directory");
        let script = r#"cp "$0" kafka-node && ln -s "$1" kafka && tar -ch kafka | gzip -1 > kafka.tgz && rm kafka
                        cp -rL "$2" java; chmod -R a+rX ."#;
        let mut fill = Command::new("sh");
        fill.args(["-c", script]).arg(program()).args(["KAFKA_NODE_TEST_KAFKA_4_HOME", JAVA_17].map(provided));
        assert!(fill.current_dir(&home).output().expect("a shell").status.success());
        chown(&home, Some(UNPRIVILEGED_ID), Some(UNPRIVILEGED_ID)).expect("the tests run as root");
        Laptop { home, running: None }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn shell(&self, line: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(&self.home).uid(UNPRIVILEGED_ID).gid(UNPRIVILEGED_ID).env_clear();
        shell.env("HOME", self.home.path()).env("JAVA_HOME", self.path("java"));
        shell.env("PATH", format!("{}:/usr/bin:/bin", self.home.path().display()));
        shell
    }

    fn start(&mut self, options: &str) {
        let output = File::create(self.path("output")).expect("a file");
        let mut shell = self.shell(&format!("exec kafka-node try {options} 2>&1"));
        self.running = Some(shell.stdout(output).spawn().expect("a shell"));
        let is_ready = || self.printed().contains("Ctrl-C stops");
        self.until("the end of the start", || is_ready() || self.printed().contains("error: "));
        assert!(is_ready(), "{}", self.printed());
    }

    fn printed(&self) -> String {
        fs::read_to_string(self.path("output")).unwrap_or_default()
    }

    fn printed_command(&self, begin: &str) -> String {
        self.printed().lines().find(|line| line.trim().starts_with(begin)).expect(begin).to_owned()
    }

    /// Runs a command in another terminal, which is prepared as `try` has printed.
    #[track_caller]
    fn expect(&self, line: &str, code: i32, words: &str) {
        let script = format!("exec 2>&1; {}; {line}", self.printed_command("export"));
        let output = self.shell(&script).output().expect("a shell");
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.code() == Some(code) && said.contains(words), "{line}: {said}\n{}", self.printed());
    }

    fn until(&self, what: &str, mut fact: impl FnMut() -> bool) {
        let begun = Instant::now();
        while !fact() {
            assert!(begun.elapsed() < START * 2, "not seen: {what}\n{}\n{:#?}", self.printed(), self.processes());
            pause();
        }
    }

    /// Sends the signal, and returns the exit code.
    fn stop(&mut self, with: Signal) -> Option<i32> {
        let mut child = self.running.take().expect("it runs");
        signal(child.id(), with);
        self.until("its exit", || child.try_wait().expect("a child").is_some());
        child.wait().expect("a child").code()
    }

    /// The processes of the program and the Java in this home.
    fn processes(&self) -> Vec<u32> {
        let all = fs::read_dir("/proc").expect("/proc").flatten();
        let ours = all.filter(|it| fs::read_link(it.path().join("exe")).is_ok_and(|exe| exe.starts_with(&self.home)));
        ours.filter_map(|it| it.file_name().to_str()?.parse().ok()).collect()
    }

    fn await_no_process(&self) {
        self.until("the exit of all processes", || self.processes().is_empty());
    }
}

impl Drop for Laptop {
    fn drop(&mut self) {
        // A supervisor may start a JVM between the listing and its signal.
        for _ in 0..2 {
            self.processes().into_iter().for_each(|pid| signal(pid, Signal::SIGKILL));
        }
        self.running.take().map(|mut child| child.wait());
    }
}

#[test]
fn one_node_keeps_its_records_in_a_directory_and_never_outlives_the_command() {
    budget::take(2, 70);
    let mut laptop = Laptop::new();
    laptop.start("--port 29010 --kafka kafka.tgz --dir data");
    assert!(laptop.printed().contains("127.0.0.1:29010"), "{}", laptop.printed());
    laptop.expect("echo first | kcat -b 127.0.0.1:29010 -t hello -P", 0, "");
    laptop.expect("timeout 60 kafka-node try --dir data", 1, "another kafka-node try uses port 29010");
    laptop.expect("kafka-node setup --dry-run", 1, "not for a cluster of kafka-node try");
    laptop.expect("kafka-node roll reboot --dry-run", 1, "not for a cluster of kafka-node try");
    laptop.expect(
        "ulimit -n 4096; kafka-node check >found; cat found; grep -E 'open-files|advice:' found",
        1,
        "can start",
    );
    laptop.expect("kafka-node logs kafka -p info", 0, "Kafka Server started");
    laptop.expect(
        "kafka-node support s.tar && tar -xOf s.tar --wildcards '*/logs/kafka-node.txt'",
        0,
        "kafka is ready",
    );
    laptop.expect("sed -i s/512m/448m/ data/kafka-node.toml; kafka-node apply --yes", 0, "restart kafka");
    laptop.stop(Signal::SIGKILL);
    laptop.await_no_process();
    laptop.expect("timeout 60 kafka-node try --dir data --nodes 3", 1, "has --nodes 1");
    laptop.expect("cp -r data copy; timeout 60 kafka-node try --dir copy", 1, "was moved or copied");

    laptop.start("--dir data");
    laptop.expect("kcat -b 127.0.0.1:29010 -t hello -C -e", 0, "first");
    assert_eq!(laptop.stop(Signal::SIGINT), Some(0), "{}", laptop.printed());
    assert!(laptop.path("data/kafkanode1/kafka/.kafka_cleanshutdown").exists());
    laptop.await_no_process();
}

mod variants {
    use super::*;

    #[test]
    fn three_nodes_show_a_crash_and_leave_only_the_release() {
        budget::take(4, 80);
        let mut laptop = Laptop::new();
        laptop.start("--port 29020 --kafka kafka.tgz --nodes 3");
        laptop.expect(&laptop.printed_command("kafka-node verify"), 0, "kafkanode3");
        laptop.expect(&laptop.printed_command("kill"), 0, "");
        laptop.until("the crash", || {
            laptop.printed().lines().any(|it| it.starts_with("kafkanode3: ") && it.contains("SIGKILL"))
        });
        laptop.expect("kafka-node status --cluster --wait 3m", 0, "");

        // The JVM of a killed supervisor keeps running, and must stop too.
        laptop.expect("kill -9 $(cat .cache/kafka-node/try/port-29020/kafkanode2/state/supervisor.lock)", 0, "");
        laptop.until("the exit", || laptop.printed().contains("kafkanode2: kafka-node has exited"));
        assert_eq!(laptop.stop(Signal::SIGINT), Some(0), "{}", laptop.printed());
        laptop.await_no_process();
        assert!(!laptop.path(".cache/kafka-node/try/port-29020").exists());
        assert!(laptop.path(".cache/kafka-node/try/kafka-4.4.0/libs").exists());
    }
}
