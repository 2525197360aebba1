//! How `kafka-node watchdog` reaches the switches of this node: through the running supervisor, or else through their
//! file in `state_dir`, which the next supervisor reads. Nothing here waits for a stalled `state_dir` without a limit.
//!
//! Effects: reads the configuration; queries the supervisor; reads and writes the file on a thread; the clock.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::config;
use crate::machine::background;
use crate::machine::deadline::Deadline;
use crate::machine::owner::as_owner_of;
use crate::machine::proc::tagged_state_dirs;
use crate::model::{ActionOff, Priority, SwitchChange, Switches};
use crate::report::ask::{self, ControlError, RefusalKind};
use crate::report::watchdog::WatchdogReport;
use crate::report::watchdog_files as files;

use super::common::{fail, now, print_remark};
use super::{Exit, SourceArgs};

/// How long the command waits for the disk of `state_dir`.
const DISK_LIMIT: Duration = Duration::from_secs(5);
/// The same for a read that only improves a message, and delays a change.
const OPTIONAL_READ_LIMIT: Duration = Duration::from_secs(1);

pub(super) struct LocalNode {
    pub name: String,
    /// `None` if the configuration is invalid and no supervisor responds.
    runtime_dir: Option<PathBuf>,
    state_dir: PathBuf,
    /// `[watchdog] enabled`; `None` if the configuration is invalid.
    enabled: Option<bool>,
}

pub(super) enum NodeError {
    NotAllowed(String),
    NoResponse(String),
    Failed(String),
}

impl LocalNode {
    /// Finds the directories that the node uses, even if the configuration is invalid or names others by now.
    pub(super) fn find(source: &SourceArgs) -> Result<LocalNode, Exit> {
        // Not `cli::load`, which reads `state_dir`.
        let configured = config::load(&source.resolve()).map(|config| LocalNode {
            name: config.this_node().name.to_string(),
            runtime_dir: Some(config.paths.runtime_dir.clone()),
            state_dir: config.paths.state_dir.clone(),
            enabled: Some(config.watchdog.enabled),
        });
        let in_use = || tagged_state_dirs(&source.tag()).pop();
        let configured = match configured {
            Ok(node) if node.runtime_dir.as_deref().is_some_and(ask::is_listening) || in_use().is_none() => {
                return Ok(node);
            }
            configured => configured,
        };
        if let Some((runtime_dir, report)) = ask::find_supervisor(&source.tag()) {
            let (name, state_dir) = (report.node.name, report.node.state_dir);
            return Ok(LocalNode { name, runtime_dir: Some(runtime_dir), state_dir, enabled: None });
        }
        configured.or_else(|errors| {
            // The JVMs of a supervisor that cannot start again know its directory.
            let state_dir = in_use().ok_or_else(|| fail(Exit::BadConfig, &errors.to_string()))?;
            let source = source.resolve();
            let name = source.node.or(source.host_names.last().cloned()).unwrap_or_default();
            Ok(LocalNode { name, runtime_dir: None, state_dir, enabled: None })
        })
    }

    pub(super) fn report(&self) -> Result<WatchdogReport, NodeError> {
        match self.ask(ask::status)? {
            Some(report) => Ok(report.watchdog),
            None => self.in_file(None).inspect(|_| not_running()),
        }
    }

    /// This node's own switches of single actions; `None` if their file cannot be read now.
    pub(super) fn stored_actions(&self) -> Option<Vec<ActionOff>> {
        let state_dir = self.state_dir.clone();
        let work = background::spawn(move || {
            files::check_access(&state_dir, false).ok()?;
            let mut switches = files::read_switches(&state_dir, &now());
            switches.expire(&now());
            Some(switches.node_actions().to_vec())
        });
        work.wait(Deadline::after(OPTIONAL_READ_LIMIT)).flatten()
    }

    pub(super) fn change(&self, change: &SwitchChange) -> Result<WatchdogReport, NodeError> {
        let send = || self.ask(|runtime_dir| ask::watchdog(runtime_dir, change));
        match send() {
            Ok(Some(report)) => Ok(report),
            // A supervisor that has started meanwhile may have read the file before the change.
            Ok(None) => self.in_file(Some(change)).and_then(|stored| {
                Ok(send()?.unwrap_or_else(|| {
                    not_running();
                    stored
                }))
            }),
            // Systemd replaces a supervisor that hangs.
            Err(NodeError::NoResponse(error)) => {
                self.in_file(Some(change))?;
                Err(NodeError::NoResponse(format!("{error}; the change is stored for the next start or reload")))
            }
            Err(error) => Err(error),
        }
    }

    /// The answer of the supervisor; `None` if none runs.
    fn ask<T>(&self, request: impl FnOnce(&Path) -> Result<T, ControlError>) -> Result<Option<T>, NodeError> {
        match self.runtime_dir.as_deref().map(request).transpose() {
            Ok(answer) => Ok(answer),
            Err(ControlError::NotRunning { .. }) => Ok(None),
            Err(ControlError::Refused { kind: RefusalKind::NotAllowed, reason }) => Err(NodeError::NotAllowed(reason)),
            Err(error @ ControlError::NotAllowed { .. }) => Err(NodeError::NotAllowed(error.to_string())),
            Err(error @ (ControlError::NoAnswer { .. } | ControlError::Refused { .. })) => {
                Err(NodeError::NoResponse(error.to_string()))
            }
        }
    }

    /// The switches in the file, after `change` if there is one.
    fn in_file(&self, change: Option<&SwitchChange>) -> Result<WatchdogReport, NodeError> {
        let (state_dir, enabled, change) = (self.state_dir.clone(), self.enabled, change.cloned());
        let work = background::spawn(move || -> io::Result<Switches> {
            files::check_access(&state_dir, change.is_some())?;
            let read = || {
                let mut switches = files::read_switches(&state_dir, &now());
                switches.expire(&now());
                enabled.into_iter().for_each(|enabled| switches.configure(enabled, &now()));
                switches
            };
            let Some(change) = change else { return Ok(read()) };
            files::create_directory(&state_dir)?;
            // What root reads here ends up in a file of the service.
            as_owner_of(&state_dir, || {
                let mut switches = read();
                switches.apply(change);
                files::write_switches(&state_dir, &switches).map_err(io::Error::other)?;
                Ok(switches)
            })
        });
        let at = format!("kafka-node does not respond, and [paths] state_dir {}", self.state_dir.display());
        match work.wait(Deadline::after(DISK_LIMIT)) {
            Some(Ok(switches)) => Ok(WatchdogReport::new(&switches, &[], None)),
            Some(Err(error)) if error.kind() == ErrorKind::PermissionDenied => {
                Err(NodeError::NotAllowed(format!("{at} is not accessible to this user: use sudo")))
            }
            Some(Err(error)) => Err(NodeError::Failed(format!("{at} cannot be used: {error}"))),
            None => Err(NodeError::Failed(format!("{at} did not respond within {} s", DISK_LIMIT.as_secs()))),
        }
    }
}

fn not_running() {
    print_remark(
        Priority::Info,
        "note: kafka-node does not run on this node; the stored switches apply when it starts",
    );
}

impl NodeError {
    /// Prints the error and returns the exit code.
    pub(super) fn fail(&self) -> Exit {
        fail(if matches!(self, NodeError::NoResponse(_)) { Exit::Unavailable } else { Exit::No }, &self.to_string())
    }
}

impl fmt::Display for NodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (NodeError::NotAllowed(text) | NodeError::NoResponse(text) | NodeError::Failed(text)) = self;
        f.write_str(text)
    }
}
