//! Settings of HTTP connections from the internet (Envoy's "Configuring Envoy as an edge proxy").

use std::num::NonZeroU16;
use std::time::Duration;

use agent_envoy_api::envoy::config::core::v3::{Http2ProtocolOptions, HttpProtocolOptions};
use agent_envoy_api::envoy::config::listener::v3::Filter;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3 as hcm;
use agent_policy::{ClientCertificateMode, Ingress};
use hcm::http_connection_manager::{
    ForwardClientCertDetails, InternalAddressConfig, PathWithEscapedSlashesAction,
    SetCurrentClientCertDetails,
};

use crate::common::filter_state;
use crate::common::listener::filter;
use crate::common::messages::duration;
use crate::http::rules;
use crate::inbound::grpc_web;
use crate::outbound::capture::await_cluster;
use crate::security::{certificate, peers};
use crate::{http, security};

/// Parallel requests of an HTTP/2 connection.
const MAX_STREAMS: u32 = 1_024;
/// What a client can send for a request before the service reads it, in bytes.
const STREAM_WINDOW: u32 = 64 * 1024;
/// Maximum size and number of request headers. They are lower than in sidecars, because clients are
/// not trusted.
const MAX_HEADERS_KB: u32 = 256;
const MAX_HEADERS: u32 = 1_000;
/// How long a client may take for the headers of a request.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(10);
/// Headers that only proxies set. CGI and WSGI servers read `_` as `-`, so this includes such
/// spellings of `x-forwarded-*`.
const INTERNAL_HEADERS: &str =
    "(x[-_]envoy|x[-_]isthmus|isthmus|x_forwarded)[-_].*|x-forwarded(-.*)?_.*";

/// What a gateway knows about its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Peers {
    Anonymous,
    Certificates(ClientCertificateMode),
    /// They have identities of the mesh.
    Mesh,
}

/// Handles the requests to `port` with the routes `name`.
pub(super) fn filters(
    name: &str,
    clients: Peers,
    ingress: &Ingress,
    port: NonZeroU16,
) -> Vec<Filter> {
    let certificates = match clients {
        Peers::Certificates(mode) => Some(mode),
        Peers::Mesh if ingress.security_behavior.appends_client_certificate => {
            Some(ClientCertificateMode::Required)
        }
        // The backends of an egress gateway are outside of the mesh, and need not learn its
        // identities.
        Peers::Mesh | Peers::Anonymous => None,
    };

    let first = (clients == Peers::Mesh)
        .then(peers::http_filter)
        .into_iter();

    let manager = hcm::HttpConnectionManager {
        route_specifier: Some(http::rds(name)),
        common_http_protocol_options: Some(HttpProtocolOptions {
            max_headers_count: Some(MAX_HEADERS),
            ..HttpProtocolOptions::default()
        }),
        max_request_headers_kb: Some(MAX_HEADERS_KB),
        http2_protocol_options: Some(Http2ProtocolOptions {
            max_concurrent_streams: Some(MAX_STREAMS),
            initial_stream_window_size: Some(STREAM_WINDOW),
            ..http::http2_options()
        }),
        request_headers_timeout: Some(duration(HEADERS_TIMEOUT)),
        use_remote_address: Some(true),
        xff_num_trusted_hops: ingress.topology.trusted_proxies,
        // Clients with private addresses are clients too.
        internal_address_config: Some(InternalAddressConfig {}),
        // Otherwise `/public/../admin` would follow the rules of `/public`. Escaped and double
        // slashes remain, because the names of packages and objects can have them.
        normalize_path: Some(true),
        path_with_escaped_slashes_action: PathWithEscapedSlashesAction::KeepUnchanged.into(),
        forward_client_cert_details: match certificates {
            Some(_) => ForwardClientCertDetails::SanitizeSet,
            None => ForwardClientCertDetails::Sanitize,
        }
        .into(),
        set_current_client_cert_details: certificates
            .map(|mode| certificate_details(mode, clients)),
        ..http::manager(
            name,
            vec![http::mutation::remove_matching(INTERNAL_HEADERS)],
            // A route can name a new service before Envoy has its endpoints.
            first
                .chain(security::http_filters())
                .chain(ingress.grpc_web.contains(&port).then(grpc_web::filter))
                .chain(rules::filters())
                .chain([await_cluster()])
                .collect(),
        )
    };

    let client = if clients == Peers::Anonymous {
        security::PEER
    } else {
        certificate::VERIFIED_CLIENT
    };

    vec![
        filter_state::client_address(),
        filter(
            "envoy.filters.network.http_connection_manager",
            &security::with_logs(manager, client),
        ),
    ]
}

/// What services learn in `x-forwarded-client-cert`. The names in a certificate say nothing unless
/// it was verified.
fn certificate_details(mode: ClientCertificateMode, clients: Peers) -> SetCurrentClientCertDetails {
    let is_verified = mode != ClientCertificateMode::Unverified;

    // Envoy does not quote DNS names, so a CA of the mesh could append an element with any
    // identity.
    let dns = is_verified && clients != Peers::Mesh;
    SetCurrentClientCertDetails {
        subject: Some(is_verified),
        cert: true,
        dns,
        uri: is_verified,
    }
}
