//! How long the requests of kafka-node take in a slow cluster, and which of them time out.
//!
//! A request counts the round trips that `src` makes for it, and has its real time limit. It begins
//! without a connection or a session, as after any restart or failure: only a connection to a controller or a
//! session is kept. A request that times out has no effect. Kafka's own requests never time out.

use kafka_node_core::model::QuorumAnswer;
use kafka_node_core::start_guard::evidence::STEP_LIMIT;
use kafka_node_core::supervisor::limits;
use kafka_node_core::supervisor::policy::{MACHINE_LIMIT, REPORT_FRESH};
use kafka_node_core::supervisor::{PROBE_LIMIT, Probe};

use crate::clock::{MIN, SEC, Time, to_time};
use crate::nodes::schedule::Slowness;
use crate::nodes::world::World;
use crate::schedule::between;

/// On a starved machine: how many times as long a JVM needs to start and to stop, the longest wait for a reply of a JVM
/// or a child process, and for the supervisor's own loop.
const STARVED_JVM: u64 = 15;
const STARVED_REPLY: Time = 6 * SEC;
const STARVED_LOOP: Time = 2 * SEC;
/// The time of a request that cannot succeed.
const NEVER: Time = 1000 * MIN;
/// TLS 1.3 takes one round trip, and a login with PLAIN two.
const TLS_TRIPS: u64 = 1;
const LOGIN_TRIPS: u64 = 2;
/// Of a broker from its start to its registration, and of the survey before that start.
const START_TRIPS: u64 = 8;

/// What a slow cluster adds to the time of a probe, and after which time the probe fails.
pub struct Timing {
    pub needs: Time,
    pub limit: Option<Time>,
}

impl World {
    pub fn is_slow(&self) -> bool {
        self.hosts.iter().any(|host| host.slowness.is_some())
    }

    pub fn is_starved(&self, node: usize) -> bool {
        self.hosts[node].slowness == Some(Slowness::Starved)
    }

    pub fn round_trip(&self, node: usize, other: usize) -> Time {
        let of = |node: usize| match self.hosts[node].slowness {
            Some(Slowness::Late(round_trip)) => round_trip,
            Some(Slowness::Starved) | None => 0,
        };
        if node == other { 0 } else { of(node).max(of(other)) }
    }

    /// The time for the start or stop of a JVM that `usually` takes less.
    pub fn jvm_time(&self, node: usize, usually: Time) -> Time {
        if self.is_starved(node) { usually * STARVED_JVM } else { usually }
    }

    pub fn registration_time(&self, node: usize) -> Time {
        START_TRIPS * self.to_nearest(node)
    }

    pub fn loop_lateness(&mut self, node: usize) -> Time {
        self.starvation(node, STARVED_LOOP)
    }

    /// Whether this node's JVM, which works, leaves a probe without a reply.
    pub fn misses_own_probe(&mut self, node: usize) -> bool {
        self.starvation(node, STARVED_REPLY) >= to_time(limits::OWN_JVM)
    }

    pub fn timing(&mut self, node: usize, probe: &Probe) -> Timing {
        let is_kraft = self.cluster.kind.is_kraft();
        let probe_limit = to_time(PROBE_LIMIT);
        let slow_request = to_time(limits::SLOW_REQUEST);
        let token = to_time(limits::TOKEN);
        let (needs, limit) = match probe {
            // These have the time limits of their parts, or ask no other process.
            Probe::Progress { .. }
            | Probe::Machines { .. }
            | Probe::Disks
            | Probe::DiskTrial { .. }
            | Probe::System { .. }
            | Probe::Successor { .. }
            | Probe::Vote { .. } => return Timing { needs: self.loop_lateness(node), limit: None },
            Probe::Registration { .. } if is_kraft => return Timing { needs: 0, limit: None },
            Probe::Broker { .. } | Probe::QuorumMember { .. } | Probe::Ensemble => {
                return Timing { needs: self.starvation(node, to_time(limits::OWN_JVM)), limit: None };
            }
            Probe::Preflight { .. } => (self.registration_time(node), None),
            Probe::InSync { .. } if is_kraft => (self.ask_leader(node, to_time(limits::CONTROLLER)), Some(probe_limit)),
            Probe::InSync { .. } => (0, Some(probe_limit)),
            Probe::Fetches { .. } => (self.ask_leader(node, to_time(REPORT_FRESH) / 2), Some(probe_limit)),
            Probe::Fence { .. } | Probe::Renew { .. } if is_kraft => {
                // The heartbeat is committed before its reply.
                let heartbeat = self.to_leader(node) + self.to_nearest(node);
                (self.ask_leader(node, to_time(limits::CONTROLLER)) + heartbeat, Some(probe_limit))
            }
            Probe::SharedState { .. } if is_kraft => (self.use_topic(node, 2, 1, slow_request), Some(slow_request)),
            Probe::Token { .. } if is_kraft => (self.use_topic(node, 3, 2, token), Some(token)),
            Probe::Lock { .. } | Probe::Unlock { .. } | Probe::RecordStep { .. } if is_kraft => {
                (self.use_topic(node, 3, 2, slow_request), Some(slow_request))
            }
            Probe::Registration { .. } => (self.use_zookeeper(node, 0, 0), Some(probe_limit)),
            Probe::SharedState { .. } => (self.use_zookeeper(node, 1, 0), Some(probe_limit)),
            Probe::Token { .. }
            | Probe::Lock { .. }
            | Probe::Unlock { .. }
            | Probe::RecordStep { .. }
            | Probe::Challenge { .. }
            | Probe::Fence { .. }
            | Probe::Renew { .. } => (self.use_zookeeper(node, 1, 1), Some(probe_limit)),
            Probe::Safety { limit, .. } => (self.read_cluster(node, to_time(*limit)), Some(to_time(*limit))),
            Probe::Failover { .. } | Probe::Takeover { .. } | Probe::Others { .. } | Probe::Elect { .. } => {
                (self.read_cluster(node, slow_request), Some(slow_request))
            }
        };
        Timing { needs: needs + self.starvation(node, STARVED_REPLY), limit }
    }

    pub fn hears_kernel(&self, node: usize, other: usize) -> bool {
        self.round_trip(node, other) < to_time(MACHINE_LIMIT)
    }

    /// The state of `voter` as the supervisor of `node` polls it.
    pub fn polled_answer(&mut self, node: usize, voter: usize) -> QuorumAnswer {
        let is_kraft = self.cluster.kind.is_kraft();
        let limit = if is_kraft { to_time(limits::CONTROLLER) } else { to_time(PROBE_LIMIT) };
        let left = limit.saturating_sub(self.starvation(voter, STARVED_LOOP));
        self.answer_heard(node, voter, |other| match is_kraft {
            _ if other == node => true,
            true => self.ask_controller(node, other) < left,
            false => self.ask_member(node, other) < left,
        })
    }

    /// The state of `voter` in a safety check.
    pub fn checked_answer(&self, node: usize, voter: usize) -> QuorumAnswer {
        self.answer_heard(node, voter, |other| self.ask_member(node, other) < to_time(limits::MEMBER_IN_CHECK))
    }

    /// Whether a member that waits without data gets the reply of `voter`, or of the supervisor in its place.
    pub fn hears_voter(&self, node: usize, voter: usize) -> bool {
        self.ask_member(node, voter) < to_time(limits::VOTER_OF_EMPTY_MEMBER)
    }

    /// Whether the survey before the start of a broker reaches the quorum. It waits for the reply of a controller only
    /// if a second connection, which begins after a quarter of the limit, is accepted.
    pub fn survey_reaches_quorum(&self, node: usize) -> bool {
        if !self.cluster.kind.is_kraft() {
            return self.use_zookeeper(node, 0, 0) < NEVER;
        }
        let limit = if self.is_combined(node) { to_time(limits::LEADER_BEFORE_START) } else { to_time(STEP_LIMIT) };
        self.to_leader(node) < limit / 4 * 3
    }

    /// Only the leader of the controllers tells who follows it.
    fn answer_heard(&self, node: usize, voter: usize, hears: impl Fn(usize) -> bool) -> QuorumAnswer {
        let misses_leader = self.cluster.kind.is_kraft() && self.quorum.leader.is_some_and(|leader| !hears(leader));
        match self.member_answer_to(node, voter) {
            _ if !hears(voter) => QuorumAnswer::TimedOut,
            QuorumAnswer::Serving(_) | QuorumAnswer::NotVoter if misses_leader => QuorumAnswer::NotServing,
            answer => answer,
        }
    }

    /// A new connection to Kafka, and its first request.
    fn first_request(&self, round_trip: Time) -> Time {
        round_trip * if self.cluster.is_secured { 2 + TLS_TRIPS + LOGIN_TRIPS } else { 2 }
    }

    /// Over a new connection. ZooKeeper needs no login for that, and a supervisor's proof takes as long as TLS.
    fn ask_member(&self, node: usize, voter: usize) -> Time {
        let round_trip = self.round_trip(node, voter);
        match self.cluster.kind.is_kraft() && self.hosts[voter].member.is_some() {
            true => self.first_request(round_trip),
            false => round_trip * if self.cluster.is_secured { 2 + TLS_TRIPS } else { 2 },
        }
    }

    /// A supervisor finishes its connection after the request has timed out, and keeps that connection.
    fn ask_controller(&self, node: usize, voter: usize) -> Time {
        let round_trip = self.round_trip(node, voter);
        let first = self.first_request(round_trip);
        if first < to_time(limits::CONTROLLER_TURN) { round_trip } else { first }
    }

    fn ask_leader(&self, node: usize, limit: Time) -> Time {
        let needs = self.quorum.leader.map_or(0, |leader| self.ask_controller(node, leader));
        if needs < limit { needs } else { NEVER }
    }

    /// Through the server of this node. A new session is a write, and the client gives up a server that is silent for
    /// too long.
    fn use_zookeeper(&self, node: usize, syncs: u64, writes: u64) -> Time {
        let write = self.to_leader(node) + self.quorum.leader.map_or(0, |leader| self.to_nearest(leader));
        if write < to_time(limits::ZOOKEEPER_SERVER) { syncs * self.to_leader(node) + writes * write } else { NEVER }
    }

    /// The first broker that works leads the topic. A write waits for all followers.
    fn use_topic(&self, node: usize, reads: u64, writes: u64, limit: Time) -> Time {
        let leader = self.all().find(|it| self.works(*it)).unwrap_or(node);
        let round_trip = self.round_trip(node, leader);
        let replication = self.all().map(|follower| self.round_trip(leader, follower)).max().unwrap_or(0);
        let requests = reads * round_trip + writes * (round_trip + replication);
        self.find_metadata(node, limit) + self.first_request(round_trip) + requests
    }

    /// The metadata, and the settings of the topics over a second connection. ZooKeeper confirms the ISRs.
    fn read_cluster(&self, node: usize, limit: Time) -> Time {
        let round_trip = self.to_nearest(node);
        let confirmation = if self.cluster.kind.is_kraft() { 0 } else { self.use_zookeeper(node, 2, 0) };
        self.find_metadata(node, limit) + self.first_request(round_trip) + round_trip + confirmation
    }

    /// The active controller and then the other brokers each get a quarter of the time that is left. After that the
    /// node asks its own broker.
    fn find_metadata(&self, node: usize, limit: Time) -> Time {
        let of_controller = if self.cluster.kind.is_kraft() { self.first_request(self.to_leader(node)) } else { 0 };
        let spent = of_controller.min(limit / 4);
        let patience = (limit - spent) / 4;
        let round_trip = self.to_nearest(node);
        let connection = self.first_request(round_trip);
        spent + if connection < patience { connection + round_trip } else { patience }
    }

    fn to_leader(&self, node: usize) -> Time {
        self.quorum.leader.map_or(0, |leader| self.round_trip(node, leader))
    }

    fn to_nearest(&self, node: usize) -> Time {
        self.all().filter(|other| *other != node).map(|other| self.round_trip(node, other)).min().unwrap_or(0)
    }

    fn starvation(&mut self, node: usize, most: Time) -> Time {
        if self.is_starved(node) { between(&mut self.rng, 0, most) } else { 0 }
    }
}
