//! The probes: what they find in the world, and how their replies reach the supervisor.

use kafka_node::model::{QuorumRole, Role, RunId};
use kafka_node::supervisor::Probe;

use crate::clock::{MS, SEC, Time};
use crate::ensemble::{MOST, bit};
use crate::jvm::{Jvm, Phase};
use crate::lane;
use crate::message::{Listener, Message, Seen, Srvr};
use crate::schedule::between;
use crate::world::{What, World};

/// The time limit of a probe.
const PROBE_TIMEOUT: Time = 4 * SEC;

impl World {
    /// Executes a probe and sends the reply.
    pub fn probe(&mut self, node: usize, probe: Probe) {
        let now = self.now;
        let (quickest, slowest) = (MS, 8 * MS);
        let message = match probe {
            Probe::Fence { ask, session } => return self.ask_fence(node, ask, session.0),
            Probe::Token { ask, .. } => return self.ask_token(node, ask),
            Probe::Preflight { role } => Message::Preflight { role, held: now < self.nodes[node].preflight_held },
            Probe::QuorumMember { run, .. } => {
                if self.waits_for_answer(node, Role::ZooKeeper, run) {
                    return;
                }
                let ours = self.nodes[node].jvms[lane(Role::ZooKeeper)].as_ref().is_some_and(|jvm| jvm.run == run);
                Message::ZooKeeper { run, answer: if ours { self.srvr(node) } else { Srvr::Refused } }
            }
            Probe::Ensemble => Message::Ensemble { answers: self.ensemble_view(node) },
            Probe::Registration { ask } => Message::Registration { ask, seen: self.registration(node) },
            Probe::Machines => return, // tests/council tests unreachable machines
            Probe::Broker { run } => {
                if self.waits_for_answer(node, Role::Kafka, run) {
                    return;
                }
                let jvm = self.nodes[node].jvms[lane(Role::Kafka)].as_ref().filter(|jvm| jvm.run == run);
                let answer = match jvm {
                    None => Listener::Refused,
                    Some(jvm) if jvm.is_silent(now) => Listener::TimedOut,
                    Some(jvm) if matches!(jvm.phase, Phase::Serves | Phase::Stops) => Listener::Answers {
                        lists_itself: self.ensemble.registrations[node].is_some() || self.is_unaware(node),
                    },
                    Some(_) => Listener::Refused,
                };
                Message::Broker { run, answer }
            }
            Probe::InSync { run } => {
                let jvm = self.nodes[node].jvms[lane(Role::Kafka)].as_ref();
                let serves = jvm.filter(|jvm| jvm.run == run && jvm.phase == Phase::Serves && !jvm.is_silent(now));
                let behind = |jvm: &Jvm| if now >= jvm.in_sync && jvm.retired.is_none() { 0 } else { 3 };
                Message::InSync { run, behind: serves.map(behind) }
            }
            Probe::SharedState { ask, .. } => Message::SharedState { ask, readable: self.shares(node) },
            Probe::Gate { ask, .. } => Message::Gate { ask, allowed: self.weather.lost == 0 || self.rng.chance(70) },
            Probe::Lock { .. }
            | Probe::Unlock { .. }
            | Probe::RecordStep { .. }
            | Probe::System { .. }
            | Probe::Elect { .. }
            | Probe::Successor { .. } => {
                unreachable!("no gate stands before a stop here, and nothing is rolled: {probe:?}")
            }
            Probe::Progress { role, run } => {
                let jvm = self.nodes[node].jvms[lane(role)].as_mut().filter(|jvm| jvm.run == run);
                Message::Progress { role, run, progress: jvm.map(|jvm| jvm.progress(now)).unwrap_or_default() }
            }
        };
        let delay = match message {
            Message::ZooKeeper { answer: Srvr::TimedOut, .. } | Message::Broker { answer: Listener::TimedOut, .. } => {
                PROBE_TIMEOUT
            }
            Message::Ensemble { answers, .. } if answers.contains(&Srvr::TimedOut) => 2 * SEC,
            Message::Preflight { .. } => between(&mut self.rng, MS, 200 * MS),
            _ => between(&mut self.rng, quickest, slowest),
        };
        self.answer(node, delay, message);
    }

    /// Handles a probe of a hung process: the process responds when its hang ends, or the probe times out.
    fn waits_for_answer(&mut self, node: usize, role: Role, run: RunId) -> bool {
        let (now, boot) = (self.now, self.nodes[node].boot);
        let Some(jvm) = &mut self.nodes[node].jvms[lane(role)] else { return false };
        if jvm.run != run || !jvm.is_silent(now) || !matches!(jvm.phase, Phase::Joined | Phase::Serves | Phase::Stops) {
            return false;
        }
        jvm.asked = Some((boot, now));
        self.after(PROBE_TIMEOUT, What::Unanswered { node, role, run, asked: (boot, now) });
        true
    }

    /// The probe has timed out.
    pub fn unanswered(&mut self, node: usize, role: Role, run: RunId, asked: (u32, Time)) {
        let Some(jvm) = &mut self.nodes[node].jvms[lane(role)] else {
            return self.refuses(node, role, run, asked.0);
        };
        if jvm.run != run || jvm.asked != Some(asked) {
            return;
        }
        jvm.asked = None;
        let message = match role {
            Role::ZooKeeper | Role::Controller => Message::ZooKeeper { run, answer: Srvr::TimedOut },
            Role::Kafka => Message::Broker { run, answer: Listener::TimedOut },
        };
        if self.nodes[node].boot == asked.0 {
            self.answer(node, 0, message);
        }
    }

    /// The process exited while the probe was open, so the connection is reset.
    fn refuses(&mut self, node: usize, role: Role, run: RunId, boot: u32) {
        let message = match role {
            Role::ZooKeeper | Role::Controller => Message::ZooKeeper { run, answer: Srvr::Refused },
            Role::Kafka => Message::Broker { run, answer: Listener::Refused },
        };
        if self.nodes[node].boot == boot {
            self.answer(node, 0, message);
        }
    }

    /// Sends a reply, which may be lost, delayed or duplicated.
    pub fn answer(&mut self, node: usize, delay: Time, message: Message) {
        let weather = self.weather;
        let roll = |world: &mut World, percent: u64| percent > 0 && world.rng.chance(percent);
        if roll(self, weather.lost) {
            self.nodes[node].robbed = self.now;
            return;
        }
        let delay = if roll(self, weather.late) {
            self.nodes[node].robbed = self.now;
            between(&mut self.rng, 5 * SEC, 40 * SEC)
        } else if roll(self, weather.slow) {
            self.nodes[node].robbed = self.now;
            between(&mut self.rng, delay, 5 * SEC)
        } else {
            delay
        };
        self.send(node, delay, message);
        if roll(self, weather.twice) {
            let again = delay + between(&mut self.rng, MS, 20 * SEC);
            self.send(node, again, message);
        }
    }

    /// The response of the node's ZooKeeper to a client that can reach it.
    fn srvr(&self, node: usize) -> Srvr {
        match &self.nodes[node].jvms[lane(Role::ZooKeeper)] {
            None => Srvr::Refused,
            Some(jvm) if jvm.is_silent(self.now) => Srvr::TimedOut,
            Some(jvm) if matches!(jvm.phase, Phase::Loads | Phase::Stops | Phase::Doomed(_)) => Srvr::Refused,
            Some(_) if self.ensemble.serving() & bit(node) == 0 => Srvr::NotServing,
            Some(_) if self.ensemble.standalone() && !self.is_kraft() => Srvr::Serving(QuorumRole::Standalone),
            Some(_) if self.ensemble.leads(node) => Srvr::Serving(QuorumRole::Leader),
            Some(_) => Srvr::Serving(QuorumRole::Follower),
        }
    }

    fn ensemble_view(&self, node: usize) -> [Srvr; MOST] {
        let mut answers = [Srvr::Refused; MOST];
        let members = (0..self.nodes.len()).filter(|n| *n != node && self.nodes[*n].plan.roles.member());
        for (answer, peer) in answers.iter_mut().zip(members) {
            let reached = self.ensemble.reaches(node, peer) && self.nodes[peer].powered;
            *answer = if !reached { Srvr::TimedOut } else { self.srvr(peer) };
        }
        answers
    }

    /// In KRaft mode, a broker that was fenced because the controllers did not hear from it does not know that. Until it reconnects, it answers with
    /// the last metadata that it received.
    pub fn is_unaware(&self, node: usize) -> bool {
        let able = |jvm: &Jvm| jvm.phase == Phase::Serves && !jvm.gives_up && !jvm.is_silent(self.now);
        self.is_kraft() && self.nodes[node].jvms[lane(Role::Kafka)].as_ref().is_some_and(able)
    }

    /// In KRaft mode the registration is not read: a new broker itself waits until the controllers have forgotten its previous run.
    fn registration(&self, node: usize) -> Seen {
        if self.is_kraft() {
            return Seen::Absent;
        }
        if !self.session_is_up(node) {
            return Seen::Unreadable;
        }
        match self.ensemble.registrations[node] {
            Some(registration) => Seen::Held(registration.session),
            None => Seen::Absent,
        }
    }
}
