//! What holds up an upgrade must reach the operator: a dual write that stands still, and a task that fails.

use kafka_node::apply::document::ApplyDoc;
use kafka_node::cluster::safety::snapshot::read_snapshot;
use kafka_node::cluster::store::{Procedure, Store};
use kafka_node::config::Config;
use kafka_node::model::{Awaited, MigrationPhase, NodeFacts, Presence, Release, WorkKind, WorkTask};
use kafka_node::upgrade::stages::document::{Upgrade, UpgradeDoc};
use kafka_node::upgrade::stages::stage::target;
use kafka_node::upgrade::work::{execute, recall};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use zookeeper_client::{Acls, CreateMode};

use super::ensemble::{LIMIT, Room, until};
use super::lock::identity;
use super::proxy::Proxy;
use super::repair::seen;

/// Controller 2 leads in epoch 1, and has decided everything before offset 19.
const LEADER: &[u8] = include_bytes!("../../processes/probes/quorum-leader-4.4.0.bin");
const NODES: &str = "kafka.advertised = 'address'\n\
                     [[node]]\nname = 'a'\nid = 11\naddress = '127.0.98.11'\n\
                     [[node]]\nname = 'b'\nid = 12\ncontroller_id = 2\naddress = '127.0.98.12'\n";

fn read(node: &str, keys: &str) -> Config {
    crate::keyed::config(&format!("{keys}\n{NODES}"), node)
}

fn with_zookeeper(node: &str, room: &Room) -> Config {
    read(node, &format!("zookeeper.connect = '{}'", room.connect_string()))
}

async fn lead(listener: TcpListener) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let Ok(length) = stream.read_u32().await else { continue };
        if stream.read_exact(&mut vec![0; length as usize]).await.is_ok() {
            let _ = stream.write_all(LEADER).await;
        }
    }
}

#[tokio::test]
async fn while_the_dual_write_stands_still_only_the_active_controller_may_restart() {
    let room = Room::new("dual-write").await;
    tokio::spawn(lead(TcpListener::bind("127.0.98.12:9093").await.expect("the port of the controller")));
    room.hand.mkdir("/migration", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.expect("a znode");
    for (node, offset, is_reported) in [("a", 18, false), ("a", 17, true), ("b", 17, false)] {
        let written =
            format!(r#"{{"kraft_metadata_offset":{offset},"kraft_metadata_epoch":1,"kraft_controller_epoch":1}}"#);
        room.hand.set_data("/migration", written.as_bytes(), None).await.expect("written");
        let config =
            Config::in_migration(MigrationPhase::Copying, with_zookeeper(node, &room), read(node, "cluster.id = 'c'"));
        let unread = read_snapshot(&config, LIMIT).await.unread;
        let has_advice = unread.iter().any(|text| text.ends_with("run on b: systemctl restart kafka-node"));
        assert_eq!(has_advice, is_reported, "{node} at offset {offset}: {unread:#?}");
    }
}

#[tokio::test]
async fn the_error_of_a_task_is_stored_for_the_status() {
    let room = Room::new("obstacle").await;
    let (store, runs) = (room.store(), Release { kafka: "2.6.0".to_owned(), ..Release::default() });
    let nodes = ["a", "b"].map(|node| (node.to_owned(), runs.clone())).into();
    let mut upgrade = Upgrade::plan(target("3.9.1", &[runs]), nodes, false, 0).started("u1", "", "");
    upgrade.nodes.iter_mut().for_each(|node| node.prepared = true);
    let doc = UpgradeDoc { check: None, upgrade: Some(upgrade) };
    store.edit(LIMIT, |_: &UpgradeDoc| Ok(doc.clone())).await.expect("stored");
    let error = execute::work::<ApplyDoc>(&with_zookeeper("a", &room), None).await.expect_err("no broker runs");
    let upgrade = store.read::<UpgradeDoc>(LIMIT).await.expect("the document").upgrade.expect("the upgrade");
    let obstacle = upgrade.flow.obstacle.unwrap_or_else(|| panic!("not stored: {error}"));
    assert!(obstacle.node == "a" && obstacle.reason.contains("cannot be read completely"), "{obstacle:?}");
}

#[tokio::test]
async fn a_node_that_comes_too_late_to_complete_a_step_does_not_skip_the_soak_time() {
    const DAY: u64 = 86_400;
    let room = Room::new("soak").await;
    let runs = Release { kafka: "2.6.0".to_owned(), protocol: Some("2.6".to_owned()), migration: None };
    let store = room.store();
    let nodes = ["a", "b"].map(|node| (node.to_owned(), runs.clone())).into();
    let planned = Upgrade::plan(target("3.9.1", &[runs]), nodes, false, DAY);
    let mut upgrade = planned.started("u1", "", "");
    upgrade.done = 1;
    upgrade.nodes.iter_mut().for_each(|node| node.prepared = true);
    assert!(upgrade.soaks(None), "{upgrade:?}");
    let doc = UpgradeDoc { check: None, upgrade: Some(upgrade) };
    store.edit(LIMIT, |_: &UpgradeDoc| Ok(doc.clone())).await.expect("stored");
    let config = with_zookeeper("a", &room);
    let late = WorkTask { work: WorkKind::Complete, id: "u1.1".to_owned(), after_seconds: 0 };
    assert_eq!(execute::work::<ApplyDoc>(&config, Some(&late)).await, Ok(Default::default()));
    let soaked = WorkTask { work: WorkKind::Begin, id: "u1.2".to_owned(), after_seconds: DAY };
    let error = execute::work::<ApplyDoc>(&config, Some(&soaked)).await.expect_err("no broker runs");
    assert!(error.starts_with("cannot start the step"), "{error}");
}

#[tokio::test]
async fn a_node_that_only_reports_keeps_the_timer_of_another_from_raising_the_protocol() {
    const DAY: u64 = 86_400;
    let room = Room::new("withheld").await;
    let runs = Release { kafka: "2.6.0".to_owned(), protocol: Some("2.6".to_owned()), migration: None };
    let nodes = ["a", "kafkanode2"].map(|node| (node.to_owned(), runs.clone())).into();
    let mut upgrade = Upgrade::plan(target("3.9.1", &[runs]), nodes, false, DAY).started("u1", "", "");
    upgrade.done = 1;
    upgrade.nodes.iter_mut().for_each(|node| node.prepared = true);
    let doc = UpgradeDoc { check: None, upgrade: Some(upgrade) };
    let store = room.store();
    store.edit(LIMIT, |_: &UpgradeDoc| Ok(doc.clone())).await.expect("stored");

    let facts = NodeFacts { withholds_finish: true, ..NodeFacts::default() };
    let presence = Presence { facts: Some(Box::new(facts)), ..Presence::default() };
    store.exchange::<UpgradeDoc, ApplyDoc>(&identity(2), &presence, LIMIT).await;
    assert_eq!(seen(&store, &identity(2)).await.awaited, [], "the soak time is not over");
    let soaked = WorkTask { work: WorkKind::Begin, id: "u1.2".to_owned(), after_seconds: DAY };
    let outcome = execute::work::<ApplyDoc>(&with_zookeeper("a", &room), Some(&soaked)).await.expect("no step begins");
    assert!(matches!(outcome.finish, Some((kafka_node::model::ActionMode::Reports, _))), "{outcome:?}");
    assert_eq!(seen(&store, &identity(2)).await.awaited, [Awaited::FinishWithheld]);
}

#[tokio::test]
async fn a_node_learns_its_release_although_zookeeper_has_an_election() {
    let room = Room::new("recall").await;
    let runs = Release { kafka: "3.9.1".to_owned(), ..Release::default() };
    let upgrade = Upgrade::plan(runs.clone(), vec![("a".to_owned(), runs.clone())], false, 0);
    let doc = UpgradeDoc { check: None, upgrade: Some(upgrade.started("u1", "", "")) };
    room.store().edit(LIMIT, |_: &UpgradeDoc| Ok(doc.clone())).await.expect("stored");
    let proxy = Proxy::new(room.server).await;
    let config = read("a", &format!("zookeeper.connect = '{}{}'", proxy.address, room.chroot));
    proxy.set_open(false);
    Store::of(&config).read::<UpgradeDoc>(LIMIT).await.expect_err("no session");
    // The first try is two more reads.
    let after_first_try = proxy.refused() * 3;
    let election = async {
        until("a second try", || async { proxy.refused() > after_first_try }).await;
        proxy.set_open(true);
    };
    let (release, ()) = tokio::join!(recall::from_cluster(&config, LIMIT), election);
    assert_eq!(release, Some(runs));
}

#[tokio::test]
async fn a_listener_learns_of_a_new_document_and_of_each_change() {
    let room = Room::new("listen").await;
    let listening = room.store();
    listening.read::<ApplyDoc>(LIMIT).await.expect("a session");
    let (sender, mut versions) = tokio::sync::watch::channel(ApplyDoc::default());
    let listener = move |_: &str, text: &[u8]| drop(sender.send(ApplyDoc::parse(text).expect("a document")));
    listening.listen(&[ApplyDoc::PATH], std::sync::Arc::new(listener)).await;
    for node in ["a", "b", "c"] {
        let doc = ApplyDoc { left: vec![node.to_owned()], ..ApplyDoc::default() };
        room.store().edit(LIMIT, |_| Ok(doc.clone())).await.expect("stored");
        tokio::time::timeout(LIMIT * 6, versions.wait_for(|it| *it == doc)).await.expect(node).expect("the listener");
    }
}
