//! The findings about this node's certificates.
//!
//! Effects: the clock; reads key stores; connects to this node's listeners.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::checks::{Finding, Weight};
use crate::cluster::watch::certificates::{self, ListenerCertificate, StoreSource};
use crate::config::Config;
use crate::security::access::AccessError;
use crate::security::listener_stores::Harm;

/// A certificate is reported if it expires within this time.
const EXPIRES_SOON: Duration = Duration::from_secs(30 * 24 * 3600);

/// Empty if the certificates cannot be examined within `limit`. Blocks.
pub(super) fn findings(config: &Config, limit: Duration) -> Vec<Finding> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let Ok(runtime) = runtime else { return Vec::new() };
    let examined = runtime.block_on(async { tokio::time::timeout(limit, certificates::examine(config)).await });
    runtime.shutdown_background();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed();
    examined.unwrap_or_default().iter().filter_map(|it| certificate_finding(it, now)).collect()
}

/// A finding for each certificate of this node that is invalid, not loaded, or expires soon. `now` is in seconds since
/// 1970.
pub(crate) fn certificate_finding(certificate: &ListenerCertificate, now: i64) -> Option<Finding> {
    let ListenerCertificate { listener, file, expires, problem, .. } = certificate;
    let place = format!("certificate of the listener {listener} in {file}");
    let days = expires.map(|expires| (expires - now).div_euclid(24 * 3600));
    let service = certificate.service();
    let whose = certificate.ending_authority.as_ref().map(|name| format!("its CA {name} "));
    let remedy = match certificate.source {
        StoreSource::Configuration if certificate.is_of_bundle => {
            "run kafka-node cert renew on a machine with the CA (cert import with one of your own), and copy the bundles"
                .to_owned()
        }
        StoreSource::Configuration | StoreSource::Dynamic => {
            format!("replace the key store file; kafka-node makes the {service} load the new file within a minute")
        }
        StoreSource::DynamicSecret => "renew the certificate with kafka-configs.sh".to_owned(),
        StoreSource::ForZooKeeper => "replace the key store file, then run kafka-node apply".to_owned(),
    };
    match (certificate.code(), problem.as_ref().filter(|it| !it.is_limit()), days) {
        (Some(code), Some(problem), _) => {
            let weight = if certificate.harm == Harm::Start { Weight::Refuse } else { Weight::Warn };
            let remedy = match problem {
                AccessError::Store { .. } => "correct this store, or its ssl.* properties".to_owned(),
                _ => remedy,
            };
            let text = match (problem, whose) {
                (AccessError::Expired, Some(whose)) => format!("{whose}has expired"),
                _ => problem.about(certificate.role),
            };
            Some(Finding::new(weight, code, format!("{place}: {text}"), remedy))
        }
        (Some(code), None, _) if certificate.serves_expired() => {
            let text = format!("{place}: the {service} still serves the previous certificate, which has expired");
            let remedy = "if that lasts for two minutes after all nodes have their new files, run systemctl restart \
                          kafka-node, on one node after the other";
            Some(Finding::new(Weight::Warn, code, text, remedy))
        }
        (Some(code), None, _) => {
            let text = format!("{place}: the {service} still serves the previous certificate");
            Some(Finding::new(
                Weight::Warn,
                code,
                text,
                "if that lasts for a minute, run kafka-node check; restart this node only if that refuses nothing",
            ))
        }
        (None, _, Some(days))
            if expires.is_some_and(|expires| expires - now < EXPIRES_SOON.as_secs().cast_signed()) =>
        {
            let ends = if days < 0 { "has expired".to_owned() } else { format!("expires in {days} days") };
            let text = format!("{place}: {}{ends}", whose.unwrap_or_default());
            Some(Finding::new(Weight::Warn, "certificate-expires", text, remedy))
        }
        (None, ..) if certificate.replaces_authority => {
            let text = "the replacement of the CA is not finished, so the nodes still trust the former one";
            let remedy = "take the remaining steps: kafka-node apply, the new CA for the clients, cert renew, cert withdraw, apply";
            Some(Finding::new(Weight::Warn, "authority-unfinished", text, remedy))
        }
        (None, ..) if matches!(certificate.source, StoreSource::Dynamic | StoreSource::DynamicSecret) => {
            let text = format!("{place}: a dynamic setting of the {service} overrides the configured key store");
            let remedy = "put this key store into the configuration too, and keep the configured one valid until then";
            Some(Finding::new(Weight::Advise, "certificate-dynamic", text, remedy))
        }
        (None, ..) => problem.as_ref().map(|limit| {
            let remedy =
                "if kafka-node has no access, use a store that it supports (docs/reference/security-reference.md)";
            Finding::new(Weight::Advise, "certificate-unsupported", format!("{place}: {limit}"), remedy)
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_that_kafka_cannot_load_is_refused_and_a_limit_of_kafka_node_is_not() {
        let address = std::net::TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr()).expect("a free port");
        let findings = |file: &str, key_password: &str| {
            let text = format!(
                "[[node]]\nname = \"a\"\nid = 1\n[kafka.properties]\nlisteners = \"SSL://{address}\"\n\
                 \"security.inter.broker.protocol\" = \"SSL\"\n\"ssl.endpoint.identification.algorithm\" = \"\"\n\
                 \"ssl.keystore.location\" = \"{}/tests/stores/{file}\"\n\"ssl.keystore.password\" = \"changeit\"\n\
                 \"ssl.key.password\" = \"{key_password}\"\n",
                env!("CARGO_MANIFEST_DIR")
            );
            let config = crate::config::read(&[("test".to_owned(), text)], Some("a"), &[]);
            let findings = findings(&config.unwrap_or_else(|error| panic!("{error}")), Duration::from_millis(2500));
            findings.iter().map(|it| (it.weight, it.code)).collect::<Vec<_>>()
        };
        assert_eq!(findings("aes.p12", "otherpass"), [(Weight::Refuse, "certificate-unreadable")]);
        assert_eq!(findings("costly.p12", "changeit"), [(Weight::Advise, "certificate-unsupported")]);
    }
}
