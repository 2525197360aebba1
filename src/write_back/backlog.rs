//! The partitions of a log directory that wait for a sync, the oldest first.
//!
//! Effects: through `changes` and `partition`, watches the directory, and keeps files in it open.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};

use crate::model::Moment;

use super::changes::Changes;
use super::pace::BATCH;
use super::partition::{Partition, Unsynced};

/// One time on both clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Time {
    pub moment: Moment,
    /// Since 1970.
    pub millis: u64,
}

pub(super) struct Backlog {
    log_dir: PathBuf,
    pub changes: Changes,
    /// Each with a time before its oldest unsynced record. The first look cannot know one.
    waiting: VecDeque<(String, Option<Time>)>,
    /// Those in `waiting`.
    names: BTreeSet<String>,
    partitions: BTreeMap<String, Partition>,
    last_look: Option<Time>,
}

impl Backlog {
    pub(super) fn new(log_dir: &Path, most_watches: usize) -> Backlog {
        Backlog {
            log_dir: log_dir.to_owned(),
            changes: Changes::new(log_dir, most_watches),
            waiting: VecDeque::new(),
            names: BTreeSet::new(),
            partitions: BTreeMap::new(),
            last_look: None,
        }
    }

    /// Adds the partitions that have changed before `now`.
    pub(super) fn look(&mut self, now: Time) -> io::Result<()> {
        for name in self.changes.take()? {
            if self.names.insert(name.clone()) {
                self.waiting.push_back((name, self.last_look));
            }
        }
        self.last_look = Some(now);
        Ok(())
    }

    /// Nothing has changed until shortly before `now`. That is not exact enough for the mark, which keeps the last look.
    pub(super) fn note_idle_until(&mut self, now: Moment) {
        if let Some(look) = &mut self.last_look {
            look.moment = now;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// All records from before this time are synced, if the batches were.
    pub(super) fn synced_before(&self) -> Option<Time> {
        self.waiting.front().map_or(self.last_look, |(_, since)| *since)
    }

    /// The next partitions with new records, by name. If the caller fails to sync them, it must drop the backlog.
    pub(super) fn next_batch(&mut self) -> io::Result<Vec<(String, Unsynced)>> {
        let mut batch = Vec::new();
        while batch.len() < BATCH
            && let Some((name, _)) = self.waiting.pop_front()
        {
            self.names.remove(&name);
            self.changes.watch(&name);
            let (partition, unsynced) = Partition::look(&self.log_dir.join(&name), self.partitions.remove(&name))?;
            self.partitions.extend(partition.map(|it| (name.clone(), it)));
            if !unsynced.files.is_empty() {
                batch.push((name, unsynced));
            }
        }
        Ok(batch)
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods)] // the test is the broker
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_partition_that_has_waited_longest_is_next_and_holds_the_mark() {
        let dir = tempfile::tempdir().unwrap();
        let mut backlog = Backlog::new(dir.path(), 100);
        let mut round = |millis: u64| {
            for partition in (10..30).map(|index| dir.path().join(format!("a-{index}"))) {
                fs::create_dir_all(&partition).unwrap();
                fs::write(partition.join("0.log"), "x".repeat(millis as usize)).unwrap();
            }
            backlog.look(Time { moment: Moment::ZERO, millis }).unwrap();
            let first = backlog.next_batch().unwrap().remove(0).0;
            format!("{first} {:?}", backlog.synced_before().map(|it| it.millis))
        };
        let expected = ["a-10 None", "a-18 None", "a-26 Some(1)", "a-14 Some(2)", "a-22 Some(3)"];
        assert_eq!([1, 2, 3, 4, 5].map(&mut round), expected);
    }
}
