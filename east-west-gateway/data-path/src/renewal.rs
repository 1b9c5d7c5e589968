//! Requests a certificate from the agent, and checks it against the bundles.

use std::time::Duration;

use federation_model::CaId;
use federation_model::spiffe_id::SpiffeId;
use federation_model::trust_domain::TrustDomain;
use federation_trust::{BundleSet, Identity, PeerError, PrivateKey, SharedBundles, TrustError};
use rustls_pki_types::{CertificateDer, UnixTime};

/// Timeout of a certificate request.
const ISSUE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum length of the issued certificate chain.
const MAX_CHAIN: usize = 8;

/// Why the certificate could not be renewed.
#[derive(Debug, thiserror::Error)]
pub enum RenewalError {
    /// The key, the request or the issued chain is invalid.
    #[error("certificate is invalid")]
    Trust(#[from] TrustError),
    /// The agent did not issue a certificate.
    #[error("the agent did not issue a certificate ({}): {}", .0.code(), .0.message())]
    Agent(tonic::Status),
    /// The issued chain is too long.
    #[error("the agent issued a chain of {0} certificates; at most {MAX_CHAIN} are allowed")]
    TooMany(usize),
    /// The certificate has another SPIFFE id.
    #[error("certificate is for {0}, not for {1}")]
    WrongId(SpiffeId, SpiffeId),
    /// No CA in our own bundle signed it, so peers would reject it.
    #[error("peers would reject the certificate")]
    NotTrusted(#[source] PeerError),
    /// It was signed by a CA that is being rotated out.
    #[error("the agent signed with a CA that is being replaced")]
    ReplacedCa,
}

/// Generates a key, which never leaves the process. `sign` exchanges its certificate request for a
/// chain.
pub async fn issue<F: Future<Output = Result<Vec<Vec<u8>>, tonic::Status>>>(
    id: &SpiffeId,
    bundles: &SharedBundles,
    sign: impl FnOnce(Vec<u8>) -> F,
) -> Result<Identity, RenewalError> {
    let key = PrivateKey::generate()?;
    let timed_out = |_| {
        Err(tonic::Status::deadline_exceeded(
            "the agent did not respond in time",
        ))
    };

    let chain = tokio::time::timeout(ISSUE_TIMEOUT, sign(key.csr()?.0)).await;
    let chain = chain
        .unwrap_or_else(timed_out)
        .map_err(RenewalError::Agent)?;
    if chain.len() > MAX_CHAIN {
        return Err(RenewalError::TooMany(chain.len()));
    }

    let identity = Identity::new(chain.into_iter().map(CertificateDer::from).collect(), &key)?;
    if identity.id() != id {
        return Err(RenewalError::WrongId(identity.id().clone(), id.clone()));
    }

    let bundles = bundles.load();
    let domain = id.trust_domain();

    // A new cluster may have a gateway before its own bundle is distributed.
    if bundles.get(domain).is_some() {
        let ca_id = signer(&identity, &bundles).map_err(RenewalError::NotTrusted)?;
        if !is_signing_ca(ca_id, &bundles, domain) {
            return Err(RenewalError::ReplacedCa);
        }
    }

    Ok(identity)
}

/// Whether a certificate can stay in use. One of a CA that no longer signs must be replaced at
/// once.
pub fn is_current(identity: &Identity, bundles: &BundleSet) -> bool {
    let domain = identity.id().trust_domain();
    bundles.get(domain).is_none()
        || signer(identity, bundles).is_ok_and(|ca_id| is_signing_ca(ca_id, bundles, domain))
}

/// Returns the CA that signed our certificate.
///
/// # Errors
/// When peers would reject the certificate.
pub fn signer(identity: &Identity, bundles: &BundleSet) -> Result<CaId, PeerError> {
    identity
        .verify(bundles, UnixTime::now())
        .map(|peer| peer.ca_id)
}

/// Whether this CA currently signs for the trust domain. Certificates of other trusted CAs must be
/// replaced, because their CA is being rotated out.
fn is_signing_ca(ca_id: CaId, bundles: &BundleSet, domain: &TrustDomain) -> bool {
    bundles
        .get(domain)
        .and_then(<[_]>::first)
        .is_some_and(|first| first.id() == ca_id)
}
