//! What Kafka would make of the key store and the trust store of a listener: the rules of its
//! `DefaultSslEngineFactory`, then those of Java's clients. `certificates` reports the result, and `next_start` stops a
//! rolling restart for it. `tests/kafka/stores.rs` compares it with Kafka's own verdict.
//!
//! kafka-node's own connections (`connector`) are more tolerant: they use whatever they can read.

use std::path::Path;

use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};

use crate::config::Listener;
use crate::model::{Role, without_brackets};

use super::access::{AccessError, Settings, StoreContent, StoreSettings};
use super::chain::{self, Issuers, Side, Trust};
use super::file::is_missing;
use super::keystore::{Certificates, Format, Identity, KeystoreError};
use super::{keystore_cache, tls};

/// Java 21 refuses a PKCS12 password that is not ASCII; Java 25 accepts it.
const LAST_ASCII_JAVA: u32 = 21;

/// What a problem does to Kafka, from the least to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Harm {
    /// Kafka may work.
    #[default]
    Unproven,
    /// After a restart, connections to the listener would fail.
    Connections,
    /// The service would not start.
    Start,
}

#[derive(Default)]
pub(crate) struct Verdict {
    /// The key that was judged.
    pub identity: Option<Identity>,
    /// The certificates of the trust store.
    pub trusted: Vec<CertificateDer<'static>>,
    /// The worst problem.
    pub problem: Option<AccessError>,
    pub harm: Harm,
}

impl Verdict {
    fn note(&mut self, problem: AccessError, harm: Harm) {
        let harm = if problem.is_limit() { Harm::Unproven } else { harm };
        if (harm, weight(Some(&problem))) > self.rank() {
            (self.problem, self.harm) = (Some(problem), harm);
        }
    }

    fn rank(&self) -> (Harm, u8) {
        (self.harm, weight(self.problem.as_ref()))
    }
}

fn weight(problem: Option<&AccessError>) -> u8 {
    match problem {
        None => 0,
        Some(AccessError::Unsupported(_)) => 1,
        Some(AccessError::WrongName { .. } | AccessError::Underscore(_)) => 2,
        Some(_) => 3,
    }
}

/// A listener, and the facts that the verdict on its stores needs.
pub(crate) struct ListenerStores<'a> {
    pub role: Role,
    pub listener: &'a Listener,
    pub settings: &'a Settings<'a>,
    pub read: &'a dyn Fn(&Path) -> Result<Vec<u8>, AccessError>,
    /// The major version of Java. It is rarely needed, and slow to find.
    pub java: &'a dyn Fn() -> Option<u32>,
    pub issuers: Issuers,
    pub now: UnixTime,
}

impl ListenerStores<'_> {
    /// Of several keys, judges the one whose certificate is `served`, or else the best one.
    pub fn judge(&self, served: Option<&CertificateDer<'_>>) -> Verdict {
        let mut of_stores = Verdict::default();
        let mut identities = self.open("keystore", &mut of_stores).unwrap_or_default().identities;
        let mut of_trust = Verdict::default();
        let trusted = self.open("truststore", &mut of_trust).map(|store| store.trusted);
        // A listener for clients without certificates only has to load its trust store.
        let matters = of_trust.harm > Harm::Unproven || self.is_between_nodes() || self.listener.for_kafka_node;
        if let Some(problem) = of_trust.problem.filter(|_| matters) {
            of_stores.note(problem, of_trust.harm);
        }
        // Java may choose another key as a client than as a server.
        let as_client = |it: &Identity| match it.is_pinned(trusted.as_deref().unwrap_or_default()) {
            true => Ok(()),
            false => chain::verify_purpose(&it.leaf()?, Side::Client),
        };
        let as_client = identities.iter().map(as_client).reduce(Result::or).unwrap_or(Ok(()));
        let is_served = |it: &Identity| served.is_some_and(|served| it.chain.first() == Some(served));
        if identities.iter().any(is_served) {
            identities.retain(is_served);
        }
        let verdicts = identities.into_iter().map(|it| self.judge_key(it, trusted.as_deref()));
        let mut verdict = verdicts.min_by_key(Verdict::rank).unwrap_or_default();
        let needs_client = self.listener.protocol == "SSL" && self.is("ssl.client.auth", "required");
        if let Some(problem) = as_client.err().filter(|_| needs_client && self.is_between_nodes()) {
            verdict.note(problem, self.harm_between_nodes());
        }
        if let Some(problem) = of_stores.problem {
            verdict.note(problem, of_stores.harm);
        }
        if self.is_replaced() {
            verdict.harm = Harm::Unproven;
        }
        Verdict { trusted: trusted.unwrap_or_default(), ..verdict }
    }

    /// `trusted` is `None` without a readable trust store: a listener for clients without certificates needs none.
    fn judge_key(&self, identity: Identity, trusted: Option<&[CertificateDer<'static>]>) -> Verdict {
        let mut verdict = Verdict::default();
        let between_nodes = self.harm_between_nodes();
        // Clients have trust stores of their own, and may turn the check of names off.
        let for_own_clients = if self.listener.for_kafka_node { Harm::Connections } else { Harm::Unproven };
        let is_pinned = identity.is_pinned(trusted.unwrap_or_default());
        let host = without_brackets(&self.listener.advertised.host);
        let host = (self.settings.checks_names() == Ok(true)).then_some(host);
        let trusted = trusted.filter(|trusted| !trusted.is_empty() || self.is_between_nodes());
        let trusted = trusted.map(|certificates| Trust { certificates, issuers: self.issuers });
        for problem in tls::problems(&identity, trusted, host, self.now) {
            let harm = match &problem {
                AccessError::Expired | AccessError::NotYetValid if is_pinned => Harm::Unproven,
                AccessError::Expired | AccessError::NotYetValid => between_nodes.max(Harm::Connections),
                AccessError::InvalidCertificate(why) if why == tls::OTHER_KEY => between_nodes.max(Harm::Connections),
                AccessError::WrongName { .. } => between_nodes.min(Harm::Connections).max(for_own_clients),
                AccessError::Underscore(_) => between_nodes.min(Harm::Connections),
                _ => between_nodes.max(for_own_clients),
            };
            verdict.note(problem, harm);
        }
        // Only the cipher suites without forward secrecy need no signature.
        let must_sign = !is_pinned && !self.get("ssl.cipher.suites").is_some_and(|suites| suites.contains("TLS_RSA_"));
        if let Some(problem) =
            identity.leaf().ok().and_then(|leaf| chain::verify_signing(&leaf).err()).filter(|_| must_sign)
        {
            verdict.note(problem, between_nodes);
        }
        Verdict { identity: Some(identity), ..verdict }
    }

    /// The content of the `keystore` or the `truststore`, if it is set and readable.
    fn open(&self, kind: &str, verdict: &mut Verdict) -> Option<Certificates> {
        let store = self.settings.store(kind).ok()??;
        // The service has another working directory.
        let is_certain = !matches!(&store.content, StoreContent::File(path) if path.is_relative());
        let mut note = |problem, harm| verdict.note(problem, if is_certain { harm } else { Harm::Unproven });
        let refused = |problem: String| AccessError::Store { file: store.name(), problem };
        // The user of `check` may lack the permission that the service has. A credential exists only while the unit runs.
        let is_gone =
            matches!(&store.content, StoreContent::File(it) if is_missing(it) && !it.starts_with("/run/credentials"));
        let harm = if is_gone { Harm::Start } else { Harm::Connections };
        let bytes = store.bytes(&mut |file| (self.read)(file)).map_err(|it| note(it, harm)).ok()?;
        // A password that is not in the file may be a dynamic setting.
        let has_password = self.get(&format!("ssl.{kind}.password")).is_some();
        let mut failed = |error: KeystoreError| match error {
            KeystoreError::Unknown if self.is_replaced() => {
                note(chain::unsupported("this type of store"), Harm::Unproven)
            }
            KeystoreError::Password | KeystoreError::KeyPassword if !has_password && !self.is_pem(kind) => {
                note(store.error(error), Harm::Unproven);
            }
            error => note(store.error(error), Harm::Start),
        };
        let content = keystore_cache::read(&store, bytes).map_err(&mut failed).ok()?;
        if kind == "keystore" {
            match content.key_problem {
                Some(problem) => failed(problem),
                None if content.identities.is_empty() => {
                    note(
                        refused("the key store has no private key".to_owned()),
                        self.harm_between_nodes().max(Harm::Connections),
                    );
                }
                None => {}
            }
        }
        if let Some(problem) = self.refusal(kind, &store, &content).filter(|_| !self.is_replaced()) {
            note(refused(problem), Harm::Start);
        }
        Some(content)
    }

    /// Why Kafka would not load a store that kafka-node can read.
    fn refusal(&self, kind: &str, store: &StoreSettings, content: &Certificates) -> Option<String> {
        let (key, is_inline) = (format!("ssl.{kind}"), matches!(store.content, StoreContent::Pem(_)));
        let configured = self.settings.get(&format!("{key}.type")).ok()?.unwrap_or("JKS");
        // Java reads JKS and PKCS12 under either name. Kafka knows PEM only in upper case.
        let (actual, fits) = match content.format {
            Format::Pem => ("PEM", configured == "PEM"),
            Format::Jceks => ("JCEKS", configured.eq_ignore_ascii_case("JCEKS")),
            Format::Jks => ("JKS", !self.is_pem(kind)),
            Format::Pkcs12 => ("PKCS12", ["JKS", "PKCS12"].iter().any(|it| configured.eq_ignore_ascii_case(it))),
        };
        let is_ascii = store.password.iter().chain(&store.key_password).all(|password| password.is_ascii());
        Some(match content.format {
            _ if !fits => format!("Kafka cannot read this store as {configured}; set {key}.type to {actual}"),
            Format::Pem if store.password.is_some() => format!("Kafka refuses {key}.password with PEM; remove it"),
            Format::Pem if is_inline && self.get(&format!("{key}.location")).is_some_and(|it| !it.is_empty()) => {
                format!("Kafka refuses {key}.location together with PEM in the properties; remove one of them")
            }
            Format::Pem if kind == "truststore" && content.trusted.is_empty() => {
                "Kafka finds no certificate; put white space after -----BEGIN CERTIFICATE-----".to_owned()
            }
            Format::Pem if kind == "keystore" && content.identities.is_empty() && content.key_problem.is_none() => {
                "the key store has no private key with a certificate".to_owned()
            }
            Format::Pem if kind == "keystore" && !content.identities.iter().all(|it| chain::is_ordered(&it.chain)) => {
                "Kafka refuses this order of certificates; begin with the node's own, and let its issuer follow each one".to_owned()
            }
            Format::Pkcs12 if !is_ascii && (self.java)().is_some_and(|major| major <= LAST_ASCII_JAVA) => {
                "this Java accepts only ASCII in the password of a PKCS12 store; export it with another password".to_owned()
            }
            Format::Pem | Format::Jceks | Format::Jks | Format::Pkcs12 => return None,
        })
    }

    /// Whether other code than Kafka's and Java's own reads the stores.
    fn is_replaced(&self) -> bool {
        let is_known =
            |key| self.get(key).is_none() || ["JKS", "JCEKS", "PKCS12", "PEM"].iter().any(|it| self.is(key, it));
        let factory = self.get("ssl.engine.factory.class").is_some_and(|it| !it.ends_with(".DefaultSslEngineFactory"));
        factory
            || self.get("security.providers").is_some()
            || !is_known("ssl.keystore.type")
            || !is_known("ssl.truststore.type")
    }

    /// The harm of a certificate that the other nodes reject. A broker tries a handshake with itself when it starts.
    fn harm_between_nodes(&self) -> Harm {
        match self.role {
            Role::Controller => Harm::Connections,
            Role::Kafka | Role::ZooKeeper if self.listener.between_brokers => Harm::Start,
            Role::Kafka | Role::ZooKeeper => Harm::Unproven,
        }
    }

    fn is_between_nodes(&self) -> bool {
        self.harm_between_nodes() != Harm::Unproven
    }

    fn is_pem(&self, kind: &str) -> bool {
        self.is(&format!("ssl.{kind}.type"), "PEM")
    }

    fn is(&self, key: &str, value: &str) -> bool {
        self.get(key).is_some_and(|it| it.eq_ignore_ascii_case(value))
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.settings.get(key).ok().flatten()
    }
}
