//! Creates valid and invalid certificates.

use federation_model::Bundle;
use federation_model::bundle::CaCertificate;
use federation_trust::{BundleSet, Identity, PrivateKey};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use rustls_pki_types::CertificateDer;
use time::OffsetDateTime;

/// A CA. The certificates that it issues can be edited before they are signed.
pub struct TestCa {
    pub certificate: CertificateDer<'static>,
    params: CertificateParams,
    key: KeyPair,
    now: i64,
}

pub fn uri(text: &str) -> SanType {
    SanType::URI(text.try_into().unwrap())
}

pub fn dns(text: &str) -> SanType {
    SanType::DnsName(text.try_into().unwrap())
}

pub fn at(seconds: i64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(seconds).unwrap()
}

pub fn unedited(_: &mut CertificateParams) {}

fn ca_params(name: &str, now: i64) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.not_before = at(now - 3_600);
    params.not_after = at(now + 3_600);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];

    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    params.distinguished_name = subject;
    params
}

impl TestCa {
    /// Creates a self-signed CA with this name, valid from one hour before to one hour after `now`.
    pub fn root(name: &str, now: i64, edit: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = ca_params(name, now);
        edit(&mut params);

        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap().der().clone();
        Self {
            certificate,
            params,
            key,
            now,
        }
    }

    /// Creates a CA that this one signs.
    pub fn intermediate(&self, name: &str, edit: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = ca_params(name, self.now);
        edit(&mut params);

        let key = KeyPair::generate().unwrap();
        let issuer = Issuer::from_params(&self.params, &self.key);
        let certificate = params.signed_by(&key, &issuer).unwrap().der().clone();

        Self {
            certificate,
            params,
            key,
            now: self.now,
        }
    }

    /// Issues a valid leaf certificate after `edit`. Returns the chain with this CA.
    pub fn leaf(
        &self,
        id: &str,
        edit: impl FnOnce(&mut CertificateParams),
    ) -> (Vec<CertificateDer<'static>>, PrivateKey) {
        let mut params = CertificateParams::default();
        params.not_before = at(self.now - 60);
        params.not_after = at(self.now + 1_800);
        params.distinguished_name = DistinguishedName::new();
        params.subject_alt_names = vec![uri(id)];
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];

        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        edit(&mut params);

        let key = KeyPair::generate().unwrap();
        let issuer = Issuer::from_params(&self.params, &self.key);
        let leaf = params.signed_by(&key, &issuer).unwrap().der().clone();
        let key = PrivateKey::from_pem(&key.serialize_pem()).unwrap();
        (vec![leaf, self.certificate.clone()], key)
    }

    /// The self-signed CA with the same name and key, which an agent publishes for a CA below a
    /// shared root.
    pub fn into_anchor(self) -> Self {
        Self {
            certificate: self.params.self_signed(&self.key).unwrap().der().clone(),
            ..self
        }
    }

    /// Its own certificate and key.
    pub fn into_credentials(self) -> (Vec<CertificateDer<'static>>, PrivateKey) {
        (
            vec![self.certificate],
            PrivateKey::from_pem(&self.key.serialize_pem()).unwrap(),
        )
    }

    /// Issues a valid identity.
    pub fn identity(&self, id: &str) -> Identity {
        let (chain, key) = self.leaf(id, unedited);
        Identity::new(chain, &key).unwrap()
    }
}

/// Creates a bundle with these CAs.
pub fn bundle(domain: &str, authorities: &[&TestCa]) -> Bundle {
    Bundle::new(
        domain.parse().unwrap(),
        authorities
            .iter()
            .map(|a| CaCertificate(a.certificate.to_vec()))
            .collect(),
        1,
        300,
    )
}

/// Creates a bundle set and asserts that it has no problems.
pub fn bundles(all: &[Bundle]) -> BundleSet {
    let (set, problems) = BundleSet::from_bundles(all);
    assert_eq!(problems, []);
    set
}
