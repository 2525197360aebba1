//! Passes the leadership of the presences' partition from this node's slow broker to another one, as
//! `cluster::store::succession` decides. The new order of the replicas stays: no data moves, and any order is as good.
//!
//! Effects: reorders the replicas of one partition, and elects its leader.

use std::time::Duration;

use crate::client::kafka::bootstrap::connect_to_fresh;
use crate::cluster::store::StoreError;
use crate::cluster::store::succession::reordered;
use crate::machine::deadline::Deadline;
use crate::model::{BrokerId, Shortage};

use super::{PRESENCE_TOPIC, Topic};

impl Topic {
    /// Whether this node's broker led the presences at the last request.
    pub(crate) fn leads_presences(&self) -> bool {
        let node = self.route.config.this_node();
        node.roles.kafka && self.route.presence_leader() == Some(node.broker)
    }

    /// Returns the new leader; `None` if nothing was changed. Only for short-lived processes.
    pub(crate) async fn resign(&self, limit: Duration) -> Result<Option<BrokerId>, StoreError> {
        let config = &self.route.config;
        let deadline = Deadline::after(limit);
        let slow = config.this_node().broker;
        let other =
            connect_to_fresh(config, deadline, |node| node.broker != slow).await.map_err(StoreError::NotSent)?;
        let leaders = self.route.named_by(other, deadline).await?;
        // Outdated presences count too: the slow leader may be the reason why there are no later ones.
        let mut online = self.online.stale_read(&leaders).await?.parsed();
        online.retain(|it| it.seen.healthy && !it.facts.shortages.iter().any(Shortage::is_slowdown));
        let staying = config.staying_brokers();
        let healthy = staying.filter(|node| online.iter().any(|it| it.node == node.name));
        let healthy = Vec::from_iter(healthy.map(|node| node.broker));
        // A list of replicas replaces a reassignment, and an old list would undo one. So it is read last.
        let mut client = leaders.any();
        if !client.reassigning(deadline.left()).await?.is_empty() {
            return Ok(None);
        }
        let partitions = client.partitions(PRESENCE_TOPIC, deadline.left()).await?.unwrap_or_default();
        let Some(replicas) = partitions.first().and_then(|it| reordered(it, slow, &healthy)) else { return Ok(None) };
        let successor = replicas.first().copied();
        client.reassign(&[((PRESENCE_TOPIC.to_owned(), 0), Some(replicas))], deadline.left()).await?;
        client.elect_preferred(&[(PRESENCE_TOPIC, 0)], deadline.left()).await?;
        Ok(successor)
    }
}
