//! SCRAM users, and the ACLs that protect kafka-node's own topics.
//!
//! Effects: sends requests to a broker; creates users and ACLs.

use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{self as api, ApiKey};
use kafka_protocol::protocol::StrBytes;
use ring::digest::{SHA256_OUTPUT_LEN, SHA512_OUTPUT_LEN};
use ring::pbkdf2::{PBKDF2_HMAC_SHA256, PBKDF2_HMAC_SHA512, derive};

use super::broker::{Api, BrokerClient, KafkaError};

/// Both since Kafka 2.7.
const DESCRIBE_USERS: Api = (ApiKey::DescribeUserScramCredentials, 0, 0);
const ALTER_USERS: Api = (ApiKey::AlterUserScramCredentials, 0, 0);
const CREATE_ACLS: Api = (ApiKey::CreateAcls, 1, 3);
/// Values of `ResourceType`, `PatternType` and `AclPermissionType`.
const TOPIC: i8 = 2;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
/// Of `AclOperation`. Denying only Read would make a subscription to `.*` fail; without Describe it does not match.
const ALL: i8 = 2;
/// The least that Kafka accepts.
const ITERATIONS: NonZeroU32 = NonZeroU32::MIN.saturating_add(4095);

/// Kafka's `ScramMechanism`.
#[derive(Clone, Copy)]
pub(crate) enum Mechanism {
    Sha256 = 1,
    Sha512 = 2,
}

impl BrokerClient {
    /// The users that have a password of any SCRAM mechanism.
    pub(crate) async fn scram_users(&mut self, limit: Duration) -> Result<Vec<String>, KafkaError> {
        let request = api::DescribeUserScramCredentialsRequest::default().with_users(None);
        let answer: api::DescribeUserScramCredentialsResponse = self.call(DESCRIBE_USERS, limit, &request).await?;
        self.check_code(DESCRIBE_USERS, answer.error_code, answer.error_message.as_ref())?;
        Ok(answer.results.iter().map(|result| result.user.to_string()).collect())
    }

    /// Gives `user` a random `password` for SCRAM-SHA-512. With ZooKeeper only the controller accepts that.
    pub(crate) async fn set_user(&mut self, user: &str, password: &str, limit: Duration) -> Result<(), KafkaError> {
        self.set_password(user, Mechanism::Sha512, password, limit).await
    }

    /// As [`BrokerClient::set_user`], for any mechanism.
    pub(crate) async fn set_password(
        &mut self,
        user: &str,
        mechanism: Mechanism,
        password: &str,
        limit: Duration,
    ) -> Result<(), KafkaError> {
        let (algorithm, length) = match mechanism {
            Mechanism::Sha256 => (PBKDF2_HMAC_SHA256, SHA256_OUTPUT_LEN),
            Mechanism::Sha512 => (PBKDF2_HMAC_SHA512, SHA512_OUTPUT_LEN),
        };
        // No table helps against a random password, so any salt will do.
        let (salt, mut salted) = (user.as_bytes(), vec![0; length]);
        derive(algorithm, ITERATIONS, salt, password.as_bytes(), &mut salted);
        let new = ScramCredentialUpsertion::default()
            .with_name(StrBytes::from_string(user.to_owned()))
            .with_mechanism(mechanism as i8)
            .with_iterations(ITERATIONS.get().cast_signed())
            .with_salt(Bytes::copy_from_slice(salt))
            .with_salted_password(Bytes::copy_from_slice(&salted));
        let request = api::AlterUserScramCredentialsRequest::default().with_upsertions(vec![new]);
        let answer: api::AlterUserScramCredentialsResponse = self.call(ALTER_USERS, limit, &request).await?;
        answer.results.iter().try_for_each(|it| self.check_code(ALTER_USERS, it.error_code, it.error_message.as_ref()))
    }

    /// Hides the topics whose names begin with `prefix` from all but the super users. Kafka stores an ACL once.
    pub(crate) async fn deny_all(&mut self, prefix: &'static str, limit: Duration) -> Result<(), KafkaError> {
        let denial = AclCreation::default()
            .with_resource_type(TOPIC)
            .with_resource_name(StrBytes::from_static_str(prefix))
            .with_resource_pattern_type(PREFIXED)
            .with_principal(StrBytes::from_static_str("User:*"))
            .with_host(StrBytes::from_static_str("*"))
            .with_operation(ALL)
            .with_permission_type(DENY);
        let request = api::CreateAclsRequest::default().with_creations(vec![denial]);
        let answer: api::CreateAclsResponse = self.call(CREATE_ACLS, limit, &request).await?;
        answer.results.iter().try_for_each(|it| self.check_code(CREATE_ACLS, it.error_code, it.error_message.as_ref()))
    }
}
