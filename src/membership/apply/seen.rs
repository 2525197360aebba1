//! What the cluster itself tells the planner, beside the reports of the nodes and the places of the replicas. What
//! cannot be read stays empty, so that a broken cluster can still be changed.
//!
//! Effects: sends requests to brokers and quorum members, and reads the presences; the clock for time limits.

use std::collections::BTreeMap;

use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::broker::BrokerClient;
use crate::client::kafka::quorum::{self, Controller};
use crate::client::kafka::settings::{Levels, Resource, Settings};
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::membership::ensemble::{self, Serving};
use crate::membership::moves::observe;
use crate::membership::report::NodeReport;
use crate::model::{BrokerId, Presence, Role};

use super::irreversible::{self, DYNAMIC_QUORUM, TOPIC_KEYS};

/// Topics in one request. With ZooKeeper the broker reads them one after the other.
const BATCH: usize = 200;

#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// The live brokers and their addresses, also those without an entry.
    pub brokers: BTreeMap<BrokerId, String>,
    /// The nodes whose supervisors run, also those without an entry.
    pub supervisors: Vec<String>,
    /// The ZooKeeper servers that serve at the addresses of the files. Read only if a server has to restart.
    pub servers: Vec<Serving>,
    /// The settings of each broker. Read only if a broker has to restart.
    pub settings: BTreeMap<BrokerId, Levels>,
    /// What each topic sets about its retention. Read only if the brokers would delete more.
    pub topics: Option<BTreeMap<String, Settings>>,
}

/// `config` is that of the files, with the addresses of the running JVMs.
pub async fn read(config: &Config, store: &Store, reports: &[NodeReport]) -> Seen {
    let mut seen = Seen::default();
    let restarts = |role| reports.iter().flat_map(|report| &report.restarts).any(|restart| restart.role == role);
    let online = store.presences(REQUEST_TIMEOUT).await.unwrap_or_default().into_iter().flatten();
    seen.supervisors = online.filter(|it| it.seen.status != Presence::STOPPING).map(|it| it.node.to_string()).collect();
    if restarts(Role::ZooKeeper) {
        seen.servers = ensemble::serving(&config.with_members(None).as_running(&config.origin.running)).await;
    }
    seen.ask_brokers(config, reports, restarts(Role::Kafka)).await;
    seen
}

/// What a change to the files of `config` could not undo. Only this node needs to have them. `None` if no broker tells
/// its settings.
pub async fn preview(config: &Config, store: &Store) -> Option<Vec<String>> {
    let (files, mut seen) = (config.with_members(None), Seen::default());
    let reports = [NodeReport::of_running(&files, &config.origin.running)];
    seen.ask_brokers(config, &reports, true).await;
    let observed = if seen.topics.is_some() { observe(config, store, CLUSTER_TIMEOUT * 3).await.ok() } else { None };
    let mut found = irreversible::sentences(&files, &reports, &seen, observed.map(|it| it.layout).as_ref());
    if files.is_dynamic(files.quorum())
        && quorum::describe(&Controller::all(config)).await.is_ok_and(|(_, quorum)| !quorum.is_dynamic())
    {
        found.push(DYNAMIC_QUORUM.to_owned());
    }
    (!found.is_empty() || !seen.settings.is_empty() || reports[0].retention.is_some()).then_some(found)
}

impl Seen {
    async fn ask_brokers(&mut self, config: &Config, reports: &[NodeReport], with_settings: bool) -> Option<()> {
        let mut client = connect(config, Deadline::after(REQUEST_TIMEOUT)).await.ok()?;
        self.brokers = client.metadata(Some(&[]), REQUEST_TIMEOUT).await.ok()?.brokers;
        let requests = self.brokers.iter().filter(|_| with_settings).map(|(&id, address)| {
            let mut client = client.connector().client(address.clone());
            async move { Some((id, client.settings(&[Resource::Broker(id)], &[], REQUEST_TIMEOUT).await.ok()?.pop()?)) }
        });
        self.settings = in_parallel(requests).await.into_iter().flatten().flatten().collect();
        if !irreversible::losses(&config.with_members(None), reports, self).is_empty() {
            self.topics = topics(&mut client).await;
        }
        Some(())
    }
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
