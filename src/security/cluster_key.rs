//! The file `cluster.key` beside the configuration file: the secret with which the nodes prove an operator's orders to
//! each other. It has one line, which is the same on all nodes.
//!
//! Effects: reads and writes that file; random numbers; looks up a group.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use nix::unistd::Group;

use crate::machine::atomic_write::create_whole;

use super::node_proof::nonce;

pub fn file(config_file: &Path) -> PathBuf {
    config_file.with_file_name("cluster.key")
}

/// Writes a new key, unless there is one. Returns its file.
pub fn create(config_file: &Path) -> Result<PathBuf, String> {
    let (path, line) = (file(config_file), new_line()?);
    let created = || {
        create_whole(&path, line.as_bytes(), 0o600)?;
        if path.is_symlink() || fs::read(&path)? != line.as_bytes() {
            return Err(io::Error::new(ErrorKind::AlreadyExists, "the file exists"));
        }
        let_service_read(&path)
    };
    created().map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    Ok(path)
}

fn new_line() -> Result<String, String> {
    Ok(BASE64_URL_SAFE_NO_PAD.encode(nonce().ok_or("the kernel gives no random numbers")?) + "\n")
}

/// The group may not exist yet, and only root may give a file away. The key then stays its owner's alone.
fn let_service_read(path: &Path) -> io::Result<()> {
    match Group::from_name("kafka").ok().flatten().map(|group| chown(path, None, Some(group.gid.as_raw()))) {
        Some(Ok(())) => fs::set_permissions(path, Permissions::from_mode(0o640)),
        Some(Err(_)) | None => Ok(()),
    }
}
