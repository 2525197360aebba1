//! The settings of brokers and topics that Kafka stores in the cluster. A request about a broker must go to that
//! broker.

use anyhow::{Context, Result};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    ApiKey, DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::{Broker, call, ensure_no_error, text};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Broker(u8),
}

impl Resource<'_> {
    /// Returns `key=value` of each setting that is stored in the cluster.
    pub fn stored(self, broker: &dyn Broker) -> Result<Vec<String>> {
        let (kind, name) = self.type_and_name();
        let resource = DescribeConfigsResource::default().with_resource_type(kind).with_resource_name(name);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource.with_configuration_keys(None)]);
        let response: DescribeConfigsResponse = call(broker, ApiKey::DescribeConfigs, 1, &request)?;
        let result = response.results.first().context("the response has no resource")?;
        ensure_no_error(result.error_code, result.error_message.as_ref())?;
        // The sources are 1: topic, 2: broker, 3: all brokers.
        let stored = result.configs.iter().filter(|setting| (1..=3).contains(&setting.config_source));
        Ok(stored.map(|it| format!("{}={}", it.name, it.value.as_deref().unwrap_or_default())).collect())
    }

    /// Sets one key, or deletes it if there is no value.
    pub fn set(self, broker: &dyn Broker, key: &str, value: Option<&str>) -> Result<()> {
        let (kind, name) = self.type_and_name();
        // The operations are 0: set, 1: delete.
        let change = AlterableConfig::default().with_config_operation(value.is_none().into());
        let changes = vec![change.with_name(text(key)).with_value(value.map(text))];
        let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(name);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(changes)]);
        let response: IncrementalAlterConfigsResponse = call(broker, ApiKey::IncrementalAlterConfigs, 0, &request)?;
        let result = response.responses.first().context("the response has no resource")?;
        ensure_no_error(result.error_code, result.error_message.as_ref())
    }

    fn type_and_name(self) -> (i8, StrBytes) {
        match self {
            Self::Topic(name) => (2, text(name)),
            Self::Broker(id) => (4, id.to_string().into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_left_out_and_an_error_is_reported() -> Result<()> {
        let setting = |key: u8, source: u8| [0, 1, key, 0, 1, b'7', 0, source, 0, 0, 0, 0, 0];
        let head = |error: u8| [&[0; 11][..], &[1, 0, error, 0xff, 0xff, 4, 0, 1, b'1', 0, 0, 0, 2]].concat();
        let answer = |error: u8| [&head(error)[..], &setting(b'a', 5), &setting(b'b', 2)].concat();
        let stored = |error: u8| Resource::Broker(1).stored(&&answer(error)[..]);
        assert_eq!(stored(0)?, ["b=7"]);
        assert!(stored(3).is_err_and(|error| error.to_string().starts_with("error 3")));
        Ok(())
    }
}
