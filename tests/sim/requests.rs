//! The writing requests of a supervisor to ZooKeeper: to close a broker's session, and to acquire or release the
//! restart token.
//!
//! A request that was sent before its supervisor died may still be executed.
//!
//! In KRaft mode the token is a record in a topic. It remains after its holder has died, for at most eleven minutes,
//! and the holder tries only once to release it. If the topic cannot be written to, each node has the token in its own
//! minute.

use kafka_node_core::model::{BrokerReadiness, FenceOutcome, Role, ServiceState, TokenOutcome};
use kafka_node_core::supervisor::{Event, NodeView};

use crate::clock::{MIN, MS, SEC, Time};
use crate::ensemble::{Owner, bit};
use crate::name;
use crate::probes::NO_SESSION;
use crate::schedule::between;
use crate::stages::Stage;
use crate::world::{Task, World};

/// After this time the requesting side gives up and reports a failure.
const PATIENCE: Time = 4900 * MS;
/// The session timeout of kafka-node's own session.
pub const OWN_SESSION: Time = 10 * SEC;
/// A token in a topic expires after this time.
const TOKEN_LASTS: Time = 11 * MIN;

/// The restart token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenZnode {
    pub node: usize,
    /// The number of the supervisor whose session holds the token.
    pub instance: u32,
    /// When that session expires; `None` while it is connected or there is no leader.
    pub expires: Option<Time>,
}

/// A request to close a session.
#[derive(Clone, Copy, Debug)]
pub struct Fence {
    pub node: usize,
    pub instance: u32,
    pub ask: u64,
    pub session: i64,
    /// The time of the request.
    asked: Time,
}

/// A health restart in progress: from the signal until the service is ready again.
#[derive(Clone, Copy, Debug)]
pub struct Restarting {
    pub node: usize,
    pub role: Role,
    pub instance: u32,
    pub since: Time,
}

impl World {
    /// Returns `true` if kafka-node's own session is connected.
    pub fn session_is_up(&self, node: usize) -> bool {
        self.ensemble.connected(node) && self.now >= self.nodes[node].no_session
    }

    /// Returns `true` if the supervisors can write shared data. In KRaft mode this needs a majority of the brokers,
    /// including the first one, which leads the topic.
    pub fn shares(&self, node: usize) -> bool {
        if !self.is_kraft() || !self.session_is_up(node) {
            return self.session_is_up(node);
        }
        let answer = (0..self.nodes.len()).filter(|n| self.brokers & bit(*n) != 0 && self.ensemble.reaches(node, *n));
        let all = self.nodes.iter().filter(|it| it.plan.roles.kafka).count();
        let leader = self.ensemble.registrations.iter().position(Option::is_some);
        answer.clone().count() * 2 > all && answer.min() == leader
    }

    /// The node that has the token by its time slot, as `node` calculates it. No node acquires the token at the end of
    /// its own minute.
    fn by_the_clock(&self, node: usize) -> usize {
        let whose = |at: Time| (at / MIN) as usize % self.nodes.len();
        if whose(self.now) == node { whose(self.now + 10 * SEC) } else { whose(self.now) }
    }

    /// The duration of a request: milliseconds, or seconds if messages are slow.
    fn step_takes(&mut self) -> Time {
        if self.reply_faults.slow > 0 && self.rng.chance(self.reply_faults.slow) {
            between(&mut self.rng, 100 * MS, 5 * SEC)
        } else if self.stage == Stage::Faults {
            between(&mut self.rng, MS, 60 * MS)
        } else {
            between(&mut self.rng, MS, 5 * MS)
        }
    }

    pub fn ask_fence(&mut self, node: usize, ask: u64, session: i64) {
        let takes = self.step_takes();
        let fence = Fence { node, instance: self.nodes[node].instance, ask, session, asked: self.now };
        self.after(takes, Task::Fence(fence));
        if takes > PATIENCE {
            self.answer(node, PATIENCE, Event::Fence { ask, outcome: FenceOutcome::Failed(NO_SESSION.into()) });
        }
    }

    /// Closes the session. A late request does no harm.
    pub fn fence(&mut self, fence: Fence) {
        let Fence { node, instance, ask, session, asked } = fence;
        if self.nodes[node].instance != instance && self.rng.chance(50) {
            return; // the supervisor died before it sent the request
        }
        let target = self.other_owner(node, session).unwrap_or(node);
        let outcome = match self.ensemble.registrations[target] {
            _ if !self.session_is_up(node) => FenceOutcome::Failed(NO_SESSION.into()),
            Some(there) if there.session == session => {
                self.log(node, || format!("   session {session} is closed by a supervisor"));
                self.unregister(target);
                if self.is_kraft() {
                    // This request, sent in the name of the dead broker, is the last that the controllers hear from it.
                    self.ensemble.bar(target, false, self.now);
                }
                FenceOutcome::Closed
            }
            Some(_) | None => FenceOutcome::AlreadyClosed,
        };
        let current = self.nodes[node].instance == instance && self.nodes[node].alive.is_some();
        if current && self.now - asked <= PATIENCE {
            let back = between(&mut self.rng, MS, 4 * MS);
            let unsure = self.reply_faults.unsure > 0 && self.rng.chance(self.reply_faults.unsure);
            let outcome = if unsure { FenceOutcome::Failed(NO_SESSION.into()) } else { outcome };
            self.answer(node, back, Event::Fence { ask, outcome });
        }
    }

    /// The node whose broker has this session, if that is not `node`.
    pub fn other_owner(&self, node: usize, session: i64) -> Option<usize> {
        let Owner::Run { node: owner, .. } = self.ensemble.owner(session)? else { return None };
        (owner != node).then_some(owner)
    }

    /// Returns `true` if the run with this session is alive and responds, and its supervisor could know that.
    pub fn session_answers(&self, session: i64) -> bool {
        const MAX_AGE: Time = 60 * SEC; // replies may be 40 s late, and the next ones may be lost
        let Some(Owner::Run { node, .. }) = self.ensemble.owner(session) else { return self.session_lives(session) };
        let jvm = self.broker(node);
        let hung =
            jvm.and_then(|jvm| jvm.hanging).is_some_and(|hanging| self.now < hanging.until.saturating_add(MAX_AGE));
        self.session_lives(session) && !hung && self.now >= self.nodes[node].reply_missed.saturating_add(MAX_AGE)
    }

    /// Returns `true` if the run with this session is alive.
    pub fn session_lives(&self, session: i64) -> bool {
        match self.ensemble.owner(session) {
            Some(Owner::Run { node, run }) => self.broker(node).is_some_and(|jvm| jvm.run == run),
            Some(Owner::Duplicate { .. }) => true,
            None => false,
        }
    }

    /// The requests of one session are executed in order.
    fn next_request_time(&mut self, node: usize) -> Time {
        let at = (self.now + self.step_takes()).max(self.nodes[node].last_request + 1);
        self.nodes[node].last_request = at;
        at
    }

    pub fn ask_token(&mut self, node: usize, ask: u64) {
        let (instance, asked, at) = (self.nodes[node].instance, self.now, self.next_request_time(node));
        self.at(at, Task::TokenTake { node, instance, ask, asked });
        if at - asked > PATIENCE {
            self.answer(node, PATIENCE, Event::Token { ask, outcome: TokenOutcome::Unreadable(NO_SESSION.into()) });
        }
    }

    pub fn take_token(&mut self, node: usize, instance: u32, ask: u64, asked: Time) {
        self.note_token();
        if self.nodes[node].instance != instance || self.nodes[node].alive.is_none() {
            return;
        }
        let outcome = match self.token {
            _ if !self.shares(node) && self.is_kraft() => {
                let whose = self.by_the_clock(node);
                if whose == node {
                    self.nodes[node].minute = self.now;
                    TokenOutcome::Held
                } else {
                    TokenOutcome::Taken(name(whose).to_string())
                }
            }
            _ if !self.session_is_up(node) => TokenOutcome::Unreadable(NO_SESSION.into()),
            Some(token) if token.node != node => TokenOutcome::Taken(name(token.node).to_string()),
            // The token is free, or this node holds it, perhaps from an earlier supervisor, whose token is replaced.
            Some(_) | None => {
                let expires = self.is_kraft().then_some(self.now + TOKEN_LASTS);
                self.token = Some(TokenZnode { node, instance, expires });
                self.log(node, || String::from("   has the restart token"));
                TokenOutcome::Held
            }
        };
        if self.now - asked <= PATIENCE {
            let back = between(&mut self.rng, MS, 4 * MS);
            let unsure = self.reply_faults.unsure > 0 && self.rng.chance(self.reply_faults.unsure);
            let outcome = if unsure { TokenOutcome::Unreadable(NO_SESSION.into()) } else { outcome };
            self.answer(node, back, Event::Token { ask, outcome });
        }
    }

    pub fn ask_release(&mut self, node: usize) {
        let (instance, at) = (self.nodes[node].instance, self.next_request_time(node));
        self.at(at, Task::TokenRelease { node, instance });
    }

    /// Releases the token as soon as the session is connected, if the supervisor is still running.
    pub fn release_token(&mut self, node: usize, instance: u32) {
        self.note_token();
        if self.nodes[node].instance != instance || self.nodes[node].alive.is_none() {
            return;
        }
        let ours = |token: &TokenZnode| token.node == node && token.instance == instance;
        if !self.shares(node) && self.is_kraft() {
            // The token has no holder from now on, but stays in the topic until it expires.
            return self.token.iter_mut().filter(|token| ours(token)).for_each(|token| token.instance = 0);
        }
        if !self.shares(node) {
            let at = self.now + 500 * MS;
            self.nodes[node].last_request = self.nodes[node].last_request.max(at);
            return self.at(at, Task::TokenRelease { node, instance });
        }
        if self.token.take_if(|token| ours(token)).is_some() {
            self.log(node, || String::from("   released the restart token"));
        }
    }

    /// Returns `true` if this supervisor is running and its session is connected.
    fn is_connected(&self, node: usize, instance: u32) -> bool {
        let this = &self.nodes[node];
        this.alive.is_some() && this.instance == instance && self.now >= this.frozen_until && self.session_is_up(node)
    }

    /// Updates the token: the session that holds it may have expired, and the health restart may be over.
    pub fn note_token(&mut self) {
        let now = self.now;
        if let Some(mut token) = self.token {
            if self.is_kraft() {
                // In KRaft mode the token belongs to no session.
            } else if !self.ensemble.is_led() || self.is_connected(token.node, token.instance) {
                token.expires = None;
            } else {
                token.expires = Some(token.expires.unwrap_or(now + OWN_SESSION));
            }
            self.token = Some(token).filter(|token| token.expires.is_none_or(|at| at > now));
        }
        if let Some(restarting) = self.restarting {
            // A supervisor that is disconnected or dead, or that took too long, does not block the others.
            let excused = !self.is_connected(restarting.node, restarting.instance)
                || now - restarting.since >= crate::clock::to_time(kafka_node_core::supervisor::policy::TOKEN_LIMIT)
                || self.nodes[restarting.node].alive.as_ref().is_none_or(|alive| alive.observer.stopping);
            let serves = self.is_really_ready(restarting.node, restarting.role);
            if excused || (serves && now - restarting.since > SEC) {
                self.restarting = None;
            }
        }
    }

    /// Returns `true` if the supervisor of this node knows that all its services are ready and in sync.
    pub fn knows_it_is_ready(&self, node: usize) -> bool {
        let ready = |view: &NodeView| {
            view.services.iter().all(|service| {
                service.state == ServiceState::Ready && service.readiness.is_none_or(|it| it == BrokerReadiness::InSync)
            })
        };
        self.view(node).is_some_and(|(view, _)| ready(&view))
    }

    fn is_really_ready(&self, node: usize, role: Role) -> bool {
        let serving = match role {
            Role::ZooKeeper | Role::Controller => self.ensemble.serving(),
            Role::Kafka if self.broker(node).is_some_and(|jvm| self.now >= jvm.in_sync) => self.brokers,
            Role::Kafka => 0,
        };
        serving & bit(node) != 0
    }
}
