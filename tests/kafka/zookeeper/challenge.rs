//! Challenges: how one supervisor finds out through ZooKeeper whether another one is alive.

use std::sync::Arc;

use kafka_node::apply::document::ApplyDoc;
use kafka_node::client::zookeeper::session::ZooKeeperSession;
use kafka_node::model::{ChallengeOutcome, NodeName, Presence, SharedOutcome};
use kafka_node::upgrade::stages::document::UpgradeDoc;

use super::ensemble::{LIMIT, Room, until};
use super::lock::identity;
use super::proxy::{Proxy, SET_DATA};

const ALIVE: &str = "/kafka-node/alive/kafkanode1";

fn node() -> NodeName {
    identity(1).node
}

/// The supervisor of the node, which has published its presence but takes no challenges yet.
async fn present(session: ZooKeeperSession) -> Arc<ZooKeeperSession> {
    let session = Arc::new(session);
    let outcome = super::ensemble::store_in(Arc::clone(&session))
        .exchange::<UpgradeDoc, ApplyDoc>(&identity(1), &Presence::default(), LIMIT)
        .await;
    assert!(matches!(outcome, SharedOutcome::Seen(_)), "{outcome:?}");
    session
}

async fn take_challenges(room: &Room, supervisor: &ZooKeeperSession) {
    supervisor.answer_challenges(&node()).await;
    let presence = room.owner("/kafka-node/nodes/kafkanode1").await;
    until("the supervisor takes challenges", || async { room.owner(ALIVE).await == presence }).await;
}

async fn open(challenger: &ZooKeeperSession) -> i64 {
    match challenger.challenge(&node(), LIMIT).await {
        ChallengeOutcome::Open(number) => number,
        other => panic!("{other:?}"),
    }
}

async fn expect_answer(challenger: &ZooKeeperSession) {
    let first = open(challenger).await;
    until("the challenge is answered", || async { open(challenger).await != first }).await;
}

#[tokio::test]
async fn a_living_supervisor_answers_each_challenge_until_it_closes_its_session() {
    let room = Room::new("challenge-answered").await;
    let challenger = room.session();
    assert_eq!(challenger.challenge(&node(), LIMIT).await, ChallengeOutcome::Absent);
    let supervisor = present(room.session()).await;
    assert_eq!(challenger.challenge(&node(), LIMIT).await, ChallengeOutcome::Unsupported, "it has only just started");
    take_challenges(&room, &supervisor).await;
    for _ in 0..3 {
        expect_answer(&challenger).await;
    }
    supervisor.close().await;
    assert_eq!(challenger.challenge(&node(), LIMIT).await, ChallengeOutcome::Absent);
    assert_eq!(room.stat(ALIVE).await, None);
}

#[tokio::test]
async fn a_challenge_stays_open_for_all_challengers_until_its_answer_arrives() {
    let room = Room::new("challenge-open").await;
    let proxy = Proxy::new(room.server).await;
    let supervisor = present(ZooKeeperSession::new(format!("{}{}", proxy.address, room.chroot))).await;
    take_challenges(&room, &supervisor).await;
    let (first, second, mut answer) = (room.session(), room.session(), proxy.hold(SET_DATA));
    let number = open(&first).await;
    answer.arrived().await;
    assert_eq!((open(&first).await, open(&second).await), (number, number));
    answer.pass();
    until("the answer counts", || async { open(&second).await != number }).await;
}

#[tokio::test]
async fn a_supervisor_answers_after_it_has_reconnected() {
    let room = Room::new("challenge-reconnect").await;
    let proxy = Proxy::new(room.server).await;
    let supervisor = present(ZooKeeperSession::new(format!("{}{}", proxy.address, room.chroot))).await;
    take_challenges(&room, &supervisor).await;
    proxy.set_open(false);
    until("the supervisor has lost its connection", || async { proxy.refused() > 0 }).await;
    let challenger = room.session();
    let number = open(&challenger).await;
    assert_eq!(open(&challenger).await, number);
    proxy.set_open(true);
    until("the challenge is answered", || async { open(&challenger).await != number }).await;
}

#[tokio::test]
async fn the_znode_of_an_earlier_supervisor_proves_nothing_and_is_replaced() {
    let room = Room::new("challenge-left").await;
    let proxy = Proxy::new(room.server).await;
    let crashed = present(ZooKeeperSession::new(format!("{}{}", proxy.address, room.chroot))).await;
    take_challenges(&room, &crashed).await;
    proxy.set_open(false);
    let (next, challenger) = (present(room.session()).await, room.session());
    assert_eq!(challenger.challenge(&node(), LIMIT).await, ChallengeOutcome::Unsupported);
    take_challenges(&room, &next).await;
    expect_answer(&challenger).await;

    let cut_off = ZooKeeperSession::new(format!("{}{}", proxy.address, room.chroot));
    assert_eq!(cut_off.challenge(&node(), LIMIT).await, ChallengeOutcome::Undelivered);
}
