//! The changes of a dynamic quorum, request by request, and what its leader knows of the other controllers.
//!
//! Like Kafka, the leader checks neither that a removed voter is dead nor that the remaining ones are alive. A leader
//! that has lost its majority still responds for some seconds.

use std::collections::{BTreeMap, BTreeSet};

use kafka_node_core::membership::voters::step::Step;
use kafka_node_core::model::controllers::{QuorumSeen, ReplicaSeen};
use kafka_node_core::model::{DirectoryId, Intervention, VoteOutcome};
use kafka_node_core::supervisor::Event;

use crate::broker_id;
use crate::clock::{MS, SEC, Time, to_duration, to_time};
use crate::invariants::{Broken, hold};
use crate::nodes::world::{Task, World};
use crate::schedule::between;

/// A controller that had the leader's whole log this long ago counts as following it.
const FOLLOWS_FOR: Time = 4 * SEC;
/// From when a controller listens until it has the whole log.
const CATCHES_UP: Time = 2 * SEC;

pub const ADDED_UNSEEN: &str = "added a voter whose supervisor had died";

/// A node, and the id of a directory that it has or had.
type Replica = (usize, u64);

#[derive(Default)]
pub struct Voters {
    /// Requests get lost or are late, and their senders die.
    pub has_faults: bool,
    /// The former disks with which another machine runs a controller, and until when.
    pub moved: BTreeMap<Replica, Time>,
    /// The nodes on which an operator has switched the watchdog off.
    pub switched_off: BTreeSet<usize>,
    /// The node of each addition.
    pub added: Vec<usize>,
    removed: Vec<DirectoryId>,
    /// The node and the time of each replacement that has begun.
    begun: Vec<(usize, Time)>,
    /// The last leader, and when it resigns without a majority.
    leader: Option<(usize, Time)>,
    epoch: i32,
    /// When each controller last had the whole log of that leader.
    caught_up: BTreeMap<Replica, Time>,
}

/// A `Probe::Vote` in progress.
pub struct Vote {
    ask: u64,
    replace: bool,
    /// The last request.
    sent: Option<Step>,
}

impl World {
    pub fn voters(&mut self) -> &mut Voters {
        self.voters.get_or_insert_default()
    }

    /// The quorum's leader, or one that has lost its majority and has not resigned yet.
    pub fn apparent_leader(&self) -> Option<usize> {
        self.quorum.leader.or_else(|| Some(self.voters.as_ref()?.leader?.0))
    }

    pub fn tick_voters(&mut self) {
        let Some(mut voters) = self.voters.take() else { return };
        if std::mem::replace(&mut voters.epoch, self.quorum.epoch) != self.quorum.epoch {
            voters.caught_up.clear();
        }
        let with_majority = self.quorum.leader.map(|it| (it, self.now + between(&mut self.rng, SEC, 15 * SEC)));
        voters.leader =
            with_majority.or(voters.leader).filter(|(it, resigns)| self.listens(*it) && self.now < *resigns);
        if voters.leader.is_some() {
            let has_log = |node: &usize| {
                let member = self.hosts[*node].member.as_ref();
                self.listens(*node) && member.is_some_and(|it| it.listens_from + CATCHES_UP <= self.now)
            };
            let own = self.all().filter(has_log).map(|node| (node, self.hosts[node].machine.member.id));
            let moved = voters.moved.iter().filter(|(_, until)| self.now < **until).map(|(replica, _)| *replica);
            voters.caught_up.extend(own.chain(moved).map(|replica| (replica, self.now)));
        }
        self.voters = Some(voters);
    }

    pub fn begin_vote(&mut self, node: usize, ask: u64, replace: bool, delay: Time) -> Result<(), Broken> {
        let (now, period) = (self.now, to_time(self.hosts[node].config.watchdog.budget_period));
        let voters = self.voters();
        if replace {
            voters.begun.push((node, now));
            let recent = voters.begun.iter().filter(|(it, at)| *it == node && now - at < period).count();
            hold!(no_action_while_the_watchdog_is_off(Intervention::ReplaceVoter, voters.switched_off.contains(&node)));
            hold!(no_action_beyond_the_budget(Intervention::ReplaceVoter, recent));
        }
        self.after(delay, node, Task::Vote(Vote { ask, replace, sent: None }));
        Ok(())
    }

    /// One round of the loop in `membership::voters::replace`.
    pub fn vote(&mut self, node: usize, vote: Vote) -> Result<(), Broken> {
        let machine = &self.hosts[node].machine;
        let (own, has_begun) = (directory(machine.member.id), machine.state.has_begun_replacement);
        let step =
            self.describe_quorum(node).map(|it| (self.decisions.next_step)(&it, broker_id(node).0, own, has_begun));
        let outcome = match step {
            None => VoteOutcome::Waits("no controller is active".into()),
            step if step == vote.sent => VoteOutcome::Failed("no change".into()),
            Some(Step::Done) => VoteOutcome::Votes,
            Some(Step::Wait(reason)) => VoteOutcome::Waits(reason.into()),
            Some(Step::Remove(_) | Step::Add) if !vote.replace => VoteOutcome::Possible,
            Some(step) => return self.request_change(node, step, vote),
        };
        self.send(0, node, Event::Vote { ask: vote.ask, outcome });
        Ok(())
    }

    /// Checks and sends a request. During the faults it may get lost, or take effect after it has timed out.
    fn request_change(&mut self, node: usize, step: Step, vote: Vote) -> Result<(), Broken> {
        self.log(node, || format!("requests {step:?}"));
        let (all, own) = (self.voter_list(), self.hosts[node].machine.member.id);
        let others = all.iter().filter(|it| it.0 != node && self.follows(**it)).count();
        hold!(the_voters_change_only_while_the_others_are_a_majority(others, all.len()));
        let change = if let Step::Remove(old) = step {
            let voter = all.into_iter().find(|(_, id)| directory(*id) == old).expect("a voter");
            hold!(only_a_dead_voter_is_removed(old, self.follows(voter)));
            self.hosts[node].machine.state.has_begun_replacement = true;
            Task::ChangeVoter(Some(voter.1), None)
        } else {
            hold!(a_directory_id_is_never_reused(directory(own), &self.voters().removed));
            Task::ChangeVoter(None, Some(own))
        };
        let has_faults = self.voters().has_faults;
        let (effect, reply) = match self.rng.below(10) {
            0..2 if has_faults => (None, 5 * SEC),
            2..4 if has_faults => (Some(between(&mut self.rng, MS, 10 * SEC)), 5 * SEC),
            _ => (Some(50 * MS), 100 * MS),
        };
        if let Some(delay) = effect {
            self.after(delay, node, change);
        }
        self.after(reply, node, Task::Vote(Vote { sent: Some(step), ..vote }));
        if has_faults && self.rng.chance(20) {
            self.kill_supervisor(node);
        }
        Ok(())
    }

    /// Removes the voter `old`, or adds `new`. Kafka refuses a second voter with the same node id.
    pub fn change_voter(&mut self, node: usize, old: Option<u64>, new: Option<u64>, has_sender_died: bool) {
        if self.readable().is_none_or(|it| it.voters[node] != old) || new.is_some_and(|id| !self.follows((node, id))) {
            return;
        }
        self.log(node, || format!("its voter changes from {old:?} to {new:?}"));
        self.change(|image| image.voters[node] = new);
        self.quorum.leader.take_if(|leader| *leader == node);
        self.check_majority();
        self.voters().removed.extend(old.map(directory));
        self.voters().added.extend(new.map(|_| node));
        if new.is_some() && has_sender_died {
            self.counts.reached.insert(ADDED_UNSEEN);
        }
    }

    pub fn voter_list(&self) -> Vec<Replica> {
        let by_node = self.image().into_iter().flat_map(|image| &image.voters).enumerate();
        by_node.filter_map(|(node, id)| Some((node, (*id)?))).collect()
    }

    fn follows(&self, replica: Replica) -> bool {
        self.voters.as_ref().and_then(|it| it.caught_up.get(&replica)).is_some_and(|at| self.now - at <= FOLLOWS_FOR)
    }

    /// The leader's reply to DescribeQuorum, if `node` reaches it.
    fn describe_quorum(&self, node: usize) -> Option<QuorumSeen> {
        let (caught_up, voters) = (&self.voters.as_ref()?.caught_up, self.voter_list());
        let seen = |replica: &Replica| ReplicaSeen {
            fetched_ago: None,
            id: broker_id(replica.0).0,
            directory: Some(directory(replica.1)),
            end_offset: 0,
            caught_up_ago: caught_up.get(replica).map(|at| to_duration(self.now - at)),
        };
        Some(QuorumSeen {
            leader: broker_id(self.apparent_leader().filter(|leader| self.reaches(node, *leader))?).0,
            epoch: self.quorum.epoch,
            high_watermark: 0,
            voters: voters.iter().map(seen).collect(),
            observers: caught_up.keys().filter(|it| !voters.contains(it)).map(seen).collect(),
        })
    }
}

fn directory(id: u64) -> DirectoryId {
    DirectoryId::from_random(u128::from(id).to_be_bytes())
}
