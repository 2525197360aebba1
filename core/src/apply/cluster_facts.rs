//! What the cluster itself tells the planner, beside the reports of the nodes and the places of the replicas. What
//! cannot be read stays empty, so that a broken cluster can still be changed.

use std::collections::BTreeMap;

use crate::membership::servers::Serving;
use crate::model::settings::{Levels, Settings};
use crate::model::{BrokerId, DiskUse};

#[derive(Clone, Debug, Default)]
pub struct ClusterFacts {
    /// The live brokers and their addresses, also those without an entry.
    pub brokers: BTreeMap<BrokerId, String>,
    /// The nodes whose supervisors run, also those without an entry.
    pub supervisors: Vec<String>,
    /// What the supervisor of each node says about its disks.
    pub disks: BTreeMap<String, Vec<DiskUse>>,
    /// The ZooKeeper servers that serve at the addresses of the files. Read only if a server has to restart.
    pub servers: Vec<Serving>,
    /// The settings of each broker. Read only if a broker has to restart.
    pub settings: BTreeMap<BrokerId, Levels>,
    /// What each topic sets about its retention. Read only if the brokers would delete more.
    pub topics: Option<BTreeMap<String, Settings>>,
    /// A znode that everybody may change, or read although it has credentials. Read only in a secured cluster.
    pub open_znode: Option<String>,
}
