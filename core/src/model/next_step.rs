//! What an operator should do about each reason to wait. The views of other nodes show it too, so it says where.

use super::{ExitCause, WaitReason};

const READ_LOG: &str = "if it lasts, read kafka-node logs on that node";
const CHECK: &str = "run kafka-node check on that node";

impl WaitReason {
    /// Empty if the sentence says what to do, or if nothing is necessary. `exit` is why the service's last JVM has
    /// exited.
    pub fn next_step(&self, exit: Option<&ExitCause>) -> String {
        use WaitReason as R;
        let step = match self {
            R::BrokerStarting | R::MemberStarting { .. } | R::BrokerRecovering { .. } => {
                return exit.map_or_else(|| format!("wait; {READ_LOG}"), after_exit);
            }
            R::Backoff { cause, .. } => cause.remedy(),
            R::WorkStopped(stopped) => stopped.next_step(),
            R::BackupFailed { .. } => {
                "on that node, read journalctl -u kafka-node-backup; after the fix, run systemctl start kafka-node-backup"
            }
            R::MemberSilent { .. } | R::BrokerSilent { .. } | R::Slow { .. } => {
                "check the load, memory and disks of that node; kafka-node status there shows what the watchdog does"
            }
            R::Hung { .. } | R::RestartToken { .. } => {
                "wait for the restart; then read the thread dump in that node's log"
            }
            R::Quorum { silent, .. } if !silent.is_empty() => {
                "start the nodes that do not respond, or check the network"
            }
            R::MembersAwaited { help, .. } => help,
            R::BehindInSync { offline: 0, .. } => "wait while that number falls, and stop no other node",
            R::BrokerRefuses | R::BrokerUnregistered { .. } => READ_LOG,
            R::Directory { .. } | R::ControllerAccess { .. } | R::ZooKeeperAccess { .. } => CHECK,
            R::PortHeld { .. } => "stop that program, or change the port",
            R::Preflight
            | R::OwnAddress { .. }
            | R::Mount { .. }
            | R::EarlierRun { .. }
            | R::Finding { .. }
            | R::ProgramsGone { .. }
            | R::ReplicasLost { .. }
            | R::BrakeAwaited { .. }
            | R::RecoveryNoRoom { .. }
            | R::MetadataOlder { .. }
            | R::MetadataUnread { .. }
            | R::Quorum { .. }
            | R::ControllerObserver { .. }
            | R::SeparateQuorums { .. }
            | R::VoterAddresses { .. }
            | R::VoterDirectory { .. }
            | R::RegistrationUnread { .. }
            | R::StaleRegistration { .. }
            | R::RegistrationTaken { .. }
            | R::ClusterIdMismatch
            | R::Fencing { .. }
            | R::Starved { .. }
            | R::Traced { .. }
            | R::HungWithoutQuorum { .. }
            | R::FormerSettings { .. }
            | R::Withheld { .. }
            | R::WatchdogOff(_)
            | R::BudgetExhausted { .. }
            | R::DiskStalled { .. }
            | R::TakenOut { .. }
            | R::ProbeFailed { .. }
            | R::BrokerUnlisted { .. }
            | R::LogDirectory { .. }
            | R::BehindInSync { .. }
            | R::InSyncUnread { .. }
            | R::StopDeferred { .. }
            | R::Gate { .. }
            | R::LockHeld { .. }
            | R::ResumeAwaited(_)
            | R::DocumentDamaged { .. }
            | R::CommandUnsigned { .. }
            | R::ControlledShutdown { .. }
            | R::MemberStopping { .. }
            | R::KernelToEnd { .. }
            | R::StopWithoutQuorum
            | R::SessionExpired
            | R::StopNeedsQuorum
            | R::KafkaFirst { .. }
            | R::MemberFirst { .. } => "",
            R::OthersFirst { .. } => "run kafka-node why there; to stop this node at once: kafka-node stop --now",
        };
        step.to_owned()
    }
}

/// A JVM starts again, and the exit before is what an operator must know.
fn after_exit(cause: &ExitCause) -> String {
    match cause.remedy() {
        "" => format!("wait; {READ_LOG}"),
        remedy => format!("kafka-node has restarted it after an exit ({cause}); {remedy}"),
    }
}
