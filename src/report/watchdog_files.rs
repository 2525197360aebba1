//! What the watchdog keeps in `state_dir` across reloads, crashes and reboots: its switches, and when it last acted.
//! The supervisor writes both files; `kafka-node watchdog` writes the switches only if no supervisor responds.
//!
//! Effects: reads and writes these files, so every function may block.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use nix::errno::Errno;
use nix::unistd::{AccessFlags, access};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::checks::account::Account;
use crate::cluster::documents::json;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::host::as_root;
use crate::machine::node_lock::remove_file;
use crate::machine::owner::as_owner_of;
use crate::model::{ActionOff, Automatic, Intervention, OffScope, SwitchChange, Switches, WatchdogOff, since_1970};

/// This file exists only while a switch is off.
const SWITCHES: &str = "watchdog-off";
const INTERVENTIONS: &str = "interventions";
/// Same file mode as the other records in `state_dir`.
const FILE_MODE: u32 = 0o640;
/// Both files are far smaller.
const LARGEST_FILE: u64 = 64 * 1024;
/// How many interventions are kept: more than the budgets of all actions allow.
const KEPT: usize = 500;
/// A record that is further in the future was written with another setting of the clock, so its age is unknown.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(3600);

/// The automatic actions of this node, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interventions {
    done: Vec<Done>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Done {
    action: String,
    at: String,
}

impl Interventions {
    pub fn add(&mut self, action: Intervention, now: &str) {
        self.done.push(Done { action: action.label(), at: now.to_owned() });
        self.done.drain(..self.done.len().saturating_sub(KEPT));
    }

    /// Each action with how long ago it was. Actions that only a later release knows are left out.
    pub fn ages(&self, now: &str) -> Vec<(Intervention, Duration)> {
        let age = |done: &Done| {
            let (at, now) = (since_1970(&done.at)?, since_1970(now)?);
            let action = Intervention::all().find(|action| action.label() == done.action)?;
            (at <= now + CLOCK_TOLERANCE).then(|| (action, now.saturating_sub(at)))
        };
        self.done.iter().filter_map(age).collect()
    }
}

/// The stored switches. A damaged file means that some switch was off, so the watchdog stays off, and what
/// cannot be undone only reports, with that reason. The actions that protect records go on.
pub fn read_switches(state_dir: &Path, now: &str) -> Switches {
    read(&state_dir.join(SWITCHES)).unwrap_or_else(|because| {
        let (mut switches, by) = (Switches::default(), "kafka-node".to_owned());
        let because = format!("{because}; to repair it: {}; kafka-node actions act all", OffScope::Node.remedy());
        let off = WatchdogOff { by, because, since: now.to_owned(), until: None, scope: OffScope::Node };
        let actions = [Automatic::OrderedReboot, Automatic::FinishUpgrade].into_iter();
        let reports = actions.map(|it| ActionOff { action: it.describe().name.to_owned(), off: off.clone() });
        switches.apply(SwitchChange::Report(reports.collect()));
        switches.apply(SwitchChange::NodeOff(off));
        switches
    })
}

pub fn write_switches(state_dir: &Path, switches: &Switches) -> Result<(), String> {
    write(&state_dir.join(SWITCHES), Some(switches).filter(|switches| **switches != Switches::default()))
}

pub fn read_interventions(state_dir: &Path) -> Result<Interventions, String> {
    read(&state_dir.join(INTERVENTIONS))
}

pub fn write_interventions(state_dir: &Path, interventions: &Interventions) -> Result<(), String> {
    write(&state_dir.join(INTERVENTIONS), Some(interventions))
}

/// Creates `state_dir` for a command, if the node has never run. Root leaves that to `setup` on a node whose service has
/// another user, which could not use a directory of root.
pub fn create_directory(state_dir: &Path) -> io::Result<()> {
    if as_root() && !state_dir.exists() && Account::of_service().is_some() {
        return Err(io::Error::other("it does not exist; run kafka-node setup first"));
    }
    let nearest = state_dir.ancestors().find(|path| path.exists()).unwrap_or(state_dir);
    as_owner_of(nearest, || fs::create_dir_all(state_dir))
}

/// Fails if this user may not read the switches, which [`read_switches`] would report as damage, or may not change
/// them.
pub fn check_access(state_dir: &Path, changes: bool) -> io::Result<()> {
    let checked = match changes {
        true => access(state_dir, AccessFlags::W_OK | AccessFlags::X_OK),
        false => access(&state_dir.join(SWITCHES), AccessFlags::R_OK),
    };
    if checked == Err(Errno::EACCES) { Err(ErrorKind::PermissionDenied.into()) } else { Ok(()) }
}

fn read<T: Default + DeserializeOwned>(path: &Path) -> Result<T, String> {
    // Opening a named pipe would block.
    let bytes = fs::metadata(path).and_then(|meta| match meta.is_file() && meta.len() <= LARGEST_FILE {
        true => crate::machine::capped::read(path, LARGEST_FILE),
        false => Err(io::Error::other("it is too large, or not a regular file")),
    });
    match bytes {
        Ok(bytes) => json::parse(&bytes, &path.display().to_string()).map_err(|error| error.to_string()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(T::default()),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

/// Without `content` the file is removed, which also works on a full disk.
fn write(path: &Path, content: Option<&impl Serialize>) -> Result<(), String> {
    let written = match content {
        Some(it) => write_whole(path, (json::render(it) + "\n").as_bytes(), FILE_MODE, Durability::PowerCut),
        None => remove_file(path),
    };
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Role;

    #[test]
    fn interventions_are_recalled_with_their_ages() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut done = read_interventions(dir.path()).expect("no file is no error");
        let restart = Intervention::Restart(Role::Kafka);
        for _ in 0..2 * KEPT {
            done.add(Intervention::Restart(Role::Controller), "2099-01-01T00:00:00.000Z");
        }
        done.add(Intervention::Fence, "2026-01-01T00:00:00Z");
        done.add(restart, "2026-01-01T00:10:05Z");
        write_interventions(dir.path(), &done).expect("written");
        let ages = read_interventions(dir.path()).expect("read").ages("2026-01-01T00:10:00Z");
        assert_eq!(ages, [(Intervention::Fence, Duration::from_secs(600)), (restart, Duration::ZERO)]);
    }

    #[test]
    fn with_a_damaged_file_no_reboot_and_no_last_step_happens_but_stops_are_held() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join(SWITCHES), "{").expect("written");
        let switches = read_switches(dir.path(), "2026-01-01T00:00:00Z");
        let actions = [Automatic::OrderedReboot, Automatic::FinishUpgrade, Automatic::HoldStop, Automatic::WriteBack];
        assert_eq!(actions.map(|it| switches.why_only_reports(it).is_some()), [true, true, false, false]);
    }
}
