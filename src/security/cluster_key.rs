//! The keys with which the nodes sign an operator's orders: the one line of `cluster.key` beside the
//! configuration file, and in a secured cluster the passwords of the nodes. One key in common is enough.
//!
//! Effects: reads and writes that file; reads the logins; random numbers; looks up a group.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use nix::unistd::Group;
use ring::digest::SHA256_OUTPUT_LEN;

use crate::config::Config;
use crate::machine::atomic_write::{create_whole, edit_whole};

use super::file::{is_missing, read_file};
use super::node_proof::{NodePasswords, nonce};

/// These keep the tags apart from any other use of the secrets.
const OF_ORDERS: &[u8] = b"kafka-node order 1";
const OF_FINGERPRINTS: &[u8] = b"kafka-node key 1";
/// In characters. Whoever reads a signature can try to guess the key.
const SHORTEST: usize = 32;
/// In bytes.
const FINGERPRINT: usize = 6;

/// Where the keys of a node are.
pub(crate) struct KeyFiles {
    key: PathBuf,
    logins: Vec<PathBuf>,
}

/// Has no `Debug`, because it contains secrets.
#[derive(Clone, Default)]
pub(crate) struct ClusterKeys {
    secrets: NodePasswords,
    problem: Option<String>,
}

impl KeyFiles {
    pub(crate) fn of(config: &Config) -> KeyFiles {
        KeyFiles { key: file(&config.origin.source().path), logins: NodePasswords::files(config) }
    }

    /// Blocks.
    pub(crate) fn read(&self) -> ClusterKeys {
        let line = (!is_missing(&self.key)).then(|| read_line(&self.key)).transpose();
        let problem = line.as_ref().err().cloned();
        ClusterKeys { secrets: NodePasswords::in_files(&self.logins).with(line.unwrap_or_default()), problem }
    }
}

fn read_line(file: &Path) -> Result<String, String> {
    let bytes = read_file(file).map_err(|error| error.to_string())?;
    let line = String::from_utf8_lossy(&bytes).trim().to_owned();
    if line.len() < SHORTEST {
        let help = "copy it again, or run kafka-node key create --replace";
        return Err(format!("{} has fewer than {SHORTEST} characters: {help}", file.display()));
    }
    Ok(line)
}

impl ClusterKeys {
    #[cfg(test)]
    pub(crate) fn of(secrets: &[&str]) -> ClusterKeys {
        let secrets = secrets.iter().fold(NodePasswords::default(), |all, it| all.with(Some((*it).to_owned())));
        ClusterKeys { secrets, problem: None }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.secrets.is_empty()
    }

    /// Why `cluster.key` is not among the keys, although the file exists.
    pub(crate) fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }

    /// Two nodes have a key in common if they have one of these in common.
    pub(crate) fn fingerprints(&self) -> Vec<String> {
        let tags = self.secrets.tags(&[OF_FINGERPRINTS]);
        tags.chunks(SHA256_OUTPUT_LEN).map(|tag| BASE64_URL_SAFE_NO_PAD.encode(&tag[..FINGERPRINT])).collect()
    }

    pub(crate) fn sign(&self, parts: &[Vec<u8>]) -> Vec<u8> {
        self.secrets.tags(&of_order(parts))
    }

    pub(crate) fn verify(&self, parts: &[Vec<u8>], tags: &[u8]) -> bool {
        self.secrets.fit(&of_order(parts), tags)
    }
}

fn of_order(parts: &[Vec<u8>]) -> Vec<&[u8]> {
    [OF_ORDERS].into_iter().chain(parts.iter().map(Vec::as_slice)).collect()
}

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

/// The file keeps its owner and its mode.
pub(crate) fn replace(config_file: &Path) -> Result<(), String> {
    let path = file(config_file);
    edit_whole(&path, new_line()?.as_bytes()).map_err(|error| format!("cannot write {}: {error}", path.display()))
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
