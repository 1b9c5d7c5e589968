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
use agent_ir::waypoint::{
    CLIENT_ALPN, OWN_IDENTITY_ALPN, Waypoint, WaypointBehavior, service_name,
};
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

/// The requests of a filter chain.
#[derive(Debug, Clone, Copy)]
pub(super) enum Routed<'a> {
    /// For all service ports of the namespace. The chain enforces no AuthorizationPolicy: the
    /// selected pod does, for the real client.
    AnyPort,
    /// For the service port with this SNI, at a waypoint with Istio's semantics. Its routes can lead
    /// to the pods of other Services, so the chain enforces the policies of the port first.
    Port(&'a str),
}

/// The filter chains, each with the beginning of its SNIs.
pub(super) fn chains(waypoint: &Waypoint) -> impl Iterator<Item = (String, FilterChain)> {
    // With Istio's semantics, each routed port has its own chain. A listener still needs a chain,
    // so the common one gets an SNI that selects no virtual host. No client can use it to avoid the
    // policies of a port.
    let common_sni = if waypoint.behavior == WaypointBehavior::Istio {
        "unrouted."
    } else {
        SNI_PREFIX
    };

    let ports = waypoint.routed.keys().map(service_name);
    let ports = ports.map(|sni| (sni.clone(), chain(Routed::Port(&sni))));
    ports.chain([(common_sni.to_owned(), chain(Routed::AnyPort))])
}

pub(super) fn chain(routed: Routed<'_>) -> FilterChain {
    let name = match routed {
        Routed::AnyPort => NAME.to_owned(),
        Routed::Port(sni) => format!("{NAME}/{sni}"),
    };

    // The checks of the peer come first, so that only an accepted client is passed on.
    let mut filters = peers::network_filters();
    filters.extend([
        filter_state::client_address(),
        filter_state::set(&name_client_upstream()),
        listener::filter(
            "envoy.filters.network.http_connection_manager",
            &manager(routed),
        ),
    ]);

    listener::tls_chain(&name, tls::sidecar(), filters)
}

/// Writes the address and the identity of the client into the ALPN list of upstream connections.
/// TLS authenticates that list, and Envoy has a connection pool for each list, so two clients never
/// share a connection.
fn name_client_upstream() -> Config {
    let client = format!("{CLIENT_ALPN}%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT% {PEER}");
    let protocols = format!("{HTTP_ALPN},{HTTP_POOL_ALPN},{OWN_IDENTITY_ALPN},{client}");

    Config {
        on_downstream_tls_handshake: vec![filter_state::value(ALPN, ALPN, &protocols)],
        ..Config::default()
    }
}

fn manager(routed: Routed<'_>) -> HttpConnectionManager {
    // The SNI selects the routes, as it has selected the policies. A header of the client must not.
    let service = mutation::set(
        capture::DESTINATION_HEADER,
        "%REQUESTED_SERVER_NAME%",
        HeaderAppendAction::OverwriteIfExistsOrAdd,
    );

    let scheme = mutation::set("x-forwarded-proto", "http", HeaderAppendAction::AddIfAbsent);

    let mut filters = vec![peers::http_filter()];
    let mut access_log = Vec::new();
    if let Routed::Port(sni) = routed {
        filters.extend(forwarded::http_filters(sni));
        access_log.push(audit_log(PEER));
    }
    filters.extend(rules::filters());

    HttpConnectionManager {
        route_specifier: Some(http::rds(NAME)),
        access_log,
        ..http::manager(NAME, vec![service, scheme], filters)
    }
}

/// A virtual host for each service port of the namespace, so that it exists before a client begins
/// to use the waypoint.
pub(super) fn routes(ir: &Ir, namespace: &Namespace, waypoint: &Waypoint) -> RouteConfiguration {
    let ports = of_namespace(ir, namespace)
        .map(|backend| &backend.id)
        .filter(|id| id.subset.is_none());

    // With Istio's semantics, a port without its own filter chain must have no routes either.
    let hosts = ports
        .filter(|id| {
            waypoint.behavior == WaypointBehavior::Isthmus || waypoint.routed.contains_key(*id)
        })
        .map(|id| port_host(ir, waypoint, id));

    RouteConfiguration {
        name: NAME.to_owned(),
        vhds: None,
        virtual_hosts: hosts.collect(),
        ..capture::routes()
    }
}

fn port_host(ir: &Ir, waypoint: &Waypoint, id: &BackendId) -> VirtualHost {
    let view = ir.for_waypoints();
    let declared = if waypoint.behavior == WaypointBehavior::Istio {
        ir.own_routes(id)
    } else {
        view.routes().get(id).cloned()
    };
    let declared = declared.filter(|routes| !routes.are_for_others(id, view.client));

    let default = Routes {
        hash: Some(HashKey::Client),
        ..Routes::default()
    };
    let routes = declared.as_deref().unwrap_or(&default);

    let name = cluster_name(id);
    let host = VirtualHost {
        routes: virtual_host::routes(id, routes, &name, cluster_name, view.client),
        name,
        domains: vec![service_name(id)],
        metadata: Some(telemetry::service_metadata(&id.host())),
        ..VirtualHost::default()
    };
    route::with_defaults(host, ir.route_behavior())
}

/// The backends of these routes by the names of their clusters, with only the endpoints that the
/// waypoint may use.
pub(super) fn backends(
    ir: &Ir,
    namespace: &Namespace,
    waypoint: &Waypoint,
) -> impl Iterator<Item = (String, Backend)> {
    let view = ir.for_waypoints();

    // The routes of a port can lead to Services of other namespaces.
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
