//! Creates the directories of `[paths]` as root, before each start of the unit (`kafka-node-directories.service`). At a
//! boot, systemd-tmpfiles skips them if the service's user comes from LDAP, and a clean-up may remove them later.
//!
//! # Invariants
//! - Root acts only where no other user can replace a directory on the way ([`root_only`]), and takes paths only from a
//!   configuration that only root can change. Elsewhere the supervisor creates its directories itself.
//! - It gives the service no file, and changes no directory that has entries or another owner than root.
//!
//! Absent on purpose: a `state_dir` other than the default. If that is missing, its disk is probably not mounted yet.
//!
//! Effects: creates directories, and sets their owner and mode.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use crate::config::{Config, Source, load_without_secrets};

use super::host::HostRoot;
use super::{mounts, root_only};

/// Mode of the directories for records, logs and partitions: the service can write, and its group can read.
pub(crate) const PRIVATE_MODE: u32 = 0o750;
/// Mode of the runtime directory, the same as in `tmpfiles.d`. `kafka-node status` of any user must reach the control
/// socket, which has its own mode.
pub(crate) const RUNTIME_MODE: u32 = 0o755;
/// The service must be able to enter the directories above a new one.
const PARENT_MODE: u32 = 0o755;
/// Those of `tmpfiles.d`. The units name the first two, whatever the configuration says.
const DEFAULTS: [(&str, u32); 3] =
    [("/run/kafka-node", RUNTIME_MODE), ("/var/lib/kafka-node", PRIVATE_MODE), ("/var/cache/kafka-node", PRIVATE_MODE)];

/// Creates the directories that are missing, for the user and the group in `owner`. Returns each with its result.
pub(crate) fn create(source: &Source, owner: (u32, u32)) -> Vec<(PathBuf, io::Result<()>)> {
    let missing = wanted(source).into_iter().filter(|(path, _)| is_missing(path) && may_create(path));
    missing.map(|(path, mode)| (path.clone(), create_one(&path, mode, owner))).collect()
}

/// Whether the next start of the unit creates `path`.
pub(crate) fn is_created_by_unit(config: &Config, path: &Path) -> bool {
    is_missing(path) && may_create(path) && wanted(&config.origin.source()).iter().any(|(wanted, _)| wanted == path)
}

fn wanted(source: &Source) -> Vec<(PathBuf, u32)> {
    let mut all = Vec::from_iter(DEFAULTS.map(|(path, mode)| (PathBuf::from(path), mode)));
    // `run` reports an invalid configuration.
    if let Ok(config) = load_without_secrets(source, &|path| root_only::require(&HostRoot::machine(), path)) {
        let paths = config.paths;
        all.extend([(paths.runtime_dir, RUNTIME_MODE), (paths.cache_dir, PRIVATE_MODE)]);
        all.extend(config.log.files.then_some((paths.log_dir, PRIVATE_MODE)));
    }
    all.sort();
    all.dedup_by(|one, other| one.0 == other.0);
    all
}

/// An empty directory of root counts too: an earlier attempt was interrupted, or a person has run `mkdir`.
fn is_missing(path: &Path) -> bool {
    match fs::symlink_metadata(path) {
        Ok(meta) => meta.is_dir() && meta.uid() == 0 && fs::read_dir(path).is_ok_and(|mut all| all.next().is_none()),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

fn may_create(path: &Path) -> bool {
    let root = HostRoot::machine();
    let nearest = path.ancestors().skip(1).find(|above| fs::symlink_metadata(above).is_ok());
    nearest.is_some_and(|above| root_only::require(&root, above).is_ok())
        && !root.is_system_directory(path)
        && mounts::unmounted(&root, path).is_none()
}

fn create_one(path: &Path, mode: u32, (uid, gid): (u32, u32)) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(PARENT_MODE).create(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode))?;
    chown(path, Some(uid), Some(gid))
}
