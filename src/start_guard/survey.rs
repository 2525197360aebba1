//! Reads the facts that `evidence` asks for: what the broker's disks have, what the metadata expects of them, and
//! what the other replicas have.
//!
//! Effects: reads the log directories; asks ZooKeeper or the controllers, and other nodes. Only for short-lived
//! processes, so the supervisor lets a child do it.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::checks::start_facts::{self, METADATA_LOG};
use crate::client::kafka::bootstrap::connect_to_any;
use crate::config::{ClusterKind, Config, Property};
use crate::machine::background::{block_on, spawn};
use crate::machine::deadline::Deadline;
use crate::model::{BrokerId, DirectoryId, Moment, PartitionId, Role, Version};
use crate::plan::{Plan, metadata_dir};

use super::copies::{BatchHeader, LogEnd, NodeInventory, PartitionState};
use super::disks::{Inventory, LogDirectories};
use super::evidence::{
    self, Assigned, Comparison, Condition, Known, LastEpochs, OwnDisks, PEER_LIMIT, ROUTINE_LIMIT, Returned,
    STEP_LIMIT, Sources, Survey, THOROUGH_LIMIT,
};
use super::image::UNCLEAN_ELECTION;
use super::marks::Standing;
use super::metadata::{self, Presence, Quorum};
use super::metadata_copy::{MetadataCopy, committed_after};
use super::patience::Patience;
use super::peers::{self, Peer};
use super::start::{ClusterView, LostReplica};
use super::tails;
use super::witnesses::{self, Testimony};
use super::{segments, zookeeper};

/// The time for an inquiry in all. Slow replies may take a third of it.
pub(crate) const LIMIT: Duration = Duration::from_secs(90);

/// [`inquire_directly`] in a command, `runtime::child::inquire_in_child` in the supervisor. Blocks.
pub(crate) type Inquire = fn(&Config, Inquiry) -> Result<Report, String>;

#[derive(Debug, Serialize, Deserialize)]
pub enum Inquiry {
    Start {
        site: Site,
        asks_cluster: bool,
        known: Known,
        /// No start follows, so the leaders need not tell what it would truncate.
        #[serde(default)]
        is_forecast: bool,
    },
    /// What all nodes show about the metadata, except for those of `new` brokers. A running broker shows only whether it
    /// has partitions, so it is asked only for that. `patience` is the time for slow replies.
    Witnesses { site: Site, new: Vec<BrokerId>, asks_running: bool, patience: Duration },
    /// This controller is empty, and about to join the others, which have no quorum.
    Resignation { controller: i32 },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Report {
    Start(Box<Survey>),
    Witnesses { all: Vec<Testimony>, skipped: Vec<String> },
    Resigned,
}

/// Where the next start finds its data. The configuration alone does not say that.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Site {
    pub(crate) directories: LogDirectories,
    /// The broker's copy of the KRaft metadata log, unless its disk has failed.
    pub(super) metadata: Option<PathBuf>,
    /// The broker's last run has extended that copy. While the first disk is offline, it has another one.
    is_last_copy: bool,
    /// See [`committed_after`].
    leaders_resign: bool,
    /// See [`NodeInventory::behind_since`].
    behind_since: Option<u64>,
    /// See [`Standing::is_cut`].
    is_cut: bool,
}

impl Site {
    /// `failed` are the log directories that the broker will do without. `used`: see [`LogDirectories::used`].
    pub(crate) fn of(plan: &Plan, failed: &[PathBuf], used: Vec<PathBuf>) -> Site {
        let config = &plan.config;
        let all = config.kafka.log_dirs.iter().filter(|_| config.this_node().roles.kafka);
        let (unusable, usable): (Vec<PathBuf>, Vec<PathBuf>) = all.clone().cloned().partition(|it| failed.contains(it));
        let metadata = metadata_dir(config).or(all.map(PathBuf::as_path).next());
        let metadata = metadata.filter(|path| config.uses_controllers() && !failed.iter().any(|it| it == path));
        let release = plan.facts.kafka.kafka.as_deref().and_then(|it| Version::of(it).line());
        Site {
            is_last_copy: metadata_dir(config).is_some() || used.is_empty() || used.first() == usable.first(),
            directories: LogDirectories {
                usable,
                has_failed: !unusable.is_empty(),
                recreates_failed: config.uses_controllers() && release.is_some_and(|release| release < (3, 7)),
                used,
            },
            metadata: metadata.map(|path| path.join(METADATA_LOG)),
            leaders_resign: release >= Some((3, 7)) || config.nodes_with(Role::Controller).count() == 1,
            behind_since: None,
            is_cut: false,
        }
    }

    pub(crate) fn with_standing(&self, standing: Standing) -> Site {
        Site { behind_since: standing.behind_since(), is_cut: standing.is_cut(), ..self.clone() }
    }
}

/// Answers in this process. Blocks.
pub(crate) fn inquire_directly(config: &Config, inquiry: Inquiry) -> Result<Report, String> {
    let config = config.clone();
    let answer = async move || match inquiry {
        Inquiry::Start { site, asks_cluster, known, is_forecast } => {
            let node = NodeData::read(&config, &site)?;
            Ok(Report::Start(Box::new(survey(&config, &site, node, known, asks_cluster, is_forecast).await)))
        }
        Inquiry::Witnesses { mut site, new, asks_running, patience } => {
            let mut patience = Patience::of(patience);
            // A disk of the broker may be gone or hang, and must not hold back the quorum member for long.
            let moved = config.clone();
            let own = spawn(move || {
                site.directories.usable.retain(|directory| directory.is_dir());
                NodeData::read(&moved, &site).map(|node| node.shared_inventory).unwrap_or_default()
            });
            let mut all = witnesses::ask_others(&config, &new, asks_running, &mut patience).await;
            let inventory = own.wait(patience.deadline.max(Deadline::after(ROUTINE_LIMIT))).unwrap_or_else(|| {
                patience.skip("the disks of this node's broker were not read in time".to_owned());
                NodeInventory::default()
            });
            all.insert(0, Testimony { node: config.this_node().name.clone(), inventory });
            Ok(Report::Witnesses { all, skipped: patience.skipped })
        }
        Inquiry::Resignation { controller } => {
            metadata::resign(&config, controller).await;
            Ok(Report::Resigned)
        }
    };
    block_on(Deadline::after(LIMIT), answer).unwrap_or_else(|| Err("a disk did not respond in time".to_owned()))
}

/// What this node's disks have.
struct NodeData {
    inventory: Inventory,
    /// A copy that cannot be read counts as none: Kafka reports that itself.
    copy: Option<MetadataCopy>,
    shared_inventory: NodeInventory,
}

impl NodeData {
    fn read(config: &Config, site: &Site) -> Result<NodeData, String> {
        let inventory = Inventory::read(&site.directories, &config.paths.state_dir).map_err(|it| it.to_string())?;
        let copy = site.metadata.as_ref().and_then(|path| metadata::read_copy(path).ok()?);
        let mut node = NodeData { inventory, copy, shared_inventory: NodeInventory::default() };
        let has_controller = config.this_node().roles.controller;
        let controller = has_controller.then(|| segments::log_end(&start_facts::controller_log(config)).ok()).flatten();
        node.shared_inventory = NodeInventory {
            has_partitions: node.inventory.has_partitions(),
            committed: node.last_committed_change(config, site).map(|header| header.end),
            // A log that begins with a snapshot and has no batch yet does not show its epoch.
            controller: controller.filter(|end| end.epoch >= 0),
            ends: BTreeMap::new(),
            behind_since: site.behind_since,
        };
        Ok(node)
    }

    /// During a migration, the copy may be from an attempt that was given up.
    fn last_committed_change(&self, config: &Config, site: &Site) -> Option<BatchHeader> {
        let copy = self.copy.as_ref().filter(|_| matches!(config.kind, ClusterKind::Kraft { .. }))?;
        let limit = if site.leaders_resign { committed_after(config) } else { None };
        copy.last_committed_change(|topic| self.inventory.has_topic(topic), limit)
    }
}

async fn survey(
    config: &Config,
    site: &Site,
    node: NodeData,
    known: Known,
    asks_cluster: bool,
    is_forecast: bool,
) -> Survey {
    let broker = config.this_node().broker;
    let own = OwnDisks {
        broker,
        is_combined: config.this_node().is_combined(),
        suspicion: node.inventory.suspicion,
        has_dropped_directory: site.directories.is_any_dropped(),
        expected: node.copy.as_ref().map(|copy| copy.image.partitions_of(broker, elects_unclean_by_default(config))),
        is_cut: site.is_cut,
        inventory: node.shared_inventory.clone(),
    };
    let patience = Patience::of(Duration::ZERO);
    let mut sources = NodeSources { config, site, node, origin: Instant::now(), quorum: None, patience, is_forecast };
    let survey = evidence::survey(&mut sources, own, known, asks_cluster).await;
    Survey { skipped: sources.patience.skipped, ..survey }
}

struct NodeSources<'a> {
    config: &'a Config,
    site: &'a Site,
    node: NodeData,
    origin: Instant,
    /// Stays `None` with ZooKeeper, whose client finds a server itself.
    quorum: Option<Quorum>,
    /// It begins with the first question to the cluster.
    patience: Patience,
    is_forecast: bool,
}

impl Sources for NodeSources<'_> {
    fn now(&self) -> Moment {
        Moment::from_origin(self.origin.elapsed())
    }

    fn mark_older(&mut self) {
        self.node.inventory.mark_older();
    }

    fn condition(&self, partition: &PartitionId, looks_inside: bool) -> Condition {
        self.node.inventory.condition(partition, looks_inside)
    }

    fn had_records(&self, partition: &PartitionId) -> bool {
        self.node.inventory.high_watermark(partition) > 0
    }

    fn end(&self, partition: &PartitionId) -> Option<LogEnd> {
        self.node.inventory.end(partition)
    }

    fn last_epoch(&self, partition: &PartitionId) -> Option<i32> {
        tails::epochs(self.node.inventory.path(partition)?).last().map(|(epoch, _)| *epoch)
    }

    fn topic_id(&self, partition: &PartitionId) -> Option<DirectoryId> {
        tails::topic_id(self.node.inventory.path(partition)?)
    }

    async fn find_leader(&mut self, limit: Duration) -> Result<(), ClusterView> {
        self.patience = if self.is_forecast { Patience::for_forecast() } else { Patience::for_start() };
        if self.config.uses_controllers() {
            // A broker in a JVM of its own cannot serve without a leader, so a slow connection costs it nothing.
            let waits_anyway = !self.config.this_node().is_combined() && !self.is_forecast;
            let connection = if waits_anyway { STEP_LIMIT } else { metadata::leader_limit(self.config) };
            self.quorum = Some(Quorum::find(self.config, connection, &mut self.patience, limit).await?);
        }
        Ok(())
    }

    fn is_leader_deserted(&self) -> bool {
        self.quorum.as_ref().is_some_and(Quorum::is_deserted)
    }

    async fn lacks_committed_change(&mut self) -> Result<bool, ClusterView> {
        let change = self.node.last_committed_change(self.config, self.site);
        let (Some(quorum), Some(change)) = (&mut self.quorum, change) else { return Ok(false) };
        Ok(quorum.has(change).await? == Presence::Lacks)
    }

    async fn may_lack_last_batch(&mut self) -> Result<bool, ClusterView> {
        let last = self.node.copy.as_ref().and_then(MetadataCopy::last);
        let (Some(quorum), Some(last)) = (&mut self.quorum, last) else { return Ok(false) };
        Ok(quorum.has(last).await? != Presence::Has)
    }

    async fn assigned(&mut self) -> Result<Assigned, ClusterView> {
        let unclean_by_default = elects_unclean_by_default(self.config);
        let Some(quorum) = &mut self.quorum else {
            // A new session waits for the disks of the servers, and so would that of the broker.
            return zookeeper::own_partitions(self.config, unclean_by_default, self.patience.deadline.left()).await;
        };
        let broker = self.config.this_node().broker;
        let (current, has_outlived_copy) = quorum.read(self.node.copy.take(), broker, THOROUGH_LIMIT).await?;
        Ok(Assigned {
            partitions: current.image.partitions_of(broker, unclean_by_default),
            topic_ids: current.image.topic_ids(),
            has_outlived_copy: has_outlived_copy && self.site.is_last_copy,
        })
    }

    async fn ask_other_broker(&mut self) -> Option<Vec<PartitionState>> {
        from_other_broker(self.config).await
    }

    async fn ask_other_replicas(&mut self, lost: &mut [&mut LostReplica]) {
        ask_other_replicas(self.config, lost, &mut self.patience).await;
    }

    async fn ask_returned(&mut self, brokers: &BTreeSet<BrokerId>) -> Returned {
        let mut returned = Returned::default();
        for (broker, peer) in peers::ask_patiently(self.config, brokers, PEER_LIMIT, &mut self.patience).await {
            if let Peer::Waiting(NodeInventory { behind_since: Some(mark), .. }) = peer {
                returned.marks.insert(broker, mark);
            } else if peer.surely_runs(self.config) {
                returned.running.insert(broker);
            }
        }
        returned
    }

    async fn ask_leaders(&mut self, replicas: &LastEpochs, limit: Duration, is_patient: bool) -> Comparison {
        if self.is_forecast {
            return Comparison { tails: Vec::new(), unanswered: 0 };
        }
        // The comparison counts the leaders that have not replied.
        let mut patience = Patience::of(if is_patient { self.patience.deadline.left() } else { Duration::ZERO });
        tails::tails_to_truncate(self.config, &self.node.inventory, replicas, limit, &mut patience).await
    }
}

/// For a node without access to the quorum. A broker shows less, so any partition without a leader counts as one that
/// this broker could lead.
async fn from_other_broker(config: &Config) -> Option<Vec<PartitionState>> {
    let this = config.this_node();
    let mut other = connect_to_any(config, Deadline::after(STEP_LIMIT), |node| node.name != this.name).await.ok()?;
    let cluster = other.metadata(None, STEP_LIMIT).await.ok().filter(|cluster| !cluster.brokers.is_empty())?;
    let mut partitions = Vec::new();
    for (name, topic) in cluster.topics {
        for seen in topic.partitions.into_iter().filter(|seen| seen.replicas.contains(&this.broker)) {
            partitions.push(PartitionState {
                id: (name.clone(), seen.index),
                replicas: seen.replicas,
                leader: seen.leader,
                in_sync: seen.in_sync,
                elects_unclean: seen.leader.is_none(),
                ..PartitionState::default()
            });
        }
    }
    // An authorizer leaves out the topics that kafka-node may not describe.
    Some(partitions).filter(|partitions| !partitions.is_empty())
}

/// Any node may be the one that elects.
fn elects_unclean_by_default(config: &Config) -> bool {
    let is_on = |it: &Property| it.key == UNCLEAN_ELECTION && it.value.trim().eq_ignore_ascii_case("true");
    config.nodes.iter().any(|node| node.properties.iter().chain(&node.member_properties).any(is_on))
}

/// Fills in which other replicas run, and where they end.
async fn ask_other_replicas(config: &Config, lost: &mut [&mut LostReplica], patience: &mut Patience) {
    let mut brokers: BTreeSet<BrokerId> = lost.iter().flat_map(|it| it.state.replicas.iter().copied()).collect();
    brokers.remove(&config.this_node().broker);
    let peers = peers::ask_patiently(config, &brokers, PEER_LIMIT, patience).await;
    let deadline = patience.deadline.max(Deadline::after(STEP_LIMIT));
    for (broker, mut peer) in peers {
        let shared = lost.iter().filter(|it| it.state.replicas.contains(&broker));
        let shared: Vec<PartitionId> = shared.map(|it| it.state.id.clone()).collect();
        let offsets = match &mut peer {
            Peer::Running(client) => client.log_ends(&shared, deadline.left()).await.unwrap_or_default(),
            Peer::Closed(_) | Peer::Waiting(_) | Peer::Silent(_) => BTreeMap::new(),
        };
        for replica in lost.iter_mut().filter(|it| it.state.replicas.contains(&broker)) {
            let partition = &replica.state.id;
            let end = match (&mut peer, offsets.get(partition)) {
                (Peer::Waiting(inventory), _) => inventory.end_of(partition),
                // Any record is more than none, so the epoch is not needed.
                (Peer::Running(_), Some(Ok(offset))) if replica.left == LogEnd::EMPTY => {
                    Some(LogEnd { offset: *offset, ..LogEnd::EMPTY })
                }
                (Peer::Running(client), Some(Ok(offset))) => {
                    peers::end_with_epoch(client, partition, *offset, deadline.left()).await.ok()
                }
                (Peer::Running(_) | Peer::Closed(_) | Peer::Silent(_), _) => None,
            };
            replica.others.extend(end.map(|end| (broker.0, end)));
            if peer.surely_runs(config) {
                replica.running.insert(broker);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::Arc;

    use super::*;
    use crate::start_guard::stand_in::StandIn;

    #[test]
    fn a_process_that_closes_connections_is_no_running_replica_of_a_secured_cluster() {
        let stranger = StandIn::open(Ipv4Addr::LOCALHOST.into(), 0, None, |_| Arc::default()).expect("a port");
        let text = format!(
            "cluster.id = 'orders'\nkafka.advertised = 'address'\n\
             [security]\nenabled = true\nbundle = '/nowhere'\nport = {}\n\
             [[node]]\nname = 'n1'\nid = 1\naddress = '127.0.34.187'\n\
             [[node]]\nname = 'n2'\nid = 2\naddress = '127.0.0.1'\n",
            stranger.port
        );
        let config = crate::config::read(&[("f".to_owned(), &text)], Some("n1"), &[]).expect("valid");
        let brokers = Vec::from_iter(config.nodes.iter().map(|node| node.broker));
        let other = BTreeSet::from([brokers[1]]);
        let state = PartitionState { replicas: brokers, ..PartitionState::default() };
        let mut lost = LostReplica { state, left: LogEnd::EMPTY, running: BTreeSet::new(), others: BTreeMap::new() };
        let ask = async move || {
            ask_other_replicas(&config, &mut [&mut lost], &mut Patience::for_start()).await;
            (peers::running(&config, &other, LIMIT).await.len(), lost.running.len())
        };
        assert_eq!(block_on(Deadline::after(LIMIT), ask), Some((1, 0)), "it may run, but nothing relies on that");
    }
}
