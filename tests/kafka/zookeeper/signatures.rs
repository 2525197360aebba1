//! Orders in znodes that no node with the key has written, and what the commands do about them.

use std::fs;

use kafka_node::apply::document::ApplyDoc;
use kafka_node::cluster::documents::roll::RollDoc;
use kafka_node::cluster::store::{Procedure, Store, Trust};
use kafka_node::model::documents::{ROLL, UPGRADE, WATCHDOG};
use kafka_node::model::{
    ALL_POWER_OFF, ActionOff, Binds, NodeFacts, NodeName, OffScope, Presence, Release, RollTask, RollVerb,
    SharedOutcome, SharedState, Switches, WatchdogOff,
};
use kafka_node::upgrade::stages::document::{Upgrade, UpgradeDoc};

use super::ensemble::{LIMIT, Room};
use super::lock::identity;
use super::repair::{Machine, ORDER, overwrite, seen};

fn reboot() -> RollDoc {
    RollDoc::plan("r1", RollVerb::Reboot, "root on kafkanode1", "", "", vec![NodeName::new("kafkanode1")])
}

/// As a node that has just started. No session outlasts a command, during which this thread sends nothing.
async fn state(room: &Room) -> SharedState {
    let store = room.store();
    let state = seen(&store, &identity(1)).await;
    store.close().await;
    state
}

#[tokio::test]
async fn a_true_order_counts_for_nothing_when_it_is_written_again() {
    let room = Room::new("order-again").await;
    let (store, machine) = (room.store(), Machine::new(&room));
    store.begin_roll(reboot(), LIMIT).await.expect("a roll");
    store.order_cluster_stop("ops", "rack moves", LIMIT).await.expect("an order");
    let first = state(&room).await;
    assert!(first.roll != RollTask::Rest && first.cluster_stop.is_some_and(|it| it.binds == Binds::All));

    for path in [ROLL, ORDER] {
        let (text, _) = room.hand.get_data(path).await.expect("the order");
        room.hand.delete(path, None).await.expect("deleted");
        overwrite(&room, path, &text).await;
    }
    let later = state(&room).await;
    assert_eq!((later.roll, later.cluster_stop.map(|it| it.binds)), (RollTask::Rest, Some(Binds::Nobody)));
    assert_eq!(later.unsigned.iter().filter(|it| it.contains("altered or copied")).count(), 2, "{:?}", later.unsigned);
    machine.check("can-reboot", 1, &[]);

    machine.check("roll reset --because forged", 0, &["no rolling restart is in progress"]);
    machine.check("stop --cluster --withdraw", 0, &["is withdrawn"]);
    assert_eq!(state(&room).await.unsigned, [""; 0]);
}

#[tokio::test]
async fn the_order_of_a_node_that_powers_off_binds_no_other_and_replaces_none_of_a_person() {
    let room = Room::new("order-power-off").await;
    let (store, machine) = (room.store(), Machine::new(&room));
    let binds = async || state(&room).await.cluster_stop.map(|it| it.binds);
    store.order_cluster_stop("kafka-node of kafkanode2", ALL_POWER_OFF, LIMIT).await.expect("an order");
    assert_eq!(binds().await, Some(Binds::PoweringOff));
    machine.check("can-reboot", 1, &[]);
    machine.check("can-reboot --powering-off", 0, &[ALL_POWER_OFF]);

    let store = room.store();
    store.order_cluster_stop("ops", "rack moves", LIMIT).await.expect("an order");
    store.order_cluster_stop("kafka-node of kafkanode2", ALL_POWER_OFF, LIMIT).await.expect("nothing to do");
    assert_eq!(binds().await, Some(Binds::All));
    machine.check("can-reboot", 0, &["the whole cluster is being stopped"]);
}

/// kafkanode2 is online with these facts for as long as the store lives.
async fn publishing(room: &Room, facts: NodeFacts) -> Store {
    let (store, presence) = (room.store(), Presence { facts: Some(Box::new(facts)), ..Presence::default() });
    let outcome = store.exchange::<UpgradeDoc, ApplyDoc>(&identity(2), &presence, LIMIT).await;
    assert!(matches!(outcome, SharedOutcome::Seen(_)), "{outcome:?}");
    store
}

#[tokio::test]
async fn the_order_to_stop_waives_the_safety_check_only_until_a_node_has_started_again() {
    let room = Room::new("order-over").await;
    let machine = Machine::new(&room);
    room.store().order_cluster_stop("ops", "rack moves", LIMIT).await.expect("an order");
    let number = state(&room).await.cluster_stop.expect("an order").number;
    for (started_after, code) in [(number - 1, 0), (number, 1)] {
        let store =
            publishing(&room, NodeFacts { started_after_stop: Some(started_after), ..NodeFacts::default() }).await;
        let other = state(&room).await.witnesses.into_iter().find(|it| it.node == identity(2).node);
        assert_eq!(other.and_then(|it| it.started_after_stop), Some(started_after));
        machine.check("can-reboot", code, &[]);
        store.close().await;
    }
}

#[tokio::test]
async fn a_new_machine_stops_a_node_that_has_seen_an_order_from_the_future() {
    let room = Room::new("order-serial").await;
    let node = publishing(&room, NodeFacts::default()).await;
    let binds = async || {
        let presence = Presence { facts: Some(Box::default()), ..Presence::default() };
        match node.exchange::<UpgradeDoc, ApplyDoc>(&identity(2), &presence, LIMIT).await {
            SharedOutcome::Seen(shared) => shared.cluster_stop.map(|it| it.binds),
            SharedOutcome::Unread(reason) => panic!("unread: {reason}"),
        }
    };
    // The first order gets the serial number of a clock that is far ahead.
    for forced in [Some(1 << 50), None] {
        let machine = room.store();
        let mut online = Vec::from_iter(machine.presences(LIMIT).await.expect("presences").into_iter().flatten());
        online[0].facts.stop_serial = forced.or(online[0].facts.stop_serial);
        machine.outrank_earlier_stops(&online).await;
        machine.order_cluster_stop("ops", "rack moves", LIMIT).await.expect("an order");
        assert_eq!(binds().await, Some(Binds::All), "{forced:?}");
        assert_eq!(machine.withdraw_cluster_stop(LIMIT).await, Ok(true));
        assert_eq!(binds().await, None);
    }
}

#[tokio::test]
async fn the_dry_run_of_a_rolling_reboot_names_a_node_that_would_only_report_it() {
    let room = Room::new("reboot-reports").await;
    let store = publishing(&room, NodeFacts { withholds_reboot: true, ..NodeFacts::default() }).await;
    Machine::new(&room).check("roll reboot --dry-run", 1, &["ordered-reboot only reports on kafkanode2"]);
    store.close().await;
}

#[tokio::test]
async fn work_without_a_signature_is_paused_without_the_key_and_continues_only_after_its_adoption() {
    let room = Room::new("order-adopted").await;
    let machine = Machine::new(&room);
    let release = |kafka: &str| Release { kafka: kafka.to_owned(), protocol: Some("2.6".to_owned()), migration: None };
    let upgrade = Upgrade::plan(release("3.9.1"), vec![("kafkanode1".to_owned(), release("2.6.0"))], false, 60);
    let doc = UpgradeDoc { check: None, upgrade: Some(upgrade.started("u1", "ada", "")) };
    overwrite(&room, UPGRADE, doc.render().as_bytes()).await;
    let has_task = async || state(&room).await.upgrade.is_some_and(|it| it.task.is_some());
    assert!(!has_task().await);

    let key = fs::read(machine.key()).expect("the key");
    fs::remove_file(machine.key()).expect("removed");
    for command in ["roll restart", "apply --yes", "upgrade --to 3.9.1", "stop --cluster --because x", "key adopt"] {
        machine.check(command, 1, &["key-missing", "run kafka-node key create on one node"]);
    }
    machine.check("upgrade pause", 0, &["paused by ada", "warning: ", "kafka-node key adopt"]);

    // Neither a pause nor a resume with the key may sign what a stranger has written.
    fs::write(machine.key(), key).expect("written");
    let lenient = room.store().trusting(Trust::Any);
    lenient.edit(LIMIT, |_: &UpgradeDoc| Ok(doc.clone())).await.expect("it runs again");
    machine.check("upgrade pause", 0, &["warning: "]);
    machine.check("upgrade resume --yes", 69, &["kafka-node key adopt"]);
    machine.check("key adopt", 2, &["Kafka 3.9.1", "--yes"]);
    assert_eq!(state(&room).await.unsigned.len(), 1);

    machine.check("key adopt --yes", 0, &["the nodes follow this work"]);
    machine.check("key adopt --yes", 0, &["no unfinished work"]);
    machine.check("upgrade resume --yes", 0, &[]);
    assert!(state(&room).await.upgrade.is_some_and(|it| it.task.is_some()));
}

#[tokio::test]
async fn a_command_does_not_sign_that_a_client_has_removed_a_switch() {
    let room = Room::new("switch-removed").await;
    let [by, because, since] = ["ada", "test", "2026-01-01T00:00:00Z"].map(str::to_owned);
    let off = WatchdogOff { by, because, since, until: None, scope: OffScope::Cluster };
    let withheld = [ActionOff { action: "finish-upgrade".to_owned(), off: off.clone() }];
    let mut known = Switches::default();
    known.follow_actions_of_cluster(&withheld, "");
    overwrite(&room, WATCHDOG, br#"{"v":1,"off":null}"#).await;
    assert!(state(&room).await.are_switches_unsigned);

    room.store().set_watchdog(Some(off), &known, LIMIT).await.expect("switched");
    let signed = state(&room).await;
    assert_eq!((signed.are_switches_unsigned, signed.actions_off), (false, withheld.into()));
}
