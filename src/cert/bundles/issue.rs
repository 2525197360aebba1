//! Makes keys, certificates and passwords. Its random numbers come from the kernel, through `ring`.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use ring::rand::{SystemRandom, generate};
use tokio_rustls::rustls::pki_types::{PrivateKeyDer, UnixTime};

use crate::security::holders::AUTHORITY_NAME;
use crate::security::keystore::Identity;
use crate::security::pem;

use super::{CertError, DAY, Der, Result};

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
        pem::encode("PRIVATE KEY", self.0.serialized_der())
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
