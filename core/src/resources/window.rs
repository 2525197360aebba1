//! The samples of the last seconds, and how fast their counters grow.

use std::time::Duration;

use super::sample::{Jvm, Sample};

/// Oldest first.
#[derive(Clone, Copy)]
pub(super) struct Window<'a>(pub &'a [Sample]);

impl<'a> Window<'a> {
    /// The fewest samples that cover this time.
    pub(super) fn last(self, span: Duration) -> Window<'a> {
        let Some(newest) = self.0.last() else { return self };
        let first = self.0.iter().rposition(|it| newest.at.since(it.at) >= span);
        Window(&self.0[first.unwrap_or(0)..])
    }

    pub(super) fn jvm(self) -> Option<&'a Jvm> {
        self.0.last()?.jvm.as_ref()
    }

    /// The growth in a second, over the samples that have the counter. A step back is a reset or an overflow, and is
    /// left out.
    pub(super) fn rate(self, counter: impl Fn(&Sample) -> Option<u64>) -> Option<f64> {
        let mut values = self.0.iter().filter_map(|it| Some((it.at, counter(it)?)));
        let mut before = values.next()?;
        let mut growth = 0.0;
        let mut seconds = 0.0;
        for (at, value) in values {
            if let Some(step) = value.checked_sub(before.1) {
                growth += step as f64;
                seconds += at.since(before.0).as_secs_f64();
            }
            before = (at, value);
        }
        ratio(growth, seconds)
    }

    /// The same for the JVM that runs now.
    pub(super) fn jvm_rate(self, counter: impl Fn(&Jvm) -> Option<u64>) -> Option<f64> {
        let pid = self.jvm()?.pid;
        self.rate(|sample| counter(sample.jvm.as_ref().filter(|jvm| jvm.pid == pid)?))
    }

    /// The same for a time, in seconds a second.
    pub(super) fn jvm_share(self, time: impl Fn(&Jvm) -> Option<Duration>) -> Option<f64> {
        Some(self.jvm_rate(|jvm| u64::try_from(time(jvm)?.as_micros()).ok())? / 1e6)
    }
}

pub(super) fn ratio(part: f64, whole: f64) -> Option<f64> {
    (whole > 0.0).then(|| part / whole)
}

pub(super) fn percent(share: f64) -> u8 {
    (share * 100.0).round().min(100.0) as u8
}
