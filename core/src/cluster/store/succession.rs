//! When a slow broker passes on the leadership of the presences' partition, and to which broker. All presences wait in
//! the request queue of that leader, including the one that names it as slow.

use std::time::Duration;

use crate::model::{BrokerId, Moment, PartitionSeen};

/// The pause after an attempt doubles from the first to the longest one.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
const LONGEST_PAUSE: Duration = Duration::from_secs(20 * 60);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);

/// The budget of one supervisor.
#[derive(Debug, Default)]
pub struct Attempts {
    last: Moment,
    pause: Duration,
}

impl Attempts {
    /// Counts an attempt, if one is allowed now.
    pub fn begin(&mut self, now: Moment) -> bool {
        let waited = now.since(self.last);
        if waited < self.pause {
            return false;
        }
        self.last = now;
        self.pause = match waited < FORGOTTEN_AFTER {
            true => (self.pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE),
            false => FIRST_PAUSE,
        };
        true
    }
}

/// The same replicas, with one of the `healthy` brokers first and the `slow` one last. `None` if `slow` does not lead,
/// or no healthy broker is in sync.
pub fn reordered(partition: &PartitionSeen, slow: BrokerId, healthy: &[BrokerId]) -> Option<Vec<BrokerId>> {
    if partition.leader != Some(slow) {
        return None;
    }
    let can_lead =
        |broker: &BrokerId| *broker != slow && healthy.contains(broker) && partition.in_sync.contains(broker);
    let mut replicas = partition.replicas.clone();
    replicas.sort_by_key(|broker| (*broker == slow, !can_lead(broker)));
    replicas.first().is_some_and(can_lead).then_some(replicas)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_healthy_broker_in_sync_succeeds_a_slow_leader() {
        let ids = |ids: &[i32]| Vec::from_iter(ids.iter().copied().map(BrokerId));
        let partition = PartitionSeen {
            index: 0,
            leader: Some(BrokerId(1)),
            replicas: ids(&[1, 2, 3]),
            in_sync: ids(&[1, 3]),
            reassigning: false,
        };
        assert_eq!(reordered(&partition, BrokerId(1), &ids(&[1, 2, 3])), Some(ids(&[3, 2, 1])));
        assert_eq!(reordered(&partition, BrokerId(1), &ids(&[1, 2])), None);
        assert_eq!(reordered(&partition, BrokerId(3), &ids(&[1, 2, 3])), None);
    }

    #[test]
    fn attempts_become_rare_until_an_hour_has_passed_without_one() {
        let mut attempts = Attempts::default();
        let mut in_hour = |hour: u64| {
            let seconds = hour * 3600..(hour + 1) * 3600;
            seconds.filter(|second| attempts.begin(Moment::from_origin(Duration::from_secs(*second)))).count()
        };
        assert_eq!([in_hour(0), in_hour(1), in_hour(3)], [10, 3, 10]);
    }
}
