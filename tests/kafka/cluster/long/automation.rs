//! `apply --yes` from automation on three nodes, beside an operator who pauses, aborts, edits again and upgrades.
//! One change moves replicas to another broker.

use std::fs;
use std::process::{Child, Stdio};
use std::time::Duration;

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::requests::NewTopic;
use kafka_node::model::BrokerId;
use serde_json::Value;

use crate::budget;
use crate::cluster::bed::{Bed, pid_of};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_11, START, STOP, ready};
use crate::quorum::until;

const NODES: [usize; 3] = [1, 2, 3];
const NET: &str = "127.0.175";
const PARTITIONS: i32 = 3;

fn edit(bed: &Bed, text: &str) {
    fs::write(bed.config().with_file_name("conf.d/edit.toml"), text).expect("a drop-in");
}

fn spawn(bed: &Bed, n: usize, words: &str) -> Child {
    bed.command(n).args(words.split(' ')).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("kafka-node")
}

/// Waits until the command exits. Returns its exit code and its output.
fn end_of(bed: &Bed, command: Child) -> (Option<i32>, String) {
    let command = std::cell::RefCell::new(Killed(Some(command)));
    let has_ended =
        |_: &Value| command.borrow_mut().0.as_mut().is_some_and(|it| it.try_wait().expect("ours").is_some());
    bed.until(1, "at the end of a command", START, has_ended);
    let output = command.into_inner().0.take().expect("the command").wait_with_output().expect("its output");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    println!("{said}");
    (output.status.code(), said)
}

struct Killed(Option<Child>);

impl Drop for Killed {
    fn drop(&mut self) {
        self.0.iter_mut().for_each(|command| drop((command.kill(), command.wait())));
    }
}

fn expect(bed: &Bed, words: &str, code: i32, text: &str) {
    let (found, said) = end_of(bed, spawn(bed, 2, words));
    assert!(found == Some(code) && said.contains(text), "{words}: {found:?}, {said}");
}

fn change(bed: &Bed) -> Value {
    serde_json::from_str::<Value>(&say(bed, 1, &["apply", "status", "--json"]).1).expect("JSON")["change"].clone()
}

fn brokers(bed: &Bed) -> [Option<u64>; 3] {
    NODES.map(|n| pid_of(&bed.status(n), "kafka"))
}

fn client(id: i32) -> BrokerClient {
    BrokerClient::new(format!("{NET}.{id}:9092"))
}

fn replicas(status: &Value) -> Option<i64> {
    status["figures"]["partitions"]["replicas"].as_i64()
}

/// The only record of a partition.
fn record(index: i32) -> (Vec<u8>, Vec<u8>) {
    (index.to_be_bytes().to_vec(), vec![7; 50_000])
}

/// Gives each broker replicas, and then moves those of the third away, as an operator's own tool would.
#[tokio::main(flavor = "current_thread")]
async fn empty_third_broker(bed: &Bed) {
    let controller = async || Some(client(client(1).metadata(Some(&[]), STOP).await.ok()?.controller?.0));
    let topic = NewTopic { name: "t", partitions: PARTITIONS, replicas: 3, configs: &[] };
    until("a topic", async || controller().await?.create_topic(&topic, STOP).await.ok()).await;
    bed.until(3, "with replicas", START, |status| replicas(status) == Some(PARTITIONS.into()));
    for index in 0..PARTITIONS {
        until("a write", async || leader(index).await?.produce("t", index, &[record(index)], STOP).await.ok()).await;
    }
    let target = |index| (("t".to_owned(), index), Some(vec![BrokerId(1), BrokerId(2)]));
    let targets = Vec::from_iter((0..PARTITIONS).map(target));
    until("a reassignment", async || controller().await?.reassign(&targets, STOP).await.ok()).await;
    bed.until(3, "empty", START, |status| replicas(status) == Some(0));
}

async fn leader(index: i32) -> Option<BrokerClient> {
    let partitions = client(1).partitions("t", STOP).await.ok()??;
    Some(client(partitions.iter().find(|it| it.index == index)?.leader?.0))
}

/// The supervisors move replicas to the third broker. Every partition keeps its record and its number of replicas.
#[tokio::main(flavor = "current_thread")]
async fn fill_third_broker(bed: &Bed) {
    expect(bed, "apply --yes --fill kafkanode3", 0, "the change is done");
    bed.until(3, "with its third of the replicas", START, |status| replicas(status) == Some(2));
    let partitions = client(3).partitions("t", STOP).await.expect("metadata").expect("the topic");
    assert!(partitions.iter().all(|it| it.replicas.len() == 2 && it.in_sync.len() == 2), "{partitions:#?}");
    for index in 0..PARTITIONS {
        let read = async || leader(index).await?.fetch("t", index, 0, Duration::ZERO, STOP).await.ok()?.records.pop();
        assert!(until("a record", read).await.1 == record(index), "partition {index} has another record");
    }
}

mod lock {
    use kafka_node::cluster::documents::identity::NodeIdentity;
    use kafka_node::cluster::store::Store;
    use kafka_node::config::{self, Source};
    use kafka_node::model::{NodeName, TokenOutcome};

    use super::{Bed, STOP};

    fn rival(bed: &Bed) -> (Store, NodeIdentity) {
        let source = Source { path: bed.config(), node: Some("kafkanode1".to_owned()), host_names: Vec::new() };
        let [machine, boot, life, version, config] = ["rival"; 5].map(str::to_owned);
        let identity = NodeIdentity { node: NodeName::new("rival"), machine, boot, life, version, config };
        (Store::of(&config::load(&source).unwrap_or_else(|errors| panic!("{errors}"))), identity)
    }

    #[tokio::main(flavor = "current_thread")]
    pub async fn take(bed: &Bed) {
        let (store, identity) = rival(bed);
        assert_eq!(store.take_lock(&identity, "test", "", STOP).await, TokenOutcome::Held);
    }

    #[tokio::main(flavor = "current_thread")]
    pub async fn release(bed: &Bed) {
        let (store, identity) = rival(bed);
        store.release_lock(&identity, STOP).await.expect("released");
    }
}

mod variants {
    use super::*;

    #[test]
    fn automation_makes_one_change_and_undoes_nothing() {
        budget::take(6, 170);
        let disks = crate::moves::directory();
        let mut bed = Bed::in_memory(NET, 3, JAVA_11, "[reboot]\nsettle = '1s'\n");
        fs::create_dir(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
        let log_dirs = format!("kafka.log_dirs = [{:?}]", disks.path().join("{node}"));
        fs::write(bed.config().with_file_name("conf.d/disks.toml"), log_dirs).expect("a drop-in");
        NODES.iter().for_each(|n| fs::create_dir(disks.path().join(format!("kafkanode{n}"))).expect("a log directory"));
        NODES.iter().for_each(|n| bed.start(*n));
        NODES.iter().for_each(|n| drop(bed.until(*n, "ready", START, ready)));
        let before = brokers(&bed);

        edit(&bed, "reboot.settle = '2s'");
        let mut commands = NODES.map(|n| Killed(Some(spawn(&bed, n, "apply --yes"))));
        let ends = commands.each_mut().map(|command| end_of(&bed, command.0.take().expect("a command")));
        assert!(ends.iter().all(|(code, _)| *code == Some(0)), "{ends:#?}");
        assert_eq!((&change(&bed)["beat"], &change(&bed)["done"]), (&0.into(), &1.into()), "one change");

        empty_third_broker(&bed);
        expect(&bed, "apply --yes", 0, "add --fill kafkanode3");
        fill_third_broker(&bed);

        // The order to wait comes before the first restart, because another machine has the lock.
        lock::take(&bed);
        edit(&bed, "reboot.settle = '2s'\nkafka.properties.'num.io.threads' = 5");
        expect(&bed, "apply --yes --detach", 0, "has started");
        bed.until_printed(1, "apply status", "0 of 3 done");
        expect(&bed, "upgrade --to 3.9.1 --yes", 1, "a change is in progress");
        expect(&bed, "apply pause", 0, "paused");
        expect(&bed, "apply --yes", 75, "has paused the change");
        expect(&bed, "apply abort", 0, "aborted");
        expect(&bed, "apply --yes", 1, "kafka-node apply --retry");
        expect(&bed, "apply --yes --retry --detach", 0, "has started");
        bed.until_printed(1, "apply status", "0 of 3 done");

        // A second edit arrives, which no survey has seen.
        edit(&bed, "reboot.settle = '2s'");
        lock::release(&bed);
        bed.until_printed(1, "apply status", "have been edited since");
        expect(&bed, "apply --yes", 0, "the change is done");
        expect(&bed, "apply --yes", 0, "nothing to do");

        // The same in a plain rolling restart, whose step was checked before it waited for the lock.
        lock::take(&bed);
        expect(&bed, "roll restart --detach", 0, "");
        let asks = |n: &usize| bed.status(*n)["node"]["status"].to_string().contains("rival");
        bed.until(1, "waiting for the lock", START, |_| NODES.iter().any(asks));
        edit(&bed, "kafka.properties.'num.io.threads' = 'eight'");
        lock::release(&bed);
        bed.until_printed(1, "roll status", "refuses num.io.threads");
        assert_eq!(brokers(&bed), before, "no broker has restarted");
    }
}
