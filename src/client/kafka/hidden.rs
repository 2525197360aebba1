//! Checks whether a broker's authorizer hides topics from kafka-node. `snapshot` and `prober` call it.
//!
//! A Metadata reply for all topics omits, without an error, each topic that the client may not describe
//! (`KafkaApis.getTopicMetadata`, 2.6 to 4.4). But the log directories of a broker list every partition that it has,
//! whatever the ACLs of the topics are. If Metadata requests a hidden topic by name, the broker refuses; for a deleted
//! topic it returns "unknown".
//!
//! Absent on purpose: the consequences of a hidden topic (`cluster::safety::snapshot` and `cluster::watch::isr`).
//!
//! Effects: sends requests to a broker.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;

use crate::client::connection::connector::{Connector, Target};
use crate::client::connection::dial::Link;
use crate::client::connection::wire::{Failure, exchange, request, text};
use crate::model::Hidden;

use super::census::metadata;
use super::prober::{ALL_TOPICS, DESCRIBE_LOG_DIRS, log_dirs};

/// All releases from 2.0 to 4.4 support this version. Since v4, a Metadata request can forbid the broker to create
/// topics.
pub(super) const METADATA_BY_NAME: (i16, i16) = (3, 4);
/// The same limit as for a Metadata reply with all topics.
const REPLY_CAP: i32 = 32 * 1024 * 1024;
/// No broker has this id.
const NO_BROKER: i32 = -1;

/// A topic that does not exist. A client that may describe all topics gets the reply "unknown", every other client is
/// refused.
pub(crate) const NONEXISTENT_TOPIC: &str = "no-such-topic.kafka-node";
/// How ACLs name all topics.
const ANY_TOPIC: &str = "*";

/// Which of the partitions on the broker at `address` (`host:port`) are hidden, within `limit` in total. `replicas` is
/// the number of partitions that Metadata lists for this broker. `None` if all of them are visible.
///
/// # Errors
/// The reason why the broker gave no usable reply, as text.
pub async fn hidden(
    connector: &Connector,
    address: &str,
    replicas: u32,
    limit: Duration,
) -> Result<Option<Hidden>, String> {
    let asked = async {
        let mut link = connector.connect(address, Target::Any).await?;
        hidden_on(&mut link, replicas).await
    };
    let answer = timeout(limit, asked).await;
    answer.map_or_else(|_| Err("no response in time".to_owned()), |answer| answer.map_err(|it: Failure| it.to_string()))
}

/// As [`hidden`], on an open connection.
pub(crate) async fn hidden_on(link: &mut Link, replicas: u32) -> Result<Option<Hidden>, Failure> {
    let reply = exchange(link, &request(DESCRIBE_LOG_DIRS, 1, &ALL_TOPICS.to_be_bytes()), REPLY_CAP).await;
    let reply = match reply {
        // A release before 2.0 does not know this request and closes the connection.
        Err(Failure::Broken(_)) => return Ok(None),
        reply => reply?,
    };
    let directories = log_dirs(&reply, 1).map_err(Failure::Invalid)?;
    let names = match &directories {
        Some(found) if found.partitions <= replicas => return Ok(None),
        Some(found) => found.topics.iter().copied().collect(),
        None => vec![NONEXISTENT_TOPIC.as_bytes()],
    };
    let answer = exchange(link, &request(METADATA_BY_NAME, 2, &by_name(&names)), REPLY_CAP).await?;
    let refused = metadata(&answer, METADATA_BY_NAME.1, 2, NO_BROKER).map_err(Failure::Invalid)?.refused;
    Ok(match (directories, refused.is_empty()) {
        (Some(_), true) => None,
        (Some(_), false) => Some(Hidden::Topics(refused)),
        (None, true) => Some(Hidden::Unknown),
        (None, false) => Some(Hidden::Topics(BTreeSet::from([ANY_TOPIC.to_owned()]))),
    })
}

/// The body of a Metadata request for these topics, which forbids the broker to create them.
pub(super) fn by_name(topics: &[&[u8]]) -> Vec<u8> {
    let mut body = (topics.len() as i32).to_be_bytes().to_vec();
    for topic in topics {
        body.extend(text(topic));
    }
    body.push(0);
    body
}
