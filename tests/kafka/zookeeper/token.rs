//! The restart token: it has one holder at a time, until the holder releases it or its session ends.

use std::time::{Duration, Instant};

use kafka_node::model::{NodeName, TokenOutcome};

use super::ensemble::{LIMIT, Room, store, until};
use super::proxy::{MULTI, Proxy};

const TOKEN: &str = "/kafka-node/restart";

fn node(n: u32) -> NodeName {
    NodeName::new(format!("kafkanode{n}"))
}

#[tokio::test]
async fn one_node_has_the_token_and_the_other_hears_its_name() {
    let room = Room::new("token-taken").await;
    let (one, two) = (room.store(), room.store());
    assert_eq!(one.take_token(&node(1), "it hangs", LIMIT).await, TokenOutcome::Held);
    assert_eq!(one.take_token(&node(1), "it hangs", LIMIT).await, TokenOutcome::Held, "again");
    assert_eq!(two.take_token(&node(2), "it hangs too", LIMIT).await, TokenOutcome::Taken("kafkanode1".into()));
    let (data, _) = room.hand.get_data(TOKEN).await.expect("the token");
    let line = String::from_utf8(data).expect("text");
    assert!(line.contains(r#""node":"kafkanode1""#) && line.contains(r#""reason":"it hangs""#), "{line}");
    // Releasing a token that another node holds has no effect.
    assert_eq!(two.release_token(&node(2), LIMIT).await, Ok(()));
    assert!(room.owner(TOKEN).await.is_some());
    assert_eq!(one.release_token(&node(1), LIMIT).await, Ok(()));
    assert_eq!(room.owner(TOKEN).await, None);
    assert_eq!(one.release_token(&node(1), LIMIT).await, Ok(()), "again");
    assert_eq!(two.take_token(&node(2), "it hangs too", LIMIT).await, TokenOutcome::Held);
}

#[tokio::test]
async fn what_an_older_session_of_the_same_node_took_is_replaced_and_given_back() {
    let room = Room::new("token-older").await;
    let (older, newer) = (room.store(), room.store());
    assert_eq!(older.take_token(&node(1), "it hangs", LIMIT).await, TokenOutcome::Held);
    let before = room.owner(TOKEN).await;
    assert_eq!(newer.take_token(&node(1), "it hangs still", LIMIT).await, TokenOutcome::Held);
    assert_ne!(room.owner(TOKEN).await, before);
    assert_eq!(older.release_token(&node(1), LIMIT).await, Ok(()), "by the name, through whatever session");
    assert_eq!(room.owner(TOKEN).await, None);
}

#[tokio::test]
async fn the_token_ends_with_its_session() {
    let room = Room::new("token-ends").await;
    let (one, two) = (room.store(), room.store());
    assert_eq!(one.take_token(&node(1), "it hangs", LIMIT).await, TokenOutcome::Held);
    let begin = Instant::now();
    one.close().await;
    until("the token is gone", async || room.owner(TOKEN).await.is_none()).await;
    assert!(begin.elapsed() < Duration::from_secs(8), "it was left to the expiry of the session, 10 s");
    assert_eq!(two.take_token(&node(2), "it hangs", LIMIT).await, TokenOutcome::Held);
}

#[tokio::test]
async fn a_token_that_was_taken_meanwhile_is_not_replaced() {
    let room = Room::new("token-meanwhile").await;
    let (older, other) = (room.store(), room.store());
    let proxy = Proxy::new(room.server).await;
    let newer = store(format!("{}{}", proxy.address, room.chroot));
    assert_eq!(older.take_token(&node(1), "it hangs", LIMIT).await, TokenOutcome::Held);
    let mut held = proxy.hold(MULTI);
    let (reason, second) = ("it hangs", node(2));
    let meanwhile = async {
        held.arrived().await;
        older.close().await;
        until("the older token is gone", async || room.owner(TOKEN).await.is_none()).await;
        assert_eq!(other.take_token(&second, reason, LIMIT).await, TokenOutcome::Held);
        held.pass();
    };
    let first = node(1);
    let (outcome, ()) = tokio::join!(newer.take_token(&first, reason, LIMIT), meanwhile);
    assert_eq!(outcome, TokenOutcome::Taken("kafkanode2".into()));
    assert_eq!(other.take_token(&second, reason, LIMIT).await, TokenOutcome::Held, "still");
}

#[tokio::test]
async fn two_that_take_it_at_once_never_both_have_it() {
    let room = Room::new("token-at-once").await;
    let sessions = [room.store(), room.store()];
    let nodes = [node(1), node(2)];
    for round in 0..10 {
        let (one, two) = tokio::join!(
            sessions[0].take_token(&nodes[0], "it hangs", LIMIT),
            sessions[1].take_token(&nodes[1], "it hangs", LIMIT)
        );
        let held = [&one, &two].iter().filter(|outcome| ***outcome == TokenOutcome::Held).count();
        assert_eq!(held, 1, "round {round}: {one:?}, {two:?}");
        for (session, node) in sessions.iter().zip(&nodes) {
            session.release_token(node, LIMIT).await.expect("a release");
        }
    }
}
