//! Files in a data directory that prevent the service from starting: damage by a full disk or a power failure, and
//! files of another user. `start_facts` and `surroundings` call it.
//!
//! Effects: reads names, permissions and the content of small files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::unistd::{AccessFlags, access};

use crate::machine::Fact;
use crate::machine::deadline::Deadline;
use crate::model::Role;

use super::Defect;

/// Maximum number of files that are examined, and the time limit for it: a broker can have a million files.
const FILES: usize = 100_000;
const TIME_LIMIT: Duration = Duration::from_millis(500);
/// Maximum number of paths that are reported for each problem.
const REPORTED: usize = 20;
/// Length in bytes of the `FileHeader` of a transaction log: magic, version and database id (ZooKeeper 3.4 to 3.9).
const LOG_HEADER: usize = 16;
/// Kafka's checkpoint files in a log directory.
pub(crate) const CHECKPOINTS: [&str; 4] = [
    "cleaner-offset-checkpoint",
    "log-start-offset-checkpoint",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
];

/// The file of a partition with the id of its topic, since Kafka 2.8.
const TOPIC_ID: &str = "partition.metadata";

/// A file or directory that the service opens.
pub(crate) struct DataFile {
    pub path: PathBuf,
    /// Whether the service writes to it. Kafka and ZooKeeper never write to the other files: they replace them with a
    /// new file.
    pub is_written: bool,
}

/// Files that the current user cannot open as the service does, and damaged checkpoint files of Kafka.
pub(crate) fn file_defects(path: &Path, role: Role) -> Vec<(Defect, Vec<PathBuf>)> {
    // After a clean shutdown, all checkpoints are complete.
    let crashed = !path.join(".kafka_cleanshutdown").exists();
    let (mut denied, mut damaged, mut erased) = (Vec::new(), Vec::new(), Vec::new());
    for DataFile { path, is_written } in opened_files(path, role) {
        let needed = if is_written { AccessFlags::R_OK | AccessFlags::W_OK } else { AccessFlags::R_OK };
        // A running service deletes old files.
        if access(&path, needed).is_err_and(|error| error != Errno::ENOENT) {
            denied.push(path);
        } else if crashed && name(&path).ends_with("-checkpoint") && has_zeros(&path) {
            damaged.push(path);
        } else if crashed && name(&path) == TOPIC_ID && erased.len() < REPORTED && lacks_topic_id(&path) {
            erased.push(path);
        }
        if denied.len().max(damaged.len()) == REPORTED {
            break;
        }
    }
    denied.sort();
    damaged.sort();
    erased.sort();
    // ZooKeeper's start reads only its last snapshot and the logs after it (`ZooKeeperFiles::unreadable`).
    let (later, denied) =
        denied.into_iter().partition(|path| ["log", "snapshot"].iter().any(|it| zxid(name(path), it).is_some()));
    vec![
        (Defect::Denied, denied),
        (Defect::DeniedLater, later),
        (Defect::DamagedCheckpoint, damaged),
        (Defect::ErasedTopicId, erased),
    ]
}

/// The files of the service in its data directory, as many as the limits allow. Other files, such as an operator's
/// notes, do not matter.
pub(crate) fn opened_files(path: &Path, role: Role) -> impl Iterator<Item = DataFile> {
    let files = entries(path).unwrap_or_default().into_iter().flat_map(move |path| {
        let is_directory = match role {
            Role::ZooKeeper => name(&path) == "version-2",
            Role::Controller | Role::Kafka => is_partition(name(&path)),
        };
        let within = if is_directory { entries(&path).unwrap_or_default() } else { Vec::new() };
        let within = within.into_iter().map(|path| (is_written_within(name(&path)), path));
        let entry = (if is_directory { Some(true) } else { is_written(name(&path)) }, path);
        [entry].into_iter().chain(within)
    });
    let files = files.filter_map(|(is_written, path)| Some(DataFile { path, is_written: is_written? }));
    let deadline = Deadline::after(TIME_LIMIT);
    files.take(FILES).take_while(move |_| !deadline.is_over())
}

/// Whether the service writes to a file in its data directory; `None` if it does not open the file.
fn is_written(name: &str) -> Option<bool> {
    let is_written = name == ".lock";
    let is_read = name == "meta.properties" || CHECKPOINTS.contains(&name);
    (is_written || is_read).then_some(is_written)
}

/// The same for a file in the directory of a partition, or in ZooKeeper's `version-2`. Kafka opens every segment for
/// writing, and fails at the first one that it cannot open. ZooKeeper truncates a transaction log if the leader does
/// not have its last transactions.
fn is_written_within(name: &str) -> Option<bool> {
    let is_segment =
        name.starts_with(|c: char| c.is_ascii_digit()) && (name.ends_with(".log") || name.ends_with("index"));
    let is_written = is_segment || name.starts_with("log.");
    let is_read = [TOPIC_ID, "leader-epoch-checkpoint"].contains(&name)
        || name.starts_with("snapshot.")
        || name.ends_with("Epoch");
    (is_written || is_read).then_some(is_written)
}

/// Whether the file contains a zero byte. Kafka writes text, but a power failure can leave zeros in its place.
fn has_zeros(path: &Path) -> bool {
    fs::read(path).is_ok_and(|bytes| bytes.contains(&0))
}

/// Kafka renames the file into its place, so a broker that runs never shows half of it.
fn lacks_topic_id(path: &Path) -> bool {
    fs::read(path).is_ok_and(|bytes| !String::from_utf8_lossy(&bytes).contains("topic_id:"))
}

/// The entries of a directory; none if it does not exist, or was just deleted.
pub(crate) fn entries(path: &Path) -> Fact<Vec<PathBuf>> {
    match fs::read_dir(path) {
        Ok(entries) => Ok(entries.flatten().map(|entry| entry.path()).collect()),
        Err(error) if [ErrorKind::NotFound, ErrorKind::NotADirectory].contains(&error.kind()) => Ok(Vec::new()),
        Err(error) => Err(format!("{}: {error}", path.display())),
    }
}

pub(crate) fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Kafka names the directory of a partition topic-number.
pub(crate) fn is_partition(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

/// Files with the epoch of a ZooKeeper server that do not begin with a number. A server of a quorum exits when it reads
/// one, but creates a missing one (`QuorumPeer.loadDataBase`, 3.5.8 to 3.9).
pub(crate) fn damaged_epochs(path: &Path) -> Vec<PathBuf> {
    let files = ["acceptedEpoch", "currentEpoch"].map(|name| path.join("version-2").join(name));
    let is_damaged = |path: &PathBuf| {
        let epoch = |text: Vec<u8>| String::from_utf8_lossy(&text).lines().next()?.parse::<i64>().ok();
        fs::read(path).is_ok_and(|text| epoch(text).is_none())
    };
    files.into_iter().filter(is_damaged).collect()
}

/// Directories in a log directory that are not partitions, such as `lost+found`. The broker exits if it finds one, even
/// if it has other log directories (`Log.parseTopicPartitionName`, Kafka 2.6 to 4.4).
pub(crate) fn not_partitions(path: &Path) -> Vec<PathBuf> {
    let mut found = entries(path).unwrap_or_default();
    found.retain(|path| !kafka_accepts(name(path)) && path.is_dir());
    found.sort();
    found.truncate(REPORTED);
    found
}

/// Whether Kafka treats a directory of this name as a partition, or ignores it.
pub(crate) fn kafka_accepts(name: &str) -> bool {
    const CHANGING: [&str; 3] = ["-delete", "-future", "-stray"];
    // `topic-0.UNIQUEID-delete`: a partition that is being deleted or moved.
    let whole = match CHANGING.iter().any(|end| name.ends_with(end)) {
        true => name.rsplit_once('.').map_or("", |(partition, _)| partition),
        false => name,
    };
    // The second name is the directory of tiered storage (`RemoteIndexCache.DIR_NAME`).
    whole.rsplit_once('-').is_some_and(|(topic, number)| !topic.is_empty() && number.parse::<i32>().is_ok())
        || name == "remote-log-index-cache"
}

/// Snapshots and transaction logs of a ZooKeeper server.
#[derive(Debug)]
pub(crate) struct ZooKeeperFiles {
    /// Each with the zxid of the last transaction in it.
    snapshots: Vec<(u64, PathBuf)>,
    /// Each with the zxid of the first transaction in it.
    logs: Vec<(u64, PathBuf)>,
}

impl ZooKeeperFiles {
    /// Finds the files in `data_dir` and `data_log_dir`, which are the same directory by default.
    pub(crate) fn read(data_dir: &Path, data_log_dir: &Path) -> ZooKeeperFiles {
        let numbered = |directory: &Path, kind: &str| {
            let number = |path: PathBuf| Some((zxid(name(&path), kind)?, path));
            let files = entries(&directory.join("version-2")).unwrap_or_default();
            let mut found: Vec<_> = files.into_iter().filter_map(number).collect();
            found.sort();
            found
        };
        ZooKeeperFiles { snapshots: numbered(data_dir, "snapshot"), logs: numbered(data_log_dir, "log") }
    }

    /// An incomplete snapshot that all transaction logs build on. ZooKeeper skips it, loads the snapshot before it, and
    /// does not notice that the transactions in between are missing. The very first snapshot, `snapshot.0`, does not
    /// count, because it is empty.
    pub(crate) fn lost_snapshot(&self) -> Option<PathBuf> {
        let (first_log, _) = self.logs.first()?;
        let (last, path) = self.snapshots.iter().rfind(|(last, _)| last < first_log && *last > 0)?;
        let covered = self.snapshots.iter().any(|(number, path)| number >= last && is_complete(path));
        (!covered).then(|| path.clone())
    }

    /// Transaction logs without a header that ZooKeeper would open. ZooKeeper exits when it opens one
    /// (`FileTxnIterator`); since 3.9.3 it deletes the last one if that has no byte.
    pub(crate) fn empty_logs(&self) -> (Defect, Vec<PathBuf>) {
        let empty: Vec<_> = self.opened_logs().filter(|path| has_no_header(path)).take(REPORTED).cloned().collect();
        let is_last = matches!((empty.as_slice(), self.logs.last()), ([only], Some((_, last)))
            if only == last && fs::metadata(last).is_ok_and(|meta| meta.len() == 0));
        (if is_last { Defect::EmptyLastLog } else { Defect::EmptyLog }, empty)
    }

    /// The files that a start reads, but the current user may not.
    pub(crate) fn unreadable(&self) -> Vec<PathBuf> {
        let read = self.loaded_snapshot().map(|(_, path)| path).into_iter().chain(self.opened_logs());
        read.filter(|path| access(*path, AccessFlags::R_OK) == Err(Errno::EACCES)).take(REPORTED).cloned().collect()
    }

    /// Whether there is a snapshot, but no log.
    pub(crate) fn has_only_snapshots(&self) -> bool {
        self.logs.is_empty() && !self.snapshots.is_empty()
    }

    fn loaded_snapshot(&self) -> Option<&(u64, PathBuf)> {
        self.snapshots.iter().rfind(|(_, path)| is_complete(path))
    }

    /// ZooKeeper opens the last log that begins before the end of its snapshot, and all later logs.
    fn opened_logs(&self) -> impl Iterator<Item = &PathBuf> {
        let snapshot = self.loaded_snapshot().map_or(0, |(last, _)| *last);
        let first = self.logs.iter().rfind(|(first, _)| *first <= snapshot).map_or(0, |(first, _)| *first);
        self.logs.iter().filter(move |(number, _)| *number >= first).map(|(_, path)| path)
    }
}

/// The zxid in a file name: `snapshot.1f`, and since 3.6 also `snapshot.1f.gz` and `snapshot.1f.snappy`
/// (`Util.getZxidFromName`).
fn zxid(name: &str, kind: &str) -> Option<u64> {
    let mut parts = name.split('.');
    (parts.next() == Some(kind)).then(|| u64::from_str_radix(parts.next()?, 16).ok())?
}

/// Whether ZooKeeper would load this snapshot (`SnapStream.isValidSnapshot`). An unreadable snapshot counts as
/// complete, because no defect is known.
fn is_complete(path: &Path) -> bool {
    let read = |from: SeekFrom, length: usize| {
        let mut file = File::open(path)?;
        file.seek(from)?;
        let mut bytes = Vec::new();
        file.take(length as u64).read_to_end(&mut bytes)?;
        std::io::Result::Ok(bytes)
    };
    if fs::metadata(path).is_ok_and(|meta| meta.len() < 10) {
        return false;
    }
    let (found, expected): (_, &[u8]) = match path.extension().and_then(|end| end.to_str()) {
        Some("gz") => (read(SeekFrom::Start(0), 2), b"\x1f\x8b"),
        Some("snappy") => (read(SeekFrom::Start(0), 8), b"\x82SNAPPY\0"),
        _ => (read(SeekFrom::End(-5), 5), b"\0\0\0\x01/"),
    };
    found.map_or(true, |found| found == expected)
}

/// Whether the file is empty, or has only zeros in place of its header, as a power failure leaves them.
fn has_no_header(path: &Path) -> bool {
    let mut header = Vec::new();
    let read = File::open(path).and_then(|file| file.take(LOG_HEADER as u64).read_to_end(&mut header));
    read.is_ok() && header.iter().all(|byte| *byte == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: &[u8] = b"ZKSN..........\0\0\0\x01/";
    const LOG: &[u8] = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";

    /// A server's directories: the first for snapshots, the second for transaction logs.
    struct Server(tempfile::TempDir, tempfile::TempDir);

    impl Server {
        fn new() -> Server {
            let directory = || {
                let directory = tempfile::tempdir().expect("a directory");
                fs::create_dir(directory.path().join("version-2")).expect("made");
                directory
            };
            Server(directory(), directory())
        }

        fn snapshot(&self, name: &str, content: &[u8]) -> PathBuf {
            let path = self.0.path().join("version-2").join(name);
            fs::write(&path, content).expect("written");
            path
        }

        fn log(&self, name: &str, content: &[u8]) -> PathBuf {
            let path = self.1.path().join("version-2").join(name);
            fs::write(&path, content).expect("written");
            path
        }

        fn files(&self) -> ZooKeeperFiles {
            ZooKeeperFiles::read(self.0.path(), self.1.path())
        }
    }

    #[test]
    fn a_lost_snapshot_is_found_whose_content_no_log_in_data_log_dir_has() {
        for (end, whole) in [("", WHOLE), (".gz", b"\x1f\x8b.........."), (".snappy", b"\x82SNAPPY\0....")] {
            let server = Server::new();
            server.snapshot(&format!("snapshot.3{end}"), whole);
            let lost = server.snapshot(&format!("snapshot.100000009{end}"), b"");
            assert_eq!(server.files().lost_snapshot(), None, "no log builds upon it: everything comes from the leader");
            server.log("log.10000000a", LOG);
            assert_eq!(server.files().lost_snapshot(), Some(lost.clone()), "{end}");
            fs::write(&lost, b"ZKSN....... cut short").expect("written");
            assert_eq!(server.files().lost_snapshot(), Some(lost.clone()), "{end}");
            fs::write(&lost, whole).expect("written");
            assert_eq!(server.files().lost_snapshot(), None, "{end}");
            fs::write(&lost, b"").expect("written");
            server.log("log.100000001", LOG);
            assert_eq!(server.files().lost_snapshot(), None, "the logs have it all");
        }
    }

    #[test]
    fn an_empty_transaction_log_counts_where_zookeeper_would_open_it() {
        let server = Server::new();
        server.log("log.1", b"");
        server.log("log.50", LOG);
        server.snapshot("snapshot.0", WHOLE);
        assert_eq!(server.files().empty_logs().1.len(), 1, "all logs are read after the first snapshot");
        server.snapshot("snapshot.60", WHOLE);
        assert_eq!(server.files().empty_logs().1, [""; 0].map(PathBuf::from), "it is older than the snapshot");
        let empty = server.log("log.61", b"");
        assert_eq!(server.files().empty_logs(), (Defect::EmptyLastLog, vec![empty.clone()]));
        let zeros = server.log("log.70", &[0; 64]);
        assert_eq!(server.files().empty_logs(), (Defect::EmptyLog, vec![empty, zeros]));
    }

    /// Kafka 2.6 and ZooKeeper 3.5.8 write a new file and rename it (`CheckpointFile.write`,
    /// `BrokerMetadataCheckpoint.write`, `AtomicFileOutputStream.close`). So the old file may belong to another user,
    /// as long as the service can read it.
    #[test]
    fn files_that_the_service_replaces_need_no_write_permission() {
        let directory = tempfile::tempdir().expect("a directory");
        let files = ".lock meta.properties recovery-point-offset-checkpoint notes.log my-checkpoint t-0/my.index t-0/0.log t-0/0.index t-0/leader-epoch-checkpoint";
        let of_zookeeper = "myid version-2/log.1 version-2/snapshot.0 version-2/currentEpoch";
        let opened = |role, is_written| {
            let (root, files) = match role {
                Role::ZooKeeper => (directory.path().join("zookeeper"), of_zookeeper),
                Role::Controller | Role::Kafka => (directory.path().join("kafka"), files),
            };
            for path in files.split(' ').map(|file| root.join(file)) {
                fs::create_dir_all(path.parent().expect("a parent")).expect("made");
                fs::write(path, "").expect("written");
            }
            let files = opened_files(&root, role).filter(|file| file.is_written == is_written);
            let mut names: Vec<String> = files.map(|file| name(&file.path).to_owned()).collect();
            names.sort();
            names
        };
        assert_eq!(opened(Role::Kafka, true), [".lock", "0.index", "0.log", "t-0"]);
        let read = ["leader-epoch-checkpoint", "meta.properties", "recovery-point-offset-checkpoint"];
        assert_eq!(opened(Role::Kafka, false), read);
        assert_eq!(opened(Role::ZooKeeper, true), ["log.1", "version-2"]);
        assert_eq!(opened(Role::ZooKeeper, false), ["currentEpoch", "snapshot.0"]);
    }

    #[test]
    fn directories_that_are_not_partitions_are_found() {
        let directory = tempfile::tempdir().expect("a directory");
        let partitions = ["t-0", "a.b-c-12", "t-0.0123abcd-delete", "t-1.0123abcd-future", "__cluster_metadata-0"];
        let others = ["-1", ".snapshot", "backup", "lost+found", "t-0-delete"];
        for name in partitions.iter().chain(&others) {
            fs::create_dir(directory.path().join(name)).expect("made");
        }
        fs::write(directory.path().join("a-note"), "").expect("written");
        assert_eq!(super::not_partitions(directory.path()), others.map(|name| directory.path().join(name)));
    }
}
