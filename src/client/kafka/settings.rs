//! Reads and changes what `kafka-configs.sh` does for topics and brokers, and lists the registered brokers.
//!
//! Effects: sends requests to a broker, and changes settings.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{self as api, ApiKey};
use kafka_protocol::protocol::StrBytes;

use crate::model::BrokerId;
pub use crate::model::settings::{Alteration, Levels, Resource, Settings};
use crate::plan::temporary::marked_value;

use super::broker::{Api, BrokerClient, KafkaError, KafkaErrorKind};
use super::requests::{DESCRIBE_CONFIGS, Reason};

const ALTER_CONFIGS: Api = (ApiKey::IncrementalAlterConfigs, 0, 0);
/// The operation for a key without a value.
const DELETE: i8 = 1;
/// Since v2 (Kafka 4.0), the reply can contain fenced brokers.
const DESCRIBE_CLUSTER: Api = (ApiKey::DescribeCluster, 2, 2);

/// What IncrementalAlterConfigs does with a value. The last two take the items of a list.
#[derive(Clone, Copy)]
pub(crate) enum Operation {
    Set = 0,
    Append = 2,
    Subtract = 3,
}

/// `ConfigResource.Type`, and the name.
fn encoded(resource: &Resource) -> (i8, StrBytes) {
    match resource {
        Resource::Topic(name) => (2, StrBytes::from_string(name.clone())),
        Resource::Broker(id) => (4, StrBytes::from_string(id.0.to_string())),
        Resource::Cluster => (4, StrBytes::default()),
    }
}

impl BrokerClient {
    /// Reads these keys, or all keys if `keys` is empty. A topic that does not exist has no settings.
    pub async fn settings(
        &mut self,
        resources: &[Resource],
        keys: &[&'static str],
        limit: Duration,
    ) -> Result<Vec<Levels>, KafkaError> {
        let keys = (!keys.is_empty()).then(|| keys.iter().map(|key| StrBytes::from_static_str(key)).collect());
        let describe = |(kind, name)| {
            let resource = DescribeConfigsResource::default().with_resource_type(kind).with_resource_name(name);
            resource.with_configuration_keys(keys.clone())
        };
        let request = api::DescribeConfigsRequest::default()
            .with_resources(resources.iter().map(encoded).map(describe).collect())
            .with_include_synonyms(true);
        let answer: api::DescribeConfigsResponse = self.call(DESCRIBE_CONFIGS, limit, &request).await?;
        let mut all = Vec::new();
        for resource in resources {
            let (kind, name) = encoded(resource);
            let result = answer.results.iter().find(|it| it.resource_type == kind && it.resource_name == name);
            let result = result.ok_or_else(|| self.missing(DESCRIBE_CONFIGS, &resource.to_string()))?;
            self.check_resource(DESCRIBE_CONFIGS, resource, result.error_code, result.error_message.as_ref())?;
            let mut levels = Levels::default();
            for synonym in result.configs.iter().flat_map(|config| &config.synonyms) {
                let value = synonym.value.as_ref().map_or("", |value| value.as_str());
                if let (2, Some(value)) = (synonym.source, marked_value(&synonym.name, value)) {
                    levels.temporary.insert(synonym.name.as_str().to_owned(), value);
                    continue;
                }
                // The numbers of `DescribeConfigsResponse.ConfigSource`.
                let level = match synonym.source {
                    1 => &mut levels.topic,
                    2 => &mut levels.broker,
                    3 => &mut levels.cluster,
                    4 => &mut levels.file,
                    _ => &mut levels.built_in,
                };
                level.insert(synonym.name.as_str().to_owned(), value.to_owned());
                if synonym.value.is_none() && (1..=4).contains(&synonym.source) {
                    levels.hidden.insert(synonym.name.as_str().to_owned());
                }
            }
            all.push(levels);
        }
        Ok(all)
    }

    /// Changes settings. A topic that does not exist is left out.
    pub async fn alter(&mut self, alterations: &[Alteration], limit: Duration) -> Result<(), KafkaError> {
        self.send_alterations(alterations, Operation::Set, false, limit).await
    }

    /// `None` deletes the key.
    pub(crate) async fn alter_key(
        &mut self,
        resource: &Resource,
        key: &'static str,
        operation: Operation,
        value: Option<String>,
        limit: Duration,
    ) -> Result<(), KafkaError> {
        let alteration = Alteration { resource: resource.clone(), values: [(key, value)].into() };
        self.send_alterations(&[alteration], operation, false, limit).await
    }

    /// Asks whether Kafka would accept these changes, and makes none.
    pub(crate) async fn validate(&mut self, alterations: &[Alteration], limit: Duration) -> Result<(), KafkaError> {
        self.send_alterations(alterations, Operation::Set, true, limit).await
    }

    async fn send_alterations(
        &mut self,
        alterations: &[Alteration],
        operation: Operation,
        only_validates: bool,
        limit: Duration,
    ) -> Result<(), KafkaError> {
        let config = |(key, value): (&&'static str, &Option<String>)| {
            AlterableConfig::default()
                .with_name(StrBytes::from_static_str(key))
                .with_config_operation(if value.is_some() { operation as i8 } else { DELETE })
                .with_value(value.clone().map(StrBytes::from_string))
        };
        let resource = |alteration: &Alteration| {
            let (kind, name) = encoded(&alteration.resource);
            let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(name);
            resource.with_configs(alteration.values.iter().map(config).collect())
        };
        let request = api::IncrementalAlterConfigsRequest::default()
            .with_validate_only(only_validates)
            .with_resources(alterations.iter().map(resource).collect());
        let answer: api::IncrementalAlterConfigsResponse = self.call(ALTER_CONFIGS, limit, &request).await?;
        alterations.iter().try_for_each(|Alteration { resource, .. }| {
            let (kind, name) = encoded(resource);
            let result = answer.responses.iter().find(|it| it.resource_type == kind && it.resource_name == name);
            let result = result.ok_or_else(|| self.missing(ALTER_CONFIGS, &resource.to_string()))?;
            self.check_resource(ALTER_CONFIGS, resource, result.error_code, result.error_message.as_ref())
        })
    }

    /// The brokers that the controllers have registered, running or not. Empty before Kafka 4, which does not tell.
    pub async fn registered_brokers(&mut self, limit: Duration) -> Result<BTreeSet<BrokerId>, KafkaError> {
        let request = api::DescribeClusterRequest::default().with_include_fenced_brokers(true);
        let answer: api::DescribeClusterResponse = match self.call(DESCRIBE_CLUSTER, limit, &request).await {
            Err(error) if matches!(error.kind, KafkaErrorKind::Version(_)) => return Ok(BTreeSet::new()),
            answer => answer?,
        };
        self.check_code(DESCRIBE_CLUSTER, answer.error_code, answer.error_message.as_ref())?;
        Ok(answer.brokers.iter().map(|broker| BrokerId(broker.broker_id.0)).collect())
    }

    /// As `check_code`, with the resource in the message.
    fn check_resource(&self, api: Api, of: &Resource, code: i16, message: Option<&StrBytes>) -> Result<(), KafkaError> {
        if code == 0 || code == Reason::UnknownTopicOrPartition.code() {
            return Ok(());
        }
        let message = message.map_or_else(|| of.to_string(), |message| format!("{of}: {}", message.as_str()));
        self.check_code(api, code, Some(&StrBytes::from_string(message)))
    }
}
