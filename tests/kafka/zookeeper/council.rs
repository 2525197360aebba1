//! The data that supervisors share, as one read returns it: presence and its age, the age of the lock, the next step of
//! the roll, and orders to stop all nodes.

use std::time::Duration;

use kafka_node::apply::document::ApplyDoc;
use kafka_node::cluster::documents::identity::NodeIdentity;
use kafka_node::cluster::documents::roll::RollDoc;
use kafka_node::cluster::store::Store;
use kafka_node::model::{
    Caution, LockSeen, NodeFacts, NodeName, Presence, RollTask, RollVerb, SharedOutcome, SharedState, StepNote,
    StepResult, TokenOutcome,
};
use kafka_node::upgrade::stages::document::UpgradeDoc;

use super::ensemble::{LIMIT, Mortal, Room, store, until};
use super::lock::{LOCK, identity};
use super::proxy::{MULTI, Proxy, SET_DATA};

const PRESENCE: &str = "/kafka-node/nodes/kafkanode1";
const NODES: &str = "/kafka-node/nodes";

fn well() -> Presence {
    Presence {
        healthy: true,
        status: "serving; in sync".to_owned(),
        powers_off: false,
        session: None,
        silent: Vec::new(),
        is_steady: false,
        is_relapsing: false,
        watchdog_off: None,
        facts: None,
    }
}

fn unwell() -> Presence {
    Presence {
        healthy: false,
        status: "waiting for kafkanode2".to_owned(),
        powers_off: false,
        session: None,
        silent: Vec::new(),
        is_steady: false,
        is_relapsing: false,
        watchdog_off: None,
        facts: None,
    }
}

async fn exchange(session: &Store, identity: &NodeIdentity, presence: &Presence) -> SharedState {
    match session.exchange::<UpgradeDoc, ApplyDoc>(identity, presence, LIMIT).await {
        SharedOutcome::Seen(council) => council,
        SharedOutcome::Unread(reason) => panic!("unread: {reason}"),
    }
}

#[tokio::test]
async fn a_presence_is_written_when_it_changes_and_never_else() {
    let room = Room::new("presence").await;
    let proxy = Proxy::new(room.server).await;
    let session = store(format!("{}{}", proxy.address, room.chroot));
    let seen = exchange(&session, &identity(1), &well()).await;
    assert_eq!(
        seen,
        SharedState {
            lock: LockSeen::Free,
            roll: RollTask::Rest,
            cluster_stop: None,
            witnesses: Vec::new(),
            upgrade: None,
            change: None,
            damaged: Vec::new(),
            awaited: Vec::new(),
            stopped: None,
            unsigned: Vec::new(),
            is_applied: false,
            is_braked: false,
            roll_seen: Box::default(),
            actions_off: Vec::new(),
            are_switches_unsigned: true,
            watchdog_off: None,
        }
    );
    let first = room.stat(PRESENCE).await.expect("a presence");
    assert_ne!(first.ephemeral_owner, 0);
    let (writes, answers) = ((proxy.passed(SET_DATA), proxy.passed(MULTI)), proxy.answered());
    for _ in 0..3 {
        exchange(&session, &identity(1), &well()).await;
    }
    assert_eq!(room.stat(PRESENCE).await, Some(first));
    assert_eq!((proxy.passed(SET_DATA), proxy.passed(MULTI)), writes);
    // A read consists of ten requests. One of the replies may belong to a ping.
    assert!((30..=31).contains(&(proxy.answered() - answers)), "{} answers", proxy.answered() - answers);
    exchange(&session, &identity(1), &unwell()).await;
    let changed = room.stat(PRESENCE).await.expect("a presence");
    assert_eq!((changed.czxid, changed.version), (first.czxid, 1));
    let (data, _) = room.hand.get_data(PRESENCE).await.expect("a presence");
    let line = String::from_utf8(data).expect("text");
    assert!(line.contains(r#""well":false"#) && line.contains(r#""machine":"machine1""#), "{line}");
}

#[tokio::test]
async fn facts_are_written_when_they_change_and_do_not_touch_the_presence() {
    const FACTS: &str = "/kafka-node/nodes/.facts-kafkanode1";
    let room = Room::new("presence-facts").await;
    let (session, next) = (room.store(), room.store());
    let facts = |free| NodeFacts {
        kafka_release: Some("3.9.1".to_owned()),
        disk_free_percent: Some(free),
        ..NodeFacts::default()
    };
    let with = |free| Presence { facts: Some(Box::new(facts(free))), ..well() };
    let seen = async || -> Vec<NodeFacts> {
        let online = next.presences(LIMIT).await.expect("the presences");
        online.into_iter().map(|node| NodeFacts { keys: None, ..node.expect("a presence").facts }).collect()
    };
    exchange(&session, &identity(1), &well()).await;
    let presence = room.stat(PRESENCE).await;
    assert_eq!(seen().await, [NodeFacts::default()]);
    for free in [42, 42, 41, 41] {
        exchange(&session, &identity(1), &with(free)).await;
        assert_eq!(seen().await, [facts(free)]);
    }
    assert_eq!(room.stat(FACTS).await.map(|stat| stat.version), Some(1));
    assert_eq!(room.stat(PRESENCE).await, presence);
    // An earlier release takes over while the old session still exists.
    exchange(&next, &identity(1), &well()).await;
    assert_eq!(seen().await, [NodeFacts::default()]);
}

#[tokio::test]
async fn a_presence_goes_with_its_session_and_one_that_was_left_is_replaced() {
    let room = Room::new("presence-left").await;
    let (left, next) = (room.store(), room.store());
    exchange(&left, &identity(1), &well()).await;
    let first = room.stat(PRESENCE).await.expect("a presence");
    // The session is not closed, so the ephemeral node remains until the session expires.
    drop(left);
    exchange(&next, &identity(1), &well()).await;
    let second = room.stat(PRESENCE).await.expect("a presence");
    assert_ne!(second.ephemeral_owner, first.ephemeral_owner);
    assert!(second.czxid > first.czxid, "its age begins anew");
    next.close().await;
    until("the presence is gone", async || room.stat(PRESENCE).await.is_none()).await;
    assert_eq!(room.store().presences(LIMIT).await, Ok(vec![]));
}

#[tokio::test]
async fn a_look_without_an_answer_costs_neither_the_session_nor_the_age() {
    let room = Room::new("presence-look").await;
    let proxy = Proxy::new(room.server).await;
    let session = store(format!("{}{}", proxy.address, room.chroot));
    exchange(&session, &identity(1), &well()).await;
    let before = room.stat(PRESENCE).await.expect("a presence");
    proxy.set_open(false);
    let short = Duration::from_millis(200);
    until("the crate has lost the server and looks for another", async || proxy.refused() > 1).await;
    for _ in 0..5 {
        let unread = session.exchange::<UpgradeDoc, ApplyDoc>(&identity(1), &well(), short).await;
        assert!(matches!(unread, SharedOutcome::Unread(_)), "{unread:?}");
    }
    proxy.set_open(true);
    until("it is seen again", async || {
        matches!(session.exchange::<UpgradeDoc, ApplyDoc>(&identity(1), &well(), LIMIT).await, SharedOutcome::Seen(_))
    })
    .await;
    assert_eq!(room.stat(PRESENCE).await, Some(before));
}

#[tokio::test]
async fn a_session_that_is_over_is_made_anew() {
    let mut server = Mortal::new();
    let session = store(server.address.to_string());
    exchange(&session, &identity(1), &well()).await;
    // The server has no earlier sessions, and reports each of them as expired.
    server.forget_all();
    until("it is seen again", async || {
        matches!(session.exchange::<UpgradeDoc, ApplyDoc>(&identity(1), &well(), LIMIT).await, SharedOutcome::Seen(_))
    })
    .await;
    let present = session.presences(LIMIT).await.expect("an answer");
    assert!(matches!(&present[..], [Ok(one)] if one.node == identity(1).node), "{present:?}");
}

#[tokio::test]
async fn presences_are_read_with_their_ages_and_leave_nothing_behind() {
    let room = Room::new("presences").await;
    let (one, two) = (room.store(), room.store());
    exchange(&one, &identity(1), &well()).await;
    exchange(&two, &identity(2), &unwell()).await;
    let reader = room.store();
    let long = Duration::from_millis(120);
    let mut last = Vec::new();
    until("the first has stood for 120 ms", async || {
        let present = reader.presences(LIMIT).await.expect("an answer");
        matches!(&present[0], Ok(one) if one.seen.lasting >= long)
    })
    .await;
    for one in reader.presences(LIMIT).await.expect("an answer") {
        last.push(one.expect("a presence"));
    }
    assert_eq!(last.len(), 2);
    assert!(last[0].seen.lasting >= last[1].seen.lasting, "{last:#?}");
    assert!(last[0].seen.lasting < LIMIT, "{last:#?}");
    assert_eq!((last[0].seen.healthy, last[1].seen.healthy), (true, false));
    assert_eq!((last[1].machine.as_str(), last[1].seen.status.as_str()), ("machine2", "waiting for kafkanode2"));
    room.hand.set_data(PRESENCE, b"invalid", None).await.expect("a meddler");
    let words = reader.presences(LIMIT).await.expect("an answer").swap_remove(0).expect_err("invalid");
    assert!(words.contains("kafkanode1"), "{words}");
    exchange(&one, &identity(1), &well()).await;
    assert!(reader.presences(LIMIT).await.expect("an answer").iter().all(Result::is_ok), "written again");
    let mut names = room.hand.list_children(NODES).await.expect("the nodes");
    names.sort();
    assert_eq!(names, ["kafkanode1", "kafkanode2"], "the clock leaves nothing");
}

#[tokio::test]
async fn each_sees_whose_the_lock_is_in_whatever_boot() {
    let room = Room::new("council-lock").await;
    let (one, two) = (room.store(), room.store());
    exchange(&one, &identity(1), &well()).await;
    assert_eq!(one.take_lock(&identity(1), "reboot", "r7", LIMIT).await, TokenOutcome::Held);
    assert_eq!(exchange(&two, &identity(2), &well()).await.lock, LockSeen::Theirs);
    let next_boot = NodeIdentity { boot: "boot-2".to_owned(), ..identity(1) };
    for identity in [identity(1), next_boot] {
        assert_eq!(exchange(&one, &identity, &well()).await.lock, LockSeen::Ours);
    }
    one.release_lock(&identity(1), LIMIT).await.expect("a release");
    assert_eq!(exchange(&two, &identity(2), &well()).await.lock, LockSeen::Free);
    room.hand.set_data(LOCK, b"invalid", None).await.expect("a meddler");
    assert_eq!(exchange(&two, &identity(2), &well()).await.lock, LockSeen::Theirs, "a damaged lock is not free");
}

#[tokio::test]
async fn each_sees_its_turn_of_the_roll() {
    let room = Room::new("council-roll").await;
    let (one, two) = (room.store(), room.store());
    let order = [1, 2].map(|n| NodeName::new(format!("kafkanode{n}"))).to_vec();
    let roll = RollDoc::plan("r1", RollVerb::Reboot, "ops", "", "2026-01-01T00:00:00Z", order);
    one.begin_roll(roll, LIMIT).await.expect("a roll");
    let (id, verb) = ("r1".to_owned(), RollVerb::Reboot);
    assert_eq!(
        exchange(&one, &identity(1), &well()).await.roll,
        RollTask::Begin { id: id.clone(), verb, services: Vec::new() }
    );
    assert_eq!(exchange(&two, &identity(2), &well()).await.roll, RollTask::Rest);
    one.mark_roll(&identity(1), "r1", &StepResult::Began, &StepNote::default(), LIMIT).await;
    let booted = NodeIdentity { boot: "boot-2".to_owned(), ..identity(1) };
    let finish = RollTask::Finish {
        id: id.clone(),
        verb,
        this_boot: false,
        this_life: false,
        tries: 1,
        new_runs_from: None,
        caution: Caution::Brief,
        services: Vec::new(),
    };
    assert_eq!(exchange(&one, &booted, &well()).await.roll, finish);
    one.mark_roll(&booted, "r1", &StepResult::Done, &StepNote::default(), LIMIT).await;
    assert_eq!(exchange(&one, &booted, &well()).await.roll, RollTask::Rest);
    assert_eq!(exchange(&two, &identity(2), &well()).await.roll, RollTask::Begin { id, verb, services: Vec::new() });
}

#[tokio::test]
async fn every_order_to_stop_all_nodes_has_a_number_of_its_own() {
    let room = Room::new("power-down").await;
    let session = room.store();
    assert_eq!(session.withdraw_cluster_stop(LIMIT).await, Ok(false));
    assert_eq!(exchange(&session, &identity(1), &well()).await.cluster_stop, None);
    let mut numbers = Vec::new();
    for because in ["rack moves", "again"] {
        let words = session.order_cluster_stop("ops\u{1b}", because, LIMIT).await.expect("an order");
        assert!(
            words.starts_with("requested by ops?, since 20") && words.ends_with(&format!("Z: {because}")),
            "{words}"
        );
        let order = exchange(&session, &identity(1), &well()).await.cluster_stop.expect("an order");
        assert_eq!(order.text, words);
        numbers.push(order.number);
    }
    assert!(numbers[0] < numbers[1], "{numbers:?}");
    assert_eq!(session.withdraw_cluster_stop(LIMIT).await, Ok(true));
    assert_eq!(exchange(&session, &identity(1), &well()).await.cluster_stop, None);
}
