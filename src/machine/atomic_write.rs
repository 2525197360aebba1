//! Writes files so that a reader sees the old text or the new one, and never a part.
//!
//! Any command may come upon a file of the service. So root writes with the rights of the directory's `owner`, except
//! in the functions that say otherwise.
//!
//! Effects: writes, renames and removes files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use xattr::FileExt;

use super::capped;
use super::owner::{as_owner_of, directory_of};

/// The events that a finished write survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// A crash of this process. Sufficient for files that are written again before each start.
    Process,
    PowerCut,
}

/// Writes `path` with a temporary file beside it and a rename, so that readers see either the old or the new text, even
/// if the disk is full. A file that already has this text is not rewritten, so that a full disk does not prevent a
/// start with an unchanged configuration.
///
/// # Errors
/// The reason why the old text is still there.
pub fn write_whole(path: &Path, text: &[u8], mode: u32, durability: Durability) -> io::Result<()> {
    as_owner_of(directory_of(path), || write_as_caller(path, text, mode, durability))
}

/// As [`write_whole`], for a file that is not the service's, and must belong to the user of this process in any
/// directory.
pub fn write_as_caller(path: &Path, text: &[u8], mode: u32, durability: Durability) -> io::Result<()> {
    if durability == Durability::Process && capped::read(path, text.len() as u64).is_ok_and(|present| present == text) {
        // Restore the mode if an operator changed it. If that is impossible (a link, a file of another user), replace
        // the file.
        if restore_mode(path, mode).is_ok_and(|is_file| is_file) {
            return Ok(());
        }
    }
    replace(path, durability, |temporary| write_new(temporary, text, mode, durability).map(drop))
}

/// As [`write_whole`], with the content of the file `from`, which may be larger than the memory.
pub fn copy_whole(from: &Path, to: &Path, mode: u32) -> io::Result<()> {
    let copy = |temporary: &Path| {
        let mut file = write_new(temporary, b"", mode, Durability::Process)?;
        io::copy(&mut File::open(from)?, &mut file)?;
        file.sync_all()
    };
    as_owner_of(directory_of(to), || replace(to, Durability::PowerCut, copy))
}

/// As [`write_as_caller`], for a file that belongs to an operator. It keeps its owner, group, mode, ACL and SELinux
/// label, and a link to it stays a link.
pub fn edit_whole(path: &Path, text: &[u8]) -> io::Result<()> {
    let path = fs::canonicalize(path)?;
    let old = fs::metadata(&path)?;
    replace(&path, Durability::PowerCut, |temporary| {
        // The text may contain secrets.
        let file = write_new(temporary, text, 0o600, Durability::Process)?;
        fchown(&file, Some(old.uid()), Some(old.gid()))?;
        file.set_permissions(old.permissions())?;
        copy_attributes(&path, &file);
        file.sync_all()
    })
}

/// A file system may have no attributes, and a user may lack the right to set one. The new text matters more.
fn copy_attributes(from: &Path, to: &File) {
    // These two describe the old text.
    let is_kept = |name: &OsString| name != "security.ima" && name != "security.evm";
    for name in xattr::list(from).into_iter().flatten().filter(is_kept) {
        if let Ok(Some(value)) = xattr::get(from, &name) {
            let _ = to.set_xattr(&name, &value);
        }
    }
}

/// Writes a file if it does not exist, by a hard link to a finished temporary file. link(2) fails if the name exists,
/// like O_EXCL, and a power cut leaves either the complete file or none, never an empty one. The file belongs to the
/// user of this process.
pub fn create_whole(path: &Path, text: &[u8], mode: u32) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok() {
        return Ok(());
    }
    let temporary = temporary_path(path)?;
    let linked = write_new(&temporary, text, mode, Durability::PowerCut).and_then(|_| fs::hard_link(&temporary, path));
    match linked.and(fs::remove_file(&temporary)).and_then(|()| sync_directory(path)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// Removes a file if it exists, so that it does not return after a power cut.
pub fn remove_whole(path: &Path) -> io::Result<()> {
    match as_owner_of(directory_of(path), || fs::remove_file(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_directory(path)),
    }
}

/// Replaces `path` by the temporary file that `write` creates.
fn replace(path: &Path, durability: Durability, write: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let temporary = temporary_path(path)?;
    let written = write(&temporary).and_then(|()| fs::rename(&temporary, path));
    if written.is_err() {
        // Return the first error; a failure to remove the incomplete temporary file does not matter.
        let _ = fs::remove_file(&temporary);
        return written;
    }
    if durability == Durability::PowerCut { sync_directory(path) } else { Ok(()) }
}

/// Sets the mode of a regular file. Returns `false` if the path is not a regular file.
fn restore_mode(path: &Path, mode: u32) -> io::Result<bool> {
    let present = fs::symlink_metadata(path)?;
    if present.is_file() && present.permissions().mode() & 0o7777 != mode {
        fs::set_permissions(path, Permissions::from_mode(mode))?;
    }
    Ok(present.is_file())
}

fn write_new(path: &Path, text: &[u8], mode: u32, durability: Durability) -> io::Result<File> {
    // Remove the leftover of a run that died during a write. This also avoids following a link that another user
    // created under this name.
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(text)?;
    if durability == Durability::PowerCut {
        file.sync_all()?;
    }
    Ok(file)
}

/// Name of the temporary file. It is in the same directory, because a rename cannot cross file systems.
fn temporary_path(path: &Path) -> io::Result<PathBuf> {
    let name =
        path.file_name().ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "the path has no file name"))?;
    let mut hidden = OsString::from(".");
    hidden.push(name);
    hidden.push(".new");
    Ok(path.with_file_name(hidden))
}

fn sync_directory(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => File::open(parent)?.sync_all(),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_atomically_despite_a_leftover_temporary_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("server.properties");
        fs::write(dir.path().join(".server.properties.new"), "half").expect("leftover");
        write_whole(&path, b"first", 0o600, Durability::Process).expect("first");
        write_whole(&path, b"second", 0o640, Durability::PowerCut).expect("second");
        assert_eq!(fs::read(&path).expect("text"), b"second");
        assert_eq!(fs::read_dir(dir.path()).expect("entries").count(), 1);
    }

    #[test]
    fn a_copy_replaces_a_file_only_if_its_source_can_be_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let [from, to] = ["from", "to"].map(|name| dir.path().join(name));
        fs::write(&to, "old").expect("written");
        assert!(copy_whole(&from, &to, 0o640).is_err());
        assert_eq!(fs::read(&to).expect("text"), b"old");
        fs::write(&from, "new").expect("written");
        copy_whole(&from, &to, 0o640).expect("copied");
        assert_eq!(fs::read(&to).expect("text"), b"new");
    }
}
