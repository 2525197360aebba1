//! The ACLs and delegation tokens that a cluster stores. During a migration to KRaft, `inventory` reads them from
//! ZooKeeper's data and from Kafka, so that they can be compared.
//!
//! Effects: sends requests to a broker or controller.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::{self as api, ApiKey};
use serde_json::Value;

use crate::client::zookeeper::config_znode::decoded;

use super::broker::{Api, BrokerClient, KafkaError};
use super::entities::Entities;
use super::requests::Reason;

/// The znodes of literal and of prefixed ACLs.
pub const ACL_ROOTS: [&str; 2] = ["/kafka-acl", "/kafka-acl-extended/prefixed"];
pub const TOKENS: &str = "/delegation_token/tokens";

const DESCRIBE_ACLS: Api = (ApiKey::DescribeAcls, 1, 3);
const DESCRIBE_TOKENS: Api = (ApiKey::DescribeDelegationToken, 1, 3);
/// In a filter for ACLs.
const ANY: i8 = 1;
/// The names of the protocol's numbers, from 0.
const PATTERNS: &str = "unknown any match literal prefixed";
const RESOURCES: &str = "unknown any topic group cluster transactionalid delegationtoken user";
const PERMISSIONS: &str = "unknown any deny allow";
const OPERATIONS: &str = "unknown any all read write create delete alter describe clusteraction describeconfigs \
                          alterconfigs idempotentwrite createtokens describetokens";

/// An ACL has no value: all of it is in its name. `Err` if ZooKeeper cannot store it, because its resource has a slash.
pub type Acl = Result<(String, String), String>;

fn acl(words: [&str; 4], resource: &str, principal: &str, host: &str) -> Acl {
    let [permission, operation, pattern, kind] = words.map(|word| word.to_ascii_lowercase().replace('_', ""));
    let name = format!("ACL {permission} {operation} on {pattern} {kind} {resource} for {principal} from {host}");
    if resource.contains('/') {
        return Err(format!(
            "ZooKeeper cannot store a name with a slash, so the next active controller would stop writing to it: remove the {name}"
        ));
    }
    Ok((name, String::new()))
}

/// The ACLs in `znodes`.
///
/// # Errors
/// One of them would stop the controllers' copy (`AclEntry`).
pub fn acls(znodes: &BTreeMap<String, String>) -> Result<Entities, String> {
    let mut all = Entities::new();
    for (root, pattern) in ACL_ROOTS.into_iter().zip(["literal", "prefixed"]) {
        for (path, text) in znodes {
            let below = path.strip_prefix(root).and_then(|rest| rest.strip_prefix('/')?.split_once('/'));
            let Some((kind, resource)) = below else { continue };
            let znode: Value = serde_json::from_str(text).unwrap_or_default();
            for entry in znode["acls"].as_array().into_iter().flatten() {
                let [permission, operation, principal, host] = ["permissionType", "operation", "principal", "host"]
                    .map(|key| entry[key].as_str().unwrap_or_default());
                if !principal.contains(':') {
                    return Err(format!(
                        "the controllers cannot copy the ACL for \"{principal}\" in the znode {path}, because the principal has no type such as User: remove that ACL"
                    ));
                }
                all.extend(acl([permission, operation, pattern, kind], resource, principal, host));
            }
        }
    }
    Ok(all)
}

/// The id of each delegation token in `znodes`, and a name for messages: the id is one half of the token's login.
pub fn tokens(znodes: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let token = |(path, text): (&String, &String)| {
        let id = path.strip_prefix(TOKENS)?.strip_prefix('/')?;
        let znode: Value = serde_json::from_str(text).ok()?;
        Some((id.to_owned(), format!("delegation token of {}", decoded(znode["owner"].as_str()?))))
    };
    znodes.iter().filter_map(token).collect()
}

impl BrokerClient {
    /// The ACLs that this broker or controller applies, within `limit`.
    pub async fn acls(&mut self, limit: Duration) -> Result<Vec<Acl>, KafkaError> {
        let request = api::DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let answer: api::DescribeAclsResponse = self.call(DESCRIBE_ACLS, limit, &request).await?;
        self.check_code(DESCRIBE_ACLS, answer.error_code, answer.error_message.as_ref())?;
        let word =
            |all: &'static str, number: i8| all.split(' ').nth(number.unsigned_abs().into()).unwrap_or("unknown");
        let mut all = Vec::new();
        for on in &answer.resources {
            let (pattern, kind) = (word(PATTERNS, on.pattern_type), word(RESOURCES, on.resource_type));
            for it in &on.acls {
                let words = [word(PERMISSIONS, it.permission_type), word(OPERATIONS, it.operation), pattern, kind];
                all.push(acl(words, on.resource_name.as_str(), it.principal.as_str(), it.host.as_str()));
            }
        }
        Ok(all)
    }

    /// The ids of the delegation tokens that this client may see; `None` if the broker accepts no tokens.
    pub async fn tokens(&mut self, limit: Duration) -> Result<Option<BTreeSet<String>>, KafkaError> {
        let request = api::DescribeDelegationTokenRequest::default().with_owners(None);
        let answer: api::DescribeDelegationTokenResponse = self.call(DESCRIBE_TOKENS, limit, &request).await?;
        if answer.error_code == Reason::DelegationTokenAuthDisabled.code() {
            return Ok(None);
        }
        self.check_code(DESCRIBE_TOKENS, answer.error_code, None)?;
        Ok(Some(answer.tokens.iter().map(|token| token.token_id.as_str().to_owned()).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acl_that_zookeeper_cannot_store_is_named() {
        let acl = acl(["allow", "read", "literal", "group"], "team/app", "User:a", "*");
        assert!(acl.is_err_and(|why| why.contains("remove the ACL allow read on literal group team/app for User:a")));
    }

    #[test]
    fn acls_and_tokens_are_read_from_their_znodes() {
        let entry =
            r#"{"acls":[{"principal":"User:a","permissionType":"Deny","operation":"AlterConfigs","host":"*"}]}"#;
        let znodes = [
            ("/kafka-acl/Topic", ""),
            ("/kafka-acl/Topic/T", entry),
            ("/kafka-acl/Group/a/b", entry),
            ("/kafka-acl-extended/prefixed/TransactionalId/t_", entry),
            ("/delegation_token/tokens/QZ", r#"{"version":3,"owner":"User%3Aa","tokenId":"QZ"}"#),
        ];
        let mut znodes = BTreeMap::from(znodes.map(|(path, text)| (path.to_owned(), text.to_owned())));
        let expected = ["literal topic T", "prefixed transactionalid t_"];
        let expected = expected.map(|on| (format!("ACL deny alterconfigs on {on} for User:a from *"), String::new()));
        assert_eq!(acls(&znodes), Ok(expected.into()));
        assert_eq!(tokens(&znodes), [("QZ".to_owned(), "delegation token of User:a".to_owned())].into());
        znodes.insert("/kafka-acl/Topic/old".to_owned(), entry.replace("User:", ""));
        assert!(acls(&znodes).is_err_and(|error| error.contains("/kafka-acl/Topic/old")));
    }
}
