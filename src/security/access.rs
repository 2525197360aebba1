//! What kafka-node itself needs to connect to brokers: the security protocol, the key store and trust store for TLS,
//! and the login for SASL. `connector`, `certificates` and `next_start` use it.
//!
//! All of it is read from properties in Kafka's own format: by default from those of this node's broker, with which the
//! broker connects to the other brokers, otherwise from the file in `[kafka] client.properties_file`. Secrets are never
//! part of a message.
//!
//! Absent on purpose: reading files (`connector`), and the formats of the stores (`keystore`).

use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::config::{MECHANISMS, why_unread};
use crate::model::Role;

use super::jaas::{self, JaasFile};
use super::keystore::KeystoreError;

/// Why kafka-node gets no access to a broker that accepts connections.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Error)]
pub enum AccessError {
    #[error("{0}")]
    Settings(String),
    #[error("{file}: {problem}")]
    Store { file: String, problem: String },
    #[error("the broker's certificate has expired; renew it")]
    Expired,
    #[error(
        "the broker's certificate is not valid yet; correct the clock of this machine, or use a certificate with an earlier start date"
    )]
    NotYetValid,
    #[error(
        "the broker's certificate was issued by a CA that is not in the trust store; add the certificate of that CA to \
         ssl.truststore.location"
    )]
    UnknownAuthority,
    #[error(
        "the broker's certificate is not valid for {expected}, because it names {presented}; issue a new certificate, or change advertised.listeners"
    )]
    WrongName { expected: String, presented: String },
    #[error("Java accepts no certificate for {0}, because the name has an underscore; use another name")]
    Underscore(String),
    #[error("the broker's certificate is invalid: {0}")]
    InvalidCertificate(String),
    /// A limit of kafka-node that Java does not have.
    #[error("kafka-node does not support {0}; Kafka may still work")]
    Unsupported(String),
    #[error(
        "kafka-node and the broker have no TLS version or cipher suite in common; kafka-node supports TLS 1.2 and 1.3: check ssl.enabled.protocols \
         and ssl.cipher.suites"
    )]
    NothingInCommon,
    #[error(
        "the broker requires a client certificate; set ssl.keystore.location in the file that [kafka] client.properties_file names"
    )]
    ClientCertificateRequired,
    #[error(
        "the broker rejects kafka-node's client certificate ({0}); the certificate must be valid, and its CA must be in the broker's trust \
         store"
    )]
    ClientCertificateRejected(String),
    #[error("TLS handshake failed: {0}")]
    Handshake(String),
    #[error(
        "the listener does not support the SASL mechanism {mechanism}, only {offered}; use one of these, or add it to sasl.enabled.mechanisms"
    )]
    Mechanism { mechanism: String, offered: String },
    #[error(
        "the broker rejects the {mechanism} login of user {user}: wrong password or unknown user; check the login in sasl.jaas.config or the JAAS file"
    )]
    Login { mechanism: String, user: String },
    #[error("SASL login failed: {0}")]
    Sasl(String),
}

impl AccessError {
    /// Whether only kafka-node has this problem, as far as is known.
    pub fn is_limit(&self) -> bool {
        matches!(self, AccessError::Unsupported(_))
    }

    /// The sentence for a connection to a broker, or to a controller.
    pub fn about(&self, role: Role) -> String {
        let text = self.to_string();
        match role {
            Role::Controller => text.replace("the broker", "the controller"),
            Role::Kafka => text,
            Role::ZooKeeper => text.replace("the broker", "the ZooKeeper server"),
        }
    }
}

/// Everything that a connection needs beyond TCP. Has no `Debug`, because it contains secrets.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Access {
    pub tls: Option<TlsSettings>,
    pub login: Option<LoginSettings>,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct TlsSettings {
    pub trust: StoreSettings,
    /// The client certificate. Only brokers with `ssl.client.auth` require one, so an error may not matter.
    pub identity: Result<Option<StoreSettings>, AccessError>,
    /// Whether the certificate must be for the host that kafka-node connects to.
    pub checks_names: bool,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct StoreSettings {
    pub content: StoreContent,
    pub password: Option<String>,
    /// The password of the private key, if it differs.
    pub key_password: Option<String>,
}

impl StoreSettings {
    /// The file of the store, for messages.
    pub fn name(&self) -> String {
        match &self.content {
            StoreContent::File(file) => file.display().to_string(),
            StoreContent::Pem(_) => "the PEM text in the properties".to_owned(),
        }
    }

    pub fn bytes(&self, read: &mut impl FnMut(&Path) -> Result<Vec<u8>, AccessError>) -> Result<Vec<u8>, AccessError> {
        match &self.content {
            StoreContent::File(file) => read(file),
            StoreContent::Pem(text) => Ok(text.clone().into_bytes()),
        }
    }

    pub fn error(&self, error: KeystoreError) -> AccessError {
        match error {
            KeystoreError::Unsupported(what) => AccessError::Unsupported(format!("{what} in {}", self.name())),
            error => AccessError::Store { file: self.name(), problem: error.to_string() },
        }
    }
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum StoreContent {
    File(PathBuf),
    /// PEM that is written in the properties themselves.
    Pem(String),
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct LoginSettings {
    pub mechanism: String,
    pub user: String,
    pub password: String,
}

/// A set of Kafka properties, and how to read it.
pub(crate) struct Settings<'a> {
    pub properties: &'a [(String, String)],
    /// For the properties of a broker: the listener that kafka-node connects to. `None` for those of a client.
    pub listener: Option<&'a str>,
    /// The broker's JAAS file (`java.security.auth.login.config`), and its content.
    pub jaas_file: Option<(&'a JaasFile, &'a Result<Vec<u8>, AccessError>)>,
}

impl Settings<'_> {
    /// What a connection with this security protocol needs.
    pub fn access(&self, protocol: &str) -> Result<Access, AccessError> {
        let configured = self.get("security.protocol")?.filter(|_| self.listener.is_none());
        if let Some(configured) = configured.filter(|configured| !configured.eq_ignore_ascii_case(protocol)) {
            let what = format!(
                "security.protocol is {configured}, but the listener that kafka-node connects to uses {protocol}; choose another listener in [kafka] \
                 client.listener"
            );
            return Err(AccessError::Settings(what));
        }
        let (sasl, tls) = (protocol.starts_with("SASL_"), protocol.ends_with("SSL"));
        Ok(Access { tls: tls.then(|| self.tls()).transpose()?, login: sasl.then(|| self.login()).transpose()? })
    }

    /// The value of a property. Those of a listener override the general ones.
    pub fn get(&self, key: &str) -> Result<Option<&str>, AccessError> {
        let find =
            |key: &str| self.properties.iter().rev().find(|(name, _)| name == key).map(|(_, value)| value.trim());
        let of_listener =
            self.listener.and_then(|name| find(&format!("listener.name.{}.{key}", name.to_ascii_lowercase())));
        let value = of_listener.or_else(|| find(key));
        match value.and_then(why_unread) {
            Some(why) => Err(AccessError::Settings(format!("kafka-node cannot read {key}: {why}"))),
            None => Ok(value),
        }
    }

    fn text(&self, key: &str) -> Result<Option<String>, AccessError> {
        self.get(key).map(|value| value.filter(|value| !value.is_empty()).map(str::to_owned))
    }

    /// The `keystore` or the `truststore`, if it is set.
    pub fn store(&self, kind: &str) -> Result<Option<StoreSettings>, AccessError> {
        let (pem, key_password) = match kind {
            "keystore" => {
                let chain = self.text("ssl.keystore.certificate.chain")?.zip(self.text("ssl.keystore.key")?);
                (chain.map(|(chain, key)| format!("{chain}\n{key}")), self.text("ssl.key.password")?)
            }
            _ => (self.text("ssl.truststore.certificates")?, None),
        };
        let file = self.text(&format!("ssl.{kind}.location"))?.map(|path| StoreContent::File(path.into()));
        let password = self.text(&format!("ssl.{kind}.password"))?;
        let content = pem.map(StoreContent::Pem).or(file);
        Ok(content.map(|content| StoreSettings { content, password, key_password }))
    }

    pub fn checks_names(&self) -> Result<bool, AccessError> {
        self.get("ssl.endpoint.identification.algorithm").map(|how| how.is_none_or(|how| !how.is_empty()))
    }

    fn tls(&self) -> Result<TlsSettings, AccessError> {
        let trust = self.store("truststore")?.ok_or_else(|| {
            let what = "ssl.truststore.location is not set, so kafka-node cannot check server certificates; set it, because Java's default trust store is not used";
            AccessError::Settings(what.to_owned())
        })?;
        Ok(TlsSettings { trust, identity: self.store("keystore"), checks_names: self.checks_names()? })
    }

    fn login(&self) -> Result<LoginSettings, AccessError> {
        let of_broker = self.listener.is_some();
        let key = if of_broker { "sasl.mechanism.inter.broker.protocol" } else { "sasl.mechanism" };
        let mechanism = self.get(key)?.unwrap_or("GSSAPI").to_ascii_uppercase();
        if !MECHANISMS.contains(&mechanism.as_str()) {
            let what = format!(
                "kafka-node does not support the SASL mechanism {mechanism} ({key}), only {}; use one of these in the file that [kafka] client.properties_file names",
                MECHANISMS.join(", ")
            );
            return Err(AccessError::Settings(what));
        }
        self.login_with(mechanism)
    }

    pub fn login_with(&self, mechanism: String) -> Result<LoginSettings, AccessError> {
        let key = match self.listener.is_some() {
            true => format!("{}.sasl.jaas.config", mechanism.to_ascii_lowercase()),
            false => "sasl.jaas.config".to_owned(),
        };
        let (login, place) = match (self.get(&key)?, self.jaas_file) {
            (None, Some((file, content))) => {
                let text = String::from_utf8_lossy(content.as_ref().map_err(AccessError::clone)?);
                let sections = self.jaas_sections();
                let login = file.login(&text, &sections.each_ref().map(String::as_str), &mechanism);
                (login, format!("the section KafkaServer of {}", file.path.display()))
            }
            (inline, _) => (inline.and_then(jaas::property_login), key),
        };
        let (user, password) = login.ok_or_else(|| {
            AccessError::Settings(format!("{place} has no username and password for {mechanism}; add both to it"))
        })?;
        Ok(LoginSettings { mechanism, user, password })
    }

    /// The sections of the JAAS file that Kafka tries for this listener, in their order.
    pub fn jaas_sections(&self) -> [String; 2] {
        [format!("{}.KafkaServer", self.listener.unwrap_or_default().to_ascii_lowercase()), "KafkaServer".to_owned()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(listener: Option<&str>, protocol: &str, text: &str) -> Result<Access, AccessError> {
        let properties =
            text.lines().filter_map(|line| line.split_once('=')).map(|(key, value)| (key.into(), value.into()));
        let properties: Vec<(String, String)> = properties.collect();
        Settings { properties: &properties, listener, jaas_file: None }.access(protocol)
    }

    #[track_caller]
    fn refused(answer: Result<Access, AccessError>) -> String {
        answer.err().expect("an error").to_string()
    }

    const BROKER: &str = "ssl.truststore.location=/etc/kafka/trust.p12\nssl.truststore.password=one\n\
        listener.name.inside.ssl.truststore.password=two\nssl.keystore.location=/etc/kafka/own.p12\n\
        sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512\n\
        listener.name.inside.scram-sha-512.sasl.jaas.config=a.ScramLoginModule required username=\"broker\" password=\"a \\\"b\\\"\";";

    #[test]
    fn a_listener_s_own_properties_override_the_general_ones() {
        let seen = access(Some("INSIDE"), "SASL_SSL", BROKER).expect("access");
        let (tls, login) = (seen.tls.expect("TLS"), seen.login.expect("a login"));
        assert_eq!(tls.trust.password.as_deref(), Some("two"));
        assert!(tls.checks_names && tls.identity.is_ok_and(|store| store.is_some()));
        assert_eq!((login.mechanism.as_str(), login.user.as_str()), ("SCRAM-SHA-512", "broker"));
        assert_eq!(login.password, "a \"b\"");
        let other = access(Some("OUTSIDE"), "SSL", BROKER).ok().and_then(|seen| seen.tls).expect("TLS");
        assert_eq!(other.trust.password.as_deref(), Some("one"));
    }

    #[test]
    fn only_what_the_protocol_needs_is_read() {
        let seen = access(Some("A"), "PLAINTEXT", "").expect("access");
        assert!(seen.tls.is_none() && seen.login.is_none());
        let seen =
            access(None, "SASL_PLAINTEXT", "sasl.mechanism=PLAIN\nsasl.jaas.config=x required username=a password=b;");
        assert!(seen.is_ok_and(|seen| seen.tls.is_none() && seen.login.is_some_and(|login| login.password == "b")));
    }

    #[test]
    fn missing_settings_are_named_without_secrets() {
        assert!(refused(access(Some("A"), "SSL", "")).starts_with("ssl.truststore.location is not set"));
        assert!(
            refused(access(Some("A"), "SASL_PLAINTEXT", "")).contains("does not support the SASL mechanism GSSAPI")
        );
        let without = "sasl.mechanism.inter.broker.protocol=PLAIN\nplain.sasl.jaas.config=x required password=\"QZ\";";
        let text = refused(access(Some("A"), "SASL_PLAINTEXT", without));
        assert_eq!(text, "plain.sasl.jaas.config has no username and password for PLAIN; add both to it");
        let unread = format!("ssl.truststore.location=/a\nssl.truststore.password={}", crate::config::unread("why"));
        assert_eq!(refused(access(Some("A"), "SSL", &unread)), "kafka-node cannot read ssl.truststore.password: why");
    }

    #[test]
    fn an_empty_algorithm_turns_the_check_of_names_off() {
        let text = "ssl.truststore.location=/a\nssl.endpoint.identification.algorithm=\n";
        assert!(access(None, "SSL", text).is_ok_and(|seen| seen.tls.is_some_and(|tls| !tls.checks_names)));
    }

    #[test]
    fn a_broker_s_jaas_file_is_used_if_the_properties_have_no_login() {
        let properties = [("sasl.mechanism.inter.broker.protocol".to_owned(), "PLAIN".to_owned())];
        let file = "KafkaServer { x.PlainLoginModule required username=\"b\" password=\"c\"; };\n\
                    a.KafkaServer { x.PlainLoginModule required username=\"own\" password=\"d\"; };";
        let (jaas, content) = (JaasFile::example(), Ok(file.into()));
        let login = |listener| {
            let settings =
                Settings { properties: &properties, listener: Some(listener), jaas_file: Some((&jaas, &content)) };
            settings.access("SASL_PLAINTEXT").ok().and_then(|seen| seen.login).map(|login| login.user)
        };
        assert_eq!((login("A").as_deref(), login("B").as_deref()), (Some("own"), Some("b")));
    }

    #[test]
    fn a_jaas_file_is_named_and_matters_only_if_it_is_used() {
        let mut properties = vec![("sasl.mechanism.inter.broker.protocol".to_owned(), "PLAIN".to_owned())];
        let access = |properties: &[(String, String)], content| {
            let jaas_file = Some((&JaasFile::example(), &content));
            Settings { properties, listener: Some("A"), jaas_file }.access("SASL_PLAINTEXT")
        };
        assert!(refused(access(&properties, Ok(Vec::new()))).starts_with("the section KafkaServer of /etc/jaas.conf"));
        properties.push(("plain.sasl.jaas.config".to_owned(), "a.B required username=a password=b;".to_owned()));
        assert!(access(&properties, Err(AccessError::Settings("unreadable".to_owned()))).is_ok());
    }
}
