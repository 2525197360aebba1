//! The times that a broker's file can have under several names, such as `log.retention.hours` and `log.retention.ms`.
//!
//! Some releases forget a time that the file has only under a later name ([`KafkaFault::ForgetsTimes`]), and then delete
//! records after seven days. So the rendered file also has each time in milliseconds. That line changes no time, so it
//! is no difference between two files.
//!
//! [`KafkaFault::ForgetsTimes`]: crate::model::KafkaFault::ForgetsTimes

use std::fmt;

use crate::model::settings::Settings;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const WEEK: i64 = 168 * HOUR.cast_signed();
const UNLIMITED: i64 = -1;
/// It is the fallback of `log.flush.interval.ms`, but also a setting of its own.
const FLUSH_TIMER: &str = "log.flush.scheduler.interval.ms";

/// One time (`DynamicBrokerConfig.brokerConfigSynonyms`).
#[derive(Debug, PartialEq, Eq)]
pub struct LogTime {
    /// By precedence, each with its unit in milliseconds. Only the first can be stored, and it replaces all of them.
    pub names: &'static [(&'static str, u64)],
    /// Kafka's, in milliseconds.
    default: i64,
}

pub const RETENTION: LogTime = LogTime {
    names: &[("log.retention.ms", 1), ("log.retention.minutes", MINUTE), ("log.retention.hours", HOUR)],
    default: WEEK,
};

pub const ALL: [&LogTime; 4] = [
    &RETENTION,
    &LogTime { names: &[("log.roll.ms", 1), ("log.roll.hours", HOUR)], default: WEEK },
    &LogTime { names: &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOUR)], default: 0 },
    &LogTime { names: &[("log.flush.interval.ms", 1), (FLUSH_TIMER, 1)], default: i64::MAX },
];

impl LogTime {
    /// The time with this name.
    pub fn named(key: &str) -> Option<&'static LogTime> {
        ALL.into_iter().find(|time| time.names.iter().any(|(name, _)| *name == key))
    }

    /// The name in milliseconds.
    pub fn key(&self) -> &'static str {
        self.names[0].0
    }

    /// The name that counts in `file`.
    pub fn name_in(&self, file: &Settings) -> Option<&'static str> {
        self.names.iter().map(|(name, _)| *name).find(|name| file.contains_key(*name))
    }

    /// The time in `file`. `None` if that has none, or has a value that only Kafka can read, or that Kafka refuses.
    pub fn millis(&self, file: &Settings) -> Option<i64> {
        let mut times = Vec::new();
        for (name, unit) in self.names {
            let Some(text) = file.get(*name).map(|text| text.trim()) else { continue };
            // Hours and minutes are of Kafka's type INT.
            let number: i64 = if *unit == 1 { text.parse().ok()? } else { text.parse::<i32>().ok()?.into() };
            times.push(number * unit.cast_signed());
        }
        let time = *times.first()?;
        Some(if *self == RETENTION && time < 0 { UNLIMITED } else { time })
    }

    /// Whether both files have this time, and the same one.
    pub fn is_same(&self, one: &Settings, other: &Settings) -> bool {
        self.millis(one).is_some() && self.millis(one) == self.millis(other)
    }
}

/// Removes each line in milliseconds that only repeats the time of another line.
pub fn remove_repeated(file: &mut Settings) {
    for time in ALL {
        let with_line = time.millis(file);
        let Some(line) = file.remove(time.key()) else { continue };
        if with_line.is_none() || with_line != time.millis(file) {
            file.insert(time.key().to_owned(), line);
        }
    }
}

/// Prepares two files for a comparison key by key: the keys of a time then differ only if the time does.
pub fn remove_same(one: &mut Settings, other: &mut Settings) {
    for time in ALL {
        if !time.is_same(one, other) {
            continue;
        }
        for (name, _) in time.names.iter().filter(|(name, _)| *name != FLUSH_TIMER) {
            one.remove(*name);
            other.remove(*name);
        }
    }
    remove_repeated(one);
    remove_repeated(other);
}

/// A time that a broker would forget, as its file has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forgettable {
    pub time: &'static LogTime,
    name: &'static str,
    value: String,
}

/// For example `log.retention.hours=720`.
impl fmt::Display for Forgettable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.value.trim())
    }
}

/// The times that a broker with the fault would forget if it runs with `file`. Kafka's default takes their place.
pub fn forgettable(file: &Settings) -> Vec<Forgettable> {
    let of_time = |time: &'static LogTime| {
        let name = time.name_in(file)?;
        let is_safe = name == time.key() || time.millis(file) == Some(time.default);
        if is_safe { None } else { Some(Forgettable { time, name, value: file.get(name)?.clone() }) }
    };
    ALL.into_iter().filter_map(of_time).collect()
}

/// Whether this key of a broker is the default for a setting of topics, so that storing or deleting it wakes the fault
/// (`DynamicLogConfig.ReconfigurableConfigs`).
pub fn is_log_default(key: &str) -> bool {
    const WITHOUT_PREFIX: [&str; 3] = ["message.max.bytes", "min.insync.replicas", "unclean.leader.election.enable"];
    const OF_CLEANER_THREADS: [&str; 4] =
        ["log.cleaner.backoff.ms", "log.cleaner.dedupe.", "log.cleaner.io.", "log.cleaner.threads"];
    let is_of_logs = key.starts_with("log.") && !OF_CLEANER_THREADS.iter().any(|start| key.starts_with(start));
    is_of_logs || key.starts_with("compression.") || WITHOUT_PREFIX.contains(&key)
}
