//! One broker with its controller changes from Kafka 3.9.1 to 4.4.0, and keeps its limits for timestamps and its
//! `min.insync.replicas`.

use std::fs;
use std::time::Duration;

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::requests::NewTopic;
use kafka_node::client::kafka::settings::{Alteration, Resource};
use kafka_node::config::Config;
use kafka_node::model::{BrokerId, Release};
use kafka_node::upgrade::settings::{apply, carry};
use kafka_node::upgrade::stages::document::Upgrade;
use kafka_node::upgrade::work::features::raise;

use crate::budget;
use crate::builder::read;
use crate::quorum::{Jvm, until};

const LIMIT: Duration = Duration::from_secs(20);
const CONFIG: &str = "[cluster]\nid = \"kafka-node-test-stored\"\n[kafka]\nadvertised = \"address\"\n\
                      [[node]]\nname = \"alone\"\nid = 1\naddress = \"127.0.66.1\"\n";
const PROPERTIES: &str = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.66.1:9093\n\
    listeners=PLAINTEXT://127.0.66.1:9092,CONTROLLER://127.0.66.1:9093\ncontroller.listener.names=CONTROLLER\n\
    advertised.listeners=PLAINTEXT://127.0.66.1:9092\nlog.cleaner.dedupe.buffer.size=10485760\n\
    broker.session.timeout.ms=2000\nbroker.heartbeat.interval.ms=200\n";
const KEYS: [&str; 3] = ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms", "min.insync.replicas"];

async fn serving(config: &Config) -> BrokerClient {
    let serves = async || apply::read(config, LIMIT).await.ok().filter(|it| !it.brokers[&BrokerId(1)].is_down);
    until("the broker", serves).await;
    BrokerClient::new("127.0.66.1:9092".into())
}

fn set(resource: Resource, key: &'static str, value: &str) -> [Alteration; 1] {
    [Alteration { resource, values: [(key, Some(value.to_owned()))].into() }]
}

#[tokio::test]
async fn a_cluster_keeps_its_behaviour_in_kafka_4() {
    budget::take(2, 30);
    let dir = tempfile::Builder::new().prefix("kafka-node-test-").tempdir().expect("a temporary directory");
    let (data, file, config) = (dir.path().join("data"), dir.path().join("properties"), read("alone", CONFIG));
    fs::create_dir(&data).expect("its directory");
    fs::write(data.join("meta.properties"), "version=1\ncluster.id=kafka-node-test-stored\nnode.id=1\n")
        .expect("its id");
    fs::write(&file, format!("{PROPERTIES}log.dirs={}\n", data.display())).expect("its configuration");

    let old = Jvm::run("KAFKA_NODE_TEST_KAFKA_3_HOME", &file, dir.path().join("old.log"));
    let mut broker = serving(&config).await;
    let day = [("message.timestamp.difference.max.ms", "86400000"), ("message.downconversion.enable", "false")];
    for (name, configs) in [("plain", &[][..]), ("day", &day), ("small", &[("segment.bytes", "1024")])] {
        broker.create_topic(&NewTopic { name, partitions: 1, replicas: 1, configs }, LIMIT).await.expect("a topic");
    }
    let (own, small) = (Resource::Broker(BrokerId(1)), Resource::Topic("small".into()));
    broker.alter(&set(own.clone(), "log.message.downconversion.enable", "false"), LIMIT).await.expect("a setting");
    let upgrade = Upgrade::plan(Release { kafka: "4.4.0".to_owned(), ..Release::default() }, Vec::new(), true, 0);
    let refusal = until("a refusal", async || apply::prove(&config, &upgrade, LIMIT).await.err()).await;
    assert!(refusal.contains("(segment.bytes=1024 of topic small)"), "{refusal}");
    broker.alter(&set(own, "min.insync.replicas", "2"), LIMIT).await.expect("a setting");
    broker.alter(&set(small, "segment.bytes", "1048576"), LIMIT).await.expect("larger segments");
    until("no refusal", async || apply::prove(&config, &upgrade, LIMIT).await.ok()).await;
    let lines = apply::carry_over(&config, &upgrade, false, LIMIT).await.expect("the changes");
    assert_eq!(lines.len(), 3, "the topic, the broker and the cluster: {lines:#?}");
    let is_done = async || carry::to_kafka_4(&apply::read(&config, LIMIT).await.ok()?, false).is_empty().then_some(());
    until("nothing more to change", is_done).await;
    drop(old);

    let _new = Jvm::run("KAFKA_NODE_TEST_KAFKA_4_HOME", &file, dir.path().join("new.log"));
    let mut broker = serving(&config).await;
    let without_list = Upgrade::plan(Release::default(), Vec::new(), true, 0);
    until("the raise", async || {
        raise(&config, &without_list, "4.4.0", LIMIT).await.inspect_err(|it| println!("{it}")).ok()
    })
    .await;
    until("the features", async || broker.features(LIMIT).await.ok()?.remove(carry::ELIGIBLE_LEADERS)).await;
    let is_fixed =
        async || apply::read(&config, LIMIT).await.ok().filter(|it| it.brokers[&BrokerId(1)].dynamic.is_empty());
    until("no setting of the broker", is_fixed).await;
    let topics = broker.topic_configs(&["day".into(), "plain".into()], &KEYS, LIMIT).await.expect("the topics");
    let values = |topic: &str| KEYS.map(|key| topics[topic].as_ref().expect("its settings")[key].as_str());
    assert_eq!(values("day"), ["86400000", "86400000", "2"]);
    assert_eq!(values("plain"), ["9223372036854775807", "9223372036854775807", "2"]);
}
