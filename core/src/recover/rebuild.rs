//! Makes the topics of a cluster that has lost all of its metadata, from the brokers' disks and an earlier backup.
//!
//! Kafka trusts its metadata more than its disks. It sets aside a partition that the metadata lacks, and lets an empty
//! replica lead if the metadata says so. So the disks decide which topics exist, where their replicas are, and which
//! one leads. The backup adds what no disk shows.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::cluster::store::topic_settings;
use crate::config::Config;
use crate::model::settings::Settings;
use crate::model::{BrokerId, NodeName, PartitionId, Role};
use crate::start_guard::copies::LogEnd;
use crate::start_guard::image::UNCLEAN_ELECTION;
use crate::upgrade::kraft::secured::has_authorizer;

use super::internal_topics::{configured_partitions, of_internal_topic};
use super::leftovers::{self, Leftover};
use super::new_epoch::new_epoch;
use super::offsets::Expected;
use super::retention::{self, Defaults, Extent};
use super::tiered::{self, Risk};

/// More partitions of one topic are never missing. Kafka takes a directory such as `copy-20260131` for a partition.
const MOST_MISSING: usize = 10_000;
/// What an operator must know about partitions that Kafka has set aside.
pub const STRAYS: &str = "If an empty quorum has run, the records are in directories TOPIC-N.ID-stray: rename those to \
                          TOPIC-N first, and fetch the backups again";
const OPEN_WITHOUT_ACL: &str = "allow.everyone.if.no.acl.found";

/// What the log directories of a stopped broker have. Backups store it, so new fields must be optional.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerDisks {
    /// The ids in their files `meta.properties`.
    pub cluster_ids: BTreeSet<String>,
    /// The release of Kafka that the node would run.
    pub release: Option<String>,
    pub replicas: Vec<Replica>,
    /// The directories that Kafka has renamed to `-stray`.
    pub strays: usize,
    /// When the broker has last written its checkpoint, in seconds since 1970.
    pub last_run: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub topic: String,
    pub index: i32,
    /// Kafka stores it since 2.8.
    pub topic_id: Option<String>,
    pub end: LogEnd,
    #[serde(flatten)]
    pub extent: Extent,
    /// The first offset that the disk can serve. kafka-node 0.5.0 reports none of the fields from here on.
    pub first: Option<i64>,
    /// The first offset of the log, if that precedes its first segment.
    pub first_remote: Option<i64>,
    /// The leader epoch that it has seen last, even without a record.
    pub last_epoch: Option<i32>,
    /// The high watermark in its broker's checkpoint.
    pub acknowledged: Option<i64>,
    /// When it got its last record, in seconds since 1970.
    pub written_at: Option<u64>,
    #[serde(default)]
    pub served: Served,
}

/// What a broker's `replication-offset-checkpoint` says of a directory. Every 5 s it lists the replicas that it serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Served {
    /// There is no checkpoint, or the directory may be younger.
    #[default]
    Unknown,
    No,
    /// In seconds since 1970.
    Until(u64),
}

/// What a backup knows; empty without one.
#[derive(Clone, Debug, Default)]
pub struct Former {
    pub cluster_id: Option<String>,
    pub topics: BTreeMap<String, FormerTopic>,
    /// The dynamic settings of the cluster, and of each broker.
    pub defaults: Vec<Settings>,
    /// When a quorum had this, in seconds since 1970.
    pub as_of: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub struct FormerTopic {
    pub id: Option<String>,
    pub replicas: BTreeMap<i32, Vec<BrokerId>>,
    pub settings: Settings,
}

pub struct Facts<'a> {
    pub config: &'a Config,
    pub former: &'a Former,
    /// Of each broker that is not given up and has ever run.
    pub disks: &'a BTreeMap<BrokerId, BrokerDisks>,
    pub lost: &'a BTreeSet<BrokerId>,
    /// Milliseconds since 1970.
    pub now: i64,
    /// The operator accepts each [`Risk`].
    pub risks_tiered: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebuilt {
    pub cluster_id: Option<String>,
    pub topics: Vec<Topic>,
    /// The leader epoch of all partitions. Replicas, clients and coordinators reject one below any that they have seen.
    pub epoch: i32,
    pub leftovers: Vec<Leftover>,
    /// The tiered topics of the backup that no disk has. They are left out, so Kafka deletes no remote segment of theirs.
    pub absent_tiered: Vec<String>,
    /// What the operator has accepted.
    pub risk: Option<Risk>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub name: String,
    pub id: Option<String>,
    pub origin: Origin,
    /// In the order of their indexes.
    pub partitions: Vec<Partition>,
    /// These are added to those of the backup if the topic is [`Origin::Backup`].
    pub settings: Settings,
    /// They switch off unclean elections, which were on.
    pub stops_unclean: bool,
    pub is_tiered: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    Backup,
    Disks,
    /// The backup has an earlier topic of this name, with this id.
    CreatedAgain(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    pub replicas: Vec<BrokerId>,
    /// The only one in sync, so Kafka elects no other.
    pub fullest: BrokerId,
    pub is_on_disk: bool,
    /// Where each copy ends.
    pub copies: BTreeMap<BrokerId, LogEnd>,
    /// The first offset of the fullest one.
    pub first: Option<i64>,
    /// More disks have it than the backup says, as during a move.
    pub has_surplus: bool,
    /// No broker served it, and neither an id nor the backup shows that it belongs to this topic.
    pub is_doubtful: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    #[error("no node has metadata or a partition: check whether their disks are mounted. {STRAYS}")]
    NothingLeft,
    #[error("the disks and the backup are not all of one cluster: they have the cluster ids {0} and {1}")]
    TwoClusters(String, String),
    #[error(
        "two different topics are named {topic}, on {} and on {}. One was deleted while its broker was down: move its \
         directories out of the log directories, and fetch a new backup from there",
        .nodes[0], .nodes[1]
    )]
    TwoTopics { topic: String, nodes: [NodeName; 2] },
    #[error(
        "the directory {directory} on {node} is no partition that Kafka has made: move it out of the log directory, and \
         fetch a new backup from there"
    )]
    Foreign { directory: String, node: NodeName },
    #[error(
        "the ACLs of {0} are lost, and with {OPEN_WITHOUT_ACL} everybody could use it: stop kafka-node on all \
         nodes, and set that to false there until you have created the ACLs again"
    )]
    WouldOpen(String),
    #[error(
        "these directories differ from a copy that was served later, so they may be of a deleted topic or a former \
         replica:\n  {}\nBut if the brokers have run with an outdated ZooKeeper, they may be the real ones. Of each \
         pair, move the obsolete one out of its log directory and keep it; then fetch new backups",
        .0.join("\n  ")
    )]
    Rivals(Vec<String>),
    #[error("{0}. Otherwise copy the remote storage, because Kafka may delete records there, and add --risk-tiered")]
    Tiered(Risk),
    #[error("{0}")]
    Epoch(String),
}

/// The replicas of one topic, by index and broker.
pub(super) type Found<'a> = BTreeMap<i32, BTreeMap<BrokerId, &'a Replica>>;

pub fn rebuild(facts: &Facts<'_>) -> Result<Rebuilt, Refusal> {
    let mut found: BTreeMap<&str, Found<'_>> = BTreeMap::new();
    for (broker, replica) in all_replicas(facts) {
        found.entry(&replica.topic).or_default().entry(replica.index).or_default().insert(broker, replica);
    }
    for name in facts.former.topics.keys() {
        found.entry(name).or_default();
    }
    if found.is_empty() && facts.former.cluster_id.is_none() {
        return Err(Refusal::NothingLeft);
    }
    let cluster_id = cluster_id(facts)?;
    require_real_partitions(facts, &found)?;

    let defaults = Defaults::of(facts.config, &facts.former.defaults);
    let mut topics = Vec::new();
    let mut leftovers = Vec::new();
    let mut absent_tiered = Vec::new();
    for (name, found) in &mut found {
        let own_leftovers = leftovers::take_out(facts.former, name, found);
        match topic(facts, &defaults, name, found, &own_leftovers)? {
            topic if topic.is_tiered && found.is_empty() => absent_tiered.push(topic.name),
            topic => topics.push(topic),
        }
        leftovers.extend(own_leftovers);
    }
    require_no_rivals(facts, &found, &topics)?;
    let risk = tiered::risk(facts, &found, &topics);
    if let Some(risk) = &risk
        && !facts.risks_tiered
    {
        return Err(Refusal::Tiered(risk.clone()));
    }
    topics.retain(|topic| !topic.partitions.is_empty());
    // Controllers judge the requests that brokers forward.
    let mut properties =
        facts.config.nodes.iter().flat_map(|node| node.properties.iter().chain(&node.member_properties));
    if has_authorizer(facts.config)
        && properties.any(|it| it.key == OPEN_WITHOUT_ACL && !it.value.trim().eq_ignore_ascii_case("false"))
        && let Some(topic) = topics.iter().find(|topic| retention::is_unknown(&topic.settings))
    {
        return Err(Refusal::WouldOpen(topic.name.clone()));
    }
    let latest = all_replicas(facts).map(|(_, replica)| replica.epoch()).max().unwrap_or(0);
    let epoch = new_epoch(latest.max(0)).map_err(Refusal::Epoch)?;
    Ok(Rebuilt { cluster_id, topics, epoch, leftovers, absent_tiered, risk })
}

impl Replica {
    pub(super) fn served_until(&self) -> Option<u64> {
        match self.served {
            Served::Until(time) => Some(time),
            Served::Unknown | Served::No => None,
        }
    }

    /// The latest leader epoch that it knows.
    pub(super) fn epoch(&self) -> i32 {
        self.last_epoch.map_or(self.end.epoch, |epoch| epoch.max(self.end.epoch))
    }
}

impl Rebuilt {
    /// Each partition with its id.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &Partition)> {
        self.topics.iter().flat_map(|topic| (0..).map(|index| (topic.name.clone(), index)).zip(&topic.partitions))
    }

    /// What the partitions must serve afterwards.
    pub fn expected(&self) -> Vec<Expected> {
        let expected = |(id, partition): (PartitionId, &Partition)| {
            // No limit of these two is on hold.
            let expires = [topic_settings::PRESENCE_TOPIC, "__share_group_state"].contains(&id.0.as_str());
            let end = partition.copies.get(&partition.fullest)?.offset;
            Some(Expected { partition: id, first: if expires { None } else { partition.first }, end })
        };
        self.partitions().filter_map(expected).collect()
    }
}

impl Partition {
    pub fn do_copies_differ(&self) -> bool {
        BTreeSet::from_iter(self.copies.values()).len() > 1
    }
}

fn all_replicas<'a>(facts: &Facts<'a>) -> impl Iterator<Item = (BrokerId, &'a Replica)> {
    facts.disks.iter().flat_map(|(broker, disks)| disks.replicas.iter().map(|replica| (*broker, replica)))
}

fn cluster_id(facts: &Facts<'_>) -> Result<Option<String>, Refusal> {
    let of_disks = facts.disks.values().flat_map(|disks| &disks.cluster_ids).map(String::as_str);
    let mut all = facts.config.cluster_id().into_iter().chain(facts.former.cluster_id.as_deref()).chain(of_disks);
    let Some(first) = all.next() else { return Ok(None) };
    match all.find(|other| *other != first) {
        Some(other) => Err(Refusal::TwoClusters(first.to_owned(), other.to_owned())),
        None => Ok(Some(first.to_owned())),
    }
}

/// Refuses what an operator has copied into a log directory. Its name would go into a path, or its id into two topics.
fn require_real_partitions(facts: &Facts<'_>, found: &BTreeMap<&str, Found<'_>>) -> Result<(), Refusal> {
    let mut names: BTreeMap<&String, &String> = BTreeMap::new();
    names.extend(facts.former.topics.iter().filter_map(|(name, topic)| Some((topic.id.as_ref()?, name))));
    let mut replicas: Vec<(BrokerId, &Replica)> = all_replicas(facts).collect();
    // A copy has the longer name.
    replicas.sort_by_key(|(_, replica)| replica.topic.len());
    for (broker, Replica { topic, index, topic_id, .. }) in replicas {
        let is_legal = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
        let has_legal_name = topic.chars().all(is_legal) && !["", ".", ".."].contains(&topic.as_str());
        let is_copy = topic_id.as_ref().is_some_and(|id| *names.entry(id).or_insert(topic) != topic);
        let present = found.get(topic.as_str()).map_or(0, BTreeMap::len);
        if !has_legal_name || is_copy || !usize::try_from(*index).is_ok_and(|index| index < present + MOST_MISSING) {
            return Err(Refusal::Foreign { directory: format!("{topic}-{index}"), node: node_name(facts, broker) });
        }
    }
    Ok(())
}

fn topic(
    facts: &Facts<'_>,
    defaults: &Defaults,
    name: &str,
    found: &Found<'_>,
    leftovers: &[Leftover],
) -> Result<Topic, Refusal> {
    let id = id_on_disks(facts, name, found)?;
    let in_backup = facts.former.topics.get(name);
    let (origin, former) = match in_backup.map(|former| (&former.id, &id)) {
        None => (Origin::Disks, None),
        Some((Some(earlier), Some(id))) if earlier != id => (Origin::CreatedAgain(earlier.clone()), None),
        Some(_) => (Origin::Backup, in_backup),
    };
    let last = found.keys().chain(former.iter().flat_map(|former| former.replicas.keys())).max();
    let mut last = last.copied().unwrap_or(-1);
    // If some partitions were only on lost disks, the last ones may have been too. Kafka finds the offsets of a group
    // by the number of partitions, so with fewer it would find none.
    if former.is_none() && found.len() as i32 <= last {
        last = last.max(configured_partitions(facts.config, name) - 1);
    }
    let most_replicas = found.values().map(BTreeMap::len).max().unwrap_or(1);
    let was_tiered = former.is_some_and(|former| tiered::is_tiered(&former.settings));
    let is_internal = of_internal_topic(facts.config, name, 1).is_some();
    // Kafka tiers none of its own topics.
    let can_be_tiered = tiered::is_on(facts.config) && !is_internal;
    let is_tiered = was_tiered || (can_be_tiered && tiered::has_remote_records(found));
    let mut partitions = Vec::new();
    for index in 0..=last {
        let assigned = former.and_then(|former| former.replicas.get(&index));
        let barred = Vec::from_iter(leftovers.iter().filter(|it| it.partition.1 == index).map(|it| it.broker));
        let holders = found.get(&index);
        let Some(mut made) = partition(facts, index, holders, assigned, most_replicas, &barred) else { continue };
        if let Some(fullest) = holders.and_then(|holders| holders.get(&made.fullest)) {
            let is_assigned = assigned.is_some_and(|brokers| brokers.contains(&made.fullest));
            made.is_doubtful = fullest.served == Served::No && fullest.topic_id.is_none() && !is_assigned;
            made.first = if is_tiered { fullest.first_remote.or(fullest.first) } else { fullest.first };
        }
        partitions.push(made);
    }
    let mut settings = match former {
        // A presence counts for less than a minute, so its retention deletes nothing of value.
        Some(_) if name == topic_settings::PRESENCE_TOPIC => Settings::new(),
        Some(former) if is_tiered => retention::of_tiered(&former.settings, defaults),
        Some(former) => {
            let extents = found.values().flat_map(BTreeMap::values).map(|replica| replica.extent);
            let mut holds = retention::of_restored(&former.settings, defaults, extents.clone(), facts.now);
            if !is_internal && extents.into_iter().any(|extent| extent.oldest.is_some()) {
                holds.extend(retention::of_compacted(&former.settings, defaults));
            }
            holds
        }
        None => {
            let replicas = partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(1);
            of_internal_topic(facts.config, name, replicas).unwrap_or_else(|| retention::of_unknown(defaults))
        }
    };
    if is_tiered {
        // A broker without tiered storage rejects a tiered topic.
        settings.insert(tiered::OF_TOPIC.to_owned(), can_be_tiered.to_string());
    }
    // Kafka would elect whichever broker starts first, and the fuller replicas would truncate their logs.
    let own = former.and_then(|former| former.settings.get(UNCLEAN_ELECTION));
    let elects_unclean = own.map_or(defaults.elects_unclean, |value| value.trim().eq_ignore_ascii_case("true"));
    let stops_unclean = elects_unclean && partitions.iter().any(Partition::do_copies_differ);
    if stops_unclean {
        settings.insert(UNCLEAN_ELECTION.to_owned(), "false".to_owned());
    }
    Ok(Topic {
        stops_unclean,
        is_tiered,
        name: name.to_owned(),
        id: id.or(former.and_then(|it| it.id.clone())),
        origin,
        partitions,
        settings,
    })
}

fn require_no_rivals(facts: &Facts<'_>, found: &BTreeMap<&str, Found<'_>>, topics: &[Topic]) -> Result<(), Refusal> {
    let mut pairs = Vec::new();
    for Topic { name, partitions, .. } in topics {
        for (index, partition) in (0..).zip(partitions) {
            let holders = found.get(name.as_str()).and_then(|found| found.get(&index));
            if let Some(rivals) = holders.and_then(|holders| leftovers::rivals(holders, partition.fullest)) {
                let end = |broker| partition.copies.get(&broker).map_or(0, |end| end.offset);
                let [later, idle] = rivals.map(|it| format!("{} (up to offset {})", node_name(facts, it), end(it)));
                pairs.push(format!("{name}-{index} on {idle}; it was served later on {later}"));
            }
        }
    }
    if pairs.is_empty() { Ok(()) } else { Err(Refusal::Rivals(pairs)) }
}

fn id_on_disks(facts: &Facts<'_>, name: &str, found: &Found<'_>) -> Result<Option<String>, Refusal> {
    let mut ids = found.values().flatten().filter_map(|(broker, replica)| Some((*broker, replica.topic_id.as_ref()?)));
    let Some((first, id)) = ids.next() else { return Ok(None) };
    match ids.find(|(_, other)| *other != id) {
        Some((second, _)) => {
            Err(Refusal::TwoTopics { topic: name.to_owned(), nodes: [first, second].map(|it| node_name(facts, it)) })
        }
        None => Ok(Some(id.clone())),
    }
}

/// `assigned` are its replicas in the backup. Without those it gets as many as another partition of its topic has at
/// most. A `barred` broker would continue its leftover. `None` only in a cluster without brokers.
fn partition(
    facts: &Facts<'_>,
    index: i32,
    holders: Option<&BTreeMap<BrokerId, &Replica>>,
    assigned: Option<&Vec<BrokerId>>,
    most_replicas: usize,
    barred: &[BrokerId],
) -> Option<Partition> {
    let has = |broker: &BrokerId| holders.is_some_and(|holders| holders.contains_key(broker));

    // The backup's order comes first, because it has the preferred leader. Without it, the leaders take turns.
    let mut brokers: Vec<BrokerId> = facts.config.nodes_with(Role::Kafka).map(|node| node.broker).collect();
    let turn = usize::try_from(index).ok()?.checked_rem(brokers.len())?;
    brokers.rotate_left(turn);
    let place = |broker: &BrokerId| assigned.and_then(|all| all.iter().position(|it| it == broker));
    brokers.sort_by_key(|broker| place(broker).unwrap_or(usize::MAX));

    // Each disk keeps its replica. Missing ones go where the backup has them, so that a new machine gets its own back.
    let wanted = assigned.map_or(most_replicas, Vec::len).max(1);
    let mut others: Vec<BrokerId> = brokers.iter().copied().filter(|broker| !has(broker)).collect();
    if brokers.iter().any(|broker| !barred.contains(broker)) {
        others.retain(|broker| !barred.contains(broker));
    }
    others.truncate(wanted.saturating_sub(holders.map_or(0, BTreeMap::len)));
    brokers.retain(|broker| has(broker) || others.contains(broker));

    let ends = brokers.iter().filter_map(|broker| Some((*broker, holders?.get(broker)?.end)));
    let fullest = ends.reduce(|best, next| if next.1.is_fuller_than(best.1) { next } else { best });
    let that_will_run = brokers.iter().find(|broker| !facts.lost.contains(broker)).or(brokers.first());
    let leader = fullest.map(|(broker, _)| broker).or(that_will_run.copied())?;
    Some(Partition {
        has_surplus: brokers.len() > wanted,
        replicas: brokers,
        fullest: leader,
        is_on_disk: holders.is_some(),
        copies: holders.into_iter().flatten().map(|(broker, replica)| (*broker, replica.end)).collect(),
        first: None,
        is_doubtful: false,
    })
}

fn node_name(facts: &Facts<'_>, broker: BrokerId) -> NodeName {
    let node = facts.config.nodes_with(Role::Kafka).find(|node| node.broker == broker);
    node.map_or_else(|| NodeName::new(format!("broker {}", broker.0)), |node| node.name.clone())
}
