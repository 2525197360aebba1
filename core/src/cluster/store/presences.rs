//! The latest presences in a cluster without ZooKeeper, and where a supervisor writes its own.
//!
//! Presences have a topic of their own, because brokers sync each record of the topic of the documents, in the thread
//! that also copies the partitions of clients. That topic has a "fallback" partition for them, which is all that
//! a node without rights on the other topic can use. Readers merge both.
//!
//! # Invariants
//! - A supervisor copies its presence to the fallback partition while any node may read only that one.
//! - A copy, and the marker of a reader of both, ask for no copies. So the copies end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster::documents::presence::age;
use crate::config::Node;
use crate::model::{BrokerId, Moment, NodeName};

use super::tail::{Entry, Fold};

/// A supervisor that has written nothing for this long is offline. This is three times the interval between two
/// presence records.
pub const LASTS: Duration = Duration::from_secs(30);
/// The key of a record that a reader of both logs writes to learn the current time. No node has this name.
pub const TIME: &str = ".time";
/// The beginning of a copy. Every release ignores unknown fields.
const COPY: &str = r#"{"copy":true,"#;

/// The latest presence of each node in one log.
#[derive(Clone, Debug, Default)]
pub struct Presences {
    pub(super) latest: BTreeMap<String, Entry>,
    /// The time of the last record.
    now: i64,
    /// How many records are neither copies nor [`TIME`].
    originals: u64,
}

impl Fold for Presences {
    fn add(&mut self, mut entry: Entry) {
        self.now = entry.at;
        match entry.value.strip_prefix(COPY) {
            Some(rest) => entry.value = format!("{{{rest}"),
            None => self.originals += u64::from(entry.key != TIME),
        }
        self.latest.insert(entry.key.clone(), entry);
    }
}

impl Presences {
    /// The presence of `node`, unless it had expired when the last record was written.
    pub fn of(&self, node: &NodeName) -> Option<&Entry> {
        self.latest.get(node.as_str()).filter(|entry| age(self.now, entry.at) <= LASTS)
    }

    /// Whether this log alone tells which of `nodes` are online. A missing node may write only to the other log, unless
    /// its broker is down too, or it has none and leaves.
    pub fn is_complete(&self, nodes: &[Node], is_up: impl Fn(BrokerId) -> bool) -> bool {
        let mut expected = nodes.iter().filter(|node| if node.roles.kafka { is_up(node.broker) } else { !node.leaves });
        expected.all(|node| self.of(&node.name).is_some())
    }
}

/// Gives the two logs the time by which their presences expire, for a supervisor that writes no marker. The fallback
/// partition may be idle, and so may the other log unless the supervisor's presence `is_written` there.
pub fn align(own: &mut Presences, fallback: &mut Presences, is_written: bool) {
    fallback.now = fallback.now.max(own.now);
    if !is_written {
        own.now = fallback.now;
    }
}

/// The last presence of `node`, whose age the next one continues. `fell_back` says whether this process wrote its last
/// one only to the fallback partition. If not, a record there can be hours old, because nothing expires in an idle log.
/// A process that has not written yet continues what an earlier one wrote. `own` is `None` if that log is not in use.
pub fn previous<'a>(
    own: Option<&'a Presences>,
    fallback: &'a Presences,
    fell_back: Option<bool>,
    node: &NodeName,
) -> Option<&'a Entry> {
    if fell_back.unwrap_or(own.is_none()) { fallback.of(node) } else { own?.of(node) }
}

/// The younger presence of `node` in the two logs, and the time of the last record in its log. Each log has the clock
/// of its own leader.
pub fn latest<'a>(own: &'a Presences, fallback: &'a Presences, node: &NodeName) -> Option<(&'a Entry, i64)> {
    match (own.of(node), fallback.of(node)) {
        // A copy says since when it has been the same by the clock of the original.
        (Some(one), Some(other)) if one.value == other.value || age(own.now, one.at) < age(fallback.now, other.at) => {
            Some((one, own.now))
        }
        (_, Some(other)) => Some((other, fallback.now)),
        (one, None) => one.map(|one| (one, own.now)),
    }
}

/// The record for the fallback partition, of a presence that is in the other topic too.
pub fn copy(record: &str) -> String {
    record.replacen('{', COPY, 1)
}

/// Decides whether a supervisor writes copies. It compares no times of two leaders, whose clocks may differ.
#[derive(Debug, Default)]
pub struct Copies {
    /// The nodes that have ever been seen in the topic of the presences.
    moved: BTreeSet<NodeName>,
    /// Of the fallback partition, at the last look.
    originals: u64,
    until: Moment,
}

impl Copies {
    /// Whether one of `nodes` may read only the fallback partition: it has never written to the other topic, or some
    /// node or command has just written an original to the fallback partition.
    pub fn are_needed<'a>(
        &mut self,
        now: Moment,
        nodes: impl Iterator<Item = &'a NodeName>,
        own: &Presences,
        fallback: &Presences,
    ) -> bool {
        if std::mem::replace(&mut self.originals, fallback.originals) != fallback.originals {
            self.until = now + LASTS;
        }
        let mut is_any_unseen = false;
        for node in nodes {
            if own.latest.contains_key(node.as_str()) {
                self.moved.insert(node.clone());
            }
            is_any_unseen |= !self.moved.contains(node);
        }
        is_any_unseen || now < self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::documents::presence::parse;

    const WELL: &str = r#"{"boot":"b","config":"c","machine":"m","v":1,"version":"0.8.0","well":true,"words":""}"#;

    fn write(log: &mut Presences, key: &str, value: &str, second: i64) {
        log.add(Entry { key: key.to_owned(), value: value.to_owned(), at: second * 1000 });
    }

    #[test]
    fn copies_are_written_while_a_node_may_read_nothing_else() {
        let (nodes, mut copies) = (["a", "b"].map(NodeName::new), Copies::default());
        let (mut own, mut fallback) = (Presences::default(), Presences::default());
        let mut at = |second, own: &Presences, fallback: &Presences| {
            copies.are_needed(Moment::from_origin(Duration::from_secs(second)), nodes.iter(), own, fallback)
        };
        write(&mut own, "a", WELL, 0);
        assert!(at(100, &own, &fallback), "b may have no rights on the other topic");
        write(&mut own, "b", WELL, 0);
        write(&mut fallback, "b", &copy(WELL), 0);
        write(&mut fallback, TIME, "", 0);
        assert!(!at(110, &own, &fallback), "copies and readers of both ask for nothing");
        assert!(!at(120, &Presences::default(), &fallback), "b is dead, and the log was read again");
        // A node and a command use only the fallback partition.
        for (key, value, second) in [("b", WELL, 200), (".now", "", 300)] {
            write(&mut fallback, key, value, 0);
            assert_eq!([0, 20, 30].map(|later| at(second + later, &own, &fallback)), [true, true, false], "{key}");
        }
    }

    #[test]
    fn the_younger_presence_counts_whatever_the_clocks_of_the_leaders_are() {
        let node = NodeName::new("a");
        for ahead in [-1000, 0, 1000] {
            let seen = |own_age: i64, fallback_age: i64| {
                let (mut own, mut fallback) = (Presences::default(), Presences::default());
                for (log, value, now, age) in
                    [(&mut own, "own", 5000, own_age), (&mut fallback, "fallback", 5000 + ahead, fallback_age)]
                {
                    write(log, "a", value, now - age);
                    write(log, TIME, "", now);
                }
                latest(&own, &fallback, &node).map(|(entry, _)| entry.value.clone()).unwrap_or_default()
            };
            let found = [seen(1, 9), seen(9, 1), seen(30, 31), seen(31, 30), seen(31, 31)];
            assert_eq!(found, ["own", "fallback", "own", "fallback", ""]);
        }
    }

    #[test]
    fn a_dead_node_expires_also_in_a_log_that_is_idle_or_takes_no_writes() {
        let (mut idle, mut busy) = (Presences::default(), Presences::default());
        write(&mut idle, "a", WELL, 0);
        write(&mut busy, "b", WELL, 31);
        let online = |own: &Presences, fallback: &Presences, is_written| {
            let (mut own, mut fallback) = (own.clone(), fallback.clone());
            align(&mut own, &mut fallback, is_written);
            ["a", "b"].map(|node| latest(&own, &fallback, &NodeName::new(node)).is_some())
        };
        assert_eq!(online(&busy, &idle, true), [false, true]);
        assert_eq!(online(&idle, &busy, false), [false, true]);
        assert_eq!(online(&idle, &busy, true), [true, true], "only the clock of its leader is behind");
    }

    #[test]
    fn an_old_copy_does_not_say_for_how_long_a_node_has_been_healthy() {
        let (mut own, mut fallback) = (Presences::default(), Presences::default());
        write(&mut fallback, "a", &copy(WELL), 1);
        write(&mut own, "a", WELL, 9000);
        let second = |own, fell_back| previous(own, &fallback, fell_back, &NodeName::new("a")).map(|it| it.at / 1000);
        assert_eq!(second(None, Some(false)), None, "the topic of the presences was deleted, or is denied");
        assert_eq!([None, Some(true)].map(|it| second(None, it)), [Some(1); 2]);
        assert_eq!([None, Some(false), Some(true)].map(|it| second(Some(&own), it)), [9000, 9000, 1].map(Some));
    }

    #[test]
    fn a_copy_is_a_presence_also_for_a_reader_that_knows_no_copies() {
        let (node, mut log) = (NodeName::new("a"), Presences::default());
        let parsed = |record: &str| parse(node.clone(), record.as_bytes(), Duration::ZERO).expect("a presence");
        assert_eq!(parsed(&copy(WELL)), parsed(WELL));
        write(&mut log, "a", &copy(WELL), 0);
        assert_eq!(log.of(&node).map(|entry| entry.value.as_str()), Some(WELL));
        let mut own = Presences::default();
        write(&mut own, "a", WELL, 500);
        write(&mut own, TIME, "", 501);
        assert_eq!(latest(&own, &log, &node).map(|(_, now)| now), Some(501_000), "the original counts");
    }
}
