//! What the node tells the watch over its disks, and what follows from the findings.

use std::time::Duration;

use crate::config::{Config, ReserveSize};
use crate::model::{Automatic, BrakeFacts, DiskUse, Moment, NodeFacts, Reserve, Role, ServiceState};
use crate::space::look::Place;
use crate::space::reserve;
use crate::space::watch::{Circumstances, Findings, Watch};

use super::brake_record::BrakeRecord;
use super::messages::{Job, JobKind};
use super::wiring::{Node, have_same_codes};

/// A reserve would take the time that the brake needs from a disk with fewer seconds left.
const TOO_LATE_FOR_RESERVE: u64 = 90;

#[derive(Debug)]
pub(super) struct Space {
    /// As configured.
    reserve: ReserveSize,
    pub(super) findings: Findings,
    record: BrakeRecord,
    /// The shared state shows a brake.
    pub(super) hears_of_brake: bool,
    /// Set in danger, when the watch does not wait for a tick.
    pub(super) next_round: Option<Moment>,
}

/// What one round of the watch knows about its node.
#[derive(Clone, Debug)]
pub struct SpaceRound {
    pub circumstances: Circumstances,
    /// What `space::reserve::step` keeps on each disk.
    pub reserve: ReserveSize,
    may_create: bool,
    /// The directories of each disk that is about to be full.
    too_late: Vec<Vec<String>>,
    switched_off_at: Option<Duration>,
}

impl SpaceRound {
    /// The watch before its first round.
    pub fn new_watch(config: &Config) -> Watch {
        let voters = config.nodes_with(config.quorum()).map(|node| node.broker).collect();
        let brokers = config.nodes_with(Role::Kafka).map(|node| node.broker).collect();
        Watch::new(Place { broker: config.this_node().broker, brokers, voters })
    }

    pub fn whole_reserve(&self, disk_size: u64) -> u64 {
        reserve::bytes(self.reserve, disk_size)
    }

    /// Whether the disk with these directories may get a reserve now.
    pub fn may_create_reserve(&self, paths: &[String]) -> bool {
        self.may_create && self.too_late.iter().all(|it| it != paths)
    }

    /// Whether the brake was switched off after the last change of a disk's reserve, which is read only if needed.
    /// Both times count from 1970.
    pub fn overrules(&self, reserve_changed_at: impl FnOnce() -> Option<Duration>) -> bool {
        self.switched_off_at.is_some_and(|at| Some(at) > reserve_changed_at())
    }
}

impl Space {
    pub(super) fn new(config: &Config) -> Space {
        Space {
            reserve: config.disks.reserve,
            findings: Findings::default(),
            record: BrakeRecord::default(),
            hears_of_brake: false,
            next_round: None,
        }
    }

    pub(super) fn add_to(&self, now: Moment, facts: &mut NodeFacts) {
        // With ZooKeeper each change costs a write.
        let rounded =
            |disk: &DiskUse| DiskUse { free: disk.free - disk.free % (disk.size / 100).max(1), ..disk.clone() };
        facts.disks = self.findings.disks.iter().map(rounded).collect();
        let brake = self.findings.brake_for_peers(now);
        facts.brake = (brake != BrakeFacts::default()).then_some(brake);
    }
}

impl Node {
    pub(super) fn watch_space(&mut self) {
        if self.is_running(JobKind::Space) {
            return;
        }
        let services = self.supervisor.services();
        let partitions = self.supervisor.partitions();
        let circumstances = Circumstances {
            is_broker_ready: services.iter().any(|it| it.role == Role::Kafka && it.state == ServiceState::Ready),
            may_brake: self.supervisor.acts(Automatic::Brake),
            hears_of_brake: self.space.hears_of_brake,
            are_writes_refused: partitions.is_some_and(|it| it.offline > 0 || it.under_min_isr > Some(0)),
        };
        let are_all_ready = services.iter().all(|it| it.state == ServiceState::Ready);
        let is_too_late = |disk: &&DiskUse| {
            // A reserve that has shrunk would only shrink again.
            let has_no_room_to_grow = self.space.findings.brake.is_tight && matches!(disk.reserve, Reserve::Kept(_));
            has_no_room_to_grow || disk.seconds_left.is_some_and(|left| left < TOO_LATE_FOR_RESERVE)
        };
        // A command for a time leaves a reserve that exists: on a disk that fills it could not return.
        let has_reserve = self.supervisor.acts(Automatic::Reserve);
        let keeps_reserve = has_reserve || self.switches.switches_of(Automatic::Reserve).next().is_some();
        self.run(Job::WatchSpace(SpaceRound {
            circumstances,
            reserve: if keeps_reserve { self.space.reserve } else { ReserveSize::Off },
            may_create: are_all_ready && has_reserve,
            too_late: self.space.findings.disks.iter().filter(is_too_late).map(|disk| disk.paths.clone()).collect(),
            switched_off_at: self.switches.brake_switched_off_at(),
        }));
    }

    pub(super) fn note_space(&mut self, now: Moment, findings: Findings) {
        let mode = self.supervisor.mode(Automatic::Brake);
        if let Some(notice) = self.space.record.follow(now, &findings, mode) {
            self.announce(notice);
        }
        let before = std::mem::replace(&mut self.space.findings, findings);
        let findings = &self.space.findings;
        let has_new_room = before.rooms_made != findings.rooms_made;
        if has_new_room || before.brake != findings.brake || !have_same_codes(&before.shortages, &findings.shortages) {
            self.publish_change(now);
        }
        if has_new_room {
            self.supervisor.room_was_made(now);
        }
    }
}
