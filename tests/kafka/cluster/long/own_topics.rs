//! A mirror and a quota meet the topic `__kafka_node`. `plugins` has a policy and a clean-up job.

use std::fs;
use std::process::{Child, Stdio};
use std::time::Duration;

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::requests::KeyValue;
use kafka_node::takeover::switch::readers;

use crate::budget;
use crate::cluster::bed::Bed;
use crate::cluster::claims::say;
use crate::cluster::long::last_copy::records::Topic;
use crate::cluster::long::last_copy::{KAFKA_4, kraft_bed};
use crate::cluster::long::securing::clients::{java, tool};
use crate::cluster::{START, STOP, ready};
use crate::server_jvm::provided;

const TOPIC: &str = "__kafka_node";
const LIMIT: Duration = Duration::from_secs(20);

fn start(net: &str, id: &str) -> Bed {
    let mut bed = kraft_bed(net, 1, KAFKA_4, "combined = true");
    let file = bed.config().with_file_name("conf.d/kraft.toml");
    fs::write(&file, fs::read_to_string(&file).expect("a drop-in").replace("MkU3", id)).expect("written");
    bed.start_all();
    bed.until_printed(1, "can-reboot", "yes: ");
    bed
}

#[tokio::main(flavor = "current_thread")]
async fn write(net: &str, topic: &str, records: &[KeyValue]) {
    BrokerClient::new(format!("{net}.1:9092")).produce(topic, 0, records, LIMIT).await.expect("written");
}

#[test]
fn a_mirrored_order_to_stop_does_not_stop_another_cluster() {
    budget::take(2, 50);
    let [old_net, new_net] = ["127.0.112", "127.0.113"];
    let mut old = start(old_net, "Old0");
    let new = start(new_net, "New0");
    assert!(say(&old, 1, &["stop", "--cluster", "--because", "the clients have moved", "--yes"]).0);
    old.ended(1, STOP);
    let order = stored_order(&old);
    write(new_net, TOPIC, &[order]);
    let is_seen = || new.log_text(1).contains("ignores records of the cluster \"Old0");
    new.until(1, "ignoring the order, or stopped", START, |status| is_seen() || !ready(status));
    new.throughout(1, "ready", Duration::from_secs(15), ready);

    // A mirror subscribes to all topics.
    let jars = format!(
        "{}/libs/*:{}/libs/*",
        provided("KAFKA_NODE_TEST_KAFKA_3_HOME"),
        provided("KAFKA_NODE_TEST_KAFKA_TOOLS")
    );
    let consumer = format!(
        "org.apache.kafka.tools.consumer.ConsoleConsumer --bootstrap-server {new_net}.1:9092 --include .* --group mirror \
         --from-beginning --max-messages 1 --timeout-ms 120000"
    );
    let output = java().args(["-cp", &jars]).args(consumer.split(' ')).output().expect("Java");
    assert!(output.status.success(), "{output:?}");
    new.until_printed(1, "check", "own-topic-read: the consumer group mirror has read __kafka_node");

    // A takeover sees only the groups that run.
    let refusal = || readers(&new.load(1).expect("valid")).refusal();
    Topic::create(new_net, "orders", 1, 1, &[]);
    assert_eq!(refusal(), None);
    let sink = consumer.replace("mirror", "sink").replace("--max-messages 1 ", "");
    let sink = java().args(["-cp", &jars]).args(sink.split(' ')).stdout(Stdio::null()).spawn();
    let _sink = Consumer(sink.expect("Java"));
    let is_named = || refusal().is_some_and(|it| it.starts_with("the consumer group sink reads every topic"));
    new.until(1, "a reason to refuse a takeover", START, |_| is_named());
}

struct Consumer(Child);

impl Drop for Consumer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The record with the order, from the disk of a broker that has stopped.
fn stored_order(bed: &Bed) -> KeyValue {
    let segment = |disk| fs::read(bed.node_dir(1).join(disk).join(format!("{TOPIC}-0/{:020}.log", 0))).ok();
    let mut bytes = bytes::Bytes::from(["kafka-a", "kafka-b"].into_iter().find_map(segment).expect("a segment"));
    let batches = kafka_protocol::records::RecordBatchDecoder::decode_all(&mut bytes).expect("records");
    let records = batches.into_iter().flat_map(|batch| batch.records);
    let mut pairs = records.filter_map(|record| Some((record.key?.to_vec(), record.value?.to_vec())));
    pairs.find(|(_, value)| String::from_utf8_lossy(value).contains("the clients have moved")).expect("the order")
}

mod variants {
    use super::*;

    #[test]
    fn a_command_names_the_default_quota_that_throttles_it_and_its_advice_helps() {
        budget::take(2, 90);
        let net = "127.0.114";
        let bed = start(net, "MkU3");
        let set_quota = |whose: &str, rate: u32| {
            let rates = format!("producer_byte_rate={rate},consumer_byte_rate={rate}");
            tool(&format!(
                "kafka.admin.ConfigCommand --bootstrap-server {net}.1:9092 --alter {whose} --add-config {rates}"
            ));
        };
        Topic::create(net, "orders", 1, 1, &[]).write(10);
        set_quota("--user-defaults", 1000);
        // Kafka counts the bytes of the last eleven seconds.
        let is_named = || {
            write(net, "orders", &[(vec![1], vec![0; 500_000])]);
            let (_, said) = say(&bed, 1, &["apply", "--dry-run"]);
            said.contains("a quota throttles kafka-node") && said.contains("--user USER --client kafka-node")
        };
        bed.until(1, "naming the quota", STOP, |_| is_named());
        set_quota("--user ANONYMOUS --client kafka-node", 10_000_000);
        bed.until_printed(1, "apply --dry-run", "nothing to do");
        assert_eq!(bed.status(1)["services"]["kafka"]["restarts"], 0);
    }
}
