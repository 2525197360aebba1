//! Notices brokers that have stopped copying replicas between their directories, or do not catch up with a leader.
//!
//! Kafka reports no error for such a copy, and keeps its future log forever. A broker copies a few partitions at a time
//! under one throttle, so a single log that does not grow proves nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::{BrokerId, Moment};

use super::{Observed, PartitionId};

/// Even the lowest throttle lets a broker copy something every 11 s.
const PATIENCE: Duration = Duration::from_secs(20);

type Sizes = Vec<(PartitionId, u64)>;
type Lag = (Vec<PartitionId>, u64);

#[derive(Clone, Debug, Default)]
pub struct Stalls {
    /// The future logs of each broker, and since when they have been unchanged.
    futures: BTreeMap<BrokerId, (Sizes, Moment)>,
    /// Each broker's awaited replicas, the fewest bytes that they have lacked, and since when.
    lags: BTreeMap<BrokerId, (Lag, Moment)>,
}

impl Stalls {
    /// The brokers on which no future log has changed for [`PATIENCE`].
    pub fn notice(&mut self, now: Moment, observed: &Observed) -> BTreeSet<BrokerId> {
        let mut present = BTreeMap::<BrokerId, Sizes>::new();
        let ours = observed.future_logs.iter().map(|(log, (_, bytes))| (log, bytes));
        for ((partition, broker), bytes) in ours.chain(&observed.other_future_logs) {
            present.entry(*broker).or_default().push((partition.clone(), *bytes));
        }
        let each = present.into_iter().map(|(broker, sizes)| {
            (broker, self.futures.remove(&broker).filter(|(before, _)| *before == sizes).unwrap_or((sizes, now)))
        });
        self.futures = each.collect();
        self.futures.iter().filter(|(_, (_, since))| now.since(*since) >= PATIENCE).map(|(broker, _)| *broker).collect()
    }

    /// The brokers whose targets of reassignments are out of sync, and have come no closer for twice [`PATIENCE`]: the
    /// throttles of both the leader and the follower delay them. Without a reassignment, the same for copies between
    /// directories.
    pub fn behind(&mut self, now: Moment, observed: &Observed) -> BTreeSet<BrokerId> {
        let mut present = BTreeMap::<BrokerId, Lag>::new();
        for (of, targets) in &observed.reassignments {
            let Some(partition) = observed.position(of).map(|at| &observed.layout.partitions[at]) else { continue };
            for broker in targets.iter().filter(|it| !partition.in_sync.contains(it)) {
                let (lag, size) = (present.entry(*broker).or_default(), observed.sizes.get(&(of.clone(), *broker)));
                lag.0.push(of.clone());
                lag.1 += partition.bytes.saturating_sub(size.copied().unwrap_or(0));
            }
        }
        if observed.reassignments.is_empty() {
            for ((of, broker), (_, copied)) in &observed.future_logs {
                let bytes = observed.position(of).map_or(0, |at| observed.layout.partitions[at].bytes);
                let lag = present.entry(*broker).or_default();
                lag.0.push(of.clone());
                lag.1 += bytes.saturating_sub(*copied);
            }
        }
        let each = present.into_iter().map(|(broker, lag)| {
            let best = self.lags.remove(&broker).filter(|(best, _)| best.0 == lag.0 && best.1 <= lag.1);
            (broker, best.unwrap_or((lag, now)))
        });
        self.lags = each.collect();
        self.lags
            .iter()
            .filter(|(_, (_, since))| now.since(*since) >= 2 * PATIENCE)
            .map(|(broker, _)| *broker)
            .collect()
    }
}
