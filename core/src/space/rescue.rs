//! Which disks `kafka-node disks rescue` acts on, and when a broker on such a disk may start.

use std::time::Duration;

use crate::config::ReserveSize;
use crate::model::Moment;

use super::quotas::{self, Brake, Changes, Quotas, Rate};
use super::reserve::{self, Found, Room, SPARE_INODES};

/// How long a brake counts as set after the JVM that only voted is told to stop. The quorum may be gone without it.
const CLEARANCE: Duration = Duration::from_secs(300);
/// The reason of a wait changes at most this often, because the journal gets each new one.
const SAME_REASON: Duration = Duration::from_secs(20);

/// Whether a disk is so full that its reserve helps. Released any earlier, it would be used up with the other space.
pub fn is_full(room: Room) -> bool {
    room.free < reserve::bytes(ReserveSize::Auto, room.size) || room.free_inodes.is_some_and(|free| free < SPARE_INODES)
}

/// Whether waiting producers would fill the disk as soon as its broker serves.
pub fn needs_brake(setting: ReserveSize, found: Found, room: Room) -> bool {
    found == Found::Released && room.free / 2 < reserve::bytes(setting, room.size)
}

/// The requests that set the brake of a rescue. They never loosen one.
pub fn brake_steps(quotas: &Quotas, clock: u64) -> Vec<Changes> {
    let rate = Brake::of(quotas).rate().map_or(Rate::CRAWL, |rate| rate.min(Rate::CRAWL));
    quotas::steps(quotas, Brake::On(rate), clock)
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
    use crate::model::MIB;

    #[test]
    fn a_disk_that_is_full_needs_the_brake_after_its_release() {
        let room = |free| Room { size: 600 * MIB, free: free * MIB, free_inodes: Some(1000) };
        assert!(is_full(room(47)) && !is_full(room(48)));
        assert!(is_full(Room { free_inodes: Some(2), ..room(500) }));
        assert!(needs_brake(ReserveSize::Auto, Found::Released, room(47 + 48)));
        assert!(!needs_brake(ReserveSize::Auto, Found::Released, room(96)));
        assert!(!needs_brake(ReserveSize::Auto, Found::Kept(48 * MIB), room(0)));
    }

    #[test]
    fn a_lower_brake_stays() {
        let set = |steps: Vec<Changes>| -> Quotas {
            steps.into_iter().flatten().filter_map(|(entity, value)| Some((entity, value?))).collect()
        };
        assert_eq!(Brake::of(&set(brake_steps(&Quotas::new(), 1))), Brake::On(Rate::CRAWL));
        assert!(brake_steps(&set(quotas::steps(&Quotas::new(), Brake::On(Rate::LOWEST), 1)), 2).is_empty());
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
