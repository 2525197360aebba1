//! Which nodes of a rolling restart may be down together (`--together`): the plan, and the safety check of a member.
//!
//! # Invariants
//! - The members of a batch share no partition, and the other voters are a majority. That is read from the cluster for
//!   the plan, and again by each member under the lock. Racks only suggest which brokers to try together.
//! - The first broker goes alone, and so does each node whose broker does not restart. With ZooKeeper, so do the active
//!   controller and the leader of the quorum: the controlled shutdown of another broker needs both.
//! - A healthy member excuses only members that have begun their signed steps while healthy, and have had no trouble
//!   since. Any other fault holds it back. An unhealthy member excuses all, or two of them would wait for each other.
//! - A healthy member goes alone with a change that no finished step has tried.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::documents::lock::{LockDoc, MAX_HOLDERS};
use crate::cluster::documents::roll::RollDoc;
use crate::config::Config;
use crate::model::{Batch, BrokerId, Counted, Denial, NodeName, QuorumRole, StepNote};

use super::roll_order::{Rank, rank};
use super::verdict::{ClusterSnapshot, Company, SafetyPolicy, Verdict, judge_in_company};

/// What `--together` asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Together {
    pub most: usize,
    /// The nodes whose brokers restart.
    pub brokers: Vec<NodeName>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batches {
    /// All nodes, in the order of their turns.
    pub batches: Vec<Vec<NodeName>>,
    /// Why the batches are not larger, in sentences.
    pub notes: Vec<String>,
}

impl Batches {
    pub fn one_at_a_time(order: &[NodeName]) -> Batches {
        Batches { batches: order.iter().map(|node| vec![node.clone()]).collect(), notes: Vec::new() }
    }

    pub fn order(&self) -> Vec<NodeName> {
        self.batches.concat()
    }

    /// `n1; n2 + n5; n3 + n6`.
    pub fn text(&self) -> String {
        let batch = |nodes: &Vec<NodeName>| Vec::from_iter(nodes.iter().map(NodeName::as_str)).join(" + ");
        Vec::from_iter(self.batches.iter().map(batch)).join("; ")
    }
}

/// Groups the nodes, which are in the `order` of a rolling restart, into as few batches as it finds.
pub fn plan(config: &Config, view: &ClusterSnapshot, order: &[NodeName], together: &Together) -> Batches {
    let alone = |reason: &str| Batches {
        notes: vec![format!("--together has no effect, because {reason}")],
        ..Batches::one_at_a_time(order)
    };
    let brokers = Vec::from_iter(order.iter().filter(|node| together.brokers.contains(node)));
    if together.most < 2 {
        return Batches::one_at_a_time(order);
    }
    // The view has only one of the two quorums.
    if config.phase().is_some() {
        return alone("the cluster migrates to KRaft");
    }
    if let Some(unread) = view.unread.first() {
        return alone(&format!("the state of the cluster cannot be read completely: {unread}"));
    }
    let [usual_first, _, _, ..] = brokers[..] else {
        return alone("fewer than three brokers restart, and the first one goes alone");
    };

    let planner = Planner {
        config,
        order,
        ranks: order.iter().map(|node| (node, rank(view, node))).collect(),
        ties: Ties::of(view),
        most: together.most.min(MAX_HOLDERS),
        brokers,
    };
    // Any healthy broker can be the first. One that fits into no batch saves a turn there.
    let is_usual = |node: &NodeName| planner.ranks[node] == Rank::Usual;
    let firsts = planner.brokers.iter().filter(|it| **it == usual_first || (is_usual(usual_first) && is_usual(it)));
    let plans = firsts.flat_map(|first| [Hint::Racks, Hint::None].map(|hint| planner.beginning_with(first, hint)));
    let batches = plans.min_by_key(Vec::len).unwrap_or_default();
    Batches { notes: planner.notes(&batches), batches }
}

/// The batch as whose member this node is checked: the `planned` one, unless it is still unhealthy from a batch of an
/// earlier rolling restart. The other members of that one keep the lock until they are healthy, and their turns may come
/// only after this node's.
pub fn deciding(
    view: &ClusterSnapshot,
    policy: &SafetyPolicy,
    planned: Option<&Batch>,
    lock: &LockDoc,
) -> Option<Batch> {
    let node = &policy.node;
    match lock.earlier_batch(None, node.as_str(), planned.map_or("", |batch| batch.id.as_str())) {
        Some(id) if policy.is_step && rank(view, node) == Rank::Unhealthy => {
            let nodes = lock.holders.iter().map(|holder| NodeName::new(&holder.node)).collect();
            Some(Batch { id: id.to_owned(), nodes, earlier: None, note: StepNote::default() })
        }
        Some(_) | None => planned.cloned(),
    }
}

/// The safety check for the step of a node in a `batch`, as if all members were gone. `lock` and `roll` must be read
/// after `view`: a member writes both before it goes down. `roll` is `None` if it could not be read.
///
/// If the members no longer fit together, each gets the check of a single node, and waits for its turn.
pub fn judge(
    view: &ClusterSnapshot,
    policy: &SafetyPolicy,
    batch: &Batch,
    lock: &LockDoc,
    roll: Option<&RollDoc>,
) -> Verdict {
    let members = Vec::from_iter(batch.nodes.iter().filter(|node| **node != policy.node).cloned());
    let obstacle = Ties::of(view).obstacle(&batch.nodes);
    let holds_lock = |node: &&NodeName| lock.holders.iter().any(|it| it.node == node.as_str() && it.batch == batch.id);
    let holder = members.iter().find(holds_lock).cloned();
    if rank(view, &policy.node) == Rank::Unhealthy {
        // The earlier member would wait for an unhealthy one for ever.
        return match obstacle {
            Some(reason) => judge_alone(view, policy, reason, holder),
            None => judge_in_company(view, policy, &Company { excused: members.clone(), members }),
        };
    }
    let Some(roll) = roll.filter(|roll| roll.owns(batch)) else {
        let what = "the rolling restart cannot be read, or was replaced".to_owned();
        return Verdict { denials: vec![Denial::ViewUnread { what }], remarks: Vec::new() };
    };

    let is_untried = !roll.is_restarting(policy.node.as_str()) && roll.brings_untried_change(&policy.node, &batch.note);
    let untried = is_untried.then(|| format!("{} is the first node with this change", policy.node));
    if let Some(reason) = obstacle.or(untried) {
        return judge_alone(view, policy, reason, holder.or_else(|| batch.earlier.clone()));
    }
    let is_relapsing = |node: &NodeName| {
        view.nodes.iter().any(|it| it.node == *node && it.presence.as_ref().is_some_and(|seen| seen.is_relapsing))
    };
    let excused =
        Vec::from_iter(members.iter().filter(|node| roll.is_down_as_planned(node) && !is_relapsing(node)).cloned());
    judge_in_company(view, policy, &Company { members, excused })
}

/// The check of a single node, for a member that goes alone for this `reason`, and `after` another member.
fn judge_alone(view: &ClusterSnapshot, policy: &SafetyPolicy, reason: String, after: Option<NodeName>) -> Verdict {
    let mut verdict = judge_in_company(view, policy, &Company::default());
    verdict.denials.extend(after.map(|node| Denial::BatchSplit { reason, node }));
    verdict
}

/// What keeps nodes from being down together.
struct Ties<'a> {
    brokers: BTreeMap<&'a NodeName, BrokerId>,
    /// The topics of which two brokers share a partition. The lower id is first.
    topics: BTreeMap<(BrokerId, BrokerId), BTreeSet<&'a str>>,
    voters: BTreeSet<&'a NodeName>,
}

impl<'a> Ties<'a> {
    /// During a reassignment, Kafka lists both the old and the new replicas.
    fn of(view: &'a ClusterSnapshot) -> Ties<'a> {
        let mut topics: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
        for topic in &view.topics {
            for partition in &topic.partitions {
                for one in &partition.replicas {
                    for other in partition.replicas.iter().filter(|other| one < *other) {
                        topics.entry((*one, *other)).or_default().insert(topic.name.as_str());
                    }
                }
            }
        }
        let voters = view.members.iter().filter(|it| it.votes && it.state.role() != Some(QuorumRole::Observer));
        Ties {
            brokers: view.brokers.iter().map(|it| (&it.node, it.broker)).collect(),
            topics,
            voters: voters.map(|it| &it.node).collect(),
        }
    }

    fn shared_topics(&self, one: &NodeName, other: &NodeName) -> Option<&BTreeSet<&'a str>> {
        let one = *self.brokers.get(one)?;
        let other = *self.brokers.get(other)?;
        self.topics.get(&(one.min(other), one.max(other)))
    }

    /// Whether the voters outside these nodes are a majority.
    fn keeps_quorum<'n>(&self, nodes: impl IntoIterator<Item = &'n NodeName>) -> bool {
        let gone = nodes.into_iter().filter(|node| self.voters.contains(node)).count();
        gone == 0 || gone * 2 < self.voters.len()
    }

    fn fits(&self, batch: &[NodeName], node: &NodeName) -> bool {
        batch.iter().all(|member| self.shared_topics(member, node).is_none())
            && self.keeps_quorum(batch.iter().chain([node]))
    }

    /// Why these nodes must not be down together.
    fn obstacle(&self, nodes: &[NodeName]) -> Option<String> {
        let shared = pairs(nodes).find_map(|(one, other)| {
            let topic = self.shared_topics(one, other)?.first()?;
            Some(format!("{one} and {other} share a partition of the topic {topic}"))
        });
        let of_quorum = || (!self.keeps_quorum(nodes)).then(|| "the quorum needs some of its members".to_owned());
        shared.or_else(of_quorum)
    }
}

fn pairs<T>(all: &[T]) -> impl Iterator<Item = (&T, &T)> {
    all.iter().enumerate().flat_map(|(at, one)| all[at + 1..].iter().map(move |other| (one, other)))
}

/// In which order the brokers are fitted into batches.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Hint {
    /// Kafka keeps the brokers of a rack apart in later topics too.
    Racks,
    None,
}

struct Planner<'a> {
    config: &'a Config,
    order: &'a [NodeName],
    ranks: BTreeMap<&'a NodeName, Rank>,
    /// The nodes of `order` whose brokers restart.
    brokers: Vec<&'a NodeName>,
    ties: Ties<'a>,
    most: usize,
}

impl Planner<'_> {
    /// The batches in the order of their turns, if `first` is the first broker.
    fn beginning_with(&self, first: &NodeName, hint: Hint) -> Vec<Vec<NodeName>> {
        let mut later: Vec<Vec<NodeName>> = Vec::new();
        for node in self.brokers.iter().copied().filter(|node| *node != first) {
            let is_open = |batch: &&mut Vec<NodeName>| {
                let is_hinted = hint == Hint::None || self.rack(&batch[0]) == self.rack(node);
                let may_share = !self.goes_alone(node) && !self.goes_alone(&batch[0]);
                is_hinted && may_share && batch.len() < self.most && self.ties.fits(batch, node)
            };
            match later.iter_mut().find(is_open) {
                Some(batch) => batch.push(node.clone()),
                None => later.push(vec![node.clone()]),
            }
        }
        let before = self.order.iter().take_while(|node| !self.brokers.contains(node)).count();
        let without_broker = self.order[before..].iter().filter(|node| !self.brokers.contains(node));
        later.extend(without_broker.map(|node| vec![node.clone()]));
        // A batch with the leader of the quorum or the active controller still comes at the end, unless a healthy
        // batch would then wait for an unhealthy member of it.
        later.sort_by_cached_key(|batch| {
            let latest = batch.iter().map(|node| self.ranks[node]).fold(Rank::Usual, Rank::max);
            let is_healthy = batch.iter().all(|node| self.ranks[node] != Rank::Unhealthy);
            (is_healthy, latest, self.order.iter().position(|node| *node == batch[0]))
        });
        let alone = self.order[..before].iter().chain([first]).map(|node| vec![node.clone()]);
        alone.chain(later).collect()
    }

    fn goes_alone(&self, node: &NodeName) -> bool {
        self.config.uses_zookeeper() && self.ranks[node] >= Rank::LeadsQuorum
    }

    fn rack(&self, name: &NodeName) -> Option<&str> {
        let node = self.config.nodes.iter().find(|node| node.name == *name)?;
        node.properties.iter().rfind(|property| property.key == "broker.rack").map(|property| property.value.trim())
    }

    /// Names what keeps brokers apart whose batches have room. Brokers of two racks are expected to share partitions.
    fn notes(&self, batches: &[Vec<NodeName>]) -> Vec<String> {
        let later = batches.iter().filter(|batch| self.brokers.contains(&&batch[0])).skip(1);
        let with_room = Vec::from_iter(later.filter(|batch| batch.len() < self.most && !self.goes_alone(&batch[0])));
        let has_shared_rack = pairs(&self.brokers).any(|(one, other)| self.rack(one) == self.rack(other));
        let mut apart: BTreeMap<&str, (&NodeName, &NodeName)> = BTreeMap::new();
        let mut voters: BTreeSet<&NodeName> = BTreeSet::new();
        for (batch, next) in pairs(&with_room) {
            let across = batch.iter().flat_map(|one| next.iter().map(move |other| (one, other)));
            for (one, other) in across.filter(|(one, other)| !has_shared_rack || self.rack(one) == self.rack(other)) {
                match self.ties.shared_topics(one, other) {
                    Some(topics) => topics.iter().for_each(|topic| _ = apart.entry(topic).or_insert((one, other))),
                    None if self.ties.keeps_quorum(batch.iter().chain([other])) => {}
                    None => voters.extend([one, other].into_iter().filter(|it| self.ties.voters.contains(it))),
                }
            }
        }

        let mut notes = Vec::new();
        let mut topics = Counted::default();
        apart.iter().for_each(|(topic, (one, other))| topics.add(format!("{topic} (on {one} and {other})")));
        if !topics.is_empty() {
            notes.push(format!(
                "brokers that share a partition do not restart together; these topics prevent it: {topics}"
            ));
        }
        let mut needed = Counted::default();
        voters.iter().for_each(|node| needed.add(node));
        if !needed.is_empty() {
            notes.push(format!("the quorum must keep its majority, so its members prevent a larger batch: {needed}"));
        }
        let has_batch = batches.iter().any(|batch| batch.len() > 1);
        if has_batch && self.config.uses_zookeeper() {
            notes.push(
                "create no topics meanwhile: with ZooKeeper, Kafka puts a new topic only on running brokers, so the topic may permanently lack a rack"
                    .to_owned(),
            );
        }
        notes
    }
}
