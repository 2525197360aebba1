//! The switch that turns the watchdog off in the whole cluster.

use kafka_node::apply::document::ApplyDoc;
use kafka_node::model::{NodeName, OffScope, Presence, Switches, TOKEN_WITHHELD, TokenOutcome, WatchdogOff};
use kafka_node::upgrade::stages::document::UpgradeDoc;

use super::ensemble::{LIMIT, Room};
use super::lock::identity;
use super::repair::{Machine, overwrite, seen};

const SWITCH: &str = "/kafka-node/watchdog";

async fn token(room: &Room) -> TokenOutcome {
    let store = room.store();
    let outcome = store.take_token(&NodeName::new("kafkanode2"), "it hangs", LIMIT).await;
    assert_eq!(room.stat("/kafka-node/restart").await.is_some(), outcome == TokenOutcome::Held);
    store.release_token(&NodeName::new("kafkanode2"), LIMIT).await.expect("a release");
    outcome
}

fn withheld() -> TokenOutcome {
    TokenOutcome::Taken(TOKEN_WITHHELD.to_owned())
}

#[tokio::test]
async fn every_node_reads_the_switch_and_none_gets_the_token() {
    let room = Room::new("watchdog-off").await;
    let (other, machine) = (room.store(), Machine::new(&room));
    assert_eq!(seen(&other, &identity(2)).await.watchdog_off, None);
    machine.check("watchdog off --cluster --for 2h --because peak", 0, &["off in the whole cluster since"]);
    let off = *seen(&other, &identity(2)).await.watchdog_off.expect("a switch");
    assert_eq!((off.by.as_str(), off.because.as_str(), off.scope), ("ada on kafkanode1", "peak", OffScope::Cluster));
    assert_eq!(token(&room).await, withheld());
    machine.check("status --cluster", 1, &["watchdog: off in the whole cluster since", "by ada on kafkanode1: peak"]);
    machine.check("watchdog on", 1, &["to switch it on: kafka-node watchdog on --cluster", "another switch"]);

    let own =
        Presence { watchdog_off: Some(WatchdogOff { scope: OffScope::Node, ..off.clone() }), ..Presence::default() };
    other.exchange::<UpgradeDoc, ApplyDoc>(&identity(2), &own, LIMIT).await;
    machine.check("watchdog on --cluster", 0, &["watchdog: on", "still off on kafkanode2"]);
    machine.check("status --cluster", 1, &["watchdog: off on kafkanode2 since"]);
    assert_eq!(token(&room).await, TokenOutcome::Held);

    let expired = WatchdogOff { until: Some("2020-01-01T00:00:00Z".to_owned()), ..off };
    other.set_watchdog(Some(expired), &Switches::default(), LIMIT).await.expect("a switch");
    assert_eq!(token(&room).await, TokenOutcome::Held);
}

#[tokio::test]
async fn a_damaged_switch_is_off_until_an_operator_sets_it() {
    let room = Room::new("watchdog-damaged").await;
    let machine = Machine::new(&room);
    overwrite(&room, SWITCH, b"x").await;
    let off = seen(&room.store(), &identity(2)).await.watchdog_off.expect("a switch");
    assert!(off.because.ends_with("to repair it: kafka-node watchdog on --cluster"), "{off:?}");
    assert_eq!(token(&room).await, withheld());
    machine.check("watchdog on --cluster", 0, &["watchdog: on"]);
    assert_eq!(token(&room).await, TokenOutcome::Held);
    overwrite(&room, SWITCH, br#"{"v":2}"#).await;
    machine.check("watchdog off --cluster --because peak", 69, &["were not changed", "is off on this node"]);
    machine.check("watchdog status", 0, &["off on this node since"]);
}
