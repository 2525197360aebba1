//! The settings of an operator that cancel a promise of `[security] enabled`. Those properties win over those of the key,
//! and an old file often repeats Kafka's defaults.

use super::endpoints::protocol_in;
use super::security::SecurityPhase;
use super::valid::{Config, Node, Property, value};

const MECHANISMS: &str = "sasl.enabled.mechanisms";
const KEYS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const SERVERS: &str = "anybody who reaches ZooKeeper could join its ensemble";
const ZNODES: &str = "anybody who reaches ZooKeeper could make himself a super user";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cancelled {
    /// The setting, without its place.
    pub setting: String,
    pub place: String,
    pub effect: &'static str,
}

/// The settings of this node that cancel a promise; none unless the node is secured, or being secured.
pub fn cancelled(config: &Config) -> Vec<Cancelled> {
    if !config.security.enabled && config.security.phase == SecurityPhase::Open {
        return Vec::new();
    }
    let node = config.this_node();
    let mut found = Vec::new();
    for Property { key, value, place } in node.properties.iter().chain(&node.member_properties) {
        let Some(effect) = effect_of(config, key, value.trim()) else { continue };
        found.push(Cancelled { setting: format!("{key}={value}"), place: place.clone(), effect });
    }
    let options = config.zookeeper.jvm_options.iter().filter(|_| config.uses_zookeeper() && node.roles.zookeeper);
    for option in options.filter(|option| option.text == "-Dzookeeper.skipACL=yes") {
        found.push(Cancelled { setting: option.text.clone(), place: option.place.clone(), effect: ZNODES });
    }
    found.extend(unsigned_tokens(node));
    // A controller inherits properties of the broker.
    found.sort_by_key(|it| it.setting.clone());
    found.dedup_by_key(|it| it.setting.clone());
    found
}

/// The listeners that offer OAuth, but do not check the signature of a token.
fn unsigned_tokens(node: &Node) -> Vec<Cancelled> {
    let property = |key: &str| node.properties.iter().find(|it| it.key == key);
    let of_listener = |name: &str| {
        let prefix = format!("listener.name.{}.", name.to_lowercase());
        let mechanisms = property(&format!("{prefix}{MECHANISMS}")).or_else(|| property(MECHANISMS))?;
        let is_offered = mechanisms.value.split(',').any(|it| it.trim() == "OAUTHBEARER");
        if !is_offered {
            return None;
        }
        let flaw = flaw_of_oauth(&node.properties, &prefix)?;
        Some(Cancelled {
            setting: format!("OAUTHBEARER {flaw}"),
            place: mechanisms.place.clone(),
            effect: "Kafka could accept a token without a signature, also for a super user",
        })
    };
    node.listeners.iter().filter(|it| it.protocol.starts_with("SASL")).filter_map(|it| of_listener(&it.name)).collect()
}

/// Kafka's default handler is one for tests. Without keys its real one refuses to start, or in some releases from 4.1 on
/// accepts any signature (`DefaultJwtValidator`).
fn flaw_of_oauth(properties: &[Property], listener_prefix: &str) -> Option<String> {
    let of_mechanism = format!("{listener_prefix}oauthbearer.");
    let setting =
        |key: &str, prefixes: &[&str]| prefixes.iter().find_map(|prefix| value(properties, &format!("{prefix}{key}")));
    let is_of_kafka = |class: &str| class.starts_with("org.apache.kafka.");
    let handler_key = format!("{of_mechanism}sasl.server.callback.handler.class");
    let Some(handler) = value(properties, &handler_key) else {
        return Some(format!("without {handler_key}"));
    };
    if !is_of_kafka(handler) {
        return None;
    }
    if handler.contains("Unsecured") {
        return Some(format!("with {handler}"));
    }
    // Kafka ignores this key behind the prefix of the mechanism (`ConfigurationUtils.getConfiguredInstance`).
    match setting("sasl.oauthbearer.jwt.validator.class", &[listener_prefix, ""]) {
        Some(validator) if !is_of_kafka(validator) => return None,
        Some(validator) if validator.ends_with(".ClientJwtValidator") => return Some(format!("with {validator}")),
        Some(_) | None => {}
    }
    let keys_url = setting(KEYS_URL, &[&of_mechanism, listener_prefix, ""]);
    keys_url.is_none_or(str::is_empty).then(|| format!("without {KEYS_URL}"))
}

fn effect_of(config: &Config, key: &str, value: &str) -> Option<&'static str> {
    let is_off = value.eq_ignore_ascii_case("false");
    let covers_zookeeper = config.security.covers_zookeeper && config.uses_zookeeper();
    match key {
        "authorizer.class.name" if value.is_empty() => Some("every user could do everything"),
        "zookeeper.set.acl" if is_off && config.uses_zookeeper() => Some(ZNODES),
        // ZooKeeper makes a system property of each key that it does not know.
        "skipACL" if value == "yes" => Some(ZNODES),
        "quorum.auth.enableSasl" | "quorum.auth.learnerRequireSasl" | "quorum.auth.serverRequireSasl" => {
            (is_off && covers_zookeeper).then_some(SERVERS)
        }
        "listener.security.protocol.map" => {
            let is_weaker = protocol_in(value, "SASL_SSL").is_some_and(|protocol| protocol != "SASL_SSL");
            is_weaker.then_some("the secured port would lack TLS or logins")
        }
        _ => None,
    }
}
