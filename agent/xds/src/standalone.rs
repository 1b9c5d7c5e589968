//! The resources of an Envoy that users run themselves: an HTTP proxy and TCP listeners for imported services, and inbound listeners.

pub(crate) mod inbound;
pub(crate) mod shared;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::GatewayConfig;
use agent_ir::memo::{Cache, MemoTable};
use agent_ir::{Backend, BackendId, Catalog, Ir, RouteTable};
use agent_policy::{Client, Domain};
use federation_model::{AppProtocol, Namespace};

use self::shared::SharedBuilder;
use crate::common::listener;
use crate::common::listener::OUTBOUND_HTTP;
use crate::http::{route, virtual_host};
use crate::node::NodeMeta;
use crate::outbound::capture;
use crate::resource::{Resource, ResourceType, Resources, Snapshot};
use crate::upstream;
use crate::upstream::{Proxy, Upstream};

type ClientKey = (Option<Namespace>, Arc<BTreeMap<String, String>>);

#[derive(Debug, Default)]
pub(crate) struct StandaloneBuilder {
    imports: SharedBuilder,
    upstreams: MemoTable<String, Arc<Backend>, Upstream>,
    clusters: Cache<Arc<Ir>, Option<Namespace>, [Resources; 2]>,
    routes: Cache<(Arc<Catalog>, Arc<RouteTable>), ClientKey, Resources>,
}

impl StandaloneBuilder {
    /// Without routes and policies.
    pub(crate) fn without_mesh(&mut self, config: &Arc<GatewayConfig>, node: &NodeMeta) -> Snapshot {
        self.listeners_and_imports(config, None, node)
    }

    pub(crate) fn build(&mut self, ir: &Arc<Ir>, node: &NodeMeta) -> Snapshot {
        let mut snapshot = self.listeners_and_imports(&ir.federation, Some(&ir.catalog), node);
        let resources = self.clusters.get(Arc::clone(ir), node.namespace.clone(), |namespace| {
            let upstreams = self.upstreams.update(backends(ir, namespace.as_ref()), |name, backend| {
                Upstream::new(name.clone(), backend, Proxy::Standalone)
            });
            upstream::by_type(upstreams.iter().map(|(_, upstream)| upstream.as_ref())).map(Resources::shared)
        });
        let [clusters, endpoints] = resources.as_ref();
        snapshot.share(ResourceType::Cluster, clusters);
        snapshot.share(ResourceType::Endpoint, endpoints);
        if node.outbound.is_some() {
            let client = (node.namespace.clone(), node.labels.clone().unwrap_or_default());
            let routes =
                self.routes.get((ir.catalog.clone(), ir.routes.clone()), client, |(namespace, labels)| {
                    routes(ir, Client { namespace: namespace.as_ref(), labels })
                });
            snapshot.share(ResourceType::Route, &routes);
        }
        snapshot
    }

    fn listeners_and_imports(
        &mut self,
        config: &Arc<GatewayConfig>,
        mesh: Option<&Catalog>,
        node: &NodeMeta,
    ) -> Snapshot {
        let imports = self.imports.build(config);
        let mut snapshot = Snapshot::default();
        snapshot.share(ResourceType::Cluster, &imports.clusters);
        snapshot.share(ResourceType::Endpoint, &imports.endpoints);
        snapshot.share(ResourceType::Listener, imports.listeners(node.bind_vips));
        for inbound in &node.inbound {
            let declared = |catalog: &Catalog| {
                catalog.get(Domain::Cluster, &inbound.service_port().service)?.tcp.get(&inbound.port).copied()
            };
            let app = mesh.map(|catalog| declared(catalog).unwrap_or(AppProtocol::Tcp));
            let listener = inbound::listener(config, inbound, app);
            let clusters = inbound::clusters(inbound, app)
                .map(|cluster| (cluster.name.clone(), Resource::new(&cluster)));
            snapshot.add(ResourceType::Listener, [(listener.name.clone(), Resource::new(&listener))].into());
            snapshot.add(ResourceType::Cluster, clusters.into());
        }
        if let Some(address) = node.outbound {
            let listener = listener::outbound_http(address, mesh.is_some());
            snapshot
                .add(ResourceType::Listener, [(OUTBOUND_HTTP.to_owned(), Resource::new(&listener))].into());
            snapshot.share(ResourceType::Route, &imports.routes);
        }
        snapshot
    }
}

/// The name of a cluster, in Istio's format.
fn name(id: &BackendId) -> String {
    format!("outbound|{}|{}|{}", id.port.port, id.subset.as_deref().unwrap_or_default(), id.host())
}

/// Imported services, the destinations of their routes, and authorizers.
fn backends(ir: &Ir, client: Option<&Namespace>) -> BTreeMap<String, Arc<Backend>> {
    let imports = ir.backends.keys().filter(|id| id.domain == Domain::Clusterset);
    let destinations = imports
        .clone()
        .filter_map(|id| ir.routes.get(id))
        .flat_map(|routes| routes.destinations.values().flatten());
    let named = imports.chain(destinations).map(|id| (name(id), id));
    let named = named.chain(ir.authorizers.values().map(|id| (upstream::name(id), id)));
    named
        .filter_map(|(name, id)| {
            Some((name, Arc::clone(ir.backend(id, Client { namespace: client, ..Client::UNKNOWN })?)))
        })
        .collect()
}

fn routes(ir: &Ir, client: Client<'_>) -> Resources {
    let by_cluster: BTreeMap<String, _> =
        ir.routes.iter().map(|(id, routes)| (name(id), (id, routes))).collect();
    let mut configuration = route::outbound_http(&ir.federation);
    configuration.max_direct_response_body_size_bytes = Some(capture::MAX_RESPONSE);
    for host in &mut configuration.virtual_hosts {
        if let Some((id, routes)) = by_cluster.get(&host.name) {
            host.routes = virtual_host::routes(id, routes, &host.name, name, routes.rules.applicable(client));
        }
    }
    Resources::shared([(OUTBOUND_HTTP.to_owned(), Resource::new(&configuration))].into())
}

#[cfg(test)]
pub(crate) mod tests;
