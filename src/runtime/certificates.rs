//! The jobs of `node::certificates`: an examination of the certificates, and the reload of one.
//!
//! Effects: through `cluster::watch`, reads key stores, connects to the broker and changes its configuration.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use kafka_node_core::node::{CertificateSeen, Reading};

use crate::checks::{Finding, Weight};
use crate::cluster::watch::certificates::{self, ListenerCertificate, StoreSource, judge_stores, tls_listeners};
use crate::diagnosis::certificates::certificate_finding;
use crate::jvm::inputs::Inputs;
use crate::machine::background::spawn_blocking;
use crate::machine::clock::unix_seconds;
use crate::model::{Role, Shortage};
use crate::plan::Plan;
use crate::security::access::AccessError;
use crate::security::mistakes::new_authority;
use crate::security::principal::Peers;

pub(super) async fn examine(plan: &Plan) -> Reading {
    let examined = certificates::examine(&plan.config).await;
    certificates::remove_leftovers(&plan.config).await;
    let mut all = Vec::new();
    for certificate in &examined {
        // The usual advice is a restart, which would cut this node off.
        let is_untrusted = awaits_load(certificate) && would_be_rejected(plan.clone(), &certificate.listener).await;
        let finding = match is_untrusted {
            true => Some(new_authority(&plan.config).finding),
            false => certificate_finding(certificate, unix_seconds().cast_signed()),
        };
        all.push(seen(certificate, finding));
    }
    Reading::Certificates(all)
}

/// `None` if the listener no longer needs it.
pub(super) async fn load(plan: Arc<Plan>, listener: String) -> Option<Reading> {
    let examined = certificates::examine(&plan.config).await;
    let certificate = examined.iter().find(|it| it.listener == listener && awaits_load(it))?;
    let result = if would_be_rejected(Plan::clone(&plan), &listener).await {
        Err("it is from a CA that the nodes have not loaded yet, so it is not used: run kafka-node check".to_owned())
    } else {
        certificates::reload(&plan.config, certificate).await
    };
    Some(Reading::CertificateLoaded { listener, result })
}

async fn would_be_rejected(plan: Plan, listener: &str) -> bool {
    let listener = listener.to_owned();
    matches!(spawn_blocking(move || has_unknown_authority(&plan, &listener)).await, Ok(Some(true)))
}

/// Whether the other nodes would reject the certificate of this listener. This node's JVM stands for theirs. Blocks.
fn has_unknown_authority(plan: &Plan, name: &str) -> Option<bool> {
    let (role, listener) = tls_listeners(&plan.config).into_iter().find(|(_, it)| it.name == name)?;
    let peers = if role == Role::Controller { Peers::Controllers } else { Peers::Brokers };
    // An operator who manages the stores may have reloaded them with `kafka-configs.sh`.
    let is_ours = plan.config.security.enabled && (role == Role::Controller || listener.between_brokers);
    let identity = judge_stores(&plan.config, role, &listener).identity.filter(|_| is_ours)?;
    Inputs::last(plan, plan.service(role)?.role())?.loaded.distrusts(peers, &identity)
}

fn awaits_load(certificate: &ListenerCertificate) -> bool {
    certificate.is_usable() && certificate.is_served == Some(false)
}

fn seen(certificate: &ListenerCertificate, finding: Option<Finding>) -> CertificateSeen {
    let shown = finding.filter(|finding| matches!(finding.weight, Weight::Refuse | Weight::Warn));
    let mut digest = DefaultHasher::new();
    certificate.hash(&mut digest);
    let is_overridden = matches!(certificate.source, StoreSource::Dynamic | StoreSource::DynamicSecret);
    CertificateSeen {
        role: certificate.role,
        listener: certificate.listener.clone(),
        file: certificate.file.clone(),
        digest: digest.finish(),
        awaits_load: awaits_load(certificate),
        serves_expired: certificate.serves_expired(),
        is_expired: certificate.problem == Some(AccessError::Expired),
        is_overridden,
        responds: is_overridden || certificate.is_served.is_some(),
        expires: certificate.expires,
        problem: certificate.code(),
        warning: shown.map(|finding| Shortage::new(finding.code.into(), finding.text, finding.remedy)),
    }
}
