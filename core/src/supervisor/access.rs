//! A quorum that kafka-node cannot see: a lookup, a handshake or a login fails on its side, while Java's may work.
//! `node` asks whether the broker starts without the proof of a quorum, and `status` shows the cause.
//!
//! # Invariants
//! - A broker waits only while the members whose state is known rule a quorum out, or as long as it would with access.
//! - A quorum that may exist does not count as lost: nothing is given up or restarted for that.

use std::time::Duration;

use crate::model::{Moment, PeerView, QuorumAnswer, Role, WaitReason};

use super::event::PROBE_LIMIT;
use super::node::Supervisor;
use super::policy::{LOCAL_QUORUM_PATIENCE, QUORUMLESS};
use super::service::{Level, State};

impl Supervisor {
    /// Why kafka-node cannot tell whether there is a quorum; `None` if it sees one, or too many members are not in one.
    pub(super) fn missing_access(&self) -> Option<String> {
        let own = self.own_unknown();
        if self.local_unready.is_none() || self.others_serve.is_some() {
            return own.map(str::to_owned);
        }
        let (policy, member) = (&self.out.policy, self.jvms.member());
        let is_kraft = policy.quorum == Role::Controller;
        let responds = member.live().is_some_and(|live| live.level != Level::Starting && live.hang.is_none());
        // A ZooKeeper server that finds no quorum shows that Java does not reach the others either.
        let is_confirmed = !is_kraft && responds && own.is_none();
        let unknown = |peer: &PeerView| match &peer.answer {
            QuorumAnswer::NoAccess(error) => Some(format!("{}: {error}", peer.name)),
            QuorumAnswer::Invalid(error) => (!is_confirmed).then(|| format!("{}: {error}", peer.name)),
            QuorumAnswer::Serving(_)
            | QuorumAnswer::NotServing
            | QuorumAnswer::NotVoter
            | QuorumAnswer::Refused
            | QuorumAnswer::TimedOut
            | QuorumAnswer::Unaccepted => None,
        };
        // Only the leader of the controllers tells who follows it.
        let may_serve =
            |peer: &PeerView| unknown(peer).is_some() || (is_kraft && peer.answer == QuorumAnswer::NotServing);
        let peers = || self.others.iter().flat_map(|(_, view)| &view.peers);
        let own_is_out = policy.roles.member() && own.is_none() && !(is_kraft && member.live().is_some());
        let out = peers().filter(|peer| !may_serve(peer)).count() + usize::from(own_is_out);
        let members = policy.peers.len() + usize::from(policy.roles.member());
        own.map(str::to_owned).or_else(|| peers().find_map(unknown)).filter(|_| out * 2 < members)
    }

    /// Why the state of this node's running member is unknown. One failed probe does not count: a member that starts or
    /// loses its quorum closes connections.
    fn own_unknown(&self) -> Option<&str> {
        let member = self.jvms.member();
        let live = member.live()?;
        let lasts = !member.is_combined() && self.last_advance.since(live.health.answered) >= PROBE_LIMIT;
        live.no_access.as_deref().or(live.health.unknown().filter(|_| lasts))
    }

    /// [`Supervisor::missing_access`] as a reason.
    pub(super) fn access_reason(&self) -> Option<WaitReason> {
        self.missing_access().map(|error| match self.jvms.quorum() {
            Role::Controller => WaitReason::ControllerAccess { error },
            Role::ZooKeeper | Role::Kafka => WaitReason::ZooKeeperAccess { error },
        })
    }

    /// Notes whether a quorum can be neither proven nor ruled out. Returns whether the broker may start for that
    /// reason. Without a quorum it then waits or exits, as under plain Kafka.
    pub(super) fn note_undecided(&mut self, now: Moment) -> bool {
        let patience = self.patience();
        self.undecided = patience.map(|_| self.undecided.unwrap_or(now));
        self.undecided.zip(patience).is_some_and(|(since, patience)| now.since(since) >= patience)
    }

    /// How long a broker waits for the proof of a quorum; `None` if the members can prove one or rule it out.
    fn patience(&self) -> Option<Duration> {
        if self.missing_access().is_none() {
            // Enough controllers run, and none leads after the time of an election: the leader may be a voter that the
            // configuration lacks.
            let may_follow = self.others.is_some() && self.others_serve.is_none() && self.may_elect();
            return (self.out.policy.dynamic && may_follow).then_some(QUORUMLESS);
        }
        let own_can_tell = self.jvms.quorum() == Role::ZooKeeper
            && match &self.jvms.member().state {
                State::Waiting(wait) => wait.blockers.is_empty(),
                State::Running(_) => self.own_unknown().is_none(),
                State::Down | State::Stopping(_) | State::Backoff { .. } => false,
            };
        Some(if own_can_tell { LOCAL_QUORUM_PATIENCE } else { Duration::ZERO })
    }
}
