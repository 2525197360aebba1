//! The real disks and the real cluster, for one round of `space::watch`.
//!
//! Effects: through `space`, measures and keeps the reserves; starts children in danger.

use std::path::PathBuf;

use kafka_node_core::node::{Reading, SpaceRound};
use kafka_node_core::space::disk::Sample;
use kafka_node_core::space::look::Look;
use kafka_node_core::space::watch::{Change, Findings, Site};

use crate::config::Config;
use crate::logs::audit_records;
use crate::machine::clock::Clock;
use crate::model::Automatic;
use crate::model::{Moment, size};
use crate::space::reserve::{self, Room};
use crate::space::{preallocated, sample};

use super::child::{Child, Request};
use super::jobs::Results;

pub(super) struct Machine<'a> {
    pub config: &'a Config,
    pub child: Child,
    pub clock: Clock,
    pub round: &'a SpaceRound,
    pub results: &'a mut Results,
}

impl Machine<'_> {
    /// A child takes seconds, so the node gets the findings first. At rest it gets them with the end of the round.
    fn flush_for_child(&mut self) -> &Child {
        self.results.flush();
        &self.child
    }
}

impl Site for Machine<'_> {
    fn now(&self) -> Moment {
        self.clock.now()
    }

    fn sample(&mut self) -> Vec<Sample> {
        let mut samples = sample::take(self.config);
        for sample in &mut samples {
            let directories = Vec::from_iter(sample.paths.iter().map(PathBuf::from));
            let room = Room { size: sample.size, free: sample.free, free_inodes: None };
            let may_create = self.round.may_create_reserve(&sample.paths);
            sample.reserve = reserve::maintain(self.config, self.round.reserve, &directories, room, may_create);
            sample.whole_reserve = self.round.whole_reserve(sample.size);
            sample.preallocated = preallocated::on(sample);
            sample.is_overruled = self.round.overrules(|| reserve::changed_at(&directories));
        }
        samples
    }

    fn look(&mut self, replicas: bool) -> Look {
        self.flush_for_child().look_at_space(replicas)
    }

    fn change(&mut self, change: Change) -> Result<(), String> {
        let result = self.flush_for_child().ask(|reply| Request::ChangeBrake(change, reply));
        tracing::debug!(?change, ?result, "changed the brake");
        result
    }

    fn shrink_reserve(&mut self, paths: &[String], bytes: u64) -> Result<(), String> {
        let result = reserve::shrink(&Vec::from_iter(paths.iter().map(PathBuf::from)), bytes);
        let disk = paths.join(", ");
        match &result {
            Ok(()) => audit_records::acted(
                Automatic::Reserve,
                format!(
                    "cut the reserve on the disk of {disk} to {}, because that disk is about to be full",
                    size(bytes)
                ),
            ),
            Err(error) => tracing::warn!("failed to cut the reserve on the disk of {disk}: {error}"),
        }
        result.map_err(|error| error.to_string())
    }

    fn end_throttle(&mut self) -> Result<(), String> {
        let result = self.flush_for_child().ask(Request::EndThrottle);
        result.inspect_err(|error| tracing::debug!(%error, "cannot look for a rescue's throttle"))
    }

    fn publish(&mut self, findings: Findings) {
        self.results.add(Reading::Space(findings));
    }
}
