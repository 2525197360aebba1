//! Runs the real procedure of `kafka-node recover`, and the wait of `kafka-node backup`, in this world. The cluster
//! goes on before each of their requests.
//!
//! Once a command has acted without a node, the operator keeps that node off.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use kafka_node_core::model::{BrokerId, NodeName, PartitionId, QuorumAnswer, QuorumRole, Role, Voter};
use kafka_node_core::recover::election::{Case, Effect, Fork, Leaderless, Survivor, effects};
use kafka_node_core::recover::freshness::Freshness;
use kafka_node_core::recover::offsets::Expected;
use kafka_node_core::recover::procedure::{Command, Lost, Stop, run};
use kafka_node_core::recover::quorum::{Beginning, Metadata, NodeFacts, Refusal, Request, decide, returned};
use kafka_node_core::recover::site::{Look, Members, NotKept, Operator, OperatorMessage, Question, Setback, Site};
use kafka_node_core::recover::waits::has_quorum_for_backup;
use kafka_node_core::start_guard::copies::PartitionState;
use kafka_node_core::workflow::consent::{self, Consent};

use crate::clock::{MS, SEC, Time, to_duration, to_time};
use crate::invariants::{Broken, hold};
use crate::nodes::kafka::metadata::{Cause, MetadataLog, node_of};
use crate::nodes::schedule::Halt;
use crate::nodes::world::{Task, World, complete};
use crate::schedule::{between, pick};
use crate::{broker_id, name};

/// What a node's disks or its backup have, and the newest copy there.
type Copies = (Metadata, Option<MetadataLog>);

impl World {
    /// Runs `kafka-node recover` on `node`, and follows its advice. `--lost` names the dead and the `missed` nodes.
    pub fn recover(&mut self, node: usize, missed: &[usize]) -> Result<(), Broken> {
        if self.hosts[node].process.is_none() {
            return Ok(());
        }
        let lost: Vec<usize> = self.all().filter(|it| self.hosts[*it].is_dead || missed.contains(it)).collect();
        let mut ending = self.run_recover(node, &lost, BTreeMap::new())?;
        if let Err(Stop::Refused(Refusal::Unread(_) | Refusal::MajorityLeft(_), _)) = ending {
            let mut backups = BTreeMap::new();
            for other in self.all().filter(|other| *other != node && !lost.contains(other)) {
                backups.extend(self.back_up(other)?.map(|backup| (other, backup)));
            }
            ending = self.run_recover(node, &lost, backups)?;
        }
        if let Err(Stop::NeedsMachines(_) | Stop::Refused(Refusal::NeedsMachines(_), _)) = ending {
            self.replace_dead_voters();
        }
        Ok(())
    }

    fn run_recover(
        &mut self,
        node: usize,
        lost: &[usize],
        backups: BTreeMap<usize, Copies>,
    ) -> Result<Result<(), Stop<()>>, Broken> {
        self.log(node, || format!("== recover, without the nodes at {lost:?}"));
        let asked = Consent { terminal: consent::Terminal::Interactive, ..Consent::default() };
        let given = Consent { yes: true, allow_irreversible: true, ..asked };
        let command = Command {
            this: name(node),
            quorum: self.member_role(),
            has_own_quorum: true,
            lost: Lost {
                nodes: lost.iter().copied().map(name).collect(),
                brokers: lost.iter().copied().map(broker_id).collect(),
            },
            has_backups: !backups.is_empty(),
            lowers_minimum: false,
            consent: pick(&mut self.rng, &[asked, given]),
        };
        let is_asked = Cell::new(false);
        let mut site = Terminal { lost: lost.to_vec(), backups, ..Terminal::new(self, node, &is_asked) };
        let outcome = complete(run(&command, &mut site, &mut Agreeing(&is_asked)));
        site.verdict?;
        if let Err(Stop::Refused(refusal, _)) = &outcome.ending {
            hold!(recover_takes_no_election_for_a_lost_quorum(site.has_kept_majority, refusal));
            self.log(node, || format!("== recover refuses: {refusal:?}"));
        }
        if outcome.report.lost != command.lost {
            self.counts.reached.insert("took back --lost");
        }
        Ok(outcome.ending)
    }

    /// Runs `kafka-node backup`. Returns the backup if `recover` takes it for all that the node has.
    pub fn back_up(&mut self, node: usize) -> Result<Option<Copies>, Broken> {
        if self.hosts[node].process.is_none() {
            return Ok(None);
        }
        let is_asked = Cell::new(false);
        let mut site = Terminal::new(self, node, &is_asked);
        let had_quorum = complete(has_quorum_for_backup(&mut site, || {}));
        site.verdict?;
        hold!(backup_takes_no_election_for_a_lost_quorum(site.has_kept_majority, had_quorum));
        if had_quorum && site.has_missed_quorum {
            self.counts.reached.insert("let backup wait for an election");
        }
        Ok((!had_quorum).then(|| self.copies(node)))
    }

    fn member_role(&self) -> Role {
        if self.cluster.kind.is_kraft() { Role::Controller } else { Role::ZooKeeper }
    }

    fn copies(&self, node: usize) -> Copies {
        let newest = self.broker_copy(node).into_iter().chain(self.member_log(node)).max_by_key(|log| log.last.end);
        let voters = newest.iter().flat_map(|log| &log.last.image.voters).enumerate();
        let voters = voters.filter(|(voter, _)| !self.hosts[*voter].is_left_out);
        let metadata = Metadata {
            end: newest.map(|log| log.last.end),
            member_end: self.member_log(node).map(|log| log.last.end),
            directory: Some(self.hosts[node].machine.member.id.to_string()),
            voters: voters.filter_map(|(voter, id)| Some((broker_id(voter).0, id.as_ref()?.to_string()))).collect(),
        };
        (metadata, newest.cloned())
    }

    fn keep_off(&mut self, node: usize) {
        self.halt(node, Halt::Crash);
        self.hosts[node].is_dead = true;
        self.only_victim = None;
    }

    /// Makes the member on `node` begin with `seed`.
    fn install(&mut self, node: usize, mut seed: MetadataLog, lost: &[usize]) -> Result<(), Broken> {
        lost.iter().for_each(|other| self.keep_off(*other));
        let newest = self.living().filter_map(|other| self.copies(other).0.end).max();
        hold!(a_new_quorum_begins_with_the_newest_copy_that_is_left(seed.last.end, newest));
        self.halt(node, Halt::Crash);
        let kind = self.cluster.kind;
        let mut image = seed.last.image.clone();
        if kind.is_dynamic {
            image.voters[node] = Some(self.hosts[node].machine.member.id);
        }
        if kind.is_dynamic || !kind.is_kraft() {
            self.all().for_each(|other| self.hosts[other].is_left_out = other != node);
        }
        seed.append(image, seed.last.end.epoch + 1, self.now);
        let machine = &mut self.hosts[node].machine;
        machine.member.metadata = Some(seed);
        machine.state.known = machine.state.known.clone().without_older_quorum();
        self.after(MS, node, Task::Start);
        self.counts.reached.insert("began a new quorum");
        Ok(())
    }

    fn elect(&mut self, case: &Case) -> Result<(), Broken> {
        let index = case.partition.id.1 as usize;
        let (Some((winner, _)), Some(image)) = (case.winner(), self.readable()) else { return Ok(()) };
        if image.partitions[index].state.leader.is_some() || !image.is_alive(winner) {
            return Ok(());
        }
        let has_eligible = self.has_eligible();
        for effect in effects(&[(&case.partition, winner)]) {
            self.change(|image| match effect {
                Effect::Order(lists) | Effect::Restore(lists) => {
                    lists.into_iter().for_each(|(id, list)| image.partitions[id.1 as usize].state.replicas = list);
                }
                Effect::Elect(winners) => {
                    winners.iter().for_each(|(id, _)| image.elect(id.1 as usize, Cause::Request, has_eligible));
                }
            });
        }
        let after = &self.image().expect("metadata").partitions[index].state;
        hold!(recover_elects_its_choice_and_restores_the_order(&case.partition, winner, after));
        // Nothing excuses a winner that lacks a record.
        self.hosts[node_of(winner)].losses.remove(&index);
        self.counts.elections += 1;
        Ok(())
    }
}

/// Agrees to everything, after a while.
struct Agreeing<'a>(&'a Cell<bool>);

impl<S: Site> Operator<S> for Agreeing<'_> {
    fn tell(&mut self, _: OperatorMessage<'_, S>) {}

    fn agrees(&mut self, _: Question) -> bool {
        self.0.set(true);
        true
    }
}

/// The cluster as one command reaches it.
struct Terminal<'a> {
    world: &'a mut World,
    node: usize,
    lost: Vec<usize>,
    backups: BTreeMap<usize, Copies>,
    /// The operator's time for a question has not passed yet.
    is_asked: &'a Cell<bool>,
    /// The first invariant that broke. The remaining fields are for the invariants too.
    verdict: Result<(), Broken>,
    /// Several members could have elected a leader at each request.
    has_kept_majority: bool,
    has_missed_quorum: bool,
    lacks_followers: bool,
    /// The nodes of `lost` whose members ran while the command looked for a quorum.
    seen_alive: BTreeSet<usize>,
}

impl<'a> Terminal<'a> {
    fn new(world: &'a mut World, node: usize, is_asked: &'a Cell<bool>) -> Terminal<'a> {
        Terminal {
            world,
            node,
            lost: Vec::new(),
            backups: BTreeMap::new(),
            is_asked,
            verdict: Ok(()),
            has_kept_majority: true,
            has_missed_quorum: false,
            lacks_followers: false,
            seen_alive: BTreeSet::new(),
        }
    }

    fn check(&mut self, step: impl FnOnce(&mut World) -> Result<(), Broken>) {
        if self.verdict.is_ok() {
            self.verdict = step(self.world);
        }
    }

    fn pass(&mut self, duration: Time) {
        let end = self.world.now + duration;
        self.world.runs_command = true;
        self.check(|world| world.pass(duration));
        self.world.runs_command = false;
        // The command's waits must also end after a broken invariant.
        self.world.now = end;
    }

    fn pass_up_to(&mut self, most: Time) {
        let duration = between(&mut self.world.rng, MS, most);
        self.pass(duration);
    }

    fn before_request(&mut self) {
        self.pass_up_to(if self.is_asked.take() { 10 * SEC } else { 200 * MS });
        let world = &mut *self.world;
        world.disturb_quorum("had an election within a command");
        let votes = |node| world.listens(node) && world.member_log(node).is_some() && world.votes(node, world.image());
        self.has_kept_majority &= world.members().count() > 1 && world.is_majority(votes);
    }

    fn note_quorum(&mut self, is_found: bool) {
        if is_found && self.has_missed_quorum {
            self.seen_alive.extend(self.running_lost());
        }
        self.has_missed_quorum |= !is_found;
    }

    fn running_lost(&self) -> Vec<usize> {
        self.lost.iter().copied().filter(|node| self.world.listens(*node)).collect()
    }

    fn copies(&self, node: usize) -> Option<Copies> {
        if node == self.node { Some(self.world.copies(node)) } else { self.backups.get(&node).cloned() }
    }

    /// The partitions, as a broker tells them.
    fn partitions(&mut self) -> Result<Vec<PartitionState>, String> {
        self.before_request();
        let image = self.world.image().filter(|_| self.world.has_controller()).ok_or("no controller")?;
        Ok(image.partitions.iter().map(|partition| partition.state.clone()).collect())
    }

    fn case(&self, state: &PartitionState, lost: &BTreeSet<BrokerId>) -> Case {
        let survivor = |node: usize| match self.world.told_end(self.node, node, state) {
            Some(end) if self.world.serves(node) => Survivor::Running(end),
            Some(end) => Survivor::Stopped(end),
            None => Survivor::Unknown("no reply".into()),
        };
        let replicas = state.replicas.iter().map(|broker| (*broker, survivor(node_of(*broker)))).collect();
        let partition = Leaderless { id: state.id.clone(), replicas, target: None };
        let choice = (self.world.decisions.choose)(&partition, lost);
        self.world.log(self.node, || format!("== recover: {choice:?} for {partition:?}"));
        Case { partition, choice, forks: Vec::new() }
    }
}

impl Members for Terminal<'_> {
    fn elapsed(&self) -> Duration {
        to_duration(self.world.now)
    }

    async fn pause(&mut self, span: Duration) {
        self.pass(to_time(span));
    }

    async fn answers(&mut self) -> Vec<QuorumAnswer> {
        self.before_request();
        if self.world.sees_lone_leader(self.node) {
            return vec![QuorumAnswer::Serving(QuorumRole::Leader)];
        }
        self.note_quorum(self.world.quorum.leader.is_some());
        self.world.members().map(|node| self.world.member_answer(node)).collect()
    }
}

impl Site for Terminal<'_> {
    type Sources = ();
    type Draft = MetadataLog;
    type Seed = MetadataLog;

    fn is_member_empty(&mut self) -> bool {
        self.node < self.world.cluster.voters && self.world.member_log(self.node).is_none()
    }

    fn has_order(&mut self) -> bool {
        false
    }

    async fn require_followers(&mut self) -> Result<(), Refusal> {
        if !self.world.cluster.kind.is_kraft() {
            return Ok(());
        }
        self.before_request();
        let followed = if self.world.sees_lone_leader(self.node) {
            self.world.counts.reached.insert("ran recover beside a lone leader");
            Err(Refusal::Deserted(Vec::new()))
        } else {
            self.world.quorum.leader.map(drop).ok_or(Refusal::LeaderGone)
        };
        // Only the look that ends a wait can show a node that has returned during it.
        if followed.is_err() || self.lacks_followers {
            self.note_quorum(followed.is_ok());
        }
        self.lacks_followers = followed.is_err();
        followed
    }

    async fn has_shrunk(&mut self) -> bool {
        self.world.members().count() * 2 <= self.world.cluster.voters
    }

    async fn has_current_broker(&mut self) -> bool {
        self.partitions().is_ok() && self.world.all().any(|node| self.world.serves(node))
    }

    async fn nodes(&mut self, lost: &[NodeName]) -> Vec<NodeFacts> {
        self.before_request();
        let world = &*self.world;
        let facts = |node: usize| NodeFacts {
            name: name(node),
            voter: world.members().any(|member| member == node).then_some(broker_id(node).0),
            member: if node == self.node { Voter::Silent } else { world.voter_state(node) },
            seems_empty: false,
            has_broker_copy: world.cluster.kind.is_kraft() && !world.is_combined(node),
            has_unread_disks: true,
            runs_broker: world.serves(node),
            runs_supervisor: world.hosts[node].process.is_some(),
            is_up: world.hosts[node].process.is_some(),
            is_lost: lost.contains(&name(node)),
            metadata: None,
        };
        world.all().map(facts).collect()
    }

    async fn look(&mut self, lost: &[NodeName]) -> Result<Look<()>, String> {
        let mut nodes = self.nodes(lost).await;
        for (node, facts) in nodes.iter_mut().enumerate() {
            facts.metadata = self.copies(node).map(|(metadata, _)| metadata);
        }
        for node in self.running_lost() {
            self.seen_alive.insert(node);
            // A machine that has just returned may fail again.
            if self.world.rng.chance(50) {
                self.world.go_down(node, Halt::Crash, 40 * SEC);
                self.has_kept_majority = false;
                self.world.counts.reached.insert("saw a lost node only once");
            }
        }
        let request = Request {
            freshness: Freshness::Unrefuted,
            quorum: self.world.member_role(),
            is_dynamic: self.world.cluster.kind.is_dynamic,
            has_earlier: false,
        };
        Ok(Look { verdict: decide(request, &nodes[self.node], &nodes), nodes, sources: () })
    }

    async fn returned(&mut self, lost: &[NodeName]) -> Vec<NodeName> {
        returned(&name(self.node), &self.nodes(lost).await, &[])
    }

    fn draft(&mut self, _: &Look<()>, beginning: &Beginning) -> Result<MetadataLog, String> {
        let holder = self.world.all().find(|node| beginning.seed.as_ref().is_some_and(|(it, _)| *it == name(*node)));
        holder.and_then(|node| self.copies(node)?.1).ok_or_else(|| "a rebuild is not simulated".to_owned())
    }

    fn prepare(&mut self, _: &Look<()>, draft: &MetadataLog) -> Result<MetadataLog, String> {
        self.pass_up_to(10 * SEC);
        Ok(draft.clone())
    }

    fn give_order(&mut self, _: &Look<()>, seed: MetadataLog, _: &[NodeName]) -> Result<(), String> {
        let (node, lost, rivals) = (self.node, self.lost.clone(), self.running_lost());
        self.check(|world| {
            hold!(recover_orders_no_second_quorum(world.quorum.leader, &rivals));
            world.install(node, seed, &lost)
        });
        Ok(())
    }

    fn start_supervisor(&mut self) -> Result<(), String> {
        Ok(())
    }

    async fn await_installation(&mut self) -> Result<(), Setback> {
        Ok(())
    }

    async fn await_brokers(&mut self, _: Option<&[NodeName]>, _: impl FnMut(&str)) -> Result<(), String> {
        self.pass_up_to(30 * SEC);
        Ok(())
    }

    async fn cases(&mut self, lost: &BTreeSet<BrokerId>) -> Result<Vec<Case>, String> {
        let seen_alive = self.seen_alive.iter().copied().map(broker_id).collect();
        self.check(|_| {
            hold!(recover_gives_up_no_node_that_ran_while_it_waited(lost, &seen_alive));
            Ok(())
        });
        let partitions = self.partitions()?;
        Ok(partitions.iter().filter(|state| state.leader.is_none()).map(|state| self.case(state, lost)).collect())
    }

    async fn keep(&mut self, _: &PartitionId, _: &Fork) -> Result<PathBuf, NotKept> {
        unreachable!("no case has a fork")
    }

    async fn elect(&mut self, cases: &[&Case]) -> Vec<String> {
        if let Err(error) = self.partitions() {
            return vec![error];
        }
        self.check(|world| cases.iter().try_for_each(|case| world.elect(case)));
        for (broker, survivor) in cases.iter().flat_map(|case| &case.partition.replicas) {
            if matches!(survivor, Survivor::Unknown(_)) && self.lost.contains(&node_of(*broker)) {
                self.world.keep_off(node_of(*broker));
            }
        }
        Vec::new()
    }

    async fn leaders(&mut self) -> Result<BTreeMap<PartitionId, BrokerId>, String> {
        Ok(self.partitions()?.into_iter().filter_map(|state| Some((state.id, state.leader?))).collect())
    }

    fn expected(&mut self) -> Vec<Expected> {
        Vec::new()
    }

    fn leave_expected(&mut self, _: &[Expected]) {}

    async fn served(&mut self, partitions: &[PartitionId]) -> BTreeMap<PartitionId, Option<Range<i64>>> {
        let leaders = self.leaders().await.unwrap_or_default();
        let offsets = |id: &PartitionId| {
            let leader = node_of(*leaders.get(id)?);
            let end = self.world.hosts[leader].machine.end(id.1 as usize);
            Some((id.clone(), self.world.serves(leader).then_some(0..end.offset)))
        };
        partitions.iter().filter_map(offsets).collect()
    }

    async fn short_topics(&mut self) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    async fn lower_minimum(&mut self, _: &[String]) -> Result<(), String> {
        unreachable!("no command asks for that")
    }
}
