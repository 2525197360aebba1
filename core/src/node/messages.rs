//! The interface between the pure node and the code that executes it.

use std::path::PathBuf;
use std::time::Duration;

use crate::config::Config;
use crate::model::{ActionMode, Moment, Priority, Role, SwitchChange, Switches};
use crate::resources::sample::{Details, Sample};
use crate::space::watch::Findings;
use crate::supervisor::{Action, Event};
use crate::write_back::cut::{Aftermath, Missing};
use crate::write_back::last_run::LastRun;
use crate::write_back::mode::Mode;
use crate::write_back::risk::Progress;

use super::certificates::CertificateSeen;
use super::resources::RunningJvm;
use super::restart::{Obstacle, StartFiles, WatchedJvm};
use super::space::SpaceRound;
use super::temporary::Removal;

/// The present time by both clocks.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    pub moment: Moment,
    /// By the wall clock, which may jump. It is only for what other nodes or later supervisors read.
    pub since_1970: Duration,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "one exists at a time, and it is mostly an event")]
pub enum Input {
    /// For the supervisor. The watchdog's switch comes as [`Input::Switch`] instead.
    Event(Event),
    /// `Node::poll_timeout` has passed. An earlier one does no harm.
    Timeout,
    /// Comes every [`super::TICK`].
    Tick,
    Reading(Reading),
    /// Follows the last reading of each job, also of one that has failed or could not start.
    Ended(JobKind),
    /// `kafka-node watchdog` was run on this node.
    Switch(SwitchChange),
    /// This node has changed the shared documents.
    DocumentsChanged,
    /// An operator has released the reserve of a disk.
    ReserveReleased,
    /// An operator asks for the status, which should know the present files.
    StatusRequested,
}

/// What a job has found, or what the code around the node knows.
#[derive(Debug)]
pub enum Reading {
    /// Of [`Job::WatchSpace`], once or twice in a round.
    Space(Findings),
    /// Of [`Job::WatchSpace`]: the next round follows after this pause, and not with a tick.
    SpacePause(Duration),
    /// Of [`Job::Sample`].
    Sample(Box<Sample>),
    /// Of [`Job::NoteReady`].
    LastRun(LastRun),
    /// Of [`Job::ReadAftermath`].
    Aftermath(Result<Aftermath, String>),
    /// Of [`Job::RestoreMinInsync`], if a value is lowered: the lines for the journal, or why it stays so.
    MinInsync(Result<Vec<String>, String>),
    /// Of [`Job::RemoveTemporarySettings`].
    TemporarySettings(Removal),
    /// Of the writer with this number, about one log directory.
    Synced { writer: u64, path: String, progress: Progress },
    /// That writer has exited, or could not start.
    WriterExited { writer: u64 },
    /// Sent before each start of the broker.
    Storage(Storage),
    /// The log directories that the running broker has taken offline.
    Offline(Vec<PathBuf>),
    /// Follows an `Event::Disks` after which the probes of a directory are `ProbeTimes::are_suspect`.
    SlowProbe,
    /// Whether this node's broker leads the topic of the presences.
    LeadsPresences(bool),
    /// Of [`Job::ReadStartFiles`].
    StartFiles(Vec<(WatchedJvm, StartFiles)>),
    /// Of [`Job::JudgeStartFiles`], about the files with this identity.
    Judgement { role: Role, identity: Vec<u8>, obstacle: Option<Obstacle> },
    /// Of [`Job::ExamineCertificates`].
    Certificates(Vec<CertificateSeen>),
    /// Of [`Job::LoadCertificate`].
    CertificateLoaded { listener: String, result: Result<(), String> },
    /// A JVM starts with other settings than it had, perhaps with other listeners.
    OtherSettings,
    /// Of [`Job::LookForSecrets`].
    SecretArrived,
}

/// How the broker stores its records, by the settings with which it runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Storage {
    pub mode: Mode,
    pub log_dirs: Vec<PathBuf>,
}

#[derive(Debug)]
pub enum Output {
    /// Of the supervisor. A presence has the facts by which other supervisors decide.
    Action(Action),
    /// Start this job in the background. [`Input::Ended`] must follow.
    Run(Job),
    /// End the process that syncs the broker's records, without a wait for it, and start one with this order.
    Writer(Option<WriterOrder>),
    /// Write this to the journal, and keep it among the last events of `status`.
    Announce(Priority, String),
    /// Write this only to the journal.
    Log(Priority, String),
    /// A power cut may have lost these records.
    Unwritten(Missing),
    /// Store the watchdog's switches for later supervisors.
    SaveSwitches(Box<Switches>),
    /// The status line may have changed.
    ShowStatus,
    /// Reload, as after SIGHUP.
    Reload,
}

/// Work that may block or hang.
#[derive(Clone, Debug)]
pub enum Job {
    /// Run one round of `space::watch::Watch`, which the job keeps from round to round.
    WatchSpace(SpaceRound),
    /// Read the counters of the machine and of these JVMs. With `details.looks`, first look at the threads for a second.
    Sample { jvms: Vec<RunningJvm>, details: Details },
    /// Store that the broker is ready, and that a power cut can take records from these directories.
    NoteReady { at_risk: Vec<PathBuf>, is_left_to_linux: bool },
    /// Find out what the other replicas did during this node's power cut.
    ReadAftermath,
    /// Store that the last power cut was judged.
    NoteJudged,
    /// Restore the `min.insync.replicas` that `kafka-node recover` has lowered on this node, if there are any.
    RestoreMinInsync(ActionMode),
    /// Delete the settings that `kafka-node apply` has stored for an earlier run of the broker.
    RemoveTemporarySettings,
    /// Let another broker lead the topic of the presences.
    MovePresenceLeader,
    /// Add what kafka-node's own topics lack, if the shared documents are in a topic and a look is due.
    MaintainTopics(ActionMode),
    /// Look at the files that the next start of each of these JVMs would read.
    ReadStartFiles(Vec<WatchedJvm>),
    /// Let Java judge those files.
    JudgeStartFiles(Vec<Role>),
    /// Compare the key stores with the certificates that are served.
    ExamineCertificates,
    /// Let Kafka load the key store of this listener.
    LoadCertificate { listener: String },
    /// Find out whether a secret can be read now that was missing at the start.
    LookForSecrets,
}

/// Jobs of one kind run one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JobKind {
    Space,
    Resources,
    PowerCut,
    MinInsync,
    TemporarySettings,
    PresenceLeader,
    Topics,
    StartFiles,
    Judgement,
    Certificates,
    Secrets,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriterOrder {
    /// Tells its readings from those of earlier writers.
    pub number: u64,
    pub period: Duration,
    pub log_dirs: Vec<String>,
}

impl Job {
    pub fn kind(&self) -> JobKind {
        match self {
            Job::WatchSpace(_) => JobKind::Space,
            Job::Sample { .. } => JobKind::Resources,
            Job::NoteReady { .. } | Job::ReadAftermath | Job::NoteJudged => JobKind::PowerCut,
            Job::RestoreMinInsync(_) => JobKind::MinInsync,
            Job::RemoveTemporarySettings => JobKind::TemporarySettings,
            Job::MovePresenceLeader => JobKind::PresenceLeader,
            Job::MaintainTopics(_) => JobKind::Topics,
            Job::ReadStartFiles(_) => JobKind::StartFiles,
            Job::JudgeStartFiles(_) => JobKind::Judgement,
            Job::ExamineCertificates | Job::LoadCertificate { .. } => JobKind::Certificates,
            Job::LookForSecrets => JobKind::Secrets,
        }
    }
}

impl Storage {
    /// `running` has the properties with which the broker was started.
    pub fn of(running: &Config) -> Storage {
        Storage { mode: Mode::of_broker(running), log_dirs: running.kafka.log_dirs.clone() }
    }
}
