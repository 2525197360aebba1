//! Closing a broker's session removes all its ephemeral nodes, and no other session is affected.

use kafka_node::client::zookeeper::session::ZooKeeperSession;
use kafka_node::model::{FenceOutcome, SessionId};

use super::ensemble::{CONTROLLER, LIMIT, REGISTRATION, Room, until};
use super::proxy::Proxy;

/// Other tests use sessions on the same server, whose ids are consecutive. This distance is large enough for an id that
/// does not exist.
const NEVER_GIVEN: i64 = 1 << 20;

#[tokio::test]
async fn everything_that_the_session_held_is_gone_at_once() {
    let room = Room::new("fence-both").await;
    let broker = room.broker().await;
    broker.register().await;
    broker.lead().await;
    assert_eq!(room.session().fence(broker.session(), LIMIT).await, FenceOutcome::Closed);
    assert_eq!((room.owner(REGISTRATION).await, room.owner(CONTROLLER).await), (None, None));
    until("the broker hears of it", async || broker.0.state().is_terminated()).await;
}

#[tokio::test]
async fn a_late_or_doubled_request_touches_no_other_life() {
    let room = Room::new("fence-late").await;
    let dead = room.broker().await;
    dead.register().await;
    // When a machine has vanished, every other node tries to close the session. They can cut each other off, and then
    // try again, as `supervisor::fencing` does.
    let closes = async || {
        let outcome = room.session().fence(dead.session(), LIMIT).await;
        matches!(outcome, FenceOutcome::Closed | FenceOutcome::AlreadyClosed)
    };
    tokio::join!(until("one has closed it", &closes), until("the other has closed it", &closes));
    let next = room.broker().await;
    next.register().await;
    for session in [dead.session(), SessionId(next.session().0 + NEVER_GIVEN), SessionId(1)] {
        assert_eq!(room.session().fence(session, LIMIT).await, FenceOutcome::AlreadyClosed);
    }
    assert_eq!(room.owner(REGISTRATION).await, Some(next.session()));
}

#[tokio::test]
async fn a_server_that_does_not_serve_is_passed_over_and_none_at_all_is_said() {
    let room = Room::new("fence-servers").await;
    let broker = room.broker().await;
    broker.register().await;
    let proxy = Proxy::new(room.server).await;
    proxy.set_open(false);
    let alone = ZooKeeperSession::new(proxy.address.to_string());
    let failed = alone.fence(broker.session(), LIMIT).await;
    assert!(matches!(&failed, FenceOutcome::Failed(words) if words.contains(&proxy.address.to_string())), "{failed:?}");
    assert_eq!(room.owner(REGISTRATION).await, Some(broker.session()));
    let both = ZooKeeperSession::new(format!("{},{}", proxy.address, room.connect_string()));
    assert_eq!(both.fence(broker.session(), LIMIT).await, FenceOutcome::Closed);
}
