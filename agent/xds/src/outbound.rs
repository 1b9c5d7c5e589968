//! The resources of a sidecar for the connections of its application.

mod affinity;
pub(crate) mod capture;
mod chains;
pub(crate) mod destination;
pub(crate) mod external;
mod pod_destinations;
mod scope;
mod tables;
mod timeouts;
mod upstreams;
mod virtual_hosts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_ir::memo::{Cache, Memo};
use agent_ir::{
    Backend, BackendId, Backends, Catalog, ClientView, EgressScope, ExternalPort, Ir, RouteTable,
    Topology,
};
use agent_policy::{ClientClass, HttpSettings};
use federation_model::{Namespace, SharedMap};

use self::affinity::StickyPorts;
use self::pod_destinations::PodRanges;
use self::scope::Scope;
use self::tables::Tables;
use self::timeouts::Timeouts;
use self::upstreams::SharedUpstreams;
use self::virtual_hosts::VirtualHosts;
use crate::resource::{ByName, Resource, ResourceSet, ResourceType, Snapshot};
use crate::upstream;
use crate::upstream::external::SharedEndpoints;
use crate::upstream::{Upstream, endpoint};

pub(crate) use self::affinity::Sessions;
pub(crate) use self::chains::{pod_chains, port_chains};
pub(crate) use self::pod_destinations::PodDestinations;

type ScopeInput = (
    Arc<Catalog>,
    Arc<Vec<Arc<ExternalPort>>>,
    Arc<PodRanges>,
    Arc<Timeouts>,
    HttpSettings,
);
/// The routes, the external services and the authorizers.
type EagerInput = (
    Arc<RouteTable>,
    Arc<Vec<Arc<ExternalPort>>>,
    Arc<BTreeMap<String, BackendId>>,
);

type OwnUpstreams = Cache<Arc<Backends>, Vec<Topology>, [ResourceSet; 2]>;

/// Encodes what has changed since the last IR.
#[derive(Debug, Default)]
pub(crate) struct OutboundBuilder {
    last: Option<Arc<Ir>>,
    /// What all sidecars get.
    shared: Snapshot,
    pod_ranges: Arc<PodRanges>,
    timeouts: Arc<Timeouts>,
    /// The clusters of mirrors whose ServiceEntry is for one namespace. Others do not get them
    /// ahead, or they would wait for its DNS names.
    local_mirrors: BTreeMap<Namespace, BTreeSet<String>>,
    upstreams: SharedUpstreams,
    eager: Memo<EagerInput, BTreeSet<String>>,
    tables: Tables,
    hosts: VirtualHosts,
    /// The backends whose endpoints depend on where a client runs.
    hinted: Arc<Vec<Arc<Backend>>>,
    nearby: Cache<Arc<Vec<Arc<Backend>>>, Vec<Topology>, ResourceSet>,
    /// The same for one of them, which the nodes of a zone share.
    at_place: Cache<Arc<Vec<Arc<Backend>>>, (usize, Topology), ByName>,
    /// The clusters and endpoints that differ for a class of clients.
    own: BTreeMap<ClientClass, OwnUpstreams>,
    sticky: StickyPorts,
    /// The clusters of each external port, which the scopes share.
    external: Memo<Arc<Vec<Arc<ExternalPort>>>, Vec<Vec<Upstream>>>,
    scopes: Cache<ScopeInput, (EgressScope, Timeouts), Scope>,
}

impl OutboundBuilder {
    pub(crate) fn build(
        &mut self,
        ir: &Arc<Ir>,
        view: ClientView<'_>,
        topology: &[Topology],
        ipv6: bool,
        pods: &mut PodDestinations,
        sessions: &mut Sessions,
    ) -> Snapshot {
        if self
            .last
            .replace(Arc::clone(ir))
            .is_none_or(|last| !Arc::ptr_eq(&last, ir))
        {
            self.update_shared(ir, view);
        }
        let input = (
            ir.catalog.clone(),
            view.external_ports().clone(),
            self.pod_ranges.clone(),
            self.timeouts.clone(),
            ir.policies.all.http,
        );
        let scope = self.scopes.get(
            input,
            (view.egress_scope(), timeouts::own(view)),
            |(scope, _)| {
                let upstreams = self.external.get(view.external_ports().clone(), |ports| {
                    external_upstreams(ports)
                });
                Scope::new(ir, view, scope, &self.pod_ranges, &upstreams)
            },
        );
        let pods = pods.upstreams(
            ir,
            &self.pod_ranges,
            self.shared.resources(ResourceType::Cluster),
        );

        let mut snapshot = self.shared.clone();
        let mut offer = |[clusters, endpoints]: [ResourceSet; 2]| {
            snapshot
                .resources_mut(ResourceType::Cluster)
                .offer(clusters);
            snapshot
                .resources_mut(ResourceType::Endpoint)
                .offer(endpoints);
        };
        offer(upstream::by_type(pods.iter().map(AsRef::as_ref)));
        offer(scope.upstreams.clone());
        if !self.hinted.is_empty() {
            offer([ResourceSet::default(), self.nearby_endpoints(topology)]);
        }
        if let Some((class, backends)) = view.layers().own {
            let cache = self.own.entry(class.clone()).or_default();
            offer(
                cache
                    .get(backends.clone(), topology.to_vec(), |_| {
                        own_upstreams(backends, topology)
                    })
                    .as_ref()
                    .clone(),
            );
        }
        let sticky = self.sticky.for_client(view, topology);
        offer([ResourceSet::default(), sessions.assignments(sticky)]);
        if let Some(names) = view
            .client
            .namespace
            .and_then(|namespace| self.local_mirrors.get(namespace))
        {
            let [clusters, _] = &scope.upstreams;
            let mirrors = names
                .iter()
                .filter_map(|name| Some((name.clone(), clusters.get(name)?.clone())));
            snapshot.add(ResourceType::Cluster, mirrors.collect());
        }
        snapshot.share(ResourceType::Listener, scope.listeners(ipv6));
        for hosts in scope.virtual_hosts(view.client) {
            snapshot.add(ResourceType::VirtualHost, hosts);
        }
        if let Some(hosts) = self.hosts.for_client(view.client) {
            snapshot.add(ResourceType::VirtualHost, hosts);
        }
        snapshot
    }

    /// Reads only the parts of the view that all clients have in common.
    fn update_shared(&mut self, ir: &Ir, view: ClientView<'_>) {
        let backends = view.layers().common;
        self.pod_ranges = self.tables.pod_ranges(ir, backends);
        self.timeouts = self.tables.timeouts(backends);
        self.hinted = self.tables.hinted(backends);
        self.sticky.update(ir, self.tables.sticky(backends));

        self.own
            .retain(|class, _| ir.client_backends().contains_key(class));

        self.update_clusters(ir, view);
        self.hosts.update(ir, view, &mut self.shared);
    }

    fn update_clusters(&mut self, ir: &Ir, view: ClientView<'_>) {
        let input = (
            Arc::clone(view.routes()),
            Arc::clone(view.external_ports()),
            Arc::clone(&ir.authorizers),
        );
        let eager = self
            .eager
            .get(input, |_| eager_clusters(ir, view, &mut self.local_mirrors));
        let [clusters, endpoints] =
            &self
                .upstreams
                .update(ir, view.layers().common, &self.pod_ranges, &eager);

        self.shared
            .resources_mut(ResourceType::Cluster)
            .advance(clusters);
        self.shared
            .resources_mut(ResourceType::Endpoint)
            .advance(endpoints);
    }

    fn nearby_endpoints(&mut self, client: &[Topology]) -> ResourceSet {
        let nearby = self.nearby.get(self.hinted.clone(), client.to_vec(), |_| {
            let mut endpoints = ByName::new();
            for (index, backend) in self.hinted.iter().enumerate() {
                let Some(place) = backend.relevant_place(client) else {
                    continue;
                };

                let nearby = self
                    .at_place
                    .get(self.hinted.clone(), (index, place.clone()), |_| {
                        endpoints_at(backend, place)
                    });
                endpoints.extend(nearby.as_ref().clone());
            }

            endpoints.into()
        });

        nearby.as_ref().clone()
    }
}

/// The clusters of mirrors and authorizers, which Envoy does not request on demand. A mirror
/// for the ServiceEntry of one namespace goes to `local_mirrors` instead.
fn eager_clusters(
    ir: &Ir,
    view: ClientView<'_>,
    local_mirrors: &mut BTreeMap<Namespace, BTreeSet<String>>,
) -> BTreeSet<String> {
    let routes = view.routes().values().chain(
        view.external_ports()
            .iter()
            .filter_map(|port| port.routes.as_ref()),
    );

    let external = view.external_ports().iter().flat_map(|port| &port.backends);
    let with_files: BTreeSet<_> = external
        .filter(|backend| reads_files(backend))
        .map(|backend| &backend.id)
        .collect();
    let mut eager: BTreeSet<_> = ir.authorizers.values().map(upstream::name).collect();

    local_mirrors.clear();

    for id in routes
        .flat_map(|routes| routes.mirrors())
        .filter(|id| !with_files.contains(id))
    {
        let names = match &id.entry_namespace {
            Some(namespace) => local_mirrors.entry(namespace.clone()).or_default(),
            None => &mut eager,
        };
        names.insert(upstream::name(id));
    }

    eager
}

fn external_upstreams(ports: &[Arc<ExternalPort>]) -> Vec<Vec<Upstream>> {
    let mut shared = SharedEndpoints::default();
    ports
        .iter()
        .map(|port| {
            port.backends
                .iter()
                .flat_map(|backend| shared.for_sidecars(backend))
                .collect()
        })
        .collect()
}

fn own_upstreams(backends: &Backends, client: &[Topology]) -> [ResourceSet; 2] {
    let mut shared = SharedEndpoints::default();
    let upstreams: Vec<_> = backends
        .values()
        .flat_map(|backend| shared.for_sidecars(backend))
        .collect();
    let [clusters, endpoints] = upstream::by_type(upstreams.iter());
    let nearby = backends
        .values()
        .filter_map(|backend| Some(endpoints_at(backend, backend.relevant_place(client)?)));

    [
        clusters,
        SharedMap::clone(&endpoints)
            .into_iter()
            .chain(nearby.flatten())
            .collect(),
    ]
}

fn endpoints_at(backend: &Backend, place: &Topology) -> ByName {
    upstream::names(backend)
        .map(|name| {
            (
                name.clone(),
                Resource::new(&endpoint::of_backend(name, backend, Some(place))),
            )
        })
        .collect()
}

/// Sidecars without the files would reject its cluster, so they get it only on demand.
fn reads_files(backend: &Backend) -> bool {
    backend
        .policy
        .origination()
        .is_some_and(|tls| tls.files != Box::default())
}
