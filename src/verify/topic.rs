//! The test topic of `verify`: created through one broker, described through another, written through each leader of a
//! partition, read through all other brokers, compared, and deleted. Each leader also gets records of every compression
//! type.
//!
//! Its name has 64 random bits, and an existing topic is never used. A record can be written only through the leader of
//! a partition, and read only through a broker with a replica. With more than three brokers, the output lists those
//! that were not tested.
//!
//! Effects: creates, writes, reads and deletes that topic; the clock; reads `/dev/urandom` for its name.

#![allow(clippy::disallowed_types)] // effects, for the reason above

use std::fs::File;
use std::io::Read;
use std::time::Duration;

use crate::client::kafka::broker::KafkaErrorKind;
use crate::client::kafka::compression::Codec;
use crate::client::kafka::requests::{KeyValue, NewTopic, Reason, UNCOMPRESSED};
use crate::model::PartitionSeen;

use super::{Failure, PATIENCE, Verifier, ids};

const FEWEST_PARTITIONS: usize = 3;
/// Replicas of each partition, if there are enough brokers.
const REPLICAS: usize = 3;
/// The configuration of the topic. Compression is set because its default depends on the broker.
const CONFIGS: [(&str, &str); 3] = [("cleanup.policy", "delete"), ("delete.retention.ms", "60000"), UNCOMPRESSED];
/// How long the replicas of a new topic may take to get in sync.
const IN_SYNC_LIMIT: Duration = Duration::from_secs(20);
/// Number of records for each broker.
const RECORDS: usize = 5;
/// Size of each value in bytes.
const VALUE_SIZE: usize = 512;
/// How long a broker may wait for new records.
const FETCH_WAIT: Duration = Duration::from_millis(500);

impl Verifier<'_> {
    /// Creates the topic through the local broker, or through the first one that responds. Returns its name.
    pub(super) async fn create_topic(&mut self) -> Option<String> {
        self.stage = "creating a topic";
        let via = self.local_broker()?;
        let replicas = self.brokers.len().min(REPLICAS);
        if replicas < REPLICAS {
            let text = format!(
                "only {replicas} broker(s) are configured, so the test topic has replication factor {replicas} instead of {REPLICAS}"
            );
            self.note("adapted", text);
        }
        let name = random_name().map_err(|error| format!("cannot read /dev/urandom: {error}"));
        let Ok(name) = name else { return self.check("created", "test topic created", name) };
        let partitions = self.partitions();
        let topic =
            NewTopic { name: &name, partitions: partitions as i32, replicas: replicas as i16, configs: &CONFIGS };
        let created = self.retry(PATIENCE, async |this| this.create_once(via, &topic).await).await;
        // with KRaft, the metadata names any broker as the controller
        let named = created.as_ref().ok().filter(|_| self.config.uses_zookeeper());
        let controller = named.map(|controller| format!(", controller {controller}")).unwrap_or_default();
        let through = &self.brokers[via].name;
        let text = format!(
            "topic {name} created through {through} ({partitions} partitions, replication factor {replicas}){controller}"
        );
        self.check("created", &text, created).map(|_| name)
    }

    /// Sends the request to the controller, as broker `via` knows it. Returns the controller's name.
    async fn create_once(&mut self, via: usize, topic: &NewTopic<'_>) -> Result<String, Failure> {
        let controller = self.controller(via).await.map_err(Failure::Permanent)?;
        let limit = self.call_limit();
        let broker = &mut self.brokers[controller];
        // From now on the topic may exist, even if the reply is an error.
        self.topic = Some(topic.name.to_owned());
        let error = match broker.client.create_topic(topic, limit).await {
            Ok(()) => return Ok(broker.name.clone()),
            // The topic exists or is being created. Describing it waits for that.
            Err(error) if error.is(Reason::RequestTimedOut) => return Ok(broker.name.clone()),
            Err(error) => error,
        };
        // The controller may have crashed, and the brokers do not know it yet.
        let not_sent = matches!(error.kind, KafkaErrorKind::NoConnection(_));
        if not_sent || matches!(error.kind, KafkaErrorKind::Refused { .. }) {
            self.topic = None;
        }
        let has_moved = not_sent || error.is(Reason::NotController);
        Err(if has_moved { Failure::Temporary(error.to_string()) } else { Failure::Permanent(error.to_string()) })
    }

    /// Describes the topic through another broker, and waits until all replicas are in sync. Returns the partitions in
    /// any case: those with a leader can still be tested.
    pub(super) async fn describe_topic(&mut self, topic: &str) -> Vec<PartitionSeen> {
        self.stage = "describing the topic";
        let Some(via) = self.other_broker() else { return Vec::new() };
        let replicas = self.brokers.len().min(REPLICAS);
        let mut partitions = Vec::new();
        let described = self.retry(IN_SYNC_LIMIT, async |this| {
            let limit = this.call_limit();
            let response = this.brokers[via].client.partitions(topic, limit).await;
            partitions = response.map_err(|error| Failure::Temporary(error.to_string()))?.unwrap_or_default();
            incomplete(&partitions, this.partitions(), replicas).map_or(Ok(()), |error| Err(Failure::Temporary(error)))
        });
        let described = described.await;
        let mut text = format!("test topic described through {}: all replicas in sync", self.brokers[via].name);
        if described.is_ok() {
            let leaders: Vec<_> = partitions.iter().filter_map(|partition| partition.leader).collect();
            text += &format!("; the partition leaders are brokers {}", ids(&leaders));
        }
        if self.check("described", &text, described).is_some() {
            self.describe_configs(via, topic).await;
        }
        partitions
    }

    async fn describe_configs(&mut self, via: usize, topic: &str) {
        let limit = self.call_limit();
        let broker = &mut self.brokers[via];
        let wanted = CONFIGS.map(|(key, value)| format!("{key}={value}")).join(", ");
        let text = format!("configuration of the test topic read through {}: {wanted}", broker.name);
        let configs = broker.client.topic_configs(&[topic.to_owned()], &CONFIGS.map(|(key, _)| key), limit).await;
        let result =
            match configs.and_then(|mut configs| configs.remove(topic).unwrap_or_else(|| Ok(Default::default()))) {
                Ok(configs)
                    if CONFIGS.iter().all(|(key, value)| configs.get(*key).is_some_and(|actual| actual == value)) =>
                {
                    Ok(())
                }
                Ok(configs) => {
                    let found: Vec<String> = configs.iter().map(|(key, value)| format!("{key}={value}")).collect();
                    Err(format!("the broker reports these settings instead: {}", found.join(", ")))
                }
                Err(error) => Err(error.to_string()),
            };
        self.check("configured", &text, result);
    }

    /// Writes records through each broker that responds, and reads them through all others.
    pub(super) async fn records(&mut self, topic: &str, partitions: &[PartitionSeen]) {
        self.stage = "producing and consuming";
        for at in 0..self.brokers.len() {
            let (id, name) = (self.brokers[at].id, self.brokers[at].name.clone());
            if !self.brokers[at].answers {
                continue;
            }
            let Some(partition) = partitions.iter().find(|partition| partition.leader == Some(id)) else {
                self.note(
                    "records",
                    format!("nothing was written through {name}, because it leads no partition of the test topic"),
                );
                continue;
            };
            let number = partition.index;
            let records = contents(topic, number);
            let produced = self.produce(at, topic, number, &records).await;
            let text = format!("{RECORDS} records written through {name} (partition {number}, acks=all)");
            let Some(first) = self.check("produced", &text, produced) else { continue };
            let alone = self.brokers.len() == 1;
            for reader in (0..self.brokers.len()).filter(|reader| *reader != at || alone) {
                self.consume(reader, topic, partition, first, &records).await;
            }
            self.compression(at, topic, number, &records).await;
        }
    }

    /// Writes records of each compression type through a leader, and reads them there. The topic stores them
    /// uncompressed, so they are the same only if the broker has decompressed them.
    async fn compression(&mut self, at: usize, topic: &str, number: i32, records: &[KeyValue]) {
        let name = self.brokers[at].name.clone();
        let (mut tried, mut errors) = (Vec::new(), Vec::new());
        for codec in Codec::ALL {
            let first = self.retry(PATIENCE, async |this| {
                let limit = this.call_limit();
                match this.brokers[at].client.produce_with(Some(codec), topic, number, records, limit).await {
                    Err(error) if error.is(Reason::UnsupportedCompressionType) => Ok(None),
                    first => Ok(Some(first?)),
                }
            });
            let error = match first.await {
                Ok(None) => {
                    self.note(
                        "compressed",
                        format!("{codec} was not tested: the protocol version of {name} is too old"),
                    );
                    continue;
                }
                Ok(Some(first)) => {
                    let read = self.read_back(at, topic, number, first, records.len()).await;
                    read.map_or_else(Some, |read| difference(&read, first, records))
                }
                Err(error) => Some(error),
            };
            tried.push(codec.to_string());
            errors.extend(error.map(|error| format!("{codec}: {error}")));
        }
        let text = format!("compressed records written and read through {name} ({})", tried.join(", "));
        let result = match errors.is_empty() {
            true => Ok(()),
            false => Err(format!("{}; to see the reason, run on {name}: kafka-node why", errors.join("; "))),
        };
        self.check("compressed", &text, result);
    }

    /// Returns the offset of the first record.
    async fn produce(&mut self, at: usize, topic: &str, number: i32, records: &[KeyValue]) -> Result<i64, String> {
        // Retry: a new leader may not know yet that it was elected.
        let first = self.retry(PATIENCE, async |this| {
            let limit = this.call_limit();
            Ok(this.brokers[at].client.produce(topic, number, records, limit).await?)
        });
        let first = first.await?;
        let limit = self.call_limit();
        match self.brokers[at].client.end_offset(topic, number, limit).await {
            Ok(end) if end == first + RECORDS as i64 => Ok(first),
            Ok(end) => Err(format!(
                "the records begin at offset {first}, so the log end offset should be {}, but it is {end}; \
                 if this happens again, run on that node: kafka-node logs",
                first + RECORDS as i64
            )),
            Err(error) => Err(error.to_string()),
        }
    }

    async fn consume(&mut self, at: usize, topic: &str, from: &PartitionSeen, first: i64, records: &[KeyValue]) {
        let (broker, number) = (&self.brokers[at], from.index);
        let name = broker.name.clone();
        if !broker.answers {
            return;
        }
        if !from.replicas.contains(&broker.id) {
            let text =
                format!("partition {number} was not read through {name}, because that broker has no replica of it");
            return self.note("records", text);
        }
        let itself = if self.brokers.len() == 1 { ", the only broker" } else { "" };
        let text = format!("read through {name}{itself} (partition {number}), all bytes identical");
        let read = self.read_back(at, topic, number, first, records.len()).await;
        let same = read.and_then(|read| {
            difference(&read, first, records).map_or(Ok(()), |found| {
                Err(format!("{found}; to see errors of that broker, run on {name}: kafka-node logs"))
            })
        });
        self.check("consumed", &text, same);
    }

    /// Fetches until `count` records have arrived. A follower may still have an old high watermark, so retry if there
    /// are no records, or if the offset is out of range.
    async fn read_back(
        &mut self,
        at: usize,
        topic: &str,
        number: i32,
        first: i64,
        count: usize,
    ) -> Result<Vec<(i64, KeyValue)>, String> {
        let mut read: Vec<(i64, KeyValue)> = Vec::new();
        let complete = self.retry(PATIENCE, async |this| {
            let next = read.last().map_or(first, |(offset, _)| offset + 1);
            let limit = this.call_limit();
            let fetched = match this.brokers[at].client.fetch(topic, number, next, FETCH_WAIT, limit).await {
                Err(error) if error.is(Reason::OffsetOutOfRange) => return Err(Failure::Temporary(error.to_string())),
                fetched => fetched?,
            };
            read.extend(fetched.records.into_iter().filter(|(offset, _)| *offset >= next));
            if read.len() >= count {
                return Ok(());
            }
            let error = format!("got {} of {count} records, high watermark {}", read.len(), fetched.high_watermark);
            Err(Failure::Temporary(error))
        });
        complete.await.map(|()| read)
    }

    /// Deletes the topic if it exists or may exist, and waits until it is gone.
    pub(super) async fn remove_topic(&mut self) {
        let Some(name) = self.topic.clone() else { return };
        let mut requested = false;
        let removed = self.retry(PATIENCE, async |this| match this.is_removed(&name, &mut requested).await {
            Ok(true) => Ok(()),
            Ok(false) => {
                Err(Failure::Temporary("Kafka has marked the topic for deletion, but not deleted it yet".to_owned()))
            }
            Err(error) => Err(Failure::Temporary(error)),
        });
        let removed =
            removed.await.map_err(|error| format!("{error}; if the topic remains, delete it with kafka-topics.sh"));
        self.check("removed", &format!("topic {name} deleted"), removed);
        self.topic = None;
    }

    /// Sends the request to the controller once, and returns whether the topic is gone.
    async fn is_removed(&mut self, name: &str, requested: &mut bool) -> Result<bool, String> {
        let via = self.other_broker().ok_or("no broker responds")?;
        if !*requested {
            let controller = self.controller(via).await?;
            let limit = self.call_limit();
            match self.brokers[controller].client.delete_topic(name, limit).await {
                // The topic is already deleted, or was never created.
                Err(error) if !error.is(Reason::UnknownTopicOrPartition) => return Err(error.to_string()),
                Ok(()) | Err(_) => *requested = true,
            }
        }
        let limit = self.call_limit();
        let partitions = self.brokers[via].client.partitions(name, limit).await.map_err(|error| error.to_string())?;
        Ok(partitions.is_none())
    }

    /// The index of the controller, as broker `via` knows it.
    pub(super) async fn controller(&mut self, via: usize) -> Result<usize, String> {
        let limit = self.call_limit();
        let broker = &mut self.brokers[via];
        let metadata = broker.client.metadata(Some(&[]), limit).await.map_err(|error| error.to_string())?;
        let id = metadata.controller.ok_or_else(|| format!("{} knows no active controller", broker.name))?;
        let at = self.brokers.iter().position(|broker| broker.id == id);
        at.ok_or_else(|| {
            format!(
                "the controller is broker {id}, but kafka-node's configuration has no [[node]] for that broker: add one"
            )
        })
    }

    /// This node's broker if it responds, else the first one that does.
    pub(super) fn local_broker(&self) -> Option<usize> {
        let here = self.config.this_node().broker;
        let local = self.brokers.iter().position(|broker| broker.answers && broker.id == here);
        local.or_else(|| self.brokers.iter().position(|broker| broker.answers))
    }

    /// The number of partitions of the topic. Kafka lets each broker lead one.
    fn partitions(&self) -> usize {
        self.brokers.len().max(FEWEST_PARTITIONS)
    }

    /// Another responding broker than [`Verifier::local_broker`] if there is one.
    fn other_broker(&self) -> Option<usize> {
        let local = self.local_broker()?;
        (0..self.brokers.len()).rfind(|at| *at != local && self.brokers[*at].answers).or(Some(local))
    }
}

/// Returns what is missing until there are `count` partitions, each with a leader and `replicas` replicas in sync.
fn incomplete(partitions: &[PartitionSeen], count: usize, replicas: usize) -> Option<String> {
    if partitions.len() != count {
        return Some(format!("{} of {count} partitions exist", partitions.len()));
    }
    partitions.iter().find_map(|partition| {
        let number = partition.index;
        if partition.leader.is_none() {
            return Some(format!("partition {number} has no leader"));
        }
        if partition.replicas.len() != replicas {
            return Some(format!("partition {number} has {} replicas, not {replicas}", partition.replicas.len()));
        }
        (partition.in_sync.len() != replicas).then(|| {
            format!(
                "partition {number} is in sync only on brokers {}; run on the nodes of the other replicas: kafka-node why",
                ids(&partition.in_sync)
            )
        })
    })
}

pub(super) fn random_name() -> std::io::Result<String> {
    let mut bits = [0; 8];
    File::open("/dev/urandom")?.read_exact(&mut bits)?;
    Ok(format!("kafka-node-verify-{:016x}", u64::from_be_bytes(bits)))
}

/// Records with unique keys, and values with all possible bytes.
fn contents(topic: &str, number: i32) -> Vec<KeyValue> {
    let record = |at: usize| {
        let key = format!("{topic}/{number}/{at}").into_bytes();
        let value = (0..VALUE_SIZE).map(|byte| (byte.wrapping_mul(7) ^ at ^ number as usize) as u8).collect();
        (key, value)
    };
    (0..RECORDS).map(record).collect()
}

/// Describes the first difference between the records written from offset `first` and those read.
fn difference(read: &[(i64, KeyValue)], first: i64, written: &[KeyValue]) -> Option<String> {
    if read.len() != written.len() {
        return Some(format!("read {} records instead of {}", read.len(), written.len()));
    }
    read.iter().zip(written).zip(first..).find_map(|(((offset, read), written), expected)| match read {
        _ if *offset != expected => {
            Some(format!("expected a record at offset {expected}, but got one at offset {offset}"))
        }
        (key, _) if *key != written.0 => {
            Some(format!("the record at offset {offset} does not have the key that was written"))
        }
        (_, value) if *value != written.1 => {
            Some(format!("the record at offset {offset} does not have the value that was written"))
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::BrokerId;

    #[test]
    fn what_is_missing_is_named() {
        let of = |index: i32, leader: Option<i32>, in_sync: &[i32]| PartitionSeen {
            index,
            leader: leader.map(BrokerId),
            replicas: [1, 2, 3].map(BrokerId).to_vec(),
            in_sync: in_sync.iter().copied().map(BrokerId).collect(),
            reassigning: false,
        };
        let whole = |index| of(index, Some(1), &[1, 2, 3]);
        for (last, replicas, expected) in [
            (whole(2), 3, None),
            (of(2, None, &[1]), 3, Some("partition 2 has no leader")),
            (
                of(2, Some(1), &[1, 3]),
                3,
                Some(
                    "partition 2 is in sync only on brokers 1, 3; run on the nodes of the other replicas: kafka-node why",
                ),
            ),
            (whole(2), 2, Some("partition 0 has 3 replicas, not 2")),
        ] {
            assert_eq!(incomplete(&[whole(0), whole(1), last], 3, replicas).as_deref(), expected);
        }
        assert_eq!(incomplete(&[], 3, 3).as_deref(), Some("0 of 3 partitions exist"));
    }

    #[test]
    fn a_single_changed_byte_is_a_difference() {
        let written = contents("t", 2);
        assert!((0..=255_u8).all(|byte| written[0].1.contains(&byte)), "values hold every byte");
        let read: Vec<_> = written.iter().cloned().zip(7..).map(|(record, offset)| (offset, record)).collect();
        assert_eq!(difference(&read, 7, &written), None);
        for at in 0..RECORDS {
            let (mut key, mut value) = (read.clone(), read.clone());
            key[at].1.0[0] ^= 1;
            value[at].1.1[VALUE_SIZE - 1] ^= 1;
            for (changed, what) in [(key, "key"), (value, "value")] {
                let expected = format!("the record at offset {} does not have the {what} that was written", 7 + at);
                assert_eq!(difference(&changed, 7, &written), Some(expected));
            }
        }
        assert_eq!(difference(&read[1..], 7, &written), Some("read 4 records instead of 5".into()));
        assert_eq!(
            difference(&read, 6, &written),
            Some("expected a record at offset 6, but got one at offset 7".into())
        );
    }

    #[test]
    fn names_are_not_repeated() {
        let name = random_name().unwrap();
        assert_eq!(name.len(), "kafka-node-verify-".len() + 16);
        assert_ne!(name, random_name().unwrap());
    }
}
