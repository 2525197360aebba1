//! Moves the partition leaders away from a running broker that serves no client: it is paused or idle and does not
//! respond, or its disk is stalled. kafka-node closes its ZooKeeper session, or fences it at the controllers. The JVM
//! keeps running, registers again automatically, and joins the ISRs when it can.
//!
//! # States and events
//! ```text
//! none --(silent for fence_after, or a disk is stalled)--> suspected --(proof, quorum, permit)--> fenced
//!   ^                                                                                               |
//!   '------------------------------ it responds, and no disk is stalled; or another run ------------'
//! ```
//! # Invariants
//! - A broker that is merely slow is never fenced. `slow_disk` compares it with the others.
//! - One silence costs one session. A stalled broker is fenced again only if it is back in an ISR.
//! - A broker is not kept fenced once the failover check says that a partition without a leader awaits it.

use std::time::Duration;

use crate::model::{Automatic, FencedBroker, Moment, Remedy, Role, RunId};
use crate::supervisor::event::Action;
use crate::supervisor::node::Supervisor;
use crate::supervisor::policy::{EAGER_INTERVAL, KEEP_FENCED, KEEP_FENCED_LIMIT, STALLED_AGAIN};

use super::permit::{FailoverCheck, Needs};

#[derive(Debug)]
pub(in crate::supervisor) struct Suspicion {
    run: RunId,
    /// When its session was last queued for closing.
    fenced: Option<Moment>,
    /// When `Action::KeepFenced` is next due.
    renew_at: Moment,
}

impl Supervisor {
    /// Fences the running broker once there is proof and permission.
    pub(in crate::supervisor) fn suspect(&mut self, now: Moment) {
        let (late, is_stalled) = (self.out.late, self.suffers_from_stall(now));
        let live = self.jvms.broker().live().filter(|live| live.served());
        let live = live.filter(|live| is_stalled || live.health.silent(now, late) >= self.out.policy.fence_after);
        let suspect = live.map(|live| (live.run.id, live.health.serves_nothing(now, late)));
        if self.suspicion.as_ref().is_some_and(|it| Some(it.run) != suspect.map(|(run, _)| run)) {
            self.end_suspicion(now);
        }
        let Some((run, serves_nothing)) = suspect else { return };
        if is_stalled {
            self.keep_fenced(now);
        }
        let whose = match self.suspicion.get_or_insert(Suspicion { run, fenced: None, renew_at: now }).fenced {
            fenced if is_stalled && fenced.is_none_or(|at| now.since(at) >= STALLED_AGAIN) => {
                FencedBroker::Stalled(run)
            }
            // KRaft controllers fence a paused broker themselves.
            None if serves_nothing && self.jvms.quorum() == Role::ZooKeeper => FencedBroker::Hung(run),
            None | Some(_) => return,
        };
        // Closing another session of the broker, such as its authorizer's, would move no leader.
        let holder = self.jvms.broker().live().and_then(|live| live.holder(now)).map(|(session, _)| session);
        let session =
            self.session().filter(|session| self.jvms.quorum() == Role::Controller || holder == Some(*session));
        // This node's quorum member may wait for the same disk.
        let Some(session) = session.filter(|_| self.quorum(now) || self.others_serve(now)) else { return };
        let remedy = Remedy::Fence(whose.clone());
        if self.permit(now, &remedy, Needs::Failover) {
            self.commit(now, remedy);
            self.fencing.add(now, whose, session);
            self.suspicion = Some(Suspicion { run, fenced: Some(now), renew_at: now });
            if is_stalled {
                self.failover = FailoverCheck::after_fencing();
                self.keep_fenced(now);
            }
        }
    }

    /// Without a block device one slow sync looks like a stall, and clients need not notice it: by default Kafka syncs
    /// nothing when it appends. So the broker must be silent or behind too, or the stall must last.
    fn suffers_from_stall(&self, now: Moment) -> bool {
        let policy = &self.out.policy;
        let is_fenced = self.suspicion.as_ref().is_some_and(|it| it.fenced.is_some());
        let shows_it = self.jvms.broker().live().is_some_and(|live| {
            live.health.silent(now, self.out.late) >= policy.fence_after || live.behind().is_some_and(|it| it > 0)
        });
        self.disks
            .is_proven_stalled(Role::Kafka, if is_fenced || shows_it { Duration::ZERO } else { policy.slow_after })
    }

    /// A KRaft broker unfences itself with its next heartbeat. Leaders then expect it back in the ISR, and delay all
    /// writes until it has lagged for `replica.lag.time.max.ms` (`Partition.maybeIncrementLeaderHW`, 3.9 and 4).
    fn keep_fenced(&mut self, now: Moment) {
        if self.jvms.quorum() != Role::Controller || !self.acts(Automatic::FenceSilent) {
            return;
        }
        let session = self.session();
        let (Some(session), Some(Suspicion { fenced: Some(since), renew_at, .. })) = (session, &mut self.suspicion)
        else {
            return;
        };
        if now.since(*since) < KEEP_FENCED_LIMIT && self.failover.may_hold(*since) && now >= *renew_at {
            *renew_at = now + KEEP_FENCED / 2;
            self.out.act(Action::KeepFenced { session });
        }
    }

    /// The broker serves again, stops, or is gone: a session that is not closed yet stays open.
    pub(in crate::supervisor) fn end_suspicion(&mut self, now: Moment) {
        let Some(Suspicion { run, fenced, .. }) = self.suspicion.take() else { return };
        self.fencing.cancel_running(Some(run));
        if let Some(live) = self.jvms.broker_mut().live_run(run).filter(|_| fenced.is_some()) {
            // Other brokers led its partitions in the meantime.
            live.sync = None;
            live.in_sync.bring_forward(now + EAGER_INTERVAL);
        }
    }
}
