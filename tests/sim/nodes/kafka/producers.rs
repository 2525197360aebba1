//! Producers with `acks=all`. An application writes into a buffer, and waits while that is full. A record fails if it is
//! not acknowledged in time; until then it is sent again to each new leader.

use std::collections::VecDeque;

use kafka_node_core::model::MIB;

use crate::clock::{MIN, SEC, Time};
use crate::nodes::schedule::{Client, Library};
use crate::nodes::world::{TICK, TICKS};

use super::ledger::Ledger;
use super::metadata::MOST_NODES;
use super::quotas::{QuotaStore, Sensor, quota_of};

/// `delivery.timeout.ms`.
const DELIVERY_TIMEOUT: Time = 2 * MIN;
/// `max.request.size`, and five such requests without a reply. A fast producer has two seconds of its records under way.
const REQUEST: u64 = MIB;
const IN_FLIGHT: u64 = 5 * REQUEST;
/// A partition that acknowledges nothing for this long takes no writes. A change of its leader needs less.
const STANDS_AFTER: Time = 3 * SEC;
/// A record that has waited this long is delayed.
const DELAYED_AFTER: Time = 2 * SEC;

/// The leader of a partition, in one tick.
pub struct Outlet {
    pub leader: usize,
    pub epoch: i32,
    /// Of its log, with what the producers have sent in this tick.
    pub end: u64,
    /// How many more bytes it takes.
    pub room: u64,
}

#[derive(Default)]
pub struct Clients {
    pub producers: Vec<Producer>,
    /// The topic of each partition.
    topics: Vec<&'static str>,
}

pub struct Producer {
    pub client: Client,
    /// What the application still has to write, if its work ends.
    left: Option<u64>,
    queues: Vec<Queue>,
    /// By node.
    links: [Link; MOST_NODES],
    /// With the version of the store.
    quota: (u64, Option<f64>),
    pub tally: Tally,
}

/// What a producer has seen so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The bytes that the application would have written without any wait.
    pub wanted: u64,
    pub acknowledged: u64,
    pub failed: u64,
    /// The time in which one of its partitions took no writes, and the longest such time.
    pub without_writes: Time,
    pub longest_stand: Time,
    /// The time in which one of its records was delayed, and the longest wait of one.
    pub delayed: Time,
    pub longest_wait: Time,
    /// That a broker has ordered.
    pub longest_pause: Time,
}

#[derive(Clone, Copy, Default)]
struct Link {
    sensor: Sensor,
    paused_until: Time,
}

/// The records for one partition. A position counts the bytes that the application has written for it.
#[derive(Default)]
struct Queue {
    partition: usize,
    /// When the records up to each position were written.
    batches: VecDeque<(Time, u64)>,
    written: u64,
    sent: u64,
    /// The records before this position are acknowledged, or have failed.
    done: u64,
    /// For each request without a reply: the position and the offset of its end.
    requests: VecDeque<(u64, u64)>,
    /// Of the leader that has those requests.
    epoch: Option<i32>,
    /// When it was last empty, or got an acknowledgement.
    moved: Time,
}

impl Clients {
    pub fn add_producer(&mut self, client: Client) {
        let mut producer = Producer {
            left: client.total,
            client,
            queues: Vec::new(),
            links: Default::default(),
            quota: (0, None),
            tally: Tally::default(),
        };
        for (partition, topic) in self.topics.iter().enumerate() {
            producer.add_partition(partition, topic);
        }
        self.producers.push(producer);
    }

    pub fn add_partition(&mut self, topic: &'static str) {
        for producer in &mut self.producers {
            producer.add_partition(self.topics.len(), topic);
        }
        self.topics.push(topic);
    }

    /// Each tick begins with another producer, because the first one may take all the room of a slow leader.
    pub fn send(&mut self, now: Time, quotas: &QuotaStore, outlets: &mut [Option<Outlet>]) {
        let first = (now / TICK) as usize % self.producers.len().max(1);
        let (later, earlier) = self.producers.split_at_mut(first);
        for producer in earlier.iter_mut().chain(later).filter(|it| !it.is_finished()) {
            producer.write(now);
            producer.send(now, quotas, outlets);
        }
    }

    pub fn receive(&mut self, now: Time, ledgers: &[Ledger]) {
        for producer in self.producers.iter_mut().filter(|it| !it.is_finished()) {
            producer.receive(now, ledgers);
        }
    }
}

impl Producer {
    fn add_partition(&mut self, partition: usize, topic: &str) {
        if self.client.topic.is_none_or(|it| it == topic) {
            self.queues.push(Queue { partition, ..Queue::default() });
        }
    }

    fn is_finished(&self) -> bool {
        self.queues.is_empty() || (self.left == Some(0) && self.buffered() == 0)
    }

    fn buffered(&self) -> u64 {
        self.queues.iter().map(|queue| queue.written - queue.done).sum()
    }

    fn write(&mut self, now: Time) {
        let partitions = self.queues.len() as u64;
        let wanted = (self.client.rate / TICKS).min(self.left.unwrap_or(u64::MAX)).div_ceil(partitions);
        let each = wanted.min(self.client.buffer.saturating_sub(self.buffered()) / partitions);
        self.tally.wanted += wanted * partitions;
        self.left = self.left.map(|left| left.saturating_sub(each * partitions));
        for queue in &mut self.queues {
            if queue.batches.is_empty() {
                queue.moved = now;
            }
            if each > 0 {
                queue.written += each;
                queue.batches.push_back((now, queue.written));
            }
        }
    }

    fn send(&mut self, now: Time, quotas: &QuotaStore, outlets: &mut [Option<Outlet>]) {
        if self.quota.0 != quotas.version && self.client.library != Library::Nameless {
            self.quota = (quotas.version, quota_of(quotas.values(), &self.client.name, &self.client.name));
        }
        let quota = self.quota.1;
        let in_flight = IN_FLIGHT.max(2 * self.client.rate / self.queues.len() as u64);
        // Partitions with the same leader share its quota.
        self.queues.rotate_left(1);
        for queue in &mut self.queues {
            let Some(Some(outlet)) = outlets.get_mut(queue.partition) else { continue };
            if queue.epoch.replace(outlet.epoch) != Some(outlet.epoch) {
                queue.requests.clear();
                queue.sent = queue.done;
            }
            let link = &mut self.links[outlet.leader];
            while link.paused_until <= now {
                let waiting = queue.written.min(queue.done + in_flight).saturating_sub(queue.sent).min(outlet.room);
                // Without a quota the size of a request does not matter.
                let bytes = if quota.is_some() { waiting.min(REQUEST) } else { waiting };
                if bytes == 0 {
                    break;
                }
                queue.sent += bytes;
                outlet.room -= bytes;
                outlet.end += bytes;
                queue.requests.push_back((queue.sent, outlet.end));
                // A broker without any quota measures nothing.
                if !quotas.values().is_empty() {
                    let pause = link.sensor.pause_after(now, bytes, quota).min(self.client.library.longest_pause());
                    self.tally.longest_pause = self.tally.longest_pause.max(pause);
                    link.paused_until = now + pause;
                }
            }
        }
    }

    fn receive(&mut self, now: Time, ledgers: &[Ledger]) {
        let mut stand = 0;
        let mut wait = 0;
        for queue in &mut self.queues {
            if let Some(ledger) = ledgers.get(queue.partition).filter(|it| it.epoch() == queue.epoch) {
                self.tally.acknowledged += queue.acknowledge(now, ledger.high_watermark);
            }
            self.tally.failed += queue.expire(now);
            if let Some((written, _)) = queue.batches.front() {
                stand = stand.max(now - queue.moved);
                wait = wait.max(now - written);
            }
        }
        let tally = &mut self.tally;
        tally.without_writes += match stand {
            STANDS_AFTER => stand,
            _ if stand > STANDS_AFTER => TICK,
            _ => 0,
        };
        tally.delayed += if wait >= DELAYED_AFTER { TICK } else { 0 };
        tally.longest_stand = tally.longest_stand.max(stand);
        tally.longest_wait = tally.longest_wait.max(wait);
    }
}

impl Queue {
    /// Returns the bytes that are newly acknowledged.
    fn acknowledge(&mut self, now: Time, high_watermark: u64) -> u64 {
        let before = self.done;
        while let Some(&(position, offset)) = self.requests.front() {
            let missing = offset.saturating_sub(high_watermark);
            self.done = self.done.max(position.saturating_sub(missing));
            if missing > 0 {
                break;
            }
            self.requests.pop_front();
        }
        if self.done > before {
            self.moved = now;
        }
        self.done - before
    }

    /// Returns the bytes that fail.
    fn expire(&mut self, now: Time) -> u64 {
        let before = self.done;
        while let Some(&(written, position)) = self.batches.front() {
            if position > self.done && now - written < DELIVERY_TIMEOUT {
                break;
            }
            self.done = self.done.max(position);
            self.batches.pop_front();
        }
        self.sent = self.sent.max(self.done);
        self.done - before
    }
}

impl Library {
    fn longest_pause(self) -> Time {
        match self {
            Library::Java | Library::Nameless => Time::MAX,
            Library::Librdkafka => MIN,
        }
    }
}
