//! Bundles in SPIFFE format: a JWK set (SPIFFE Trust Domain and Bundle section 4, X509-SVID section
//! 6.1).

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use federation_model::bundle::{CaCertificate, MAX_CA_CERTIFICATES};
use federation_model::{Bundle, TrustDomain};
use rustls_pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::bundle_set::{Anchor, BundleError};
use crate::svid::parse_certificate;

/// Maximum size of a document, in bytes. Leaves room for all CA certificates of a bundle and for
/// ignored keys.
pub const MAX_JWKS: usize = 1024 * 1024;
/// Value of `use` for CA certificates. Keys with other values are ignored, as the standard
/// requires.
const X509_SVID: &str = "x509-svid";

/// Why a document is not a valid bundle. It is then ignored as a whole, and an earlier bundle stays
/// in use.
#[derive(Debug, thiserror::Error)]
pub enum JwksError {
    #[error("bundle has {0} bytes, more than {MAX_JWKS}")]
    TooLarge(usize),
    /// Not JSON, or a field is missing, duplicated or of the wrong type.
    #[error("bundle is not a SPIFFE JWK set")]
    Json(#[source] serde_json::Error),
    /// Too many CA certificates.
    #[error("bundle has more than {MAX_CA_CERTIFICATES} CA certificates")]
    TooMany,
    /// A certificate in `x5c` is not valid base64.
    #[error("CA certificate {0} is not valid base64")]
    Base64(usize),
    /// A CA certificate cannot be used for this trust domain.
    #[error("CA certificate {number} of the bundle is invalid")]
    CaCertificate {
        /// Position in the document, starting at 1.
        number: usize,
        /// The reason.
        #[source]
        source: BundleError,
    },
}

#[derive(Serialize, Deserialize)]
struct Document {
    keys: Vec<Jwk>,
    #[serde(default, skip_serializing_if = "is_zero")]
    spiffe_sequence: u64,
    #[serde(default, skip_serializing_if = "is_zero_hint")]
    spiffe_refresh_hint: u32,
}

/// A key as in RFC 7517. X509-SVID section 6.1 forbids `kid`.
#[derive(Default, Serialize, Deserialize)]
struct Jwk {
    kty: String,
    #[serde(rename = "use", default, skip_serializing_if = "Option::is_none")]
    usage: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    crv: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    x: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    y: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    n: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    e: Option<String>,
    #[serde(default)]
    x5c: Vec<String>,
}

/// Writes a bundle as a JWK set. Malformed CA certificates are left out.
pub fn to_jwks(bundle: &Bundle) -> String {
    let keys = bundle
        .authorities
        .iter()
        .filter_map(|ca| jwk(&ca.0))
        .collect();

    let document = Document {
        keys,
        spiffe_sequence: bundle.sequence,
        spiffe_refresh_hint: bundle.refresh_hint,
    };

    // Cannot fail: the document contains only strings and numbers.
    serde_json::to_string_pretty(&document).unwrap_or_default()
}

/// Reads the bundle of `domain` from a JWK set. The document does not name its trust domain, so the
/// caller must know it (SPIFFE Federation section 7.2). A CA certificate that names another trust
/// domain is an error.
///
/// # Errors
/// See [`JwksError`]. A document without CA certificates is valid and revokes the trust domain.
pub fn from_jwks(domain: &TrustDomain, text: &str) -> Result<Bundle, JwksError> {
    if text.len() > MAX_JWKS {
        return Err(JwksError::TooLarge(text.len()));
    }

    let document: Document = serde_json::from_str(text).map_err(JwksError::Json)?;
    let mut authorities: Vec<CaCertificate> = Vec::new();
    let svid_keys = document
        .keys
        .iter()
        .filter(|key| key.usage.as_deref() == Some(X509_SVID));

    // Only the first certificate of an entry counts. Entries without certificates are ignored.
    for (at, text) in svid_keys.filter_map(|key| key.x5c.first()).enumerate() {
        let der = STANDARD
            .decode(text)
            .map_err(|_| JwksError::Base64(at + 1))?;
        let checked = Anchor::parse(domain, &CertificateDer::from(der.as_slice()));
        checked.map_err(|source| JwksError::CaCertificate {
            number: at + 1,
            source,
        })?;

        let ca = CaCertificate(der);
        if !authorities.contains(&ca) {
            authorities.push(ca);
        }

        if authorities.len() > MAX_CA_CERTIFICATES {
            return Err(JwksError::TooMany);
        }
    }

    Ok(Bundle::new(
        domain.clone(),
        authorities,
        document.spiffe_sequence,
        document.spiffe_refresh_hint,
    ))
}

fn jwk(der: &[u8]) -> Option<Jwk> {
    let certificate = CertificateDer::from(der);
    let parsed = parse_certificate(&certificate).ok()?;
    let key = public_key(parsed.public_key())?;
    Some(Jwk {
        usage: Some(X509_SVID.to_owned()),
        x5c: vec![STANDARD.encode(der)],
        ..key
    })
}

/// The public key as in RFC 7518, for readers that do not parse the certificate.
fn public_key(key: &SubjectPublicKeyInfo<'_>) -> Option<Jwk> {
    let text = |bytes: &[u8]| Some(URL_SAFE_NO_PAD.encode(bytes));

    match key.parsed().ok()? {
        PublicKey::EC(point) => {
            // Uncompressed point: 4, then x and y of equal length.
            let (tag, rest) = point.data().split_first()?;
            let (x, y) = rest.split_at_checked(rest.len() / 2)?;
            let crv = match (tag, x.len(), y.len()) {
                (4, 32, 32) => "P-256",
                (4, 48, 48) => "P-384",
                (4, 66, 66) => "P-521",
                _ => return None,
            };

            let kty = "EC".to_owned();
            let crv = Some(crv.to_owned());

            Some(Jwk {
                kty,
                crv,
                x: text(x),
                y: text(y),
                ..Jwk::default()
            })
        }
        PublicKey::RSA(rsa) => {
            let n = text(unsigned(rsa.modulus));
            let e = text(unsigned(rsa.exponent));
            Some(Jwk {
                kty: "RSA".to_owned(),
                n,
                e,
                ..Jwk::default()
            })
        }
        _ => None,
    }
}

/// Removes leading zeros, which DER uses for positive numbers and JWK does not.
fn unsigned(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    number.get(zeros..).unwrap_or_default()
}

#[allow(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde asks for a reference"
)]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[allow(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde asks for a reference"
)]
fn is_zero_hint(number: &u32) -> bool {
    *number == 0
}

#[cfg(test)]
mod tests;
