//! The directory `recovery` in `state_dir`, by which `kafka-node recover` passes a [`RecoveryOrder`] and its files to
//! the next supervisor. The order is written last and removed first, so its files are whole whenever it exists.
//!
//! Effects: reads, writes and removes files there.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crate::config::Config;
use crate::machine::atomic_write::{Durability, remove_whole, write_whole};
use crate::machine::capped;
use crate::machine::clock::unix_seconds;
use crate::machine::owner::as_owner_of;

use super::backup::Manifest;
use super::copy::Files;
use super::installation::{ORDER_VERSION, RecoveryOrder, VALIDITY};
use super::offsets::Expected;

/// The metadata has the hashes of passwords.
const FILE_MODE: u32 = 0o640;
const DIRECTORY_MODE: u32 = 0o750;

fn place(config: &Config, name: &str) -> PathBuf {
    config.paths.state_dir.join("recovery").join(name)
}

/// The directory with the files of the order.
pub(super) fn files(config: &Config) -> PathBuf {
    place(config, "files")
}

/// An order that cannot be read, or that a later kafka-node has written, counts as none. Blocks.
pub(crate) fn read(config: &Config) -> Option<RecoveryOrder> {
    let order: RecoveryOrder =
        serde_json::from_slice(&capped::read(place(config, "order.json"), capped::LONG).ok()?).ok()?;
    (order.version == ORDER_VERSION).then_some(order)
}

/// Writes as the owner of `state_dir`: the supervisor must be able to remove it all, and root must not write where the
/// service's user can plant a link. Blocks.
pub(crate) fn give(
    config: &Config,
    order: &RecoveryOrder,
    content: &Files,
    expected: &[Expected],
) -> Result<(), String> {
    let write = || {
        remove(config)?;
        remove_whole(&place(config, "dropped"))?;
        make_empty_directory(&files(config))?;
        for (name, bytes) in content {
            write_whole(&files(config).join(name), bytes, FILE_MODE, Durability::PowerCut)?;
        }
        write_expected(config, order.made_at, expected)?;
        write_whole(&place(config, "order.json"), &serde_json::to_vec(order)?, FILE_MODE, Durability::PowerCut)?;
        File::open(&config.paths.state_dir)?.sync_all()
    };
    let state_dir = &config.paths.state_dir;
    as_owner_of(state_dir, write).map_err(|error| format!("cannot write to {}: {error}", state_dir.display()))
}

/// The offsets that the last order must bring back. After an hour, retention and clients have changed them. Blocks.
pub(super) fn expected(config: &Config) -> Vec<Expected> {
    read_expected(config).map(|(_, expected)| expected).unwrap_or_default()
}

/// Replaces them, and keeps their age. Blocks.
pub(super) fn leave_expected(config: &Config, expected: &[Expected]) {
    let since = read_expected(config).map_or_else(unix_seconds, |(since, _)| since);
    // If this fails, a repeated command compares the former list.
    let _ = as_owner_of(&config.paths.state_dir, || write_expected(config, since, expected));
}

fn read_expected(config: &Config) -> Option<(u64, Vec<Expected>)> {
    let bytes = as_owner_of(&config.paths.state_dir, || capped::read(place(config, "expected"), capped::LONG)).ok()?;
    let (since, expected) = serde_json::from_slice(&bytes).ok()?;
    (unix_seconds().abs_diff(since) <= VALIDITY).then_some((since, expected))
}

fn write_expected(config: &Config, since: u64, expected: &[Expected]) -> io::Result<()> {
    if expected.is_empty() {
        return remove_whole(&place(config, "expected"));
    }
    DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(place(config, ""))?;
    write_whole(&place(config, "expected"), &serde_json::to_vec(&(since, expected))?, FILE_MODE, Durability::PowerCut)
}

/// Notes that the next order restores this backup, and begins `epoch`. Blocks.
pub(crate) fn note_backup(config: &Config, backup: &Manifest, epoch: i32) -> Result<(), String> {
    let write = || {
        DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(place(config, ""))?;
        write_whole(&place(config, "restored"), &serde_json::to_vec(&(backup, epoch))?, FILE_MODE, Durability::PowerCut)
    };
    let state_dir = &config.paths.state_dir;
    as_owner_of(state_dir, write).map_err(|error| format!("cannot write to {}: {error}", state_dir.display()))
}

/// Whether a copy that has reached `epoch` stems from this backup. Blocks.
pub(super) fn has_restored(config: &Config, backup: &Manifest, epoch: i32) -> bool {
    let noted = serde_json::from_slice::<(Manifest, i32)>(
        &capped::read(place(config, "restored"), capped::LONG).unwrap_or_default(),
    );
    noted.is_ok_and(|(restored, first)| restored == *backup && epoch >= first)
}

/// Blocks.
pub(crate) fn forget_backup(config: &Config) {
    // If it stays, only a later command with the same backup takes that for restored.
    let _ = as_owner_of(&config.paths.state_dir, || remove_whole(&place(config, "restored")));
}

pub(super) fn remove(config: &Config) -> io::Result<()> {
    remove_whole(&place(config, "order.json"))?;
    remove_directory(&files(config))
}

/// Removes the order, and tells the command why.
pub(super) fn drop_because(config: &Config, reason: &str) -> io::Result<()> {
    // On a full disk the journal still has the reason.
    let _ = write_whole(&place(config, "dropped"), reason.as_bytes(), FILE_MODE, Durability::Process);
    let _ = remove_whole(&place(config, "expected"));
    remove(config)
}

/// Why the last order was dropped, if it was. Blocks.
pub(super) fn why_dropped(config: &Config) -> Option<String> {
    as_owner_of(&config.paths.state_dir, || capped::read_to_string(place(config, "dropped"), capped::SHORT)).ok()
}

pub(super) fn make_empty_directory(directory: &Path) -> io::Result<()> {
    remove_directory(directory)?;
    DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(directory)
}

pub(super) fn remove_directory(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
