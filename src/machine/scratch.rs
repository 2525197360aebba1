//! A private temporary directory for a JVM that only checks something. Root and other users must leave no files in the
//! directories of the service, and several checks may run at once.
//!
//! Effects: creates and removes a directory for temporary files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::UNIX_EPOCH;

/// Dropping it removes the directory.
pub struct Scratch(pub PathBuf);

impl Scratch {
    pub fn create() -> Result<Scratch, String> {
        static CREATED: AtomicU32 = AtomicU32::new(0);
        let (number, time) = (CREATED.fetch_add(1, Ordering::Relaxed), UNIX_EPOCH.elapsed().unwrap_or_default());
        let name = format!("kafka-node-check-{}-{number}-{}", std::process::id(), time.subsec_nanos());
        let path = std::env::temp_dir().join(name);
        // Fails if the directory exists, so that no other directory is ever used or deleted.
        let created = fs::DirBuilder::new().mode(0o700).create(&path);
        created.map_err(|error| format!("cannot create {}: {error}", path.display()))?;
        Ok(Scratch(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0); // only this user can read what is left
    }
}
