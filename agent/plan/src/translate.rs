//! The translation from resources to the [`Ir`].
//!
//! Reading order: [`Translator::translate`] → `catalog` → `backends` → `external` → `gateways`. [`crate::mesh`] and [`crate::ingress`]
//! have the rules for precedence and attachment.

mod backends;
mod catalog;
mod external;
mod gateways;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_ir::memo::{Memo, MemoTable};
use agent_ir::{BackendId, Backends, Catalog, ExternalPort, Ir, Policies, RouteTable, Routes, WorkloadClass};
use agent_objects::{LocalObjects, ObjectKey, PeerAuthentication, Table};
use agent_policy::telemetry::{Providers, Telemetries, Telemetry};
use agent_policy::{
    AuthorizationPolicy, Authorizer, ByNamespace, DestinationRule, Domain, HashKey, RootNamespaces, Routing,
    SecurityPolicies, ServiceRoutes, TcpRule,
};
use federation_model::data_plane::{EgressListener, GatewayConfig, ServicePortId};
use federation_model::sidecars::{MeshPeer, OutboundTrafficPolicy, SidecarPod};
use federation_model::{Namespace, ServiceId};

pub(crate) use self::catalog::catalog;
use self::gateways::GatewayPlanner;
use crate::ingress::contents::{Contents, Reference};
use crate::ingress::{EnvoyState, Ingresses};
use crate::mesh::{self, MeshObjects, PeerPolicies, Peers, PodExports, PodLabels};

/// The mesh-wide settings of the agent.
#[derive(Debug, Clone, Default)]
pub struct MeshSettings {
    /// The root namespaces.
    pub root: RootNamespaces,
    /// Where the Envoys of Istio Gateways run. `None` disables ingress gateways.
    pub ingress_namespace: Option<Namespace>,
    /// The default for connections to unknown destinations.
    pub outbound: OutboundTrafficPolicy,
    /// The providers of `CUSTOM` policies.
    pub authorizers: Arc<BTreeMap<String, Authorizer>>,
    /// The providers of Telemetries.
    pub telemetry: Arc<Providers>,
}

/// Everything that a translation reads.
#[derive(Debug, Clone, Copy)]
pub struct Input<'a> {
    /// The resources of users.
    pub objects: &'a LocalObjects,
    /// Services and pods.
    pub mesh: &'a Arc<MeshObjects>,
    /// Imports in the order of failover, exports and trust bundles.
    pub federation: &'a Arc<GatewayConfig>,
    /// The AuthorizationPolicies of other clusters.
    pub shared_policies: &'a ByNamespace<AuthorizationPolicy>,
    /// The last JWKS of each URL.
    pub jwks: &'a Arc<BTreeMap<String, Arc<str>>>,
    /// The contents of [`Translation::references`].
    pub contents: &'a Arc<Contents>,
    /// The Envoys of ingress gateways.
    pub envoys: &'a Arc<BTreeMap<ObjectKey, EnvoyState>>,
}

/// The result of a translation.
#[derive(Debug, Clone, PartialEq)]
pub struct Translation {
    /// For proxies and diagnostics.
    pub ir: Arc<Ir>,
    /// The ingress gateways to deploy, and the statuses of their resources.
    pub ingresses: Arc<Ingresses>,
    /// The Services, pods and routes that were translated.
    pub mesh: Arc<MeshObjects>,
    /// The Secrets and ConfigMaps that ingress gateways need.
    pub references: BTreeSet<Reference>,
}

/// Translates successive inputs. Each field caches one step, by the inputs of that step.
///
/// The result depends only on the last input, with one exception: gateways and RequestAuthentications keep their previous version until
/// a new Secret or JWKS has been read.
#[derive(Debug, Default)]
pub struct Translator {
    settings: MeshSettings,
    routing: Memo<LocalObjects, Routing>,
    workloads: Memo<(Arc<MeshObjects>, Table<PeerAuthentication>, PodExports), Workloads>,
    catalog: Memo<(Services, Arc<Routing>), Catalog>,
    backends: Memo<BackendInput, Backends>,
    port_routes: MemoTable<BackendId, RouteInput, Routes>,
    routes: Memo<(Arc<Catalog>, Arc<Routing>), RouteTable>,
    external: Memo<ExternalInput, Vec<Arc<ExternalPort>>>,
    gateways: GatewayPlanner,
    policies: Memo<(Arc<SecurityPolicies>, BTreeSet<WorkloadClass>), Policies>,
    telemetry: Memo<Table<Telemetry>, Telemetries>,
}

type Pods = BTreeMap<IpAddr, MeshPeer>;
type ByService<T> = BTreeMap<(Domain, ServiceId), T>;
/// Local and imported services.
type Services = (Arc<MeshObjects>, Arc<GatewayConfig>);
type BackendInput =
    (Services, Arc<Workloads>, Arc<Catalog>, ByService<Arc<DestinationRule>>, ByService<Vec<TcpRule>>);
type RouteInput = (Vec<ServiceRoutes>, Option<HashKey>, Arc<Catalog>);
type ExternalInput = (Arc<Catalog>, Arc<Routing>, Arc<Pods>);

/// Local pods and endpoints with their mTLS modes.
#[derive(Debug, PartialEq, Eq)]
struct Workloads {
    ports: Arc<BTreeMap<ServicePortId, EgressListener>>,
    pods: Arc<Pods>,
    labels: PodLabels,
    infos: agent_ir::Workloads,
    sidecars: Arc<BTreeMap<String, Arc<SidecarPod>>>,
}

/// The results of the first steps, which the later ones read.
struct Context<'a> {
    mesh: &'a MeshObjects,
    federation: &'a GatewayConfig,
    workloads: &'a Workloads,
    routing: &'a Routing,
    catalog: &'a Catalog,
}

/// Translates resources once, with default settings and without Secrets.
pub fn translate(objects: &LocalObjects, mesh: MeshObjects, federation: GatewayConfig) -> Translation {
    Translator::default().translate(Input {
        objects,
        mesh: &mesh.into(),
        federation: &federation.into(),
        shared_policies: &ByNamespace::new(),
        jwks: &Arc::default(),
        contents: &Arc::default(),
        envoys: &Arc::default(),
    })
}

impl Translator {
    /// A translator for one cluster.
    pub fn new(settings: MeshSettings) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Translates all resources.
    pub fn translate(&mut self, input: Input<'_>) -> Translation {
        let Input { objects, mesh, federation, .. } = input;
        let routing = self
            .routing
            .get(mesh::routing_resources(objects), |objects| mesh::routing(objects, &self.settings.root));
        let workloads = self.workloads(input);
        let services = (mesh.clone(), federation.clone());
        let catalog = self
            .catalog
            .get((services.clone(), routing.clone()), |_| catalog(mesh, &federation.egress, &routing));
        let context =
            Context { mesh, federation, workloads: &workloads, routing: &routing, catalog: &catalog };

        let rules = routing.destination_rules.clone();
        let key = (services, workloads.clone(), catalog.clone(), rules, routing.tcp.clone());
        let backends = self.backends.get(key, |_| context.backends());
        let key = (catalog.clone(), routing.clone(), workloads.pods.clone());
        let external = self.external.get(key, |_| context.external_ports());
        let (references, planned) = self.gateways.plan(input, self.settings.ingress_namespace.as_ref());
        let policies = self.policies(input, planned.as_deref());
        let ir = Ir {
            federation: federation.clone(),
            routes: self.routes(&catalog, &routing),
            local_ports: workloads.ports.clone(),
            egress: routing.sidecars.clone(),
            outbound: self.settings.outbound,
            pods: workloads.pods.clone(),
            sidecars: workloads.sidecars.clone(),
            ingresses: planned
                .as_ref()
                .map(|planned| context.ingress_gateways(planned, &external, &policies)),
            authorizers: self.authorizers(&catalog).into(),
            telemetry: self.telemetry.get(objects.telemetries.clone(), |resources| Telemetries {
                root: self.settings.root.clone(),
                resources: mesh::by_namespace(resources),
                providers: Arc::clone(&self.settings.telemetry),
            }),
            catalog,
            backends,
            external,
            policies,
        };
        Translation { ir: ir.into(), ingresses: planned.unwrap_or_default(), mesh: mesh.clone(), references }
    }

    fn workloads(&mut self, Input { objects, mesh, federation, .. }: Input<'_>) -> Arc<Workloads> {
        let key = (mesh.clone(), objects.peer_authentications.clone(), mesh::pod_exports(mesh, federation));
        self.workloads.get(key, |(mesh, policies, exports)| {
            let policies = PeerPolicies::new(policies, &self.settings.root);
            let peers = Peers::new(mesh, &policies, &federation.trust_domain);
            Workloads {
                ports: mesh::ports(mesh, &peers, &federation.cluster).into(),
                pods: peers.0.into(),
                labels: mesh.pod_labels(),
                infos: mesh.by_address(|pod| Arc::clone(&pod.workload)),
                sidecars: mesh::sidecar_pods(mesh, &policies, exports).into(),
            }
        })
    }

    fn routes(&mut self, catalog: &Arc<Catalog>, routing: &Arc<Routing>) -> Arc<RouteTable> {
        self.routes.get((catalog.clone(), routing.clone()), |_| {
            let ports = catalog.ports().filter_map(|(id, _, entry)| {
                let resources = routing.http.get(&(id.domain, id.port.service.clone()));
                let policy = backends::traffic_policy(backends::destination_rule(routing, &id), &id);
                // In Envoy, the key for consistent hashing is part of a route.
                let needs_routes = resources.is_some() || policy.hash_key(false).is_some();
                let hash = policy.hash_key(entry.sticky);
                needs_routes.then(|| (id, (resources.cloned().unwrap_or_default(), hash, catalog.clone())))
            });
            let routes = self.port_routes.update(ports, |id, (resources, hash, catalog)| {
                Routes::new(id, resources, hash.clone(), catalog)
            });
            routes.into_iter().map(|(id, routes)| (id.clone(), routes.clone())).collect()
        })
    }

    fn policies(&mut self, input: Input<'_>, ingresses: Option<&Ingresses>) -> Arc<Policies> {
        let mut all = SecurityPolicies {
            authorizers: self.settings.authorizers.clone(),
            jwks: input.jwks.clone(),
            shared: input.shared_policies.clone(),
            ..mesh::security_policies(input.objects, &self.settings.root)
        };
        if let Some(last) = self.policies.last() {
            all.wait_for_keys(&last.all);
        }
        let pods = input
            .mesh
            .pods
            .values()
            .map(|pod| WorkloadClass::Pods(pod.namespace.clone(), Some(pod.labels.clone())));
        let gateways =
            ingresses.into_iter().flat_map(|planned| &planned.gateways).filter_map(gateways::class);
        let last = self.policies.last().cloned();
        self.policies.get((all.into(), pods.chain(gateways).collect()), |(all, classes)| {
            Policies::new(all.clone(), classes, last.as_deref())
        })
    }

    fn authorizers(&self, catalog: &Catalog) -> BTreeMap<String, BackendId> {
        let providers = self.settings.authorizers.iter();
        providers
            .filter_map(|(name, provider)| Some((name.clone(), catalog.provider(&provider.service)?)))
            .collect()
    }
}
