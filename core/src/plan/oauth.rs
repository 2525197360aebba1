//! What Kafka 4 needs besides, so that OAuth works as it did with Kafka 3.

use std::collections::BTreeSet;

use crate::config::{Config, why_unread};
use crate::model::{Role, Version};

use super::java_flags::reasoned;
use super::properties::Properties;
use super::{HostFacts, Reasoned};

const OPTION: &str = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=";
const KEYS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const VALIDATOR: &str = "sasl.oauthbearer.jwt.validator.class";
const DEFAULT_VALIDATOR: &str = "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator";
const KEYS: [&str; 2] = [KEYS_URL, "sasl.oauthbearer.token.endpoint.url"];

/// The default of two releases accepts a token with any signature (`DefaultJwtValidator`, CVE-2026-33557).
pub(super) fn check_signatures(file: &mut Properties, config: &Config, facts: &HostFacts) {
    let faulty = Version::new(&[4, 1, 0])..Version::new(&[4, 1, 2]);
    let is_faulty = facts.kafka.kafka.as_deref().is_some_and(|release| faulty.contains(&Version::of(release)));
    if is_faulty && config.this_node().properties.iter().any(|it| it.key.ends_with(KEYS_URL)) {
        let class = "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator";
        let why = "by default Kafka 4.1.0 and 4.1.1 do not check the signature of a token";
        file.set_default(VALIDATOR, class, why);
        // A file that repeats Kafka's default must not bring the fault back.
        for property in &config.this_node().properties {
            if property.key.ends_with(VALIDATOR) && property.value.trim() == DEFAULT_VALIDATOR {
                file.own(&property.key, class, why);
            }
        }
    }
}

/// Kafka 4 reads keys and tokens only from the URLs in this option. It gets those in the operator's properties, unless he
/// has set it himself.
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
