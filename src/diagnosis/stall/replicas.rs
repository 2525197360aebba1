//! Collects the facts about replicas that are not in sync, and words the causes that `membership::moves::lag` finds.
//!
//! Effects: queries the brokers, and the shared documents; waits for two seconds if a broker has been behind for long.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::sleep;

use crate::apply::document::ApplyDoc;
use crate::checks::{Finding, Weight};
use crate::client::kafka::damage::Soundness;
use crate::client::kafka::settings::Resource;
use crate::cluster::safety::snapshot::ask_controller;
use crate::cluster::store::{Procedure, Store};
use crate::machine::deadline::Deadline;
use crate::membership::moves::lag::{Lag, Reassignment, Throttle, is_listed};
use crate::membership::moves::{Cause, Key};
use crate::model::{BrokerId, PartitionId, Role};
use crate::space::catch_up::is_own;

use super::{Cluster, and_more};

/// So many replicas are tested for damage. When the others have caught up, the damaged ones are left.
const READ: usize = 16;
/// A broker that is behind for less may not have begun to fetch.
const LONG: Duration = Duration::from_secs(60);
/// In bytes a second. From this rate on, a throttle is named only when its broker has been behind for long.
const GENEROUS: u64 = 10 * 1024 * 1024;
/// Four times as long as a fetch waits by default.
const SAMPLE: Duration = Duration::from_secs(2);

/// The end of each replica's log.
type Ends = BTreeMap<(PartitionId, BrokerId), i64>;

pub(super) async fn findings(cluster: &Cluster<'_>) -> Vec<Finding> {
    let mut lags = lags(cluster);
    if lags.is_empty() {
        return Vec::new();
    }
    let store = Store::of(cluster.config);
    let long = behind_for_long(cluster, &store, &lags).await;
    // Without the reassignments, every throttle would look forgotten.
    if add_reassignments(cluster, &store, &mut lags).await.is_some() {
        add_throttles(cluster, &long, &mut lags).await;
    }
    let ends = ends(cluster, &lags).await;
    add_offline(cluster, &ends, &mut lags).await;
    add_damage(cluster, &ends, &mut lags).await;
    add_stalls(cluster, &long, &ends, &mut lags).await;
    store.close_quickly().await;
    // One finding for each kind of cause and broker.
    let mut groups: BTreeMap<(BrokerId, &str), (Cause, &Lag, usize)> = BTreeMap::new();
    for lag in &lags {
        if let Some(cause) = lag.cause() {
            groups.entry((lag.broker, code(&cause))).or_insert((cause, lag, 0)).2 += 1;
        }
    }
    groups.into_values().map(|(cause, lag, count)| finding(cluster, &cause, lag, count)).collect()
}

fn lags(cluster: &Cluster<'_>) -> Vec<Lag> {
    let mut lags = Vec::new();
    for (of, partition) in cluster.partitions() {
        for &broker in partition.replicas.iter().filter(|id| !partition.in_sync.contains(id)) {
            lags.push(Lag {
                of: of.clone(),
                broker,
                leader: partition.leader,
                is_up: cluster.metadata.brokers.contains_key(&broker),
                reassignment: None,
                offline: None,
                throttle: None,
                damage: None,
                stands_still: false,
            });
        }
    }
    lags
}

/// The brokers that run, and have not been healthy for [`LONG`].
async fn behind_for_long(cluster: &Cluster<'_>, store: &Store, lags: &[Lag]) -> Vec<BrokerId> {
    if !lags.iter().any(|lag| lag.is_up) {
        return Vec::new();
    }
    let online = store.last_presences(cluster.limit()).await.unwrap_or_default();
    let unwell = Vec::from_iter(online.into_iter().filter(|it| !it.seen.healthy && it.seen.lasting >= LONG));
    let nodes = cluster.config.nodes_with(Role::Kafka).filter(|node| unwell.iter().any(|it| it.node == node.name));
    nodes.map(|node| node.broker).collect()
}

/// `None` if they cannot be listed.
async fn add_reassignments(cluster: &Cluster<'_>, store: &Store, lags: &mut [Lag]) -> Option<()> {
    let (connector, controller) = (cluster.client.connector(), cluster.metadata.controller_address());
    let deadline = Deadline::after(cluster.limit());
    let listed = ask_controller(connector, controller, deadline, async |client, limit| client.reassigning(limit).await);
    let targets = listed.await.ok()?;
    if targets.is_empty() {
        return Some(());
    }
    let doc = store.stale_read(&[ApplyDoc::PATH], cluster.limit()).await.parsed(ApplyDoc::PATH, ApplyDoc::parse);
    let is_applying = doc.map_or(true, |doc| doc.change.is_some_and(|change| change.is_active(None)));
    for lag in lags.iter_mut().filter(|lag| targets.get(&lag.of).is_some_and(|it| it.contains(&lag.broker))) {
        lag.reassignment = Some(if is_applying { Reassignment::OfApply } else { Reassignment::OfOperator });
    }
    Some(())
}

async fn add_throttles(cluster: &Cluster<'_>, long: &[BrokerId], lags: &mut [Lag]) {
    let topics = BTreeSet::from_iter(lags.iter().filter(|lag| lag.is_up).map(|lag| lag.of.0.clone()));
    if topics.is_empty() {
        return;
    }
    let mut client = cluster.client.connector().client(cluster.client.address().to_owned());
    let keys = [Key::Followers.name(), Key::Leaders.name()];
    let Ok(lists) = client.topic_configs(&Vec::from_iter(topics), &keys, cluster.limit()).await else { return };
    let mut rates = BTreeMap::new();
    for lag in lags.iter_mut().filter(|lag| lag.is_up) {
        let (Some(Ok(lists)), Some(leader)) = (lists.get(&lag.of.0), lag.leader) else { continue };
        for (list, rate, on) in
            [(Key::Followers, Key::FollowerRate, lag.broker), (Key::Leaders, Key::LeaderRate, leader)]
        {
            if !lists.get(list.name()).is_some_and(|items| is_listed(items, lag.of.1, on)) {
                continue;
            }
            if let Entry::Vacant(unread) = rates.entry((on, rate)) {
                unread.insert(rate_of(cluster, on, rate).await);
            }
            let Some(Some(value)) = rates.get(&(on, rate)) else { continue };
            let bytes_per_second = value.parse().ok();
            if bytes_per_second < Some(GENEROUS) || long.contains(&lag.broker) {
                lag.throttle.get_or_insert(Throttle { list: list.name(), rate: rate.name(), on, bytes_per_second });
            }
        }
    }
}

async fn rate_of(cluster: &Cluster<'_>, broker: BrokerId, key: Key) -> Option<String> {
    let mut client = cluster.client_of(broker)?;
    let mut levels = client.settings(&[Resource::Broker(broker)], &[key.name()], cluster.limit()).await.ok()?.pop()?;
    let rate = levels.broker.remove(key.name()).or(levels.cluster.remove(key.name()));
    rate.filter(|rate| *rate != i64::MAX.to_string())
}

/// Of the replicas that are behind, and of their leaders.
async fn ends(cluster: &Cluster<'_>, lags: &[Lag]) -> Ends {
    let mut wanted: BTreeMap<BrokerId, BTreeSet<PartitionId>> = BTreeMap::new();
    for lag in lags.iter().filter(|lag| lag.is_up) {
        for broker in lag.leader.into_iter().chain([lag.broker]) {
            wanted.entry(broker).or_default().insert(lag.of.clone());
        }
    }
    let mut ends = Ends::new();
    for (broker, partitions) in wanted {
        let Some(mut client) = cluster.client_of(broker) else { continue };
        let found = client.log_ends(&Vec::from_iter(partitions), cluster.limit()).await.unwrap_or_default();
        ends.extend(found.into_iter().filter_map(|(of, end)| Some(((of, broker), end.ok()?))));
    }
    ends
}

async fn add_offline(cluster: &Cluster<'_>, ends: &Ends, lags: &mut [Lag]) {
    let lacks_log = |lag: &Lag| lag.is_up && !ends.contains_key(&(lag.of.clone(), lag.broker));
    for broker in BTreeSet::from_iter(lags.iter().filter(|lag| lacks_log(lag)).map(|lag| lag.broker)) {
        let Some(mut client) = cluster.client_of(broker) else { continue };
        let directories = client.log_dirs(cluster.limit()).await.unwrap_or_default();
        let offline = directories.into_iter().find(|directory| directory.is_offline).map(|directory| directory.path);
        for lag in lags.iter_mut().filter(|lag| lag.broker == broker && lacks_log(lag)) {
            lag.offline.clone_from(&offline);
        }
    }
}

/// The offsets that a replica still has to copy, and its leader.
fn missing(ends: &Ends, lag: &Lag) -> Option<(std::ops::Range<i64>, BrokerId)> {
    let leader = lag.leader?;
    let (own, of_leader) = (*ends.get(&(lag.of.clone(), lag.broker))?, *ends.get(&(lag.of.clone(), leader))?);
    (own < of_leader).then_some((own..of_leader, leader))
}

async fn add_damage(cluster: &Cluster<'_>, ends: &Ends, lags: &mut [Lag]) {
    let mut clients = BTreeMap::new();
    for lag in lags.iter_mut().filter(|lag| missing(ends, lag).is_some()).take(READ) {
        let Some((offsets, leader)) = missing(ends, lag) else { continue };
        let Some(client) = clients.entry(leader).or_insert_with(|| cluster.client_of(leader)) else { continue };
        // A damaged length looks like the end of a reply, and shows in the next one.
        let read = client.soundness(&lag.of, offsets, 2, Deadline::after(cluster.limit())).await;
        if let Ok(Soundness::DamagedAt(offset)) = read {
            lag.damage = Some(offset);
        }
    }
}

async fn add_stalls(cluster: &Cluster<'_>, long: &[BrokerId], before: &Ends, lags: &mut [Lag]) {
    let is_unexplained = |lag: &Lag| lag.cause().is_none() && lag.throttle.is_none() && missing(before, lag).is_some();
    let is_long = |broker: BrokerId| long.contains(&broker);
    if !lags.iter().any(|lag| is_unexplained(lag) && is_long(lag.broker)) || cluster.deadline.left() < SAMPLE {
        return;
    }
    sleep(SAMPLE).await;
    let after = ends(cluster, lags).await;
    let may_have_moved = |lag: &&Lag| {
        let replica = (lag.of.clone(), lag.broker);
        before.get(&replica) != after.get(&replica)
    };
    let moving = BTreeSet::from_iter(lags.iter().filter(may_have_moved).map(|lag| (lag.broker, lag.leader)));
    for lag in lags.iter_mut().filter(|lag| is_unexplained(lag) && is_long(lag.broker)) {
        lag.stands_still = !moving.contains(&(lag.broker, lag.leader));
    }
}

fn code(cause: &Cause) -> &'static str {
    match cause {
        Cause::Down => "reassignment-blocked",
        Cause::Throttled(_) => "replica-throttled",
        Cause::Damaged { .. } => "leader-copy-damaged",
        _ => "replica-blocked", // the sentence has the cause
    }
}

fn finding(cluster: &Cluster<'_>, cause: &Cause, lag: &Lag, count: usize) -> Finding {
    let (partitions, name, (topic, index)) = (and_more(&lag.of, count), cluster.name(lag.broker), &lag.of);
    let text = match cause {
        Cause::Down => format!("the reassignment of {partitions} waits for {name}, which is down"),
        Cause::Throttled(_) => format!("{partitions} catches up on {name} only slowly: {cause}"),
        Cause::Damaged { leader, offset } => format!(
            "{partitions} cannot catch up on {name}: the copy on its leader {} is damaged at offset {offset}",
            cluster.name(*leader)
        ),
        _ => format!("{partitions} cannot catch up on {name}: {cause}"), // no further name is needed
    };
    let remedy = match cause {
        Cause::Down if lag.reassignment == Some(Reassignment::OfApply) => {
            format!("start {name}; if it is lost, run kafka-node apply abort")
        }
        Cause::Down => format!(
            "start {name}; if it is lost, run {} --cancel --reassignment-json-file FILE",
            cluster.tool("kafka-reassign-partitions.sh")
        ),
        Cause::Throttled(it) if it.bytes_per_second.is_some_and(|rate| is_own(&rate.to_string())) => {
            "kafka-node disks rescue has set that throttle, and it ends when there is room: see kafka-node disks"
                .to_owned()
        }
        Cause::Throttled(_) if lag.reassignment.is_some() => {
            "if the reassignment takes too long, raise the rate: kafka-reassign-partitions.sh --execute --additional \
             --throttle BYTES"
                .to_owned()
        }
        Cause::Throttled(_) => format!(
            "if a reassignment has left that throttle, remove it: {} --alter --topic {topic} --delete-config {},{}",
            cluster.tool("kafka-configs.sh"),
            Key::Followers.name(),
            Key::Leaders.name()
        ),
        Cause::Damaged { .. } => {
            format!("waiting does not help; see which copy is whole: kafka-node verify --partition {topic}-{index}")
        }
        Cause::NoLeader => "kafka-node recover --dry-run names the broker that it needs".to_owned(),
        Cause::FetchesNothing { leader } => format!(
            "run kafka-node why on {name}, and check that it reaches {} at the address of the listener between brokers",
            cluster.name(*leader)
        ),
        _ => format!("run kafka-node why on {name}"), // that node knows its own disk
    };
    Finding::new(Weight::Warn, code(cause), text, remedy)
}
