//! Certificates and keys in files, as people save them: PEM (RFC 7468) or DER.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

use crate::error::TrustError;
use crate::svid::parse_certificate;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
/// The label of OpenSSL for a certificate that its trust settings follow.
const TRUSTED: &str = "TRUSTED CERTIFICATE";

/// Writes certificates in the given order.
pub fn write_certificates<'a, 'b: 'a>(
    chain: impl IntoIterator<Item = &'a CertificateDer<'b>>,
) -> String {
    chain
        .into_iter()
        .map(|certificate| write("CERTIFICATE", certificate).to_string())
        .collect()
}

fn write(label: &str, der: &[u8]) -> Zeroizing<String> {
    let body = Zeroizing::new(STANDARD.encode(der));
    let mut text = Zeroizing::new(String::with_capacity(
        body.len() + body.len() / 64 + 2 * label.len() + 64,
    ));
    text.extend([BEGIN, label, DASHES]);

    for (index, c) in body.chars().enumerate() {
        if index % 64 == 0 {
            text.push('\n');
        }
        text.push(c);
    }

    text.extend(["\n", END, label, DASHES, "\n"]);
    text
}

/// Reads all certificates of a PEM text and ignores other sections.
///
/// # Errors
/// When the text is malformed or contains no certificate.
pub fn read_certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, TrustError> {
    let mut chain = CertificateDer::pem_slice_iter(normalize(text).as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(TrustError::Pem)?;
    if text.contains(TRUSTED) {
        chain = chain.into_iter().map(without_trust_settings).collect();
    }

    match chain.as_slice() {
        [] if text.contains("PRIVATE KEY-----") => Err(TrustError::KeyInsteadOfCertificate),
        [] => Err(TrustError::NoCertificate),
        _ => Ok(chain),
    }
}

fn without_trust_settings(der: CertificateDer<'static>) -> CertificateDer<'static> {
    let parsed = x509_parser::parse_x509_certificate(&der);
    let certificate = parsed
        .ok()
        .and_then(|(settings, _)| der.strip_suffix(settings))
        .map(<[u8]>::to_vec);
    certificate.map_or(der, CertificateDer::from)
}

/// The PEM text of a file with certificates or keys. DER is converted, and UTF-16 is decoded.
///
/// # Errors
/// When the file is neither text, nor a certificate or key in DER.
pub fn text_of_file(bytes: Vec<u8>) -> Result<Zeroizing<String>, TrustError> {
    let bytes = Zeroizing::new(bytes);
    if let Some(text) = decode_text(&bytes) {
        return Ok(text);
    }

    if parse_certificate(&CertificateDer::from(bytes.as_slice())).is_ok() {
        return Ok(write("CERTIFICATE", &bytes));
    }

    let label = match PrivateKeyDer::try_from(bytes.as_slice()) {
        Ok(PrivateKeyDer::Pkcs8(_)) => "PRIVATE KEY",
        Ok(PrivateKeyDer::Sec1(_)) => "EC PRIVATE KEY",
        Ok(PrivateKeyDer::Pkcs1(_)) => "RSA PRIVATE KEY",
        _ => return Err(TrustError::NotPem),
    };
    Ok(write(label, &bytes))
}

/// Decodes UTF-8, or UTF-16 with a byte order mark.
pub fn decode_text(bytes: &[u8]) -> Option<Zeroizing<String>> {
    let text = match decode_utf16(bytes) {
        // The text may be a secret, also if it is not valid.
        Some(decoded) => decoded.map_err(Zeroizing::new).ok()?,
        None => str::from_utf8(bytes.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(bytes))
            .ok()?
            .to_owned(),
    };
    Some(Zeroizing::new(text))
}

/// Decodes UTF-16, as some editors on Windows write it. `None` without a byte order mark.
///
/// # Errors
/// The text before the first error.
pub fn decode_utf16(bytes: &[u8]) -> Option<Result<String, String>> {
    let (rest, unit): (_, fn([u8; 2]) -> u16) = match bytes {
        [0xFF, 0xFE, rest @ ..] => (rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => (rest, u16::from_be_bytes),
        _ => return None,
    };

    let (units, odd) = rest.as_chunks::<2>();
    let mut text = String::with_capacity(rest.len() * 2);

    for decoded in char::decode_utf16(units.iter().map(|two| unit(*two))) {
        let Ok(decoded) = decoded else {
            return Some(Err(text));
        };
        text.push(decoded);
    }

    Some(if odd.is_empty() { Ok(text) } else { Err(text) })
}

/// Writes each section of a PEM text with the line ends that the parser needs. People paste
/// sections without a line end between them, indented, in one line, or with `\n` as two characters.
/// Text outside of sections is dropped.
pub(crate) fn normalize(text: &str) -> Zeroizing<String> {
    // The capacity prevents copies of keys in freed memory.
    let mut clean = Zeroizing::new(String::with_capacity(
        text.len() + 4 * text.matches(BEGIN).count(),
    ));

    let mut rest = text;
    while let Some((_, section)) = rest.split_once(BEGIN) {
        let Some(((label, body), after)) = section
            .split_once(END)
            .and_then(|(head, after)| Some((head.split_once(DASHES)?, after)))
        else {
            // Not a complete section. The parser reports it.
            clean.extend([BEGIN, section]);
            break;
        };

        let label = match label {
            "X509 CERTIFICATE" | "X.509 CERTIFICATE" | TRUSTED => "CERTIFICATE",
            "NEW CERTIFICATE REQUEST" => "CERTIFICATE REQUEST",
            label => label,
        };

        clean.extend([BEGIN, label, DASHES, "\n"]);
        clean.extend(body.split("\\n").flat_map(str::split_whitespace));
        clean.extend(["\n", END, label, DASHES, "\n"]);
        rest = after;
    }

    clean
}

#[cfg(test)]
mod tests;
