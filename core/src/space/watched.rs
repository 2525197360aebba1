//! One disk under the watch: when its reserve gives way, and when its demand begins.

use crate::model::{MIB, Moment};

use super::disk::Disk;
use super::look::{Need, Replica};
use super::producer_quota::Demand;
use super::traffic::Traffic;
use super::watch::Site;

#[derive(Debug)]
pub(super) struct Watched {
    pub disk: Disk,
    pub demand: Option<Demand>,
    /// An operator's rescue overrides the switch until then.
    pub ordered_until: Moment,
    /// The quorum, or a partition, for which the cluster needs the disk.
    pub needed_by: Option<String>,
    /// The size that its reserve must get now.
    pub smaller_reserve: Option<u64>,
    /// The reserve could not be cut, so it is no room.
    pub is_reserve_stuck: bool,
}

impl Watched {
    pub(super) fn new() -> Watched {
        Watched {
            disk: Disk::new(),
            demand: None,
            ordered_until: Moment::ZERO,
            needed_by: None,
            smaller_reserve: None,
            is_reserve_stuck: false,
        }
    }

    /// A demand begins if the producers are about to fill the disk, and would also without its reserve.
    pub(super) fn begin(
        &mut self,
        now: Moment,
        need: Need,
        traffic: &Traffic,
        replicas: &[&Replica],
    ) -> Option<Demand> {
        let disk = &self.disk;
        let inflow = disk.inflow();
        let last_chance = disk.last_chance(inflow);
        // If mostly other files or a replica that catches up fill it, the brake cannot help.
        if disk.room() >= last_chance || inflow < disk.bytes.lasting_rate() / 4.0 {
            return None;
        }
        let reserve = if self.is_reserve_stuck { 0.0 } else { disk.sample.kept_reserve() as f64 };
        self.smaller_reserve = if reserve > 0.0 { disk.smaller_reserve() } else { None };
        let keep = disk.keep(inflow);
        // What stays of the reserve is a part of the room that the brake keeps.
        let stays = self.smaller_reserve.map_or(reserve, |bytes| bytes as f64);
        let kept_as_reserve = stays.min(keep / 2.0);
        if disk.room() + (reserve - stays) + kept_as_reserve >= last_chance {
            return None;
        }
        // A brake would keep a partition below the size at which Kafka deletes.
        let left_at_peak = disk.room() + reserve - traffic.growth_within(last_chance / inflow, replicas);
        if left_at_peak > 0.0 {
            if left_at_peak < stays && stays > MIB as f64 && disk.room() < stays {
                self.smaller_reserve = Some((stays / 2.0) as u64);
            }
            return None;
        }
        Demand::begin(now, disk, need, keep - kept_as_reserve)
    }

    /// Returns whether that has made room.
    pub(super) fn shrink_reserve(&mut self, site: &mut impl Site) -> bool {
        let Some(bytes) = self.smaller_reserve.take() else { return false };
        match site.shrink_reserve(&self.disk.sample.paths, bytes) {
            Ok(()) => self.disk.note_smaller_reserve(bytes),
            Err(_) => self.is_reserve_stuck = true,
        }
        !self.is_reserve_stuck
    }
}
