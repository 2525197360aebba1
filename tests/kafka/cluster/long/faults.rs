//! Crashes and hangs of real JVMs and of their supervisor, on one node: sessions are closed, JVMs are restarted or
//! adopted, and the stop afterwards is clean. `cargo xtask bench faults` measures the times.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal};
use crate::cluster::{JAVA_11, JAVA_17, START, assert_nothing_left, ready, stop_all_cleanly};

fn pid(status: &Value, service: &str) -> u32 {
    pid_of(status, service)
        .and_then(|pid| u32::try_from(pid).ok())
        .unwrap_or_else(|| panic!("no {service}: {status:#}"))
}

fn supervisor(status: &Value) -> u32 {
    status["node"]["supervisor_pid"].as_u64().and_then(|pid| u32::try_from(pid).ok()).expect("a supervisor's pid")
}

/// The node is ready, and the broker has been restarted this many times.
fn ready_after(restarts: u64) -> impl Fn(&Value) -> bool {
    move |status| ready(status) && status["services"]["kafka"]["restarts"] == restarts
}

/// The number of sessions that kafka-node closed.
fn sessions_ended(log: &str) -> usize {
    log.lines().filter(|line| line.contains("ZooKeeper session") && line.contains("was closed in")).count()
}

#[test]
fn a_killed_and_a_frozen_broker_are_fenced_and_serve_again_and_zookeeper_is_left_alone() {
    budget::take(2, 70);
    // The session of the frozen broker must outlast `slow_after`, so that there is one to close.
    let more = "[watchdog]\nslow_after = \"15s\"\n[kafka.properties]\nzookeeper.session.timeout.ms = 40000\n";
    let mut bed = Bed::new("127.0.48", 1, JAVA_11, more);
    bed.start(1);
    let before = bed.until(1, "ready", START, ready);
    signal(pid(&before, "kafka"), Signal::SIGKILL);
    let after = bed.until(1, "ready after the kill", START, ready_after(1));
    assert_eq!(after["services"]["kafka"]["last_exit"]["cause"], "signal", "{after:#}");
    signal(pid(&after, "kafka"), Signal::SIGSTOP);
    let thawed = bed.until(1, "ready after the freeze", START, ready_after(2));
    assert_eq!(thawed["services"]["kafka"]["last_exit"]["cause"], "frozen", "{thawed:#}");
    assert_eq!(pid(&thawed, "zookeeper"), pid(&before, "zookeeper"), "ZooKeeper was touched: {thawed:#}");
    let log = bed.log_text(1);
    assert!(log.contains("other brokers cannot take over safely"), "the only broker must wait\n{}", bed.story(1));
    assert!(!log.contains("NodeExists"), "a broker was started against its own registration\n{}", bed.story(1));
    assert_eq!(sessions_ended(&log), 2, "not fenced twice\n{}", bed.story(1));
    stop_all_cleanly(&mut bed, &[1]);
    assert_nothing_left(&bed);
}

/// A real Prometheus with the alert rules of this project, which monitors three nodes.
struct Prometheus {
    child: Child,
}

impl Prometheus {
    const ADDRESS: &str = "127.0.47.9:9090";

    fn start(bed: &Bed) -> Prometheus {
        let rules = concat!(env!("CARGO_MANIFEST_DIR"), "/config/monitoring/kafka-node.rules.yml");
        let targets = [1, 2, 3].map(|n| format!("\"127.0.47.{n}:9645\"")).join(", ");
        let (dir, tool) = (bed.node_dir(1).join("prometheus"), std::env::var("KAFKA_NODE_TEST_PROMTOOL"));
        fs::create_dir_all(&dir).expect("a directory");
        let text = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: [\"{rules}\"]\nscrape_configs:\n  - job_name: kafka-node\n    \
             static_configs: [{{targets: [{targets}]}}]\n"
        );
        fs::write(dir.join("prometheus.yml"), text).expect("written");
        let program = Path::new(&tool.expect("cargo xtask test --only fetch brings it")).with_file_name("prometheus");
        let mut command = Command::new(program);
        command.arg(format!("--config.file={}", dir.join("prometheus.yml").display()));
        command.arg(format!("--storage.tsdb.path={}", dir.join("data").display()));
        command.arg(format!("--web.listen-address={}", Self::ADDRESS)).stdout(Stdio::null());
        let log = fs::File::create(dir.join("log")).expect("a log");
        Prometheus { child: command.stderr(log).spawn().expect("prometheus") }
    }

    /// Waits until the response to this API query contains `words`.
    fn until(&self, what: &str, question: &str, words: &str) {
        let (begin, mut last) = (Instant::now(), String::new());
        while !last.contains(words) {
            assert!(begin.elapsed() < START, "not {what}: {last}");
            std::thread::sleep(Duration::from_millis(50));
            let Ok(mut stream) = TcpStream::connect(Self::ADDRESS) else { continue };
            let _ = stream.write_all(format!("GET /api/v1/{question} HTTP/1.0\r\n\r\n").as_bytes());
            last.clear();
            let _ = stream.read_to_string(&mut last);
        }
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Merged over the configuration file: broker ids from 0, a chroot that does not exist yet, and listeners with other
/// names.
const AS_THEY_LIVE: &str = r#"
[[node]]
name = "kafkanode1"
address = "127.0.47.1"
id = 1
broker_id = 0
[[node]]
name = "kafkanode2"
address = "127.0.47.2"
id = 2
broker_id = 1
[[node]]
name = "kafkanode3"
address = "127.0.47.3"
id = 3
broker_id = 2000
[zookeeper]
connect = "/deep/kafka"
[kafka.properties]
"listeners" = "EXTERNAL://{address}:9094,INTERNAL://{address}:9092"
"listener.security.protocol.map" = "INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT"
"inter.broker.listener.name" = "INTERNAL"
"#;

#[test]
fn a_supervisor_that_is_killed_or_reloaded_costs_no_jvm_and_what_dies_meanwhile_is_fenced_by_the_next() {
    let mut bed = Bed::new("127.0.45", 1, JAVA_17, "");
    bed.start(1);
    let first = bed.until(1, "ready", START, ready);
    let jvms = |status: &Value| (pid(status, "zookeeper"), pid(status, "kafka"));

    signal(supervisor(&first), Signal::SIGKILL);
    bed.ended(1, Duration::from_secs(30));
    assert_eq!(bed.processes().len(), 2, "both JVMs live on: {:#?}", bed.processes());
    bed.start(1);
    let adopted = bed.until(1, "ready again", START, ready);
    assert_eq!(jvms(&adopted), jvms(&first), "other JVMs\n{}", bed.story(1));
    assert_eq!(adopted["services"]["kafka"]["restarts"], 0, "{adopted:#}");

    signal(supervisor(&adopted), Signal::SIGHUP);
    let reloaded = bed.until(1, "reloaded", START, |status| {
        ready(status) && bed.log_text(1).matches("took over the running ").count() >= 4
    });
    assert_eq!(supervisor(&reloaded), supervisor(&adopted), "the process stays");
    assert_eq!(jvms(&reloaded), jvms(&first), "other JVMs\n{}", bed.story(1));

    let good = fs::read_to_string(bed.config()).expect("the configuration");
    fs::write(bed.config(), format!("{good}nonsense = 1\n")).expect("a broken configuration");
    signal(supervisor(&reloaded), Signal::SIGHUP);
    bed.until(1, "refusing the reload", START, |_| bed.log_text(1).contains("reload failed"));
    fs::write(bed.config(), good.replace("/state\"", "/moved\"")).expect("another state_dir");
    let (succeeds, said) = crate::cluster::claims::say(&bed, 1, &["check", "--reload"]);
    assert!(!succeeds && said.contains("state_dir has changed"), "systemctl reload must fail too: {said}");
    signal(supervisor(&reloaded), Signal::SIGHUP);
    bed.until(1, "refusing to lose its JVMs", START, |_| bed.log_text(1).contains("state_dir has changed"));
    fs::write(bed.config(), good).expect("the configuration again");
    let unmoved = bed.status(1);
    assert!(ready(&unmoved) && jvms(&unmoved) == jvms(&first), "{}", bed.story(1));

    signal(supervisor(&reloaded), Signal::SIGKILL);
    bed.ended(1, Duration::from_secs(30));
    signal(pid(&first, "kafka"), Signal::SIGKILL);
    bed.start(1);
    let mended =
        bed.until(1, "ready with another broker", START, |s| ready(s) && pid(s, "kafka") != pid(&first, "kafka"));
    assert_eq!(pid(&mended, "zookeeper"), pid(&first, "zookeeper"), "{mended:#}");
    let log = bed.log_text(1);
    assert!(sessions_ended(&log) > 0, "not fenced from the record\n{}", bed.story(1));
    assert!(!log.contains("NodeExists"), "a broker was started against its own registration\n{}", bed.story(1));
    stop_all_cleanly(&mut bed, &[1]);
    assert_nothing_left(&bed);
}

mod variants {
    use super::*;

    #[test]
    fn a_cluster_numbered_from_0_below_a_chroot_serves_is_fenced_and_stops_cleanly() {
        let mut bed = Bed::new("127.0.47", 3, JAVA_11, "");
        let drop_ins = bed.config().with_file_name("conf.d");
        fs::create_dir(&drop_ins).expect("a directory");
        fs::write(drop_ins.join("as-they-live.toml"), AS_THEY_LIVE).expect("a drop-in");
        [1, 2, 3].iter().for_each(|n| bed.start(*n));
        [1, 2, 3].iter().for_each(|n| drop(bed.until(*n, "ready", START, ready)));
        let verify = || {
            let proof = bed.command(1).arg("verify").output().expect("kafka-node verify");
            let said = String::from_utf8_lossy(&proof.stdout).into_owned() + &String::from_utf8_lossy(&proof.stderr);
            assert!(proof.status.success() && said.contains("broker ids in ZooKeeper are 0, 1, 2000"), "{said}");
        };
        verify();
        let watcher = Prometheus::start(&bed);
        watcher.until("all three nodes seen", "query?query=sum(kafka_node_ready)", "\"3\"]");
        let before = bed.status(3);
        signal(pid(&before, "kafka"), Signal::SIGKILL);
        let after = bed.until(3, "ready after the kill", START, ready_after(1));
        assert_eq!(pid(&after, "zookeeper"), pid(&before, "zookeeper"), "ZooKeeper was touched: {after:#}");
        watcher.until("an alert", "alerts", "\"alertname\":\"KafkaNodeServiceDied\",\"instance\":\"127.0.47.3:9645\"");
        drop(watcher);
        let timeline = bed.command(3).arg("timeline").output().expect("kafka-node timeline");
        let timeline = String::from_utf8_lossy(&timeline.stdout).into_owned();
        for step in [
            "kafka is down: signal",
            "kafka starts its JVM",
            "kafka loads its logs",
            "kafka registers",
            "kafka in sync",
        ] {
            assert!(timeline.contains(step), "{step} is not in\n{timeline}");
        }
        let log = bed.log_text(3);
        assert_eq!(sessions_ended(&log), 1, "not fenced\n{}", bed.story(3));
        log.lines().filter(|line| line.contains("was closed in")).for_each(|line| println!("{line}"));
        assert!(
            !log.contains("reconnected to ZooKeeper with the new session"),
            "the one that made the chroot counts\n{}",
            bed.story(3)
        );
        assert!(!log.contains("NodeExists"), "a broker was started against its own registration\n{}", bed.story(3));
        verify();
        stop_all_cleanly(&mut bed, &[1, 2, 3]);
        assert_nothing_left(&bed);
    }
}
