//! The checks of `verify` for consumer groups and transactions, at each partition of their internal topics. It creates
//! neither of those topics, and no transactional id, because Kafka cannot delete one.
//!
//! Effects: creates and deletes groups; queries the brokers.

use crate::checks::Weight;
use crate::client::kafka::broker::KafkaError;
use crate::client::kafka::groups::name_for_partition;
use crate::client::kafka::requests::Reason;
use crate::diagnosis::stall::{self, Scope};
use crate::model::PartitionSeen;

use super::{Failure, PATIENCE, Verifier};

const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";
const OFFSET: i64 = 1;
const MIN_IN_SYNC: &str = "min.insync.replicas";

impl Verifier<'_> {
    /// The groups commit an offset of the test `topic`, and have names that begin with its name.
    pub(super) async fn coordinators(&mut self, topic: &str) {
        self.stage = "testing the coordinators";
        self.each_partition(OFFSETS, "groups", "a consumer group commits and reads an offset", topic).await;
        self.each_partition(TRANSACTIONS, "transactions", "the coordinator of transactions works", topic).await;
        self.stage = "looking for hanging transactions";
        for found in stall::find(self.config, Scope::Transactions).await {
            let text = format!("{}; {}", found.text, found.remedy);
            match found.weight {
                Weight::Warn => _ = self.check("not-hanging", "no transaction hangs", Err::<(), _>(text)),
                _ => self.note("not-hanging", text), // it is not proven
            }
        }
    }

    async fn each_partition(&mut self, internal: &str, code: &'static str, works: &str, topic: &str) {
        let (Some(via), limit) = (self.local_broker(), self.call_limit()) else { return };
        // Asked for by name, Kafka 2.6 would create the topic.
        let listed = self.brokers[via].client.metadata(None, limit).await;
        let count = match listed.map(|mut cluster| cluster.topics.remove(internal)) {
            Ok(Some(topic)) => topic.partitions.len() as i32,
            Ok(None) => return self.note(code, format!("{code} were not tested, because no client has used them yet")),
            Err(error) => return self.note(code, format!("{code} were not tested: {error}")),
        };
        for index in 0..count {
            let Some(name) = name_for_partition(topic, index, count) else { continue };
            let tried =
                self.retry(PATIENCE, async |this| this.attempt(via, (internal, index), &name, topic).await).await;
            match tried {
                Ok(None) => {}
                Ok(Some(denial)) => return self.note(code, format!("{code} were not tested: {denial}")),
                Err(error) => {
                    let why = format!("{error}; test its records: kafka-node verify --partition {internal}-{index}");
                    self.check(code, &format!("{works} at {internal}-{index}"), Err::<(), _>(why));
                    return;
                }
            }
        }
        self.check(code, &format!("{works} at all {count} partitions of {internal}"), Ok::<(), String>(()));
    }

    /// Returns the error if kafka-node's user may not do that.
    async fn attempt(
        &mut self,
        via: usize,
        (internal, index): (&str, i32),
        name: &str,
        topic: &str,
    ) -> Result<Option<KafkaError>, Failure> {
        let limit = self.call_limit();
        let partitions = self.brokers[via].client.partitions(internal, limit).await?.unwrap_or_default();
        let partition = partitions.into_iter().find(|it| it.index == index);
        let leader =
            partition.as_ref().and_then(|it| self.brokers.iter().position(|broker| Some(broker.id) == it.leader));
        let (Some(partition), Some(leader)) = (partition, leader) else {
            return Err(Failure::Temporary("the partition has no leader".to_owned()));
        };
        let client = &mut self.brokers[leader].client;
        let result = if internal == OFFSETS {
            let committed = client.commit(name, topic, OFFSET, limit).await;
            let read = client.committed(name, topic, limit).await;
            let deleted = client.delete_group(name, limit).await;
            committed.and(read).and_then(|offset| deleted.map(|()| offset == OFFSET))
        } else {
            client.try_transactions(name, limit).await.map(|()| true)
        };
        let denials = [Reason::GroupAuthorizationFailed, Reason::TransactionalIdAuthorizationFailed];
        match result {
            Ok(true) if internal == TRANSACTIONS => self.takes_writes(leader, &partition).await.map(|()| None),
            Ok(true) => Ok(None),
            Ok(false) => Err(Failure::Temporary("the group has not got the offset that it has committed".to_owned())),
            Err(error) if denials.iter().any(|it| error.is(*it)) => Ok(Some(error)),
            Err(error) => Err(error.into()),
        }
    }

    /// The test of transactions writes nothing, so it would not notice too few replicas in sync.
    async fn takes_writes(&mut self, leader: usize, partition: &PartitionSeen) -> Result<(), Failure> {
        if partition.in_sync.len() == partition.replicas.len() {
            return Ok(());
        }
        let limit = self.call_limit();
        let settings =
            self.brokers[leader].client.topic_configs(&[TRANSACTIONS.to_owned()], &[MIN_IN_SYNC], limit).await?;
        let least = settings.into_values().flatten().find_map(|it| it.get(MIN_IN_SYNC)?.parse::<usize>().ok());
        match least {
            Some(least) if partition.in_sync.len() < least => Err(Failure::Temporary(format!(
                "it has {} replicas in sync, and needs {least}",
                partition.in_sync.len()
            ))),
            Some(_) | None => Ok(()),
        }
    }
}
