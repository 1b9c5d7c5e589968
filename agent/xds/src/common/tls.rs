//! The transport sockets of Envoy: plain TCP, and mTLS with SPIFFE ids.

use std::collections::{BTreeMap, BTreeSet};

use agent_data_plane::{ExpectedPeer, Via};
use agent_envoy_api::envoy::config::core::v3::proxy_protocol_config::Version;
use agent_envoy_api::envoy::config::core::v3::transport_socket::ConfigType;
use agent_envoy_api::envoy::config::core::v3::{ProxyProtocolConfig, TransportSocket};
use agent_envoy_api::envoy::extensions::transport_sockets::proxy_protocol::v3::ProxyProtocolUpstreamTransport;
use agent_envoy_api::envoy::extensions::transport_sockets::raw_buffer::v3::RawBuffer;
use agent_envoy_api::envoy::extensions::transport_sockets::tls::v3 as tls;
use agent_envoy_api::envoy::r#type::matcher::v3::StringMatcher;
use agent_ir::{Endpoint, PortEndpoints};
use agent_policy::ProxyProtocolVersion;
use federation_model::{SpiffeId, TrustDomain};
use prost::{Message, Name};
use tls::common_tls_context::{CombinedCertificateValidationContext, ValidationContextType};
use tls::downstream_tls_context::SessionTicketKeysType;
use tls::tls_parameters::TlsProtocol;

use super::messages::{ads, any, exact, prefix};
use super::{secret, server_ids};

/// The key in the metadata of an endpoint that selects its transport socket.
pub const MATCH_KEY: &str = "tlsMode";
/// The transport socket without TLS.
pub const PLAIN: &str = "plain";
/// ALPN towards gateways: Istio's protocol name for traffic between meshes.
pub(crate) const ALPN_UPSTREAM: [&str; 1] = ["istio"];
/// ALPN protocols accepted from clients, the preferred one first.
const ALPN_DOWNSTREAM: [&str; 3] = ["istio", "h2", "http/1.1"];

/// The mTLS settings for an endpoint.
#[derive(Debug, Clone, Copy)]
pub struct Mtls<'a> {
    sni: &'a str,
    trust_domain: &'a TrustDomain,
    expect: &'a ExpectedPeer,
    revoked: &'a BTreeSet<SpiffeId>,
    /// Whether the hostname of each endpoint replaces the SNI.
    names_endpoint: bool,
}

/// The name of the transport socket for an endpoint.
pub fn mode(modes: &BTreeMap<String, Mtls<'_>>, endpoint: &Endpoint) -> String {
    let matches = |mtls: &Mtls<'_>| match &endpoint.via {
        Via::Plain => false,
        Via::Mtls {
            sni,
            trust_domain,
            expect,
        } => {
            mtls.sni == sni
                && mtls.trust_domain == trust_domain
                && mtls.expect == expect
                && *mtls.revoked == endpoint.revoked
                && mtls.names_endpoint == endpoint.remote.is_some()
        }
    };

    modes
        .iter()
        .find(|(_, mtls)| matches(mtls))
        .map_or_else(|| PLAIN.to_owned(), |(name, _)| name.clone())
}

/// The distinct mTLS settings of a port's endpoints, by the name of their transport socket:
/// `mtls:<trust domain>`, with a number if a trust domain has several.
pub fn modes(port: &PortEndpoints) -> BTreeMap<String, Mtls<'_>> {
    let mut modes: BTreeMap<String, Mtls<'_>> = BTreeMap::new();
    for endpoint in port.endpoints() {
        let Via::Mtls {
            sni,
            trust_domain,
            expect,
        } = &endpoint.via
        else {
            continue;
        };

        if mode(&modes, endpoint) != PLAIN {
            continue;
        }

        let domain = format!("mtls:{trust_domain}");
        let count = modes
            .keys()
            .filter(|name| name.split('#').next() == Some(&domain))
            .count();

        let name = if count == 0 {
            domain
        } else {
            format!("{domain}#{count}")
        };

        modes.insert(
            name,
            Mtls {
                sni,
                trust_domain,
                expect,
                revoked: &endpoint.revoked,
                names_endpoint: endpoint.remote.is_some(),
            },
        );
    }

    modes
}

/// Plain TCP.
pub fn plain() -> TransportSocket {
    socket("envoy.transport_sockets.raw_buffer", &RawBuffer {})
}

/// Sends a PROXY header before the data of `inner`.
pub(crate) fn after_proxy_header(
    version: ProxyProtocolVersion,
    inner: TransportSocket,
) -> TransportSocket {
    let version = match version {
        ProxyProtocolVersion::V1 => Version::V1,
        ProxyProtocolVersion::V2 => Version::V2,
    };

    let transport = ProxyProtocolUpstreamTransport {
        config: Some(ProxyProtocolConfig {
            version: version.into(),
        }),
        transport_socket: Some(inner),
    };

    socket(
        "envoy.transport_sockets.upstream_proxy_protocol",
        &transport,
    )
}

/// TLS that accepts no server, and needs no secret.
pub(crate) fn to_no_server() -> TransportSocket {
    let validation = tls::CertificateValidationContext {
        verify_certificate_hash: vec!["0".repeat(64)],
        ..tls::CertificateValidationContext::default()
    };
    let common = tls::CommonTlsContext {
        validation_context_type: Some(ValidationContextType::ValidationContext(validation)),
        ..tls::CommonTlsContext::default()
    };

    let context = tls::UpstreamTlsContext {
        common_tls_context: Some(common),
        ..tls::UpstreamTlsContext::default()
    };
    socket("envoy.transport_sockets.tls", &context)
}

/// mTLS to an endpoint with an expected SPIFFE id. It trusts only the CAs of the endpoint's trust
/// domain: Envoy compares each URI name of a certificate, so any other trusted CA could add the
/// expected id as a second name.
pub fn upstream(mtls: &Mtls<'_>, alpn: &[&str]) -> TransportSocket {
    let domain = mtls.trust_domain;
    let expected = server_ids::matchers(domain, mtls.expect, mtls.revoked);

    // A handshake takes one round trip, but two with TLS 1.2, which Envoy otherwise uses as a
    // client.
    let tls13 = tls::TlsParameters {
        tls_minimum_protocol_version: TlsProtocol::TlSv13.into(),
        tls_maximum_protocol_version: TlsProtocol::TlSv13.into(),
        cipher_suites: Vec::new(),
    };
    let validation = tls::CertificateValidationContext {
        match_typed_subject_alt_names: expected.into_iter().map(uri).collect(),
        ..tls::CertificateValidationContext::default()
    };
    let common = tls::CommonTlsContext {
        tls_params: Some(tls13),
        ..common(alpn, &secret::bundle_name(domain), validation)
    };
    let context = tls::UpstreamTlsContext {
        common_tls_context: Some(common),
        sni: mtls.sni.to_owned(),
        auto_host_sni: mtls.names_endpoint,
        max_session_keys: Some(0),
        ..tls::UpstreamTlsContext::default()
    };
    socket("envoy.transport_sockets.tls", &context)
}

pub(crate) fn uri(matcher: StringMatcher) -> tls::SubjectAltNameMatcher {
    tls::SubjectAltNameMatcher {
        san_type: tls::subject_alt_name_matcher::SanType::Uri.into(),
        matcher: Some(matcher),
        ..Default::default()
    }
}

/// mTLS from clients of these trust domains. Other clients get a TLS alert.
pub fn downstream<'a>(domains: impl Iterator<Item = &'a TrustDomain>) -> TransportSocket {
    // The last one matches no client. An empty list would match all.
    let expected = domains
        .map(|domain| prefix(format!("spiffe://{domain}/")))
        .chain([exact("spiffe://".to_owned())]);
    server(&ALPN_DOWNSTREAM, secret::ALL, expected.map(uri).collect())
}

/// mTLS from all known trust domains, for connections that are redirected to a sidecar. It
/// negotiates no ALPN protocol, so that Envoy detects the version of HTTP from the data.
pub(crate) fn sidecar() -> TransportSocket {
    server(&[], secret::ALL, Vec::new())
}

/// mTLS from one identity.
pub(crate) fn from_only(client: &SpiffeId) -> TransportSocket {
    server(
        &[],
        &secret::bundle_name(client.trust_domain()),
        vec![uri(exact(client.to_string()))],
    )
}

/// mTLS to one identity.
pub(crate) fn to_only(server: &SpiffeId, sni: &str) -> TransportSocket {
    let expect = &ExpectedPeer::OneOf([server.clone()].into());
    upstream(
        &Mtls {
            sni,
            trust_domain: server.trust_domain(),
            expect,
            revoked: &BTreeSet::new(),
            names_endpoint: false,
        },
        &ALPN_UPSTREAM,
    )
}

fn server(
    alpn: &[&str],
    bundle: &str,
    expected: Vec<tls::SubjectAltNameMatcher>,
) -> TransportSocket {
    let validation = tls::CertificateValidationContext {
        match_typed_subject_alt_names: expected,
        // The names of all CAs must fit into 64 KiB, so the CAs of one cluster could make each
        // handshake fail.
        suppress_client_ca_list: true,
        ..tls::CertificateValidationContext::default()
    };

    let context = tls::DownstreamTlsContext {
        common_tls_context: Some(common(alpn, bundle, validation)),
        require_client_certificate: Some(true),
        // A resumed session does not check the client's certificate again.
        session_ticket_keys_type: Some(SessionTicketKeysType::DisableStatelessSessionResumption(
            true,
        )),
        disable_stateful_session_resumption: true,
        ..tls::DownstreamTlsContext::default()
    };

    socket("envoy.transport_sockets.tls", &context)
}

/// `bundle` names the secret with the trusted CAs.
fn common(
    alpn: &[&str],
    bundle: &str,
    validation: tls::CertificateValidationContext,
) -> tls::CommonTlsContext {
    let secret = |name: &str| tls::SdsSecretConfig {
        name: name.to_owned(),
        sds_config: Some(ads()),
    };
    let validation = CombinedCertificateValidationContext {
        default_validation_context: Some(validation),
        validation_context_sds_secret_config: Some(secret(bundle)),
    };

    tls::CommonTlsContext {
        tls_certificate_sds_secret_configs: vec![secret(secret::DEFAULT)],
        alpn_protocols: alpn.iter().map(|&name| name.to_owned()).collect(),
        validation_context_type: Some(ValidationContextType::CombinedValidationContext(validation)),
        ..tls::CommonTlsContext::default()
    }
}

pub(crate) fn socket<M: Message + Name>(name: &str, config: &M) -> TransportSocket {
    TransportSocket {
        name: name.to_owned(),
        config_type: Some(ConfigType::TypedConfig(any(config))),
    }
}
