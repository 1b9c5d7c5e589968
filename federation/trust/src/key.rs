//! Private keys.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair, RsaKeyPair,
};
use federation_model::TrustDomain;
use federation_model::token::KeyHash;
use rcgen::{
    CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_RSA_SHA256,
    PublicKeyData, RsaKeySize,
};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use sha2::{Digest, Sha256};
use zeroize::{Zeroize, Zeroizing};

use crate::ca::KeyKind;
use crate::csr::CsrDer;
use crate::domain_ca::{ca_params, uri};
use crate::error::TrustError;
use crate::lifetime::Lifetime;
use crate::pem::normalize;

/// A private key. Clones share it, and the last one zeroes the memory. `Debug` shows only the hash
/// of the public key.
#[derive(Clone)]
pub struct PrivateKey(Arc<Wiped>);

/// Zeroes the encoded key when dropped. The crypto library does the same with its own copy.
struct Wiped(KeyPair);

impl Drop for Wiped {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

/// Gives rcgen access to the key for signing.
pub(crate) struct Pair(Arc<Wiped>);

impl std::ops::Deref for Pair {
    type Target = KeyPair;

    fn deref(&self) -> &KeyPair {
        &self.0.0
    }
}

impl PrivateKey {
    /// Generates an ECDSA P-256 key.
    pub fn generate() -> Result<Self, TrustError> {
        Self::generate_kind(KeyKind::EcdsaP256)
    }

    /// Generates a key. RSA takes seconds.
    pub fn generate_kind(kind: KeyKind) -> Result<Self, TrustError> {
        let pair = match kind {
            KeyKind::EcdsaP256 => KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256),
            KeyKind::EcdsaP384 => KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384),
            KeyKind::Rsa3072 => KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_3072),
            KeyKind::Rsa4096 => KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_4096),
        };
        pair.map(Self::of).map_err(TrustError::Key)
    }

    /// Reads the first private key of a PEM text: PKCS#8, SEC1 or PKCS#1. Other sections, such as
    /// OpenSSL's curve parameters, are ignored.
    ///
    /// # Errors
    /// When there is no key, or it is encrypted.
    pub fn from_pem(pem: &str) -> Result<Self, TrustError> {
        if pem.contains("-----BEGIN ENCRYPTED PRIVATE KEY")
            || pem.contains("Proc-Type: 4,ENCRYPTED")
        {
            return Err(TrustError::Encrypted);
        }

        let der = PrivateKeyDer::from_pem_slice(normalize(pem).as_bytes())
            .map_err(|_| TrustError::NoKey)?;
        KeyPair::try_from(&pkcs8(&der)?)
            .map(Self::of)
            .map_err(TrustError::Key)
    }

    /// Checks that the key matches `certificate`.
    ///
    /// # Errors
    /// When it does not match.
    pub fn matches_certificate(
        &self,
        certificate: &CertificateDer<'static>,
    ) -> Result<(), TrustError> {
        crate::identity::certified_key(vec![certificate.clone()], self).map(drop)
    }

    fn of(pair: KeyPair) -> Self {
        Self(Arc::new(Wiped(pair)))
    }

    /// The key as PEM, zeroed when dropped. Write it only to files with mode 0600.
    pub fn to_pem(&self) -> Zeroizing<String> {
        Zeroizing::new(self.0.0.serialize_pem())
    }

    /// Creates a certificate request. It contains no name, because the issuer determines the
    /// identity.
    pub fn csr(&self) -> Result<CsrDer, TrustError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        let request = params
            .serialize_request(&self.0.0)
            .map_err(TrustError::Issue)?;
        Ok(CsrDer(request.der().to_vec()))
    }

    /// Creates a PEM request for a CA certificate of `domain`. It contains all required extensions,
    /// for CAs that copy them.
    ///
    /// # Errors
    /// When the request cannot be signed.
    pub fn ca_request(&self, domain: &TrustDomain) -> Result<String, TrustError> {
        let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::ZERO);
        let mut params = ca_params("Isthmus CA", self.public_hash(), lifetime, 0)?;

        // The signing CA assigns the serial number.
        params.serial_number = None;
        params.subject_alt_names = vec![uri(format!("spiffe://{domain}"))?];

        let request = params
            .serialize_request(&self.0.0)
            .and_then(|request| request.pem());
        request.map_err(TrustError::Issue)
    }

    /// SHA-256 of the public key (SubjectPublicKeyInfo, DER).
    pub fn public_hash(&self) -> KeyHash {
        KeyHash(Sha256::digest(self.0.0.subject_public_key_info()).into())
    }

    pub(crate) fn pair(&self) -> Pair {
        Pair(Arc::clone(&self.0))
    }

    pub(crate) fn to_der(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.0.0.serialize_der()))
    }
}

/// Converts a key to PKCS#8, the only format that this crate stores.
fn pkcs8(key: &PrivateKeyDer<'_>) -> Result<PrivatePkcs8KeyDer<'static>, TrustError> {
    let written: Vec<u8> = match key {
        PrivateKeyDer::Pkcs8(key) => key.secret_pkcs8_der().to_vec(),
        PrivateKeyDer::Sec1(key) => {
            let curves = [
                &ECDSA_P256_SHA256_ASN1_SIGNING,
                &ECDSA_P384_SHA384_ASN1_SIGNING,
            ];

            let pair = curves.into_iter().find_map(|curve| {
                EcdsaKeyPair::from_private_key_der(curve, key.secret_sec1_der()).ok()
            });
            let written = pair
                .and_then(|pair| pair.to_pkcs8v1().ok())
                .ok_or(TrustError::NoKey)?;
            written.as_ref().to_vec()
        }
        PrivateKeyDer::Pkcs1(key) => {
            let pair =
                RsaKeyPair::from_der(key.secret_pkcs1_der()).map_err(|_| TrustError::NoKey)?;
            let written: Pkcs8V1Der<'_> = pair.as_der().map_err(|_| TrustError::NoKey)?;
            written.as_ref().to_vec()
        }
        _ => return Err(TrustError::NoKey),
    };

    Ok(written.into())
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let KeyHash(hash) = self.public_hash();
        write!(f, "PrivateKey(public sha256 {})", hex::encode(hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_round_trips_through_pem_and_debug_hides_it() {
        let key = PrivateKey::generate().unwrap();
        let pem = key.to_pem();
        let again = PrivateKey::from_pem(&pem).unwrap();
        assert_eq!(key.public_hash(), again.public_hash());
        let shown = format!("{key:?}");
        let body = pem.lines().nth(1).unwrap();
        assert!(!shown.contains(body), "{shown}");
        assert!(shown.len() < 100, "{shown}");
    }

    #[test]
    fn key_errors_do_not_contain_key() {
        let text = "-----BEGIN PRIVATE KEY-----\nc2VjcmV0c2VjcmV0\n-----END PRIVATE KEY-----\n";
        for text in [text, "", "secretsecret"] {
            let error = PrivateKey::from_pem(text).unwrap_err();
            assert!(!format!("{error:?} {error}").contains("secretsecret"));
        }
    }
}
