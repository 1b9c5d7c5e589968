//! Routes the requests of ambient clients. It checks no policy: the node proxy of the selected pod learns the client, and treats the
//! connection as one from that client.

use agent_data_plane::HTTP_ALPN;
use agent_envoy_api::envoy::config::listener::v3::FilterChain;
use agent_envoy_api::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config;
use agent_ir::waypoint::{CLIENT_ALPN, Waypoint, service_name};
use agent_ir::{Backend, BackendId, Ir, Routes};
use agent_policy::HashKey;
use federation_model::Namespace;

use crate::common::filter_state::ALPN;
use crate::common::{filter_state, listener, tls};
use crate::http::mutation::HeaderAppendAction;
use crate::http::{mutation, rules, virtual_host};
use crate::outbound::capture;
use crate::security::{PEER, peers};
use crate::{http, telemetry, upstream};

/// The name of the filter chain and of its routes.
pub(super) const NAME: &str = "routing";

pub(super) fn chain() -> FilterChain {
    // Envoy has a connection pool for each list of protocols, and TLS authenticates the list.
    let protocols = format!("{HTTP_ALPN},{CLIENT_ALPN}%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT% {PEER}");
    let client = Config {
        on_downstream_tls_handshake: vec![filter_state::value(ALPN, ALPN, &protocols)],
        ..Config::default()
    };
    let service = mutation::set(
        capture::DESTINATION_HEADER,
        "%REQUESTED_SERVER_NAME%",
        HeaderAppendAction::OverwriteIfExistsOrAdd,
    );
    let scheme = mutation::set("x-forwarded-proto", "http", HeaderAppendAction::AddIfAbsent);
    let manager = HttpConnectionManager {
        route_specifier: Some(http::rds(NAME)),
        ..http::manager(
            NAME,
            vec![service, scheme],
            [peers::http_filter()].into_iter().chain(rules::filters()).collect(),
        )
    };
    let own = [
        filter_state::client_address(),
        filter_state::set(&client),
        listener::filter("envoy.filters.network.http_connection_manager", &manager),
    ];
    FilterChain {
        transport_socket: Some(tls::sidecar()),
        ..listener::chain(NAME, [peers::network_filters(), own].concat())
    }
}

/// A virtual host for each service port of the namespace, so that it exists before a client begins to use the waypoint.
pub(super) fn routes(ir: &Ir, namespace: &Namespace) -> RouteConfiguration {
    let view = ir.for_waypoints();
    let hosts = of_namespace(ir, namespace).filter(|backend| backend.id.subset.is_none()).map(
        |Backend { id, .. }| {
            let default = Routes { hash: Some(HashKey::Client), ..Routes::default() };
            let routes = view.routes().get(id).filter(|routes| !routes.are_for_others(id, view.client));
            let routes = routes.map_or(&default, AsRef::as_ref);
            VirtualHost {
                name: cluster_name(id),
                domains: vec![service_name(id)],
                routes: virtual_host::routes(id, routes, &cluster_name(id), cluster_name, view.client),
                metadata: Some(telemetry::service_metadata(&id.host())),
                ..VirtualHost::default()
            }
        },
    );
    RouteConfiguration {
        name: NAME.to_owned(),
        vhds: None,
        virtual_hosts: hosts.collect(),
        ..capture::routes()
    }
}

/// The backends of these routes by the names of their clusters, with only the pods of the waypoint.
pub(super) fn backends(
    ir: &Ir,
    namespace: &Namespace,
    waypoint: &Waypoint,
) -> impl Iterator<Item = (String, Backend)> {
    of_namespace(ir, namespace).cloned().map(|mut backend| {
        backend.port.filter_map(|endpoint| {
            (endpoint.cluster == ir.trust().cluster && waypoint.serves(&endpoint)).then_some(endpoint)
        });
        (backend.policy.tls, backend.spans_clusters) = (None, false);
        (cluster_name(&backend.id), backend)
    })
}

fn of_namespace<'a>(ir: &'a Ir, namespace: &Namespace) -> impl Iterator<Item = &'a Backend> {
    ir.for_waypoints()
        .backends()
        .map(AsRef::as_ref)
        .filter(move |backend| backend.id.port.service.namespace == *namespace && backend.pod().is_none())
}

/// It differs from the name for an authorizer, whose cluster has all endpoints.
pub(crate) fn cluster_name(id: &BackendId) -> String {
    format!("{NAME}/{}", upstream::name(id))
}
