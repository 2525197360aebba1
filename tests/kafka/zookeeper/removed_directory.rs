//! A log directory that was removed from the configuration, judged by the in-sync replicas in ZooKeeper.

use std::fs;

use kafka_node::checks::Weight;
use kafka_node::cluster::preconditions::questions::ask_directly;
use kafka_node::cluster::preconditions::removed_directories::finding;
use kafka_node::config;
use zookeeper_client::{Acls, CreateMode};

use super::ensemble::Room;

#[tokio::test]
async fn a_directory_may_go_when_another_broker_has_each_partition_in_sync() {
    let (room, dir) = (Room::new("removed").await, tempfile::tempdir().expect("a directory"));
    let (old, persistent) = (dir.path().join("old"), CreateMode::Persistent.with_acls(Acls::anyone_all()));
    for name in ["t-0", "t-1", "deleted-0", "t-2.0123abcd-delete"] {
        fs::create_dir_all(old.join(name)).expect("made");
    }
    // With this duplicate the directory cannot stay in `log.dirs`.
    ["old", "kept"].iter().for_each(|name| fs::create_dir_all(dir.path().join(name).join("copied-0")).expect("made"));
    for (index, isr) in [(0, "2"), (1, "1")] {
        let (place, state) = (format!("/brokers/topics/t/partitions/{index}"), format!(r#"{{"isr":[{isr}]}}"#));
        room.hand.mkdir(&place, &persistent).await.expect("a partition");
        room.hand.create(&(place + "/state"), state.as_bytes(), &persistent).await.expect("its state");
    }
    let judged = |connect: &str| {
        let node = |id| format!("[[node]]\nname = \"n{id}\"\nid = {id}\nroles = [\"kafka\"]\n");
        let kept = dir.path().join("kept");
        let text = format!("zookeeper.connect = \"{connect}\"\nkafka.log_dirs = [{kept:?}]\n{}{}", node(1), node(2));
        let config = config::read(&[("a".to_owned(), &text)], Some("n1"), &[]).expect("valid");
        finding(&config, vec![kept, old.clone(), dir.path().join("dead-disk")], ask_directly)
    };
    let refusal = judged(&room.connect_string()).expect("a finding");
    assert!(refusal.weight == Weight::Refuse && refusal.text.ends_with("has the only copy of t-1"), "{refusal}");
    assert!(refusal.remedy.contains("move copied-0 out of"), "{refusal}");
    room.hand.set_data("/brokers/topics/t/partitions/1/state", br#"{"isr":[1,2]}"#, None).await.expect("it grows");
    let wait = judged(&room.connect_string()).expect("an empty log could lead");
    assert!(wait.weight == Weight::Wait && wait.text.contains("still in the ISR"), "{wait}");
    room.hand.set_data("/brokers/topics/t/partitions/1/state", br#"{"isr":[2]}"#, None).await.expect("it moves");
    assert_eq!(judged(&room.connect_string()), None);
    assert_eq!(judged("127.0.50.1:1").map(|finding| finding.weight), Some(Weight::Wait));
}
