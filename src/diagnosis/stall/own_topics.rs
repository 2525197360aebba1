//! Finds out why kafka-node's own topics do not work: a policy refuses them, or another client has created them. Each cure
//! works without those topics.
//!
//! Effects: through its broker, reads settings, and lets Kafka judge a topic without creating it.

use crate::checks::{Finding, Weight};
use crate::client::kafka::requests::{NewTopic, Reason};
use crate::cluster::store::topic_settings::{
    COMMON, MIN_IN_SYNC, PRESENCE_TOPIC, TOPIC, of_documents, wanted_replicas,
};
use crate::config::ClusterKind;

use super::Cluster;

const EFFECT: &str = "so safe reboots, roll, apply and upgrade are not possible or not reliable";
/// A topic that kafka-node has created has these, and one with Kafka's defaults does not.
const MARKS: [(&str, &str); 2] = [COMMON[0], COMMON[2]];

pub(super) async fn findings(cluster: &Cluster<'_>) -> Vec<Finding> {
    if !matches!(cluster.config.kind, ClusterKind::Kraft { .. }) {
        return Vec::new();
    }
    if !cluster.metadata.topics.contains_key(TOPIC) {
        return Vec::from_iter(refusal(cluster).await);
    }
    let mut client = cluster.client.connector().client(cluster.client.address().to_owned());
    let present = [TOPIC, PRESENCE_TOPIC].into_iter().filter(|name| cluster.metadata.topics.contains_key(*name));
    let names = Vec::from_iter(present.map(str::to_owned));
    let settings = client.topic_configs(&names, &MARKS.map(|(key, _)| key), cluster.limit()).await.unwrap_or_default();
    let finding = |name: &String| {
        let stored = settings.get(name).and_then(|it| it.as_ref().ok());
        let lacks =
            |(key, value): &(&str, &str)| stored.and_then(|it| it.get(*key)).is_some_and(|it| !it.contains(value));
        misshapen(cluster, name, MARKS.iter().any(lacks))
    };
    names.iter().filter_map(finding).collect()
}

/// A topic with its settings may have few replicas because the cluster has grown, and `apply` corrects that.
fn misshapen(cluster: &Cluster<'_>, name: &str, lacks_settings: bool) -> Option<Finding> {
    let partitions = &cluster.metadata.topics.get(name)?.partitions;
    let replicas = partitions.first()?.replicas.len();
    let (text, remedy) = if (name == TOPIC && partitions.len() < 2)
        || (lacks_settings && replicas < wanted_replicas(cluster.config))
    {
        let remedy = format!(
            "{} --delete --topic {name}; kafka-node then creates it again. Keep clean-up jobs away from it, and stop \
             clients that ask for it meanwhile",
            cluster.tool("kafka-topics.sh")
        );
        (format!("the topic {name} was not created by kafka-node, and lacks partitions or replicas, {EFFECT}"), remedy)
    } else if lacks_settings {
        let own = of_documents(replicas).into_iter().filter(|(key, _)| name == TOPIC || *key == MIN_IN_SYNC);
        let settings = Vec::from_iter(own.chain(COMMON).map(|(key, value)| format!("{key}={value}"))).join(",");
        let remedy = format!("{} --alter --topic {name} --add-config {settings}", cluster.tool("kafka-configs.sh"));
        (format!("the topic {name} lacks its settings, {EFFECT}"), remedy)
    } else {
        return None;
    };
    Some(Finding::new(Weight::Warn, "own-topic-shape", text, remedy))
}

async fn refusal(cluster: &Cluster<'_>) -> Option<Finding> {
    let replicas = wanted_replicas(cluster.config);
    let configs = [&of_documents(replicas)[..], &COMMON].concat();
    let topic = NewTopic { name: TOPIC, partitions: 2, replicas: replicas as i16, configs: &configs };
    let mut client = cluster.client.connector().client(cluster.client.address().to_owned());
    let error = client.judge_topic(&topic, cluster.limit()).await.err().filter(|it| it.is(Reason::PolicyViolation))?;
    let text = format!("a policy refuses the topic {TOPIC}, {EFFECT}: {}", error.kind);
    let remedy = format!(
        "let the policy allow the compacted topics {TOPIC} and {PRESENCE_TOPIC}; if that needs a restart, run systemctl \
         restart kafka-node on one node after the other, each when status --cluster shows no partition under-replicated"
    );
    Some(Finding::new(Weight::Warn, "own-topic-refused", text.replace(char::is_control, " "), remedy))
}
