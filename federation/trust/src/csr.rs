//! Certificate requests (PKCS#10). Only the public key of a request is used. Requested names and
//! extensions are ignored, because the issuer determines the identity.

use federation_model::token::KeyHash;
use rcgen::{CertificateSigningRequestParams, SubjectPublicKeyInfo};
use rustls_pki_types::CertificateSigningRequestDer;
use rustls_pki_types::pem::PemObject;
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509CertificationRequest};

use crate::pem::normalize;

/// Maximum size of a request, in bytes.
pub const MAX_CSR_BYTES: usize = 8 * 1024;

/// An unverified request in DER.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CsrDer(pub Vec<u8>);

/// Why a request was rejected.
#[derive(Debug, thiserror::Error)]
pub enum CsrError {
    #[error("certificate request has {0} bytes, more than {MAX_CSR_BYTES}")]
    TooLong(usize),
    /// Not a PKCS#10 request, or with trailing data.
    #[error("certificate request is malformed")]
    Malformed,
    /// The signature is invalid or uses an unsupported algorithm.
    #[error("certificate request has an invalid signature")]
    Unproven(#[source] rcgen::Error),
    /// The key is neither ECDSA P-256 nor P-384.
    #[error("certificate request has an unsupported key type; use ECDSA P-256 or P-384")]
    KeyKind,
}

/// The public key of a request with a valid signature.
#[derive(Debug, Clone)]
pub struct VerifiedCsr {
    spki: SubjectPublicKeyInfo,
    hash: KeyHash,
}

/// Checks the size, format and signature of a request.
pub fn verify_csr(der: &[u8]) -> Result<VerifiedCsr, CsrError> {
    if der.len() > MAX_CSR_BYTES {
        return Err(CsrError::TooLong(der.len()));
    }
    let Ok(([], request)) = X509CertificationRequest::from_der(der) else {
        return Err(CsrError::Malformed);
    };

    CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(der))
        .map_err(CsrError::Unproven)?;

    // The key type comes from the public key itself, not from the signature algorithm.
    let raw = request.certification_request_info.subject_pki.raw;
    let spki = SubjectPublicKeyInfo::from_der(raw).map_err(CsrError::Unproven)?;
    let kind = rcgen::PublicKeyData::algorithm(&spki);
    if kind != &rcgen::PKCS_ECDSA_P256_SHA256 && kind != &rcgen::PKCS_ECDSA_P384_SHA384 {
        return Err(CsrError::KeyKind);
    }

    Ok(VerifiedCsr {
        spki,
        hash: KeyHash(Sha256::digest(raw).into()),
    })
}

/// Like [`verify_csr`], for a PEM text.
///
/// # Errors
/// See [`verify_csr`].
pub fn verify_csr_pem(text: &str) -> Result<VerifiedCsr, CsrError> {
    let der = CertificateSigningRequestDer::from_pem_slice(normalize(text).as_bytes());
    verify_csr(&der.map_err(|_| CsrError::Malformed)?)
}

impl VerifiedCsr {
    /// SHA-256 of the public key.
    pub fn key_hash(&self) -> KeyHash {
        self.hash
    }

    pub(crate) fn public_key(&self) -> &SubjectPublicKeyInfo {
        &self.spki
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::key::PrivateKey;

    #[test]
    fn valid_request_yields_key_hash() {
        let key = PrivateKey::generate().unwrap();
        let verified = verify_csr(&key.csr().unwrap().0).unwrap();
        assert_eq!(verified.key_hash(), key.public_hash());
    }

    #[test]
    fn request_with_wrong_signature_is_rejected() {
        let mut der = PrivateKey::generate().unwrap().csr().unwrap().0;
        // The signature is at the end of the request.
        let last = der.len() - 1;
        der[last] ^= 1;
        assert!(matches!(
            verify_csr(&der),
            Err(CsrError::Unproven(_) | CsrError::Malformed)
        ));
    }

    #[test]
    fn size_trailing_data_and_key_type_are_checked() {
        assert!(matches!(
            verify_csr(&vec![0x30; MAX_CSR_BYTES + 1]),
            Err(CsrError::TooLong(_))
        ));

        let mut der = PrivateKey::generate().unwrap().csr().unwrap().0;
        der.push(0);
        assert!(matches!(verify_csr(&der), Err(CsrError::Malformed)));

        let ed25519 = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
        let request = rcgen::CertificateParams::default()
            .serialize_request(&ed25519)
            .unwrap();
        assert!(matches!(
            verify_csr(request.der()),
            Err(CsrError::KeyKind | CsrError::Unproven(_))
        ));
    }

    proptest! {
        #[test]
        fn any_bytes_are_an_error_and_not_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..512)) {
            prop_assert!(verify_csr(&bytes).is_err());
        }

        #[test]
        fn a_flipped_byte_never_yields_another_key(at in any::<prop::sample::Index>(), flip in 1u8..) {
            // A few bytes outside of the signed part can change without changing the meaning.
            let key = PrivateKey::generate().unwrap();
            let mut der = key.csr().unwrap().0;
            let at = at.index(der.len());
            der[at] ^= flip;
            if let Ok(verified) = verify_csr(&der) {
                prop_assert_eq!(verified.key_hash(), key.public_hash());
            }
        }
    }
}
