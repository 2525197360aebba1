//! The quotas and logins that a cluster stores: what `kafka-configs.sh` calls the entities user, client-id and ip.
//! During a migration to KRaft, `inventory` reads them from ZooKeeper's data and from a broker, so that they can be
//! compared.
//!
//! Effects: sends requests to a broker.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::{self as api, ApiKey};

use crate::client::zookeeper::config_znode::{ConfigZnode, DEFAULT, decoded};

use super::broker::{Api, BrokerClient, KafkaError};
use super::quotas::DESCRIBE as QUOTAS;

/// Since Kafka 2.7.
const LOGINS: Api = (ApiKey::DescribeUserScramCredentials, 0, 0);
/// The kinds of entities, and their directories in ZooKeeper.
const KINDS: [(&str, &str); 3] = [("user", "users"), ("client-id", "clients"), ("ip", "ips")];
/// SCRAM mechanisms by their number in the protocol.
const MECHANISMS: [&str; 3] = ["unknown mechanism", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// Settings by name, such as `producer_byte_rate of user ada, client-id app`.
pub type Entities = BTreeMap<String, String>;

/// The entities in the znodes below `/config`.
pub fn of_zookeeper(znodes: &BTreeMap<String, String>) -> Entities {
    let mut all = Entities::new();
    for (path, text) in znodes {
        let parts: Vec<&str> = path.trim_start_matches("/config/").split('/').collect();
        let kind =
            |directory: &str| KINDS.into_iter().find(|(_, candidate)| *candidate == directory).map(|(kind, _)| kind);
        let entity = match parts.as_slice() {
            [directory, name] => kind(directory).map(|kind| format!("{kind} {}", decoded(name))),
            ["users", user, "clients", client] => {
                Some(format!("user {}, client-id {}", decoded(user), decoded(client)))
            }
            _ => None, // topics, brokers and directories
        };
        let Some(entity) = entity else { continue };
        let znode: ConfigZnode = serde_json::from_str(text).unwrap_or_default();
        for (key, value) in znode.config {
            // salt=..,stored_key=..,server_key=..,iterations=4096
            let iterations = value.split(',').find_map(|part| part.strip_prefix("iterations="));
            let value = iterations.map(str::to_owned).unwrap_or(value);
            all.insert(format!("{key} of {entity}"), value);
        }
    }
    all
}

impl BrokerClient {
    /// The entities that this broker knows, within `limit`.
    pub async fn entities(&mut self, limit: Duration) -> Result<Entities, KafkaError> {
        let mut all = Entities::new();
        let request = api::DescribeClientQuotasRequest::default();
        let answer: api::DescribeClientQuotasResponse = self.call(QUOTAS, limit, &request).await?;
        self.check_code(QUOTAS, answer.error_code, answer.error_message.as_ref())?;
        for entry in answer.entries.into_iter().flatten() {
            let name = |(kind, _): (&str, &str)| {
                let part = entry.entity.iter().find(|part| part.entity_type.as_str() == kind)?;
                Some(format!("{kind} {}", part.entity_name.as_ref().map_or(DEFAULT, |name| name.as_str())))
            };
            let entity: Vec<String> = KINDS.into_iter().filter_map(name).collect();
            let entity = entity.join(", ");
            all.extend(
                entry.values.iter().map(|it| (format!("{} of {entity}", it.key.as_str()), it.value.to_string())),
            );
        }
        let request = api::DescribeUserScramCredentialsRequest::default().with_users(None);
        let answer: api::DescribeUserScramCredentialsResponse = self.call(LOGINS, limit, &request).await?;
        self.check_code(LOGINS, answer.error_code, answer.error_message.as_ref())?;
        for login in answer.results {
            for info in login.credential_infos {
                let mechanism = usize::try_from(info.mechanism).ok().and_then(|number| MECHANISMS.get(number));
                let mechanism = mechanism.unwrap_or(&MECHANISMS[0]);
                all.insert(format!("{mechanism} of user {}", login.user.as_str()), info.iterations.to_string());
            }
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entities_of_zookeeper_have_the_names_that_brokers_report() {
        let znodes = [
            ("/config/topics/users", r#"{"version":1,"config":{"retention.ms":"1"}}"#),
            ("/config/users", "null"),
            ("/config/users/CN%3Dada%2A", r#"{"version":1,"config":{"SCRAM-SHA-256":"salt=YQ==,iterations=4096"}}"#),
            ("/config/users/ada/clients/<default>", r#"{"version":1,"config":{"producer_byte_rate":"1024"}}"#),
            ("/config/clients/100%", r#"{"version":1,"config":{"request_percentage":"50"}}"#),
        ];
        let entities = of_zookeeper(&znodes.map(|(path, text)| (path.to_owned(), text.to_owned())).into());
        let expected = [
            ("SCRAM-SHA-256 of user CN=ada*", "4096"),
            ("producer_byte_rate of user ada, client-id <default>", "1024"),
            ("request_percentage of client-id 100%", "50"),
        ];
        assert_eq!(entities, expected.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
    }
}
