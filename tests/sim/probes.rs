//! The probes: what they find in the world, and how their replies reach the supervisor.

use kafka_node_core::model::{
    BrokerOutcome, ChallengeOutcome, EnsembleView, InSyncOutcome, MachineAnswer, NodeName, Partitions, PeerView,
    PreflightOutcome, ProcessState, QuorumAnswer, QuorumRole, RegistrationOutcome, Role, RunId, SessionId,
    SharedOutcome, WaitReason,
};
use kafka_node_core::supervisor::{Event, Probe};

use crate::clock::{MS, SEC, Time};
use crate::ensemble::bit;
use crate::jvm::{Jvm, Phase};
use crate::schedule::between;
use crate::world::{Task, World};
use crate::{name, slot};

/// The time limit of a probe.
const PROBE_TIMEOUT: Time = 4 * SEC;
const NO_LOOKUP: &str = "the name cannot be resolved";
/// The error of a request that failed.
pub const NO_SESSION: &str = "no session";

impl World {
    /// Executes a probe and sends the reply.
    pub fn probe(&mut self, node: usize, probe: Probe) {
        let now = self.now;
        let alive = self.nodes[node].alive.as_ref();
        let is_routine = alive.is_some_and(|alive| alive.supervisor.real.is_routine(self.local(node), &probe));
        let event = match probe {
            Probe::Fence { ask, session, .. } => return self.ask_fence(node, ask, session.0),
            Probe::Token { ask, .. } => return self.ask_token(node, ask),
            Probe::Preflight { role } if now < self.nodes[node].preflight_held => {
                let reason = WaitReason::PortHeld { port: 2181, holder: String::from("nc") };
                Event::Preflight { role, outcome: PreflightOutcome::Blocked(vec![reason]) }
            }
            Probe::Preflight { role } => Event::Preflight { role, outcome: PreflightOutcome::Passed },
            Probe::QuorumMember { run, .. } if now < self.nodes[node].restraints.no_lookups => {
                Event::QuorumMember { run, outcome: QuorumAnswer::Invalid(NO_LOOKUP.into()) }
            }
            Probe::Broker { run } if now < self.nodes[node].restraints.no_lookups => {
                Event::Broker { run, outcome: BrokerOutcome::Invalid(NO_LOOKUP.into()) }
            }
            Probe::QuorumMember { run, .. } => {
                if self.waits_for_answer(node, Role::ZooKeeper, run) {
                    return;
                }
                let ours = self.member(node).is_some_and(|jvm| jvm.run == run);
                Event::QuorumMember { run, outcome: if ours { self.srvr(node) } else { QuorumAnswer::Refused } }
            }
            Probe::Ensemble => Event::Ensemble { view: self.ensemble_view(node) },
            Probe::Registration { ask } => Event::Registration { ask, outcome: self.registration(node) },
            // Only maintenance schedules watch machines: a reply every second would slow down all other schedules.
            Probe::Machines { .. } if !self.is_maintenance() => return,
            Probe::Machines { ask, nodes } => {
                let responds = |it: &NodeName| self.others(node).any(|n| name(n) == *it && self.reaches(node, n));
                let answer = |it| if responds(it) { MachineAnswer::Responds } else { MachineAnswer::Silent };
                Event::Machines { ask, answers: nodes.iter().map(answer).collect() }
            }
            Probe::Challenge { ask, node: other } => Event::Challenge { ask, outcome: self.challenge(node, &other) },
            Probe::Fetches { ask } => Event::Fetches { ask, report: None }, // `sites` has the reports
            Probe::Broker { run } => {
                if self.waits_for_answer(node, Role::Kafka, run) {
                    return;
                }
                let jvm = self.broker(node).filter(|jvm| jvm.run == run);
                let outcome = match jvm {
                    None => BrokerOutcome::Refused,
                    Some(jvm) if jvm.is_silent(now) => BrokerOutcome::TimedOut { accepts: true },
                    Some(jvm) if matches!(jvm.phase, Phase::Serves | Phase::Stops) => BrokerOutcome::Responds {
                        lists_itself: self.ensemble.registrations[node].is_some() || self.is_unaware(node),
                        controller: None,
                        brokers: Vec::new(),
                    },
                    Some(_) => BrokerOutcome::Refused,
                };
                Event::Broker { run, outcome }
            }
            Probe::InSync { run } => Event::InSync { run, outcome: self.in_sync(node, run) },
            Probe::SharedState { .. } | Probe::Safety { .. } if self.is_maintenance() => {
                return self.send_request(node, probe);
            }
            Probe::SharedState { ask, presence } if self.shares(node) => {
                Event::SharedState { ask, outcome: self.exchange(node, presence) }
            }
            Probe::SharedState { ask, .. } => {
                Event::SharedState { ask, outcome: SharedOutcome::Unread(NO_SESSION.into()) }
            }
            Probe::Safety { .. } => unreachable!("only maintenance asks the safety check"),
            Probe::Renew { .. } => unreachable!("only `nodes` has a write-back"),
            Probe::Takeover { .. } => unreachable!("only `sites` has reports of fetches"),
            Probe::Vote { .. } => unreachable!("only `nodes` has a dynamic quorum"),
            Probe::Others { .. } | Probe::DiskTrial { .. } => unreachable!("only `sick` reports slow disks"),
            Probe::Failover { ask } => Event::Failover { ask, outcome: self.failover(node) },
            Probe::Disks => {
                let Some(pending) = self.pending_writes(node) else { return };
                Event::Disks { pending }
            }
            Probe::Lock { .. }
            | Probe::Unlock { .. }
            | Probe::RecordStep { .. }
            | Probe::System { .. }
            | Probe::Elect { .. }
            | Probe::Successor { .. } => return self.send_request(node, probe),
            Probe::Progress { role, run } => {
                let jvm = self.nodes[node].jvms[slot(role)].as_mut().filter(|jvm| jvm.run == run);
                let mut progress = jvm.map(|jvm| jvm.progress(now)).unwrap_or_default();
                if is_routine && progress.state == ProcessState::Uninterruptible {
                    (progress.state, progress.disk_waits) = (ProcessState::Normal, 0); // only its threads show that
                }
                Event::Progress { role, run, progress }
            }
        };
        let delay = match &event {
            Event::QuorumMember { outcome: QuorumAnswer::TimedOut, .. }
            | Event::Broker { outcome: BrokerOutcome::TimedOut { accepts: true }, .. } => PROBE_TIMEOUT,
            Event::Ensemble { view } if view.peers.iter().any(|peer| peer.answer == QuorumAnswer::TimedOut) => 2 * SEC,
            Event::Machines { answers, .. } => {
                if answers.contains(&MachineAnswer::Silent) {
                    800 * MS
                } else {
                    MS
                }
            }
            Event::Preflight { .. } => between(&mut self.rng, MS, 200 * MS),
            _ => between(&mut self.rng, MS, 8 * MS),
        };
        self.answer(node, delay, event);
    }

    /// Handles a probe of a hung process: the process responds when its hang ends, or the probe times out.
    fn waits_for_answer(&mut self, node: usize, role: Role, run: RunId) -> bool {
        let (now, instance) = (self.now, self.nodes[node].instance);
        let Some(jvm) = &mut self.nodes[node].jvms[slot(role)] else { return false };
        if jvm.run != run || !jvm.is_silent(now) || !matches!(jvm.phase, Phase::Joined | Phase::Serves | Phase::Stops) {
            return false;
        }
        jvm.asked = Some((instance, now));
        self.after(PROBE_TIMEOUT, Task::Unanswered { node, role, run, asked: (instance, now) });
        true
    }

    /// The probe has timed out.
    pub fn unanswered(&mut self, node: usize, role: Role, run: RunId, asked: (u32, Time)) {
        let Some(jvm) = &mut self.nodes[node].jvms[slot(role)] else {
            return self.refuses(node, role, run, asked.0);
        };
        if jvm.run != run || jvm.asked != Some(asked) {
            return;
        }
        jvm.asked = None;
        let event = match role {
            Role::ZooKeeper | Role::Controller => Event::QuorumMember { run, outcome: QuorumAnswer::TimedOut },
            Role::Kafka => Event::Broker { run, outcome: BrokerOutcome::TimedOut { accepts: true } },
        };
        if self.nodes[node].instance == asked.0 {
            self.answer(node, 0, event);
        }
    }

    /// The process exited while the probe was open, so the connection is reset.
    fn refuses(&mut self, node: usize, role: Role, run: RunId, instance: u32) {
        let event = match role {
            Role::ZooKeeper | Role::Controller => Event::QuorumMember { run, outcome: QuorumAnswer::Refused },
            Role::Kafka => Event::Broker { run, outcome: BrokerOutcome::Refused },
        };
        if self.nodes[node].instance == instance {
            self.answer(node, 0, event);
        }
    }

    /// Sends a reply, which may be lost, delayed or duplicated.
    pub fn answer(&mut self, node: usize, delay: Time, mut event: Event) {
        self.obstruct(node, &mut event);
        let reply_faults = self.reply_faults;
        let roll = |world: &mut World, percent: u64| percent > 0 && world.rng.chance(percent);
        if roll(self, reply_faults.lost) {
            self.nodes[node].reply_missed = self.now;
            return;
        }
        let delay = if roll(self, reply_faults.late) {
            self.nodes[node].reply_missed = self.now;
            between(&mut self.rng, 5 * SEC, 40 * SEC)
        } else if roll(self, reply_faults.slow) {
            self.nodes[node].reply_missed = self.now;
            between(&mut self.rng, delay, 5 * SEC)
        } else {
            delay
        };
        if roll(self, reply_faults.twice) {
            let again = delay + between(&mut self.rng, MS, 20 * SEC);
            self.send(node, again, event.clone());
        }
        self.send(node, delay, event);
    }

    /// The response of the node's ZooKeeper to a client that can reach it.
    fn srvr(&self, node: usize) -> QuorumAnswer {
        match self.member(node) {
            None => QuorumAnswer::Refused,
            Some(jvm) if jvm.is_member_silent(self.now) => QuorumAnswer::TimedOut,
            Some(jvm) if !jvm.member_listens() => QuorumAnswer::Refused,
            Some(_) if self.ensemble.serving() & bit(node) == 0 => QuorumAnswer::NotServing,
            Some(_) if self.ensemble.standalone() && !self.is_kraft() => QuorumAnswer::Serving(QuorumRole::Standalone),
            Some(_) if self.ensemble.leads(node) => QuorumAnswer::Serving(QuorumRole::Leader),
            Some(_) => QuorumAnswer::Serving(QuorumRole::Follower),
        }
    }

    fn ensemble_view(&self, node: usize) -> EnsembleView {
        let peers = self.others(node).filter(|n| self.nodes[*n].plan.roles.member());
        let peers = peers.map(|peer| PeerView { name: name(peer), answer: self.srvr_from(node, peer) });
        EnsembleView { peers: peers.collect(), session: false }
    }

    pub fn srvr_from(&self, node: usize, peer: usize) -> QuorumAnswer {
        if self.now < self.nodes[node].restraints.no_lookups {
            return QuorumAnswer::Invalid(NO_LOOKUP.into());
        }
        if self.reaches(node, peer) { self.srvr(peer) } else { QuorumAnswer::TimedOut }
    }

    /// Returns `true` if the machine of `other` responds to `node`.
    pub fn reaches(&self, node: usize, other: usize) -> bool {
        self.ensemble.reaches(node, other) && self.nodes[other].powered
    }

    /// A supervisor that can answer has answered every earlier challenge, so the open one has a new number.
    fn challenge(&self, node: usize, other: &NodeName) -> ChallengeOutcome {
        let other = self.others(node).find(|n| name(*n) == *other).expect("a node");
        if !self.session_is_up(node) || self.now < self.nodes[node].machine.reconnects {
            return ChallengeOutcome::Undelivered;
        }
        let Some(znode) = &self.store.presences[other] else { return ChallengeOutcome::Absent };
        let it = &self.nodes[other];
        let answers = it.instance == znode.instance && it.frozen_until <= self.now && self.session_is_up(other);
        ChallengeOutcome::Open(if answers { self.now as i64 } else { 0 })
    }

    fn in_sync(&self, node: usize, run: RunId) -> InSyncOutcome {
        let ready = |jvm: &&Jvm| jvm.run == run && jvm.phase == Phase::Serves && !jvm.is_silent(self.now);
        let Some(jvm) = self.broker(node).filter(ready) else { return InSyncOutcome::Unreadable("no leader".into()) };
        if self.is_maintenance() {
            return InSyncOutcome::Seen(self.topics.partitions_of(node));
        }
        let behind = if self.now >= jvm.in_sync && jvm.shutdown_announced.is_none() { 0 } else { 3 };
        InSyncOutcome::Seen(Partitions { replicas: 10, behind, leads: 4, ..Partitions::default() })
    }

    /// In KRaft mode, a broker that was fenced because the controllers did not hear from it does not know that. Until
    /// it reconnects, it answers with the last metadata that it received.
    pub fn is_unaware(&self, node: usize) -> bool {
        let able = |jvm: &Jvm| jvm.phase == Phase::Serves && !jvm.gives_up && !jvm.is_silent(self.now);
        self.is_kraft() && self.broker(node).is_some_and(able)
    }

    /// In KRaft mode the registration is not read: a new broker itself waits until the controllers have forgotten its
    /// previous run.
    fn registration(&self, node: usize) -> RegistrationOutcome {
        if self.is_kraft() {
            return RegistrationOutcome::Absent;
        }
        if !self.session_is_up(node) {
            return RegistrationOutcome::Unreadable(NO_SESSION.into());
        }
        match self.ensemble.registrations[node] {
            Some(held) => RegistrationOutcome::Held { session: SessionId(held.session), endpoint: String::new() },
            None => RegistrationOutcome::Absent,
        }
    }
}
