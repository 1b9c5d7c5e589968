//! Server certificates for clients that are configured with exactly this certificate.

use std::sync::Arc;

use rcgen::CertificateParams;
use rustls::sign::CertifiedKey;
use zeroize::Zeroizing;

use crate::error::TrustError;
use crate::identity::certified_key;
use crate::key::PrivateKey;
use crate::lifetime::{Lifetime, dates};
use crate::pem::read_certificates;
use crate::svid::lifetime_of;

/// A self-signed certificate and its key.
#[derive(Debug, Clone)]
pub struct SelfSigned {
    /// The certificate as PEM, for the clients.
    pub pem: String,
    /// For the server.
    pub key: Arc<CertifiedKey>,
    /// When it is valid.
    pub lifetime: Lifetime,
    private_key: PrivateKey,
}

impl SelfSigned {
    /// Creates a key and a certificate for a DNS name.
    ///
    /// # Errors
    /// If the name is invalid, or the key cannot sign.
    pub fn create(name: &str, lifetime: Lifetime) -> Result<Self, TrustError> {
        let key = PrivateKey::generate()?;
        let mut params = CertificateParams::new([name.to_owned()]).map_err(TrustError::Issue)?;
        (params.not_before, params.not_after) = dates(lifetime)?;
        let certificate = params
            .self_signed(&*key.pair())
            .map_err(TrustError::Issue)?;
        Self::from_pem(&certificate.pem(), &key.to_pem())
    }

    /// Reads a certificate and its key.
    ///
    /// # Errors
    /// If one of them is invalid, or they do not match.
    pub fn from_pem(certificate: &str, key: &str) -> Result<Self, TrustError> {
        let chain = read_certificates(certificate)?;
        let private_key = PrivateKey::from_pem(key)?;
        let lifetime = lifetime_of(chain.first().ok_or(TrustError::NoCertificate)?)
            .map_err(TrustError::Svid)?;
        let key = Arc::new(certified_key(chain, &private_key)?);

        Ok(Self {
            pem: certificate.to_owned(),
            key,
            lifetime,
            private_key,
        })
    }

    /// The private key as PEM.
    pub fn key_pem(&self) -> Zeroizing<String> {
        self.private_key.to_pem()
    }
}
