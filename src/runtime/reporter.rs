//! The interface of the node to operators and systemd: control socket, signals, notices, READY and STATUS, heartbeat.
//! Sending a message never blocks. The loop owns it.
//!
//! Effects: the socket, signals and the heartbeat, and the wall clock for notices.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kafka_node_core::node::TICK;
use tokio::sync::mpsc;
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::jvm::{RunFileError, RunStore};
use crate::logs::entries::Journal;
use crate::logs::{COORDINATOR_FAILED, Entry, Losses, ReportedTrouble, Step, Troubles, audit_records};
use crate::machine::clock::{Clock, rfc3339, rfc3339_millis};
use crate::machine::node_lock::StartError;
use crate::machine::proc::NODE_TAG;
use crate::model::{Code, EventId, LossKind, Notice, PartitionId, Priority, Role, RunId};
use crate::plan::Plan;
use crate::report::actions::LastAuditRecords;
use crate::report::ask::{Control, ControlRequest};
use crate::report::figures::{LogFigures, Tally, TroubleFigures};
use crate::report::history::{self, History, entry_of};
use crate::report::hour::LastHour;
use crate::report::http;
use crate::report::losses::RecentLosses;
use crate::report::status::{EventReport, NodeReport, StatusReport, TroubleReport, Waits};
use crate::supervisor::NodeView;
use crate::write_back::cut::Missing;

use super::child::{Child, Request};
use super::signal::Signals;
use super::systemd::Notifier;

/// Number of notices to keep for `status`.
const KEPT_NOTICES: usize = 50;
/// Maximum number of queued requests. Further requests wait on their own connections.
const REQUEST_QUEUE: usize = 16;

/// Reports the state of the node to operators and systemd, and receives their requests.
pub struct Reporter {
    identity: NodeReport,
    pub clock: Clock,
    pub(super) child: Child,
    pub journal: Journal,
    history: History,
    notices: VecDeque<EventReport>,
    pub notifier: Notifier,
    heartbeat: Arc<AtomicU64>,
    pub tick: Interval,
    pub requests: mpsc::Receiver<ControlRequest>,
    pub signals: Signals,
    /// The status line that was last sent to systemd.
    sent_status: String,
    waits: Waits,
    /// Number of history entries by kind, service and cause.
    happened: BTreeMap<[String; 3], u64>,
    troubles: Troubles,
    /// Accepts losses of records from any thread.
    pub losses: Losses,
    recent_losses: RecentLosses,
    pub(super) hour: LastHour,
}

impl Reporter {
    /// Binds the control socket and handles signals. From now on a SIGTERM is a request to stop.
    pub async fn open(
        plan: Arc<Plan>,
        journal: Journal,
        history: History,
        notifier: Notifier,
        heartbeat: Arc<AtomicU64>,
    ) -> Result<Reporter, StartError> {
        let signals = Signals::listen().map_err(|error| StartError::System { what: "handle signals".into(), error })?;
        let control = Control::bind(&plan.config.paths.runtime_dir).await?;
        let (sender, requests) = mpsc::channel(REQUEST_QUEUE);
        let listen = plan.config.http.listen.clone();
        let child = Child::of(&plan.config);
        let reader = child.clone();
        tokio::spawn(http::serve(
            listen,
            sender.clone(),
            journal.clone(),
            Box::new(move || reader.ask(Request::ReadCluster)),
        ));
        tokio::spawn(control.serve(sender));
        // The ticks stay in step with the probes, so that an idle node wakes up once for both.
        let clock = Clock::start();
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let variables = plan.services.iter().flat_map(|service| &service.environment);
        let tag = variables.filter(|(key, _)| key == NODE_TAG).map(|(_, tag)| tag.clone()).next();
        let identity = NodeReport {
            name: plan.config.this_node().name.to_string(),
            id: plan.config.this_node().id,
            supervisor_pid: std::process::id(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            config: plan.config.fingerprint.clone(),
            tag: tag.unwrap_or_default(),
            state_dir: plan.config.paths.state_dir.clone(),
            ..NodeReport::default()
        };
        Ok(Reporter {
            identity,
            recent_losses: RecentLosses::of_history(&history.take_losses()),
            clock,
            child,
            journal,
            history,
            notices: VecDeque::new(),
            notifier,
            heartbeat,
            tick,
            requests,
            signals,
            sent_status: String::new(),
            waits: Waits::new(),
            happened: BTreeMap::new(),
            troubles: Troubles::default(),
            losses: Losses::default(),
            hour: LastHour::default(),
        })
    }

    /// Counts an iteration of the loop, for the watchdog.
    pub fn beat(&self) {
        self.heartbeat.fetch_add(1, Ordering::Relaxed);
    }

    /// Sends the status line to systemd if it has changed.
    pub fn show(&mut self, view: &NodeView) {
        let now = self.clock.now();
        let waits = view.waiting_for.iter().map(|waiting| (waiting.role, waiting.reason.code()));
        self.waits = waits.map(|wait| (wait, self.waits.get(&wait).copied().unwrap_or(now))).collect();
        if view.status != self.sent_status {
            self.notifier.status(&view.status);
            self.sent_status.clone_from(&view.status);
        }
    }

    /// Logs a notice of the supervisor and stores it for `status` and the history, after the start-up steps that
    /// preceded it.
    pub fn announce(&mut self, notice: &Notice, steps: Vec<(Step, SystemTime)>) {
        self.journal.notice(notice);
        if let Some(role) = notice.role() {
            let entries = steps.iter().map(|(step, at)| history::Entry::step(&rfc3339_millis(*at), role, step));
            entries.for_each(|entry| self.history.note(entry));
        }
        let at = rfc3339_millis(SystemTime::now());
        if let Some(entry) = entry_of(&at, notice) {
            self.add_to_history(entry);
        }
        self.remember(EventReport::of_notice(at, notice));
    }

    /// The command has logged it.
    pub(super) fn note_order(&mut self, text: &str) {
        let text = text.replace(char::is_control, " ");
        self.add_to_history(history::Entry::new(&rfc3339_millis(SystemTime::now()), history::ORDER, &text));
    }

    pub(super) fn last_audit_records(&self) -> LastAuditRecords {
        self.history.last_audit_records()
    }

    /// Logs the losses and the audit records of other threads since the last call, and stores them for `status` and the
    /// history.
    pub fn announce_pending(&mut self) {
        audit_records::take().iter().for_each(|notice| self.announce(notice, Vec::new()));
        for (kind, partitions) in self.losses.take() {
            self.announce_loss(kind, &partitions, None);
        }
    }

    pub fn announce_unwritten(&mut self, missing: &Missing) {
        let since = rfc3339(UNIX_EPOCH + Duration::from_millis(missing.since));
        self.announce_loss(LossKind::Unwritten, &missing.partitions, Some(since));
    }

    fn announce_loss(&mut self, kind: LossKind, partitions: &BTreeSet<PartitionId>, missing_since: Option<String>) {
        let at = rfc3339_millis(SystemTime::now());
        let Some((entry, text)) = self.recent_losses.add(&at, kind, partitions, missing_since) else { return };
        self.journal.send(Entry { event: Some(EventId::LOSS), ..Entry::own(Priority::Error, text) });
        let event = EventReport::new(at, Priority::Error, Some(Role::Kafka), entry.text.clone());
        self.remember(EventReport { code: entry.cause.clone(), ..event });
        self.add_to_history(entry);
    }

    /// Logs a message of the runtime itself and stores it for `status`.
    pub fn log(&mut self, severity: Priority, role: Option<Role>, text: impl Into<String>) {
        let text = text.into();
        self.journal.say(severity, text.clone());
        self.remember(EventReport::new(rfc3339_millis(SystemTime::now()), severity, role, text));
    }

    /// Updates the known problems that the running JVMs report, and logs those that are due.
    pub fn update_troubles(&mut self, reported: impl Iterator<Item = (Role, RunId, Vec<ReportedTrouble>)>) {
        let now = self.clock.now();
        self.troubles.update(now, reported);
        for trouble in self.troubles.take_due(now) {
            let text = trouble.to_string();
            let (run, event) = (Some(trouble.run), Some(EventId::TROUBLE));
            self.journal.send(Entry { run, event, ..Entry::own(Priority::Warning, text.clone()) });
            let at = rfc3339_millis(SystemTime::now());
            self.remember(EventReport::new(at, Priority::Warning, Some(trouble.role), text));
        }
    }

    /// The code and the sentence of a present trouble, for the other nodes. The line of an unknown error stays here.
    pub fn trouble(&self) -> Option<(Code, String)> {
        let trouble =
            self.troubles.present(self.clock.now()).min_by_key(|it| it.signature.code != COORDINATOR_FAILED)?;
        let text = if trouble.is_known() { trouble.text() } else { trouble.signature.cause.to_owned() };
        Some((trouble.signature.code.into(), format!("{text}; run kafka-node why there")))
    }

    /// The same for a recent loss of records.
    pub fn loss(&self) -> Option<(Code, String)> {
        let loss = self.recent_losses.shown(&rfc3339_millis(SystemTime::now())).into_iter().next()?;
        Some((
            loss.code,
            "the broker has reported a loss of records in the last 24 hours; run kafka-node why there".to_owned(),
        ))
    }

    /// Opens the run file, which records the JVMs that supervisors have started. If the file cannot be parsed, logs
    /// that and starts a new one.
    pub fn open_record(&mut self, state_dir: &Path) -> Result<RunStore, StartError> {
        match RunStore::open(state_dir) {
            Ok((runs, None)) => Ok(runs),
            Ok((runs, Some(invalid))) => {
                self.log(Priority::Warning, None, format!("failed to {invalid}; kafka-node replaces the file"));
                Ok(runs)
            }
            Err(error) => {
                let cause = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
                let kind = match &error {
                    RunFileError::Unreadable(_, cause) => cause.kind(),
                    RunFileError::Invalid(..) => std::io::ErrorKind::InvalidData,
                };
                let error = std::io::Error::new(kind, format!("failed to {error}: {cause}"));
                Err(StartError::System { what: "use [paths] state_dir".into(), error })
            }
        }
    }

    /// The report that `kafka-node status` shows.
    pub fn report(&self, view: &NodeView) -> StatusReport {
        let (events, history) = (self.notices.iter().cloned().collect(), self.history.recent());
        let time_of = self.clock.present();
        let mut report = StatusReport::new(&self.identity, view, time_of, &self.waits, events, history);
        let counts = self.journal.counts();
        report.figures.log = LogFigures { records: counts.received, folded: counts.folded, dropped: counts.lost() };
        let tally = |([kind, service, cause], count): (&[String; 3], &u64)| Tally {
            kind: kind.clone(),
            service: service.clone(),
            cause: cause.clone(),
            count: *count,
        };
        report.figures.happened = self.happened.iter().map(tally).collect();
        let time_of = self.clock.present();
        report.troubles = self.troubles.present(self.clock.now()).map(|it| TroubleReport::new(it, &time_of)).collect();
        let records = self.troubles.all().map(|trouble| TroubleFigures {
            service: trouble.role.to_string(),
            code: trouble.signature.code.to_owned(),
            records: trouble.total,
        });
        report.figures.troubles = records.collect();
        report.losses = self.recent_losses.shown(&rfc3339_millis(SystemTime::now()));
        report
    }

    fn add_to_history(&mut self, entry: history::Entry) {
        let [service, cause] = [&entry.service, &entry.cause].map(|word| word.clone().unwrap_or_default());
        *self.happened.entry([entry.kind.clone(), service, cause]).or_default() += 1;
        self.history.note(entry);
    }

    fn remember(&mut self, event: EventReport) {
        if self.notices.len() == KEPT_NOTICES {
            self.notices.pop_front();
        }
        self.notices.push_back(event);
    }
}
