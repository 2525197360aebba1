//! Real ZooKeeper 3.5.8 and Kafka 2.6.0 with real supervisors: starts in any order, a lost and restored quorum, stops, faults, and the cluster view
//! for the safety check.
//!
//! `cargo xtask test` runs these tests, and downloads the JVMs and their jars. One cluster runs at a time.

mod bed;
mod claims;
mod faults;
mod kraft;
mod loopback;
mod migration;
mod secured;
mod upgrade;
mod view;
mod zookeeper_tls;

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use bed::{Bed, pid_of, waits_for};
use serde_json::Value;

const JAVA_11: &str = "KAFKA_NODE_TEST_JAVA_11";
const JAVA_17: &str = "KAFKA_NODE_TEST_JAVA_17";
const START: Duration = Duration::from_secs(150);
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

#[test]
fn three_nodes_started_in_reverse_order_serve_prove_it_and_stop_cleanly() {
    let mut bed = Bed::new("127.0.41", 3, JAVA_17, "");
    bed.start(3);
    let waiting =
        bed.until(3, "waiting for a quorum", START, |s| waits_for(s, "quorum") && s["node"]["state"] == "waiting");
    assert_eq!(waiting["services"]["kafka"]["state"], "waiting", "{waiting:#}");
    bed.start(2);
    bed.until(3, "ready on two of three", START, ready);
    bed.start(1);
    for n in [1, 2, 3] {
        let status = bed.until(n, "ready", START, ready);
        assert_eq!(status["services"]["kafka"]["restarts"], 0, "{status:#}");
        assert_eq!(status["services"]["zookeeper"]["restarts"], 0, "{status:#}");
    }
    let proof = bed.command(1).arg("verify").output().expect("kafka-node verify");
    let said = String::from_utf8_lossy(&proof.stdout).into_owned() + &String::from_utf8_lossy(&proof.stderr);
    assert!(proof.status.success(), "verify failed:\n{said}");
    stop_all_cleanly(&mut bed, &[1, 2, 3]);
    assert_nothing_left(&bed);
    // Start the same nodes again with the same data, all at the same time, to show that the clean stop does not depend on a new cluster. The first
    // node has a valid class data archive; the others have an invalid file in its place.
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

#[test]
fn three_nodes_stopped_one_after_the_other_wait_for_nobody_and_stop_cleanly() {
    let mut bed = Bed::new("127.0.44", 3, JAVA_11, "");
    for overlap in [false, true] {
        [1, 2, 3].iter().for_each(|n| bed.start(*n));
        [1, 2, 3].iter().for_each(|n| drop(bed.until(*n, "ready", START, ready)));
        let mut asked = Vec::new();
        for n in [1, 2, 3] {
            asked.push(SystemTime::now());
            bed.terminate(n);
            if overlap {
                // The last broker loses its quorum in the middle of its stop.
                bed.throughout(n, "asked for 6 s", Duration::from_secs(if n < 3 { 6 } else { 0 }), |_| true);
            } else {
                ends_cleanly(&mut bed, n, asked[n - 1]);
            }
        }
        if overlap {
            [1, 2, 3].iter().for_each(|n| ends_cleanly(&mut bed, *n, asked[n - 1]));
        }
        assert_nothing_left(&bed);
    }
}

#[test]
fn a_node_alone_for_forty_seconds_serves_once_the_others_come_and_outlives_their_loss() {
    let mut bed = Bed::new("127.0.42", 3, JAVA_11, "");
    bed.start(1);
    let alone =
        bed.until(1, "waiting for a quorum", START, |s| waits_for(s, "quorum") && pid_of(s, "zookeeper").is_some());
    let zookeeper = pid_of(&alone, "zookeeper");
    bed.throughout(1, "waiting with the same ZooKeeper and no broker", Duration::from_secs(40), |s| {
        pid_of(s, "zookeeper") == zookeeper && pid_of(s, "kafka").is_none() && s["node"]["ready"] == false
    });
    let text = bed.status(1)["node"]["status"].to_string();
    assert!(text.contains("kafkanode2") && text.contains("kafkanode3"), "the missing members are not named: {text}");
    bed.start(2);
    bed.start(3);
    for n in [1, 2, 3] {
        let status = bed.until(n, "ready", START, ready);
        assert_eq!(status["services"]["kafka"]["restarts"], 0, "{status:#}");
    }
    // The other nodes lose the quorum for longer than a broker's session timeout. This node must not restart anything.
    let before = bed.status(1);
    assert_eq!(pid_of(&before, "zookeeper"), zookeeper, "ZooKeeper was restarted while alone: {before:#}");
    stop_all_cleanly(&mut bed, &[2, 3]);
    bed.until(1, "degraded", START, |s| s["node"]["state"] == "degraded" && waits_for(s, "quorum"));
    bed.throughout(1, "the same two JVMs", Duration::from_secs(25), |s| {
        pid_of(s, "zookeeper") == pid_of(&before, "zookeeper") && pid_of(s, "kafka") == pid_of(&before, "kafka")
    });
    bed.start(3);
    let after = bed.until(1, "ready again", START, ready);
    assert_eq!(pid_of(&after, "kafka"), pid_of(&before, "kafka"), "the broker was restarted: {after:#}");
    bed.until(3, "ready again", START, ready);
    stop_all_cleanly(&mut bed, &[1, 3]);
    assert_nothing_left(&bed);
}

#[test]
fn a_sigterm_during_the_start_is_deferred_and_the_stop_is_clean() {
    let mut bed = Bed::new("127.0.43", 1, JAVA_17, "");
    bed.start(1);
    bed.until(1, "starting kafka", START, |s| {
        s["services"]["kafka"]["state"] == "starting" && pid_of(s, "kafka").is_some()
    });
    bed.terminate(1);
    bed.until(1, "deferring the stop", START, |s| waits_for(s, "stop-deferred"));
    let status = bed.ended(1, STOP);
    assert!(status.success(), "ended with {status}\n{}", bed.story(1));
    assert!(bed.stopped_cleanly(1), "no .kafka_cleanshutdown\n{}", bed.story(1));
    assert_nothing_left(&bed);
}
