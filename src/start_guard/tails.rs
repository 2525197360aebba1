//! Keeps a copy of the records that a replica is about to truncate, below `state_dir/kept`.
//!
//! Each copy is a directory with one segment, which Kafka's `kafka-dump-log.sh` reads. kafka-node never deletes one.
//!
//! Effects: reads log directories, asks the leaders of their partitions, and writes to `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::checks::start_facts::space;
use crate::client::connection::parallel::in_parallel;
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::model::{DirectoryId, GIB, MIB, size};

use super::disks::Inventory;
use super::evidence::{Comparison, LastEpochs, PEER_LIMIT};
use super::patience::Patience;
use super::peers::{self, Peer};
use super::segments;

pub(crate) use super::copies::Tail;

/// The copies leave this much of their disk free, or a tenth of a small one. That is often the system's disk.
const RESERVE: u64 = 2 * GIB;
/// The bytes between two looks at the free space.
const PORTION: u64 = 16 * MIB;

/// Copies the records from this node's disk. Blocks.
pub(super) fn keep_from_disk(tail: &Tail, state_dir: &Path) -> io::Result<()> {
    let directory = tail.directory.as_ref().ok_or(io::ErrorKind::NotFound)?;
    let Some(mut copy) = Copy::begin(tail, state_dir)? else { return Ok(()) };
    segments::read_from(directory, tail.offsets.start, |_, batch| copy.append(&batch).map(|()| true))?;
    copy.finish()
}

/// A copy that is being written. It gets its name when it is whole, and is removed otherwise.
pub(crate) struct Copy {
    file: File,
    unfinished: PathBuf,
    place: PathBuf,
    /// What may be written before the next look at the free space.
    allowance: u64,
}

impl Copy {
    /// `None` if the copy exists.
    pub(crate) fn begin(tail: &Tail, state_dir: &Path) -> io::Result<Option<Copy>> {
        let place = tail.place(state_dir);
        if place.exists() {
            return Ok(None);
        }
        let unfinished = PathBuf::from(format!("{}.unfinished", place.display()));
        DirBuilder::new().recursive(true).mode(0o750).create(&unfinished)?;
        let file = File::create(unfinished.join(format!("{:020}.log", tail.offsets.start)))?;
        Ok(Some(Copy { file, unfinished, place, allowance: 0 }))
    }

    pub(crate) fn append(&mut self, batch: &[u8]) -> io::Result<()> {
        let bytes = batch.len() as u64;
        if bytes > self.allowance {
            let room = space(&self.unfinished).map_or(0, |it| it.free.saturating_sub(RESERVE.min(it.total / 10)));
            if bytes > room {
                let text = format!("its disk must keep a tenth or {} free", size(RESERVE));
                return Err(io::Error::new(io::ErrorKind::StorageFull, text));
            }
            self.allowance = room.min(PORTION).max(bytes);
        }
        self.allowance -= bytes;
        self.file.write_all(batch)
    }

    /// The original is truncated next, so the copy must survive a power cut.
    pub(crate) fn finish(self) -> io::Result<()> {
        self.file.sync_all()?;
        File::open(&self.unfinished)?.sync_all()?;
        fs::rename(&self.unfinished, &self.place)?;
        self.place.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
    }
}

impl Drop for Copy {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.unfinished);
    }
}

/// The records that this broker will truncate when it follows the present leaders, if some of them were acknowledged.
/// That happens if a partition got a new leader without this replica, as by `kafka-node recover --lost`.
pub(super) async fn tails_to_truncate(
    config: &Config,
    inventory: &Inventory,
    by_leader: &LastEpochs,
    limit: Duration,
    patience: &mut Patience,
) -> Comparison {
    let own = config.this_node().broker;
    let mut tails = Vec::new();
    let mut unanswered: usize = by_leader.values().map(Vec::len).sum();
    let deadline = patience.deadline.max(Deadline::after(limit));
    let leaders = peers::ask_patiently(config, &by_leader.keys().copied().collect(), limit, patience).await;
    // A dead leader has used up the time of the others.
    let left = deadline.left().max(limit / 2).max(PEER_LIMIT);
    let requests = leaders.into_iter().filter_map(|(leader, peer)| {
        let Peer::Running(mut client) = peer else { return None };
        let asked = by_leader.get(&leader)?.clone();
        Some(async move { Some((client.epoch_ends(&asked, left).await.ok()?, asked)) })
    });
    for (ends, asked) in in_parallel(requests).await.into_iter().flatten().flatten() {
        unanswered -= ends.len().min(asked.len());
        for (partition, (epoch, end)) in ends {
            let Some(directory) = inventory.path(&partition) else { continue };
            let is_last_epoch = asked.contains(&(partition.clone(), epoch));
            let start = if is_last_epoch { end } else { truncation(&epochs(directory), epoch, end) };
            if start >= inventory.high_watermark(&partition) {
                continue;
            }
            // After a power cut the log may end before its high watermark.
            let offsets = start..inventory.end(&partition).map_or(i64::MAX, |end| end.offset);
            if !offsets.is_empty() {
                tails.push(Tail { partition, broker: own, offsets, directory: Some(directory.to_owned()) });
            }
        }
    }
    Comparison { tails, unanswered }
}

/// Where a follower with `epochs` truncates if the leader's log has `epoch` up to `end` (`AbstractFetcherThread`).
fn truncation(epochs: &[(i32, i64)], epoch: i32, end: i64) -> i64 {
    epochs.iter().find(|(own, _)| *own > epoch).map_or(end, |(_, first_offset)| end.min(*first_offset))
}

/// The leader epochs of a replica, each with its first offset.
pub(crate) fn epochs(directory: &Path) -> Vec<(i32, i64)> {
    let text = fs::read_to_string(directory.join("leader-epoch-checkpoint")).unwrap_or_default();
    let entries = text.lines().filter_map(|line| line.split_once(' '));
    entries.filter_map(|(epoch, offset)| Some((epoch.parse().ok()?, offset.parse().ok()?))).collect()
}

/// The id of the topic to which a replica belongs.
pub(super) fn topic_id(directory: &Path) -> Option<DirectoryId> {
    let text = fs::read_to_string(directory.join("partition.metadata")).ok()?;
    DirectoryId::parse(text.lines().find_map(|line| line.strip_prefix("topic_id:"))?.trim())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::BrokerId;
    use crate::start_guard::segments::tests::batch;

    #[test]
    fn a_follower_truncates_where_it_has_an_epoch_that_the_leader_lacks() {
        let own = [(0, 0), (2, 100), (3, 150)];
        assert_eq!([truncation(&own, 0, 120), truncation(&own, 2, 130), truncation(&own, 3, 170)], [100, 130, 170]);
    }

    #[test]
    fn a_tail_is_kept_once_and_an_unfinished_copy_is_removed() {
        let root = tempfile::tempdir().expect("a directory");
        let segment = root.path().join("00000000000000000000.log");
        fs::write(&segment, [batch(0, 0), batch(10, 0), batch(20, 0)].concat()).expect("written");
        let directory = Some(root.path().to_owned());
        let tail = Tail { partition: ("t".to_owned(), 0), broker: BrokerId(2), offsets: 10..30, directory };
        drop(Copy::begin(&tail, root.path()).expect("begun"));
        assert_eq!(fs::read_dir(root.path().join("kept")).expect("a directory").count(), 0);
        keep_from_disk(&tail, root.path()).expect("kept");
        fs::write(&segment, batch(0, 0)).expect("truncated");
        keep_from_disk(&tail, root.path()).expect("nothing to do");
        let kept = fs::read(root.path().join("kept/t-0.broker-2.10-30/00000000000000000010.log")).expect("the copy");
        assert_eq!(kept, [batch(10, 0), batch(20, 0)].concat());
    }
}
