//! Resolves the destinations of the routes of ingress gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::Via;
use agent_ir::{
    Backend, BackendId, Endpoint, ExternalPort, GatewayMembers, IngressGateway, Origin, Policies,
    PortEndpoints, RouteProtocol, Unresolved, WorkloadClass,
};
use agent_objects::ObjectKey;
use agent_policy::{
    Call, Client, Connection, Decrypted, Destination, Domain, Ingress, Sent, Targets, TcpPort,
    TlsHost, TrafficPolicy, Verdict,
};
use federation_model::{AppProtocol, Namespace, ServiceId};

use crate::backends::client_tls::Caller;
use crate::backends::external_endpoints::EndpointLists;
use crate::backends::traffic_split;
use crate::ingress::istio::default_ports;
use crate::ingress::{Ingresses, PlannedGateway, admin_interface};
use crate::translator::Context;

/// The endpoint for the datagrams of a missing destination. Nothing can listen on port 0.
const DROP: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 0);

pub(crate) fn class((key, gateway): (&ObjectKey, &PlannedGateway)) -> Option<WorkloadClass> {
    Some(WorkloadClass::Ingress(
        key.namespace.parse().ok()?,
        gateway.target.clone(),
    ))
}

impl Context<'_> {
    pub(crate) fn ingress_gateways(
        &self,
        planned: &Ingresses,
        external: &[Arc<ExternalPort>],
        policies: &Policies,
    ) -> BTreeMap<String, Arc<IngressGateway>> {
        let lists = EndpointLists::default();
        let gateways = planned.gateways.iter().filter_map(|(key, planned)| {
            let context = Context {
                failover_ports: &self
                    .guards
                    .admitted_ports_of(&planned.members, self.workloads),
                ..*self
            };
            let gateway = context.ingress_gateway((key, planned), external, policies, &lists)?;
            Some((
                format!("{}/{}", key.namespace, planned.deployment),
                Arc::new(gateway),
            ))
        });

        gateways.collect()
    }

    /// The services to which the routes of gateways lead.
    pub(crate) fn destination_services(
        &self,
        gateways: &BTreeMap<String, Arc<IngressGateway>>,
    ) -> BTreeSet<ServiceId> {
        let mut services = BTreeSet::new();
        for gateway in gateways.values() {
            // Not the ids of the backends: a destination can lose its backend with its endpoints.
            let (namespace, _) = gateway.class.target();
            let destinations = gateway.backends.keys();
            let ids = destinations.filter_map(|(to, protocol)| {
                self.resolve_at_gateway(to, *protocol, namespace).ok()
            });
            services.extend(ids.map(|id| id.port.service));
        }
        services
    }

    fn ingress_gateway(
        &self,
        (key, planned): (&ObjectKey, &PlannedGateway),
        external: &[Arc<ExternalPort>],
        policies: &Policies,
        lists: &EndpointLists,
    ) -> Option<IngressGateway> {
        let class = class((key, planned))?;
        let namespace: Namespace = key.namespace.parse().ok()?;
        let client = Client {
            namespace: Some(&namespace),
            labels: planned.target.labels(),
        };
        let mut listeners = self.without_denied_udp_ports(&planned.ingress, policies, &class);
        self.complete_default_ports(&mut listeners);

        let caller = match planned.members {
            GatewayMembers::Account(_) => Caller::ManagedGateway,
            GatewayMembers::Pods(_) => Caller::Gateway,
        };

        let resolve = |to, protocol| {
            let id = self.resolve_at_gateway(to, protocol, &namespace)?;
            let backend = match id.domain {
                Domain::External => {
                    self.external_gateway_backend(external, to, &id, client, caller, lists)
                }
                _ => self
                    .ingress_backend(id, protocol, &listeners, client, caller)
                    .and_then(admin_interface::exclude),
            };
            backend.map(Arc::new).ok_or(Unresolved::Service)
        };

        let backends: BTreeMap<_, _> = destinations(&listeners)
            .into_iter()
            .map(|(to, protocol)| ((to.clone(), protocol), resolve(to, protocol)))
            .collect();

        let mut gateway = IngressGateway {
            class,
            is_waiting: planned.is_waiting
                || backends
                    .values()
                    .flatten()
                    .any(|backend| backend.is_waiting()),
            members: planned.members.clone(),
            listeners,
            backends,
            udp: BTreeMap::new(),
        };

        gateway.udp = gateway
            .listeners
            .udp
            .iter()
            .map(|(port, to)| (*port, self.udp_split(&gateway, to)))
            .collect();
        Some(gateway)
    }

    /// Envoy cannot authorize datagrams, so a UDP port is open only if the policies allow all
    /// clients.
    fn without_denied_udp_ports(
        &self,
        planned: &Arc<Ingress>,
        policies: &Policies,
        class: &WorkloadClass,
    ) -> Arc<Ingress> {
        let trust_domain = &self.clusterset.trust.trust_domain;
        let mut listeners = Arc::clone(planned);
        for &port in planned.udp.keys() {
            let call = Call {
                client: None,
                port,
                sent: Sent::Tcp,
                connection: Connection::default(),
            };
            if policies.get(class).decide(trust_domain, call).verdict != Verdict::Allowed {
                Arc::make_mut(&mut listeners).udp.remove(&port);
            }
        }

        listeners
    }

    /// Gives the port of the server to each destination that names none of its service's ports.
    fn complete_default_ports(&self, listeners: &mut Arc<Ingress>) {
        let ambiguous = |to: &Destination| match self.catalog.resolve(to, Origin::Ingress) {
            Err(Unresolved::Port(ports)) if to.port.is_none() => Some(ports),
            _ => None,
        };

        if self.settings.semantics.gateways().defaults_to_server_port
            && destinations(listeners)
                .into_iter()
                .any(|(to, _)| ambiguous(to).is_some())
        {
            default_ports::complete(Arc::make_mut(listeners), |to, port| {
                ambiguous(to).is_some_and(|ports| ports.contains(&port))
            });
        }
    }

    /// Resolves a destination for the namespace of its route, or else for the gateway's namespace.
    fn resolve_at_gateway(
        &self,
        to: &Destination,
        protocol: RouteProtocol,
        namespace: &Namespace,
    ) -> Result<BackendId, Unresolved> {
        let origin = if protocol == RouteProtocol::Udp {
            Origin::IngressUdp
        } else {
            Origin::Ingress
        };

        self.catalog.resolve(to, origin).or_else(|reason| {
            let at_gateway = Destination {
                route_namespace: Some(namespace.clone()),
                ..to.clone()
            };
            self.catalog.resolve(&at_gateway, origin).or(Err(reason))
        })
    }

    fn ingress_backend(
        &self,
        id: BackendId,
        protocol: RouteProtocol,
        listeners: &Ingress,
        client: Client<'_>,
        caller: Caller,
    ) -> Option<Backend> {
        if protocol == RouteProtocol::Udp {
            let port = self
                .mesh
                .services
                .get(&id.port.service)?
                .udp
                .iter()
                .find(|port| port.port == id.port.port)?;

            return Some(Backend::new(
                id,
                self.udp_endpoints(&port.endpoints),
                TrafficPolicy::default(),
            ));
        }

        let tls = if protocol == RouteProtocol::Tls {
            None
        } else {
            listeners.backend_tls.get(&(id.domain, id.port.clone()))
        };

        let mut backend = Backend {
            tls: tls.cloned(),
            ..self.backend(id, client, caller)?
        };

        // Browsers use HTTP/2, but most services understand only HTTP/1.1.
        backend.port.app = match (protocol, backend.port.app) {
            (RouteProtocol::Grpc, _) | (RouteProtocol::Http, AppProtocol::Http2) => {
                AppProtocol::Http2
            }
            (RouteProtocol::Http, _) => AppProtocol::Http,
            _ => AppProtocol::Tcp,
        };

        if tls.is_some() {
            // The sidecar of an endpoint passes ordinary TLS through.
            backend.port.filter_map(|target| {
                let has_sidecar = target
                    .workload
                    .as_ref()
                    .is_some_and(|pod| pod.mode.has_proxy());

                Some(if has_sidecar {
                    Endpoint {
                        via: Via::Plain,
                        ..target
                    }
                } else {
                    target
                })
            });
        }

        Some(backend)
    }

    fn udp_endpoints(&self, addresses: &BTreeSet<SocketAddr>) -> PortEndpoints {
        let target =
            |&address| Endpoint::new(address, self.clusterset.trust.cluster.clone(), Via::Plain);
        PortEndpoints::new(AppProtocol::Tcp, addresses.iter().map(target).collect())
    }

    fn udp_split(&self, gateway: &IngressGateway, targets: &Targets) -> PortEndpoints {
        let dropped = self.udp_endpoints(&[DROP.into()].into());
        let destinations = targets.iter().map(|(to, weight)| {
            let port = to
                .as_ref()
                .and_then(|to| gateway.backend(to, RouteProtocol::Udp))
                .map(|backend| &backend.port);

            (
                port.filter(|port| !port.priorities.is_empty())
                    .unwrap_or(&dropped)
                    .clone(),
                *weight,
            )
        });

        PortEndpoints {
            priorities: traffic_split(&destinations.collect::<Vec<_>>()),
            ..dropped
        }
    }
}

fn destinations(listeners: &Ingress) -> BTreeSet<(&Destination, RouteProtocol)> {
    let mut streams: Vec<_> = listeners
        .udp
        .values()
        .map(|targets| (targets, RouteProtocol::Udp))
        .collect();

    let mut http = Vec::new();
    for port in listeners.tcp.values() {
        match port {
            TcpPort::Http(hosts) => http.push(hosts),
            TcpPort::Tcp(targets) => streams.push((targets, RouteProtocol::Tcp)),
            TcpPort::Tls(hosts) => hosts.values().for_each(|host| match host {
                TlsHost::Passthrough(targets) => streams.push((targets, RouteProtocol::Tls)),
                TlsHost::Terminate {
                    then: Decrypted::Tcp(targets),
                    ..
                }
                | TlsHost::Mesh(Decrypted::Tcp(targets)) => {
                    streams.push((targets, RouteProtocol::Tcp))
                }
                TlsHost::Terminate {
                    then: Decrypted::Http(hosts),
                    ..
                }
                | TlsHost::Mesh(Decrypted::Http(hosts)) => http.push(hosts),
            }),
        }
    }

    let streams = streams.into_iter().flat_map(|(targets, protocol)| {
        targets
            .iter()
            .filter_map(move |(to, _)| Some((to.as_ref()?, protocol)))
    });

    let routes = http
        .into_iter()
        .flat_map(BTreeMap::values)
        .flat_map(|routes| &routes.0);

    routes
        .flat_map(|route| {
            route
                .action
                .destinations()
                .map(|to| (to, route.kind.into()))
        })
        .chain(streams)
        .collect()
}
