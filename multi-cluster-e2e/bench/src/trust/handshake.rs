//! A mutual TLS 1.3 handshake in memory, with the verifiers of Isthmus and with those of rustls.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::ensure;
use federation_model::Bundle;
use federation_trust::authorize::AllowAll;
use federation_trust::csr::verify_csr;
use federation_trust::tls::{
    ClientAuth, ClientTls, ServerAuth, ServerTls, client_config, server_config,
};
use federation_trust::{
    BundleSet, DomainCa, Identity, Lifetime, PrivateKey, SharedBundles, SharedIdentity, provider,
};
use rcgen::{CertificateParams, Issuer, KeyPair};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection};
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer, ServerName};

const NAME: &str = "echo.demo.svc.clusterset.local";
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Client and server configurations.
pub(super) struct Configs {
    isthmus: (Arc<ClientConfig>, Arc<ServerConfig>),
    rustls: (Arc<ClientConfig>, Arc<ServerConfig>),
}

impl Configs {
    pub(super) fn new() -> anyhow::Result<Self> {
        let domain = "east.lab".parse()?;
        let ca = DomainCa::create(&domain, Lifetime::starting_at(SystemTime::now(), 9 * DAY))?;
        Ok(Self {
            isthmus: isthmus_configs(&ca)?,
            rustls: rustls_configs(&ca)?,
        })
    }

    pub(super) fn isthmus(&self) -> anyhow::Result<()> {
        handshake(&self.isthmus.0, &self.isthmus.1)
    }

    pub(super) fn rustls(&self) -> anyhow::Result<()> {
        handshake(&self.rustls.0, &self.rustls.1)
    }
}

fn isthmus_configs(ca: &DomainCa) -> anyhow::Result<(Arc<ClientConfig>, Arc<ServerConfig>)> {
    let key = PrivateKey::generate()?;
    let id = "spiffe://east.lab/ns/demo/sa/echo".parse()?;
    let chain = ca.issue(
        &verify_csr(&key.csr()?.0)?,
        &id,
        Lifetime::starting_at(SystemTime::now(), DAY),
    )?;

    let identity = SharedIdentity::new(Identity::new(chain, &key)?);
    let bundle = Bundle::new(ca.domain().clone(), vec![ca.ca_certificate()], 1, 0);
    let bundles = SharedBundles::new(BundleSet::from_bundles([&bundle]).0);

    let client = client_config(ClientTls {
        identity: Some(identity.clone()),
        server: ServerAuth::Bundles {
            bundles: bundles.clone(),
            authorize: Arc::new(AllowAll),
        },
        alpn: Vec::new(),
    })?;

    let authorize = Arc::new(AllowAll);
    let server = server_config(ServerTls {
        identity,
        bundles,
        client_auth: ClientAuth::Required,
        authorize,
        alpn: Vec::new(),
    })?;
    Ok((client, server))
}

fn rustls_configs(ca: &DomainCa) -> anyhow::Result<(Arc<ClientConfig>, Arc<ServerConfig>)> {
    let key = KeyPair::generate()?;
    let signer = Issuer::from_ca_cert_der(ca.certificate(), KeyPair::from_pem(&ca.key_pem())?)?;
    let leaf = CertificateParams::new([NAME.to_owned()])?.signed_by(&key, &signer)?;
    let chain = vec![leaf.der().clone(), ca.certificate().clone()];
    let key = || PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let mut roots = RootCertStore::empty();
    roots.add(ca.certificate().clone())?;

    let roots = Arc::new(roots);
    let versions = [&rustls::version::TLS13, &rustls::version::TLS12];
    let verifier =
        WebPkiServerVerifier::builder_with_provider(roots.clone(), provider()).build()?;
    let mut client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&versions)?
        .with_webpki_verifier(verifier)
        .with_client_auth_cert(chain.clone(), key())?;
    client.resumption = Resumption::disabled();

    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider()).build()?;
    let mut server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&versions)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key())?;
    server.send_tls13_tickets = 0;
    Ok((Arc::new(client), Arc::new(server)))
}

fn handshake(client: &Arc<ClientConfig>, server: &Arc<ServerConfig>) -> anyhow::Result<()> {
    let mut client = ClientConnection::new(Arc::clone(client), ServerName::try_from(NAME)?)?;
    let mut server = ServerConnection::new(Arc::clone(server))?;
    let mut wire = Vec::new();

    for _round in 0..4 {
        while client.wants_write() {
            client.write_tls(&mut wire)?;
        }

        let mut received = wire.as_slice();
        while !received.is_empty() {
            server.read_tls(&mut received)?;
            server.process_new_packets()?;
        }

        wire.clear();
        while server.wants_write() {
            server.write_tls(&mut wire)?;
        }

        let mut received = wire.as_slice();
        while !received.is_empty() {
            client.read_tls(&mut received)?;
            client.process_new_packets()?;
        }

        wire.clear();
    }

    ensure!(
        !client.is_handshaking() && !server.is_handshaking(),
        "the handshake is not complete"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshakes_complete() {
        let configs = Configs::new().unwrap();
        configs.isthmus().unwrap();
        configs.rustls().unwrap();
    }
}
