//! What the cluster itself tells the planner, beside the reports of the nodes and the places of the replicas. What
//! cannot be read stays empty, so that a broken cluster can still be changed.
//!
//! Effects: sends requests to brokers and ZooKeeper servers, and reads the presences; the clock for time limits.

use std::collections::BTreeMap;

use crate::client::kafka::bootstrap::connect;
use crate::cluster::store::{REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::membership::ensemble::{self, Serving};
use crate::membership::report::NodeReport;
use crate::model::{BrokerId, Presence, Role};

#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// The live brokers and their addresses, also those without an entry.
    pub brokers: BTreeMap<BrokerId, String>,
    /// The nodes whose supervisors run, also those without an entry.
    pub supervisors: Vec<String>,
    /// The ZooKeeper servers that serve at the addresses of the files. Read only if a server has to restart.
    pub servers: Vec<Serving>,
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
    if let Ok(mut client) = connect(config, Deadline::after(REQUEST_TIMEOUT)).await
        && let Ok(metadata) = client.metadata(Some(&[]), REQUEST_TIMEOUT).await
    {
        seen.brokers = metadata.brokers;
    }
    seen
}
