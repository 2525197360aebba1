//! Finds out how the cluster does without this node's broker, whose disk is slow. Core's `absence` judges.
//!
//! Effects: through `snapshot`, asks the other brokers and the quorum; reads the presences and the clock.

use std::time::Duration;

use crate::client::kafka::bootstrap::connect;
use crate::client::zookeeper::znode::LOCK;
use crate::cluster::documents::lock::LockDoc;
use crate::cluster::safety::absence::{judge_absence, need_of_quorum};
use crate::cluster::safety::verdict::{ClusterSnapshot, TopicSeen};
use crate::cluster::store::Store;
use crate::config::Config;
use crate::machine::clock::unix_millis;
use crate::machine::deadline::Deadline;
use crate::model::{Need, NodeName, OthersSeen};
use crate::start_guard::image::UNCLEAN_ELECTION;

use super::{BATCH, deciding, members, read_partitions};

/// A missing vote does not wait for the other reads.
pub(crate) async fn check_absence(config: &Config, store: &Store, limit: Duration) -> OthersSeen {
    let deadline = Deadline::after(limit);
    let own = config.this_node();
    let quorum = async {
        if own.is_combined()
            && let Some(need) = need_of_quorum(config, &members(config, limit).await)
        {
            return Err(need);
        }
        Ok(())
    };
    let partitions = async {
        let view = read_partitions(deciding(config).await, store, own.broker, deadline).await;
        match unclean_topic(config, &view, deadline).await.map_err(Need::Unread)? {
            Some(topic) => Err(Need::UncleanElection(topic)),
            None => Ok(view),
        }
    };
    let presences = async {
        let shared = store.glance(&[LOCK], limit / 2).await;
        let lock = shared.parsed(LOCK, LockDoc::parse).map_err(|error| Need::Unread(error.to_string()))?;
        // The holder may have passed its safety check, and stop at any moment.
        match lock.holders.into_iter().find(|it| it.node != own.name.as_str()) {
            Some(holder) => Err(Need::Stops(NodeName::new(holder.node))),
            None => Ok(shared.current().map(|it| it.parsed()).unwrap_or_default()),
        }
    };
    match tokio::try_join!(quorum, partitions, presences) {
        Ok(((), view, presences)) => judge_absence(config, &view, &presences, unix_millis()),
        Err(need) => need.into(),
    }
}

/// A topic that allows unclean elections, and has a replica on this node's broker.
async fn unclean_topic(config: &Config, view: &ClusterSnapshot, deadline: Deadline) -> Result<Option<String>, String> {
    let has_copy =
        |topic: &&TopicSeen| topic.partitions.iter().any(|it| it.replicas.contains(&config.this_node().broker));
    let names = Vec::from_iter(view.topics.iter().filter(has_copy).map(|it| it.name.clone()));
    if names.is_empty() {
        return Ok(None);
    }
    let mut broker = connect(config, deadline).await?;
    for batch in names.chunks(BATCH) {
        let replies = broker.topic_configs(batch, &[UNCLEAN_ELECTION], deadline.left()).await;
        for (topic, settings) in replies.map_err(|error| error.to_string())? {
            let settings = settings.map_err(|error| error.to_string())?;
            if settings.get(UNCLEAN_ELECTION).is_some_and(|it| it.trim().eq_ignore_ascii_case("true")) {
                return Ok(Some(topic));
            }
        }
    }
    Ok(None)
}
