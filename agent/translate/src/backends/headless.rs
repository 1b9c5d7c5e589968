//! Routes and DestinationRules for headless Services, with Istio's semantics. Their clients connect
//! to a pod, and stay with it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use agent_data_plane::ServicePortId;
use agent_ir::{Backend, BackendId, Endpoint, PortEndpoints, RouteTable, Routes};
use agent_policy::{Action, Domain, HttpMatch, PortRoute, Text};
use federation_model::{AppProtocol, SharedMap};

use crate::translator::Context;

/// The endpoints of each headless service port that has rules.
pub(crate) type HeadlessPods = SharedMap<BackendId, Vec<SocketAddr>>;

impl Context<'_> {
    /// The ports of headless Services that have rules.
    pub(super) fn headless_ports(&self) -> BTreeSet<BackendId> {
        if !self.settings.semantics.routes().covers_headless_services {
            return BTreeSet::new();
        }

        let ports = self.catalog.ports();
        let headless = ports
            .map(|(id, ..)| id)
            .filter(|id| id.domain == Domain::Cluster && id.address.is_none());

        let with_rules = headless.filter(
            |id @ BackendId {
                 port: ServicePortId { service, .. },
                 ..
             }| {
                self.routing
                    .http
                    .contains_key(&(id.domain, service.clone()))
                    || self
                        .routing
                        .aliases
                        .contains_key(&(id.domain, service.clone()))
                    || self
                        .routing
                        .destination_rules
                        .usable(&id.host(), &service.namespace)
                        .next()
                        .is_some()
            },
        );

        with_rules.collect()
    }

    pub(super) fn headless_pods(&self, id: &BackendId) -> Option<Vec<SocketAddr>> {
        let endpoints = self.local_ports.get(&id.port)?.endpoints();
        Some(endpoints.map(|endpoint| endpoint.address).collect())
    }
}

fn pod_id(service: &BackendId, pod: SocketAddr) -> BackendId {
    let port = ServicePortId {
        port: pod.port().try_into().unwrap_or(service.port.port),
        ..service.port.clone()
    };

    BackendId {
        address: Some(pod.ip()),
        port,
        ..service.clone()
    }
}

/// A backend for each pod, with the settings of the service. Sidecars detect the protocol of
/// connections to pods.
pub(crate) fn pod_backends(service: &Backend, pods: &[SocketAddr]) -> Vec<Backend> {
    let endpoints: BTreeMap<SocketAddr, &Endpoint> = service
        .port
        .endpoints()
        .map(|endpoint| (endpoint.address, endpoint))
        .collect();

    let backend = |pod: &SocketAddr| {
        let port = PortEndpoints::new(
            AppProtocol::Undeclared,
            endpoints.get(pod).copied().cloned().into_iter().collect(),
        );

        Backend {
            sources: service.sources.clone(),
            behavior: service.behavior,
            may_keep_connections: service.may_keep_connections,
            credentials: service.credentials.clone(),
            ..Backend::new(pod_id(&service.id, *pod), port, service.policy.clone())
        }
    };

    pods.iter().map(backend).collect()
}

/// Gives each pod the routes of its service.
pub(crate) fn with_pod_routes(mut table: RouteTable, headless: &HeadlessPods) -> RouteTable {
    for (service, pods) in headless {
        let Some(routes) = table.get(service).cloned() else {
            continue;
        };

        table.extend(pods.iter().map(|pod| {
            (
                pod_id(service, *pod),
                pod_routes(&routes, service, *pod).into(),
            )
        }));
    }

    table
}

fn pod_routes(routes: &Routes, service: &BackendId, pod: SocketAddr) -> Routes {
    let mut routes = routes.clone();
    for backend in routes
        .destinations
        .values_mut()
        .flatten()
        .filter(|backend| *backend == service)
    {
        *backend = pod_id(service, pod);
    }

    // A request that names the pod by its address, such as a scrape, is not for the Service.
    let by_address = routes.rules.0.iter().map(|rule| PortRoute {
        matching: HttpMatch {
            authority: Some(Text::Prefix(if pod.is_ipv4() {
                pod.ip().to_string()
            } else {
                "[".to_owned()
            })),
            client_namespace: rule.matching.client_namespace.clone(),
            client_labels: rule.matching.client_labels.clone(),
            ..HttpMatch::default()
        },
        source: "address of the pod".into(),
        action: Action::Forward(Box::default()).into(),
        ..rule.clone()
    });

    let mut first: Vec<_> = by_address.collect();
    first.dedup();
    routes.rules.0.splice(0..0, first);
    routes
}
