//! The ACLs that let one application write and read its topics. Absent on purpose: removing an ACL, and wildcards.
//!
//! Effects: sends requests to a broker; creates ACLs.

use std::time::Duration;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{self as api, ApiKey};
use kafka_protocol::protocol::StrBytes;

use super::broker::{Api, BrokerClient, KafkaError};

const CREATE_ACLS: Api = (ApiKey::CreateAcls, 1, 3);
const DESCRIBE_ACLS: Api = (ApiKey::DescribeAcls, 1, 3);
/// Values of `PatternType` and `AclPermissionType`.
const LITERAL: i8 = 3;
const ALLOW: i8 = 3;
/// In a filter for ACLs.
const ANY: i8 = 1;

/// Kafka's `ResourceType`.
#[derive(Clone, Copy, Debug)]
enum Resource {
    Topic = 2,
    Group = 3,
    Cluster = 4,
}

/// Kafka's `AclOperation`.
#[derive(Clone, Copy, Debug)]
enum Operation {
    Read = 3,
    Write = 4,
    Create = 5,
    IdempotentWrite = 12,
}

/// One operation on one resource.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Permission<'a> {
    resource: Resource,
    name: &'a str,
    operation: Operation,
}

impl<'a> Permission<'a> {
    /// What `kafka-acls.sh --producer --consumer` gives, without Describe, which Read implies. Only before Kafka 2.8 does
    /// an idempotent producer need a right on the cluster.
    pub(crate) fn of_application(topics: &'a [String], groups: &'a [String], may_be_old: bool) -> Vec<Permission<'a>> {
        let mut all = Vec::new();
        for name in topics {
            let operations = [Operation::Read, Operation::Write, Operation::Create];
            all.extend(operations.map(|operation| Permission { resource: Resource::Topic, name, operation }));
        }
        all.extend(groups.iter().map(|name| Permission {
            resource: Resource::Group,
            name,
            operation: Operation::Read,
        }));
        if may_be_old && !topics.is_empty() {
            let operation = Operation::IdempotentWrite;
            all.push(Permission { resource: Resource::Cluster, name: "kafka-cluster", operation });
        }
        all
    }
}

fn principal(user: &str) -> StrBytes {
    StrBytes::from_string(format!("User:{user}"))
}

impl BrokerClient {
    /// Gives `user` these permissions, from any host. Kafka stores an ACL once.
    pub(crate) async fn allow(
        &mut self,
        user: &str,
        permissions: &[Permission<'_>],
        limit: Duration,
    ) -> Result<(), KafkaError> {
        let creation = |it: &Permission<'_>| {
            AclCreation::default()
                .with_resource_type(it.resource as i8)
                .with_resource_name(StrBytes::from_string(it.name.to_owned()))
                .with_resource_pattern_type(LITERAL)
                .with_principal(principal(user))
                .with_host(StrBytes::from_static_str("*"))
                .with_operation(it.operation as i8)
                .with_permission_type(ALLOW)
        };
        let request = api::CreateAclsRequest::default().with_creations(permissions.iter().map(creation).collect());
        let answer: api::CreateAclsResponse = self.call(CREATE_ACLS, limit, &request).await?;
        answer.results.iter().try_for_each(|it| self.check_code(CREATE_ACLS, it.error_code, it.error_message.as_ref()))
    }

    /// Whether this broker has the ACLs of [`BrokerClient::allow`].
    pub(crate) async fn allows(
        &mut self,
        user: &str,
        permissions: &[Permission<'_>],
        limit: Duration,
    ) -> Result<bool, KafkaError> {
        let request = api::DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(LITERAL)
            .with_principal_filter(Some(principal(user)))
            .with_host_filter(Some(StrBytes::from_static_str("*")))
            .with_operation(ANY)
            .with_permission_type(ALLOW);
        let answer: api::DescribeAclsResponse = self.call(DESCRIBE_ACLS, limit, &request).await?;
        self.check_code(DESCRIBE_ACLS, answer.error_code, answer.error_message.as_ref())?;
        Ok(permissions.iter().all(|wanted| {
            let mut resources = answer.resources.iter();
            let on =
                resources.find(|it| it.resource_type == wanted.resource as i8 && *it.resource_name == *wanted.name);
            on.is_some_and(|on| on.acls.iter().any(|it| it.operation == wanted.operation as i8))
        }))
    }
}
