//! A signature shows that an operator's command, or a node that carries it out, has written a document. Any client with
//! the right to write can replace a document, so a node follows only those with a signature.
//!
//! The signature is the last field of the JSON, `proof`. Its tags cover the text, and:
//! - its [`Place`] in the store, so a copy that is written again counts for nothing;
//! - a serial number, which only rises. A client can also erase newer records, until an old one is the current one in
//!   its old place. So each node keeps a [`ReplayGuard`] of the serial numbers that it has seen.
//!
//! Absent on purpose: the keys, and the calculation of a tag.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use thiserror::Error;

const FIELD: &str = ",\"proof\":\"";
const END: &str = "\"}";

/// Where one version of a document is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// The id of the cluster for a record, and the transaction that has created it for a znode.
    pub origin: String,
    pub version: u64,
}

impl Place {
    /// That of the document which replaces this one.
    pub fn next(&self) -> Place {
        Place { origin: self.origin.clone(), version: self.version.wrapping_add(1) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signature {
    pub serial: u64,
    /// One for each key of the writer.
    pub tags: Vec<u8>,
}

impl Signature {
    /// `text` is a JSON object with at least one field.
    pub fn attach_to(&self, text: &str) -> String {
        let tags = BASE64_URL_SAFE_NO_PAD.encode(&self.tags);
        format!("{}{FIELD}{}.{tags}{END}", text.strip_suffix('}').unwrap_or(text), self.serial)
    }

    /// The inverse of [`Signature::attach_to`].
    pub fn detach(stored: &[u8]) -> Option<(String, Signature)> {
        let (fields, signature) = str::from_utf8(stored).ok()?.strip_suffix(END)?.rsplit_once(FIELD)?;
        let (serial, tags) = signature.split_once('.')?;
        let signature = Signature { serial: serial.parse().ok()?, tags: BASE64_URL_SAFE_NO_PAD.decode(tags).ok()? };
        Some((format!("{fields}}}"), signature))
    }
}

/// Why a document is not signed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Error)]
pub enum Doubt {
    #[default]
    #[error("it has no proof, so a client or a kafka-node without the key has written it")]
    NoSignature,
    #[error("cluster.key is missing or unreadable on this node")]
    NoKey,
    #[error("it was altered or copied, or written with another key than that of this node")]
    WrongSignature,
    #[error("this node has seen a later one")]
    Replayed,
}

/// The latest signed version of each document that this node has seen, by its path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayGuard(BTreeMap<String, Seen>);

/// A later one is greater.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
struct Seen {
    serial: u64,
    is_withdrawn: bool,
    /// That of the work in the document, if a decision needs it.
    id: String,
}

impl ReplayGuard {
    pub fn is_outdated(&self, path: &str, serial: u64) -> bool {
        self.0.get(path).is_some_and(|seen| serial < seen.serial || (serial == seen.serial && seen.is_withdrawn))
    }

    /// For the document that follows the one with the serial number `current`. The clock, in milliseconds, only helps a
    /// new machine that finds no signed document.
    pub fn next_serial(&self, path: &str, current: Option<u64>, clock: u64) -> u64 {
        let latest = current.max(self.serial(path));
        latest.map_or(0, |serial| serial.saturating_add(1)).max(clock)
    }

    pub fn serial(&self, path: &str) -> Option<u64> {
        self.0.get(path).map(|seen| seen.serial)
    }

    pub fn id(&self, path: &str) -> Option<&str> {
        self.0.get(path).map(|seen| seen.id.as_str())
    }

    pub fn note(&mut self, path: &str, serial: u64, id: &str) {
        self.raise(path, Seen { serial, is_withdrawn: false, id: id.to_owned() });
    }

    /// The document was deleted, which leaves no signature.
    pub fn note_withdrawal(&mut self, path: &str) {
        self.0.entry(path.to_owned()).and_modify(|seen| seen.is_withdrawn = true);
    }

    pub fn merge(&mut self, other: ReplayGuard) {
        other.0.into_iter().for_each(|(path, seen)| self.raise(&path, seen));
    }

    fn raise(&mut self, path: &str, seen: Seen) {
        if self.0.get(path).is_none_or(|known| *known < seen) {
            self.0.insert(path.to_owned(), seen);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_is_one_more_field_and_comes_off_again() {
        let (text, signature) =
            (r#"{"v":1,"because":",\"proof\":\"1.AA"}"#, Signature { serial: 7, tags: vec![255; 64] });
        let stored = signature.attach_to(text);
        assert_eq!(serde_json::from_str::<serde_json::Value>(&stored).expect("JSON")["v"], 1);
        assert_eq!(Signature::detach(stored.as_bytes()), Some((text.to_owned(), signature)));
        assert_eq!(Signature::detach(text.as_bytes()), None);
    }

    #[test]
    fn a_replay_guard_never_goes_back_and_a_new_document_passes_it_whatever_the_clock_says() {
        let mut replay_guard = ReplayGuard::default();
        replay_guard.note("stop", 50, "later");
        replay_guard.note("stop", 40, "earlier");
        assert_eq!([49, 50].map(|serial| replay_guard.is_outdated("stop", serial)), [true, false]);
        assert_eq!(replay_guard.id("stop"), Some("later"));

        let stored = replay_guard.clone();
        replay_guard.note_withdrawal("stop");
        replay_guard.merge(stored);
        assert!(replay_guard.is_outdated("stop", 50));
        for (current, clock, next) in [(None, 3, 51), (Some(60), 3, 61), (None, 99, 99)] {
            assert_eq!(replay_guard.next_serial("stop", current, clock), next);
        }
    }
}
