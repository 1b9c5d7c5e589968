//! The listeners and virtual hosts of a standalone Envoy for imported services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use agent_data_plane::ServicePortId;
use agent_envoy_api::envoy::config::core::v3::TrafficDirection;
use agent_envoy_api::envoy::config::listener::v3 as lds;
use agent_envoy_api::envoy::config::route::v3 as rds;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3 as hcm;
use agent_ir::{PortEndpoints, Proxy};
use agent_policy::{Domain, HashKey};
use federation_model::{AppProtocol, ServiceId};
use rds::route_action::ClusterSpecifier;

use crate::common::filter_state;
use crate::common::listener::{chain, filter, single_chain, tcp_proxy};
use crate::http;
use crate::http::route::forward_all;
use crate::http::rules;
use crate::open_connections::calls::CalledPort;
use crate::open_connections::chains::PortChains;

/// The imported ports without their endpoints.
pub(super) type Ports = BTreeMap<ServicePortId, PortEndpoints>;

/// The name of the HTTP proxy listener and of its route configuration.
pub(crate) const OUTBOUND_HTTP: &str = "outbound_http";
/// Maximum size of a request body that a standalone Envoy keeps to retry the request, in bytes.
/// Sidecars keep Envoy's default of 1 MiB, because parallel uploads would exceed their memory
/// limit.
const MAX_RETRIED_BODY: u64 = 16 * 1024 * 1024;

/// The HTTP proxy listener. The `Host` header of a request selects the imported service.
pub(super) fn http_listener(listen: SocketAddr, follows_routes: bool) -> lds::Listener {
    let filters = if follows_routes {
        rules::filters().into()
    } else {
        Vec::new()
    };

    let manager = hcm::HttpConnectionManager {
        route_specifier: Some(http::rds(OUTBOUND_HTTP)),
        ..http::manager(OUTBOUND_HTTP, Vec::new(), filters)
    };
    let filters = vec![
        filter_state::client(),
        filter("envoy.filters.network.http_connection_manager", &manager),
    ];

    single_chain(
        OUTBOUND_HTTP.to_owned(),
        listen,
        TrafficDirection::Outbound,
        chain("", filters),
    )
}

/// The listeners `<vip>_<port>` of a service port that is not declared as HTTP. Without `bind` they
/// have no socket, and serve connections that are redirected to another listener.
pub(super) fn tcp_listeners(
    id: &ServicePortId,
    port: &PortEndpoints,
    bind: bool,
) -> Vec<lds::Listener> {
    if matches!(port.app, AppProtocol::Http | AppProtocol::Http2) {
        return Vec::new();
    }

    let listener = |&vip: &IpAddr| {
        let client = port.sticky.then(filter_state::client);
        let filters = client
            .into_iter()
            .chain([tcp_proxy(&id.envoy_cluster(), port.sticky)])
            .collect();

        let name = tcp_listener_name(vip, id);
        let listen = SocketAddr::new(vip, id.port.get());
        let listener = single_chain(name, listen, TrafficDirection::Outbound, chain("", filters));
        lds::Listener {
            bind_to_port: Some(bind),
            ..listener
        }
    };

    port.vip.iter().map(listener).collect()
}

fn tcp_listener_name(vip: IpAddr, id: &ServicePortId) -> String {
    format!("{vip}_{}", id.port)
}

/// The listeners for a port. Only HTTP routes lead to a local service.
pub(crate) fn port_chains(proxy: Proxy<'_>, called: &CalledPort) -> PortChains {
    let mut chains = PortChains::default();
    let Some(port) = called.endpoints(proxy) else {
        return chains;
    };

    if port.app != AppProtocol::Tcp {
        chains.others.insert(OUTBOUND_HTTP.to_owned());
    }
    if called.domain == Domain::Clusterset {
        let names = port
            .vip
            .iter()
            .map(|vip| tcp_listener_name(*vip, &called.port));
        chains.own.extend(names);
    }
    chains
}

/// One virtual host per imported port that may serve HTTP, with the domains `<host>:<port>` and
/// `<vip>:<port>`. The first HTTP port of a service also has `<host>` and `<vip>`; ports without a
/// declared protocol come last.
pub(super) fn routes(ports: &Ports) -> rds::RouteConfiguration {
    let http = || {
        ports
            .iter()
            .filter(|(_, port)| port.app != AppProtocol::Tcp)
    };

    let declared = http().filter(|(_, port)| port.app != AppProtocol::Undeclared);
    let mut main_ports: BTreeMap<&ServiceId, &ServicePortId> = BTreeMap::new();
    for (id, _) in declared.chain(http()) {
        main_ports.entry(&id.service).or_insert(id);
    }

    // Envoy rejects the whole configuration if a domain appears twice. VIPs should be unique, but
    // one duplicate must not affect all services.
    let mut used: BTreeSet<String> = BTreeSet::new();

    let mut hosts = Vec::new();
    for (id, port) in http() {
        let host = id.service.host();
        let number = id.port.get();
        let mut domains = vec![format!("{host}:{number}")];

        domains.extend(
            port.vip
                .iter()
                .map(|vip| SocketAddr::new(*vip, number).to_string()),
        );

        if main_ports.get(&id.service) == Some(&id) {
            domains.push(host);
            domains.extend(port.vip.iter().map(|vip| match vip {
                IpAddr::V4(v4) => v4.to_string(),
                IpAddr::V6(v6) => format!("[{v6}]"),
            }));
        }

        domains.retain(|domain| used.insert(domain.clone()));
        if !domains.is_empty() {
            hosts.push(virtual_host(id, port, domains));
        }
    }

    rds::RouteConfiguration {
        name: OUTBOUND_HTTP.to_owned(),
        virtual_hosts: hosts,
        // While a cluster is missing, only the requests to it fail, with 503.
        validate_clusters: Some(false),
        ..rds::RouteConfiguration::default()
    }
}

fn virtual_host(
    id: &ServicePortId,
    port: &PortEndpoints,
    domains: Vec<String>,
) -> rds::VirtualHost {
    let cluster = ClusterSpecifier::Cluster(id.envoy_cluster());
    let sticky = port.sticky.then_some(&HashKey::Client);
    rds::VirtualHost {
        domains,
        request_body_buffer_limit: Some(MAX_RETRIED_BODY),
        ..forward_all(id.envoy_cluster(), cluster, sticky)
    }
}
