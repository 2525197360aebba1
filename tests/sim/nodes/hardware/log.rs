//! One replica's log. An offset counts bytes, and each leadership has an epoch of its own. So an epoch and an offset
//! name a record, and a week of records needs only the end of each epoch.

use kafka_node_core::start_guard::copies::LogEnd;

use crate::clock::Time;

#[derive(Clone, Default)]
pub struct Log {
    /// Each epoch with the offset at which it ends. Retention leaves them.
    epochs: Vec<(i32, u64)>,
    /// Retention has deleted the records before this offset.
    pub start: u64,
    /// The records from this offset on are only in the page cache.
    pub synced: u64,
    /// When the oldest of those was written.
    pub dirty_since: Option<Time>,
    pub flush: Option<Flush>,
}

/// A write to the disk that is under way.
#[derive(Clone, Copy)]
pub struct Flush {
    pub to: u64,
    pub began: Time,
    /// What is left of its fixed cost.
    pub seek: u64,
}

impl Log {
    pub fn len(&self) -> u64 {
        self.epochs.last().map_or(0, |(_, end)| *end)
    }

    pub fn end(&self) -> LogEnd {
        self.epochs.last().map_or(LogEnd::EMPTY, |&(epoch, end)| LogEnd { epoch, offset: end as i64 })
    }

    pub fn size(&self) -> u64 {
        self.len() - self.start
    }

    pub fn dirty(&self) -> u64 {
        self.len() - self.synced
    }

    /// Where its records of `epoch` end; 0 if it has none.
    pub fn end_of(&self, epoch: i32) -> u64 {
        self.epochs.iter().rev().find(|(it, _)| *it == epoch).map_or(0, |(_, end)| *end)
    }

    /// The offset up to which both logs have the same records.
    pub fn common(&self, other: &Log) -> u64 {
        let shared = self.epochs.iter().rev().map(|&(epoch, end)| end.min(other.end_of(epoch)));
        shared.into_iter().find(|end| *end > 0).unwrap_or(0)
    }

    pub fn append(&mut self, now: Time, epoch: i32, bytes: u64) {
        let end = self.len() + bytes;
        match self.epochs.last_mut() {
            Some(last) if last.0 == epoch => last.1 = end,
            _ => self.epochs.push((epoch, end)),
        }
        self.dirty_since.get_or_insert(now);
    }

    /// Copies the records of `leader` up to the offset `to`. This log must have no other records than the leader.
    pub fn copy(&mut self, now: Time, leader: &Log, to: u64) {
        let first = leader.epochs.partition_point(|(_, end)| *end <= self.len());
        for &(epoch, end) in &leader.epochs[first..] {
            if self.len() < to {
                self.append(now, epoch, end.min(to) - self.len());
            }
        }
    }

    pub fn truncate(&mut self, to: u64) {
        let kept = if to == 0 { 0 } else { self.epochs.partition_point(|(_, end)| *end < to) + 1 };
        self.epochs.truncate(kept);
        if let Some((_, end)) = self.epochs.last_mut() {
            *end = to.min(*end);
        }
        self.start = self.start.min(to);
        self.flush = None;
        self.note_synced(self.synced.min(to));
    }

    /// The pages of a deleted file are never written.
    pub fn delete_before(&mut self, offset: u64) {
        self.start = offset;
        self.note_synced(self.synced.max(offset));
    }

    pub fn note_synced(&mut self, offset: u64) {
        self.synced = offset;
        if let Some(flush) = self.flush.take_if(|flush| flush.to <= offset) {
            self.dirty_since = Some(flush.began);
        }
        if self.dirty() == 0 {
            self.dirty_since = None;
        }
    }
}
