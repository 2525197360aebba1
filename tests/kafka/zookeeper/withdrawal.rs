//! The way back from a migration to KRaft: what it leaves in ZooKeeper for the broker that becomes the controller, and
//! the copy of all znodes.

use std::collections::BTreeMap;

use kafka_node::config::{self, Config};
use kafka_node::model::MigrationPhase;
use kafka_node::upgrade::kraft::inventory;
use kafka_node::upgrade::kraft::proofs::clear;
use zookeeper_client::{Acls, CreateMode};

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
