//! Whole clusters with real supervisors: here with ZooKeeper 3.5.8 and Kafka 2.6.0, in `kraft` with
//! Kafka 4. All others are in `long`.

pub mod archives;
mod bed;
mod certificates;
mod claims;
mod exporter;
mod kraft;
mod long;
mod orders;
#[path = "../support/terminal.rs"]
mod pseudo_terminal;
mod rest;
mod single;
mod terminal;
mod trial;

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use bed::{Bed, pid_of, signal, waits_for};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::budget;
use crate::server_jvm::START;

pub const JAVA_11: &str = "KAFKA_NODE_TEST_JAVA_11";
pub const JAVA_17: &str = "KAFKA_NODE_TEST_JAVA_17";
const STOP: Duration = Duration::from_secs(90);

fn ready(status: &Value) -> bool {
    status["node"]["ready"] == true
}

/// Stops the nodes at the same time, and asserts that every stop was clean and left no process.
fn stop_all_cleanly(bed: &mut Bed, nodes: &[usize]) {
    let asked = SystemTime::now();
    nodes.iter().for_each(|n| bed.terminate(*n));
    nodes.iter().for_each(|n| ends_cleanly(bed, *n, asked));
}

fn ends_cleanly(bed: &mut Bed, n: usize, asked: SystemTime) {
    let status = bed.ended(n, STOP);
    let took = bed.last_word(n).duration_since(asked).unwrap_or_default();
    println!("kafkanode{n} has stopped after {:.1} s", took.as_secs_f32());
    assert!(status.success(), "kafkanode{n} ended with {status}\n{}", bed.story(n));
    assert!(bed.stopped_cleanly(n), "kafkanode{n} left no .kafka_cleanshutdown\n{}", bed.story(n));
}

fn assert_nothing_left(bed: &Bed) {
    let left = bed.processes();
    assert!(left.is_empty(), "processes left behind: {left:#?}");
}

/// The class data archive of the broker in `cache_dir`.
fn archive_of_kafka(bed: &Bed, n: usize, end: &str) -> PathBuf {
    let entries = std::fs::read_dir(bed.node_dir(n).join("cache/classes")).expect("a directory");
    let mut paths = entries.map(|entry| entry.expect("an entry").path());
    let ours =
        |path: &PathBuf| path.extension().is_some_and(|it| it == end) && path.to_string_lossy().contains("/kafka-");
    paths.find(ours).unwrap_or_else(|| panic!("nothing of the broker's classes ends with {end}"))
}

fn a_killed_broker_is_fenced_and_returns(bed: &Bed, n: usize) {
    let before = bed.status(n);
    let broker = pid_of(&before, "kafka").expect("a broker");
    signal(u32::try_from(broker).expect("a pid"), Signal::SIGKILL);
    let after = bed.until(n, "ready with another broker", START, |s| ready(s) && pid_of(s, "kafka") != Some(broker));
    assert_eq!(pid_of(&after, "zookeeper"), pid_of(&before, "zookeeper"), "{after:#}");
    let log = bed.log_text(n);
    assert!(log.contains("was closed in") && !log.contains("NodeExists"), "not fenced\n{}", bed.story(n));
}

#[test]
fn three_nodes_started_in_reverse_order_serve_outlive_a_crash_and_stop_cleanly() {
    budget::take(6, 70);
    let mut bed = Bed::new("127.0.41", 3, JAVA_17, "").with_own_archives();
    bed.start(3);
    let waiting =
        bed.until(3, "waiting for a quorum", START, |s| waits_for(s, "quorum") && s["node"]["state"] == "waiting");
    assert_eq!(waiting["services"]["kafka"]["state"], "waiting", "{waiting:#}");
    bed.start(2);
    let two = bed.until(2, "waiting for the last member", START, |s| {
        s["waiting_for"].to_string().contains("no response from kafkanode1;")
    });
    assert_eq!(pid_of(&two, "zookeeper"), None, "{two:#}");
    bed.start(1);
    for n in [1, 2, 3] {
        let status = bed.until(n, "ready", START, ready);
        assert_eq!(status["services"]["kafka"]["restarts"], 0, "{status:#}");
        assert_eq!(status["services"]["zookeeper"]["restarts"], 0, "{status:#}");
    }
    a_killed_broker_is_fenced_and_returns(&bed, 3);
    let proof = bed.command(1).arg("verify").output().expect("kafka-node verify");
    let said = String::from_utf8_lossy(&proof.stdout).into_owned() + &String::from_utf8_lossy(&proof.stderr);
    assert!(proof.status.success(), "verify failed:\n{said}");
    stop_all_cleanly(&mut bed, &[1, 2, 3]);
    assert_nothing_left(&bed);
    // Start the same nodes again with the same data, all at the same time, to show that the clean stop does not depend
    // on a new cluster. The first node has a valid class data archive; the others have an invalid file in its place.
    let warm = bed.command(1).arg("warm").output().expect("kafka-node warm");
    assert!(warm.status.success(), "{}", String::from_utf8_lossy(&warm.stderr));
    let archive = std::fs::read(archive_of_kafka(&bed, 1, "jsa")).expect("an archive");
    std::fs::write(archive_of_kafka(&bed, 2, "classes").with_extension("jsa"), "no archive").expect("written");
    std::fs::write(archive_of_kafka(&bed, 3, "classes").with_extension("jsa"), &archive[..archive.len() / 2])
        .expect("written");
    [1, 2, 3].iter().for_each(|n| bed.start(*n));
    for n in [1, 2, 3] {
        let status = bed.until(n, "ready again", START, ready);
        assert_eq!(status["services"]["kafka"]["restarts"], 0, "{status:#}");
        let maps = std::fs::read_to_string(format!("/proc/{}/maps", pid_of(&status, "kafka").expect("a broker")));
        assert_eq!(maps.expect("its maps").contains("/classes/kafka-"), n == 1, "kafkanode{n}");
    }
    stop_all_cleanly(&mut bed, &[1, 2, 3]);
    assert_nothing_left(&bed);
}
