//! One step of a setup: how it is shown to the operator, and how it is executed. `Machine::steps` creates the steps.
//!
//! Effects: runs system programs that change the system, and renames one file or directory at a time.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use serde::{Serialize, Serializer};

use crate::machine::atomic_write::{Durability, edit_whole, write_as_caller};
use crate::machine::programs::quoted;

use super::{Download, Machine, archive};

/// The state of a step before the setup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// Nothing to do.
    Already,
    /// The setup will change this.
    Change,
    /// The step cannot be executed. If one step has this state, the setup executes no step at all.
    Cannot,
    /// The setup does not change this. If the operator has to do something, `words` says what.
    Left,
}

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The step had nothing to do.
    Nothing,
    /// The step was executed, and a check confirmed the change.
    Changed,
    /// The step was started, but it failed or had no effect.
    Failed,
    /// The step was not started.
    NotDone,
}

/// One step, as shown to the operator and as printed by `--json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SetupStep {
    /// The intended result, such as "directory /data/kafka". It is unique among the steps.
    pub what: String,
    /// The reason for the step, in half a sentence.
    pub why: String,
    /// The state before the setup.
    pub state: State,
    /// The state as text: what exists, or what blocks the step.
    pub words: String,
    /// The actions of the step, in order. Empty if the step changes nothing.
    #[serde(rename = "deeds")]
    pub actions: Vec<Action>,
    /// Anything else that the operator should know.
    pub warnings: Vec<String>,
    /// The result of the step.
    pub result: Outcome,
    /// The reason why the step failed.
    pub error: Option<String>,
}

/// One action of a step, shown before it is executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Runs a program, without a shell.
    Run(Vec<String>),
    /// The same for a program that makes this directory, which then survives a power failure.
    MakeDirectory(Vec<String>, PathBuf),
    /// Fails if the SHA-512 of the archive has changed since the archive was checked.
    Compare(PathBuf, String),
    /// Downloads an archive to this file, and checks it.
    Download(Download, PathBuf),
    /// Writes the second text into the file, in place of the first one. After a power failure the file has one of them.
    Write(PathBuf, [String; 2]),
    /// Writes a file that all users can read, with its directories.
    Install(PathBuf, String),
    /// Writes the first path to disk, and renames it to the second path. After a power failure, the second path is
    /// either unchanged or complete. The first path must be a temporary one: if the step fails, it is removed.
    Publish(PathBuf, PathBuf),
    /// Renames what existed before the setup.
    Rename(PathBuf, PathBuf),
}

impl Action {
    pub(super) fn run(argv: &[&str]) -> Action {
        Action::Run(argv.iter().map(|word| (*word).to_owned()).collect())
    }
}

/// Prints the action for the operator. A command begins with `$` and can be copied into a shell.
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Run(argv) | Action::MakeDirectory(argv, _) => {
                write!(f, "$ {}", argv.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" "))
            }
            Action::Compare(archive, _) => {
                write!(f, "check that {} has not changed since setup computed its SHA-512", archive.display())
            }
            Action::Download(download, _) => {
                let expected = download.source_of_checksum();
                write!(f, "download {}, and compare it with {expected}", download.urls.join(" or "))
            }
            Action::Write(path, [old, new]) => {
                write!(f, "change {}:", path.display())?;
                let lacks = |text: &str, line: &str| !text.lines().any(|other| other == line);
                old.lines().filter(|line| lacks(new, line)).try_for_each(|line| write!(f, "\n      - {line}"))?;
                new.lines().filter(|line| lacks(old, line)).try_for_each(|line| write!(f, "\n      + {line}"))
            }
            Action::Install(path, _) => write!(f, "write {}", path.display()),
            Action::Publish(from, to) | Action::Rename(from, to) => {
                write!(f, "rename {} to {}", from.display(), to.display())
            }
        }
    }
}

impl Serialize for Action {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl SetupStep {
    pub(super) fn new(
        what: impl Into<String>,
        why: impl Into<String>,
        state: State,
        words: impl Into<String>,
    ) -> SetupStep {
        let result = if matches!(state, State::Change | State::Cannot) { Outcome::NotDone } else { Outcome::Nothing };
        let (what, why, words) = (what.into(), why.into(), words.into());
        SetupStep { what, why, state, words, actions: Vec::new(), warnings: Vec::new(), result, error: None }
    }

    pub(super) fn actions(self, actions: Vec<Action>) -> SetupStep {
        SetupStep { actions, ..self }
    }
}

/// Prints the step as the operator sees it before the confirmation.
impl fmt::Display for SetupStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.state {
            State::Already => "already done",
            State::Change => "will be changed",
            State::Cannot => "not possible",
            State::Left => "not changed",
        };
        writeln!(f, "{}: {state}: {}", self.what, self.words)?;
        if self.state == State::Change {
            writeln!(f, "    reason: {}", self.why)?;
        }
        self.actions.iter().try_for_each(|action| writeln!(f, "    {action}"))?;
        self.warnings.iter().try_for_each(|warning| writeln!(f, "    warning: {warning}"))
    }
}

impl Machine<'_> {
    /// Executes the steps that change something, until one fails. Each action is passed to `report` before it is
    /// executed. Then all steps are checked again, and the results are stored in `planned`. The changes of a failed
    /// step remain, and the next setup continues from there.
    pub fn perform(&mut self, planned: &mut [SetupStep], report: &mut dyn FnMut(&str)) {
        self.perform_and_check(planned, report, Machine::steps);
    }

    /// As [`Machine::perform`], for the steps that `find` has returned.
    pub(super) fn perform_and_check(
        &mut self,
        planned: &mut [SetupStep],
        report: &mut dyn FnMut(&str),
        find: impl FnOnce(&mut Self) -> Vec<SetupStep>,
    ) {
        for (number, step) in planned.iter_mut().enumerate().filter(|(_, step)| step.state == State::Change) {
            report(&format!("{:>2}. {}", number + 1, step.what));
            let done = step.actions.iter().try_for_each(|action| {
                report(&format!("    {action}"));
                self.execute(action)
            });
            if let Err(error) = done {
                for action in &step.actions {
                    // Free the space of the incomplete files, because the disk may be full.
                    if let Action::Publish(incomplete, _) = action {
                        let _ = fs::remove_dir_all(self.root.at(incomplete));
                    }
                }
                (step.result, step.error) = (Outcome::Failed, Some(error));
                break;
            }
            step.result = Outcome::Changed;
        }
        let now = find(self);
        for step in planned.iter_mut().filter(|step| step.result == Outcome::Changed) {
            if let Some(still) = now.iter().find(|now| now.what == step.what && now.result == Outcome::NotDone) {
                (step.result, step.error) =
                    (Outcome::Failed, Some(format!("the change had no effect: {}", still.words)));
            }
        }
    }

    fn run(&mut self, argv: &[String]) -> Result<(), String> {
        self.programs.stdout_of(&argv.iter().map(String::as_str).collect::<Vec<_>>()).map(drop)
    }

    fn execute(&mut self, action: &Action) -> Result<(), String> {
        match action {
            Action::Run(argv) => self.run(argv),
            Action::MakeDirectory(argv, path) => {
                self.run(argv)?;
                // A start never makes a data directory. If this one is missing, the check of the steps says so.
                let place = self.root.at(path);
                let synced = place.ancestors().flat_map(File::open).try_for_each(|it| sync_if_possible(&it));
                synced.map_err(|error| format!("cannot write {} to disk: {error}", path.display()))
            }
            Action::Compare(archive, expected) => match archive::sha512(archive, self.programs)? == *expected {
                true => Ok(()),
                false => Err(format!("{} has changed since setup checked it", archive.display())),
            },
            Action::Download(download, file) => download.fetch(&self.root.at(file), self.programs),
            Action::Write(path, [_, new]) => edit_whole(&self.root.at(path), new.as_bytes())
                .map_err(|error| format!("cannot write {}: {error}", path.display())),
            Action::Install(path, text) => {
                let place = self.root.at(path);
                let made = place.parent().map_or(Ok(()), fs::create_dir_all);
                made.and_then(|()| write_as_caller(&place, text.as_bytes(), 0o644, Durability::PowerCut))
                    .map_err(|error| format!("cannot write {}: {error}", path.display()))
            }
            Action::Publish(from, to) | Action::Rename(from, to) => {
                let (source, place) = (self.root.at(from), self.root.at(to));
                let parent = place.parent().unwrap_or(&place);
                let synced = if matches!(action, Action::Publish(..)) { sync(&source) } else { Ok(()) };
                let renamed = synced.and_then(|()| fs::rename(&source, &place));
                let renamed = renamed.and_then(|()| File::open(parent)?.sync_all());
                renamed.map_err(|error| format!("cannot rename {} to {}: {error}", from.display(), to.display()))
            }
        }
    }
}

/// A read-only root and some network file systems sync no directory.
fn sync_if_possible(directory: &File) -> io::Result<()> {
    match directory.sync_all() {
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::ReadOnlyFilesystem) => Ok(()),
        synced => synced,
    }
}

/// Writes everything at and below `path` to disk, except symbolic links.
fn sync(path: &Path) -> io::Result<()> {
    let meta = fs::symlink_metadata(path)?;
    if meta.is_symlink() {
        return Ok(());
    }
    if meta.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| sync(&entry?.path()))?;
    }
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;
    use std::os::unix::fs::{PermissionsExt, chown, symlink};

    use super::*;

    #[test]
    fn a_replaced_file_keeps_group_mode_attributes_and_link() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let (file, link) = (dir.path().join("managed.toml"), dir.path().join("kafka-node.toml"));
        fs::write(&file, "old")?;
        symlink(&file, &link)?;
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640))?;
        let _ = chown(&file, None, Some(4711)); // only root may do this
        let group = fs::metadata(&file)?.gid();
        // Not every file system has attributes of users.
        let label = xattr::set(&file, "user.label", b"hosts").ok().map(|()| b"hosts".to_vec());
        edit_whole(&link, b"new")?;
        assert_eq!(xattr::get(&file, "user.label").unwrap_or_default(), label);
        let after = fs::metadata(&file)?;
        assert_eq!((fs::read_to_string(&file)?.as_str(), after.gid(), after.mode() & 0o777), ("new", group, 0o640));
        assert!(link.is_symlink());
        Ok(())
    }
}
