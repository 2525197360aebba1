//! Collects the state of the cluster for the safety check (`verdict`), in parallel: topics, `min.insync.replicas` and
//! reassignments from one broker and the controller; the state of each quorum member from the member itself (`srvr` for
//! ZooKeeper, DescribeQuorum for controllers); and what brokers and supervisors have registered. `cli::can_reboot` and
//! other commands call it.
//!
//! If something cannot be read, a text is added to `unread` and everything else is still read. A node that is down is
//! not such a gap: an unregistered broker, a silent quorum member and an absent supervisor are results. Topics that an
//! authorizer hides are a gap. Registered brokers that are not in the configuration are ignored: they do not block a
//! stop, and their replicas count like any others.
//!
//! The topics are read from a broker on another node if one responds: the node to be stopped is this one, and its own
//! broker may be cut off from the cluster. All of this runs in the short-lived process of a command, like everything
//! that uses `broker`.
//!
//! Effects: sends requests to brokers, ZooKeeper servers and controllers; the clock for time limits.

pub(crate) mod absence;
pub(crate) mod plain;
pub(crate) mod quick;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_node_core::supervisor::limits;
use tokio::task::JoinSet;

use crate::client::connection::connector::Connector;
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::bootstrap::{FIRST_REPLY_DIVISOR, connect};
use crate::client::kafka::broker::{BrokerClient, KafkaError, KafkaErrorKind};
use crate::client::kafka::hidden::hidden;
use crate::client::kafka::quorum::{self, Controller};
use crate::client::kafka::requests::{ClusterMetadata, DESCRIBE_CONFIGS, Reason, Reassigning};
use crate::client::zookeeper::srvr;
use crate::cluster::preconditions::unlisted::check_listed;
use crate::cluster::store::stop_order::cluster_stop;
use crate::cluster::store::topic::TOPIC;
use crate::cluster::store::{CLUSTER_STOP, CLUSTER_TIMEOUT, Registered, Store, StoreError, powered_off};
use crate::config::{ClusterKind, Config, Node};
use crate::machine::deadline::Deadline;
use crate::model::{
    Binds, BrokerId, ClusterStop, Counted, FailoverOutcome, Hidden, MigrationPhase, NodeName, PartitionSeen,
    QuorumAnswer, QuorumRole, Role,
};

use super::dual_write::await_written;
use super::failover::judge_failover;
use super::verdict::{BrokerSeen, ClusterSnapshot, MemberSeen, MemberState, NodeSeen, TopicSeen};
use super::zookeeper_topics;

/// The time limit for the reply of a quorum member. The reply needs no quorum and normally arrives within a
/// millisecond.
const MEMBER_LIMIT: Duration = Duration::from_secs(3);
/// How long the controllers may take to write a change to ZooKeeper during a migration. It usually takes milliseconds.
const WRITE_LIMIT: Duration = Duration::from_secs(3);
/// The time limit for the list of brokers and supervisors, which does not grow with the number of partitions.
const REGISTERED_LIMIT: Duration = Duration::from_secs(20);
/// Topics in one DescribeConfigs request. The broker reads each of them from ZooKeeper, one after the other.
const BATCH: usize = 50;
/// The number of connections that send these requests in parallel.
const CONNECTIONS: usize = 4;
pub(super) const MIN_INSYNC: &str = "min.insync.replicas";

/// Reads the cluster of `config` as seen from this node, within `limit` in total.
pub async fn read_snapshot(config: &Config, limit: Duration) -> ClusterSnapshot {
    let deadline = Deadline::after(limit);
    let mut view = ClusterSnapshot::default();
    let store = Store::of(config);
    let deciding = deciding(config).await;
    let (members, registered, live) = tokio::join!(
        members(config, limit),
        store.registered(limit.min(REGISTERED_LIMIT)),
        read_topics(deciding, config.this_node().broker, deadline, true, &mut view)
    );
    confirm_topics(config, deciding, &store, registered.is_ok(), deadline, &mut view).await;
    store.close().await;
    add_members(&mut view, deciding, members, deadline.left()).await;
    match registered {
        Ok(mut registered) => {
            // Brokers that use controllers are not registered in ZooKeeper, where the shared documents still are during
            // a migration.
            if deciding.uses_controllers() {
                registered.brokers = live;
            }
            add_registered(&mut view, config, registered);
        }
        Err(error) => add_store_error(&mut view, config, &error),
    }
    set_aside_left(&mut view, config);
    view
}

/// `config` without the nodes that have left the cluster. Reads the cluster only if a node has `leaves`.
pub async fn without_left(config: &Config) -> Config {
    match config.nodes.iter().any(|node| node.leaves) {
        true => config.without_nodes(&read_snapshot(config, CLUSTER_TIMEOUT).await.left),
        false => config.clone(),
    }
}

/// Runs the failover check for `broker`, within `limit`. It asks neither the active controller of a ZooKeeper
/// cluster nor the shared topic, because the broker in question may be the one or lead the other.
pub async fn check_failover(config: &Config, store: &Store, broker: BrokerId, limit: Duration) -> FailoverOutcome {
    let deadline = Deadline::after(limit);
    let deciding = deciding(config).await;
    let view = read_partitions(deciding, store, broker, deadline).await;
    let mut lagging = Vec::new();
    match deciding.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => {}
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => {
            // A broker whose disk is stalled too stays in its ISRs, but lags in the metadata log once appends block.
            let leader = quorum::leader(&Controller::all(deciding), deadline.left()).await;
            let brokers = config.nodes_with(Role::Kafka).map(|node| node.broker);
            lagging
                .extend(brokers.filter(|broker| !leader.as_ref().is_some_and(|(_, quorum)| quorum.is_fresh(broker.0))));
        }
    }
    judge_failover(&view, broker, &lagging)
}

/// The topics, with the current ISRs where `broker` has a replica.
async fn read_partitions(deciding: &Config, store: &Store, broker: BrokerId, deadline: Deadline) -> ClusterSnapshot {
    let mut view = ClusterSnapshot::default();
    read_topics(deciding, broker, deadline, false, &mut view).await;
    if deciding.uses_zookeeper() {
        let each = view.topics.iter_mut().map(|topic| (topic.name.as_str(), &mut topic.partitions));
        let partitions = each.flat_map(|(topic, list)| list.iter_mut().map(move |partition| (topic, partition)));
        let partitions = partitions.filter(|(_, partition)| partition.replicas.contains(&broker));
        view.unread.extend(correct_isrs(store, partitions, deadline).await.err());
    }
    view
}

/// Compares the topics in `view` with ZooKeeper, if the cluster has one.
async fn confirm_topics(
    config: &Config,
    deciding: &Config,
    store: &Store,
    store_responds: bool,
    deadline: Deadline,
    view: &mut ClusterSnapshot,
) {
    if store_responds && !deciding.uses_controllers() {
        let each = view.topics.iter_mut().map(|topic| (topic.name.as_str(), &mut topic.partitions));
        let partitions = each.flat_map(|(topic, list)| list.iter_mut().map(move |partition| (topic, partition)));
        view.unread.extend(correct_isrs(store, partitions, deadline).await.err());
        check_empty(store, view, deadline).await;
    }
    // After the move of the documents, the controllers leave ZooKeeper one after the other.
    if config.phase() >= Some(MigrationPhase::Copying)
        && deciding.uses_controllers()
        && !store.has_moved()
        && !leads(deciding).await
    {
        view.unread.extend(await_written(config, deadline.left().min(WRITE_LIMIT)).await.err());
    }
}

async fn add_members(view: &mut ClusterSnapshot, deciding: &Config, members: Vec<MemberSeen>, limit: Duration) {
    if deciding.uses_controllers() && members.iter().any(|member| member.state == MemberState::NotServing) {
        // The rest of the view is then that of only one of the clusters.
        let separate = quorum::separate(deciding, limit).await;
        view.unread.splice(..0, separate.map(|reason| format!("{}: {reason}", reason.code())));
    }
    view.members = members;
}

fn add_store_error(view: &mut ClusterSnapshot, config: &Config, error: &StoreError) {
    let home = match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => "ZooKeeper",
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => TOPIC,
    };
    view.unread.push(format!("cannot list the brokers and nodes registered in {home}: {error}"));
    // It is unknown which brokers are registered. Count all of them as registered; the text above reports the
    // problem.
    view.brokers = brokers(config, |_| true);
}

fn set_aside_left(view: &mut ClusterSnapshot, config: &Config) {
    view.set_aside(&config.nodes.iter().filter(|node| node.leaves).map(|node| node.name.clone()).collect::<Vec<_>>());
}

/// The configuration whose quorum decides about brokers and topics. During a migration that is the controllers, as soon
/// as one of them is active.
async fn deciding(config: &Config) -> &Config {
    let Some(other) = config.other_quorum().filter(|_| config.phase() == Some(MigrationPhase::Copying)) else {
        return config;
    };
    if quorum::leader(&Controller::all(other), MEMBER_LIMIT).await.is_some() { other } else { config }
}

/// Whether this node has the active controller. Its restart ends a dual write that stands still.
async fn leads(config: &Config) -> bool {
    let leader = quorum::leader(&Controller::all(config), MEMBER_LIMIT).await;
    leader.is_some_and(|(_, seen)| config.this_node().roles.controller && seen.leader == config.this_node().controller)
}

fn add_registered(view: &mut ClusterSnapshot, config: &Config, registered: Registered) {
    view.brokers = brokers(config, |broker| registered.brokers.contains(&broker));
    let is_over = |number: i64| {
        let mut online = registered.online.iter().filter_map(|(_, online)| online.as_ref().ok());
        online.any(|it| it.facts.started_after_stop == Some(number))
    };
    match cluster_stop(&registered.cluster_stop) {
        Ok(Some(ClusterStop { binds: Binds::All, text, number })) => {
            view.cluster_stop = Some(text);
            view.is_cluster_stop_over = is_over(number);
        }
        Ok(Some(ClusterStop { binds: Binds::PoweringOff, number, .. })) => view.all_power_off = !is_over(number),
        Ok(Some(ClusterStop { binds: Binds::Nobody, .. }) | None) => {}
        // An order only waives the safety check, so the check does not depend on it.
        Err(why) => view.damaged.push(StoreError::Invalid(CLUSTER_STOP, why).to_string()),
    }
    let powered_off = powered_off(&registered.lock);
    let this_node = &config.this_node().name;
    for node in config.nodes.iter().filter(|node| node.name != *this_node) {
        let presence = match registered.online.iter().find(|(name, _)| *name == node.name) {
            Some((_, Ok(online))) => Some(online.seen.clone()),
            Some((_, Err(error))) => {
                view.unread.push(error.clone());
                None
            }
            None => None,
        };
        view.nodes.push(NodeSeen { node: node.name.clone(), presence, powered_off: powered_off.contains(&node.name) });
    }
}

fn brokers(config: &Config, registered: impl Fn(BrokerId) -> bool) -> Vec<BrokerSeen> {
    let broker_of =
        |node: &Node| BrokerSeen { node: node.name.clone(), broker: node.broker, registered: registered(node.broker) };
    config.nodes_with(Role::Kafka).map(broker_of).collect()
}

/// The state of each quorum member, in the order of the configuration. While a cluster migrates, both quorums are
/// needed, and a node counts with the worse one of its members.
async fn members(config: &Config, limit: Duration) -> Vec<MemberSeen> {
    let is_needed = |_: &&Config| config.phase() < Some(MigrationPhase::Finalized);
    let Some(other) = config.other_quorum().filter(is_needed) else { return members_of(config, limit).await };
    let (mut members, others) = tokio::join!(members_of(config, limit), members_of(other, limit));
    let serves = |member: &MemberSeen| matches!(member.state, MemberState::Serving { .. });
    // No controller serves yet, so only ZooKeeper counts.
    if config.phase() == Some(MigrationPhase::Copying) && !others.iter().any(serves) {
        return members;
    }
    for member in &mut members {
        if let Some(worse) = others.iter().find(|other| other.node == member.node && !serves(other)) {
            member.state = worse.state;
        }
    }
    members
}

/// The part of `limit` that a member gets. A check with much time can tell a slow member from a dead one.
fn member_limit(limit: Duration) -> Duration {
    (limit / 10).clamp(MEMBER_LIMIT, limits::MEMBER_IN_CHECK).min(limit)
}

/// The state of each member of one quorum, as the member reports it.
async fn members_of(config: &Config, limit: Duration) -> Vec<MemberSeen> {
    match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => servers(config, limit).await,
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => controllers(config, member_limit(limit)).await,
    }
}

/// As [`members`], for ZooKeeper's ensemble.
async fn servers(config: &Config, limit: Duration) -> Vec<MemberSeen> {
    let (servers, connector) = (&config.ensemble.servers, Connector::for_zookeeper(config));
    let requests = servers.iter().map(|server| {
        let (address, connector) = (server.at.to_string(), connector.clone());
        async move { srvr::survey(&connector, &address, member_limit(limit)).await }
    });
    let each = servers.iter().zip(in_parallel(requests).await);
    let members = each.map(|(server, answer)| MemberSeen {
        node: server.name.clone(),
        votes: server.votes,
        state: answer.map_or(MemberState::Silent, |(outcome, zxid)| state(&outcome, zxid)),
    });
    members.collect()
}

/// As [`members`], for a quorum of controllers. A controller that lags behind the leader or has no vote counts as not
/// serving. A dynamic quorum may have voters that the configuration lacks; they count for its majority too.
async fn controllers(config: &Config, limit: Duration) -> Vec<MemberSeen> {
    let outcomes = quorum::probe_all(&Controller::all(config), limit).await;
    let active = quorum::active(&outcomes);
    let may_vote = |node: &Node| active.is_none_or(|quorum| quorum.voters.iter().any(|it| it.id == node.controller));
    let names = config.nodes_with(Role::Controller).map(|node| (node.name.clone(), !node.leaves || may_vote(node)));
    let voters = active.into_iter().flat_map(|quorum| &quorum.voters);
    let unknown = voters.filter(|voter| outcomes.iter().all(|(id, _)| *id != voter.id)).map(|voter| {
        let answer =
            if voter.is_fresh() { QuorumAnswer::Serving(QuorumRole::Follower) } else { QuorumAnswer::TimedOut };
        ((NodeName::new(format!("controller {}", voter.id)), true), answer)
    });
    let each = names.zip(quorum::answers(&outcomes)).chain(unknown);
    each.map(|((node, votes), answer)| MemberSeen { node, votes, state: state(&answer, None) }).collect()
}

fn state(outcome: &QuorumAnswer, zxid: Option<u64>) -> MemberState {
    match outcome {
        QuorumAnswer::Serving(role) => MemberState::Serving { role: *role, zxid },
        QuorumAnswer::NotServing | QuorumAnswer::NotVoter | QuorumAnswer::NoAccess(_) => MemberState::NotServing,
        QuorumAnswer::Refused | QuorumAnswer::TimedOut | QuorumAnswer::Unaccepted | QuorumAnswer::Invalid(_) => {
            MemberState::Silent
        }
    }
}

/// Replaces the ISRs that a broker reported by the current ones from ZooKeeper.
pub(crate) async fn correct_isrs<'a>(
    store: &Store,
    partitions: impl Iterator<Item = (&'a str, &'a mut PartitionSeen)>,
    deadline: Deadline,
) -> Result<(), String> {
    let Some(session) = store.zookeeper() else { return Ok(()) };
    let corrected = session.correct_isrs(partitions, deadline.left()).await;
    corrected.map_err(|error| format!("the in-sync replicas in ZooKeeper are unknown: {error}"))
}

/// Every node could stop in a cluster without topics, so ZooKeeper must confirm that it has none.
async fn check_empty(store: &Store, view: &mut ClusterSnapshot, deadline: Deadline) {
    if let (Some(session), [], []) = (store.zookeeper(), &view.topics[..], &view.unread[..]) {
        view.unread.extend(check_listed(session, &ClusterMetadata::default(), None, &[], deadline.left()).await.err());
    }
}

/// Returns the brokers that are online according to the metadata.
async fn read_topics(
    config: &Config,
    in_question: BrokerId,
    deadline: Deadline,
    with_reassignments: bool,
    view: &mut ClusterSnapshot,
) -> Vec<BrokerId> {
    if config.this_node().loopback_listener().is_some() {
        let read = zookeeper_topics::read_topics(config, deadline, view).await;
        view.unread.extend(read.err());
        return Vec::new();
    }
    let metadata = async {
        let mut client = connect(config, deadline).await?;
        let cluster = client.metadata(None, deadline.left()).await.map_err(|error| error.to_string())?;
        Ok((client, cluster))
    };
    let (client, cluster) = match metadata.await {
        Ok(metadata) => metadata,
        Err(error) => {
            view.unread.push(error);
            return Vec::new();
        }
    };
    let live = cluster.brokers.keys().copied().collect();
    // In a KRaft cluster, brokers report an arbitrary broker as the controller.
    view.controller = cluster.controller.filter(|_| config.uses_zookeeper());
    let connector = client.connector();
    let (min_insync, reassigning, hidden) = tokio::join!(
        min_insync(&client, &cluster, deadline),
        async {
            if with_reassignments { reassigning(connector, &cluster, deadline).await } else { Ok(Reassigning::new()) }
        },
        hidden_topics(connector, &cluster, in_question, deadline)
    );
    view.unread.extend(hidden);
    let reassigning = reassigning.unwrap_or_else(|error| {
        view.unread.push(format!("the partition reassignments are unknown: {error}"));
        Reassigning::new()
    });
    add_topics(view, client, cluster, min_insync, &reassigning, deadline).await;
    live
}

async fn add_topics(
    view: &mut ClusterSnapshot,
    mut client: BrokerClient,
    cluster: ClusterMetadata,
    mut min_insync: MinInsync,
    reassigning: &Reassigning,
    deadline: Deadline,
) {
    let (mut no_metadata, mut no_min_insync) = (Failed::default(), Failed::default());
    cluster.refused.into_iter().for_each(|(topic, error)| no_metadata.add(topic, &error));
    for (name, mut topic) in cluster.topics {
        let min_insync = match min_insync.remove(&name) {
            Some(Err(error)) if !error.is(Reason::UnknownTopicOrPartition) => Err(error),
            Some(Ok(number)) => Ok(number),
            // A topic that is unknown a moment later was deleted, unless the metadata still contains it.
            Some(Err(_)) | None => match client.partitions(&name, deadline.left()).await {
                Ok(None) => continue,
                Ok(Some(_)) => Err(client.missing(DESCRIBE_CONFIGS, "the configuration of an existing topic")),
                Err(error) => Err(error),
            },
        };
        topic.partitions.iter_mut().for_each(|it| it.reassigning = reassigning.contains_key(&(name.clone(), it.index)));
        // If min.insync.replicas could not be read, assume 1; the reason is reported below.
        let min_insync = min_insync.unwrap_or_else(|error| {
            no_min_insync.add(name.clone(), &error);
            1
        });
        view.topics.push(TopicSeen { name, min_insync, partitions: topic.partitions });
    }
    for (what, failed) in [("metadata", no_metadata), (MIN_INSYNC, no_min_insync)] {
        if !failed.topics.is_empty() {
            view.unread.push(format!("the {what} of {} could not be read: {}", failed.topics, failed.error));
        }
    }
}

/// The topics for which a request failed, and the error message of the first one.
#[derive(Default)]
struct Failed {
    topics: Counted,
    error: String,
}

impl Failed {
    fn add(&mut self, topic: String, error: &KafkaError) {
        if self.topics.is_empty() {
            self.error = error.to_string();
        }
        self.topics.add(topic);
    }
}

type MinInsync = BTreeMap<String, Result<u32, KafkaError>>;

/// Reads `min.insync.replicas` of all topics from the broker of `client`, in batches over several connections. Topics
/// that the broker omits are omitted.
pub(crate) async fn min_insync(client: &BrokerClient, cluster: &ClusterMetadata, deadline: Deadline) -> MinInsync {
    let topics: Vec<String> = cluster.topics.keys().cloned().collect();
    let mut connections = JoinSet::new();
    for connection in 0..CONNECTIONS.min(topics.len().div_ceil(BATCH)) {
        let batches: Vec<Vec<String>> =
            topics.chunks(BATCH).skip(connection).step_by(CONNECTIONS).map(<[_]>::to_vec).collect();
        let client = client.connector().client(client.address().to_owned());
        connections.spawn(read_min_insync(client, batches, deadline));
    }
    let mut all = MinInsync::new();
    while let Some(configs) = connections.join_next().await {
        all.extend(configs.unwrap_or_default());
    }
    all
}

async fn read_min_insync(mut client: BrokerClient, batches: Vec<Vec<String>>, deadline: Deadline) -> MinInsync {
    let mut by_topic = MinInsync::new();
    for batch in batches {
        match client.topic_configs(&batch, &[MIN_INSYNC], deadline.left()).await {
            Ok(answers) => by_topic.extend(answers.into_iter().map(|(topic, answer)| {
                let number = answer.map(|values| values.get(MIN_INSYNC).and_then(|value| value.parse().ok()));
                (topic, number.and_then(|number| number.ok_or_else(|| client.missing(DESCRIBE_CONFIGS, MIN_INSYNC))))
            })),
            Err(error) => by_topic.extend(batch.into_iter().map(|topic| (topic, Err(error.clone())))),
        }
    }
    by_topic
}

/// Whether an authorizer hides topics, as text. Each broker reports which partitions it has. The broker `in_question` is
/// asked only if it is the only one: it may hang, and other brokers have the same partitions.
pub(crate) async fn hidden_topics(
    connector: &Connector,
    cluster: &ClusterMetadata,
    in_question: BrokerId,
    deadline: Deadline,
) -> Option<String> {
    let mut requests = JoinSet::new();
    for (broker, address) in
        cluster.brokers.iter().filter(|(broker, _)| **broker != in_question || cluster.brokers.len() == 1)
    {
        let partitions = cluster.topics.values().flat_map(|topic| &topic.partitions);
        let replicas = partitions.filter(|partition| partition.replicas.contains(broker)).count();
        let (connector, address, limit) = (connector.clone(), address.clone(), deadline.left() / FIRST_REPLY_DIVISOR);
        let replicas = u32::try_from(replicas).unwrap_or(u32::MAX);
        requests.spawn(async move { hidden(&connector, &address, replicas, limit).await });
    }
    let (mut topics, mut unknown, mut answers, mut last_error) = (BTreeSet::new(), false, 0, String::new());
    while let Some(answer) = requests.join_next().await {
        match answer {
            Ok(Ok(hidden)) => {
                answers += 1;
                match hidden {
                    Some(Hidden::Topics(names)) => topics.extend(names),
                    Some(Hidden::Unknown) => unknown = true,
                    None => {}
                }
            }
            Ok(Err(error)) => last_error = error,
            Err(error) => last_error = error.to_string(),
        }
    }
    match (topics.is_empty(), unknown, answers) {
        (false, ..) => Some(Hidden::Topics(topics).to_string()),
        (true, true, _) => Some(Hidden::Unknown.to_string()),
        (true, false, 0) => Some(format!(
            "cannot ask the brokers whether an authorizer hides topics: {last_error}; check the brokers with kafka-node status --cluster"
        )),
        (true, false, _) => None,
    }
}

async fn reassigning(
    connector: &Connector,
    cluster: &ClusterMetadata,
    deadline: Deadline,
) -> Result<Reassigning, String> {
    let ask = async |client: &mut BrokerClient, limit| match client.reassigning(limit).await {
        // Before Kafka 2.4, brokers have no API that lists reassignments.
        Err(error) if error.kind == KafkaErrorKind::Version(None) => Ok(Reassigning::new()),
        answer => answer,
    };
    ask_controller(connector, cluster.controller_address(), deadline, ask).await
}

/// Sends a request to the controller at this address. If that broker is no longer the controller, it names the current
/// one, and the request is repeated there once.
pub(crate) async fn ask_controller<T>(
    connector: &Connector,
    address: Option<String>,
    deadline: Deadline,
    ask: impl AsyncFn(&mut BrokerClient, Duration) -> Result<T, KafkaError>,
) -> Result<T, String> {
    let client_for =
        |address: Option<String>| address.map(|it| connector.client(it)).ok_or("the broker knows no active controller");
    let mut client = client_for(address)?;
    let answer = match ask(&mut client, deadline.left()).await {
        Err(error) if error.is(Reason::NotController) => {
            ask(&mut client_for(find_controller(&mut client, deadline).await?)?, deadline.left()).await
        }
        answer => answer,
    };
    answer.map_err(|error| error.to_string())
}

async fn find_controller(client: &mut BrokerClient, deadline: Deadline) -> Result<Option<String>, String> {
    let cluster = client.metadata(Some(&[]), deadline.left()).await.map_err(|error| error.to_string())?;
    Ok(cluster.controller_address())
}
