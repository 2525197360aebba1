//! How large the reserve of a disk is, and when it is made. The `watch` may cut it down, but only an operator releases it (`rescue`).

use crate::config::ReserveSize;
use crate::model::{GIB, MIB};

use super::disk::{last_room, nearly_full_below};

/// The empty files that belong to a reserve. A start creates pipes, checkpoints and snapshots.
pub const SPARE_INODES: u64 = 64;

/// What a file system has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    pub size: u64,
    pub free: u64,
    /// `None` if it has no such limit.
    pub free_inodes: Option<u64>,
}

/// The reserve's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    Nothing,
    /// With its allocated bytes.
    Kept(u64),
    /// It is empty.
    Released,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Leave,
    Make(u64),
    Remove,
}

/// The size of the reserve on a disk of `size` bytes. A disk without a reserve is rescued as if it had this one.
pub fn bytes(setting: ReserveSize, size: u64) -> u64 {
    match setting {
        // One key serves all disks, and the quorum's may be small.
        ReserveSize::Bytes(bytes) => bytes.min(size / 5),
        ReserveSize::Auto | ReserveSize::Off => (size / 100).clamp(256 * MIB, 2 * GIB).min(size / 25 * 2),
    }
}

/// What a rescue counts as released. The reserve of a full disk has shrunk to less. The rescue is over when twice as
/// much is free.
pub fn released(setting: ReserveSize, size: u64) -> u64 {
    bytes(setting, size).min(last_room(size))
}

pub fn step(setting: ReserveSize, found: Found, room: Room, may_create: bool) -> Step {
    let wanted = bytes(setting, room.size);
    let left = room.free.saturating_sub(wanted);
    let has_inodes = room.free_inodes.is_none_or(|free| free >= 4 * SPARE_INODES);
    let released = released(setting, room.size);
    // With as much room the throttle of a rescue ends, and the broker may need a second rescue.
    let is_rescued = may_create && has_inodes && room.free / 2 >= released;
    let fits = may_create && has_inodes && wanted > 0 && left >= wanted;
    // A new reserve must not be what makes a disk nearly full.
    let is_ample = fits && left / 2 >= wanted && left >= wanted.saturating_mul(10).clamp(room.size / 16, room.size / 5);
    let is_off = setting == ReserveSize::Off;
    match found {
        Found::Kept(_) if is_off => Step::Remove,
        Found::Released if is_off && is_rescued => Step::Remove,
        Found::Released if fits => Step::Make(wanted),
        Found::Released if is_rescued => Step::Make(released / 2),
        Found::Nothing if is_ample && !is_off => Step::Make(wanted),
        // One that was cut down returns as soon as no warning would tell of that.
        Found::Kept(bytes)
            if fits && bytes < wanted / 8 * 7 && left >= (2 * wanted).max(nearly_full_below(room.size)) =>
        {
            Step::Make(wanted)
        }
        // The size of some file systems varies a little.
        Found::Kept(bytes) if is_ample && bytes.abs_diff(wanted) > wanted / 8 => Step::Make(wanted),
        Found::Nothing | Found::Kept(_) | Found::Released => Step::Leave,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ReserveSize::{Auto, Bytes, Off};

    const WHOLE: u64 = 48 * MIB;

    fn room(free: u64) -> Room {
        Room { size: 600 * MIB, free: free * MIB, free_inodes: None }
    }

    #[test]
    fn a_cut_reserve_of_a_large_disk_returns_when_its_warning_ends() {
        let at = |free| step(Auto, Found::Kept(128 * MIB), Room { size: 10_000 * GIB, free, free_inodes: None }, true);
        assert_eq!([at(190 * GIB), at(400 * GIB)], [Step::Leave, Step::Make(2 * GIB)]);
    }

    #[test]
    fn the_size_follows_the_disk() {
        let sizes = [100 * MIB, 10 * GIB, 100 * GIB, 4000 * GIB].map(|size| bytes(Auto, size));
        assert_eq!(sizes, [8 * MIB, 256 * MIB, GIB, 2 * GIB]);
        assert_eq!([5 * GIB, 100 * GIB].map(|size| bytes(Bytes(4 * GIB), size)), [GIB, 4 * GIB]);
    }

    #[test]
    fn a_released_reserve_needs_less_room_than_a_new_one() {
        assert_eq!(step(Auto, Found::Nothing, room(170), true), Step::Make(WHOLE));
        assert_eq!(step(Auto, Found::Nothing, room(150), true), Step::Leave);
        assert_eq!(step(Auto, Found::Released, room(96), true), Step::Make(WHOLE));
        assert_eq!(step(Auto, Found::Released, room(60), true), Step::Make(15 * MIB));
        assert_eq!(step(Auto, Found::Released, room(59), true), Step::Leave);
        assert_eq!(step(Auto, Found::Released, room(500), false), Step::Leave);
        assert_eq!(step(Auto, Found::Released, Room { free_inodes: Some(70), ..room(500) }, true), Step::Leave);
    }

    #[test]
    fn a_full_disk_keeps_its_reserve_unless_that_is_switched_off() {
        assert_eq!(step(Auto, Found::Kept(WHOLE), room(0), true), Step::Leave);
        assert_eq!(step(Bytes(MIB), Found::Kept(WHOLE), room(0), true), Step::Leave);
        assert_eq!(step(Bytes(MIB), Found::Kept(WHOLE), room(500), true), Step::Make(MIB));
        assert_eq!(step(Off, Found::Kept(WHOLE), room(0), false), Step::Remove);
    }

    #[test]
    fn the_mark_of_a_disk_without_a_reserve_lasts_until_there_is_room() {
        assert_eq!(step(Off, Found::Released, room(50), true), Step::Leave);
        assert_eq!(step(Off, Found::Released, room(150), true), Step::Remove);
        assert_eq!(step(Off, Found::Nothing, room(500), true), Step::Leave);
    }
}
