//! A self-signed form of a CA certificate, for bundles.
//!
//! A bundle contains the CA of one trust domain and not the root that it shares with others.
//! However, OpenSSL and Envoy's SPIFFE validator only accept self-signed certificates as the end of
//! a path. Therefore the bundle contains a self-signed certificate with the same name and key, to
//! which the issued certificates lead as well.
//!
//! The holder of the key can sign such a certificate with any dates. So a CA does not end while its
//! key is present, and no date is a reason to replace a key.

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
use crate::lifetime::{dates, unix_seconds};
use crate::names::with_names;
use crate::svid::{lifetime_of, parse_certificate};

impl DomainCa {
    /// The certificate for the domain's bundle, with the [extended
    /// period](crate::Lifetime::extended_at). It is the CA certificate itself if that fits. Store
    /// it, because each call can produce a different certificate.
    ///
    /// # Errors
    /// When the key cannot sign.
    pub fn anchor(&self, now: SystemTime) -> Result<CertificateDer<'static>, TrustError> {
        let own = self.certificate();
        let lifetime = self.lifetime.extended_at(unix_seconds(now));
        if self.chain.root() == Some(own) && lifetime == self.lifetime {
            return Ok(own.clone());
        }

        let parsed = parse_certificate(own).map_err(TrustError::Svid)?;
        let (not_before, not_after) = dates(lifetime)?;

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

    /// This CA for peers that trust `anchor`: it signs as long as that is valid.
    ///
    /// # Errors
    /// When the anchor is malformed.
    pub fn with_anchor(&self, anchor: &CertificateDer<'_>) -> Result<Self, TrustError> {
        Ok(Self {
            signing_lifetime: lifetime_of(anchor).map_err(TrustError::Svid)?,
            ..self.clone()
        })
    }

    /// This CA for peers that [ignore its dates](crate::BundleSet::of_clusterset).
    #[must_use]
    pub fn without_end(&self) -> Self {
        Self {
            signing_lifetime: crate::Lifetime::UNLIMITED,
            ..self.clone()
        }
    }

    /// Whether it needs a new [anchor](Self::anchor) at `now`.
    pub fn needs_extension(&self, now: SystemTime) -> bool {
        let now = unix_seconds(now);
        let needed = self.lifetime.extended_at(now);

        !self.signing_lifetime.contains(now) || self.signing_lifetime.not_after < needed.not_after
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
