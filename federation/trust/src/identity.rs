//! A certificate chain with its private key.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use federation_model::SpiffeId;
use rustls::sign::CertifiedKey;
use rustls_pki_types::CertificateDer;
use zeroize::Zeroizing;

use crate::error::TrustError;
use crate::key::PrivateKey;
use crate::lifetime::{Lifetime, system_time};
use crate::pem;
use crate::svid::Svid;
use crate::verify;

mod shared;

pub use shared::SharedIdentity;

/// Our certificate chain, leaf first, and its key. The leaf follows the X509-SVID rules.
/// [`Identity::verify`] checks the chain against bundles.
#[derive(Clone)]
pub struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKey,
    id: SpiffeId,
    lifetime: Lifetime,
    certified: Arc<CertifiedKey>,
}

impl Identity {
    /// Combines a chain and its key.
    ///
    /// # Errors
    /// If the leaf violates the X509-SVID rules or does not match the key.
    pub fn new(chain: Vec<CertificateDer<'static>>, key: &PrivateKey) -> Result<Self, TrustError> {
        let leaf = chain.first().ok_or(TrustError::NoCertificate)?;
        let Svid { id, lifetime, .. } = Svid::parse(leaf).map_err(TrustError::Svid)?;
        let certified = Arc::new(certified_key(chain.clone(), key)?);

        Ok(Self {
            chain,
            key: key.clone(),
            id,
            lifetime,
            certified,
        })
    }

    /// Reads the chain and the key from PEM texts.
    pub fn from_pem(cert_chain_pem: &str, key_pem: &str) -> Result<Self, TrustError> {
        Self::new(
            pem::read_certificates(cert_chain_pem)?,
            &PrivateKey::from_pem(key_pem)?,
        )
    }

    /// The chain and the key as PEM texts. The key is zeroed when dropped.
    pub fn to_pem(&self) -> (String, Zeroizing<String>) {
        (pem::write_certificates(&self.chain), self.key.to_pem())
    }

    /// The certificate chain, leaf first.
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }

    /// The private key.
    pub fn key(&self) -> &PrivateKey {
        &self.key
    }

    /// The SPIFFE id.
    pub fn id(&self) -> &SpiffeId {
        &self.id
    }

    /// Start of the validity period.
    pub fn not_before(&self) -> SystemTime {
        system_time(self.lifetime.not_before)
    }

    /// End of the validity period.
    pub fn not_after(&self) -> SystemTime {
        system_time(self.lifetime.not_after)
    }

    /// The validity period.
    pub fn lifetime(&self) -> Lifetime {
        self.lifetime
    }

    /// Verifies the chain as a peer with `bundles` would at `now`. Call this before new credentials
    /// replace old ones.
    pub fn verify(
        &self,
        bundles: &crate::BundleSet,
        now: rustls_pki_types::UnixTime,
    ) -> Result<verify::VerifiedPeer, crate::PeerError> {
        verify::verify_peer(&self.chain, bundles, now)
    }

    /// The chain and key in rustls's format.
    pub fn certified_key(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.certified)
    }
}

/// Converts a chain and its key for rustls, and checks that they match.
pub(crate) fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: &PrivateKey,
) -> Result<CertifiedKey, TrustError> {
    CertifiedKey::from_der(chain, key.to_der(), &crate::provider()).map_err(TrustError::KeyMismatch)
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity")
            .field("id", &self.id)
            .field("lifetime", &self.lifetime)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
