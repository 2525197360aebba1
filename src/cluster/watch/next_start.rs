//! Checks for `cli::run` whether this node's broker and controller would work with the key stores and trust stores that
//! are on disk now. A running JVM keeps what it has loaded, so a broken store shows only at its next start.
//!
//! Only problems that affect Kafka itself count. A store that Java can read but kafka-node cannot must not block
//! rolling restarts.

use tokio_rustls::rustls::pki_types::UnixTime;

use crate::client::connection::connector::store;
use crate::config::{Config, Listener, pairs};
use crate::model::Role;
use crate::security::access::{AccessError, Settings, StoreContent};
use crate::security::file::read_file;
use crate::security::keystore::{Certificates, KeystoreError};
use crate::security::providers::{provided, resolved};
use crate::security::tls;

use super::certificates::tls_listeners;

/// Fails with the reason why the node must not be restarted. Blocks.
pub fn check_key_stores(config: &Config) -> Result<(), String> {
    if let Some(problem) = provided(config).files.into_iter().find_map(|(_, problem)| problem) {
        return Err(format!("the broker would not start again, because a config provider cannot read {problem}"));
    }
    let node = config.this_node();
    for (role, listener) in tls_listeners(config) {
        let properties = if role == Role::Controller { &node.member_properties } else { &node.properties };
        let properties = resolved(&pairs(properties), &mut read_file);
        let settings = Settings { properties: &properties, listener: Some(&listener.name), jaas_file: None };
        check(role, &listener, &settings)
            .map_err(|problem| format!("the listener {} would not work after a restart: {problem}", listener.name))?;
    }
    Ok(())
}

fn check(role: Role, listener: &Listener, settings: &Settings<'_>) -> Result<(), AccessError> {
    let trusted = content(settings, "truststore")?.unwrap_or_default().trusted;
    let Some(key_store) = content(settings, "keystore")? else { return Ok(()) };
    let identity = key_store.identity.ok_or_else(|| {
        AccessError::Settings("the key store has no private key; replace the key store file".to_owned())
    })?;
    let host = Some(listener.advertised.host.trim_matches(['[', ']'])).filter(|_| settings.checks_names() == Ok(true));
    let problem = tls::judge(&identity, &trusted, host, UnixTime::now()).err();
    problem.filter(|problem| is_fatal(problem, role, listener)).map_or(Ok(()), Err)
}

fn is_fatal(problem: &AccessError, role: Role, listener: &Listener) -> bool {
    match problem {
        AccessError::Expired | AccessError::NotYetValid => true,
        // Clients have trust stores of their own, and may turn the check of names off.
        AccessError::UnknownAuthority | AccessError::WrongName { .. } => {
            role == Role::Controller || listener.between_brokers || listener.for_kafka_node
        }
        // Java supports more algorithms than kafka-node.
        other => *other == AccessError::InvalidCertificate(tls::OTHER_KEY.to_owned()),
    }
}

/// The `keystore` or the `truststore`; `None` if it is not set, or if only Java can read it.
fn content(settings: &Settings<'_>, kind: &str) -> Result<Option<Certificates>, AccessError> {
    let get = |key: &str| settings.get(key).ok().flatten();
    let format = get(&format!("ssl.{kind}.type")).unwrap_or("JKS").to_ascii_uppercase();
    let is_known = ["JKS", "PKCS12", "PEM"].contains(&format.as_str()) && get("ssl.engine.factory.class").is_none();
    let found = settings.store(kind).ok().flatten().filter(|_| is_known);
    let Some(found) = found.filter(|it| matches!(&it.content, StoreContent::File(path) if path.is_absolute())) else {
        return Ok(None);
    };
    let mut only_java = vec![KeystoreError::Jceks, KeystoreError::EncryptedPem, KeystoreError::Costly];
    // Without a password Java skips the check of the store's integrity.
    only_java.extend(found.password.is_none().then_some(KeystoreError::Password));
    match store(&found, &mut read_file) {
        Err(AccessError::Store { problem, .. }) if only_java.iter().any(|it| it.to_string() == problem) => Ok(None),
        read => read.map(Some),
    }
}
