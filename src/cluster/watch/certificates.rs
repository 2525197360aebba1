//! The certificates of this node's broker and controller: what their key stores contain, what they serve, and how they
//! load a new certificate without a restart. `cli::check` and `runtime::certificates` call it.
//!
//! Kafka reads a key store again when `ssl.keystore.location` of the listener is set to the same path. The reply proves
//! nothing, because Kafka 4.4 reports no error for a store that it cannot load. So kafka-node examines the store first,
//! and a handshake shows the result. The broker also saves the setting, which would override its configuration file at
//! the next start, so it is deleted at once.
//!
//! Effects: reads stores; TLS handshakes with the broker, and changes to its configuration; the clock.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use crate::client::connection::connector::{Connector, Target, store};
use crate::client::connection::dial;
use crate::client::connection::wire::{error_code, exchange, request, text};
use crate::client::kafka::quorum::{self, Controller};
use crate::config::{Config, Endpoint, Listener, pairs};
use crate::machine::deadline::Deadline;
use crate::model::{BrokerId, Fields, Role};
use crate::security::access::{AccessError, Settings, StoreContent};
use crate::security::file::read_file;
use crate::security::keystore::Identity;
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
    /// Whether the broker serves the certificate in the store; `None` if the broker does not respond.
    pub is_served: Option<bool>,
    /// The certificate in the store.
    leaf: Option<CertificateDer<'static>>,
}

impl ListenerCertificate {
    /// The service, for messages.
    pub fn service(&self) -> &'static str {
        if self.role == Role::Controller { "controller" } else { "broker" }
    }

    /// Whether the broker can work with the certificate. One without the advertised name may be intended: clients can
    /// turn the check of names off.
    pub fn is_usable(&self) -> bool {
        matches!(self.problem, None | Some(AccessError::WrongName { .. }))
    }

    /// The stable code of the problem, for `check` and the metrics.
    pub fn code(&self) -> Option<&'static str> {
        match &self.problem {
            None if self.is_served == Some(false) => Some("certificate-not-loaded"),
            None => None,
            Some(AccessError::Expired) => Some("certificate-expired"),
            Some(AccessError::WrongName { .. }) => Some("certificate-name"),
            Some(AccessError::Store { .. }) => Some("certificate-unreadable"),
            Some(_) => Some("certificate-invalid"), // its sentence names the problem
        }
    }
}

/// What the examination of a listener needs from the configuration.
struct ListenerSettings {
    role: Role,
    listener: Listener,
    properties: Vec<(String, String)>,
}

/// The certificates of all listeners with TLS whose key store is a file.
pub async fn examine(config: &Config) -> Vec<ListenerCertificate> {
    let node = config.this_node();
    let mut certificates = Vec::new();
    for (role, listener) in tls_listeners(config) {
        let address = listener.bind.on_this_machine().to_string();
        let properties = if role == Role::Controller { &node.member_properties } else { &node.properties };
        let of_listener = ListenerSettings { role, listener, properties: pairs(properties) };
        let Ok(Some((mut certificate, identity))) = spawn_blocking(move || of_listener.read()).await else { continue };
        let served = served(&address, identity.as_ref()).await;
        certificate.is_served = certificate.leaf.as_ref().zip(served).map(|(in_store, served)| *in_store == served);
        certificates.push(certificate);
    }
    certificates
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
    /// `None` if the listener has no key store in a file. Blocks.
    fn read(&self) -> Option<(ListenerCertificate, Option<Identity>)> {
        let properties = resolved(&self.properties, &mut read_file);
        let settings = Settings { properties: &properties, listener: Some(&self.listener.name), jaas_file: None };
        let key_store = settings.store("keystore").ok()??;
        let StoreContent::File(path) = &key_store.content else { return None };
        let file = path.display().to_string();
        let identity = store(&key_store, &mut read_file).and_then(|store| {
            let problem = "the key store has no private key".to_owned();
            store.identity.ok_or_else(|| AccessError::Store { file: file.clone(), problem })
        });
        let mut certificate = ListenerCertificate {
            role: self.role,
            listener: self.listener.name.clone(),
            file: file.clone(),
            expires: None,
            problem: None,
            is_served: None,
            leaf: None,
        };
        match &identity {
            Err(error) => certificate.problem = Some(error.clone()),
            Ok(identity) => {
                certificate.leaf = identity.chain.first().cloned();
                certificate.expires = certificate.leaf.as_ref().and_then(tls::expiry);
                let checks_names = settings.checks_names().unwrap_or(true);
                let host = Some(self.listener.advertised.host.trim_matches(['[', ']'])).filter(|_| checks_names);
                let trusted = trusted(&settings);
                certificate.problem = tls::judge(identity, &trusted, host, UnixTime::now()).err();
            }
        }
        Some((certificate, identity.ok()))
    }
}

/// The certificates in the listener's trust store. Empty if there is none: a listener for clients without certificates
/// needs none.
fn trusted(settings: &Settings<'_>) -> Vec<CertificateDer<'static>> {
    let trust = settings.store("truststore").ok().flatten().filter(|it| matches!(it.content, StoreContent::File(_)));
    trust.and_then(|trust| store(&trust, &mut read_file).ok()).unwrap_or_default().trusted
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
    let key = format!("listener.name.{}.ssl.keystore.location", listener.name.to_ascii_lowercase());
    let set = alter(config, role, &key, Some(&certificate.file)).await;
    let loaded = match &set {
        Ok(()) => has_loaded(&listener, certificate).await,
        Err(_) => false,
    };
    // Also after an error: Kafka may have saved the setting nevertheless.
    let deleted = alter(config, role, &key, None).await;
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
            let address = node
                .client_listener()
                .ok_or("the broker has no listener on which kafka-node can request the reload")?
                .bind
                .on_this_machine()
                .to_string();
            let mut link =
                Connector::of(config).connect(&address, Target::Own).await.map_err(|error| error.to_string())?;
            exchange(&mut link, &request(node.broker), CAP).await
        };
        refusal(&reply.map_err(|error| error.to_string())?)
    };
    match timeout(RELOAD, answer).await {
        Ok(Ok(None)) => Ok(()),
        Ok(Ok(Some(refusal)) | Err(refusal)) => Err(refusal),
        Err(_) => Err("Kafka did not respond in time to the change of ssl.keystore.location".to_owned()),
    }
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
}
