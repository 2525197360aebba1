//! `kafka-node recover` after the last replica in sync is gone, and the return of that replica.

use std::fs;
use std::time::Duration;

use kafka_node::model::BrokerId;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::records::Topic;
use super::{HELD, delay_broker, why};
use crate::cluster::bed::{Bed, pid_of, signal, waits_for};
use crate::cluster::claims::say;
use crate::cluster::{START, STOP, ready};
use crate::pause::let_pass;

fn stop(bed: &mut Bed, n: usize) {
    bed.terminate(n);
    bed.ended(n, STOP);
}

/// Stops the broker of node 1, and restarts its quorum member.
fn stop_first_broker(bed: &mut Bed) {
    stop(bed, 1);
    delay_broker(bed, 1, true);
    bed.start(1);
}

/// Deletes the directory of `partition` on node `n`, whichever disk has it.
fn remove_replica(bed: &Bed, n: usize, partition: &str) {
    for disk in ["kafka-a", "kafka-b"] {
        let _ = fs::remove_dir_all(bed.node_dir(n).join(disk).join(partition));
    }
}

/// The plan of `recover` for `log-0`, as node 2 prints it.
fn plan(bed: &Bed, options: &[&str]) -> Value {
    let (_, said) = say(bed, 2, &[&["recover", "--dry-run", "--json"], options].concat());
    let plan: Value = serde_json::from_str(&said).unwrap_or_default();
    plan["partitions"].as_array().into_iter().flatten().find(|it| it["topic"] == "log").cloned().unwrap_or_default()
}

/// Broker 2 has 100 records, broker 3 has 200, and broker 1, the last one in sync, has 300. Node 1 has the only quorum
/// member, so only its broker is lost. `release` lets that start again.
pub fn the_fullest_one_leads(bed: &mut Bed, net: &'static str, release: fn(&Bed)) {
    let log = Topic::create(net, "log", 1, 3, &[("min.insync.replicas", "1")]);
    log.order([1, 2, 3]);
    for n in [2, 3] {
        log.write(100);
        stop(bed, n);
        log.until("a smaller ISR", |seen| !seen.in_sync.contains(&BrokerId(n as i32)));
    }
    log.write(100);
    stop_first_broker(bed);
    [2, 3].into_iter().for_each(|n| bed.start(n));
    [2, 3].into_iter().for_each(|n| drop(bed.until(n, "ready", START, ready)));
    log.until("no leader", |seen| seen.leader.is_none());

    bed.until_printed(2, "recover --dry-run", "up to offset 200");
    let (elected, said) = say(bed, 2, &["recover", "--yes"]);
    assert!(!elected && said.contains("recover --lost kafkanode1"), "it passes over a node that is only down: {said}");
    let plan = plan(bed, &["--lost", "kafkanode1"]);
    let ends = plan["replicas"].as_array().into_iter().flatten().map(|replica| replica["end_offset"].clone());
    assert_eq!((Value::from_iter(ends), &plan["fullest"]), (json!([null, 100, 200]), &json!(3)), "{plan:#}");
    let (asked, said) = say(bed, 2, &["recover", "--lost", "kafkanode1"]);
    assert!(!asked && said.contains("no terminal"), "{said}");
    let (elected, said) = say(bed, 2, &["recover", "--lost", "kafkanode1", "--yes"]);
    assert!(!elected && said.contains("add --allow-irreversible"), "{said}");
    log.until("still no leader", |seen| seen.leader.is_none());

    let (elected, said) = say(bed, 2, &["recover", "--lost", "kafkanode1", "--yes", "--allow-irreversible"]);
    assert!(elected && said.contains("The disks of kafkanode1 may have the last copy"), "{said}");
    log.until("the former order", |seen| seen.replicas == [1, 2, 3].map(BrokerId));
    assert_eq!(log.counts(Some(2)), [200]);

    // The broker was not lost after all.
    let segment = |disk: &str| fs::read(bed.node_dir(1).join(disk).join("log-0/00000000000000000000.log")).ok();
    let before = segment("kafka-a").or_else(|| segment("kafka-b")).expect("its replica");
    release(bed);
    bed.until(1, "ready", START, ready);
    log.assert_replicated(200);
    let kept = bed.node_dir(1).join("state/kept/log-0.broker-1.200-300/00000000000000000200.log");
    let kept = fs::read(kept).unwrap_or_else(|error| panic!("no copy: {error}\n{}", bed.story(1)));
    assert!(kept == before[before.len() / 3 * 2..], "a copy of {} of {} bytes", kept.len(), before.len());

    a_deleted_directory_of_the_last_replica_in_sync_erases_nothing(bed, &log);
}

pub fn at_once(bed: &Bed) {
    delay_broker(bed, 1, false);
}

/// Broker 3 has a pause, such as a long garbage collection, just when node 1 asks it. A blocked start is examined again
/// each second.
pub fn while_the_leader_stalls(bed: &Bed) {
    let leader = pid_of(&bed.status(3), "kafka").expect("the leader") as u32;
    signal(leader, Signal::SIGSTOP);
    at_once(bed);
    let_pass(Duration::from_secs(4));
    signal(leader, Signal::SIGCONT);
}

fn a_deleted_directory_of_the_last_replica_in_sync_erases_nothing(bed: &mut Bed, log: &Topic) {
    stop_first_broker(bed);
    log.until("without the first broker", |seen| !seen.in_sync.contains(&BrokerId(1)) && seen.in_sync.len() == 2);
    stop(bed, 2);
    log.until("only the third broker in sync", |seen| seen.in_sync == [BrokerId(3)]);
    stop(bed, 3);
    remove_replica(bed, 3, "log-0");
    delay_broker(bed, 1, false);
    bed.until(1, "ready", START, ready);
    [2, 3].into_iter().for_each(|n| bed.start(n));
    bed.until(2, "ready", START, ready);
    let held = bed.until(3, "held back or ready", START, |s| why(s).contains("kafka-node recover") || ready(s));
    assert!(waits_for(&held, HELD) && why(&held).contains("records of log-0, but"), "{}", bed.story(3));
    let (passes, said) = say(bed, 3, &["check"]);
    assert!(!passes && said.contains(HELD), "{said}");
    // The supervisor of node 3 tells the command on node 2 that it has nothing.
    bed.until_printed(2, "recover --dry-run", "empty; its broker does not serve");
    say(bed, 2, &["recover", "--yes"]);
    bed.until(3, "ready", START, ready);
    log.assert_replicated(200);
}

/// Broker 3 is behind in one topic, whose leader does not respond, and loses the last replica in sync of another.
pub fn check_names_a_loss_while_a_leader_stalls(bed: &mut Bed, net: &'static str) {
    let behind = Topic::create(net, "behind", 1, 3, &[("unclean.leader.election.enable", "true")]);
    let lost = Topic::create(net, "lost", 1, 3, &[]);
    [&behind, &lost].into_iter().for_each(|topic| topic.write(10));
    stop_first_broker(bed);
    stop(bed, 2);
    lost.until("only the third broker in sync", |seen| seen.in_sync == [BrokerId(3)]);
    stop(bed, 3);
    remove_replica(bed, 3, "lost-0");
    bed.start(2);
    let leader = pid_of(&bed.until(2, "ready", START, ready), "kafka").expect("a broker") as u32;
    behind.until("the second broker as leader", |seen| seen.leader == Some(BrokerId(2)));
    signal(leader, Signal::SIGSTOP);
    let (passes, said) = say(bed, 3, &["check"]);
    signal(leader, Signal::SIGCONT);
    assert!(!passes && said.contains(HELD), "{said}");
}

/// Broker 3 loses its replica as the last one in sync, and a partition that has no other replica.
pub fn an_override_counts_once_and_each_loss_is_reported(bed: &mut Bed, net: &'static str) {
    let given_up = Topic::create(net, "given-up", 1, 3, &[("min.insync.replicas", "1")]);
    let single = Topic::create(net, "single", 3, 1, &[("min.insync.replicas", "1")]);
    [&given_up, &single].into_iter().for_each(|topic| topic.write(10));
    stop_first_broker(bed);
    stop(bed, 2);
    given_up.until("only the third broker in sync", |seen| seen.in_sync == [BrokerId(3)]);
    stop(bed, 3);
    for partition in ["given-up-0", "single-0", "single-1", "single-2"] {
        remove_replica(bed, 3, partition);
    }
    bed.start(3);
    let held = bed.until(3, "held back or ready", START, |s| waits_for(s, HELD) || ready(s));
    assert!(why(&held).contains("records of given-up-0, but"), "{}", bed.story(3));
    let file = bed.node_dir(3).join("run/ignore-replicas-lost");
    fs::write(&file, "").expect("the override");
    let is_reported = |status: &Value, name| status["losses"].to_string().contains(name);
    bed.until(3, "ready, with both losses", START, |s| {
        ready(s) && is_reported(s, "given-up-0") && is_reported(s, "single-")
    });
    assert!(!file.exists(), "it would also let the next empty disk through");
}
