//! `ca init`: creates a root CA, the clusterset's CA and the first operator's certificate.

use federation_model::TrustDomain;
use federation_trust::ca::{KeyKind, RootCa};

use super::{OutputDir, WrittenCa, admin, ca_failure, lifetime};
use crate::failure::Failure;

/// Maximum lifetime of the first operator's certificate.
const FIRST_ADMIN_DAYS: u64 = 365;

/// Creates the CAs. The root's key is only needed to issue the clusters' CAs.
///
/// # Errors
/// When a file exists already or cannot be written.
pub fn init(
    clusterset: &TrustDomain,
    out: OutputDir<'_>,
    days: u64,
    key_kind: KeyKind,
) -> Result<WrittenCa, Failure> {
    let root = RootCa::create(key_kind, lifetime(days)).map_err(|error| ca_failure(&error))?;
    let ca = root
        .issue(clusterset, key_kind, lifetime(days))
        .map_err(|error| ca_failure(&error))?;

    let mut files = out.write(&[
        ("root-cert.pem", &root.chain().to_pem()),
        ("root-key.pem", &root.key_pem()),
        // Without the root: trusting it would include all other CAs that it signs.
        ("ca.pem", &ca.cert_pem()),
        ("ca-key.pem", &ca.key_pem()),
    ])?;

    let admin_dir = OutputDir {
        path: &out.path.join("admin"),
        ..out
    };

    files.extend(admin::issue(
        &ca,
        "operator",
        admin_dir,
        days.min(FIRST_ADMIN_DAYS),
    )?);
    Ok(WrittenCa::new(&ca, files))
}
