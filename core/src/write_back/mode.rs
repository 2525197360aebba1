//! Decides who writes the records back: kafka-node, Kafka, or only Linux.

use std::time::Duration;

use crate::config::{Config, Property, WriteBack};
use crate::model::Role;

const MESSAGES: &str = "log.flush.interval.messages";
const INTERVAL: &str = "log.flush.interval.ms";
/// Kafka's timer runs only with this key, which is also the default of [`INTERVAL`] (`KafkaConfig`).
const TIMER: &str = "log.flush.scheduler.interval.ms";

/// For a broker that has not been restarted since the key became "always".
const UNTIL_RESTART: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Off,
    /// kafka-node, with this period.
    Every(Duration),
    /// Kafka, before it acknowledges a record.
    Always,
    /// Kafka, because the operator has set `key`. Only its timer has a `limit`.
    Kafka {
        key: &'static str,
        limit: Option<Duration>,
    },
}

impl Mode {
    /// `running` has the properties with which the broker was started.
    pub fn of_broker(running: &Config) -> Mode {
        let is_as_configured = running.origin.running.jvm(Role::Kafka).is_none();
        Mode::of(running.disks.write_back, &running.this_node().properties, is_as_configured)
    }

    /// With `is_as_configured` the broker also has the properties that kafka-node adds.
    fn of(wanted: WriteBack, properties: &[Property], is_as_configured: bool) -> Mode {
        // The largest number is Kafka's default, and means never.
        let number = |key: &str| {
            let value: i64 = properties.iter().find(|it| it.key == key)?.value.trim().parse().ok()?;
            (value < i64::MAX).then_some(value.unsigned_abs())
        };
        let is_added =
            wanted == WriteBack::Always && is_as_configured && !properties.iter().any(|it| it.key == MESSAGES);
        if is_added || number(MESSAGES) == Some(1) {
            return Mode::Always;
        }
        if let Some(key) = [MESSAGES, TIMER].into_iter().find(|key| number(key).is_some()) {
            let limit = number(TIMER).map(|timer| timer.saturating_add(number(INTERVAL).unwrap_or(timer)));
            return Mode::Kafka { key, limit: limit.map(Duration::from_millis) };
        }
        match wanted {
            WriteBack::Off => Mode::Off,
            WriteBack::Every(period) => Mode::Every(period),
            WriteBack::Always => Mode::Every(UNTIL_RESTART),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(5);

    fn mode(wanted: WriteBack, properties: &[(&str, &str)]) -> Mode {
        let property =
            |(key, value): &(&str, &str)| Property { key: (*key).into(), value: (*value).into(), place: String::new() };
        Mode::of(wanted, &Vec::from_iter(properties.iter().map(property)), false)
    }

    #[test]
    fn flush_settings_of_the_operator_win_unless_they_repeat_the_default() {
        let with = |properties| mode(WriteBack::Every(PERIOD), properties);
        assert_eq!(with(&[(MESSAGES, "9223372036854775807")]), Mode::Every(PERIOD));
        assert_eq!(with(&[(MESSAGES, "10000")]), Mode::Kafka { key: MESSAGES, limit: None });
        let limit = Some(Duration::from_millis(1250));
        assert_eq!(with(&[(INTERVAL, "1000"), (TIMER, " 250")]), Mode::Kafka { key: TIMER, limit });
        assert_eq!(with(&[(INTERVAL, "1000")]), Mode::Every(PERIOD), "without its timer Kafka syncs nothing");
    }

    #[test]
    fn only_the_running_broker_promises_no_loss() {
        assert_eq!(mode(WriteBack::Always, &[]), Mode::Every(UNTIL_RESTART));
        assert_eq!(Mode::of(WriteBack::Always, &[], true), Mode::Always);
        assert_eq!(mode(WriteBack::Off, &[(MESSAGES, "1")]), Mode::Always);
        assert_eq!(mode(WriteBack::Off, &[]), Mode::Off);
    }
}
