//! The certificates of this node's broker and controller: what their key stores contain, what they serve, and how they
//! load a new certificate without a restart. `inspection::certificates` and `runtime::certificates` call it.
//!
//! Kafka reads a key store again when `ssl.keystore.location` of the listener is set to the same path. The reply proves
//! nothing, because Kafka 4.4 reports no error for a store that it cannot load. So kafka-node examines the store first,
//! and a handshake shows the result. The broker also saves the setting, which would override its configuration file at
//! the next start, so it is deleted at once. A setting that was there before is the operator's, and stays.
//!
//! The stores for TLS with ZooKeeper are only examined: they are read at a start. The requests are encoded here, not by
//! `client::kafka::settings`, because the supervisor must not use `kafka-protocol` (see `client::kafka::broker`).
//!
//! Effects: reads stores; TLS handshakes with the broker, and changes to its configuration; the clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use crate::client::connection::connector::{Connector, Target};
use crate::client::connection::dial;
use crate::client::connection::wire::{Failure, error_code, exchange, request, text};
use crate::client::kafka::quorum::{self, Controller};
use crate::config::{Config, Endpoint, Listener, pairs};
use crate::machine::deadline::Deadline;
use crate::machine::host::{self, HostRoot};
use crate::model::{BrokerId, Fields, Role};
use crate::security::access::{AccessError, Settings, StoreContent, StoreSettings};
use crate::security::file::read_file;
use crate::security::issuer_rule::IssuerRule;
use crate::security::keystore::Identity;
use crate::security::listener_stores::{Harm, ListenerStores, Verdict};
use crate::security::providers::resolved;
use crate::security::tls;

/// The limit for a handshake with the broker on this node.
const HANDSHAKE: Duration = Duration::from_secs(2);
/// Kafka 4.4 serves a new certificate up to 8 s after the change of its configuration.
const RELOAD: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(200);

/// Since Kafka 2.3.
const ALTER_CONFIGS: (i16, i16) = (44, 0);
/// IncrementalAlterConfigs: the resource is a broker, and the operations.
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;
/// The dynamic settings of a listener that say which certificate it serves. The first names the file.
const STORE_KEYS: [&str; 5] = [
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.key.password",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
];
/// Brokers support it, and controllers since Kafka 3.7.
const DESCRIBE_CONFIGS: (i16, i16) = (32, 1);
/// DescribeConfigs: the source of a value is a dynamic setting of this one broker.
const DYNAMIC: u8 = 2;
/// The limit for the query of these settings during an examination.
const DESCRIBE: Duration = Duration::from_secs(1);
/// The stores for TLS with ZooKeeper: the service, a name for messages and metrics, and the prefix of the properties.
const ZOOKEEPER_STORES: [(Role, &str, &str); 3] = [
    (Role::ZooKeeper, "zookeeper-server", "ssl.keyStore"),
    (Role::ZooKeeper, "zookeeper-quorum", "ssl.quorum.keyStore"),
    (Role::Kafka, "zookeeper-client", "zookeeper.ssl.keystore"),
];
const CAP: i32 = 64 * 1024;

/// The certificate of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerCertificate {
    /// The service that has the listener.
    pub role: Role,
    pub listener: String,
    /// The key store.
    pub file: String,
    /// In seconds since 1970; `None` if the store cannot be read.
    pub expires: Option<i64>,
    /// Why other nodes or clients would reject the certificate in the store, or why the store cannot be read.
    pub problem: Option<AccessError>,
    pub harm: Harm,
    /// Whether the broker serves the certificate in the store; `None` if the broker does not respond.
    pub is_served: Option<bool>,
    pub source: StoreSource,
    /// The certificate in the store.
    leaf: Option<CertificateDer<'static>>,
}

/// What names the key store of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreSource {
    Configuration,
    /// A dynamic setting of the operator overrides the configuration.
    Dynamic,
    /// As `Dynamic`, but with a password or a key, which Kafka does not reveal. Only the served certificate is known.
    DynamicSecret,
    /// The configuration of TLS with ZooKeeper. A new certificate needs a restart.
    ForZooKeeper,
}

/// The dynamic settings among [`STORE_KEYS`], with their full names. The value of a secret is empty.
type DynamicSettings = BTreeMap<String, String>;

impl ListenerCertificate {
    /// The service, for messages.
    pub fn service(&self) -> &'static str {
        match self.role {
            Role::Controller => "controller",
            Role::Kafka => "broker",
            Role::ZooKeeper => "ZooKeeper server",
        }
    }

    /// Whether the broker can work with the certificate. One without the advertised name may be intended: clients can
    /// turn the check of names off.
    pub fn is_usable(&self) -> bool {
        matches!(
            self.problem,
            None | Some(AccessError::WrongName { .. } | AccessError::Underscore(_) | AccessError::Unsupported(_))
        )
    }

    /// The stable code of the problem, for `check` and the metrics. A limit of kafka-node is no problem of Kafka.
    pub fn code(&self) -> Option<&'static str> {
        match self.problem.as_ref().filter(|it| !it.is_limit()) {
            None if self.is_served == Some(false) => Some("certificate-not-loaded"),
            None => None,
            Some(AccessError::Expired) => Some("certificate-expired"),
            Some(AccessError::WrongName { .. } | AccessError::Underscore(_)) => Some("certificate-name"),
            Some(AccessError::Store { .. }) => Some("certificate-unreadable"),
            Some(_) => Some("certificate-invalid"), // its sentence names the problem
        }
    }
}

/// What the examination of a listener needs from the configuration.
#[derive(Clone)]
struct ListenerSettings {
    config: Config,
    role: Role,
    listener: Listener,
    properties: Vec<(String, String)>,
}

/// The certificates of all listeners with TLS, and those for TLS with ZooKeeper.
pub async fn examine(config: &Config) -> Vec<ListenerCertificate> {
    let mut certificates = Vec::new();
    for (role, listener) in tls_listeners(config) {
        let address = listener.bind.on_this_machine().to_string();
        let of_listener = ListenerSettings::of(config, role, listener);
        let Some((mut certificate, identity)) = of_listener.clone().read(None).await else { continue };
        let served = served(&address, identity.as_ref()).await;
        // The store may have several keys, or a dynamic setting may name another store.
        if let Some(served) = served.as_ref().filter(|served| certificate.leaf.as_ref() != Some(served)) {
            certificate = of_listener.clone().read(Some(served.clone())).await.map_or(certificate, |(it, _)| it);
            if let Ok(dynamic) = dynamic_settings(config, role, &certificate.listener, DESCRIBE).await {
                certificate = overridden(certificate, of_listener, dynamic, served).await;
            }
        }
        certificate.is_served = certificate.leaf.as_ref().zip(served).map(|(in_store, served)| *in_store == served);
        certificates.push(certificate);
    }
    for store in zookeeper_stores(config) {
        let found = store.read(None).await;
        certificates.extend(found.map(|(it, _)| ListenerCertificate { source: StoreSource::ForZooKeeper, ..it }));
    }
    certificates
}

/// The certificate that counts instead of the `configured` one, if the listener has `dynamic` settings.
async fn overridden(
    configured: ListenerCertificate,
    mut of_listener: ListenerSettings,
    dynamic: DynamicSettings,
    served: &CertificateDer<'static>,
) -> ListenerCertificate {
    let location = dynamic.get(&listener_key(&configured.listener, STORE_KEYS[0])).cloned();
    match (dynamic.len(), location) {
        (0, _) => configured,
        (1, Some(_)) => {
            of_listener.properties.extend(dynamic);
            let named = of_listener.read(Some(served.clone())).await.map_or(configured, |(named, _)| named);
            ListenerCertificate { source: StoreSource::Dynamic, ..named }
        }
        (_, location) => {
            let expires = tls::expiry(served);
            let is_expired = expires.is_some_and(|at| at < UnixTime::now().as_secs().cast_signed());
            ListenerCertificate {
                file: location.unwrap_or_else(|| "the dynamic settings".to_owned()),
                expires,
                problem: is_expired.then_some(AccessError::Expired),
                harm: Harm::Unproven,
                source: StoreSource::DynamicSecret,
                leaf: Some(served.clone()),
                ..configured
            }
        }
    }
}

/// The key stores of this node for TLS with ZooKeeper, in the form of a listener's properties. Names and authorities
/// are not judged.
fn zookeeper_stores(config: &Config) -> Vec<ListenerSettings> {
    let node = config.this_node();
    let store = |(role, name, prefix): (Role, &str, &str)| {
        let mut properties = pairs(if role == Role::Kafka { &node.properties } else { &node.member_properties });
        let find =
            |key: &str| properties.iter().rfind(|(name, _)| *name == format!("{prefix}.{key}")).map(|it| it.1.clone());
        // ZooKeeper may read the password from a file of its own.
        let is_known = config.uses_zookeeper() && node.roles.has(role) && find("passwordPath").is_none();
        let own = [
            ("ssl.keystore.location", find("location").filter(|_| is_known)?),
            ("ssl.keystore.password", find("password").unwrap_or_default()),
            // Kafka's rules for the type of a store do not hold for ZooKeeper.
            ("ssl.keystore.type", "any".to_owned()),
            ("ssl.endpoint.identification.algorithm", String::new()),
        ];
        properties.retain(|(key, _)| key.starts_with("config.providers"));
        properties.extend(own.map(|(key, value)| (key.to_owned(), value)));
        let bind = Endpoint { host: node.address.clone(), port: 0 };
        let listener = Listener {
            name: name.to_owned(),
            protocol: "SSL".to_owned(),
            advertised: bind.clone(),
            bind,
            between_brokers: false,
            for_kafka_node: false,
            is_loopback: false,
        };
        Some(ListenerSettings { config: config.clone(), role, listener, properties })
    };
    ZOOKEEPER_STORES.into_iter().filter_map(store).collect()
}

/// The listeners with TLS on this node. Their names are unique.
pub(crate) fn tls_listeners(config: &Config) -> Vec<(Role, Listener)> {
    let node = config.this_node();
    let of_controller = config.controller.listeners().filter(|_| node.roles.controller).map(|(listener, port)| {
        let (name, protocol) = (listener.name.clone(), listener.protocol.clone());
        let (bind, advertised) = (config.controller_bind(port), Endpoint { host: node.address.clone(), port });
        (
            Role::Controller,
            Listener {
                name,
                protocol,
                bind,
                advertised,
                between_brokers: false,
                for_kafka_node: false,
                is_loopback: false,
            },
        )
    });
    let all = node.listeners.iter().map(|listener| (Role::Kafka, listener.clone())).chain(of_controller);
    all.filter(|(_, listener)| listener.protocol.ends_with("SSL")).collect()
}

impl ListenerSettings {
    fn of(config: &Config, role: Role, listener: Listener) -> ListenerSettings {
        let node = config.this_node();
        let properties = if role == Role::Controller { &node.member_properties } else { &node.properties };
        ListenerSettings { config: config.clone(), role, listener, properties: pairs(properties) }
    }

    /// `None` if the listener has no key store.
    async fn read(self, served: Option<CertificateDer<'static>>) -> Option<(ListenerCertificate, Option<Identity>)> {
        let (role, listener) = (self.role, self.listener.name.clone());
        let judged = spawn_blocking(move || self.judge(served.as_ref())).await;
        let (Verdict { identity, problem, harm }, key_store) = judged.ok()?;
        let (key_store, leaf) = (key_store?, identity.as_ref().and_then(|it| it.chain.first()));
        let certificate = ListenerCertificate {
            role,
            listener,
            file: key_store.name(),
            expires: leaf.and_then(tls::expiry),
            problem,
            harm,
            is_served: None,
            source: StoreSource::Configuration,
            // Only a file can be loaded again.
            leaf: leaf.filter(|_| matches!(key_store.content, StoreContent::File(_))).cloned(),
        };
        Some((certificate, identity))
    }

    /// The verdict on the stores, and the key store. Blocks.
    fn judge(&self, served: Option<&CertificateDer<'_>>) -> (Verdict, Option<StoreSettings>) {
        let (role, listener) = (self.role, &self.listener);
        let properties = resolved(&self.properties, &mut read_file);
        let settings = &Settings { properties: &properties, listener: Some(&listener.name), jaas_file: None };
        let java = &|| host::facts(&self.config, &HostRoot::machine()).ok().map(|facts| facts.java.major);
        let issuers = IssuerRule::of(&self.config).read();
        let stores = ListenerStores { role, listener, settings, read: &read_file, java, issuers, now: UnixTime::now() };
        (stores.judge(served), settings.store("keystore").ok().flatten())
    }
}

/// The verdict on the configured stores of a listener. Blocks.
pub(crate) fn judge_stores(config: &Config, role: Role, listener: &Listener) -> Verdict {
    ListenerSettings::of(config, role, listener.clone()).judge(None).0
}

/// The certificate that the broker serves at this address. With an `identity` the handshake also succeeds if the broker
/// requires a client certificate.
async fn served(address: &str, identity: Option<&Identity>) -> Option<CertificateDer<'static>> {
    let (client, shown) = tls::observer(identity).ok()?;
    let (host, _) = address.rsplit_once(':')?;
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).ok()?;
    let handshake = async {
        let stream = dial::connect(address).await.ok()?;
        TlsConnector::from(Arc::new(client)).connect(name, stream).await.ok()
    };
    // The handshake may fail after the broker has shown its certificate.
    let _ = timeout(HANDSHAKE, handshake).await;
    shown.get().cloned()
}

/// Lets the broker or controller on this node load the certificate in the key store of a listener. Returns after a
/// handshake has shown the new certificate.
///
/// # Errors
/// What went wrong, and what the operator can do.
pub async fn reload(config: &Config, certificate: &ListenerCertificate) -> Result<(), String> {
    if let Some(problem) = certificate.problem.as_ref().filter(|_| !certificate.is_usable()) {
        return Err(problem.about(certificate.role));
    }
    let found = tls_listeners(config).into_iter().find(|(_, it)| it.name == certificate.listener);
    let ((role, listener), service) =
        (found.ok_or("the configuration has no TLS listener with this name")?, certificate.service());
    let key = listener_key(&listener.name, STORE_KEYS[0]);
    let before = dynamic_settings(config, role, &listener.name, RELOAD).await.map_err(|error| {
        format!(
            "kafka-node cannot tell whether a dynamic setting names another key store: {error}; restart the {service}"
        )
    })?;
    let is_other = |(name, value): (&String, &String)| *name != key || *value != certificate.file;
    if let Some((name, _)) = before.iter().find(|setting| is_other(*setting)) {
        return Err(format!(
            "the dynamic setting {name} overrides the configuration, so kafka-node loads nothing; renew the certificate with kafka-configs.sh"
        ));
    }
    let set = alter(config, role, &key, Some(&certificate.file)).await;
    let loaded = match &set {
        Ok(()) => has_loaded(&listener, certificate).await,
        Err(_) => false,
    };
    // The operator may have made a setting meanwhile.
    let now = dynamic_settings(config, role, &listener.name, RELOAD).await.unwrap_or_default();
    let is_own = before.is_empty() && !now.iter().any(is_other);
    // Also after an error: Kafka may have saved the setting nevertheless.
    let deleted = if is_own { alter(config, role, &key, None).await } else { Ok(()) };
    match (set, loaded, deleted) {
        (Err(error), ..) => {
            Err(format!("the {service} could not switch to the new certificate: {error}; restart the {service}"))
        }
        (Ok(()), false, _) => Err(format!(
            "the {service} did not load the new certificate within {} s; see its log, or restart the {service}",
            RELOAD.as_secs()
        )),
        (Ok(()), true, Err(error)) => Err(format!(
            "the {service} serves the new certificate, but kafka-node could not delete the dynamic setting {key} ({error}); delete it with \
             kafka-configs.sh --delete-config, because it would override the configuration at the next start"
        )),
        (Ok(()), true, Ok(())) => Ok(()),
    }
}

async fn has_loaded(listener: &Listener, certificate: &ListenerCertificate) -> bool {
    let (address, until) = (listener.bind.on_this_machine().to_string(), Deadline::after(RELOAD));
    while !until.is_over() {
        let served = served(&address, None).await;
        if served.is_some() && served == certificate.leaf {
            return true;
        }
        sleep(PAUSE).await;
    }
    false
}

/// Sets or deletes a dynamic setting of this node's broker or controller.
async fn alter(config: &Config, role: Role, key: &str, value: Option<&str>) -> Result<(), String> {
    let node = config.this_node();
    let request = |id| request(ALTER_CONFIGS, 1, &change(id, key, value));
    let answer = async {
        let reply = if role == Role::Controller {
            // Only the active controller accepts a change, also for another controller.
            let controllers = Controller::all(config);
            quorum::leading(&controllers, RELOAD / 2).await?.send(&request(BrokerId(node.controller))).await
        } else {
            send_to_broker(config, &request(node.broker)).await
        };
        refusal(&reply.map_err(|error| error.to_string())?)
    };
    match timeout(RELOAD, answer).await {
        Ok(Ok(None)) => Ok(()),
        Ok(Ok(Some(refusal)) | Err(refusal)) => Err(refusal),
        Err(_) => Err("Kafka did not respond in time to the change of ssl.keystore.location".to_owned()),
    }
}

async fn send_to_broker(config: &Config, request: &[u8]) -> Result<Vec<u8>, Failure> {
    let listener = config.this_node().client_listener();
    let listener = listener.ok_or(Failure::Broken("the broker has no listener that kafka-node can use"))?;
    let mut link = Connector::of(config).connect(&listener.bind.on_this_machine().to_string(), Target::Own).await?;
    exchange(&mut link, request, CAP).await
}

fn listener_key(listener: &str, key: &str) -> String {
    format!("listener.name.{}.{key}", listener.to_ascii_lowercase())
}

/// Asks this node's broker or controller for the dynamic settings of a listener's key store.
async fn dynamic_settings(
    config: &Config,
    role: Role,
    listener: &str,
    limit: Duration,
) -> Result<DynamicSettings, String> {
    let node = config.this_node();
    let request = |id: BrokerId| {
        let resource = [&1_i32.to_be_bytes()[..], &BROKER.to_be_bytes(), &text(id.to_string())].concat();
        let keys = STORE_KEYS.map(|key| text(listener_key(listener, key))).concat();
        request(DESCRIBE_CONFIGS, 1, &[&resource[..], &(STORE_KEYS.len() as i32).to_be_bytes(), &keys, &[0]].concat())
    };
    let reply = async {
        match Controller::all(config).into_iter().find(|it| role == Role::Controller && it.id == node.controller) {
            Some(own) => own.send(&request(BrokerId(node.controller))).await,
            None => send_to_broker(config, &request(node.broker)).await,
        }
    };
    let reply = timeout(limit, reply).await.map_err(|_| "Kafka did not respond in time to DescribeConfigs")?;
    dynamic_in(&reply.map_err(|error| error.to_string())?)
}

/// The dynamic settings in a complete reply to DescribeConfigs for one broker, without synonyms.
fn dynamic_in(reply: &[u8]) -> Result<DynamicSettings, String> {
    let mut fields = Fields::of(reply, 1)?;
    fields.int("the throttle time")?;
    fields.count("the list of resources")?;
    match fields.short("the error code")? {
        0 => fields.text("the error message")?,
        code => return Err(format!("Kafka replied to DescribeConfigs with {}", error_code(code))),
    };
    fields.take::<1>("the type of the resource")?;
    fields.text("the name of the resource")?;
    let mut dynamic = DynamicSettings::new();
    for _ in 0..fields.count("the list of properties")? {
        let name = String::from_utf8_lossy(fields.text("the name of a property")?).into_owned();
        let value = String::from_utf8_lossy(fields.text("the value of a property")?).into_owned();
        let [_read_only, source, _sensitive] = fields.take("the source of a property")?;
        fields.count("the list of synonyms")?;
        dynamic.extend((source == DYNAMIC).then_some((name, value)));
    }
    Ok(dynamic)
}

/// The body of a request that changes one setting of one broker.
fn change(broker: BrokerId, key: &str, value: Option<&str>) -> Vec<u8> {
    let one = 1_i32.to_be_bytes();
    let (operation, value) = match value {
        Some(value) => (SET, text(value)),
        None => (DELETE, (-1_i16).to_be_bytes().to_vec()),
    };
    let resource = [&one[..], &BROKER.to_be_bytes(), &text(broker.to_string())].concat();
    [&resource, &one[..], &text(key), &operation.to_be_bytes(), &value, &[0]].concat()
}

/// The broker's reason for a refusal, from a complete reply.
fn refusal(reply: &[u8]) -> Result<Option<String>, String> {
    let mut fields = Fields::of(reply, 1)?;
    fields.int("the throttle time")?;
    for _ in 0..fields.count("the list of results")? {
        let code = fields.short("the error code")?;
        let message = String::from_utf8_lossy(fields.text("the error message")?).into_owned();
        if code != 0 {
            return Ok(Some(format!(
                "Kafka refuses to change ssl.keystore.location of the listener: {}: {message}",
                error_code(code)
            )));
        }
        fields.take::<1>("the type of the resource")?;
        fields.text("the name of the resource")?;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_the_broker_s_message() {
        let reply = |code: u8, message: &str| {
            let message = [&[0, message.len() as u8], message.as_bytes()].concat();
            let content = [&[0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, code], &message[..], &[4, 0, 1, b'1']].concat();
            [&(content.len() as i32).to_be_bytes(), content.as_slice()].concat()
        };
        assert_eq!(refusal(&reply(0, "")), Ok(None));
        let expected =
            "Kafka refuses to change ssl.keystore.location of the listener: InvalidRequest (error code 42): bad store"
                .to_owned();
        assert_eq!(refusal(&reply(42, "bad store")), Ok(Some(expected)));
        assert!(refusal(&reply(0, "")[..15]).is_err());
    }

    fn with_properties(tables: &str) -> Config {
        let text = format!("[[node]]\nname = \"kafkanode1\"\nid = 1\n{tables}");
        crate::config::read(&[("test".to_owned(), text)], Some("kafkanode1"), &[]).expect("a configuration")
    }

    #[tokio::test]
    async fn the_stores_for_zookeeper_are_examined() {
        let store = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/own.pem");
        let config = with_properties(&format!(
            "[zookeeper.properties]\nssl.quorum.keyStore.location = '{store}'\n\
             [kafka.properties]\nzookeeper.ssl.keystore.location = '/missing'\n"
        ));
        let seen = examine(&config).await;
        assert!(seen.iter().all(|it| it.source == StoreSource::ForZooKeeper && it.is_served.is_none()), "{seen:?}");
        let seen: Vec<_> = seen.iter().map(|it| (it.listener.as_str(), it.expires.is_some())).collect();
        assert_eq!(seen, [("zookeeper-quorum", true), ("zookeeper-client", false)]);
    }
}
