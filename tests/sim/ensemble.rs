//! The model ensemble: its members, the network between them, the leader, and the sessions that hold `/brokers/ids/N`
//! and `/controller`.
//!
//! A quorum is a majority of the members that have joined and can reach each other. It exists after an election;
//! members that join later are ready once they have synced. A session expires 18 s after its owner was last connected,
//! but only while there is a leader. A new leader extends every session by another 18 s.
//!
//! Controllers work in the same way, with 5 s. There a session is the epoch of a registration, and `/brokers/ids/N`
//! exists while the broker is not fenced. A fenced broker that reconnects keeps its epoch. The next run of a broker can
//! register only after the controllers have not heard from the previous run for 5 s, whether that was fenced or stopped
//! cleanly (Kafka 4).

use kafka_node_core::model::{Role, RunId};

use crate::clock::{SEC, Time};

/// The maximum number of nodes.
pub const MAX_NODES: usize = 5;

const FIRST_SESSION: i64 = 0x1001;

/// A set of nodes with one bit per node.
pub type Mask = u8;

/// The bit of `node`.
pub fn bit(node: usize) -> Mask {
    1 << node
}

pub fn nodes_of(mask: Mask) -> impl Iterator<Item = usize> {
    (0..MAX_NODES).filter(move |node| mask & bit(*node) != 0)
}

/// The owner of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A broker run of this node.
    Run { node: usize, run: RunId },
    /// A broker on another machine with the id of this node.
    Duplicate { node: usize },
}

/// The content of `/brokers/ids/N`.
#[derive(Clone, Copy, Debug)]
pub struct Registration {
    /// The session that created the ephemeral node.
    pub session: i64,
    /// The owner still sends heartbeats.
    pub owner_lives: bool,
    /// The owner is on another machine, which can always reach the leader.
    pub elsewhere: bool,
    /// When the session expires; `None` while the owner is connected or there is no leader.
    pub expires: Option<Time>,
}

/// What the world must do after a change of the ensemble.
#[derive(Clone, Copy, Debug, Default)]
pub struct Consequences {
    /// An election started; it ends in this epoch.
    pub election: Option<u32>,
    /// These members start to sync with the leader.
    pub sync: Mask,
    /// These registrations got an expiry time.
    pub expires: Mask,
}

/// The ensemble, and the network between the nodes.
#[derive(Debug)]
pub struct Ensemble {
    /// The kind of its members: ZooKeeper servers or controllers.
    quorum: Role,
    nodes: usize,
    members: Mask,
    pub joined: Mask,
    pub sides: [u8; MAX_NODES],
    pub leader: Option<usize>,
    serving: Mask,
    syncing: Mask,
    electing: bool,
    pub epoch: u32,
    led_since: Time,
    owners: Vec<Owner>,
    /// The sessions of authorizers, which hold no registration.
    authorizers: Vec<i64>,
    /// The session that holds `/controller`.
    pub controller: Option<i64>,
    /// `/brokers/ids/N` of each node.
    pub registrations: [Option<Registration>; MAX_NODES],
    /// Until then the controllers reject another run of this broker; `Time::MAX` while one is alive.
    barred: [Time; MAX_NODES],
}

impl Ensemble {
    pub fn new(nodes: usize, members: Mask, quorum: Role) -> Ensemble {
        Ensemble {
            quorum,
            nodes,
            members,
            joined: 0,
            sides: [0; MAX_NODES],
            leader: None,
            serving: 0,
            syncing: 0,
            electing: false,
            epoch: 0,
            led_since: 0,
            owners: Vec::new(),
            authorizers: Vec::new(),
            controller: None,
            registrations: [None; MAX_NODES],
            barred: [0; MAX_NODES],
        }
    }

    /// Kafka's `zookeeper.session.timeout.ms`, or `broker.session.timeout.ms` with controllers.
    fn session_timeout(&self) -> Time {
        if self.quorum == Role::Controller { 9 * SEC } else { 18 * SEC }
    }

    /// Returns `true` if a broker could register with this id.
    pub fn is_free(&self, node: usize, now: Time) -> bool {
        self.registrations[node].is_none() && now >= self.barred[node]
    }

    /// Returns `true` if a broker that waits for a quorum gets a session. With ZooKeeper, it learns only when it
    /// registers that its id is in use.
    pub fn lets_in(&self, node: usize, now: Time) -> bool {
        self.connected(node) && (self.quorum == Role::ZooKeeper || self.is_free(node, now))
    }

    /// The controllers have registered a run of this broker, or heard from it for the last time.
    pub fn bar(&mut self, node: usize, lives: bool, now: Time) {
        self.barred[node] = if lives { Time::MAX } else { now + self.session_timeout() };
    }

    /// The members that answer `srvr` with a role.
    pub fn serving(&self) -> Mask {
        self.serving
    }

    /// Returns `true` if the other members that serve are a majority.
    pub fn serves_without(&self, node: usize) -> bool {
        self.is_majority(self.serving & !bit(node))
    }

    pub fn leads(&self, node: usize) -> bool {
        self.leader == Some(node)
    }

    pub fn standalone(&self) -> bool {
        self.members.count_ones() == 1
    }

    /// Returns `true` if a client on `node` can reach a ready member. `zookeeper.connect` lists all of them.
    pub fn connected(&self, node: usize) -> bool {
        self.leader.is_some_and(|leader| self.sides[leader] == self.sides[node])
    }

    pub fn reaches(&self, one: usize, other: usize) -> bool {
        self.sides[one] == self.sides[other]
    }

    /// Returns `true` if this session holds the registration of the node's broker id.
    pub fn holds(&self, node: usize, session: i64) -> bool {
        self.registrations[node].is_some_and(|registration| registration.session == session)
    }

    pub fn join(&mut self, node: usize) {
        self.joined |= bit(node);
    }

    pub fn leave(&mut self, node: usize) {
        self.joined &= !bit(node);
        self.syncing &= !bit(node);
    }

    pub fn new_session(&mut self, owner: Owner) -> i64 {
        self.owners.push(owner);
        FIRST_SESSION + self.owners.len() as i64 - 1
    }

    /// Opens a session for a broker's authorizer, in addition to the broker's own.
    pub fn new_authorizer(&mut self, owner: Owner) -> i64 {
        let session = self.new_session(owner);
        self.authorizers.push(session);
        session
    }

    pub fn is_authorizers(&self, session: i64) -> bool {
        self.authorizers.contains(&session)
    }

    /// The owner of `session`, even if it has expired.
    pub fn owner(&self, session: i64) -> Option<Owner> {
        self.owners.get(usize::try_from(session - FIRST_SESSION).ok()?).copied()
    }

    /// `session` creates `/brokers/ids/N`, and `/controller` if that does not exist.
    pub fn register(&mut self, node: usize, session: i64) {
        let elsewhere = matches!(self.owner(session), Some(Owner::Duplicate { .. }));
        let registration = Registration { session, owner_lives: true, elsewhere, expires: None };
        self.registrations[node] = Some(registration);
        self.controller.get_or_insert(session);
    }

    /// Removes `/brokers/ids/N`. If its session also held `/controller`, another broker takes that over.
    pub fn unregister(&mut self, node: usize) {
        let Some(gone) = self.registrations[node].take() else { return };
        if self.controller == Some(gone.session) {
            self.controller = self.registrations.iter().flatten().find(|r| r.owner_lives).map(|r| r.session);
        }
    }

    /// When the last election ended.
    pub fn led_since(&self) -> Time {
        self.led_since
    }

    /// Returns `true` if there is a leader.
    pub fn is_led(&self) -> bool {
        self.leader.is_some()
    }

    fn joined_on_side_of(&self, node: usize) -> Mask {
        (0..self.nodes)
            .filter(|n| self.joined & bit(*n) != 0 && self.sides[*n] == self.sides[node])
            .fold(0, |mask, n| mask | bit(n))
    }

    pub fn is_majority(&self, mask: Mask) -> bool {
        mask.count_ones() * 2 > self.members.count_ones()
    }

    /// The side of a partition that has a majority of joined members.
    fn majority(&self) -> Option<Mask> {
        (0..self.nodes).map(|n| self.joined_on_side_of(n)).find(|mask| self.is_majority(*mask))
    }

    /// Updates the leader and the sessions after members joined or left, or after the network changed.
    pub fn update(&mut self, now: Time) -> Consequences {
        let mut follows = Consequences::default();
        if let Some(leader) = self.leader {
            let reach = self.joined_on_side_of(leader);
            if reach & bit(leader) != 0 && self.is_majority(reach) {
                self.serving &= reach;
                follows.sync = reach & !self.serving & !self.syncing;
                self.syncing = (self.syncing & reach) | follows.sync;
            } else {
                self.leader = None;
                self.serving = 0;
                self.syncing = 0;
            }
        }
        if self.leader.is_none() {
            let possible = self.majority().is_some();
            if possible && !self.electing {
                self.epoch += 1;
                follows.election = Some(self.epoch);
            }
            self.electing = possible;
        }
        follows.expires = self.refresh_sessions(now);
        follows
    }

    /// The election of `epoch` ends, unless a newer one has started. The candidates are tried downwards from the node
    /// below `first`.
    pub fn elected(&mut self, epoch: u32, first: usize, now: Time) -> Consequences {
        if !self.electing || epoch != self.epoch {
            return Consequences::default();
        }
        self.electing = false;
        let Some(reach) = self.majority() else { return Consequences::default() };
        let leader = (0..self.nodes).rev().map(|n| (n + first) % self.nodes).find(|n| reach & bit(*n) != 0);
        self.leader = leader;
        self.led_since = now;
        self.serving = leader.map_or(0, bit);
        self.syncing = 0;
        // A new leader gives every session its full timeout again.
        for registration in self.registrations.iter_mut().flatten() {
            registration.expires = None;
        }
        self.update(now)
    }

    /// `node` has synced with the leader.
    pub fn synced(&mut self, node: usize) {
        if self.syncing & bit(node) != 0 {
            self.syncing &= !bit(node);
            self.serving |= bit(node);
        }
    }

    fn refresh_sessions(&mut self, now: Time) -> Mask {
        let (mut armed, timeout) = (0, self.session_timeout());
        for node in 0..self.nodes {
            let connected = self.connected(node);
            let led = self.leader.is_some();
            let Some(registration) = &mut self.registrations[node] else { continue };
            if !led || (registration.owner_lives && (connected || registration.elsewhere)) {
                registration.expires = None;
            } else if registration.expires.is_none() {
                registration.expires = Some(now + timeout);
                armed |= bit(node);
            }
        }
        armed
    }
}
