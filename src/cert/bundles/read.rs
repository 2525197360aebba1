//! Reads bundles and PEM files, and compares a certificate with its node. It has effects through `security::file`.

use std::net::IpAddr;
use std::path::Path;

use serde::Serialize;
use tokio_rustls::rustls::pki_types::{PrivateKeyDer, UnixTime};
use x509_parser::extensions::GeneralName;

use crate::config::{Listener, Node};
use crate::model::{date_and_time, without_brackets};
use crate::security::access::AccessError;
use crate::security::chain::{self, Issuers, Trust};
use crate::security::der::{OCTET_STRING, SEQUENCE, encode};
use crate::security::file::read_file;
use crate::security::keystore::{self, Certificates, Identity};
use crate::security::{pem, tls};

use super::{DAY, Der, FILES, KEY_STORE, Result, STORE_PASSWORD, TRUST_STORE, about};

/// A certificate, as `cert show` prints it.
#[derive(Serialize)]
pub(crate) struct Summary {
    /// `None` for an authority.
    pub node: Option<String>,
    pub file: String,
    pub subject: String,
    pub names: Vec<String>,
    pub expires: String,
    pub days_left: i64,
    pub problem: Option<String>,
}

/// The certificate of the node, then the authorities that have issued it or that it trusts.
pub(crate) fn summaries(bundle: &Path, node: &Node, now: UnixTime) -> Result<Vec<Summary>> {
    for file in FILES.map(|name| bundle.join(name)) {
        if read_file(&file)?.is_empty() {
            return Err(about(&file, "the file is empty; run kafka-node cert create, and copy the bundle again"));
        }
    }
    let password = store_password(bundle)?;
    let (own, trusted) = (identity(bundle, &password)?, store(&bundle.join(TRUST_STORE), &password)?.trusted);
    let valid =
        Vec::from_iter(trusted.iter().filter(|it| tls::expiry(it) >= Some(now.as_secs().cast_signed())).cloned());
    let needs_expired = problem(&own, &valid, node, now).is_some();
    let summary = |der: &Der, file: &str| {
        let expires = tls::expiry(der).unwrap_or_default().max(0);
        let days_left = (expires - now.as_secs().cast_signed()).div_euclid(DAY.into());
        Summary {
            node: None,
            file: bundle.join(file).display().to_string(),
            subject: tls::subject(der).unwrap_or_default(),
            names: names_in(der),
            expires: format!("{}Z", date_and_time(expires.cast_unsigned())),
            days_left,
            problem: (days_left < 0 && needs_expired).then(|| "the CA has expired".to_owned()),
        }
    };
    let ended = tls::end(&own.chain, &trusted).and_then(|end| end.authority);
    let problem = problem(&own, &trusted, node, now).map(|problem| match (problem, ended) {
        (AccessError::Expired, Some(authority)) => format!("its CA {authority} has expired"),
        (problem, _) => problem.to_string(),
    });
    let between = issuers(&own.chain, &own.chain[1..]).into_iter().filter(|it| !trusted.contains(it));
    let between: Vec<Summary> =
        between.filter(|it| roots(std::slice::from_ref(it)).is_empty()).map(|it| summary(&it, KEY_STORE)).collect();
    let first = Summary { node: Some(node.name.to_string()), problem, ..summary(&own.chain[0], KEY_STORE) };
    Ok([first].into_iter().chain(between).chain(trusted.iter().map(|it| summary(it, TRUST_STORE))).collect())
}

fn store_password(bundle: &Path) -> Result<String> {
    Ok(String::from_utf8_lossy(&read_file(&bundle.join(STORE_PASSWORD))?).trim().to_owned())
}

/// As [`identity`], with the password that the bundle has.
pub(super) fn own_identity(bundle: &Path) -> Result<Identity> {
    identity(bundle, &store_password(bundle)?)
}

pub(super) fn store(file: &Path, password: &str) -> Result<Certificates> {
    keystore::read(&read_file(file)?, Some(password), None).map_err(|error| about(file, error))
}

/// Its chain is not empty.
pub(super) fn identity(bundle: &Path, password: &str) -> Result<Identity> {
    let file = bundle.join(KEY_STORE);
    let identity = store(&file, password)?.identities.pop().filter(|it| !it.chain.is_empty());
    identity.ok_or_else(|| about(&file, "the store has no private key"))
}

/// Why a peer would reject the certificate. Only the hosts to which peers connect with TLS are required, because
/// another authority may refuse to certify a short name.
pub(super) fn problem(own: &Identity, trusted: &[Der], node: &Node, now: UnixTime) -> Option<AccessError> {
    let trust = Trust { certificates: trusted, issuers: Issuers::Authorities };
    hosts(node, |it| it.between_brokers || it.protocol.ends_with("SSL"))
        .find_map(|host| tls::problems(own, Some(trust), Some(&host), now).into_iter().next())
}

/// The names for a new certificate.
pub(super) fn names_of(node: &Node, more: &[String]) -> Vec<String> {
    sorted(hosts(node, |_| true).chain([node.name.as_str().to_ascii_lowercase()]).chain(more.iter().cloned()))
}

fn hosts(node: &Node, counts: fn(&Listener) -> bool) -> impl Iterator<Item = String> {
    let advertised =
        node.listeners.iter().filter(move |it| !it.is_loopback && counts(it)).map(|it| &it.advertised.host);
    advertised.chain([&node.address]).map(|host| without_brackets(host).trim_matches('.').to_ascii_lowercase())
}

pub(super) fn names_in(der: &Der) -> Vec<String> {
    let Ok(certificate) = chain::parse(der) else { return Vec::new() };
    let names = certificate.subject_alternative_name().ok().flatten();
    sorted(names.iter().flat_map(|it| &it.value.general_names).filter_map(|name| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        GeneralName::IPAddress(bytes) => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string()),
        _ => None,
    }))
}

fn sorted(names: impl Iterator<Item = String>) -> Vec<String> {
    names.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}

/// Never empty.
pub(super) fn pem_certificates(file: &Path) -> Result<Vec<Der>> {
    let all = keystore::read(pem_text(file)?.as_bytes(), None, None).map(|store| store.trusted).ok();
    all.filter(|all| !all.is_empty() && all.iter().all(|it| chain::parse(it).is_ok()))
        .ok_or_else(|| about(file, "expected certificates in the format PEM (-----BEGIN CERTIFICATE-----)"))
}

pub(super) fn pem_key(file: &Path) -> Result<PrivateKeyDer<'static>> {
    let text = pem_text(file)?;
    if text.contains("ENCRYPTED ") || text.contains(",ENCRYPTED") {
        return Err(about(file, "the key is encrypted; decrypt it with openssl pkey -in FILE -out NEW"));
    }
    let key = pem::blocks(&text, "PRIVATE KEY").pop().and_then(|block| PrivateKeyDer::try_from(block.der?).ok());
    key.ok_or_else(|| about(file, "expected a private key in the format PEM (-----BEGIN PRIVATE KEY-----)"))
}

/// `cat` joins two blocks into one line if a file lacks its last line end.
fn pem_text(file: &Path) -> Result<String> {
    Ok(String::from_utf8_lossy(&read_file(file)?).replace("-----BEGIN", "\n-----BEGIN"))
}

/// The certificates may be in any order, and intermediate ones may be among the `authorities`.
pub(super) fn pem_identity(certificate: &Path, key: &Path, authorities: &[Der]) -> Result<Identity> {
    const VERSION_0: &[u8] = &[2, 1, 0];
    let given = pem_certificates(certificate)?;
    let leaf = given.iter().find(|it| chain::parse(it).is_ok_and(|it| !it.is_ca())).unwrap_or(&given[0]);
    let key = match pem_key(key)? {
        key @ PrivateKeyDer::Pkcs8(_) => key,
        // PKCS#8 is a key of PKCS#1 or SEC1 with the name of its algorithm.
        bare => {
            let algorithm = encode(SEQUENCE, &[chain::key_algorithm(&chain::parse(leaf)?).unwrap_or_default()]);
            let wrapped = encode(SEQUENCE, &[VERSION_0, &algorithm, &encode(OCTET_STRING, &[bare.secret_der()])]);
            PrivateKeyDer::Pkcs8(wrapped.into())
        }
    };
    Ok(Identity { chain: unique([leaf].into_iter().chain(&given).chain(authorities)), key })
}

pub(super) fn unique<'a>(all: impl Iterator<Item = &'a Der>) -> Vec<Der> {
    let mut seen = std::collections::BTreeSet::new();
    all.filter(|it| seen.insert(it.to_vec())).cloned().collect()
}

/// Replaces each authority that `given` has with the same subject and key, and a later expiry.
pub(super) fn renewed(trusted: &[Der], given: &[Der]) -> Vec<Der> {
    let owner = |der: &Der| chain::parse(der).ok().map(|it| [it.subject().as_raw(), it.public_key().raw].concat());
    unique(trusted.iter().filter_map(|old| {
        given.iter().chain(trusted).filter(|it| owner(it) == owner(old)).max_by_key(|it| tls::expiry(it))
    }))
}

/// Those of `trusted` that are in `chain`, or have issued one of its certificates or of theirs.
pub(super) fn issuers(chain: &[Der], trusted: &[Der]) -> Vec<Der> {
    let mut found = chain.iter().take(1).cloned().collect::<Vec<Der>>();
    let mut next = 0;
    while let Some(Ok(issuer)) = found.get(next).map(|it| chain::parse(it).map(|it| it.issuer().to_string())) {
        let has_issued = |it: &&Der| chain::parse(it).is_ok_and(|it| it.subject().to_string() == issuer);
        found = unique(found.iter().chain(chain.iter().chain(trusted).filter(has_issued)));
        next += 1;
    }
    found.retain(|it| trusted.contains(it));
    found
}

/// OpenSSL, unlike Java, accepts only a chain that ends at one of these.
pub(super) fn roots(all: &[Der]) -> Vec<Der> {
    all.iter().filter(|it| chain::parse(it).is_ok_and(|it| it.subject() == it.issuer())).cloned().collect()
}
