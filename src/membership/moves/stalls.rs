//! Notices brokers that have stopped copying replicas between their directories.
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

/// The future logs of each broker, and since when they have been unchanged.
#[derive(Clone, Debug, Default)]
pub struct Stalls(BTreeMap<BrokerId, (Sizes, Moment)>);

impl Stalls {
    /// The brokers on which no future log has changed for [`PATIENCE`].
    pub fn notice(&mut self, now: Moment, observed: &Observed) -> BTreeSet<BrokerId> {
        let mut present = BTreeMap::<BrokerId, Sizes>::new();
        for ((partition, broker), (_, bytes)) in &observed.future_logs {
            present.entry(*broker).or_default().push((partition.clone(), *bytes));
        }
        let each = present.into_iter().map(|(broker, sizes)| {
            (broker, self.0.remove(&broker).filter(|(before, _)| *before == sizes).unwrap_or((sizes, now)))
        });
        self.0 = each.collect();
        self.0.iter().filter(|(_, (_, since))| now.since(*since) >= PATIENCE).map(|(broker, _)| *broker).collect()
    }
}
