//! Why a replica that is not in sync will not get there by waiting. `blocker` asks the same for the moves of `apply`.

use crate::model::{BrokerId, PartitionId};

use super::blocker::Cause;

/// What is known about a replica that is not in sync.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lag {
    pub of: PartitionId,
    pub broker: BrokerId,
    pub leader: Option<BrokerId>,
    pub is_up: bool,
    pub reassignment: Option<Reassignment>,
    /// The failed log directory of its broker, if no other one has the replica.
    pub offline: Option<String>,
    pub throttle: Option<Throttle>,
    /// The offset at which the leader's copy is damaged, if the replica needs that record next.
    pub damage: Option<i64>,
    /// Its broker has been behind for long, and has fetched nothing from this leader during the examination.
    pub stands_still: bool,
}

/// Who has ordered the reassignment that waits for a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reassignment {
    OfApply,
    OfOperator,
}

/// A rate that applies to a replica.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Throttle {
    /// The key of the topic that lists the replica.
    pub list: &'static str,
    /// The key of the rate, the broker that has it, and its value; Kafka 2.6 hides that.
    pub rate: &'static str,
    pub on: BrokerId,
    pub bytes_per_second: Option<u64>,
}

impl Lag {
    /// `None` if waiting helps, or if the replica only waits for its own broker.
    pub fn cause(&self) -> Option<Cause> {
        if !self.is_up {
            return self.reassignment.map(|_| Cause::Down);
        }
        if let Some(path) = &self.offline {
            return Some(Cause::Offline(path.clone()));
        }
        let Some(leader) = self.leader else { return Some(Cause::NoLeader) };
        if let Some(offset) = self.damage {
            return Some(Cause::Damaged { leader, offset });
        }
        match (&self.throttle, self.reassignment) {
            // `apply` shows its own throttle, and removes it.
            (Some(_), Some(Reassignment::OfApply)) => None,
            (Some(throttle), Some(Reassignment::OfOperator) | None) => Some(Cause::Throttled(throttle.clone())),
            (None, _) => self.stands_still.then_some(Cause::FetchesNothing { leader }),
        }
    }
}

/// Whether a topic's list of throttled replicas has the one of partition `index` on `broker`.
pub fn is_listed(list: &str, index: i32, broker: BrokerId) -> bool {
    let own = format!("{index}:{}", broker.0);
    list.split(',').map(str::trim).any(|item| item == "*" || item == own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_waiting_does_not_cure_is_a_cause() {
        let (leader, broker) = (BrokerId(1), BrokerId(2));
        let lag = || Lag {
            of: ("t".to_owned(), 0),
            broker,
            leader: Some(leader),
            is_up: true,
            reassignment: None,
            offline: None,
            throttle: None,
            damage: None,
            stands_still: false,
        };
        let throttle = Throttle { list: "list", rate: "rate", on: leader, bytes_per_second: None };
        let throttled = || Lag { throttle: Some(throttle.clone()), stands_still: true, ..lag() };
        for (lag, cause) in [
            (lag(), None),
            (Lag { is_up: false, leader: None, ..lag() }, None),
            (Lag { is_up: false, reassignment: Some(Reassignment::OfOperator), ..lag() }, Some(Cause::Down)),
            (Lag { leader: None, ..lag() }, Some(Cause::NoLeader)),
            (throttled(), Some(Cause::Throttled(throttle.clone()))),
            (Lag { reassignment: Some(Reassignment::OfApply), ..throttled() }, None),
            (Lag { damage: Some(7), ..throttled() }, Some(Cause::Damaged { leader, offset: 7 })),
            (Lag { stands_still: true, ..lag() }, Some(Cause::FetchesNothing { leader })),
        ] {
            assert_eq!(lag.cause(), cause, "{lag:?}");
        }
    }

    #[test]
    fn a_list_names_a_replica_by_partition_and_broker() {
        let listed = ["*", "1:1, 0:2", "0:22", "10:2", ""].map(|list| is_listed(list, 0, BrokerId(2)));
        assert_eq!(listed, [true, true, false, false, false]);
    }
}
