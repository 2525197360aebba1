//! Whether a ZooKeeper server may join the ensemble, and how the servers must restart for that.

use serde::{Deserialize, Serialize};

use crate::config::keeps_stale_members;
use crate::model::NodeName;

/// What a server would bring into an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServerData {
    /// It has never had a leader or a transaction.
    Empty,
    /// That of its last leader; 0 for the data of a standalone server.
    Epoch(u64),
}

/// A server that leads or follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Serving {
    pub node: NodeName,
    pub leads: bool,
    /// That of its last transaction.
    pub epoch: u64,
    /// Its copy of `/cluster/id`, which is empty if it has none; `None` if it could not be read.
    pub cluster: Option<Vec<u8>>,
}

/// Fails unless the server of `node` is empty, or follows the leader of the `present` members and has their data. The
/// highest epoch wins an election (`FastLeaderElection.totalOrderPredicate`), and the others then copy the winner's data.
/// A server with a lower epoch can follow and keep its own znodes, because a leader sends only later transactions.
pub fn check_new_server(
    node: &NodeName,
    data: Option<ServerData>,
    present: &[NodeName],
    serving: &[Serving],
) -> Result<(), String> {
    let is_like = |own: &Serving, old: &Serving| {
        !matches!(data, Some(ServerData::Epoch(epoch)) if epoch > old.epoch)
            && own.cluster.as_ref().zip(old.cluster.as_ref()).is_none_or(|(own, old)| own == old)
            && serving.iter().filter(|server| server.leads).count() < 2
    };
    match (serving.iter().find(|server| server.node == *node), data) {
        (Some(own), _) if latest(present, serving).is_some_and(|old| is_like(own, old)) => Ok(()),
        (None, Some(ServerData::Empty)) => Ok(()),
        (None, None) => Err(format!(
            "the new ZooKeeper server of {node} does not follow the leader, and its data is unknown: see kafka-node why \
             there, and update kafka-node on all nodes"
        )),
        _ => Err(format!(
            "the new ZooKeeper server of {node} has data that is not known to be this ensemble's, and could replace all \
             metadata: stop that node, move version-2 out of its ZooKeeper directories, and start it"
        )),
    }
}

pub fn latest<'a>(present: &[NodeName], serving: &'a [Serving]) -> Option<&'a Serving> {
    serving.iter().filter(|server| present.contains(&server.node)).max_by_key(|server| server.epoch)
}

/// Whether a rolling restart cannot add or remove a server. `voters` is their number before or after the change,
/// whichever is less: two voters have no quorum during the restart of one.
pub fn restarts_together(zookeeper_version: &str, voters: usize) -> bool {
    voters <= 2 || keeps_stale_members(zookeeper_version)
}
