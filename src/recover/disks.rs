//! Reads which replicas the log directories of this node's stopped broker have, and where each begins and ends. That
//! takes a few small reads for each, however large it is.
//!
//! Effects: reads files, on one thread for each log directory.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread;

use crate::checks::start_facts::METADATA_LOG;
use crate::config::Config;
use crate::jvm::{running_roles, started};
use crate::machine::capped;
use crate::machine::host::{self, HostRoot};
use crate::model::{DirectoryId, PartitionId, Role};
use crate::plan::properties;
use crate::start_guard::copies::{LogEnd, partition_name, partition_of};
use crate::start_guard::disks::{HIGH_WATERMARKS, checkpoint, high_watermarks};
use crate::start_guard::segments;
use crate::start_guard::tails;

use super::offsets::Expected;
use super::rebuild::{BrokerDisks, Replica, Served};
use super::retention::Extent;

/// Empty on a node without a broker. The error is why a part of the disks is unknown. Blocks.
pub(super) fn of_node(config: &Config) -> Result<BrokerDisks, String> {
    let release = host::facts(config, &HostRoot::machine()).ok().and_then(|facts| facts.kafka.kafka);
    if !config.this_node().roles.kafka {
        return Ok(BrokerDisks { release, ..BrokerDisks::default() });
    }
    if running_roles(&config.paths.state_dir).contains(&Role::Kafka) {
        return Err("its broker runs: stop kafka-node there".to_owned());
    }
    // The broker keeps a directory that was taken out of the configuration, until that is drained.
    let last = started::last_log_dirs(config).into_iter().filter(|directory| directory.is_dir());
    let mut directories: Vec<PathBuf> = config.kafka.log_dirs.iter().cloned().chain(last).collect();
    let mut seen = BTreeSet::new();
    directories.retain(|directory| seen.insert(directory.clone()));
    let mut all = read(&directories)?;
    // A broker that has crashed while it created a partition has not stored the id yet.
    all.replicas.retain(|it| it.topic_id.is_some() || it.end != LogEnd::EMPTY || !config.uses_controllers());
    Ok(BrokerDisks { release, ..all })
}

/// The records that this node's broker has known as acknowledged. It may run. Blocks.
pub(super) fn acknowledged(config: &Config) -> Vec<Expected> {
    if !config.this_node().roles.kafka {
        return Vec::new();
    }
    let mut expected = Vec::new();
    for directory in &config.kafka.log_dirs {
        for (partition, end) in high_watermarks(directory) {
            // Kafka does not rewrite the checkpoint when the last replica has left.
            if directory.join(partition_name(&partition)).is_dir() {
                expected.push(Expected { partition, first: None, end });
            }
        }
    }
    expected
}

fn read(directories: &[PathBuf]) -> Result<BrokerDisks, String> {
    let each: Vec<io::Result<BrokerDisks>> = thread::scope(|scope| {
        let threads: Vec<_> = directories.iter().map(|directory| scope.spawn(|| of_directory(directory))).collect();
        threads.into_iter().map(|it| it.join().unwrap_or_else(|_| Err(ErrorKind::Other.into()))).collect()
    });
    let mut all = BrokerDisks::default();
    for (directory, found) in directories.iter().zip(each) {
        let found = found.map_err(|error| {
            format!("cannot read {}: {error}; a disk that is dead needs an empty one in its place", directory.display())
        })?;
        all.cluster_ids.extend(found.cluster_ids);
        all.replicas.extend(found.replicas);
        all.strays += found.strays;
        all.last_run = all.last_run.max(found.last_run);
    }
    Ok(all)
}

fn of_directory(directory: &Path) -> io::Result<BrokerDisks> {
    let mut found = BrokerDisks::default();
    found.cluster_ids.extend(value_in(&directory.join("meta.properties"), "cluster.id")?);
    let acknowledged = high_watermarks(directory);
    let starts = checkpoint(&directory.join("log-start-offset-checkpoint"));
    let written = fs::metadata(directory.join(HIGH_WATERMARKS));
    found.last_run = written.map_or(0, |file| u64::try_from(file.mtime()).unwrap_or(0));
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let Some(name) = path.file_name().and_then(|name| name.to_str()).filter(|_| path.is_dir()) else { continue };
        found.strays += usize::from(name.ends_with("-stray"));
        if name != METADATA_LOG
            && let Some(partition) = partition_of(name)
        {
            let listed = Listed {
                at: (!acknowledged.is_empty()).then_some(found.last_run),
                acknowledged: acknowledged.get(&partition).copied(),
                start: starts.get(&partition).copied(),
            };
            let named = |error: io::Error| io::Error::new(error.kind(), format!("{name}: {error}"));
            found.replicas.push(replica(&path, partition, listed).map_err(named)?);
        }
    }
    Ok(found)
}

/// What the checkpoints of a log directory say of one replica.
#[derive(Clone, Copy)]
struct Listed {
    /// When the high watermarks were written, if there are any.
    at: Option<u64>,
    acknowledged: Option<i64>,
    /// Kafka lists it for a tiered log, and for one that begins within a segment.
    start: Option<i64>,
}

fn replica(path: &Path, (topic, index): PartitionId, listed: Listed) -> io::Result<Replica> {
    let id = value_in(&path.join("partition.metadata"), "topic_id")?;
    let end = match segments::log_end(path) {
        // A damaged batch, or the format before Kafka 0.11. Without an epoch, the offsets rank the replicas.
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            let acknowledged = LogEnd { offset: listed.acknowledged.unwrap_or(0), ..LogEnd::EMPTY };
            segments::end_before_damage(path).unwrap_or(acknowledged)
        }
        end => end?,
    };
    let (oldest, bytes) = segments::beginning_and_size(path)?;
    let topic_id = id.filter(|id| DirectoryId::parse(id).is_some());
    let files = segments::segments(path)?;
    let local = files.first().map_or(0, |segment| segment.first_offset);
    // Kafka cuts this list whenever the log's first offset rises, and writes its checkpoint only once a minute.
    let epochs = tails::epochs(path);
    let first_known = epochs.first().map(|(_, offset)| *offset).max(listed.start);
    let mut from_last = files.iter().rev().filter_map(|segment| fs::metadata(&segment.path).ok());
    let written_at = from_last.find(|file| file.len() > 0).and_then(|file| u64::try_from(file.mtime()).ok());
    let changed_at = written_at.unwrap_or(u64::try_from(fs::metadata(path)?.mtime()).unwrap_or(0));
    let served = match (listed.at, listed.acknowledged) {
        (Some(time), Some(_)) => Served::Until(time),
        (Some(time), None) if time > changed_at + 1 => Served::No,
        (Some(_) | None, _) => Served::Unknown,
    };
    Ok(Replica {
        topic,
        index,
        topic_id,
        end,
        extent: Extent { oldest, bytes },
        first: Some(local).max(listed.start),
        first_remote: first_known.filter(|first| *first < local),
        last_epoch: epochs.last().map(|(epoch, _)| *epoch),
        acknowledged: listed.acknowledged,
        written_at,
        served,
    })
}

/// `None` if the file or the key is missing.
fn value_in(file: &Path, key: &str) -> io::Result<Option<String>> {
    let text = match capped::read(file, capped::SHORT) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text?,
    };
    Ok(properties::parse(&text).into_iter().rfind(|(name, _)| name == key).map(|(_, value)| value.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recover::new_epoch::{batches, producer_ids};

    #[test]
    fn each_partition_is_read_and_no_other_directory() {
        let root = tempfile::tempdir().expect("a directory");
        let write = |name: &str, bytes: &[u8]| {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent"))
                .and_then(|()| fs::write(path, bytes))
                .expect("written");
        };
        let batch = |offset, time| batches(offset, 4, time, None, &[producer_ids(0)]).0;
        write("meta.properties", b"version=0\r\ncluster.id=abc\r\n");
        write("replication-offset-checkpoint", b"0\n1\nold 0 77\n");
        write("a-b-2/partition.metadata", b"version: 0\ntopic_id: MkU3OEVBNTcwNTJENDM2Qg");
        write("a-b-2/00000000000000000005.log", &batch(5, 1000));
        write("a-b-2/00000000000000000006.log", &[batch(6, 2000), vec![1; 100]].concat());
        write("a-b-2/leader-epoch-checkpoint", b"0\n2\n4 2\n6 7\n");
        let last = fs::File::open(root.path().join("a-b-2/00000000000000000006.log")).expect("a segment");
        last.set_modified(std::time::UNIX_EPOCH).expect("aged");
        write("old-0/00000000000000000000.log", &[1; 100]);
        write("old-0/partition.metadata", &[0; 43]);
        for other in ["__cluster_metadata-0/x", "t-0.1-stray/x", "t-0.1-delete/x", "t-0.1-future/x", "file-1"] {
            write(other, b"");
        }
        let mut disks = read(&[root.path().to_owned()]).expect("readable");
        disks.replicas.sort_by_key(|replica| replica.topic.clone());
        let [new, old] = &disks.replicas[..] else { panic!("{disks:?}") };
        assert_eq!((disks.strays, &disks.cluster_ids), (1, &BTreeSet::from(["abc".to_owned()])));
        assert_eq!(
            (new.topic.as_str(), new.index, new.topic_id.as_deref()),
            ("a-b", 2, Some("MkU3OEVBNTcwNTJENDM2Qg"))
        );
        assert_eq!((new.first, new.first_remote, new.last_epoch), (Some(5), Some(2), Some(6)));
        assert_eq!((new.served, old.served, old.first_remote), (Served::No, Served::Until(disks.last_run), None));
        assert_eq!(new.end, LogEnd { epoch: 4, offset: 7 });
        assert_eq!(new.extent, Extent { oldest: Some(1000), bytes: batch(0, 0).len() as u64 * 2 + 100 });
        assert_eq!((old.end.offset, old.extent.oldest, &old.topic_id), (77, Some(0), &None));
        assert!(read(&[root.path().join("gone")]).is_err_and(|error| error.contains("/gone")));
    }
}
