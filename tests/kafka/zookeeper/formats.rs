//! The znodes of the token, the stop order and the lock. Another release reads and writes them, so the test does that by hand.

use kafka_node::apply::document::ApplyDoc;
use kafka_node::cluster::documents::identity::NodeIdentity;
use kafka_node::model::{LockSeen, NodeName, Presence, SharedOutcome, SharedState, TokenOutcome};
use kafka_node::upgrade::stages::document::UpgradeDoc;
use zookeeper_client::{Acls, Client, CreateMode, CreateOptions};

use super::ensemble::{LIMIT, Room};
use super::lock::{LOCK, identity};

const HOME: &str = "/kafka-node";
const TOKEN: &str = "/kafka-node/restart";
const CLUSTER_STOP: &str = "/kafka-node/power-down";
const PERSISTENT: CreateOptions<'static> = CreateMode::Persistent.with_acls(Acls::anyone_all());
const EPHEMERAL: CreateOptions<'static> = CreateMode::Ephemeral.with_acls(Acls::anyone_all());

async fn exchange(room: &Room, me: &NodeIdentity) -> SharedState {
    let (store, presence) = (room.store(), Presence::default());
    let SharedOutcome::Seen(state) = store.exchange::<UpgradeDoc, ApplyDoc>(me, &presence, LIMIT).await else {
        panic!("unread")
    };
    store.close().await;
    state
}

/// The last step in which another release acquires the token: on the version of [`HOME`] that it read.
async fn take_token(client: &Client, home: i32) -> bool {
    let mut taking = client.new_multi_writer();
    taking.add_set_data(HOME, b"", Some(home)).expect("a path");
    let line = br#"{"node":"kafkanode1","reason":"kafka: it hangs","since":1767225600}"#;
    taking.add_create(TOKEN, line, &EPHEMERAL).expect("a path");
    taking.commit().await.is_ok()
}

#[tokio::test]
async fn the_restart_token_has_one_holder_across_releases() {
    let room = Room::new("released-token").await;
    let (new, old, node) = (room.store(), &room.hand, NodeName::new("kafkanode2"));
    old.create(HOME, b"", &PERSISTENT).await.expect("the parent");
    assert!(take_token(old, 0).await);
    assert_eq!(new.take_token(&node, "it hangs", LIMIT).await, TokenOutcome::Taken("kafkanode1".to_owned()));
    old.delete(TOKEN, None).await.expect("a release");

    // The other release has read that there is no token. Before it writes, the new node acquires the token and releases it.
    let home = room.stat(HOME).await.expect("the parent").version;
    assert_eq!(new.take_token(&node, "it hangs", LIMIT).await, TokenOutcome::Held);
    let (data, stat) = old.get_data(TOKEN).await.expect("the token");
    assert!(stat.ephemeral_owner != 0 && stat.version == 0, "{stat:?}");
    let token: serde_json::Value = serde_json::from_slice(&data).expect("JSON");
    assert_eq!((&token["node"], &token["reason"]), (&"kafkanode2".into(), &"it hangs".into()));
    assert!(!take_token(old, home).await, "the new node has the token");
    new.release_token(&node, LIMIT).await.expect("a release");
    assert!(!take_token(old, home).await, "the parent has changed since");
    let home = room.stat(HOME).await.expect("the parent").version;
    assert!(take_token(old, home).await);
}

#[tokio::test]
async fn an_order_to_stop_all_nodes_has_the_same_number_on_every_release() {
    let room = Room::new("released-order").await;
    let (new, old) = (room.store(), &room.hand);
    new.order_cluster_stop("ops", "rack moves", LIMIT).await.expect("an order");
    let (data, stat) = old.get_data(CLUSTER_STOP).await.expect("the order");
    assert_eq!(exchange(&room, &identity(1)).await.cluster_stop.map(|order| order.number), Some(stat.czxid));
    let order: serde_json::Value = serde_json::from_slice(&data).expect("JSON");
    assert_eq!((&order["v"], &order["by"], &order["because"]), (&1.into(), &"ops".into(), &"rack moves".into()));

    // The other release replaces the order, and withdraws it.
    let mut ordering = old.new_multi_writer();
    ordering.add_delete(CLUSTER_STOP, Some(stat.version)).expect("a path");
    let line = br#"{"because":"a test","by":"ada","since":"2026-01-01T02:00:00Z","v":1}"#;
    ordering.add_create(CLUSTER_STOP, line, &PERSISTENT).expect("a path");
    ordering.commit().await.expect("another order");
    let order = exchange(&room, &identity(1)).await.cluster_stop.expect("an order");
    assert_eq!(order.number, room.stat(CLUSTER_STOP).await.expect("the order").czxid);
    assert_eq!(order.text, "requested by ada, since 2026-01-01T02:00:00Z: a test");
    old.delete(CLUSTER_STOP, None).await.expect("withdrawn");
    assert_eq!(exchange(&room, &identity(1)).await.cluster_stop, None);
    assert_eq!(new.withdraw_cluster_stop(LIMIT).await, Ok(false));
}

#[tokio::test]
async fn the_lock_of_another_release_is_respected_and_written_on_its_version() {
    let room = Room::new("released-lock").await;
    let (new, old) = (room.store(), &room.hand);
    old.create(HOME, b"", &PERSISTENT).await.expect("the parent");
    old.create(LOCK, b"", &PERSISTENT).await.expect("the lock");
    let line = br#"{"holders":[{"boot":"b","by":"kafka-node","machine":"machine1","node":"kafkanode1","reason":"reboot","roll":"","since":"2026-01-01T02:00:00Z"}],"slots":1,"v":1}"#;
    old.set_data(LOCK, line, Some(0)).await.expect("the lock");
    let taken = TokenOutcome::Taken("kafkanode1 (reboot, since 2026-01-01T02:00:00Z)".to_owned());
    assert_eq!(new.take_lock(&identity(2), "reboot", "", LIMIT).await, taken);
    assert_eq!(exchange(&room, &identity(1)).await.lock, LockSeen::Ours);
    new.release_lock(&identity(1), LIMIT).await.expect("a release");
    let (data, stat) = old.get_data(LOCK).await.expect("the lock");
    assert_eq!((data.as_slice(), stat.version), (&br#"{"holders":[],"slots":1,"v":1}"#[..], 2));
}
