//! `kafka-node sweep`: stops the JVMs that a supervisor has left, and only processes that it has recorded. The unit runs
//! it as ExecStopPost=, and `kafka-node-sweep.service` at a shutdown.
//!
//! Effects: asks systemd and the cluster; takes the maintenance lock; stops processes through `jvm::sweep`.

use std::time::Duration;

use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::safety::permission::{Permission, check_safety};
use crate::cluster::store::{REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::jvm::{self, RunFile, running_roles};
use crate::machine::deadline::{Deadline, poll};
use crate::machine::node_lock::{mark_stop, time_since_stop, was_locked};
use crate::machine::reboot::ask_going_down;
use crate::machine::{NodeLock, stop_was_intended};
use crate::model::{Automatic, Denial, LOCK_FOR_POWER_OFF, LockSeen, Priority, SafetyRemark, Span, SystemOutcome};
use crate::report::watchdog_files::read_switches;
use crate::supervisor::SAFETY_LIMIT;

use super::Exit;
use super::common::{block_on, fail, now, print_or_log, with_store};

const SAFETY_PAUSE: Duration = Duration::from_secs(2);

pub(super) fn sweep(config: &Config, at_once: bool) -> Exit {
    let state_dir = &config.paths.state_dir;
    // A lock file would make the node look as if a supervisor had run it.
    if !was_locked(state_dir) && RunFile::read(state_dir).is_ok_and(|file| file.runs.is_empty()) {
        print_or_log(Priority::Info, "nothing to stop: kafka-node never ran here");
        return Exit::Yes;
    }
    let has_supervisor = RunFile::read(state_dir).is_ok_and(|file| file.running_supervisor().is_some());
    if !at_once && !has_supervisor {
        let (was_intended, has_jvms) = (stop_was_intended(state_dir), !running_roles(state_dir).is_empty());
        let system = if was_intended && !has_jvms { SystemOutcome::Staying } else { ask_going_down() };
        match system {
            // The supervisor has crashed or hung, before the shutdown or while it held that back.
            SystemOutcome::GoingDown { powers_off } if has_jvms && holds_stops(config) => {
                if !was_intended {
                    let _ = mark_stop(state_dir); // otherwise a second sweep waits again
                }
                with_store(config, async |store| await_permission(config, store, powers_off).await);
            }
            SystemOutcome::Staying | SystemOutcome::Unknown(_) if !was_intended => {
                let text = "kafka-node has exited, but no stop was requested, so the services of this node keep running; to stop them: kafka-node sweep --now";
                print_or_log(Priority::Info, text);
                return Exit::Yes;
            }
            SystemOutcome::GoingDown { .. } | SystemOutcome::Staying | SystemOutcome::Unknown(_) => {}
        }
    }
    // Keep the lock until the end, so that no supervisor starts meanwhile.
    let _lock = match NodeLock::acquire(state_dir) {
        Ok(lock) => lock,
        Err(error) => {
            let exit = if error.is_already_running() { Exit::TryLater } else { Exit::No };
            return fail(exit, &error.to_string());
        }
    };
    block_on(async {
        if let Err(warning) = jvm::orphan_leaders::move_leaders(config).await {
            print_or_log(Priority::Info, &warning);
        }
        let swept = jvm::sweep(state_dir, config.stop.grace).await;
        let report = swept.to_string();
        let priority = if swept.is_clean() { Priority::Info } else { Priority::Error };
        print_or_log(priority, if report.is_empty() { "nothing to stop" } else { &report });
        match (swept.supervisor, swept.is_clean()) {
            (Some(_), _) => Exit::TryLater,
            (None, true) => Exit::Yes,
            (None, false) => Exit::No,
        }
    })
}

/// Whether the action `hold-stop` acts.
fn holds_stops(config: &Config) -> bool {
    let switches = read_switches(&config.paths.state_dir, &now());
    switches.why_only_reports(Automatic::HoldStop).or(config.why_only_reports(Automatic::HoldStop)).is_none()
}

/// Waits for the safety check and the maintenance lock, as long as a supervisor would.
async fn await_permission(config: &Config, store: &Store, powers_off: bool) -> Exit {
    let Ok(identity) = NodeIdentity::here(config, String::new()) else { return Exit::No };
    let (limit, reason) = match powers_off {
        true => (config.stop.gate_limit.min(config.stop.power_off_limit), LOCK_FOR_POWER_OFF),
        false => (config.stop.gate_limit, "stop"),
    };
    // The supervisor had the permission already, and may have stopped the broker.
    let lock = store.read_lock(REQUEST_TIMEOUT).await.map(|lock| lock.seen(&identity.machine, &identity.node));
    if lock.is_ok_and(|seen| seen == LockSeen::Ours) {
        return Exit::Yes;
    }
    let deadline = Deadline::after(limit.saturating_sub(time_since_stop(&config.paths.state_dir)));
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
    let mut is_told = false;
    let attempt = async || match permission.acquire(reason, &check, |denial| Err(Refusal::Denied(denial))).await {
        Ok(()) | Err(Refusal::NeedsNoLock) => Ok(()),
        // An operator has ended the wait.
        Err(Refusal::Denied(_)) if running_roles(&config.paths.state_dir).is_empty() => Ok(()),
        Err(Refusal::Denied(denial)) => {
            let _ = permission.release().await; // otherwise the next supervisor releases it
            if !std::mem::replace(&mut is_told, true) {
                let help = format!("it waits at most {}; to end the wait: kafka-node sweep --now", Span(limit));
                print_or_log(Priority::Warning, &format!("gate: not safe to stop yet: {denial}; {help}"));
            }
            Err(denial)
        }
    };
    if let Err(denial) = poll(deadline, SAFETY_PAUSE, attempt).await {
        print_or_log(Priority::Warning, &format!("stopping anyway after {}: {denial}", Span(limit)));
    }
    Exit::Yes
}

/// Why an attempt has ended without the maintenance lock.
enum Refusal {
    Denied(Denial),
    /// The whole cluster stops.
    NeedsNoLock,
}
