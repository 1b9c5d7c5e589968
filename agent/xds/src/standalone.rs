//! The resources of an Envoy that users run themselves: an HTTP proxy and TCP listeners for
//! imported services, and inbound listeners.

pub(crate) mod inbound;
pub(crate) mod outbound;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_ir::memo::{Cache, Memo, MemoTable};
use agent_ir::{Backend, BackendId, ClientView, Clusterset, Ir, PortEndpoints, RouteTable};
use agent_policy::{Client, Domain};
use federation_model::{AppProtocol, Namespace};

use self::outbound::{OUTBOUND_HTTP, Ports};
use crate::http::virtual_host;
use crate::node::NodeMeta;
use crate::outbound::capture;
use crate::resource::{Resource, ResourceType, Resources, Snapshot};
use crate::upstream;
use crate::upstream::{ClientKind, Upstream};

type ClientKey = (Option<Namespace>, Arc<BTreeMap<String, String>>);

/// Encodes what has changed since the last IR.
#[derive(Debug, Default)]
pub(crate) struct StandaloneBuilder {
    ports: Memo<Arc<Clusterset>, Ports>,
    /// By [`NodeMeta::bind_vips`].
    tcp_listeners: Cache<Arc<Ports>, bool, Resources>,
    upstreams: MemoTable<(BackendId, bool), Arc<Backend>, Upstream>,
    clusters: Cache<Arc<Ir>, Option<Namespace>, [Resources; 2]>,
    routes: Cache<(Arc<Ports>, Arc<RouteTable>), ClientKey, Resources>,
}

impl StandaloneBuilder {
    pub(crate) fn build(
        &mut self,
        ir: &Arc<Ir>,
        view: ClientView<'_>,
        node: &NodeMeta,
    ) -> Snapshot {
        let ports = self.ports.get(Arc::clone(&ir.clusterset), |clusterset| {
            ports_without_endpoints(clusterset)
        });

        let listeners = self
            .tcp_listeners
            .get(Arc::clone(&ports), node.bind_vips, |bind| {
                let listeners = ports
                    .iter()
                    .flat_map(|(id, port)| outbound::tcp_listeners(id, port, *bind));
                Resources::shared(
                    listeners
                        .map(|listener| (listener.name.clone(), Resource::new(&listener)))
                        .collect(),
                )
            });

        let [clusters, endpoints] = self.upstreams(ir, view);
        let mut snapshot = Snapshot::new([
            (ResourceType::Cluster, clusters),
            (ResourceType::Endpoint, endpoints),
        ]);
        snapshot.share(ResourceType::Listener, &listeners);

        add_inbound(&mut snapshot, ir, node);

        if let Some(address) = node.outbound {
            let listener = outbound::http_listener(address, ir.has_mesh);
            snapshot.add(
                ResourceType::Listener,
                [(OUTBOUND_HTTP.to_owned(), Resource::new(&listener))].into(),
            );

            let routes = self.outbound_routes(ir, view, node, &ports);
            snapshot.share(ResourceType::Route, &routes);
        }

        snapshot
    }

    fn outbound_routes(
        &mut self,
        ir: &Ir,
        view: ClientView<'_>,
        node: &NodeMeta,
        ports: &Arc<Ports>,
    ) -> Arc<Resources> {
        let client = if view.routes().is_empty() {
            ClientKey::default()
        } else {
            (
                node.namespace.clone(),
                node.labels.clone().unwrap_or_default(),
            )
        };

        self.routes.get(
            (Arc::clone(ports), Arc::clone(view.routes())),
            client,
            |(namespace, labels)| {
                routes(
                    ports,
                    view,
                    Client {
                        namespace: namespace.as_ref(),
                        labels,
                    },
                    ir.has_mesh,
                )
            },
        )
    }

    /// The clusters and endpoints of imported services, of the destinations of their routes, and of
    /// authorizers.
    fn upstreams(&mut self, ir: &Arc<Ir>, view: ClientView<'_>) -> [Resources; 2] {
        let (kind, namespace) = if ir.has_mesh {
            (ClientKind::Standalone, view.client.namespace)
        } else {
            (ClientKind::WithoutMesh, None)
        };

        let resources = self.clusters.get(Arc::clone(ir), namespace.cloned(), |_| {
            let imports = view
                .backends()
                .filter(|backend| backend.id.domain == Domain::Clusterset);
            let routes = imports
                .clone()
                .filter_map(|backend| view.routes().get(&backend.id));

            let destinations = routes
                .flat_map(|routes| routes.destinations.values().flatten())
                .filter_map(|id| view.backend(id));
            let authorizers = ir
                .authorizers
                .values()
                .filter_map(|id| Some((view.backend(id)?, true)));

            let all = imports
                .chain(destinations)
                .map(|backend| (backend, false))
                .chain(authorizers);

            let all: BTreeMap<_, _> = all
                .map(|(backend, is_authorizer)| {
                    ((backend.id.clone(), is_authorizer), Arc::clone(backend))
                })
                .collect();

            let upstreams = self.upstreams.update(all, |(id, is_authorizer), backend| {
                Upstream::new(
                    if *is_authorizer {
                        upstream::name(id)
                    } else {
                        name(id)
                    },
                    backend,
                    kind,
                )
            });

            upstream::by_type(upstreams.iter().map(|(_, upstream)| upstream.as_ref()))
                .map(Resources::shared)
        });

        resources.as_ref().clone()
    }
}

/// The name of a cluster, in Istio's format.
fn name(id: &BackendId) -> String {
    let name = format!(
        "outbound|{}|{}|{}",
        id.port.port,
        id.subset.as_deref().unwrap_or_default(),
        id.host()
    );

    id.entry_namespace
        .iter()
        .fold(name, |name, namespace| format!("{name}@{namespace}"))
}

fn routes(ports: &Ports, view: ClientView<'_>, client: Client<'_>, has_mesh: bool) -> Resources {
    let by_cluster: BTreeMap<String, _> = view
        .routes()
        .iter()
        .map(|(id, routes)| (name(id), (id, routes)))
        .collect();

    let mut configuration = outbound::routes(ports);
    if has_mesh {
        configuration.max_direct_response_body_size_bytes = Some(capture::MAX_RESPONSE);
    }

    for host in &mut configuration.virtual_hosts {
        if let Some((id, routes)) = by_cluster.get(&host.name)
            && !routes.are_for_others(id, client)
        {
            host.routes = virtual_host::routes(id, routes, &host.name, name, client);
        }
    }

    Resources::shared([(OUTBOUND_HTTP.to_owned(), Resource::new(&configuration))].into())
}

#[cfg(test)]
pub(crate) mod tests;

fn ports_without_endpoints(clusterset: &Clusterset) -> Ports {
    let none = Arc::default();
    let without_endpoints = |port: &PortEndpoints| PortEndpoints {
        priorities: Arc::clone(&none),
        ..port.clone()
    };

    clusterset
        .imports
        .iter()
        .map(|(id, import)| (id.clone(), without_endpoints(&import.port)))
        .collect()
}

/// Adds the listener and the clusters for each port that the Envoy serves.
fn add_inbound(snapshot: &mut Snapshot, ir: &Ir, node: &NodeMeta) {
    for served in &node.inbound {
        let service = ir
            .catalog
            .get(Domain::Cluster, &served.service_port().service);
        let declared = service.and_then(|service| service.tcp.get(&served.port).copied());
        let app = if ir.has_mesh {
            Some(declared.unwrap_or(AppProtocol::Tcp))
        } else {
            None
        };

        let listener = inbound::listener(&ir.clusterset, served, app);
        let clusters = inbound::clusters(served, app)
            .map(|cluster| (cluster.name.clone(), Resource::new(&cluster)));
        snapshot.add(
            ResourceType::Listener,
            [(listener.name.clone(), Resource::new(&listener))].into(),
        );
        snapshot.add(ResourceType::Cluster, clusters.into());
    }
}
