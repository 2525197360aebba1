//! Metadata that lacks what ZooKeeper has, as a broker's does right after a power cut.

use kafka_node::client::kafka::requests::{ClusterMetadata, Topic};
use kafka_node::cluster::preconditions::unlisted::check_listed;
use zookeeper_client::{Acls, CreateMode};

use super::ensemble::{LIMIT, Room};

#[tokio::test]
async fn only_what_the_controller_has_still_to_send_is_missing() {
    let room = Room::new("unlisted").await;
    let (session, mut listed) = (room.session(), ClusterMetadata::default());
    let make = async |path: &str| {
        room.hand.mkdir(path, &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.expect("a znode");
    };
    let missing =
        Err("the controller has not told the brokers about the topic old yet; if that lasts, restart the controller"
            .to_owned());
    assert_eq!(check_listed(&session, &listed, None, &[], LIMIT).await, Ok(()), "no broker has started");

    for path in
        ["old/partitions/0/state", "old/partitions/1/state", "deleted/partitions/0/state", "never-led/partitions/0"]
    {
        make(&format!("/brokers/topics/{path}")).await;
    }
    make("/admin/delete_topics/deleted").await;
    assert_eq!(check_listed(&session, &listed, None, &[], LIMIT).await, missing, "no controller is elected");
    for path in ["/controller", "/brokers/topics/new/partitions/0/state", "/brokers/topics/old/partitions/2/state"] {
        make(path).await;
    }
    assert_eq!(check_listed(&session, &listed, None, &[], LIMIT).await, missing);
    assert_eq!(check_listed(&session, &listed, Some(&["gone", "old"]), &[], LIMIT).await, missing);
    assert_eq!(check_listed(&session, &listed, Some(&["gone", "deleted", "new"]), &[], LIMIT).await, Ok(()));

    listed.topics.insert("old".to_owned(), Topic { internal: false, partitions: Vec::new() });
    for (index, expected) in [(1, missing), (2, Ok(())), (3, Ok(()))] {
        assert_eq!(check_listed(&session, &listed, None, &[("old".to_owned(), index)], LIMIT).await, expected);
    }
}
