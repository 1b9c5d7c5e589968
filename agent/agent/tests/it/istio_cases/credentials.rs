//! The certificates, Secrets and tokens of all cases.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_testkit::gateway_api::secret;
use anyhow::{Context, Result};
use federation_testkit::AcceptAll;
use federation_testkit::ca::Ca;
use federation_testkit::web::{Certificate, WebCa, chain, key, protocols};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{EncodingKey, Header};
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};
use serde_json::{Value, json};

use super::case::Request;

pub struct Credentials {
    /// For the servers of all hosts. It accepts clients with a certificate of its CA, and without
    /// one.
    pub server: Arc<ServerConfig>,
    /// By the name of their Secret, with the certificate of their CA.
    certificates: BTreeMap<&'static str, (Arc<Certificate>, String)>,
    mesh: Ca,
}

impl Credentials {
    pub fn new(mesh: &Ca) -> Self {
        let ca = WebCa::generate();

        let other = WebCa::generate();
        let certificates = BTreeMap::from([
            ("shop", (ca.issue("shop.example.com"), ca.pem())),
            ("wildcard", (ca.issue("*.example.com"), ca.pem())),
            (
                "partner",
                (
                    ca.issue_to(Some("partner"), &["partner.example.com"]),
                    ca.pem(),
                ),
            ),
            (
                "untrusted",
                (
                    other.issue_to(Some("untrusted"), &["partner.example.com"]),
                    other.pem(),
                ),
            ),
        ]);

        let own = ca.issue_to(
            Some("server"),
            &["*.example.com", "*.demo.svc.cluster.local"],
        );

        let clients = WebPkiClientVerifier::builder(ca.roots().into())
            .allow_unauthenticated()
            .build()
            .unwrap();
        let server = ServerConfig::builder().with_client_cert_verifier(clients);
        let mut server = server.with_single_cert(chain(&own), key(&own)).unwrap();
        server.alpn_protocols = protocols(&["h2", "http/1.1"]);

        Self {
            server: Arc::new(server),
            certificates,
            mesh: Ca(Arc::clone(&mesh.0)),
        }
    }

    pub fn secrets(&self) -> Vec<Value> {
        let mut secrets = Vec::new();
        for namespace in ["demo", "istio-system"] {
            for (name, (certificate, ca)) in &self.certificates {
                let mut resource = secret(name, certificate);
                resource["metadata"]["namespace"] = namespace.into();
                resource["stringData"]["ca.crt"] = ca.as_str().into();
                secrets.push(resource);
            }
        }

        secrets
    }

    /// The name of the Secret with a certificate.
    pub fn secret_with(&self, leaf: &CertificateDer<'_>) -> Option<&'static str> {
        let mut all = self.certificates.iter();
        all.find(|(_, (certificate, _))| chain(certificate)[0][..] == leaf[..])
            .map(|(name, _)| *name)
    }

    /// A client that accepts any server. It offers `alpn`, unless the request names other
    /// protocols.
    pub fn client(&self, request: &Request, alpn: &[&str]) -> Result<ClientConfig> {
        let builder = if request.tls12 {
            ClientConfig::builder_with_protocol_versions(&[&rustls::version::TLS12])
        } else {
            ClientConfig::builder()
        };

        let builder = builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AcceptAll));

        let mut config = match request.certificate.as_deref() {
            None => builder.with_no_client_auth(),
            Some(id) if id.starts_with("spiffe://") => {
                let identity = self.mesh.identity(id);
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(
                    identity.certified_key(),
                )))
            }
            Some(name) => {
                let (own, _) = self.certificates.get(name).context("unknown certificate")?;
                builder.with_client_auth_cert(chain(own), key(own))?
            }
        };

        config.enable_sni = request.sni.as_deref() != Some("");
        config.alpn_protocols = match &request.alpn {
            Some(names) => names.iter().map(|name| name.as_bytes().to_vec()).collect(),
            None => protocols(alpn),
        };
        Ok(config)
    }
}

fn signing_key(is_forged: bool) -> EncodingKey {
    let secret = if is_forged {
        "another secret with at least 32 characters"
    } else {
        "a secret with at least 32 characters"
    };
    EncodingKey::from_secret(secret.as_bytes()).unwrap()
}

/// The keys of the issuer of tokens.
pub fn jwks() -> String {
    let key = Jwk::from_encoding_key(&signing_key(false), Header::default().alg).unwrap();
    json!({"keys": [key]}).to_string()
}

/// A JWT. `claims` is a JSON merge patch for the default claims.
pub fn token(claims: &Value, is_forged: bool) -> String {
    let mut all = json!({"iss": "https://id.example.com", "sub": "ana", "exp": 4_000_000_000_u64});
    json_patch::merge(&mut all, claims);
    jsonwebtoken::encode(&Header::default(), &all, &signing_key(is_forged)).unwrap()
}
