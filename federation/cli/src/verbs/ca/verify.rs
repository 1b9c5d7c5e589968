//! `ca verify`: verifies a certificate chain against a trust bundle.

use std::path::Path;

use federation_model::TrustDomain;
use federation_trust::bundle_set::BundleSet;
use federation_trust::pem::read_certificates;
use federation_trust::svid::Svid;
use federation_trust::verify::verify_peer;
use rustls_pki_types::UnixTime;
use serde::Serialize;

use super::{bundle, failure, read};
use crate::failure::{Failure, Kind};
use crate::output::{Report, format_unix_seconds};

/// A valid certificate chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct VerifiedChain {
    /// SPIFFE ID of the certificate.
    pub id: String,
    /// Expiry time, RFC 3339.
    pub not_after: String,
}

impl Report for VerifiedChain {
    fn to_text(&self) -> String {
        format!("{} is valid until {}\n", self.id, self.not_after)
    }
}

/// Verifies a chain, leaf certificate first, against the bundle of `domain`, as servers, agents and
/// gateways do.
///
/// # Errors
/// When they would reject the chain.
pub fn verify(chain: &Path, domain: &TrustDomain, bundle: &Path) -> Result<VerifiedChain, Failure> {
    let certificates =
        read_certificates(&read(chain)?).map_err(|error| failure(chain.display(), &error))?;
    let bundle = bundle::read_bundle(domain, bundle)?;
    let (bundles, _) = BundleSet::from_bundles([&bundle]);
    let peer = verify_peer(&certificates, &bundles, UnixTime::now()).map_err(|error| {
        let reason = error.reason();
        failure("certificate chain rejected", &error).with_reason(reason)
    })?;

    let leaf = certificates.first().map(Svid::parse).and_then(Result::ok);
    let leaf =
        leaf.ok_or_else(|| Failure::new(Kind::Refused, "the chain has no leaf certificate"))?;
    Ok(VerifiedChain {
        id: peer.id.to_string(),
        not_after: format_unix_seconds(leaf.lifetime.not_after),
    })
}
