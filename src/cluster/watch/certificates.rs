//! The certificates of this node's broker and controller: what their key stores contain, and what they serve. `reload`
//! lets them load a new one without a restart. `diagnosis::certificates` and `runtime::certificates` call both.
//!
//! The stores for TLS with ZooKeeper are not reloaded: the JVMs read them at a start. `runtime::notices` uses the
//! server's key to answer in its place.
//!
//! Effects: reads stores; TLS handshakes with the broker, and queries of its configuration; the clock.

mod reload;
mod requests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use crate::client::connection::dial;
use crate::client::connection::parallel::in_parallel;
use crate::config::security::KEY_STORE;
use crate::config::{Config, Endpoint, Listener, pairs};
use crate::machine::background::{block_on, spawn_blocking};
use crate::machine::deadline::Deadline;
use crate::machine::host::{self, HostRoot};
use crate::model::{NodeName, Role, without_brackets};
use crate::security::access::{AccessError, Settings, StoreContent, StoreSettings};
use crate::security::file::read_file;
use crate::security::holders::is_of_kafka_node;
use crate::security::issuer_rule::IssuerRule;
use crate::security::keystore::Identity;
use crate::security::listener_stores::{Harm, ListenerStores, Verdict};
use crate::security::providers::resolved;
use crate::security::tls::{self, End};

pub use reload::reload;
pub(crate) use reload::remove_leftovers;
use requests::{DynamicSettings, STORE_KEYS, TRUST_KEY, dynamic_settings, listener_key};

/// The limit for a handshake with the broker on this node.
const HANDSHAKE: Duration = Duration::from_secs(2);
/// The limit for the query of these settings during an examination.
const DESCRIBE: Duration = Duration::from_secs(1);
/// The name of the store whose certificate a ZooKeeper server shows to its clients.
const ZOOKEEPER_SERVER: &str = "zookeeper-server";
/// The stores for TLS with ZooKeeper: the service, a name for messages and metrics, and the prefix of the properties.
const ZOOKEEPER_STORES: [(Role, &str, &str); 3] = [
    (Role::ZooKeeper, ZOOKEEPER_SERVER, "ssl.keyStore"),
    (Role::ZooKeeper, "zookeeper-quorum", "ssl.quorum.keyStore"),
    (Role::Kafka, "zookeeper-client", "zookeeper.ssl.keystore"),
];

/// The certificate of one listener.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ListenerCertificate {
    /// The service that has the listener.
    pub role: Role,
    pub listener: String,
    /// The key store.
    pub file: String,
    /// The earliest end in the chain of the store, or in the one that is served instead. In seconds since 1970; `None`
    /// if the store cannot be read.
    pub expires: Option<i64>,
    /// The authority that ends then, unless it is the node's own certificate.
    pub ending_authority: Option<String>,
    /// `kafka-node cert` has made the store.
    pub is_of_bundle: bool,
    /// It is the listener between the brokers, and its store trusts several CAs of `kafka-node cert`.
    pub replaces_authority: bool,
    /// Why other nodes or clients would reject the certificate in the store, or why the store cannot be read.
    pub problem: Option<AccessError>,
    pub harm: Harm,
    /// Whether the broker serves the certificate in the store; `None` if the broker does not respond.
    pub is_served: Option<bool>,
    pub source: StoreSource,
    /// The certificate in the store.
    leaf: Option<CertificateDer<'static>>,
    trusted: Vec<CertificateDer<'static>>,
    /// The certificate that is served in its place.
    previous: Option<CertificateDer<'static>>,
}

/// What names the key store of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StoreSource {
    Configuration,
    /// A dynamic setting of the operator overrides the configuration.
    Dynamic,
    /// As `Dynamic`, but with a password or a key, which Kafka does not reveal. Only the served certificate is known.
    DynamicSecret,
    /// The configuration of TLS with ZooKeeper. A new certificate needs a restart.
    ForZooKeeper,
}

impl ListenerCertificate {
    /// The service, for messages.
    pub fn service(&self) -> &'static str {
        match self.role {
            Role::Controller => "controller",
            Role::Kafka => "broker",
            Role::ZooKeeper => "ZooKeeper server",
        }
    }

    /// Whether the broker serves another certificate, which has expired.
    pub fn serves_expired(&self) -> bool {
        self.previous.is_some() && self.expires.is_some_and(|end| end < UnixTime::now().as_secs().cast_signed())
    }

    /// Whether the certificates that the broker has `sent` end later than those that it served before.
    fn is_renewed_in(&self, sent: &[CertificateDer<'static>]) -> bool {
        tls::end(sent, &self.trusted).map(|end| end.at) > self.expires
    }

    /// Notes what the broker `sent` in a handshake. An authority may be renewed without the node's certificate.
    fn note_served(&mut self, sent: &[CertificateDer<'static>]) {
        let Some(in_store) = &self.leaf else { return };
        let earlier = tls::end(sent, &self.trusted).filter(|end| Some(end.at) < self.expires);
        let is_served = sent.first() == Some(in_store) && earlier.is_none();
        self.is_served = Some(is_served);
        self.previous = if is_served { None } else { sent.first().cloned() };
        if let Some(End { at, authority }) = earlier {
            (self.expires, self.ending_authority) = (Some(at), authority);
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
        let sent = served(&address, identity.as_ref()).await;
        // The store may have several keys, or a dynamic setting may name another store.
        if let Some(served) =
            sent.as_ref().and_then(|sent| sent.first()).filter(|it| certificate.leaf.as_ref() != Some(it))
        {
            certificate = of_listener.clone().read(Some(served.clone())).await.map_or(certificate, |(it, _)| it);
            if let Ok(mut dynamic) = dynamic_settings(config, role, &certificate.listener, DESCRIBE).await {
                dynamic.remove(&listener_key(&certificate.listener, TRUST_KEY));
                certificate = overridden(certificate, of_listener, dynamic, served).await;
            }
        }
        sent.iter().for_each(|sent| certificate.note_served(sent));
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
                ending_authority: None,
                problem: is_expired.then_some(AccessError::Expired),
                harm: Harm::Unproven,
                source: StoreSource::DynamicSecret,
                leaf: Some(served.clone()),
                ..configured
            }
        }
    }
}

/// The key and certificate that this node's ZooKeeper server shows to its clients.
pub(crate) async fn zookeeper_identity(config: &Config) -> Result<Identity, AccessError> {
    let unknown = || {
        AccessError::Settings(
            "set ssl.keyStore.location and ssl.keyStore.password in [zookeeper.properties], and no passwordPath"
                .to_owned(),
        )
    };
    let store = zookeeper_stores(config).into_iter().find(|store| store.listener.name == ZOOKEEPER_SERVER);
    let (certificate, identity) = store.ok_or_else(unknown)?.read(None).await.ok_or_else(unknown)?;
    identity.ok_or_else(|| certificate.problem.unwrap_or_else(unknown))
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
        let of_bundle = self.config.security.bundle.join(KEY_STORE);
        let is_between_brokers = self.listener.between_brokers;
        let judged = spawn_blocking(move || self.judge(served.as_ref())).await;
        let (Verdict { identity, trusted, problem, harm }, key_store) = judged.ok()?;
        let (key_store, leaf) = (key_store?, identity.as_ref().and_then(|it| it.chain.first()));
        let end = identity.as_ref().and_then(|it| tls::end(&it.chain, &trusted));
        let authorities = BTreeSet::from_iter(trusted.iter().filter(|it| is_of_kafka_node(it)).map(tls::subject));
        let certificate = ListenerCertificate {
            replaces_authority: is_between_brokers && authorities.len() > 1,
            role,
            listener,
            file: key_store.name(),
            expires: end.as_ref().map(|end| end.at),
            ending_authority: end.and_then(|end| end.authority),
            is_of_bundle: key_store.content == StoreContent::File(of_bundle),
            problem,
            harm,
            is_served: None,
            source: StoreSource::Configuration,
            // Only a file can be loaded again.
            leaf: leaf.filter(|_| matches!(key_store.content, StoreContent::File(_))).cloned(),
            trusted,
            previous: None,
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

/// What the nodes of these configurations serve at their secured ports, as far as they respond. Blocks.
pub(crate) fn served_by_nodes(configs: &[Config]) -> Vec<(NodeName, Vec<CertificateDer<'static>>)> {
    let mut ports = Vec::new();
    for config in configs {
        let name = &config.this_node().name;
        ports.extend(tls_listeners(config).iter().map(|(_, it)| (name.clone(), it.advertised.to_string())));
    }
    let ask = async |(name, address): (NodeName, String)| Some((name, served(&address, None).await?));
    let found = block_on(Deadline::after(HANDSHAKE * 2), async move || in_parallel(ports.into_iter().map(ask)).await);
    found.into_iter().flatten().flatten().flatten().filter(|(_, chain)| !chain.is_empty()).collect()
}

/// The certificates that the broker sends at this address. With an `identity` the handshake also succeeds if the broker
/// requires a client certificate.
async fn served(address: &str, identity: Option<&Identity>) -> Option<Vec<CertificateDer<'static>>> {
    let (client, shown) = tls::observer(identity).ok()?;
    let (host, _) = address.rsplit_once(':')?;
    let name = ServerName::try_from(without_brackets(host).to_owned()).ok()?;
    let handshake = async {
        let stream = dial::connect(address).await.ok()?;
        TlsConnector::from(Arc::new(client)).connect(name, stream).await.ok()
    };
    // The handshake may fail after the broker has shown its certificate.
    let _ = timeout(HANDSHAKE, handshake).await;
    shown.get().cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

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
