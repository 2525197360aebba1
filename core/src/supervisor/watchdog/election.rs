//! Ends an election of ZooKeeper that goes round in circles while `kafka-node apply` changes the members.
//!
//! A power cut or a stalled node can leave servers with two lists that differ by one server. The servers that lack it
//! then follow a common candidate, which has meanwhile voted for that very server, and all start again
//! (`FastLeaderElection.lookForLeader`, 3.5.8). Without that server the others elect a leader within 5 s. No node can
//! learn the lists of the others without a quorum, so the servers stay down in turn.
//!
//! # Invariants
//! - A server stays down at most once until there is a quorum again, and only if the others are a majority without it.
//! - Nothing is stopped while any server serves, or while nothing is known about the others.
//! - Nothing is stopped once the change is complete: all servers then have the same list.
//! - A slow election is left alone: the time counts from the server's last use of its disk, because a leader and then its
//!   followers write a snapshot before they serve (`Leader.lead`, `Learner.syncWithLeader`).

use std::time::Duration;

use crate::model::{
    HangKind, Moment, PeerView, ProcessState, Progress, QuorumAnswer, Remedy, Role, ServiceState, SignalReason,
};
use crate::supervisor::node::Supervisor;
use crate::supervisor::policy::{PROGRESS_BYTES, SLOW_ELECTION};

use super::permit::Needs;

#[derive(Debug, Default)]
pub(in crate::supervisor) struct Election {
    /// Since when enough servers run for a quorum, and none serves.
    since: Option<Moment>,
    has_had_turn: bool,
    /// An earlier supervisor has seen the last change complete.
    was_applied: bool,
    /// The server's storage traffic at the last poll.
    storage_bytes: Option<u64>,
    /// For how long after `since` the server has used its disk.
    busy_for: Duration,
}

impl Election {
    /// Handles a poll of the counters of this node's server.
    pub(in crate::supervisor) fn look(&mut self, now: Moment, progress: Progress) {
        let before = self.storage_bytes.replace(progress.storage_bytes);
        let moved = before.is_some_and(|before| progress.storage_bytes.saturating_sub(before) >= PROGRESS_BYTES);
        if let Some(since) = self.since.filter(|_| moved || progress.state == ProcessState::Uninterruptible) {
            self.busy_for = now.since(since);
        }
    }
}

impl Supervisor {
    /// Tells what an earlier supervisor last read of `SharedState::is_applied`, which cannot be read without a quorum.
    pub fn recall_applied(&mut self, is_applied: bool) {
        self.election.was_applied = is_applied;
    }

    /// Stops this node's server for a while if the election has lasted until its turn.
    pub(in crate::supervisor) fn unblock_election(&mut self, now: Moment) {
        let Some(turn) = self.out.policy.election_turn else { return };
        let Election { storage_bytes, was_applied, .. } = self.election;
        let is_applied = self.cluster.shared.as_ref().map_or(was_applied, |shared| shared.is_applied);
        if is_applied || self.jvms.member().is_in_quorum() || self.others_serve(now) {
            self.election = Election { storage_bytes, was_applied, ..Election::default() };
            return;
        }
        let elects = self.jvms.member().word() == ServiceState::Up && self.no_other_serves(now) && self.may_elect();
        self.election.since = elects.then(|| self.election.since.unwrap_or(now));
        let Some(since) = self.election.since.map(|since| now.since(since)) else {
            self.election.busy_for = Duration::ZERO;
            return;
        };
        // The lists can still differ after an aborted change, so the rule only waits longer.
        let is_over = self.cluster.shared.as_ref().is_some_and(|shared| shared.change.is_none());
        let delay = if is_over { SLOW_ELECTION } else { self.election.busy_for.min(SLOW_ELECTION) };
        if since < turn + delay || self.election.has_had_turn || !self.others_can_elect() {
            return;
        }
        let kind = HangKind::NoLeader { since };
        let remedy = Remedy::Restart { role: Role::ZooKeeper, kind };
        if self.permit(now, &remedy, Needs::Nothing) {
            self.commit(now, remedy);
            self.election.has_had_turn = true;
            let grace = self.out.policy.zookeeper_grace();
            self.jvms.member_mut().terminate(now, SignalReason::Health(kind), grace, &mut self.out);
        }
    }

    fn others_can_elect(&self) -> bool {
        let elects = |peer: &&PeerView| peer.answer == QuorumAnswer::NotServing;
        let electing = self.others.iter().flat_map(|(_, view)| &view.peers).filter(elects).count();
        electing * 2 > self.out.policy.peers.len() + 1
    }
}
