//! Tells a partition that was deleted from one that a broker does not know yet.
//!
//! With ZooKeeper, a new controller first sends the list of brokers, then the partitions that have a live replica, and
//! then the others (`KafkaController.onControllerFailover`). Meanwhile a broker that has just started answers, without
//! an error, that they do not exist. After a power cut that lasts for seconds.
//!
//! Effects: reads ZooKeeper.

use std::time::Duration;

use zookeeper_client::Client;

use crate::client::kafka::requests::ClusterMetadata;
use crate::client::zookeeper::session::{ZooKeeperError, ZooKeeperSession};
use crate::client::zookeeper::znode::{DELETIONS, TOPICS, read, read_all};
use crate::model::PartitionId;

/// Fails if `listed` is not complete yet. `asked` has the topics of the request, or is `None` for all. `absent` are
/// partitions that ZooKeeper has, of topics that are listed without them.
pub async fn check_listed(
    session: &ZooKeeperSession,
    listed: &ClusterMetadata,
    asked: Option<&[&str]>,
    absent: &[PartitionId],
    limit: Duration,
) -> Result<(), String> {
    let found = session.ask(limit, |client| async move {
        let mut topics = match asked {
            Some(names) => names.iter().map(|name| (*name).to_owned()).collect(),
            None => client.list_children(TOPICS).await?,
        };
        topics.retain(|name| !listed.topics.contains_key(name));
        let whole = topics.iter().map(|topic| (topic.as_str(), 0));
        older_than_controller(&client, whole.chain(absent.iter().map(|it| (it.0.as_str(), it.1))).collect()).await
    });
    match found.await {
        // Without these znodes no broker has started yet.
        Ok(None) | Err(ZooKeeperError::NoNode) => Ok(()),
        Ok(Some(topic)) => Err(format!(
            "the controller has not told the brokers about the topic {topic} yet; if that lasts, restart the controller"
        )),
        Err(error) => Err(format!("the topics in ZooKeeper are unknown: {error}")),
    }
}

/// The topic of the first of these `partitions` that is not being deleted, and got its first leader from an earlier
/// controller. So a new partition does not count, nor one that never had a leader.
async fn older_than_controller(
    client: &Client,
    mut partitions: Vec<(&str, i32)>,
) -> Result<Option<String>, ZooKeeperError> {
    if partitions.is_empty() {
        return Ok(None);
    }
    client.sync(TOPICS).await?;
    // First, because a deletion removes this znode last.
    let deleted = client.list_children(DELETIONS).await?;
    partitions.retain(|(topic, _)| deleted.iter().all(|it| it != topic));
    let elected = read(client, "/controller").await?.stat.map_or(i64::MAX, |stat| stat.czxid);
    let paths = partitions.iter().map(|(topic, index)| format!("{TOPICS}/{topic}/partitions/{index}/state"));
    let mut each = partitions.iter().zip(read_all(client, &Vec::from_iter(paths)).await?);
    Ok(each.find(|(_, state)| state.stat.is_some_and(|it| it.czxid < elected)).map(|(it, _)| it.0.to_owned()))
}
