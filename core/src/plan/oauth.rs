//! Kafka 4 reads the keys and tokens of a login server only from URLs that a system property lists.

use std::collections::BTreeSet;

use crate::config::{Config, why_unread};
use crate::model::{Role, Version};

use super::java_flags::reasoned;
use super::{HostFacts, Reasoned};

const OPTION: &str = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=";
const KEYS: [&str; 2] = ["sasl.oauthbearer.jwks.endpoint.url", "sasl.oauthbearer.token.endpoint.url"];

/// The option with the URLs in the operator's properties, unless he has set it himself.
pub(super) fn allowed_urls(role: Role, config: &Config, facts: &HostFacts) -> Option<Reasoned> {
    let needs_list = role != Role::ZooKeeper && Version::of(facts.kafka.kafka.as_deref()?).is_kafka_4_or_later();
    let is_set = config.jvm(role).1.iter().any(|option| option.text.starts_with(OPTION));
    let node = config.this_node();
    let properties = if role == Role::Kafka { &node.properties } else { &node.member_properties };
    let urls = properties.iter().filter(|it| KEYS.iter().any(|key| it.key.ends_with(key)));
    // Every user can read a command line.
    let urls = urls.filter(|it| it.unless_secret() == it.value).map(|it| it.value.trim());
    let urls = BTreeSet::from_iter(urls.filter(|url| why_unread(url).is_none() && !url.contains(['@', '$'])));
    let why = "Kafka 4 uses only these URLs of a login server; they are those of the properties";
    (needs_list && !is_set && !urls.is_empty())
        .then(|| reasoned(&format!("{OPTION}{}", Vec::from_iter(urls).join(",")), why))
}
