//! What `why`, `status`, `status --cluster` and the metrics say about a new cluster, and about a node that has stopped.

use crate::budget;
use crate::cluster::claims::say;
use crate::cluster::{START, stop_all_cleanly};

use super::combined;
use super::last_copy::records::Topic;

#[test]
fn all_views_tell_of_a_new_cluster_and_of_a_neighbour_that_has_stopped() {
    budget::take(3, 40);
    let mut bed = combined::bed("127.0.213", "KAFKA_NODE_TEST_KAFKA_4_HOME", "combined = true");
    // All are collected, so that one run with another release shows each false statement.
    let mut false_words = Vec::new();
    let mut expect = |what: &str, is_true: bool, said: &str| {
        false_words.extend((!is_true).then(|| format!("{what}:\n{said}")));
    };

    bed.start_all();
    let (is_healthy, said) = say(&bed, 1, &["status", "--cluster", "--wait", "2m"]);
    expect("no node of a new cluster is down", is_healthy && !said.contains("down or unreachable"), &said);
    bed.until_printed(1, "why", "nothing to wait for");

    Topic::create("127.0.213", "strict", 1, 3, &[("min.insync.replicas", "3")]);
    stop_all_cleanly(&mut bed, &[3]);
    // If that node had the active controller, the other brokers learn of its stop only after the election.
    let said = bed.until_printed(1, "status --cluster", "not registered");
    expect("a node that has stopped is not stopping", !said.contains("stopping"), &said);
    let is_behind = |status: &serde_json::Value| status["figures"]["partitions"]["under_replicated"].as_u64() > Some(0);
    bed.until(1, "under-replicated partitions", START, is_behind);
    // The supervisor reads the partitions and the other nodes at different times.
    let names_it =
        |status: &serde_json::Value| status["assessment"]["headline"].to_string().contains("not healthy: kafkanode3");
    bed.until(1, "the status names the neighbour", START, names_it);
    let (is_ready, said) = say(&bed, 1, &["why"]);
    expect("why begins with the neighbour", is_ready && said.starts_with("kafkanode3:"), &said);
    for command in ["why", "status --cluster"] {
        let said = bed.until_printed(1, command, "writes-refused");
        expect("refused writes are named with their topic", said.contains("acks=all fail; topics: strict"), &said);
    }
    assert!(false_words.is_empty(), "{}", false_words.join("\n"));
}
