//! The maintenance lock, which a node holds while it may be down, so that no second node goes down: its JSON document,
//! and the rules for acquiring and releasing it.
//!
//! The rules are those of Fedora CoreOS's FleetLock protocol: acquiring the lock twice has the same effect as acquiring
//! it once, and a reboot does not release it. The holder releases it when it is healthy again. A machine that replaces
//! a dead one inherits its lock. For a node that will not return, a person can release it.
//!
//! The members of one batch of a rolling restart share the lock. No other node gets it while one of them holds it.
//!
//! `store` stores the document, with a compare-and-swap that makes concurrent changes safe.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::{LockSeen, NodeName};

use super::json::{self, ParseError, check_length, check_name};

/// The highest number of holders in a valid document.
pub const MAX_HOLDERS: usize = 64;
const WHAT: &str = "the maintenance lock";

/// A holder of the lock, identified by machine and node together: several nodes can share a machine, and a cloned
/// machine has the same machine-id as the original.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Holder {
    pub machine: String,
    pub node: String,
    pub boot: String,
    /// A text for people. Only `power-off` has a meaning for the program.
    pub reason: String,
    /// The id of the rolling restart for which the lock was acquired; empty if there is none.
    pub roll: String,
    /// The id of the batch with which it shares the lock; empty if there is none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub batch: String,
    /// When the lock was acquired, as RFC 3339 in UTC by the holder's clock. Only shown to people, never used in a
    /// calculation.
    pub since: String,
    /// Who requested the lock: a person or the supervisor.
    pub by: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockDoc {
    /// How many nodes may hold the lock at the same time; 1 if the field is missing.
    #[serde(default = "one")]
    pub slots: usize,
    pub holders: Vec<Holder>,
}

impl LockDoc {
    pub fn free() -> LockDoc {
        LockDoc { slots: 1, holders: Vec::new() }
    }

    /// Parses the document; an empty document is a free lock. The error says what is wrong. In that case the document
    /// must not be overwritten.
    pub fn parse(bytes: &[u8]) -> Result<LockDoc, ParseError> {
        if bytes.is_empty() {
            return Ok(LockDoc::free());
        }
        let LockDoc { slots, holders: listed } = json::parse(bytes, WHAT)?;
        if !(1..=MAX_HOLDERS).contains(&slots) {
            return Err(ParseError::Damaged(format!(
                "`slots` in {WHAT} (how many nodes may hold it at the same time) is not a number from 1 to {MAX_HOLDERS}; kafka-node never changes this field, so correct it with the tool that changed it"
            )));
        }
        check_length(&listed, "holders", MAX_HOLDERS, WHAT)?;
        let mut holders: Vec<Holder> = Vec::new();
        for holder in listed {
            check_name(&holder.machine, "machine", "a holder of the maintenance lock")?;
            check_name(&holder.node, "node", "a holder of the maintenance lock")?;
            if !holders.iter().any(|other| other.is(Some(&holder.machine), &holder.node)) {
                holders.push(holder);
            }
        }
        Ok(LockDoc { slots, holders })
    }

    pub fn render(&self) -> String {
        json::render(self)
    }

    /// Returns the entry of this node on this machine if it holds the lock, and `None` if it does not but could acquire
    /// it. The error names the nodes that hold the lock instead.
    ///
    /// If there are more holders than slots, because a person has reduced `slots`, the earliest holders keep the lock.
    pub fn held_by(&self, machine: Option<&str>, node: &str) -> Result<Option<&Holder>, String> {
        match self.holders.iter().position(|holder| holder.is(machine, node)) {
            Some(at) if at < self.slots || !self.holders[at].batch.is_empty() => Ok(self.holders.get(at)),
            None if self.holders.len() < self.slots => Ok(None),
            Some(_) | None => Err(self.names_besides(machine, node)),
        }
    }

    /// Whether the node may go down under this lock, as a member of `batch`, or alone if that is empty. The error names
    /// the other nodes that hold the lock.
    pub fn admits(&self, machine: Option<&str>, node: &str, batch: &str) -> Result<(), String> {
        let others = Vec::from_iter(self.holders.iter().filter(|holder| !holder.is(machine, node)));
        if !others.iter().all(|other| other.batch == batch) || others.len() >= MAX_HOLDERS {
            Err(self.names_besides(machine, node))
        } else if batch.is_empty() {
            self.held_by(machine, node).map(drop)
        } else {
            Ok(())
        }
    }

    /// The id of another batch than `batch` with which the node still shares the lock, and with no one else.
    pub fn earlier_batch(&self, machine: Option<&str>, node: &str, batch: &str) -> Option<&str> {
        let earlier = self.holders.iter().find(|holder| holder.is(machine, node))?.batch.as_str();
        let is_shared = self.holders.len() > 1 && self.holders.iter().all(|holder| holder.batch == earlier);
        (is_shared && !earlier.is_empty() && earlier != batch).then_some(earlier)
    }

    fn names_besides(&self, machine: Option<&str>, node: &str) -> String {
        let others = self.holders.iter().filter(|holder| !holder.is(machine, node));
        others.map(Holder::to_string).collect::<Vec<_>>().join(", ")
    }

    /// Returns the new document in which `asking` holds the lock, or `None` if nothing changes. The error names the
    /// nodes that hold it instead.
    ///
    /// If `asking` already holds the lock, its entry is updated; `since` is kept if the reason is the same. For a step
    /// of a later rolling restart it stays in its earlier batch, and the safety check decides whether it may go down.
    pub fn take(&self, asking: &Holder) -> Result<Option<LockDoc>, String> {
        if !asking.roll.is_empty() && self.earlier_batch(Some(&asking.machine), &asking.node, &asking.batch).is_some() {
            return Ok(None);
        }
        self.admits(Some(&asking.machine), &asking.node, &asking.batch)?;
        let same = |one: &Holder| {
            one.reason == asking.reason
                && one.boot == asking.boot
                && one.roll == asking.roll
                && one.batch == asking.batch
        };
        let mut doc = self.clone();
        match self.holders.iter().find(|holder| holder.is(Some(&asking.machine), &asking.node)) {
            Some(holder) if same(holder) => return Ok(None),
            Some(holder) => {
                let since = if holder.reason == asking.reason { &holder.since } else { &asking.since };
                let fresh = Holder { since: since.clone(), ..asking.clone() };
                doc.holders.iter_mut().filter(|other| *other == holder).for_each(|other| *other = fresh.clone());
            }
            None => doc.holders.push(asking.clone()),
        }
        Ok(Some(doc))
    }

    /// Returns the document without this holder, and the removed entry; `None` if the node does not hold the lock.
    /// Without `machine` only the node's name is compared: for a machine that will not return.
    pub fn release(&self, machine: Option<&str>, node: &NodeName) -> Option<(LockDoc, Holder)> {
        let (released, holders): (Vec<Holder>, Vec<Holder>) =
            self.holders.iter().cloned().partition(|holder| holder.is(machine, node.as_str()));
        Some((LockDoc { slots: self.slots, holders }, released.into_iter().next()?))
    }

    /// Returns the document in which `machine` holds the lock that `node` has acquired on another machine; `None` if
    /// there is no such entry. Only one machine can be a healthy node, so the caller must be healthy.
    pub fn inherit(&self, machine: &str, node: &NodeName) -> Option<LockDoc> {
        let mut doc = self.clone();
        let earlier =
            doc.holders.iter_mut().find(|holder| holder.is(None, node.as_str()) && holder.machine != machine)?;
        machine.clone_into(&mut earlier.machine);
        Some(doc)
    }

    pub fn seen(&self, machine: &str, node: &NodeName) -> LockSeen {
        match self.held_by(Some(machine), node.as_str()) {
            Ok(Some(_)) => LockSeen::Ours,
            Ok(None) => LockSeen::Free,
            Err(_) => LockSeen::Theirs,
        }
    }
}

impl Holder {
    /// Whether this is the entry of `node` on `machine`. If the machine is unknown, only the node's name is compared.
    pub fn is(&self, machine: Option<&str>, node: &str) -> bool {
        self.node == node && machine.is_none_or(|machine| self.machine == machine)
    }
}

/// `kafkanode2 (reboot, since 2026-01-01T02:00:00Z)`.
impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.node)?;
        match (self.reason.as_str(), self.since.as_str()) {
            ("", "") => Ok(()),
            ("", since) => write!(f, " (since {since})"),
            (reason, "") => write!(f, " ({reason})"),
            (reason, since) => write!(f, " ({reason}, since {since})"),
        }
    }
}

fn one() -> usize {
    1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(number: usize, reason: &str) -> Holder {
        Holder {
            machine: format!("machine{number}"),
            node: format!("kafkanode{number}"),
            boot: "boot".to_owned(),
            reason: reason.to_owned(),
            roll: String::new(),
            batch: String::new(),
            since: format!("2026-01-01T02:00:0{number}Z"),
            by: "root".to_owned(),
        }
    }

    fn held(holders: &[Holder]) -> LockDoc {
        LockDoc { slots: 1, holders: holders.to_vec() }
    }

    #[test]
    fn nothing_there_is_a_free_lock() {
        assert_eq!(LockDoc::parse(b""), Ok(LockDoc::free()));
        assert_eq!(LockDoc::parse(b"{\"v\":1,\"slots\":1,\"holders\":[]}"), Ok(LockDoc::free()));
        assert_eq!(LockDoc::parse(b"{\"v\":1,\"holders\":[]}"), Ok(LockDoc::free()));
    }

    #[test]
    fn what_is_not_understood_is_no_free_lock() {
        for bytes in [
            &b" "[..],
            b"{}",
            b"null",
            b"{\"v\":2,\"holders\":[]}",
            b"{\"v\":1}",
            b"{\"v\":1,\"slots\":0,\"holders\":[]}",
            b"{\"v\":1,\"slots\":-1,\"holders\":[]}",
            b"{\"v\":1,\"slots\":\"1\",\"holders\":[]}",
            b"{\"v\":1,\"slots\":1e9,\"holders\":[]}",
            b"{\"v\":1,\"holders\":{}}",
            b"{\"v\":1,\"holders\":[1]}",
            b"{\"v\":1,\"holders\":[{}]}",
            b"{\"v\":1,\"holders\":[{\"machine\":\"\",\"node\":\"a\"}]}",
            b"{\"v\":1,\"holders\":[{\"machine\":\"a\",\"node\":3}]}",
        ] {
            assert!(LockDoc::parse(bytes).is_err(), "{}", String::from_utf8_lossy(bytes));
        }
        let many = vec!["{\"machine\":\"a\",\"node\":\"b\"}"; MAX_HOLDERS + 1].join(",");
        let why = LockDoc::parse(format!("{{\"v\":1,\"holders\":[{many}]}}").as_bytes());
        assert_eq!(
            why,
            Err(ParseError::Damaged("the maintenance lock has 65 `holders`, but at most 64 are allowed".to_owned()))
        );
    }

    #[test]
    fn lock_has_one_holder() {
        let Ok(Some(doc)) = LockDoc::free().take(&holder(1, "reboot")) else { panic!("not taken") };
        assert_eq!(doc, held(&[holder(1, "reboot")]));
        let taken = doc.take(&holder(2, "reboot"));
        assert_eq!(taken, Err("kafkanode1 (reboot, since 2026-01-01T02:00:01Z)".to_owned()));
        // Another node on the same machine is a different holder, and so is a node with the same name on another
        // machine.
        for other in [
            Holder { node: "kafkanode9".to_owned(), ..holder(1, "reboot") },
            Holder { machine: "m9".to_owned(), ..holder(1, "reboot") },
        ] {
            assert!(doc.take(&other).is_err(), "{other}");
        }
    }

    #[test]
    fn only_the_members_of_one_batch_share_it() {
        let member = |number, batch: &str| Holder { batch: batch.to_owned(), ..holder(number, "roll") };
        let Ok(Some(doc)) = held(&[member(1, "r/2")]).take(&member(2, "r/2")) else { panic!("not taken") };
        let doc = LockDoc::parse(doc.render().as_bytes()).expect("a lock");
        assert_eq!(doc.seen("machine2", &NodeName::new("kafkanode2")), LockSeen::Ours);
        assert_eq!(doc.take(&member(2, "r/2")), Ok(None));
        for other in [member(3, "r/4"), holder(3, "reboot"), holder(1, "reboot"), holder(2, "reboot")] {
            assert!(doc.take(&other).is_err(), "{other}");
            assert!(LockDoc { slots: 9, ..doc.clone() }.take(&other).is_err(), "{other}");
        }
        assert!(held(&[holder(1, "reboot")]).take(&member(2, "r/2")).is_err());
        assert_eq!(held(&[member(1, "r/2")]).take(&member(1, "")), Ok(Some(held(&[member(1, "")]))));
    }

    #[test]
    fn taking_it_twice_is_taking_it_once() {
        let doc = held(&[holder(1, "reboot")]);
        let later = Holder { since: "later".to_owned(), ..holder(1, "reboot") };
        assert_eq!(doc.take(&later), Ok(None));
        let other_boot = Holder { boot: "other".to_owned(), ..later.clone() };
        let kept = Holder { since: holder(1, "").since, ..other_boot.clone() };
        assert_eq!(doc.take(&other_boot), Ok(Some(held(&[kept]))));
        let other_reason = Holder { reason: "restart".to_owned(), ..later };
        assert_eq!(doc.take(&other_reason), Ok(Some(held(&[other_reason]))));
    }

    #[test]
    fn of_more_holders_than_slots_the_earliest_keep_theirs() {
        let doc = held(&[holder(1, "reboot"), holder(2, "reboot")]);
        assert_eq!(doc.take(&holder(1, "reboot")), Ok(None));
        assert!(matches!(doc.take(&holder(2, "reboot")), Err(who) if !who.contains("kafkanode2")));
        assert!(doc.take(&holder(3, "reboot")).is_err());
        // Every node gets the same result, also the one whose entry is beyond the slots.
        let node = |number| NodeName::new(format!("kafkanode{number}"));
        let seen = |number| doc.seen(&format!("machine{number}"), &node(number));
        assert_eq!((seen(1), seen(2)), (LockSeen::Ours, LockSeen::Theirs));
        assert_eq!(doc.held_by(Some("machine1"), "kafkanode1"), Ok(Some(&holder(1, "reboot"))));
        let first = Err("kafkanode1 (reboot, since 2026-01-01T02:00:01Z)".to_owned());
        assert_eq!(doc.held_by(Some("machine2"), "kafkanode2"), first);
        assert_eq!(doc.held_by(None, "kafkanode2"), first);
        let two = LockDoc { slots: 2, holders: vec![holder(1, "reboot")] };
        assert!(matches!(two.take(&holder(2, "reboot")), Ok(Some(doc)) if doc.holders.len() == 2));
    }

    #[test]
    fn the_lock_of_another_machine_stands_against_us_and_our_own_does_not() {
        let doc = held(&[holder(1, "reboot")]);
        let denied = |machine: Option<&str>, node: &str| doc.held_by(machine, node).is_err();
        assert!(!denied(Some("machine1"), "kafkanode1"));
        // The machine was installed again, and the lock belongs to the old installation.
        assert!(denied(Some("machine0"), "kafkanode1"));
        assert!(!denied(None, "kafkanode1"));
        assert!(denied(Some("machine1"), "kafkanode2") && denied(None, "kafkanode2"));
        assert_eq!(LockDoc::free().held_by(None, "kafkanode1"), Ok(None));
    }

    #[test]
    fn it_is_given_back_by_its_holder_or_by_a_person() {
        let doc = held(&[holder(1, "reboot")]);
        let (one, two) = (NodeName::new("kafkanode1"), NodeName::new("kafkanode2"));
        let released = Some((LockDoc::free(), holder(1, "reboot")));
        assert_eq!(doc.release(Some("machine1"), &one), released);
        assert_eq!(doc.release(Some("machine2"), &one), None);
        assert_eq!(doc.release(Some("machine1"), &two), None);
        assert_eq!(doc.release(None, &one), released);
        assert_eq!(doc.release(None, &two), None);
        assert_eq!((doc.inherit("machine1", &one), doc.inherit("machine2", &two)), (None, None));
        assert_eq!(doc.inherit("machine2", &one).map(|doc| doc.seen("machine2", &one)), Some(LockSeen::Ours));
    }

    #[test]
    fn every_node_sees_whose_it_is() {
        let (one, two) = (NodeName::new("kafkanode1"), NodeName::new("kafkanode2"));
        assert_eq!(LockDoc::free().seen("machine1", &one), LockSeen::Free);
        let doc = held(&[holder(1, "roll")]);
        assert_eq!(doc.seen("machine1", &one), LockSeen::Ours);
        assert_eq!(doc.seen("machine2", &two), LockSeen::Theirs);
        assert_eq!(doc.seen("machine2", &one), LockSeen::Theirs);
    }
}
