//! Creates the shared topics, and adds the settings that the topic of an earlier release lacks.
//!
//! Effects: creates topics, and changes their settings.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::kafka::quorum;
use crate::client::kafka::requests::{NewTopic, Reason};
use crate::client::kafka::settings::{Alteration, Resource};
use crate::cluster::store::StoreError;
use crate::cluster::store::topic_settings::{
    COMMON, MIN_IN_SYNC, REPLICAS, SMALL, denies_others, expiry_of_presences, may_create_presence_topic, missing,
    of_documents, wanted_replicas,
};
use crate::logs::audit_records;
use crate::machine::deadline::Deadline;
use crate::model::{ActionMode, Automatic};

use super::route::Leaders;
use super::{PRESENCE_TOPIC, TOPIC};

/// The time until the next look if all is done or Kafka has refused it, and if it may succeed soon.
const RARELY: Duration = Duration::from_secs(24 * 3600);
pub(super) const SOON: Duration = Duration::from_secs(60);

/// Creates the topic of the documents. The result is [`StoreError::Conflict`] if the next try can find it.
///
/// While too few brokers are up, Kafka refuses to create the topic.
pub(super) async fn create_documents(leaders: &Leaders<'_>) -> StoreError {
    let (config, deadline) = (&leaders.route.config, leaders.deadline);
    let replicas = wanted_replicas(config);
    let configs = of_documents(replicas);
    let topic = NewTopic { name: TOPIC, partitions: 2, replicas: replicas as i16, configs: &configs };
    match create(&mut leaders.any(), topic, deadline).await {
        Err(error) if error.is(Reason::InvalidReplicationFactor) => {
            match quorum::separate(config, deadline.left() / 2).await {
                Some(reason) => StoreError::Failed(format!("{}: {reason}", reason.code())),
                None => error.into(),
            }
        }
        Err(error) if !error.is(Reason::TopicAlreadyExists) => error.into(),
        Ok(()) => {
            audit_records::acted(Automatic::CreateTopic, format!("created the topic {TOPIC} for the shared documents"));
            StoreError::Conflict
        }
        Err(_) => StoreError::Conflict,
    }
}

/// Creates `topic` with the settings that both topics have.
async fn create(client: &mut BrokerClient, topic: NewTopic<'_>, deadline: Deadline) -> Result<(), KafkaError> {
    let needed = [topic.configs, &COMMON].concat();
    let all = [&needed[..], &SMALL].concat();
    match client.create_topic(&NewTopic { configs: &all, ..topic.clone() }, deadline.left()).await {
        // An operator's policy may forbid small segments, and a large topic is better than none.
        Err(error) if error.is(Reason::PolicyViolation) || error.is(Reason::InvalidConfig) => {
            client.create_topic(&NewTopic { configs: &needed, ..topic }, deadline.left()).await
        }
        created => created,
    }
}

/// Adds missing ACLs and settings, and creates the topic of the presences. Everything works without them. Returns the time until
/// the next look.
pub(super) async fn maintain(leaders: &Leaders<'_>, mode: ActionMode) -> Result<Duration, KafkaError> {
    let (config, deadline, mut client) = (&leaders.route.config, leaders.deadline, leaders.any());
    if denies_others(config) && mode == ActionMode::Reports {
        audit_records::would_act(Automatic::MaintainTopics, format!("deny all other users access to {TOPIC}"));
    } else if denies_others(config) {
        match client.deny_all(TOPIC, deadline.left()).await {
            Err(error) if error.is_refusal() => tracing::warn!("cannot protect the topic {TOPIC}: {error}"),
            denied => denied?,
        }
    }
    let resource = Resource::Topic(TOPIC.to_owned());
    let stored = match client.settings(std::slice::from_ref(&resource), &[], deadline.left()).await {
        Err(error) if error.is_refusal() => return Ok(RARELY),
        levels => levels?.pop().unwrap_or_default().topic,
    };
    // Without any settings, the broker does not know the topic.
    let mut values = if stored.is_empty() { BTreeMap::new() } else { missing(config, &stored) };
    // The topic was created for one broker, and has got more replicas since.
    let partitions = leaders.metadata.topics.get(TOPIC).map_or(&[][..], |topic| &topic.partitions);
    let has_grown = !partitions.is_empty() && partitions.iter().all(|partition| partition.in_sync.len() >= REPLICAS);
    if has_grown && stored.get(MIN_IN_SYNC).is_some_and(|minimum| minimum == "1") {
        values.insert(MIN_IN_SYNC, "2".to_owned());
    }
    add(&mut client, TOPIC, values, mode, deadline).await?;
    let documents = leaders.metadata.topics.get(TOPIC).and_then(|topic| topic.partitions.first());
    let replicas = documents.map_or(0, |partition| partition.replicas.len()).min(REPLICAS);
    // Without followers, a sync delays no other partition.
    let is_wanted = !leaders.has_presence_topic() && replicas > 1 && may_create_presence_topic(config);
    if leaders.has_presence_topic() {
        match client.settings(&[Resource::Topic(PRESENCE_TOPIC.to_owned())], &[], deadline.left()).await {
            Err(error) if error.is_refusal() => {}
            levels => {
                let values = expiry_of_presences(&levels?.pop().unwrap_or_default().topic);
                add(&mut client, PRESENCE_TOPIC, values, mode, deadline).await?;
            }
        }
    } else if is_wanted && mode == ActionMode::Reports {
        audit_records::would_act(Automatic::MaintainTopics, format!("create the topic {PRESENCE_TOPIC}"));
    } else if is_wanted {
        let configs = [(MIN_IN_SYNC, stored.get(MIN_IN_SYNC).map_or("2", String::as_str))];
        let topic = NewTopic { name: PRESENCE_TOPIC, partitions: 1, replicas: replicas as i16, configs: &configs };
        match create(&mut client, topic, deadline).await {
            Ok(()) => {
                audit_records::acted(
                    Automatic::MaintainTopics,
                    format!("created the topic {PRESENCE_TOPIC} for the states of the nodes"),
                );
                add(&mut client, PRESENCE_TOPIC, expiry_of_presences(&BTreeMap::new()), mode, deadline).await?;
            }
            Err(error) if error.is(Reason::TopicAlreadyExists) => {}
            Err(error) if error.is_refusal() && !error.is(Reason::InvalidReplicationFactor) => {
                tracing::info!(
                    "the states of the nodes stay in {TOPIC}, where each costs a write to disk, because Kafka refuses to create {PRESENCE_TOPIC}: {error}"
                );
            }
            Err(error) => return Err(error),
        }
    }
    leaders.route.keep(client);
    Ok(RARELY)
}

/// Adds settings to `topic`. It is no error if Kafka refuses them.
async fn add(
    client: &mut BrokerClient,
    topic: &str,
    values: BTreeMap<&'static str, String>,
    mode: ActionMode,
    deadline: Deadline,
) -> Result<(), KafkaError> {
    if values.is_empty() {
        return Ok(());
    }
    let added = values.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", ");
    if mode == ActionMode::Reports {
        audit_records::would_act(Automatic::MaintainTopics, format!("add {added} to the topic {topic}"));
        return Ok(());
    }
    let values = values.into_iter().map(|(key, value)| (key, Some(value))).collect();
    match client.alter(&[Alteration { resource: Resource::Topic(topic.to_owned()), values }], deadline.left()).await {
        Ok(()) => audit_records::acted(
            Automatic::MaintainTopics,
            format!("the topic {topic} now has {added}, so that it stays small and safe"),
        ),
        Err(error) if error.is_refusal() => {
            tracing::info!("the topic {topic} would stay smaller with {added}, but Kafka refuses that: {error}");
        }
        Err(error) => return Err(error),
    }
    Ok(())
}
