//! A small world for `sites`: real supervisors of healthy brokers, their machines, the network between them, and an
//! external ensemble that always has a quorum, or else `controllers`. It checks the invariants whenever a supervisor acts.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kafka_node_core::model::{
    BrokerOutcome, ChallengeOutcome, Denial, EnsembleView, FailoverOutcome, FenceOutcome, InSyncOutcome, LockSeen,
    MachineAnswer, Moment, NodeName, Notice, OffScope, Partitions, Presence, Progress, QuorumAnswer, QuorumRole,
    RegistrationOutcome, Rng, Role, RollTask, RunId, SessionId, SharedOutcome, SharedState, WatchdogOff, Witness,
};
use kafka_node_core::supervisor::{Action, Event, FoundRun, FoundRuns, Liveness, Policy, Probe, Supervisor};

use super::controllers::Controllers;
use crate::clock::{MS, SEC, Time, to_duration, to_time};
use crate::requests::OWN_SESSION;
use crate::schedule::between;

/// What a node may cost within [`WINDOW`], whatever happens.
const WINDOW: Time = 4 * SEC;
const MOST_CONNECTIONS: usize = 40;
const MOST_CHALLENGES: usize = 16;
const MOST_PRESENCES_READ: usize = 200;
/// A supervisor learns this much later that a machine has returned.
const RETURN_SEEN_AFTER: Time = 2 * SEC;
const RUN: RunId = RunId(1);

/// What happens to a connection from one node to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Link {
    #[default]
    Works,
    /// Packets are dropped.
    Drops,
    /// The attempt fails at once: no route, or the name does not resolve.
    Fails,
}

#[derive(Default)]
pub struct Node {
    supervisor: Option<Supervisor>,
    wake: Option<Time>,
    pub powered: bool,
    /// The link to each node.
    pub links: Vec<Link>,
    /// The supervisor is frozen, or has no connection to ZooKeeper, until then.
    pub frozen_until: Time,
    pub disconnected_until: Time,
    /// With controllers: its JVM is paused until then.
    pub paused_until: Time,
    /// Its broker is the only replica in sync of a partition.
    pub has_last_copy: bool,
    /// Its supervisor takes no challenges yet.
    pub is_unprepared: bool,
    is_off: bool,
    session: i64,
    presence: Option<Presence>,
    /// The last time at which its supervisor could answer through ZooKeeper, and the last at which it could not.
    answered_at: Time,
    gone_at: Option<Time>,
    /// The number of the open challenge.
    challenge: Option<i64>,
    /// When it opened connections to other machines, sent challenges and read presences.
    pub connections: Vec<Time>,
    pub challenges: Vec<Time>,
    pub presences_read: Vec<Time>,
    pub notices: Vec<Notice>,
}

pub struct World {
    pub now: Time,
    pub nodes: Vec<Node>,
    pub rng: Rng,
    /// When the session of which node was closed.
    pub fenced: Vec<(Time, usize)>,
    pub controllers: Option<Controllers>,
    policy: Policy,
    replies: BTreeMap<Time, VecDeque<(usize, Event)>>,
    /// The last number of a session or a challenge.
    zxid: i64,
}

pub fn name(node: usize) -> NodeName {
    NodeName::new(format!("node{node}"))
}

fn index(name: &NodeName) -> usize {
    name.as_str().trim_start_matches("node").parse().expect("a node")
}

impl World {
    /// `size` nodes that have run long enough to have probed each other. `prepare` runs before they start.
    pub fn new(size: usize, seed: u64, prepare: impl FnOnce(&mut World)) -> World {
        let text = "zookeeper.connect = \"zk1:2181\"\n[[node]]\nname = \"node0\"\nid = 1\nroles = [\"kafka\"]\n";
        let config = kafka_node_core::config::read(&[("a".into(), text)], Some("node0"), &[]).expect("a configuration");
        let nodes = (0..size).map(|_| Node { links: vec![Link::Works; size], ..Node::default() }).collect();
        let (policy, rng) = (Policy::from_config(&config, RunId(2)), Rng::new(seed));
        let mut world = World {
            now: 0,
            nodes,
            rng,
            fenced: Vec::new(),
            controllers: None,
            policy,
            replies: BTreeMap::new(),
            zxid: 0,
        };
        prepare(&mut world);
        for node in 0..size {
            world.boot(node);
            let pause = between(&mut world.rng, MS, 300 * MS);
            world.run(pause);
        }
        let settle = between(&mut world.rng, 6 * SEC, 8 * SEC);
        world.run(settle);
        world
    }

    pub fn use_kraft(&mut self) {
        self.policy.quorum = Role::Controller;
    }

    /// The first three nodes are combined, and the first leads them. The others have only a broker.
    pub fn use_controllers(&mut self) {
        self.use_kraft();
        self.controllers = Some(Controllers::new(self.nodes.len(), ""));
    }

    /// The machine starts, and its broker has a new session.
    pub fn boot(&mut self, node: usize) {
        self.zxid += 1;
        (self.nodes[node].powered, self.nodes[node].session) = (true, self.zxid);
        self.start_supervisor(node);
    }

    pub fn power_off(&mut self, node: usize) {
        self.nodes[node].powered = false;
        self.kill_supervisor(node);
    }

    pub fn start_supervisor(&mut self, node: usize) {
        self.kill_supervisor(node);
        let others = (0..self.nodes.len()).filter(|other| *other != node).map(name).collect();
        let run = FoundRun {
            role: Role::Kafka,
            run: RUN,
            liveness: Liveness::Alive { pid: 10, age: Duration::ZERO },
            sessions: vec![SessionId(self.nodes[node].session)],
            served: true,
            shutdown_announced: false,
            passed_watch: false,
        };
        let policy = match &self.controllers {
            Some(controllers) => Policy::from_config(&controllers.configs[node], RunId(2)),
            None => Policy { others, ..self.policy.clone() },
        };
        let found = FoundRuns { runs: vec![run] };
        self.nodes[node].supervisor = Some(Supervisor::new(policy, &found, self.moment(), Rng::new(1)));
        self.switch_watchdog(node, self.nodes[node].is_off);
    }

    pub fn start_supervisor_if_gone(&mut self, node: usize) {
        if self.nodes[node].supervisor.is_none() {
            self.start_supervisor(node);
        }
    }

    pub fn kill_supervisor(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        (it.supervisor, it.wake, it.frozen_until) = (None, None, 0);
        self.replies.values_mut().for_each(|replies| replies.retain(|(to, _)| *to != node));
    }

    pub fn switch_watchdog(&mut self, node: usize, is_off: bool) {
        self.nodes[node].is_off = is_off;
        let off = WatchdogOff {
            by: "ada".into(),
            because: "a test".into(),
            since: String::new(),
            until: None,
            scope: OffScope::Node,
        };
        self.step(node, Some(Event::Watchdog { off: is_off.then_some(off) }));
    }

    /// Sets the links between the first `site` nodes and the rest.
    pub fn split(&mut self, site: usize, link: Link) {
        for (node, it) in self.nodes.iter_mut().enumerate() {
            let across = it.links.iter_mut().enumerate().filter(|(other, _)| (*other < site) != (node < site));
            across.for_each(|(_, it)| *it = link);
        }
    }

    /// Whether `other` responds, as `node` reports it.
    pub fn reported(&self, node: usize, other: usize) -> Option<bool> {
        let view = self.nodes[node].supervisor.as_ref().expect("a supervisor").view(self.moment());
        view.machines.into_iter().find(|(it, _)| *it == name(other)).map(|(_, responds)| responds)
    }

    pub fn run(&mut self, duration: Time) {
        let end = self.now + duration;
        while self.now < end {
            let wakes = self.nodes.iter().filter_map(|it| Some(it.wake?.max(it.frozen_until)));
            self.now = wakes.chain(self.replies.keys().next().copied()).fold(end, Time::min).max(self.now);
            self.update_sessions();
            if let Some(controllers) = &mut self.controllers {
                controllers.advance(self.now, &self.nodes);
            }
            for (node, event) in self.replies.remove(&self.now).unwrap_or_default() {
                match self.nodes[node].frozen_until {
                    thaws if thaws > self.now => self.replies.entry(thaws).or_default().push_back((node, event)),
                    _ => self.step(node, Some(event)),
                }
            }
            for node in 0..self.nodes.len() {
                if self.nodes[node].wake.is_some_and(|at| at.max(self.nodes[node].frozen_until) <= self.now) {
                    self.step(node, None);
                }
            }
        }
    }

    /// Supervisors answer their challenges, and the presences of the others expire.
    fn update_sessions(&mut self) {
        for it in &mut self.nodes {
            if it.supervisor.is_some() && it.frozen_until.max(it.disconnected_until) <= self.now {
                (it.answered_at, it.challenge) = (self.now, None);
            } else {
                it.gone_at = Some(self.now);
                it.presence.take_if(|_| it.answered_at + OWN_SESSION <= self.now);
            }
        }
    }

    fn moment(&self) -> Moment {
        Moment::from_origin(to_duration(self.now))
    }

    fn step(&mut self, node: usize, event: Option<Event>) {
        let now = self.moment();
        let Some(supervisor) = &mut self.nodes[node].supervisor else { return };
        match event {
            Some(event) => supervisor.handle_event(now, event),
            None => supervisor.handle_timeout(now),
        }
        let actions: Vec<Action> = std::iter::from_fn(|| supervisor.poll_action()).collect();
        let wake = supervisor.poll_timeout();
        assert!(wake.is_none_or(|at| at > now), "node{node} never sleeps");
        self.nodes[node].wake = wake.map(|at| to_time(at.since_origin()).max(self.now + 1));
        for action in actions {
            match action {
                Action::Probe(probe) => self.probe(node, probe),
                Action::Announce(notice) => self.nodes[node].notices.push(notice),
                _ => {}
            }
        }
    }

    fn probe(&mut self, node: usize, probe: Probe) {
        let (now, mut delay) = (self.now, between(&mut self.rng, MS, 10 * MS));
        let event = match probe {
            Probe::Machines { ask, nodes } => {
                let answers: Vec<_> = nodes.iter().map(|other| self.connect(node, index(other))).collect();
                count(&mut self.nodes[node].connections, now, nodes.len(), MOST_CONNECTIONS);
                delay = if answers.contains(&MachineAnswer::Silent) { 800 * MS } else { delay };
                Some(Event::Machines { ask, answers })
            }
            Probe::Broker { run } => Some(Event::Broker {
                run,
                outcome: BrokerOutcome::Responds { lists_itself: true, controller: None, brokers: Vec::new() },
            }),
            Probe::InSync { run } => Some(Event::InSync { run, outcome: InSyncOutcome::Seen(Partitions::default()) }),
            Probe::Progress { role, run } => Some(Event::Progress { role, run, progress: Progress::default() }),
            Probe::Ensemble => Some(Event::Ensemble { view: EnsembleView { peers: Vec::new(), session: true } }),
            Probe::QuorumMember { run, .. } => {
                Some(Event::QuorumMember { run, outcome: QuorumAnswer::Serving(QuorumRole::Follower) })
            }
            Probe::Fetches { ask } => {
                let report = self.controllers.as_ref().and_then(|it| it.report(now, node, &self.nodes));
                delay = if report.is_some() { 100 * MS } else { 500 * MS };
                Some(Event::Fetches { ask, report })
            }
            Probe::Takeover { ask, node: other } => {
                let denial = Denial::ViewUnread { what: "no other replica can take over".to_owned() }.message();
                let is_unsettled = self.controllers.as_ref().is_some_and(|it| it.is_unknown_to_brokers(now));
                let outcome = match self.nodes[index(&other)].has_last_copy || is_unsettled {
                    true => FailoverOutcome::Unsafe(vec![denial]),
                    false => FailoverOutcome::Safe,
                };
                delay = 400 * MS;
                Some(Event::Takeover { ask, outcome })
            }
            _ if now < self.nodes[node].disconnected_until => probe.unanswered("no connection"),
            Probe::Registration { ask } => {
                let session = SessionId(self.nodes[node].session);
                Some(Event::Registration {
                    ask,
                    outcome: RegistrationOutcome::Held { session, endpoint: String::new() },
                })
            }
            Probe::Challenge { ask, node: other } => {
                count(&mut self.nodes[node].challenges, now, 1, MOST_CHALLENGES);
                Some(Event::Challenge { ask, outcome: self.challenge(index(&other)) })
            }
            Probe::SharedState { ask, presence } => {
                Some(Event::SharedState { ask, outcome: SharedOutcome::Seen(self.exchange(node, presence)) })
            }
            Probe::Fence { ask, session, .. } => Some(Event::Fence { ask, outcome: self.fence(node, session.0) }),
            _ => probe.unanswered("not simulated"),
        };
        self.replies.entry(now + delay).or_default().extend(event.map(|event| (node, event)));
    }

    fn connect(&self, node: usize, other: usize) -> MachineAnswer {
        match self.nodes[node].links[other] {
            Link::Works if self.nodes[other].powered => MachineAnswer::Responds,
            Link::Works | Link::Drops => MachineAnswer::Silent,
            Link::Fails => MachineAnswer::Unknown,
        }
    }

    fn challenge(&mut self, other: usize) -> ChallengeOutcome {
        self.zxid += 1;
        match &mut self.nodes[other] {
            Node { presence: None, .. } => ChallengeOutcome::Absent,
            Node { is_unprepared: true, .. } => ChallengeOutcome::Unsupported,
            Node { challenge, .. } => ChallengeOutcome::Open(*challenge.get_or_insert(self.zxid)),
        }
    }

    fn exchange(&mut self, node: usize, presence: Presence) -> SharedState {
        presence.silent.iter().for_each(|other| self.only_a_dead_machine_is_accused(node, index(other)));
        let witness = |(other, it): (usize, &Node)| {
            let presence = it.presence.as_ref()?;
            (other != node).then(|| Witness::of(name(other), presence))
        };
        let readable =
            if presence.silent.is_empty() && self.controllers.is_none() { &[] } else { self.nodes.as_slice() };
        let witnesses: Vec<Witness> = readable.iter().enumerate().filter_map(witness).collect();
        count(&mut self.nodes[node].presences_read, self.now, witnesses.len(), MOST_PRESENCES_READ);
        self.nodes[node].presence = Some(presence);
        SharedState {
            lock: LockSeen::Free,
            roll: RollTask::Rest,
            cluster_stop: None,
            witnesses,
            upgrade: None,
            change: None,
            damaged: Vec::new(),
            awaited: Vec::new(),
            stopped: None,
            unsigned: Vec::new(),
            is_applied: false,
            is_braked: false,
            roll_seen: Box::default(),
            actions_off: Vec::new(),
            are_switches_unsigned: false,
            watchdog_off: None,
        }
    }

    /// The kernel does not respond to `node`, and the supervisor is gone; or both were so a moment ago.
    fn only_a_dead_machine_is_accused(&self, node: usize, other: usize) {
        let it = &self.nodes[other];
        let is_gone = it.gone_at.is_some_and(|at| self.now <= at + RETURN_SEEN_AFTER);
        assert!(is_gone, "node{node} accuses node{other}, whose supervisor lives");
        // Tests repair a link or a machine only together with its supervisor, which then answers again.
        let responds = self.connect(node, other) == MachineAnswer::Responds && it.answered_at < self.now;
        assert!(!responds, "node{node} accuses node{other}, whose kernel responds");
    }

    fn fence(&mut self, node: usize, session: i64) -> FenceOutcome {
        assert!(!self.nodes[node].is_off, "node{node} closes a session while its watchdog is off");
        let Some(owner) = self.nodes.iter().position(|it| it.session == session) else {
            return FenceOutcome::AlreadyClosed;
        };
        match &self.controllers {
            Some(controllers) => controllers.has_two_witnesses(self.now, node, owner, &self.nodes),
            None => self.only_a_dead_machine_is_accused(node, owner),
        }
        assert!(!self.nodes[owner].is_off, "node{owner} is fenced while its watchdog is off");
        self.fenced.push((self.now, owner));
        self.zxid += 1;
        self.nodes[owner].session = self.zxid; // with which its broker registers again
        FenceOutcome::Closed
    }
}

/// Notes `more` requests. At most `most` may precede them within the window.
fn count(times: &mut Vec<Time>, now: Time, more: usize, most: usize) {
    let recent = times.iter().rev().take_while(|at| **at + WINDOW > now).count();
    assert!(recent <= most, "{recent} requests in 4 s");
    times.extend(std::iter::repeat_n(now, more));
}
