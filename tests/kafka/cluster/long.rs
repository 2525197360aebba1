//! The clusters that `cargo xtask test --long` runs: a lost and restored quorum, stops, faults, secured clusters,
//! upgrades and the migration.

mod addresses;
mod aged;
mod combined;
mod company;
mod deleting_edit;
mod edits;
mod emergencies;
mod ensemble;
mod entries;
mod faults;
mod former;
mod full_disks;
mod growth;
mod java_clients;
mod jobs;
mod last_copy;
mod last_release;
mod loopback;
mod losses;
mod migration;
mod network;
mod own_topics;
mod past;
mod plugins;
mod power_cuts;
mod recovery;
mod refused;
mod secured;
mod secured_migration;
pub(super) mod securing;
mod sick_broker;
mod soak;
mod takeover;
mod throttle;
mod upgrade;
mod view;
mod words;
mod xfs;
mod zookeeper_tls;

use std::time::Duration;

use super::bed::{Bed, pid_of, waits_for};
use super::{JAVA_11, JAVA_17, START, STOP, assert_nothing_left, ready, stop_all_cleanly};
use crate::budget;

mod variants {
    use super::*;

    #[test]
    fn three_nodes_come_late_show_their_view_and_lose_their_quorum() {
        budget::take(6, 90);
        let mut bed = Bed::new(view::NET, 3, JAVA_11, view::SETTINGS);
        a_node_alone_serves_once_the_others_come(&mut bed);
        view::shows_what_is_wounded_and_an_election_gives_leadership_back(&mut bed);
        a_node_outlives_the_loss_of_the_others(&mut bed);
        view::is_unread_without_servers(&bed);
    }
}

fn a_node_alone_serves_once_the_others_come(bed: &mut Bed) {
    // Otherwise the server of a new node starts only with all others.
    std::fs::write(bed.node_dir(1).join("run/start-empty"), "").expect("written");
    bed.start(1);
    let alone =
        bed.until(1, "waiting for a quorum", START, |s| waits_for(s, "quorum") && pid_of(s, "zookeeper").is_some());
    let zookeeper = pid_of(&alone, "zookeeper");
    bed.throughout(1, "waiting with the same ZooKeeper and no broker", Duration::from_secs(5), |s| {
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
    let status = bed.status(1);
    assert_eq!(pid_of(&status, "zookeeper"), zookeeper, "ZooKeeper was restarted while alone: {status:#}");
}

/// The other nodes lose the quorum for longer than a broker's session timeout. This node must not restart anything.
fn a_node_outlives_the_loss_of_the_others(bed: &mut Bed) {
    let before = bed.status(1);
    stop_all_cleanly(bed, &[2, 3]);
    bed.until(1, "degraded", START, |s| s["node"]["state"] == "degraded" && waits_for(s, "quorum"));
    bed.throughout(1, "the same two JVMs", Duration::from_secs(25), |s| {
        pid_of(s, "zookeeper") == pid_of(&before, "zookeeper") && pid_of(s, "kafka") == pid_of(&before, "kafka")
    });
    bed.start(3);
    let after = bed.until(1, "ready again", START, ready);
    assert_eq!(pid_of(&after, "kafka"), pid_of(&before, "kafka"), "the broker was restarted: {after:#}");
    bed.until(3, "ready again", START, ready);
    stop_all_cleanly(bed, &[1, 3]);
    assert_nothing_left(bed);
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
