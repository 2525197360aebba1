//! `kafka-node recover --restore-retention` right after an operator has set a limit, which a busy broker does not show yet.

use std::time::Duration;

use kafka_node::client::connection::connector::Connector;
use kafka_node::client::kafka::requests::NewTopic;
use kafka_node::client::kafka::settings::{Alteration, Resource};

use super::super::last_copy::{KAFKA_4, kraft_bed};
use super::run;
use crate::budget;
use crate::quorum::until;

const LIMIT: Duration = Duration::from_secs(180);
const TIME: &str = "retention.ms";
const HOUR_ON_HOLD: &str = "9000000000003600000";
const HOUR: &str = "3600000";
const MONTH: &str = "2592000000";

#[tokio::test]
async fn a_limit_that_the_broker_does_not_show_yet_is_not_overwritten() {
    budget::take(1, 30);
    let mut bed = kraft_bed("127.0.166", 1, KAFKA_4, "combined = true");
    bed.start_all();
    let mut broker = Connector::plain().client("127.0.166.1:9092".to_owned());
    let topics = ["raised", "short"].map(str::to_owned);
    for name in &topics {
        let topic = NewTopic { name, partitions: 1, replicas: 1, configs: &[(TIME, HOUR_ON_HOLD)] };
        broker.create_topic(&topic, LIMIT).await.expect("a topic");
    }

    // A broker lists a topic first, and applies no later change until it has created all its logs.
    let large = NewTopic { name: "large", partitions: 1000, replicas: 1, configs: &[] };
    if let Err(error) = broker.create_topic(&large, LIMIT).await {
        // The broker repeats a request that takes the controller more than 2 s.
        assert!(error.to_string().contains("TopicAlreadyExists"), "{error}");
    }
    until("the large topic", async || broker.partitions(large.name, LIMIT).await.expect("metadata")).await;
    let values = [(TIME, Some(MONTH.to_owned()))].into();
    broker.alter(&[Alteration { resource: Resource::Topic("raised".to_owned()), values }], LIMIT).await.expect("set");
    let said = run(&bed, 1, "recover --restore-retention --yes --allow-irreversible", true, "the limits are restored");

    let once_restored = async || {
        let settings = broker.topic_configs(&topics, &[TIME], LIMIT).await.expect("settings");
        let [raised, short] = topics.each_ref().map(|it| settings[it].as_ref().expect("readable")[TIME].clone());
        (short == HOUR).then_some(raised)
    };
    assert_eq!(until("the restored limit", once_restored).await, MONTH, "{said}");
    assert!(!said.contains("raised "), "{said}");
}
