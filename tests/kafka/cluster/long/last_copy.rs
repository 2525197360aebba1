//! Two faults at once, one of which empties a disk: no record that another disk still has may be lost.

mod metadata;
pub mod records;
mod survivors;

use std::fs;

use serde_json::Value;

use super::aged;
use crate::budget;
use crate::cluster::bed::{Bed, QUICK, pid_of, waits_for};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_11, JAVA_17, START, ready, stop_all_cleanly};
use crate::server_jvm::provided;
use records::Topic;

pub const KAFKA_3: &str = "KAFKA_NODE_TEST_KAFKA_3_HOME";
pub const KAFKA_4: &str = "KAFKA_NODE_TEST_KAFKA_4_HOME";
pub const HELD: &str = "replicas-lost";
/// All that a new machine lacks. The bed has the data of a separate controller in `zookeeper`.
pub const MACHINE: [&str; 4] = ["kafka-a", "kafka-b", "zookeeper", "state"];

/// Nodes with KRaft, the release that the variable `home` names, and these lines in `[controller]`.
pub fn kraft_bed(net: &str, nodes: usize, home: &str, controller: &str) -> Bed {
    let bed = Bed::new(net, nodes, JAVA_17, "");
    let controller = controller.replace("ROOT", &bed.config().with_file_name("{node}").display().to_string());
    let home = provided(home);
    let text = format!(
        "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n[kafka]\nhome = '{home}'\nheap = '384m'\n[controller]\n{controller}"
    );
    fs::create_dir(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
    fs::write(bed.config().with_file_name("conf.d/kraft.toml"), text).expect("the drop-in");
    bed
}

pub fn separate_controller() -> String {
    format!("data_dir = 'ROOT/zookeeper'\nheap = '128m'\n{QUICK}")
}

pub fn empty(bed: &Bed, n: usize, directories: &[&str]) {
    for directory in directories.iter().map(|name| bed.node_dir(n).join(name)) {
        fs::remove_dir_all(&directory).and_then(|()| fs::create_dir(&directory)).expect("an empty directory");
    }
}

/// Keeps the broker of node `n` from starting, as a long recovery of its logs would.
fn delay_broker(bed: &Bed, n: usize, is_delayed: bool) {
    for obstacle in ["kafka-a", "kafka-b"].map(|name| bed.node_dir(n).join(name).join("no partition")) {
        let done = if is_delayed { fs::create_dir(obstacle) } else { fs::remove_dir(obstacle) };
        done.expect("a directory at which Kafka would exit");
    }
}

fn why(status: &Value) -> String {
    status["waiting_for"].to_string()
}

/// Does what `why` says until all nodes are ready. Which broker the controllers leave in sync is a matter of timing.
pub fn follow_advice(bed: &Bed) {
    let needs_recover = |n: &usize| why(&bed.status(*n)).contains("kafka-node recover");
    for n in bed.nodes().rev() {
        bed.until(n, "ready", START * 2, |status| {
            // It elects nothing while a fuller replica may be on a broker that is still starting.
            bed.nodes().find(needs_recover).map(|n| say(bed, n, &["recover", "--yes"]));
            ready(status)
        });
    }
}

/// Starts three nodes, and writes 600 records with three replicas, of which two must be in sync.
pub fn filled(bed: &mut Bed, net: &'static str) -> Topic {
    bed.start_all();
    let orders = Topic::create(net, "orders", 3, 3, &[("min.insync.replicas", "2")]);
    orders.write(200);
    orders
}

/// All nodes are killed, and node 3 loses its disks. That node is up first. Returns its first verdict.
fn kill_with_dead_disks(bed: &mut Bed, orders: &Topic) -> Value {
    bed.kill_all(None);
    empty(bed, 3, &["kafka-a", "kafka-b"]);
    for n in [1, 2] {
        delay_broker(bed, n, true);
    }
    bed.nodes().rev().for_each(|n| bed.start(n));
    let first = bed.until(3, "held back or ready", START, |s| why(s).contains("orders-0") || ready(s));
    for n in [1, 2] {
        delay_broker(bed, n, false);
    }
    follow_advice(bed);
    orders.assert_replicated(200);
    first
}

#[test]
fn with_zookeeper_an_empty_disk_erases_nothing_and_the_fullest_survivor_leads() {
    budget::take(4, 200);
    let net = "127.0.161";
    let mut bed = Bed::new(net, 3, JAVA_11, "").with_one_member();
    let orders = filled(&mut bed, net);
    let first = kill_with_dead_disks(&mut bed, &orders);
    assert!(waits_for(&first, HELD) && why(&first).contains("kafkanode1"), "{first:#}");
    assert!(!bed.log_text(3).contains("kafka-node recover"), "it starts unaided\n{}", bed.story(3));
    survivors::the_fullest_one_leads(&mut bed, net, survivors::at_once);
    survivors::an_override_counts_once_and_each_loss_is_reported(&mut bed, net);
}

#[test]
fn a_combined_node_of_a_dynamic_quorum_votes_while_its_broker_waits() {
    budget::take(4, 80);
    let net = "127.0.164";
    let mut bed = kraft_bed(net, 3, KAFKA_3, "combined = true\nquorum = 'dynamic'");
    aged::configure(&bed);
    let orders = filled(&mut bed, net);
    aged::delete_log_prefixes(&bed);

    // Node 2 loses the disk without the metadata log, and node 3 stays down at first.
    bed.kill_all(None);
    empty(&bed, 2, &["kafka-b"]);
    bed.start(2);
    let voter =
        bed.until(2, "only voting", START, |s| waits_for(s, HELD) && s["services"]["controller"]["state"] == "up");
    assert_eq!(pid_of(&voter, "kafka"), None, "{voter:#}");
    bed.restart_supervisor(2);
    let adopted = bed.until(2, "held by the next supervisor", START, |s| waits_for(s, HELD));
    assert_eq!(pid_of(&adopted, "controller"), pid_of(&voter, "controller"), "{adopted:#}");
    bed.start(1);
    bed.until(1, "ready with that vote", START, ready);
    bed.start(3);
    follow_advice(&bed);
    orders.assert_replicated(200);
    assert_eq!(bed.status(2)["services"]["kafka"]["restarts"], 0, "{}", bed.story(2));
    stop_all_cleanly(&mut bed, &[2]);
}

mod variants {
    use super::*;

    /// No node can publish its state then, because that broker is also the last one in sync of the shared topic.
    #[test]
    fn status_of_the_cluster_does_not_say_wait_for_a_broker_that_needs_recover() {
        budget::take(4, 60);
        let net = "127.0.214";
        let mut bed = kraft_bed(net, 3, KAFKA_3, &separate_controller()).with_one_member();
        let orders = filled(&mut bed, net);
        [3, 2].into_iter().for_each(|n| stop_all_cleanly(&mut bed, &[n]));
        orders.until("only the first broker in sync", |seen| seen.in_sync.len() == 1);
        stop_all_cleanly(&mut bed, &[1]);
        for directory in ["kafka-a", "kafka-b"].map(|name| bed.node_dir(1).join(name)) {
            let partitions = ["orders-0", "orders-1", "orders-2", "__kafka_node-0", "__kafka_node-1"];
            partitions.into_iter().for_each(|name| _ = fs::remove_dir_all(directory.join(name)));
        }
        bed.nodes().for_each(|n| bed.start(n));
        bed.until(1, "held back", START, |s| why(s).contains("kafka-node recover"));
        bed.until(2, "ready", START, |s| s["services"]["kafka"]["state"] == "ready");

        let said = [1, 2].map(|n| say(&bed, n, &["status", "--cluster"]).1);
        assert!(
            said[0].contains(&format!("{HELD}: kafkanode1")) && said[0].contains("kafka-node recover"),
            "{}",
            said[0]
        );
        assert!(said.iter().all(|text| !text.contains("it waits for")), "{said:#?}");
    }

    #[test]
    fn a_slow_leader_costs_no_copy_of_the_records_that_it_lacks() {
        budget::take(4, 150);
        let net = "127.0.107";
        let mut bed = Bed::new(net, 3, JAVA_11, "[watchdog]\nenabled = false").with_one_member();
        bed.start_all();
        survivors::the_fullest_one_leads(&mut bed, net, survivors::while_the_leader_stalls);
        survivors::check_names_a_loss_while_a_leader_stalls(&mut bed, net);
    }
}
