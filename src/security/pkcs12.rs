//! Makes PKCS12 stores that every Java reads. `keystore` reads stores.

use p12_keystore::{
    Certificate, EncryptionAlgorithm, KeyStore, KeyStoreEntry, MacAlgorithm, PrivateKey, PrivateKeyChain,
};
use thiserror::Error;
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::keystore::Identity;

#[derive(Debug, Error)]
#[error("cannot make a PKCS12 store: {0}")]
pub(crate) struct Pkcs12Error(#[from] p12_keystore::error::Error);

pub(crate) fn key_store(identity: &Identity, password: &str) -> Result<Vec<u8>, Pkcs12Error> {
    let chain = identity.chain.iter().map(|it| Certificate::from_der(it)).collect::<Result<Vec<_>, _>>()?;
    let entry = PrivateKeyChain::new(b"node".to_vec(), PrivateKey::from_der(identity.key.secret_der())?, chain);
    let mut store = KeyStore::new();
    store.add_entry("node", KeyStoreEntry::PrivateKeyChain(entry));
    seal(&store, password)
}

pub(crate) fn trust_store(trusted: &[CertificateDer<'_>], password: &str) -> Result<Vec<u8>, Pkcs12Error> {
    let mut store = KeyStore::new();
    for (index, der) in trusted.iter().enumerate() {
        store.add_entry(&format!("authority-{index:04}"), KeyStoreEntry::Certificate(Certificate::from_der(der)?));
    }
    seal(&store, password)
}

/// Java reads AES in PKCS12 only since 8u301 and 11.0.12. The mode of the file protects the key, not the cipher: the
/// password is in the same directory.
fn seal(store: &KeyStore, password: &str) -> Result<Vec<u8>, Pkcs12Error> {
    let writer = store.writer(password).encryption_algorithm(EncryptionAlgorithm::PbeWithShaAnd3KeyTripleDesCbc);
    Ok(writer.encryption_iterations(2048).mac_algorithm(MacAlgorithm::HmacSha1).mac_iterations(2048).write()?)
}
