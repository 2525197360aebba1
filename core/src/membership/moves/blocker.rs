//! Why a move cannot start or cannot end: the replica that it waits for, and the cause. `lag` finds the same causes for
//! any replica that is behind.

use thiserror::Error;

use crate::membership::placement::{Goal, Partition};
use crate::model::BrokerId;

use super::lag::Throttle;
use super::{Observed, PartitionId, Transfer};

#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the move of {}-{} waits for its replica on broker {broker}: {cause}", .of.0, .of.1)]
pub(super) struct Blocker {
    pub of: PartitionId,
    pub broker: BrokerId,
    pub cause: Cause,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Error)]
pub enum Cause {
    #[error("the broker is down")]
    Down,
    #[error("the broker does not respond")]
    Silent,
    #[error("the broker leaves")]
    Leaves,
    #[error("the partition has no leader to copy from")]
    NoLeader,
    /// Before Kafka 4.2, the end of a copy can take a sound directory offline (KAFKA-19571).
    #[error("the log directory {0} is offline; restart that node, and replace the disk if that does not help")]
    Offline(String),
    #[error("cordoned.log.dirs of that broker forbids the move; remove that setting")]
    Cordoned,
    #[error("the copy on its leader, broker {leader}, is damaged at offset {offset}")]
    Damaged { leader: BrokerId, offset: i64 },
    #[error("the topic's {} subjects it to {} of broker {}{}", .0.list, .0.rate, .0.on, speed(.0))]
    Throttled(Throttle),
    #[error("the broker fetches nothing from its leader, broker {leader}")]
    FetchesNothing { leader: BrokerId },
    #[error("it is not in sync")]
    OutOfSync,
    #[error("it does not catch up; raise the throttle, or read the log of that broker")]
    Behind,
    #[error("it is being copied")]
    Copying,
    #[error("Kafka has not shown yet how the move has ended")]
    Unknown,
}

fn speed(throttle: &Throttle) -> String {
    throttle.bytes_per_second.map_or(String::new(), |rate| format!(", which is {rate} bytes a second"))
}

impl Transfer {
    /// Why Kafka would refuse this move, or could not complete it.
    pub(super) fn cannot_start(&self, observed: &Observed, goal: &Goal) -> Option<Blocker> {
        self.blocker(observed, |id, partition| {
            let (broker, is_new) = (observed.layout.brokers.get(&id)?, self.receivers().contains(&id));
            let is_cordoned = match self {
                // From 4.3.2 on, a controller also refuses a list that only keeps such a broker (KAFKA-20832).
                Transfer::Replicas { .. } => broker.is_cordoned(),
                Transfer::Directory { to, .. } => broker.cordoned.contains(to),
            };
            if observed.can_cordon && goal.drain.contains(&id) {
                return Some(Cause::Leaves);
            }
            let lags = !is_new && self.awaits(id, partition, observed);
            is_cordoned.then_some(Cause::Cordoned).or(lags.then_some(Cause::OutOfSync))
        })
    }

    /// Why this move, which has started, does not end.
    pub(super) fn cannot_end(&self, observed: &Observed) -> Option<Blocker> {
        self.blocker(observed, |id, partition| {
            let lags = match self {
                Transfer::Replicas { .. } => self.awaits(id, partition, observed),
                // Beside a reassignment, `behind` is about that. A higher throttle does not help a stalled copy.
                Transfer::Directory { .. } => observed.reassignments.is_empty() && !observed.stalled.contains(&id),
            };
            (observed.behind.contains(&id) && lags).then_some(Cause::Behind)
        })
    }

    /// The wait for the replica that this move copies.
    pub(super) fn waits(&self, cause: Cause) -> Option<Blocker> {
        let broker = *self.receivers().first().or(self.targets().first())?;
        Some(Blocker { of: self.id().clone(), broker, cause })
    }

    /// What hinders a move at any time, or else what `further` finds for one of its targets.
    fn blocker(&self, observed: &Observed, further: impl Fn(BrokerId, &Partition) -> Option<Cause>) -> Option<Blocker> {
        let partition = self.partition(observed)?;
        let find = |cause: &dyn Fn(BrokerId) -> Option<Cause>| {
            let mut each = self.targets().iter();
            each.find_map(|&broker| cause(broker).map(|cause| Blocker { of: self.id().clone(), broker, cause }))
        };
        let down = |id| if observed.silent.contains(&id) { Cause::Silent } else { Cause::Down };
        let has_source = partition.leader.is_some() || matches!(self, Transfer::Directory { .. });
        find(&|id| (!observed.is_up(id)).then(|| down(id)))
            .or_else(|| find(&|id| self.offline(id, partition, observed).map(Cause::Offline)))
            .or_else(|| self.waits(Cause::NoLeader).filter(|_| !has_source))
            .or_else(|| find(&|id| further(id, partition)))
    }

    /// Whether the replica on this target must still join the ISR. Before Kafka 4.3 that holds for the replicas that
    /// stay too (`KafkaController.isReassignmentComplete`, `PartitionReassignmentReplicas.maybeCompleteReassignment`).
    fn awaits(&self, target: BrokerId, partition: &Partition, observed: &Observed) -> bool {
        let receivers = self.receivers();
        matches!(self, Transfer::Replicas { .. })
            && !partition.in_sync.contains(&target)
            && (receivers.contains(&target) || !(receivers.is_empty() || observed.can_cordon))
    }

    /// The failed directory that keeps this target from having its replica. A broker with one creates no copy for
    /// another directory, and with ZooKeeper no replica of an existing partition (`LogManager.getOrCreateLog`).
    fn offline(&self, target: BrokerId, partition: &Partition, observed: &Observed) -> Option<String> {
        let path = observed.layout.brokers.get(&target)?.offline.first()?;
        let is_lost = match self {
            Transfer::Directory { of, .. } => !observed.future_logs.contains_key(&(of.clone(), target)),
            Transfer::Replicas { of, .. } => {
                self.awaits(target, partition, observed)
                    && (observed.uses_zookeeper || partition.replicas.contains(&target))
                    && observed.directory(observed.position(of)?, target).is_none()
            }
        };
        is_lost.then(|| path.clone())
    }
}
