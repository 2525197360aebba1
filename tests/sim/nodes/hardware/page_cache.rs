//! How records get from the page cache to the disk, and when a broker must wait for that.
//!
//! Linux writes a file back when it has been dirty for 30 s, or when there are many dirty pages. Kafka does that for a
//! topic that syncs and in a stop, and kafka-node's writer in each round. All of them share the speed of the disk.

use kafka_node_core::model::MIB;

use crate::clock::{SEC, Time};
use crate::nodes::kafka::brokers::Phase;
use crate::nodes::world::{Host, TICK, TICKS, World};

use super::disk::{Disk, SEEK};
use super::log::{Flush, Log};
use super::machine::LogDirectory;

/// `vm.dirty_expire_centisecs` and `vm.dirty_writeback_centisecs`.
pub const DIRTY_EXPIRES: Time = 30 * SEC;
pub const WRITEBACK_INTERVAL: Time = 5 * SEC;
/// `vm.dirty_background_ratio` and `vm.dirty_ratio`, of 4 GB for the page cache.
const BACKGROUND_LIMIT: u64 = 400 * MIB;
const DIRTY_LIMIT: u64 = 800 * MIB;
/// A read of old records makes the disk seek, so it takes as long as this many bytes that are appended.
const READ_COST: u64 = 4;

impl Log {
    /// Begins to write its dirty pages, unless a write is under way.
    pub fn begin_flush(&mut self, now: Time) {
        if self.flush.is_none() && self.dirty() > 0 {
            self.flush = Some(Flush { to: self.len(), began: now, seek: SEEK });
        }
    }

    fn flush_left(&self) -> u64 {
        self.flush.map_or(0, |flush| flush.seek + flush.to - self.synced)
    }

    /// The disk spends the time of at most `share` bytes on this log. Returns that time, and the bytes that it writes.
    fn work(&mut self, share: u64) -> (u64, u64) {
        let Some(flush) = &mut self.flush else { return (0, 0) };
        let sought = flush.seek.min(share);
        let written = (flush.to - self.synced).min(share - sought);
        flush.seek -= sought;
        self.note_synced(self.synced + written);
        (sought + written, written)
    }
}

impl LogDirectory {
    pub fn dirty(&self) -> u64 {
        self.logs.values().map(Log::dirty).sum()
    }

    /// Spends the time of at most `capacity` bytes on the flushes, in equal shares. Returns as [`Log::work`].
    fn work(&mut self, capacity: u64) -> (u64, u64) {
        let mut worked = 0;
        let mut written = 0;
        loop {
            let flushes = self.logs.values().filter(|log| log.flush.is_some()).count() as u64;
            let share = (capacity - worked).checked_div(flushes).unwrap_or(0);
            if share == 0 {
                return (worked, written);
            }
            for (partition, log) in &mut self.logs {
                let (time, bytes) = log.work(share);
                worked += time;
                written += bytes;
                if bytes > 0 {
                    self.checkpoint.insert(*partition);
                }
            }
        }
    }
}

impl Host {
    pub fn free(&self, directory: usize) -> u64 {
        let logs: u64 = self.machine.directories[directory].logs.values().map(Log::size).sum();
        let disk = &self.disks[directory];
        disk.size.saturating_sub(logs + disk.taken())
    }

    /// How many bytes the broker can append to a partition in this tick, however full the disk is.
    pub fn room_in_cache(&self, partition: usize, syncs: bool) -> u64 {
        let place = self.machine.place(partition);
        let disk = &self.disks[place];
        if disk.speed == 0 {
            0
        } else if !syncs {
            DIRTY_LIMIT.saturating_sub(self.machine.directories[place].dirty())
        } else if self.machine.log(partition).is_some_and(|log| log.dirty() > 0) {
            0
        } else {
            disk.speed
        }
    }

    /// The broker has appended `bytes` to a partition.
    pub fn note_append(&mut self, now: Time, partition: usize, bytes: u64, syncs: bool) {
        self.traffic.output += bytes;
        if syncs {
            self.machine.open(partition).begin_flush(now);
        }
    }

    fn write_back(&mut self, now: Time, directory: usize, syncs: impl Fn(usize) -> bool) {
        let phase = self.broker.as_ref().map(|broker| broker.phase);
        let serves = phase == Some(Phase::Serves);
        let content = &mut self.machine.directories[directory];
        let disk = &mut self.disks[directory];

        let dirty = content.dirty();
        let flushes_all = dirty >= BACKGROUND_LIMIT || matches!(phase, Some(Phase::Stops { .. }));
        for log in content.logs.values_mut() {
            let has_expired = log.dirty_since.is_some_and(|since| now - since >= DIRTY_EXPIRES);
            if flushes_all || (has_expired && now.is_multiple_of(WRITEBACK_INTERVAL)) {
                log.begin_flush(now);
            }
        }

        let (extra_writes, extra_reads) = if serves { (disk.extra_writes, disk.extra_reads) } else { (0, 0) };
        let extra = (extra_writes + extra_reads * READ_COST) / TICKS;
        let capacity = disk.speed / TICKS;
        let (for_logs, written) = content.work(capacity - extra.min(capacity / 2));
        let for_extra = extra.min(capacity - for_logs);
        let for_others = disk.other_dirty.min(capacity - for_logs - for_extra);
        disk.other_dirty -= for_others;
        // Threads that fall behind with their other work keep the queue full.
        let of_extra = if for_extra < extra { disk.speed } else { 0 };
        disk.queue = content.logs.values().map(Log::flush_left).sum::<u64>() + of_extra;

        let part = |rate: u64| (rate as f64 / TICKS as f64 * for_extra as f64 / extra.max(1) as f64) as u64;
        disk.count(for_logs + for_extra + for_others, written + for_others + part(extra_writes), part(extra_reads));
        self.traffic.output += part(extra_writes);
        self.traffic.input += part(extra_reads);

        let awaits_sync = content.logs.iter().any(|(partition, log)| log.dirty() > 0 && syncs(*partition));
        let waits = serves && (awaits_sync || dirty >= DIRTY_LIMIT || for_extra < extra || disk.speed == 0);
        disk.waits = disk.waits << 1 | u8::from(waits);
    }
}

impl Disk {
    /// The share of the last second in which the broker waited for it, in quarters.
    pub fn waiting_quarters(&self) -> u32 {
        const { assert!(SEC / TICK == 4) };
        (self.waits & 0b1111).count_ones()
    }
}

impl World {
    pub fn adjust_disks(&mut self) {
        let is_one_out = self.hosts.iter().any(|it| it.removal.out_since.is_some());
        for host in &mut self.hosts {
            for disk in &mut host.disks {
                disk.adjust_speed(self.now, host.broker.is_some(), is_one_out);
                disk.deleted.retain(|(removed_at, _)| *removed_at > self.now);
            }
        }
    }

    pub fn tick_disks(&mut self) {
        let partitions = self.latest.as_ref().map_or(&[][..], |it| &it.image.partitions);
        let syncs = |partition: usize| partitions.get(partition).is_some_and(|it| it.syncs);
        for host in self.hosts.iter_mut().filter(|it| it.has_power) {
            for directory in 0..host.disks.len() {
                host.write_back(self.now, directory, syncs);
            }
        }
    }
}
