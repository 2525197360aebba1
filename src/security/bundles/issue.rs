//! Makes keys, certificates, passwords and PKCS12 stores. Its random numbers come from the kernel, through `ring`.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use p12_keystore::{
    Certificate, EncryptionAlgorithm, KeyStore, KeyStoreEntry, MacAlgorithm, PrivateKey, PrivateKeyChain,
};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use ring::rand::{SystemRandom, generate};
use tokio_rustls::rustls::pki_types::{PrivateKeyDer, UnixTime};

use crate::security::keystore::Identity;

use super::{CertError, DAY, Der, Result};

/// The beginning of the common name.
pub(super) const AUTHORITY_NAME: &str = "kafka-node authority";
pub(super) const AUTHORITY_DAYS: u32 = 3650;

/// An authority whose key is at hand. Its subject follows from the key, so all of its certificates are interchangeable.
pub(super) struct Signer(KeyPair);

impl Signer {
    pub fn generate() -> Result<Signer> {
        Ok(Signer(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?))
    }

    pub fn from_key(pkcs8: &[u8]) -> Option<Signer> {
        KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8.into(), &PKCS_ECDSA_P256_SHA256).ok().map(Signer)
    }

    pub fn key_pem(&self) -> String {
        pem("PRIVATE KEY", self.0.serialized_der())
    }

    pub fn name(&self) -> String {
        format!("{AUTHORITY_NAME} {}", hex(&self.0.public_key_raw()[1..7]))
    }

    pub fn own_certificate(&self, now: UnixTime) -> Result<Der> {
        Ok(self.own_params(now)?.self_signed(&self.0)?.into())
    }

    /// A new key, with a certificate for servers and clients.
    pub fn issue(&self, node: &str, names: &[String], now: UnixTime, days: u32) -> Result<Identity> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut leaf = params(node, names, now, days)?;
        leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        leaf.use_authority_key_identifier_extension = true;
        let certificate = leaf.signed_by(&key, &Issuer::from_params(&self.own_params(now)?, &self.0))?;
        Ok(Identity { chain: vec![certificate.into()], key: PrivateKeyDer::Pkcs8(key.serialize_der().into()) })
    }

    fn own_params(&self, now: UnixTime) -> Result<CertificateParams> {
        let mut own = params(&self.name(), &[], now, AUTHORITY_DAYS)?;
        own.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        own.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(own)
    }
}

fn params(common_name: &str, names: &[String], now: UnixTime, days: u32) -> Result<CertificateParams> {
    let (now, day) = (date_time_ymd(1970, 1, 1) + Duration::from_secs(now.as_secs()), Duration::from_secs(DAY.into()));
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.serial_number = Some(random()?.to_vec().into());
    // A day covers a clock that is behind, and one that was set in the wrong time zone.
    (params.not_before, params.not_after) = (now - day, now + day * days);
    Ok(params)
}

/// It needs no quoting in a JAAS file or a properties file.
pub(super) fn password() -> Result<String> {
    Ok(hex(&random()?))
}

fn random() -> Result<[u8; 16]> {
    let random = generate(&SystemRandom::new()).map_err(|_| CertError::Refused("cannot get random numbers".into()))?;
    Ok(random.expose())
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(super) fn pem(label: &str, der: &[u8]) -> String {
    let lines: Vec<String> = der.chunks(48).map(|line| BASE64_STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

pub(super) fn key_store(identity: &Identity, password: &str) -> Result<Vec<u8>> {
    let chain = identity.chain.iter().map(|it| Ok(Certificate::from_der(it)?)).collect::<Result<Vec<_>>>()?;
    let entry = PrivateKeyChain::new(b"node".to_vec(), PrivateKey::from_der(identity.key.secret_der())?, chain);
    let mut store = KeyStore::new();
    store.add_entry("node", KeyStoreEntry::PrivateKeyChain(entry));
    seal(&store, password)
}

pub(crate) fn trust_store(trusted: &[Der], password: &str) -> Result<Vec<u8>> {
    let mut store = KeyStore::new();
    for (index, der) in trusted.iter().enumerate() {
        store.add_entry(&format!("authority-{index:04}"), KeyStoreEntry::Certificate(Certificate::from_der(der)?));
    }
    seal(&store, password)
}

/// Java reads AES in PKCS12 only since 8u301 and 11.0.12. The mode of the file protects the key, not the cipher: the
/// password is in the same directory.
fn seal(store: &KeyStore, password: &str) -> Result<Vec<u8>> {
    let writer = store.writer(password).encryption_algorithm(EncryptionAlgorithm::PbeWithShaAnd3KeyTripleDesCbc);
    Ok(writer.encryption_iterations(2048).mac_algorithm(MacAlgorithm::HmacSha1).mac_iterations(2048).write()?)
}
