//! A schedule: everything that a seed decides before the simulation starts. Random decisions during the run come from
//! the same seed.

use kafka_node_core::config::Gate;
use kafka_node_core::model::{ReadinessLevel, Rng, Role, Roles, RollVerb};

use crate::clock::{MIN, MS, SEC, Time};
use crate::ensemble::{MAX_NODES, Mask, bit};
use crate::jvm::{Hang, Stuck};
use crate::operator::Operation;
use crate::store::Document;
use crate::topics::Topics;

/// The next billion seeds are maintenance schedules. They are much longer than the others, so tests choose the number
/// of each.
pub const FIRST_MAINTENANCE_SEED: u64 = 1_000_000_000;
/// All seeds from this one on have combined nodes.
pub const FIRST_COMBINED_SEED: u64 = 2_000_000_000;

/// The kind of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The nodes boot at random times, without any fault.
    Calm,
    /// One node runs alone for a long time, then the others boot.
    Alone,
    /// Nodes are stopped while their brokers start and recover.
    Stops,
    /// In a running cluster, JVMs start to hang. Messages are usually reliable.
    Hangs,
    /// In a running cluster, supervisors die repeatedly, and so do JVMs.
    SupervisorDeaths,
    /// All kinds of faults.
    Faults,
    /// Operators stop, reboot and roll a cluster with topics and a safety check. In half of these schedules, faults
    /// interrupt them.
    Maintenance,
}

/// How a supervisor ends while its JVMs keep running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// SIGKILL, immediately.
    Kill,
    /// SIGKILL in the middle of its next batch of actions: some are executed, the others are not.
    HalfWay,
    /// SIGSTOP: the supervisor is frozen for this time. Then systemd's watchdog kills it, or it continues.
    Stop { lasts: Time, killed: bool },
    /// The supervisor executes a new program in the same process, so its JVMs remain its children.
    Reload,
}

/// A fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The process dies: by SIGKILL, an abort, or with an exit code.
    Death { node: usize, role: Role, how: u8 },
    /// The next stops of this service do not finish in time.
    StuckStop { node: usize, role: Role, stuck: Stuck },
    /// The process hangs in this way for this time; `Time::MAX` means forever.
    Hang { node: usize, role: Role, hang: Hang, lasts: Time },
    /// All brokers hang in this way at the same time, as with a common cause.
    HangAll { hang: Hang, lasts: Time },
    /// The broker loses its registration and never registers again.
    Unregistered { node: usize },
    /// For this time, the supervisor's probes fail on its own side, as if no name resolved.
    NoLookups { node: usize, lasts: Time },
    /// For this time, the broker has the only in-sync replica of a partition.
    NoFailover { node: usize, lasts: Time },
    /// An operator switches the watchdog off for this time.
    WatchdogOff { node: usize, lasts: Time },
    /// The whole machine is frozen for this time.
    Starved { node: usize, lasts: Time },
    /// The supervisor ends.
    SupervisorDies { node: usize, end: End },
    /// For this time, a broker with the same id on another machine registers whenever the id is free.
    Duplicate { node: usize, lasts: Time },
    /// For this time, no process can be started.
    NoSpawn { node: usize, lasts: Time, temporary: bool },
    /// For this time, the check before a start reports a finding.
    Preflight { node: usize, lasts: Time },
    /// For this time, kafka-node cannot open its own ZooKeeper session, although there is a quorum.
    NoSession { node: usize, lasts: Time },
    /// The network is partitioned.
    Partition { sides: [u8; MAX_NODES] },
    /// The partition ends.
    EndPartition,
    /// The node loses power.
    PowerOff { node: usize },
    /// The node boots.
    PowerOn { node: usize },
    /// An operator stops the node.
    Stop { node: usize },
    /// The next timeout of the supervisor's event loop is delayed.
    DelayLoop { node: usize, by: Time },
    /// The machine loses power, and stays off until an operator replaces it.
    MachineBreaks { node: usize },
    /// For this time, the machine has no network.
    Isolate { node: usize, lasts: Time },
    /// kafka-node's own ZooKeeper session expires, but a new one can be opened.
    SessionExpires { node: usize },
    /// From now on, the requests in `store.rs` are this unreliable.
    Requests(RequestFaults),
    /// An operator acts.
    Operator(Operation),
}

/// How unreliable messages are. Each value is a percentage of the replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplyFaults {
    /// Lost.
    pub lost: u64,
    /// Delayed beyond the time limit of a probe, by up to 40 s.
    pub late: u64,
    /// Delayed up to the time limit.
    pub slow: u64,
    /// Delivered twice.
    pub twice: u64,
    /// ZooKeeper executed the request, but the reply reports a failure.
    pub unsure: u64,
}

impl ReplyFaults {
    /// Returns `true` if no message is lost, delayed or duplicated.
    pub fn is_reliable(self) -> bool {
        self == ReplyFaults::default()
    }
}

/// How unreliable the requests in `store.rs` are, in percent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestFaults {
    /// Executed, but the reply is lost.
    pub lost: u64,
    /// Executed, but the reply arrives seconds later or reports a failure.
    pub late: u64,
    /// Not executed; the reply reports a failure.
    pub failed: u64,
}

/// The settings of a node.
#[derive(Clone, Copy, Debug)]
pub struct NodePlan {
    pub roles: Roles,
    /// Its broker and its controller share one JVM.
    pub combined: bool,
    /// When the node boots for the first time.
    pub first_on: Time,
    /// The offset of its clock when the simulation starts.
    pub offset: Time,
    /// The last run of its broker ended uncleanly.
    pub dirty: bool,
}

/// Everything that is decided before the simulation starts.
#[derive(Clone, Debug)]
pub struct Schedule {
    pub kind: Kind,
    /// The service that forms the quorum: ZooKeeper, or controllers in a third of all schedules.
    pub quorum: Role,
    pub nodes: Vec<NodePlan>,
    pub level: ReadinessLevel,
    pub grace: Time,
    pub probe_interval: Time,
    pub gate: Gate,
    pub gate_limit: Time,
    pub settle: Time,
    pub topics: Topics,
    /// The probability in percent of an unplanned fault after each notice or request of a supervisor.
    pub interrupts: u64,
    pub reply_faults: ReplyFaults,
    pub faults: Vec<(Time, Fault)>,
    /// All faults end at this time.
    pub heal_at: Time,
    /// All nodes are stopped once they are ready.
    pub stops_at_the_end: bool,
}

impl Schedule {
    /// Creates the schedule of a seed. `rng` starts with that seed.
    pub fn new(seed: u64, rng: &mut Rng) -> Schedule {
        let combined = seed >= FIRST_COMBINED_SEED;
        let kind = match rng.below(100) {
            _ if seed >= FIRST_MAINTENANCE_SEED && !combined => Kind::Maintenance,
            0..6 => Kind::Alone,
            6..14 => Kind::Calm,
            14..25 => Kind::Stops,
            25..42 => Kind::Hangs,
            42..60 => Kind::SupervisorDeaths,
            _ => Kind::Faults,
        };
        // Use a separate random sequence, so that a seed has the same cluster and faults with both kinds of quorum.
        let kraft = combined || (Rng::new(rng.clone().next_u64()).below(3) == 0 && kind != Kind::Maintenance);
        let quorum = if kraft { Role::Controller } else { Role::ZooKeeper };
        let mut nodes = cluster(kind, combined, rng);
        for roles in nodes.iter_mut().map(|node| &mut node.roles) {
            (roles.zookeeper, roles.controller) = (roles.zookeeper && !kraft, roles.zookeeper && kraft);
        }
        let spread = pick(rng, &[0, 2 * SEC, 20 * SEC, 90 * SEC]);
        for node in &mut nodes {
            node.first_on = rng.below(spread + 1);
        }
        if kind == Kind::Alone {
            let late = pick(rng, &[40 * SEC, 40 * SEC, 3 * MIN, 20 * MIN]);
            nodes[0].first_on = 0;
            for node in &mut nodes[1..] {
                node.first_on = late + rng.below(20 * SEC);
            }
        }
        let last_on = nodes.iter().map(|n| n.first_on).max().unwrap_or(0);
        let mut schedule = Schedule {
            kind,
            quorum,
            nodes,
            level: pick(
                rng,
                &[ReadinessLevel::Serving, ReadinessLevel::Serving, ReadinessLevel::InSync, ReadinessLevel::Started],
            ),
            grace: pick(rng, &[10 * SEC, 30 * SEC, 5 * MIN]),
            probe_interval: pick(rng, &[SEC, 2 * SEC, 2 * SEC, 5 * SEC]),
            gate: Gate::Never,
            gate_limit: 0,
            settle: MIN,
            topics: Topics::default(),
            interrupts: 0,
            reply_faults: ReplyFaults::default(),
            faults: Vec::new(),
            heal_at: last_on,
            stops_at_the_end: rng.chance(if kind == Kind::Calm { 90 } else { 40 }),
        };
        if kind == Kind::Calm && schedule.nodes.len() == 3 {
            // Three nodes that stop at the same time: every stop must be clean.
            (schedule.grace, schedule.level, schedule.stops_at_the_end) = (5 * MIN, ReadinessLevel::Serving, true);
        }
        match kind {
            Kind::Calm | Kind::Alone => {}
            Kind::Stops => schedule.add_stops(last_on, rng),
            Kind::Hangs => schedule.add_hangs(last_on, rng),
            Kind::SupervisorDeaths => schedule.add_supervisor_deaths(last_on, rng),
            Kind::Faults => schedule.add_faults(rng),
            Kind::Maintenance => schedule.add_maintenance(rng),
        }
        if combined && kind == Kind::Hangs && rng.chance(40) {
            // The quorum needs the vote of a hung JVM.
            let (at, node) = (schedule.faults[0].0.saturating_sub(rng.below(20 * SEC)), schedule.a_node(rng));
            schedule.faults.push((at, Fault::PowerOff { node }));
        }
        schedule
    }

    pub fn members(&self) -> Mask {
        (0..self.nodes.len()).filter(|n| self.nodes[*n].roles.member()).fold(0, |mask, n| mask | bit(n))
    }

    fn add_stops(&mut self, last_on: Time, rng: &mut Rng) {
        for node in 0..self.nodes.len() {
            if rng.chance(70) {
                let at = self.nodes[node].first_on + rng.below(40 * SEC);
                self.faults.push((at, Fault::Stop { node }));
                if rng.chance(25) {
                    self.faults.push((at + rng.below(60 * SEC), Fault::Stop { node }));
                }
                if rng.chance(15) {
                    let stuck = pick(rng, &Stuck::ALL);
                    let role = if rng.chance(70) { Role::Kafka } else { self.quorum };
                    self.faults.push((0, Fault::StuckStop { node, role, stuck }));
                }
            }
        }
        self.heal_at = last_on + 30 * SEC + rng.below(2 * self.grace.min(MIN));
    }

    fn add_reply_faults(&mut self, percent: u64, rng: &mut Rng) {
        if rng.chance(percent) {
            self.reply_faults = ReplyFaults {
                lost: pick(rng, &[0, 1, 5, 20]),
                late: pick(rng, &[0, 1, 5, 10]),
                slow: pick(rng, &[0, 5, 30]),
                twice: pick(rng, &[0, 1, 10]),
                unsure: pick(rng, &[0, 5, 30]),
            };
        }
    }

    /// In a running cluster, JVMs hang; there are few other faults.
    fn add_hangs(&mut self, last_on: Time, rng: &mut Rng) {
        self.add_reply_faults(25, rng);
        let ready = last_on + between(rng, 20 * SEC, 100 * SEC);
        let mut last = ready;
        for _ in 0..=rng.below(3) {
            let at = ready + rng.below(60 * SEC);
            last = last.max(at);
            let fault = match rng.below(10) {
                0..8 => self.a_hang(rng),
                8 => self.a_death(rng),
                _ => self.a_supervisor_death(rng),
            };
            self.faults.push((at, fault));
            let (Fault::Hang { node, role, hang, .. }, true) = (fault, rng.chance(50)) else { continue };
            let (before, lasts) = (at - rng.below(10 * SEC), pick(rng, &[20 * SEC, 50 * SEC, 2 * MIN]));
            match rng.below(4) {
                0 => self.faults.push((before, Fault::NoFailover { node, lasts })),
                1 => self.faults.push((before + 10 * SEC, Fault::WatchdogOff { node, lasts })),
                // The same hang again and again, beyond the budget.
                _ => {
                    self.faults.retain(|(_, other)| *other != fault);
                    let (lasts, every) = pick(rng, &[(9 * SEC, 15 * SEC), (20 * SEC, 45 * SEC)]);
                    self.faults.extend((0..4).map(|n| (at + n * every, Fault::Hang { node, role, hang, lasts })));
                    last = last.max(at + 3 * every);
                }
            }
        }
        if rng.chance(20) {
            let lasts = pick(rng, &[15 * SEC, 100 * SEC]);
            self.faults.extend((0..self.nodes.len()).map(|node| (ready, Fault::NoLookups { node, lasts })));
        }
        self.heal_at = last + pick(rng, &[20 * SEC, 90 * SEC, 150 * SEC]);
    }

    /// In a running cluster, supervisors die, and JVMs die at about the same time.
    fn add_supervisor_deaths(&mut self, last_on: Time, rng: &mut Rng) {
        self.add_reply_faults(30, rng);
        let ready = last_on + pick(rng, &[SEC, 10 * SEC, 40 * SEC, 90 * SEC]);
        let mut at = ready;
        for _ in 0..=rng.below(6) {
            at += rng.below(30 * SEC);
            let close = at + pick(rng, &[20 * MS, 500 * MS, 2 * SEC, 20 * SEC]);
            let (first, second) = if rng.chance(50) { (at, close) } else { (close, at) };
            let end = self.a_supervisor_death(rng);
            self.faults.push((first, end));
            let other = match rng.below(12) {
                0..7 => self.a_death(rng),
                7 => self.a_hang(rng),
                8 => self.a_supervisor_death(rng),
                9 => Fault::Duplicate { node: self.a_node(rng), lasts: pick(rng, &[5 * SEC, 40 * SEC]) },
                10 => Fault::NoSession { node: self.a_node(rng), lasts: pick(rng, &[SEC, 15 * SEC]) },
                _ => {
                    let node = self.a_node(rng);
                    self.faults.push((second + rng.below(10 * SEC), Fault::PowerOn { node }));
                    Fault::PowerOff { node }
                }
            };
            self.faults.push((second, other));
        }
        self.heal_at = at + pick(rng, &[5 * SEC, 30 * SEC, 60 * SEC]);
    }

    fn add_maintenance(&mut self, rng: &mut Rng) {
        (self.level, self.probe_interval, self.grace) = (ReadinessLevel::InSync, 5 * SEC, pick(rng, &[MIN, 5 * MIN]));
        (self.gate, self.gate_limit) = (pick(rng, &[Gate::Shutdown, Gate::Always]), between(rng, 3, 21) * MIN);
        (self.settle, self.topics) = (pick(rng, &[20 * SEC, 30 * SEC, MIN]), Topics::random(self.nodes.len(), rng));
        for node in &mut self.nodes {
            (node.first_on, node.dirty) = (rng.below(20 * SEC), false);
        }
        let with_faults = rng.chance(50);
        self.interrupts = if with_faults { pick(rng, &[0, 3, 10]) } else { 0 };
        let (lost, late, failed) = pick(rng, &[(0, 0, 0), (0, 0, 0), (4, 8, 6), (15, 15, 15)]);
        let usual = Fault::Requests(RequestFaults { lost, late, failed });
        let mut at = between(rng, 90 * SEC, 200 * SEC);
        self.faults.push((at, usual));
        for _ in 0..=rng.below(6) {
            let node = self.a_node(rng);
            match rng.below(if with_faults { 20 } else { 10 }) {
                0 => {
                    // With `--now`, the command sends two requests.
                    let requests = if rng.chance(30) { 2 } else { 1 };
                    self.faults.extend(vec![(at, Fault::Stop { node }); requests]);
                }
                choice @ 1..12 => self.add_operation(choice, at, node, rng),
                12 => {
                    let worst = Fault::Requests(RequestFaults { lost: 30, late: 30, failed: 50 });
                    self.faults.extend([(at, worst), (at + between(rng, SEC, MIN), usual)]);
                }
                _ => self.faults.push((at, self.an_outage(node, rng))),
            }
            at += if rng.chance(40) { rng.below(8 * SEC) } else { between(rng, SEC, 4 * MIN) };
        }
        self.heal_at = self.faults.iter().map(|(at, _)| *at).max().unwrap_or(0) + between(rng, SEC, 6 * MIN);
    }

    /// A `choice` of 10 or more disturbs other operations.
    fn add_operation(&mut self, choice: u64, at: Time, node: usize, rng: &mut Rng) {
        use Operation::*;
        let mut add = |delay: Time, operation| self.faults.push((at + delay, Fault::Operator(operation)));
        match choice {
            1 | 2 => {
                for n in 0..self.nodes.len() {
                    if n == node || rng.chance(50) {
                        add(rng.below(3 * SEC), pick(rng, &[SystemctlReboot(n), Reboot(n)]));
                        // Sometimes repeat the request while the node is booting, or while another node is down.
                        if rng.chance(30) {
                            add(between(rng, 30 * SEC, 3 * MIN), Reboot(n));
                        }
                    }
                }
            }
            3 => add(0, SystemctlStop(node)),
            4..=6 => {
                add(0, Roll(pick(rng, &[RollVerb::Restart, RollVerb::Reboot, RollVerb::Reload])));
                if rng.chance(35) {
                    let pause = rng.below(3 * MIN);
                    add(pause, PauseRoll);
                    add(pause + rng.below(2 * MIN), if rng.chance(70) { ResumeRoll } else { AbortRoll });
                }
            }
            7 => add(0, ClusterStop),
            8 => {
                for n in 0..self.nodes.len() {
                    let operation = if rng.chance(80) { SystemctlStop(n) } else { SystemctlReboot(n) };
                    add(n as u64 * rng.below(7 * SEC), operation);
                }
            }
            9 => add(0, Reload(node)),
            10 if rng.chance(50) => add(0, StopAgain(node)),
            10 => add(0, Delete(if rng.chance(70) { Document::Lock } else { Document::Roll })),
            _ => add(0, Reassign { topic: node % self.topics.0.len(), lasts: between(rng, 5 * SEC, 2 * MIN) }),
        }
    }

    /// A fault for a maintenance schedule.
    pub fn an_outage(&self, node: usize, rng: &mut Rng) -> Fault {
        match rng.below(17) {
            0..5 => Fault::Death { node, role: self.a_role(node, rng), how: rng.below(5) as u8 },
            5..9 => Fault::SupervisorDies { node, end: pick(rng, &[End::Kill, End::Kill, End::HalfWay]) },
            9..12 => Fault::PowerOff { node },
            12 => Fault::MachineBreaks { node },
            13 => Fault::Isolate { node, lasts: between(rng, 100 * MS, 90 * SEC) },
            14 => Fault::NoSession { node, lasts: between(rng, 100 * MS, 90 * SEC) },
            _ => Fault::SessionExpires { node },
        }
    }

    pub fn a_node(&self, rng: &mut Rng) -> usize {
        rng.below(self.nodes.len() as u64) as usize
    }

    fn a_role(&self, node: usize, rng: &mut Rng) -> Role {
        let roles = self.nodes[node].roles;
        let broker = roles.kafka && !(roles.member() && rng.chance(35));
        if broker { Role::Kafka } else { self.quorum }
    }

    fn a_death(&self, rng: &mut Rng) -> Fault {
        let node = self.a_node(rng);
        Fault::Death { node, role: self.a_role(node, rng), how: rng.below(5) as u8 }
    }

    fn a_hang(&self, rng: &mut Rng) -> Fault {
        let node = self.a_node(rng);
        let role = self.a_role(node, rng);
        let lasts = pick(rng, &[3 * SEC, 8 * SEC, 30 * SEC, 90 * SEC, Time::MAX, Time::MAX]);
        let hang = pick(rng, &Hang::ALL);
        match rng.below(12) {
            0..8 => Fault::Hang { node, role, hang, lasts },
            8 => Fault::HangAll { hang, lasts },
            9 => Fault::Unregistered { node },
            _ => Fault::Starved { node, lasts: pick(rng, &[3 * SEC, 12 * SEC, 40 * SEC, 90 * SEC]) },
        }
    }

    fn a_supervisor_death(&self, rng: &mut Rng) -> Fault {
        let stop = End::Stop { lasts: pick(rng, &[SEC, 10 * SEC, 30 * SEC]), killed: rng.chance(70) };
        let end = pick(rng, &[End::Kill, End::HalfWay, End::HalfWay, stop, End::Reload]);
        Fault::SupervisorDies { node: self.a_node(rng), end }
    }

    fn add_faults(&mut self, rng: &mut Rng) {
        self.add_reply_faults(50, rng);
        let horizon = match rng.below(100) {
            0..85 => between(rng, 20 * SEC, 100 * SEC),
            85..98 => between(rng, 100 * SEC, 5 * MIN),
            _ => between(rng, 5 * MIN, 16 * MIN),
        };
        self.heal_at = horizon;
        for _ in 0..=rng.below(9) {
            let at = rng.below(horizon);
            self.add_fault(at, rng);
        }
    }

    fn add_fault(&mut self, at: Time, rng: &mut Rng) {
        let node = self.a_node(rng);
        let role = self.a_role(node, rng);
        let lasts = pick(rng, &[SEC, 8 * SEC, 30 * SEC, 90 * SEC]);
        let later = at + lasts / 2 + rng.below(lasts);
        let fault = match rng.below(130) {
            100..110 => self.a_supervisor_death(rng),
            110..122 => self.a_hang(rng),
            122..130 => Fault::Duplicate { node, lasts },
            0..30 => Fault::Death { node, role, how: rng.below(5) as u8 },
            30..36 => {
                let stuck = pick(rng, &Stuck::ALL);
                self.faults.push((later, Fault::Stop { node }));
                Fault::StuckStop { node, role, stuck }
            }
            36..43 => Fault::Hang { node, role, hang: pick(rng, &Hang::ALL), lasts },
            43..50 => Fault::NoSpawn { node, lasts, temporary: rng.chance(70) },
            50..56 => Fault::Preflight { node, lasts },
            56..61 => Fault::NoSession { node, lasts },
            61..73 => {
                self.faults.push((later, Fault::EndPartition));
                Fault::Partition { sides: sides(rng) }
            }
            73..83 => {
                self.faults.push((later, Fault::PowerOn { node }));
                Fault::PowerOff { node }
            }
            83..96 => {
                if rng.chance(30) {
                    self.faults.push((later, Fault::Stop { node }));
                }
                self.faults.push((at + 2 * lasts, Fault::PowerOn { node }));
                Fault::Stop { node }
            }
            _ => Fault::DelayLoop { node, by: rng.below(4 * SEC) },
        };
        self.faults.push((at, fault));
    }
}

/// A random number in `low..high`.
pub fn between(rng: &mut Rng, low: Time, high: Time) -> Time {
    low + rng.below(high - low)
}

/// A random element of `choices`.
pub fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

/// A random duration that is usually short and rarely close to `most`.
pub fn skewed(rng: &mut Rng, least: Time, most: Time) -> Time {
    let most = (most - least) >> rng.below(4);
    least + rng.below(most.max(MS))
}

fn sides(rng: &mut Rng) -> [u8; MAX_NODES] {
    let mut sides = [0; MAX_NODES];
    if rng.chance(70) {
        sides[rng.below(3) as usize] = 1;
    } else {
        for (node, side) in sides.iter_mut().enumerate() {
            *side = if rng.chance(50) { node as u8 } else { 0 };
        }
    }
    sides
}

fn cluster(kind: Kind, combined: bool, rng: &mut Rng) -> Vec<NodePlan> {
    const KAFKA: Roles = Roles { zookeeper: false, controller: false, kafka: true };
    const ZOOKEEPER: Roles = Roles { zookeeper: true, controller: false, kafka: false };
    let both = Roles::BOTH;
    let roles: &[Roles] = match (kind, rng.below(100)) {
        (Kind::Alone, _) => &[both, both, both],
        (Kind::Maintenance, 0..60) => &[both; 3],
        (Kind::Maintenance, _) => &[both; 5],
        (_, 15..35) if combined => &[both, both, both, KAFKA, KAFKA],
        (_, 35..45) if combined => &[both; 5],
        (_, 0..45) => &[both],
        (_, 45..85) => &[both, both, both],
        (_, 85..91) => &[ZOOKEEPER, ZOOKEEPER, ZOOKEEPER, KAFKA, KAFKA],
        (_, 91..96) => &[both, ZOOKEEPER, both, KAFKA],
        _ => &[both, both, both, ZOOKEEPER, ZOOKEEPER],
    };
    let dirt = pick(rng, &[0, 30, 100]);
    roles
        .iter()
        .map(|roles| NodePlan {
            roles: *roles,
            combined: combined && *roles == both && rng.chance(95),
            first_on: 0,
            offset: rng.below(100 * MIN),
            dirty: rng.chance(dirt),
        })
        .collect()
}
