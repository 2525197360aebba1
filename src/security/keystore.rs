//! Reads key stores and trust stores in the formats that Kafka accepts: JKS, PKCS12 and PEM. The content decides, not
//! the name of the file: since Java 9 `keytool` writes PKCS12 into files called `.jks`. `keystore_cache` calls it.
//!
//! JKS has its own parser here, because the available crate allocates memory by lengths that it reads from the file.

use memchr::memmem;
use p12_keystore::error::Error as Pkcs12Error;
use p12_keystore::{CertificateBag, Pkcs12Archive, PrivateKeyBag};
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use thiserror::Error;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromDer, OctetString, Sequence, Tag};
use x509_parser::certificate::X509Certificate;

use crate::model::Fields;

use super::access::AccessError;
use super::der::{self, EXPLICIT, OCTET_STRING, SEQUENCE, encode};
use super::{chain, pem};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum KeystoreError {
    #[error("the password is wrong, or the file is damaged")]
    Password,
    #[error(
        "the password of the private key is wrong; correct ssl.key.password, or remove it if the key has no password of its own"
    )]
    KeyPassword,
    #[error("the file is damaged or incomplete")]
    Damaged,
    #[error("the file is not in the format JKS, PKCS12 or PEM")]
    Unknown,
    #[error("Kafka reads a PEM key only in the format PKCS#8; convert it with openssl pkcs8 -topk8 -nocrypt")]
    NotPkcs8,
    #[error("Kafka refuses a PEM key store with several private keys; remove all but one")]
    SeveralKeys,
    #[error("Java ignores a private key that is not encrypted in a PKCS12 store; export it without -keypbe NONE")]
    PlainKey,
    /// What Java may be able to read.
    #[error("{0}")]
    Unsupported(&'static str),
}

const CIPHER: KeystoreError = KeystoreError::Unsupported("the cipher or encoding");
const COSTLY: KeystoreError = KeystoreError::Unsupported("scrypt or more than 2 million iterations");
const JCEKS_KEYS: KeystoreError = KeystoreError::Unsupported("the keys of the format JCEKS");

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Format {
    #[default]
    Jks,
    Jceks,
    Pkcs12,
    Pem,
}

/// The content of a store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Certificates {
    pub format: Format,
    /// The certificates that Java trusts if this is a trust store. That includes the certificate of a private key.
    pub trusted: Vec<CertificateDer<'static>>,
    /// The private keys that kafka-node can read, even if Kafka cannot.
    pub identities: Vec<Identity>,
    /// Why Kafka or kafka-node cannot read a private key. It does not matter in a trust store.
    pub key_problem: Option<KeystoreError>,
}

/// A private key and the chain of its certificate, which is first.
#[derive(Debug)]
pub(crate) struct Identity {
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

impl Clone for Identity {
    fn clone(&self) -> Identity {
        Identity { chain: self.chain.clone(), key: self.key.clone_key() }
    }
}

impl Identity {
    /// Whether the certificate itself is `trusted`. Java then checks neither its dates nor its purposes
    /// (`Validator.validate`).
    pub(crate) fn is_pinned(&self, trusted: &[CertificateDer<'static>]) -> bool {
        self.chain.first().is_some_and(|leaf| trusted.contains(leaf))
    }

    pub(super) fn leaf(&self) -> Result<X509Certificate<'_>, AccessError> {
        chain::parse(self.chain.first().ok_or_else(|| chain::invalid("the private key has no certificate"))?)
    }
}

/// `key_password` is the password of the private key if it differs from that of the store.
pub(crate) fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Certificates, KeystoreError> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] => jks(bytes, Format::Jks, password, key_password),
        [0xce, 0xce, 0xce, 0xce, ..] => jks(bytes, Format::Jceks, password, key_password),
        [SEQUENCE, 0x80..=0x84, ..] => pkcs12(bytes, password, key_password),
        _ if contains(bytes, pem::BEGIN.as_bytes()) => pem_store(&String::from_utf8_lossy(bytes), key_password),
        [SEQUENCE, ..] => pkcs12(bytes, password, key_password),
        _ => Err(KeystoreError::Unknown),
    }
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    memmem::find(bytes, part).is_some()
}

fn pem_store(text: &str, key_password: Option<&str>) -> Result<Certificates, KeystoreError> {
    let mut store = Certificates { format: Format::Pem, ..Certificates::default() };
    for block in pem::blocks(text, "CERTIFICATE") {
        let bytes = block.der.ok_or(KeystoreError::Damaged)?;
        // `openssl x509 -trustout` appends its own data.
        let certificate = der::values(&bytes).next().map_or(&bytes[..], |value| value.whole);
        store.trusted.push(certificate.to_vec().into());
    }
    let keys = pem::blocks(text, "PRIVATE KEY");
    let Some(block) = keys.first().filter(|_| !store.trusted.is_empty()) else { return Ok(store) };
    let (key, problem) = match (block.label.as_str(), block.der.clone()) {
        (_, None) => (None, Some(KeystoreError::Damaged)),
        ("ENCRYPTED PRIVATE KEY", Some(sealed)) => match decrypt_pkcs8(&sealed, key_password) {
            Ok(key) => (Some(key), None),
            Err(problem) => (None, Some(problem)),
        },
        (_, Some(bytes)) => match PrivateKeyDer::try_from(bytes).ok() {
            // With a password Kafka expects an encrypted key.
            key @ Some(PrivateKeyDer::Pkcs8(_)) => (key, key_password.map(|_| KeystoreError::KeyPassword)),
            key => (key, Some(KeystoreError::NotPkcs8)),
        },
    };
    store.identities.extend(key.map(|key| Identity { chain: store.trusted.clone(), key }));
    store.key_problem = if keys.len() > 1 { Some(KeystoreError::SeveralKeys) } else { problem };
    Ok(store)
}

/// An encrypted PKCS#8 key is the same as a key in a PKCS12 store, so it is read as one.
fn decrypt_pkcs8(sealed: &[u8], password: Option<&str>) -> Result<PrivateKeyDer<'static>, KeystoreError> {
    if iterations(sealed, 0) > MOST_ITERATIONS {
        return Err(COSTLY);
    }
    let bag = encode(SEQUENCE, &[ENCRYPTED_KEY_BAG, &encode(EXPLICIT, &[sealed])]);
    let archive = open_part(&plain_part(&bag), password.ok_or(KeystoreError::KeyPassword)?);
    let archive =
        archive.map_err(|error| if is_wrong_password(&error) { KeystoreError::KeyPassword } else { CIPHER })?;
    archive.keys.first().map(private_key).ok_or(KeystoreError::Damaged)
}

/// The limit for all key derivations of a store together. Java uses at most 200,000 for a store with one key. The crate
/// limits each derivation, but not their number.
const MOST_ITERATIONS: u64 = 2_000_000;
/// The object identifier of scrypt, which Java cannot read, and for which the crate would allocate up to 1 GiB.
const SCRYPT: &[u8] = &[0x2b, 6, 1, 4, 1, 0xda, 0x47, 4, 11];
/// The parameters for a secret key are about 20 levels deep.
const DEEPEST: u32 = 32;

/// The iterations that the unencrypted parts of a store demand. Every scheme writes their number directly after its
/// salt.
fn iterations(mut der: &[u8], depth: u32) -> u64 {
    let (mut sum, mut after_salt) = (0_u64, false);
    while let Ok((rest, value)) = Any::from_der(der) {
        sum = sum.saturating_add(match value.tag() {
            Tag::Oid if value.data == SCRYPT => u64::MAX,
            Tag::Integer if after_salt => value.as_u32().map_or(0, u64::from),
            // An octet string that does not contain a sequence is a salt, or is encrypted.
            Tag::OctetString if depth < DEEPEST && value.data.first() == Some(&0x30) => {
                iterations(value.data, depth + 1)
            }
            _ if depth < DEEPEST && value.header.is_constructed() => iterations(value.data, depth + 1),
            _ => 0,
        });
        (der, after_salt) = (rest, value.tag() == Tag::OctetString);
    }
    sum
}

/// Object identifiers of PKCS12, with tag and length.
const DATA: &[u8] = &[6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1];
const PLAIN_KEY_BAG: &[u8] = &[6, 11, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1, 1];
const ENCRYPTED_KEY_BAG: &[u8] = &[6, 11, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1, 2];

fn pkcs12(bytes: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<Certificates, KeystoreError> {
    if iterations(bytes, 0) > MOST_ITERATIONS {
        return Err(COSTLY);
    }
    // The crate verifies the MAC first. After a failed decryption the store is therefore known to be intact.
    let (archive, key_problem) = match Pkcs12Archive::from_pkcs12(bytes, password.unwrap_or_default()) {
        Ok(archive) if contains(bytes, PLAIN_KEY_BAG) && archive.keys.len() == 1 => {
            (archive, Some(KeystoreError::PlainKey))
        }
        Ok(archive) => {
            let is_stale = key_password.is_some() && key_password != password && !archive.keys.is_empty();
            (archive, is_stale.then_some(KeystoreError::KeyPassword))
        }
        Err(Pkcs12Error::MacError(_)) if password.is_some() => return Err(KeystoreError::Password),
        Err(error) if matches!(error, Pkcs12Error::MacError(_)) || is_wrong_password(&error) => {
            open_parts(bytes, password, key_password)?
        }
        // Java also reads BER, whose lengths can be indefinite.
        Err(_) if parts(bytes).is_some() || bytes.get(1) == Some(&0x80) => return Err(CIPHER),
        Err(_) => return Err(KeystoreError::Damaged),
    };
    let mut store = Certificates { format: Format::Pkcs12, key_problem, ..Certificates::default() };
    let has_key = !archive.keys.is_empty() || key_problem.is_some();
    let trusted = archive.certs.iter().filter(|it| it.trusted || has_key && it.local_key_id.is_some());
    store.trusted.extend(trusted.map(|it| it.cert.as_der().to_vec().into()));
    store.identities.extend(archive.keys.iter().filter_map(|key| identity(key, &archive.certs)));
    Ok(store)
}

/// Opens the parts of a store one by one, because the crate knows only one password. The keys can have their own.
/// Without a password Java skips the MAC and the encrypted parts.
fn open_parts(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<(Pkcs12Archive, Option<KeystoreError>), KeystoreError> {
    let (mut archive, mut key_problem) = (Pkcs12Archive::default(), None);
    for part in der::values(parts(bytes).ok_or(KeystoreError::Damaged)?) {
        let has_keys = contains(part.whole, ENCRYPTED_KEY_BAG);
        match open_part(part.whole, key_password.filter(|_| has_keys).or(password).unwrap_or_default()) {
            Ok(opened) => {
                archive.keys.extend(opened.keys);
                archive.certs.extend(opened.certs);
            }
            Err(error) if has_keys => {
                key_problem = Some(if is_wrong_password(&error) { KeystoreError::KeyPassword } else { CIPHER });
            }
            Err(_) if password.is_none() => {}
            Err(_) => return Err(KeystoreError::Password),
        }
    }
    if archive.certs.is_empty() { Err(KeystoreError::Password) } else { Ok((archive, key_problem)) }
}

/// The list of `ContentInfo` in a PKCS12 store.
fn parts(store: &[u8]) -> Option<&[u8]> {
    der::at(store, &[0, 1, 1, 0, 0])
}

/// Opens one `ContentInfo` as a store without a MAC.
fn open_part(part: &[u8], password: &str) -> Result<Pkcs12Archive, Pkcs12Error> {
    const VERSION_3: &[u8] = &[2, 1, 3];
    Pkcs12Archive::from_pkcs12(&encode(SEQUENCE, &[VERSION_3, &plain_part(part)]), password)
}

/// An unencrypted `ContentInfo` with a list of one value.
fn plain_part(value: &[u8]) -> Vec<u8> {
    encode(SEQUENCE, &[DATA, &encode(EXPLICIT, &[&encode(OCTET_STRING, &[&encode(SEQUENCE, &[value])])])])
}

fn is_wrong_password(error: &Pkcs12Error) -> bool {
    match error {
        Pkcs12Error::Pkcs5Error(text) => !text.contains("supported"),
        error => matches!(error, Pkcs12Error::UnpadError | Pkcs12Error::InvalidPrivateKey),
    }
}

/// A key with its certificate and the intermediate authorities. A peer that trusts the root has it already.
fn identity(key: &PrivateKeyBag, all: &[CertificateBag]) -> Option<Identity> {
    let leaf = match &key.local_key_id {
        Some(id) => all.iter().find(|it| it.local_key_id.as_ref() == Some(&id.0)),
        None => all.iter().find(|it| it.friendly_name == key.friendly_name),
    };
    let (mut chain, mut done) = (vec![&leaf?.cert], 0);
    while let Some(issuer) = chain.get(done).copied().map(|it| it.issuer()) {
        for other in all.iter().map(|it| &it.cert).filter(|it| it.subject() == issuer && it.issuer() != issuer) {
            if !chain.contains(&other) {
                chain.push(other);
            }
        }
        done += 1;
    }
    Some(Identity { chain: chain.iter().map(|it| it.as_der().to_vec().into()).collect(), key: private_key(key) })
}

fn private_key(bag: &PrivateKeyBag) -> PrivateKeyDer<'static> {
    PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())
}

/// Entries of a JKS store: a private key with its chain, or a trusted certificate.
const PRIVATE_KEY: i32 = 1;
const TRUSTED: i32 = 2;
/// Java hashes this text between the password and the content of the store.
const WHITENER: &[u8] = b"Mighty Aphrodite";

/// The format is that of `sun.security.provider.JavaKeyStore`. Its last bytes are a hash of password and content. JCEKS
/// differs in the cipher of its keys, and can also have secret keys.
fn jks(
    bytes: &[u8],
    format: Format,
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Certificates, KeystoreError> {
    let end = bytes.len().checked_sub(SHA1_OUTPUT_LEN).ok_or(KeystoreError::Damaged)?;
    let (content, digest) = bytes.split_at(end);
    if password.is_some_and(|password| sha1(&[&utf16(password), WHITENER, content]) != digest) {
        return Err(KeystoreError::Password);
    }
    let is_jks = format == Format::Jks;
    let entries = jks_entries(content).map_err(|_| if is_jks { KeystoreError::Damaged } else { JCEKS_KEYS })?;
    let mut store = Certificates { format, ..Certificates::default() };
    let key_password = key_password.or(password).unwrap_or_default();
    for (key, chain) in entries {
        store.trusted.extend(chain.first().cloned());
        match key.map(|key| if is_jks { unseal(key, key_password) } else { Err(JCEKS_KEYS) }) {
            Some(Ok(key)) => store.identities.push(Identity { chain, key: PrivateKeyDer::Pkcs8(key.into()) }),
            Some(Err(problem)) => store.key_problem = Some(problem),
            None => {}
        }
    }
    Ok(store)
}

/// Encrypted private keys with their chains; trusted certificates have no key.
type Entries<'a> = Vec<(Option<&'a [u8]>, Vec<CertificateDer<'static>>)>;

fn jks_entries(content: &[u8]) -> Result<Entries<'_>, String> {
    let mut fields = Fields::new(content);
    fields.int("the magic number")?;
    let version = fields.int("the version")?;
    let bytes = |fields: &mut Fields<'_>| fields.count("a length").map(i32::cast_unsigned);
    let certificate = |fields: &mut Fields<'_>| {
        if version > 1 {
            fields.text("the type of a certificate")?;
        }
        let length = bytes(fields)?;
        fields.bytes(length, "a certificate").map(|it| CertificateDer::from(it.to_vec()))
    };
    let mut entries = Entries::new();
    for _ in 0..fields.count("the list of entries")? {
        let kind = fields.int("the type of an entry")?;
        fields.text("an alias")?;
        fields.long("the time of creation")?;
        match kind {
            PRIVATE_KEY => {
                let length = bytes(&mut fields)?;
                let (key, mut chain) = (fields.bytes(length, "a private key")?, Vec::new());
                for _ in 0..fields.count("a chain")? {
                    chain.push(certificate(&mut fields)?);
                }
                entries.push((Some(key), chain));
            }
            TRUSTED => entries.push((None, vec![certificate(&mut fields)?])),
            kind => return Err(format!("an entry of the unknown type {kind}")),
        }
    }
    fields.end()?;
    Ok(entries)
}

/// Decrypts a private key as `sun.security.provider.KeyProtector` does: a salt, then the key combined with a chain of
/// hashes, then a hash of the key.
fn unseal(sealed: &[u8], password: &str) -> Result<Vec<u8>, KeystoreError> {
    let damaged = |_| KeystoreError::Damaged;
    let (_, outer) = Sequence::from_der(sealed).map_err(damaged)?;
    let (rest, _algorithm) = Any::from_der(&outer.content).map_err(damaged)?;
    let (_, content) = OctetString::from_der(rest).map_err(damaged)?;
    let (salt, rest) = content.as_ref().split_at_checked(SHA1_OUTPUT_LEN).ok_or(KeystoreError::Damaged)?;
    let end = rest.len().checked_sub(SHA1_OUTPUT_LEN).ok_or(KeystoreError::Damaged)?;
    let ((sealed, digest), password) = (rest.split_at(end), utf16(password));
    let (mut key, mut hash) = (Vec::with_capacity(sealed.len()), salt.to_vec());
    for part in sealed.chunks(SHA1_OUTPUT_LEN) {
        hash = sha1(&[&password, &hash]);
        key.extend(part.iter().zip(&hash).map(|(sealed, mask)| sealed ^ mask));
    }
    if sha1(&[&password, &key]) == digest { Ok(key) } else { Err(KeystoreError::KeyPassword) }
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().to_vec()
}

/// Java hashes the characters of a password as big-endian pairs of bytes.
fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_format_is_recognised_by_its_first_bytes() {
        assert_eq!(read(b"keystore", None, None).err(), Some(KeystoreError::Unknown));
        assert_eq!(read(&[0xce; 40], None, None).err(), Some(JCEKS_KEYS));
        assert_eq!(read(&[0x30, 0x82, 0xff], None, None).err(), Some(KeystoreError::Damaged));
    }

    #[test]
    fn a_costly_store_is_refused_before_any_key_is_derived() {
        let costly = include_bytes!("../../tests/stores/costly.p12");
        assert_eq!(iterations(costly, 0), 3_000_000);
        assert_eq!(read(costly, Some("changeit"), None).err(), Some(COSTLY));
        assert_eq!(read(&[&[0x30, 11, 6, 9], SCRYPT].concat(), None, None).err(), Some(COSTLY));
    }

    #[test]
    fn a_length_in_a_jks_store_allocates_nothing() {
        let entry =
            [&TRUSTED.to_be_bytes()[..], &[0, 1, b'a'], &[0; 8], &[0, 1, b'X'], &i32::MAX.to_be_bytes()].concat();
        let store = [&[0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2, 0x7f, 0xff, 0xff, 0xff], &entry[..], &[0; 20]].concat();
        assert_eq!(read(&store, None, None).err(), Some(KeystoreError::Damaged));
        assert_eq!(read(&store, Some("changeit"), None).err(), Some(KeystoreError::Password));
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(kind in 0_usize..3, bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let start: [&[u8]; 3] = [&[0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0], &[0x30], b"-----BEGIN "];
            let _ = read(&[start[kind], &bytes].concat(), None, None);
            let _ = unseal(&bytes, "changeit");
        }
    }
}
