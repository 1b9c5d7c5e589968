//! Ordinary TLS: certificates with DNS names, as servers on the internet have them.

use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};

/// A certificate with its private key, in PEM.
#[derive(Debug, Clone)]
pub struct Certificate {
    pub chain: String,
    pub key: String,
}

pub struct WebCa {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl WebCa {
    pub fn generate() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Self {
            pem,
            issuer: Issuer::new(params, key),
        }
    }

    /// Its certificate.
    pub fn pem(&self) -> String {
        self.pem.clone()
    }

    /// A certificate for this DNS name.
    pub fn issue(&self, name: &str) -> Arc<Certificate> {
        self.issue_to(None, &[name])
    }

    /// A certificate with a common name, for these DNS names.
    pub fn issue_to(&self, common_name: Option<&str>, names: &[&str]) -> Arc<Certificate> {
        let key = KeyPair::generate().unwrap();
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let mut params = CertificateParams::new(names).unwrap();

        // With the default, which the CA has, the certificate would look self-signed.
        params.distinguished_name = DistinguishedName::new();
        if let Some(name) = common_name {
            params.distinguished_name.push(DnType::CommonName, name);
        }

        let chain = params.signed_by(&key, &self.issuer).unwrap().pem();
        Arc::new(Certificate {
            chain,
            key: key.serialize_pem(),
        })
    }

    /// A client certificate, and the revocation list that has it.
    pub fn issue_revoked(&self) -> (Arc<Certificate>, String) {
        let key = KeyPair::generate().unwrap();
        let serial_number = rcgen::SerialNumber::from(7_u64);
        let mut params = CertificateParams::new(vec!["revoked.example.com".to_owned()]).unwrap();
        params.distinguished_name = DistinguishedName::new();
        params.serial_number = Some(serial_number.clone());

        let chain = params.signed_by(&key, &self.issuer).unwrap().pem();
        let revocation_time = rcgen::date_time_ymd(2020, 1, 1);
        let revoked = rcgen::RevokedCertParams {
            serial_number,
            revocation_time,
            reason_code: None,
            invalidity_date: None,
        };

        let list = rcgen::CertificateRevocationListParams {
            this_update: revocation_time,
            next_update: rcgen::date_time_ymd(2100, 1, 1),
            crl_number: 1_u64.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };

        let list = list.signed_by(&self.issuer).unwrap().pem().unwrap();
        (
            Arc::new(Certificate {
                chain,
                key: key.serialize_pem(),
            }),
            list,
        )
    }

    /// A client that trusts this CA, and has a certificate or none.
    pub fn client(&self, own: Option<&Certificate>, alpn: &[&str]) -> ClientConfig {
        let config = ClientConfig::builder().with_root_certificates(self.roots());
        let mut config = match own {
            Some(own) => config.with_client_auth_cert(chain(own), key(own)).unwrap(),
            None => config.with_no_client_auth(),
        };
        config.alpn_protocols = protocols(alpn);
        config
    }

    /// A server that requires a client certificate of this CA.
    pub fn mutual_server(&self, own: &Certificate) -> ServerConfig {
        let clients = rustls::server::WebPkiClientVerifier::builder(self.roots().into())
            .build()
            .unwrap();
        ServerConfig::builder()
            .with_client_cert_verifier(clients)
            .with_cert_resolver(server(own, &[]).cert_resolver)
    }

    /// A client that only has TLS 1.2.
    pub fn old_client(&self) -> ClientConfig {
        let config = ClientConfig::builder_with_protocol_versions(&[&rustls::version::TLS12]);
        config
            .with_root_certificates(self.roots())
            .with_no_client_auth()
    }

    pub fn roots(&self) -> RootCertStore {
        let mut roots = RootCertStore::empty();
        roots
            .add(CertificateDer::from_pem_slice(self.pem.as_bytes()).unwrap())
            .unwrap();
        roots
    }
}

/// A server with this certificate.
pub fn server(own: &Certificate, alpn: &[&str]) -> ServerConfig {
    let config = ServerConfig::builder().with_no_client_auth();
    let mut config = config.with_single_cert(chain(own), key(own)).unwrap();
    config.alpn_protocols = protocols(alpn);
    config
}

pub fn protocols(names: &[&str]) -> Vec<Vec<u8>> {
    names.iter().map(|name| name.as_bytes().to_vec()).collect()
}

pub fn chain(certificate: &Certificate) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(certificate.chain.as_bytes())
        .map(Result::unwrap)
        .collect()
}

pub fn key(certificate: &Certificate) -> PrivateKeyDer<'static> {
    PrivateKeyDer::from_pem_slice(certificate.key.as_bytes()).unwrap()
}
