//! Issues a workload certificate with Isthmus, and one with the same fields with rcgen alone.

use std::time::{Duration, SystemTime};

use federation_trust::csr::{VerifiedCsr, verify_csr};
use federation_trust::{DomainCa, Identity, Lifetime, PrivateKey};
use rcgen::{
    CertificateParams, DistinguishedName, ExtendedKeyUsagePurpose, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};

const ID: &str = "spiffe://east.lab/ns/demo/sa/echo";
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Both issuers use the same CA key.
pub(super) struct Issuers {
    ca: DomainCa,
    signer: Issuer<'static, KeyPair>,
    /// Key of the workload.
    key: PrivateKey,
    request: VerifiedCsr,
    public: KeyPair,
}

impl Issuers {
    pub(super) fn new() -> anyhow::Result<Self> {
        let ca = DomainCa::create(
            &"east.lab".parse()?,
            Lifetime::starting_at(SystemTime::now(), 9 * DAY),
        )?;
        let signer = Issuer::from_ca_cert_der(ca.certificate(), KeyPair::from_pem(&ca.key_pem())?)?;
        let key = PrivateKey::generate()?;
        let request = verify_csr(&key.csr()?.0)?;
        let public = KeyPair::from_pem(&key.to_pem())?;

        Ok(Self {
            ca,
            signer,
            key,
            request,
            public,
        })
    }

    /// Issues a certificate and verifies it, as an agent does.
    pub(super) fn isthmus(&self) -> anyhow::Result<Identity> {
        let lifetime = Lifetime::starting_at(SystemTime::now(), DAY);
        Ok(Identity::new(
            self.ca.issue(&self.request, &ID.parse()?, lifetime)?,
            &self.key,
        )?)
    }

    pub(super) fn rcgen(&self) -> anyhow::Result<()> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.subject_alt_names = vec![SanType::URI(ID.try_into()?)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];

        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(&self.public, &self.signer).map(drop)?)
    }
}
