//! TLS for `connector` and `certificates`, with the rules of Java's clients: which certificates of brokers are
//! accepted, and one sentence for each kind of failed handshake.
//!
//! rustls alone would reject certificates that are common in Kafka clusters and that Java accepts: with a common name
//! but without alternative names, of X.509 version 1 (as `openssl x509 -req` writes them without an extension file),
//! and certificates of authorities that servers use themselves.

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use tokio_rustls::rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error, InvalidMessage, RootCertStore,
    SignatureScheme,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::objects::{oid_registry, oid2abbrev};
use x509_parser::prelude::FromDer;
use x509_parser::x509::AttributeTypeAndValue;

use super::access::AccessError;
use super::keystore::Identity;

/// Sessions that are remembered to make later handshakes shorter. A command connects to each broker a few times.
const SESSIONS: usize = 16;
pub(crate) const OTHER_KEY: &str = "the certificate does not belong to the private key";

/// What a broker's certificate must prove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// An authority in the trust store has issued it for the host that kafka-node connects to.
    AuthorityAndName,
    /// An authority in the trust store has issued it, for any host.
    Authority,
    /// Nothing: for a connection without login and without secrets.
    Nothing,
}

/// The configuration of a TLS client. `trusted` are the certificates in the trust store.
pub(crate) fn client(
    trusted: &[CertificateDer<'static>],
    identity: Option<&Identity>,
    proof: Proof,
) -> Result<ClientConfig, AccessError> {
    client_with(trusted, identity, proof, Shown::default())
}

/// The certificate that a server has shown.
pub(crate) type Shown = Arc<OnceLock<CertificateDer<'static>>>;

/// A client for one handshake that accepts every certificate, and the cell that receives the server's certificate.
pub(crate) fn observer(identity: Option<&Identity>) -> Result<(ClientConfig, Shown), AccessError> {
    let shown = Shown::default();
    Ok((client_with(&[], identity, Proof::Nothing, Arc::clone(&shown))?, shown))
}

fn client_with(
    trusted: &[CertificateDer<'static>],
    identity: Option<&Identity>,
    proof: Proof,
    shown: Shown,
) -> Result<ClientConfig, AccessError> {
    let provider = Arc::new(provider());
    let invalid = |error: Error| AccessError::Settings(format!("the client certificate cannot be used: {error}"));
    let verifier = Verifier::new(&provider, trusted, proof, shown);
    let key = identity.map(|it| certified(&provider, it)).transpose().map_err(invalid)?;
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.map_err(invalid)?.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match key {
        Some(key) => config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => config.with_no_client_auth(),
    };
    config.resumption = Resumption::in_memory_sessions(SESSIONS);
    Ok(config)
}

fn provider() -> CryptoProvider {
    // Deprecated, because ring has no post-quantum algorithms. Java's brokers have none either, and aws-lc does not
    // link for glibc 2.17.
    #[allow(deprecated)]
    ring::default_provider()
}

fn certified(provider: &CryptoProvider, identity: &Identity) -> Result<CertifiedKey, Error> {
    let key = provider.key_provider.load_private_key(identity.key.clone_key())?;
    Ok(CertifiedKey::new(identity.chain.clone(), key))
}

/// When a certificate expires, in seconds since 1970.
pub(crate) fn expiry(certificate: &CertificateDer<'_>) -> Option<i64> {
    parse(certificate).ok().map(|it| it.validity().not_after.timestamp())
}

/// Whether other nodes would accept this certificate for `host`. `host` is `None` if they do not check names. `trusted`
/// are the certificates in the trust store; without any, the authority is not checked.
pub(crate) fn judge(
    identity: &Identity,
    trusted: &[CertificateDer<'static>],
    host: Option<&str>,
    now: UnixTime,
) -> Result<(), AccessError> {
    let judged = || -> Result<(), Error> {
        let provider = provider();
        let (leaf, chain) = identity.chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        let certificate = parse(leaf)?;
        verify_dates(&certificate, now)?;
        let pair = certified(&provider, identity)?;
        let key = pair.key.public_key();
        if key.is_some_and(|key| !key.as_ref().ends_with(&certificate.public_key().subject_public_key.data)) {
            return Err(Error::General(OTHER_KEY.to_owned()));
        }
        if !trusted.is_empty() {
            let verifier = Verifier::new(&provider, trusted, Proof::Authority, Shown::default());
            let any = ServerName::IpAddress(std::net::Ipv4Addr::LOCALHOST.into());
            verifier.verify_server_cert(leaf, chain, &any, &[], now)?;
        }
        if let Some(host) = host {
            let name = ServerName::try_from(host.to_owned()).map_err(|_| CertificateError::NotValidForName)?;
            verify_name(&certificate, &name)?;
        }
        Ok(())
    };
    judged().map_err(|error| match error {
        Error::General(problem) => AccessError::InvalidCertificate(problem),
        error => explain(&error, true),
    })
}

fn verify_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let (now, validity) = (now.as_secs().cast_signed(), certificate.validity());
    if now > validity.not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    Ok(())
}

#[derive(Debug)]
struct Verifier {
    roots: RootCertStore,
    trusted: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
    proof: Proof,
    shown: Shown,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let _ = self.shown.set(leaf.clone().into_owned()); // keeps the first one
        // Java accepts a certificate that is in the trust store itself without any further check.
        if self.proof != Proof::Nothing && !self.trusted.contains(leaf) {
            match ParsedCertificate::try_from(leaf) {
                Ok(parsed) => {
                    let algorithms = self.algorithms.all;
                    verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, chain, now, algorithms)?;
                }
                Err(_) => self.verify_version_1(&parse(leaf)?, now)?,
            }
        }
        if self.proof == Proof::AuthorityAndName {
            verify_name(&parse(leaf)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match ParsedCertificate::try_from(leaf) {
            Ok(_) => verify_tls12_signature(message, leaf, signed, &self.algorithms),
            Err(_) => self.verify_signature(message, leaf, signed),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        use SignatureScheme::{RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512};
        let is_old = matches!(signed.scheme, RSA_PKCS1_SHA256 | RSA_PKCS1_SHA384 | RSA_PKCS1_SHA512);
        match ParsedCertificate::try_from(leaf) {
            Err(_) if !is_old => self.verify_signature(message, leaf, signed),
            Ok(_) | Err(_) => verify_tls13_signature(message, leaf, signed, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl Verifier {
    fn new(provider: &CryptoProvider, trusted: &[CertificateDer<'static>], proof: Proof, shown: Shown) -> Verifier {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let algorithms = provider.signature_verification_algorithms;
        Verifier { roots, trusted: trusted.to_vec(), algorithms, proof, shown }
    }

    /// Verifies a certificate of X.509 version 1, which rustls cannot read. An authority in the trust store must have
    /// issued it directly.
    fn verify_version_1(&self, leaf: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
        verify_dates(leaf, now)?;
        let is_issuer = |authority: &CertificateDer<'_>| {
            let Ok(authority) = parse(authority) else { return false };
            let (content, signature) = (leaf.tbs_certificate.as_ref(), &leaf.signature_value.data);
            authority.subject().as_raw() == leaf.issuer().as_raw()
                && is_signed(self.algorithms.all, &authority, content, signature)
        };
        match self.trusted.iter().any(is_issuer) {
            true => Ok(()),
            false => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    /// The signature of a handshake, if the certificate is of X.509 version 1.
    fn verify_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let scheme = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let algorithms = scheme.map_or(&[][..], |(_, algorithms)| *algorithms);
        match is_signed(algorithms, &parse(leaf)?, message, signed.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }
}

/// The subject of a certificate as Java writes it: the most specific part first, as in `CN=broker1,O=lab`.
pub(crate) fn subject(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = parse(certificate).ok()?;
    let part = |part: &AttributeTypeAndValue<'_>| {
        let name = oid2abbrev(part.attr_type(), oid_registry()).ok()?;
        let value = part.as_str().ok()?;
        let special = |c| matches!(c, ',' | '+' | '"' | '\\' | '<' | '>' | ';');
        let escaped: String = value.chars().flat_map(|c| special(c).then_some('\\').into_iter().chain([c])).collect();
        Some(format!("{name}={escaped}"))
    };
    let mut parts = certificate.subject().iter_attributes().map(part).collect::<Option<Vec<_>>>()?;
    parts.reverse();
    Some(parts.join(","))
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    let parsed = X509Certificate::from_der(certificate);
    parsed.map(|(_, certificate)| certificate).map_err(|_| CertificateError::BadEncoding.into())
}

/// Whether the key of `signer` has signed the message, by any of these algorithms.
fn is_signed(
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    signer: &X509Certificate<'_>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = &signer.public_key().subject_public_key.data;
    algorithms.iter().any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

/// Java's rules (`sun.security.util.HostnameChecker`): an IP address must be among the alternative names. So must a
/// host name, but if the certificate has no alternative host names, its common name counts.
fn verify_name(leaf: &X509Certificate<'_>, expected: &ServerName<'_>) -> Result<(), Error> {
    let alternative = leaf.subject_alternative_name().ok().flatten();
    let names = alternative.map(|it| it.value.general_names.as_slice()).unwrap_or_default();
    let addresses = names.iter().filter_map(|name| match name {
        GeneralName::IPAddress(bytes) => address(bytes),
        _ => None,
    });
    let mut hosts: Vec<&str> = names
        .iter()
        .filter_map(|name| match name {
            GeneralName::DNSName(host) => Some(*host),
            _ => None,
        })
        .collect();
    if hosts.is_empty() {
        hosts.extend(leaf.subject().iter_common_name().last().and_then(|name| name.as_str().ok()));
    }
    let is_for = match expected {
        ServerName::IpAddress(expected) => addresses.clone().any(|it| it == IpAddr::from(*expected)),
        ServerName::DnsName(expected) => hosts.iter().any(|host| fits(host, expected.as_ref())),
        _ => false,
    };
    let presented = hosts.into_iter().map(str::to_owned).chain(addresses.map(|it| it.to_string())).collect();
    match is_for {
        true => Ok(()),
        false => Err(CertificateError::NotValidForNameContext { expected: expected.to_owned(), presented }.into()),
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let four = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    four.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Whether a name in a certificate, which may have a `*` in its first label, fits a host name.
fn fits(pattern: &str, host: &str) -> bool {
    let (pattern, host) = (pattern.to_ascii_lowercase(), host.trim_end_matches('.').to_ascii_lowercase());
    match (pattern.split_once('*'), host.split_once('.')) {
        (None, _) => pattern == host,
        (Some((start, rest)), Some((label, domain))) => {
            let Some((end, pattern_domain)) = rest.split_once('.') else { return false };
            let is_first_label = !start.contains('.') && !rest.contains('*');
            is_first_label
                && pattern_domain == domain
                && label.len() >= start.len() + end.len()
                && label.starts_with(start)
                && label.ends_with(end)
        }
        (Some(_), None) => false,
    }
}

/// The reason for a failed handshake if TLS is the cause. In TLS 1.3 a server rejects the client only after the
/// handshake, so the error can come from the first read. `has_identity`: kafka-node has a client certificate.
pub(crate) fn reason(error: &io::Error, has_identity: bool) -> Option<AccessError> {
    error.get_ref()?.downcast_ref::<Error>().map(|error| explain(error, has_identity))
}

fn explain(error: &Error, has_identity: bool) -> AccessError {
    match error {
        Error::InvalidCertificate(problem) => match problem {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => AccessError::Expired,
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => AccessError::NotYetValid,
            CertificateError::UnknownIssuer => AccessError::UnknownAuthority,
            CertificateError::NotValidForNameContext { expected, presented } => AccessError::WrongName {
                expected: expected.to_str().into_owned(),
                presented: if presented.is_empty() { "no host".to_owned() } else { presented.join(", ") },
            },
            other => AccessError::InvalidCertificate(other.to_string()),
        },
        Error::AlertReceived(alert) => match alert {
            AlertDescription::ProtocolVersion
            | AlertDescription::HandshakeFailure
            | AlertDescription::InsufficientSecurity => AccessError::NothingInCommon,
            AlertDescription::CertificateRequired | AlertDescription::BadCertificate if !has_identity => {
                AccessError::ClientCertificateRequired
            }
            AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::UnknownCA
            | AlertDescription::AccessDenied => AccessError::ClientCertificateRejected(format!("{alert:?}")),
            other => AccessError::Handshake(format!("the broker reports {other:?}")),
        },
        Error::PeerIncompatible(_) => AccessError::NothingInCommon,
        // Java 11 encrypts its alert about the client certificate with keys that are no longer valid.
        Error::DecryptError if !has_identity => AccessError::ClientCertificateRequired,
        Error::DecryptError => AccessError::ClientCertificateRejected("see the broker's log".to_owned()),
        // If a handshake fails at its first message, Kafka 2.6 sends a buffer of zeros instead of an alert.
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => AccessError::NothingInCommon,
        other => AccessError::Handshake(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_fit_as_in_java() {
        for (pattern, host) in [
            ("kafka1.example.com", "KAFKA1.example.com"),
            ("*.example.com", "kafka1.example.com"),
            ("kafka*.example.com", "kafka1.example.com"),
            ("kafkanode1", "kafkanode1"),
        ] {
            assert!(fits(pattern, host), "{pattern} {host}");
        }
        for (pattern, host) in [
            ("*.example.com", "a.b.example.com"),
            ("*.example.com", "example.com"),
            ("kafka.*.com", "kafka.example.com"),
            ("*", "kafkanode1"),
            ("*", "a.b"),
            ("ab*ba.example.com", "aba.example.com"),
            ("kafka1.example.com", "kafka2.example.com"),
        ] {
            assert!(!fits(pattern, host), "{pattern} {host}");
        }
    }

    #[test]
    fn only_errors_of_tls_are_explained() {
        let explained = |error: Error, has_identity| reason(&io::Error::other(error), has_identity);
        let alert = |alert| Error::AlertReceived(alert);
        assert_eq!(reason(&io::Error::from(io::ErrorKind::BrokenPipe), false), None);
        let required = explained(alert(AlertDescription::BadCertificate), false);
        assert_eq!(required, Some(AccessError::ClientCertificateRequired));
        let rejected = explained(alert(AlertDescription::BadCertificate), true);
        assert_eq!(rejected, Some(AccessError::ClientCertificateRejected("BadCertificate".to_owned())));
        assert_eq!(explained(alert(AlertDescription::ProtocolVersion), true), Some(AccessError::NothingInCommon));
    }
}
