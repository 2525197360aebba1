//! What all commands share: exit codes, output, questions, and access to the shared documents (maintenance lock,
//! rolling restart, upgrade). Their `Store` is ZooKeeper, or a topic in a cluster without it.
//!
//! If stderr is connected to the journal, as in a systemd unit, messages go to the journal with their priority.
//! Commands that only people run (`status`, `why`, `history`, `plan`) always print to stdout.
//!
//! Effects: stdout, stderr and the terminal, the journal; a runtime, a ZooKeeper session, signals and the environment.

use std::fmt::Write as _;
use std::future::Future;
use std::io::{BufRead, IsTerminal, Write};
use std::pin::Pin;
use std::process::ExitCode;
use std::sync::OnceLock;

use tokio::signal::unix::{SignalKind, signal};

pub(super) use crate::cluster::documents::identity::wall_clock as now;
use crate::cluster::store::{Store, Trust};
use crate::config::Config;
use crate::logs::{events, oneshot};
use crate::machine::host::as_root;
use crate::model::Priority;
use crate::report::ask;
use crate::runtime::systemd::last_status;
use crate::workflow::consent::{Consent, Step, Terminal, Verdict};

use super::SourceArgs;
use super::display::colour;

static SOURCE: OnceLock<SourceArgs> = OnceLock::new();

/// The exit code of a command. The codes are stable and have the same meaning for all commands, from sysexits.h where
/// possible. The help of each command lists its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Success, or yes.
    Yes = 0,
    /// Failure, or no.
    No = 1,
    /// Invalid command line.
    Usage = 2,
    /// Only for `run`: stopped by `kafka-node stop`, or the node has left. The unit does not restart it
    /// (RestartPreventExitStatus=).
    StayDown = 3,
    /// EX_UNAVAILABLE: no response from the supervisor or ZooKeeper.
    Unavailable = 69,
    /// EX_TEMPFAIL: not possible now. For `run`: another supervisor runs this node, or the machine lacks something.
    TryLater = 75,
    /// EX_CONFIG: the configuration is invalid, or this machine cannot run the node. The unit does not restart it
    /// (RestartPreventExitStatus=).
    BadConfig = 78,
}

impl Exit {
    /// The numeric exit code.
    pub fn code(self) -> u8 {
        self as u8
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit.code())
    }
}

/// Prints to stdout. Returns `false` if stdout is closed, as in `| head`.
pub(super) fn print(text: &str) -> bool {
    write_line(std::io::stdout().lock(), text)
}

fn write_line(mut to: impl Write, text: &str) -> bool {
    let newline = if text.ends_with('\n') { "" } else { "\n" };
    write!(to, "{text}{newline}").and_then(|()| to.flush()).is_ok()
}

/// Prints a result to stdout, or to the journal with this priority.
pub(super) fn print_or_log(priority: Priority, text: &str) {
    match oneshot::is_for_the_journal() {
        true => oneshot::print(priority, text.trim_end()),
        false => drop(print(text)),
    }
}

/// Prints an error or a remark to stderr, or to the journal with this priority.
pub(super) fn print_remark(priority: Priority, text: &str) {
    match oneshot::is_for_the_journal() {
        true => oneshot::print(priority, text.trim_end()),
        false => drop(write_line(std::io::stderr().lock(), text)),
    }
}

/// Prints an error to stderr or to the journal. If this process is the service, systemd gets a short form as its last
/// status.
pub(super) fn print_error(text: &str) {
    print_remark(Priority::Error, text);
    last_status(&shortened(text));
    if oneshot::is_for_the_journal() {
        oneshot::await_journald();
    }
}

/// The first line of an error, and the file and line number from the second.
pub(super) fn shortened(text: &str) -> String {
    let mut lines = text.lines();
    let first = lines.next().unwrap_or_default().trim_start_matches("error: ");
    match lines.next().and_then(|line| line.trim().strip_prefix("--> ")) {
        Some(place) => format!("{first} ({place})"),
        None => first.to_owned(),
    }
}

/// Prints an error and returns the exit code.
pub(super) fn fail(exit: Exit, text: &str) -> Exit {
    print_error(text);
    exit
}

/// Names the node whose history gets the changes of this command.
pub(super) fn remember_source(source: &SourceArgs) {
    SOURCE.get_or_init(|| source.clone());
}

/// Records a change of the cluster in the history, if the supervisor runs, and in the journal, unless the command's output
/// goes there anyway.
pub(super) fn log_change(text: &str) {
    note_in_history(text);
    if !oneshot::is_for_the_journal() {
        oneshot::record(Priority::Warning, text);
    }
}

/// Does nothing if the supervisor does not run: the journal has the text too.
pub(super) fn note_in_history(text: &str) {
    if let Some((runtime_dir, _)) = SOURCE.get().and_then(|source| ask::find_supervisor(&source.tag())) {
        let _ = ask::note(&runtime_dir, text);
    }
}

/// From now on, prints log events as remarks. On a terminal, events of libraries are left out.
pub(super) fn forward_log_events() {
    events::forward(|event| match oneshot::is_for_the_journal() {
        true => print_remark(event.priority, &event.text),
        false if event.own => {
            print_remark(event.priority, &format!("kafka-node: {} {}", event.priority.word(), event.text))
        }
        false => {}
    });
}

/// Where this command runs.
pub(super) fn terminal() -> Terminal {
    match (std::io::stdin().is_terminal(), std::io::stdout().is_terminal()) {
        (false, _) => Terminal::Absent,
        (true, false) => Terminal::InputOnly,
        (true, true) => Terminal::Interactive,
    }
}

/// Asks for confirmation. If the operator does not agree, prints `unchanged`, which says that nothing was changed, and
/// returns the exit code.
pub(super) fn confirm(question: &str, unchanged: &str) -> Result<(), Exit> {
    require(Consent { terminal: terminal(), ..Consent::default() }, Step::Ordinary, question, unchanged)
}

/// As [`confirm`], but asks only if the options do not decide. A caller that can explain a refusal or a dry run does so
/// before.
pub(super) fn require(consent: Consent, step: Step, question: &str, unchanged: &str) -> Result<(), Exit> {
    match consent.to(step) {
        Verdict::Given => Ok(()),
        Verdict::Ask if agrees(question) => Ok(()),
        Verdict::NoTerminal => Err(lacks_terminal(step, unchanged)),
        Verdict::Ask | Verdict::DryRun | Verdict::Refused => Err(fail(Exit::No, unchanged)),
    }
}

/// Ends a command that cannot ask for the confirmation of `step`.
pub(super) fn lacks_terminal(step: Step, unchanged: &str) -> Exit {
    fail(Exit::Usage, &format!("{unchanged}: there is no terminal to ask for confirmation; use {}", step.options()))
}

/// Asks a question whose default is no. The caller knows that there is a terminal.
pub(super) fn agrees(question: &str) -> bool {
    print(&format!("{question} [y/N]"));
    let mut answer = String::new();
    // An unreadable answer means no.
    let _ = std::io::stdin().lock().read_line(&mut answer);
    matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes")
}

/// The cells of a table row.
pub(super) type Row = Vec<String>;

/// Formats a table. Empty columns are left out.
pub(super) fn table(rows: &[Row], indent: &str) -> String {
    let mut widths: Vec<usize> = Vec::new();
    for row in rows {
        widths.resize(widths.len().max(row.len()), 0);
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(colour::width(cell));
        }
    }
    let mut text = String::new();
    for row in rows {
        let cells = row.iter().zip(&widths).filter(|(_, width)| **width > 0);
        let line: Vec<String> =
            cells.map(|(cell, width)| cell.clone() + &" ".repeat(width - colour::width(cell))).collect();
        let _ = writeln!(text, "{indent}{}", line.join("  ").trim_end());
    }
    text
}

/// Runs `work` on a new event loop. Must not be called within an event loop.
pub(super) fn block_on(work: impl Future<Output = Exit>) -> Exit {
    // One type for all commands, so that the event loop is compiled once.
    let work: Pin<Box<dyn Future<Output = Exit>>> = Box::pin(work);
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(work),
        Err(error) => fail(Exit::No, &format!("cannot create the event loop: {error}")),
    }
}

/// Runs `work` with the store of shared documents. The store connects at the first request and disconnects at the end.
pub(super) fn with_store(config: &Config, work: impl AsyncFnOnce(&Store) -> Exit) -> Exit {
    block_on(async {
        let store = Store::of(config).trusting(Trust::SignedOrFinished);
        let exit = work(&store).await;
        store.close().await;
        exit
    })
}

/// The user and node of this command, such as `alice on kafkanode1`.
pub(super) fn user_and_node(config: &Config) -> String {
    user_on(config.this_node().name.as_str())
}

/// As [`user_and_node`], without a configuration.
pub(super) fn user_on(node: &str) -> String {
    let names = ["SUDO_USER", "USER", "LOGNAME"];
    let name = names.into_iter().find_map(|name| std::env::var(name).ok().filter(|name| !name.is_empty()));
    let unnamed = if as_root() { "root" } else { "unknown user" };
    format!("{} on {node}", name.as_deref().unwrap_or(unnamed).replace(char::is_control, "?"))
}

/// Waits for SIGINT or SIGTERM and returns its name. After the first call, neither kills this process any more.
pub(super) async fn interrupted() -> &'static str {
    match (signal(SignalKind::interrupt()), signal(SignalKind::terminate())) {
        (Ok(mut interrupt), Ok(mut terminate)) => tokio::select! {
            _ = interrupt.recv() => "SIGINT",
            _ = terminate.recv() => "SIGTERM",
        },
        // Without a handler, the signals kill the process as usual.
        _ => std::future::pending().await,
    }
}

/// Waits for SIGINT, SIGTERM or SIGHUP and names it.
pub(super) async fn signalled() -> &'static str {
    let Ok(mut hangup) = signal(SignalKind::hangup()) else { return interrupted().await };
    tokio::select! {
        name = interrupted() => name,
        _ = hangup.recv() => "SIGHUP",
    }
}
