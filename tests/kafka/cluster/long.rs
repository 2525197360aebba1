//! The clusters that `cargo xtask test --long` runs: a lost and restored quorum, stops, faults, secured clusters,
//! upgrades and the migration.

mod automation;
mod combined;
mod edits;
mod ensemble;
mod entries;
mod faults;
mod loopback;
mod migration;
mod refused;
mod secured;
mod upgrade;
mod view;
mod zookeeper_tls;

use std::time::{Duration, SystemTime};

use super::bed::{Bed, pid_of, waits_for};
use super::{JAVA_11, JAVA_17, START, STOP, assert_nothing_left, ends_cleanly, ready, stop_all_cleanly};
use crate::budget;
use crate::pause::let_pass;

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
                let_pass(Duration::from_secs(if n < 3 { 6 } else { 0 }));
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
    budget::take(6, 130);
    let mut bed = Bed::new("127.0.42", 3, JAVA_11, "");
    // Otherwise the server of a new node starts only with a second one.
    std::fs::write(bed.node_dir(1).join("run/start-empty"), "").expect("written");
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
