//! What producers write to each replica of this broker, and how much of that retention will stop. It is only measured in
//! danger.

use std::collections::BTreeMap;

use crate::model::{Moment, PartitionId};

use super::look::{Limit, Replica};

/// A rate is the mean of about this many seconds.
const SMOOTHING: f64 = 5.0;

#[derive(Debug, Default)]
pub(super) struct Traffic {
    at: Moment,
    replicas: BTreeMap<PartitionId, Flow>,
}

#[derive(Debug)]
struct Flow {
    bytes: u64,
    /// In bytes a second; `None` until the second look.
    rate: Option<f64>,
    /// The segments that the broker has dropped, but whose files still exist: when it was seen, and their bytes.
    dropped: Vec<(Moment, u64)>,
}

impl Traffic {
    pub(super) fn add(&mut self, now: Moment, replicas: &[Replica]) {
        let seconds = now.since(self.at).as_secs_f64().max(0.5);
        let flow = |replica: &Replica| {
            let before = self.replicas.get(&replica.partition);
            let mut dropped = before.map(|it| it.dropped.clone()).unwrap_or_default();
            dropped.extend(before.and_then(|it| Some((now, it.bytes.checked_sub(replica.bytes + 1)?))));
            dropped.retain(|(at, _)| replica.limit.is_some_and(|limit| now.since(*at) < limit.delay));
            let rate = before.and_then(|before| {
                // After a deletion, the size says nothing about the writes.
                let Some(added) = replica.bytes.checked_sub(before.bytes) else { return before.rate };
                let latest = added as f64 / seconds;
                Some(before.rate.map_or(latest, |mean| mean + (latest - mean) * (seconds / SMOOTHING).min(1.0)))
            });
            (replica.partition.clone(), Flow { bytes: replica.bytes, rate, dropped })
        };
        // Any other replica catches up, or is a copy on its way to another directory.
        self.replicas = replicas.iter().filter(|it| it.is_in_sync).map(flow).collect();
        self.at = now;
    }

    /// The bytes a second of these replicas together.
    pub(super) fn to<'a>(&self, replicas: impl IntoIterator<Item = &'a Replica>) -> f64 {
        replicas.into_iter().filter(|it| it.is_in_sync).filter_map(|it| self.replicas.get(&it.partition)?.rate).sum()
    }

    /// The most by which these replicas grow in so many `seconds`, if their producers keep their speed.
    pub(super) fn growth_within(&self, seconds: f64, replicas: &[&Replica]) -> f64 {
        let growth = |replica: &&Replica| {
            let rate = self.to([*replica]);
            // The rate is uncertain, and a check may come late.
            let overshoot = |it: Limit| rate * (it.check.as_secs_f64() + it.delay.as_secs_f64() + 2.0 * SMOOTHING);
            let peak = replica.limit.map(|it| it.bytes as f64 + overshoot(it));
            let dropped = self.replicas.get(&replica.partition).into_iter().flat_map(|it| &it.dropped);
            let on_disk = replica.bytes + dropped.map(|(_, bytes)| bytes).sum::<u64>();
            // Beyond its peak, the retention does not work.
            let to_peak = peak.map(|peak| peak - on_disk as f64).filter(|missing| *missing > 0.0);
            (rate * seconds).min(to_peak.unwrap_or(f64::MAX))
        };
        replicas.iter().map(growth).sum()
    }
}
