//! The safety check (the "gate"): decides whether it is safe to stop one node of the cluster.
//!
//! `cluster::safety::snapshot` collects the input; `can-reboot --json` passes the verdict to the supervisor that runs
//! it. Brokers and partitions, quorum members, and supervisors are checked separately, so that an operator sees all
//! reasons at once. Which other nodes are down on purpose is not checked here: the maintenance lock tells that.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::documents::fingerprint::is_same_configuration;
use crate::cluster::documents::json::{self, ParseError};
use crate::cluster::documents::presence::PresenceSeen;
use crate::config::Config;
use crate::model::{
    ALL_POWER_OFF, BrokerId, Counted, Denial, Departure, MOST_NAMED, NodeName, PartitionSeen, QuorumRole, Role,
    SafetyMessage, SafetyOutcome, SafetyRemark,
};

/// The longest text accepted from the child process: ten partitions with topic names of 249 characters, and some
/// reserve.
const LONGEST_SENTENCE: usize = 8 * 1024;
const VERDICT: &str = "the result of the safety check";

/// The cluster as seen from one node at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSnapshot {
    /// All nodes of the configuration that have a broker, in the order of the configuration.
    pub brokers: Vec<BrokerSeen>,
    /// The active controller, if a broker named it.
    pub controller: Option<BrokerId>,
    pub topics: Vec<TopicSeen>,
    /// All quorum members (ZooKeeper servers or controllers), in the order of the configuration, including this node.
    pub members: Vec<MemberSeen>,
    /// All other nodes of the configuration, in the order of the configuration, with the state that their supervisors
    /// publish.
    pub nodes: Vec<NodeSeen>,
    /// The nodes that have left the cluster. The lists above omit them.
    pub left: Vec<NodeName>,
    /// The current order to stop all nodes, as text.
    pub cluster_stop: Option<String>,
    /// A node has started since that order, which therefore no longer waives the safety check.
    pub is_cluster_stop_over: bool,
    /// A node has found that all machines power off, and may be gone since.
    pub all_power_off: bool,
    /// Damaged shared documents on which the safety of a stop does not depend, one text for each.
    pub damaged: Vec<String>,
    /// What could not be read, one text for each item. If there is any, it is not safe to stop a node, whatever the
    /// rest of the view says.
    pub unread: Vec<String>,
}

impl ClusterSnapshot {
    /// Why the cluster is not healthy. A replica that a reassignment adds may be behind.
    pub fn first_fault(&self) -> Option<String> {
        let brokers = self.brokers.iter().filter(|it| !it.registered);
        let brokers = brokers.map(|it| format!("the broker of {} is not registered", it.node));
        let members = self.members.iter().filter(|it| it.state.role().is_none());
        let members = members.map(|it| format!("the quorum member of {} does not serve", it.node));
        let lacks_replica =
            |it: &PartitionSeen| it.leader.is_none() || (!it.reassigning && it.in_sync.len() < it.replicas.len());
        let topics = self.topics.iter().filter(|it| it.partitions.iter().any(lacks_replica));
        let topics = topics.map(|it| format!("the topic {} is under-replicated", it.name));
        self.unread.iter().cloned().chain(brokers).chain(members).chain(topics).next()
    }

    /// Moves each of the `leaving` nodes to `left` if it is down, and has no replica and no vote.
    pub fn set_aside(&mut self, leaving: &[NodeName]) {
        let partitions = || self.topics.iter().flat_map(|topic| &topic.partitions);
        let is_used =
            |it: &BrokerSeen| it.registered || partitions().any(|partition| partition.replicas.contains(&it.broker));
        let has_left = |node: &&NodeName| {
            self.unread.is_empty()
                && self.nodes.iter().any(|it| it.node == **node && it.presence.is_none())
                && !self.brokers.iter().any(|it| it.node == **node && is_used(it))
                && !self.members.iter().any(|it| it.node == **node && it.votes)
        };
        self.left = leaving.iter().filter(has_left).cloned().collect();
        self.nodes.retain(|it| !self.left.contains(&it.node));
        self.brokers.retain(|it| !self.left.contains(&it.node));
        self.members.retain(|it| !self.left.contains(&it.node));
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerSeen {
    pub node: NodeName,
    pub broker: BrokerId,
    pub registered: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicSeen {
    pub name: String,
    pub min_insync: u32,
    pub partitions: Vec<PartitionSeen>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberSeen {
    /// The node of this member; `host:port` if kafka-node does not manage the ensemble.
    pub node: NodeName,
    /// The member is not an observer in the configuration, nor a leaving controller whose vote was removed.
    pub votes: bool,
    pub state: MemberState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// `zxid` is the last transaction that the server knows: 32 bits of epoch and 32 bits of counter. `None` if the
    /// reply has none.
    Serving { role: QuorumRole, zxid: Option<u64> },
    /// The member responds, but does not serve clients.
    NotServing,
    /// The member does not respond, or the reply is not valid.
    Silent,
}

impl MemberState {
    pub fn role(&self) -> Option<QuorumRole> {
        match self {
            MemberState::Serving { role, .. } => Some(*role),
            MemberState::NotServing | MemberState::Silent => None,
        }
    }

    fn zxid(&self) -> Option<(u32, u32)> {
        match self {
            MemberState::Serving { zxid: Some(zxid), .. } => Some(((zxid >> 32) as u32, *zxid as u32)),
            MemberState::Serving { zxid: None, .. } | MemberState::NotServing | MemberState::Silent => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSeen {
    pub node: NodeName,
    /// The state that its supervisor publishes; `None` if the supervisor is offline.
    pub presence: Option<PresenceSeen>,
    /// The node is down permanently: it holds the lock, and acquired it when its machine powered off.
    pub powered_off: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SafetyPolicy {
    pub node: NodeName,
    pub broker: Option<BrokerId>,
    /// `[reboot] headroom`: in-sync replicas that must remain beyond the minimum.
    pub headroom: u32,
    /// `[reboot] settle`: how long the other nodes must have been healthy.
    pub settle: Duration,
    /// The node stops for its step of a rolling restart, so a node that is steady has settled.
    pub is_step: bool,
    /// `[reboot] strict`: partitions and quorums that can never lose a replica or a member block a reboot, too.
    pub strict: bool,
    pub config: String,
    pub powers_off: bool,
}

impl SafetyPolicy {
    /// The policy for this node of `config`. `powers_off`: its machine is powering off.
    pub fn of(config: &Config, powers_off: bool) -> SafetyPolicy {
        let node = config.this_node();
        SafetyPolicy {
            node: node.name.clone(),
            broker: node.roles.has(Role::Kafka).then_some(node.broker),
            headroom: config.reboot.headroom,
            settle: config.reboot.settle,
            is_step: false,
            strict: config.reboot.strict,
            config: config.fingerprint.clone(),
            powers_off,
        }
    }

    pub fn of_departure(config: &Config, departure: &Departure) -> SafetyPolicy {
        let is_step = matches!(departure, Departure::Step(_));
        SafetyPolicy { is_step, ..SafetyPolicy::of(config, *departure == Departure::PowerOff) }
    }
}

/// The other nodes of a batch; none for a node that stops alone.
#[derive(Debug, Default)]
pub(super) struct Company {
    /// They count as gone.
    pub members: Vec<NodeName>,
    /// Those of them that may be down already.
    pub excused: Vec<NodeName>,
}

/// Whether it is safe to stop the node: it is if there are no denials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub denials: Vec<Denial>,
    /// What the operator should know although it does not block the stop.
    pub remarks: Vec<SafetyRemark>,
}

#[derive(Serialize, Deserialize)]
struct VerdictJson {
    allowed: bool,
    denials: Vec<SafetyMessage>,
    node: String,
    remarks: Vec<SafetyMessage>,
}

impl Verdict {
    pub fn allows(&self) -> bool {
        self.denials.is_empty()
    }

    /// Adds the denials whose condition is true.
    fn deny<const N: usize>(&mut self, found: [(bool, Denial); N]) {
        self.denials.extend(found.into_iter().filter(|(is_found, _)| *is_found).map(|(_, denial)| denial));
    }

    fn messages(&self) -> (Vec<SafetyMessage>, Vec<SafetyMessage>) {
        (self.denials.iter().map(Denial::message).collect(), self.remarks.iter().map(SafetyRemark::message).collect())
    }

    pub fn outcome(&self) -> SafetyOutcome {
        let (denials, remarks) = self.messages();
        if self.allows() { SafetyOutcome::Allowed(remarks) } else { SafetyOutcome::Denied(denials) }
    }

    /// The verdict about `node` as one line of JSON.
    pub fn json(&self, node: &NodeName) -> String {
        let (denials, remarks) = self.messages();
        // Serializing strings cannot fail.
        let fields = VerdictJson { allowed: self.allows(), denials, node: node.to_string(), remarks };
        serde_json::to_string(&fields).unwrap_or_default()
    }
}

/// Parses the output of [`Verdict::json`], with or without the newline at its end. A contradictory verdict is an error,
/// so the node must not stop.
pub fn outcome_from_json(bytes: &[u8]) -> Result<SafetyOutcome, ParseError> {
    let VerdictJson { allowed, denials, remarks, .. } = json::parse_plain(bytes, VERDICT, LONGEST_SENTENCE)?;
    match (allowed, denials.is_empty()) {
        (true, true) => Ok(SafetyOutcome::Allowed(remarks)),
        (true, false) => Err(ParseError::Damaged(format!(
            "{VERDICT} both allows and denies the stop: this is a bug in kafka-node, please report it; kafka-node stop --now stops this node without the check"
        ))),
        (false, true) => Err(ParseError::Damaged(format!("{VERDICT} denies the stop without a reason"))),
        (false, false) => Ok(SafetyOutcome::Denied(denials)),
    }
}

/// How many transactions a member may be behind. Followers respond a moment before or after the leader, and a busy
/// ensemble commits a few hundred transactions a second in the meantime. A member that still loads a snapshot is
/// further behind, or in another epoch.
const MOST_BEHIND: u32 = 1_000;

/// Decides whether it is safe to stop the node of `policy`.
///
/// If something could not be read, the answer is no, but everything else is still checked. With an order to stop all
/// nodes the answer is always yes: the person who gave the order has decided. That ends when a node has started again.
/// The answer is also yes if all machines are powering off, for example in a power cut: then no other node needs this one.
pub fn judge(view: &ClusterSnapshot, policy: &SafetyPolicy) -> Verdict {
    judge_in_company(view, policy, &Company::default())
}

/// [`judge`] for a node that stops together with others.
pub(super) fn judge_in_company(view: &ClusterSnapshot, policy: &SafetyPolicy, company: &Company) -> Verdict {
    if let Some(order) = &view.cluster_stop
        && !view.is_cluster_stop_over
    {
        return Verdict { denials: vec![], remarks: vec![SafetyRemark::ClusterStop { text: order.clone() }] };
    }
    let nodes: Vec<&NodeSeen> = view.nodes.iter().filter(|other| other.node != policy.node).collect();
    // A machine that reboots will return, so its node still counts.
    let powers_off =
        |other: &&NodeSeen| other.presence.as_ref().map_or(other.powered_off, |presence| presence.powers_off);
    if policy.powers_off && (view.all_power_off || nodes.iter().all(powers_off)) {
        let order = ALL_POWER_OFF.to_owned();
        return Verdict { denials: vec![], remarks: vec![SafetyRemark::ClusterStop { text: order }] };
    }
    let mut verdict = Verdict { denials: vec![], remarks: vec![] };
    let unread = view.unread.iter().take(MOST_NAMED).map(|what| Denial::ViewUnread { what: what.clone() });
    verdict.denials.extend(unread);
    let more = view.unread.len().saturating_sub(MOST_NAMED);
    verdict.deny([(more > 0, Denial::ViewUnread { what: format!("{more} more errors") })]);
    brokers(view, policy, company, &mut verdict);
    ensemble(view, policy, company, &mut verdict);
    // A member that is back must settle like any other node: it may have crashed on its way.
    let is_away = |other: &NodeSeen| {
        company.excused.contains(&other.node) && other.presence.as_ref().is_none_or(|presence| !presence.healthy)
    };
    let staying = Vec::from_iter(nodes.into_iter().filter(|other| !is_away(other)));
    supervisors(&staying, policy, &mut verdict);
    verdict.remarks.extend(view.damaged.iter().map(|text| SafetyRemark::DocumentDamaged { text: text.clone() }));
    verdict
}

/// Checks brokers and partitions: how many in-sync replicas each partition would have without this node, and whether
/// all replicas on other nodes are in sync. This node's own replicas may be out of sync, because an unhealthy node
/// restarts first. Leaders do not matter: a controlled shutdown moves them.
fn brokers(view: &ClusterSnapshot, policy: &SafetyPolicy, company: &Company, verdict: &mut Verdict) {
    let with_own = |nodes: &[NodeName]| -> BTreeSet<BrokerId> {
        let others = view.brokers.iter().filter(|it| nodes.contains(&it.node));
        others.map(|it| it.broker).chain(policy.broker).collect()
    };
    let gone = with_own(&company.members);
    let excused = with_own(&company.excused);
    let missing = |it: &&BrokerSeen| it.node != policy.node && !company.excused.contains(&it.node) && !it.registered;
    let nodes: Vec<NodeName> = view.brokers.iter().filter(missing).map(|broker| broker.node.clone()).collect();
    let (mut offline, mut under_replicated, mut reassigning) =
        (Counted::default(), Counted::default(), Counted::default());
    let (mut under_min_isr, mut no_spare) = (Counted::default(), Counted::default());
    let is_ours = |broker: &BrokerId| Some(*broker) == policy.broker;
    for (topic, partition) in view.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
        let named = || format!("{}-{}", topic.name, partition.index);
        let PartitionSeen { replicas, in_sync, .. } = partition;
        if partition.leader.is_none() && (replicas.is_empty() || !replicas.iter().all(|it| excused.contains(it))) {
            offline.add(named());
        }
        if replicas.iter().any(|broker| !excused.contains(broker) && !in_sync.contains(broker)) {
            under_replicated.add(named());
        }
        if partition.reassigning {
            reassigning.add(named());
        }
        if replicas.iter().any(|broker| gone.contains(broker)) {
            let is_hosted = replicas.iter().any(is_ours);
            // Count each broker once, even if the reply has duplicates.
            let replicas: BTreeSet<&BrokerId> = replicas.iter().collect();
            let left: BTreeSet<&BrokerId> =
                in_sync.iter().filter(|broker| !gone.contains(broker) && replicas.contains(broker)).collect();
            let (replicas, left) = (count(&replicas), count(&left));
            // With Kafka's default `min.insync.replicas` of 1, a topic with three replicas could otherwise drop to one
            // copy, and only luck would make it complete again.
            let floor = topic.min_insync.max(replicas / 2 + 1);
            let needed = floor.saturating_add(policy.headroom);
            if replicas - 1 < floor {
                // This partition can never meet the requirement. Without this exception, topics with one or two
                // replicas, or with min.insync.replicas equal to the number of replicas, would block every reboot
                // forever.
                if is_hosted {
                    no_spare.add(named());
                }
            } else if left < needed {
                under_min_isr.add(format!("{} ({left} left, {needed} needed)", named()));
            }
        }
    }
    verdict.deny([
        (!nodes.is_empty(), Denial::BrokersMissing { nodes }),
        (!offline.is_empty(), Denial::Offline { partitions: offline }),
        (!under_replicated.is_empty(), Denial::UnderReplicated { partitions: under_replicated }),
        (!under_min_isr.is_empty(), Denial::UnderMinIsr { partitions: under_min_isr }),
        (!reassigning.is_empty(), Denial::Reassigning { partitions: reassigning }),
    ]);
    match (no_spare.is_empty(), policy.strict) {
        (true, _) => {}
        (false, true) => verdict.denials.push(Denial::NoSpareReplica { partitions: no_spare }),
        (false, false) => verdict.remarks.push(SafetyRemark::NoSpareReplica { partitions: no_spare }),
    }
}

fn count(brokers: &BTreeSet<&BrokerId>) -> u32 {
    u32::try_from(brokers.len()).unwrap_or(u32::MAX)
}

/// Checks the quorum: whether the other members keep a majority, and whether all of them follow the leader.
///
/// The view has the reply of each member itself, because a leader notices late that a follower has stopped. A member
/// that does not respond counts as down. That alone does not block the stop while the others have a majority, because
/// an ensemble of five tolerates it. This node's own member may be the unhealthy one.
fn ensemble(view: &ClusterSnapshot, policy: &SafetyPolicy, company: &Company, verdict: &mut Verdict) {
    let voters: Vec<&MemberSeen> =
        view.members.iter().filter(|it| it.votes && it.state.role() != Some(QuorumRole::Observer)).collect();
    let is_gone = |member: &MemberSeen| member.node == policy.node || company.members.contains(&member.node);
    if !voters.iter().any(|member| is_gone(member)) {
        // No vote goes away, so the quorum does not matter.
        return;
    }
    let others = || voters.iter().copied().filter(|member| !is_gone(member));
    let named = |which: &dyn Fn(&MemberState) -> bool| -> Vec<NodeName> {
        others().filter(|member| which(&member.state)).map(|member| member.node.clone()).collect()
    };
    let members = voters.len();
    let can_lose_one = members > 2;
    match (can_lose_one, policy.strict) {
        (true, _) => {}
        (false, true) => verdict.denials.push(Denial::NoSpareMember { members }),
        (false, false) => verdict.remarks.push(SafetyRemark::NoSpareMember { members }),
    }
    // A quorum of one or two members always loses its majority without this node. In that case all other members must
    // be up, so that the quorum returns as soon as this node does.
    let needed = if can_lose_one { members / 2 + 1 } else { others().count() };
    // A standalone server has no vote in the configured ensemble.
    let serves = |state: &MemberState| matches!(state.role(), Some(QuorumRole::Leader | QuorumRole::Follower));
    let serving = named(&serves).len();
    let silent = named(&|state| *state == MemberState::Silent);
    let not_serving = named(&|state| *state != MemberState::Silent && !serves(state));
    let has_leader = voters.iter().any(|member| member.state.role() == Some(QuorumRole::Leader));
    let leaderless =
        "no quorum member reports that it is the leader; check the quorum with kafka-node status --cluster".to_owned();
    let epoch_and_counter = epoch_and_counter(&voters);
    let lagging = named(&|state| {
        let behind = |(epoch, counter): (u32, u32)| {
            epoch_and_counter
                .is_some_and(|(current, highest)| epoch != current || highest.saturating_sub(counter) > MOST_BEHIND)
        };
        state.zxid().is_some_and(behind)
    });
    verdict.deny([
        (serving < needed, Denial::NoMajority { serving, needed, silent }),
        (!not_serving.is_empty(), Denial::MembersNotServing { nodes: not_serving }),
        (serving >= needed && !has_leader && members > 1, Denial::ViewUnread { what: leaderless }),
        (!lagging.is_empty(), Denial::MembersLagging { nodes: lagging }),
    ]);
}

/// The current epoch, and the highest transaction counter in it that any member knows.
fn epoch_and_counter(voters: &[&MemberSeen]) -> Option<(u32, u32)> {
    let leaders = voters.iter().filter(|member| member.state.role() == Some(QuorumRole::Leader));
    // If two members report that they lead, the later epoch counts: the other member has not noticed the election yet.
    let leader = leaders.filter_map(|member| member.state.zxid()).max();
    let all = || voters.iter().filter_map(|member| member.state.zxid());
    let (epoch, _) = leader.or_else(|| all().max())?;
    all().filter(|(of, _)| *of == epoch).max()
}

/// Checks the supervisors of the other nodes: they must be online and healthy, and healthy for long enough.
fn supervisors(others: &[&NodeSeen], policy: &SafetyPolicy, verdict: &mut Verdict) {
    let absent = others.iter().filter(|other| other.presence.is_none()).map(|other| other.node.clone());
    let nodes: Vec<NodeName> = absent.collect();
    verdict.deny([(!nodes.is_empty(), Denial::NodesAbsent { nodes })]);
    let present: Vec<(&NodeName, &PresenceSeen)> =
        others.iter().filter_map(|other| Some((&other.node, other.presence.as_ref()?))).collect();
    let unwell = present.iter().filter(|(_, presence)| !presence.healthy);
    let unwell =
        unwell.map(|(node, presence)| Denial::NodeUnwell { node: (*node).clone(), status: presence.status.clone() });
    verdict.denials.extend(unwell);
    let must_settle = |presence: &&PresenceSeen| presence.healthy && !(policy.is_step && presence.is_steady);
    let healthy_for = present.iter().map(|(_, presence)| *presence).filter(must_settle).map(|it| it.lasting).min();
    if let Some(healthy_for) = healthy_for.filter(|healthy_for| *healthy_for < policy.settle) {
        verdict.denials.push(Denial::Settling { healthy_for, settle: policy.settle });
    }
    let differs = |other: &str| is_same_configuration(other, &policy.config) == Some(false);
    let differing = present.iter().filter(|(_, presence)| differs(&presence.config));
    let nodes: Vec<NodeName> = differing.map(|(node, _)| (*node).clone()).collect();
    if !nodes.is_empty() {
        verdict.remarks.push(SafetyRemark::ConfigurationsDiffer { nodes });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_heard_as_it_was_said() {
        let node = NodeName::new("kafkanode1");
        let nodes = vec![NodeName::new("kafkanode2")];
        let remarks = vec![SafetyRemark::NoSpareMember { members: 1 }];
        let denials = vec![Denial::BrokersMissing { nodes }, Denial::ViewUnread { what: "no \"answer\"".to_owned() }];
        for verdict in [
            Verdict { denials: vec![], remarks: vec![] },
            Verdict { denials: vec![], remarks: remarks.clone() },
            Verdict { denials: denials.clone(), remarks },
            Verdict { denials, remarks: vec![] },
        ] {
            let line = verdict.json(&node);
            assert!(!line.contains('\n'), "{line}");
            assert_eq!(outcome_from_json(line.as_bytes()), Ok(verdict.outcome()));
            assert_eq!(outcome_from_json(format!("{line}\n").as_bytes()), Ok(verdict.outcome()));
        }
        assert_eq!(
            Verdict { denials: vec![Denial::NodesAbsent { nodes: vec![node.clone()] }], remarks: vec![] }.json(&node),
            "{\"allowed\":false,\"denials\":[{\"code\":\"nodes-absent\",\"text\":\"kafka-node is down or unreachable on kafkanode1\"}],\
             \"node\":\"kafkanode1\",\"remarks\":[]}"
        );
    }

    #[test]
    fn what_contradicts_itself_allows_nothing() {
        let parse =
            |line: &str| outcome_from_json(line.replace("\"remarks\"", "\"node\":\"a\",\"remarks\"").as_bytes());
        assert!(parse("{\"allowed\":true,\"denials\":[],\"remarks\":[]}").is_ok());
        for line in [
            "",
            "{}",
            "true",
            "{\"allowed\":true}",
            "{\"allowed\":true,\"denials\":[{\"code\":\"a\",\"text\":\"b\"}],\"remarks\":[]}",
            "{\"allowed\":false,\"denials\":[],\"remarks\":[]}",
            "{\"allowed\":\"true\",\"denials\":[],\"remarks\":[]}",
            "{\"allowed\":false,\"denials\":[{\"code\":\"a\"}],\"remarks\":[]}",
            "{\"allowed\":true,\"denials\":[],\"remarks\":[]} {}",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
