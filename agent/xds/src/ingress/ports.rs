//! LDS: the listeners, and what their filters refer to.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use agent_envoy_api::envoy::config::core::v3::TrafficDirection;
use agent_envoy_api::envoy::config::listener::v3 as lds;
use agent_envoy_api::envoy::extensions::filters::listener::proxy_protocol::v3::ProxyProtocol;
use agent_envoy_api::envoy::extensions::filters::listener::tls_inspector::v3::TlsInspector;
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config as SetFilterState;
use agent_envoy_api::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use agent_ir::RouteProtocol;
use agent_policy::{Decrypted, Hostname, HttpHosts, Ingress, Targets, TcpPort, TlsHost};

use super::clusters::Clusters;
use super::http::Peers;
use super::routes::{self, TlsConnection};
use super::{BUFFER_LIMIT, http, tls, udp};
use crate::common::listener::{
    HANDSHAKE_TIMEOUT, REFUSED, any_address, discovered, forward_to, listener_filter, refuse,
    with_timeouts,
};
use crate::common::messages::{KEEPALIVE, duration, extension};
use crate::common::{filter_state, tls as mesh_tls};
use crate::ingress::MESH_CHAIN;
use crate::outbound::capture::await_tcp_cluster;
use crate::resource::{ByName, Resource};
use crate::security;
use crate::security::gate::Stage;
use crate::security::{certificate, peers};

/// ALPN protocols for HTTPS, the preferred one first.
const HTTPS: [&str; 2] = ["h2", "http/1.1"];

/// Ends the name of a filter that selects the backend of a connection.
pub(crate) const BACKENDS_SUFFIX: &str = "/backends";

/// The name of the listener for the port that clients connect to.
pub(crate) fn listener_name(ingress: &Ingress, number: NonZeroU16) -> String {
    format!(
        "ingress_{}",
        ingress.target_ports.get(&number).unwrap_or(&number)
    )
}

pub(super) fn tls_chain_name(listener: &str, host: &Hostname, then: &TlsHost) -> String {
    let prefix = if matches!(then, TlsHost::Mesh(_)) {
        MESH_CHAIN
    } else {
        ""
    };
    format!("{prefix}{listener}/{host}")
}

/// All ports of a Gateway.
pub(super) struct Ports<'a> {
    ingress: &'a Ingress,
    clusters: &'a Clusters,
    listeners: Vec<(NonZeroU16, lds::Listener)>,
    pub(super) routes: ByName,
    pub(super) extensions: ByName,
}

impl<'a> Ports<'a> {
    pub(super) fn new(ingress: &'a Ingress, clusters: &'a Clusters) -> Self {
        let (listeners, routes, extensions) = Default::default();
        let mut ports = Self {
            ingress,
            clusters,
            listeners,
            routes,
            extensions,
        };

        for (number, port) in &ingress.tcp {
            let target = *ingress.target_ports.get(number).unwrap_or(number);
            let listener = ports.tcp_listener(listener_name(ingress, *number), *number, port);
            ports.listeners.push((target, listener));
        }

        ports
    }

    /// The listeners for all addresses of the pod.
    pub(super) fn listeners(&self, ipv6: bool) -> Vec<lds::Listener> {
        let tcp = self.listeners.iter().map(|(port, listener)| lds::Listener {
            address: Some(any_address(port.get(), ipv6)),
            ..listener.clone()
        });

        tcp.chain(
            self.ingress
                .udp
                .keys()
                .map(|port| udp::listener(*port, ipv6)),
        )
        .collect()
    }

    /// Clients connect to the port `number`.
    fn tcp_listener(&mut self, name: String, number: NonZeroU16, port: &TcpPort) -> lds::Listener {
        let chain = |filters| lds::FilterChain {
            name: name.clone(),
            filters,
            ..lds::FilterChain::default()
        };

        let mut listener_filters = Vec::new();
        if self.ingress.topology.proxy_protocol {
            listener_filters.push(listener_filter("proxy_protocol", &ProxyProtocol::default()));
        }

        let filter_chains = match port {
            TcpPort::Http(hosts) => {
                self.add_routes(&name, number, hosts, None);
                let filters = http::filters(&name, Peers::Anonymous, self.ingress, number);
                vec![chain(filters)]
            }
            TcpPort::Tcp(targets) => {
                let filters = self.tcp(&name, targets, RouteProtocol::Tcp, Stage::Accept);
                vec![chain(filters)]
            }
            // Envoy would reject a listener without filter chains, and keep the routes that were
            // deleted.
            TcpPort::Tls(hosts) if hosts.is_empty() => vec![chain(vec![refuse()])],
            TcpPort::Tls(hosts) => {
                listener_filters.push(listener_filter("tls_inspector", &TlsInspector {}));
                self.tls_chains(&name, number, hosts)
            }
        };

        // The listener filters have Envoy's default timeout of 15 s.
        lds::Listener {
            name,
            listener_filters,
            filter_chains,
            per_connection_buffer_limit_bytes: Some(BUFFER_LIMIT),
            traffic_direction: TrafficDirection::Inbound.into(),
            tcp_keepalive: Some(KEEPALIVE),
            ..lds::Listener::default()
        }
    }

    fn tls_chains(
        &mut self,
        listener: &str,
        number: NonZeroU16,
        hosts: &BTreeMap<Hostname, TlsHost>,
    ) -> Vec<lds::FilterChain> {
        let sets = self
            .ingress
            .shared_routes
            .get(&number)
            .into_iter()
            .flatten();

        let shared: BTreeMap<&Hostname, &[Hostname]> = sets
            .flat_map(|set| set.iter().map(move |host| (host, set.as_slice())))
            .collect();

        let chains = hosts.iter().map(|(host, then)| {
            let set = shared.get(host).copied();
            let own = set.unwrap_or_else(|| std::slice::from_ref(host));
            self.tls(
                listener,
                number,
                (host, then),
                TlsConnection {
                    own,
                    is_shared: set.is_some(),
                    hosts,
                },
            )
        });
        chains.collect()
    }

    /// Envoy closes connections without a matching filter chain.
    fn tls(
        &mut self,
        listener: &str,
        number: NonZeroU16,
        (host, then): (&Hostname, &TlsHost),
        connection: TlsConnection<'_>,
    ) -> lds::FilterChain {
        let name = tls_chain_name(listener, host, then);
        let routes = tls_chain_name(listener, connection.own.first().unwrap_or(host), then);

        let (filters, transport_socket) = match then {
            TlsHost::Passthrough(targets) => (
                self.tcp(&name, targets, RouteProtocol::Tls, Stage::Accept),
                None,
            ),
            TlsHost::Mesh(then) => {
                let mut filters = peers::network_filters();
                match then {
                    Decrypted::Http(_) => {
                        filters.extend(self.https(&routes, number, connection, Peers::Mesh));
                    }
                    Decrypted::Tcp(targets) => {
                        filters.push(peers::tcp_gate());
                        filters.extend(self.tcp(
                            &name,
                            targets,
                            RouteProtocol::Tcp,
                            Stage::Handshake,
                        ));
                    }
                }
                (filters, Some(mesh_tls::sidecar()))
            }
            TlsHost::Terminate {
                certificates,
                clients,
                options,
                then,
                ..
            } => {
                let exists = |name: &&String| self.ingress.certificates.contains_key(*name);
                let certificates: Vec<&String> = certificates.iter().filter(exists).collect();
                let clients = clients.as_ref();
                let peers = clients.map_or(Peers::Anonymous, |clients| {
                    Peers::Certificates(clients.mode)
                });

                let (mut filters, alpn) = match then {
                    // Envoy would wait for a missing certificate, and not open the port.
                    _ if certificates.is_empty() => (vec![refuse()], [].as_slice()),
                    Decrypted::Http(_) => (
                        self.https(&routes, number, connection, peers),
                        HTTPS.as_slice(),
                    ),
                    Decrypted::Tcp(targets) => (
                        self.tcp(&name, targets, RouteProtocol::Tcp, Stage::Handshake),
                        [].as_slice(),
                    ),
                };

                if clients.is_some() {
                    filters.insert(0, certificate::derive_identity());
                }

                if certificates.is_empty() {
                    (filters, None)
                } else {
                    let socket = tls::from_clients(&certificates, clients, options, alpn);
                    (filters, Some(socket))
                }
            }
        };

        lds::FilterChain {
            filter_chain_match: Some(match_server_name(host)),
            filters,
            transport_socket,
            transport_socket_connect_timeout: Some(duration(HANDSHAKE_TIMEOUT)),
            name,
            ..lds::FilterChain::default()
        }
    }

    /// The hosts of a connection share the routes `name`, so that their size does not grow with the
    /// square of their number.
    fn https(
        &mut self,
        name: &str,
        number: NonZeroU16,
        connection: TlsConnection<'_>,
        clients: Peers,
    ) -> Vec<lds::Filter> {
        if !self.routes.contains_key(name) {
            self.add_routes(
                name,
                number,
                &connection.routes(),
                (clients != Peers::Mesh).then_some(connection),
            );
        }

        http::filters(name, clients, self.ingress, number)
    }

    fn add_routes(
        &mut self,
        name: &str,
        number: NonZeroU16,
        hosts: &HttpHosts,
        tls: Option<TlsConnection<'_>>,
    ) {
        let routes = routes::configuration(
            name,
            number.get(),
            hosts,
            tls,
            (self.ingress, self.clusters),
        );
        self.routes.insert(name.to_owned(), Resource::new(&routes));
    }

    /// Forwards connections to weighted destinations. Those for a missing one are closed.
    fn tcp(
        &mut self,
        name: &str,
        targets: &Targets,
        protocol: RouteProtocol,
        stage: Stage,
    ) -> Vec<lds::Filter> {
        let backend = |(to, weight): &(Option<_>, u32)| {
            let cluster = to.as_ref().and_then(|to| self.clusters.get(to, protocol));
            (cluster.map_or(REFUSED, |cluster| &cluster.name), *weight)
        };

        let selection =
            filter_state::weighted_cluster(&targets.iter().map(backend).collect::<Vec<_>>());
        let backends = format!("{name}{BACKENDS_SUFFIX}");
        self.extensions.insert(
            backends.clone(),
            Resource::new(&extension(&backends, &selection)),
        );

        let proxy = TcpProxy {
            stat_prefix: name.to_owned(),
            on_demand: Some(await_tcp_cluster()),
            ..forward_to(REFUSED, true)
        };

        // As in Istio, a route has the timeouts of its first destination.
        let destination = targets
            .iter()
            .find_map(|(to, _)| self.clusters.get(to.as_ref()?, protocol));

        let proxy = with_timeouts(
            proxy,
            destination
                .map(|cluster| cluster.timeouts)
                .unwrap_or_default(),
        );

        let first = [
            filter_state::client_address(),
            discovered::<SetFilterState>(&backends),
        ];

        first
            .into_iter()
            .chain(security::authorized_tcp_proxy(stage, proxy))
            .collect()
    }
}

fn match_server_name(host: &Hostname) -> lds::FilterChainMatch {
    let server_names = if *host == Hostname::any() {
        Vec::new()
    } else {
        vec![host.to_string()]
    };

    lds::FilterChainMatch {
        server_names,
        transport_protocol: "tls".to_owned(),
        ..lds::FilterChainMatch::default()
    }
}
