//! Finds the files in kafka-node's own directories that the service cannot use, usually because root has created them.
//! `paths` has the directories themselves, and the files without which the supervisor exits.
//!
//! Effects: lists these directories and those directly below them.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};

use nix::unistd::AccessFlags;

use crate::checks::{Finding, Weight};
use crate::machine::node_lock::TAKEOVER_RECORD;
use crate::machine::programs::quoted;
use crate::plan::Plan;

use super::paths::{Rights, needed_files};

/// These belong to root on purpose.
const OF_ROOT: [&str; 2] = [TAKEOVER_RECORD, "lost+found"];
/// kafka-node keeps a few dozen files in a directory.
const MOST_ENTRIES: usize = 500;
/// One command corrects a longer list.
const MOST_FINDINGS: usize = 5;

pub(super) fn findings(plan: &Plan, rights: &Rights) -> Vec<Finding> {
    let paths = &plan.config.paths;
    let needed = needed_files(&paths.state_dir).map(|(path, _)| path);
    let mut closed = Vec::new();
    let directories = [&paths.state_dir, &paths.runtime_dir, &paths.cache_dir];
    for directory in directories {
        for entry in entries(directory).into_iter().filter(|entry| !needed.contains(entry)) {
            if is_closed(&entry, rights) {
                closed.push(entry);
            } else if !entry.is_symlink() {
                closed.extend(entries(&entry).into_iter().filter(|inner| is_closed(inner, rights)));
            }
        }
    }
    // A JVM does not start if it cannot open its GC log.
    let is_working_directory = |path: &PathBuf| plan.services.iter().any(|service| service.directory == *path);
    closed.sort_by_key(|path| !is_working_directory(path));
    let finding = |path: &PathBuf| {
        let weight = if is_working_directory(path) { Weight::Refuse } else { Weight::Warn };
        let text = format!("the service's user lacks a permission for {}", path.display());
        let is_entry = |it: &&Path| it.parent().is_some_and(|parent| directories.iter().any(|own| *own == parent));
        Finding::new(weight, "directory-owner", text, remedy(path.ancestors().find(is_entry).unwrap_or(path), rights))
    };
    closed.iter().take(MOST_FINDINGS).map(finding).collect()
}

/// What gives `entry` to the service. It must be directly in a configured directory: the service can replace any name
/// below that by a link, and `chown -h` only spares the last name of a path.
pub(super) fn remedy(entry: &Path, rights: &Rights) -> String {
    format!("as root: chown -hR {}: {}", rights.user(), quoted(&entry.display().to_string()))
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten().take(MOST_ENTRIES);
    let mut paths = Vec::from_iter(all.map(|entry| entry.path()));
    paths.retain(|path| !OF_ROOT.iter().any(|name| path.ends_with(name)));
    paths.sort();
    paths
}

/// Most files are replaced and never changed, so it is enough that the service can read them.
fn is_closed(path: &Path, rights: &Rights) -> bool {
    let needed = match fs::symlink_metadata(path) {
        Ok(meta) if meta.is_dir() => AccessFlags::R_OK | AccessFlags::W_OK | AccessFlags::X_OK,
        Ok(meta) if meta.is_file() => AccessFlags::R_OK,
        Ok(_) | Err(_) => return false,
    };
    rights.lack(path, needed)
}
