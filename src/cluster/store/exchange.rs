//! A supervisor's regular exchange with the store: it publishes its presence, and learns what the documents mean for it.
//!
//! Effects: reads and writes ZooKeeper or the topic; through `signer`, the keys and the replay guard.

use std::time::Duration;

use crate::client::zookeeper::znode::{APPLY, LOCK, ROLL, UPGRADE, WATCHDOG};
use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::documents::json::ParseError;
use crate::cluster::documents::lock::LockDoc;
use crate::cluster::documents::procedure::stopped_work;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::documents::signature::ReplayGuard;
use crate::machine::deadline::Deadline;
use crate::model::{
    Binds, ChangeSeen, LockSeen, NodeName, Presence, RollTask, SharedOutcome, SharedState, UpgradeSeen, Witness,
};

use super::signer::Warrant;
use super::stop_order::cluster_stop;
use super::{Backend, CLUSTER_STOP, Document, Procedure, Store, StoreError, Trust, watchdog};

#[cfg(test)]
mod tests;

/// The documents that a supervisor follows.
#[derive(Clone, Default)]
pub(crate) struct FollowedDocuments {
    pub lock: Document,
    pub roll: Document,
    pub cluster_stop: Document,
    pub upgrade: Document,
    pub apply: Document,
    pub watchdog: Document,
    /// The presences of the other nodes that are online. With ZooKeeper only if this node needs their reports.
    pub others: Vec<Witness>,
    /// ZooKeeper has the quota that marks the brake, or a presence in the topic tells of it.
    pub is_braked: bool,
}

impl FollowedDocuments {
    fn examined(self, warrant: &Warrant) -> FollowedDocuments {
        FollowedDocuments {
            roll: warrant.examine(ROLL, self.roll),
            cluster_stop: warrant.examine(CLUSTER_STOP, self.cluster_stop),
            upgrade: warrant.examine(UPGRADE, self.upgrade),
            apply: warrant.examine(APPLY, self.apply),
            watchdog: warrant.examine(WATCHDOG, self.watchdog),
            ..self
        }
    }

    /// `replay_guard` after these documents, which were examined.
    fn noted_in(&self, mut replay_guard: ReplayGuard) -> ReplayGuard {
        let roll = RollDoc::parse(&self.roll.text).map(|roll| roll.id).unwrap_or_default();
        for (path, document, id) in [
            (ROLL, &self.roll, roll.as_str()),
            (UPGRADE, &self.upgrade, ""),
            (APPLY, &self.apply, ""),
            (CLUSTER_STOP, &self.cluster_stop, ""),
            (WATCHDOG, &self.watchdog, ""),
        ] {
            document.serial.into_iter().for_each(|serial| replay_guard.note(path, serial, id));
        }
        if self.cluster_stop.number.is_none() {
            replay_guard.note_withdrawal(CLUSTER_STOP);
        }
        replay_guard
    }
}

impl Store {
    /// Publishes `presence` and reads the shared documents that this node needs, within `limit`.
    pub async fn exchange<U: Procedure<Seen = UpgradeSeen>, A: Procedure<Seen = ChangeSeen>>(
        &self,
        me: &NodeIdentity,
        presence: &Presence,
        limit: Duration,
    ) -> SharedOutcome {
        let deadline = Deadline::after(limit);
        let warrant = self.signer.warrant().await;
        let mut presence = presence.clone();
        if let Some(facts) = &mut presence.facts {
            facts.keys = Some(warrant.keys.fingerprints());
            facts.stop_serial = warrant.replay_guard.serial(CLUSTER_STOP);
        }
        let documents = match self.announce(me, &presence, deadline.left()).await {
            Ok(documents) => documents.examined(&warrant),
            Err(error) => return SharedOutcome::Unread(error.to_string()),
        };
        let replay_guard = documents.noted_in(warrant.replay_guard);
        self.signer.remember(replay_guard.clone()).await;

        let inherit = |lock: &LockDoc| lock.inherit(&me.machine, &me.node).map(|lock| lock.render());
        if presence.healthy && LockDoc::parse(&documents.lock.text).is_ok_and(|lock| inherit(&lock).is_some()) {
            // The next exchange finds the lock as this node's own, or tries again.
            let _ = self.change_lock(deadline.left(), |lock| Ok((inherit(lock), ()))).await;
        }
        let shared = self.share_facts::<U>(&me.node, &presence, &documents, deadline.left()).await;
        let mut state = shared_state::<U, A>(me, documents, &replay_guard);
        // A worker would decide by a document that lacks the mode of this node. The next exchange tries again.
        if shared.is_err()
            && let Some(upgrade) = &mut state.upgrade
        {
            upgrade.task = None;
        }
        SharedOutcome::Seen(state)
    }

    /// Writes into the document of the upgrade what it must know of this node's `presence`, unless it has that. That
    /// can hold back a timer, so it needs no key.
    async fn share_facts<U: Procedure>(
        &self,
        node: &NodeName,
        presence: &Presence,
        documents: &FollowedDocuments,
        limit: Duration,
    ) -> Result<(), StoreError> {
        let Some(facts) = &presence.facts else { return Ok(()) };
        let roll = RollDoc::parse_optional(&documents.roll.text).unwrap_or_default();
        let edited = |doc: &U| doc.with_facts(node, facts, roll.as_ref()).map(|doc| doc.render());
        if !U::parse(&documents.upgrade.text).is_ok_and(|doc| edited(&doc).is_some()) {
            return Ok(());
        }
        let parse = |stored: &Document| U::parse(&stored.text);
        self.trusting(Trust::Any).change_parsed(limit, U::PATH, parse, |doc| Ok((edited(doc), ()))).await
    }

    async fn announce(
        &self,
        me: &NodeIdentity,
        presence: &Presence,
        limit: Duration,
    ) -> Result<FollowedDocuments, StoreError> {
        match &self.backend {
            Backend::ZooKeeper(session) => session.announce(me, presence, limit).await,
            Backend::Topic(topic) => topic.announce(me, presence, limit).await,
            Backend::Moving(session, topic) => {
                match session.unless_moved(session.announce(me, presence, limit)).await {
                    Err(error) if self.is_in_topic(&error, limit).await? => topic.announce(me, presence, limit).await,
                    read => read,
                }
            }
        }
    }
}

/// Parses each document separately, so that one that is damaged or has no signature disables only what depends on it.
fn shared_state<U: Procedure<Seen = UpgradeSeen>, A: Procedure<Seen = ChangeSeen>>(
    me: &NodeIdentity,
    documents: FollowedDocuments,
    replay_guard: &ReplayGuard,
) -> SharedState {
    let lock = LockDoc::parse(&documents.lock.text);
    let roll = Trust::Signed.roll(&documents.roll);
    let (upgrade, apply) = (Trust::Signed.work::<U>(&documents.upgrade), Trust::Signed.work::<A>(&documents.apply));
    let cluster_stop = cluster_stop(&documents.cluster_stop);
    let is_stop_ignored = matches!(&cluster_stop, Ok(Some(order)) if order.binds == Binds::Nobody);
    let ignored_stop = documents.cluster_stop.serial.err().filter(|_| is_stop_ignored).map(ParseError::Unsigned);
    let errors = [
        (LOCK, lock.as_ref().err()),
        (ROLL, roll.as_ref().err()),
        (UPGRADE, upgrade.as_ref().err()),
        (APPLY, apply.as_ref().err()),
        (CLUSTER_STOP, cluster_stop.as_ref().err().or(ignored_stop.as_ref())),
    ];
    let sentences = |of_unsigned: bool| {
        let found = errors.iter().filter_map(|(path, why)| Some(StoreError::Invalid(path, (*why)?.clone())));
        found.filter(|error| error.is_unsigned() == of_unsigned).map(|error| error.to_string()).collect()
    };
    let (damaged, unsigned) = (sentences(false), sentences(true));
    let cluster_stop = cluster_stop.unwrap_or_default();

    // The next task of long work depends on its rolling restart.
    let upgrade = upgrade.and_then(|doc| Ok((Trust::Signed.roll_of(&doc, &documents.roll, replay_guard)?, doc))).ok();
    let apply = apply.and_then(|doc| Ok((Trust::Signed.roll_of(&doc, &documents.roll, replay_guard)?, doc))).ok();
    let roll = roll.unwrap_or_default();
    let of_upgrade = upgrade.as_ref().and_then(|(roll, doc)| doc.awaited(roll.as_ref()));
    SharedState {
        stopped: stopped_work(upgrade.as_ref().map(|(_, doc)| doc), apply.as_ref().map(|(_, doc)| doc), roll.as_ref()),
        awaited: Vec::from_iter(roll.as_ref().and_then(RollDoc::awaited).into_iter().chain(of_upgrade)),
        // Any node may hold a damaged lock.
        lock: lock.map_or(LockSeen::Theirs, |lock| lock.seen(&me.machine, &me.node)),
        upgrade: upgrade.and_then(|(roll, doc)| doc.seen_by(&me.node, roll.as_ref())),
        change: apply.and_then(|(roll, doc)| doc.seen_by(&me.node, roll.as_ref())).map(Box::new),
        // This only prevents a restart, so it needs no signature.
        is_applied: A::parse(&documents.apply.text).is_ok_and(|doc| doc.is_complete()),
        is_braked: documents.is_braked,
        roll_seen: Box::new(roll.as_ref().map(|roll| roll.seen_by(&me.node)).unwrap_or_default()),
        roll: roll.map_or(RollTask::Rest, |roll| roll.task_of(&me.node, &me.boot, &me.life)),
        cluster_stop,
        witnesses: documents.others,
        damaged,
        unsigned,
        watchdog_off: watchdog::switch(&documents.watchdog.text).map(Box::new),
        are_switches_unsigned: documents.watchdog.is_doubtful(),
        actions_off: watchdog::actions_off(&documents.watchdog.text),
    }
}
