//! Clients of the federation's admin API.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, anyhow};
use federation_client::{AdminClient, Servers, Timing};
use federation_model::Bundle;
use federation_model::bundle::CaCertificate;
use federation_trust::Identity;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

/// Creates an operator's client with the identity in the directory `admin` (`cert.pem`, `key.pem`,
/// `ca.pem`). It connects on the first call.
pub fn connect(admin: &Path, servers: &[SocketAddr]) -> anyhow::Result<AdminClient> {
    let read = |name: &str| {
        let path = admin.join(name);
        std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    };
    let identity = Identity::from_pem(&read("cert.pem")?, &read("key.pem")?)?;
    let ca = CertificateDer::from_pem_slice(read("ca.pem")?.as_bytes())
        .map_err(|error| anyhow!("ca.pem holds no certificate: {error:?}"))?;

    let bundle = Bundle::new(
        identity.id().trust_domain().clone(),
        vec![CaCertificate(ca.to_vec())],
        0,
        0,
    );

    let servers = Servers::new(servers.iter().map(ToString::to_string).collect())?;
    Ok(AdminClient::connect(
        servers,
        identity,
        &bundle,
        Timing::default(),
    )?)
}
