//! Asks a child process (`kafka-node child`) for work that must not happen in the supervisor's process: the client of
//! the Kafka protocol allocates memory by lengths that it reads from the network, and a view of the whole cluster takes
//! memory that a short-lived process returns when it exits. `cli::child` answers.
//!
//! The child reads a [`Call`] from stdin, with the supervisor's configuration, and prints a [`Reply`]. It never reads
//! the configuration files. It is the program that the supervisor itself runs, even after a package update has replaced
//! the file, so these types may change in any release.
//!
//! Effects: starts a process and waits for it.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_node_core::node::Removal;
use kafka_node_core::space::look::Look;
use kafka_node_core::space::watch::Change;
use serde::{Deserialize, Serialize};

use crate::apply::document::ApplyDoc;
use crate::apply::temporary::REMOVAL_LIMIT;
use crate::cluster::preconditions::questions::{Answer, CLUSTER_LIMIT, OTHER_REPLY, Question};
use crate::config::{Config, Origin, Running};
use crate::jvm::started::save_brokers;
use crate::machine::deadline::Deadline;
use crate::machine::{background, disk_trial, programs};
use crate::model::{
    ActionMode, Denial, Departure, DiskTrial, FailoverOutcome, Need, NodeName, OthersSeen, Release, SafetyOutcome,
    WorkTask,
};
use crate::recover::min_insync;
use crate::report::inquiry;
use crate::space::{brake, catch_up, rescue};
use crate::start_guard::survey::{self, Inquiry, Report};
use crate::workflow::worker::Outcome;
use crate::write_back::aftermath;
use crate::write_back::cut::Aftermath;

use super::shared_documents::{SharedReply, SharedRequest, TOPIC_LIMIT};

/// The hidden command of the child.
const COMMAND: &str = "child";
/// The child is killed this long after the limit of its request. Until then it can name what did not respond.
const MARGIN: Duration = Duration::from_secs(1);

/// What a child can do. A new request needs a limit, a [`Reply`], a method of [`Child`] and an arm in `cli::child`.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// The safety check. The supervisor chooses `limit`.
    Safety { departure: Departure, limit: Duration },
    /// Check whether other brokers can take over from this node's broker.
    Failover,
    /// The failover check for the broker of another node.
    Takeover(NodeName),
    /// Find out how the cluster does without this node's broker.
    Others,
    /// Try whether the disk of this directory is still slow.
    DiskTrial(DiskTrial),
    /// Change the shared documents in the topic, or read them during a migration. `life` identifies the supervisor's process.
    Shared { life: String, request: SharedRequest },
    /// Move leaders back to the preferred replicas.
    Elect,
    /// Let another broker lead the topic of the presences.
    Resign,
    /// Restore the `min.insync.replicas` that `kafka-node recover` has lowered.
    RestoreMinInsync { is_watchdog_off: bool },
    /// Delete the temporary settings of the broker's earlier runs.
    RemoveTemporarySettings,
    /// Read the cluster for the watch over the disks.
    Space { replicas: bool },
    /// Change the brake for producers.
    ChangeBrake(Change),
    /// Read the cluster for the web page.
    ReadCluster,
    /// Do this node's next task in an upgrade of Kafka. `due` is the task whose time has come.
    UpgradeWork { due: WorkTask },
    /// Answer `kafka-node apply`, or do this node's next task in its change.
    ApplyWork { due: WorkTask },
    /// Read which release the last upgrade has chosen for this node.
    Release,
    /// Read the document of `kafka-node apply`.
    Change,
    /// Ask a broker for a check of this node.
    Broker(Question),
    /// Compare this node's disks with the cluster before a start.
    Recovery(Inquiry),
    /// Set the brake through the quorum, before a rescued broker starts.
    RescueBrake,
    /// Remove the throttle of a rescue, if there is one.
    EndThrottle,
    /// Read what the other replicas did during a power cut of this node.
    Aftermath,
    /// Write this node's answer to this question, or remove it.
    TellHistory(Option<inquiry::Question>),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    Safety(SafetyOutcome),
    Failover(FailoverOutcome),
    Others(OthersSeen),
    DiskTried {
        is_slow: bool,
    },
    /// With the addresses of the brokers that the child has seen.
    Shared(Box<SharedReply>, BTreeMap<i32, String>),
    /// How many partitions got a new leader.
    Elected(usize),
    /// The id of the new leader, if there is one.
    Resigned(Option<i32>),
    /// The lines for the journal.
    Restored(Vec<String>),
    Removal(Removal),
    Space(Look),
    BrakeChanged,
    /// The output of `status --cluster --json`.
    Cluster(String),
    Worked(Outcome),
    Release(Option<Release>),
    Change(Box<ApplyDoc>),
    Broker(Answer),
    Recovery(Report),
    Aftermath(Aftermath),
    Told,
    Failed(String),
}

/// The input of the child.
#[derive(Debug, Serialize, Deserialize)]
pub struct Call {
    pub origin: Origin,
    pub request: Request,
}

impl Request {
    /// The time that the child has for this request.
    pub fn limit(&self) -> Duration {
        match self {
            Request::Safety { limit, .. } => *limit,
            // The answer about the restart token is valid only for two seconds after the request.
            Request::Shared { request: SharedRequest::Token { .. }, .. } => Duration::from_millis(1500),
            Request::Shared { .. } => TOPIC_LIMIT,
            // With the margin, less than the time after which the supervisor takes the answer for lost.
            Request::Failover | Request::Takeover(_) | Request::Others => Duration::from_secs(8),
            Request::DiskTrial(_) => disk_trial::LIMIT,
            // If partitions are left after this time, the supervisor asks again.
            Request::Elect => Duration::from_secs(6),
            // The active controller may be on the slow node.
            Request::Resign => Duration::from_secs(20),
            Request::Space { .. } | Request::ChangeBrake(_) => brake::LIMIT,
            Request::RestoreMinInsync { .. } => min_insync::LIMIT,
            Request::RemoveTemporarySettings => REMOVAL_LIMIT,
            Request::Broker(_) => CLUSTER_LIMIT,
            Request::Recovery(_) => survey::LIMIT,
            Request::Release | Request::Change => Duration::from_secs(12),
            Request::ReadCluster => Duration::from_secs(20),
            // The class data archives of both JVMs take a minute on a busy node.
            Request::UpgradeWork { .. } | Request::ApplyWork { .. } => Duration::from_secs(900),
            Request::EndThrottle => catch_up::LIMIT,
            Request::RescueBrake => rescue::BRAKE_LIMIT,
            Request::Aftermath => aftermath::LIMIT,
            Request::TellHistory(_) => inquiry::PATIENCE,
        }
    }
}

/// Starts the child processes of a supervisor. All methods that ask one block.
#[derive(Clone, Debug)]
pub(super) struct Child {
    origin: Arc<Mutex<Origin>>,
    state_dir: PathBuf,
}

impl Child {
    pub(super) fn of(config: &Config) -> Child {
        Child { origin: Arc::new(Mutex::new(config.origin.clone())), state_dir: config.paths.state_dir.clone() }
    }

    /// Updates the record of the running JVMs that each child process receives, and returns the new record.
    pub(super) fn change_running(&self, change: impl FnOnce(&mut Running)) -> Running {
        let mut origin = self.origin();
        change(&mut origin.running);
        origin.running.clone()
    }

    fn origin(&self) -> MutexGuard<'_, Origin> {
        self.origin.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes the addresses of brokers for later children, commands and supervisors.
    pub(super) fn remember(&self, seen: BTreeMap<i32, String>) {
        let before = self.origin().running.brokers.clone();
        let (brokers, state_dir) = (self.change_running(|it| it.brokers.extend(seen)).brokers, self.state_dir.clone());
        if brokers != before {
            // The disk may hang. Without the file, a later supervisor only has fewer addresses to try.
            background::spawn(move || save_brokers(&state_dir, &brokers));
        }
    }

    /// Whether this node can stop without harm to the cluster. Without an answer it cannot.
    pub(super) fn gate(&self, departure: Departure, limit: Duration) -> SafetyOutcome {
        match self.ask(Request::Safety { departure, limit }) {
            Reply::Safety(outcome) => outcome,
            other => SafetyOutcome::Denied(vec![Denial::ViewUnread { what: other.failure() }.message()]),
        }
    }

    /// Whether other brokers can take over from the broker `of` that node, or else of this one. Without an answer they
    /// cannot.
    pub(super) fn failover(&self, of: Option<NodeName>) -> FailoverOutcome {
        match self.ask(of.map_or(Request::Failover, Request::Takeover)) {
            Reply::Failover(outcome) => outcome,
            other => FailoverOutcome::Unsafe(vec![Denial::ViewUnread { what: other.failure() }.message()]),
        }
    }

    pub(super) fn others(&self) -> OthersSeen {
        match self.ask(Request::Others) {
            Reply::Others(seen) => seen,
            other => Need::Unread(other.failure()).into(),
        }
    }

    /// A trial that fails at once proves nothing. The broker then judges the disk itself, and may have others.
    pub(super) fn is_disk_slow(&self, trial: DiskTrial) -> bool {
        let deadline = Deadline::after(disk_trial::LIMIT);
        match self.ask(Request::DiskTrial(trial)) {
            Reply::DiskTried { is_slow } => is_slow,
            _ => deadline.is_over(),
        }
    }

    pub(super) fn shared(&self, life: String, request: SharedRequest) -> Result<SharedReply, String> {
        match self.ask(Request::Shared { life, request }) {
            Reply::Shared(reply, brokers) => {
                self.remember(brokers);
                Ok(*reply)
            }
            other => Err(other.failure()),
        }
    }

    pub(super) fn tell_history(&self, question: Option<inquiry::Question>) -> Result<(), String> {
        match self.ask(Request::TellHistory(question)) {
            Reply::Told => Ok(()),
            other => Err(other.failure()),
        }
    }

    pub(super) fn elect(&self) -> Result<usize, String> {
        match self.ask(Request::Elect) {
            Reply::Elected(moved) => Ok(moved),
            other => Err(other.failure()),
        }
    }

    pub(super) fn resign(&self) -> Result<Option<i32>, String> {
        match self.ask(Request::Resign) {
            Reply::Resigned(successor) => Ok(successor),
            other => Err(other.failure()),
        }
    }

    pub(super) fn restore_min_insync(&self, mode: ActionMode) -> Result<Vec<String>, String> {
        match self.ask(Request::RestoreMinInsync { is_watchdog_off: mode == ActionMode::Reports }) {
            Reply::Restored(lines) => Ok(lines),
            other => Err(other.failure()),
        }
    }

    pub(super) fn remove_temporary_settings(&self) -> Removal {
        match self.ask(Request::RemoveTemporarySettings) {
            Reply::Removal(removal) => removal,
            other => Removal::Unread(other.failure()),
        }
    }

    pub(super) fn look_at_space(&self, replicas: bool) -> Look {
        match self.ask(Request::Space { replicas }) {
            Reply::Space(look) => look,
            other => Look { quotas: Err(other.failure()), peers: None, replicas: None },
        }
    }

    pub(super) fn change_brake(&self, change: Change) -> Result<(), String> {
        match self.ask(Request::ChangeBrake(change)) {
            Reply::BrakeChanged => Ok(()),
            other => Err(other.failure()),
        }
    }

    pub(super) fn end_throttle(&self) -> Result<(), String> {
        match self.ask(Request::EndThrottle) {
            Reply::BrakeChanged => Ok(()),
            other => Err(other.failure()),
        }
    }

    pub(super) fn read_aftermath(&self) -> Result<Aftermath, String> {
        match self.ask(Request::Aftermath) {
            Reply::Aftermath(aftermath) => Ok(aftermath),
            other => Err(other.failure()),
        }
    }

    pub(super) fn read_cluster(&self) -> Result<String, String> {
        match self.ask(Request::ReadCluster) {
            Reply::Cluster(json) => Ok(json),
            other => Err(other.failure()),
        }
    }

    pub(super) fn work(&self, request: Request) -> Result<Outcome, String> {
        match self.ask(request) {
            Reply::Worked(outcome) => Ok(outcome),
            other => Err(other.failure()),
        }
    }

    fn ask(&self, request: Request) -> Reply {
        let origin = self.origin().clone();
        run(&Call { origin, request }).unwrap_or_else(Reply::Failed)
    }
}

impl Reply {
    /// Why this is not the reply that was asked for.
    fn failure(self) -> String {
        if let Reply::Failed(reason) = self { reason } else { OTHER_REPLY.to_owned() }
    }
}

/// The release that the cluster's last upgrade has chosen for this node; `None` if it is not known.
pub fn release_by_cluster(config: &Config) -> Option<Release> {
    if let Reply::Release(release) = Child::of(config).ask(Request::Release) { release } else { None }
}

/// The document of `kafka-node apply`; `None` if it cannot be read.
pub fn change_by_cluster(config: &Config) -> Option<ApplyDoc> {
    if let Reply::Change(doc) = Child::of(config).ask(Request::Change) { Some(*doc) } else { None }
}

/// Lets a child ask a broker of `config`. A child that fails or cannot start counts as a cluster that does not respond.
pub fn ask_in_child(config: &Config, question: Question) -> Result<Answer, String> {
    match Child::of(config).ask(Request::Broker(question)) {
        Reply::Broker(answer) => Ok(answer),
        other => Err(other.failure()),
    }
}

/// Lets a child read the disks and the cluster of `config`.
pub(super) fn inquire_in_child(config: &Config, inquiry: Inquiry) -> Result<Report, String> {
    match Child::of(config).ask(Request::Recovery(inquiry)) {
        Reply::Recovery(report) => Ok(report),
        other => Err(other.failure()),
    }
}

/// Lets a child set the brake through the quorum of `config`.
pub(super) fn brake_in_child(config: &Config) -> Result<(), String> {
    match Child::of(config).ask(Request::RescueBrake) {
        Reply::BrakeChanged => Ok(()),
        other => Err(other.failure()),
    }
}

fn run(call: &Call) -> Result<Reply, String> {
    let input = serde_json::to_string(call).map_err(|error| error.to_string())?;
    let mut command = Command::new("/proc/self/exe");
    // The child must not send notifications to systemd in the name of the unit.
    command.arg0("kafka-node").arg(COMMAND).env_remove("NOTIFY_SOCKET");
    let output = programs::run_as("kafka-node child", &mut command, &input, call.request.limit() + MARGIN)?;
    serde_json::from_slice(output.out.lines().next_back().unwrap_or_default().as_bytes()).map_err(|_| output.summary())
}
