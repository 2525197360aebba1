//! What the supervisor reports: every change as a variant with one sentence, its priority, and its `MESSAGE_ID`. In
//! these sentences a "run" is one JVM process, from its start to its exit.
//!
//! The journal, `status` and stderr all print these types. `config/kafka-node.catalog` contains the explanation of each
//! id for `journalctl -x`.

use std::fmt;
use std::time::Duration;

use thiserror::Error;

use super::{
    Automatic, DownKind, ExitCause, FencedBroker, HangKind, Intervention, NodeName, NodeState, NotFencedReason,
    QuorumRole, Remedy, Restraint, ReturnCause, Role, RollVerb, RunId, SafetyMessage, SessionId, SignalReason, Span,
    StopCause, WaitReason, WatchdogOff,
};

/// The priorities of syslog(3); a smaller number is more urgent. Only those that log4j and kafka-node use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Priority {
    /// log4j's FATAL.
    Critical = 2,
    /// An operator must act.
    Error = 3,
    /// Unusual, but still working.
    Warning = 4,
    /// The state changed.
    #[default]
    Info = 6,
    /// A decision; also log4j's DEBUG and TRACE.
    Debug = 7,
}

impl Priority {
    pub fn number(self) -> u8 {
        self as u8
    }

    pub fn word(self) -> &'static str {
        match self {
            Priority::Critical => "FATAL",
            Priority::Error => "ERROR",
            Priority::Warning => "WARN",
            Priority::Info => "INFO",
            Priority::Debug => "DEBUG",
        }
    }
}

/// A 128-bit id that is the same for all events of one kind, permanently: `journalctl MESSAGE_ID=..` finds them all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EventId(pub u128);

/// The ids are random. Never change an id or use it for another kind of event, because people use them for searches and
/// alerts.
impl EventId {
    pub const WAITS: EventId = EventId(0x88b0bf74_ca1c4b2c_a3aa5f58_a941939a);
    pub const STARTS: EventId = EventId(0xb3d384e0_e7284cb9_a4803a95_fd1e8142);
    pub const RUNS: EventId = EventId(0xf831d429_5606495d_9908134c_5ccf20fd);
    pub const STARTS_UNREAD: EventId = EventId(0x0dbcabd4_70f64a26_8f68f0fe_a4821c2a);
    pub const CHECK_SKIPPED: EventId = EventId(0x47c1e8a2_9d3b4f60_b85a2c17_e6f09d34);
    pub const STARTS_ON_PEERS: EventId = EventId(0x255a79ba_92864773_bee8d3c6_3002359d);
    pub const ZOOKEEPER_SERVES: EventId = EventId(0x8ee74d07_a03943f0_abd758dc_7fdfea83);
    pub const QUORUM_LOST: EventId = EventId(0x33a5527c_17494e01_818be909_84650db5);
    pub const BROKER_SERVES: EventId = EventId(0x21cb9e39_bcba4610_867710c9_9df5ce01);
    pub const BROKER_IN_SYNC: EventId = EventId(0x26aa34fa_d1954090_b92f4984_f6faa407);
    pub const BROKER_BEHIND: EventId = EventId(0xe80d2c64_8c974638_8e52b423_bbf17236);
    pub const NOT_READY: EventId = EventId(0x370ed35c_57944661_9978be50_df4362a4);
    pub const NODE_STATE: EventId = EventId(0xa09dd17e_1e244be6_bfa4e629_cfd16b04);
    pub const NODE_DEGRADED: EventId = EventId(0x5d5a3472_acd94a38_b5407354_cf2aa561);
    pub const STOP_BEGINS: EventId = EventId(0x3445cf37_c68145e4_9997e527_0526279a);
    pub const STOP_AGAIN: EventId = EventId(0xd61c5b92_ab0e4aa6_b6793681_2a33cb10);
    pub const STOP_DEFERRED: EventId = EventId(0xa894ce19_29bc4b46_bf1170d0_925e70cd);
    pub const TERMINATES: EventId = EventId(0x2bbe7359_1e9d42e9_b83e665e_6805dcba);
    pub const GRACE_PROLONGED: EventId = EventId(0x90330a19_4e3a4102_bc3f5947_3522a04b);
    pub const KILLS: EventId = EventId(0x38cfea30_b0194a45_9442ed71_9e7353f2);
    pub const ABANDONED: EventId = EventId(0x6b1f0c7e_52d84a93_a7c41e09_d35f82b6);
    pub const ENDED_STOPPED: EventId = EventId(0x50f4d789_151a458d_a54d467e_e886b2be);
    pub const ENDED_AGAIN: EventId = EventId(0x52026196_efbf4efa_bd9685ff_dd83f7da);
    pub const ENDED_OPERATOR: EventId = EventId(0xe4bcb2fd_aaa24ff8_aa6b4e38_705e48c5);
    pub const ENDED_UNCLEANLY: EventId = EventId(0xcac504c2_25f7471d_a43cadb0_85581614);
    pub const ADOPTED: EventId = EventId(0xa7d19b06_17cd491d_8fa2dba1_e895dc66);
    pub const FENCED: EventId = EventId(0x848a7ed5_496343dd_af6064cf_05acd281);
    pub const FENCE_FAILED: EventId = EventId(0x6ea93efd_307d4dd9_909029c4_8c595067);
    pub const NOT_FENCED: EventId = EventId(0x3b1f7c52_a94e4d08_b6c2e719_5d04f8a3);
    pub const NEW_SESSION: EventId = EventId(0x520c5d98_c8014124_bb9d1c34_5f756bb1);
    pub const HANGS: EventId = EventId(0x0c8156d3_009b4375_a9a532ef_ce31c6a6);
    pub const HANG_PASSED: EventId = EventId(0xaa012508_2d7f4e1a_820cced3_0c304808);
    pub const DUMPS: EventId = EventId(0xe3af4dba_8a454334_ae096271_b94d7c5d);
    pub const TOKEN_TAKEN: EventId = EventId(0x9874450b_7c734656_8c63c3fd_74b3110c);
    pub const TOKEN_RETURNED: EventId = EventId(0x01d22523_79b64c4b_94c1e1d9_846a6383);
    pub const STOPPED: EventId = EventId(0x8c2772d1_2cce4f3d_84f4cf2f_13ff6170);
    pub const STOPPED_UNCLEANLY: EventId = EventId(0xac70c6dc_82674d7b_9351213c_e01ad1f7);
    pub const RECORDS_FOLDED: EventId = EventId(0xcab8cc42_2ab24fc9_ada769b4_8b259cb1);
    pub const GATE_WAITS: EventId = EventId(0xf0374121_b9257df5_4cefeb24_7583a5ec);
    pub const GATE_OPENS: EventId = EventId(0x98056448_35e8f9c6_09d392ab_d2a54bc6);
    pub const GATE_EXPIRED: EventId = EventId(0x0780dd21_edcedb02_d27e2491_5db31cdc);
    pub const LOCK_TAKEN: EventId = EventId(0x4df8a438_03f64a0f_87dcab87_00dda41b);
    pub const LOCK_RETURNED: EventId = EventId(0x48229fed_af610f45_2031212b_d795d359);
    pub const ROLL_TURN: EventId = EventId(0xf158e035_9235e857_6a824d67_d353f694);
    pub const ROLL_DONE: EventId = EventId(0x9a7b05a2_79a31077_19524802_4082f42f);
    pub const ROLL_FAILS: EventId = EventId(0x37cb507f_49047ae2_f17aef12_5409052d);
    pub const CLUSTER_STOP: EventId = EventId(0x0329efa0_de0b8684_3e075d32_7c0bb9b2);
    pub const CLUSTER_STOP_MISSED: EventId = EventId(0x6f2c81d4_a7b34e09_93d5c0e8_1b47f6a2);
    pub const RECORDS_DROPPED: EventId = EventId(0xb1532a03_888a42e6_8e2ecee8_0e1b5322);
    pub const TROUBLE: EventId = EventId(0x5c6b7038_ecbcb0b2_5603dcd4_8daa0cc2);
    pub const WITHHELD: EventId = EventId(0xb0ab330a_31294dfb_820bf069_a72983e8);
    pub const FORMER_SETTINGS: EventId = EventId(0x7c41e9d2_5b0a4f36_9e8d13a7_c2f6604b);
    pub const WATCHDOG: EventId = EventId(0x12de5b6e_c9a44249_ab68052b_7e6a40d6);
    pub const BUDGET_EXHAUSTED: EventId = EventId(0xea5aef95_d6644ddb_8ecb3ca4_dec2bfc8);
    pub const DISK_STALLED: EventId = EventId(0x505e6867_9fc145fb_be46a3aa_868e1352);
    pub const DISK_RECOVERED: EventId = EventId(0xad51d921_a3aa4bba_b3e8dd92_bcd5a707);
    pub const TAKEN_OUT: EventId = EventId(0x3e9d07c4_61b84a5f_8c27f0d9_b45a16e3);
    pub const ACTED: EventId = EventId(0xd2a7f41c_8e5b4c09_b36f70a8_19c4e5d7);
    pub const LOSS: EventId = EventId(0x6f8ab2cc_99b753a1_ecb4e6e7_4cdfe961);
    pub const FAULT: EventId = EventId(0x91bd4da8_42444eba_a6ba1e68_3568ea3e);
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// An event that the supervisor reports. Each results in one entry in the journal and in `events`.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Notice {
    #[error("{role} is waiting: {reason}")]
    Waits { role: Role, reason: WaitReason },
    /// The supervisor has requested the start of the process.
    #[error("starting {role} (run {run})")]
    Starts { role: Role, run: RunId },
    #[error("{role} is running as pid {pid} (run {run})")]
    Spawned { role: Role, run: RunId, pid: i32 },
    #[error(
        "kafka-node cannot check whether the broker id is in use: {error}; starting Kafka anyway, which exits if another broker has this id"
    )]
    StartsUnread { error: String },
    #[error("{role} starts without a check against the loss of data: {why}")]
    CheckSkipped { role: Role, why: String },
    #[error("{} on this node is not ready; starting Kafka with the quorum of the other nodes", .member.name())]
    StartsOnPeers { member: Role },
    /// `member` is ZooKeeper or the controller.
    #[error("{member} is ready as {role} ({:.1} after its start)", Span(*.after))]
    MemberReady { member: Role, role: QuorumRole, after: Duration },
    /// A restart would not help.
    #[error("{member} lost its quorum and waits for the election of a leader; kafka-node does not restart it")]
    QuorumLost { member: Role },
    #[error("kafka is ready ({:.1} after its start)", Span(*.after))]
    BrokerReady { after: Duration },
    #[error("kafka is in sync")]
    BrokerInSync,
    #[error("kafka is not in sync any more: it left the ISR of {behind} partitions")]
    BrokerBehind { behind: u32 },
    /// `reason` tells what is missing.
    #[error("{role} is not ready any more: {reason}")]
    NotReady { role: Role, reason: WaitReason },
    #[error("the node is {state}")]
    Node { state: NodeState },
    #[error("stop requested by {cause}")]
    StopBegins { cause: StopCause },
    #[error("stop requested again, by {cause}: the node is stopping now, without the safety check")]
    StopAgain { cause: StopCause },
    #[error("{}", WaitReason::StopDeferred { recovering: *recovering })]
    StopDeferred { recovering: bool },
    #[error("sending SIGTERM to {role} (run {run}): {reason}")]
    Terminates { role: Role, run: RunId, reason: SignalReason },
    #[error("{role} is still shutting down after the time in [stop] grace, but makes progress; SIGKILL is delayed by {}", Span(*.by))]
    GraceProlonged { role: Role, by: Duration },
    #[error("sending SIGKILL to {role} (run {run}): {reason}")]
    Kills { role: Role, run: RunId, reason: SignalReason },
    #[error(
        "{role} (run {run}) has survived SIGKILL, so the stop goes on without it; check dmesg for a hung disk or NFS mount"
    )]
    Abandoned { role: Role, run: RunId },
    #[error("{role} {} after {:.1} (run {run}): {cause}{}", .cause.verb(), Span(*.lived), restarts(*.again_in))]
    Exited {
        role: Role,
        run: RunId,
        cause: ExitCause,
        lived: Duration,
        again_in: Option<Duration>,
        last_lines: Vec<String>,
    },
    /// The supervisor continues to supervise the running process, without restarting it.
    #[error("kafka-node took over the running {role} process (pid {pid}, run {run}, up {}), which an earlier kafka-node process started", Span(*.lived))]
    Adopted { role: Role, run: RunId, pid: i32, lived: Duration },
    #[error("{whose}: its {} was closed in {:.2}; other brokers take over its partitions", .session.named(*.quorum), Span(*.after))]
    Fenced { quorum: Role, whose: FencedBroker, session: SessionId, after: Duration },
    #[error("{whose}: closing its {} failed, so other brokers cannot take over its partitions yet: {error}", .session.named(*.quorum))]
    FenceFailed { quorum: Role, whose: FencedBroker, session: SessionId, error: String },
    #[error("{node} does not respond, but its broker is not fenced before its session expires: {reason}")]
    NotFenced { node: NodeName, reason: NotFencedReason },
    #[error(
        "the broker (run {run}) reconnected to ZooKeeper with the new session {session} after a freeze or network failure, without a restart; other \
         brokers led its partitions meanwhile"
    )]
    NewSession { run: RunId, session: SessionId },
    #[error("{role} (run {run}) {}: {kind}", if .kind.works() { "needs a restart, which is automatic" } else { "is hung" })]
    Hangs { role: Role, run: RunId, kind: HangKind },
    #[error("{role} (run {run}) responds or makes progress again; it is not restarted")]
    HangPassed { role: Role, run: RunId },
    #[error("kafka-node requested a thread dump of {role} (run {run}): see the next log lines of {role}")]
    Dumps { role: Role, run: RunId },
    #[error(
        "restart token acquired: only this node may restart a hung service now; other nodes wait until it releases the token"
    )]
    TokenAcquired,
    #[error("restart token released: other nodes may restart their hung services again")]
    TokenReleased,
    #[error("{}", WaitReason::Withheld { remedy: remedy.clone(), why: why.clone() })]
    Withheld { remedy: Remedy, why: Restraint },
    /// For an action that no other notice tells of.
    #[error("{text}")]
    Acted { action: Automatic, text: String },
    #[error("kafka-node would {would}, but {}", Restraint::Reports(*.action))]
    WouldAct { action: Automatic, would: String },
    #[error("{role} did not start with the new settings, and starts with its former ones now: {cause}")]
    GoesBack { role: Role, cause: String },
    #[error("{role} did not start with its former settings either; the next start uses the configured ones")]
    FormerSettingsFail { role: Role },
    #[error("{}", WaitReason::WatchdogOff(off.clone()))]
    WatchdogOff { off: WatchdogOff },
    #[error("the watchdog is on again")]
    WatchdogOn,
    #[error("the time of kafka-node actions report --for is over for: {}", .actions.join(", "))]
    ReportExpired { actions: Vec<String> },
    #[error("{}", WaitReason::BudgetExhausted { action: *action, times: *times, period: *period, left: *left })]
    BudgetExhausted { action: Intervention, times: u32, period: Duration, left: Duration },
    #[error("{role}: {}", WaitReason::DiskStalled { path: path.clone(), since: *since })]
    DiskStalled { role: Role, path: String, since: Duration },
    #[error("{role}: the disk of {path} completes writes again")]
    DiskRecovered { role: Role, path: String },
    #[error("the slow disk of {path} makes the other brokers wait; this broker stops until that disk is fast again")]
    TakenOut { path: String },
    #[error("the broker that was taken out starts again: {cause}")]
    Returns { cause: ReturnCause },
    #[error("{}", WaitReason::Gate { kind: *kind, denials: denials.clone(), left: None })]
    GateWaits { kind: DownKind, denials: Vec<SafetyMessage> },
    #[error("safe to {kind}: the safety check of the cluster passed after {:.1}{}", Span(*.waited), list(.remarks))]
    GateOpens { kind: DownKind, waited: Duration, remarks: Vec<SafetyMessage> },
    /// The node has waited for the longest time that is allowed.
    #[error(
        "the safety check did not pass within {}; this node stops now, although that is not safe for the cluster{}",
        Span(*.waited),
        list(.denials)
    )]
    GateExpired { waited: Duration, denials: Vec<SafetyMessage> },
    #[error("maintenance lock acquired: other nodes must wait before they stop, restart or reboot")]
    LockAcquired,
    #[error("maintenance lock released: this node is healthy, so other nodes may stop, restart or reboot")]
    LockReleased,
    #[error("rolling restart {id}: it is this node's turn to {verb}")]
    RollTurn { id: String, verb: RollVerb },
    #[error("rolling restart {id}: this node is done and healthy")]
    RollDone { id: String },
    #[error("rolling restart {id} stopped at this node: {reason}")]
    RollFails { id: String, reason: String },
    #[error("stopping the whole cluster: {text}")]
    ClusterStop { text: String },
    #[error(
        "this node keeps running, because it has read the request to stop all nodes too late ({text}); to stop it: kafka-node stop"
    )]
    ClusterStopMissed { text: String },
    #[error("the node stopped{}", if *.clean { " cleanly" } else { "; at least one service did not shut down cleanly" })]
    Stopped { clean: bool },
}

fn restarts(pause: Option<Duration>) -> String {
    pause.map_or_else(String::new, |pause| format!("; restarts in {:.1}", Span(pause)))
}

fn list(messages: &[SafetyMessage]) -> String {
    messages.iter().map(|message| format!("; {message}")).collect()
}

impl Notice {
    /// The stable code of the reason that the sentence gives, if it gives one. The docs have a line for each.
    pub fn code(&self) -> Option<&'static str> {
        match self {
            Notice::Waits { reason, .. } | Notice::NotReady { reason, .. } => Some(reason.code()),
            Notice::StopDeferred { recovering } => Some(WaitReason::StopDeferred { recovering: *recovering }.code()),
            Notice::GateWaits { .. } => Some("gate"),
            Notice::Terminates { reason, .. } | Notice::Kills { reason, .. } => Some(reason.code()),
            Notice::Exited { cause, .. } => Some(cause.code()),
            Notice::Hangs { kind, .. } => Some(kind.code()),
            Notice::GoesBack { .. } | Notice::FormerSettingsFail { .. } => Some("former-settings"),
            Notice::Withheld { .. } | Notice::WouldAct { .. } => Some("withheld"),
            Notice::WatchdogOff { .. } => Some("watchdog-off"),
            Notice::BudgetExhausted { .. } => Some("budget-exhausted"),
            Notice::DiskStalled { .. } => Some("disk-stalled"),
            Notice::TakenOut { .. } => Some("taken-out"),
            _ => None,
        }
    }

    /// The sentence with its code in front: `mount: kafka is waiting: ..`.
    pub fn with_code(&self) -> String {
        self.code().map_or_else(String::new, |code| format!("{code}: ")) + &self.to_string()
    }

    pub fn severity(&self) -> Priority {
        self.priority_role_and_id().0
    }

    pub fn run(&self) -> Option<RunId> {
        match self {
            Notice::Starts { run, .. }
            | Notice::Spawned { run, .. }
            | Notice::Terminates { run, .. }
            | Notice::Kills { run, .. }
            | Notice::Abandoned { run, .. }
            | Notice::Adopted { run, .. }
            | Notice::NewSession { run, .. }
            | Notice::Hangs { run, .. }
            | Notice::HangPassed { run, .. }
            | Notice::Dumps { run, .. }
            | Notice::Exited { run, .. } => Some(*run),
            Notice::Fenced { whose, .. } | Notice::FenceFailed { whose, .. } => whose.run(),
            _ => None,
        }
    }

    pub fn role(&self) -> Option<Role> {
        self.priority_role_and_id().1
    }

    pub fn event(&self) -> EventId {
        self.priority_role_and_id().2
    }

    fn priority_role_and_id(&self) -> (Priority, Option<Role>, EventId) {
        use Priority::{Error, Info, Warning};
        const KAFKA: Option<Role> = Some(Role::Kafka);
        match self {
            Notice::Waits { role, .. } => (Info, Some(*role), EventId::WAITS),
            Notice::Starts { role, .. } => (Info, Some(*role), EventId::STARTS),
            Notice::Spawned { role, .. } => (Info, Some(*role), EventId::RUNS),
            Notice::StartsUnread { .. } => (Warning, KAFKA, EventId::STARTS_UNREAD),
            Notice::CheckSkipped { role, .. } => (Warning, Some(*role), EventId::CHECK_SKIPPED),
            Notice::StartsOnPeers { .. } => (Warning, KAFKA, EventId::STARTS_ON_PEERS),
            Notice::MemberReady { member, .. } => (Info, Some(*member), EventId::ZOOKEEPER_SERVES),
            Notice::QuorumLost { member } => (Warning, Some(*member), EventId::QUORUM_LOST),
            Notice::BrokerReady { .. } => (Info, KAFKA, EventId::BROKER_SERVES),
            Notice::BrokerInSync => (Info, KAFKA, EventId::BROKER_IN_SYNC),
            Notice::BrokerBehind { .. } => (Warning, KAFKA, EventId::BROKER_BEHIND),
            Notice::NotReady { role, .. } => (Warning, Some(*role), EventId::NOT_READY),
            Notice::Node { state: NodeState::Degraded } => (Warning, None, EventId::NODE_DEGRADED),
            Notice::Node { .. } => (Info, None, EventId::NODE_STATE),
            Notice::StopBegins { .. } => (Info, None, EventId::STOP_BEGINS),
            Notice::StopAgain { .. } => (Info, None, EventId::STOP_AGAIN),
            Notice::StopDeferred { .. } => (Info, KAFKA, EventId::STOP_DEFERRED),
            Notice::Terminates { role, .. } => (Info, Some(*role), EventId::TERMINATES),
            Notice::GraceProlonged { role, .. } => (Warning, Some(*role), EventId::GRACE_PROLONGED),
            Notice::Kills { role, reason: SignalReason::LogsClosed, .. } => (Info, Some(*role), EventId::KILLS),
            Notice::Kills { role, .. } => (Error, Some(*role), EventId::KILLS),
            Notice::Abandoned { role, .. } => (Error, Some(*role), EventId::ABANDONED),
            Notice::Exited { role, cause: ExitCause::Stopped, .. } => (Info, Some(*role), EventId::ENDED_STOPPED),
            Notice::Exited { role, cause, again_in, .. } => match (cause.restart_may_help(), again_in) {
                (false, _) => (Error, Some(*role), EventId::ENDED_OPERATOR),
                (true, Some(_)) => (Warning, Some(*role), EventId::ENDED_AGAIN),
                (true, None) => (Warning, Some(*role), EventId::ENDED_UNCLEANLY),
            },
            Notice::Adopted { role, .. } => (Info, Some(*role), EventId::ADOPTED),
            Notice::Fenced { whose: FencedBroker::Crashed(_), .. } => (Info, KAFKA, EventId::FENCED),
            Notice::Fenced { .. } => (Warning, KAFKA, EventId::FENCED),
            Notice::FenceFailed { .. } => (Warning, KAFKA, EventId::FENCE_FAILED),
            Notice::NotFenced { .. } => (Warning, None, EventId::NOT_FENCED),
            Notice::NewSession { .. } => (Warning, KAFKA, EventId::NEW_SESSION),
            Notice::Hangs { role, .. } => (Error, Some(*role), EventId::HANGS),
            Notice::HangPassed { role, .. } => (Warning, Some(*role), EventId::HANG_PASSED),
            Notice::Dumps { role, .. } => (Warning, Some(*role), EventId::DUMPS),
            Notice::TokenAcquired => (Info, None, EventId::TOKEN_TAKEN),
            Notice::TokenReleased => (Info, None, EventId::TOKEN_RETURNED),
            Notice::Withheld { remedy, .. } => (Warning, Some(remedy.role()), EventId::WITHHELD),
            Notice::WouldAct { .. } => (Warning, None, EventId::WITHHELD),
            Notice::Acted { .. } => (Info, None, EventId::ACTED),
            Notice::GoesBack { role, .. } | Notice::FormerSettingsFail { role } => {
                (Error, Some(*role), EventId::FORMER_SETTINGS)
            }
            Notice::WatchdogOff { .. } => (Warning, None, EventId::WATCHDOG),
            Notice::WatchdogOn | Notice::ReportExpired { .. } => (Info, None, EventId::WATCHDOG),
            Notice::BudgetExhausted { .. } => (Error, None, EventId::BUDGET_EXHAUSTED),
            Notice::DiskStalled { role, .. } => (Error, Some(*role), EventId::DISK_STALLED),
            Notice::DiskRecovered { role, .. } => (Info, Some(*role), EventId::DISK_RECOVERED),
            Notice::TakenOut { .. } => (Error, Some(Role::Kafka), EventId::TAKEN_OUT),
            Notice::Returns { .. } => (Info, Some(Role::Kafka), EventId::TAKEN_OUT),
            Notice::GateWaits { .. } => (Warning, None, EventId::GATE_WAITS),
            Notice::GateOpens { remarks, .. } if remarks.is_empty() => (Info, None, EventId::GATE_OPENS),
            Notice::GateOpens { .. } => (Warning, None, EventId::GATE_OPENS),
            Notice::GateExpired { .. } => (Warning, None, EventId::GATE_EXPIRED),
            Notice::LockAcquired => (Info, None, EventId::LOCK_TAKEN),
            Notice::LockReleased => (Info, None, EventId::LOCK_RETURNED),
            Notice::RollTurn { .. } => (Info, None, EventId::ROLL_TURN),
            Notice::RollDone { .. } => (Info, None, EventId::ROLL_DONE),
            Notice::RollFails { .. } => (Error, None, EventId::ROLL_FAILS),
            Notice::ClusterStop { .. } => (Warning, None, EventId::CLUSTER_STOP),
            Notice::ClusterStopMissed { .. } => (Warning, None, EventId::CLUSTER_STOP_MISSED),
            Notice::Stopped { clean: true } => (Info, None, EventId::STOPPED),
            Notice::Stopped { clean: false } => (Warning, None, EventId::STOPPED_UNCLEANLY),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{ExitStatus, SpawnFailure};

    fn ended(cause: ExitCause, again_in: Option<Duration>) -> EventId {
        let (lived, last_lines) = (Duration::from_secs(1), Vec::new());
        Notice::Exited { role: Role::Kafka, run: RunId(1), cause, lived, again_in, last_lines }.event()
    }

    #[test]
    fn ends_are_told_apart_by_what_a_searcher_wants_to_know() {
        let soon = Some(Duration::ZERO);
        assert_eq!(ended(ExitCause::Stopped, None), EventId::ENDED_STOPPED);
        assert_eq!(ended(ExitCause::Signal(9), soon), EventId::ENDED_AGAIN);
        assert_eq!(ended(ExitCause::Killed(SignalReason::GraceOver), None), EventId::ENDED_UNCLEANLY);
        assert_eq!(ended(ExitCause::StoppedUncleanly(ExitStatus::Code(1)), None), EventId::ENDED_UNCLEANLY);
        let operators = ExitCause::NotSpawned(SpawnFailure::Missing("/x".to_owned()));
        assert!(!operators.restart_may_help());
        assert_eq!(ended(operators, soon), EventId::ENDED_OPERATOR);
    }

    #[test]
    fn an_id_is_printed_as_journalctl_wants_it() {
        assert_eq!(EventId(0x1f).to_string(), "0000000000000000000000000000001f");
    }
}
