//! Reads the ISRs from ZooKeeper, where the leader of each partition writes them into a znode. `runtime::probes` and
//! `snapshot` call it.
//!
//! If `inter.broker.protocol.version` is below 2.7, the ISRs in broker metadata are outdated: a leader reports its
//! changes to the controller only after 5 s without a further change, and it checks this every 2.5 s
//! (`ReplicaManager.maybePropagateIsrChanges`). With that metadata, kafka-node would take a replica that has left the
//! ISR for one that can take over, and would wait 8 s for a replica that is back in sync. In a KRaft cluster, the
//! metadata is always the current ISR.
//!
//! Effects: sends requests to a broker and ZooKeeper; the clock for time limits.

use std::time::Duration;

use serde::Deserialize;

use crate::client::kafka::prober::BrokerProber;
use crate::client::zookeeper::session::{ZooKeeperError, ZooKeeperSession};
use crate::client::zookeeper::znode::{AT_ONCE, read_all};
use crate::machine::deadline::Deadline;
use crate::model::{BrokerId, Hidden, InSyncOutcome, PartitionSeen};

/// Whether `prober` is in the ISR of all its partitions. Its own metadata is read first, within `limit`. If that says
/// no, ZooKeeper is read through `session`, within a quarter of `limit`: a server replies within milliseconds, or has
/// no quorum. If an authorizer hides partitions of the broker, it is unknown whether the broker is in sync.
pub async fn in_sync(
    prober: &mut BrokerProber,
    session: Option<&ZooKeeperSession>,
    broker: BrokerId,
    is_routine: bool,
    limit: Duration,
) -> InSyncOutcome {
    let mut outcome = if is_routine { prober.in_sync_by_sample(limit).await } else { prober.in_sync(limit).await };
    if let (InSyncOutcome::Seen(partitions), Some(session)) = (&mut outcome, session)
        && partitions.behind > 0
        && session.is_behind(broker, &prober.behind, limit / 4).await == Ok(false)
    {
        partitions.behind = 0;
    }
    if let InSyncOutcome::Seen(partitions) = &outcome
        && partitions.behind == 0
        && let Some(topics @ Hidden::Topics(_)) = prober.hidden(partitions.replicas, limit / 4).await
    {
        outcome = InSyncOutcome::Unreadable(topics.to_string());
    }
    outcome
}

#[derive(Deserialize)]
struct State {
    isr: Vec<i32>,
}

impl ZooKeeperSession {
    /// Reads the ISRs of these partitions, within `limit`; `None` for a partition whose state cannot be read.
    async fn isrs(
        &self,
        partitions: &[(&str, i32)],
        limit: Duration,
    ) -> Result<Vec<Option<Vec<BrokerId>>>, ZooKeeperError> {
        let answer = self.ask(limit, |client| async move {
            client.sync("/brokers/topics").await?;
            let path = |(topic, index): &(&str, i32)| format!("/brokers/topics/{topic}/partitions/{index}/state");
            let znodes = read_all(&client, &partitions.iter().map(path).collect::<Vec<_>>()).await?;
            let states = znodes.into_iter().map(|znode| serde_json::from_slice(&znode.data).ok());
            Ok(states.map(|state| state.map(|State { isr }| isr.into_iter().map(BrokerId).collect())).collect())
        });
        answer.await
    }

    /// Whether `prober` is missing from the ISR of at least one of these partitions, within `limit`.
    pub async fn is_behind(
        &self,
        broker: BrokerId,
        partitions: &[(String, i32)],
        limit: Duration,
    ) -> Result<bool, ZooKeeperError> {
        let deadline = Deadline::after(limit);
        for batch in partitions.chunks(AT_ONCE) {
            let batch: Vec<_> = batch.iter().map(|(topic, index)| (topic.as_str(), *index)).collect();
            let isrs = self.isrs(&batch, deadline.left()).await?;
            if isrs.iter().any(|isr| isr.as_ref().is_none_or(|isr| !isr.contains(&broker))) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Replaces the ISRs that brokers reported for these partitions by those in ZooKeeper, within `limit`.
    pub(crate) async fn correct_isrs<'a>(
        &self,
        partitions: impl Iterator<Item = (&'a str, &'a mut PartitionSeen)>,
        limit: Duration,
    ) -> Result<(), ZooKeeperError> {
        let mut partitions: Vec<_> = partitions.collect();
        if partitions.is_empty() {
            return Ok(()); // avoids opening a session
        }
        let names: Vec<_> = partitions.iter().map(|(topic, partition)| (*topic, partition.index)).collect();
        for ((_, partition), isr) in partitions.iter_mut().zip(self.isrs(&names, limit).await?) {
            partition.in_sync = isr.unwrap_or_else(|| std::mem::take(&mut partition.in_sync));
        }
        Ok(())
    }
}
