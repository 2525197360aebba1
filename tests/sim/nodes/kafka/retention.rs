//! Kafka's retention (`UnifiedLog.deleteOldSegments`). Each broker checks its own replicas at an interval, and deletes
//! only whole segments. Their files go a little later.

use crate::clock::{SEC, Time};
use crate::nodes::hardware::log::Log;
use crate::nodes::schedule::Retention;
use crate::nodes::world::World;

use super::ledger::Ledger;
use super::metadata::node_of;

/// `log.initial.task.delay.ms`.
const FIRST_CHECK: Time = 30 * SEC;

impl Ledger {
    /// The log has got a record at the time `now`, and ends at the offset `end`.
    pub fn date_segments(&mut self, now: i64, end: u64, segment: u64) {
        let active = ((end - 1) / segment) as usize;
        self.segment_times.resize(active + 1, now);
        self.segment_times[active] = now;
    }
}

impl Retention {
    /// The offset at which `log` begins after a check.
    fn start_of(self, now: Time, log: &Log, segment_times: &[i64]) -> u64 {
        let mut start = log.start;
        while start < log.len() {
            let number = start / self.segment;
            let next = log.len().min((number + 1) * self.segment);
            let written = segment_times.get(number as usize).copied().unwrap_or(now as i64);
            let is_too_old = self.time.is_some_and(|time| now as i64 - written > time as i64);
            // A segment goes only if the rest still has that many bytes.
            let is_too_much = self.bytes.is_some_and(|bytes| log.len() - next >= bytes);
            if !is_too_old && !is_too_much {
                break;
            }
            start = next;
        }
        start
    }
}

impl World {
    pub fn tick_retention(&mut self) {
        let Some(version) = self.latest.clone() else { return };
        let now = self.now;
        let interval = self.cluster.retention_check;
        for node in self.all() {
            if !self.works(node) {
                continue;
            }
            let host = &mut self.hosts[node];
            let Some(broker) = &mut host.broker else { continue };
            let due = broker.next_retention.get_or_insert(now + FIRST_CHECK.min(interval));
            if now < *due {
                continue;
            }
            *due = now + interval;
            for (index, (partition, ledger)) in version.image.partitions.iter().zip(&self.ledgers).enumerate() {
                if host.machine.log(index).is_some() {
                    let place = host.machine.place(index);
                    let log = host.machine.open(index);
                    let start = partition.retention.start_of(now, log, &ledger.segment_times);
                    host.disks[place].deleted.push((now + self.cluster.delete_delay, start - log.start));
                    log.delete_before(start);
                }
            }
        }
    }

    /// Gives the partitions of `topic` these many `bytes` in all, as if they had been written in the `past` time. All
    /// replicas must be in sync, and no producer may have begun.
    pub fn preload(&mut self, topic: &str, bytes: u64, past: Time) {
        let version = self.latest.clone().expect("metadata");
        let partitions = version.image.partitions.iter().enumerate().filter(|(_, it)| it.state.id.0 == topic);
        let each = bytes / partitions.clone().count() as u64;
        for (index, partition) in partitions {
            let ledger = &mut self.ledgers[index];
            let epoch = ledger.epoch().expect("a leader");
            let segment = partition.retention.segment;
            let age = |number: u64| (1.0 - ((number + 1) * segment).min(each) as f64 / each as f64) * past as f64;
            ledger.segment_times = (0..each.div_ceil(segment)).map(|it| self.now as i64 - age(it) as i64).collect();
            ledger.acknowledge(each);
            for broker in &partition.state.replicas {
                let machine = &mut self.hosts[node_of(*broker)].machine;
                assert_eq!(machine.open(index).len(), 0, "{topic} has records already");
                machine.open(index).append(self.now, epoch, each);
                machine.sync();
            }
        }
    }
}
