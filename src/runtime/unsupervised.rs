//! The stop of JVMs that have no supervisor, for `kafka-node sweep` and for `orphans`. Like a supervisor's stop, it holds
//! a shutdown until the safety check passes, tells the operator why, and enters the history.
//!
//! Effects: asks the cluster; takes the maintenance lock; writes the history, the record of the stop, and to the
//! terminals; stops processes through `jvm::sweep`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::Path;
use std::time::{Duration, SystemTime};

use crate::cluster::documents::identity::{NodeIdentity, wall_clock};
use crate::cluster::safety::permission::{Permission, check_safety};
use crate::cluster::store::{REQUEST_TIMEOUT, Store, Trust};
use crate::config::Config;
use crate::jvm::{SweepReport, SweepResult, orphan_leaders, running_roles, started, sweep};
use crate::logs::oneshot::is_for_the_journal;
use crate::machine::background::spawn;
use crate::machine::clock::rfc3339_millis;
use crate::machine::deadline::{Deadline, poll, poll_forever};
use crate::machine::node_lock::time_since_stop;
use crate::machine::reboot::{to_consoles, wall};
use crate::model::{Automatic, Denial, DownKind, LOCK_FOR_POWER_OFF, LockSeen, Notice, Priority, SafetyRemark, Span};
use crate::report::history::{Entry, History, entry_of};
use crate::report::stop_record::OwnRecord;
use crate::report::watchdog_files::read_switches;
use crate::supervisor::SAFETY_LIMIT;

const SAFETY_PAUSE: Duration = Duration::from_secs(2);
/// Interval between two looks whether an operator has ended the wait.
const REQUEST_PAUSE: Duration = Duration::from_millis(200);
/// The grace period of each JVM: the default of `[stop] grace`, if the configured value cannot be read.
const GRACE: Duration = Duration::from_secs(300);
/// How long the disk may take for the last entries of the history.
const HISTORY_LIMIT: Duration = Duration::from_secs(5);

/// Whether the action `hold-stop` acts.
pub(crate) fn holds_stops(config: &Config) -> bool {
    let switches = read_switches(&config.paths.state_dir, &wall_clock());
    switches.why_only_reports(Automatic::HoldStop).or(config.why_only_reports(Automatic::HoldStop)).is_none()
}

/// One stop. No supervisor may run meanwhile.
pub(crate) struct UnsupervisedStop<'a> {
    state_dir: &'a Path,
    /// `None` if neither the files nor the record of a JVM have a valid one. Then only the JVMs are stopped.
    config: Option<&'a Config>,
    log: fn(Priority, &str),
    history: Option<History>,
    record: Option<OwnRecord>,
}

impl<'a> UnsupervisedStop<'a> {
    pub(crate) fn begin(state_dir: &'a Path, config: Option<&'a Config>, log: fn(Priority, &str)) -> Self {
        let record = config.map(|config| OwnRecord::new(&config.paths.runtime_dir));
        UnsupervisedStop { state_dir, config, log, history: History::open(state_dir, log).ok(), record }
    }

    /// Waits for the safety check and the maintenance lock, as long as a supervisor would, or until an operator ends
    /// the wait.
    pub(crate) async fn hold(&self, powers_off: bool) {
        let Some(files) = self.config else { return };
        let config = files.as_running(&started::running(files));
        let store = Store::of(&config).trusting(Trust::SignedOrFinished);
        self.publish(Some(Notice::GateWaits { kind: DownKind::Stop, denials: Vec::new() }.to_string()));
        let is_requested = || self.record.as_ref().is_some_and(OwnRecord::is_wait_ended);
        let ended = async || (is_requested() || running_roles(self.state_dir).is_empty()).then_some(());
        tokio::select! {
            () = self.await_permission(&config, &store, powers_off) => {}
            () = poll_forever(REQUEST_PAUSE, ended) => {}
        }
        if is_requested() {
            let text = "an operator has ended the wait for the safety check";
            (self.log)(Priority::Warning, text);
            self.note(Some(Entry::stop(&now(), "asked-again", text)));
        }
        store.close().await;
    }

    /// Stops the JVMs, Kafka first. The caller has the lock of the node.
    pub(crate) async fn finish(self) -> SweepReport {
        self.publish(None);
        if let Some(config) = self.config
            && let Err(warning) = orphan_leaders::move_leaders(config).await
        {
            (self.log)(Priority::Info, &warning);
        }
        let report = sweep(self.state_dir, self.config.map_or(GRACE, |config| config.stop.grace)).await;
        // JVMs that had exited already may have gone down with the machine.
        let has_met_jvm = report.swept.iter().any(|run| run.result != SweepResult::Exited);
        let follows_crash = self.history.as_ref().is_some_and(History::has_start_without_stop);
        if report.supervisor.is_none() && report.unreadable.is_none() && (has_met_jvm || follows_crash) {
            let is_clean = report.swept.iter().all(|run| matches!(run.result, SweepResult::Terminated(_)));
            let runs = String::from_iter(report.swept.iter().map(|run| format!("; {run}")));
            let text = format!("the node was stopped without its supervisor{runs}");
            self.note(Some(Entry::stop(&now(), if is_clean { "clean" } else { "unclean" }, &text)));
        }
        if let Some(history) = &self.history {
            history.finish(HISTORY_LIMIT);
        }
        report
    }

    async fn await_permission(&self, config: &Config, store: &Store, powers_off: bool) {
        let Ok(identity) = NodeIdentity::here(config, String::new()) else { return };
        let (limit, reason) = match powers_off {
            true => (config.stop.gate_limit.min(config.stop.power_off_limit), LOCK_FOR_POWER_OFF),
            false => (config.stop.gate_limit, "stop"),
        };
        // The supervisor had the permission already, and may have stopped the broker.
        let lock = store.read_lock(REQUEST_TIMEOUT).await.map(|lock| lock.seen(&identity.machine, &identity.node));
        if lock.is_ok_and(|seen| seen == LockSeen::Ours) {
            return;
        }
        let deadline = Deadline::after(limit.saturating_sub(time_since_stop(self.state_dir)));
        let permission = Permission::new(store, &identity);
        let check = async || {
            let verdict = check_safety(config, store, Some(&identity), powers_off, SAFETY_LIMIT.min(limit)).await;
            let is_cluster_stop = verdict.remarks.iter().any(|it| matches!(it, SafetyRemark::ClusterStop { .. }));
            match verdict.denials.into_iter().next() {
                Some(denial) => Err(Refusal::Denied(denial)),
                None if is_cluster_stop => Err(Refusal::NeedsNoLock),
                None => Ok(()),
            }
        };
        let mut is_announced = false;
        let attempt = async || match permission.acquire(reason, &check, |denial| Err(Refusal::Denied(denial))).await {
            Ok(()) | Err(Refusal::NeedsNoLock) => Ok(()),
            Err(Refusal::Denied(denial)) => {
                let _ = permission.release().await; // otherwise the next supervisor releases it
                let notice = Notice::GateWaits { kind: DownKind::Stop, denials: vec![denial.message()] };
                self.publish(Some(format!("{notice}; it waits at most {}", Span(limit))));
                if !std::mem::replace(&mut is_announced, true) {
                    self.announce(&notice, &format!("gate: {}", held_shutdown(&notice, limit)));
                }
                Err(denial)
            }
        };
        if let Err(denial) = poll(deadline, SAFETY_PAUSE, attempt).await {
            let notice = Notice::GateExpired { waited: limit, denials: vec![denial.message()] };
            self.announce(&notice, &notice.to_string());
        }
    }

    fn announce(&self, notice: &Notice, text: &str) {
        (self.log)(Priority::Warning, text);
        self.note(entry_of(&now(), notice));
        // Outside of a unit, the machine's console and terminals are not ours.
        if is_for_the_journal() {
            let text = format!("kafka-node: {text}");
            spawn(move || {
                to_consoles(&text);
                let _ = wall(&text); // it is in the journal too
            });
        }
    }

    fn publish(&self, waits: Option<String>) {
        if let Some(record) = &self.record {
            record.write(waits);
        }
    }

    fn note(&self, entry: Option<Entry>) {
        if let (Some(history), Some(entry)) = (&self.history, entry) {
            history.note(entry);
        }
    }
}

/// What the console shows while the safety check holds a shutdown.
pub(super) fn held_shutdown(notice: &Notice, limit: Duration) -> String {
    let help = "log in again and run kafka-node why; to end the wait: kafka-node stop --now";
    format!("{notice}; it waits at most {}; help: {help}", Span(limit))
}

fn now() -> String {
    rfc3339_millis(SystemTime::now())
}

/// Why an attempt has ended without the maintenance lock.
enum Refusal {
    Denied(Denial),
    /// The whole cluster stops.
    NeedsNoLock,
}
