//! Reads a key store, a JAAS file or the file of a config provider.
//!
//! Effects: reads files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::Path;

use crate::machine::capped;

use super::access::AccessError;

/// A larger file cannot be a store: one with the certificates of all public authorities has 0.2 MB.
const LARGEST_FILE: u64 = 4 * 1024 * 1024;

/// Reads a file of limited size. Blocks.
pub(crate) fn read_file(file: &Path) -> Result<Vec<u8>, AccessError> {
    let problem = |problem: String| AccessError::Store { file: file.display().to_string(), problem };
    // Opening a named pipe would block until another process writes to it.
    if fs::metadata(file).is_ok_and(|metadata| !metadata.is_file()) {
        return Err(problem("this is not a regular file".to_owned()));
    }
    capped::read(file, LARGEST_FILE).map_err(|error| problem(error.to_string()))
}

/// Whether the file certainly does not exist. A directory that this user may not enter proves nothing. Blocks.
pub(crate) fn is_missing(file: &Path) -> bool {
    file.try_exists().is_ok_and(|exists| !exists)
}

/// The digest by which a later look tells whether a content has changed.
pub(crate) fn hash(bytes: &[u8]) -> Vec<u8> {
    ring::digest::digest(&ring::digest::SHA256, bytes).as_ref().to_vec()
}
