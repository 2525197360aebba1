//! Signs and examines the documents that give orders. `documents::signature` says what a signature covers.
//!
//! The keys are read again before each use, so that a key counts as soon as it is copied. A disk that hangs leaves the
//! last ones in effect.
//!
//! Effects: reads the keys; reads and writes the replay guard in `state_dir`; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use crate::client::zookeeper::znode::{APPLY, ROLL, UPGRADE, WATCHDOG};
use crate::cluster::documents::signature::{Doubt, Place, ReplayGuard, Signature};
use crate::config::Config;
use crate::logs::lock;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::background::spawn_blocking;
use crate::machine::clock::unix_millis;
use crate::security::cluster_key::{ClusterKeys, KeyFiles};
use crate::security::file::{hash, read_file};

use super::{CLUSTER_STOP, Document};

/// The other documents only make a node wait, or tell a fact.
const SIGNED: [&str; 5] = [ROLL, UPGRADE, APPLY, CLUSTER_STOP, WATCHDOG];
/// How long the disk may take for the first read, and for each later access.
const FIRST_LIMIT: Duration = Duration::from_secs(2);
const LATER_LIMIT: Duration = Duration::from_millis(200);

pub(crate) fn is_signed(path: &str) -> bool {
    SIGNED.contains(&path)
}

pub struct Signer {
    keys: KeyFiles,
    replay_file: PathBuf,
    /// `None` before the first read.
    known: Mutex<Option<Warrant>>,
    /// The first read has ended, or has taken too long.
    has_tried: AtomicBool,
    /// Locked during each access to the files, so that a disk that hangs holds only one thread. It has what the replay
    /// guard's file had at the last access.
    files: Arc<tokio::sync::Mutex<ReplayGuard>>,
}

/// The keys and the replay guard at one moment. A document must be read after that moment, or it may seem outdated.
#[derive(Clone, Default)]
pub(crate) struct Warrant {
    pub keys: ClusterKeys,
    pub replay_guard: ReplayGuard,
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Signer")
    }
}

impl Signer {
    pub fn of(config: &Config) -> Arc<Signer> {
        Arc::new(Signer {
            keys: KeyFiles::of(config),
            replay_file: config.paths.state_dir.join("orders-seen"),
            known: Mutex::default(),
            has_tried: AtomicBool::default(),
            files: Arc::default(),
        })
    }

    /// It has no key if the disk has never delivered one.
    pub(super) async fn warrant(self: &Arc<Self>) -> Warrant {
        if self.has_tried.load(Ordering::Relaxed) {
            self.unless_busy(Signer::read).await;
        } else {
            let first = async { self.access(Arc::clone(&self.files).lock_owned().await, Signer::read).await };
            let _ = timeout(FIRST_LIMIT, first).await;
            self.has_tried.store(true, Ordering::Relaxed);
        }
        lock(&self.known).clone().unwrap_or_default()
    }

    /// As [`Signer::warrant`], without a time limit.
    #[cfg(test)]
    pub(crate) fn read_warrant(&self) -> Warrant {
        self.read(&mut ReplayGuard::default());
        lock(&self.known).clone().unwrap_or_default()
    }

    /// Adds `seen` to the replay guard. If its file cannot be written, this process still has the entries.
    pub(super) async fn remember(self: &Arc<Self>, seen: ReplayGuard) {
        lock(&self.known).iter_mut().for_each(|known| known.replay_guard.merge(seen.clone()));
        self.unless_busy(Signer::write).await;
    }

    /// Signs the next document at `path` with a higher number than `serial`. That has no signature, so it is not written
    /// to the file: only a command may call this.
    pub(super) async fn sign_above(self: &Arc<Self>, path: &str, serial: u64) {
        self.warrant().await;
        lock(&self.known).iter_mut().for_each(|known| known.replay_guard.note(path, serial, ""));
    }

    async fn unless_busy(self: &Arc<Self>, work: fn(&Signer, &mut ReplayGuard)) {
        if let Ok(stored) = Arc::clone(&self.files).try_lock_owned() {
            let _ = timeout(LATER_LIMIT, self.access(stored, work)).await;
        }
    }

    async fn access(self: &Arc<Self>, mut stored: OwnedMutexGuard<ReplayGuard>, work: fn(&Signer, &mut ReplayGuard)) {
        let signer = Arc::clone(self);
        let _ = spawn_blocking(move || work(&signer, &mut stored)).await;
    }

    fn read(&self, stored: &mut ReplayGuard) {
        let keys = self.keys.read();
        *stored = read_file(&self.replay_file).ok().and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default();
        let mut known = lock(&self.known);
        let known = known.get_or_insert_default();
        known.keys = keys;
        known.replay_guard.merge(stored.clone());
    }

    fn write(&self, stored: &mut ReplayGuard) {
        let Some(replay_guard) = lock(&self.known).as_ref().map(|known| known.replay_guard.clone()) else { return };
        let text = serde_json::to_vec(&replay_guard).unwrap_or_default(); // serializing strings and numbers cannot fail
        if replay_guard != *stored && write_whole(&self.replay_file, &text, 0o640, Durability::PowerCut).is_ok() {
            *stored = replay_guard;
        }
    }
}

impl Warrant {
    /// The document as it is `stored` at `path`, without its signature and with the verdict on that.
    pub(crate) fn examine(&self, path: &str, stored: Document) -> Document {
        let missing = if self.keys.is_empty() { Doubt::NoKey } else { Doubt::NoSignature };
        let Some((text, Signature { serial, tags })) = Signature::detach(&stored.text) else {
            return Document { serial: Err(missing), ..stored };
        };
        let serial = if self.keys.is_empty() {
            Err(Doubt::NoKey)
        } else if !self.keys.verify(&covered(path, &stored.place, serial, &text), &tags) {
            Err(Doubt::WrongSignature)
        } else if self.replay_guard.is_outdated(path, serial) {
            Err(Doubt::Replayed)
        } else {
            Ok(serial)
        };
        Document { text: text.into_bytes(), serial, ..stored }
    }

    /// What to store for `text` in place of the document `current`, which was examined.
    pub(super) fn sign(&self, path: &str, current: &Document, text: &str) -> String {
        let clock = u64::try_from(unix_millis()).unwrap_or_default();
        self.sign_as(path, &current.place.next(), self.replay_guard.next_serial(path, current.serial.ok(), clock), text)
    }

    /// What to store for a copy of an examined `document` at another `place`. It has a signature if the original has
    /// one.
    pub(super) fn copy(&self, path: &str, document: &Document, place: &Place) -> String {
        let text = String::from_utf8_lossy(&document.text).into_owned();
        document.serial.map(|serial| self.sign_as(path, place, serial, &text)).unwrap_or(text)
    }

    fn sign_as(&self, path: &str, place: &Place, serial: u64, text: &str) -> String {
        if text.is_empty() || self.keys.is_empty() {
            return text.to_owned();
        }
        Signature { serial, tags: self.keys.sign(&covered(path, place, serial, text)) }.attach_to(text)
    }
}

/// It has the digest of the text, because it is signed once for each key.
fn covered(path: &str, place: &Place, serial: u64, text: &str) -> [Vec<u8>; 5] {
    let [version, serial] = [place.version, serial].map(|number| number.to_be_bytes().to_vec());
    [path.into(), place.origin.as_str().into(), version, serial, hash(text.as_bytes())]
}
