//! The check before a start. It runs the real survey over `sources`, and carries out the verdict of the real memory.

use std::collections::BTreeSet;
use std::rc::Rc;

use kafka_node_core::membership::voters::step::{Step, next_step};
use kafka_node_core::model::controllers::QuorumSeen;
use kafka_node_core::model::{BrokerId, DirectoryId, PreflightOutcome, Role, Voter, WaitReason};
use kafka_node_core::node::Input;
use kafka_node_core::recover::election::{Choice, Leaderless};
use kafka_node_core::start_guard::copies::{LogEnd, NodeInventory, PartitionState};
use kafka_node_core::start_guard::evidence::{Known, Survey};
use kafka_node_core::start_guard::members::{Claim, EmptyStart, Seed, Witness, seed, start_among};
use kafka_node_core::start_guard::memory::{Candidate, Hold, Memory, Permit, Verdict};
use kafka_node_core::start_guard::start::{ClusterView, Danger, Start, StartFacts, Suspicion, decide};
use kafka_node_core::supervisor::{Action, Policy};

use crate::broker_id;
use crate::invariants::{Broken, hold};
use crate::nodes::kafka::metadata::{Image, MetadataLog, Version, node_of};
use crate::nodes::reach::Loss;
use crate::nodes::schedule::Sight;
use crate::nodes::world::World;

/// The real decisions, or some flawed ones.
#[derive(Clone, Copy)]
pub struct Decisions {
    pub start: fn(&StartFacts) -> Start,
    pub contradicts: fn(&Witness, Seed) -> bool,
    pub choose: fn(&Leaderless, &BTreeSet<BrokerId>) -> Choice,
    pub next_step: fn(&QuorumSeen, i32, DirectoryId, bool) -> Step,
    pub change_policy: fn(&mut Policy),
    pub drop_input: fn(&Input) -> bool,
    pub drop_action: fn(&Action) -> bool,
}

pub const REAL: Decisions = Decisions {
    start: decide,
    contradicts: Witness::contradicts,
    choose: Leaderless::choose,
    next_step,
    change_policy: |_| {},
    drop_input: |_| false,
    drop_action: |_| false,
};

/// What a supervisor keeps in memory between two checks.
#[derive(Default)]
pub struct Guard {
    /// Why the broker is held back.
    pub danger: Option<Danger>,
    /// What the supervisor tells other nodes meanwhile.
    pub inventory: NodeInventory,
    pub is_overridden: bool,
    memory: Option<Memory>,
    /// For an invariant: the last survey that could read the metadata found a danger.
    is_endangered: bool,
    /// The quorum member waits without data.
    waits_as: Option<Voter>,
    /// Another member has announced a new cluster.
    is_formed: bool,
    /// The last two are for the invariants; the next run takes them.
    pub heard: Option<Testimony>,
    pub newer: Option<Rc<Version>>,
}

/// What the brokers that a starting member could reach have shown.
pub struct Testimony {
    pub brokers: Vec<Shown>,
}

pub struct Shown {
    pub node: usize,
    pub has_partitions: bool,
    pub committed: Option<Rc<Version>>,
}

impl World {
    pub fn preflight(&mut self, node: usize, role: Role) -> Result<PreflightOutcome, Broken> {
        let without_data = || PreflightOutcome::Blocked(vec![WaitReason::Finding { text: "the member waits".into() }]);
        if role != Role::Kafka {
            let waits = self.check_member(node) == EmptyStart::Wait;
            return Ok(if waits { without_data() } else { PreflightOutcome::Passed });
        }
        let survey = self.survey(node);
        let mut verdict = self.judge(node, &survey)?;
        if self.is_combined(node) && self.hosts[node].member.is_none() && !matches!(verdict, Verdict::Wait(_)) {
            match self.check_member(node) {
                EmptyStart::Wait => return Ok(without_data()),
                EmptyStart::Form => verdict = Verdict::Go(Permit::default()),
                EmptyStart::Join => {}
            }
        }
        if let Some(Hold { danger, .. }) = verdict.reason() {
            self.counts.holds += 1;
            self.hosts[node].guard.danger = Some(danger.clone());
            let is_read = matches!(survey.cluster, ClusterView::Read(_)) && self.sight(node).is_none();
            let is_gone = self.readable().is_some_and(|image| image.sessions[node].is_none());
            let is_alone = self.only_victim == Some(node) && !self.quorum.is_older;
            let is_healthy = is_alone && is_read && is_gone && self.has_settled();
            let has_lost = match danger {
                Danger::Behind(_) | Danger::BehindByOwnCopy(_) => self.hosts[node].boots > 0,
                Danger::Unanswered(_) => !is_read,
                _ => self.may_be_held(node, is_read),
            };
            hold!(no_broker_is_held_unless_a_disk_has_lost_data(node, has_lost, danger));
            hold!(a_new_disk_in_a_healthy_cluster_is_not_held(node, is_healthy, danger));
        }
        Ok(match verdict.map(|hold| vec![WaitReason::ReplicasLost { text: format!("{:?}", hold.danger) }]) {
            Verdict::Go(permit) => {
                self.note_release(node, &survey);
                self.use_permit(node, permit);
                self.note_start_after_gap(node);
                PreflightOutcome::Passed
            }
            Verdict::AfterQuorum => PreflightOutcome::AfterQuorum,
            Verdict::Wait(reasons) => PreflightOutcome::Blocked(reasons),
            Verdict::OnlyVote(reasons) => PreflightOutcome::OnlyVote(reasons),
        })
    }

    fn judge(&mut self, node: usize, survey: &Survey) -> Result<Verdict, Broken> {
        let candidate = Candidate {
            broker: broker_id(node),
            is_combined: self.is_combined(node),
            is_only_broker: self.cluster.nodes == 1,
            is_overridden: self.hosts[node].guard.is_overridden,
        };
        let now = self.moment();
        let verdict = self.memory(node).judge(candidate, survey.clone(), now, now);
        let newer = self.committed(node).filter(|_| survey.cluster == ClusterView::Older);
        let it = &mut self.hosts[node];
        it.machine.state.known = survey.known.clone();
        it.was_misled |= newer.is_some() && survey.is_leader_deserted;
        (it.guard.inventory, it.guard.danger, it.guard.newer) = (survey.inventory.clone(), None, newer);
        if matches!(survey.cluster, ClusterView::Read(_) | ClusterView::Older) {
            let is_proof =
                |hold: &Hold| !matches!(hold.danger, Danger::NoQuorum | Danger::Behind(_) | Danger::BehindByOwnCopy(_));
            it.guard.is_endangered = survey.disks >= Suspicion::Blank && verdict.reason().is_some_and(is_proof);
        } else if matches!(verdict, Verdict::Go(_)) && !candidate.is_overridden {
            hold!(only_the_metadata_ends_a_proven_danger(node, it.guard.is_endangered, &survey.cluster));
        }
        if survey.is_leader_deserted && verdict.reason().is_some() {
            self.counts.reached.insert("held a broker beside a lone leader");
        }
        Ok(verdict)
    }

    fn memory(&mut self, node: usize) -> &mut Memory {
        self.hosts[node].guard.memory.get_or_insert_with(|| Memory::deciding_by(self.decisions.start))
    }

    fn use_permit(&mut self, node: usize, permit: Permit) {
        if permit.aftermath.unchecked.is_some() {
            self.counts.reached.insert("started a broker unchecked");
        }
        if self.is_combined(node) && self.hosts[node].member.is_some() {
            let now = self.moment();
            self.memory(node).remember(permit, now);
        } else if permit.aftermath.must_resign {
            self.hosts[node].machine.directories.iter_mut().for_each(|directory| directory.clean_stop = None);
            self.counts.resignations += 1;
        }
    }

    /// Notes what excuses this broker if it leads without its records.
    fn note_release(&mut self, node: usize, survey: &Survey) {
        let is_excused = match self.sight(node) {
            Some(Sight::Denied) => survey.disks < Suspicion::Proven,
            Some(Sight::Unreadable) => survey.disks < Suspicion::Blank,
            Some(Sight::LoneLeader | Sight::UnreadableLoneLeader) | None => false,
        };
        let losses = &mut self.hosts[node].losses;
        if is_excused {
            losses.values_mut().for_each(|loss| *loss = Loss::Unchecked);
        }
        let ClusterView::Read(lost) = &survey.cluster else { return };
        for replica in lost {
            if replica.state.leader.is_some_and(|leader| self.serves(node_of(leader))) {
                self.hosts[node].losses.insert(replica.state.id.1 as usize, Loss::CatchesUp);
            }
        }
    }

    /// A JVM with the broker starts.
    pub fn forget_checks(&mut self, node: usize) {
        let it = &mut self.hosts[node];
        (it.guard.memory, it.guard.is_overridden, it.guard.is_endangered) = (None, false, false);
        (it.machine.state.known, it.was_misled) = (Known::default(), false);
    }

    pub fn committed(&self, node: usize) -> Option<Rc<Version>> {
        self.broker_copy(node)?.last_committed(|partition| self.hosts[node].machine.log(partition).is_some())
    }

    /// Where a replica on `node` ends, as far as `asker` can learn that.
    pub fn told_end(&self, asker: usize, node: usize, state: &PartitionState) -> Option<LogEnd> {
        if self.serves(node) {
            return Some(self.hosts[node].machine.end(state.id.1 as usize));
        }
        self.hosts[node].guard.inventory.end_of(&state.id).filter(|_| self.tells(node, asker))
    }

    /// Since when `node` is behind, if its broker waits. A secured node tells that too.
    pub fn told_mark(&self, node: usize) -> Option<u64> {
        let it = &self.hosts[node];
        it.guard.inventory.behind_since.filter(|_| it.process.is_some() && it.broker.is_none())
    }

    /// Whether the supervisor of `node`, whose broker waits, answers `asker`.
    fn tells(&self, node: usize, asker: usize) -> bool {
        let it = &self.hosts[node];
        node == asker || (!self.cluster.is_secured && it.process.is_some() && it.broker.is_none())
    }

    /// `Join` also stands for the start of a member that has data.
    fn check_member(&mut self, node: usize) -> EmptyStart {
        let (machine, voters) = (&self.hosts[node].machine, self.cluster.voters);
        let is_empty = machine.member.metadata.is_none();
        if !is_empty && voters > 1 {
            return EmptyStart::Join;
        }
        let is_new = !machine.state.has_run_member && !machine.has_partitions();
        self.hosts[node].guard.waits_as = is_empty.then_some(if is_new { Voter::New } else { Voter::Emptied });
        let heard = |voter| if self.hears_voter(node, voter) { self.voter_state(voter) } else { Voter::Silent };
        let states: Vec<Voter> = (0..voters).map(heard).collect();
        let claims: Vec<Claim> = states.iter().copied().map(Claim::believed).collect();
        let mut start =
            if is_empty { start_among(&claims, node, self.cluster.kind.is_dynamic) } else { EmptyStart::Join };
        let with_data = (0..voters).filter(|voter| states[*voter] == Voter::Running || (*voter == node && !is_empty));
        let ends: Vec<_> = with_data.map(|voter| self.tells(voter, node).then(|| self.member_end(voter))).collect();
        let seed = seed(&ends).filter(|_| !states.contains(&Voter::InQuorum));
        let brokers: Vec<Shown> =
            self.all().filter_map(|other| self.shown(other, node).filter(|_| seed.is_some())).collect();
        let contradicts = |it: &Shown| {
            let witness =
                Witness { has_partitions: it.has_partitions, committed: it.committed.as_ref().map(|it| it.end) };
            seed.is_some_and(|seed| (self.decisions.contradicts)(&witness, seed))
        };
        if self.hosts[node].guard.is_formed {
            start = EmptyStart::Form;
        } else if brokers.iter().any(contradicts) {
            start = EmptyStart::Wait;
        } else if start == EmptyStart::Form {
            self.announce_new_cluster(node);
        }
        if start != EmptyStart::Wait {
            let guard = &mut self.hosts[node].guard;
            let brokers = if std::mem::take(&mut guard.is_formed) { Vec::new() } else { brokers };
            (guard.waits_as, guard.heard) = (None, Some(Testimony { brokers }));
        }
        start
    }

    pub fn voter_state(&self, node: usize) -> Voter {
        match self.hosts[node].guard.waits_as {
            Some(state) => state,
            None if !self.listens(node) => Voter::Silent,
            None if self.quorum.leader.is_some() => Voter::InQuorum,
            None => Voter::Running,
        }
    }

    /// A broker that runs tells only whether it has partitions.
    fn shown(&self, node: usize, asker: usize) -> Option<Shown> {
        let (has_partitions, tells) = (self.hosts[node].machine.has_partitions(), self.tells(node, asker));
        let committed = self.committed(node).filter(|_| tells);
        (tells || self.serves(node)).then_some(Shown { node, has_partitions, committed })
    }

    fn announce_new_cluster(&mut self, node: usize) {
        self.log(node, || "forms a new quorum".into());
        if self.cluster.kind.is_dynamic {
            let voters = self.hosts[..self.cluster.voters].iter().map(|it| Some(it.machine.member.id)).collect();
            let first = MetadataLog::first(Image { voters, ..Image::default() }, 0, self.now);
            self.hosts[node].machine.member.metadata = Some(first);
        }
        for other in self.all().filter(|other| *other != node) {
            let guard = &mut self.hosts[other].guard;
            guard.is_formed = guard.waits_as.is_some();
        }
    }
}
