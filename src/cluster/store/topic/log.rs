//! One partition of the shared topics: writes to it, and reads what is new in it.
//!
//! Effects: reads and writes a Kafka topic; the clock for time limits.

use std::sync::Once;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout_at;

use crate::client::connection::parallel::without_laggards;
use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::kafka::requests::{Fetched, KeyValue, Reason};
use crate::cluster::store::tail::{Entry, Fold, Tail};
use crate::cluster::store::{StoreError, origin};
use crate::machine::deadline::Deadline;

use super::route::Leaders;
use super::{PRESENCE_TOPIC, TOPIC};

/// How long the other replicas have after the first one has replied. That one may be a follower that lags.
const REPLICA_GRACE: Duration = Duration::from_millis(600);

#[derive(Debug)]
pub(super) struct Log<F> {
    topic: &'static str,
    partition: i32,
    /// How many records before the end a first read begins; `None` for the whole log.
    recent: Option<i64>,
    /// Not locked during a write, because a partition that is too slow for a write can still be read.
    tail: Mutex<Tail<F>>,
}

/// Why a request to a log has failed.
pub(super) struct LogError {
    pub error: StoreError,
    /// kafka-node lacks a right on the topic.
    pub is_denied: bool,
    /// The leader has not replied in time, or waits for a follower.
    pub is_late: bool,
}

impl From<KafkaError> for LogError {
    fn from(error: KafkaError) -> LogError {
        // A new leader tells no offsets until all its followers have fetched from it.
        let is_late = error.is_timeout() || error.is(Reason::OffsetNotAvailable);
        LogError { is_late, is_denied: error.is(Reason::TopicAuthorizationFailed), error: error.into() }
    }
}

impl From<StoreError> for LogError {
    fn from(error: StoreError) -> LogError {
        LogError { error, is_denied: false, is_late: false }
    }
}

impl From<LogError> for StoreError {
    fn from(failed: LogError) -> StoreError {
        failed.error
    }
}

impl<F: Fold + Clone> Log<F> {
    pub(super) fn new(topic: &'static str, partition: i32, recent: Option<i64>) -> Log<F> {
        Log { topic, partition, recent, tail: Mutex::default() }
    }

    /// Appends records, and returns the offset of the first. An empty value deletes its key.
    pub(super) async fn write(
        &self,
        leaders: &Leaders<'_>,
        by: Deadline,
        records: &[(&str, &str)],
    ) -> Result<i64, LogError> {
        let bytes = |(key, value): &(&str, &str)| {
            (key.as_bytes().to_vec(), origin::signed_value(key, value, leaders.cluster()).into_bytes())
        };
        let records: Vec<KeyValue> = records.iter().map(bytes).collect();
        let mut client = leaders.of(self.topic, self.partition)?;
        let offset = match client.produce(self.topic, self.partition, &records, by.left()).await {
            Err(error) if error.is(Reason::NotEnoughReplicas) || error.is(Reason::NotEnoughReplicasAfterAppend) => {
                let problem = "has too few replicas in sync for a write";
                return Err(leaders.unavailable(self.topic, self.partition, problem).into());
            }
            written => written?,
        };
        leaders.route.prove(&client);
        leaders.route.keep(client);
        Ok(offset)
    }

    /// Appends a record, and reads the log at least up to it. Also returns the time of the last record.
    pub(super) async fn append(
        &self,
        leaders: &Leaders<'_>,
        by: Deadline,
        key: &str,
        value: &str,
    ) -> Result<(F, i64), LogError> {
        let offset = self.write(leaders, by, &[(key, value)]).await?;
        self.read_beyond(leaders, by, Some(offset)).await
    }

    /// Reads the log up to its end. A former leader would return an old one.
    pub(super) async fn read(&self, leaders: &Leaders<'_>, deadline: Deadline) -> Result<F, LogError> {
        Ok(self.read_beyond(leaders, deadline, None).await?.0)
    }

    /// The records of the in-sync replica with the longest log, of those that reply soon. They include uncommitted ones,
    /// so they stay out of the tail.
    pub(super) async fn stale_read(&self, leaders: &Leaders<'_>) -> Result<Vec<Entry>, LogError> {
        let mut requests = JoinSet::new();
        for client in leaders.in_sync(self.topic, self.partition) {
            requests.spawn(read_replica(client, self.topic, self.partition, self.recent, leaders.deadline));
        }
        let replies = without_laggards(requests, REPLICA_GRACE, leaders.deadline).await;
        match replies.into_iter().max_by_key(|reply| reply.as_ref().ok().map(|(end, _)| *end)) {
            Some(reply) => Ok(reply?.1.into_iter().map(|entry| admitted(entry, leaders.cluster())).collect()),
            None => Err(leaders.unavailable(self.topic, self.partition, "has no in-sync replica that responds").into()),
        }
    }

    /// Compressed records are skipped. A topic that an earlier kafka-node created can contain them; that release could
    /// not read them either, so it never based a decision on them. If the record at `written` is compressed, this
    /// function changes the topic so that later records are not.
    async fn read_beyond(
        &self,
        leaders: &Leaders<'_>,
        deadline: Deadline,
        written: Option<i64>,
    ) -> Result<(F, i64), LogError> {
        let tail = timeout_at(deadline.into(), self.tail.lock()).await;
        let mut tail = tail.map_err(|_| StoreError::Failed(format!("{} was not read in time", self.topic)))?;
        let mut client = leaders.of(self.topic, self.partition)?;
        let end = self.catch_up(&mut client, &mut tail, leaders.cluster(), deadline).await?;
        if tail.offset() < written {
            if Some(end) > written {
                client.leave_uncompressed(self.topic, deadline.left()).await?;
            }
            return Err(client.ends_early(self.topic).into());
        }
        leaders.route.keep(client);
        Ok((tail.folded.clone(), tail.time()))
    }

    /// Returns the end of the log. After an error, `tail` keeps what was read.
    async fn catch_up(
        &self,
        client: &mut BrokerClient,
        tail: &mut Tail<F>,
        cluster: Option<&str>,
        by: Deadline,
    ) -> Result<i64, KafkaError> {
        let Log { topic, partition, .. } = *self;
        let entries =
            |fetched| Vec::from_iter(entries(fetched).into_iter().map(|(at, it)| (at, admitted(it, cluster))));
        let (mut next, mut high_watermark) = (0, i64::MAX);
        if let Some(last) = tail.offset() {
            let records = match client.fetch(topic, partition, last, Duration::ZERO, by.left()).await {
                Err(error) if error.is(Reason::OffsetOutOfRange) => Vec::new(),
                Err(error) => return Err(error),
                Ok(fetched) => {
                    (next, high_watermark) = (fetched.next, fetched.high_watermark);
                    entries(fetched)
                }
            };
            tail.resume(records);
        }
        if tail.offset().is_none() {
            (next, high_watermark) = (client.start_offset(topic, partition, by.left()).await?, i64::MAX);
            if let Some(recent) = self.recent {
                next = next.max(client.end_offset(topic, partition, by.left()).await? - recent);
            }
        }
        while next < high_watermark {
            let fetched = client.fetch(topic, partition, next, Duration::ZERO, by.left()).await?;
            // If a fetch returns nothing more, this is the end, whatever the high watermark is.
            if fetched.next == next {
                break;
            }
            (next, high_watermark) = (fetched.next, fetched.high_watermark);
            tail.extend(entries(fetched));
        }
        Ok(next)
    }
}

/// The end of one replica, and its `recent` records or all.
async fn read_replica(
    mut client: BrokerClient,
    topic: &str,
    partition: i32,
    recent: Option<i64>,
    by: Deadline,
) -> Result<(i64, Vec<Entry>), KafkaError> {
    let offsets = client.replica_offsets(topic, partition, by.left()).await?;
    let mut next = recent.map_or(offsets.start, |recent| offsets.start.max(offsets.end.saturating_sub(recent)));
    let mut records = Vec::new();
    while next < offsets.end {
        let fetched = match client.fetch_uncommitted(topic, partition, next, by.left()).await {
            // Kafka does not promise that clients may read uncommitted records.
            Err(error) if !error.is_timeout() => {
                client.fetch(topic, partition, next, Duration::ZERO, by.left()).await?
            }
            fetched => fetched?,
        };
        if fetched.next == next {
            break;
        }
        next = fetched.next;
        records.extend(entries(fetched).into_iter().map(|(_, entry)| entry));
    }
    Ok((next, records))
}

/// Each process warns once of records from another cluster.
fn admitted(entry: Entry, cluster: Option<&str>) -> Entry {
    static WARNING: Once = Once::new();
    let (entry, other) = origin::admit(entry, cluster);
    if let Some(other) = other {
        WARNING.call_once(|| {
            tracing::warn!(
                "kafka-node ignores records of the cluster {other:?} in its own topics; exclude {TOPIC} and \
                 {PRESENCE_TOPIC} from the mirror that copies them"
            );
        });
    }
    entry
}

fn entries(fetched: Fetched) -> Vec<(i64, Entry)> {
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let records = fetched.records.into_iter().zip(fetched.times);
    records.map(|((offset, (key, value)), at)| (offset, Entry { key: text(key), value: text(value), at })).collect()
}
