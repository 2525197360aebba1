//! The quota that one disk asks for, its "demand". There are four rules:
//!
//! 1. A demand begins when a disk will be full within a minute, and the clients cannot do without that disk.
//! 2. The quota falls while the producers write more to that disk than it bears.
//! 3. It rises while they write less than half of that, or the disk has not grown.
//! 4. The demand ends when the quota holds none of that disk's producers, or the disk has ample room.
//!
//! Kafka accepts a request, and then tells its client to pause for the last 11 s of traffic divided by the quota. A Java
//! client keeps that pause even if the quota is removed. So the quota falls by halves, which bounds each pause, and
//! producers count as quiet only after a time that outlasts a pause. All clients get the same quota, so it reaches the
//! heaviest first.

use std::time::Duration;

use crate::model::{MIB, Moment};

use super::disk::Disk;
use super::look::Need;
use super::quota_requests::Rate;
use super::trend::WINDOW;

/// The time between two halvings. A pause then has at most about [`PAUSE`].
pub(super) const STEP: Duration = Duration::from_millis(3500);
pub(super) const PAUSE: Duration = Duration::from_secs(80);
/// With less time left, a long pause is better than a dead broker.
const EMERGENCY: Duration = Duration::from_secs(20);
/// The same for a quota below [`Rate::CRAWL`].
const LEAK_EMERGENCY: Duration = Duration::from_secs(240);
/// If this many times the quota gets through, the clients are probably light ones with short pauses. The quota then
/// falls that many times earlier.
const CROWD: u32 = 32;
/// A supervisor that has just restarted does not know yet that its disk is tight.
const SPARE_FOR: Duration = Duration::from_secs(30);
/// The quota begins no higher, in bytes a second, unless this disk alone gets more.
const HIGHEST_START: f64 = (64 * MIB) as f64;

#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    pub rate: Rate,
    /// The room that is left for what leaks through the lowest quota.
    keep: f64,
    /// The last change of `rate`, and what the disk bore then.
    changed: Moment,
    bore: f64,
    /// When the producers last wrote more than half of what the disk bears.
    last_busy: Moment,
    /// When the quota may last have held one of them.
    last_held: Moment,
    last_needed: Moment,
    crawls_since: Option<Moment>,
}

/// What a look has shown while the brake is on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Situation {
    pub need: Need,
    /// Retention ends the disk's growth in time.
    pub fits: bool,
    /// The cluster's quota, and since when this node has seen it.
    pub quota: Rate,
    pub quota_since: Moment,
}

impl Demand {
    /// For a disk that the producers are about to fill. `keep` is the room that they must leave.
    pub(super) fn begin(now: Moment, disk: &Disk, need: Need, keep: f64) -> Option<Demand> {
        let inflow = disk.inflow();
        let left = disk.lasts_at(inflow);
        let is_needed = match need {
            Need::Needed => true,
            // The other replicas get the same records. If they cannot tell, waiting any longer may end all brokers.
            Need::Unknown => left < EMERGENCY * 2 || disk.is_in_last_room(),
            Need::Spare => false,
        };
        // A client of other brokers may write much more. So the quota starts as high as the time allows.
        let halvings = (left.saturating_sub(EMERGENCY * 3).as_secs_f64() / (STEP * 4).as_secs_f64()).min(20.0);
        let first = (inflow / 2.0 * halvings.exp2()).min(HIGHEST_START).max(inflow / 2.0);
        let rate = Rate::up_to(first as u64).max(Rate::CRAWL);
        is_needed.then(|| Demand { keep, bore: inflow, ..Demand::at(now, disk, rate) })
    }

    /// Continues a brake that is on.
    pub(super) fn at(now: Moment, disk: &Disk, rate: Rate) -> Demand {
        Demand {
            rate,
            keep: disk.keep_for_unknown_producers(),
            changed: now,
            bore: rate.bytes() as f64 * 2.0,
            last_busy: now,
            last_held: now,
            last_needed: now,
            crawls_since: None,
        }
    }

    pub(super) fn at_least(self, rate: Rate) -> Demand {
        Demand { rate: self.rate.max(rate), ..self }
    }

    /// Whether the broker has not told its sizes for long.
    pub(super) fn is_outdated(&self, now: Moment) -> bool {
        now.since(self.last_needed) >= PAUSE
    }

    pub(super) fn next(mut self, now: Moment, disk: &Disk, situation: Situation) -> Option<Demand> {
        let Situation { need, fits, quota, quota_since } = situation;
        let bears = disk.bears(self.keep);
        let written = disk.growth.of_producers(WINDOW);
        self.crawls_since = (quota <= Rate::CRAWL).then(|| self.crawls_since.unwrap_or(now));
        if written > bears / 2.0 && !fits {
            self.last_busy = now;
            self.rate = self.rate.min(quota);
        }
        // A rescued disk has no room for the records that have waited, however quiet their producers are.
        if written > quota.bytes() as f64 / 2.0 || (written > bears && !fits) || disk.awaits_room() {
            self.last_held = now;
        }
        // A disk with new room keeps its demand for the records that have waited.
        if need != Need::Spare || !disk.is_tight() {
            self.last_needed = now;
        }
        let calm = if disk.room() > self.keep { pause_under(quota) } else { 2 * pause_under(quota) };
        if now.since(self.last_held) >= calm || now.since(self.last_needed) >= SPARE_FOR || disk.has_ample_room() {
            return None;
        }
        let rate = match self.lower(now, disk, quota, now.since(quota_since)) {
            Some(lower) if !fits => lower.min(self.rate),
            Some(_) | None => self.higher(now, disk, quota).max(self.rate),
        };
        Some(if rate == self.rate { self } else { Demand { rate, changed: now, bore: bears, ..self } })
    }

    /// The bytes a second that get through the usual lowest quota, if they are far more than the disk bears.
    pub(super) fn leak(&self, now: Moment, disk: &Disk) -> Option<f64> {
        let leak = disk.growth.leak(now, self.crawls_since?);
        (leak > disk.bears(self.keep) * 4.0).then_some(leak)
    }

    /// `age` is that of `quota`. Counting from there, several nodes lower no faster than one.
    fn lower(&self, now: Moment, disk: &Disk, quota: Rate, age: Duration) -> Option<Rate> {
        let half = Rate::up_to(quota.bytes() / 2);
        if quota <= Rate::CRAWL {
            let leak = self.leak(now, disk)?;
            let left = disk.lasts_at(leak);
            let is_crowd = leak > f64::from(CROWD) * quota.bytes() as f64;
            let is_due = left < if is_crowd { CROWD * LEAK_EMERGENCY } else { LEAK_EMERGENCY };
            return Some(if is_due && age >= (left / 10).clamp(STEP, PAUSE) { half } else { quota });
        }
        let bears = disk.bears(self.keep);
        // The longer mean alone would still show the time before the last step.
        let written = disk.growth.of_producers(WINDOW).min(disk.growth.of_producers(STEP));
        let is_emergency = disk.lasts_at(written) < EMERGENCY && age >= STEP / 4;
        // On an overloaded cluster a look takes several steps' time.
        let is_late = age >= STEP * 2 && written > bears * 2.0;
        let next = if is_emergency || is_late {
            Rate::up_to(quota.bytes() / 4).max(Rate::CRAWL)
        } else if age >= STEP {
            half
        } else {
            quota
        };
        (written > bears).then_some(next)
    }

    fn higher(&self, now: Moment, disk: &Disk, quota: Rate) -> Rate {
        let bears = disk.bears(self.keep);
        // Room was made. The number of producers is unknown, so each gets only a part at first.
        let share = Rate::up_to((bears / 8.0) as u64);
        if bears > self.bore * 8.0 && share > self.rate {
            return share;
        }
        let quiet_after = if quota.bytes() >= MIB / 4 { WINDOW } else { pause_under(quota) };
        let is_quiet = now.since(self.last_busy) >= quiet_after && now.since(self.changed) >= WINDOW;
        let is_steady = now.since(self.changed) >= pause_under(quota) && bears >= self.bore;
        if (is_quiet || is_steady) && !disk.awaits_room() { Rate::up_to(quota.bytes() * 2) } else { self.rate }
    }
}

/// Below [`Rate::CRAWL`], the clients' largest request alone costs a longer pause.
fn pause_under(quota: Rate) -> Duration {
    PAUSE * (Rate::CRAWL.bytes() / quota.bytes()).max(1) as u32
}
