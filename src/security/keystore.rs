//! Reads key stores and trust stores in the formats that Kafka accepts: JKS, PKCS12 and PEM. The content decides, not
//! the name of the file: since Java 9 `keytool` writes PKCS12 into files called `.jks`. `keystore_cache` calls it.
//!
//! JKS has its own parser here, because the available crate allocates memory by lengths that it reads from the file.

use p12_keystore::error::Error as Pkcs12Error;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use thiserror::Error;
use tokio_rustls::rustls::pki_types::pem::{PemObject, SectionKind};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use x509_parser::asn1_rs::{Any, FromDer, OctetString, Sequence, Tag};

use crate::model::Fields;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum KeystoreError {
    #[error("the password is wrong, or the file is damaged")]
    Password,
    #[error("the file is damaged or incomplete")]
    Damaged,
    #[error("the file is not in the format JKS, PKCS12 or PEM")]
    Unknown,
    #[error("the format JCEKS is not supported; convert the store with keytool -importkeystore -deststoretype pkcs12")]
    Jceks,
    #[error("the private key in this PEM file is encrypted, which kafka-node does not support; use a PKCS12 store")]
    EncryptedPem,
    #[error(
        "the store uses scrypt or more than {MOST_ITERATIONS} iterations to derive its keys, which is too slow for kafka-node; export the store again \
         with keytool -importkeystore"
    )]
    Costly,
}

/// The content of a store.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    /// The certificates that Java trusts if this is a trust store.
    pub trusted: Vec<CertificateDer<'static>>,
    /// The first private key.
    pub identity: Option<Identity>,
}

/// A private key and the chain of its certificate, which is first.
#[derive(Debug)]
pub(crate) struct Identity {
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

impl Certificates {
    fn add_identity(&mut self, chain: Vec<CertificateDer<'static>>, key: PrivateKeyDer<'static>) {
        // Java also trusts the certificate of a private key in a trust store.
        self.trusted.extend(chain.first().cloned());
        self.identity.get_or_insert(Identity { chain, key });
    }
}

/// `key_password` is the password of the private key if it differs from that of the store.
pub(crate) fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Certificates, KeystoreError> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] => jks(bytes, password, key_password.or(password).unwrap_or_default()),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(KeystoreError::Jceks),
        [0x30, ..] => pkcs12(bytes, password.unwrap_or_default()),
        _ if bytes.windows(BEGIN.len()).any(|some| some == BEGIN) => pem(bytes),
        _ => Err(KeystoreError::Unknown),
    }
}

const BEGIN: &[u8] = b"-----BEGIN ";

fn pem(bytes: &[u8]) -> Result<Certificates, KeystoreError> {
    let (mut chain, mut key) = (Vec::new(), None);
    for section in <(SectionKind, Vec<u8>)>::pem_slice_iter(bytes) {
        let (kind, content) = section.map_err(|_| KeystoreError::Damaged)?;
        match kind {
            SectionKind::Certificate => chain.push(CertificateDer::from(content)),
            kind => key = key.or(PrivateKeyDer::from_pem(kind, content)),
        }
    }
    let mut certificates = Certificates::default();
    match key {
        Some(key) => certificates.add_identity(chain, key),
        None if String::from_utf8_lossy(bytes).contains("BEGIN ENCRYPTED PRIVATE KEY") => {
            return Err(KeystoreError::EncryptedPem);
        }
        None => certificates.trusted = chain,
    }
    Ok(certificates)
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

fn pkcs12(bytes: &[u8], password: &str) -> Result<Certificates, KeystoreError> {
    if iterations(bytes, 0) > MOST_ITERATIONS {
        return Err(KeystoreError::Costly);
    }
    let store = KeyStore::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Strict).map_err(|error| match error {
        Pkcs12Error::MacError(_) | Pkcs12Error::Pkcs5Error(_) | Pkcs12Error::UnpadError => KeystoreError::Password,
        _ => KeystoreError::Damaged,
    })?;
    let mut certificates = Certificates::default();
    for (_, entry) in store.entries() {
        match entry {
            KeyStoreEntry::Certificate(certificate) => certificates.trusted.push(certificate.as_der().to_vec().into()),
            KeyStoreEntry::PrivateKeyChain(key_chain) => {
                let chain = key_chain.certs().iter().map(|certificate| certificate.as_der().to_vec().into()).collect();
                certificates.add_identity(chain, PrivatePkcs8KeyDer::from(key_chain.key().as_der().to_vec()).into());
            }
            KeyStoreEntry::Secret(_) => {}
        }
    }
    Ok(certificates)
}

/// Entries of a JKS store: a private key with its chain, or a trusted certificate.
const PRIVATE_KEY: i32 = 1;
const TRUSTED: i32 = 2;
/// Java hashes this text between the password and the content of the store.
const WHITENER: &[u8] = b"Mighty Aphrodite";

/// The format is that of `sun.security.provider.JavaKeyStore`. Its last bytes are a hash of password and content.
fn jks(bytes: &[u8], password: Option<&str>, key_password: &str) -> Result<Certificates, KeystoreError> {
    let end = bytes.len().checked_sub(SHA1_OUTPUT_LEN).ok_or(KeystoreError::Damaged)?;
    let (content, digest) = bytes.split_at(end);
    if password.is_some_and(|password| sha1(&[&utf16(password), WHITENER, content]) != digest) {
        return Err(KeystoreError::Password);
    }
    let entries = jks_entries(content).map_err(|_| KeystoreError::Damaged)?;
    let mut certificates = Certificates::default();
    for (key, chain) in entries {
        match key {
            None => certificates.trusted.extend(chain),
            Some(key) => certificates.add_identity(chain, PrivatePkcs8KeyDer::from(unseal(key, key_password)?).into()),
        }
    }
    Ok(certificates)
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
    if sha1(&[&password, &key]) == digest { Ok(key) } else { Err(KeystoreError::Password) }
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
        assert_eq!(read(&[0xce, 0xce, 0xce, 0xce, 0, 0], None, None).err(), Some(KeystoreError::Jceks));
        assert_eq!(read(&[0x30, 0x82, 0xff], None, None).err(), Some(KeystoreError::Damaged));
        let pem = b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nAA==\n-----END ENCRYPTED PRIVATE KEY-----\n";
        assert_eq!(read(pem, None, None).err(), Some(KeystoreError::EncryptedPem));
    }

    #[test]
    fn a_costly_store_is_refused_before_any_key_is_derived() {
        let costly = include_bytes!("../../tests/stores/costly.p12");
        assert_eq!(iterations(costly, 0), 3_000_000);
        assert_eq!(read(costly, Some("changeit"), None).err(), Some(KeystoreError::Costly));
        assert_eq!(read(&[&[0x30, 11, 6, 9], SCRYPT].concat(), None, None).err(), Some(KeystoreError::Costly));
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
            let start: [&[u8]; 3] = [&[0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0], &[0x30], BEGIN];
            let _ = read(&[start[kind], &bytes].concat(), None, None);
            let _ = unseal(&bytes, "changeit");
        }
    }
}
