//! Issues certificates for the workloads and gateways of a cluster.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use federation_model::{CaId, SpiffeId, TrustDomain};

use crate::csr::{self, VerifiedCsr};
use crate::lifetime::system_time;
use crate::{DomainCa, Identity, Lifetime, PrivateKey, TrustError};

/// A certificate could not be issued.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// The request is malformed, or its signature is invalid.
    #[error("certificate request is invalid")]
    Request(#[source] csr::CsrError),
    /// The CA could not sign.
    #[error("the CA could not sign the certificate")]
    Ca(#[source] TrustError),
}

/// Issues certificates for one trust domain. The caller must check that the requester may use the
/// SPIFFE id.
pub trait CertificateIssuer: fmt::Debug + Send + Sync + 'static {
    fn trust_domain(&self) -> TrustDomain;

    /// The id of the signing CA. Holders of certificates from other CAs need new ones.
    fn ca_id(&self) -> CaId;

    /// Issues a certificate, with `description` in its subject. Returns its chain in DER, leaf
    /// first.
    ///
    /// # Errors
    /// If the id belongs to another trust domain, or the CA cannot sign.
    fn sign(
        &self,
        csr: &VerifiedCsr,
        id: &SpiffeId,
        description: Option<&str>,
    ) -> Result<Vec<Vec<u8>>, IssueError> {
        self.sign_for(Duration::MAX, csr, id, description)
    }

    /// The same with a maximum lifetime.
    ///
    /// # Errors
    /// See [`CertificateIssuer::sign`].
    fn sign_for(
        &self,
        at_most: Duration,
        csr: &VerifiedCsr,
        id: &SpiffeId,
        description: Option<&str>,
    ) -> Result<Vec<Vec<u8>>, IssueError>;

    /// Generates a key and issues a certificate for it.
    ///
    /// # Errors
    /// See [`CertificateIssuer::sign`].
    fn issue_identity(&self, id: &SpiffeId) -> Result<Identity, IssueError> {
        self.issue_described_identity(id, None)
    }

    /// The same with a `description` in the subject.
    ///
    /// # Errors
    /// See [`CertificateIssuer::sign`].
    fn issue_described_identity(
        &self,
        id: &SpiffeId,
        description: Option<&str>,
    ) -> Result<Identity, IssueError> {
        let key = PrivateKey::generate().map_err(IssueError::Ca)?;
        let request = key.csr().map_err(IssueError::Ca)?;
        let request = csr::verify_csr(&request.0).map_err(IssueError::Request)?;

        let chain = self
            .sign(&request, id, description)?
            .into_iter()
            .map(Into::into)
            .collect();
        Identity::new(chain, &key).map_err(IssueError::Ca)
    }
}

/// Signs with a CA in this process. The CA can be replaced while the issuer is in use.
#[derive(Debug)]
pub struct LocalCa {
    ca: ArcSwap<DomainCa>,
    lifetime: Duration,
}

impl LocalCa {
    /// Creates an issuer. Its certificates are valid for `lifetime`.
    pub fn new(ca: Arc<DomainCa>, lifetime: Duration) -> Self {
        Self {
            ca: ArcSwap::new(ca),
            lifetime,
        }
    }

    pub fn replace_ca(&self, ca: Arc<DomainCa>) {
        self.ca.store(ca);
    }
}

impl CertificateIssuer for LocalCa {
    fn trust_domain(&self) -> TrustDomain {
        self.ca.load().domain().clone()
    }

    fn ca_id(&self) -> CaId {
        self.ca.load().id()
    }

    fn sign_for(
        &self,
        at_most: Duration,
        csr: &VerifiedCsr,
        id: &SpiffeId,
        description: Option<&str>,
    ) -> Result<Vec<Vec<u8>>, IssueError> {
        let ca = self.ca.load();
        let now = SystemTime::now();

        // The back-dating must fit the real length, from which holders derive the renewal.
        let ca_end = system_time(ca.signing_lifetime().not_after);
        let remaining = ca_end.duration_since(now).unwrap_or(Duration::MAX);
        let lifetime = Lifetime::starting_at(now, self.lifetime.min(at_most).min(remaining));

        let chain = ca
            .issue_described(csr, id, description, lifetime)
            .map_err(IssueError::Ca)?;

        Ok(chain
            .into_iter()
            .map(|certificate| certificate.to_vec())
            .collect())
    }
}
