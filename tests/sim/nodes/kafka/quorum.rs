//! The model of the quorum: who is elected with which copy of the metadata, and how a change is committed.
//!
//! A member votes for any candidate whose log is not shorter than its own, so the longest log need not win. The members
//! that run copy each change at once.

use std::rc::Rc;

use kafka_node_core::model::{QuorumAnswer, QuorumRole, RunId};
use kafka_node_core::start_guard::copies::LogEnd;

use crate::clock::{SEC, Time};
use crate::invariants::{Broken, hold};
use crate::nodes::program::guard::Testimony;
use crate::nodes::schedule::Sight;
use crate::nodes::world::{TICK, World};
use crate::schedule::{between, pick};

use super::metadata::{Image, MetadataLog, Sessions, Version};

/// A running ZooKeeper server or controller.
pub struct Member {
    pub run: RunId,
    pub listens_from: Time,
    /// What the brokers showed when it started without data, or as the only voter. `None` once it was in a quorum.
    pub heard: Option<Testimony>,
}

/// Keeps kafka-node on one node from reading the quorum.
pub struct Obstacle {
    pub sight: Sight,
    pub until: Time,
    /// The quorum's log when the obstacle began, which a lone leader keeps.
    pub log: Option<MetadataLog>,
}

#[derive(Default)]
pub struct Quorum {
    pub leader: Option<usize>,
    /// The log of the last leader.
    pub log: Option<MetadataLog>,
    /// A leader has lacked a change that the cluster had committed.
    pub is_older: bool,
    pub elected: Time,
    /// With ZooKeeper, the sessions to which the controller has reacted.
    pub noticed: Option<Sessions>,
    /// Until then, an election may begin before any request of kafka-node.
    pub restless_until: Time,
    pub epoch: i32,
}

impl World {
    pub fn image(&self) -> Option<&Image> {
        self.quorum.log.as_ref().map(|log| &log.last.image)
    }

    /// The metadata, while there is a quorum.
    pub fn readable(&self) -> Option<&Image> {
        self.quorum.leader.and(self.image())
    }

    pub fn readable_by(&self, node: usize) -> Option<&Image> {
        self.readable().filter(|_| !self.is_cut_off(node))
    }

    pub fn sight(&self, node: usize) -> Option<Sight> {
        self.hosts[node].obstacle.as_ref().filter(|it| self.now < it.until).map(|it| it.sight)
    }

    pub fn sees_lone_leader(&self, node: usize) -> bool {
        matches!(self.sight(node), Some(Sight::LoneLeader | Sight::UnreadableLoneLeader))
    }

    /// May begin an election, which counts as `case`.
    pub fn disturb_quorum(&mut self, case: &'static str) {
        if self.now < self.quorum.restless_until
            && self.rng.chance(20)
            && let Some(leader) = self.quorum.leader.take()
        {
            self.log(leader, || "resigns".into());
            self.counts.reached.insert(case);
        }
    }

    pub fn start_member(&mut self, node: usize, run: RunId) {
        let loads = between(&mut self.rng, SEC, 3 * SEC);
        let listens_from = self.now + self.jvm_time(node, loads);
        let it = &mut self.hosts[node];
        it.member = Some(Member { run, listens_from, heard: it.guard.heard.take() });
        it.machine.state.has_run_member = true;
    }

    /// Whether the other members reach it.
    pub fn listens(&self, node: usize) -> bool {
        self.member_works(node) && !self.is_cut_off(node)
    }

    /// A member in its own JVM has its own disk.
    fn member_works(&self, node: usize) -> bool {
        let shares_trouble = self.is_combined(node) && (self.is_stalled(node) || self.is_frozen(node));
        self.hosts[node].member.as_ref().is_some_and(|member| member.listens_from <= self.now) && !shares_trouble
    }

    pub fn member_log(&self, node: usize) -> Option<&MetadataLog> {
        self.hosts[node].machine.member.metadata.as_ref()
    }

    pub fn member_end(&self, node: usize) -> LogEnd {
        self.member_log(node).map_or(LogEnd::EMPTY, |log| log.last.end)
    }

    /// Whether the member on `node` has a vote, according to `image`.
    pub fn votes(&self, node: usize, image: Option<&Image>) -> bool {
        !self.cluster.kind.is_dynamic
            || image.is_some_and(|it| it.voters[node] == Some(self.hosts[node].machine.member.id))
    }

    pub fn members(&self) -> impl Iterator<Item = usize> {
        let is_removed = |node: usize| self.image().is_some_and(|image| image.voters.get(node) == Some(&None));
        (0..self.cluster.voters).filter(move |node| !self.hosts[*node].is_left_out && !is_removed(*node))
    }

    pub fn is_majority(&self, is_counted: impl Fn(usize) -> bool) -> bool {
        self.members().filter(|node| is_counted(*node)).count() * 2 > self.members().count()
    }

    pub fn member_answer(&self, node: usize) -> QuorumAnswer {
        match self.apparent_leader() {
            _ if self.is_combined(node) && self.is_frozen(node) => QuorumAnswer::TimedOut,
            _ if !self.member_works(node) => QuorumAnswer::Refused,
            _ if self.is_cut_off(node) => QuorumAnswer::NotServing,
            None => QuorumAnswer::NotServing,
            Some(leader) if leader == node => QuorumAnswer::Serving(QuorumRole::Leader),
            Some(_) if self.votes(node, self.image()) => QuorumAnswer::Serving(QuorumRole::Follower),
            Some(_) => QuorumAnswer::NotVoter,
        }
    }

    pub fn member_answer_to(&self, asker: usize, node: usize) -> QuorumAnswer {
        if self.reaches(asker, node) { self.member_answer(node) } else { QuorumAnswer::TimedOut }
    }

    pub fn check_majority(&mut self) {
        let Some(leader) = self.quorum.leader else { return };
        if !self.listens(leader) || !self.is_majority(|node| self.listens(node) && self.votes(node, self.image())) {
            self.log(leader, || "no longer leads the quorum".into());
            self.quorum.leader = None;
        }
    }

    pub fn tick_quorum(&mut self) -> Result<(), Broken> {
        self.check_majority();
        if self.quorum.leader.is_none() {
            return self.hold_election();
        }
        // This stands for the `apply` that follows `recover`.
        for node in self.all() {
            if self.listens(node) && self.votes(node, self.image()) {
                self.hosts[node].is_left_out = false;
            }
        }
        let Some(log) = &mut self.quorum.log else { return Ok(()) };
        log.until = self.now;
        for (unfenced_for, session) in log.unfenced_for.iter_mut().zip(&log.last.image.sessions) {
            *unfenced_for += if session.is_some() { TICK } else { 0 };
        }
        self.replicate_metadata();
        Ok(())
    }

    fn hold_election(&mut self) -> Result<(), Broken> {
        let wins = |candidate: &usize| {
            let image = self.member_log(*candidate).map(|log| &log.last.image);
            let is_voter = |node| self.listens(node) && self.votes(node, image);
            is_voter(*candidate)
                && self.is_majority(|node| is_voter(node) && self.member_end(node) <= self.member_end(*candidate))
        };
        let candidates: Vec<usize> = self.members().filter(wins).collect();
        if candidates.is_empty() || self.rng.chance(60) {
            return Ok(());
        }
        let leader = pick(&mut self.rng, &candidates);
        // A member knows only its own epoch, so a quorum from old copies repeats epochs.
        let epochs = (0..self.cluster.voters).filter(|node| self.listens(*node)).map(|it| self.member_end(it).epoch);
        let epoch = epochs.fold(0, i32::max) + 1;
        let first = || MetadataLog::first(Image::default(), epoch, self.now);
        let mut log = self.member_log(leader).cloned().unwrap_or_else(first);
        self.log(leader, || format!("leads the quorum, with {:?}", log.last.end));
        if !self.quorum.is_older && self.latest.as_ref().is_some_and(|latest| !log.contains(latest)) {
            hold!(no_quorum_forms_with_less_than_a_node_can_show(&self.passed_over(&log)));
            self.quorum.is_older = true;
        }
        let image = log.last.image.clone();
        log.append(image, epoch, self.now);
        self.quorum = Quorum { leader: Some(leader), log: Some(log), elected: self.now, epoch, ..self.quorum };
        self.replicate_metadata();
        Ok(())
    }

    /// Commits a change. There must be a quorum.
    pub fn change(&mut self, edit: impl FnOnce(&mut Image)) {
        let (Some(leader), Some(before)) = (self.quorum.leader, self.image()) else { unreachable!("no quorum") };
        let mut image = before.clone();
        edit(&mut image);
        if image == *before {
            return;
        }
        if self.is_traced {
            let former = self.describe(before);
            for line in self.describe(&image).into_iter().filter(|line| !former.contains(line)) {
                self.log(leader, || format!("commits {line}"));
            }
        }
        let Quorum { log: Some(log), epoch, .. } = &mut self.quorum else { return };
        log.append(image, *epoch, self.now);
        self.moved = self.now;
        self.replicate_metadata();
        self.note_metadata();
    }

    fn replicate_metadata(&mut self) {
        let Some(log) = &self.quorum.log else { return };
        for node in self.all() {
            if self.listens(node) {
                let it = &mut self.hosts[node];
                it.member.iter_mut().for_each(|member| member.heard = None);
                it.machine.member.metadata = Some(log.clone());
            }
        }
        // An election alone changes nothing that could be lost.
        let is_known = |latest: &Rc<Version>| Rc::ptr_eq(latest, &log.last) || latest.image == log.last.image;
        if !self.quorum.is_older && !self.latest.as_ref().is_some_and(is_known) {
            self.latest = Some(Rc::clone(&log.last));
        }
    }
}
