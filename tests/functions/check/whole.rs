//! The whole output of `check`, for a machine without a problem and for one with nearly every problem. The files are
//! below a temporary root; ports and host names are real, on loopback addresses that only this test uses.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use kafka_node::checks::Finding;
use kafka_node::checks::surroundings::HostAccess;
use kafka_node::cli::check::{as_json, summary};
use kafka_node::config::Config;
use kafka_node::diagnosis::node::examine;
use kafka_node::machine::host::HostRoot;
use kafka_node::machine::programs::{ProgramOutput, Programs};
use serde_json::Value;
use tempfile::TempDir;

use crate::builder::{THREE_NODES, property, read};

struct Machine {
    directory: TempDir,
    config: Config,
    access: HostAccess,
}

/// The programs of a machine with a synchronised clock and an open firewall.
struct Calm;
/// The programs of a machine without clock synchronisation, whose firewall is closed.
struct Closed;

fn said(out: &str) -> Result<ProgramOutput, String> {
    Ok(ProgramOutput { code: Some(0), out: out.into(), err: String::new() })
}

impl Programs for Calm {
    fn has(&self, _name: &str) -> bool {
        false
    }

    fn run(&mut self, words: &[&str]) -> Result<ProgramOutput, String> {
        assert_eq!(words, ["timedatectl"]);
        said("System clock synchronized: yes\n")
    }
}

impl Programs for Closed {
    fn has(&self, name: &str) -> bool {
        name == "firewall-cmd"
    }

    fn run(&mut self, words: &[&str]) -> Result<ProgramOutput, String> {
        match words.last() {
            Some(&"timedatectl") => said("NTP synchronized: no\n"),
            Some(&"--state") => said("running\n"),
            Some(&"--get-default-zone") => said("public\n"),
            Some(&"--list-all-zones") => said("public\n  services: ssh\n  ports: \n"),
            Some(_) | None => said("\n"),
        }
    }
}

fn whoami() -> String {
    let output = Command::new("id").arg("-un").output().expect("id is there");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

impl Machine {
    fn new(programs: fn() -> Box<dyn Programs>, text: &str) -> Machine {
        // Always below /tmp, whatever TMPDIR is, because the path is part of the output.
        let directory = tempfile::tempdir_in("/tmp").expect("a directory");
        let mut config = read("kafkanode1", text);
        config.zookeeper.data_dir = directory.path().join("data/zookeeper");
        config.kafka.log_dirs = vec![directory.path().join("data/kafka")];
        config.kafka.home = directory.path().join("opt/kafka");
        config.paths.state_dir = directory.path().join("state");
        let root = HostRoot { root: directory.path().to_path_buf(), environment: vec![] };
        let machine = Machine { directory, config, access: HostAccess { root, as_root: true, programs } };
        fs::create_dir_all(machine.path("data/zookeeper")).expect("made");
        fs::create_dir_all(machine.path("data/kafka")).expect("made");
        machine
            .write("opt/kafka/libs/kafka_2.13-2.6.0.jar", "")
            .write("opt/kafka/libs/zookeeper-3.5.8.jar", "")
            .write("proc/self/status", "Cpus_allowed_list:\t0-3\n")
            .write("proc/net/tcp", "  sl  local_address rem_address   st\n");
        machine
    }

    fn path(&self, path: &str) -> std::path::PathBuf {
        self.directory.path().join(path)
    }

    fn write(&self, path: &str, text: &str) -> &Machine {
        let path = self.path(path);
        fs::create_dir_all(path.parent().expect("a parent")).expect("its directory");
        fs::write(path, text.replace("ROOT", &self.directory.path().display().to_string())).expect("the file");
        self
    }

    fn java(&self, version: &str) -> &Machine {
        self.write("usr/lib/jvm/java-x/bin/java", "")
            .write("usr/lib/jvm/java-x/release", &format!("JAVA_VERSION=\"{version}\"\n"))
    }

    /// Both outputs, without the parts that depend on the disk of the test machine.
    fn output(&self) -> String {
        let (found, _) = examine(self.config.clone(), &self.access, None);
        let mut json: Value = serde_json::from_str(&as_json("kafkanode1", &found)).expect("JSON");
        let findings = json["findings"].as_array_mut().expect("a list");
        let mut words: String = found.iter().map(Finding::to_string).collect();
        words += &summary("kafkanode1", &found);
        findings.retain(|finding| {
            let word = |key: &str| finding[key].as_str().unwrap_or_default().to_owned();
            let kept = !["disk-low", "disk-inodes", "disk-full"].contains(&word("code").as_str());
            if !kept {
                let at = words.find(&word("text")).expect("both say the same");
                let start = words[..at].rfind('\n').map_or(0, |newline| newline + 1);
                let end = words[at..].find(&word("remedy")).expect("and the remedy") + at + word("remedy").len() + 1;
                words.replace_range(start..end, "");
            }
            kept
        });
        let json = serde_json::to_string_pretty(&json).expect("JSON");
        let text = format!("$ kafka-node check\n{words}\n\n$ kafka-node check --json\n{json}\n");
        let text = text.replace(&self.directory.path().display().to_string(), "ROOT");
        text.replace(&format!("belongs to {},", whoami()), "belongs to USER,")
    }
}

/// Four ports that are free on `own`, with listeners at the other addresses.
fn ports(own: &str, others: &[&str]) -> ([u16; 4], Vec<TcpListener>) {
    loop {
        let probes: Vec<TcpListener> = (0..4).map(|_| TcpListener::bind((own, 0)).expect("a port")).collect();
        let port = |n: usize| probes[n].local_addr().expect("an address").port();
        let found = [port(0), port(1), port(2), port(3)];
        let held: Option<Vec<_>> =
            others.iter().flat_map(|host| found.map(|port| TcpListener::bind((*host, port)).ok())).collect();
        if let Some(held) = held {
            return (found, held);
        }
    }
}

/// The configuration of three nodes at these addresses and ports, plus `more`.
fn on_loopback(addresses: [&str; 3], [client, peer, election, kafka]: [u16; 4], more: &str) -> String {
    let node = |(id, address): (usize, &str)| {
        format!(
            "[[node]]\nname = \"kafkanode{id}\"\nid = {id}\naddress = \"{address}\"\nbind = \"address\"\nadvertised = \"address\"\n"
        )
    };
    let nodes: String = (1..).zip(addresses).map(node).collect();
    format!(
        "kafka.port = {kafka}\nzookeeper = {{ client_port = {client}, peer_port = {peer}, election_port = {election} }}\n{nodes}{more}"
    )
}

#[test]
fn of_a_perfect_machine_there_is_nothing_to_say() {
    let addresses = ["127.0.61.1", "127.0.61.2", "127.0.61.3"];
    let (ports, _held) = ports(addresses[0], &addresses[1..]);
    let mut machine = Machine::new(|| Box::new(Calm), &on_loopback(addresses, ports, ""));
    machine.config.nodes[0].properties.push(property("min.insync.replicas", "2", 1));
    // The temporary root is below /tmp.
    machine.config.paths.allow_temporary = true;
    // Not as root, because then the owner of the directories would not matter.
    machine.access.as_root = false;
    let memory = "MemTotal: 8181760 kB\nMemAvailable: 7500000 kB\nSwapTotal: 2097152 kB\nSwapFree: 2097152 kB\n";
    let mounts = "1 0 8:1 / / rw,noatime - xfs /dev/sda1 rw\n\
                  2 1 8:2 / ROOT/data/zookeeper rw,noatime shared:1 - ext4 /dev/sdb1 rw\n\
                  3 1 8:3 / ROOT/data/kafka rw,noatime - xfs /dev/sdc1 rw\n\
                  4 1 0:40 / /tmp rw,nosuid - tmpfs tmpfs rw\n";
    machine
        .java("11.0.24")
        .write("proc/meminfo", memory)
        .write("proc/self/mountinfo", mounts)
        .write("proc/sys/vm/swappiness", "1\n")
        .write("proc/sys/vm/max_map_count", "262144\n")
        .write("proc/sys/kernel/pid_max", "32768\n")
        .write("proc/sys/kernel/threads-max", "62000\n")
        .write("sys/kernel/mm/transparent_hugepage/enabled", "always [madvise] never\n")
        .write("usr/lib/systemd/system/kafka-node.service", include_str!("../../../units/kafka-node.service"))
        .write("etc/systemd/system/kafka-node.service.d/10-tz.conf", "[Service]\nEnvironment=TZ=UTC\n");
    // The partition exists, so that the node with its log causes no finding.
    machine.write("data/kafka/orders-0/00000000000000000000.log", "");
    insta::assert_snapshot!(machine.output());
}

#[test]
fn of_an_awful_machine_everything_is_said_at_once_the_worst_first() {
    let alone = "[[node]]\nname = \"kafkanode4\"\naddress = \"127.0.61.11\"\nadvertised = \"address\"\nid = 4\nroles = [\"kafka\"]\n";
    let text = on_loopback(["localhost", "127.0.61.9", "127.0.61.10"], [21811, 28881, 38881, 9931], alone);
    let machine = Machine::new(|| Box::new(Closed), &text);
    let memory = "MemTotal: 4000000 kB\nMemAvailable: 300000 kB\nSwapTotal: 2097152 kB\nSwapFree: 1097152 kB\n";
    let mounts = "1 0 8:1 / / rw,relatime - ext3 /dev/sda1 rw\n\
                  3 1 0:50 / ROOT/data/kafka ro,relatime - nfs4 nas:/kafka rw,vers=4.1\n";
    let drop_in = "[Service]\nKillMode=mixed\nRestart=no\nTimeoutStopSec=90\nWatchdogSec=0\nLimitNOFILE=4096\n\
                   MemoryMax=512M\nPrivateTmp=yes\nUser=kafka-of-a-test\n";
    machine
        .java("14.0.2")
        .write("proc/meminfo", memory)
        .write("proc/self/mountinfo", mounts)
        .write("proc/sys/vm/swappiness", "60\n")
        .write("proc/sys/vm/max_map_count", "65530\n")
        .write("proc/sys/kernel/pid_max", "4096\n")
        .write("sys/kernel/mm/transparent_hugepage/enabled", "[always] madvise never\n")
        .write("usr/lib/systemd/system/kafka-node.service", include_str!("../../../units/kafka-node.service"))
        .write("etc/systemd/system/kafka-node.service.d/local.conf", drop_in)
        .write("data/zookeeper/myid", "3\n")
        .write("data/kafka/meta.properties", "broker.id=2\n")
        .write("opt/kafka/libs/zookeeper-3.4.14.jar", "");
    fs::remove_file(machine.path("opt/kafka/libs/zookeeper-3.5.8.jar")).expect("it was there");
    insta::assert_snapshot!(machine.output());
}

#[test]
fn a_look_changes_nothing_and_without_kafka_and_java_the_rest_is_said_all_the_same() {
    let machine = Machine::new(|| Box::new(Calm), THREE_NODES);
    machine.write("proc/meminfo", "MemTotal: 4000000 kB\n");
    fs::remove_dir_all(machine.path("opt")).expect("removed");
    let list = |at: &Path| {
        let output = Command::new("find").arg(at).args(["-printf", "%p %s %T@\n"]).output().expect("find is there");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let before = list(machine.directory.path());
    let (found, plan) = examine(machine.config.clone(), &machine.access, None);
    assert_eq!(before, list(machine.directory.path()));
    assert!(plan.is_none());
    let json = as_json("kafkanode1", &found);
    assert!(json.contains("\"ok\": false"), "{json}");
    for code in ["kafka-home", "\"java\"", "directory-temporary", "not-known", "unit-absent"] {
        assert!(json.contains(code), "{code}: {json}");
    }
    assert!(!json.contains("kafka-untried") && !json.contains("zookeeper-line"), "{json}");
}

#[test]
fn the_java_that_an_unpacked_release_needs_is_named_before_the_upgrade() {
    let (free, _) = ports("127.0.71.1", &[]);
    let machine = Machine::new(|| Box::new(Calm), &on_loopback(["127.0.71.1", "127.0.71.2", "127.0.71.3"], free, ""));
    machine.write("proc/meminfo", "MemTotal: 8000000 kB\n").java("11.0.24");
    let remedy = || {
        let (found, _) = examine(machine.config.clone(), &machine.access, None);
        found.into_iter().find(|finding| finding.code == "java-for-upgrade").map(|finding| finding.to_string())
    };
    machine.write("opt/kafka-3.9.1/libs/kafka_2.13-3.9.1.jar", "");
    assert_eq!(remedy(), None);
    machine.write("opt/kafka-4.4.0/libs/kafka_2.13-4.4.0.jar", "");
    let text = remedy().expect("a finding");
    assert!(text.contains("use Java 17") && text.contains("CentOS 7") && !text.contains("java-11-openjdk"), "{text}");
    machine.write("usr/lib/jvm/jdk-17/bin/java", "").write("usr/lib/jvm/jdk-17/release", "JAVA_VERSION=\"17.0.15\"\n");
    assert_eq!(remedy(), None);
}
