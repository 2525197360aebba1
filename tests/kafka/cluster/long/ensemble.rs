//! An ensemble of ZooKeeper 3.5.8 grows and shrinks one server at a time, although its file changes in one edit.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use kafka_node::cluster::documents::identity::NodeIdentity;
use kafka_node::cluster::store::Store;
use kafka_node::config::Config;
use kafka_node::membership::ensemble::{choose_members, has_members, restart_together};
use kafka_node::model::{NodeName, TokenOutcome};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal};
use crate::cluster::{JAVA_17, START, ready};
use crate::pause::pause;

/// Writes a list of `nodes` servers, of which those after the first `staying` leave.
fn edit(bed: &Bed, net: &str, nodes: usize, staying: usize) {
    let node = |n| {
        let leaves = n > staying;
        format!(
            "[[node]]\nname = 'kafkanode{n}'\naddress = '{net}.{n}'\nid = {n}\nroles = ['zookeeper']\nleaves = {leaves}\n"
        )
    };
    fs::create_dir_all(bed.config().with_file_name("conf.d")).expect("a directory");
    fs::write(bed.config().with_file_name("conf.d/nodes.toml"), (1..=nodes).map(node).collect::<String>())
        .expect("written");
}

fn config(bed: &Bed, n: usize) -> Config {
    bed.load(n).expect("a valid configuration")
}

fn names(count: usize) -> Vec<NodeName> {
    (1..=count).map(|n| NodeName::new(format!("kafkanode{n}"))).collect()
}

fn serves(status: &Value) -> bool {
    status["services"]["zookeeper"]["role"].is_string()
}

/// Lets all `nodes` reload with the first `members` of them as the ensemble.
fn reload(bed: &Bed, nodes: usize, members: usize) {
    let socket = |n| fs::metadata(bed.node_dir(n).join("run/control.sock")).and_then(|it| it.modified()).ok();
    let before: Vec<_> = (1..=nodes).map(socket).collect();
    for n in 1..=nodes {
        choose_members(&config(bed, n), &names(members)).expect("a stored list");
        signal(bed.status(n)["node"]["supervisor_pid"].as_u64().expect("a supervisor") as u32, Signal::SIGHUP);
    }
    for n in 1..=nodes {
        bed.until(n, "reloaded", START, |_| socket(n).is_some() && socket(n) != before[n - 1]);
        bed.until(n, "responding", START, |status| status["node"].is_object());
    }
}

#[tokio::main(flavor = "current_thread")]
async fn restart(config: Config, servers: usize) -> Result<(), String> {
    restart_together(&config, &names(servers), async || Some(Ok(()))).await
}

/// Restarts the first `servers` together, until the first `members` have proven that they are the ensemble.
fn restart_all(bed: &Bed, servers: usize, members: usize) {
    let begin_on = |n| {
        let config = config(bed, n);
        (n, thread::spawn(move || restart(config, servers)))
    };
    let threads: Vec<_> = (1..=servers).map(begin_on).collect();
    for (n, thread) in threads {
        assert_eq!(thread.join().expect("no panic"), Ok(()), "{}", bed.story(n));
    }
    for n in 1..=members {
        bed.until(n, "with the new members", START, |_| has_members(&config(bed, n)).is_ok());
        assert_eq!(bed.status(n)["services"]["zookeeper"]["restarts"], 0, "{}", bed.story(n));
    }
}

/// Changes the ensemble of the first `from` nodes to the first `to`.
fn change(bed: &Bed, nodes: usize, (from, to): (usize, usize)) {
    let begin = Instant::now();
    reload(bed, nodes, to);
    assert!(has_members(&config(bed, 1)).is_err(), "the server still has {from} members");
    restart_all(bed, from.max(to), to);
    println!("from {from} to {to} servers in {:.1} s", begin.elapsed().as_secs_f32());
}

/// Acquires the maintenance lock for kafkanode2 on a machine that no longer exists.
#[tokio::main(flavor = "current_thread")]
async fn lock_for_dead_machine(config: &Config) -> TokenOutcome {
    let here = NodeIdentity::here(config, "1".to_owned()).expect("an identity");
    let (dead, store) = (NodeIdentity { machine: "dead".to_owned(), ..here }, Store::of(config));
    let outcome = store.take_lock(&dead, "reboot", "", Duration::from_secs(20)).await;
    store.close().await;
    outcome
}

#[test]
fn three_servers_become_five_and_three_again_and_a_new_leader_takes_writes() {
    budget::take(6, 90);
    let net = "127.0.117";
    let mut bed = Bed::new(net, 5, JAVA_17, "[reboot]\nsettle = '0s'\n");
    edit(&bed, net, 3, 3);
    (1..=3).for_each(|n| bed.start(n));
    (1..=3).for_each(|n| drop(bed.until(n, "ready", START, ready)));
    edit(&bed, net, 5, 5);
    (4..=5).for_each(|n| bed.start(n));
    (4..=5).for_each(|n| drop(bed.until(n, "following", START, serves)));
    reload(&bed, 5, 3);
    change(&bed, 5, (3, 4));
    change(&bed, 5, (4, 5));

    // Of servers with the same transactions, the one with the highest id wins an election.
    let role = |n| bed.status(n)["services"]["zookeeper"]["role"].clone();
    let mut killed = None;
    bed.until(5, "the leader", START, |_| (1..=5).any(|n| role(n) == "leader"));
    let begin = Instant::now();
    while role(5) != "leader" {
        assert!(begin.elapsed() < START, "kafkanode5 does not become the leader");
        let leader = (1..5).find(|n| role(*n) == "leader").and_then(|n| pid_of(&bed.status(n), "zookeeper"));
        if let Some(pid) = leader.filter(|_| leader != killed) {
            signal(pid as u32, Signal::SIGKILL);
            killed = leader;
        }
        pause();
    }
    assert_eq!(lock_for_dead_machine(&config(&bed, 2)), TokenOutcome::Held);
    bed.until_printed(1, "status --cluster", "maintenance lock: free");

    edit(&bed, net, 5, 3);
    reload(&bed, 5, 5);
    (1..=5).for_each(|n| drop(bed.until(n, "serving", START, serves)));
    change(&bed, 5, (5, 4));
    change(&bed, 5, (4, 3));
    for n in [4, 5] {
        bed.terminate(n);
        bed.ended(n, START);
    }
    // Two of three are a quorum, but they would be none of an earlier list.
    bed.terminate(3);
    bed.ended(3, START);
    bed.until(2, "taking writes", START, |_| lock_for_dead_machine(&config(&bed, 2)) == TokenOutcome::Held);
}

mod variants {
    use super::*;

    #[test]
    fn servers_that_are_left_with_two_lists_of_members_elect_a_leader_and_complete_the_change() {
        budget::take(4, 50);
        let net = "127.0.118";
        let mut bed = Bed::new(net, 4, JAVA_17, "");
        edit(&bed, net, 4, 3);
        (1..=4).for_each(|n| bed.start(n));
        (1..=4).for_each(|n| drop(bed.until(n, "serving", START, serves)));
        // As after a power cut at the moment when only two nodes have the next list.
        (1..=2).for_each(|n| choose_members(&config(&bed, n), &names(3)).expect("a stored list"));
        (1..=4).for_each(|n| bed.terminate(n));
        (1..=4).for_each(|n| assert!(bed.ended(n, START).success(), "{}", bed.story(n)));
        // In this order kafkanode2 votes for kafkanode3 before that has heard of kafkanode4.
        for n in [4, 2, 3, 1] {
            bed.start(n);
            bed.until(n, "electing", START, |status| {
                status["services"]["zookeeper"]["state"] == "up" || serves(status)
            });
        }
        bed.until(1, "serving", START, serves);
        (1..=4).for_each(|n| drop(bed.until(n, "running", START, |status| pid_of(status, "zookeeper").is_some())));
        reload(&bed, 4, 3);
        restart_all(&bed, 4, 3);
    }
}
