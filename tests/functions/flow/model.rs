//! A model of journald's rate limit, independent of kafka-node's token buckets, which must stay below it, and a stream
//! of records to that journald.
//!
//! journald has a separate limit for each class of priorities. A window starts with the first message after the end of
//! the previous one and lasts for the interval. Messages beyond the burst are dropped (journald-rate-limit.c, the same
//! in 219 and 252).

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_node::logs::{Entry, Flow, Limit, LogRecord, Origin};
use kafka_node::model::{Moment, Priority, RunId};
use proptest::prelude::*;

pub const RUN: RunId = RunId(7);

pub fn at(millis: u64) -> Moment {
    Moment::from_origin(Duration::from_millis(millis))
}

pub fn record<'a>(priority: Priority, logger: &'a str, message: &'a str) -> LogRecord<'a> {
    LogRecord { logger: logger.as_bytes(), thread: b"main", ..LogRecord::plain(priority, message.as_bytes()) }
}

pub struct Journald {
    limit: Option<Limit>,
    /// For each priority number: the start of the window, and the number of accepted messages.
    pools: BTreeMap<u8, (Moment, u64)>,
}

impl Journald {
    pub fn new(limit: Option<Limit>) -> Journald {
        Journald { limit, pools: BTreeMap::new() }
    }

    pub fn takes(&mut self, now: Moment, priority: Priority) -> bool {
        let Some(limit) = self.limit else { return true };
        let pool = self.pools.entry(priority.number()).or_insert((now, 0));
        if now.since(pool.0) > limit.interval {
            *pool = (now, 0);
        }
        pool.1 += 1;
        pool.1 <= limit.burst
    }
}

/// A flow, and the journald that receives its entries.
pub struct Stream {
    pub flow: Flow,
    pub now: Moment,
    pub said: u64,
    pub own: u64,
    /// All entries that arrived at journald, including the rejected ones.
    pub written: Vec<Entry>,
    /// The number of rejected entries, except for kafka-node's own.
    pub refused: usize,
    /// The number of entries that only `close` created.
    pub at_close: usize,
    journald: Journald,
    in_hand: Vec<Entry>,
    /// The number of those that have arrived.
    arrived: usize,
}

/// The possible steps.
#[derive(Clone, Debug)]
pub enum Step {
    /// Several records at once from one logger at one level. Each has one of `texts` different texts.
    Say {
        level: usize,
        logger: u8,
        texts: u64,
        count: u64,
    },
    Own {
        level: usize,
    },
    /// This many milliseconds pass.
    Pass(u64),
    /// The writer takes a batch. The batch arrives immediately or at the next step of this kind, and counts as written
    /// only then.
    Take {
        at_once: bool,
    },
    Write,
}

pub fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0usize..5, 0u8..6, 1u64..30, 1u64..600)
            .prop_map(|(level, logger, texts, count)| Step::Say { level, logger, texts, count }),
        1 => (0usize..5).prop_map(|level| Step::Own { level }),
        3 => (0u64..3_000).prop_map(Step::Pass),
        1 => (0u64..60_000).prop_map(Step::Pass),
        2 => any::<bool>().prop_map(|at_once| Step::Take { at_once }),
        4 => Just(Step::Write),
    ]
}

impl Stream {
    pub fn new(flow: Flow, limit: Option<Limit>) -> Stream {
        Stream {
            flow,
            now: Moment::ZERO,
            said: 0,
            own: 0,
            written: Vec::new(),
            refused: 0,
            at_close: 0,
            journald: Journald::new(limit),
            in_hand: Vec::new(),
            arrived: 0,
        }
    }

    pub fn say(&mut self, now: Moment, said: &LogRecord<'_>) {
        self.now = now;
        self.said += 1;
        self.flow.record(now, Origin::Kafka, RUN, said);
    }

    /// The writer takes and writes entries until none are left.
    pub fn write(&mut self, now: Moment) {
        self.now = now;
        self.finish();
        loop {
            self.flow.take(now, &mut self.in_hand, 256);
            if self.in_hand.is_empty() {
                return;
            }
            self.finish();
        }
    }

    pub fn step(&mut self, step: &Step) {
        const LEVELS: [Priority; 5] =
            [Priority::Critical, Priority::Error, Priority::Warning, Priority::Info, Priority::Debug];
        match *step {
            Step::Say { level, logger, texts, count } => {
                for n in 0..count {
                    let (logger, text) = (format!("logger {logger}"), format!("text {}", n % texts));
                    self.say(self.now, &record(LEVELS[level], &logger, &text));
                }
            }
            Step::Own { level } => {
                self.own += 1;
                self.flow.entry(self.now, Entry::own(LEVELS[level], "own"));
            }
            Step::Pass(millis) => self.now = self.now + Duration::from_millis(millis),
            Step::Take { at_once } => {
                self.finish();
                self.flow.take(self.now, &mut self.in_hand, 256);
                if at_once {
                    self.arrive();
                }
            }
            Step::Write => self.write(self.now),
        }
    }

    /// The node stops.
    pub fn end(&mut self) {
        self.write(self.now);
        let before = self.flow.waiting();
        self.flow.close(self.now);
        self.at_close = self.flow.waiting() - before;
        let refused = self.refused;
        self.write(self.now);
        self.refused = refused;
    }

    /// The current batch arrives at journald.
    fn arrive(&mut self) {
        for entry in self.in_hand.iter().skip(self.arrived) {
            let own = entry.origin == Origin::KafkaNode && entry.text == "own";
            // kafka-node's own entries are outside the limit, so they are not counted.
            if !own && !self.journald.takes(self.now, entry.priority) {
                self.refused += 1;
            }
        }
        self.arrived = self.in_hand.len();
    }

    fn finish(&mut self) {
        self.arrive();
        self.arrived = 0;
        self.flow.written(self.now, &self.in_hand);
        self.written.append(&mut self.in_hand);
    }
}
