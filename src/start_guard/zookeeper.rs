//! Reads the partitions of one broker from ZooKeeper. That works while no broker runs.
//!
//! Effects: reads ZooKeeper.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use zookeeper_client::{Client, Error};

use crate::client::zookeeper::config_znode::ConfigZnode;
use crate::client::zookeeper::session::{ZooKeeperError, ZooKeeperSession};
use crate::client::zookeeper::znode::{DELETIONS, TOPICS, read_all};
use crate::config::Config;
use crate::model::settings::Resource;
use crate::model::{BrokerId, DirectoryId, RegistrationOutcome, Role};

use super::copies::PartitionState;
use super::evidence::Assigned;
use super::image::UNCLEAN_ELECTION;
use super::start::ClusterView;

const CLOSE_LIMIT: Duration = Duration::from_millis(2500);

/// `/brokers/topics/NAME`.
#[derive(Deserialize)]
struct Assignment {
    topic_id: Option<String>,
    partitions: BTreeMap<i32, Vec<BrokerId>>,
}

#[derive(Deserialize)]
struct State {
    leader: BrokerId,
    isr: Vec<BrokerId>,
}

/// The partitions with a replica on this node's broker. `unclean_by_default`: a properties file enables unclean
/// elections. `limit` is for the session, and again for the partitions. The error is what the start must assume instead.
pub(super) async fn own_partitions(
    config: &Config,
    unclean_by_default: bool,
    limit: Duration,
) -> Result<Assigned, ClusterView> {
    let session = ZooKeeperSession::of(config);
    // This read tells a failed login from a server that does not respond.
    let partitions = match session.registration(config.this_node().broker, limit).await {
        RegistrationOutcome::NoAccess(error) => Err(ClusterView::Unreadable { error, is_denied: true }),
        RegistrationOutcome::Unreadable(error) => Err(ClusterView::Unreadable { error, is_denied: false }),
        RegistrationOutcome::Absent if session.lacks_chroot() => Ok(Assigned::default()),
        RegistrationOutcome::Absent | RegistrationOutcome::Held { .. } => {
            let read_if_permitted = |client: Client| async move {
                // A new broker has no registration whose ACL could show that.
                if let Err(error @ (Error::AuthFailed | Error::NoAuth)) = client.get_data(TOPICS).await {
                    let error = format!("cannot read {TOPICS}: {error}");
                    return Ok(Err(ClusterView::Unreadable { error, is_denied: true }));
                }
                read(client, config, unclean_by_default).await.map(Ok)
            };
            let partitions = session.ask(limit, read_if_permitted).await;
            partitions
                .unwrap_or_else(|error| Err(ClusterView::Unreadable { error: error.to_string(), is_denied: false }))
        }
    };
    let _ = tokio::time::timeout(CLOSE_LIMIT, session.close()).await;
    partitions
}

async fn read(client: Client, config: &Config, unclean_by_default: bool) -> Result<Assigned, ZooKeeperError> {
    // A follower may lag behind the leader.
    client.sync(TOPICS).await.or_else(absent)?;
    let deleted = client.list_children(DELETIONS).await.or_else(absent)?;
    let mut topics = client.list_children(TOPICS).await.or_else(absent)?;
    topics.retain(|topic| !deleted.contains(topic));
    let paths: Vec<String> = topics.iter().map(|topic| format!("{TOPICS}/{topic}")).collect();
    let mut topic_ids = BTreeMap::new();
    let mut assigned = Vec::new();
    for (topic, znode) in topics.iter().zip(read_all(&client, &paths).await?) {
        // The topic was deleted meanwhile, or is being created.
        let Ok(assignment) = serde_json::from_slice::<Assignment>(&znode.data) else { continue };
        topic_ids.extend(assignment.topic_id.as_deref().and_then(DirectoryId::parse).map(|id| (topic.clone(), id)));
        let own = assignment.partitions.into_iter().filter(|(_, all)| all.contains(&config.this_node().broker));
        assigned.extend(own.map(|(index, replicas)| ((topic.clone(), index), replicas)));
    }

    let mut own_topics: Vec<&String> = assigned.iter().map(|((topic, _), _)| topic).collect();
    own_topics.dedup();
    let brokers = config.nodes_with(Role::Kafka).map(|node| Resource::Broker(node.broker));
    let of_brokers = unclean_settings(&client, brokers.chain([Resource::Cluster]).collect()).await?;
    let default = unclean_by_default || of_brokers.contains(&Some(true));
    let of_topics = unclean_settings(&client, own_topics.iter().map(|it| Resource::Topic((*it).clone())).collect());
    let of_topics: BTreeMap<&String, Option<bool>> = own_topics.iter().copied().zip(of_topics.await?).collect();

    let path = |((topic, index), _): &((String, i32), _)| format!("{TOPICS}/{topic}/partitions/{index}/state");
    let states = read_all(&client, &assigned.iter().map(path).collect::<Vec<_>>()).await?;
    let mut partitions = Vec::new();
    for ((id, replicas), znode) in assigned.iter().zip(states) {
        // A partition without a state has never had a leader, and so no record.
        let Ok(State { leader, isr }) = serde_json::from_slice(&znode.data) else { continue };
        partitions.push(PartitionState {
            id: id.clone(),
            replicas: replicas.clone(),
            leader: Some(leader).filter(|leader| leader.0 >= 0),
            in_sync: isr,
            elects_unclean: of_topics.get(&id.0).copied().flatten().unwrap_or(default),
            ..PartitionState::default()
        });
    }
    Ok(Assigned { partitions, topic_ids, has_outlived_copy: false })
}

/// The znodes of Kafka do not exist before the first start of a broker.
fn absent<T: Default>(error: Error) -> Result<T, Error> {
    if error == Error::NoNode { Ok(T::default()) } else { Err(error) }
}

/// What each resource has stored about unclean elections.
async fn unclean_settings(client: &Client, resources: Vec<Resource>) -> Result<Vec<Option<bool>>, ZooKeeperError> {
    let mut settings = Vec::new();
    let paths: Vec<String> = resources.iter().map(ConfigZnode::path).collect();
    let znodes = match read_all(client, &paths).await {
        // Only Kafka's own user may read the settings of a broker, because they can contain passwords.
        Err(Error::NoAuth) => return Ok(vec![None; paths.len()]),
        znodes => znodes?,
    };
    for (path, znode) in paths.iter().zip(znodes) {
        let value = ConfigZnode::parse(path, &znode.data)?.config.remove(UNCLEAN_ELECTION);
        settings.push(value.map(|value| value.trim().eq_ignore_ascii_case("true")));
    }
    Ok(settings)
}
