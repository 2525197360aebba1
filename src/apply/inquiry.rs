//! Asks the cluster for the `cluster_facts` of the planner.
//!
//! Effects: sends requests to brokers and quorum members, and reads the presences; the clock for time limits.

use std::collections::BTreeMap;

use crate::apply::answer::of_running;
use crate::apply::report::NodeReport;
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::broker::BrokerClient;
use crate::client::kafka::quorum::{self, Controller};
use crate::client::kafka::settings::{Resource, Settings};
use crate::client::zookeeper::acls;
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::membership::ensemble;
use crate::membership::moves::observe;
use crate::model::{Presence, Role};
use crate::plan::deletion::TOPIC_KEYS;

use super::cluster_facts::ClusterFacts;
use super::irreversible::{self, DYNAMIC_QUORUM};
use super::side_effects::Deletions;

/// Topics in one request. With ZooKeeper the broker reads them one after the other.
const BATCH: usize = 200;

/// `config` is that of the files, with the addresses of the running JVMs.
pub async fn read(config: &Config, store: &Store, reports: &[NodeReport]) -> ClusterFacts {
    let mut seen = ClusterFacts::default();
    let restarts = |role| reports.iter().flat_map(|report| &report.restarts).any(|restart| restart.role == role);
    let online = store.presences(REQUEST_TIMEOUT).await.unwrap_or_default().into_iter().flatten();
    seen.disks = online.clone().map(|it| (it.node.to_string(), it.facts.disks)).collect();
    seen.supervisors = online.filter(|it| it.seen.status != Presence::STOPPING).map(|it| it.node.to_string()).collect();
    if restarts(Role::ZooKeeper) {
        seen.servers = ensemble::serving(&config.with_members(None).as_running(&config.origin.running)).await;
    }
    seen.open_znode = acls::open_znode(config, CLUSTER_TIMEOUT * 2).await.ok().flatten();
    // A reload starts a broker that is down with the new files.
    let starts_a_broker =
        reports.iter().any(|it| it.needs_reload && it.retention.is_some() && !it.runs.contains(&Role::Kafka));
    ask_brokers(&mut seen, config, reports, restarts(Role::Kafka) || starts_a_broker).await;
    seen
}

/// Compares the files of `config` with what the brokers run. Only this node needs to have them.
pub async fn deletions(config: &Config, store: &Store) -> Deletions {
    let (files, mut seen) = (config.with_members(None), ClusterFacts::default());
    let reports = [of_running(&files, &config.origin.running)];
    ask_brokers(&mut seen, config, &reports, true).await;
    let observed = if seen.topics.is_some() { observe(config, store, CLUSTER_TIMEOUT * 3).await.ok() } else { None };
    Deletions {
        sentences: irreversible::sentences(&files, &reports, &seen, observed.map(|it| it.layout).as_ref()),
        is_known: !seen.settings.is_empty() || reports[0].retention.is_some(),
        is_complete: files.nodes_with(Role::Kafka).all(|node| seen.settings.contains_key(&node.broker)),
    }
}

/// What a change to the files of `config` could not undo. `None` if no broker tells its settings.
pub async fn preview(config: &Config, store: &Store) -> Option<Vec<String>> {
    let Deletions { sentences: mut found, is_known, .. } = deletions(config, store).await;
    let files = config.with_members(None);
    if files.is_dynamic(files.quorum())
        && quorum::describe(&Controller::all(config)).await.is_ok_and(|(_, quorum)| !quorum.is_dynamic())
    {
        found.push(DYNAMIC_QUORUM.to_owned());
    }
    (!found.is_empty() || is_known).then_some(found)
}

async fn ask_brokers(
    seen: &mut ClusterFacts,
    config: &Config,
    reports: &[NodeReport],
    with_settings: bool,
) -> Option<()> {
    let mut client = connect(config, Deadline::after(REQUEST_TIMEOUT)).await.ok()?;
    seen.brokers = client.metadata(Some(&[]), REQUEST_TIMEOUT).await.ok()?.brokers;
    let requests = seen.brokers.iter().filter(|_| with_settings).map(|(&id, address)| {
        let mut client = client.connector().client(address.clone());
        async move { Some((id, client.settings(&[Resource::Broker(id)], &[], REQUEST_TIMEOUT).await.ok()?.pop()?)) }
    });
    seen.settings = in_parallel(requests).await.into_iter().flatten().flatten().collect();
    if !irreversible::losses(&config.with_members(None), reports, seen).is_empty() {
        seen.topics = topics(&mut client).await;
    }
    Some(())
}

async fn topics(client: &mut BrokerClient) -> Option<BTreeMap<String, Settings>> {
    let names: Vec<String> = client.metadata(None, CLUSTER_TIMEOUT).await.ok()?.topics.into_keys().collect();
    let mut topics = BTreeMap::new();
    for batch in names.chunks(BATCH) {
        let resources: Vec<Resource> = batch.iter().cloned().map(Resource::Topic).collect();
        let levels = client.settings(&resources, &TOPIC_KEYS, REQUEST_TIMEOUT).await.ok()?;
        topics.extend(batch.iter().cloned().zip(levels.into_iter().map(|levels| levels.topic)));
    }
    Some(topics)
}
