//! The certificate chain of a CA, up to its root.

use std::time::SystemTime;

use federation_model::TrustDomain;
use rustls_pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;

use super::problem::{CaChainError, CaProblem};
use super::{key_kind, signature};
use crate::error::TrustError;
use crate::lifetime::unix_seconds;
use crate::pem;
use crate::svid::{parse_certificate, trust_domain_of, uri_names, validity};

/// Maximum number of certificates from a CA to its root.
pub const MAX_CA_CHAIN: usize = 5;

/// A CA certificate, followed by its issuers, up to the root if it is known. Each certificate is a
/// CA with a strong key and has signed the previous one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaChain {
    ca: CertificateDer<'static>,
    issuers: Vec<CertificateDer<'static>>,
    /// Whether the last certificate is self-signed.
    rooted: bool,
}

impl CaChain {
    /// Reads the chain from a PEM text. [`CaChain::check_validity`] checks the dates.
    ///
    /// # Errors
    /// When there is no certificate, or the first one that is not a valid CA or in the wrong
    /// position.
    pub fn from_pem(text: &str) -> Result<Self, TrustError> {
        let mut certificates = pem::read_certificates(text)?.into_iter();
        let ca = certificates.next().ok_or(TrustError::NoCertificate)?;
        Self::new(ca, certificates.collect()).map_err(TrustError::Ca)
    }

    /// Creates a chain from a CA certificate and its issuers, in order. Certificates that occur
    /// again are dropped.
    ///
    /// # Errors
    /// See [`CaChain::from_pem`].
    pub fn new(
        ca: CertificateDer<'static>,
        given: Vec<CertificateDer<'static>>,
    ) -> Result<Self, CaChainError> {
        let fault = |number, problem| CaChainError { number, problem };
        let mut issuers = Vec::with_capacity(given.len());
        for issuer in given {
            if issuer != ca && !issuers.contains(&issuer) {
                issuers.push(issuer);
            }
        }

        if issuers.len() >= MAX_CA_CHAIN {
            return Err(fault(MAX_CA_CHAIN + 1, CaProblem::TooMany(MAX_CA_CHAIN)));
        }

        let mut parsed = Vec::new();
        for (at, der) in std::iter::once(&ca).chain(&issuers).enumerate() {
            let certificate =
                parse_certificate(der).map_err(|_| fault(at + 1, CaProblem::Malformed))?;
            if let Some(problem) = problems(&certificate).into_iter().next() {
                return Err(fault(at + 1, problem));
            }
            parsed.push(certificate);
        }

        for (at, (child, issuer)) in parsed.iter().zip(parsed.iter().skip(1)).enumerate() {
            if !signature::signed_by(child, issuer) {
                let problem = if is_misplaced(child, issuer, &parsed) {
                    CaProblem::Order
                } else {
                    CaProblem::Unrelated
                };
                return Err(fault(at + 2, problem));
            }

            let below = u32::try_from(at + 1).unwrap_or(u32::MAX);
            if let Some(allowed) = path_len(issuer).filter(|allowed| *allowed < below) {
                return Err(fault(at + 2, CaProblem::PathLength { allowed, below }));
            }
        }

        let rooted = parsed
            .last()
            .is_some_and(|last| signature::signed_by(last, last));
        drop(parsed);

        Ok(Self {
            ca,
            issuers,
            rooted,
        })
    }

    /// Appends the issuers that `others` contains, up to the root. Some tools, such as
    /// cert-manager, save there only the next issuer, which may be part of the chain already.
    ///
    /// # Errors
    /// When no certificate of `others` belongs to this chain.
    pub fn complete_with(
        mut self,
        others: &[CertificateDer<'static>],
    ) -> Result<Self, CaChainError> {
        let unrelated = CaChainError {
            number: 2 + self.issuers.len(),
            problem: CaProblem::Unrelated,
        };

        let mut related = self.certificates().any(|own| others.contains(own));
        while self.root().is_none() {
            let with = |issuer: &CertificateDer<'static>| {
                let issuers = self.issuers.iter().chain([issuer]).cloned().collect();
                Self::new(self.ca.clone(), issuers)
                    .ok()
                    .filter(|longer| longer.issuers.len() > self.issuers.len())
            };
            let Some(longer) = others.iter().find_map(with) else {
                break;
            };

            self = longer;
            related = true;
        }

        if related { Ok(self) } else { Err(unrelated) }
    }

    /// The CA certificate itself.
    pub fn ca(&self) -> &CertificateDer<'static> {
        &self.ca
    }

    /// All certificates, the CA first.
    pub fn certificates(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        std::iter::once(&self.ca).chain(&self.issuers)
    }

    /// The root, if the chain contains it. A self-signed CA is its own root.
    pub fn root(&self) -> Option<&CertificateDer<'static>> {
        if self.rooted {
            Some(self.issuers.last().unwrap_or(&self.ca))
        } else {
            None
        }
    }

    /// The certificates that servers and clients present after their leaf: all except the root,
    /// which peers already have. A self-signed CA is included.
    pub fn presented(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        let hidden = usize::from(self.rooted && !self.issuers.is_empty());
        self.certificates().take(1 + self.issuers.len() - hidden)
    }

    /// Checks that the CA may sign for `domain`: its certificate names this trust domain or none.
    ///
    /// # Errors
    /// When the certificate names another trust domain.
    pub fn check_trust_domain(&self, domain: &TrustDomain) -> Result<(), CaChainError> {
        let fault = |problem| CaChainError { number: 1, problem };
        let certificate = parse_certificate(&self.ca).map_err(|_| fault(CaProblem::Malformed))?;
        let mut names = uri_names(&certificate).unwrap_or_default().into_iter();

        match names.find(|uri| trust_domain_of(uri).as_ref() != Some(domain)) {
            None => Ok(()),
            Some(found) => Err(fault(CaProblem::OtherDomain {
                found: found.to_owned(),
                wanted: domain.clone(),
            })),
        }
    }

    /// Checks that all certificates are valid at `now`.
    ///
    /// # Errors
    /// The first certificate that is not valid.
    pub fn check_validity(&self, now: SystemTime) -> Result<(), CaChainError> {
        let now = unix_seconds(now);

        for (at, der) in self.certificates().enumerate() {
            let fault = |problem| CaChainError {
                number: at + 1,
                problem,
            };
            let certificate = parse_certificate(der).map_err(|_| fault(CaProblem::Malformed))?;
            let lifetime = validity(&certificate);
            if now < lifetime.not_before {
                return Err(fault(CaProblem::NotYetValid));
            }

            if now > lifetime.not_after {
                return Err(fault(CaProblem::Expired));
            }
        }

        Ok(())
    }

    /// The certificates as PEM, in order.
    pub fn to_pem(&self) -> String {
        pem::write_certificates(self.certificates())
    }
}

/// Whether both certificates belong to the chain, but in another order.
fn is_misplaced(
    child: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
    all: &[X509Certificate<'_>],
) -> bool {
    let belongs = |one: &X509Certificate<'_>| {
        let mut others = all.iter().filter(|other| other.as_raw() != one.as_raw());
        others.any(|other| signature::signed_by(one, other) || signature::signed_by(other, one))
    };
    belongs(issuer) && belongs(child)
}

/// Maximum number of CAs below this one; `None` if unlimited.
pub(crate) fn path_len(certificate: &X509Certificate<'_>) -> Option<u32> {
    certificate
        .basic_constraints()
        .ok()
        .flatten()
        .and_then(|constraints| constraints.value.path_len_constraint)
}

/// Reasons why the certificate cannot be used as a CA, apart from its position and dates.
pub(super) fn problems(certificate: &X509Certificate<'_>) -> Vec<CaProblem> {
    let mut found = Vec::new();
    let (Ok(constraints), Ok(usage), Ok(names)) = (
        certificate.basic_constraints(),
        certificate.key_usage(),
        uri_names(certificate),
    ) else {
        return vec![CaProblem::Malformed];
    };

    if !constraints.is_some_and(|c| c.value.ca) {
        found.push(CaProblem::NotCa);
    } else if usage.is_some_and(|u| !u.value.key_cert_sign()) {
        found.push(CaProblem::NoCertSign);
    }

    let (key, strong) = key_kind::describe(certificate.public_key());
    if !strong {
        found.push(CaProblem::Key(key));
    }

    if let Some(hash) = signature::weak(certificate) {
        found.push(CaProblem::Signature(hash.to_owned()));
    }

    let wrong = names
        .iter()
        .find(|uri| trust_domain_of(uri).is_none())
        .or_else(|| names.get(1));

    if let Some(uri) = wrong
        && !found.contains(&CaProblem::NotCa)
    {
        found.push(CaProblem::Name((*uri).to_owned()));
    }

    found
}

#[cfg(test)]
mod tests;
