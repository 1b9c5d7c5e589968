//! The listener of a sidecar for connections to its application, which are redirected to it.
//!
//! Peers with a sidecar or gateway send the name of a service port as SNI, in Istio's format. All
//! other connections, with or without TLS, belong to the application: they are forwarded as they
//! are, unless the port requires mTLS.

mod builder;
mod chain;
mod client_certificate;
pub(crate) mod grpc_web;
pub(crate) mod late_detection;
mod selection;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use agent_data_plane::sidecars::PortSet;
use agent_data_plane::{DETECTION_TIME, UNREACHED_HEADER};
use agent_envoy_api::envoy::config::accesslog::v3::access_log_filter::FilterSpecifier;
use agent_envoy_api::envoy::config::accesslog::v3::{AccessLogFilter, ResponseFlagFilter};
use agent_envoy_api::envoy::config::core::v3::{HeaderValue, HeaderValueOption, TrafficDirection};
use agent_envoy_api::envoy::config::listener::v3 as lds;
use agent_envoy_api::envoy::config::route::v3 as rds;
use agent_envoy_api::envoy::extensions::filters::listener::http_inspector::v3::HttpInspector;
use agent_envoy_api::envoy::extensions::filters::listener::original_dst::v3::OriginalDst;
use agent_envoy_api::envoy::extensions::filters::listener::tls_inspector::v3::TlsInspector;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3 as hcm;
use agent_policy::{HttpSettings, SecurityBehavior};
use federation_model::AppProtocol;
use hcm::http_connection_manager::{
    ForwardClientCertDetails, RouteSpecifier, SetCurrentClientCertDetails,
};

use self::chain::Chain;
use super::http;
use super::http::mutation::{self, HeaderAppendAction};
use crate::common::listener::{
    self, REFUSED, any_address, filter, forward_to, listener_filter, refuse,
};
use crate::common::messages::{KEEPALIVE, duration};
use crate::common::{filter_state, tls};
use crate::http::route;
use crate::outbound::capture::APPLICATION;
use crate::security;
use crate::security::gate::Stage;
use crate::security::peers;

pub(crate) use self::builder::InboundBuilder;

/// The name of the listener.
pub(crate) const LISTENER: &str = "inbound";
/// The port to which connections are redirected.
const INBOUND_PORT: u16 = 15_006;

/// What the listener depends on in a pod.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ListenerInput {
    mtls_required: PortSet,
    http_required: PortSet,
    /// The declared protocols.
    protocols: BTreeMap<u16, AppProtocol>,
    /// The ports with [`late_detection`]. `None` without those chains.
    late: Option<BTreeSet<u16>>,
    /// The ports with [`grpc_web`].
    grpc_web: BTreeSet<u16>,
    forwards: Forwards,
    has_ipv6: bool,
}

/// Where Envoy connects to instead of the original destination.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Forwards {
    /// Whether it connects to the address of the client. The rules of the pod then swap both
    /// addresses, so that the application sees the client.
    to_client: bool,
    /// The addresses that a Sidecar resource sets. They take precedence.
    by_port: BTreeMap<u16, SocketAddr>,
}

/// The listener. Its filter chains depend only on what must close their connections: the first
/// moment at which all ports require mTLS, and the first port with late detection. [`peers`] and
/// [`security`] have the rules.
fn listener(input: &ListenerInput, settings: HttpSettings) -> lds::Listener {
    let refused = lds::FilterChain {
        name: REFUSED.to_owned(),
        filters: vec![refuse()],
        ..lds::FilterChain::default()
    };

    let late_chains = if input.late.is_none() {
        &[][..]
    } else {
        &Chain::LATE
    };

    let grpc_web_chains = if input.grpc_web.is_empty() {
        &[][..]
    } else {
        &Chain::GRPC_WEB
    };

    let chains = Chain::USUAL
        .iter()
        .chain(late_chains)
        .chain(grpc_web_chains)
        .copied()
        .filter(|chain| chain.is_mtls() || input.mtls_required != PortSet::all());

    let filter_chains = chains
        .map(|chain| filter_chain(chain, &input.forwards, settings.behavior))
        .chain([refused])
        .collect();

    let listener = lds::Listener {
        name: LISTENER.to_owned(),
        tcp_keepalive: Some(KEEPALIVE),
        address: Some(any_address(INBOUND_PORT, input.has_ipv6)),
        listener_filters: vec![
            listener_filter("original_dst", &OriginalDst {}),
            listener_filter("tls_inspector", &TlsInspector {}),
            listener_filter("http_inspector", &HttpInspector {}),
        ],
        listener_filters_timeout: Some(duration(DETECTION_TIME)),
        continue_on_listener_filters_timeout: true,
        filter_chain_matcher: Some(selection::matcher(input)),
        filter_chains,
        traffic_direction: TrafficDirection::Inbound.into(),
        access_log: vec![security::plain_text_log()],
        ..lds::Listener::default()
    };

    http::settings::apply(listener, settings)
}

fn filter_chain(chain: Chain, forwards: &Forwards, behavior: SecurityBehavior) -> lds::FilterChain {
    let cluster = if Chain::LATE.contains(&chain) {
        late_detection::NAME
    } else {
        APPLICATION
    };

    let tcp_proxy = |stage| security::authorized_tcp_proxy(stage, forward_to(cluster, false));
    let mut filters = if chain.is_mtls() {
        peers::network_filters()
    } else {
        Vec::new()
    };

    if forwards.to_client {
        filters.push(filter_state::address_of_client());
    }
    if !forwards.by_port.is_empty() {
        filters.push(filter_state::address_by_port(&forwards.by_port));
    }

    match chain {
        Chain::MtlsHttp
        | Chain::MtlsDetected
        | Chain::PlainHttp
        | Chain::MtlsGrpcWeb
        | Chain::PlainGrpcWeb => {
            let names_client = chain.is_mtls() && chain != Chain::MtlsDetected;
            let checks = [peers::http_filter()]
                .into_iter()
                .chain(security::http_filters())
                .collect();

            let mut manager = if Chain::GRPC_WEB.contains(&chain) {
                grpc_web::manager(names_client, checks)
            } else {
                http_manager(APPLICATION, names_client, checks)
            };

            if names_client && behavior.appends_client_certificate {
                client_certificate::append(&mut manager);
            }

            filters.push(http_proxy(manager));
        }
        Chain::MtlsTcp | Chain::MtlsLate => {
            filters.extend(
                [peers::tcp_gate()]
                    .into_iter()
                    .chain(tcp_proxy(Stage::Handshake)),
            );
        }
        Chain::PlainTcp | Chain::PlainLate => filters.extend(tcp_proxy(Stage::Accept)),
    }

    if chain.is_mtls() {
        listener::tls_chain(chain.name(), tls::sidecar(), filters)
    } else {
        listener::chain(chain.name(), filters)
    }
}

/// Tells the proxy of the client why the application has not responded, so that it can retry as it
/// would without this sidecar.
fn mark_failures() -> hcm::LocalReplyConfig {
    let mark = |flags: &[&str], name: &str, value: &str| {
        let header = HeaderValue {
            key: name.to_owned(),
            value: value.to_owned(),
        };
        let filter = ResponseFlagFilter {
            flags: flags.iter().map(ToString::to_string).collect(),
        };

        hcm::ResponseMapper {
            filter: Some(AccessLogFilter {
                filter_specifier: Some(FilterSpecifier::ResponseFlagFilter(filter)),
            }),
            headers_to_add: vec![HeaderValueOption {
                header: Some(header),
                ..HeaderValueOption::default()
            }],
        }
    };

    // Envoy's flags for failed connections, closed ones and reset streams.
    let mappers = vec![
        mark(&["UF"], UNREACHED_HEADER, "unreachable"),
        mark(&["UC", "UR"], route::RESET_HEADER, "true"),
    ];
    hcm::LocalReplyConfig { mappers }
}

/// The network filter of a connection manager, with the logs for policies.
pub(crate) fn http_proxy(manager: hcm::HttpConnectionManager) -> lds::Filter {
    filter(
        "envoy.filters.network.http_connection_manager",
        &security::with_logs(manager, security::PEER),
    )
}

/// Forwards requests. With `names_client`, the header `x-forwarded-client-cert` contains the identity of the
/// client; otherwise it is removed, because the client could have written anything.
pub(crate) fn http_manager(
    cluster: &str,
    names_client: bool,
    filters: Vec<hcm::HttpFilter>,
) -> hcm::HttpConnectionManager {
    let mutations = vec![
        // Envoy would write `https` for the mTLS of a gateway, and applications would redirect to
        // that scheme.
        mutation::set("x-forwarded-proto", "http", HeaderAppendAction::AddIfAbsent),
        // CGI and WSGI servers read `_` as `-`.
        mutation::remove_matching("x[-_]forwarded[-_]client[-_]cert"),
    ];

    let routes = rds::RouteConfiguration {
        name: APPLICATION.to_owned(),
        virtual_hosts: vec![rds::VirtualHost {
            domains: vec!["*".to_owned()],
            request_body_buffer_limit: Some(http::linger::GATHER_LIMIT),
            ..route::forward_to_application(APPLICATION.to_owned(), cluster)
        }],
        ..rds::RouteConfiguration::default()
    };

    let certificate = if names_client {
        ForwardClientCertDetails::SanitizeSet
    } else {
        ForwardClientCertDetails::Sanitize
    };

    let mut manager = http::manager("inbound", mutations, filters);
    http::linger::gather_small_uploads(&mut manager.http_filters);

    hcm::HttpConnectionManager {
        route_specifier: Some(RouteSpecifier::RouteConfig(routes)),
        forward_client_cert_details: certificate.into(),
        local_reply_config: Some(mark_failures()),
        set_current_client_cert_details: names_client.then(|| SetCurrentClientCertDetails {
            uri: true,
            ..SetCurrentClientCertDetails::default()
        }),
        ..manager
    }
}
