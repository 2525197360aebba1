//! The questions to a broker that the checks of a node need. They use `client::kafka::broker`, which must not run in
//! the supervisor's process. So each check receives an [`Ask`], and only calls it if it needs the cluster's answer.
//!
//! Effects: asks a broker, on a thread.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::broker::BrokerClient;
use crate::client::kafka::requests::{ClusterMetadata, Reason};
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::cluster::preconditions::unlisted::check_listed;
use crate::config::Config;
use crate::machine::background::block_on;
use crate::machine::deadline::Deadline;
use crate::model::BrokerId;

/// The time limit for one question.
pub(crate) const CLUSTER_LIMIT: Duration = Duration::from_secs(3);
pub(super) const LATE: &str = "the cluster did not respond in time";
pub(crate) const OTHER_REPLY: &str =
    "the reply does not fit the request: this is a bug in kafka-node, please report it";

/// Topic and index.
pub type Partition = (String, i32);

/// [`ask_directly`] in a command or a child process, `runtime::child::ask_in_child` in the supervisor. Blocks.
pub type Ask = fn(&Config, Question) -> Result<Answer, String>;

#[derive(Debug, Serialize, Deserialize)]
pub enum Question {
    InSync(Vec<Partition>),
    OthersInSync,
    Features,
    ClusterActors,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    /// The in-sync replicas of each partition; `None` for one that no longer exists.
    InSync(Vec<Option<Vec<i32>>>),
    /// Whether no other replica would have to truncate its log to that of this node's broker.
    OthersInSync(bool),
    /// The level of each feature of a KRaft cluster.
    Features(BTreeMap<String, i16>),
    /// The principals that an ACL allows ClusterAction; `None` if the broker does not tell.
    ClusterActors(Option<Vec<String>>),
}

/// Asks in this process. Blocks.
pub fn ask_directly(config: &Config, question: Question) -> Result<Answer, String> {
    let (config, deadline) = (config.clone(), Deadline::after(CLUSTER_LIMIT));
    let ask = async move || {
        let mut broker = connect(&config, deadline).await?;
        let answer = match question {
            Question::InSync(partitions) => {
                return in_sync(&mut broker, &partitions, deadline).await.map(Answer::InSync);
            }
            Question::OthersInSync => {
                let cluster = broker.metadata(None, deadline.left()).await.map_err(|error| error.to_string())?;
                if cluster.brokers.is_empty() {
                    return Err("the broker has no metadata yet".to_owned());
                }
                if cluster.topics.is_empty() && config.uses_zookeeper() {
                    let session = ZooKeeperSession::of(&config);
                    let checked = check_listed(&session, &cluster, None, &[], deadline.left()).await;
                    session.close().await;
                    checked?;
                }
                Ok(Answer::OthersInSync(others_are_in_sync(&cluster, config.this_node().broker)))
            }
            Question::Features => broker.features(deadline.left()).await.map(Answer::Features),
            Question::ClusterActors => Ok(Answer::ClusterActors(broker.cluster_actors(deadline.left()).await.ok())),
        };
        answer.map_err(|error| error.to_string())
    };
    block_on(deadline, ask).unwrap_or_else(|| Err(LATE.to_owned()))
}

async fn in_sync(
    broker: &mut BrokerClient,
    partitions: &[Partition],
    deadline: Deadline,
) -> Result<Vec<Option<Vec<i32>>>, String> {
    let mut topics: Vec<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
    topics.dedup();
    let cluster = broker.metadata(Some(&topics), deadline.left()).await;
    let cluster = cluster.map_err(|error| error.to_string())?;
    if let Some((_, error)) = cluster.refused.iter().find(|(_, error)| !error.is(Reason::UnknownTopicOrPartition)) {
        return Err(error.to_string());
    }
    let replicas = |(topic, index): &Partition| {
        let partition = cluster.topics.get(topic)?.partitions.iter().find(|partition| partition.index == *index)?;
        Some(partition.in_sync.iter().map(|broker| broker.0).collect())
    };
    Ok(partitions.iter().map(replicas).collect())
}

fn others_are_in_sync(cluster: &ClusterMetadata, own: BrokerId) -> bool {
    let mut partitions = cluster.topics.values().flat_map(|topic| &topic.partitions);
    // With eligible leader replicas, the ISR of a partition without a leader is empty.
    !partitions.any(|it| it.replicas.len() > 1 && it.replicas.contains(&own) && it.in_sync.iter().all(|id| *id == own))
}
