//! The effects of `kafka-node recover`: finds the partitions without a leader and what each of their replicas has, and
//! carries out the elections that `election` lists.
//!
//! Effects: asks all brokers and this node's disks; changes the order of replicas, and elects leaders; through `tails`,
//! copies of records. Only for short-lived processes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use crate::checks::{DirectoryState, start_facts};
use crate::client::connection::connector::Connector;
use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::kafka::hidden::hidden;
use crate::client::kafka::requests::{ClusterMetadata, Reason, Reassigning};
use crate::config::Config;
use crate::machine::deadline::{Deadline, poll};
use crate::model::{BrokerId, PartitionId, PartitionSeen, Role};

use super::election::{Case, Choice, Effect, Fork, Leaderless, Survivor, effects};
use crate::start_guard::copies::LogEnd;
use crate::start_guard::disks::{Inventory, LogDirectories};
use crate::start_guard::metadata::batches;
use crate::start_guard::peers::{self, Peer};
use crate::start_guard::tails::{Copy, Tail};

pub(crate) use crate::start_guard::findings::node_name;

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
const REQUEST_LIMIT: Duration = Duration::from_secs(30);
/// The pause between two looks whether the brokers have learnt of a change.
const PAUSE: Duration = Duration::from_millis(100);
/// The partitions of one round. Their replicas are out of order only during that round.
const AT_ONCE: usize = 500;
const FETCH_BYTES: i32 = 4 * 1024 * 1024;
const RIGHTS: &str = "recover needs a login on every broker, with Describe and Read on all topics";

/// The connections to a cluster.
pub(crate) struct Cluster<'a> {
    config: &'a Config,
    peers: BTreeMap<BrokerId, Peer>,
    /// A broker with current metadata.
    broker: BrokerClient,
}

impl<'a> Cluster<'a> {
    pub(crate) async fn connect(config: &'a Config) -> Result<Cluster<'a>, String> {
        let broker = connect(config, Deadline::after(CONNECT_LIMIT * 4)).await?;
        let all = config.nodes_with(Role::Kafka).map(|node| node.broker).collect();
        Ok(Cluster { config, peers: peers::ask(config, &all, CONNECT_LIMIT).await, broker })
    }

    /// All partitions without a leader. `lost` are the brokers that the operator has given up.
    pub(crate) async fn cases(&mut self, lost: &BTreeSet<BrokerId>) -> Result<Vec<Case>, String> {
        let metadata = self.metadata(None).await?;
        let mut leaderless: BTreeMap<PartitionId, &PartitionSeen> = BTreeMap::new();
        for (name, topic) in &metadata.topics {
            let without_leader = topic.partitions.iter().filter(|it| !has_leader(&metadata, it));
            leaderless.extend(without_leader.map(|seen| ((name.clone(), seen.index), seen)));
        }
        if leaderless.is_empty() {
            return self.confirm_leaders(&metadata).await.map(|()| Vec::new());
        }
        let reassigning = self.reassigning(&metadata).await?;
        let mut survivors: BTreeMap<BrokerId, BTreeMap<PartitionId, Survivor>> = BTreeMap::new();
        for broker in leaderless.values().flat_map(|seen| seen.replicas.iter().copied()).collect::<BTreeSet<_>>() {
            let own = leaderless.iter().filter(|(_, seen)| seen.replicas.contains(&broker));
            let own: Vec<PartitionId> = own.map(|(id, _)| id.clone()).collect();
            let is_registered = metadata.brokers.contains_key(&broker);
            survivors.insert(broker, self.survivors(broker, &own, is_registered).await?);
        }
        let mut cases = Vec::new();
        for (id, seen) in leaderless {
            let mut survivor = |broker: &BrokerId| Some((*broker, survivors.get_mut(broker)?.remove(&id)?));
            let replicas = seen.replicas.iter().filter_map(&mut survivor).collect();
            let partition = Leaderless { target: reassigning.get(&id).cloned(), id, replicas }.with_known_epochs();
            let choice = partition.choose(lost);
            let forks = match choice {
                Choice::Elect(winner) => self.forks(&partition, winner).await.map_err(|error| error.to_string())?,
                Choice::Await(_) | Choice::NoSurvivor => Vec::new(),
            };
            cases.push(Case { partition, choice, forks });
        }
        Ok(cases)
    }

    /// Fails if `metadata` may lack partitions without a leader. Without a quorum a broker keeps its last metadata.
    async fn confirm_leaders(&self, metadata: &ClusterMetadata) -> Result<(), String> {
        let is_down = |broker: &&BrokerId| self.peers.get(broker).is_some_and(|peer| !peer.runs());
        if let Some(broker) = metadata.brokers.keys().find(is_down) {
            let name = node_name(self.config, *broker);
            return Err(format!(
                "{name} does not respond, but the cluster still lists its broker; try again in 20 s. If that lasts, there \
                 is no quorum: see kafka-node why"
            ));
        }
        let connector = Connector::of(self.config);
        let partitions = || metadata.topics.values().flat_map(|topic| &topic.partitions);
        for (broker, address) in &metadata.brokers {
            let replicas = partitions().filter(|partition| partition.replicas.contains(broker)).count();
            if let Ok(Some(_)) =
                hidden(&connector, address, replicas.try_into().unwrap_or(u32::MAX), CONNECT_LIMIT).await
            {
                return Err(format!("the authorizer may hide topics from kafka-node\n{RIGHTS}"));
            }
        }
        Ok(())
    }

    /// What `broker` has of each of `partitions`. Kafka elects only a broker that `is_registered`.
    ///
    /// Fails if the broker runs and denies access. Its replicas must not be given up, because it would truncate at once.
    async fn survivors(
        &mut self,
        broker: BrokerId,
        partitions: &[PartitionId],
        is_registered: bool,
    ) -> Result<BTreeMap<PartitionId, Survivor>, String> {
        let name = node_name(self.config, broker);
        let denied = |why: &dyn Display| {
            format!("the broker of {name} runs, but recover cannot read its replicas: {why}\n{RIGHTS}")
        };
        let is_own = self.config.this_node().roles.kafka && self.config.this_node().broker == broker;
        let each = |end_of: &dyn Fn(&PartitionId) -> Option<LogEnd>, unknown: &str| {
            let survivor = |id| end_of(id).map_or_else(|| Survivor::Unknown(unknown.to_owned()), Survivor::Stopped);
            Ok(partitions.iter().map(|id| (id.clone(), survivor(id))).collect())
        };
        let client = match self.peers.get_mut(&broker) {
            Some(Peer::Running(client)) => client,
            Some(Peer::Closed(why)) => return Err(denied(why)),
            Some(Peer::Waiting(_) | Peer::Silent(_)) if is_own => {
                return match own_disks(self.config) {
                    Ok(inventory) => each(&|id| inventory.end(id), "a log directory has failed or is not mounted"),
                    Err(error) => each(&|_| None, &error),
                };
            }
            Some(Peer::Waiting(inventory)) => {
                return each(&|id| inventory.end_of(id), "its broker waits, and only recover on that node can read it");
            }
            Some(Peer::Silent(why)) => return each(&|_| None, why),
            None => return each(&|_| None, "no [[node]] has this broker"),
        };
        let mut offsets = match client.log_ends(partitions, REQUEST_LIMIT).await {
            Ok(offsets) => offsets,
            Err(error) => return Err(denied(&error.kind)),
        };
        let mut survivors = BTreeMap::new();
        for id in partitions {
            let end = match offsets.remove(id) {
                Some(Ok(offset)) => peers::end_with_epoch(client, id, offset, REQUEST_LIMIT).await.map_err(Some),
                Some(Err(error)) => Err(Some(error)),
                None => Err(None),
            };
            let survivor = match end {
                Ok(end) if is_registered => Survivor::Running(end),
                Ok(end) => Survivor::Stopped(end),
                Err(Some(error)) if error.is(Reason::TopicAuthorizationFailed) => return Err(denied(&error.kind)),
                Err(Some(error)) => Survivor::Unknown(format!("its broker cannot read it: {}", error.kind)),
                Err(None) => Survivor::Unknown("its broker does not report it".to_owned()),
            };
            survivors.insert(id.clone(), survivor);
        }
        Ok(survivors)
    }

    /// The records of the other running replicas that `winner` lacks. One epoch has one leader, so only a replica of an
    /// earlier epoch can have any.
    async fn forks(&mut self, partition: &Leaderless, winner: BrokerId) -> Result<Vec<Fork>, KafkaError> {
        let Some((_, best)) = partition.running().find(|(broker, _)| *broker == winner) else { return Ok(Vec::new()) };
        let mut forks = Vec::new();
        for (broker, end) in partition.running().filter(|(_, end)| end.epoch < best.epoch && end.offset > 0) {
            // Two logs that have an offset in the same epoch are equal up to it, so a binary search finds the fork.
            let Some(Peer::Running(client)) = self.peers.get_mut(&broker) else { continue };
            let mut unknown = client.local_start(&partition.id, REQUEST_LIMIT).await?..end.offset;
            let mut offset = end.offset - 1;
            while !unknown.is_empty() {
                let is_shared = offset < best.offset && {
                    let of_loser = self.epoch_at(broker, &partition.id, offset).await?;
                    let of_winner = self.epoch_at(winner, &partition.id, offset).await?;
                    // What retention has deleted on one of them does not count.
                    of_loser.zip(of_winner).is_none_or(|(one, other)| one == other)
                };
                unknown = if is_shared { offset + 1..unknown.end } else { unknown.start..offset };
                offset = unknown.start.midpoint(unknown.end);
            }
            if unknown.start < end.offset {
                forks.push(Fork { broker, offsets: unknown.start..end.offset });
            }
        }
        Ok(forks)
    }

    async fn epoch_at(&mut self, broker: BrokerId, id: &PartitionId, offset: i64) -> Result<Option<i32>, KafkaError> {
        let Some(Peer::Running(client)) = self.peers.get_mut(&broker) else { return Ok(None) };
        // If compaction has removed the offset, the broker sends a later batch.
        let header = peers::header_at(client, id, offset, REQUEST_LIMIT).await?;
        Ok(header.filter(|header| header.first_offset <= offset).map(|header| header.end.epoch))
    }

    /// Copies the records of `tail` from their broker to this node, and returns the directory. Without room, the error
    /// is `StorageFull`.
    pub(crate) async fn keep(&mut self, tail: &Tail) -> io::Result<PathBuf> {
        let state_dir = &self.config.paths.state_dir;
        let place = tail.place(state_dir);
        let unwritten = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", place.display()));
        let Some(mut copy) = Copy::begin(tail, state_dir).map_err(unwritten)? else { return Ok(place) };
        let Some(Peer::Running(client)) = self.peers.get_mut(&tail.broker) else {
            return Err(io::Error::other("the broker does not run"));
        };
        let mut offset = tail.offsets.start;
        while offset < tail.offsets.end {
            let bytes = client.read_replica(&tail.partition, offset, FETCH_BYTES, REQUEST_LIMIT).await;
            let before = offset;
            for (header, batch) in batches(bytes.map_err(|error| io::Error::other(error.to_string()))?) {
                copy.append(&batch).map_err(unwritten)?;
                offset = header.end.offset;
            }
            if offset <= before {
                return Err(io::Error::other(format!("the broker sends no records from offset {offset} on")));
            }
        }
        copy.finish().map_err(unwritten)?;
        Ok(place)
    }

    /// Elects the winner of each case. Returns the errors; [`Cluster::leaders`] shows what has happened.
    pub(crate) async fn elect(&mut self, cases: &[&Case]) -> Vec<String> {
        let elections: Vec<_> = cases.iter().filter_map(|case| Some((&case.partition, case.winner()?.0))).collect();
        let mut errors = Vec::new();
        for effect in elections.chunks(AT_ONCE).flat_map(effects) {
            // An election checks the order itself, so no effect depends on the success of another.
            errors.extend(self.perform(effect).await.err());
        }
        errors
    }

    async fn perform(&mut self, effect: Effect) -> Result<(), String> {
        match effect {
            Effect::Order(orders) => {
                // The controller may refuse single partitions, and the election of the others must not overtake this.
                let reassigned = self.reassign(&orders).await;
                let firsts: Vec<_> = orders.into_iter().filter_map(|(id, order)| Some((id, *order.first()?))).collect();
                let shown = self.await_all(&firsts, |_, seen, winner| seen.replicas.first() == Some(&winner)).await;
                let hint = "if a partition is moving to a dead broker, cancel that move first";
                reassigned.map_err(|error| format!("cannot put the fullest replicas first: {error}; {hint}")).and(shown)
            }
            Effect::Elect(winners) => {
                let is_next = |metadata: &ClusterMetadata, seen: &PartitionSeen, winner: BrokerId| {
                    seen.replicas.first() == Some(&winner) && metadata.brokers.contains_key(&winner)
                };
                let metadata = self.metadata(Some(&winners)).await?;
                let mut due = winners;
                due.retain(|(id, winner)| seen(&metadata, id).is_some_and(|seen| is_next(&metadata, seen, *winner)));
                if due.is_empty() {
                    return Ok(());
                }
                let names: Vec<(&str, i32)> = due.iter().map(|((topic, index), _)| (topic.as_str(), *index)).collect();
                let elected = self.controller(&metadata)?.elect_unclean(&names, REQUEST_LIMIT).await;
                elected.map_err(|error| format!("the election failed: {error}"))?;
                self.await_all(&due, |metadata, seen, _| has_leader(metadata, seen)).await.map(drop)
            }
            Effect::Restore(orders) => {
                let restore = async || self.reassign(&orders).await;
                poll(Deadline::after(REQUEST_LIMIT), PAUSE * 10, restore).await.map_err(|error| {
                    format!("cannot restore the order of the replicas, so the fullest one stays the preferred leader: {error}")
                })
            }
        }
    }

    /// The present leader of each partition that has one.
    pub(crate) async fn leaders(&mut self) -> Result<BTreeMap<PartitionId, BrokerId>, String> {
        let metadata = self.metadata(None).await?;
        let mut leaders = BTreeMap::new();
        for (name, topic) in &metadata.topics {
            let led = topic.partitions.iter().filter(|seen| has_leader(&metadata, seen));
            leaders.extend(led.filter_map(|seen| Some(((name.clone(), seen.index), seen.leader?))));
        }
        Ok(leaders)
    }

    /// The offsets of those `partitions` that have a leader; `None` if it does not tell them.
    pub(super) async fn served(
        &mut self,
        partitions: &[PartitionId],
    ) -> Result<BTreeMap<PartitionId, Option<Range<i64>>>, String> {
        let leaders = self.leaders().await?;
        // An election lets a broker start that has waited.
        let is_connected = |broker: &BrokerId| matches!(self.peers.get(broker), Some(Peer::Running(_)));
        let unconnected = leaders.values().copied().filter(|broker| !is_connected(broker)).collect();
        self.peers.extend(peers::ask(self.config, &unconnected, CONNECT_LIMIT).await);
        let mut served: BTreeMap<_, _> =
            partitions.iter().filter(|id| leaders.contains_key(id)).map(|id| (id.clone(), None)).collect();
        // What the cluster does not know, it does not serve.
        let metadata = self.metadata(None).await?;
        served.extend(partitions.iter().filter(|id| seen(&metadata, id).is_none()).map(|id| (id.clone(), Some(0..0))));
        for (broker, peer) in &mut self.peers {
            let Peer::Running(client) = peer else { continue };
            let led: Vec<PartitionId> =
                partitions.iter().filter(|id| leaders.get(id) == Some(broker)).cloned().collect();
            let starts = client.log_starts(&led, REQUEST_LIMIT).await.unwrap_or_default();
            for (id, end) in client.log_ends(&led, REQUEST_LIMIT).await.unwrap_or_default() {
                if let (Some(Ok(start @ 0..)), Ok(end @ 0..)) = (starts.get(&id), end) {
                    served.insert(id, Some(*start..end));
                }
            }
        }
        Ok(served)
    }

    /// As [`Cluster::leaders`], if the cluster lists exactly the brokers that run.
    /// After the loss of a quorum it lists the lost ones.
    pub(crate) async fn settled_leaders(&mut self) -> Result<BTreeMap<PartitionId, BrokerId>, String> {
        let listed = self.metadata(Some(&[])).await?.brokers;
        for (broker, peer) in &self.peers {
            match (peer.runs(), listed.contains_key(broker)) {
                (true, false) => return Err(format!("{} has not registered yet", node_name(self.config, *broker))),
                (false, true) => return Err(format!("the cluster still lists {}", node_name(self.config, *broker))),
                (true, true) | (false, false) => {}
            }
        }
        self.leaders().await
    }

    /// Waits until the metadata shows `is_done` for all `partitions`.
    async fn await_all(
        &mut self,
        partitions: &[(PartitionId, BrokerId)],
        is_done: fn(&ClusterMetadata, &PartitionSeen, BrokerId) -> bool,
    ) -> Result<(), String> {
        let look = async || {
            let metadata = self.metadata(Some(partitions)).await?;
            let is_pending =
                |(id, winner): &&(_, _)| seen(&metadata, id).is_some_and(|it| !is_done(&metadata, it, *winner));
            match partitions.iter().find(is_pending) {
                Some(((topic, index), _)) => Err(format!("the brokers do not show the change of {topic}-{index}")),
                None => Ok(()),
            }
        };
        poll(Deadline::after(REQUEST_LIMIT), PAUSE, look).await
    }

    async fn reassign(&mut self, orders: &[(PartitionId, Vec<BrokerId>)]) -> Result<(), String> {
        let targets: Vec<_> = orders.iter().map(|(id, order)| (id.clone(), Some(order.clone()))).collect();
        let metadata = self.metadata(Some(&[])).await?;
        self.controller(&metadata)?.reassign(&targets, REQUEST_LIMIT).await.map_err(|error| error.to_string())
    }

    async fn reassigning(&mut self, metadata: &ClusterMetadata) -> Result<Reassigning, String> {
        self.controller(metadata)?.reassigning(REQUEST_LIMIT).await.map_err(|error| error.to_string())
    }

    /// With KRaft, any broker forwards a request to the active controller.
    fn controller(&mut self, metadata: &ClusterMetadata) -> Result<&mut BrokerClient, String> {
        if self.config.uses_controllers() {
            return Ok(&mut self.broker);
        }
        match metadata.controller.and_then(|controller| self.peers.get_mut(&controller)) {
            Some(Peer::Running(client)) => Ok(client),
            Some(Peer::Closed(why)) => Err(format!("cannot ask the broker that is the controller: {why}")),
            Some(Peer::Waiting(_) | Peer::Silent(_)) | None => Err("no broker is the controller; try again".to_owned()),
        }
    }

    /// The metadata of the topics of `partitions`, or of all.
    async fn metadata(&mut self, partitions: Option<&[(PartitionId, BrokerId)]>) -> Result<ClusterMetadata, String> {
        let names = |list: &'_ [(PartitionId, BrokerId)]| list.iter().map(|((topic, _), _)| topic.clone()).collect();
        let topics: Option<BTreeSet<String>> = partitions.map(names);
        let topics: Option<Vec<&str>> = topics.as_ref().map(|topics| topics.iter().map(String::as_str).collect());
        let metadata = self.broker.metadata(topics.as_deref(), REQUEST_LIMIT).await.map_err(|it| it.to_string())?;
        if metadata.brokers.is_empty() {
            return Err(format!("the broker at {} has no metadata yet", self.broker.address()));
        }
        Ok(metadata)
    }
}

fn seen<'a>(metadata: &'a ClusterMetadata, (topic, index): &PartitionId) -> Option<&'a PartitionSeen> {
    metadata.topics.get(topic)?.partitions.iter().find(|seen| seen.index == *index)
}

fn has_leader(metadata: &ClusterMetadata, seen: &PartitionSeen) -> bool {
    seen.leader.is_some_and(|leader| metadata.brokers.contains_key(&leader))
}

/// What the disks of this node have. Blocks.
fn own_disks(config: &Config) -> Result<Inventory, String> {
    let facts = start_facts::directories(config, Role::Kafka, |path| config.kafka.log_dirs.iter().any(|it| it == path));
    let usable = facts.iter().filter(|it| it.state == DirectoryState::Usable && it.unmounted.is_none());
    let usable: Vec<PathBuf> = usable.map(|it| it.path.clone()).collect();
    let directories = LogDirectories { has_failed: usable.len() < facts.len(), usable, ..LogDirectories::default() };
    Inventory::read(&directories, &config.paths.state_dir).map_err(|error| error.to_string())
}
