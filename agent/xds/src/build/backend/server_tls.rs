//! TLS with servers outside of the mesh.

use agent_envoy_api::envoy::config::core::v3::TransportSocket;
use agent_envoy_api::envoy::extensions::transport_sockets::tls::v3::CertificateValidationContext;
use agent_policy::{ServerTls, SubjectName};
use federation_model::data_plane::AppProtocol;

use crate::build::ingress::tls::{expected, originate, system_authorities};

/// Connects to a server. `host` is its name; for a wildcard, the request says which one (see `discovery`).
pub(super) fn socket(tls: &ServerTls, host: &str, app: AppProtocol) -> TransportSocket {
    let host = Some(host).filter(|host| !host.starts_with('*'));
    let sni = tls.sni.as_deref().or(host).unwrap_or_default();
    let of_sni = [sni.to_owned()];
    let names = if tls.names.is_empty() { of_sni.as_slice() } else { &tls.names };
    let name = |name: &String| match name.contains("://") {
        true => SubjectName::Uri(name.clone()),
        false => SubjectName::Dns(name.clone()),
    };
    let names = names.iter().filter(|name| !name.is_empty()).map(|text| expected(&name(text)));
    let validation = CertificateValidationContext {
        trusted_ca: Some(system_authorities()),
        match_typed_subject_alt_names: names.collect(),
        ..CertificateValidationContext::default()
    };
    originate(sni.to_owned(), &[], (!tls.is_unverified).then_some(validation), app)
}
