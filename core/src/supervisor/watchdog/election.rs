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

use crate::model::{HangKind, Moment, PeerView, QuorumAnswer, Remedy, Role, ServiceState, SignalReason};
use crate::supervisor::node::Supervisor;

use super::permit::Needs;

#[derive(Debug, Default)]
pub(in crate::supervisor) struct Election {
    /// Since when enough servers run for a quorum, and none serves.
    since: Option<Moment>,
    has_had_turn: bool,
}

impl Supervisor {
    /// Stops this node's server for a while if the election has lasted until its turn.
    pub(in crate::supervisor) fn unblock_election(&mut self, now: Moment) {
        let Some(turn) = self.out.policy.election_turn else { return };
        if self.jvms.member().is_in_quorum() || self.others_serve(now) {
            self.election = Election::default();
            return;
        }
        let elects = self.jvms.member().word() == ServiceState::Up && self.no_other_serves(now) && self.may_elect();
        self.election.since = elects.then(|| self.election.since.unwrap_or(now));
        let Some(since) = self.election.since.map(|since| now.since(since)) else { return };
        if since < turn || self.election.has_had_turn || !self.others_can_elect() {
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
