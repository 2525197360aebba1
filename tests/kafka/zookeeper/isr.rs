//! The in-sync replicas, as the partition leaders wrote them.

use kafka_node::client::zookeeper::session::ZooKeeperError;
use kafka_node::model::BrokerId;
use zookeeper_client::{Acls, CreateMode};

use super::ensemble::{LIMIT, Room};

#[tokio::test]
async fn a_broker_is_behind_as_long_as_one_isr_lacks_it() {
    let room = Room::new("isr").await;
    let persistent = CreateMode::Persistent.with_acls(Acls::anyone_all());
    // The format of Kafka 2.6.0. There are more partitions than one request reads.
    let state =
        |isr: &str| format!(r#"{{"controller_epoch":1,"leader":2,"version":1,"leader_epoch":3,"isr":[{isr}]}}"#);
    let place = |index: i32| format!("/brokers/topics/t/partitions/{index}");
    let partitions: Vec<_> = (0..600).map(|index| ("t".to_owned(), index)).collect();
    for (_, index) in &partitions {
        room.hand.mkdir(&place(*index), &persistent).await.expect("a partition");
        room.hand.create(&(place(*index) + "/state"), state("2,3,1").as_bytes(), &persistent).await.expect("its state");
    }
    let session = room.session();
    let is_behind = async |broker| session.is_behind(BrokerId(broker), &partitions, LIMIT).await;
    assert_eq!((is_behind(1).await, is_behind(4).await), (Ok(false), Ok(true)));
    let last = place(599) + "/state";
    room.hand.set_data(&last, state("2,3").as_bytes(), None).await.expect("the ISR shrinks");
    assert_eq!((is_behind(1).await, is_behind(2).await), (Ok(true), Ok(false)));
    room.hand.delete(&last, None).await.expect("a topic that is removed");
    assert_eq!(is_behind(2).await, Ok::<_, ZooKeeperError>(true), "what is not known is no reason to go on");
}
