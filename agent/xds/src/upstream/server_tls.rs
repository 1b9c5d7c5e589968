//! TLS with servers outside of the mesh.

use agent_envoy_api::envoy::config::core::v3::TransportSocket;
use agent_envoy_api::envoy::extensions::transport_sockets::tls::v3::{
    CertificateValidationContext, TlsCertificate,
};
use agent_ir::{Backend, Credentials};
use agent_policy::ServerTls;

use crate::common::messages::{file, inline};
use crate::ingress::tls::{client_context, expected, originate, system_authorities};

/// Connects to a server. If its host is a wildcard, the request has its name (see `discovery`).
pub(super) fn socket(tls: &ServerTls, backend: &Backend) -> TransportSocket {
    let host = Some(backend.id.host()).filter(|host| !host.starts_with('*'));
    let sni = tls.sni.clone().or(host);
    let names = if tls.names.is_empty() {
        sni.as_slice()
    } else {
        &tls.names
    };

    let Credentials {
        certificate,
        authorities,
    } = backend.credentials.clone().unwrap_or_default();

    let validation = CertificateValidationContext {
        trusted_ca: Some(
            authorities
                .map(inline)
                .or_else(|| tls.files.authorities.as_deref().map(file))
                .unwrap_or_else(system_authorities),
        ),
        crl: tls.files.crl.as_deref().map(file),
        match_typed_subject_alt_names: names.iter().map(|name| expected(&name.into())).collect(),
        ..CertificateValidationContext::default()
    };

    let of_secret = certificate.map(|it| (inline(it.chain.clone()), inline(it.key.clone())));
    let of_files = tls
        .files
        .certificate
        .as_ref()
        .map(|(chain, key)| (file(chain), file(key)));

    let mut context = client_context(
        &[],
        (!tls.is_unverified).then_some(validation),
        backend.port.app,
    );

    context
        .tls_certificates
        .extend(of_secret.or(of_files).map(|(chain, key)| TlsCertificate {
            certificate_chain: Some(chain),
            private_key: Some(key),
            ..TlsCertificate::default()
        }));
    originate(sni.unwrap_or_default(), context)
}
