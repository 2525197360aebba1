//! What a service waits for: every reason as a variant with one sentence. `supervisor` and the checks before a start
//! (`checks`) create them.
//!
//! `systemctl status`, `kafka-node status` and the journal show the same sentence, because all of them print these
//! types. `docs/reference/codes.md` tells for each code what an operator can do.

use std::fmt;
use std::time::Duration;

use thiserror::Error;

use super::denial::List;
use super::{
    Awaited, BrokerId, Doubt, DownKind, ExitCause, HangKind, Intervention, Need, NodeName, Remedy, Restraint, Role,
    SafetyMessage, SessionId, Span, StoppedWork, WatchdogOff,
};

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WaitReason {
    #[error("kafka-node is checking this machine and asking the other nodes before the start")]
    Preflight,
    #[error(
        "the node's address {address} does not resolve, or this machine does not have it yet; check DNS, /etc/hosts and the network interface, or see kafka-node check"
    )]
    OwnAddress { address: String },
    #[error(
        "{path} is not mounted, although /etc/fstab lists it or it was mounted at an earlier start; mount it, or see kafka-node check"
    )]
    Mount { path: String },
    #[error("{path} {what}")]
    Directory { path: String, what: String },
    /// `holder` is the process id and command, if they are visible.
    #[error("port {port} is in use by {holder}")]
    PortHeld { port: u16, holder: String },
    #[error(
        "a JVM that an earlier kafka-node process started is still running (pid {pid}); wait until it exits, or kill it"
    )]
    EarlierRun { pid: i32 },
    /// Any other problem that the check before the start found, in the words of that check.
    #[error("{text}")]
    Finding { text: String },
    /// The planned Java or jars are gone, and the machine has none that may replace them.
    #[error("{text}")]
    ProgramsGone { text: String },
    /// The broker could become a leader without the records. `text` names the partitions, and what ends the wait.
    #[error("{text}")]
    ReplicasLost { text: String },
    /// The broker's disk was rescued, but the producers are not slowed yet.
    #[error("{text}")]
    BrakeAwaited { text: String },
    /// A disk cannot take the files of a log recovery, and this release would then empty segments.
    #[error("{text}")]
    RecoveryNoRoom { text: String },
    /// A broker's copy of the metadata has changes that the controllers lack.
    #[error("{text}")]
    MetadataOlder { text: String },
    /// The broker's disks look whole, but cannot be compared with the cluster yet.
    #[error("{text}")]
    MetadataUnread { text: String },
    /// `role` is the quorum member, ZooKeeper or controller, here and in all later variants.
    #[error("{} is starting", .role.name())]
    MemberStarting { role: Role },
    #[error("{} has not responded on its client port for {}", .role.name(), Span(*.since))]
    MemberSilent { role: Role, since: Duration },
    /// `silent` members do not respond; `not_serving` members respond, but do not serve clients yet.
    #[error(fmt = quorum)]
    Quorum { role: Role, silent: Vec<NodeName>, not_serving: Vec<NodeName> },
    /// A member without data has found only others without data. The `silent` ones may have the cluster's metadata.
    #[error(
        "no {} quorum: no response from {}; this member has no data, and a new cluster needs each member once",
        quorum_of(*.role),
        List(.silent, ", ")
    )]
    MembersAwaited { role: Role, silent: Vec<NodeName>, help: String },
    /// `next` is what kafka-node does about it, or what it waits for.
    #[error(
        "the controller has no vote: the dynamic quorum lists it only as an observer, as after a disk was replaced; {next}"
    )]
    ControllerObserver { next: String },
    #[error(
        "{} each lead a controller quorum of their own, so these nodes are separate clusters; keep one of them (docs/reference/kraft.md, \"Separate quorums\")",
        List(.leaders, ", ")
    )]
    SeparateQuorums { leaders: Vec<NodeName> },
    /// `logged` has the name of each node whose address differs, and its address in the log.
    #[error(
        "the controllers look for each other at the addresses in the metadata log, which are not the configured ones: {}; go back to them and change one node at a time, or forward them to the new ones until the log has those (docs/reference/kraft.md, \"New addresses\")",
        List(.logged, ", ")
    )]
    VoterAddresses { logged: Vec<String> },
    #[error(
        "the controller has no vote, because {directory} lacks the directory id of its voter; if you moved the metadata log there, stop the node and move meta.properties from the former directory too; a new disk gets its vote once the others have a quorum"
    )]
    VoterDirectory { directory: String },
    #[error("kafka-node has no access to a controller, so it cannot tell whether there is a quorum: {error}")]
    ControllerAccess { error: String },
    #[error("kafka-node has no access to ZooKeeper, so it cannot tell whether there is a quorum: {error}")]
    ZooKeeperAccess { error: String },
    /// `error` is empty while the registration is being read.
    #[error(
        "{}{}",
        checking_or_failed(.error, "kafka-node is checking whether the broker id is in use", "kafka-node cannot check whether the broker id is in use"),
        if .error.is_empty() { "" } else { "; after 1 minute Kafka starts without this check" }
    )]
    RegistrationUnread { error: String },
    #[error("the old ZooKeeper session {session} of broker {broker} has not expired yet ({} so far); Kafka starts when it has expired", Span(*.seen_for))]
    StaleRegistration { broker: BrokerId, session: SessionId, seen_for: Duration },
    /// The session has existed for longer than any session of this node's broker could. `endpoint` is empty if it is
    /// unknown.
    #[error(
        "broker id {broker} is already used by {} (session {session}); stop that broker, or correct the duplicate id",
        if .endpoint.is_empty() { "another broker".to_owned() } else { format!("the broker at {endpoint}") }
    )]
    RegistrationTaken { broker: BrokerId, session: SessionId, endpoint: String },
    /// The broker is loading its logs, or has not registered yet.
    #[error("the broker is starting")]
    BrokerStarting,
    #[error(
        "the broker cannot register, because the controllers have another cluster id; compare [cluster] id on this node with that on their nodes"
    )]
    ClusterIdMismatch,
    #[error(
        "the broker is recovering its logs after an unclean shutdown ({steps} progress messages in its log so far)"
    )]
    BrokerRecovering { steps: u64 },
    #[error("the broker has not responded on its listener for {}", Span(*.since))]
    BrokerSilent { since: Duration },
    /// The broker was ready before.
    #[error("the broker's listener refuses connections")]
    BrokerRefuses,
    /// The process has certainly exited, and kafka-node is removing its registration.
    #[error(fmt = fencing)]
    Fencing { role: Role, session: SessionId, error: String },
    #[error("the JVM has not responded for {}, but it is working or waits for a disk, so kafka-node does not restart it", Span(*.since))]
    Slow { since: Duration },
    #[error(
        "the JVM has not responded for {}, and kafka-node itself got no CPU for {:.1}: this machine is short of CPU; check what else runs on it",
        Span(*.since),
        Span(*.late)
    )]
    Starved { since: Duration, late: Duration },
    /// The person who uses the debugger knows why.
    #[error("the JVM has not responded for {}: a debugger has paused it, so kafka-node does not restart it; detach the debugger", Span(*.since))]
    Traced { since: Duration },
    #[error("the service is about to be restarted: {kind}")]
    Hung { kind: HangKind },
    /// Only one node at a time restarts a hung service. `holder` is the node that does so now, or the error of the
    /// request; `None` before an answer.
    #[error("{kind}; {}", restart_token(.holder))]
    RestartToken { kind: HangKind, holder: Option<Result<String, String>> },
    /// Without a quorum a restart would not help.
    #[error("{kind}; the service is not restarted while there is no {} quorum; check the other nodes with kafka-node status --cluster", quorum_of(*.role))]
    HungWithoutQuorum { role: Role, kind: HangKind },
    #[error(
        "{role} uses its former settings, because it did not start with the new ones: {cause}; correct the cause, and run kafka-node apply, or in an upgrade: kafka-node upgrade resume"
    )]
    FormerSettings { role: Role, cause: String },
    #[error("kafka-node would {remedy}, but {why}{}", way_out(.remedy, .why))]
    Withheld { remedy: Remedy, why: Restraint },
    #[error("{0}; kafka-node neither fences nor restarts a running JVM")]
    WatchdogOff(WatchdogOff),
    #[error(
        "kafka-node {action} {} within {} ([watchdog] budget), and does not do that again for {}; find the cause with kafka-node history",
        if *.times == 1 { "once".to_owned() } else { format!("{times} times") },
        Span(*.period),
        Span(whole_seconds(*.left))
    )]
    BudgetExhausted { action: Intervention, times: u32, period: Duration, left: Duration },
    #[error("the disk of {path} has completed no write for {}; check it with dmesg and iostat", Span(*.since))]
    DiskStalled { path: String, since: Duration },
    #[error(
        "the broker was stopped {} ago, because the slow disk of {path} made the others wait; it starts when that disk \
         is fast again or the cluster needs it, or after kafka-node watchdog off; {}check the disk with dmesg and iostat",
        Span(*.since),
        if *.is_stopping { "before that it must write its logs to that disk, and exit; " } else { "" }
    )]
    TakenOut { path: String, since: Duration, is_stopping: bool },
    /// The cause is on kafka-node's side, or at least says nothing about the JVM.
    #[error("kafka-node cannot tell whether the JVM responds, and leaves it alone: {error}")]
    ProbeFailed { error: String },
    #[error("the broker is running but {}", match .role {
        Role::Controller => "not registered with the controllers",
        Role::ZooKeeper | Role::Kafka => "has lost its ZooKeeper session",
    })]
    BrokerUnregistered { role: Role },
    /// The controller sends the list of brokers to each broker over a connection of its own. It cannot connect to this
    /// broker.
    #[error(
        "the controller cannot connect to the broker at its advertised address {advertised}: add the name to DNS or /etc/hosts on every node, or \
         correct the key \"advertised\" in [kafka] or [[node]]"
    )]
    BrokerUnlisted { advertised: String },
    /// The broker continues to run with its other log directories.
    #[error("the partitions in one log directory are offline on this broker: {text}; help: {remedy}")]
    LogDirectory { text: String, remedy: String },
    /// `offline` counts the partitions of the cluster without a leader. A replica of those never catches up.
    #[error("the broker is not in sync yet: {behind} of {replicas} replicas are behind{}", without_leader(*.offline))]
    BehindInSync { behind: u32, replicas: u32, offline: u32 },
    /// `error` is empty while the broker is being queried.
    #[error("{}", checking_or_failed(.error, "kafka-node is checking whether the broker is in sync", "kafka-node cannot check whether the broker is in sync"))]
    InSyncUnread { error: String },
    #[error("{}: {cause}; restarts in {}", .cause.verb(), Span(whole_seconds(*.left)))]
    Backoff { left: Duration, cause: ExitCause },
    #[error("{}", if *.recovering {
        "the stop is delayed until the broker has recovered its logs (at most for the time in [stop] grace): otherwise the recovery would start over"
    } else {
        "the stop is delayed until the broker has started (at most for the time in [stop] grace): an earlier stop would be unclean"
    })]
    StopDeferred { recovering: bool },
    /// If `denials` is empty, the safety check is still running. After `left` the node stops in any case.
    #[error(fmt = gate)]
    Gate { kind: DownKind, denials: Vec<SafetyMessage>, left: Option<Duration> },
    /// This node keeps the maintenance lock, because it was down or may have been down.
    #[error("this node holds the maintenance lock until it has been healthy for {} ({} so far); then the next node can restart", Span(*.settle), Span(whole_seconds(*.healthy_for)))]
    LockHeld { healthy_for: Duration, settle: Duration },
    #[error("{0}")]
    ResumeAwaited(Awaited),
    #[error("{0}")]
    WorkStopped(StoppedWork),
    /// `since` the first attempt that has not succeeded.
    #[error("the regular backup has been failing for {}", Span(*.since))]
    BackupFailed { since: Duration },
    /// A document that the nodes share cannot be parsed. `text` names it, and the command that repairs it.
    #[error("{text}")]
    DocumentDamaged { text: String },
    /// A shared document orders something, and has no signature.
    #[error("{text}")]
    CommandUnsigned { text: String },
    /// SIGTERM was sent. The broker is moving its partition leaderships to other brokers and closing its logs.
    #[error("the broker is shutting down ({} so far{})", Span(*.since), still_leads(*.drain))]
    ControlledShutdown { since: Duration, drain: Option<Drain> },
    #[error("{} is shutting down ({} so far)", .role.name(), Span(*.since))]
    MemberStopping { role: Role, since: Duration },
    #[error("SIGKILL was sent {} ago, but the process still exists: it may be blocked on a disk or NFS mount", Span(*.since))]
    KernelToEnd { since: Duration },
    #[error(
        "the broker cannot finish its shutdown without a ZooKeeper quorum: kafka-node stops the local ZooKeeper and uses its port to tell the broker that the session has expired, so that the broker can exit"
    )]
    StopWithoutQuorum,
    #[error(
        "there is no ZooKeeper quorum, so kafka-node tells the broker that its ZooKeeper session has expired; the broker then finishes its shutdown within seconds"
    )]
    SessionExpired,
    /// This node has no ZooKeeper server, so kafka-node cannot respond to the broker in its place.
    #[error(
        "the broker cannot finish its shutdown without a ZooKeeper quorum; start ZooKeeper on the other nodes, or the broker will be killed once it makes no progress after the time in [stop] grace"
    )]
    StopNeedsQuorum,
    /// Without a quorum this node's broker would hang during its shutdown until it is killed.
    #[error("{} keeps running until Kafka has stopped", .role.name())]
    KafkaFirst { role: Role },
    /// In a stop of all nodes: they need ZooKeeper to read the order, or to stop their broker.
    #[error("ZooKeeper keeps running until these nodes have stopped: {}", List(.nodes, ", "))]
    OthersFirst { nodes: Vec<NodeName> },
    /// Kafka waits for the quorum member on this node. If the other members are ready, but this one does not join them
    /// in time, Kafka starts without it.
    #[error("Kafka is waiting for {} to be ready", .role.name())]
    MemberFirst { role: Role },
}

/// How many partitions a stopping broker still leads, and how many replicas it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drain {
    pub leads: u32,
    pub replicas: u32,
}

impl WaitReason {
    /// Whether it holds back a start for a cause that time alone may not remove.
    pub(crate) fn needs_operator(&self) -> bool {
        matches!(
            self,
            WaitReason::OwnAddress { .. }
                | WaitReason::Mount { .. }
                | WaitReason::Directory { .. }
                | WaitReason::PortHeld { .. }
                | WaitReason::Finding { .. }
                | WaitReason::ProgramsGone { .. }
                | WaitReason::ReplicasLost { .. }
                | WaitReason::RecoveryNoRoom { .. }
                | WaitReason::MetadataOlder { .. }
        )
    }

    /// The nodes without which there is no quorum.
    pub fn silent_members(&self) -> Vec<String> {
        let (WaitReason::Quorum { silent, .. } | WaitReason::MembersAwaited { silent, .. }) = self else {
            return Vec::new();
        };
        silent.iter().map(NodeName::to_string).collect()
    }

    /// The stable code for `waiting_for[].code` in `status --json`. `docs/reference/codes.md` has a line for each code.
    pub fn code(&self) -> &'static str {
        match self {
            WaitReason::Preflight => "preflight",
            WaitReason::OwnAddress { .. } => "own-address",
            WaitReason::Mount { .. } => "mount",
            WaitReason::Directory { .. } => "directory",
            WaitReason::PortHeld { .. } => "port-held",
            WaitReason::EarlierRun { .. } => "earlier-run",
            WaitReason::Finding { .. } => "finding",
            WaitReason::ProgramsGone { .. } => "programs-gone",
            WaitReason::ReplicasLost { .. } => "replicas-lost",
            WaitReason::BrakeAwaited { .. } => "brake-awaited",
            WaitReason::RecoveryNoRoom { .. } => "recovery-no-room",
            WaitReason::MetadataOlder { .. } => "metadata-older",
            WaitReason::MetadataUnread { .. } => "metadata-unread",
            WaitReason::MemberStarting { role: Role::Controller } => "controller-starting",
            WaitReason::MemberStarting { .. } => "zookeeper-starting",
            WaitReason::MemberSilent { role: Role::Controller, .. } => "controller-silent",
            WaitReason::MemberSilent { .. } => "zookeeper-silent",
            WaitReason::Quorum { .. } | WaitReason::MembersAwaited { .. } => "quorum",
            WaitReason::ControllerObserver { .. } => "controller-observer",
            WaitReason::SeparateQuorums { .. } => "quorum-separate",
            WaitReason::VoterAddresses { .. } => "voter-addresses",
            WaitReason::VoterDirectory { .. } => "voter-directory",
            WaitReason::ControllerAccess { .. } => "controller-access",
            WaitReason::ZooKeeperAccess { .. } => "zookeeper-access",
            WaitReason::RegistrationUnread { .. } => "registration-unread",
            WaitReason::StaleRegistration { .. } => "stale-registration",
            WaitReason::RegistrationTaken { .. } => "registration-taken",
            WaitReason::BrokerStarting => "broker-starting",
            WaitReason::ClusterIdMismatch => "cluster-id-mismatch",
            WaitReason::BrokerRecovering { .. } => "broker-recovering",
            WaitReason::BrokerSilent { .. } => "broker-silent",
            WaitReason::BrokerRefuses => "broker-refuses",
            WaitReason::Fencing { .. } => "fencing",
            WaitReason::Slow { .. } => "slow",
            WaitReason::Starved { .. } => "starved",
            WaitReason::Traced { .. } => "traced",
            WaitReason::Hung { .. } => "hung",
            WaitReason::RestartToken { .. } => "restart-token",
            WaitReason::HungWithoutQuorum { .. } => "hung-without-quorum",
            WaitReason::FormerSettings { .. } => "former-settings",
            WaitReason::Withheld { .. } => "withheld",
            WaitReason::WatchdogOff(_) => "watchdog-off",
            WaitReason::BudgetExhausted { .. } => "budget-exhausted",
            WaitReason::DiskStalled { .. } => "disk-stalled",
            WaitReason::TakenOut { .. } => "taken-out",
            WaitReason::ProbeFailed { .. } => "probe-failed",
            WaitReason::BrokerUnregistered { .. } => "broker-unregistered",
            WaitReason::BrokerUnlisted { .. } => "broker-unlisted",
            WaitReason::LogDirectory { .. } => "log-directory",
            WaitReason::BehindInSync { .. } => "behind-in-sync",
            WaitReason::InSyncUnread { .. } => "in-sync-unread",
            WaitReason::Backoff { .. } => "backoff",
            WaitReason::StopDeferred { .. } => "stop-deferred",
            WaitReason::Gate { .. } => "gate",
            WaitReason::LockHeld { .. } => "lock-held",
            WaitReason::ResumeAwaited(_) => "resume-awaited",
            WaitReason::WorkStopped(_) => "work-stopped",
            WaitReason::BackupFailed { .. } => "backup-failed",
            WaitReason::DocumentDamaged { .. } => "document-damaged",
            WaitReason::CommandUnsigned { .. } => "order-unproven",
            WaitReason::ControlledShutdown { .. } => "controlled-shutdown",
            WaitReason::MemberStopping { role: Role::Controller, .. } => "controller-stopping",
            WaitReason::MemberStopping { .. } => "zookeeper-stopping",
            WaitReason::KernelToEnd { .. } => "kernel-to-end",
            WaitReason::StopWithoutQuorum => "stop-without-quorum",
            WaitReason::SessionExpired => "session-expired",
            WaitReason::StopNeedsQuorum => "stop-needs-quorum",
            WaitReason::KafkaFirst { .. } => "kafka-first",
            WaitReason::OthersFirst { .. } => "others-first",
            WaitReason::MemberFirst { role: Role::Controller } => "controller-first",
            WaitReason::MemberFirst { .. } => "zookeeper-first",
        }
    }
}

fn quorum_of(role: Role) -> &'static str {
    if role == Role::Controller { "controller" } else { "ZooKeeper" }
}

fn quorum(role: &Role, silent: &[NodeName], not_serving: &[NodeName], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let silent = (!silent.is_empty()).then(|| format!("no response from {}", List(silent, ", ")));
    let up = (!not_serving.is_empty()).then(|| format!("running but not in a quorum: {}", List(not_serving, ", ")));
    match silent.into_iter().chain(up).collect::<Vec<_>>().as_slice() {
        [] => write!(f, "no {} quorum yet", quorum_of(*role)),
        missing => write!(f, "no {} quorum: {}", quorum_of(*role), List(missing, "; ")),
    }
}

/// Returns `asking` while there is no error yet (`error` is empty), else `failed` with the error.
fn checking_or_failed(error: &str, asking: &str, failed: &str) -> String {
    if error.is_empty() { asking.to_owned() } else { format!("{failed}: {error}") }
}

fn fencing(role: &Role, session: &SessionId, error: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let session = session.named(*role);
    match error {
        "" => write!(
            f,
            "kafka-node is closing the exited broker's {session}, so that other brokers take over its partitions"
        ),
        _ => write!(f, "kafka-node cannot close the exited broker's {session} yet: {error}"),
    }
}

/// What an operator can do for clients that wait for a slow disk.
fn way_out(remedy: &Remedy, why: &Restraint) -> &'static str {
    match (remedy, why) {
        (_, Restraint::Doubt(Doubt::Needed(Need::Roll))) => {
            "; to let it stop the broker after the current node, run kafka-node roll pause"
        }
        (Remedy::TakeOut { .. }, Restraint::Budget { .. } | Restraint::Reports(_)) => {
            "; to stop this node yourself, run kafka-node can-reboot && kafka-node stop"
        }
        (_, Restraint::Harm(_)) => "; correct the configuration, and run systemctl reload kafka-node",
        _ => "",
    }
}

fn restart_token(holder: &Option<Result<String, String>>) -> String {
    match holder {
        None => {
            "the restart is delayed while kafka-node checks that no other node is restarting a hung service".to_owned()
        }
        Some(Ok(node)) if node == super::TOKEN_WITHHELD => {
            "the service is not restarted: the watchdog is off in the whole cluster".to_owned()
        }
        Some(Ok(node)) => {
            format!("the restart is delayed until {node} has restarted its own hung service (one node at a time)")
        }
        Some(Err(error)) => format!(
            "the restart is delayed: nodes restart hung services one at a time, and this node cannot ask for its turn: {error}; check the quorum with kafka-node status --cluster"
        ),
    }
}

fn gate(
    kind: &DownKind,
    denials: &[SafetyMessage],
    left: &Option<Duration>,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    if denials.is_empty() {
        return write!(f, "kafka-node is checking whether it is safe to {kind}");
    }
    write!(f, "not safe to {kind} yet: {}", List(denials, "; "))?;
    // The console of a shutdown shows only the end.
    left.map_or(Ok(()), |left| write!(f, "; stops anyway in {}; cause: {}", Span(whole_seconds(left)), denials[0].code))
}

fn without_leader(offline: u32) -> &'static str {
    if offline == 0 { "" } else { "; kafka-node recover --dry-run shows what the partitions without a leader wait for" }
}

fn still_leads(drain: Option<Drain>) -> String {
    match drain {
        None => String::new(),
        Some(Drain { leads: 0, replicas }) => format!("; it no longer leads any of its {replicas} partitions"),
        Some(Drain { leads, replicas }) => format!("; it still leads {leads} of its {replicas} partitions"),
    }
}

/// Rounds up, so that a wait that is not over is never shown as 0 s.
fn whole_seconds(left: Duration) -> Duration {
    Duration::from_secs(left.as_secs().saturating_add(u64::from(left.subsec_nanos() > 0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_that_is_not_over_is_never_shown_as_none() {
        let backoff = |left| WaitReason::Backoff { left, cause: ExitCause::Signal(9) }.to_string();
        assert_eq!(
            backoff(Duration::from_millis(3_200)),
            "exited: SIGKILL that kafka-node did not send; restarts in 4 s"
        );
        assert_eq!(
            backoff(Duration::from_secs(72)),
            "exited: SIGKILL that kafka-node did not send; restarts in 1m 12s"
        );
    }
}
