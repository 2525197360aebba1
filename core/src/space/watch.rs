//! One supervisor's watch over its disks: when to look at the cluster, and how to change the brake.
//!
//! No node leads. Each lowers the quota for its own disks, and publishes its demand. Any node raises or lifts the quota
//! as far as all demands allow, so the brake also ends if the node that has set it never returns.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{BrakeFacts, BrokerId, DiskUse, Moment, Shortage};

use super::disk::{HOLD, Sample};
use super::growth::Growth;
use super::look::{Look, Need, Place, QuotasSeen};
use super::producer_quota::{Demand, PAUSE, Situation};
use super::quota_requests::{self, Brake, Changes, Quotas, Rate};
use super::traffic::Traffic;
use super::warnings;
use super::watched::Watched;

/// The time between two looks in danger, while another node brakes, for a forecast, and for a disk that is only full.
const HASTY: Duration = Duration::from_secs(1);
const ATTENTIVE: Duration = Duration::from_secs(7);
const LEISURELY: Duration = Duration::from_secs(60);
const RARELY: Duration = Duration::from_secs(600);
/// The quota rises only after this long: another node's demand may be on its way.
const PATIENCE: Duration = Duration::from_secs(10);
/// The same if the demands cannot be read, or a supervisor or broker with a demand has gone.
const BLIND_PATIENCE: Duration = Duration::from_secs(120);
/// The other nodes rely on a quota that this node has seen for this long.
const QUOTA_FRESH: Duration = Duration::from_secs(25);
/// The saved quotas outlast any request that another node has decided on before the brake was lifted.
const CLEAN_AFTER: Duration = Duration::from_secs(20);
/// A rescued broker keeps the brake on for this long while it starts.
const START_LIMIT: Duration = Duration::from_secs(900);
/// So many looks after a broker's start try to find a brake from before.
const TRIES: u8 = 5;

/// The world of a [`Watch`]: a machine and its cluster, or their model.
pub trait Site {
    fn now(&self) -> Moment;
    fn sample(&mut self) -> Vec<Sample>;
    /// Without `replicas`, it also leaves out the peers unless it finds a brake.
    fn look(&mut self, replicas: bool) -> Look;
    fn change(&mut self, change: Change) -> Result<(), String>;
    /// Cuts the reserve of the disk with these directories down to `bytes`.
    fn shrink_reserve(&mut self, paths: &[String], bytes: u64) -> Result<(), String>;
    /// Removes the throttle of `catch_up`, if there is one.
    fn end_throttle(&mut self) -> Result<(), String>;
    /// Passes the findings to people and the other nodes.
    fn publish(&mut self, findings: Findings);
}

/// What the supervisor knows.
#[derive(Clone, Copy, Debug, Default)]
pub struct Circumstances {
    pub is_broker_ready: bool,
    /// Neither `[disks] brake` nor the watchdog is off.
    pub may_brake: bool,
    /// The shared state shows a brake.
    pub hears_of_brake: bool,
    /// Partitions are offline, or below `min.insync.replicas`.
    pub are_writes_refused: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub from: Brake,
    pub braking: u64,
    pub to: Brake,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    pub disks: Vec<DiskUse>,
    pub shortages: Vec<Shortage>,
    pub brake: BrakeFacts,
    /// How often a nearly full disk has got room.
    pub rooms_made: u32,
    pub at: Moment,
    pub quota_seen_at: Moment,
    /// They were read since the broker became ready.
    pub has_read_quotas: bool,
}

#[derive(Debug)]
pub struct Watch {
    place: Place,
    disks: Vec<Watched>,
    traffic: Traffic,
    circumstances: Circumstances,
    quotas: QuotasSeen,
    quotas_seen_at: Moment,
    /// Since when `quotas.brake` is as it is, and since when all demands allow more.
    quotas_since: Moment,
    too_low_since: Option<Moment>,
    /// Why the last request for the quotas has failed.
    failure: Option<String>,
    last_look: Option<Moment>,
    /// The broker did not tell its sizes at that look.
    lacks_sizes: bool,
    /// The demand of each other node, and when it was last read.
    demands: BTreeMap<BrokerId, (Rate, Moment)>,
    /// This node's demand when its broker was last ready.
    last_demand: Option<(Rate, Moment)>,
    tries_left: u8,
    /// The disks were not judged since the broker became ready.
    is_new: bool,
    /// Since when the broker is not ready on a disk whose reserve is released.
    rescued_since: Option<Moment>,
    /// When to remove a throttle, and the pause after a failure; `None` if there is none.
    throttle_due: Option<(Moment, Duration)>,
    rooms_made: u32,
}

impl Change {
    /// The brake counts as its lowest quota. So it may be lowered in parts, but rises only as a whole.
    pub fn may_pause(self) -> bool {
        self.to.rate().is_some_and(|to| self.from.rate().is_none_or(|from| to <= from))
    }

    /// The requests for the `quotas` as they are now; none if another node has changed the brake meanwhile.
    pub fn steps(self, quotas: &Quotas, clock: u64) -> Vec<Changes> {
        let is_unchanged = Brake::of(quotas) == self.from && quota_requests::last_braking(quotas) == self.braking;
        if is_unchanged { quota_requests::steps(quotas, self.to, clock) } else { Vec::new() }
    }
}

impl Findings {
    /// What the other nodes read. A watch that waits for a hung disk must not keep the brake on.
    pub fn brake_for_peers(&self, now: Moment) -> BrakeFacts {
        let mut facts = self.brake;
        if now.since(self.at) >= BLIND_PATIENCE {
            facts.demand = None;
        }
        if now.since(self.quota_seen_at) >= QUOTA_FRESH {
            facts.quota = None;
        }
        facts
    }
}

impl Watch {
    pub fn new(place: Place) -> Watch {
        Watch {
            place,
            disks: Vec::new(),
            traffic: Traffic::default(),
            circumstances: Circumstances::default(),
            quotas: QuotasSeen::default(),
            quotas_seen_at: Moment::ZERO,
            quotas_since: Moment::ZERO,
            too_low_since: None,
            failure: None,
            last_look: None,
            lacks_sizes: false,
            demands: BTreeMap::new(),
            last_demand: None,
            tries_left: TRIES,
            is_new: true,
            rescued_since: None,
            throttle_due: Some((Moment::ZERO, PATIENCE)),
            rooms_made: 0,
        }
    }

    /// Does what is due. Returns the pause before the next round, if that cannot wait for the supervisor's tick.
    pub fn round(&mut self, circumstances: Circumstances, site: &mut impl Site) -> Option<Duration> {
        self.circumstances = circumstances;
        let samples = site.sample();
        self.add(site.now(), samples);
        for watched in &mut self.disks {
            if watched.shrink_reserve(site) {
                self.rooms_made = self.rooms_made.wrapping_add(1);
            }
        }
        // The other nodes need to know of a tight disk before they decide.
        site.publish(self.findings(site.now()));
        self.end_throttle(site);
        let interval = self.interval()?;
        if self.last_look.is_none_or(|last| site.now().since(last) >= interval) {
            let wants_sizes = self.disks.iter().any(|it| self.is_of_interest(it));
            let look = site.look(wants_sizes);
            self.lacks_sizes = wants_sizes && look.replicas.is_none();
            if let Some(change) = self.decide(site.now(), &look) {
                self.failure = site.change(change).err();
                // The next step counts from now, however long the next look takes.
                if self.failure.is_none() && change.to.rate().is_some() {
                    self.quotas.brake = change.to;
                    self.quotas_since = site.now();
                    self.too_low_since = None;
                }
            }
            site.publish(self.findings(site.now()));
        }
        self.interval().filter(|interval| *interval == HASTY)
    }

    fn end_throttle(&mut self, site: &mut impl Site) {
        // It must end before the brake does: replicas in sync use up the rate, and the others would never fetch.
        if !self.circumstances.is_broker_ready || self.disks.iter().any(|it| it.disk.awaits_room()) {
            self.throttle_due = Some((Moment::ZERO, PATIENCE));
        } else if let Some((due, pause)) = self.throttle_due
            && due <= site.now()
        {
            self.throttle_due = site.end_throttle().is_err().then(|| (site.now() + pause, pause.saturating_mul(2)));
        }
    }

    fn add(&mut self, now: Moment, samples: Vec<Sample>) {
        let mut before = std::mem::take(&mut self.disks);
        for sample in samples {
            let known = before.iter().position(|it| it.disk.sample.paths == sample.paths);
            let mut watched = known.map_or_else(Watched::new, |index| before.swap_remove(index));
            let disk = &mut watched.disk;
            let lacked_bytes = disk.is_nearly_full();
            let lacked_inodes = disk.has_few_inodes();
            disk.add(now, sample, self.quotas.brake.rate().is_some());
            if (lacked_bytes && disk.bytes.is_rising()) || (lacked_inodes && disk.inodes.is_rising()) {
                self.rooms_made = self.rooms_made.wrapping_add(1);
            }
            if !watched.is_reserve_stuck && disk.needs_its_reserve() {
                watched.smaller_reserve = watched.smaller_reserve.or(disk.smaller_reserve());
            }
            if disk.is_released() {
                watched.ordered_until = if disk.sample.is_overruled { now } else { now + PAUSE };
            }
            if !self.circumstances.is_broker_ready {
                watched.demand = None;
            }
            if !self.circumstances.is_broker_ready || !self.is_of_interest(&watched) {
                watched.disk.growth = Growth::default();
            }
            self.disks.push(watched);
        }
        if !self.circumstances.is_broker_ready || !self.disks.iter().any(|it| self.is_of_interest(it)) {
            self.traffic = Traffic::default();
        }
        if !self.circumstances.is_broker_ready {
            self.quotas = QuotasSeen::default();
            self.last_look = None;
            self.tries_left = TRIES;
            self.is_new = true;
        }
        let is_rescued = self.is_new && self.disks.iter().any(|it| it.disk.lives_on_reserve());
        self.rescued_since = is_rescued.then(|| self.rescued_since.unwrap_or(now));
    }

    fn is_of_interest(&self, Watched { disk, demand, .. }: &Watched) -> bool {
        let is_named = disk.is_nearly_full() || disk.bytes.time_left().is_some();
        demand.is_some() || disk.is_tight() || is_named || self.inherits()
    }

    /// A brake that was on before may be for any disk, so each one without ample room begins with a demand.
    fn inherits(&self) -> bool {
        self.is_new && self.quotas.brake.rate().is_some()
    }

    /// The time between two looks; `None` at rest.
    fn interval(&self) -> Option<Duration> {
        if !self.circumstances.is_broker_ready {
            return None;
        }
        let of_disks =
            self.disks.iter().filter(|it| self.is_of_interest(it)).map(|Watched { disk, demand, .. }| {
                let is_close = disk.lasts_at(disk.bytes.rate()) < Duration::from_secs(300);
                if disk.is_urgent() && is_close {
                    HASTY
                } else if demand.is_some() || disk.is_urgent() || !(disk.growth.is_measured() || self.lacks_sizes) {
                    HASTY * 3
                } else if disk.bytes.time_left().is_some() {
                    LEISURELY
                } else {
                    RARELY
                }
            });
        let is_braked = self.quotas.brake != Brake::Off || self.circumstances.hears_of_brake;
        let of_brake = if is_braked { Some(ATTENTIVE) } else { (self.tries_left > 0).then_some(LEISURELY / 2) };
        of_disks.chain(of_brake).min()
    }

    fn decide(&mut self, now: Moment, look: &Look) -> Option<Change> {
        self.last_look = Some(now);
        self.failure = look.quotas.as_ref().err().cloned();
        self.tries_left = if look.quotas.is_ok() { 0 } else { self.tries_left.saturating_sub(1) };
        if let Ok(quotas) = &look.quotas {
            // Values that were saved later are cleaned up later.
            let was_saved_again = quotas.brake == Brake::Lifted && quotas.braking != self.quotas.braking;
            if quotas.brake != self.quotas.brake || was_saved_again {
                // Another node's simultaneous, smaller step must not delay the next one.
                let was_overwritten = self.demand(now).zip(quotas.brake.rate()).is_some_and(|(own, quota)| own < quota);
                if !was_overwritten || self.quotas.brake.rate().is_none() {
                    self.quotas_since = now;
                }
                self.too_low_since = None;
            }
            self.quotas = quotas.clone();
            self.quotas_seen_at = now;
        }
        self.judge_disks(now, look);
        self.note_demands(now, look);
        let from = look.quotas.as_ref().ok()?.brake;
        self.is_new &= look.replicas.is_none() && self.inherits();
        let to = self.target(now, look);
        // A raise that was interrupted looks incomplete too, and must not be undone.
        let must_complete = self.quotas.is_incomplete && self.demand(now).is_some_and(|own| Some(own) <= from.rate());
        (to != from || must_complete).then_some(Change { from, braking: self.quotas.braking, to })
    }

    fn judge_disks(&mut self, now: Moment, look: &Look) {
        let quota = self.quotas.brake.rate();
        if let Some(replicas) = &look.replicas {
            self.traffic.add(now, replicas);
        }
        let saves_most = self.brake_saves_most(look);
        let outlook = look.outlook(&self.place, false);
        for watched in &mut self.disks {
            let Watched { disk, demand, needed_by, .. } = watched;
            let Some(replicas) = look.replicas_on(&disk.sample) else {
                // Without sizes a demand stays as it is, but not on a disk with room.
                demand.take_if(|it| it.is_outdated(now) && !disk.may_be_held());
                continue;
            };
            disk.growth.add(now, disk.sample.room(), &replicas);
            let need = look.need(&self.place, &disk.sample, &replicas);
            let is_known = demand.is_some() || look.peers.is_some();
            *needed_by = if is_known { outlook.victim(&disk.sample, &replicas) } else { None };
            let is_inherited = self.is_new && !replicas.is_empty() && !disk.has_ample_room();
            watched.demand = match (*demand, quota) {
                (Some(demand), Some(quota)) => {
                    let fits = self.traffic.growth_within(HOLD, &replicas) < disk.room();
                    demand.next(now, disk, Situation { need, fits, quota, quota_since: self.quotas_since })
                }
                (None, Some(quota)) if is_inherited || (disk.awaits_room() && need == Need::Needed) => {
                    Some(Demand::at(now, disk, quota))
                }
                // A demand that is not in force must not run ahead of the quota, so it begins again.
                (None, Some(_)) | (Some(_) | None, None) => {
                    let need = if saves_most || outlook.loses_quorum(&disk.sample) { need } else { Need::Spare };
                    let demand = watched.begin(now, need, &self.traffic, &replicas);
                    // This node's first value must not skip halvings.
                    demand.map(|it| it.at_least(quota.unwrap_or(Rate::LOWEST)))
                }
            };
        }
    }

    /// Whether the partitions that would stop get at least half of what is written to this broker. Otherwise the brake would
    /// cost more than it saves.
    fn brake_saves_most(&self, look: &Look) -> bool {
        let outlook = look.outlook(&self.place, false);
        let tight = self.disks.iter().filter(|it| it.disk.is_tight());
        let endangered = tight.filter_map(|it| look.replicas_on(&it.disk.sample)).flatten();
        let saved = self.traffic.to(endangered.filter(|it| outlook.justifies_brake(it)));
        saved * 2.0 >= self.traffic.to(look.replicas.iter().flatten())
    }

    fn note_demands(&mut self, now: Moment, look: &Look) {
        if !self.is_new {
            self.last_demand = self.demand(now).map(|rate| (rate, now));
        }
        for (broker, peer) in look.peers.iter().flatten() {
            self.demands.remove(broker);
            self.demands.extend(peer.demand.map(|bytes| (*broker, (Rate::up_to(bytes), now))));
        }
        self.demands.retain(|_, (_, read)| now.since(*read) < BLIND_PATIENCE);
    }

    fn target(&mut self, now: Moment, look: &Look) -> Brake {
        let own = self.demand(now);
        if own.is_some_and(|own| self.quotas.brake.rate().is_none_or(|quota| quota > own) && look.peer_holds(own)) {
            // The metadata of this node's broker may be old. A change that rests on it would raise the quota.
            return self.quotas.brake;
        }
        let Brake::On(quota) = self.quotas.brake else {
            let is_old = now.since(self.quotas_since) >= CLEAN_AFTER;
            return own.map_or(if is_old { Brake::Off } else { self.quotas.brake }, Brake::On);
        };
        let of_peers = self.demands.values().map(|(rate, _)| *rate);
        let allowed = of_peers.chain(own).min();
        if allowed.is_some_and(|allowed| allowed <= quota) {
            self.too_low_since = None;
            return Brake::On(own.map_or(quota, |own| own.min(quota)));
        }
        let patience = match &look.peers {
            Some(_) if !self.is_new => PATIENCE,
            // Rescued brokers cannot publish their demands in a topic that waits for them.
            None if self.circumstances.are_writes_refused => START_LIMIT,
            Some(_) | None => BLIND_PATIENCE,
        };
        if now.since(*self.too_low_since.get_or_insert(now)) < patience {
            return Brake::On(quota);
        }
        allowed.map_or(Brake::Lifted, Brake::On)
    }

    fn may_brake_for(&self, now: Moment, watched: &Watched) -> bool {
        self.circumstances.may_brake || now < watched.ordered_until
    }

    fn demand(&self, now: Moment) -> Option<Rate> {
        self.disks.iter().filter(|it| self.may_brake_for(now, it)).filter_map(|it| Some(it.demand?.rate)).min()
    }

    fn findings(&self, now: Moment) -> Findings {
        let quota = self.quotas.brake.rate();
        let mut shortages = Vec::from_iter(quota.map(warnings::brake_on));
        for watched @ Watched { disk, demand, needed_by, .. } in &self.disks {
            let is_ready = self.circumstances.is_broker_ready;
            let leak = demand.as_ref().and_then(|demand| demand.leak(now, disk));
            shortages.extend(warnings::of_disk(disk, needed_by.as_deref(), demand.is_some(), leak, is_ready));
            if is_ready
                && self.lacks_sizes
                && quota.is_none()
                && demand.is_none()
                && disk.is_endangered_by(disk.bytes.rate())
            {
                shortages.push(warnings::failed(disk, "its broker does not tell the sizes of its partitions"));
            }
            let Some(demand) = demand else { continue };
            if !self.may_brake_for(now, watched) {
                shortages.extend(quota.is_none().then(|| warnings::switched_off(disk)));
            } else if let Some(failure) = &self.failure
                && quota.is_none_or(|it| it > demand.rate)
            {
                shortages.push(warnings::failed(disk, failure));
            } else if let Some(leak) = leak {
                shortages.push(warnings::leaks(disk, leak, &self.quotas.unheld));
            }
        }
        let is_starting = self.rescued_since.is_some_and(|since| now.since(since) < START_LIMIT);
        let earlier = self.last_demand.filter(|(_, at)| self.is_new && now.since(*at) < BLIND_PATIENCE);
        let is_tight = |it: &Watched| it.disk.is_tight() || (it.demand.is_some() && it.disk.may_be_held());
        let brake = BrakeFacts {
            is_tight: self.disks.iter().any(is_tight),
            demand: self
                .demand(now)
                .or(earlier.map(|(rate, _)| rate))
                .or(is_starting.then_some(Rate::CRAWL))
                .map(Rate::bytes),
            quota: quota.map(Rate::bytes),
        };
        let disks = self.disks.iter().map(|it| it.disk.usage()).collect();
        Findings {
            disks,
            shortages,
            brake,
            rooms_made: self.rooms_made,
            at: now,
            quota_seen_at: self.quotas_seen_at,
            has_read_quotas: self.tries_left == 0 && self.failure.is_none(),
        }
    }
}
