//! What keeps a secured cluster from migrating to KRaft: settings with which it would be more open than before, or with
//! which its brokers would stop. `config::migration` renders what needs no decision of an operator.
//!
//! Absent on purpose: what only JAAS files and key stores can tell (`upgrade::kraft::logins`).

use std::collections::BTreeSet;

use crate::config::{AUTHORIZERS, Config, JvmOption, Listener, MECHANISMS, Property};
use crate::model::MigrationPhase;
use crate::upgrade::stages::release_check::{CheckAnswer, QuorumAccess};

const AUTHORIZER: &str = "authorizer.class.name";
const BUILDER: &str = "principal.builder.class";
const DEFAULT_BUILDER: &str = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
/// Controllers judge the requests that brokers forward by their own values of these properties.
const DECISIVE: [&str; 4] = [AUTHORIZER, "allow.everyone.if.no.acl.found", BUILDER, "delegation.token.secret.key"];
/// Prefixes of the JVM options that decide which certificates Java accepts.
const TLS_OPTIONS: [&str; 2] = ["-Djdk.security.", "-Djava.security.properties"];
const ANONYMOUS: &str = "User:ANONYMOUS";
const LOGIN: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="NAME" password="SECRET" user_NAME="SECRET";"#;

/// Whether this node has not started a controller yet. Later a refusal would only leave the migration unfinished.
pub fn is_before_controllers(config: &Config) -> bool {
    config.uses_zookeeper() && config.phase() < Some(MigrationPhase::Copying)
}

pub fn has_authorizer(config: &Config) -> bool {
    value(of_broker(config), AUTHORIZER).is_some()
}

/// Whether the brokers accept delegation tokens.
pub fn has_tokens(config: &Config) -> bool {
    ["delegation.token.secret.key", "delegation.token.master.key"]
        .iter()
        .any(|key| value(of_broker(config), key).is_some())
}

/// What the operator must know beforehand: controllers write a token to ZooKeeper, but no notification for the brokers
/// (`ZkDelegationTokenMigrationClient`).
pub fn remark(config: &Config) -> Option<&'static str> {
    (config.uses_zookeeper() && has_tokens(config)).then_some(
        "once the controllers run, a broker with ZooKeeper accepts revoked delegation tokens and rejects new ones until its next restart",
    )
}

/// Whether the brokers protect their znodes.
pub fn sets_acls(config: &Config) -> bool {
    is_on(config, "zookeeper.set.acl")
}

/// Whether the controllers of this cluster with ZooKeeper need TLS or a login.
pub fn is_secured(config: &Config) -> bool {
    needs_login(config) || needs_tls(config)
}

pub fn between_brokers(config: &Config) -> Option<&Listener> {
    config.own_or_first_broker()?.listeners.iter().find(|listener| listener.between_brokers)
}

pub fn super_users(properties: &[Property]) -> BTreeSet<String> {
    let users = value(properties, "super.users").unwrap_or_default().split(';').map(str::trim);
    users.filter(|user| !user.is_empty()).map(str::to_owned).collect()
}

/// The settings of a cluster with ZooKeeper that no controller can take over.
pub fn unsupported(config: &Config) -> Vec<String> {
    let (properties, mut found) = (of_broker(config), Vec::new());
    if let Some(Property { place, .. }) = find(properties, AUTHORIZER).filter(|it| it.value.trim() != AUTHORIZERS[0]) {
        found.push(format!(
            "{place}: the migration copies only the ACLs of {}, and another authorizer may lose its rules: change to that one, or stay on Kafka 3.9",
            AUTHORIZERS[0]
        ));
    }
    if let Some(Property { place, key, .. }) = find(properties, "authorizer.zookeeper.url") {
        found.push(format!(
            "{place}: the controllers copy no ACL from {key}: create the ACLs in the brokers' own ZooKeeper, and remove this property"
        ));
    }
    let builder = value(properties, BUILDER).unwrap_or(DEFAULT_BUILDER);
    let is_other = |it: &&Property| {
        it.key.starts_with("listener.name.") && it.key.ends_with(BUILDER) && it.value.trim() != builder
    };
    found.extend(properties.iter().filter(is_other).map(|Property { place, key, .. }| {
        format!("{place}: the controllers may not be able to read the principals of {key} in forwarded requests: use one {BUILDER} for all listeners")
    }));
    let mechanism = value(properties, "sasl.mechanism.inter.broker.protocol").unwrap_or("GSSAPI");
    if between_brokers(config).is_some_and(|it| it.protocol.starts_with("SASL_")) && !MECHANISMS.contains(&mechanism) {
        found.push(format!(
            "the brokers log in to each other with {mechanism}, for which kafka-node cannot prove that the controllers have access: use PLAIN, SCRAM or client certificates between the brokers; clients can keep {mechanism}"
        ));
    }
    found
}

/// How the controller of this node would allow more than the cluster does `with` ZooKeeper. `without` is the
/// configuration after the migration.
pub fn openings(with: &Config, without: &Config) -> Vec<String> {
    let (node, mut found) = (without.this_node(), Vec::new());
    if !node.roles.controller {
        return found;
    }
    let (own, of_broker) = (&node.member_properties, of_broker(without));
    for (listener, _) in without.controller.listeners() {
        let knows_nodes = listener.has_tls()
            && client_auth(own, &listener.name) == "required"
            && !admits_clients(with, own, &listener.name);
        let lacks_login = needs_login(with) && !listener.has_sasl() && !knows_nodes;
        if lacks_login || needs_tls(with) && !listener.has_tls() {
            let has_tls = needs_tls(with) || listener.has_tls() || value(of_broker, "ssl.keystore.location").is_some();
            let lacks = if lacks_login { "authentication of the nodes" } else { "TLS" };
            let protocol = if has_tls { "SASL_SSL" } else { "SASL_PLAINTEXT" };
            return vec![
                format!(
                    "the controllers would serve all metadata without {lacks} on {listener}; add these two lines (docs/zookeeper/zookeeper-to-kraft.md):"
                ),
                format!("[controller] listener = \"CONTROLLER:{protocol}\""),
                format!("[kafka.properties] listener.name.controller.plain.sasl.jaas.config = '{LOGIN}'"),
            ];
        }
    }
    for key in DECISIVE.into_iter().filter(|key| value(own, key) != value(of_broker, key)) {
        found.push(format!(
            "the controller would have another {key} than the broker, and would judge requests differently: set it only in [kafka.properties]"
        ));
    }
    // The controller has options of the broker only until it leaves ZooKeeper, and then there is no way back.
    let names = |all: &[JvmOption]| -> BTreeSet<String> {
        let of_tls = all.iter().filter(|it| TLS_OPTIONS.iter().any(|prefix| it.text.starts_with(prefix)));
        of_tls.filter_map(|it| it.text.split('=').next().map(str::to_owned)).collect()
    };
    if without.controller.listener.has_tls() {
        found.extend(names(&with.kafka.jvm_options).difference(&names(&without.controller.jvm_options)).map(|name| {
            format!("without the broker's option {name} the controller may reject the nodes' certificates: add it to [controller] jvm_options")
        }));
    }
    let (before, after) = (super_users(of_broker), super_users(own));
    if after.contains(ANONYMOUS) && !before.contains(ANONYMOUS) {
        found.push(format!("{ANONYMOUS} would become a super user: remove it from [controller.properties]"));
    }
    let lost = before.difference(&after).filter(|_| has_authorizer(with));
    found.extend(
        lost.map(|user| format!("{user} is a super user of the broker, but not of the controller: add it there")),
    );
    found
}

/// Why the nodes that gave these answers could not form a quorum. Their files may differ.
pub fn disagreements(answers: &[CheckAnswer]) -> Vec<String> {
    let is_due = |it: &&CheckAnswer| it.runs.phase() < Some(MigrationPhase::Copying);
    let known = || answers.iter().filter_map(|answer| Some((&answer.node, answer.quorum.as_ref()?)));
    let Some((first, QuorumAccess { listener, .. })) = known().next() else { return Vec::new() };
    let others =
        answers.iter().filter(is_due).filter(|it| it.quorum.as_ref().is_none_or(|it| it.listener != *listener));
    let others = others.map(|CheckAnswer { node, .. }| {
        format!("{node}: does not report the controllers' listener {listener}, as {first} does: give all nodes the same [controller] and the same version of kafka-node")
    });
    let all: BTreeSet<String> = known().flat_map(|(_, access)| access.principals.clone()).collect();
    others.chain(known().filter_map(|(node, access)| Some(format!("{node}: {}", access.denies(&all)?)))).collect()
}

impl QuorumAccess {
    /// The refusal, if this node's controller would deny one of `principals`. An ACL does not help, because the
    /// controllers copy it only after all brokers have registered.
    pub fn denies(&self, principals: &BTreeSet<String>) -> Option<String> {
        let denied: Vec<&str> = principals.difference(self.super_users.as_ref()?).map(String::as_str).collect();
        (!denied.is_empty()).then(|| {
            format!(
                "the controller would deny nodes of this cluster, whose brokers then shut down: add {} to super.users",
                denied.join(";")
            )
        })
    }
}

/// Whether any part of the cluster asks who a client is.
fn needs_login(config: &Config) -> bool {
    let asks = |it: &Listener| {
        it.protocol.starts_with("SASL_") || it.protocol == "SSL" && client_auth(of_broker(config), &it.name) != "none"
    };
    config.own_or_first_broker().is_some_and(|broker| broker.listeners.iter().any(asks))
        || has_authorizer(config)
        || sets_acls(config)
        || is_on(config, "zookeeper.ssl.client.enable")
}

fn needs_tls(config: &Config) -> bool {
    between_brokers(config).is_some_and(|it| it.protocol.ends_with("SSL"))
        || is_on(config, "zookeeper.ssl.client.enable")
}

/// Whether a certificate that the broker trusts is enough to fetch the metadata from a `listener` of the controller.
fn admits_clients(config: &Config, of_controller: &[Property], listener: &str) -> bool {
    let keys = ["ssl.truststore.location", "ssl.truststore.certificates"];
    let trusts_same =
        |it: &Listener| keys.iter().all(|key| on(of_broker(config), &it.name, key) == on(of_controller, listener, key));
    (!has_authorizer(config) || is_on(config, "allow.everyone.if.no.acl.found"))
        && config.own_or_first_broker().is_some_and(|broker| broker.listeners.iter().any(trusts_same))
}

fn client_auth(properties: &[Property], listener: &str) -> String {
    on(properties, listener, "ssl.client.auth").unwrap_or("none").to_ascii_lowercase()
}

/// The listener's own value, or else the general one.
fn on<'a>(properties: &'a [Property], listener: &str, key: &str) -> Option<&'a str> {
    value(properties, &format!("listener.name.{}.{key}", listener.to_ascii_lowercase())).or(value(properties, key))
}

fn of_broker(config: &Config) -> &[Property] {
    config.own_or_first_broker().map_or(&[], |node| &node.properties)
}

fn is_on(config: &Config, key: &str) -> bool {
    value(of_broker(config), key).is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

/// An empty value counts as none.
fn find<'a>(properties: &'a [Property], key: &str) -> Option<&'a Property> {
    properties.iter().find(|property| property.key == key && !property.value.trim().is_empty())
}

fn value<'a>(properties: &'a [Property], key: &str) -> Option<&'a str> {
    find(properties, key).map(|property| property.value.trim())
}
