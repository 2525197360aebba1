//! Opens connections to brokers, controllers and ZooKeeper servers as the configuration says: TCP, then the TLS
//! handshake, then the login. The clients in this folder connect through it.
//!
//! The key store and the trust store are read at the first connection, and again after a file has changed. They are
//! read in a thread, because a disk can hang.
//!
//! Effects: TCP connections to brokers; reads stores, a JAAS file and a properties file.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fmt;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::{ServerName, UnixTime};

use crate::config::{CONTROLLER_MECHANISM, Config, Listener, Node, Property, pairs};
use crate::machine::background::spawn_blocking;
use crate::machine::sockets::is_served_by_stranger;
use crate::model::{Role, without_brackets};
use crate::plan::properties;
use crate::security::access::{Access, AccessError, LoginSettings, Settings, StoreSettings, TlsSettings};
use crate::security::chain::{Issuers, Trust};
use crate::security::file::read_file;
use crate::security::issuer_rule::IssuerRule;
use crate::security::jaas::JaasFile;
use crate::security::keystore::Certificates;
use crate::security::keystore_cache;
use crate::security::providers::resolved;
use crate::security::tls::{self, ClientCertificate, Proof};

use super::dial::{self, Link};
use super::sasl::log_in;
use super::wire::Failure;

const REJECTION_DELAY: &str = "connection.failed.authentication.delay.ms";

/// Opens connections to the brokers of one cluster. Clones share the stores that were read.
#[derive(Clone)]
pub struct Connector(Option<Arc<Secured>>);

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_ref().map_or("PLAINTEXT", |it| &it.protocol))
    }
}

/// A listener with TLS or SASL.
struct Secured {
    protocol: String,
    /// The name of the listener, if the broker's own properties apply; otherwise the file with a client's properties.
    source: Result<String, PathBuf>,
    properties: Vec<(String, String)>,
    jaas_file: Option<JaasFile>,
    issuers: IssuerRule,
    /// The broker asks for a client certificate, whose subject is then the name of the user.
    asks_for_identity: bool,
    /// kafka-node's own listener, and the rendered properties of the broker, which contain the login for it.
    loopback: Option<(Listener, PathBuf)>,
    loaded: Mutex<Option<Arc<Loaded>>>,
}

/// What connections need, and the files that it was read from.
struct Loaded {
    files: Vec<(PathBuf, Stamp)>,
    tls: Option<TlsClients>,
    login: Option<LoginSettings>,
}

struct TlsClients {
    other_brokers: Arc<ClientConfig>,
    own_broker: Arc<ClientConfig>,
    expired: Arc<ClientConfig>,
    certificate: ClientCertificate,
    /// The subject of kafka-node's client certificate.
    subject: Option<String>,
}

impl TlsClients {
    /// An unusable key store is no error, because most listeners need no client certificate. Blocks.
    fn new(
        settings: &TlsSettings,
        issuers: Issuers,
        read: &mut impl FnMut(&Path) -> Result<Vec<u8>, AccessError>,
    ) -> Result<TlsClients, AccessError> {
        let trust = store(&settings.trust, read)?.trusted;
        if trust.is_empty() {
            let problem = "the trust store has no trusted certificate; import one with keytool -importcert".to_owned();
            return Err(AccessError::Store { file: settings.trust.name(), problem });
        }
        let keys = settings.identity.clone().and_then(|key_store| {
            let Some(key_store) = key_store else { return Ok(Vec::new()) };
            let Certificates { identities, key_problem, .. } = store(&key_store, read)?;
            key_problem.filter(|_| identities.is_empty()).map_or(Ok(identities), |it| Err(key_store.error(it)))
        });
        let trusting = |certificates| Trust { certificates, issuers };
        let chosen = keys.as_ref().map_err(AccessError::clone);
        let (identity, certificate) =
            match chosen.and_then(|keys| tls::client_identity(keys, trusting(&trust), UnixTime::now()).transpose()) {
                Ok(Some(identity)) => (Some(identity), ClientCertificate::Present),
                Ok(None) => (None, ClientCertificate::Absent),
                Err(problem) => (None, ClientCertificate::Unusable(Arc::new(problem))),
            };
        let with_own: Vec<_> = keys.iter().flatten().filter_map(|it| it.chain.first()).chain(&trust).cloned().collect();
        let proof = if settings.checks_names { Proof::AuthorityAndName } else { Proof::Authority };
        Ok(TlsClients {
            other_brokers: Arc::new(tls::client(trusting(&trust), identity, proof)?),
            own_broker: Arc::new(tls::late_client(trusting(&with_own), identity, Proof::Authority)?),
            expired: Arc::new(tls::late_client(trusting(&trust), identity, proof)?),
            certificate,
            subject: identity.and_then(|it| tls::subject(it.chain.first()?)),
        })
    }
}

/// Changes when a file is replaced or written. `None` if it does not exist.
type Stamp = Option<(SystemTime, u64)>;

/// Which broker to connect to, and whether to log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// A broker that is known by its advertised address.
    Any,
    /// The broker on this node. It may be reached by an address that its certificate does not have. The certificate in
    /// its own key store is sufficient proof, and any may have expired.
    Own,
    /// As `Any`, but its certificate may have expired. Only for the requests that make a JVM load a new one.
    Expired,
    /// Usually the broker on this node, only to see whether it responds: without login, and whatever its certificate
    /// is.
    OwnWithoutLogin,
}

impl Connector {
    /// For listeners without TLS and SASL.
    pub fn plain() -> Connector {
        Connector(None)
    }

    /// For the listener that kafka-node uses according to the configuration. A node without a broker uses the
    /// properties of the first broker.
    pub fn of(config: &Config) -> Connector {
        let listener = config.own_or_first_broker().and_then(Node::client_listener);
        listener.map_or_else(Connector::plain, |listener| Connector::to_listener(config, listener))
    }

    /// For one of [`Node::client_listeners`]. A file with client properties applies only to the first.
    pub(crate) fn to_listener(config: &Config, listener: &Listener) -> Connector {
        let Some(node) = config.own_or_first_broker().filter(|_| listener.protocol != "PLAINTEXT") else {
            return Connector::plain();
        };
        let file = config.kafka.client.properties_file.clone().filter(|_| listener.for_kafka_node);
        let secured = Secured {
            protocol: listener.protocol.clone(),
            source: file.map_or_else(|| Ok(listener.name.clone()), Err),
            properties: pairs(&node.properties),
            asks_for_identity: asks_for_identity(&node.properties, &listener.name),
            jaas_file: JaasFile::of(config, Role::Kafka),
            issuers: IssuerRule::of(config),
            loopback: listener
                .is_loopback
                .then(|| (listener.clone(), config.paths.runtime_dir.join("server.properties"))),
            loaded: Mutex::default(),
        };
        Connector(Some(Arc::new(secured)))
    }

    /// For a server with this security protocol, and the stores in these properties.
    pub(crate) fn with_properties(protocol: &str, properties: Vec<(String, String)>, issuers: IssuerRule) -> Connector {
        let (protocol, source, loaded) = (protocol.to_owned(), Ok(String::new()), Mutex::default());
        let secured = Secured {
            protocol,
            source,
            properties,
            jaas_file: None,
            issuers,
            asks_for_identity: false,
            loopback: None,
            loaded,
        };
        Connector(Some(Arc::new(secured)))
    }

    /// For the listener of the controllers, with the certificate and login of this node's controller, or else of its
    /// broker.
    pub fn to_controllers(config: &Config) -> Connector {
        let (node, listener) = (config.this_node(), &config.controller.listener);
        if listener.protocol == "PLAINTEXT" {
            return Connector::plain();
        }
        let (role, of_service) = match node.roles.controller {
            true => (Role::Controller, &node.member_properties),
            false => (Role::Kafka, &node.properties),
        };
        let mut properties = pairs(of_service);
        // Only the key of the mechanism differs from a connection between brokers. The last value of a key counts.
        let mechanism = of_service.iter().find(|it| it.key == CONTROLLER_MECHANISM).map_or("PLAIN", |it| &it.value);
        properties.push(("sasl.mechanism.inter.broker.protocol".to_owned(), mechanism.to_owned()));
        Connector(Some(Arc::new(Secured {
            protocol: listener.protocol.clone(),
            source: Ok(listener.name.clone()),
            properties,
            asks_for_identity: asks_for_identity(of_service, &listener.name),
            jaas_file: JaasFile::of(config, role),
            issuers: IssuerRule::of(config),
            loopback: None,
            loaded: Mutex::default(),
        })))
    }

    pub(crate) fn is_secured(&self) -> bool {
        self.0.is_some()
    }

    /// Reads the stores and the login, as the first connection would. Blocks.
    pub(crate) fn load(&self) -> Result<(), AccessError> {
        self.0.as_ref().map_or(Ok(()), |secured| secured.load().map(drop))
    }

    /// How long the broker holds back the rejection of a login, if the operator has set that.
    pub(crate) fn rejection_delay(&self) -> Option<Duration> {
        let (_, delay) = self.0.as_ref()?.properties.iter().rfind(|(key, _)| key == REJECTION_DELAY)?;
        delay.trim().parse().ok().map(Duration::from_millis)
    }

    /// The name of kafka-node's user in ACLs, once a connection was opened or the files were loaded.
    pub(crate) fn user(&self) -> String {
        let loaded = self.0.as_ref().and_then(|it| it.loaded.lock().unwrap_or_else(PoisonError::into_inner).clone());
        let login = loaded.as_ref().and_then(|it| it.login.as_ref()).map(|login| login.user.clone());
        let asks = self.0.as_ref().is_some_and(|it| it.asks_for_identity);
        let subject = || loaded.as_ref()?.tls.as_ref()?.subject.clone().filter(|_| asks);
        format!("User:{}", login.or_else(subject).unwrap_or_else(|| "ANONYMOUS".to_owned()))
    }

    /// Connects to `address` (`host:port`) and logs in.
    pub(crate) async fn connect(&self, address: &str, target: Target) -> Result<Link, Failure> {
        let loopback_address = self
            .0
            .as_ref()
            .and_then(|it| it.loopback.as_ref())
            .map(|(listener, _)| on_loopback(listener, address))
            .transpose()?;
        let address = loopback_address.as_deref().unwrap_or(address);
        let stream = dial::connect(address).await.map_err(Failure::NoConnection)?;
        self.secure(stream, address, target).await
    }

    /// Adds TLS and the login to a new connection to `address`.
    pub(crate) async fn secure(&self, stream: TcpStream, address: &str, target: Target) -> Result<Link, Failure> {
        let Some(secured) = self.0.clone() else { return Ok(stream.into()) };
        if target == Target::OwnWithoutLogin {
            // This needs none of the files, so it works even if they cannot be read.
            if !secured.protocol.ends_with("SSL") {
                return Ok(stream.into());
            }
            let client = Arc::new(tls::client(Trust::NONE, None, Proof::Nothing)?);
            return shake_hands(stream, address, &client, &ClientCertificate::Absent).await;
        }
        let server = stream.peer_addr().ok();
        let loaded = spawn_blocking(move || secured.check_owner(server).and_then(|()| secured.load())).await;
        let loaded = loaded.unwrap_or_else(|error| Err(AccessError::Settings(error.to_string())))?;
        let mut link = match &loaded.tls {
            None => Link::from(stream),
            Some(clients) => {
                let client = match target {
                    Target::Any => &clients.other_brokers,
                    Target::Own | Target::OwnWithoutLogin => &clients.own_broker,
                    Target::Expired => &clients.expired,
                };
                shake_hands(stream, address, client, &clients.certificate).await?
            }
        };
        if let Some(login) = &loaded.login {
            let valid = log_in(&mut link, login).await?;
            // Kafka's own clients renew their login after 85 to 95 % of this time.
            link.renew_at = valid.map(|valid| Instant::now() + valid.mul_f64(0.85));
        }
        Ok(link)
    }
}

/// The bind address of this node's loopback listener. Fails for any other address, so that its password is never sent
/// to another machine.
fn on_loopback(listener: &Listener, address: &str) -> Result<String, AccessError> {
    match [&listener.bind, &listener.advertised].iter().any(|at| at.to_string() == address) {
        true => Ok(listener.bind.to_string()),
        false => Err(AccessError::Settings("kafka-node can log in only to the broker of its own node, because it supports neither GSSAPI nor OAUTHBEARER (see docs/reference/security-reference.md)".to_owned())),
    }
}

fn asks_for_identity(properties: &[Property], listener: &str) -> bool {
    let listener_key = format!("listener.name.{}.ssl.client.auth", listener.to_ascii_lowercase());
    let find = |key: &str| properties.iter().find(|property| property.key == key);
    find(&listener_key)
        .or_else(|| find("ssl.client.auth"))
        .is_some_and(|it| !it.value.trim().eq_ignore_ascii_case("none"))
}

async fn shake_hands(
    stream: TcpStream,
    address: &str,
    client: &Arc<ClientConfig>,
    certificate: &ClientCertificate,
) -> Result<Link, Failure> {
    let (host, _) = address.rsplit_once(':').unwrap_or((address, ""));
    let name = ServerName::try_from(without_brackets(host).to_owned());
    let name = name.map_err(|_| {
        AccessError::Settings(format!(
            "{host} is not a valid host name for a TLS certificate; correct it in the configuration"
        ))
    })?;
    match TlsConnector::from(Arc::clone(client)).connect(name, stream).await {
        Ok(stream) => Ok(Link { stream: Box::new(stream), certificate: certificate.clone(), renew_at: None }),
        Err(error) => match tls::reason(&error, certificate) {
            Some(reason) => Err(reason.into()),
            None => Err(Failure::Broken(
                "the server closed the connection during the TLS handshake, perhaps because the listener does not use TLS; see the server's log",
            )),
        },
    }
}

impl Secured {
    /// The loopback listener has no TLS, and any local user can take its port while the broker is down. So its password
    /// goes only to a socket of the user that runs the broker, who owns the rendered properties. Blocks.
    fn check_owner(&self, server: Option<SocketAddr>) -> Result<(), AccessError> {
        let Some(((_, rendered), server)) = self.loopback.as_ref().zip(server) else { return Ok(()) };
        match fs::metadata(rendered).is_ok_and(|file| is_served_by_stranger(server, file.uid())) {
            true => Err(AccessError::Settings(format!(
                "a process of another user listens on {server}, so kafka-node does not log in there; stop it, or change [kafka] client.loopback_port"
            ))),
            false => Ok(()),
        }
    }

    /// Reads the files, unless they are the same as last time. Blocks.
    fn load(&self) -> Result<Arc<Loaded>, AccessError> {
        // Several connections are often opened at once. The lock lets one of them read the files.
        let mut last = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(loaded) = last.as_ref().filter(|it| it.files.iter().all(|(file, then)| stamp(file) == *then)) {
            return Ok(Arc::clone(loaded));
        }
        let mut files = Vec::new();
        let mut read = |file: &Path| {
            files.push((file.to_owned(), stamp(file)));
            read_file(file)
        };
        let access = self.access(&mut read)?;
        let tls = access
            .tls
            .as_ref()
            .map(|settings| TlsClients::new(settings, self.issuers.read(), &mut read))
            .transpose()?;
        let loaded = Arc::new(Loaded { files, tls, login: access.login });
        *last = Some(Arc::clone(&loaded));
        Ok(loaded)
    }

    fn access(&self, read: &mut impl FnMut(&Path) -> Result<Vec<u8>, AccessError>) -> Result<Access, AccessError> {
        if let Some((loopback, rendered)) = &self.loopback {
            let mut properties = properties::parse(&read(rendered)?);
            properties.push(("sasl.mechanism.inter.broker.protocol".to_owned(), "PLAIN".to_owned()));
            return Settings { properties: &properties, listener: Some(&loopback.name), jaas_file: None }
                .access(&self.protocol);
        }
        match &self.source {
            Ok(listener) => {
                let file = self.jaas_file.as_ref().filter(|_| self.protocol.starts_with("SASL_"));
                let content = file.map(|file| read(&file.path));
                let (properties, jaas_file) = (&resolved(&self.properties, read), file.zip(content.as_ref()));
                Settings { properties, listener: Some(listener), jaas_file }.access(&self.protocol)
            }
            Err(file) => {
                let properties = resolved(&properties::parse(&read(file)?), read);
                Settings { properties: &properties, listener: None, jaas_file: None }.access(&self.protocol)
            }
        }
    }
}

fn stamp(file: &Path) -> Stamp {
    fs::metadata(file).ok().and_then(|metadata| Some((metadata.modified().ok()?, metadata.len())))
}

/// The content of a store. Blocks.
fn store(
    settings: &StoreSettings,
    read: &mut impl FnMut(&Path) -> Result<Vec<u8>, AccessError>,
) -> Result<Certificates, AccessError> {
    keystore_cache::read(settings, settings.bytes(read)?).map_err(|problem| settings.error(problem))
}
