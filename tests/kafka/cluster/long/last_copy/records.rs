//! A topic of a test, and what each of its replicas has.

use std::time::Duration;

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::requests::NewTopic;
use kafka_node::model::{BrokerId, PartitionSeen};

use crate::quorum::until;

const LIMIT: Duration = Duration::from_secs(20);

pub struct Topic {
    net: &'static str,
    name: &'static str,
    partitions: i32,
}

impl Topic {
    #[tokio::main(flavor = "current_thread")]
    pub async fn create(
        net: &'static str,
        name: &'static str,
        partitions: i32,
        replicas: i16,
        configs: &[(&'static str, &str)],
    ) -> Topic {
        let topic = Topic { net, name, partitions };
        let new = NewTopic { name, partitions, replicas, configs };
        until("a topic", async || {
            let _ = topic.controller().await?.create_topic(&new, LIMIT).await;
            topic.seen().await
        })
        .await;
        topic
    }

    fn broker(&self, id: i32) -> BrokerClient {
        BrokerClient::new(format!("{}.{id}:9092", self.net))
    }

    /// The first broker that responds.
    async fn any_broker(&self) -> Option<BrokerClient> {
        for mut broker in (1..=3).map(|id| self.broker(id)) {
            if broker.connect(LIMIT / 10).await.is_ok() {
                return Some(broker);
            }
        }
        None
    }

    async fn controller(&self) -> Option<BrokerClient> {
        Some(self.broker(self.any_broker().await?.metadata(Some(&[]), LIMIT).await.ok()?.controller?.0))
    }

    async fn seen(&self) -> Option<Vec<PartitionSeen>> {
        self.any_broker().await?.partitions(self.name, LIMIT).await.ok()?
    }

    /// Waits until the first partition has this state.
    #[tokio::main(flavor = "current_thread")]
    pub async fn until(&self, what: &str, is_so: impl Fn(&PartitionSeen) -> bool) {
        until(what, async || self.seen().await?.first().filter(|seen| is_so(seen)).map(drop)).await;
    }

    /// Gives the first partition these replicas, which it has already.
    #[tokio::main(flavor = "current_thread")]
    pub async fn order(&self, replicas: [i32; 3]) {
        let order = [((self.name.to_owned(), 0), Some(replicas.map(BrokerId).to_vec()))];
        until("another order", async || {
            self.controller().await?.reassign(&order, LIMIT).await.ok()?;
            (self.seen().await?.first()?.replicas == replicas.map(BrokerId)).then_some(())
        })
        .await;
    }

    /// Writes `count` records to each partition, ten in a batch.
    #[tokio::main(flavor = "current_thread")]
    pub async fn write(&self, count: usize) {
        let batch = vec![(vec![1], vec![7; 100]); 10];
        for index in 0..self.partitions {
            let leader_and_end = async || {
                let mut leader = self.broker(self.seen().await?.get(index as usize)?.leader?.0);
                let end = leader.end_offset(self.name, index, LIMIT).await.ok()?;
                Some((leader, end))
            };
            let wanted = until("a leader", &leader_and_end).await.1 + count as i64;
            // A batch whose leader changes can be stored although its request fails.
            until("the writes", async || {
                let (mut leader, end) = leader_and_end().await?;
                for _ in (end..wanted).step_by(batch.len()) {
                    leader.produce(self.name, index, &batch, LIMIT).await.ok()?;
                }
                Some(())
            })
            .await;
        }
    }

    /// Waits until `in_sync` replicas of each partition are in sync, and returns the records that each leader has.
    #[tokio::main(flavor = "current_thread")]
    pub async fn counts(&self, in_sync: Option<usize>) -> Vec<usize> {
        until("replicas in sync", async || {
            let mut counts = Vec::new();
            for seen in self.seen().await? {
                (seen.in_sync.len() == in_sync.unwrap_or(seen.replicas.len())).then_some(())?;
                let mut leader = self.broker(seen.leader?.0);
                // A new leader refuses this until its high watermark has caught up.
                leader.end_offset(self.name, seen.index, LIMIT).await.ok()?;
                counts.push(leader.fetch(self.name, seen.index, 0, Duration::ZERO, LIMIT).await.ok()?.records.len());
            }
            Some(counts)
        })
        .await
    }

    /// Asserts that all replicas of each partition come to have `count` records.
    pub fn assert_replicated(&self, count: usize) {
        assert_eq!(self.counts(None), vec![count; self.partitions as usize], "the records of {}", self.name);
    }
}
