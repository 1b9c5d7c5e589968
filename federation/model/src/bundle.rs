//! The CA certificates of a trust domain.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::revocation::{Revoked, Serial};
use crate::rotation::Progress;
use crate::trust_domain::TrustDomain;

/// Maximum number of CA certificates in one bundle.
pub const MAX_CA_CERTIFICATES: usize = 16;
/// Largest CA certificate, in bytes of DER.
pub const MAX_CA_CERTIFICATE_BYTES: usize = 8 * 1024;
/// Maximum number of retired CAs in one bundle.
pub const MAX_RETIRED: usize = 16;

/// A SPIFFE bundle: the CA certificates (X.509 authorities) of a trust domain. Without any, the
/// whole trust domain is revoked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bundle {
    /// The only trust domain for which these CAs may sign.
    pub trust_domain: TrustDomain,
    /// CA certificates. The first one signs; certificates issued by the others are replaced.
    pub authorities: Vec<CaCertificate>,
    /// `spiffe_sequence`: increases with every change.
    pub sequence: u64,
    /// `spiffe_refresh_hint`, in seconds.
    pub refresh_hint: u32,
    /// During a rotation: the CA that replaces the others.
    #[serde(default)]
    pub incoming: Option<CaId>,
    /// CAs that were rotated out. They are no longer trusted for new connections; existing
    /// connections continue.
    #[serde(default)]
    pub retired: BTreeSet<CaId>,
    /// The progress of the CA rotation. Set by the servers; ignored in what a cluster publishes.
    #[serde(default)]
    pub rotation: Option<Progress>,
    /// Revoked identities and certificates. Set by the servers.
    #[serde(default)]
    pub revoked: BTreeSet<Revoked>,
    /// Whether the trust domain is outside of the clusterset (SPIFFE Federation). Its workloads can
    /// be authenticated, and have no access by default. Set by the servers.
    #[serde(default)]
    #[serde(rename = "foreign")]
    pub federated: bool,
}

impl Bundle {
    /// A bundle without a rotation or revocations.
    pub fn new(
        trust_domain: TrustDomain,
        authorities: Vec<CaCertificate>,
        sequence: u64,
        refresh_hint: u32,
    ) -> Self {
        let incoming = None;
        let rotation = None;
        let retired = BTreeSet::new();
        let revoked = BTreeSet::new();

        Self {
            trust_domain,
            authorities,
            sequence,
            refresh_hint,
            incoming,
            retired,
            rotation,
            revoked,
            federated: false,
        }
    }

    /// The serial numbers among its revocations.
    pub fn revoked_serials(&self) -> impl Iterator<Item = &Serial> {
        self.revoked.iter().filter_map(|revoked| match revoked {
            Revoked::Certificate(serial) => Some(serial),
            Revoked::Identity(_) => None,
        })
    }
}

/// A CA certificate in DER. `federation-trust` parses and verifies it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CaCertificate(pub Vec<u8>);

impl fmt::Debug for CaCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CaCertificate({} bytes)", self.0.len())
    }
}

/// Identifies a CA: SHA-256 of its subject and public key. All certificates with the same subject
/// and key belong to the same CA. Computed by `federation-trust`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CaId(pub [u8; 32]);

impl fmt::Display for CaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .take(8)
            .try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for CaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CaId({self})")
    }
}
