//! Routes the requests of ambient clients. The node proxy of the selected pod learns the client,
//! and treats the connection as one from that client.
//!
//! The routes of Istio's waypoints also lead to other pods. So the policies that are attached to
//! the Service precede them.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_data_plane::{HTTP_ALPN, HTTP_POOL_ALPN, SNI_PREFIX};
use agent_envoy_api::envoy::config::listener::v3::FilterChain;
use agent_envoy_api::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config;
use agent_ir::waypoint::{CLIENT_ALPN, OWN_IDENTITY_ALPN, Waypoint, service_name};
use agent_ir::{Backend, BackendId, Ir, Routes};
use agent_policy::{Domain, HashKey};
use federation_model::Namespace;

use crate::common::filter_state::ALPN;
use crate::common::{filter_state, listener, tls};
use crate::http::mutation::HeaderAppendAction;
use crate::http::{mutation, route, rules, virtual_host};
use crate::outbound::capture;
use crate::security::{PEER, audit_log, forwarded, peers};
use crate::{http, telemetry, upstream};

/// The name of the routes, and the beginning of the names of their filter chains.
pub(super) const NAME: &str = "routing";

/// The filter chains, each with the beginning of its SNIs.
pub(super) fn chains(waypoint: &Waypoint) -> impl Iterator<Item = (String, FilterChain)> {
    // A listener needs a chain. This SNI selects no virtual host, so that no client avoids the
    // policies.
    let common = if waypoint.follows_istio {
        "unrouted."
    } else {
        SNI_PREFIX
    };

    let ports = waypoint
        .routed
        .keys()
        .map(service_name)
        .map(|name| (name.clone(), chain(Some(&name))));
    ports.chain([(common.to_owned(), chain(None))])
}

/// With the SNI of a service port, it enforces the policies of that port.
pub(super) fn chain(port: Option<&str>) -> FilterChain {
    let further = if port.is_some() {
        format!("{HTTP_POOL_ALPN},{OWN_IDENTITY_ALPN},")
    } else {
        String::new()
    };

    // Envoy has a connection pool for each list of protocols, and TLS authenticates the list.
    let protocols = format!(
        "{HTTP_ALPN},{further}{CLIENT_ALPN}%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT% {PEER}"
    );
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
    let checks = [peers::http_filter()]
        .into_iter()
        .chain(port.into_iter().flat_map(forwarded::http_filters));

    let mut manager = HttpConnectionManager {
        route_specifier: Some(http::rds(NAME)),
        ..http::manager(
            NAME,
            vec![service, scheme],
            checks.chain(rules::filters()).collect(),
        )
    };

    if port.is_some() {
        manager.access_log.push(audit_log(PEER));
    }

    let name = port.map_or_else(|| NAME.to_owned(), |port| format!("{NAME}/{port}"));
    let own = vec![
        filter_state::client_address(),
        filter_state::set(&client),
        listener::filter("envoy.filters.network.http_connection_manager", &manager),
    ];

    listener::tls_chain(
        &name,
        tls::sidecar(),
        [peers::network_filters(), own].concat(),
    )
}

/// A virtual host for each service port of the namespace, so that it exists before a client begins
/// to use the waypoint.
pub(super) fn routes(ir: &Ir, namespace: &Namespace, waypoint: &Waypoint) -> RouteConfiguration {
    let view = ir.for_waypoints();
    let ports = of_namespace(ir, namespace)
        .map(|backend| &backend.id)
        .filter(|id| id.subset.is_none());

    let hosts = ports
        .filter(|id| !waypoint.follows_istio || waypoint.routed.contains_key(*id))
        .map(|id| {
            let default = Routes {
                hash: Some(HashKey::Client),
                ..Routes::default()
            };

            let routes = if waypoint.follows_istio {
                ir.own_routes(id)
            } else {
                view.routes().get(id).cloned()
            };

            let routes = routes.filter(|routes| !routes.are_for_others(id, view.client));
            let routes = routes.as_deref().unwrap_or(&default);

            let host = VirtualHost {
                name: cluster_name(id),
                domains: vec![service_name(id)],
                routes: virtual_host::routes(
                    id,
                    routes,
                    &cluster_name(id),
                    cluster_name,
                    view.client,
                ),
                metadata: Some(telemetry::service_metadata(&id.host())),
                ..VirtualHost::default()
            };

            route::with_defaults(host, ir.route_behavior())
        });

    RouteConfiguration {
        name: NAME.to_owned(),
        vhds: None,
        virtual_hosts: hosts.collect(),
        ..capture::routes()
    }
}

/// The backends of these routes by the names of their clusters, with only the endpoints that the
/// waypoint may use.
pub(super) fn backends(
    ir: &Ir,
    namespace: &Namespace,
    waypoint: &Waypoint,
) -> impl Iterator<Item = (String, Backend)> {
    let view = ir.for_waypoints();

    let mut foreign = BTreeSet::new();
    for routes in waypoint.routed.keys().filter_map(|id| ir.own_routes(id)) {
        let destinations = routes.backends_of(view.client).into_iter().flatten();
        foreign.extend(
            destinations
                .filter(|to| to.domain != Domain::External)
                .cloned(),
        );
    }

    foreign.retain(|to| to.port.service.namespace != *namespace);
    let foreign = foreign
        .into_iter()
        .filter_map(move |id| view.backend(&id))
        .map(Arc::as_ref);

    let all = of_namespace(ir, namespace).chain(foreign);
    all.map(move |backend| {
        (
            cluster_name(&backend.id),
            ir.routed_backend(waypoint, backend),
        )
    })
}

fn of_namespace<'a>(ir: &'a Ir, namespace: &Namespace) -> impl Iterator<Item = &'a Backend> {
    ir.for_waypoints()
        .backends()
        .map(AsRef::as_ref)
        .filter(move |backend| {
            backend.id.port.service.namespace == *namespace && backend.pod().is_none()
        })
}

/// It differs from the name for an authorizer, whose cluster has all endpoints.
pub(crate) fn cluster_name(id: &BackendId) -> String {
    format!("{NAME}/{}", upstream::name(id))
}
