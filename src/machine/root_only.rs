//! Whether only root can change what a path leads to. The root unit acts on no other path: the service could replace it
//! by a link between the look and the action, and repeat its request until it wins that race.
//!
//! Effects: reads the owners and modes of files.

#![allow(clippy::disallowed_methods)] // effects, for the reason above

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use nix::unistd::geteuid;

use super::host::HostRoot;

/// As many as the kernel follows.
pub(super) const MOST_LINKS: usize = 40;
/// With an ACL, the bits of the group are the most that any named user or group may do.
const WRITABLE_BY_OTHERS: u32 = 0o022;
/// Others can add entries to such a directory, but not replace those of root.
const STICKY: u32 = 0o1000;

/// As [`require`], also for everything below `path`.
pub(crate) fn require_all(root: &HostRoot, path: &Path) -> Result<(), String> {
    require(root, path)?;
    fs::read_dir(root.at(path)).into_iter().flatten().flatten().try_for_each(|entry| {
        let check = if entry.file_type().is_ok_and(|kind| kind.is_dir()) { require_all } else { require };
        check(root, &path.join(entry.file_name()))
    })
}

/// Fails unless `path` exists, and no other user can write it, a directory above it, or a link on the way. The user of
/// this process counts as root.
pub(crate) fn require(root: &HostRoot, path: &Path) -> Result<(), String> {
    let (mut at, mut rest, mut links) = (PathBuf::from("/"), path.to_owned(), 0);
    loop {
        let unreadable = |error| format!("cannot read {}: {error}", at.display());
        let meta = fs::symlink_metadata(root.at(&at)).map_err(unreadable)?;
        if meta.uid() != 0 && meta.uid() != geteuid().as_raw() {
            return Err(format!("{} does not belong to root", at.display()));
        }
        if meta.is_symlink() {
            rest = fs::read_link(root.at(&at)).map_err(unreadable)?.join(rest);
            links += 1;
            if links > MOST_LINKS {
                return Err(format!("{} leads through too many links", path.display()));
            }
            at.pop();
            continue;
        }
        let mut components = rest.components();
        let next = components.next();
        if meta.mode() & WRITABLE_BY_OTHERS != 0 && (next.is_none() || meta.mode() & STICKY == 0) {
            return Err(format!("other users than root may write {}", at.display()));
        }
        match next {
            None => return Ok(()),
            Some(Component::ParentDir) => _ = at.pop(),
            Some(Component::CurDir) => {}
            Some(name) => at.push(name),
        }
        rest = components.as_path().to_owned();
    }
}
