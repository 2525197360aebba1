//! Checks whether a supervisor could create and use its own directories, without doing so. It exits if it cannot
//! (`machine::node_lock`, `report::ask`, `jvm::run_file`), but does without a cache.
//!
//! Effects: reads the modes of these directories and of some files in them, and the unit.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::unistd::{AccessFlags, User, access, geteuid};

use crate::checks::account::Account;
use crate::checks::{Finding, Weight, log_files, service_user, surroundings};
use crate::config::Paths;
use crate::jvm::RunFile;
use crate::machine::host::{HostRoot, as_root};
use crate::machine::node_lock::{READ_ONLY_HELP, lock_file};
use crate::machine::own_directories::is_created_by_unit;
use crate::plan::Plan;
use crate::report::ask::SOCKET_NAME;

use super::case::{Case, QUERY_LIMIT};
use super::{Occasion, foreign_files};

/// How this process learns what the service may do.
pub(super) enum Rights {
    /// It has the same user, so the kernel says it.
    Own,
    /// It is root, so only the owners and modes say it.
    OfUser(Account),
    /// It is a third user, and learns only what holds for all users.
    Unknown,
}

impl Rights {
    /// Whether the service certainly lacks one of the `needed` permissions.
    pub(super) fn lack(&self, path: &Path, needed: AccessFlags) -> bool {
        match (access(path, needed), self) {
            // Also for root: the file is immutable.
            (Err(Errno::EPERM), _) | (Err(Errno::EACCES), Rights::Own) => true,
            (_, Rights::OfUser(account)) => account.is_denied(path, needed.bits().unsigned_abs()),
            (_, Rights::Own | Rights::Unknown) => false,
        }
    }

    /// The service's user, for a remedy.
    pub(super) fn user(&self) -> String {
        match self {
            Rights::Own => User::from_uid(geteuid()).ok().flatten().map_or_else(|| geteuid().to_string(), |it| it.name),
            Rights::OfUser(account) => account.user.clone(),
            Rights::Unknown => "kafka".to_owned(),
        }
    }
}

/// A hand-over waits for this, so it has a time limit on every occasion.
pub(super) fn own_directories(case: &Case<'_>) -> Vec<Finding> {
    let (is_in_service, occasion) = (case.examiner.is_in_service, case.occasion);
    case.within(QUERY_LIMIT, move |plan| {
        let rights = if is_in_service { Rights::Own } else { rights_outside(plan, occasion) };
        // A reload does not start the unit again.
        let has_unit = !is_in_service && !surroundings::unit_of(&HostRoot::machine(), &plan.config).is_empty();
        findings(&plan.config.paths, &rights, |path| has_unit && is_created_by_unit(&plan.config, path))
    })
}

/// These do not make a supervisor exit, so they do not refuse a reload.
pub(super) fn other_files(case: &Case<'_>) -> Vec<Finding> {
    let occasion = case.occasion;
    case.on_disks(move |plan| foreign_files::findings(plan, &rights_outside(plan, occasion)))
}

/// A takeover tests this itself, since it changes some owners.
pub(super) fn log_files(case: &Case<'_>) -> Vec<Finding> {
    let (is_in_service, occasion) = (case.examiner.is_in_service, case.occasion);
    case.on_disks(move |plan| match if is_in_service { Rights::Own } else { rights_outside(plan, occasion) } {
        Rights::Own => log_files::findings(plan, None, &[], Weight::Warn),
        Rights::OfUser(account) => log_files::findings(plan, Some(&account.user), &[], Weight::Warn),
        Rights::Unknown => Vec::new(),
    })
}

fn rights_outside(plan: &Plan, occasion: Occasion) -> Rights {
    let is_foreign = |path: &PathBuf| fs::metadata(path).is_ok_and(|it| it.uid() != geteuid().as_raw());
    let paths = &plan.config.paths;
    let unit = surroundings::unit_of(&HostRoot::machine(), &plan.config);
    match service_user(&unit) {
        // A takeover gives the directories to the service.
        _ if occasion == Occasion::Takeover => Rights::Unknown,
        Some(user) if as_root() && user != "root" => Rights::OfUser(Account::of(&user, &unit)),
        Some(user) if user != plan.facts.user => Rights::Unknown,
        // Without a unit, only the owner of its directories shows which user runs the node.
        None if [&paths.runtime_dir, &paths.state_dir].into_iter().any(is_foreign) => Rights::Unknown,
        Some(_) | None => Rights::Own,
    }
}

fn findings(paths: &Paths, rights: &Rights, is_created: impl Fn(&Path) -> bool) -> Vec<Finding> {
    let Paths { runtime_dir, state_dir, cache_dir, .. } = paths;
    // The survey of `check` judges the modes of these two directories for root, and has a command that corrects them.
    let for_directories = if let Rights::OfUser(_) = rights { &Rights::Unknown } else { rights };
    let checked = [
        (
            "runtime_dir",
            runtime_dir,
            can_write_in(runtime_dir, for_directories).and_then(|()| can_have_socket(runtime_dir)),
        ),
        ("state_dir", state_dir, can_write_in(state_dir, for_directories)),
        // Without the cache a start is only slower, so it is enough that the directory exists.
        ("cache_dir", cache_dir, if cache_dir.is_dir() { Ok(()) } else { can_write_in(cache_dir, rights) }),
    ];
    let finding = |(key, path, checked): (&str, &PathBuf, Result<(), String>)| {
        let text = format!("the supervisor cannot use [paths] {key} {}: {}", path.display(), checked.err()?);
        if key == "cache_dir" {
            let remedy = "create it for the service's user; without it, starts are slower";
            return Some(Finding::new(Weight::Warn, "path-unusable", text, remedy));
        }
        let remedy = match access(path, AccessFlags::W_OK) {
            Err(Errno::EROFS) => READ_ONLY_HELP,
            Ok(()) | Err(_) => "make it a directory that the service's user can write, or choose another path",
        };
        Some(Finding::new(Weight::Refuse, "path-unusable", text, remedy))
    };
    let is_state_usable = checked.iter().all(|(key, _, checked)| *key != "state_dir" || checked.is_ok());
    let unusable = checked.into_iter().filter(|(_, path, checked)| checked.is_err() && !is_created(path));
    let mut found = Vec::from_iter(unusable.filter_map(finding));
    for (file, needed) in needed_files(state_dir) {
        if is_state_usable && let Err(cause) = allows(&file, needed, rights) {
            let text = format!("the supervisor cannot use [paths] state_dir {}: {cause}", state_dir.display());
            found.push(Finding::new(Weight::Refuse, "path-unusable", text, foreign_files::remedy(&file, rights)));
        }
    }
    found
}

/// A missing directory is created, with those above it.
fn can_write_in(directory: &Path, rights: &Rights) -> Result<(), String> {
    let Some(nearest) = directory.ancestors().find(|path| fs::symlink_metadata(path).is_ok()) else { return Ok(()) };
    match fs::metadata(nearest) {
        Ok(found) if found.is_dir() => allows(nearest, AccessFlags::W_OK | AccessFlags::X_OK, rights),
        Ok(_) => Err(format!("{} is no directory", nearest.display())),
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => Ok(()),
        Err(_) => Err(format!("{} is a link that leads nowhere", nearest.display())),
    }
}

/// The files without which a supervisor exits, and what it does with them.
pub(super) fn needed_files(state_dir: &Path) -> [(PathBuf, AccessFlags); 2] {
    [(lock_file(state_dir), AccessFlags::R_OK | AccessFlags::W_OK), (RunFile::path(state_dir), AccessFlags::R_OK)]
}

fn can_have_socket(runtime_dir: &Path) -> Result<(), String> {
    let address = SocketAddr::from_pathname(runtime_dir.join(SOCKET_NAME));
    address.map(drop).map_err(|_| "the path is too long for a socket".to_owned())
}

/// Fails only with proof. A missing file is created.
fn allows(path: &Path, needed: AccessFlags, rights: &Rights) -> Result<(), String> {
    if access(path, needed) == Err(Errno::EROFS) {
        return Err(format!("{} is on a file system that is read-only", path.display()));
    }
    if rights.lack(path, needed) {
        return Err(format!("the service's user lacks a permission for {}", path.display()));
    }
    Ok(())
}
