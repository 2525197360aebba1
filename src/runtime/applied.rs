//! Keeps in `state_dir` whether the last change of `kafka-node apply` is complete. After a restart the supervisor needs
//! that just when it cannot read it: while ZooKeeper elects a leader (`supervisor::watchdog::election`).
//!
//! Effects: looks for a file at the start, and creates or removes it through `saver`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::Path;

use crate::jvm::files::PLAIN_MODE;
use crate::logs::entries::Journal;
use crate::machine::atomic_write::{Durability, remove_whole, write_whole};
use crate::machine::background::spawn_blocking;

use super::saver::Saver;

const FILE: &str = "change-complete";

pub(super) struct AppliedFile {
    pub is_applied: bool,
    saver: Saver<bool>,
}

impl AppliedFile {
    pub(super) async fn load(state_dir: &Path, journal: Journal) -> AppliedFile {
        let path = state_dir.join(FILE);
        let is_applied = spawn_blocking(move || path.exists()).await.unwrap_or(false);
        AppliedFile { is_applied, saver: Saver::new(state_dir.to_owned(), write, is_applied, journal) }
    }

    /// Follows a read of the shared documents.
    pub(super) fn follow(&mut self, is_applied: bool) {
        if std::mem::replace(&mut self.is_applied, is_applied) != is_applied {
            self.saver.save(is_applied);
        }
    }
}

fn write(state_dir: &Path, is_applied: &bool) -> Result<(), String> {
    let path = state_dir.join(FILE);
    let written =
        if *is_applied { write_whole(&path, b"", PLAIN_MODE, Durability::PowerCut) } else { remove_whole(&path) };
    written.map_err(|error| format!("cannot change {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_exists_only_while_the_last_change_is_complete() {
        let state_dir = tempfile::tempdir().unwrap();
        let exists_after =
            |is_applied| write(state_dir.path(), &is_applied).map(|()| state_dir.path().join(FILE).exists());
        assert_eq!([false, true, false].map(exists_after), [Ok(false), Ok(true), Ok(false)]);
    }
}
