//! `kafka-node sweep`: stops the JVMs that a supervisor has left, and only processes that it has recorded. The unit runs
//! it as ExecStopPost=, and `kafka-node-sweep.service` at a shutdown.
//!
//! Effects: asks systemd; locks the node; those of `runtime::unsupervised`.

use crate::config::Config;
use crate::jvm::{RunFile, running_roles};
use crate::machine::node_lock::{mark_stop, was_locked};
use crate::machine::reboot::await_going_down;
use crate::machine::{NodeLock, stop_was_intended};
use crate::model::{Priority, SystemOutcome};
use crate::report::stop_record::StopRecord;
use crate::runtime::unsupervised::{UnsupervisedStop, holds_stops};

use super::common::{block_on, fail, print_or_log};
use super::{Exit, unsupervised};

pub(super) fn sweep(config: &Config, at_once: bool) -> Exit {
    let state_dir = &config.paths.state_dir;
    // A lock file would make the node look as if a supervisor had run it.
    if !was_locked(state_dir) && RunFile::read(state_dir).is_ok_and(|file| file.runs.is_empty()) {
        print_or_log(Priority::Info, "nothing to stop: kafka-node never ran here");
        return Exit::Yes;
    }
    // Another process stops the JVMs, and may have the lock of the node.
    if at_once && StopRecord::read(&config.paths.runtime_dir).is_some() {
        let exit = unsupervised::end_wait(&config.paths.runtime_dir);
        if exit != Exit::Yes || running_roles(state_dir).is_empty() {
            return exit;
        }
    }
    let begin = || UnsupervisedStop::begin(state_dir, Some(config), print_or_log);
    let mut held = None;
    let has_supervisor = RunFile::read(state_dir).is_ok_and(|file| file.running_supervisor().is_some());
    if !at_once && !has_supervisor {
        let (was_intended, has_jvms) = (stop_was_intended(state_dir), !running_roles(state_dir).is_empty());
        let system = if was_intended && !has_jvms { SystemOutcome::Staying } else { await_going_down() };
        match system {
            // The supervisor has crashed or hung, before the shutdown or while it held that back.
            SystemOutcome::GoingDown { powers_off } if has_jvms && holds_stops(config) => {
                if !was_intended {
                    let _ = mark_stop(state_dir); // otherwise a second sweep waits again
                }
                let stop = held.insert(begin());
                block_on(async {
                    stop.hold(powers_off).await;
                    Exit::Yes
                });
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
        let swept = held.unwrap_or_else(begin).finish().await;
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
