//! Which rights an authorizer denies to kafka-node, and the commands that grant them. `kafka-node check` reports them.
//!
//! Effects: sends requests to a broker.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiKey, DescribeAclsRequest, DescribeAclsResponse, MetadataRequest, MetadataResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::broker::{Api, BrokerClient, KafkaError};
use super::hidden::NONEXISTENT_TOPIC;
use super::requests::Reason;

/// Since v8 (Kafka 2.3), the reply contains what the user may do with the cluster.
const METADATA: Api = (ApiKey::Metadata, 8, 8);
/// Bits of `AclOperation` in that reply.
const ALTER: u32 = 7;
const DESCRIBE: u32 = 8;
const ACLS: Api = (ApiKey::DescribeAcls, 1, 3);
/// Values of `ResourceType`, `AclPermissionType` and `AclOperation`. `ANY` is the same in each type.
const ANY: i8 = 1;
const CLUSTER: i8 = 4;
const ALLOW: i8 = 3;
const ALL_OR_CLUSTER_ACTION: [i8; 2] = [2, 9];

/// A right that kafka-node needs, as `kafka-acls.sh` names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    DescribeCluster,
    AlterCluster,
    DescribeTopics,
    DescribeConfigsOfTopics,
}

impl Right {
    fn operation(self) -> &'static str {
        match self {
            Right::DescribeCluster | Right::DescribeTopics => "Describe",
            Right::AlterCluster => "Alter",
            Right::DescribeConfigsOfTopics => "DescribeConfigs",
        }
    }

    fn resource(self) -> &'static str {
        match self {
            Right::DescribeCluster | Right::AlterCluster => "--cluster",
            Right::DescribeTopics | Right::DescribeConfigsOfTopics => "--topic '*'",
        }
    }
}

/// The rights that kafka-node lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeniedRights {
    /// kafka-node's name in ACLs, such as `User:broker`.
    pub user: String,
    pub rights: BTreeSet<Right>,
    /// A broker for the command, `host:port`.
    pub address: String,
}

impl DeniedRights {
    /// What is denied, for people.
    pub fn text(&self) -> String {
        let right = |it: &Right| format!("{} on {}", it.operation(), it.resource().trim_start_matches("--"));
        let rights: Vec<String> = self.rights.iter().map(right).collect();
        format!(
            "the authorizer denies {} these permissions: {}; without them, the safety check may block every reboot",
            self.user,
            rights.join(", ")
        )
    }

    /// The commands that grant the rights.
    pub fn remedy(&self) -> String {
        let resources: BTreeSet<&str> = self.rights.iter().map(|right| right.resource()).collect();
        let command = |resource: &str| {
            let rights = self.rights.iter().filter(|right| right.resource() == resource);
            let operations: String = rights.map(|right| format!(" --operation {}", right.operation())).collect();
            let (address, user) = (&self.address, &self.user);
            format!(
                "kafka-acls.sh --bootstrap-server {address} --add --allow-principal '{user}'{operations} {resource}"
            )
        };
        let commands: Vec<String> = resources.into_iter().map(command).collect();
        format!(
            "add this user to super.users; or, unless your clients rely on allow.everyone.if.no.acl.found, run: {}",
            commands.join("; ")
        )
    }
}

impl BrokerClient {
    /// The principals that an ACL allows ClusterAction, from any host. Fails if the broker has no authorizer.
    pub async fn cluster_actors(&mut self, limit: Duration) -> Result<Vec<String>, KafkaError> {
        let request = DescribeAclsRequest::default().with_resource_type_filter(CLUSTER).with_permission_type(ALLOW);
        let request = request.with_pattern_type_filter(ANY).with_operation(ANY);
        let request = request.with_resource_name_filter(None).with_principal_filter(None).with_host_filter(None);
        let answer: DescribeAclsResponse = self.call(ACLS, limit, &request).await?;
        self.check_code(ACLS, answer.error_code, answer.error_message.as_ref())?;
        let acls = answer.resources.iter().flat_map(|resource| &resource.acls);
        Ok(acls.filter(|it| ALL_OR_CLUSTER_ACTION.contains(&it.operation)).map(|it| it.principal.to_string()).collect())
    }

    /// The rights that kafka-node lacks, within `limit`; `None` if it has all of them, or if the cluster has no
    /// authorizer.
    pub async fn denied_rights(&mut self, limit: Duration) -> Result<Option<DeniedRights>, KafkaError> {
        let topic = TopicName(StrBytes::from_static_str(NONEXISTENT_TOPIC));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic))]))
            .with_allow_auto_topic_creation(false)
            .with_include_cluster_authorized_operations(true);
        let answer: MetadataResponse = self.call(METADATA, limit, &request).await?;
        let may = |operation: u32| answer.cluster_authorized_operations & (1 << operation) != 0;
        let is_denied = |code: i16| Reason::try_from_code(code) == Some(Reason::TopicAuthorizationFailed);
        let configs = self.topic_configs(&[NONEXISTENT_TOPIC.to_owned()], &["cleanup.policy"], limit).await?;
        let configs_denied =
            |it: &Result<_, KafkaError>| it.as_ref().is_err_and(|error| error.is(Reason::TopicAuthorizationFailed));
        let denied = [
            (Right::DescribeCluster, !may(DESCRIBE)),
            (Right::AlterCluster, !may(ALTER)),
            (Right::DescribeTopics, answer.topics.iter().any(|topic| is_denied(topic.error_code))),
            (Right::DescribeConfigsOfTopics, configs.values().any(configs_denied)),
        ];
        let rights: BTreeSet<Right> =
            denied.into_iter().filter(|(_, denied)| *denied).map(|(right, _)| right).collect();
        let (user, address) = (self.connector().user(), self.address().to_owned());
        Ok((!rights.is_empty()).then_some(DeniedRights { user, rights, address }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_command_grants_the_rights_on_one_resource() {
        let rights = [Right::DescribeTopics, Right::AlterCluster, Right::DescribeCluster].into();
        let denied = DeniedRights { user: "User:kafka-node".to_owned(), rights, address: "kafkanode1:9094".to_owned() };
        assert_eq!(
            denied.text(),
            "the authorizer denies User:kafka-node these permissions: Describe on cluster, Alter on cluster, Describe on topic '*'; without them, \
             the safety check may block every reboot"
        );
        let commands = denied.remedy();
        let (first, second) = commands.rsplit_once("; ").expect("two commands");
        assert!(
            first.ends_with("--allow-principal 'User:kafka-node' --operation Describe --operation Alter --cluster"),
            "{first}"
        );
        assert!(second.ends_with("--operation Describe --topic '*'"), "{second}");
    }
}
