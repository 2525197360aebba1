//! The interface between the pure state machine and `runtime`: the events that go in, the actions that come out, the
//! runs (JVM processes) that an earlier supervisor left, and the state that `status` shows.

#![allow(missing_docs)] // the sentence of each variant explains its fields

use std::time::Duration;

use crate::model::{
    BrokerId, BrokerOutcome, BrokerReadiness, ChallengeOutcome, Denial, Departure, DiskTrial, EnsembleView, Evidence,
    ExitCause, ExitStatus, FailoverOutcome, FenceOutcome, InSyncOutcome, Intervention, MachineAnswer, MarkOutcome,
    Moment, Need, NodeName, NodeState, Notice, OthersSeen, Partitions, PreflightOutcome, Presence, Progress,
    QuorumAnswer, QuorumRole, RegistrationOutcome, Remedy, Role, RollVerb, RunId, SafetyOutcome, ServiceState,
    SessionId, SharedOutcome, SlowDisk, SpawnFailure, StalledDirectory, StepNote, StepResult, StopCause, SystemOutcome,
    TokenOutcome, VoteOutcome, WaitReason, WatchdogOff,
};

use super::fetches::FetchReport;

pub use crate::model::RunFact;

/// Something that happened. Events about a process carry its run: events of earlier runs are ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "few exist at a time, and none is stored")]
pub enum Event {
    /// The process of `run` exists.
    Spawned { role: Role, run: RunId, pid: i32 },
    /// The process of `run` could not be created; no `Exited` follows.
    SpawnFailed { role: Role, run: RunId, failure: SpawnFailure },
    /// The process of `run` was reaped, or found gone, which proves that it is dead. Sent at once, so that nothing in
    /// the cluster waits for the evidence.
    Died { role: Role, run: RunId },
    /// How the process exited, once its last log lines and the kernel's report are available. Sent once, after
    /// `Spawned` or for an adopted run.
    Exited { role: Role, run: RunId, status: ExitStatus, evidence: Evidence },
    /// The broker of `run` logged that it has this ZooKeeper session.
    Session { run: RunId, session: SessionId },
    /// The KRaft broker of `run` has begun to shut down, and does not tell the controllers. Sent at most once by each
    /// supervisor, also if that has requested the stop.
    ShutsDown { run: RunId },
    /// Answer to [`Probe::Preflight`].
    Preflight { role: Role, outcome: PreflightOutcome },
    /// Answer to [`Probe::QuorumMember`].
    QuorumMember { run: RunId, outcome: QuorumAnswer },
    /// Answer to [`Probe::Ensemble`].
    Ensemble { view: EnsembleView },
    /// Answer to [`Probe::Registration`].
    Registration { ask: u64, outcome: RegistrationOutcome },
    /// Answer to [`Probe::Fence`] and [`Probe::Renew`].
    Fence { ask: u64, outcome: FenceOutcome },
    /// Answer to [`Probe::Token`].
    Token { ask: u64, outcome: TokenOutcome },
    /// Answer to [`Probe::Token`] while the nodes take turns by the clock: it is `holder`'s turn, and this node's
    /// begins after `wait`.
    TokenTurn { ask: u64, holder: String, wait: Duration },
    /// Answer to [`Probe::Failover`].
    Failover { ask: u64, outcome: FailoverOutcome },
    /// Answer to [`Probe::Vote`].
    Vote { ask: u64, outcome: VoteOutcome },
    /// Answer to [`Probe::Disks`]: the directories in which a write is pending.
    Disks { pending: Vec<StalledDirectory> },
    /// The broker waits for this disk most of the time. Sent about once a second while that lasts.
    SlowDisk(SlowDisk),
    /// Answer to [`Probe::Others`].
    Others { ask: u64, seen: OthersSeen },
    /// Answer to [`Probe::DiskTrial`].
    DiskTrial { ask: u64, is_slow: bool },
    /// Answer to [`Probe::Broker`].
    Broker { run: RunId, outcome: BrokerOutcome },
    /// Answer to [`Probe::InSync`].
    InSync { run: RunId, outcome: InSyncOutcome },
    /// Answer to [`Probe::Progress`].
    Progress { role: Role, run: RunId, progress: Progress },
    /// Answer to [`Probe::Machines`], in the order of its nodes.
    Machines { ask: u64, answers: Vec<MachineAnswer> },
    /// Answer to [`Probe::Challenge`].
    Challenge { ask: u64, outcome: ChallengeOutcome },
    /// Answer to [`Probe::Fetches`]; `None` if no controller with a majority has replied.
    Fetches { ask: u64, report: Option<FetchReport> },
    /// Answer to [`Probe::Takeover`].
    Takeover { ask: u64, outcome: FailoverOutcome },
    /// Answer to [`Probe::SharedState`].
    SharedState { ask: u64, outcome: SharedOutcome },
    /// Answer to [`Probe::Safety`].
    Safety { ask: u64, outcome: SafetyOutcome },
    /// Answer to [`Probe::Lock`].
    Lock { ask: u64, outcome: TokenOutcome },
    /// Answer to [`Probe::Unlock`].
    Unlock { ask: u64, outcome: Result<(), String> },
    /// Answer to [`Probe::Elect`].
    Elect { ask: u64, moved: bool },
    /// Answer to [`Probe::RecordStep`].
    StepRecorded { ask: u64, outcome: MarkOutcome },
    /// Answer to [`Probe::System`].
    System { ask: u64, outcome: SystemOutcome },
    /// Answer to [`Probe::Successor`].
    Successor { ask: u64, outcome: Result<(), String> },
    /// The watchdog was switched off, or on (`None`). It is on until this event says otherwise.
    Watchdog { off: Option<WatchdogOff> },
    /// Commands have set these actions to report, and no others.
    Modes(crate::model::Modes),
    /// The automatic actions of earlier supervisors, each with its age. Sent once, at the start.
    Recalled { spent: Vec<(Intervention, Duration)> },
    /// The JVM has former settings to which it may go back. With a `failure`, an earlier supervisor has done so for
    /// this cause. `is_on_trial`: the adopted run has the configured settings. `lasts`: it may still go back after it
    /// was ready. Sent at the start.
    Former { role: Role, failure: Option<String>, is_on_trial: bool, lasts: bool },
    /// Follows [`Event::Former`] if those settings would bring back what the operator has taken away (`plan::rollback`).
    FormerIsHarmful { role: Role, harm: String },
    /// The adopted run has other settings than the configured ones. Sent at the start.
    Outdated { role: Role },
    /// Answers [`Probe::Preflight`] if the start is blocked with the configured settings, but not with the former ones.
    BlockedBySettings { role: Role, reasons: Vec<WaitReason> },
    /// A user requests a reboot of the machine, if the cluster can do without this node now: answered by
    /// [`Action::AnswerReboot`].
    Reboot,
    /// The ZooKeeper server must restart at once, together with the others, because the members change.
    RestartZooKeeper,
    /// The quorum member must stop and the program restart in place, which carries out an order of `kafka-node recover`.
    RestartMember,
    /// The node must stop. A second request skips all waits.
    Stop { cause: StopCause },
}

/// Something that the supervisor wants done. An action never blocks the loop; its result is an [`Event`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Write the service's files and create its process: answered by `Spawned` or `SpawnFailed`.
    Spawn { role: Role, run: RunId },
    /// The same for a combined JVM that runs only its controller. Its events have the role of the broker.
    SpawnVoter { run: RunId },
    /// From now on, also for later supervisors: start the JVM with its former settings because of this `failure`, or
    /// with the configured ones if there is none.
    UseSettings { role: Role, failure: Option<String> },
    /// Answer a request to reboot: whether the cluster can do without this node. If so, this node holds the lock, and
    /// the machine is expected to go down within [`super::policy::REBOOT_PATIENCE`].
    AnswerReboot(SafetyOutcome),
    /// Send SIGTERM to the process of `run`. For a broker with controllers, first inform them that it shuts down;
    /// `RunFact::ShutdownAnnounced` is on disk by then.
    Terminate { role: Role, run: RunId },
    /// Send SIGKILL to the process group of `run`.
    Kill { role: Role, run: RunId },
    /// Repeat only the signal of [`Action::Terminate`]. It has no effect on a JVM that shuts down.
    TerminateAgain { role: Role, run: RunId },
    /// Send SIGQUIT to the JVM of `run`, which then prints a thread dump.
    Dump { role: Role, run: RunId },
    /// Respond to the broker of `run` in place of this node's ZooKeeper, which has stopped: the broker's session has
    /// expired.
    AnswerAsZooKeeper { run: RunId },
    /// Fence this node's KRaft broker whenever it unfences itself, for [`super::policy::KEEP_FENCED`].
    KeepFenced { session: SessionId },
    /// With ZooKeeper: if this node's broker is the controller, let the brokers elect one again.
    ResignController,
    /// This node's controller has exited. If it led the quorum, tell the other voters, which then elect at once.
    EndEpoch,
    /// This node's controller votes: remove the record that its voter is being replaced, if there is one.
    ForgetReplacement,
    /// Sync ZooKeeper's snapshots to disk, so that they survive a power failure.
    SyncSnapshots,
    /// Write this fact about `run` to the record on disk, so that the next supervisor knows it, even after a power
    /// failure.
    RecordFact { role: Role, run: RunId, fact: RunFact },
    /// Nothing is left to do for this dead run: the record on disk may forget it.
    ForgetRun { role: Role, run: RunId },
    /// Write this action and its time to disk, so that it counts against the budget of the next supervisor too.
    RecordIntervention(Intervention),
    /// Release the cluster's restart token, which lets one node at a time restart a hung JVM.
    ReleaseToken,
    /// Check or try something: answered by the event of the same name, within [`PROBE_LIMIT`].
    Probe(Probe),
    /// Write this to the journal, and keep it among the last events.
    Announce(Notice),
    /// Send READY=1 to systemd: the configured level is reached for the first time.
    Ready,
    /// Send STOPPING=1 to systemd: the stop has begun.
    Stopping,
    /// Restart this program in place, with the current program file and configuration. Running services keep running.
    RestartInPlace,
    /// Order all nodes to stop: the machine of every node is powering off anyway.
    OrderClusterStop,
    /// Reboot the machine, which leads to an [`Event::Stop`].
    Reboot,
    /// Withdraw the order to stop all nodes: it was carried out, and this node is healthy.
    WithdrawClusterStop,
    /// Everything has stopped: exit with 0 if `clean`, otherwise with 1.
    Finish { clean: bool },
}

/// A check, or an attempt, that has a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// Check the machine before this service starts: directories, ports, addresses, names, earlier runs.
    Preflight { role: Role },
    /// Check whether this node's ZooKeeper server or controller is serving.
    QuorumMember { role: Role, run: RunId },
    /// Check whether each other member of the quorum is serving, in parallel.
    Ensemble,
    /// Read `/brokers/ids/N` through the supervisor's own ZooKeeper session.
    Registration { ask: u64 },
    /// Close this ZooKeeper session of a broker that is gone. `exited`: it is this node's broker, and its process has
    /// certainly exited. `of` is its node, unless that is this one.
    Fence { ask: u64, session: SessionId, exited: bool, of: Option<NodeName> },
    /// Send the active controller one heartbeat for this session of this node's dead broker. It unfences no broker.
    Renew { ask: u64, session: SessionId },
    /// Check whether the kernels of these nodes respond, with one connection each, within
    /// [`super::policy::MACHINE_LIMIT`].
    Machines { ask: u64, nodes: Vec<NodeName> },
    /// Challenge the supervisor of this node through ZooKeeper, or find the challenge that it has not answered yet.
    Challenge { ask: u64, node: NodeName },
    /// Ask the active KRaft controller when each broker last fetched metadata.
    Fetches { ask: u64 },
    /// Acquire the cluster's restart token, or confirm that this node still holds it.
    Token { ask: u64, remedy: Remedy },
    /// Check whether other brokers can take over the partitions of this node's broker.
    Failover { ask: u64 },
    /// The same for the broker of this `node`, whose machine is silent.
    Takeover { ask: u64, node: NodeName },
    /// Check whether this node's controller, an observer, can become a voter; with `replace`, then make it one. That
    /// may take [`super::policy::VOTE_LIMIT`].
    Vote { ask: u64, replace: bool },
    /// Make a small synced write in each data directory of the running JVMs.
    Disks,
    /// Find out how the cluster does without this node's broker.
    Others { ask: u64 },
    /// Try a burst of synced writes.
    DiskTrial { ask: u64, trial: DiskTrial },
    /// Read the documents that the supervisors share, through a separate ZooKeeper session, and publish this node's
    /// health (`presence`).
    SharedState { ask: u64, presence: Presence },
    /// Ask the gate (the safety check of `kafka-node can-reboot`) whether the cluster can do without this node. The
    /// check may take `limit`, in place of [`PROBE_LIMIT`].
    Safety { ask: u64, departure: Departure, limit: Duration },
    /// Acquire the maintenance lock, which a node holds while it may be down, or confirm that this node holds it.
    /// `roll` and `batch` are ids, or empty.
    Lock { ask: u64, reason: &'static str, roll: String, batch: String },
    /// Release the maintenance lock, if this node holds it.
    Unlock { ask: u64 },
    /// Make this node's broker the leader of the partitions whose preferred replica it is, unless Kafka's settings
    /// forbid it.
    Elect { ask: u64 },
    /// Record this result of this node's step in a rolling restart.
    RecordStep { ask: u64, id: String, result: StepResult, note: StepNote },
    /// Check whether the whole machine is about to go down.
    System { ask: u64 },
    /// Check whether this program can restart in place with the current program file and configuration.
    Successor { ask: u64, verb: RollVerb },
    /// Send ApiVersions and Metadata requests to this node's broker.
    Broker { run: RunId },
    /// Read the ISR of every partition from this node's broker.
    InSync { run: RunId },
    /// Read the CPU, storage and log counters of a run.
    Progress { role: Role, run: RunId },
}

impl Probe {
    /// The event that replaces an answer that could not be obtained, for this `reason`; `None` if the supervisor waits
    /// for the real answer.
    pub fn unanswered(&self, reason: &str) -> Option<Event> {
        let reason = reason.to_owned();
        Some(match *self {
            Probe::QuorumMember { run, .. } => Event::QuorumMember { run, outcome: QuorumAnswer::Invalid(reason) },
            Probe::Broker { run } => Event::Broker { run, outcome: BrokerOutcome::Invalid(reason) },
            Probe::InSync { run } => Event::InSync { run, outcome: InSyncOutcome::Unreadable(reason) },
            Probe::Registration { ask } => {
                Event::Registration { ask, outcome: RegistrationOutcome::Unreadable(reason) }
            }
            Probe::Fence { ask, .. } | Probe::Renew { ask, .. } => {
                Event::Fence { ask, outcome: FenceOutcome::Failed(reason) }
            }
            Probe::Token { ask, .. } => Event::Token { ask, outcome: TokenOutcome::Unreadable(reason) },
            Probe::SharedState { ask, .. } => Event::SharedState { ask, outcome: SharedOutcome::Unread(reason) },
            Probe::Lock { ask, .. } => Event::Lock { ask, outcome: TokenOutcome::Unreadable(reason) },
            Probe::Unlock { ask } => Event::Unlock { ask, outcome: Err(reason) },
            Probe::RecordStep { ask, .. } => Event::StepRecorded { ask, outcome: MarkOutcome::Unread(reason) },
            Probe::Safety { ask, .. } => Event::Safety {
                ask,
                outcome: SafetyOutcome::Denied(vec![Denial::ViewUnread { what: reason }.message()]),
            },
            Probe::Challenge { ask, .. } => Event::Challenge { ask, outcome: ChallengeOutcome::Undelivered },
            Probe::Fetches { ask } => Event::Fetches { ask, report: None },
            Probe::Failover { ask } => {
                let outcome = FailoverOutcome::Unsafe(vec![Denial::ViewUnread { what: reason }.message()]);
                Event::Failover { ask, outcome }
            }
            Probe::Takeover { ask, .. } => {
                let outcome = FailoverOutcome::Unsafe(vec![Denial::ViewUnread { what: reason }.message()]);
                Event::Takeover { ask, outcome }
            }
            Probe::Vote { ask, .. } => Event::Vote { ask, outcome: VoteOutcome::Failed(reason) },
            Probe::Others { ask } => Event::Others { ask, seen: Need::Unread(reason).into() },
            Probe::Disks | Probe::DiskTrial { .. } => return None,
            Probe::Elect { ask } => Event::Elect { ask, moved: false },
            Probe::System { ask } => Event::System { ask, outcome: SystemOutcome::Unknown(reason) },
            Probe::Successor { ask, .. } => Event::Successor { ask, outcome: Err(reason) },
            Probe::Preflight { .. } | Probe::Progress { .. } | Probe::Ensemble | Probe::Machines { .. } => return None,
        })
    }
}

/// Every probe is answered within this time, if only by a `TimedOut` or `Unreadable`. If an answer is lost, the
/// supervisor sends the probe again after twice this time, so that a lost answer causes a delay but never blocks the
/// supervisor.
pub const PROBE_LIMIT: Duration = Duration::from_secs(5);

/// The time that the safety check has for planned maintenance. It reads the state of every partition and the
/// configuration of every topic, which takes many seconds in a large cluster or with a distant ensemble.
pub const SAFETY_LIMIT: Duration = Duration::from_secs(60);

/// Every run in the record on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundRuns {
    /// In the order they were started. At most one run of each role is alive.
    pub runs: Vec<FoundRun>,
}

/// One run of an earlier supervisor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundRun {
    /// Which service.
    pub role: Role,
    /// The id of the run.
    pub run: RunId,
    /// Whether the run is alive.
    pub liveness: Liveness,
    /// The ZooKeeper sessions that it is known to have had. The last one holds its registration, as far as known.
    pub sessions: Vec<SessionId>,
    /// The run was serving at some time.
    pub served: bool,
    /// The controllers were told that this broker shuts down, or may have been told.
    pub shutdown_announced: bool,
    /// See [`RunFact::PassedWatch`].
    pub passed_watch: bool,
}

/// Whether a run is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// A process with the recorded pid, start time and boot is running.
    Alive {
        /// Its process id.
        pid: i32,
        /// How long it has been running.
        age: Duration,
    },
    /// Certainly dead: the pid is gone or belongs to another process, or the machine has rebooted since.
    Dead,
}

impl FoundRuns {
    /// The live run of `role`; the newest one if a damaged record names several.
    pub(super) fn alive(&self, role: Role) -> Option<(&FoundRun, i32, Duration)> {
        self.runs.iter().rev().filter(|run| run.role == role).find_map(|run| match run.liveness {
            Liveness::Alive { pid, age } => Some((run, pid, age)),
            Liveness::Dead => None,
        })
    }

    /// The dead runs of `role`, oldest first.
    pub(super) fn dead(&self, role: Role) -> impl Iterator<Item = &FoundRun> {
        self.runs.iter().filter(move |run| run.role == role && run.liveness == Liveness::Dead)
    }
}

/// The state of the node at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeView {
    /// State of the node as a whole.
    pub state: NodeState,
    /// The node is at the configured readiness level.
    pub ready: bool,
    /// The cluster does not need this node now, so a stop needs no safety check.
    pub serves_nothing: bool,
    /// One line for people: STATUS= for systemd, and `status` in JSON.
    pub status: String,
    /// Since when the node is in this state.
    pub since: Moment,
    /// The node's services, in start order.
    pub services: Vec<ServiceView>,
    /// Everything that the services wait for, in their start order.
    pub waiting_for: Vec<Waiting>,
    /// The partitions as the broker last reported them; `None` while the broker is not ready.
    pub partitions: Option<Partitions>,
    pub partitions_age: Duration,
    /// The brokers that this node's broker lists; empty unless it serves.
    pub brokers: Vec<BrokerId>,
    /// The shared documents cannot be read.
    pub is_shared_unread: bool,
    /// Whether the machine of each other node responds to this node, as far as that is known.
    pub machines: Vec<(NodeName, bool)>,
    pub watchdog: WatchdogView,
}

/// What keeps the watchdog from acting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchdogView {
    pub off: Option<WatchdogOff>,
    /// The kinds of action whose budget is used up.
    pub exhausted: Vec<Intervention>,
}

impl NodeView {
    /// Adds a reason of the whole node, with the service that the cluster would miss first.
    pub fn add_reason(&mut self, reason: WaitReason) {
        let role = self.services.last().map_or(Role::Kafka, |service| service.role);
        self.waiting_for.push(Waiting { role, reason });
    }

    /// What an operator should do about `waiting`; may be empty.
    pub fn next_step(&self, waiting: &Waiting) -> String {
        let service = self.services.iter().find(|service| service.role == waiting.role);
        waiting.reason.next_step(service.and_then(|service| service.last_exit.as_ref()).map(|(_, cause)| cause))
    }

    /// Since when this node is healthy and waits for nothing: then there is time for work that can wait.
    pub fn healthy_since(&self) -> Option<Moment> {
        let is_remark = |it: &Waiting| {
            matches!(
                it.reason,
                WaitReason::WatchdogOff(_)
                    | WaitReason::BudgetExhausted { .. }
                    | WaitReason::ResumeAwaited(_)
                    | WaitReason::WorkStopped(_)
                    | WaitReason::BackupFailed { .. }
            )
        };
        let idle = self.ready && self.waiting_for.iter().all(is_remark);
        let since = |service: &ServiceView| (service.state == ServiceState::Ready).then_some(service.since);
        self.services.iter().map(since).try_fold(self.since, |last, since| Some(last.max(since?))).filter(|_| idle)
    }
}

/// The state of one service at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceView {
    /// Which service.
    pub role: Role,
    /// Its state.
    pub state: ServiceState,
    /// Since when the service is in this state.
    pub since: Moment,
    /// The process id, if there is a process.
    pub pid: Option<i32>,
    /// The current run, if there is one.
    pub run: Option<RunId>,
    /// Starts since the supervisor started, not counting the first one.
    pub restarts: u32,
    /// The role of the ZooKeeper server or controller in the quorum, while it is serving.
    pub quorum_role: Option<QuorumRole>,
    /// The broker's readiness, from down to in sync; `None` for a quorum member.
    pub readiness: Option<BrokerReadiness>,
    /// When and how the last run exited.
    pub last_exit: Option<(Moment, ExitCause)>,
}

/// Something that a service waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The service that waits.
    pub role: Role,
    /// What it waits for.
    pub reason: WaitReason,
}
