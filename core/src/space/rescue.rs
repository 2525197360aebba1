//! Which disks `kafka-node disks rescue` acts on, and when a broker on such a disk may start.

use std::time::Duration;

use crate::config::ReserveSize;
use crate::model::{BrokerId, MIB, Moment, PartitionSeen};

use super::quota_requests::{Brake, Rate};
use super::reserve::{self, Found, Room, SPARE_INODES};

/// The least time between two steps of the quota.
pub const HALVING: Duration = super::producer_quota::STEP;
/// A client that sends ten times as much to one broker pauses for less than two minutes.
const FIRST_QUOTA: u64 = 8 * MIB;
/// How long a brake counts as set after the stop of the JVM that only voted. The quorum may be gone without it.
const CLEARANCE: Duration = Duration::from_secs(300);
/// The reason of a wait changes at most this often, because the journal gets each new one.
const SAME_REASON: Duration = Duration::from_secs(20);

/// Whether a disk is so full that its reserve helps. Released any earlier, it would be used up with the other space.
pub fn is_full(room: Room) -> bool {
    room.free < reserve::bytes(ReserveSize::Auto, room.size) || room.free_inodes.is_some_and(|free| free < SPARE_INODES)
}

/// Whether waiting producers would fill the disk as soon as its broker serves.
pub fn needs_brake(setting: ReserveSize, found: Found, room: Room) -> bool {
    found == Found::Released && room.free / 2 < reserve::released(setting, room.size)
}

/// What the other brokers do before the start of a rescued one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Others {
    AreDown,
    /// Some may serve, but partitions wait for this broker.
    Serve,
    /// All its partitions accept writes without it.
    Suffice,
}

impl Others {
    /// `topics` has the partitions of each topic, and its `min.insync.replicas`.
    pub fn of<'a>(
        me: BrokerId,
        serving: &[BrokerId],
        mut topics: impl Iterator<Item = (&'a [PartitionSeen], usize)>,
    ) -> Others {
        let waits = |it: &PartitionSeen, minimum: usize| {
            let in_sync = it.in_sync.iter().filter(|broker| serving.contains(broker)).count();
            it.replicas.contains(&me) && in_sync < minimum.min(it.replicas.len())
        };
        let is_awaited = topics.any(|(partitions, minimum)| partitions.iter().any(|it| waits(it, minimum)));
        if is_awaited { Others::Serve } else { Others::Suffice }
    }
}

/// The quota to set now; `None` if the start needs none. The broker may start at [`Rate::CRAWL`].
pub fn next_rate(brake: Brake, others: Others) -> Option<Rate> {
    match (brake.rate(), others) {
        // No producer waits.
        (_, Others::Suffice) => None,
        (Some(rate), Others::AreDown | Others::Serve) if rate <= Rate::CRAWL => Some(rate),
        (_, Others::AreDown) => Some(Rate::CRAWL),
        // A running broker has measured its clients, and would order pauses of hours.
        (Some(rate), Others::Serve) => Some(Rate::up_to(rate.bytes() / 2)),
        (None, Others::Serve) => Some(Rate::up_to(FIRST_QUOTA)),
    }
}

/// What a supervisor remembers between the checks before one start of its broker.
#[derive(Debug, Default)]
pub struct Memory {
    cleared_until: Option<Moment>,
    failure: Option<(Moment, String)>,
}

impl Memory {
    /// The error says why the broker must wait. `only_votes`: the combined JVM runs without its broker.
    pub fn admit(
        &mut self,
        now: Moment,
        only_votes: bool,
        set_brake: impl FnOnce() -> Result<(), String>,
    ) -> Result<(), String> {
        if !only_votes && self.cleared_until.is_some_and(|until| now < until) {
            return Ok(());
        }
        if let Err(error) = set_brake() {
            self.failure.take_if(|(at, _)| now.since(*at) >= SAME_REASON);
            return Err(self.failure.get_or_insert((now, error)).1.clone());
        }
        *self = Memory { cleared_until: only_votes.then(|| now + CLEARANCE), failure: None };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_is_full_needs_the_brake_after_its_release() {
        let room = |free| Room { size: 600 * MIB, free: free * MIB, free_inodes: Some(1000) };
        assert!(is_full(room(47)) && !is_full(room(48)));
        assert!(is_full(Room { free_inodes: Some(2), ..room(500) }));
        assert!(needs_brake(ReserveSize::Auto, Found::Released, room(59)));
        assert!(!needs_brake(ReserveSize::Auto, Found::Released, room(60)));
        assert!(!needs_brake(ReserveSize::Auto, Found::Kept(48 * MIB), room(0)));
    }

    #[test]
    fn the_quota_jumps_only_if_no_broker_serves_and_never_rises() {
        assert_eq!(next_rate(Brake::Off, Others::AreDown), Some(Rate::CRAWL));
        assert_eq!(next_rate(Brake::On(Rate::LOWEST), Others::AreDown), Some(Rate::LOWEST));
        assert_eq!(next_rate(Brake::Off, Others::Suffice), None);
        let first = next_rate(Brake::Lifted, Others::Serve);
        let rates = std::iter::successors(first, |rate| next_rate(Brake::On(*rate), Others::Serve));
        let kilobytes = Vec::from_iter(rates.take(11).map(|rate| rate.bytes() >> 10));
        assert_eq!(kilobytes, [8192, 4096, 2048, 1024, 512, 256, 128, 64, 32, 16, 16]);
    }

    #[test]
    fn a_dead_broker_does_not_count_as_in_sync() {
        let all = [1, 2, 3].map(BrokerId).to_vec();
        let seen =
            [PartitionSeen { index: 0, leader: None, replicas: all.clone(), in_sync: all.clone(), reassigning: false }];
        let others = |serving| Others::of(BrokerId(1), serving, [(&seen[..], 2)].into_iter());
        assert_eq!([others(&all[1..]), others(&all[2..])], [Others::Suffice, Others::Serve]);
    }

    #[test]
    fn the_start_after_a_vote_needs_no_quorum() {
        let mut memory = Memory::default();
        let no_quorum = || Err("no quorum".to_owned());
        assert_eq!(memory.admit(Moment::ZERO, false, no_quorum), no_quorum());
        assert_eq!(memory.admit(Moment::ZERO, true, || Err("another text".into())), no_quorum());
        assert_eq!(memory.admit(Moment::ZERO, true, || Ok(())), Ok(()));
        assert_eq!(memory.admit(Moment::ZERO + CLEARANCE / 2, false, no_quorum), Ok(()));
        assert_eq!(memory.admit(Moment::ZERO + CLEARANCE, false, no_quorum), no_quorum());
    }
}
