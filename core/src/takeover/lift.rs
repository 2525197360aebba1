//! What ends with the last kafka-node of a cluster: the brake, and the throttles and cordons of moves and rescues.
//! Plain Kafka would keep them forever. This file says who still runs kafka-node, which values return, and what an
//! operator must type instead. `space::quota_requests` has the requests for the brake.
//!
//! Absent on purpose: cancelling a move, which can wake a fault of Kafka. Kafka completes it without the throttle.

use std::collections::BTreeMap;

use crate::cluster::documents::presence::OnlineNode;
use crate::membership::moves::{Key, Saved, Values};
use crate::model::settings::{Alteration, Resource};
use crate::model::{BrokerId, NodeName, Presence};
use crate::space::catch_up;
use crate::space::quota_requests::{ABSENT, KEY, MARKER};

/// The nodes that run kafka-node, each with the time at which its presence was stored.
pub type Supervisors = BTreeMap<NodeName, Option<i64>>;

/// A node that stops does not count. If it starts again, it sets the brake and the throttles that it needs.
pub fn other_supervisors(me: &NodeName, online: Vec<(NodeName, Result<OnlineNode, String>)>) -> Supervisors {
    let others = online.into_iter().filter(|(node, _)| node != me);
    let running =
        others.filter(|(_, presence)| !presence.as_ref().is_ok_and(|it| it.seen.status == Presence::STOPPING));
    running.map(|(node, presence)| (node, presence.ok().and_then(|it| it.stored_at))).collect()
}

/// Whether a supervisor has written its presence between two looks. In the topic, a presence outlasts its supervisor.
pub fn is_any_alive(first: &Supervisors, now: &Supervisors) -> bool {
    now.iter().any(|(node, stored_at)| first.get(node) != Some(stored_at))
}

/// Whether any throttle or cordon is set, by kafka-node or by an operator.
pub fn has_throttles(values: &Values) -> bool {
    values.values().any(|settings| Key::ALL.iter().any(|key| settings.get(key.name()).is_some_and(|it| !it.is_empty())))
}

/// The changes that give each throttle and cordon the operator's value. `saved` are the records of the last moves.
pub fn restorations(values: &Values, saved: &[Saved]) -> Vec<Alteration> {
    let mut restored = values.clone();
    // A rescue may have added to the list of a move, or a move to that of a rescue.
    undo_moves(&mut restored, saved);
    for resource in values.keys() {
        if let Resource::Broker(broker) = resource {
            undo_rescue(&mut restored, *broker);
        }
    }
    undo_moves(&mut restored, saved);

    let mut alterations = Vec::new();
    for ((resource, present), wanted) in values.iter().zip(restored.values()) {
        let changed = Key::ALL.map(Key::name).into_iter().filter(|key| present.get(*key) != wanted.get(*key));
        let values = BTreeMap::from_iter(changed.map(|key| (key, wanted.get(key).cloned())));
        if !values.is_empty() {
            alterations.push(Alteration { resource: resource.clone(), values });
        }
    }
    // A list without a rate throttles nothing, but a deleted rate can return (`KafkaFault::RevivesSettings`).
    alterations.sort_by_key(|it| !matches!(it.resource, Resource::Topic(_)));
    alterations
}

fn undo_moves(values: &mut Values, saved: &[Saved]) {
    for record in saved {
        if let Some(settings) = values.get_mut(&record.on) {
            record.undo(settings);
        }
    }
}

fn undo_rescue(values: &mut Values, broker: BrokerId) {
    for (resource, edit) in catch_up::end(broker, &catch_up::values_of(values)) {
        let Some(settings) = values.get_mut(&resource) else { continue };
        let key = catch_up::key(&resource);
        let value = edit.apply(settings.remove(key).as_deref());
        settings.extend(value.map(|value| (key.to_owned(), value)));
    }
}

/// What an operator does if the cluster has not answered. `tool` is the start of a command with `kafka-configs.sh`.
/// The manual is removed with the package, so this text needs none.
pub fn by_hand(tool: &str) -> String {
    format!(
        "Plain Kafka never lifts them. When the cluster runs, and no node runs kafka-node, look for them:
  {tool} --describe --entity-type clients
  {tool} --describe --entity-type topics
  {tool} --describe --entity-type brokers
If a client id begins with {MARKER}, producers are throttled. Each \"{MARKER} NUMBER saves ENTITY\" has
your own {KEY} for ENTITY; the highest NUMBER counts, and {ABSENT:E} means that you had none.
Restore or delete each one. For the default client id, that is one of these; a user needs --entity-type users:
  {tool} --alter --entity-type clients --entity-default --add-config {KEY}=VALUE
  {tool} --alter --entity-type clients --entity-default --delete-config {KEY}
Then delete the quota of each client id that begins with kafka-node:
  {tool} --alter --entity-type clients --entity-name 'ID' --delete-config {KEY}
Delete each KEY with \"throttled\" or \"alter.log.dirs\" in its name, and set your own throttles again:
  {tool} --alter --entity-type topics --entity-name TOPIC --delete-config KEY
  {tool} --alter --entity-type brokers --entity-name ID --delete-config KEY
Empty a cordoned.log.dirs that you have not set. A deleted one can return at the broker's next start:
  {tool} --alter --entity-type brokers --entity-name ID --add-config 'cordoned.log.dirs=[]'"
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cluster::documents::presence::parse;

    const LIST: &str = "follower.replication.throttled.replicas";
    const RATE: &str = "follower.replication.throttled.rate";

    /// The record of a move that has written `ours` over `theirs`.
    fn saved(on: &Resource, key: &str, theirs: Option<&str>, ours: &str) -> Saved {
        let theirs = Vec::from_iter(theirs);
        let ours = [crc32c::crc32c(ours.as_bytes())];
        serde_json::from_value(serde_json::json!({"on": on, "key": key, "theirs": theirs, "ours": ours})).unwrap()
    }

    #[test]
    fn each_list_gets_the_value_of_the_operator() {
        let topic = Resource::Topic("t".to_owned());
        for (present, of_move, wanted) in [
            ("0:2", Some((None, "0:2")), Some(None)),
            ("0:1,0:2", Some((Some("0:1"), "0:1,0:2")), Some(Some("0:1"))),
            ("0:3", Some((None, "0:2")), None),
            ("0:2", None, None),
            ("0:3,2147483647:1,0:1", None, Some(Some("0:3"))),
            ("0:2,2147483647:1,0:1", Some((None, "0:2")), Some(None)),
            ("0:1,0:2,2147483647:1", Some((Some("2147483647:1,0:1"), "0:1,0:2,2147483647:1")), Some(None)),
        ] {
            let settings = [(LIST.to_owned(), present.to_owned())].into();
            let values = Values::from([(topic.clone(), settings), (Resource::Broker(BrokerId(1)), [].into())]);
            let saved = Vec::from_iter(of_move.map(|(theirs, ours)| saved(&topic, "followers", theirs, ours)));
            let found = restorations(&values, &saved);
            assert_eq!(found.first().map(|it| it.values[LIST].as_deref()), wanted, "{present} {of_move:?}");
        }
    }

    #[test]
    fn only_the_rates_of_moves_and_rescues_change() {
        let broker = |id| Resource::Broker(BrokerId(id));
        let rates = [(1, "1024"), (2, "1048583"), (3, "1024")];
        let values = Values::from(rates.map(|(id, rate)| (broker(id), [(RATE.to_owned(), rate.to_owned())].into())));
        let restored = |id, value: Option<&str>| Alteration {
            resource: broker(id),
            values: [(RATE, value.map(str::to_owned))].into(),
        };
        let saved = [saved(&broker(1), "follower_rate", Some("5000"), "1024")];
        assert_eq!(restorations(&values, &saved), [restored(1, Some("5000")), restored(2, None)]);
    }

    #[test]
    fn only_another_node_that_does_not_stop_keeps_the_limits() {
        let node = |name: &str, words: &str, stored_at| {
            let text =
                format!(r#"{{"v":1,"machine":"","boot":"","well":false,"words":"{words}","version":"","config":""}}"#);
            let online = parse(NodeName::new(name), text.as_bytes(), Duration::ZERO);
            (NodeName::new(name), online.map(|it| OnlineNode { stored_at: Some(stored_at), ..it }))
        };
        let look = |time| {
            let online =
                vec![node("me", "", time), node("a", "stopping", time), node("b", "", time), node("c", "\\", 0)];
            other_supervisors(&NodeName::new("me"), online)
        };
        assert_eq!(Vec::from_iter(look(1).keys().map(NodeName::as_str)), ["b", "c"]);
        assert_eq!([1, 2].map(|time| is_any_alive(&look(1), &look(time))), [false, true]);
    }
}
