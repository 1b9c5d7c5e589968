//! Enforces the policies of one pod. Its node proxy sends each HTTP connection here, and gets the
//! allowed requests back.
//!
//! The PROXY header that names the client is inside mTLS. Envoy reads such a header only before
//! TLS, so a tunnel leads to a second listener.

use crate::common::listener::listener_filter;
use crate::upstream::Upstream;
use std::time::Duration;

use agent_envoy_api::envoy::config::cluster::v3::{Cluster, cluster::DiscoveryType};
use agent_envoy_api::envoy::config::core::v3::{Address, BackoffStrategy, Pipe, TrafficDirection, address};
use agent_envoy_api::envoy::config::listener::v3::{Filter, FilterChain, Listener};
use agent_envoy_api::envoy::extensions::filters::listener::proxy_protocol::v3::{ProxyProtocol, proxy_protocol};
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::{ForwardClientCertDetails, RouteSpecifier};
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config;
use agent_envoy_api::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use agent_ir::waypoint::{Record, pod_name};
use agent_policy::HttpSettings;
use federation_model::SpiffeId;

use super::{POD, TUNNEL};
use crate::common::filter_state;
use crate::common::listener::after_gate;
use crate::common::listener::chain;
use crate::common::listener::filter;
use crate::common::listener::forward_to;
use crate::common::listener::tls_chain;
use crate::common::messages::duration;
use crate::common::tls;
use crate::http::mutation;
use crate::http::mutation::HeaderAppendAction;
use crate::inbound::http_manager;
use crate::outbound::capture;
use crate::resource::Resource;
use crate::security::audit_log;
use crate::security::forwarded;
use crate::security::gate::Stage;
use crate::security::peers;
use crate::telemetry::filters::PRINCIPAL;
use crate::telemetry::filters::SERVICE;
use crate::telemetry::filters::SUBJECT;
use crate::upstream::cluster;
use crate::upstream::endpoint;

const CERTIFICATE: &str = "x-forwarded-client-cert";
/// The key of each record in the metadata and in the filter state.
const RECORDS: [(Record, &str); 5] = [
    (Record::Identity, PRINCIPAL),
    (Record::Certificate, CERTIFICATE),
    (Record::ServerName, forwarded::SERVER_NAME),
    (Record::Service, SERVICE),
    (Record::Workloads, SUBJECT),
];
/// The first pause between attempts to reach the second listener. That of a new pod starts only
/// when it has its policies.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// They do not change while the pod exists, so its connections stay open.
#[derive(Debug, PartialEq)]
pub(super) struct PodResources {
    pub(super) tunnel: FilterChain,
    pub(super) listener: (String, Resource),
    pub(super) clusters: [Upstream; 2],
}

impl PodResources {
    pub(super) fn new(uid: &str, id: &SpiffeId, settings: HttpSettings) -> Self {
        let [name, tunnel] = [POD, TUNNEL].map(|kind| format!("{kind}/{uid}"));
        let socket = Address {
            address: Some(address::Address::Pipe(Pipe {
                path: format!("@{name}"),
            })),
        };

        let proxy = TcpProxy {
            stat_prefix: TUNNEL.to_owned(),
            backoff_options: Some(BackoffStrategy {
                base_interval: Some(duration(RETRY_DELAY)),
            }),
            ..after_gate(Stage::Handshake, forward_to(&tunnel, false))
        };

        let filters = peers::network_filters()
            .into_iter()
            .chain([filter("envoy.filters.network.tcp_proxy", &proxy)]);

        let to_listener = Cluster {
            alt_stat_name: TUNNEL.to_owned(),
            load_assignment: Some(endpoint::inline(
                tunnel.clone(),
                vec![endpoint::at(socket.clone())],
            )),
            circuit_breakers: Some(cluster::disabled_circuit_breakers()),
            ..cluster::base(tunnel.clone(), DiscoveryType::Static)
        };

        let listener = Listener {
            name: name.clone(),
            address: Some(socket),
            listener_filters: vec![listener_filter("proxy_protocol", &read_header())],
            filter_chains: vec![chain(POD, vec![describe_client(), http_proxy(uid, &name)])],
            traffic_direction: TrafficDirection::Inbound.into(),
            ..Listener::default()
        };

        let [original_destination, _] = capture::clusters();
        let to_pod = Cluster {
            name: name.clone(),
            alt_stat_name: POD.to_owned(),
            transport_socket: Some(tls::to_only(id, &pod_name(uid))),
            metadata: None,
            ..original_destination
        };

        Self {
            tunnel: tls_chain(&tunnel, tls::from_only(id), filters.collect()),
            listener: (
                name,
                Resource::new(&crate::http::settings::apply(listener, settings)),
            ),
            clusters: [&to_listener, &to_pod].map(Upstream::inline),
        }
    }
}

fn read_header() -> ProxyProtocol {
    let rules = RECORDS.map(|(record, key)| proxy_protocol::Rule {
        tlv_type: record as u32,
        on_tlv_present: Some(proxy_protocol::KeyValuePair {
            metadata_namespace: POD.to_owned(),
            key: key.to_owned(),
        }),
    });

    ProxyProtocol {
        rules: rules.into(),
    }
}

/// Requests inherit the filter state of their connection, but not its metadata.
fn describe_client() -> Filter {
    let records = RECORDS.map(|(_, key)| {
        filter_state::non_empty_string(key, &format!("%DYNAMIC_METADATA({POD}:{key})%"))
    });

    let address = filter_state::value(
        forwarded::ADDRESS,
        "envoy.network.ip",
        "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%",
    );

    filter_state::set(&Config {
        on_new_connection: records.into_iter().chain([address]).collect(),
        ..Config::default()
    })
}

fn http_proxy(uid: &str, cluster: &str) -> Filter {
    let mut manager = http_manager(cluster, false, forwarded::http_filters(uid).collect());

    let headers = [CERTIFICATE, forwarded::SERVER_NAME].map(|name| {
        [
            mutation::remove(name),
            mutation::set(
                name,
                &format!("%FILTER_STATE({name}:PLAIN)%"),
                HeaderAppendAction::AddIfAbsent,
            ),
        ]
    });

    manager
        .early_header_mutation_extensions
        .push(mutation::early(headers.concat()));
    manager.set_forward_client_cert_details(ForwardClientCertDetails::AlwaysForwardOnly);
    manager.access_log.push(audit_log(forwarded::CLIENT));

    if let Some(RouteSpecifier::RouteConfig(routes)) = &mut manager.route_specifier {
        routes
            .request_headers_to_remove
            .push(forwarded::SERVER_NAME.to_owned());
        routes.validate_clusters = Some(false);
    }

    filter("envoy.filters.network.http_connection_manager", &manager)
}
