//! The safety check from beginning to end, and how a command gets the permission to stop this node if no supervisor
//! runs: check, acquire the maintenance lock, check again. `supervisor::down_request` does the same as a state machine.
//!
//! Effects: asks brokers and quorum members; reads and writes the maintenance lock.

use std::cell::Cell;
use std::fmt::Display;
use std::time::Duration;

use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::documents::lock::LockDoc;
use crate::cluster::store::{REQUEST_TIMEOUT, Store, StoreError};
use crate::config::Config;
use crate::model::{Denial, Departure, LockSeen, SafetyRemark, TokenOutcome};

use super::batches;
use super::snapshot::read_snapshot;
use super::verdict::{SafetyPolicy, Verdict, judge};

/// Runs the safety check within `limit`: whether this node can go down, or power off with `powers_off`. A maintenance
/// lock of another node is a denial. The lock of `me` is not; without `me`, a lock with this node's name counts as its
/// own.
pub async fn check_safety(
    config: &Config,
    store: &Store,
    me: Option<&NodeIdentity>,
    powers_off: bool,
    limit: Duration,
) -> Verdict {
    let departure = if powers_off { Departure::PowerOff } else { Departure::Stop };
    check_safety_for(&departure, config, store, me, limit).await
}

/// [`check_safety`] for any `departure`.
pub(crate) async fn check_safety_for(
    departure: &Departure,
    config: &Config,
    store: &Store,
    me: Option<&NodeIdentity>,
    limit: Duration,
) -> Verdict {
    let policy = SafetyPolicy::of_departure(config, departure);
    let (view, lock, roll) = if departure.batch().is_some() {
        // The documents are read last, so that they name each member that the view shows as down.
        let for_documents = REQUEST_TIMEOUT.min(limit / 3);
        let view = read_snapshot(config, limit - for_documents).await;
        let (lock, roll) = tokio::join!(store.read_lock(for_documents), store.read_roll(for_documents));
        (view, lock, roll.ok().flatten())
    } else {
        let (view, lock) = tokio::join!(read_snapshot(config, limit), store.read_lock(limit.min(REQUEST_TIMEOUT)));
        (view, lock, None)
    };
    let seen = lock.as_ref().cloned().unwrap_or_else(|_| LockDoc::free());
    let batch = batches::deciding(&view, &policy, departure.batch(), &seen);
    let mut verdict = match &batch {
        Some(batch) => batches::judge(&view, &policy, batch, &seen, roll.as_ref()),
        None => judge(&view, &policy),
    };
    add_lock(&mut verdict, config, me, batch.as_ref().map_or("", |batch| batch.id.as_str()), lock);
    verdict
}

/// Adds the denial for a `lock` that a node outside `batch` has, or that could not be read.
pub(super) fn add_lock(
    verdict: &mut Verdict,
    config: &Config,
    me: Option<&NodeIdentity>,
    batch: &str,
    lock: Result<LockDoc, StoreError>,
) {
    // If all nodes power off, no node waits for another.
    let is_cluster_stop = |remark: &SafetyRemark| matches!(remark, SafetyRemark::ClusterStop { .. });
    if !verdict.remarks.iter().any(is_cluster_stop) {
        let machine = me.map(|identity| identity.machine.as_str());
        verdict.denials.extend(match lock {
            Ok(lock) => lock
                .admits(machine, config.this_node().name.as_str(), batch)
                .err()
                .map(|holder| Denial::LockTaken { holder }),
            Err(error) => Some(lock_unread(&error)),
        });
    }
}

/// The attempt of a command to stop this node.
pub struct Permission<'a> {
    store: &'a Store,
    me: &'a NodeIdentity,
    /// Once requested, the lock may have been acquired, even if the reply was an error or the command was interrupted.
    /// A lock that this node had before does not count.
    may_have_acquired: Cell<bool>,
}

impl<'a> Permission<'a> {
    pub fn new(store: &'a Store, me: &'a NodeIdentity) -> Permission<'a> {
        Permission { store, me, may_have_acquired: Cell::new(false) }
    }

    /// Runs `check`, acquires the lock and runs `check` again, because another node may have gone down in between.
    /// `denied` makes the error for a lock that was not acquired. After an error, or if the node stays up, the caller
    /// calls [`Permission::release`].
    pub async fn acquire<E>(
        &self,
        reason: &str,
        check: impl AsyncFn() -> Result<(), E>,
        denied: impl FnOnce(Denial) -> Result<(), E>,
    ) -> Result<(), E> {
        check().await?;
        match self.store.read_lock(REQUEST_TIMEOUT).await.map(|lock| lock.seen(&self.me.machine, &self.me.node)) {
            Ok(LockSeen::Ours) => {}
            Ok(_) => self.may_have_acquired.set(true),
            Err(error) => return denied(lock_unread(&error)),
        }
        match self.store.take_lock(self.me, reason, "", REQUEST_TIMEOUT).await {
            TokenOutcome::Held => check().await,
            TokenOutcome::Taken(holder) => denied(Denial::LockTaken { holder }),
            TokenOutcome::Unreadable(error) => denied(lock_unread(&error)),
        }
    }

    pub fn may_have_acquired(&self) -> bool {
        self.may_have_acquired.get()
    }

    /// Releases the lock if [`Permission::acquire`] may have acquired it.
    pub async fn release(&self) -> Result<(), StoreError> {
        if self.may_have_acquired.get() {
            self.store.release_lock(self.me, REQUEST_TIMEOUT).await?;
            self.may_have_acquired.set(false);
        }
        Ok(())
    }
}

fn lock_unread(error: &dyn Display) -> Denial {
    Denial::ViewUnread { what: format!("the state of the maintenance lock is unknown: {error}") }
}
