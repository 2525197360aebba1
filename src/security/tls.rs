//! TLS for `connector` and `certificates`, with the rules of Java's clients: which certificates of brokers are
//! accepted, and one sentence for each kind of failed handshake. `runtime::notices` also needs a server.
//!
//! rustls alone would reject a certificate with a common name but without alternative names, which is common in Kafka
//! clusters. `chain` has the rules for authorities.

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, alg_id};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error, InvalidMessage, OtherError,
    ServerConfig, SignatureScheme,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::AttributeTypeAndValue;

use super::access::AccessError;
use super::chain::{self, Issuers, Side, Trust, invalid, parse, unsupported};
use super::der::{self, BIT_STRING, EXPLICIT, OCTET_STRING, SEQUENCE, encode};
use super::keystore::Identity;

/// Sessions that are remembered to make later handshakes shorter. A command connects to each broker a few times.
const SESSIONS: usize = 16;
pub(super) const OTHER_KEY: &str = "the certificate does not belong to the private key";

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

/// Whether a broker's certificate may have expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dates {
    Count,
    /// For the requests that replace it.
    MayBeOver,
}

/// What kafka-node shows to a server that asks for a client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ClientCertificate {
    Absent,
    Present,
    /// There is a key store, but kafka-node cannot use it for this reason.
    Unusable(Arc<AccessError>),
}

/// The configuration of a TLS client.
pub(crate) fn client(
    trusted: Trust<'_>,
    identity: Option<&Identity>,
    proof: Proof,
) -> Result<ClientConfig, AccessError> {
    client_with(trusted, identity, proof, Dates::Count, Shown::default())
}

/// The same for a server whose certificate may have expired.
pub(crate) fn late_client(
    trusted: Trust<'_>,
    identity: Option<&Identity>,
    proof: Proof,
) -> Result<ClientConfig, AccessError> {
    client_with(trusted, identity, proof, Dates::MayBeOver, Shown::default())
}

/// The certificates that a server has shown, its own first.
pub(crate) type Shown = Arc<OnceLock<Vec<CertificateDer<'static>>>>;

/// A client for one handshake that accepts every certificate, and the cell that receives the server's certificate.
pub(crate) fn observer(identity: Option<&Identity>) -> Result<(ClientConfig, Shown), AccessError> {
    let shown = Shown::default();
    let identity = identity.filter(|it| certified(it).is_ok());
    Ok((client_with(Trust::NONE, identity, Proof::Nothing, Dates::Count, Arc::clone(&shown))?, shown))
}

fn client_with(
    trusted: Trust<'_>,
    identity: Option<&Identity>,
    proof: Proof,
    dates: Dates,
    shown: Shown,
) -> Result<ClientConfig, AccessError> {
    let provider = Arc::new(provider());
    let algorithms = provider.signature_verification_algorithms;
    let verifier =
        Verifier { trusted: trusted.certificates.to_vec(), issuers: trusted.issuers, algorithms, proof, dates, shown };
    let key = identity.map(certified).transpose()?;
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.map_err(|error| AccessError::Handshake(error.to_string()))?;
    let config = config.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match key {
        Some(key) => config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => config.with_no_client_auth(),
    };
    config.resumption = Resumption::in_memory_sessions(SESSIONS);
    Ok(config)
}

/// The configuration of a server that asks for no certificate. The caller must know its client by other means.
pub(crate) fn server(identity: &Identity) -> Result<ServerConfig, AccessError> {
    let key = Arc::new(SingleCertAndKey::from(certified(identity)?));
    let config = ServerConfig::builder_with_provider(Arc::new(provider())).with_safe_default_protocol_versions();
    let config = config.map_err(|error| AccessError::Handshake(error.to_string()))?;
    Ok(config.with_no_client_auth().with_cert_resolver(key))
}

fn provider() -> CryptoProvider {
    // Deprecated, because ring has no post-quantum algorithms. Java's brokers have none either, and aws-lc does not
    // link for glibc 2.17.
    #[allow(deprecated)]
    ring::default_provider()
}

/// The key that kafka-node uses as a client: if possible one that a server with the same trust store accepts.
pub(crate) fn client_identity<'a>(
    identities: &'a [Identity],
    trusted: Trust<'_>,
    now: UnixTime,
) -> Option<Result<&'a Identity, AccessError>> {
    let usable = identities.iter().map(|identity| certified(identity).map(|_| identity));
    let is_accepted = |identity: &Identity| {
        identity.leaf().is_ok_and(|leaf| chain::verify_purpose(&leaf, Side::Client).is_ok())
            && verify_issuer(identity, trusted, now).is_ok()
    };
    usable.min_by_key(|it| (it.is_err(), identities.len() > 1 && !it.as_ref().is_ok_and(|it| is_accepted(it))))
}

fn certified(identity: &Identity) -> Result<CertifiedKey, AccessError> {
    let leaf = identity.leaf()?;
    let public = &leaf.public_key().subject_public_key.data;
    let load = |key| provider().key_provider.load_private_key(key).ok();
    let key = match (load(identity.key.clone_key()), with_public_point(&identity.key, &leaf)) {
        (Some(key), _) => key,
        // ring compares the point with the private key.
        (None, Some(completed)) => load(completed).ok_or_else(|| invalid(OTHER_KEY))?,
        (None, None) => return Err(unsupported(&format!("{} as its own key", chain::key_name(&leaf)))),
    };
    match key.public_key().is_some_and(|key| !key.as_ref().ends_with(public)) {
        true => Err(invalid(OTHER_KEY)),
        false => Ok(CertifiedKey::new(identity.chain.clone(), key)),
    }
}

/// An EC key with the public point of its certificate. Java saves keys without this optional point, but ring needs it.
/// `None` for other keys, and for curves that ring lacks.
fn with_public_point(key: &PrivateKeyDer<'_>, leaf: &X509Certificate<'_>) -> Option<PrivateKeyDer<'static>> {
    const VERSION_1: &[u8] = &[2, 1, 1];
    const UNCOMPRESSED: u8 = 4;
    let (pkcs8, point) = (key.secret_der(), &leaf.public_key().subject_public_key.data);
    let curve = der::at(pkcs8, &[0, 1]).filter(|curve| Some(*curve) == chain::key_algorithm(leaf))?;
    if ![alg_id::ECDSA_P256, alg_id::ECDSA_P384].iter().any(|it| it.as_ref() == curve)
        || point.first() != Some(&UNCOMPRESSED)
    {
        return None;
    }
    // Old releases of Java write the number without leading zeros, or with one more.
    let number: Vec<u8> = der::at(pkcs8, &[0, 2, 0, 1])?.iter().copied().skip_while(|byte| *byte == 0).collect();
    let zeros = vec![0; (point.len() / 2).checked_sub(number.len())?];
    let point = encode(EXPLICIT + 1, &[&encode(BIT_STRING, &[&[0], point])]);
    Some(PrivateKeyDer::Sec1(encode(SEQUENCE, &[VERSION_1, &encode(OCTET_STRING, &[&zeros, &number]), &point]).into()))
}

/// When a certificate expires, in seconds since 1970.
pub(crate) fn expiry(certificate: &CertificateDer<'_>) -> Option<i64> {
    parse(certificate).ok().map(|it| it.validity().not_after.timestamp())
}

/// When the first certificate on the way from a server's own to its root expires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// Seconds since 1970.
    pub at: i64,
    /// The subject of that certificate, unless it is the server's own.
    pub authority: Option<String>,
}

/// The end of `chain`, which begins with a server's certificate. Of several issuers with one name, the latest counts.
/// Java ignores the dates of a root, but OpenSSL does not.
pub(crate) fn end(chain: &[CertificateDer<'_>], trusted: &[CertificateDer<'_>]) -> Option<End> {
    let (own, sent) = chain.split_first()?;
    let mut end = End { at: expiry(own)?, authority: None };
    let mut issuers: Vec<&CertificateDer<'_>> = sent.iter().chain(trusted).collect();
    issuers.sort_by_key(|it| expiry(it));
    let mut last = parse(own).ok()?;
    while last.subject() != last.issuer()
        && let Some(index) = issuers.iter().rposition(|it| parse(it).is_ok_and(|it| it.subject() == last.issuer()))
    {
        let issuer = issuers.remove(index);
        if let Some(at) = expiry(issuer).filter(|at| *at < end.at) {
            end = End { at, authority: subject(issuer) };
        }
        last = parse(issuer).ok()?;
    }
    Some(end)
}

/// Why other nodes would reject this certificate of a server. Its authority is checked only with `trusted`, and its
/// names only with `host`.
pub(crate) fn problems(
    identity: &Identity,
    trusted: Option<Trust<'_>>,
    host: Option<&str>,
    now: UnixTime,
) -> Vec<AccessError> {
    let leaf = match identity.leaf() {
        Ok(leaf) => leaf,
        Err(problem) => return vec![problem],
    };
    let name = host.and_then(|host| ServerName::try_from(host).ok());
    let is_pinned = trusted.is_some_and(|trusted| identity.is_pinned(trusted.certificates));
    let results = [
        chain::verify_dates(&leaf, now),
        chain::verify_key(&leaf, provider().signature_verification_algorithms.all),
        certified(identity).map(drop),
        trusted.map_or(Ok(()), |trusted| verify_issuer(identity, trusted, now)),
        if is_pinned { Ok(()) } else { chain::verify_purpose(&leaf, Side::Server) },
        name.map_or(Ok(()), |name| verify_name(&leaf, &name)),
        // `HostnameChecker.matchDNS`. Other clients, and kafka-node itself, accept such a name.
        host.filter(|host| host.contains('_')).map_or(Ok(()), |host| Err(AccessError::Underscore(host.to_owned()))),
    ];
    results.into_iter().filter_map(Result::err).collect()
}

/// Whether one of the `trusted` authorities vouches for a peer's `chain`.
pub(crate) fn is_trusted(chain: &[CertificateDer<'_>], trusted: &[CertificateDer<'static>], now: UnixTime) -> bool {
    let Some((leaf, others)) = chain.split_first() else { return false };
    let trusted = Trust { certificates: trusted, issuers: chain::Issuers::Any };
    chain::verify(leaf, others, trusted, provider().signature_verification_algorithms.all, now).is_ok()
}

fn verify_issuer(identity: &Identity, trusted: Trust<'_>, now: UnixTime) -> Result<(), AccessError> {
    let (leaf, others) = identity.chain.split_first().ok_or(AccessError::UnknownAuthority)?;
    chain::verify(leaf, others, trusted, provider().signature_verification_algorithms.all, now)
}

#[derive(Debug)]
struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    issuers: Issuers,
    algorithms: WebPkiSupportedAlgorithms,
    proof: Proof,
    dates: Dates,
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
        let all = || std::iter::once(leaf).chain(chain);
        self.shown.get_or_init(|| all().map(|it| it.clone().into_owned()).collect());
        let end = all().filter_map(expiry).min().map(|end| end.max(0).cast_unsigned());
        let now = match (self.dates, end) {
            (Dates::MayBeOver, Some(end)) if end < now.as_secs() => {
                UnixTime::since_unix_epoch(Duration::from_secs(end))
            }
            (Dates::MayBeOver | Dates::Count, _) => now,
        };
        self.verify(leaf, chain, name, now).map_err(rejected)?;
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
        // With the last two a server shows a certificate that kafka-node cannot verify, so the error can name its key.
        [self.algorithms.supported_schemes(), vec![SignatureScheme::ECDSA_NISTP521_SHA512, SignatureScheme::ED448]]
            .concat()
    }
}

impl Verifier {
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), AccessError> {
        let parsed = parse(leaf)?;
        chain::verify_key(&parsed, self.algorithms.all)?;
        if self.proof != Proof::Nothing && !self.trusted.contains(leaf) {
            let trust = Trust { certificates: &self.trusted, issuers: self.issuers };
            chain::verify(leaf, sent, trust, self.algorithms.all, now)?;
            chain::verify_signing(&parsed)?;
            chain::verify_purpose(&parsed, Side::Server)?;
        }
        if self.proof == Proof::AuthorityAndName { verify_name(&parsed, name) } else { Ok(()) }
    }

    /// The signature of a handshake, if rustls cannot read the certificate, as with X.509 version 1.
    fn verify_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let scheme = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let algorithms = scheme.map_or(&[][..], |(_, algorithms)| *algorithms);
        let leaf = parse(leaf).map_err(rejected)?;
        let key = &leaf.public_key().subject_public_key.data;
        match algorithms.iter().any(|it| it.verify_signature(key, message, signed.signature()).is_ok()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }
}

/// Passes the reason through rustls to [`explain`]. The variant decides which alert the server logs.
fn rejected(reason: AccessError) -> Error {
    match reason {
        AccessError::Expired => CertificateError::Expired.into(),
        AccessError::UnknownAuthority => CertificateError::UnknownIssuer.into(),
        reason => CertificateError::Other(OtherError(Arc::new(reason))).into(),
    }
}

/// The subject of a certificate as Java writes it: the most specific part first, as in `CN=broker1,O=lab`.
pub(crate) fn subject(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = parse(certificate).ok()?;
    let parts = certificate.subject().iter();
    let parts = parts.map(|part| Some(part.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+")));
    let mut parts = parts.collect::<Option<Vec<_>>>()?;
    parts.reverse();
    Some(parts.join(","))
}

/// The rules of `sun.security.x509.AVA.toRFC2253String`.
fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let name = match attribute.attr_type().to_id_string().as_str() {
        "2.5.4.3" => "CN",
        "2.5.4.6" => "C",
        "2.5.4.7" => "L",
        "2.5.4.8" => "ST",
        "2.5.4.9" => "STREET",
        "2.5.4.10" => "O",
        "2.5.4.11" => "OU",
        "0.9.2342.19200300.100.1.1" => "UID",
        "0.9.2342.19200300.100.1.25" => "DC",
        oid => {
            let value = attribute.attr_value();
            let encoded = encode(u8::try_from(value.tag().0).ok()?, &[value.data]);
            return Some(encoded.iter().fold(format!("{oid}=#"), |text, byte| format!("{text}{byte:02x}")));
        }
    };
    let value = attribute.as_str().ok()?;
    let inner = value.len() - value.trim_start_matches(' ').len()..value.trim_end_matches(' ').len();
    let is_special = |at, c| ",=+<>#;\"\\".contains(c) || !inner.contains(&at);
    let escaped = value.char_indices().flat_map(|(at, c)| is_special(at, c).then_some('\\').into_iter().chain([c]));
    Some(format!("{name}={}", escaped.collect::<String>()))
}

/// Java's rules (`sun.security.util.HostnameChecker`): an IP address must be among the alternative names. So must a
/// host name, but if the certificate has no alternative host names, its common name counts.
fn verify_name(leaf: &X509Certificate<'_>, expected: &ServerName<'_>) -> Result<(), AccessError> {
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
    if is_for {
        return Ok(());
    }
    // Java 17 accepts them, but Java 25 does not.
    let has_later_wildcard = |host: &&str| host.split_once('.').is_some_and(|(_, domain)| domain.contains('*'));
    if matches!(expected, ServerName::DnsName(_)) && hosts.iter().any(has_later_wildcard) {
        return Err(unsupported("a wildcard after the first label of a name"));
    }
    let presented: Vec<_> = hosts.into_iter().map(str::to_owned).chain(addresses.map(|it| it.to_string())).collect();
    let presented = if presented.is_empty() { "no host".to_owned() } else { presented.join(", ") };
    Err(AccessError::WrongName { expected: expected.to_str().into_owned(), presented })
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
/// handshake, so the error can come from the first read.
pub(crate) fn reason(error: &io::Error, own: &ClientCertificate) -> Option<AccessError> {
    let reason = explain(error.get_ref()?.downcast_ref::<Error>()?, *own == ClientCertificate::Present);
    Some(match (reason, own) {
        (AccessError::ClientCertificateRequired, ClientCertificate::Unusable(problem)) => AccessError::Settings(
            format!("the broker requires a client certificate, but kafka-node cannot use its key store: {problem}"),
        ),
        (reason, _) => reason,
    })
}

fn explain(error: &Error, has_identity: bool) -> AccessError {
    match error {
        Error::InvalidCertificate(problem) => match problem {
            CertificateError::Expired => AccessError::Expired,
            CertificateError::UnknownIssuer => AccessError::UnknownAuthority,
            CertificateError::BadSignature => invalid(OTHER_KEY),
            CertificateError::Other(OtherError(reason)) => {
                reason.downcast_ref().cloned().unwrap_or_else(|| unsupported("the encoding of the certificate"))
            }
            _ => unsupported("the signature of the TLS handshake"),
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
        let explained = |error: Error, has_identity| {
            let own = if has_identity { ClientCertificate::Present } else { ClientCertificate::Absent };
            reason(&io::Error::other(error), &own)
        };
        let alert = |alert| Error::AlertReceived(alert);
        assert_eq!(reason(&io::Error::from(io::ErrorKind::BrokenPipe), &ClientCertificate::Absent), None);
        let required = explained(alert(AlertDescription::BadCertificate), false);
        assert_eq!(required, Some(AccessError::ClientCertificateRequired));
        let rejected = explained(alert(AlertDescription::BadCertificate), true);
        assert_eq!(rejected, Some(AccessError::ClientCertificateRejected("BadCertificate".to_owned())));
        assert_eq!(explained(alert(AlertDescription::ProtocolVersion), true), Some(AccessError::NothingInCommon));
    }
}
