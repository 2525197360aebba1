//! Caches for `connector` the key stores and trust stores that this process has decrypted. PKCS12 derives its keys with
//! thousands of hashes, and one safety check uses up to five connectors with the same stores. The bytes and passwords
//! identify a store, so an entry is never outdated.

use std::sync::{Mutex, PoisonError};

use super::access::StoreSettings;
use super::keystore::{self, Certificates, KeystoreError};

/// A key store and a trust store for the broker, and for the controller.
const KEPT: usize = 4;

static DECRYPTED: Mutex<Vec<(StoreSettings, Vec<u8>, Certificates)>> = Mutex::new(Vec::new());

/// The content of the store with these bytes. Blocks while another thread decrypts a store, which is usually the same
/// one.
pub(crate) fn read(settings: &StoreSettings, bytes: Vec<u8>) -> Result<Certificates, KeystoreError> {
    let mut cache = DECRYPTED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((.., content)) =
        cache.iter().find(|(cached_settings, cached_bytes, _)| cached_settings == settings && *cached_bytes == bytes)
    {
        return Ok(content.clone());
    }
    let content = keystore::read(&bytes, settings.password.as_deref(), settings.key_password.as_deref())?;
    cache.retain(|(cached_settings, ..)| cached_settings != settings);
    cache.insert(0, (settings.clone(), bytes, content.clone()));
    cache.truncate(KEPT);
    Ok(content)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::access::StoreContent;

    #[test]
    fn a_store_with_other_bytes_is_read_again() {
        let settings = StoreSettings { content: StoreContent::File("/a".into()), password: None, key_password: None };
        for (base64, expected) in [("AQ==", 1), ("AQ==", 1), ("Ag==", 2)] {
            let pem = format!("-----BEGIN CERTIFICATE-----\n{base64}\n-----END CERTIFICATE-----\n");
            assert_eq!(read(&settings, pem.into_bytes()).expect("a store").trusted[0].as_ref(), [expected]);
        }
        assert_eq!(read(&settings, b"damaged".to_vec()).err(), Some(KeystoreError::Unknown));
    }
}
