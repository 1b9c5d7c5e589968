//! Writes the names of certificates exactly. rcgen keeps one value for each attribute, but
//! companies often have names such as `DC=example, DC=com`, and a path is valid only if the names
//! are equal.

use rcgen::{KeyPair, SigningKey};
use rustls_pki_types::CertificateDer;
use x509_parser::der_parser::asn1_rs::{Any, BitString, FromDer, Sequence, ToDer};

use crate::error::TrustError;
use crate::svid::parse_certificate;

/// The certificate that `ca` signed with `key`, with the exact name of `ca` as its issuer.
///
/// # Errors
/// When a certificate is malformed.
pub(crate) fn issued_by(
    ca: &CertificateDer<'_>,
    key: &KeyPair,
    certificate: &CertificateDer<'static>,
) -> Result<CertificateDer<'static>, TrustError> {
    let ca = parse_certificate(ca);
    let parsed = parse_certificate(certificate);
    let ca = ca.map_err(TrustError::Svid)?;
    let parsed = parsed.map_err(TrustError::Svid)?;
    let issuer = ca.subject().as_raw();
    if parsed.issuer().as_raw() == issuer {
        return Ok(certificate.clone());
    }

    with_names(certificate, issuer, None, key).ok_or(TrustError::Name)
}

/// Replaces the names of a certificate, and signs it again.
pub(crate) fn with_names(
    certificate: &[u8],
    issuer: &[u8],
    subject: Option<&[u8]>,
    key: &KeyPair,
) -> Option<CertificateDer<'static>> {
    let sequence = |elements: &[&[u8]]| Sequence::new(elements.concat().into()).to_der_vec().ok();
    let parts = elements(certificate)?;
    let contents = *parts.first()?;
    let algorithm = *parts.get(1)?;

    // Version, serial number, algorithm, issuer, validity, subject, key, extensions (RFC 5280
    // section 4.1).
    let mut fields = elements(contents)?;
    *fields.get_mut(3)? = issuer;

    if let Some(subject) = subject {
        *fields.get_mut(5)? = subject;
    }

    let contents = sequence(&fields)?;
    let signature = BitString::new(0, &key.sign(&contents).ok()?)
        .to_der_vec()
        .ok()?;
    sequence(&[&contents, algorithm, &signature]).map(CertificateDer::from)
}

/// The elements of a sequence, each encoded.
fn elements(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let (_, sequence) = Any::from_der(sequence).ok()?;
    let mut rest = sequence.data;
    let mut found = Vec::new();

    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).ok()?;
        found.push(rest.get(..rest.len() - after.len())?);
        rest = after;
    }

    Some(found)
}
