//! Lets root write in the service's directories with the rights of their owner. The service can then use each new file,
//! and a link that its user has planted leads nowhere that this user could not write anyway.
//!
//! Effects: reads the owners of files and the user database; changes the user of a thread, or of this process.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::ffi::CString;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::unistd::{Gid, Group, Uid, User, geteuid, getgrouplist, setfsgid, setfsuid, setgid, setgroups, setuid};

use super::host::{HostRoot, as_root};
use super::root_only::{self, MOST_LINKS};

static IS_SERVICE: AtomicBool = AtomicBool::new(false);

/// Says that this process is the service. If that runs as root, the owner of a directory may be unable to reach it.
pub(crate) fn keep_own_rights() {
    IS_SERVICE.store(true, Ordering::Relaxed);
}

fn acts_for_another_user() -> bool {
    as_root() && !IS_SERVICE.load(Ordering::Relaxed)
}

/// Runs `work` with the rights that the owner of `directory` has on files, if this process runs as root. Those of the
/// other threads do not change. Root gets an error if the directory is missing.
pub fn as_owner_of<T>(directory: &Path, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let _switched = if acts_for_another_user() { FileUser::of(directory)? } else { None };
    work()
}

/// Opens a file of the service, and creates it as the owner of its directory if `options` say so.
pub(crate) fn open(path: &Path, options: &OpenOptions) -> io::Result<File> {
    let directory = directory_of(path);
    if !acts_for_another_user() || root_only::require(&HostRoot::machine(), directory).is_ok() {
        return options.open(path);
    }
    let mut options = options.clone();
    options.custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits());
    match as_owner_of(directory, || options.open(path)) {
        // The file of a node that root runs.
        Err(denied) if denied.kind() == ErrorKind::PermissionDenied && foreign_link(directory).is_none() => {
            let file = options.create(false).open(path).ok();
            // With a second name it could be any file of this file system.
            file.filter(|file| file.metadata().is_ok_and(|meta| meta.nlink() == 1)).ok_or(denied)
        }
        opened => opened,
    }
}

pub(super) fn directory_of(file: &Path) -> &Path {
    file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// If this process runs as root, continues as the owner of `directory`, so that the owner can change what this process
/// creates there.
pub fn become_owner_of(directory: &Path) -> io::Result<()> {
    become_owner_with(directory, &[])
}

/// As [`become_owner_of`], with the `more_groups` that a unit gives to its service, by name or number.
pub(crate) fn become_owner_with(directory: &Path, more_groups: &[String]) -> io::Result<()> {
    let (true, Ok((owner, group))) = (as_root(), owner_of(directory)) else { return Ok(()) };
    if owner.is_root() {
        return Ok(());
    }
    let name = User::from_uid(owner)?.map(|user| user.name).unwrap_or_default();
    let mut groups = getgrouplist(&CString::new(name)?, group)?;
    groups.extend(more_groups.iter().filter_map(|name| gid_of(name)));
    become_user(owner, group, &groups)
}

/// Gives up the rights of root permanently, in all threads.
pub(crate) fn become_user(user: Uid, group: Gid, groups: &[Gid]) -> io::Result<()> {
    setgroups(groups)?;
    setgid(group)?;
    Ok(setuid(user)?)
}

/// The group with this name or number.
pub(crate) fn gid_of(name: &str) -> Option<Gid> {
    name.parse().ok().map(Gid::from_raw).or_else(|| Some(Group::from_name(name).ok()??.gid))
}

/// The first link on the way to `path` that a user can have planted, other than root and the user of this process.
pub(crate) fn foreign_link(path: &Path) -> Option<PathBuf> {
    walk(path).ok().filter(|(_, meta)| meta.is_symlink()).map(|(link, _)| link)
}

/// The owner of a [`foreign_link`] counts in place of the owner of its target, because that user has chosen the target.
fn owner_of(directory: &Path) -> io::Result<(Uid, Gid)> {
    walk(directory).map(|(_, meta)| (Uid::from_raw(meta.uid()), Gid::from_raw(meta.gid())))
}

/// Follows `path` to its end, or to a [`foreign_link`].
fn walk(path: &Path) -> io::Result<(PathBuf, Metadata)> {
    let (mut at, mut rest, mut links) = (PathBuf::from("/"), std::path::absolute(path)?, 0);
    let mut meta = fs::symlink_metadata(&at)?;
    while let Some(name) = rest.iter().next() {
        let next = at.join(name);
        rest = rest.iter().skip(1).collect();
        match fs::symlink_metadata(&next)? {
            found if !found.is_symlink() => (at, meta) = (next, found),
            link if is_foreign(&link, &meta) => return Ok((next, link)),
            _ if links == MOST_LINKS => return Err(Errno::ELOOP.into()),
            _ => (rest, links) = (fs::read_link(&next)?.join(rest), links + 1),
        }
    }
    Ok((at, meta))
}

/// In a `directory` that only root can change, root has chosen the link, whatever its owner.
fn is_foreign(link: &Metadata, directory: &Metadata) -> bool {
    let is_closed = directory.uid() == 0 && directory.mode() & 0o022 == 0;
    !is_closed && link.uid() != 0 && link.uid() != geteuid().as_raw()
}

/// While it exists, this thread of root accesses files as another user.
struct FileUser {
    own_group: Gid,
}

impl FileUser {
    /// `None` if this thread has given up the rights of root already. Both system calls return the former id and report
    /// no error. They fail only without `CAP_SETUID`, as for a service that runs as root, which needs no other user.
    fn of(directory: &Path) -> io::Result<Option<FileUser>> {
        let no_user = Uid::from_raw(u32::MAX);
        if !setfsuid(no_user).is_root() {
            return Ok(None);
        }
        let (user, group) = owner_of(directory)?;
        let own_group = setfsgid(group);
        setfsuid(user);
        Ok(Some(FileUser { own_group }))
    }
}

impl Drop for FileUser {
    fn drop(&mut self) {
        setfsuid(Uid::from_raw(0));
        setfsgid(self.own_group);
    }
}
