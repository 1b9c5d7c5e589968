//! `/routes/NAMESPACE/SERVICE`: the HTTP routes of a service, and where one client connects to.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_data_plane::{ExpectedPeer, ServicePortId, Via};
use agent_ir::{
    Backend, BackendId, ClientView, Discovery, Endpoint, ExternalPort, Ir, PortEndpoints, Routes,
};
use agent_policy::{Client, ClusterDomain, Domain, PortRoute, TrafficPolicy};
use federation_model::{AppProtocol, Namespace, ServiceId};
use serde_json::{Value, json};

use super::evaluation;
use super::request::ClientRequest;

/// The local, imported and external ports of a service, in this order. Without a request, for
/// clients that no rule names.
pub(super) fn render(ir: &Ir, service: &ServiceId, request: Option<&ClientRequest>) -> Vec<Value> {
    let view = request.map_or_else(
        || ir.for_client(Client::UNKNOWN),
        |request| request.view(ir),
    );
    let page = ServicePage { ir, view, request };

    let mut ports: Vec<_> = ir
        .catalog
        .ports()
        .filter(|(id, ..)| id.port.service == *service)
        .collect();

    ports.sort_by_key(|(id, ..)| id.domain != Domain::Cluster);

    let ports = ports.into_iter().map(|(id, app, entry)| {
        let routes = if app == AppProtocol::Tcp {
            None
        } else {
            view.routes().get(&id)
        };

        page.port(
            &id,
            &service.namespace,
            (json!(entry.addresses), app.to_string()),
            routes,
        )
    });

    let external = ir
        .catalog
        .get(Domain::External, service)
        .into_iter()
        .flat_map(|entry| entry.tcp.keys());

    let external = external.filter_map(|&port| {
        let ExternalPort {
            id,
            host,
            port,
            routes,
            ..
        } = view
            .external_port(&ServicePortId {
                service: service.clone(),
                port,
            })?
            .as_ref();

        let addresses = host
            .entry
            .addresses
            .iter()
            .map(|(address, length)| format!("{address}/{length}"))
            .collect();

        let protocol = if port.tls {
            "TLS".to_owned()
        } else {
            port.app.to_string()
        };
        Some(page.port(id, &host.namespace, (addresses, protocol), routes.as_ref()))
    });

    ports.chain(external).collect()
}

struct ServicePage<'a> {
    ir: &'a Ir,
    view: ClientView<'a>,
    request: Option<&'a ClientRequest>,
}

impl ServicePage<'_> {
    /// `owner` is the namespace of the Service or ServiceEntry.
    fn port(
        &self,
        id: &BackendId,
        owner: &Namespace,
        (addresses, protocol): (Value, String),
        routes: Option<&Arc<Routes>>,
    ) -> Value {
        let host = id.host();
        let unlisted = self.unlisted(id, owner);
        let local_only = self.without_failover(id);
        let find = |other: &BackendId| match &local_only {
            Some(backend) if other == id => Some(backend),
            _ => self.view.backend(other).map(AsRef::as_ref),
        };

        // Without an endpoint, an ambient client does not reach the waypoint with the routes.
        let unreachable = local_only
            .as_ref()
            .filter(|it| it.port.priorities.is_empty());
        let (backend, routes) = match unlisted.as_ref().or(unreachable) {
            Some(backend) => (Some(backend), Arc::default()),
            None => (find(id), routes.cloned().unwrap_or_default()),
        };

        let evaluate = |request: &ClientRequest| {
            let sent = request.to(&host, id.port.port);
            evaluation::evaluate(
                &routes.rules,
                self.view.client,
                &sent,
                backend,
                self.ir.cluster_domain(),
                |to, _| find(routes.backend(to)?),
            )
        };

        let mut page = json!({
            "host": host,
            "port": id.port.port,
            "addresses": addresses,
            "protocol": protocol,
            "targets": backend.map(render_targets),
            "sources": backend.map(|backend| self.sources(backend, &routes)).unwrap_or_default(),
            "rules": routes.rules.0.iter().map(|rule| render_rule(rule, self.ir.cluster_domain())).collect::<Vec<_>>(),
            "request": self.request.map(evaluate),
        });

        if let Some((page, routing)) = page.as_object_mut().zip(self.ir.routing_waypoint(id)) {
            page.insert(
                "waypoint".to_owned(),
                routing.waypoint.deployment.clone().into(),
            );
        }

        page
    }

    /// The local endpoints, if a route keeps an ambient client from the remote ones.
    fn without_failover(&self, id: &BackendId) -> Option<Backend> {
        if !self.request?.is_of_ambient_pod() {
            return None;
        }

        let route = self.ir.route_that_blocks_failover(id)?;
        let local = &self.ir.trust().cluster;
        let mut backend = Backend::clone(self.view.backend(id)?);
        backend.sources.push(route);
        backend
            .port
            .filter_map(|endpoint| Some(endpoint).filter(|it| it.cluster == *local));
        Some(backend)
    }

    /// Where a sidecar connects to if its Sidecar resource leaves the service out: to the original
    /// destination, or nowhere.
    fn unlisted(&self, id: &BackendId, owner: &Namespace) -> Option<Backend> {
        let (source, _) = self.view.sidecar()?;
        let scope = self.view.egress_scope();
        let is_headless = id.domain == Domain::Cluster && id.address.is_none();
        if self.view.client.namespace.is_none() || is_headless || scope.includes(id, owner) {
            return None;
        }

        let discovery = match scope.outbound {
            OutboundTrafficPolicy::AllowAny => Discovery::OriginalDestination(id.port.port),
            OutboundTrafficPolicy::RegistryOnly => Discovery::Static,
        };

        let backend = Backend::new(
            id.clone(),
            PortEndpoints::new(AppProtocol::Tcp, Vec::new()),
            TrafficPolicy::default(),
        );

        Some(Backend {
            discovery,
            sources: vec![source.clone()],
            ..backend
        })
    }

    /// The resources that decide about the routes, the endpoints and mTLS for this client.
    fn sources(&self, backend: &Backend, routes: &Routes) -> BTreeSet<String> {
        let applies = routes.rules.applicable(self.view.client);
        let of_routes = routes
            .rules
            .0
            .iter()
            .filter(|rule| applies(rule))
            .map(|rule| &rule.resource);

        let of_pods = backend
            .port
            .endpoints()
            .flat_map(|endpoint| &endpoint.workload)
            .flat_map(|pod| &pod.mtls_sources);

        backend
            .sources
            .iter()
            .chain(of_routes)
            .chain(of_pods)
            .map(ToString::to_string)
            .collect()
    }
}

pub(super) fn render_rule(rule: &PortRoute, cluster_domain: &ClusterDomain) -> Value {
    json!({
        "source": rule.source,
        "clients": rule.clients.to_string(),
        "conditions": rule.matching.to_string(),
        "action": rule.action.describe(cluster_domain),
    })
}

pub(super) fn render_targets(backend @ Backend { id, discovery, .. }: &Backend) -> Vec<Value> {
    let port = backend.preferring(None);
    let hosts = match discovery {
        Discovery::Static => [].as_slice(),
        Discovery::Socket(path) => {
            return vec![render_target(
                0,
                &format!("unix://{path}"),
                1,
                "outside",
                &Via::Plain,
            )];
        }
        Discovery::Dns { hosts, .. } => hosts.as_ref(),
        Discovery::OriginalDestination(port) => {
            return vec![render_target(
                0,
                &format!("ORIGINAL-DESTINATION:{port}"),
                1,
                "outside",
                &Via::Plain,
            )];
        }
    };

    let targets = port
        .priorities
        .iter()
        .enumerate()
        .flat_map(|(priority, group)| group.endpoints.iter().map(move |target| (priority, target)));

    let targets = targets.enumerate().map(
        |(
            index,
            (
                priority,
                Endpoint {
                    address,
                    weight,
                    cluster,
                    via,
                    remote,
                    ..
                },
            ),
        )| {
            let address = match (hosts.get(index), remote) {
                (Some(host), _) => format!("{host}:{}", address.port()),
                (None, Some(remote)) => remote.to_string(),
                (None, None) => address.to_string(),
            };

            let cluster = if id.domain == Domain::External {
                "outside"
            } else {
                cluster.as_str()
            };
            render_target(priority, &address, *weight, cluster, via)
        },
    );

    targets.collect()
}

fn render_target(priority: usize, address: &str, weight: u32, cluster: &str, via: &Via) -> Value {
    let accepts = match via {
        Via::Plain => None,
        Via::Mtls {
            expect: ExpectedPeer::OneOf(ids),
            ..
        } => Some(
            ids.iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(", "),
        ),
        Via::Mtls {
            trust_domain,
            expect: ExpectedPeer::AnyOfNamespace(namespace),
            ..
        } => Some(format!("spiffe://{trust_domain}/ns/{namespace}/*")),
    };

    json!({ "priority": priority, "address": address, "weight": weight, "cluster": cluster, "mtls": accepts })
}
