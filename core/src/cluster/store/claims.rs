//! How a cluster without ZooKeeper agrees on its shared documents (maintenance lock, rolling restart and others, see
//! `store`). `topic` reads a log of claims from Kafka; this file finds the current version of each document in it.
//!
//! A claim is a record with the key `PATH/VERSION/NONCE` and a complete new document as its value. To change a
//! document, a node reads the log, writes a claim for the version after the current one, and reads the log up to its
//! own record. If several nodes claim the same version, the first claim in the log wins, and every reader comes to the
//! same result. This is a compare-and-swap, decided by the order of a log that a majority of its replicas has.
//!
//! # Invariants
//! - A node claims a version only after it has read that the previous version is current. So the highest version is the
//!   current one, whatever was removed below it.
//! - Only claims below the current one are ever removed, so a claim that lost can never look like the winner.

use std::collections::{BTreeMap, BTreeSet};

use super::tail::{Entry, Fold};

/// Written instead of an empty document, because an empty value deletes the key from the log.
const NOTHING: &str = "null";

/// The current version of a document. Version 0 means that it was never written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claimed {
    pub version: u64,
    pub text: String,
    pub at: i64,
    key: String,
}

#[derive(Clone, Debug, Default)]
pub struct Claims {
    current: BTreeMap<String, Claimed>,
    /// Keys in the log that are no longer needed.
    superseded: BTreeSet<String>,
}

impl Fold for Claims {
    fn add(&mut self, Entry { key, value, at }: Entry) {
        if value.is_empty() {
            self.superseded.remove(&key);
            return;
        }
        let Some((path, version)) = path_and_version(&key) else { return };
        let current = self.current.entry(path.to_owned()).or_default();
        let text = if value == NOTHING { String::new() } else { value };
        let mut loser = Claimed { version, text, at, key };
        if version > current.version {
            std::mem::swap(current, &mut loser);
        }
        // A record that was written twice is the same claim.
        if loser.version > 0 && loser.key != current.key {
            self.superseded.insert(loser.key);
        }
    }
}

/// What the record with this key claims; `None` if it is no claim.
pub fn path_and_version(key: &str) -> Option<(&str, u64)> {
    let mut parts = key.rsplitn(3, '/').skip(1);
    let version = parts.next()?.parse().ok()?;
    Some((parts.next()?, version))
}

impl Claims {
    pub fn current(&self, path: &str) -> Claimed {
        self.current.get(path).cloned().unwrap_or_default()
    }

    /// The record that claims the next version of a document. `nonce` must be unique. `None` if a foreign record has
    /// claimed the highest version.
    pub fn next(&self, path: &str, nonce: &str, text: &str) -> Option<(String, String)> {
        let text = if text.is_empty() { NOTHING } else { text };
        let version = self.current.get(path).map_or(0, |current| current.version);
        Some((format!("{path}/{}/{nonce}", version.checked_add(1)?), text.to_owned()))
    }

    /// Whether the claim with this key is the current version of its document.
    pub fn is_current(&self, key: &str) -> bool {
        self.current.values().any(|claimed| claimed.key == key)
    }

    /// Keys that may be deleted from the log.
    pub fn superseded(&self) -> impl Iterator<Item = &str> {
        self.superseded.iter().map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entry(key: &str, value: &str) -> Entry {
        Entry { key: key.to_owned(), value: value.to_owned(), at: 0 }
    }

    fn fold(log: &[Entry]) -> Claims {
        let mut claims = Claims::default();
        log.iter().cloned().for_each(|entry| claims.add(entry));
        claims
    }

    #[test]
    fn the_first_claim_of_a_version_wins_and_superseded_ones_may_be_deleted() {
        let mut log = vec![entry("lock/1/a", "A"), entry("lock/1/b", "B"), entry("roll/1/c", "C"), entry(".now", "")];
        let claims = fold(&log);
        assert_eq!((claims.current("lock").text.as_str(), claims.current("roll").text.as_str()), ("A", "C"));
        assert_eq!(claims.superseded().collect::<Vec<_>>(), ["lock/1/b"]);
        assert_eq!(claims.next("lock", "d", ""), Some(("lock/2/d".to_owned(), "null".to_owned())));
        log.extend([entry("lock/2/d", "null"), entry("lock/1/b", "")]);
        let claims = fold(&log);
        assert_eq!((claims.current("lock").version, claims.current("lock").text.as_str()), (2, ""));
        assert_eq!(claims.superseded().collect::<Vec<_>>(), ["lock/1/a"]);
        assert!(claims.is_current("lock/2/d") && !claims.is_current("lock/1/a"));
    }

    #[test]
    fn the_highest_version_has_no_successor() {
        let claims = fold(&[entry(&format!("lock/{}/a", u64::MAX), "A")]);
        assert_eq!(claims.next("lock", "b", ""), None);
    }

    /// A simulated node that adds names to a document, step by step, while other nodes do the same.
    #[derive(Clone, Debug, Default)]
    struct Writer {
        /// The claim that the node is about to write or has written: its key, and the names in the document.
        claim: Option<(String, String)>,
        /// The names that the node knows to be written.
        done: Vec<String>,
        turns: usize,
    }

    #[derive(Clone, Copy, Debug)]
    enum Step {
        /// Read the log and prepare a claim.
        Read(usize),
        /// Write the claim, once or twice.
        Write(usize, bool),
        /// Read the log again to see which claim won.
        Judge(usize),
        /// Give up. The record may still arrive later.
        GiveUp(usize),
        /// A record that a node gave up arrives.
        Arrive,
        /// The winner deletes the keys that are no longer needed, and the log is compacted.
        Compact,
    }

    fn step() -> impl Strategy<Value = Step> {
        let who = || 0..3_usize;
        prop_oneof![
            4 => who().prop_map(Step::Read),
            4 => (who(), any::<bool>()).prop_map(|(who, twice)| Step::Write(who, twice)),
            4 => who().prop_map(Step::Judge),
            1 => who().prop_map(Step::GiveUp),
            1 => Just(Step::Arrive),
            1 => Just(Step::Compact),
        ]
    }

    proptest! {
        /// Each document contains the names of the previous version. So a name that is missing at the end belongs to a
        /// winner that was lost, and two winners of the same version would each lose the other's name.
        #[test]
        fn no_version_has_two_winners_and_no_winner_is_forgotten(steps in proptest::collection::vec(step(), 0..200)) {
            let (mut log, mut writers, mut late) = (Vec::new(), vec![Writer::default(); 3], Vec::new());
            for step in steps {
                match step {
                    Step::Read(who) if writers[who].claim.is_none() => {
                        let claims = fold(&log);
                        writers[who].turns += 1;
                        let name = format!("{who}.{}", writers[who].turns);
                        let text = format!("{} {name}", claims.current("a").text);
                        writers[who].claim = claims.next("a", &name, &text);
                    }
                    Step::Write(who, twice) => if let Some((key, value)) = &writers[who].claim {
                        (0..=usize::from(twice)).for_each(|_| log.push(entry(key, value)));
                    },
                    Step::Judge(who) => if let Some((key, value)) = writers[who].claim.clone()
                        && log.iter().any(|entry| entry.key == key)
                    {
                        if fold(&log).is_current(&key) {
                            writers[who].done.push(value.rsplit(' ').next().expect("a name").to_owned());
                        }
                        writers[who].claim = None;
                    },
                    Step::GiveUp(who) => late.extend(writers[who].claim.take()),
                    Step::Arrive => log.extend(late.pop().map(|(key, value)| entry(&key, &value))),
                    Step::Compact => {
                        let claims = fold(&log);
                        log.retain(|entry| !claims.superseded().any(|key| key == entry.key));
                    }
                    Step::Read(_) => {}
                }
            }
            let text = fold(&log).current("a").text;
            let names: Vec<&str> = text.split_whitespace().collect();
            for name in writers.iter().flat_map(|writer| &writer.done) {
                prop_assert_eq!(names.iter().filter(|one| *one == name).count(), 1, "{} in {}", name, text);
            }
        }
    }
}
