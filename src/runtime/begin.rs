//! Starts the node of a plan for `cli::run` and, after the node has stopped, flushes logs and history before the
//! process exits.
//!
//! The only decision here is what to do if the supervisor itself fails. After a panic in the loop, both JVMs keep
//! running and the process exits with 1, so that systemd starts a new supervisor, which adopts them.
//!
//! Effects: creates the loop and its threads; replaces this program by its next version; starts a process and waits for
//! it.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, SystemTime};

use tokio::runtime::Runtime;

use crate::logs::entries::Journal;
use crate::logs::log;
use crate::machine::clock::rfc3339_millis;
use crate::machine::installed::program;
use crate::machine::node_lock::{NodeLock, StartError};
use crate::machine::programs::{self, journald_since};
use crate::model::Priority;
use crate::plan::Plan;
use crate::report::history::History;

use super::event_loop::{EventLoop, NodeEnd, SuccessorCheck};
use super::reporter::Reporter;
use super::systemd;

/// Maximum wait at the end of the process, for each of the history, notify and log threads, until it has delivered its
/// queue.
const FLUSH_LIMIT: Duration = Duration::from_secs(5);
/// Maximum wait at the end of the process for tasks that wait for a disk, such as the last write of the run file.
const TASKS_LIMIT: Duration = Duration::from_secs(2);
/// Maximum number of threads for blocking work, started on demand: two spawns, two preflight checks, the counters of
/// two JVMs, the probe of the disks, and three child processes.
const BLOCKING_THREADS: usize = 10;
/// A blocking thread without work exits after this time. That is longer than the pauses of an idle node, which
/// therefore starts none.
const BLOCKING_KEEP_ALIVE: Duration = Duration::from_secs(25);

/// Runs the node of `plan` until it has stopped on request, or until another program version replaces this one.
pub fn run(plan: Plan, lock: NodeLock, check: SuccessorCheck) -> Result<NodeEnd, StartError> {
    let system = |what: &'static str| move |error| StartError::System { what: what.to_owned(), error };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(BLOCKING_THREADS)
        .thread_keep_alive(BLOCKING_KEEP_ALIVE)
        .build()
        .map_err(system("create the event loop"))?;
    let plan = Arc::new(plan);
    let (node, log_config) = (plan.config.this_node(), plan.config.log.clone());
    let broker = node.roles.kafka.then_some(node.broker);
    let source = log::Source { broker, fold_after: log_config.fold_after };
    let journal = log::start(log_config.journal, source, journald_since).map_err(system("start the log thread"))?;
    journal.log_panics();
    journal.log_events();
    let history_journal = journal.clone();
    let history =
        History::open(&plan.config.paths.state_dir, move |severity, text| history_journal.say(severity, text));
    let history = history.map_err(system("start the history thread"))?;
    history.supervisor_starts(&rfc3339_millis(SystemTime::now()));
    let heartbeat = Arc::new(AtomicU64::new(0));
    let notifier = systemd::start(Arc::clone(&heartbeat)).map_err(system("start the thread that notifies systemd"))?;
    let reporter = Reporter::open(Arc::clone(&plan), journal.clone(), history.clone(), notifier.clone(), heartbeat);
    let end = run_loop(&runtime, async { EventLoop::begin(plan, reporter.await?, check).await }, &journal);
    // Close the sockets and end the tasks before the lock is released, so that the next supervisor does not find them
    // still in use.
    runtime.shutdown_timeout(TASKS_LIMIT);
    let (cause, text) = exit_cause(&end);
    history.supervisor_ends(&rfc3339_millis(SystemTime::now()), cause, &text);
    history.finish(FLUSH_LIMIT);
    notifier.finish(FLUSH_LIMIT);
    journal.close(FLUSH_LIMIT);
    drop(lock);
    end
}

/// Why this supervisor exits: as a code for the history, and as text that follows its name.
fn exit_cause(end: &Result<NodeEnd, StartError>) -> (&'static str, String) {
    let (cause, text) = match end {
        Ok(NodeEnd::Clean) => ("clean", ": all services stopped cleanly"),
        Ok(NodeEnd::Unclean) => ("unclean", ": at least one service did not stop cleanly"),
        Ok(NodeEnd::Failed) => ("unclean", " after an internal error; running services are not affected"),
        Ok(NodeEnd::StayDown) => ("ordered", ": an operator requested the stop, and the node stays down"),
        Ok(NodeEnd::HandedOver) => ("handed-over", " to restart itself; running services are not affected"),
        Ok(NodeEnd::LacksDirectory) => {
            ("handed-over", " so that systemd creates [paths] runtime_dir again; running services are not affected")
        }
        Err(error) => return ("refused", format!(": {error}")),
    };
    (cause, text.to_owned())
}

fn run_loop(
    runtime: &Runtime,
    begun: impl Future<Output = Result<EventLoop, StartError>>,
    journal: &Journal,
) -> Result<NodeEnd, StartError> {
    let mut event_loop = runtime.block_on(begun)?;
    match catch_unwind(AssertUnwindSafe(|| runtime.block_on(event_loop.run()))) {
        Ok(end) => {
            runtime.block_on(event_loop.close());
            Ok(end)
        }
        Err(_) => {
            let text = "internal error: kafka-node restarts, and both JVMs keep running";
            journal.say(Priority::Error, text);
            Ok(NodeEnd::Failed)
        }
    }
}

/// Replaces this program by the version that is now installed at its path, with the same arguments and environment. The
/// process keeps its pid and its children. Returns only if that failed.
pub fn exec_successor() -> io::Error {
    match program() {
        Ok(program) => Command::new(program).args(std::env::args_os().skip(1)).exec(),
        Err(error) => error,
    }
}

/// The command of the supervisor process.
const OWN_COMMAND: &str = "run";

/// Time limit for `plan --diff`.
const DIFF_LIMIT: Duration = Duration::from_millis(4500);

/// Whether a restart of this node's JVMs would change their options or files; `None` if that is unknown. That depends
/// on the installed program and on the configuration files, so this is no request to a `child`. Blocks.
pub(super) fn restart_needed() -> Option<bool> {
    let mut command = Command::new(program().ok()?);
    // The child must not send notifications to systemd in the name of the unit.
    command.args(arguments(std::env::args_os().skip(1), &["plan", "--diff"])).env_remove("NOTIFY_SOCKET");
    let output = programs::run(&mut command, "", DIFF_LIMIT).ok()?;
    [(0, false), (1, true)].into_iter().find(|(code, _)| output.code == Some(*code)).map(|(_, needed)| needed)
}

fn arguments(parent_args: impl Iterator<Item = OsString>, args: &[&str]) -> Vec<OsString> {
    let mut rest: Vec<OsString> = parent_args.collect();
    // Remove the command: the last `run` that is not the value of --config or --node.
    let position = rest.iter().enumerate().rev().find(|(at, argument)| {
        let is_value = at.checked_sub(1).and_then(|before| rest.get(before)).is_some_and(takes_a_value);
        *argument == OWN_COMMAND && !is_value
    });
    if let Some((at, _)) = position {
        rest.remove(at);
    }
    rest.extend(args.iter().map(OsString::from));
    rest
}

fn takes_a_value(option: &OsString) -> bool {
    option == "--config" || option == "--node"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_child_has_the_configuration_of_its_parent_and_a_verb_of_its_own() {
        let check = |own: &[&str], expected: &[&str]| {
            let own = own.iter().map(OsString::from);
            let expected: Vec<OsString> = expected.iter().map(OsString::from).collect();
            assert_eq!(arguments(own, &["can-reboot", "--json"]), expected);
        };
        check(&["run"], &["can-reboot", "--json"]);
        check(&["--node", "run", "run"], &["--node", "run", "can-reboot", "--json"]);
        check(&["run", "--config", "run"], &["--config", "run", "can-reboot", "--json"]);
        check(&["--config=/etc/a", "run", "--node=b"], &["--config=/etc/a", "--node=b", "can-reboot", "--json"]);
    }
}
