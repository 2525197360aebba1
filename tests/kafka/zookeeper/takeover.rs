//! The look at a cluster before its takeover: with Kerberos, when kafka-node can log in to no broker, and with a typing
//! error in the chroot.

use std::time::Duration;

use kafka_node::client::zookeeper::session::ZooKeeperSession;
use kafka_node::cluster::safety::snapshot::read_snapshot;
use kafka_node::config;
use kafka_node::model::{BrokerId, RegistrationOutcome};
use kafka_node::upgrade::work::recall;
use zookeeper_client::{Acls, CreateMode};

use super::ensemble::{LIMIT, Room};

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

#[tokio::test]
async fn a_missing_chroot_is_named_and_only_a_supervisor_creates_it() {
    let room = Room::new("typo").await;
    let node = "[[node]]\nname = 'n1'\nid = 1\naddress = '127.0.50.9'\nroles = ['kafka']\n";
    let text = format!("zookeeper.connect = '{}/kafak/prod'\n{node}", room.connect_string());
    let config = config::read(&[("a".to_owned(), &text)], Some("n1"), &[]).expect("valid");
    let unread = read_snapshot(&config, LIMIT).await.unread;
    assert!(unread.iter().any(|text| text.contains("the chroot /typo/kafak/prod does not exist")), "{unread:?}");

    // What precedes the first start finds a new cluster, and does not wait for the chroot.
    let session = ZooKeeperSession::of(&config);
    assert_eq!(session.registration(BrokerId(1), LIMIT).await, RegistrationOutcome::Absent);
    assert_eq!(session.has_topics(LIMIT).await, Ok(false));
    let recalled = tokio::time::timeout(LIMIT, recall::from_cluster(&config, LIMIT * 3)).await;
    assert_eq!(recalled, Ok(None));
    assert_eq!(room.hand.check_stat("/kafak").await, Ok(None));

    assert_eq!(ZooKeeperSession::of_supervisor(&config).brokers(LIMIT).await, Ok(Vec::new()));
    assert_eq!(session.brokers(LIMIT).await, Ok(Vec::new()), "the chroot exists now");
}
