//! What the disks of one machine hold, and how faults change that.

use std::collections::{BTreeMap, BTreeSet};

use kafka_node_core::model::{Intervention, SessionId, Switches};
use kafka_node_core::start_guard::copies::LogEnd;
use kafka_node_core::start_guard::evidence::Known;
use kafka_node_core::supervisor::FoundRun;
use kafka_node_core::write_back::last_run::LastRun;

use crate::clock::Time;
use crate::nodes::kafka::metadata::MetadataLog;
use crate::nodes::schedule::{Damage, Disks};

use super::log::Log;

#[derive(Clone, Default)]
pub struct LogDirectory {
    /// By the index of the partition.
    pub logs: BTreeMap<usize, Log>,
    /// The partitions that have records, according to Kafka's checkpoint files.
    pub checkpoint: BTreeSet<usize>,
    pub is_used: bool,
    /// The registration that ended with a clean stop.
    pub clean_stop: Option<SessionId>,
    /// When the supervisor last marked the directory.
    pub marked: Time,
    /// kafka-node's writer has synced all records from before this time, in milliseconds since 1970.
    pub synced_before: Option<u64>,
    /// Only in the first directory of a KRaft broker that has a JVM of its own.
    pub metadata: Option<MetadataLog>,
}

#[derive(Clone, Default)]
pub struct MemberDirectory {
    pub id: u64,
    pub metadata: Option<MetadataLog>,
}

#[derive(Clone, Default)]
pub struct StateDirectory {
    /// Each with the time of its start.
    pub runs: Vec<(FoundRun, Time)>,
    pub has_run_member: bool,
    /// Written before the request that removes the voter of a former disk.
    pub has_begun_replacement: bool,
    /// When the supervisor last marked the log directories.
    pub marked: Time,
    /// The partitions of which the broker had records.
    pub had_records: BTreeSet<usize>,
    pub known: Known,
    pub switches: Switches,
    /// The actions that count against the watchdog's budget.
    pub spent: Vec<(Intervention, Time)>,
    pub last_run: LastRun,
}

#[derive(Clone)]
pub struct Machine {
    pub directories: Vec<LogDirectory>,
    pub member: MemberDirectory,
    pub state: StateDirectory,
}

impl Machine {
    pub fn new(directories: usize, member_id: u64) -> Machine {
        Machine {
            directories: vec![LogDirectory::default(); directories],
            member: MemberDirectory { id: member_id, metadata: None },
            state: StateDirectory::default(),
        }
    }

    /// The index of the log directory for a partition.
    pub fn place(&self, partition: usize) -> usize {
        partition % self.directories.len()
    }

    pub fn log(&self, partition: usize) -> Option<&Log> {
        self.directories[self.place(partition)].logs.get(&partition)
    }

    /// Creates the log if it is missing.
    pub fn open(&mut self, partition: usize) -> &mut Log {
        let place = self.place(partition);
        self.directories[place].logs.entry(partition).or_default()
    }

    pub fn end(&self, partition: usize) -> LogEnd {
        self.log(partition).map_or(LogEnd::EMPTY, Log::end)
    }

    pub fn has_partitions(&self) -> bool {
        self.directories.iter().any(|directory| !directory.logs.is_empty())
    }

    pub fn sync(&mut self) {
        for LogDirectory { logs, checkpoint, .. } in &mut self.directories {
            for (partition, log) in logs.iter_mut().filter(|(_, log)| log.dirty() > 0) {
                log.note_synced(log.len());
                checkpoint.insert(*partition);
            }
        }
    }

    /// What a supervisor notes while its broker runs.
    pub fn mark(&mut self, now: Time) {
        self.state.marked = now;
        for directory in &mut self.directories {
            directory.marked = now;
            self.state.had_records.extend(&directory.checkpoint);
        }
    }

    /// Returns the partitions that have lost records.
    pub fn lose_page_cache(&mut self) -> Vec<usize> {
        let mut shortened = Vec::new();
        for (partition, log) in self.directories.iter_mut().flat_map(|directory| &mut directory.logs) {
            if log.dirty() > 0 {
                log.truncate(log.synced);
                shortened.push(*partition);
            }
        }
        shortened
    }

    /// Takes `disks` from `other`.
    pub fn replace(&mut self, disks: Disks, other: Machine) {
        match disks {
            Disks::One(index) => self.directories[index] = other.directories[index].clone(),
            Disks::Data => self.directories = other.directories,
            Disks::Member => self.member = other.member,
            Disks::DataAndMember => (self.directories, self.member) = (other.directories, other.member),
            Disks::Machine => *self = other,
        }
    }

    pub fn delete(&mut self, partition: usize) {
        let place = self.place(partition);
        self.directories[place].logs.remove(&partition);
    }

    pub fn is_hit(&self, partition: usize, damage: Damage) -> bool {
        match damage {
            Damage::Delete(deleted) => deleted == partition,
            Damage::Empty(Disks::One(index)) | Damage::Restore(Disks::One(index)) => index == self.place(partition),
            Damage::Empty(disks) | Damage::Restore(disks) => disks != Disks::Member,
        }
    }
}
