//! Edits of the `[[node]]` entries that would lose data or block ZooKeeper 3.5.8, and a shorter retention.

use std::fs;
use std::time::Duration;

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::requests::NewTopic;
use nix::sys::signal::Signal;
use zookeeper_client::{Acls, Client, CreateMode};

use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal};
use crate::cluster::{JAVA_17, START, STOP, ready};

const NET: &str = "127.0.74";
const LIMIT: Duration = Duration::from_secs(20);

const SERVER: &str = "roles = ['zookeeper']";
const OBSERVER: &str = "roles = ['zookeeper']\nobserver = true";
const BROKER: &str = "roles = ['kafka']\nbroker_id = 40";

/// kafkanode1 has a server and a broker, and kafkanode2 a server. The `others` have their number and their keys.
fn edit(bed: &Bed, others: &[(usize, &str)]) {
    let node = |(n, keys): &(usize, &str)| {
        format!("[[node]]\nname = 'kafkanode{n}'\naddress = '{NET}.{n}'\nid = {n}\n{keys}\n")
    };
    let text: String = [(1, ""), (2, SERVER)].iter().chain(others).map(node).collect();
    fs::create_dir_all(bed.config().with_file_name("conf.d")).expect("a directory");
    fs::write(bed.config().with_file_name("conf.d/nodes.toml"), text).expect("written");
}

/// The exit code and the output of a command on kafkanode1.
fn run(bed: &Bed, command: &str) -> (Option<i32>, String) {
    let output = bed.command(1).args(command.split(' ')).output().expect("a command");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[track_caller]
fn is_refused(bed: &Bed, command: &str, reason: &str) {
    let (code, text) = run(bed, command);
    assert!(code == Some(1) && text.contains(reason), "{code:?}, {text}\nznodes: {:?}", topics());
}

#[tokio::main(flavor = "current_thread")]
async fn create_topic(name: &str, configs: &[(&'static str, &'static str)]) {
    let topic = NewTopic { name, partitions: 4, replicas: 1, configs };
    BrokerClient::new(format!("{NET}.1:9092")).create_topic(&topic, LIMIT).await.expect("a topic");
}

#[tokio::main(flavor = "current_thread")]
async fn topics() -> Option<Vec<String>> {
    Client::connect(&format!("{NET}.1:2181")).await.ok()?.list_children("/brokers/topics").await.ok()
}

#[tokio::main(flavor = "current_thread")]
async fn takes_write(n: usize) -> bool {
    let Ok(client) = Client::connect(&format!("{NET}.{n}:2181")).await else { return false };
    client.create("/written", b"", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).await.is_ok()
}

mod variants {
    use super::*;

    #[test]
    fn wrong_entries_are_refused_and_a_promoted_observer_can_lead() {
        budget::take(6, 110);
        let mut bed = Bed::new(NET, 5, JAVA_17, "[reboot]\nsettle = '0s'\n");
        edit(&bed, &[(3, OBSERVER), (4, BROKER)]);
        // The first broker becomes the controller.
        for nodes in [1..=3, 4..=4] {
            nodes.clone().for_each(|n| bed.start(n));
            nodes.for_each(|n| drop(bed.until(n, "ready", START, ready)));
        }
        create_topic("orders", &[]);
        create_topic("audit", &[("retention.ms", "-1")]);
        a_shorter_retention_is_named(&bed);
        a_server_with_other_data_is_not_added(&mut bed);
        an_observer_gets_a_vote(&mut bed);
        a_leaving_broker_needs_its_id(&mut bed);
    }
}

fn a_shorter_retention_is_named(bed: &Bed) {
    let file = bed.config().with_file_name("conf.d/retention.toml");
    assert_eq!(run(bed, "apply preview").0, Some(0));
    fs::write(&file, "kafka.properties = { 'log.retention.hours' = 1 }").expect("written");
    for command in ["apply preview", "apply --yes", "roll restart", "roll reload --yes", "upgrade --to 3.9.1 --yes"] {
        is_refused(bed, command, "falls from 7d 0h to 1h 0m: Kafka deletes up to 0 MB of these topics: orders\n");
    }
    fs::remove_file(file).expect("removed");
}

fn a_server_with_other_data_is_not_added(bed: &mut Bed) {
    let data = bed.node_dir(5).join("zookeeper/version-2");
    fs::create_dir(&data).expect("a directory");
    ["currentEpoch", "acceptedEpoch"].iter().for_each(|name| fs::write(data.join(name), "9").expect("written"));
    edit(bed, &[(3, OBSERVER), (4, BROKER), (5, SERVER)]);
    bed.start(5);
    bed.until(5, "electing", START, |status| status["services"]["zookeeper"]["state"] == "up");
    is_refused(bed, "apply --yes", "the new ZooKeeper server of kafkanode5 has data");
    bed.terminate(5);
    bed.ended(5, STOP);
}

fn an_observer_gets_a_vote(bed: &mut Bed) {
    edit(bed, &[(3, SERVER), (4, BROKER)]);
    is_refused(bed, "roll restart --yes", "cannot change the address or vote of the ZooKeeper server of kafkanode3");
    let (code, text) = run(bed, "apply --yes");
    assert_eq!(code, Some(0), "{text}");
    // Of servers with the same transactions, the one with the highest id wins an election.
    let role = |n| bed.status(n)["services"]["zookeeper"]["role"].clone();
    bed.until(3, "the leader", START, |_| {
        let roles = [1, 2, 3].map(role);
        let leader = (1..3).find(|n| roles[n - 1] == "leader" && roles.iter().all(|role| role.is_string()));
        leader.and_then(|n| pid_of(&bed.status(n), "zookeeper")).inspect(|pid| signal(*pid as u32, Signal::SIGKILL));
        roles[2] == "leader"
    });
    bed.until(3, &format!("taking writes after {text}"), STOP, |_| takes_write(3));
}

fn a_leaving_broker_needs_its_id(bed: &mut Bed) {
    (1..=4).for_each(|n| drop(bed.until(n, "ready", START, ready)));
    edit(bed, &[(3, SERVER), (4, "roles = ['kafka']\nleaves = true")]);
    is_refused(bed, "apply --yes", "kafkanode4: id-wrong: its broker has the id 40, but its [[node]] says 4");
    bed.terminate(4);
    bed.ended(4, STOP);
    is_refused(bed, "apply --yes", "kafkanode4 leaves, but the broker 40 has replicas");
}
