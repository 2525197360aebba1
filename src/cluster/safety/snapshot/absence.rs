//! Finds out how the cluster does without this node's broker, whose disk is slow. Core's `absence` judges.
//!
//! Effects: through `snapshot`, asks the other brokers and the quorum; reads the presences and the clock.

use std::time::Duration;

use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::broker::KafkaError;
use crate::client::zookeeper::znode::{LOCK, ROLL, WATCHDOG};
use crate::cluster::documents::lock::LockDoc;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::safety::absence::{TOPIC_SETTINGS, judge_absence, longest_absence, need_of_quorum, need_of_roll};
use crate::cluster::safety::verdict::{ClusterSnapshot, TopicSeen};
use crate::cluster::store::Store;
use crate::config::Config;
use crate::machine::clock::unix_millis;
use crate::machine::deadline::Deadline;
use crate::model::{Automatic, Need, NodeName, OthersSeen};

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
        let longest_absence = judge_topics(config, &view, deadline).await?;
        Ok((view, longest_absence))
    };
    let presences = async {
        let shared = store.stale_read(&[LOCK, ROLL, WATCHDOG], limit / 2).await;
        // No node follows a damaged document. The roll comes before its lock, because an operator can pause it.
        let roll = shared.parsed(ROLL, RollDoc::parse_optional).unwrap_or_default();
        if let Some(need) = roll.and_then(|roll| need_of_roll(&roll, &own.name)) {
            return Err(need);
        }
        let lock = shared.parsed(LOCK, LockDoc::parse).map_err(|error| Need::Unread(error.to_string()))?;
        // The holder may have passed its safety check, and stop at any moment.
        if let Some(holder) = lock.holders.into_iter().find(|it| it.node != own.name.as_str()) {
            return Err(Need::Stops(NodeName::new(holder.node)));
        }
        // The supervisor learns of the switch only by an exchange that needs a write.
        let only_reports = shared.actions_off().iter().any(|it| it.action == Automatic::TakeOut.describe().name);
        if only_reports || shared.watchdog_off().is_ok_and(|off| off.is_some()) {
            return Err(Need::WatchdogOff);
        }
        Ok(shared.current().map(|it| it.parsed()).unwrap_or_default())
    };
    match tokio::try_join!(quorum, partitions, presences) {
        Ok(((), (view, longest_absence), presences)) => {
            OthersSeen { longest_absence, ..judge_absence(config, &view, &presences, unix_millis()) }
        }
        Err(need) => need.into(),
    }
}

/// The longest absence that all topics with a replica on this node's broker allow.
async fn judge_topics(config: &Config, view: &ClusterSnapshot, deadline: Deadline) -> Result<Option<Duration>, Need> {
    let has_copy =
        |topic: &&TopicSeen| topic.partitions.iter().any(|it| it.replicas.contains(&config.this_node().broker));
    let names = Vec::from_iter(view.topics.iter().filter(has_copy).map(|it| it.name.clone()));
    if names.is_empty() {
        return Ok(None);
    }
    let unread = |error: KafkaError| Need::Unread(error.to_string());
    let mut broker = connect(config, deadline).await.map_err(Need::Unread)?;
    let mut limits = Vec::new();
    for batch in names.chunks(BATCH) {
        for (topic, settings) in broker.topic_configs(batch, &TOPIC_SETTINGS, deadline.left()).await.map_err(unread)? {
            limits.extend(longest_absence(&topic, &settings.map_err(unread)?)?);
        }
    }
    Ok(limits.into_iter().min())
}
