//! The way back from a migration to KRaft: what it leaves in ZooKeeper for the broker that becomes the controller, and
//! the copy of all znodes. Also what the check before a migration finds in ZooKeeper.

use std::collections::BTreeMap;

use kafka_node::config::{self, Config};
use kafka_node::model::MigrationPhase;
use kafka_node::upgrade::kraft::inventory;
use kafka_node::upgrade::kraft::proofs::{check, clear};
use kafka_node::upgrade::settings::{apply, judge};
use zookeeper_client::{Acl, Acls, AuthId, CreateMode, Permission};

use super::ensemble::{CONTROLLER, CONTROLLER_EPOCH, LIMIT, Room};

/// A node whose KRaft controller has stopped: no process listens on its address.
fn withdrawn(room: &Room) -> Config {
    let read = |more: String| {
        let text = format!("[[node]]\nname = \"kafkanode1\"\nid = 1\naddress = \"127.0.98.1\"\n{more}");
        config::read(&[("test".to_owned(), text)], Some("kafkanode1"), &[]).expect("a configuration")
    };
    let with = read(format!("[zookeeper]\nconnect = \"{}\"\n", room.connect_string()));
    let without = read("[cluster]\nid = \"MkU3OEVBNTcwNTJENDM2Qg\"\n".to_owned());
    Config::in_migration(MigrationPhase::Withdrawn, with, without)
}

/// `ZkPartitionStateMachine` of Kafka 2.6 to 3.9 elects no leader for a partition whose state has a higher controller
/// epoch than the controller.
#[tokio::test]
async fn the_next_controller_gets_a_higher_epoch_than_the_kraft_controllers_had() {
    let room = Room::new("withdrawal").await;
    let (config, persistent) = (withdrawn(&room), CreateMode::Persistent.with_acls(Acls::anyone_all()));
    let epoch = async || room.hand.get_data(CONTROLLER_EPOCH).await.expect("the epoch");
    for (of_kraft, expected) in [(40, "40"), (7, "40")] {
        let controller = format!(r#"{{"version":2,"brokerid":1001,"kraftControllerEpoch":{of_kraft}}}"#);
        room.hand.create(CONTROLLER, controller.as_bytes(), &persistent).await.expect("a KRaft controller");
        room.hand.create("/migration", b"{}", &persistent).await.expect("its progress");
        assert_eq!(clear(&config, LIMIT).await, Ok(()));
        assert_eq!((room.stat(CONTROLLER).await, room.stat("/migration").await), (None, None));
        assert_eq!(String::from_utf8_lossy(&epoch().await.0), expected);
    }

    // Any write to the epoch would depose a broker that is the controller.
    let controller = br#"{"version":2,"brokerid":1,"kraftControllerEpoch":-1}"#;
    room.hand.create(CONTROLLER, controller, &persistent).await.expect("a broker as the controller");
    let before = epoch().await;
    assert_eq!(clear(&config, LIMIT).await, Ok(()));
    assert!(epoch().await == before && room.stat(CONTROLLER).await.is_some());
}

#[tokio::test]
async fn the_copy_has_every_znode_of_a_tree_that_is_read_in_parts() {
    let room = Room::new("copy").await;
    let persistent = CreateMode::Persistent.with_acls(Acls::anyone_all());
    let state = |index| format!("/brokers/topics/t/partitions/{index}/state");
    for index in 0..450 {
        room.hand.mkdir(&state(index), &persistent).await.expect("a partition");
    }
    let copy = inventory::copy(&withdrawn(&room), LIMIT).await.expect("a copy");
    let copy: BTreeMap<String, String> = serde_json::from_str(&copy).expect("JSON");
    assert!((0..450).all(|index| copy.contains_key(&state(index))), "{:?}", copy.keys());
    assert_eq!(copy[CONTROLLER_EPOCH], "1");
}

#[tokio::test]
async fn the_check_reads_topics_and_dynamic_settings_but_no_topic_that_is_being_deleted() {
    let room = Room::new("settings").await;
    let persistent = CreateMode::Persistent.with_acls(Acls::anyone_all());
    for (path, data) in [
        ("/brokers/topics/small", r#"{"partitions":{"0":[1]}}"#),
        ("/brokers/topics/stray", r#"{"partitions":{"0":[1,7]}}"#),
        ("/brokers/topics/deleted", r#"{"partitions":{"0":[8]}}"#),
        ("/admin/delete_topics/deleted", ""),
        ("/config/topics/small", r#"{"version":1,"config":{"segment.bytes":"1024"}}"#),
        ("/config/topics/deleted", r#"{"version":1,"config":{"segment.bytes":"1024"}}"#),
        ("/config/brokers/1", r#"{"version":1,"config":{"listener.name.tls.ssl.keystore.key":"encrypted"}}"#),
        ("/config/brokers/8", r#"{"version":1,"config":{"listeners":"PLAINTEXT://:9092"}}"#),
        ("/config/brokers/<default>", r#"{"version":1,"config":{"log.segment.bytes":"2048"}}"#),
    ] {
        room.hand.mkdir(path, &persistent).await.expect("a znode");
        room.hand.set_data(path, data.as_bytes(), None).await.expect("its content");
    }
    let found =
        judge::obstacles(&apply::read(&withdrawn(&room), LIMIT).await.expect("the settings"), "4.4.0", &[].into(), &[]);
    let expected = [
        "(segment.bytes=1024 of topic small, log.segment.bytes=2048 of the cluster default)",
        "broker 7 is not in the configuration, but has replicas of these topics: stray;",
        "(listener.name.tls.ssl.keystore.key of broker 1)",
    ];
    assert!(found.len() == 3 && found.iter().zip(expected).all(|(text, part)| text.contains(part)), "{found:#?}");
}

#[tokio::test]
async fn the_copy_leaves_out_what_another_application_protects() {
    let room = Room::new("protected").await;
    let closed = [Acl::new(Permission::DELETE, AuthId::anyone())];
    room.hand.create("/other", b"x", &CreateMode::Persistent.with_acls(Acls::new(&closed))).await.expect("a znode");
    let copy = inventory::copy(&withdrawn(&room), LIMIT).await.expect("a copy");
    assert!(copy.contains(CONTROLLER_EPOCH) && !copy.contains("/other"), "{copy}");
}

#[tokio::test]
async fn a_topic_that_is_being_deleted_needs_no_id() {
    let room = Room::new("ids").await;
    let persistent = CreateMode::Persistent.with_acls(Acls::anyone_all());
    let mut config = withdrawn(&room);
    config.nodes[0].roles.kafka = false;
    room.hand.mkdir("/brokers/topics/old", &persistent).await.expect("a topic");
    let checked = async || check(&config, MigrationPhase::Enabled, LIMIT).await;
    assert_eq!(checked().await, Err("1 topics have no id yet, e.g. old".to_owned()));
    room.hand.mkdir("/admin/delete_topics/old", &persistent).await.expect("its mark");
    assert_eq!(checked().await, Ok(()));
}
