//! Types that all folders share: ids of nodes and JVM processes, time, results of probes, reasons to wait, causes of an
//! exit, and notices.
//!
//! Pure: no clock, no random source, no I/O. Absent on purpose: decisions, and types that only one folder uses.
//!
//! `thiserror` generates the sentence for each reason and notice, although few of them are errors: that way the
//! sentence is written next to its variant.

/// Implements `as_str` and `Display` for an enum, with the stable words that status, configuration and journal use.
macro_rules! words {
    ($($type:ident { $($variant:ident => $word:literal,)* })*) => {$(
        impl $type {
            pub fn as_str(self) -> &'static str {
                match self { $($type::$variant => $word,)* }
            }
        }

        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }
    )*};
}

mod absence;
mod audit_record;
mod automatic;
mod awaited;
mod batch;
mod change;
mod cluster_state;
mod code;
pub mod controllers;
mod denial;
mod disk_times;
pub mod documents;
mod exit;
mod faults;
mod fields;
mod host;
mod id;
mod loss;
mod machine;
mod next_step;
mod notice;
mod objection;
mod outcome;
mod partition;
mod port_clients;
mod reason;
mod resources;
pub mod settings;
mod shortage;
mod size;
mod stopped_work;
mod switches;
mod time;
mod upgrade;
mod version;
mod voter;
mod watchdog;
mod wording;

pub use absence::{Condition, DiskTrial, Doubt, Need, OtherNode, OthersSeen, ReturnCause};
pub use automatic::{ActionMode, Automatic, Budget, Description, Modes, Switch};
pub use awaited::{Awaited, WorkCommand};
pub use batch::{Batch, Departure, RollSeen};
pub use change::{ChangeSeen, MoveProgress};
pub(crate) use cluster_state::WRITE_CLASSES;
pub use cluster_state::{
    ALL_POWER_OFF, Binds, Caution, ClusterStop, DownKind, Gap, LOCK_FOR_POWER_OFF, LockSeen, MarkOutcome, NodeFacts,
    Presence, PublishedReason, RollTask, RollVerb, SafetyOutcome, SharedOutcome, SharedState, StepNote, StepResult,
    SystemOutcome, Witness,
};
pub use code::Code;
pub(crate) use denial::MOST_NAMED;
pub use denial::{Counted, Denial, SafetyMessage, SafetyRemark};
pub use disk_times::{DeviceRequests, ProbeTimes};
pub use exit::{Cure, Evidence, ExitCause, ExitStatus, HangKind, SignalReason, Signature, StopCause};
pub use faults::KafkaFault;
pub use fields::Fields;
pub use host::{ip_address, with_brackets, without_brackets};
pub use id::{BrokerId, DirectoryId, MyId, NodeName, Role, Roles, RunFact, RunId, SessionId};
pub use loss::LossKind;
pub use machine::{ChallengeOutcome, MachineAnswer, NotFencedReason};
pub use notice::{EventId, Notice, Priority};
pub use objection::{Objection, ObjectionCode};
pub use outcome::{
    BrokerOutcome, BrokerReadiness, EnsembleView, FenceOutcome, FencedBroker, Hidden, InSyncOutcome, JvmCounters,
    NodeState, Partitions, PeerView, PreflightOutcome, ProcessState, Progress, QuorumAnswer, QuorumRole, RIGHTS,
    ReadinessLevel, RegistrationOutcome, ServiceState, SpawnFailure, TokenOutcome,
};
pub use partition::{PartitionId, PartitionSeen};
pub use port_clients::{Accepted, PortClient, PortClients};
pub use reason::{Drain, WaitReason};
pub(crate) use resources::DiskLoad;
pub use resources::{ResourceUse, SlowDisk};
pub use shortage::{BrakeFacts, DiskUse, Reserve, Shortage, free_percent};
pub use size::{GIB, HeapOption, MIB, jvm_size, parse_size, per_second, size};
pub use stopped_work::StoppedWork;
pub use switches::{ActionOff, SwitchChange, Switches, TOKEN_WITHHELD};
pub use time::{Moment, Rng, Span, date_and_time, since_1970, systemd_span};
pub use upgrade::{Migration, MigrationPhase, Release, UpgradeSeen, WorkKind, WorkTask};
pub use version::Version;
pub use voter::{Voter, may_have_quorum};
pub use watchdog::{
    DeviceActivity, FailoverOutcome, Intervention, OffScope, Remedy, Restraint, StalledDirectory, VoteOutcome,
    WatchdogOff,
};
pub use wording::{reason_line, service_label, with_state};
