//! The world: its machines, what has happened in it, and the passing of time.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use kafka_node_core::config::Config;
use kafka_node_core::model::{Automatic, Code, Moment, Rng, RunId, SessionId};
use kafka_node_core::node::{Input, RunningJvm};
use kafka_node_core::resources::sample::Traffic;
use kafka_node_core::space::quota_requests::Quotas;
use kafka_node_core::supervisor::Event;
use kafka_node_core::write_back::cut::Missing;

use crate::clock::{MS, SEC, Time, to_duration};
use crate::from_environment;
use crate::invariants::Broken;

use super::hardware::disk::Disk;
use super::hardware::machine::Machine;
use super::kafka::brokers::Broker;
use super::kafka::ledger::Ledger;
use super::kafka::metadata::Version;
use super::kafka::producers::{Clients, Outlet};
use super::kafka::quorum::{Member, Obstacle, Quorum};
use super::kafka::quotas::QuotaStore;
use super::kafka::voters::{Vote, Voters};
use super::program::documents::{Documents, StoredPresence};
use super::program::guard::{Decisions, Guard, REAL};
use super::program::process::Process;
use super::reach::{Excuse, Loss};
use super::removals::Removals;
use super::schedule::{Cluster, Slowness};
use super::words::Truth;

/// The interval at which the disks, the quorum, the brokers and the producers act, and how many of those a second has.
pub const TICK: Time = 250 * MS;
pub const TICKS: u64 = SEC / TICK;

/// One machine.
pub struct Host {
    pub config: Rc<Config>,
    pub machine: Machine,
    pub snapshot: Option<Machine>,
    pub disks: Vec<Disk>,
    pub has_power: bool,
    pub is_shutting_down: bool,
    /// Each boot has a page cache of its own.
    pub boots: u64,
    pub is_dead: bool,
    /// Until then it reaches no other node and no client, and none reaches it.
    pub cut_off_until: Time,
    pub slowness: Option<Slowness>,
    /// `recover` has begun a quorum without this node, which has not joined it since.
    pub is_left_out: bool,

    /// No operator has stopped kafka-node, so it starts again when a stop has ended.
    pub is_wanted: bool,
    pub process: Option<Process>,
    /// The number of the current process of kafka-node, or of the next one.
    pub instance: u32,
    pub guard: Guard,
    pub presence: Option<StoredPresence>,
    pub programs: Programs,
    pub quirks: Quirks,
    pub obstacle: Option<Obstacle>,

    pub member: Option<Member>,
    pub broker: Option<Broker>,
    /// When the broker last renewed its session, and when it last fetched the KRaft metadata.
    pub heartbeat: Time,
    pub fetched: Time,
    /// What its brokers have read from the disks, and written to the page cache.
    pub traffic: Traffic,
    /// A rescue has throttled the replication to its broker.
    pub is_throttled: bool,
    pub slow_recovery: Time,
    pub lags_until: Time,

    /// How the replicas that have not caught up since have lost records, by partition. No decision can read this field,
    /// or the following ones.
    pub losses: BTreeMap<usize, Loss>,
    pub was_damaged: bool,
    /// Since the broker last ran, a lone leader has shown it metadata that is older than its own.
    pub was_misled: bool,
    pub has_had_full_disk: bool,
    pub removal: Removals,
}

/// Java and the jars. Only the watch over the next start reads them.
#[derive(Clone, Copy, Default)]
pub struct Programs {
    pub version: u8,
    pub are_broken: bool,
}

/// What hinders only kafka-node on one machine.
#[derive(Default)]
pub struct Quirks {
    /// The percentage of the replies from the cluster and of the trials that is lost or late.
    pub bad_replies: u64,
    /// The percentage of the brake's requests that fails.
    pub failing_requests: u64,
    /// How long each look of the brake takes.
    pub look_time: Time,
    /// What its broker tells, if its metadata lags.
    pub old_quotas: Option<Quotas>,
    /// The watch over the space waits for a file system that the broker does not need at present.
    pub has_hung_watch: bool,
    pub has_old_presence: bool,
    pub cannot_reach_store: bool,
    /// Its presence has no facts.
    pub measures_nothing: bool,
    /// With ZooKeeper, its broker stays the controller whatever it requests.
    pub cannot_resign: bool,
    pub skew_millis: i64,
}

#[expect(clippy::large_enum_variant, reason = "most tasks deliver an input")]
pub enum Task {
    Deliver(Input),
    Tick,
    /// The looks at the broker's threads have ended.
    Sample(Vec<RunningJvm>),
    Start,
    KillSupervisor,
    /// A JVM without a broker ends after SIGTERM.
    Exit(RunId),
    Vote(Vote),
    /// The request to replace the first directory id by the second one takes effect, even if its sender has died.
    ChangeVoter(Option<u64>, Option<u64>),
}

/// What happened in a schedule.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counts {
    /// The actions that have acted, of those that can only report.
    pub acted: BTreeSet<Automatic>,
    /// Acknowledged bytes that a disk had, and that a new leader lacked.
    pub excused: BTreeMap<Excuse, u64>,
    /// Acknowledged bytes that followers have truncated.
    pub truncated: u64,
    /// What the nodes have said that a power cut may have lost.
    pub unwritten: Vec<Missing>,
    /// The sum of the times in which each broker was missing from an ISR.
    pub without_replica: Time,
    /// Checks that held back a broker.
    pub holds: u64,
    pub voter_only_runs: u64,
    pub adopted_voters: u64,
    pub resignations: u64,
    pub elections: u64,
    pub overrides: u64,
    /// The looks of the watches over the space at the cluster, and how often the brake came on.
    pub looks: u32,
    pub brakings: u32,
    /// Of all shortages that a status line has shown.
    pub codes: BTreeSet<Code>,
    /// The rare cases that the schedule has reached.
    pub reached: BTreeSet<&'static str>,
}

pub struct World {
    pub seed: u64,
    pub is_traced: bool,
    pub cluster: Cluster,
    pub decisions: Decisions,
    /// The actions that only report, on all nodes.
    pub reporting: Vec<Automatic>,
    /// A restart brings changed settings.
    pub changes_settings: bool,
    pub now: Time,
    pub rng: Rng,
    pub hosts: Vec<Host>,
    pub quorum: Quorum,
    /// Without it, a voter is replaced in one step.
    pub voters: Option<Voters>,
    /// The last version that the cluster's quorum has committed. It stays as it is once the metadata is lost.
    pub latest: Option<Rc<Version>>,
    pub ledgers: Vec<Ledger>,
    /// By partition, in the present tick.
    pub outlets: Vec<Option<Outlet>>,
    pub clients: Clients,
    pub quotas: QuotaStore,
    pub documents: Documents,
    /// For how long the settings of the topics allow a replica to be behind.
    pub longest_absence: Option<Time>,
    pub counts: Counts,
    pub truth: Truth,
    /// When the metadata last changed, a broker started, or the operator acted.
    pub moved: Time,
    /// The node that the only faults since the cluster was healthy have hit.
    pub only_victim: Option<usize>,
    /// Of the schedule, after the present one.
    pub steps_left: usize,
    /// The operator waits for a command.
    pub runs_command: bool,
    /// By time and number, each with its node and that node's instance.
    tasks: BTreeMap<(Time, u64), (usize, u32, Task)>,
    number: u64,
}

impl Counts {
    /// The names of what happened at least once.
    pub fn named(&self) -> Vec<String> {
        let all = [
            (self.holds, "held a broker"),
            (self.voter_only_runs, "ran a JVM as a voter only"),
            (self.adopted_voters, "adopted such a JVM"),
            (self.resignations, "made a broker resign"),
            (self.elections, "needed recover"),
            (self.overrides, "needed the override"),
        ];
        let happened = all.into_iter().filter(|(count, _)| *count > 0).map(|(_, name)| name.to_owned());
        let happened = happened.chain(self.reached.iter().map(|case| (*case).to_owned()));
        happened.chain(self.excused.keys().map(|excuse| format!("excused a loss: {excuse:?}"))).collect()
    }
}

impl Host {
    fn new(cluster: &Cluster, node: usize) -> Host {
        Host {
            config: Rc::new(cluster.config(node)),
            machine: Machine::new(cluster.directories, node as u64),
            snapshot: None,
            disks: (0..cluster.directories).map(|it| Disk::new(it, cluster.disk_size, cluster.disk_speed)).collect(),
            has_power: true,
            is_shutting_down: false,
            boots: 0,
            is_dead: false,
            cut_off_until: 0,
            slowness: None,
            is_left_out: false,
            is_wanted: true,
            process: None,
            instance: 0,
            guard: Guard::default(),
            presence: None,
            programs: Programs::default(),
            quirks: Quirks::default(),
            obstacle: None,
            member: None,
            broker: None,
            heartbeat: 0,
            fetched: 0,
            traffic: Traffic::default(),
            is_throttled: false,
            slow_recovery: 0,
            lags_until: 0,
            losses: BTreeMap::new(),
            was_damaged: false,
            was_misled: false,
            has_had_full_disk: false,
            removal: Removals::default(),
        }
    }
}

impl World {
    /// No process runs yet.
    pub fn new(cluster: &Cluster, seed: u64) -> World {
        World {
            seed,
            is_traced: from_environment("KAFKA_NODE_SIM_TRACE") == Some(seed),
            hosts: (0..cluster.nodes).map(|node| Host::new(cluster, node)).collect(),
            cluster: cluster.clone(),
            decisions: REAL,
            reporting: Vec::new(),
            changes_settings: false,
            now: 0,
            rng: Rng::new(!seed),
            quorum: Quorum::default(),
            voters: None,
            latest: None,
            ledgers: Vec::new(),
            outlets: Vec::new(),
            clients: Clients::default(),
            quotas: QuotaStore::default(),
            documents: Documents::default(),
            longest_absence: None,
            counts: Counts::default(),
            truth: Truth::default(),
            moved: 0,
            only_victim: None,
            steps_left: 0,
            runs_command: false,
            tasks: BTreeMap::new(),
            number: 100,
        }
    }

    pub fn pass(&mut self, duration: Time) -> Result<(), Broken> {
        let end = self.now + duration;
        while self.now < end {
            let tick = (self.now / TICK + 1) * TICK;
            let wakes = self.hosts.iter().filter_map(|it| it.process.as_ref()?.wake);
            let next = wakes.chain(self.tasks.keys().next().map(|(at, _)| *at)).fold(end.min(tick), Time::min);
            self.now = next.max(self.now);
            if self.now == tick {
                self.tick()?;
            }
            for node in self.all() {
                if self.hosts[node].process.as_ref().is_some_and(|it| it.wake.is_some_and(|at| at <= self.now)) {
                    self.step(node, Input::Timeout)?;
                }
            }
            while let Some(entry) = self.tasks.first_entry().filter(|entry| entry.key().0 <= self.now) {
                match entry.remove() {
                    (node, _, Task::Exit(run)) => self.exit(node, run),
                    (node, instance, Task::ChangeVoter(old, new)) => {
                        self.change_voter(node, old, new, self.hosts[node].instance != instance);
                    }
                    (node, instance, _) if self.hosts[node].instance != instance || self.hosts[node].is_dead => {}
                    (node, _, Task::Deliver(input)) => self.step(node, input)?,
                    (node, _, Task::Tick) => self.tick_node(node)?,
                    (node, _, Task::Sample(jvms)) => self.sample(node, &jvms, true),
                    (node, _, Task::Start) => self.start(node)?,
                    (node, _, Task::KillSupervisor) => self.kill_supervisor(node),
                    (node, _, Task::Vote(vote)) => self.vote(node, vote)?,
                }
            }
        }
        Ok(())
    }

    fn tick(&mut self) -> Result<(), Broken> {
        self.adjust_disks();
        self.tick_quorum()?;
        self.tick_voters();
        self.tick_brokers()?;
        self.replicate()?;
        self.begin_writer_rounds();
        self.tick_disks();
        self.end_writer_rounds();
        self.acknowledge();
        self.tick_retention();
        self.write_quotas()?;
        if self.now.is_multiple_of(SEC) {
            self.inspect_replicas()?;
            self.inspect_words()?;
        }
        self.tick_operator()
    }

    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.hosts.len()
    }

    pub fn living(&self) -> impl Iterator<Item = usize> {
        self.all().filter(|node| !self.hosts[*node].is_dead)
    }

    pub fn is_cut_off(&self, node: usize) -> bool {
        self.now < self.hosts[node].cut_off_until
    }

    pub fn reaches(&self, node: usize, other: usize) -> bool {
        node == other || !(self.is_cut_off(node) || self.is_cut_off(other))
    }

    pub fn is_combined(&self, node: usize) -> bool {
        self.cluster.kind.is_combined && node < self.cluster.voters
    }

    pub fn unique(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    pub fn new_session(&mut self) -> SessionId {
        SessionId(self.unique() as i64)
    }

    pub fn after(&mut self, delay: Time, node: usize, task: Task) {
        let number = self.unique();
        self.tasks.insert((self.now + delay, number), (node, self.hosts[node].instance, task));
    }

    pub fn deliver(&mut self, delay: Time, node: usize, input: Input) {
        self.after(delay, node, Task::Deliver(input));
    }

    pub fn send(&mut self, delay: Time, node: usize, event: Event) {
        self.deliver(delay, node, Input::Event(event));
    }

    /// For the decisions that have a clock of their own.
    pub fn moment(&self) -> Moment {
        Moment::from_origin(to_duration(self.now))
    }

    /// By the clock of `node` at the time `at`, in milliseconds since 1970.
    pub fn wall_clock(&self, node: usize, at: Time) -> u64 {
        (1_800_000_000_000 + at / MS).saturating_add_signed(self.hosts[node].quirks.skew_millis)
    }

    pub fn log(&self, node: usize, line: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:>10.3} s node{} {}", self.now as f64 / SEC as f64, node + 1, line());
        }
    }
}

/// Runs a procedure of core. The models let the time pass within each call, so it is never pending.
pub fn complete<T>(procedure: impl Future<Output = T>) -> T {
    match pin!(procedure).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("no model waits"),
    }
}
