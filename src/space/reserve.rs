//! The reserve of a file system: an allocated file in one of its data directories, and some empty ones for their inodes.
//! Kafka and ZooKeeper ignore plain files. Truncating the file releases it: that needs neither a block nor an inode,
//! and leaves a mark on the disk itself.
//!
//! Effects: creates, truncates and removes these files; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

pub(crate) use kafka_node_core::space::reserve::{Found, Room};
use kafka_node_core::space::reserve::{SPARE_INODES, Step, released, step};
use nix::fcntl::{FallocateFlags, OFlag, fallocate};

use crate::checks::temporary;
use crate::config::{Config, ReserveSize};
use crate::logs::audit_records;
use crate::machine::deadline::Deadline;
use crate::machine::disks::PROBE_FILE;
use crate::model::Automatic;
use crate::model::Reserve;

const FILE: &str = ".kafka-node-reserve";
/// Until it is allocated, the file has this name. A crash must not leave the mark of a release.
const DRAFT: &str = ".kafka-node-reserve.new";
const RETRY_AFTER: Duration = Duration::from_secs(3600);

/// The directories in which an allocation has failed, and when the next one is due.
static FAILED: Mutex<BTreeMap<PathBuf, Deadline>> = Mutex::new(BTreeMap::new());

/// Makes or removes the reserve of the file system with these data `directories`, if that is due. Blocks.
pub(crate) fn maintain(
    config: &Config,
    setting: ReserveSize,
    directories: &[PathBuf],
    room: Room,
    may_create: bool,
) -> Reserve {
    let is_scratch = || config.is_trial() || directories.iter().all(|it| shares_temporary_disk(it));
    let setting = match setting {
        ReserveSize::Auto if is_scratch() => ReserveSize::Off,
        setting => setting,
    };
    maintain_as(setting, directories, room, may_create)
}

fn maintain_as(setting: ReserveSize, directories: &[PathBuf], mut room: Room, may_create: bool) -> Reserve {
    let mut found = find(directories);
    if step(setting, found, room, may_create) != Step::Leave {
        room.free_inodes = directories.iter().find_map(|it| room_of(it).ok()?.free_inodes);
        match step(setting, found, room, may_create) {
            Step::Leave => {}
            Step::Make(bytes) => make(directories, bytes, found),
            Step::Remove => directories.iter().for_each(|it| remove(it)),
        }
        found = find(directories);
    }
    match found {
        Found::Nothing => Reserve::Missing,
        Found::Kept(bytes) => Reserve::Kept(bytes),
        Found::Released => Reserve::Released(released(setting, room.size)),
    }
}

/// Frees the reserve, and marks the disk even if it had none. Blocks.
pub(super) fn release(directories: &[PathBuf]) -> io::Result<()> {
    let mut places = Vec::from_iter(directories.iter().filter(|it| file_in(it).is_some()));
    if places.is_empty() {
        places.push(home(directories).ok_or_else(|| io::Error::other("it has no data of this node"))?);
    }
    directories.iter().for_each(|it| remove_extras(it));
    for directory in places {
        let file = open(directory)?;
        file.set_len(0)?;
        file.sync_all()?;
        File::open(directory)?.sync_all()?;
    }
    Ok(())
}

/// Gives all but `bytes` of the reserve back to Kafka. Blocks.
pub(crate) fn shrink(directories: &[PathBuf], bytes: u64) -> io::Result<()> {
    // An empty file would mark a release.
    let places = Vec::from_iter(directories.iter().filter(|it| file_in(it).is_some_and(|file| file.len() > 0)));
    for directory in &places {
        let file = open(directory)?;
        file.set_len(file.metadata()?.len().min((bytes / places.len() as u64).max(1)))?;
    }
    Ok(())
}

/// Refuses a link, because the caller cuts the file.
fn open(directory: &Path) -> io::Result<File> {
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false).mode(0o640).custom_flags(flags.bits());
    let file = options.open(directory.join(FILE))?;
    if file.metadata()?.nlink() > 1 {
        return Err(io::Error::other(format!("{FILE} is a hard link")));
    }
    Ok(file)
}

pub(crate) fn find(directories: &[PathBuf]) -> Found {
    let files = directories.iter().filter_map(|it| file_in(it));
    // A copy of the file may be sparse.
    let allocated = files.map(|file| (file.len() > 0).then(|| file.len().min(file.blocks() * 512)));
    match allocated.collect::<Option<Vec<u64>>>() {
        None => Found::Released,
        Some(sizes) if sizes.is_empty() => Found::Nothing,
        Some(sizes) => Found::Kept(sizes.iter().sum()),
    }
}

/// When the reserve was made or released, since 1970.
pub(crate) fn changed_at(directories: &[PathBuf]) -> Option<Duration> {
    directories.iter().find_map(|it| file_in(it)?.modified().ok()?.duration_since(UNIX_EPOCH).ok())
}

/// Without the blocks that only root may use.
pub(super) fn room_of(directory: &Path) -> io::Result<Room> {
    let (_, sample) = super::sample::measure(directory)?;
    Ok(Room { size: sample.size, free: sample.free, free_inodes: (sample.inodes > 0).then_some(sample.free_inodes) })
}

fn file_in(directory: &Path) -> Option<fs::Metadata> {
    fs::symlink_metadata(directory.join(FILE)).ok().filter(fs::Metadata::is_file)
}

/// The first directory that a JVM has used. An empty one stays empty: its disk may only not be mounted.
fn home(directories: &[PathBuf]) -> Option<&PathBuf> {
    directories.iter().find(|it| ["meta.properties", "version-2", PROBE_FILE].iter().any(|name| it.join(name).exists()))
}

fn shares_temporary_disk(directory: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|it| it.dev());
    temporary(directory).is_some_and(|above| device(Path::new(above)) == device(directory))
}

fn make(directories: &[PathBuf], bytes: u64, found: Found) {
    let Some(home) = home(directories) else { return };
    let failed = || FAILED.lock().unwrap_or_else(PoisonError::into_inner);
    let is_due = failed().get(home).is_none_or(|retry| retry.is_over());
    if is_due {
        let Err(error) = allocate(home, bytes) else {
            audit_records::acted(
                Automatic::Reserve,
                format!("allocated a reserve of {} in {}", crate::model::size(bytes), home.display()),
            );
            return directories.iter().filter(|it| !is_same(it, home)).for_each(|it| remove(it));
        };
        let _ = fs::remove_file(home.join(DRAFT));
        if failed().insert(home.clone(), Deadline::after(RETRY_AFTER)).is_none() {
            tracing::warn!("failed to allocate [disks] reserve in {}: {error}", home.display());
        }
    }
    // The rescue is over, also on a file system that cannot have a reserve.
    if found == Found::Released {
        directories.iter().for_each(|it| remove(it));
    }
}

fn is_same(one: &Path, other: &Path) -> bool {
    fs::canonicalize(one).ok() == fs::canonicalize(other).ok()
}

fn allocate(directory: &Path, bytes: u64) -> io::Result<()> {
    let create = |path: &Path| OpenOptions::new().write(true).create_new(true).mode(0o640).open(path);
    let draft = directory.join(DRAFT);
    let _ = fs::remove_file(&draft);
    let file = create(&draft)?;
    fallocate(&file, FallocateFlags::empty(), 0, bytes.try_into().map_err(io::Error::other)?)?;
    file.sync_all()?;
    // ZFS reports success, but only sets the length.
    if file.metadata()?.blocks() * 512 < bytes {
        return Err(io::Error::other("the file system does not allocate space in advance"));
    }
    fs::rename(&draft, directory.join(FILE))?;
    spares(directory).for_each(|path| drop(create(&path)));
    Ok(())
}

fn remove(directory: &Path) {
    remove_extras(directory);
    let _ = fs::remove_file(directory.join(FILE));
}

fn remove_extras(directory: &Path) {
    spares(directory).chain([directory.join(DRAFT)]).for_each(|path| drop(fs::remove_file(path)));
}

fn spares(directory: &Path) -> impl Iterator<Item = PathBuf> {
    (0..SPARE_INODES).map(move |number| directory.join(format!("{FILE}.{number:02}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::MIB;

    fn used_directory() -> (tempfile::TempDir, [PathBuf; 1]) {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("meta.properties"), "id").expect("written");
        let paths = [dir.path().to_owned()];
        (dir, paths)
    }

    fn sample(setting: ReserveSize, paths: &[PathBuf], free: u64) -> Reserve {
        maintain_as(setting, paths, Room { size: 100 * MIB, free: free * MIB, free_inodes: None }, true)
    }

    #[test]
    fn a_reserve_is_released_returns_and_is_removed() {
        let (dir, paths) = used_directory();
        let files = || fs::read_dir(dir.path()).expect("entries").count() as u64;
        let setting = ReserveSize::Bytes(MIB);
        assert_eq!((sample(setting, &paths, 90), files()), (Reserve::Kept(MIB), 2 + SPARE_INODES));
        for _ in 0..2 {
            release(&paths).expect("released");
            assert_eq!((sample(setting, &paths, 1), files()), (Reserve::Released(MIB), 2));
        }
        assert_eq!(sample(setting, &paths, 3), Reserve::Kept(MIB));
        assert_eq!((sample(ReserveSize::Off, &paths, 0), files()), (Reserve::Missing, 1));
    }

    #[test]
    fn a_reserve_that_has_shrunk_grows_again_with_ample_room() {
        let (_dir, paths) = used_directory();
        let setting = ReserveSize::Bytes(4 * MIB);
        assert_eq!(sample(setting, &paths, 90), Reserve::Kept(4 * MIB));
        shrink(&paths, MIB).expect("shrunk");
        assert_eq!([10, 90].map(|free| sample(setting, &paths, free)), [MIB, 4 * MIB].map(Reserve::Kept));
    }

    #[test]
    fn a_failed_allocation_is_not_repeated_at_once() {
        let (dir, paths) = used_directory();
        fs::create_dir(dir.path().join(FILE)).expect("created");
        assert_eq!(sample(ReserveSize::Bytes(MIB), &paths, 90), Reserve::Missing);
        fs::remove_dir(dir.path().join(FILE)).expect("removed");
        assert_eq!(sample(ReserveSize::Bytes(MIB), &paths, 90), Reserve::Missing);
        assert_eq!(fs::read_dir(dir.path()).expect("entries").count(), 1);
    }

    #[test]
    fn a_release_follows_no_link() {
        let (dir, paths) = used_directory();
        let [target, link] = ["meta.properties", FILE].map(|name| dir.path().join(name));
        std::os::unix::fs::symlink(&target, &link).expect("a link");
        assert!(release(&paths).is_err());
        fs::remove_file(&link).and_then(|()| fs::hard_link(&target, &link)).expect("a link");
        assert!(release(&paths).is_err());
        assert_eq!(fs::read(target).expect("read"), b"id");
    }
}
