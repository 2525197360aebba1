//! The model of a broker's start and stop, of its session, and of the controller that reacts to both.
//!
//! ```text
//! Loads -> Registers -> Recovers -> Joins -> Serves -> Stops
//! ```
//! With KRaft, `Registers` waits until the last run is fenced, and `Joins` unfences the broker. With ZooKeeper,
//! `Registers` only connects, and `Joins` creates the znode. No partition changes there while no broker is the
//! controller, so the metadata outlasts a power cut of all nodes unchanged.

use std::rc::Rc;

use kafka_node_core::model::{ExitStatus, RunId, SessionId};
use kafka_node_core::supervisor::Event;

use crate::broker_id;
use crate::clock::{MIN, SEC, Time};
use crate::invariants::{Broken, hold};
use crate::nodes::schedule::Release;
use crate::nodes::world::World;
use crate::schedule::between;

use super::metadata::{Cause, MetadataLog, Version};

/// `broker.heartbeat.interval.ms` and `broker.session.timeout.ms`, which kafka-node leaves at their defaults.
const KRAFT_HEARTBEAT: Time = 2 * SEC;
const KRAFT_SESSION: Time = 9 * SEC;
const ZOOKEEPER_SESSION: Time = 18 * SEC;
/// `leader.imbalance.check.interval.seconds`.
const REBALANCE_INTERVAL: Time = 5 * MIN;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Loads {
        until: Time,
    },
    Registers,
    Recovers {
        until: Time,
    },
    Joins,
    Serves,
    /// It has had SIGTERM, and exits when its logs are on the disk, but not before `until`.
    Stops {
        until: Time,
        has_served: bool,
    },
}

pub struct Broker {
    pub run: RunId,
    pub phase: Phase,
    pub session: SessionId,
    /// It knows the leaders. With ZooKeeper only a controller tells it.
    pub is_informed: bool,
    /// By SIGSTOP.
    pub is_frozen: bool,
    pub next_retention: Option<Time>,
    /// The last change that its copy proved, if a quorum without that change existed at its check.
    newer: Option<Rc<Version>>,
}

impl World {
    pub fn start_broker(&mut self, node: usize, run: RunId) {
        let loads = between(&mut self.rng, SEC, 4 * SEC);
        let until = self.now + self.jvm_time(node, loads) + self.registration_time(node);
        let session = self.new_session();
        let newer = self.hosts[node].guard.newer.take();
        self.hosts[node].broker = Some(Broker {
            run,
            phase: Phase::Loads { until },
            session,
            is_informed: false,
            is_frozen: false,
            next_retention: None,
            newer,
        });
        self.moved = self.now;
    }

    /// A controlled shutdown that takes no time.
    pub fn stop_broker(&mut self, node: usize) {
        let Some(Broker { phase: Phase::Serves, session, .. }) = self.hosts[node].broker.take() else { return };
        self.close_logs(node, session);
    }

    /// The broker gets SIGTERM, and its leaders move. With ZooKeeper its session ends only with its exit.
    pub fn terminate_broker(&mut self, node: usize) {
        let stops = between(&mut self.rng, SEC, 5 * SEC);
        let until = self.now + self.jvm_time(node, stops);
        let is_controlled = self.has_controller() && !self.is_frozen(node) && !self.is_cut_off(node);
        let Some(broker) = &mut self.hosts[node].broker else { return };
        let has_served = broker.phase == Phase::Serves;
        let session = broker.session;
        broker.phase = Phase::Stops { until, has_served };
        if self.cluster.kind.is_kraft() {
            self.close_own_session(node, session);
        } else if has_served && is_controlled {
            self.change(|image| image.elect_all(Cause::Leaves(broker_id(node)), false));
        }
    }

    fn close_own_session(&mut self, node: usize, session: SessionId) {
        if !self.is_cut_off(node) {
            self.close_session(session);
        }
    }

    fn close_logs(&mut self, node: usize, session: SessionId) {
        self.close_own_session(node, session);
        let machine = &mut self.hosts[node].machine;
        machine.sync();
        machine.directories.iter_mut().for_each(|directory| directory.clean_stop = Some(session));
    }

    pub fn exit_for_full_disk(&mut self, node: usize) {
        self.log(node, || "exits, because its disk is full".into());
        self.hosts[node].has_had_full_disk = true;
        self.end_broker(node, ExitStatus::Code(1));
    }

    pub fn is_frozen(&self, node: usize) -> bool {
        self.hosts[node].broker.as_ref().is_some_and(|broker| broker.is_frozen)
    }

    pub fn is_stalled(&self, node: usize) -> bool {
        self.hosts[node].disks.iter().any(|disk| disk.speed == 0)
    }

    pub fn serves(&self, node: usize) -> bool {
        self.hosts[node].broker.as_ref().is_some_and(|broker| broker.phase == Phase::Serves)
    }

    pub fn has_controller(&self) -> bool {
        let Some(image) = self.readable() else { return false };
        let mut brokers =
            self.all().filter(|node| !self.is_cut_off(*node)).filter_map(|node| self.hosts[node].broker.as_ref());
        // With ZooKeeper, a controller that stops does no more work, but resigns only when it exits.
        let works = |broker: &Broker| !broker.is_frozen && !matches!(broker.phase, Phase::Stops { .. });
        self.cluster.kind.is_kraft() || brokers.any(|broker| Some(broker.session) == image.controller && works(broker))
    }

    /// A controller has reacted to the last start or end of a session.
    pub fn has_settled(&self) -> bool {
        let has_noticed = self.quorum.noticed == self.image().map(|image| image.sessions);
        self.has_controller() && (self.cluster.kind.is_kraft() || has_noticed)
    }

    pub fn has_eligible(&self) -> bool {
        self.cluster.kind.release == Release::Kraft4
    }

    /// The broker's copy of the KRaft metadata.
    pub fn broker_copy(&self, node: usize) -> Option<&MetadataLog> {
        if self.is_combined(node) {
            self.member_log(node)
        } else {
            self.hosts[node].machine.directories[0].metadata.as_ref()
        }
    }

    /// Returns whether the session was open.
    pub fn close_session(&mut self, session: SessionId) -> bool {
        let holder = self.readable().and_then(|image| image.sessions.iter().position(|it| *it == Some(session)));
        let Some(node) = holder else { return false };
        let (is_kraft, has_eligible) = (self.cluster.kind.is_kraft(), self.has_eligible());
        self.log(node, || "loses its session".into());
        self.change(|image| {
            image.sessions[node] = None;
            image.controller.take_if(|it| *it == session);
            if is_kraft {
                image.elect_all(Cause::Leaves(broker_id(node)), has_eligible);
            }
        });
        true
    }

    pub fn tick_brokers(&mut self) -> Result<(), Broken> {
        // The order decides which of several dead brokers stays in sync.
        let first = self.rng.below(self.hosts.len() as u64) as usize;
        for node in (first..self.hosts.len()).chain(0..first) {
            self.expire_session(node);
            self.advance_broker(node);
            self.fetch_metadata(node)?;
        }
        if !self.cluster.kind.is_kraft() {
            self.control_through_zookeeper(first);
        }
        let has_controller = self.has_controller();
        if has_controller && self.now.is_multiple_of(REBALANCE_INTERVAL) {
            self.all().for_each(|node| self.prefer(node));
        }
        for it in &mut self.hosts {
            let Some(broker) = &mut it.broker else { continue };
            broker.is_informed |= has_controller && broker.phase == Phase::Serves;
            if it.process.is_some() && broker.phase == Phase::Serves {
                it.machine.mark(self.now);
            }
        }
        Ok(())
    }

    /// Moves the leaders back to this broker.
    pub fn prefer(&mut self, node: usize) {
        if self.has_controller() && self.serves(node) && !self.is_cut_off(node) {
            self.change(|image| image.prefer(broker_id(node)));
        }
    }

    /// Each new leader of the quorum gives all sessions their whole timeout again.
    fn expire_session(&mut self, node: usize) {
        let Some(session) = self.readable().and_then(|image| image.sessions[node]) else { return };
        let timeout = if self.cluster.kind.is_kraft() { KRAFT_SESSION } else { ZOOKEEPER_SESSION };
        let interval = if self.cluster.kind.is_kraft() { KRAFT_HEARTBEAT } else { 0 };
        let round_trip = self.quorum.leader.map_or(0, |leader| self.round_trip(node, leader));
        let is_heard = !self.is_cut_off(node);
        let it = &mut self.hosts[node];
        if is_heard && it.broker.as_ref().is_some_and(|broker| broker.session == session && !broker.is_frozen) {
            if self.now >= it.heartbeat + interval {
                it.heartbeat = self.now;
            }
            if self.now >= it.fetched + round_trip {
                it.fetched = self.now;
            }
        } else if self.now >= it.heartbeat.max(self.quorum.elected) + timeout && self.rng.chance(30) {
            self.close_session(session);
        }
    }

    fn advance_broker(&mut self, node: usize) {
        let Some(Broker { run, phase, session, is_frozen: false, .. }) = self.hosts[node].broker else { return };
        if self.is_stalled(node) {
            return;
        }
        let is_free = self.readable_by(node).is_some_and(|image| image.sessions[node].is_none());
        let is_kraft = self.cluster.kind.is_kraft();
        let next = match phase {
            Phase::Loads { until } if until <= self.now => {
                if (0..self.cluster.directories).any(|directory| self.hosts[node].free(directory) == 0) {
                    return self.exit_for_full_disk(node);
                }
                Phase::Registers
            }
            Phase::Registers if is_free || (!is_kraft && self.readable_by(node).is_some()) => {
                self.register(node, session);
                self.send(0, node, Event::Session { run, session });
                let slow = std::mem::take(&mut self.hosts[node].slow_recovery);
                Phase::Recovers { until: self.now + slow + between(&mut self.rng, 0, 2 * SEC) }
            }
            Phase::Recovers { until } if until <= self.now => Phase::Joins,
            Phase::Joins if is_free => {
                self.join(node, session);
                Phase::Serves
            }
            // It was fenced. With ZooKeeper it needs a new session.
            Phase::Serves if is_free => {
                let session = if is_kraft { session } else { self.new_session() };
                self.hosts[node].broker.iter_mut().for_each(|broker| broker.session = session);
                self.send(0, node, Event::Session { run, session });
                self.join(node, session);
                return;
            }
            Phase::Stops { until, has_served } if until <= self.now && self.has_flushed(node) => {
                if has_served {
                    self.close_logs(node, session);
                }
                return self.end_broker(node, ExitStatus::Code(143));
            }
            _ => return,
        };
        self.hosts[node].broker.iter_mut().for_each(|broker| broker.phase = next);
    }

    fn join(&mut self, node: usize, session: SessionId) {
        let is_kraft = self.cluster.kind.is_kraft();
        let has_eligible = self.has_eligible();
        self.log(node, || "serves".into());
        self.truth.registered.insert(node, self.now);
        self.hosts[node].heartbeat = self.now;
        self.hosts[node].fetched = self.now;
        self.change(|image| {
            image.sessions[node] = Some(session);
            if is_kraft {
                image.elect_all(Cause::Joins, has_eligible);
            }
        });
    }

    fn has_flushed(&self, node: usize) -> bool {
        let host = &self.hosts[node];
        host.machine.directories.iter().all(|it| it.dirty() == 0) && host.disks.iter().all(|it| it.other_dirty == 0)
    }

    fn register(&mut self, node: usize, session: SessionId) {
        let former = self.image().and_then(|image| image.registrations[node]);
        let mut is_clean = true;
        for directory in &mut self.hosts[node].machine.directories {
            is_clean &= directory.clean_stop.take().is_some_and(|it| Some(it) == former);
            directory.is_used = true;
        }
        let resigns = self.has_eligible() && !is_clean;
        if self.cluster.kind.is_kraft() {
            self.change(|image| {
                image.registrations[node] = Some(session);
                if resigns {
                    image.elect_all(Cause::Resigns(broker_id(node)), true);
                }
            });
        }
    }

    /// A broker that has served exits with Kafka's alarm if the quorum is behind it. One that starts does not know the
    /// high watermark, and truncates its copy.
    fn fetch_metadata(&mut self, node: usize) -> Result<(), Broken> {
        let (Some(broker), Some(log)) = (&self.hosts[node].broker, &self.quorum.log) else { return Ok(()) };
        if !self.cluster.kind.is_kraft()
            || self.readable_by(node).is_none()
            || matches!(broker.phase, Phase::Loads { .. })
        {
            return Ok(());
        }
        if self.quorum.is_older {
            let dropped = broker.newer.as_ref().filter(|newer| !log.contains(newer)).map(|newer| newer.end);
            hold!(a_broker_keeps_its_newer_copy_of_the_metadata(node, dropped));
            if broker.is_informed && self.broker_copy(node).is_some_and(|copy| !log.contains(&copy.last)) {
                self.log(node, || "exits, because the quorum is behind it".into());
                let state = &mut self.hosts[node].machine.state;
                state.known = state.known.clone().with_alarm();
                self.end_broker(node, ExitStatus::Signal(9));
                return Ok(());
            }
        }
        if !self.is_combined(node) {
            self.hosts[node].machine.directories[0].metadata = Some(log.clone());
        }
        Ok(())
    }

    /// A broker takes the free `/controller`. The controller drops the brokers without a znode, and elects leaders.
    fn control_through_zookeeper(&mut self, first: usize) {
        let Some(image) = self.readable() else { return };
        let order = (first..self.hosts.len()).chain(0..first);
        if image.controller.is_none() {
            let mut candidates =
                order.clone().filter(|node| self.serves(*node) && !self.is_frozen(*node) && !self.is_cut_off(*node));
            let Some(session) = candidates.find_map(|node| image.sessions[node]) else { return };
            self.change(|image| image.controller = Some(session));
        }
        if self.has_controller() && !self.has_settled() {
            self.quorum.noticed = self.image().map(|image| image.sessions);
            self.change(|image| {
                for broker in order.map(broker_id) {
                    let cause = if image.is_alive(broker) { Cause::Joins } else { Cause::Leaves(broker) };
                    image.elect_all(cause, false);
                }
            });
        }
    }
}
