//! Reads and changes one key of the quotas of clients. Kafka keeps the other keys of an entity, and its SCRAM logins.
//!
//! Effects: sends requests to a broker or a controller. Only for short-lived processes.

use std::time::Duration;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{self as api, ApiKey};
use kafka_protocol::protocol::StrBytes;

use crate::machine::deadline::Deadline;
use crate::model::settings::{QuotaChange, QuotaEntity};

use super::broker::{Api, BrokerClient, KafkaError};

/// Since Kafka 2.6. Controllers do not have it.
pub(super) const DESCRIBE: Api = (ApiKey::DescribeClientQuotas, 0, 1);
const ALTER: Api = (ApiKey::AlterClientQuotas, 0, 1);
/// Entities in one request. A controller takes 10,000, but with ZooKeeper a broker's handler writes them one by one.
const BATCH: usize = 200;

impl BrokerClient {
    /// The value of `key` for each entity that has it. Needs DescribeConfigs on the cluster.
    pub(crate) async fn quotas(&mut self, key: &str, limit: Duration) -> Result<Vec<(QuotaEntity, f64)>, KafkaError> {
        let request = api::DescribeClientQuotasRequest::default();
        let answer: api::DescribeClientQuotasResponse = self.call(DESCRIBE, limit, &request).await?;
        self.check_code(DESCRIBE, answer.error_code, answer.error_message.as_ref())?;
        let found = answer.entries.into_iter().flatten().filter_map(|entry| {
            let value = entry.values.iter().find(|it| it.key.as_str() == key)?.value;
            let parts = entry.entity.into_iter();
            let parts = parts.map(|part| (part.entity_type.to_string(), part.entity_name.map(|name| name.to_string())));
            Some((parts.collect(), value))
        });
        Ok(found.collect())
    }

    /// Removing an absent key is no error. After an error, some changes may have been made. Needs AlterConfigs on the
    /// cluster.
    pub(crate) async fn alter_quotas(
        &mut self,
        key: &str,
        changes: &[QuotaChange],
        deadline: Deadline,
    ) -> Result<(), KafkaError> {
        for batch in changes.chunks(BATCH) {
            let entries = batch.iter().map(|change| entry(key, change)).collect();
            let request = api::AlterClientQuotasRequest::default().with_entries(entries);
            let answer: api::AlterClientQuotasResponse = self.call(ALTER, deadline.left(), &request).await?;
            answer
                .entries
                .iter()
                .try_for_each(|it| self.check_code(ALTER, it.error_code, it.error_message.as_ref()))?;
            if answer.entries.len() < batch.len() {
                return Err(self.missing(ALTER, "a result for each quota"));
            }
        }
        Ok(())
    }
}

fn entry(key: &str, (entity, value): &QuotaChange) -> EntryData {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let parts = entity.iter().map(|(kind, name)| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.as_deref().map(text))
    });
    let change = OpData::default().with_key(text(key)).with_value(value.unwrap_or(0.0)).with_remove(value.is_none());
    EntryData::default().with_entity(parts.collect()).with_ops(vec![change])
}
