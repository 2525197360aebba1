//! The topics of a cluster with Kerberos before its takeover, when kafka-node can log in to no broker.

use std::time::Duration;

use kafka_node::cluster::safety::snapshot::read_snapshot;
use kafka_node::config;
use zookeeper_client::{Acls, CreateMode};

use super::ensemble::Room;

#[tokio::test]
async fn min_insync_replicas_is_read_from_zookeeper_in_the_order_of_kafka() {
    let (room, persistent) = (Room::new("takeover").await, CreateMode::Persistent.with_acls(Acls::anyone_all()));
    let put = async |path: &str, text: &str| {
        room.hand.mkdir(path, &persistent).await.expect("a znode");
        room.hand.set_data(path, text.as_bytes(), None).await.expect("its data");
    };
    let set = async |entity: &str, value: &str| {
        let text = format!(r#"{{"version":1,"config":{{"min.insync.replicas":"{value}"}}}}"#);
        put(&format!("/config/{entity}"), &text).await;
    };
    put("/admin/delete_topics", "").await;
    put("/controller", r#"{"brokerid":1}"#).await;
    for topic in ["own", "plain"] {
        put(&format!("/brokers/topics/{topic}"), r#"{"partitions":{"0":[1,2]}}"#).await;
        put(&format!("/brokers/topics/{topic}/partitions/0/state"), r#"{"leader":1,"isr":[1,2]}"#).await;
    }
    put("/config/topics/plain", r#"{"version":1,"config":{}}"#).await;
    set("topics/own", "1").await;
    let node = |id| format!("[[node]]\nname = 'n{id}'\nid = {id}\naddress = '127.0.50.{id}'\nroles = ['kafka']\n");
    let text = format!(
        "zookeeper.connect = '{}'\n{}{}properties.'min.insync.replicas' = 2\n[kafka.properties]\n\
         listeners = 'SASL_PLAINTEXT://{{address}}:9092'\n'security.inter.broker.protocol' = 'SASL_PLAINTEXT'\n\
         'sasl.mechanism.inter.broker.protocol' = 'GSSAPI'\n",
        room.connect_string(),
        node(1),
        node(2)
    );
    let config = config::read(&[("a".to_owned(), &text)], Some("n1"), &[]).expect("valid").without_loopback_login();
    let seen = async || {
        let mut view = read_snapshot(&config, Duration::from_secs(30)).await;
        view.unread.retain(|text| text.contains("min.insync.replicas") || text.contains("broker responds"));
        (view.topics.iter().map(|topic| topic.min_insync).collect::<Vec<_>>(), view.unread)
    };
    assert_eq!(seen().await, (vec![1, 2], vec![]), "any broker may become the leader");
    set("brokers/<default>", "3").await;
    assert_eq!(seen().await, (vec![1, 3], vec![]));
    set("brokers/2", "4").await;
    assert_eq!(seen().await, (vec![1, 4], vec![]));
    set("brokers/2", "many").await;
    assert_eq!(seen().await.1.len(), 1);
}
