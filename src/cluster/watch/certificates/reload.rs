//! Lets this node's broker or controller load a new certificate without a restart.
//!
//! Kafka reads a key store again when `ssl.keystore.location` of the listener is set to the same path. The reply proves
//! nothing, because Kafka 4.4 reports no error for a store that it cannot load. So kafka-node examines the store first,
//! and a handshake shows the result. The broker also saves the setting, which would override its configuration file at
//! the next start, so it is deleted at once. A setting that was there before is the operator's, and stays.
//!
//! Between brokers, Kafka accepts new stores only if they trust the old certificate (`SslFactory`), which an expired one
//! fails. But Java trusts whatever the trust store itself has. So for that moment the listener gets such a store.
//!
//! Effects: changes the configuration of the broker; TLS handshakes with it; a trust store in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use tokio::time::sleep;

use crate::config::{Config, Listener};
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::background::spawn_blocking;
use crate::machine::deadline::Deadline;
use crate::security::access::Settings;
use crate::security::file::read_file;
use crate::security::providers::resolved;
use crate::security::{pem, pkcs12};

use super::requests::{Change, STORE_KEYS, TRUST_KEY, alter, dynamic_settings, listener_key};
use super::{ListenerCertificate, ListenerSettings, served, tls_listeners};

/// Kafka 4.4 serves a new certificate up to 8 s after the change of its configuration.
const LIMIT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(200);

/// Returns after a handshake has shown the certificate of the key store.
///
/// # Errors
/// What went wrong, and what the operator can do.
pub async fn reload(config: &Config, certificate: &ListenerCertificate) -> Result<(), String> {
    if let Some(problem) = certificate.problem.as_ref().filter(|_| !certificate.is_usable()) {
        return Err(problem.about(certificate.role));
    }
    let found = tls_listeners(config).into_iter().find(|(_, it)| it.name == certificate.listener);
    let (role, listener) = found.ok_or("the configuration has no TLS listener with this name")?;
    let service = certificate.service();
    let [key, trust_key] = [STORE_KEYS[0], TRUST_KEY].map(|key| listener_key(&listener.name, key));
    let mut before = dynamic_settings(config, role, &listener.name, LIMIT).await.map_err(|error| {
        format!(
            "kafka-node cannot tell whether a dynamic setting names another key store: {error}; restart the {service}"
        )
    })?;
    let has_dynamic_trust = before.remove(&trust_key).is_some();
    let is_other =
        |(name, value): (&String, &String)| *name != trust_key && (*name != key || *value != certificate.file);
    if let Some((name, _)) = before.iter().find(|setting| is_other(*setting)) {
        return Err(format!(
            "the dynamic setting {name} overrides the configuration, so kafka-node loads nothing; renew the certificate with kafka-configs.sh"
        ));
    }
    let mut changes: Vec<Change> = vec![(key.clone(), Some(certificate.file.clone()))];
    let after_expiry = certificate.serves_expired();
    if after_expiry && listener.between_brokers && !has_dynamic_trust {
        let (settings, certificate) = (ListenerSettings::of(config, role, listener.clone()), certificate.clone());
        let written = spawn_blocking(move || write_trust_store(&settings, &certificate)).await;
        let file =
            written.unwrap_or_else(|it| Err(it.to_string())).map_err(|it| format!("{it}; restart the {service}"))?;
        changes.push((trust_key.clone(), Some(file.display().to_string())));
    }
    let set = alter(config, role, &changes, after_expiry, LIMIT).await;
    let loaded = set.is_ok() && has_loaded(&listener, certificate).await;
    // The operator may have made a setting meanwhile.
    let now = dynamic_settings(config, role, &listener.name, LIMIT).await.unwrap_or_default();
    let is_own = before.is_empty() && !now.iter().any(is_other);
    // Also after an error: Kafka may have saved the settings nevertheless.
    let own: Vec<Change> = changes.into_iter().filter(|it| is_own || it.0 != key).map(|(key, _)| (key, None)).collect();
    let deleted = if own.is_empty() { Ok(()) } else { alter(config, role, &own, after_expiry, LIMIT).await };
    match (set, loaded, deleted) {
        (Err(error), ..) => {
            Err(format!("the {service} could not switch to the new certificate: {error}; restart the {service}"))
        }
        (Ok(()), false, _) => Err(format!(
            "the {service} did not load the new certificate within {} s; see its log, or restart the {service}",
            LIMIT.as_secs()
        )),
        (Ok(()), true, Err(error)) => Err(format!(
            "the {service} serves the new certificate, but kafka-node could not delete the dynamic setting {key} ({error}); delete it with \
             kafka-configs.sh --delete-config, because it would override the configuration at the next start"
        )),
        (Ok(()), true, Ok(())) => Ok(()),
    }
}

/// It outlasts a reboot, because a broker does not start if a dynamic setting names a missing file.
fn trust_file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("truststore-with-expired")
}

/// Writes the listener's trust store with the certificate that is still served. Blocks.
fn write_trust_store(of: &ListenerSettings, certificate: &ListenerCertificate) -> Result<PathBuf, String> {
    let properties = resolved(&of.properties, &mut read_file);
    let settings = Settings { properties: &properties, listener: Some(&of.listener.name), jaas_file: None };
    let all = Vec::from_iter(certificate.trusted.iter().chain(&certificate.previous).cloned());
    let is_pem = settings.get("ssl.truststore.type").is_ok_and(|kind| kind == Some("PEM"));
    // Java's type JKS reads PKCS12 too.
    let content = match settings.get("ssl.truststore.password") {
        _ if is_pem => pem::of_certificates(&all),
        Ok(Some(password)) => pkcs12::trust_store(&all, password).map_err(|error| error.to_string())?,
        Ok(None) | Err(_) => return Err("Kafka does not replace a certificate that has expired".to_owned()),
    };
    let file = trust_file(&of.config);
    write_whole(&file, &content, 0o600, Durability::PowerCut).map_err(|it| format!("{}: {it}", file.display()))?;
    Ok(file)
}

/// Removes the trust store of [`reload`], and its setting if an error or a crash has left that.
pub(crate) async fn remove_leftovers(config: &Config) {
    let file = trust_file(config);
    if !spawn_blocking({
        let file = file.clone();
        move || file.exists()
    })
    .await
    .unwrap_or(false)
    {
        return;
    }
    for (role, listener) in tls_listeners(config).into_iter().filter(|(_, listener)| listener.between_brokers) {
        let key = listener_key(&listener.name, TRUST_KEY);
        let Ok(dynamic) = dynamic_settings(config, role, &listener.name, LIMIT).await else { return };
        if dynamic.get(&key) == Some(&file.display().to_string()) {
            // The next look shows whether it is gone.
            let _ = alter(config, role, &[(key, None)], false, LIMIT).await;
            return;
        }
    }
    let _ = spawn_blocking(move || fs::remove_file(file)).await;
}

async fn has_loaded(listener: &Listener, certificate: &ListenerCertificate) -> bool {
    let (address, until) = (listener.bind.on_this_machine().to_string(), Deadline::after(LIMIT));
    while !until.is_over() {
        if let Some(sent) = served(&address, None).await
            && sent.first() == certificate.leaf.as_ref()
            && (certificate.previous != certificate.leaf || certificate.is_renewed_in(&sent))
        {
            return true;
        }
        sleep(PAUSE).await;
    }
    false
}
