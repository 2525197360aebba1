//! Why a run (one JVM process, from its start to its exit) ended, and what an operator can do about it.
//! `supervisor::service` calls [`ExitCause::classify`] with the signals that kafka-node sent, the status from
//! `waitpid`, and the evidence from the logs.

use std::fmt;
use std::time::Duration;

use serde::Deserialize;
use thiserror::Error;

use super::{Role, Span, SpawnFailure};

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ExitCause {
    #[error("shut down cleanly")]
    Stopped,
    #[error("did not shut down cleanly: {0}")]
    StoppedUncleanly(ExitStatus),
    #[error("killed by kafka-node: {0}")]
    Killed(SignalReason),
    #[error("stopped by kafka-node for a restart: {0}")]
    Health(HangKind),
    #[error("killed by the kernel's OOM killer")]
    OutOfMemory,
    /// With the path of the JVM's report (`hs_err_pidN.log`).
    #[error("the JVM crashed, see {report}")]
    Crashed { report: String },
    /// The recovery has to start from the beginning.
    #[error("{0}: stopped during log recovery by a SIGTERM that kafka-node did not send")]
    StoppedInRecovery(ExitStatus),
    /// The JVM exited without a stop request, and its output explains why.
    #[error("{status}: {}{}", .signature.cause, .class.as_ref().map(|class| format!(": {class}")).unwrap_or_default())]
    Known { status: ExitStatus, signature: &'static Signature, class: Option<String> },
    /// The JVM exited with this code without a stop request.
    #[error(fmt = code_and_meaning)]
    Code(Role, i32),
    #[error("{} that kafka-node did not send", ExitStatus::Signal(*.0))]
    Signal(i32),
    /// An adopted run (a JVM that an earlier kafka-node process started) exited without a stop request.
    #[error("exit code unknown, because an earlier kafka-node process started this JVM")]
    Unseen,
    #[error("{0}")]
    NotSpawned(SpawnFailure),
}

const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;
/// 128 + SIGTERM: the exit code of a JVM after its shutdown hooks ran.
const JVM_TERMINATED: i32 = 143;
/// The exit code of `-XX:+ExitOnOutOfMemoryError`.
const FULL_HEAP: i32 = 3;
/// Exit codes of a JVM after SIGHUP, SIGINT and SIGTERM: 128 + the signal. The JVM uses these codes for nothing else.
const CODES_OF_SIGNALS: [i32; 3] = [129, 130, JVM_TERMINATED];
/// SIGHUP, SIGINT, SIGKILL and SIGTERM. A JVM never sends these signals to itself, whatever it logged before.
const SIGNALS_FROM_OUTSIDE: [i32; 4] = [1, 2, SIGKILL, SIGTERM];

impl ExitCause {
    /// Determines why a run ended. `terminated` means that kafka-node sent SIGTERM, `killed` that it sent SIGKILL, and
    /// `must_log_stop` that exit code 143 does not prove a clean stop.
    ///
    /// The most reliable evidence comes first: kafka-node's own SIGKILL, the kernel's OOM killer, the JVM's report of
    /// its own crash, a SIGTERM from outside, the known problem in the JVM's last lines, and finally the status from
    /// `waitpid` alone.
    pub fn classify(
        role: Role,
        status: ExitStatus,
        terminated: bool,
        killed: Option<SignalReason>,
        must_log_stop: bool,
        evidence: &Evidence,
    ) -> ExitCause {
        // An exit code means that the JVM exited just before the SIGKILL arrived. For an adopted run, whose exit code
        // is unknown, the log message about the complete stop means the same.
        if let Some(reason) = killed
            && match status {
                ExitStatus::Signal(_) => true,
                ExitStatus::Unseen => !evidence.said_stopped,
                ExitStatus::Code(_) => false,
            }
        {
            let has_closed_logs = reason == SignalReason::LogsClosed || evidence.marked_clean;
            return if has_closed_logs { ExitCause::Stopped } else { ExitCause::Killed(reason) };
        }
        if evidence.oom_killed && matches!(status, ExitStatus::Signal(SIGKILL) | ExitStatus::Unseen) {
            return ExitCause::OutOfMemory;
        }
        // A JVM that crashes calls abort(). If the shutdown hooks ran, the JVM did not crash, and the report is from an
        // earlier run.
        if let Some(report) = &evidence.hs_err
            && !matches!(status, ExitStatus::Code(0 | JVM_TERMINATED))
        {
            return ExitCause::Crashed { report: report.clone() };
        }
        if terminated {
            return ExitCause::of_stop(role, status, must_log_stop, evidence);
        }
        if evidence.recovering && sent_sigterm(status, evidence) {
            return ExitCause::StoppedInRecovery(status);
        }
        // A SIGTERM has cut nothing short if the broker has closed its logs.
        let is_harmless = |signature: &Signature| evidence.marked_clean && signature.code == Signature::SIGTERM;
        // What passes with time has not filled the heap.
        let is_full_heap = role == Role::Kafka && status == ExitStatus::Code(FULL_HEAP);
        match (evidence.signature.filter(|it| !is_full_heap || it.cure != Cure::Time), status) {
            (Some(signature), status) if !ended_from_outside(status) && !is_harmless(signature) => {
                ExitCause::Known { status, signature, class: evidence.class.clone() }
            }
            (_, ExitStatus::Code(code)) => ExitCause::Code(role, code),
            (_, ExitStatus::Signal(signal)) => ExitCause::Signal(signal),
            (_, ExitStatus::Unseen) => ExitCause::Unseen,
        }
    }

    /// Determines the cause if kafka-node had asked the run to stop. The exit status of an adopted run is unknown. A
    /// quorum member always stops cleanly, because it syncs everything to disk before it acknowledges it; a broker logs
    /// that its stop is complete, or marks its disks.
    fn of_stop(role: Role, status: ExitStatus, must_log_stop: bool, evidence: &Evidence) -> ExitCause {
        let is_proven = evidence.said_stopped || evidence.marked_clean;
        let clean = match status {
            ExitStatus::Code(JVM_TERMINATED) if must_log_stop => is_proven,
            ExitStatus::Code(0 | JVM_TERMINATED) | ExitStatus::Signal(SIGTERM) => true,
            ExitStatus::Code(_) | ExitStatus::Signal(_) => false,
            ExitStatus::Unseen => role != Role::Kafka || is_proven,
        };
        if clean { ExitCause::Stopped } else { ExitCause::StoppedUncleanly(status) }
    }

    /// Whether a broker has exited because of `-XX:+ExitOnOutOfMemoryError`.
    pub fn is_full_heap(&self) -> bool {
        matches!(
            self,
            ExitCause::Code(Role::Kafka, FULL_HEAP) | ExitCause::Known { status: ExitStatus::Code(FULL_HEAP), .. }
        )
    }

    /// Whether a restart alone can help. If not, the service is retried only at the longest interval.
    pub fn restart_may_help(&self) -> bool {
        match self {
            ExitCause::Stopped | ExitCause::StoppedUncleanly(_) | ExitCause::Killed(_) | ExitCause::Signal(_) => true,
            ExitCause::OutOfMemory | ExitCause::Crashed { .. } | ExitCause::StoppedInRecovery(_) => true,
            ExitCause::Unseen | ExitCause::Health(_) => true,
            ExitCause::Known { signature, .. } => signature.cure != Cure::Operator,
            // The configuration or the disk is unusable for ZooKeeper.
            ExitCause::Code(role, code) => !matches!((role, code), (Role::ZooKeeper, 2 | 3 | 10)),
            ExitCause::NotSpawned(failure) => failure.restart_may_help(),
        }
    }

    /// The stable code, for `last_exit.cause` in `status --json`: that of a known problem, or one of these.
    pub fn code(&self) -> &'static str {
        match self {
            ExitCause::Stopped => "stopped",
            ExitCause::StoppedUncleanly(_) => "unclean-stop",
            ExitCause::Killed(_) => "killed",
            ExitCause::OutOfMemory => "oom-killed",
            ExitCause::Crashed { .. } => "crashed",
            ExitCause::StoppedInRecovery(_) => "stopped-in-recovery",
            ExitCause::Known { signature, .. } => signature.code,
            ExitCause::Code(..) => "exit-code",
            ExitCause::Signal(_) => "signal",
            ExitCause::Unseen => "unseen",
            ExitCause::Health(kind) => kind.code(),
            ExitCause::NotSpawned(_) => "not-spawned",
        }
    }

    /// How a sentence about the exit begins; the cause follows.
    pub(super) fn verb(&self) -> &'static str {
        if matches!(self, ExitCause::NotSpawned(_)) { "could not start" } else { "exited" }
    }

    /// What an operator can do about it; empty if nothing needs to be done. The restart is automatic.
    pub fn remedy(&self) -> &'static str {
        match self {
            ExitCause::Stopped => "",
            ExitCause::StoppedUncleanly(_) | ExitCause::Killed(_) => {
                "expect a log recovery at the next start; the journal shows what delayed the shutdown"
            }
            ExitCause::OutOfMemory => {
                "add memory, reduce a service's heap setting in the configuration, or stop other processes on this machine; journalctl -k \
                 shows the memory use of each process"
            }
            ExitCause::Crashed { .. } => {
                "the first lines of the JVM's crash report name the cause: a bug in the JVM or a native library, or faulty memory; update Java, test \
                 the memory"
            }
            ExitCause::StoppedInRecovery(_) => {
                "the log recovery starts from the beginning; find out who sent the signal, and stop the node only with kafka-node or systemctl, \
                 which wait for the recovery"
            }
            ExitCause::Known { signature, .. } => signature.remedy,
            ExitCause::Code(role, code) => meaning_and_remedy(*role, *code).1,
            ExitCause::Signal(SIGKILL) => {
                "look for the kernel's OOM killer (journalctl -k), or find out who sent the signal"
            }
            ExitCause::Signal(6 | 11) => "look for an hs_err_pid file in the service's working directory",
            ExitCause::Signal(_) => "find out who sent the signal",
            ExitCause::Health(HangKind::Collecting { .. }) => {
                "the heap setting is in the service's section of the configuration, such as [kafka] heap"
            }
            ExitCause::Health(HangKind::Frozen { .. }) => "find out who suspended the JVM",
            ExitCause::Health(HangKind::ShutdownAnnounced | HangKind::IsrFrozen | HangKind::Unregistered { .. }) => {
                READ_LOG
            }
            ExitCause::Health(HangKind::StartStalled { .. }) => READ_LOG,
            ExitCause::Health(HangKind::NoLeader { .. }) => {
                "if there is still no quorum, check that the servers reach each other at peer_port and election_port"
            }
            ExitCause::Health(_) => {
                "read the thread dump in the service's log (kafka-node logs) to see where the JVM hung"
            }
            ExitCause::Unseen => READ_LOG,
            ExitCause::NotSpawned(failure) => failure.remedy(),
        }
    }
}

const READ_LOG: &str = "read the last log lines of the service: kafka-node logs";

/// Whether the process received a SIGTERM, according to its exit status or to the broker's log. A broker that receives
/// SIGTERM during its start exits with code 1.
fn sent_sigterm(status: ExitStatus, evidence: &Evidence) -> bool {
    matches!(status, ExitStatus::Code(JVM_TERMINATED) | ExitStatus::Signal(SIGTERM))
        || evidence.signature.is_some_and(|signature| signature.code == Signature::SIGTERM)
}

/// Whether the status alone proves that a signal from outside ended the process. Then no problem in its log is the
/// cause.
fn ended_from_outside(status: ExitStatus) -> bool {
    match status {
        ExitStatus::Code(code) => CODES_OF_SIGNALS.contains(&code),
        ExitStatus::Signal(signal) => SIGNALS_FROM_OUTSIDE.contains(&signal),
        ExitStatus::Unseen => false,
    }
}

fn code_and_meaning(role: &Role, code: &i32, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match meaning_and_remedy(*role, *code).0 {
        "" => write!(f, "exit code {code}"),
        meaning => write!(f, "exit code {code} ({meaning})"),
    }
}

/// The meaning of an exit code (empty if unknown), and what to do about it. ZooKeeper's codes are from 3.5.8
/// (server/ExitCode.java).
fn meaning_and_remedy(role: Role, code: i32) -> (&'static str, &'static str) {
    match (role, code) {
        (_, JVM_TERMINATED) => ("a SIGTERM that kafka-node did not send", "find out who sent the signal"),
        (Role::Kafka | Role::Controller, 1) => ("the start failed, or a fatal error occurred", READ_LOG),
        (Role::Kafka, FULL_HEAP) => ("the Java heap or metaspace is full", "raise [kafka] heap"),
        (Role::ZooKeeper, 1) => ("unexpected error", READ_LOG),
        (Role::ZooKeeper, 2) => (
            "invalid configuration",
            "the last log lines of ZooKeeper name the setting; correct it in [zookeeper.properties] (kafka-node plan shows the result)",
        ),
        (Role::ZooKeeper, 3) => (
            "cannot use the data directory",
            "create the directory in [zookeeper] data_dir; its owner must be the user that runs kafka-node",
        ),
        (Role::ZooKeeper, 4) => ("cannot start the admin server", READ_LOG),
        (Role::ZooKeeper, 10) => {
            ("cannot read or write a snapshot", "check the disk of [zookeeper] data_dir for errors and free space")
        }
        (Role::ZooKeeper, 12) => ("unmatched transaction commit", READ_LOG),
        (Role::ZooKeeper, 13) => ("error in a quorum packet", READ_LOG),
        (Role::ZooKeeper, 14) => (
            "cannot bind the election port",
            "find the process that uses the election port (ss -ltnp); check that this machine has the node's address",
        ),
        (Role::Kafka | Role::Controller | Role::ZooKeeper, _) => ("", READ_LOG),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SignalReason {
    // Reasons for SIGTERM:
    #[error("the node is stopping")]
    Stop,
    #[error("the node is stopping, and does not wait for the starting broker, because the broker makes no progress")]
    StartMadeNoProgress,
    #[error(
        "the node is stopping, and the broker did not finish its start within the time in [stop] grace, or power_off_limit in a power-off"
    )]
    StartTookTooLong,
    #[error("a second stop request stops the broker at once, even while it is starting")]
    SecondRequest,
    #[error("the node is stopping, and its broker has not opened its logs, because there has been no quorum")]
    NeverHadQuorum,
    #[error("the next step of the migration from ZooKeeper needs a restart of the controller")]
    Migration,
    #[error("a rolling restart restarts only this service; the node's other JVM keeps running")]
    Roll,
    #[error("all ZooKeeper servers restart together, because kafka-node apply adds or removes one")]
    Members,
    #[error("kafka-node recover begins a new quorum with this member")]
    Recovery,
    #[error("the JVM has run only its controller, and now the broker may start too")]
    BrokerReleased,
    #[error("kafka-node disks rescue has made room, and the producers must be slowed before the broker starts")]
    Rescue,
    #[error("its slow disk makes the other brokers wait")]
    SlowDisk,
    /// A reason for SIGTERM or SIGKILL.
    #[error("{0}")]
    Health(HangKind),
    // Reasons for SIGKILL:
    #[error("the shutdown timed out and was making no progress")]
    GraceOver,
    #[error("the shutdown only uses the CPU, and has not written or flushed anything for three times [stop] grace")]
    StopSpins,
    #[error("the broker still serves requests long after SIGTERM, so it does not close its logs")]
    StopIgnored,
    #[error("the shutdown has not written anything for too long; check dmesg for a hung disk or NFS mount")]
    StopBlocked,
    #[error("the machine is going down, and cannot wait any longer for the shutdown of this service")]
    StopTookTooLong,
    #[error("the shutdown timed out: the broker needs a ZooKeeper quorum and there is none")]
    QuorumGone,
    #[error("the broker has closed its logs, but the process does not exit; no log recovery is needed")]
    LogsClosed,
    #[error("the process still exists after an earlier SIGKILL; check dmesg for a hung disk or NFS mount")]
    StillThere,
}

impl SignalReason {
    /// The stable code for the history.
    pub fn code(&self) -> &'static str {
        match self {
            SignalReason::Stop => "stop",
            SignalReason::StartMadeNoProgress => "start-made-no-progress",
            SignalReason::StartTookTooLong => "start-took-too-long",
            SignalReason::SecondRequest => "second-request",
            SignalReason::NeverHadQuorum => "never-had-quorum",
            SignalReason::Migration => "migration",
            SignalReason::Roll => "roll-restart",
            SignalReason::Members => "members",
            SignalReason::Recovery => "recover",
            SignalReason::BrokerReleased => "broker-released",
            SignalReason::Rescue => "rescue",
            SignalReason::SlowDisk => "taken-out",
            SignalReason::Health(kind) => kind.code(),
            SignalReason::GraceOver => "grace-over",
            SignalReason::StopSpins => "stop-spins",
            SignalReason::StopIgnored => "stop-ignored",
            SignalReason::StopBlocked => "stop-blocked",
            SignalReason::StopTookTooLong => "stop-took-too-long",
            SignalReason::QuorumGone => "quorum-gone",
            SignalReason::LogsClosed => "logs-closed",
            SignalReason::StillThere => "still-there",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum StopCause {
    /// `pid` and `uid` of the sender, if the kernel reported them.
    #[error("{}{}", ExitStatus::Signal(*.signal), sender(*.pid, *.uid))]
    Signal { signal: i32, pid: Option<i32>, uid: Option<u32> },
    /// Received on the control socket.
    #[error("kafka-node stop (uid {uid})")]
    Command { uid: u32 },
    /// A separate notice tells who requested the stop.
    #[error("the request to stop all nodes")]
    ClusterStop,
    /// The service starts again immediately after the stop.
    #[error("the rolling restart")]
    Roll,
}

fn sender(pid: Option<i32>, uid: Option<u32>) -> String {
    pid.zip(uid).map_or_else(String::new, |(pid, uid)| format!(" from pid {pid} (uid {uid})"))
}

/// Why kafka-node restarts a JVM that is still running: it no longer does its work, and only a restart can fix that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum HangKind {
    #[error("the JVM is suspended by a signal such as SIGSTOP, and has not responded for {}", Span(*.silent))]
    Frozen { silent: Duration },
    #[error("the JVM has not responded for {}, and uses neither CPU nor disk", Span(*.silent))]
    Deadlocked { silent: Duration },
    /// Measured as jvmquake does: GC pauses fill a bucket, and running for five times as long empties it again.
    #[error("the heap is too small: the JVM spends most of its time on garbage collection (at least {} of GC pauses); increase heap in the configuration", Span(*.deficit))]
    Collecting { deficit: Duration },
    /// Clients and other brokers do not send requests to a broker that is not registered.
    #[error("the broker is running, but has not been registered in the cluster for {}, although there is a quorum", Span(*.since))]
    Unregistered { since: Duration },
    /// kafka-node announced the shutdown, but exited before it stopped the broker.
    #[error(
        "an earlier kafka-node process told the controllers that the broker is shutting down, but did not stop it; the broker cannot join any ISR until it restarts"
    )]
    ShutdownAnnounced,
    /// The thread that asks the controller for a change has ended. Kafka 3.9 can lose it when its controller changes
    /// between a broker and a KRaft controller: two threads replace a metric at the same time.
    #[error(
        "the broker cannot change the in-sync replicas of its partitions any more, because one of its threads has failed"
    )]
    IsrFrozen,
    #[error("ZooKeeper's servers have elected no leader for {} during a change of their members, so each stays down for a moment in turn", Span(*.since))]
    NoLeader { since: Duration },
    /// Only of a JVM whose next start would have other settings.
    #[error("the start has made no progress for {}, although it waits for no other node", Span(*.since))]
    StartStalled { since: Duration },
}

impl HangKind {
    /// The broker responds, and can shut down cleanly.
    pub fn works(&self) -> bool {
        matches!(self, HangKind::ShutdownAnnounced | HangKind::IsrFrozen)
    }

    /// The stable code for the status and the history.
    pub fn code(&self) -> &'static str {
        match self {
            HangKind::Frozen { .. } => "frozen",
            HangKind::Deadlocked { .. } => "deadlocked",
            HangKind::Collecting { .. } => "collecting",
            HangKind::Unregistered { .. } => "unregistered",
            HangKind::ShutdownAnnounced => "retired",
            HangKind::IsrFrozen => "isr-frozen",
            HangKind::NoLeader { .. } => "no-leader",
            HangKind::StartStalled { .. } => "start-stalled",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ExitStatus {
    /// A JVM that received SIGTERM exits with 143.
    #[error("exit code {0}")]
    Code(i32),
    #[error(fmt = signal_name)]
    Signal(i32),
    /// An adopted run is not a child process of the supervisor. The supervisor only sees in `/proc` that the process is
    /// gone, and does not get its exit status.
    #[error("exit code unknown")]
    Unseen,
}

fn signal_name(signal: &i32, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str(match signal {
        1 => "SIGHUP",
        2 => "SIGINT",
        3 => "SIGQUIT",
        4 => "SIGILL",
        6 => "SIGABRT",
        7 => "SIGBUS",
        8 => "SIGFPE",
        9 => "SIGKILL",
        11 => "SIGSEGV",
        13 => "SIGPIPE",
        15 => "SIGTERM",
        _ => return write!(f, "signal {signal}"),
    })
}

/// What fixes a known problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cure {
    /// A restart: nothing outside the process is wrong.
    Restart,
    /// Waiting: something else must end first (a session, the use of a port, the failure of another server). Retrying
    /// meanwhile does no harm.
    Time,
    /// An operator: a restart cannot help, so the service is retried slowly and the problem is shown.
    Operator,
}

/// A known problem, recognized by the JVM's output. `src/logs/signatures.toml` lists them.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub struct Signature {
    /// Stable word for `last_exit.cause`, such as `cluster-id-mismatch`.
    pub code: &'static str,
    /// The service whose output may contain it; `None` for all services.
    pub role: Option<Role>,
    /// What happened, in one sentence without a full stop, lowercase.
    pub cause: &'static str,
    /// What an operator can do about it, in the imperative.
    pub remedy: &'static str,
    pub cure: Cure,
}

impl Signature {
    /// The code of the signature for a broker that logs that it received SIGTERM. Its meaning also
    /// depends on the circumstances.
    pub const SIGTERM: &'static str = "sigterm";
    /// The code for Kafka's alarm that the quorum is behind a broker's copy of the metadata. It holds the broker back.
    pub const METADATA_TRUNCATION: &'static str = "metadata-truncation";
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    /// The known problem with the highest weight in the output.
    pub signature: Option<&'static Signature>,
    /// The Java class that this problem is about, if the output names one.
    pub class: Option<String>,
    /// The line that names this problem, or the innermost exception that was logged with it.
    pub sentence: Option<String>,
    pub oom_killed: bool,
    /// The path of the JVM's report about its own crash (`hs_err_pidN.log`).
    pub hs_err: Option<String>,
    /// According to its output, the broker was recovering its logs when it exited.
    pub recovering: bool,
    /// The broker logged that its stop was complete (Kafka: "shut down completed").
    pub said_stopped: bool,
    /// This run of the broker has left `.kafka_cleanshutdown` in each of its log directories.
    pub marked_clean: bool,
    /// The last lines of its output, oldest first; limited in number and length.
    pub last_lines: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    static FULL: Signature =
        Signature { code: "no-space", role: None, cause: "a disk is full", remedy: "free room", cure: Cure::Operator };
    static EXISTS: Signature =
        Signature { code: "node-exists", role: None, cause: "held", remedy: "wait", cure: Cure::Time };
    static TERM: Signature =
        Signature { code: Signature::SIGTERM, role: None, cause: "sent", remedy: "find", cure: Cure::Restart };

    fn all() -> Evidence {
        Evidence {
            signature: Some(&FULL),
            class: None,
            sentence: None,
            oom_killed: true,
            hs_err: Some("/data/hs_err_pid9.log".to_owned()),
            recovering: true,
            said_stopped: true,
            marked_clean: false,
            last_lines: Vec::new(),
        }
    }

    fn named(signature: &'static Signature) -> Evidence {
        Evidence { signature: Some(signature), ..Evidence::default() }
    }

    /// The cause for a run that kafka-node did not ask to stop.
    fn unasked(status: ExitStatus, evidence: &Evidence) -> ExitCause {
        ExitCause::classify(Role::Kafka, status, false, None, false, evidence)
    }

    fn asked(role: Role, status: ExitStatus, evidence: &Evidence) -> ExitCause {
        ExitCause::classify(role, status, true, None, false, evidence)
    }

    #[test]
    fn a_jvm_that_ends_with_143_after_sigterm_stopped_cleanly_and_unasked_it_did_not() {
        let status = ExitStatus::Code(JVM_TERMINATED);
        assert_eq!(asked(Role::Kafka, status, &Evidence::default()), ExitCause::Stopped);
        let theirs = unasked(status, &Evidence::default());
        assert_eq!(theirs, ExitCause::Code(Role::Kafka, 143));
        assert_eq!(theirs.to_string(), "exit code 143 (a SIGTERM that kafka-node did not send)");
    }

    #[test]
    fn where_143_proves_nothing_a_broker_has_to_say_that_its_stop_is_complete() {
        let status = ExitStatus::Code(JVM_TERMINATED);
        let stopped = |said_stopped| {
            let evidence = Evidence { said_stopped, ..Evidence::default() };
            ExitCause::classify(Role::Kafka, status, true, None, true, &evidence)
        };
        assert_eq!(stopped(true), ExitCause::Stopped);
        assert_eq!(stopped(false), ExitCause::StoppedUncleanly(status));
    }

    #[test]
    fn the_markers_on_the_disks_replace_the_last_log_line() {
        let marked = Evidence { marked_clean: true, ..named(&TERM) };
        let stopped = |status, killed| ExitCause::classify(Role::Kafka, status, true, killed, true, &marked);
        for status in [ExitStatus::Code(JVM_TERMINATED), ExitStatus::Unseen] {
            assert_eq!(stopped(status, None), ExitCause::Stopped);
        }
        assert_eq!(stopped(ExitStatus::Signal(SIGKILL), Some(SignalReason::GraceOver)), ExitCause::Stopped);
        assert_eq!(stopped(ExitStatus::Code(1), None), ExitCause::StoppedUncleanly(ExitStatus::Code(1)));
        assert_eq!(unasked(ExitStatus::Unseen, &marked), ExitCause::Unseen);
    }

    #[test]
    fn a_kill_of_ours_is_named_by_its_reason_and_a_strangers_by_its_signal() {
        let status = ExitStatus::Signal(9);
        let reason = Some(SignalReason::GraceOver);
        let ours = ExitCause::classify(Role::Kafka, status, true, reason, false, &all());
        assert!(ours.to_string().starts_with("killed by kafka-node: "), "{ours}");
        let theirs = unasked(status, &named(&FULL));
        assert_eq!(theirs.to_string(), "SIGKILL that kafka-node did not send");
    }

    #[test]
    fn what_is_surer_weighs_more() {
        let mut evidence = all();
        assert_eq!(unasked(ExitStatus::Signal(9), &evidence), ExitCause::OutOfMemory);
        assert_eq!(unasked(ExitStatus::Unseen, &evidence), ExitCause::OutOfMemory);
        // The OOM killer only sends SIGKILL. After another signal, its victim was a different process of the cgroup.
        let crashed = unasked(ExitStatus::Signal(6), &evidence);
        assert_eq!(crashed, ExitCause::Crashed { report: "/data/hs_err_pid9.log".to_owned() });
        assert_eq!(crashed.to_string(), "the JVM crashed, see /data/hs_err_pid9.log");
        evidence.hs_err = None;
        let known = unasked(ExitStatus::Signal(6), &evidence);
        assert_eq!(known, ExitCause::Known { status: ExitStatus::Signal(6), signature: &FULL, class: None });
        evidence.signature = None;
        assert_eq!(unasked(ExitStatus::Signal(6), &evidence), ExitCause::Signal(6));
        evidence.oom_killed = false;
        assert_eq!(unasked(ExitStatus::Unseen, &evidence), ExitCause::Unseen);
    }

    #[test]
    fn a_known_trouble_explains_every_end_but_one_that_came_from_outside() {
        for status in [ExitStatus::Code(1), ExitStatus::Code(3), ExitStatus::Signal(7), ExitStatus::Unseen] {
            assert_eq!(unasked(status, &named(&FULL)), ExitCause::Known { status, signature: &FULL, class: None });
        }
        for status in [ExitStatus::Code(143), ExitStatus::Code(130), ExitStatus::Signal(9), ExitStatus::Signal(15)] {
            let cause = unasked(status, &named(&FULL));
            assert!(matches!(cause, ExitCause::Code(..) | ExitCause::Signal(_)), "{cause:?}");
        }
        let cause = unasked(ExitStatus::Code(1), &named(&FULL));
        assert_eq!(cause.to_string(), "exit code 1: a disk is full");
        assert_eq!((cause.code(), cause.remedy()), ("no-space", "free room"));
    }

    #[test]
    fn what_only_a_person_can_cure_is_not_hurried_and_all_else_is() {
        let helps = |signature| unasked(ExitStatus::Code(1), &named(signature)).restart_may_help();
        assert!(!helps(&FULL) && helps(&EXISTS) && helps(&TERM));
        assert!(ExitCause::OutOfMemory.restart_may_help());
        assert!(ExitCause::StoppedInRecovery(ExitStatus::Code(1)).restart_may_help());
        let bare = |code| ExitCause::Code(Role::ZooKeeper, code).restart_may_help();
        assert!(!bare(2) && !bare(3) && !bare(10) && bare(1) && bare(14));
    }

    #[test]
    fn a_sigterm_of_somebody_else_in_a_recovery_is_called_that() {
        let recovering = |signature| Evidence { recovering: true, signature, ..Evidence::default() };
        let lost = |status, signature| unasked(status, &recovering(signature));
        for (status, signature) in
            [(ExitStatus::Code(143), None), (ExitStatus::Code(1), Some(&TERM)), (ExitStatus::Unseen, Some(&TERM))]
        {
            assert_eq!(lost(status, signature), ExitCause::StoppedInRecovery(status));
            assert_eq!(lost(status, signature).code(), "stopped-in-recovery");
        }
        // The broker exited by itself during the recovery, or was killed: there was no SIGTERM.
        assert_eq!(lost(ExitStatus::Code(1), Some(&FULL)).code(), "no-space");
        assert_eq!(lost(ExitStatus::Signal(9), None), ExitCause::Signal(9));
        // Without a recovery, only the start has to be repeated.
        assert_eq!(unasked(ExitStatus::Code(1), &named(&TERM)).code(), "sigterm");
        // kafka-node asked for the stop, so this is an unclean stop.
        let ours = asked(Role::Kafka, ExitStatus::Code(1), &recovering(Some(&TERM)));
        assert_eq!(ours, ExitCause::StoppedUncleanly(ExitStatus::Code(1)));
    }

    #[test]
    fn an_adopted_run_stopped_cleanly_if_it_says_so_or_is_zookeeper() {
        let stopped_cleanly = Evidence { said_stopped: true, ..Evidence::default() };
        let silent = Evidence::default();
        let unseen = ExitStatus::Unseen;
        assert_eq!(asked(Role::Kafka, unseen, &stopped_cleanly), ExitCause::Stopped);
        assert_eq!(asked(Role::Kafka, unseen, &silent), ExitCause::StoppedUncleanly(unseen));
        assert_eq!(asked(Role::ZooKeeper, unseen, &silent), ExitCause::Stopped);
        assert_eq!(
            asked(Role::Kafka, ExitStatus::Code(1), &stopped_cleanly),
            ExitCause::StoppedUncleanly(ExitStatus::Code(1))
        );
        let reason = Some(SignalReason::GraceOver);
        let killed = |evidence| ExitCause::classify(Role::Kafka, unseen, true, reason, false, evidence);
        assert_eq!(killed(&stopped_cleanly), ExitCause::Stopped);
        assert_eq!(killed(&silent), ExitCause::Killed(SignalReason::GraceOver));
    }
}
