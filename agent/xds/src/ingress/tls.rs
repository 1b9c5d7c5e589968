//! TLS with clients from outside of the mesh, and with services that expect TLS.

use agent_envoy_api::envoy::config::core::v3::{DataSource, TransportSocket};
use agent_envoy_api::envoy::extensions::transport_sockets::tls::v3 as tls;
use agent_policy::{
    BackendTls, ClientCertificateMode, ClientCertificates, Ingress, SubjectName, TlsOptions,
    TlsVersion,
};
use federation_model::AppProtocol;
use tls::certificate_validation_context::TrustChainVerification;
use tls::common_tls_context::ValidationContextType;
use tls::downstream_tls_context::SessionTicketKeysType;
use tls::subject_alt_name_matcher::SanType;
use tls::tls_parameters::TlsProtocol;

use crate::common::messages::{ads, exact, file, inline};
use crate::common::tls::socket;
use crate::resource::{Resource, ResourceSet};

/// The beginning of the names of the secrets with certificates of users.
pub(crate) const CERTIFICATE_PREFIX: &str = "certificate/";

/// The secret with a certificate.
pub(crate) fn secret_name(certificate: &str) -> String {
    format!("{CERTIFICATE_PREFIX}{certificate}")
}

/// SDS: the certificates of a Gateway.
pub(super) fn certificates(ingress: &Ingress) -> ResourceSet {
    let secret = |(name, certificate): (&String, &std::sync::Arc<agent_policy::Certificate>)| {
        let certificate = tls::TlsCertificate {
            certificate_chain: Some(inline(certificate.chain.clone())),
            private_key: Some(inline(certificate.key.clone())),
            ..tls::TlsCertificate::default()
        };

        let name = secret_name(name);
        let secret = tls::Secret {
            name: name.clone(),
            r#type: Some(tls::secret::Type::TlsCertificate(certificate)),
        };
        (name, Resource::new(&secret))
    };

    ingress.certificates.iter().map(secret).collect()
}

/// Terminates TLS. Clients select an application protocol from `alpn`.
pub(super) fn from_clients(
    certificates: &[&String],
    clients: Option<&ClientCertificates>,
    options: &TlsOptions,
    alpn: &[&str],
) -> TransportSocket {
    let validation = clients.map(|ClientCertificates { authorities, mode }| {
        let verification = match mode {
            ClientCertificateMode::Unverified => TrustChainVerification::AcceptUntrusted,
            _ => TrustChainVerification::VerifyTrustChain,
        };

        tls::CertificateValidationContext {
            trusted_ca: Some(inline(authorities.clone())),
            trust_chain_verification: verification.into(),
            match_typed_subject_alt_names: options
                .client_names
                .iter()
                .map(|name| expected(&name.into()))
                .collect(),
            ..tls::CertificateValidationContext::default()
        }
    });

    let context = tls::DownstreamTlsContext {
        common_tls_context: Some(common(certificates, validation, options, alpn)),
        require_client_certificate: clients
            .map(|clients| clients.mode == ClientCertificateMode::Required),
        // A resumed session does not check the client's certificate again.
        session_ticket_keys_type: clients
            .map(|_| SessionTicketKeysType::DisableStatelessSessionResumption(true)),
        disable_stateful_session_resumption: clients.is_some(),
        ..tls::DownstreamTlsContext::default()
    };

    socket("envoy.transport_sockets.tls", &context)
}

/// Connects to a service with TLS.
pub(crate) fn to_backend(backend: &BackendTls, app: AppProtocol) -> TransportSocket {
    let BackendTls {
        hostname,
        authorities,
        names,
        certificate,
    } = backend;

    let of_host = [SubjectName::Dns(hostname.to_string())];
    let names = if names.is_empty() {
        &of_host
    } else {
        names.as_slice()
    };

    let validation = tls::CertificateValidationContext {
        trusted_ca: Some(authorities.clone().map_or_else(system_authorities, inline)),
        match_typed_subject_alt_names: names.iter().map(expected).collect(),
        ..tls::CertificateValidationContext::default()
    };

    let certificates: Vec<&String> = certificate.iter().collect();
    originate(
        hostname.to_string(),
        client_context(&certificates, Some(validation), app),
    )
}

/// Without `validation`, Envoy accepts every server certificate.
pub(crate) fn client_context(
    certificates: &[&String],
    validation: Option<tls::CertificateValidationContext>,
    app: AppProtocol,
) -> tls::CommonTlsContext {
    let alpn: &[&str] = match app {
        AppProtocol::Http2 => &["h2"],
        AppProtocol::Http => &["http/1.1"],
        AppProtocol::Tcp | AppProtocol::Undeclared => &[],
    };
    common(certificates, validation, &TlsOptions::default(), alpn)
}

pub(crate) fn originate(sni: String, common: tls::CommonTlsContext) -> TransportSocket {
    let context = tls::UpstreamTlsContext {
        common_tls_context: Some(common),
        sni,
        ..tls::UpstreamTlsContext::default()
    };
    socket("envoy.transport_sockets.tls", &context)
}

/// The CA certificates of Envoy's image.
pub(crate) fn system_authorities() -> DataSource {
    file("/etc/ssl/certs/ca-certificates.crt")
}

pub(crate) fn expected(name: &SubjectName) -> tls::SubjectAltNameMatcher {
    let (san_type, name) = match name {
        SubjectName::Dns(name) => (SanType::Dns, name),
        SubjectName::Uri(uri) => (SanType::Uri, uri),
    };

    tls::SubjectAltNameMatcher {
        san_type: san_type.into(),
        matcher: Some(exact(name.clone())),
        ..tls::SubjectAltNameMatcher::default()
    }
}

fn common(
    certificates: &[&String],
    validation: Option<tls::CertificateValidationContext>,
    options: &TlsOptions,
    alpn: &[&str],
) -> tls::CommonTlsContext {
    let protocol = |version| match version {
        TlsVersion::V1_0 => TlsProtocol::TlSv10,
        TlsVersion::V1_1 => TlsProtocol::TlSv11,
        TlsVersion::V1_2 => TlsProtocol::TlSv12,
        TlsVersion::V1_3 => TlsProtocol::TlSv13,
    };

    let secret = |name: &&String| tls::SdsSecretConfig {
        name: secret_name(name),
        sds_config: Some(ads()),
    };

    tls::CommonTlsContext {
        tls_params: Some(tls::TlsParameters {
            tls_minimum_protocol_version: protocol(options.min_version).into(),
            tls_maximum_protocol_version: options
                .max_version
                .map_or(TlsProtocol::TlSv13, protocol)
                .into(),
            cipher_suites: options.cipher_suites.clone(),
        }),
        tls_certificate_sds_secret_configs: certificates.iter().map(secret).collect(),
        validation_context_type: validation.map(ValidationContextType::ValidationContext),
        alpn_protocols: alpn.iter().map(|&name| name.to_owned()).collect(),
        ..tls::CommonTlsContext::default()
    }
}
