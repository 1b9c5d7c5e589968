//! `ca bundle`: converts trust bundles between PEM and SPIFFE JWK sets.

use std::path::Path;

use federation_model::bundle::CaCertificate;
use federation_model::{Bundle, TrustDomain};
use federation_trust::bundle_set::{BundleSet, bundle_from_pem, bundle_to_pem};
use federation_trust::jwks::{from_jwks, to_jwks};

use super::ca_files::CaFiles;
use super::{ca_failure, failure, read};
use crate::arguments::BundleFormat;
use crate::failure::{Failure, Kind};

/// Output options.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Output format.
    pub format: BundleFormat,
    /// New value of `spiffe_sequence`.
    pub sequence: Option<u64>,
    /// New value of `spiffe_refresh_hint`, in seconds.
    pub refresh_hint: Option<u32>,
}

/// Reads the bundle of `domain` from `path` and converts it.
///
/// # Errors
/// See [`read_bundle`].
pub fn convert(domain: &TrustDomain, path: &Path, options: Options) -> Result<String, Failure> {
    let mut bundle = read_bundle(domain, path)?;
    bundle.sequence = options.sequence.unwrap_or(bundle.sequence);
    bundle.refresh_hint = options.refresh_hint.unwrap_or(bundle.refresh_hint);
    Ok(match options.format {
        BundleFormat::Jwks => to_jwks(&bundle) + "\n",
        BundleFormat::Pem => bundle_to_pem(&bundle),
    })
}

/// Reads a bundle from a JWK set, a PEM file of CA certificates, or a directory with a cluster's
/// CA. From a directory, the bundle contains the cluster's CA only, not a root that it shares with
/// other clusters.
///
/// # Errors
/// When the bundle cannot be read, or has a certificate that is not a CA of `domain`.
pub fn read_bundle(domain: &TrustDomain, path: &Path) -> Result<Bundle, Failure> {
    let invalid =
        |problem: String| Failure::new(Kind::Refused, format!("{}: {problem}", path.display()));

    if path.is_dir() {
        let files = CaFiles::find(path)?;

        // Skips the root CA of `ca init`, which signs for all clusters.
        let files = files.iter().find(|files| files.name != "root-cert.pem");
        let chain = files
            .ok_or_else(|| invalid("no CA of a cluster found".to_owned()))?
            .chain()?;
        chain
            .check_trust_domain(domain)
            .map_err(|error| invalid(error.to_string()))?;

        return Ok(Bundle::new(
            domain.clone(),
            vec![CaCertificate(chain.ca().to_vec())],
            0,
            0,
        ));
    }

    let text = read(path)?;
    let bundle = if text.trim_start().starts_with('{') {
        from_jwks(domain, &text).map_err(|error| failure(path.display(), &error))?
    } else {
        bundle_from_pem(domain, &text).map_err(|error| ca_failure(&error))?
    };

    match BundleSet::from_bundles([&bundle]).1.into_iter().next() {
        Some((_, problem)) => Err(invalid(problem.to_string())),
        None => Ok(bundle),
    }
}
