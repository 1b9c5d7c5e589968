//! The certificate authority of one trust domain.

mod anchor;

use std::fmt;
use std::time::Duration;

use federation_model::bundle::CaCertificate;
use federation_model::revocation::Holder;
use federation_model::token::KeyHash;
use federation_model::{Bundle, CaId, SpiffeId, TrustDomain};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyUsagePurpose, SanType, SerialNumber,
};
use rustls_pki_types::{CertificateDer, UnixTime};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::bundle_set::{Anchor, BundleSet};
use crate::ca::{CaChain, KeyKind};
use crate::csr::{VerifiedCsr, verify_csr};
use crate::error::TrustError;
use crate::infra::gateway_id;
use crate::key::PrivateKey;
use crate::lifetime::{Lifetime, dates};
use crate::names::issued_by;
use crate::pem;
use crate::verify::verify_peer;

/// Signs the leaf certificates of one trust domain. Its own certificate is self-signed or signed by
/// a root that several trust domains share. In both cases the domain's bundle contains this CA and
/// not the root.
#[derive(Clone)]
pub struct DomainCa {
    domain: TrustDomain,
    id: CaId,
    chain: CaChain,
    lifetime: Lifetime,
    signing_lifetime: Lifetime,
    key: PrivateKey,
}

impl DomainCa {
    /// Creates a self-signed CA for `domain` (ECDSA P-256). It can only sign leaf certificates.
    pub fn create(domain: &TrustDomain, lifetime: Lifetime) -> Result<Self, TrustError> {
        Self::self_signed(domain, PrivateKey::generate()?, lifetime, 0)
    }

    /// Creates a self-signed clusterset CA that can also sign the intermediate CAs of servers.
    pub fn create_offline(
        domain: &TrustDomain,
        kind: KeyKind,
        lifetime: Lifetime,
    ) -> Result<Self, TrustError> {
        Self::self_signed(domain, PrivateKey::generate_kind(kind)?, lifetime, 1)
    }

    fn self_signed(
        domain: &TrustDomain,
        key: PrivateKey,
        lifetime: Lifetime,
        below: u8,
    ) -> Result<Self, TrustError> {
        let mut params = ca_params("Isthmus CA", key.public_hash(), lifetime, below)?;
        params.subject_alt_names = vec![uri(format!("spiffe://{domain}"))?];

        let certificate = params
            .self_signed(&*key.pair())
            .map_err(TrustError::Issue)?
            .der()
            .clone();

        Self::from_parts(
            domain,
            CaChain::new(certificate, Vec::new()).map_err(TrustError::Ca)?,
            key,
        )
    }

    /// Loads a CA of `domain` from PEM. The first certificate is the CA's. Its issuers may follow,
    /// for peers that trust the root.
    ///
    /// # Errors
    /// If the chain is invalid, names another trust domain, or does not match the key.
    pub fn load(domain: &TrustDomain, cert_pem: &str, key_pem: &str) -> Result<Self, TrustError> {
        Self::from_signed_request(domain, cert_pem, PrivateKey::from_pem(key_pem)?)
    }

    /// Loads a CA whose certificate another CA signed for a [`PrivateKey::ca_request`].
    ///
    /// # Errors
    /// See [`Self::load`].
    pub fn from_signed_request(
        domain: &TrustDomain,
        cert_pem: &str,
        key: PrivateKey,
    ) -> Result<Self, TrustError> {
        let ca = Self::from_parts(domain, CaChain::from_pem(cert_pem)?, key)?;
        ca.self_check()?;
        Ok(ca)
    }

    /// Issues a certificate and verifies it as a peer would. This detects unusual external CA
    /// certificates, whose leaf certificates do not verify, at startup instead of at the first
    /// handshake.
    fn self_check(&self) -> Result<(), TrustError> {
        let key = PrivateKey::generate()?;
        let csr = verify_csr(&key.csr()?.0).map_err(TrustError::Csr)?;
        let chain = self.issue(&csr, &gateway_id(&self.domain), self.lifetime)?;
        let bundle = Bundle::new(self.domain.clone(), vec![self.ca_certificate()], 0, 0);
        let moment = Duration::from_secs(self.lifetime.not_before.try_into().unwrap_or(0));
        let (bundles, _) = BundleSet::from_bundles([&bundle]);
        verify_peer(&chain, &bundles, UnixTime::since_unix_epoch(moment))
            .map(drop)
            .map_err(TrustError::Svid)
    }

    pub(crate) fn from_parts(
        domain: &TrustDomain,
        chain: CaChain,
        key: PrivateKey,
    ) -> Result<Self, TrustError> {
        chain.check_trust_domain(domain).map_err(TrustError::Ca)?;
        let anchor =
            Anchor::parse(domain, chain.ca()).map_err(|source| TrustError::CaCertificate {
                domain: domain.clone(),
                source,
            })?;

        key.matches_certificate(chain.ca())?;

        let id = anchor.id();
        let lifetime = anchor.lifetime();
        Ok(Self {
            domain: domain.clone(),
            id,
            lifetime,
            signing_lifetime: lifetime,
            chain,
            key,
        })
    }

    /// The trust domain of this CA.
    pub fn domain(&self) -> &TrustDomain {
        &self.domain
    }

    /// The id of this CA.
    pub fn id(&self) -> CaId {
        self.id
    }

    /// Validity period of the CA certificate.
    pub fn lifetime(&self) -> Lifetime {
        self.lifetime
    }

    /// The period in which it signs: that of its certificate, or of [its
    /// anchor](Self::with_anchor).
    pub fn signing_lifetime(&self) -> Lifetime {
        self.signing_lifetime
    }

    /// The CA certificate.
    pub fn certificate(&self) -> &CertificateDer<'static> {
        self.chain.ca()
    }

    /// The CA certificate and its issuers.
    pub fn chain(&self) -> &CaChain {
        &self.chain
    }

    /// The CA certificate as PEM.
    pub fn cert_pem(&self) -> String {
        pem::write_certificates([self.certificate()])
    }

    /// The private key as PEM, zeroed when dropped.
    pub fn key_pem(&self) -> Zeroizing<String> {
        self.key.to_pem()
    }

    /// The CA certificate as the bundle stores it.
    pub fn ca_certificate(&self) -> CaCertificate {
        CaCertificate(self.certificate().to_vec())
    }

    /// SHA-256 of the CA certificate.
    pub fn fingerprint(&self) -> [u8; 32] {
        Sha256::digest(self.certificate()).into()
    }

    /// SHA-256 of the CA certificate, as 64 lower-case hex digits.
    pub fn fingerprint_hex(&self) -> String {
        hex::encode(self.fingerprint())
    }

    /// Issues a certificate for `id` and the key of the request. Returns the leaf, this CA, and its
    /// issuers without the root.
    ///
    /// The leaf lies within [`Self::signing_lifetime`]. The caller must verify that the requester
    /// owns `id`.
    ///
    /// # Errors
    /// If `id` belongs to another trust domain, or the CA is not valid at any time of `lifetime`.
    pub fn issue(
        &self,
        csr: &VerifiedCsr,
        id: &SpiffeId,
        lifetime: Lifetime,
    ) -> Result<Vec<CertificateDer<'static>>, TrustError> {
        self.issue_described(csr, id, None, lifetime)
    }

    /// The same with a `description` in the subject. It only informs peers: the SPIFFE id alone
    /// identifies the workload.
    ///
    /// # Errors
    /// See [`DomainCa::issue`].
    pub fn issue_described(
        &self,
        csr: &VerifiedCsr,
        id: &SpiffeId,
        description: Option<&str>,
        lifetime: Lifetime,
    ) -> Result<Vec<CertificateDer<'static>>, TrustError> {
        if id.trust_domain() != &self.domain {
            return Err(TrustError::OtherDomain {
                domain: self.domain.clone(),
                asked: id.trust_domain().clone(),
            });
        }

        let expired = || TrustError::CaExpired {
            domain: self.domain.clone(),
        };
        let (not_before, not_after) =
            dates(lifetime.within(self.signing_lifetime).ok_or_else(expired)?)?;

        let mut params = CertificateParams::default();
        params.not_before = not_before;
        params.not_after = not_after;
        let serial = Holder::new(self.key.pair().public_key_raw(), id).serial(rand::random());
        params.serial_number = Some(SerialNumber::from_slice(serial.as_bytes()));

        // With an empty subject, the SPIFFE id is the only name, and the SAN is critical (RFC 5280
        // section 4.2.1.6).
        params.distinguished_name = DistinguishedName::new();

        if let Some(description) = description {
            params
                .distinguished_name
                .push(DnType::from_oid(&crate::svid::DESCRIPTION), description);
        }

        params.subject_alt_names = vec![uri(id.to_string())?];
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;

        let pair = self.key.pair();
        let issuer =
            Issuer::from_ca_cert_der(self.certificate(), &*pair).map_err(TrustError::Issue)?;
        let leaf = params
            .signed_by(csr.public_key(), &issuer)
            .map_err(TrustError::Issue)?;

        let leaf = issued_by(self.certificate(), &pair, leaf.der())?;
        Ok(std::iter::once(leaf)
            .chain(self.chain.presented().cloned())
            .collect())
    }
}

/// Parameters of all our CA certificates. `below` is the maximum number of CAs below this one.
pub(crate) fn ca_params(
    name: &str,
    key: KeyHash,
    lifetime: Lifetime,
    below: u8,
) -> Result<CertificateParams, TrustError> {
    let (not_before, not_after) = dates(lifetime)?;
    let mut params = CertificateParams::default();
    params.not_before = not_before;
    params.not_after = not_after;
    params.serial_number = Some(random_serial());
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(below));

    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
        KeyUsagePurpose::DigitalSignature,
    ];

    // The key hash distinguishes the CAs of one domain. The domain itself may not fit into a common
    // name (64 bytes).
    let mut subject = DistinguishedName::new();
    let suffix: String = hex::encode(key.0).chars().take(16).collect();
    subject.push(DnType::CommonName, format!("{name} {suffix}"));
    params.distinguished_name = subject;
    Ok(params)
}

/// 16 random bytes, positive and not zero (RFC 5280 section 4.1.2.2), so that renewed certificates
/// have new serials.
fn random_serial() -> SerialNumber {
    let mut bytes: [u8; 16] = rand::random();
    if let Some(first) = bytes.first_mut() {
        *first = (*first & 0x7f) | 0x40;
    }
    SerialNumber::from_slice(&bytes)
}

pub(crate) fn uri(text: String) -> Result<SanType, TrustError> {
    text.try_into().map(SanType::URI).map_err(TrustError::Issue)
}

impl fmt::Debug for DomainCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DomainCa")
            .field("domain", &self.domain)
            .field("fingerprint", &self.fingerprint_hex())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
