//! Details of a certificate and its problems, for operators.

use std::fmt;
use std::time::SystemTime;

use federation_model::CaId;
use rustls_pki_types::CertificateDer;
use sha2::{Digest, Sha256};

use super::problem::CaProblem;
use super::{chain, key_kind, signature};
use crate::bundle_set::ca_id;
use crate::lifetime::{Lifetime, unix_seconds};
use crate::peer_error::PeerError;
use crate::svid::{Svid, parse_certificate, uri_names, validity};

/// Type of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertificateKind {
    /// Self-signed CA.
    Root,
    /// CA signed by another CA.
    Intermediate,
    /// Not a CA.
    Leaf,
}

impl fmt::Display for CertificateKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Root => "root",
            Self::Intermediate => "intermediate",
            Self::Leaf => "leaf",
        })
    }
}

/// A problem with a certificate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CertificateWarning {
    /// It cannot be used as a CA.
    #[error("{0}")]
    Ca(CaProblem),
    /// It cannot be used as a workload identity.
    #[error("peers would reject it as an X509-SVID: {0}")]
    Leaf(PeerError),
    /// It expires soon.
    #[error("it expires soon; renew it")]
    ExpiresSoon,
}

/// Details of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateInfo {
    /// Type of the certificate.
    pub kind: CertificateKind,
    /// Distinguished name; may be empty.
    pub subject: String,
    /// Distinguished name of the issuer.
    pub issuer: String,
    /// URI subject alternative names.
    pub uris: Vec<String>,
    /// Validity period.
    pub lifetime: Lifetime,
    /// Type and size of the key.
    pub key: String,
    /// Serial number in hex.
    pub serial: String,
    /// SHA-256 of the DER encoding, in hex.
    pub sha256: String,
    /// The id that all certificates of this CA share; `None` if it is not a CA.
    pub ca_id: Option<CaId>,
    /// Maximum number of CAs below this one; `None` if unlimited or not a CA.
    pub path_len: Option<u32>,
    /// Problems at the time of the inspection.
    pub warnings: Vec<CertificateWarning>,
}

/// Reads a certificate and checks it for its type.
///
/// # Errors
/// When the certificate is malformed.
pub fn inspect(der: &CertificateDer<'_>, now: SystemTime) -> Result<CertificateInfo, CaProblem> {
    let certificate = parse_certificate(der).map_err(|_| CaProblem::Malformed)?;
    let constraints = certificate
        .basic_constraints()
        .map_err(|_| CaProblem::Malformed)?;

    let kind = if !constraints.is_some_and(|c| c.value.ca) {
        CertificateKind::Leaf
    } else if signature::signed_by(&certificate, &certificate) {
        CertificateKind::Root
    } else {
        CertificateKind::Intermediate
    };

    let lifetime = validity(&certificate);

    let mut warnings: Vec<CertificateWarning> = match kind {
        CertificateKind::Leaf => Svid::parse(der)
            .err()
            .map(CertificateWarning::Leaf)
            .into_iter()
            .collect(),
        CertificateKind::Root | CertificateKind::Intermediate => chain::problems(&certificate)
            .into_iter()
            .map(CertificateWarning::Ca)
            .collect(),
    };

    let seconds = unix_seconds(now);
    if seconds < lifetime.not_before {
        warnings.push(CertificateWarning::Ca(CaProblem::NotYetValid));
    } else if seconds > lifetime.not_after {
        warnings.push(CertificateWarning::Ca(CaProblem::Expired));
    } else if lifetime.needs_notice(seconds) {
        warnings.push(CertificateWarning::ExpiresSoon);
    }

    let anchor = webpki::anchor_from_trusted_cert(der).ok();
    Ok(CertificateInfo {
        kind,
        subject: certificate.subject().to_string(),
        issuer: certificate.issuer().to_string(),
        uris: uri_names(&certificate)
            .unwrap_or_default()
            .into_iter()
            .map(str::to_owned)
            .collect(),
        lifetime,
        key: key_kind::describe(certificate.public_key()).0,
        serial: hex::encode(certificate.raw_serial()),
        sha256: hex::encode(Sha256::digest(der)),
        ca_id: if kind == CertificateKind::Leaf {
            None
        } else {
            anchor.map(|anchor| ca_id(&anchor))
        },
        path_len: chain::path_len(&certificate),
        warnings,
    })
}
