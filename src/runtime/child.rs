//! Asks a child process (`kafka-node child`) for work that must not happen in the supervisor's process: the client of
//! the Kafka protocol allocates memory by lengths that it reads from the network, and a view of the whole cluster takes
//! memory that a short-lived process returns when it exits. `cli::child` answers.
//!
//! The child reads a [`Call`] from stdin, with the supervisor's configuration, and prints a [`Reply`] of the type
//! that the request [`Expects`]. It never reads the configuration files. It is the program that the supervisor itself
//! runs, even after a package update has replaced the file, so these types may change in any release.
//!
//! Effects: starts a process and waits for it.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_node_core::node::Removal;
use kafka_node_core::space::look::Look;
use kafka_node_core::space::watch::Change;
use kafka_node_core::supervisor::limits;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::apply::document::ApplyDoc;
use crate::apply::temporary::REMOVAL_LIMIT;
use crate::cluster::preconditions::questions::{Answer, CLUSTER_LIMIT, Question};
use crate::config::{Config, Origin, Running};
use crate::jvm::started::save_brokers;
use crate::machine::deadline::Deadline;
use crate::machine::programs::ProgramOutput;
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

use super::shared_documents::{SharedReply, SharedRequest};

/// The hidden command of the child.
const COMMAND: &str = "child";
/// The child is killed this long after the limit of its request. Until then it can name what did not respond.
const MARGIN: Duration = Duration::from_secs(1);
/// The first word of a [`Reply`]. JSON follows: the value, or the reason why there is none.
const DONE: &str = "done ";
const FAILED: &str = "failed ";

/// What a child can do. A new request needs a limit and an arm in `cli::child`.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// The safety check. The supervisor chooses `limit`.
    Safety { departure: Departure, limit: Duration, reply: Expects<SafetyOutcome> },
    /// Check whether other brokers can take over from this node's broker.
    Failover(Expects<FailoverOutcome>),
    /// The failover check for the broker of another node.
    Takeover(NodeName, Expects<FailoverOutcome>),
    /// Find out how the cluster does without this node's broker.
    Others(Expects<OthersSeen>),
    /// Try whether the disk of this directory is still slow.
    DiskTrial(DiskTrial, Expects<bool>),
    /// Change the shared documents in the topic, or read them during a migration. `life` identifies the supervisor's
    /// process. The reply also has the addresses of the brokers that the child has seen.
    Shared { life: String, request: SharedRequest, reply: Expects<(SharedReply, BTreeMap<i32, String>)> },
    /// Move leaders back to the preferred replicas. The reply says how many partitions got a new leader.
    Elect(Expects<usize>),
    /// Let another broker lead the topic of the presences. The reply is the id of the new leader, if there is one.
    Resign(Expects<Option<i32>>),
    /// Restore the `min.insync.replicas` that `kafka-node recover` has lowered. The reply has the lines for the journal.
    RestoreMinInsync { is_watchdog_off: bool, reply: Expects<Vec<String>> },
    /// Delete the temporary settings of the broker's earlier runs.
    RemoveTemporarySettings(Expects<Removal>),
    /// Read the cluster for the watch over the disks.
    Space { replicas: bool, reply: Expects<Look> },
    /// Change the brake for producers.
    ChangeBrake(Change, Expects<()>),
    /// Read the cluster for the web page. The reply is the output of `status --cluster --json`.
    ReadCluster(Expects<String>),
    /// Do this node's next task in an upgrade of Kafka. `due` is the task whose time has come.
    UpgradeWork { due: WorkTask, reply: Expects<Outcome> },
    /// Answer `kafka-node apply`, or do this node's next task in its change.
    ApplyWork { due: WorkTask, reply: Expects<Outcome> },
    /// Read which release the last upgrade has chosen for this node.
    Release(Expects<Option<Release>>),
    /// Read the document of `kafka-node apply`.
    Change(Expects<ApplyDoc>),
    /// Ask a broker for a check of this node.
    Broker(Question, Expects<Answer>),
    /// Compare this node's disks with the cluster before a start.
    Recovery(Inquiry, Expects<Report>),
    /// Set the brake through the quorum, before a rescued broker starts.
    RescueBrake(Expects<()>),
    /// Remove the throttle of a rescue, if there is one.
    EndThrottle(Expects<()>),
    /// Read what the other replicas did during a power cut of this node.
    Aftermath(Expects<Aftermath>),
    /// Write this node's answer to this question, or remove it.
    TellHistory(Option<inquiry::Question>, Expects<()>),
}

/// The type of the reply to a [`Request`]. The supervisor gets one only from [`Child::ask`], which parses a `T`, and the
/// child needs it to print a value. So the compiler checks that both mean the same type.
#[derive(Debug, Serialize, Deserialize)]
pub struct Expects<T>(PhantomData<T>);

/// The output of the child: one line.
pub struct Reply(String);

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
            Request::Shared { request: SharedRequest::Token { .. }, .. } => limits::TOKEN,
            Request::Shared { .. } | Request::Failover(_) | Request::Takeover(..) | Request::Others(_) => {
                limits::SLOW_REQUEST
            }
            Request::DiskTrial(..) => disk_trial::LIMIT,
            // If partitions are left after this time, the supervisor asks again.
            Request::Elect(_) => Duration::from_secs(6),
            // The active controller may be on the slow node.
            Request::Resign(_) => Duration::from_secs(20),
            Request::Space { .. } | Request::ChangeBrake(..) => brake::LIMIT,
            Request::RestoreMinInsync { .. } => min_insync::LIMIT,
            Request::RemoveTemporarySettings(_) => REMOVAL_LIMIT,
            Request::Broker(..) => CLUSTER_LIMIT,
            Request::Recovery(..) => survey::LIMIT,
            Request::Release(_) | Request::Change(_) => Duration::from_secs(12),
            Request::ReadCluster(_) => Duration::from_secs(20),
            // The class data archives of both JVMs take a minute on a busy node.
            Request::UpgradeWork { .. } | Request::ApplyWork { .. } => Duration::from_secs(900),
            Request::EndThrottle(_) => catch_up::LIMIT,
            Request::RescueBrake(_) => rescue::BRAKE_LIMIT,
            Request::Aftermath(_) => aftermath::LIMIT,
            Request::TellHistory(..) => inquiry::PATIENCE,
        }
    }
}

impl<T: Serialize> Expects<T> {
    pub fn with(self, result: Result<T, String>) -> Reply {
        match result {
            Ok(value) => Reply::new(DONE, serde_json::to_string(&value)),
            Err(reason) => Reply::failed(&reason),
        }
    }
}

impl Reply {
    pub fn failed(reason: &str) -> Reply {
        Reply::new(FAILED, serde_json::to_string(reason))
    }

    pub fn line(&self) -> &str {
        &self.0
    }

    fn new(word: &str, json: serde_json::Result<String>) -> Reply {
        Reply(json.map(|json| format!("{word}{json}")).unwrap_or_default())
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
        self.ask(|reply| Request::Safety { departure, limit, reply })
            .unwrap_or_else(|what| SafetyOutcome::Denied(vec![Denial::ViewUnread { what }.message()]))
    }

    /// Whether other brokers can take over from the broker `of` that node, or else of this one. Without an answer they
    /// cannot.
    pub(super) fn failover(&self, of: Option<NodeName>) -> FailoverOutcome {
        let request = |reply| match of {
            Some(node) => Request::Takeover(node, reply),
            None => Request::Failover(reply),
        };
        self.ask(request).unwrap_or_else(|what| FailoverOutcome::Unsafe(vec![Denial::ViewUnread { what }.message()]))
    }

    pub(super) fn others(&self) -> OthersSeen {
        self.ask(Request::Others).unwrap_or_else(|reason| Need::Unread(reason).into())
    }

    /// A trial that fails at once proves nothing. The broker then judges the disk itself, and may have others.
    pub(super) fn is_disk_slow(&self, trial: DiskTrial) -> bool {
        let deadline = Deadline::after(disk_trial::LIMIT);
        self.ask(|reply| Request::DiskTrial(trial, reply)).unwrap_or_else(|_| deadline.is_over())
    }

    pub(super) fn shared(&self, life: String, request: SharedRequest) -> Result<SharedReply, String> {
        let (reply, brokers) = self.ask(|reply| Request::Shared { life, request, reply })?;
        self.remember(brokers);
        Ok(reply)
    }

    pub(super) fn restore_min_insync(&self, mode: ActionMode) -> Result<Vec<String>, String> {
        self.ask(|reply| Request::RestoreMinInsync { is_watchdog_off: mode == ActionMode::Reports, reply })
    }

    pub(super) fn remove_temporary_settings(&self) -> Removal {
        self.ask(Request::RemoveTemporarySettings).unwrap_or_else(Removal::Unread)
    }

    pub(super) fn look_at_space(&self, replicas: bool) -> Look {
        let unread = |reason| Look { quotas: Err(reason), peers: None, replicas: None };
        self.ask(|reply| Request::Space { replicas, reply }).unwrap_or_else(unread)
    }

    /// The error says why the child has failed, or that it did not start, hung, or printed no reply.
    pub(super) fn ask<T: DeserializeOwned>(&self, request: impl FnOnce(Expects<T>) -> Request) -> Result<T, String> {
        parse(&self.run(request(Expects(PhantomData)))?)
    }

    fn run(&self, request: Request) -> Result<ProgramOutput, String> {
        let call = Call { origin: self.origin().clone(), request };
        let input = serde_json::to_string(&call).map_err(|error| error.to_string())?;
        let mut command = Command::new("/proc/self/exe");
        // The child must not send notifications to systemd in the name of the unit.
        command.arg0("kafka-node").arg(COMMAND).env_remove("NOTIFY_SOCKET");
        programs::run_as("kafka-node child", &mut command, &input, call.request.limit() + MARGIN)
    }
}

/// The release that the cluster's last upgrade has chosen for this node; `None` if it is not known.
pub fn release_by_cluster(config: &Config) -> Option<Release> {
    Child::of(config).ask(Request::Release).ok().flatten()
}

/// The document of `kafka-node apply`; `None` if it cannot be read.
pub fn change_by_cluster(config: &Config) -> Option<ApplyDoc> {
    Child::of(config).ask(Request::Change).ok()
}

/// Lets a child ask a broker of `config`. A child that fails or cannot start counts as a cluster that does not respond.
pub fn ask_in_child(config: &Config, question: Question) -> Result<Answer, String> {
    Child::of(config).ask(|reply| Request::Broker(question, reply))
}

/// Lets a child read the disks and the cluster of `config`.
pub(super) fn inquire_in_child(config: &Config, inquiry: Inquiry) -> Result<Report, String> {
    Child::of(config).ask(|reply| Request::Recovery(inquiry, reply))
}

/// Lets a child set the brake through the quorum of `config`.
pub(super) fn brake_in_child(config: &Config) -> Result<(), String> {
    Child::of(config).ask(Request::RescueBrake)
}

fn parse<T: DeserializeOwned>(output: &ProgramOutput) -> Result<T, String> {
    serde_json::from_slice(value_in(output)?).map_err(|_| output.summary())
}

/// The JSON of the value in the last line.
fn value_in(output: &ProgramOutput) -> Result<&[u8], String> {
    let line = output.out.lines().next_back().unwrap_or_default();
    if let Some(json) = line.strip_prefix(DONE) {
        return Ok(json.as_bytes());
    }
    let reason = line.strip_prefix(FAILED).and_then(|json| serde_json::from_slice(json.as_bytes()).ok());
    Err(reason.unwrap_or_else(|| output.summary()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(out: &str) -> Result<Option<i32>, String> {
        parse(&ProgramOutput { code: Some(1), out: out.to_owned(), err: String::new() })
    }

    #[test]
    fn the_last_line_of_a_child_has_its_value_or_its_reason() {
        for result in [Ok(Some(2)), Ok(None), Err("no leader\ndone 3".to_owned())] {
            let reply = Expects(PhantomData).with(result.clone());
            assert_eq!(parsed(&format!("done 1\n{}\n", reply.line())), result);
        }
    }

    #[test]
    fn other_output_of_a_child_is_a_failure() {
        assert_eq!(parsed(""), Err("exit code 1".to_owned()));
        for garbage in ["2", "null", "done", "done \"2\"", "done 2 3", "failed 2", "failed \"cut"] {
            assert_eq!(parsed(garbage), Err(format!("exit code 1: {garbage}")));
        }
    }
}
