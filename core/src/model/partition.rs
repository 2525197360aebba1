//! A partition as a broker or ZooKeeper reports it.

use super::BrokerId;

/// Topic and index.
pub type PartitionId = (String, i32);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionSeen {
    pub index: i32,
    pub leader: Option<BrokerId>,
    pub replicas: Vec<BrokerId>,
    pub in_sync: Vec<BrokerId>,
    pub reassigning: bool,
}

impl PartitionSeen {
    /// Whether `broker` is the preferred replica and in sync, but is not the leader.
    pub fn is_displaced(&self, broker: BrokerId) -> bool {
        self.replicas.first() == Some(&broker) && self.leader != Some(broker) && self.in_sync.contains(&broker)
    }
}
