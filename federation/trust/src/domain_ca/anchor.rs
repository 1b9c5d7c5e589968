//! A self-signed form of a CA certificate, for bundles.
//!
//! A bundle contains the CA of one trust domain and not the root that it shares with others.
//! However, OpenSSL and Envoy's SPIFFE validator only accept self-signed certificates as the end of
//! a path. Therefore the bundle contains a self-signed certificate with the same name and key, to
//! which the issued certificates lead as well.

use std::time::SystemTime;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, IsCa, KeyIdMethod, KeyUsagePurpose,
};
use rustls_pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use super::{DomainCa, random_serial, uri};
use crate::bundle_set::Anchor;
use crate::ca::path_len;
use crate::error::TrustError;
use crate::lifetime::{BACK_DATING, Lifetime, unix_seconds};
use crate::names::with_names;
use crate::svid::parse_certificate;

impl DomainCa {
    /// The certificate for the domain's bundle: the CA certificate itself if it is self-signed,
    /// otherwise a new self-signed one with the same name, key and expiry. Store it, because each
    /// call produces a different certificate.
    ///
    /// # Errors
    /// When the CA has expired.
    pub fn anchor(&self, now: SystemTime) -> Result<CertificateDer<'static>, TrustError> {
        let own = self.certificate();
        if self.chain.root() == Some(own) {
            return Ok(own.clone());
        }

        let parsed = parse_certificate(own).map_err(TrustError::Svid)?;
        let from =
            unix_seconds(now).saturating_sub(i64::try_from(BACK_DATING.as_secs()).unwrap_or(0));
        let lifetime = Lifetime {
            not_before: from,
            ..self.lifetime
        };

        let expired = || TrustError::CaExpired {
            domain: self.domain.clone(),
        };
        let (not_before, not_after) = lifetime
            .within(self.lifetime)
            .ok_or_else(expired)?
            .dates()?;

        let mut params = CertificateParams::default();
        params.not_before = not_before;
        params.not_after = not_after;
        params.serial_number = Some(random_serial());
        params.is_ca = IsCa::Ca(match path_len(&parsed).map(u8::try_from) {
            Some(Ok(below)) => BasicConstraints::Constrained(below),
            _ => BasicConstraints::Unconstrained,
        });

        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.subject_alt_names = vec![uri(format!("spiffe://{}", self.domain))?];
        params.distinguished_name = DistinguishedName::new();

        if let Some(id) = key_id(&parsed) {
            params.key_identifier_method = KeyIdMethod::PreSpecified(id);
        }

        let key = self.key.pair();
        let nameless = params.self_signed(&*key).map_err(TrustError::Issue)?;
        let name = parsed.subject().as_raw();
        let made = with_names(nameless.der(), name, Some(name), &key);
        made.filter(|made| self.matches_anchor(made))
            .ok_or(TrustError::Name)
    }

    /// Whether certificates of this CA verify against `anchor`: it has the same name and key, and
    /// may sign for the domain.
    pub fn matches_anchor(&self, anchor: &CertificateDer<'static>) -> bool {
        let (Ok(own), Ok(other)) = (
            parse_certificate(self.certificate()),
            parse_certificate(anchor),
        ) else {
            return false;
        };

        own.subject().as_raw() == other.subject().as_raw()
            && own.public_key().raw == other.public_key().raw
            && other.subject().as_raw() == other.issuer().as_raw()
            && Anchor::parse(&self.domain, anchor).is_ok()
    }
}

fn key_id(certificate: &X509Certificate<'_>) -> Option<Vec<u8>> {
    certificate
        .extensions()
        .iter()
        .find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
            _ => None,
        })
}
