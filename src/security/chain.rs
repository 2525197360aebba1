//! Whether a trusted authority has issued a certificate, by the rules of Java's `PKIXValidator`. `tls` and
//! `listener_stores` call it.
//!
//! rustls has the rules of the web, which reject certificates that are common in Kafka clusters: those of X.509 version
//! 1, and those of servers with `CA:TRUE`. What kafka-node cannot verify is [`AccessError::Unsupported`], never valid.
//!
//! Absent on purpose: revocation, which Java does not check by default, and host names (`tls`).

use std::mem::discriminant;
use std::net::IpAddr;

use tokio_rustls::rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use x509_parser::asn1_rs::Oid;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, GeneralSubtree, NameConstraints, ParsedExtension};
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::oid_registry::{OID_PKCS1_MD5WITHRSAENC, OID_PKCS1_RSAENCRYPTION};
use x509_parser::prelude::FromDer;
use x509_parser::x509::{AttributeTypeAndValue, X509Name, X509Version};

use super::access::AccessError;
use super::der;
use super::issuer_rule::ANY_ISSUER;

pub(super) type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

/// The most issuers that one search tries. Certificates that name each other allow very many paths.
const MOST_ISSUERS: u32 = 64;

/// Microsoft's and Netscape's extended key usages that Java accepts in the place of `serverAuth`.
const SERVER_GATED: [&str; 2] = ["1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1"];

/// For which side of a connection a certificate is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Server,
    Client,
}

/// Which certificates of a trust store may issue others (`PKIXValidator.verifyTrustAnchor`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Issuers {
    Authorities,
    /// A JVM of this node has the property [`ANY_ISSUER`].
    Any,
}

/// The certificates of a trust store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trust<'a> {
    pub certificates: &'a [CertificateDer<'static>],
    pub issuers: Issuers,
}

impl Trust<'_> {
    pub(crate) const NONE: Trust<'static> = Trust { certificates: &[], issuers: Issuers::Authorities };
}

/// `sent` are the other certificates of the peer, in any order.
pub(super) fn verify(
    leaf: &CertificateDer<'_>,
    sent: &[CertificateDer<'_>],
    Trust { certificates: trusted, issuers }: Trust<'_>,
    algorithms: Algorithms,
    now: UnixTime,
) -> Result<(), AccessError> {
    // Java accepts a certificate that is in the trust store itself, even if it has expired.
    if trusted.iter().any(|it| it.as_ref() == leaf.as_ref()) {
        return Ok(());
    }
    let leaf = parse(leaf)?;
    let sent: Vec<_> = sent.iter().filter_map(|it| parse(it).ok()).collect();
    let trusted: Vec<_> = trusted.iter().filter_map(|it| parse(it).ok()).collect();
    let mut search = Search { sent: &sent, trusted: &trusted, issuers, algorithms, now, left: MOST_ISSUERS };
    worst([verify_dates(&leaf, now), verify_extensions(&leaf), search.issuer_of(&leaf, &[])])
}

/// The first error that Java would report too, or else the first limit of kafka-node.
fn worst(results: impl IntoIterator<Item = Result<(), AccessError>>) -> Result<(), AccessError> {
    results.into_iter().filter_map(Result::err).min_by_key(AccessError::is_limit).map_or(Ok(()), Err)
}

struct Search<'a> {
    sent: &'a [X509Certificate<'a>],
    trusted: &'a [X509Certificate<'a>],
    issuers: Issuers,
    algorithms: Algorithms,
    now: UnixTime,
    left: u32,
}

impl Search<'_> {
    /// Looks for a path from `last` to a trusted certificate. `below` is the path before `last`, from the leaf on.
    fn issuer_of(&mut self, last: &X509Certificate<'_>, below: &[&X509Certificate<'_>]) -> Result<(), AccessError> {
        let path: Vec<&X509Certificate<'_>> = below.iter().copied().chain([last]).collect();
        let trusted = self.trusted.iter().map(|it| (it, true));
        let sent = self.sent.iter().filter(|it| !path.iter().any(|used| used.as_raw() == it.as_raw()));
        let mut error = AccessError::UnknownAuthority;
        for (issuer, is_trusted) in trusted.chain(sent.map(|it| (it, false))) {
            if !is_same(issuer.subject(), last.issuer()) {
                continue;
            }
            self.left = self.left.checked_sub(1).ok_or_else(|| unsupported("so many CAs in a chain"))?;
            let result = match verify_signature(last, issuer, self.algorithms) {
                Err(AccessError::UnknownAuthority) => Err(AccessError::UnknownAuthority),
                // The dates and constraints of a trusted certificate do not count.
                signed if is_trusted => worst([signed, verify_anchor(issuer, self.issuers)]),
                signed => worst([
                    self.issuer_of(issuer, &path),
                    signed,
                    verify_dates(issuer, self.now),
                    verify_extensions(issuer),
                    verify_authority(issuer, &path),
                ]),
            };
            match result {
                Ok(()) => return Ok(()),
                Err(other) if other.is_limit() || error == AccessError::UnknownAuthority => error = other,
                Err(_) => {}
            }
        }
        Err(error)
    }
}

/// A wrong signature means that another authority with the same name has issued the certificate.
fn verify_signature(
    certificate: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
    algorithms: Algorithms,
) -> Result<(), AccessError> {
    let oid = &certificate.signature_algorithm.algorithm;
    if *oid == OID_PKCS1_MD5WITHRSAENC {
        return Err(invalid("it is signed with MD5, which Java refuses"));
    }
    verify_key(issuer, algorithms)?;
    let algorithm = algorithms.iter().find(|it| {
        Some(it.signature_alg_id().as_ref()) == der::at(certificate.as_raw(), &[0, 1])
            && Some(it.public_key_alg_id().as_ref()) == key_algorithm(issuer)
    });
    let algorithm =
        algorithm.ok_or_else(|| unsupported(&format!("this signature ({} by {})", oid_name(oid), key_name(issuer))))?;
    let (key, content) = (&issuer.public_key().subject_public_key.data, certificate.tbs_certificate.as_ref());
    algorithm.verify_signature(key, content, &certificate.signature_value.data).or(Err(AccessError::UnknownAuthority))
}

/// Whether kafka-node can verify signatures that the key of this certificate has made.
pub(super) fn verify_key(certificate: &X509Certificate<'_>, algorithms: Algorithms) -> Result<(), AccessError> {
    let is_known = algorithms.iter().any(|it| Some(it.public_key_alg_id().as_ref()) == key_algorithm(certificate));
    match rsa_bits(certificate) {
        Some(..1024) => Err(invalid(&format!("Java refuses {}", key_name(certificate)))),
        Some(2048..=8192) | None if is_known => Ok(()),
        Some(_) | None => Err(unsupported(&key_name(certificate))),
    }
}

/// The content of the `AlgorithmIdentifier` of the certificate's key.
pub(crate) fn key_algorithm<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a [u8]> {
    der::at(certificate.public_key().raw, &[0, 0])
}

fn rsa_bits(certificate: &X509Certificate<'_>) -> Option<usize> {
    let key = Some(certificate.public_key()).filter(|key| key.algorithm.algorithm == OID_PKCS1_RSAENCRYPTION)?;
    let modulus = der::at(&key.subject_public_key.data, &[0, 0])?;
    Some(8 * modulus.iter().skip_while(|byte| **byte == 0).count())
}

/// The kind of the certificate's key, for messages.
pub(super) fn key_name(certificate: &X509Certificate<'_>) -> String {
    let algorithm = &certificate.public_key().algorithm;
    let curve = algorithm.parameters.as_ref().and_then(|it| it.as_oid().ok());
    match rsa_bits(certificate) {
        Some(bits) => format!("an RSA key of {bits} bits"),
        None => format!("a key of the type {}", oid_name(curve.as_ref().unwrap_or(&algorithm.algorithm))),
    }
}

fn oid_name(oid: &Oid<'_>) -> String {
    oid2sn(oid, oid_registry()).map_or_else(|_| oid.to_id_string(), str::to_owned)
}

pub(crate) fn verify_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), AccessError> {
    let (now, validity) = (now.as_secs().cast_signed(), certificate.validity());
    if now > validity.not_after.timestamp() {
        return Err(AccessError::Expired);
    }
    if now < validity.not_before.timestamp() {
        return Err(AccessError::NotYetValid);
    }
    Ok(())
}

fn verify_extensions(certificate: &X509Certificate<'_>) -> Result<(), AccessError> {
    worst(certificate.extensions().iter().map(|extension| {
        let name = || oid_name(&extension.oid);
        match extension.parsed_extension() {
            ParsedExtension::PolicyConstraints(it) if it.require_explicit_policy.is_some() => {
                Err(unsupported("a CA that requires a certificate policy"))
            }
            _ if !extension.critical => Ok(()),
            ParsedExtension::CertificatePolicies(all) if all.iter().any(|it| it.policy_qualifiers.is_some()) => {
                Err(unsupported("a critical certificate policy with qualifiers"))
            }
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::InhibitAnyPolicy(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::NameConstraints(_)
            | ParsedExtension::PolicyConstraints(_)
            | ParsedExtension::PolicyMappings(_)
            | ParsedExtension::SubjectAlternativeName(_) => Ok(()),
            ParsedExtension::ParseError { .. } => Err(unsupported(&format!("this form of the extension {}", name()))),
            _ => Err(invalid(&format!("Java refuses the critical extension {}", name()))),
        }
    }))
}

/// Whether a trusted certificate may issue others. Otherwise each key of a store that pins certificates could.
fn verify_anchor(anchor: &X509Certificate<'_>, issuers: Issuers) -> Result<(), AccessError> {
    if issuers == Issuers::Any || anchor.version() != X509Version::V3 {
        return Ok(());
    }
    let unreadable = |_| unsupported("the extensions of a trusted certificate");
    let lacks = if !anchor.basic_constraints().map_err(unreadable)?.is_some_and(|it| it.value.ca) {
        "is not a CA (CA:TRUE)"
    } else if anchor.key_usage().map_err(unreadable)?.is_some_and(|usage| !usage.value.key_cert_sign()) {
        "lacks the key usage keyCertSign"
    } else {
        return Ok(());
    };
    Err(invalid(&format!(
        "its trusted issuer {} {lacks}, which Java accepts only with -D{ANY_ISSUER}=true",
        anchor.subject()
    )))
}

/// Whether an intermediate authority may issue the certificates of `path`, which begins with the leaf.
fn verify_authority(authority: &X509Certificate<'_>, path: &[&X509Certificate<'_>]) -> Result<(), AccessError> {
    let refused = |what: &str| Err(invalid(&format!("its issuer {} {what}", authority.subject())));
    let unreadable = |_| unsupported("the extensions of a CA in the chain");
    let constraints = authority.basic_constraints().map_err(unreadable)?;
    let Some(constraints) = constraints.filter(|it| it.value.ca && authority.version() == X509Version::V3) else {
        return refused("is not a CA (CA:TRUE)");
    };
    if authority.key_usage().map_err(unreadable)?.is_some_and(|usage| !usage.value.key_cert_sign()) {
        return refused("lacks the key usage keyCertSign");
    }
    // A certificate with which an authority changes its own key does not count.
    let counted = || path.iter().take(1).chain(path.iter().skip(1).filter(|it| !is_same(it.subject(), it.issuer())));
    if constraints.value.path_len_constraint.is_some_and(|most| counted().skip(1).count() > most as usize) {
        return refused("may not have so many CAs below it (pathlen)");
    }
    if let Some(names) = authority.name_constraints().map_err(unreadable)? {
        for certificate in counted() {
            if !obeys(certificate, names.value)? {
                return refused("may not issue certificates for these names (nameConstraints)");
            }
        }
    }
    Ok(())
}

fn obeys(certificate: &X509Certificate<'_>, constraints: &NameConstraints<'_>) -> Result<bool, AccessError> {
    let alternative = certificate.subject_alternative_name();
    let alternative = alternative.map_err(|_| unsupported("this form of alternative names"))?;
    let mut names = alternative.map(|it| it.value.general_names.clone()).unwrap_or_default();
    let subject = certificate.subject();
    // The common name counts as an address or a host name, unless an alternative name has that type.
    let common = subject.iter_common_name().last().and_then(|it| it.as_str().ok()).unwrap_or_default();
    let address = common.parse().ok().map(|address| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    let host = (!common.is_empty() && !common.contains(' ')).then_some(GeneralName::DNSName(common));
    let common = address.as_deref().map(GeneralName::IPAddress).or(host);
    let common = common.filter(|common| !names.iter().any(|name| discriminant(name) == discriminant(common)));
    let mail = subject.iter_email().filter_map(|it| it.as_str().ok()).map(GeneralName::RFC822Name);
    let directory = subject.iter().next().map(|_| GeneralName::DirectoryName(subject.clone()));
    let all = names.drain(..).chain(common).chain(mail).chain(directory);
    for name in all {
        let covered = |trees: &Option<Vec<GeneralSubtree<'_>>>| -> Result<Vec<bool>, AccessError> {
            let of_its_type = trees.iter().flatten().filter(|tree| discriminant(&tree.base) == discriminant(&name));
            of_its_type.map(|tree| covers(&tree.base, &name)).collect()
        };
        let (permitted, excluded) =
            (covered(&constraints.permitted_subtrees)?, covered(&constraints.excluded_subtrees)?);
        if excluded.contains(&true) || !(permitted.is_empty() || permitted.contains(&true)) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn covers(base: &GeneralName<'_>, name: &GeneralName<'_>) -> Result<bool, AccessError> {
    match (base, name) {
        (GeneralName::DNSName(base), GeneralName::DNSName(name)) => {
            let (base, name) = (base.to_ascii_lowercase(), name.to_ascii_lowercase());
            let is_whole_label = |rest: &str| rest.is_empty() || rest.ends_with('.') || base.starts_with('.');
            Ok(base.is_empty() || name.strip_suffix(&base).is_some_and(is_whole_label))
        }
        (GeneralName::IPAddress(base), GeneralName::IPAddress(address)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let mut bytes = address.iter().zip(network).zip(mask);
            Ok(base.len() == 2 * address.len() && bytes.all(|((own, network), mask)| (own ^ network) & mask == 0))
        }
        (GeneralName::DirectoryName(base), GeneralName::DirectoryName(name)) => {
            Ok(canonical(name).starts_with(&canonical(base)))
        }
        _ => Err(unsupported("name constraints other than for host names, addresses and subjects")),
    }
}

/// Whether the key may sign a handshake (`EndEntityChecker`).
pub(super) fn verify_signing(leaf: &X509Certificate<'_>) -> Result<(), AccessError> {
    match leaf.key_usage() {
        Ok(Some(usage)) if !usage.value.digital_signature() => Err(invalid("its key usage lacks digitalSignature")),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Whether the extended key usage and Netscape's type allow this side of a connection (`EndEntityChecker`).
pub(super) fn verify_purpose(leaf: &X509Certificate<'_>, side: Side) -> Result<(), AccessError> {
    for extension in leaf.extensions() {
        match (extension.parsed_extension(), side) {
            (ParsedExtension::NSCertType(it), Side::Server) if !it.ssl_server() => {
                return Err(invalid("its nsCertType lacks server"));
            }
            (ParsedExtension::NSCertType(it), Side::Client) if !it.ssl_client() => {
                return Err(invalid("its nsCertType lacks client, which ssl.client.auth requires of the nodes"));
            }
            _ => {}
        }
    }
    let usage = leaf.extended_key_usage().map_err(|_| unsupported("this form of the extended key usage"))?;
    match (usage.map(|it| it.value).filter(|usage| !usage.any), side) {
        (Some(usage), Side::Server)
            if usage.other.iter().any(|it| SERVER_GATED.contains(&it.to_id_string().as_str())) =>
        {
            Ok(())
        }
        (Some(usage), Side::Server) if !usage.server_auth => Err(invalid("its extended key usage lacks serverAuth")),
        (Some(usage), Side::Client) if !usage.client_auth => {
            Err(invalid("its extended key usage lacks clientAuth, which ssl.client.auth requires of the nodes"))
        }
        _ => Ok(()),
    }
}

/// Whether each certificate is followed by its issuer. Java demands that of a PEM key store.
pub(super) fn is_ordered(chain: &[CertificateDer<'_>]) -> bool {
    let parsed: Vec<_> = chain.iter().map_while(|it| parse(it).ok()).collect();
    let mut pairs = parsed.iter().zip(parsed.iter().skip(1));
    pairs.all(|(one, next)| is_same(one.issuer(), next.subject()) && one.as_raw() != next.as_raw())
}

fn is_same(one: &X509Name<'_>, other: &X509Name<'_>) -> bool {
    one.as_raw() == other.as_raw() || canonical(one) == canonical(other)
}

/// Java compares names without regard to case, repeated spaces and the type of a string.
fn canonical(name: &X509Name<'_>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let part = |part: &AttributeTypeAndValue<'_>| {
        let text = part.as_str().map(|text| text.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase());
        (part.attr_type().as_bytes().to_vec(), text.map_or_else(|_| part.as_slice().to_vec(), String::into_bytes))
    };
    name.iter_attributes().map(part).collect()
}

pub(crate) fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, AccessError> {
    let parsed = X509Certificate::from_der(certificate);
    parsed.map(|(_, certificate)| certificate).map_err(|_| invalid("it is not an X.509 certificate"))
}

pub(super) fn invalid(why: &str) -> AccessError {
    AccessError::InvalidCertificate(why.to_owned())
}

pub(super) fn unsupported(what: &str) -> AccessError {
    AccessError::Unsupported(what.to_owned())
}
