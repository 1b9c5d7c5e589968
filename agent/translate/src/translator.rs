//! The translation from resources to the [`Ir`].
//!
//! Reading order: [`Translator::translate`] → `catalog` → `backends` → `client_tls` → `headless` → `external` → `clients` → `gateways`.
//! [`crate::cluster`] and [`crate::ingress`] have the rules for precedence and attachment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::GatewayConfig;
use agent_ir::memo::{Memo, MemoTable};
use agent_ir::{
    BackendId, Backends, Catalog, ClientBackends, ExternalPort, Ir, Policies, RouteTable, Routes,
    WorkloadClass,
};
use agent_objects::{LocalObjects, ObjectKey, Table};
use agent_policy::envoy_filter::{EnvoyFilter, EnvoyFilters};
use agent_policy::telemetry::{Telemetries, Telemetry};
use agent_policy::{
    AuthorizationPolicy, ByNamespace, Client, DestinationRules, Domain, HashKey, Routing, SecurityPolicies,
    ServiceRoutes, StreamRule,
};
use federation_model::ServiceId;

use crate::MeshSettings;
use crate::backends::headless::HeadlessPods;
use crate::backends::{client_tls, headless};
use crate::catalog::catalog;
use crate::cluster::MeshObjects;
use crate::ingress::backends::GatewayPlanner;
use crate::ingress::contents::{Contents, Reference};
use crate::ingress::{EnvoyState, Ingresses, backends};
use crate::workloads::{Pods, WorkloadInput, Workloads};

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
    /// The Secrets and ConfigMaps that ingress gateways and DestinationRules need.
    pub references: BTreeSet<Reference>,
}

/// Translates successive inputs. Each field caches one step, by the inputs of that step.
///
/// The result depends only on the last input, with one exception: gateways and RequestAuthentications keep their previous version until
/// a new Secret or JWKS has been read.
#[derive(Debug, Default)]
pub struct Translator {
    settings: Arc<MeshSettings>,
    routing: Memo<LocalObjects, Routing>,
    workloads: Memo<WorkloadInput, Workloads>,
    catalog: Memo<(Services, Arc<Routing>), Catalog>,
    backends: Memo<BackendInput, Backends>,
    port_routes: MemoTable<BackendId, RouteInput, Routes>,
    client_backends: Memo<(BackendInput, ExternalInput, Arc<Contents>), ClientBackends>,
    routes: Memo<(Arc<Catalog>, Arc<Routing>, HeadlessPods), RouteTable>,
    external: Memo<ExternalInput, Vec<Arc<ExternalPort>>>,
    gateways: GatewayPlanner,
    policies: Memo<(Arc<SecurityPolicies>, BTreeSet<WorkloadClass>), Policies>,
    telemetry: Memo<Table<Telemetry>, Telemetries>,
    envoy_filters: Memo<Table<EnvoyFilter>, EnvoyFilters>,
    /// Whether all Secrets in use were read once.
    has_secrets: bool,
}

type ByService<T> = BTreeMap<(Domain, ServiceId), T>;
/// Local and imported services.
type Services = (Arc<MeshObjects>, Arc<GatewayConfig>);
type BackendInput =
    (Services, Arc<Workloads>, Arc<Catalog>, Arc<DestinationRules>, ByService<Vec<StreamRule>>, HeadlessPods);
type RouteInput = (Vec<ServiceRoutes>, Option<HashKey>, Arc<Catalog>);
type ExternalInput = (Arc<Catalog>, Arc<Routing>, Arc<Pods>);

/// The results of the first steps, which the later ones read.
pub(crate) struct Context<'a> {
    pub(crate) mesh: &'a MeshObjects,
    pub(crate) federation: &'a GatewayConfig,
    pub(crate) workloads: &'a Workloads,
    pub(crate) routing: &'a Routing,
    pub(crate) catalog: &'a Catalog,
    pub(crate) settings: &'a MeshSettings,
    pub(crate) contents: &'a Contents,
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
        Self { settings: settings.into(), ..Self::default() }
    }

    /// Translates all resources.
    pub fn translate(&mut self, input: Input<'_>) -> Translation {
        let (Input { objects, mesh, federation, contents, .. }, settings) =
            (input, &Arc::clone(&self.settings));
        let routing = self.routing.get(crate::routing::routing_resources(objects), |objects| {
            crate::routing::routing(objects, settings)
        });
        let key = (
            mesh.clone(),
            objects.peer_authentications.clone(),
            crate::workloads::sidecar_pods::pod_exports(mesh, federation),
        );
        let workloads = self.workloads.get(key, |input| Workloads::new(input, federation, &settings.root));
        let services = (mesh.clone(), federation.clone());
        let catalog = self.catalog.get((services.clone(), routing.clone()), |_| {
            catalog(mesh, &federation.egress, &routing, settings)
        });
        let context = Context {
            mesh,
            federation,
            workloads: &workloads,
            routing: &routing,
            catalog: &catalog,
            settings,
            contents,
        };
        let (rules, headless) = (routing.destination_rules.clone(), context.headless_pods());
        let local_key = (
            services,
            workloads.clone(),
            catalog.clone(),
            rules.clone(),
            routing.tcp.clone(),
            headless.clone(),
        );
        let backends = self.backends.get(local_key.clone(), |_| context.backends(&headless));
        let key = (catalog.clone(), routing.clone(), workloads.pods.clone());
        let external = self.external.get(key.clone(), |_| context.external_ports());
        let client_backends = self
            .client_backends
            .get((local_key, key, contents.clone()), |_| context.client_backends(&external, &headless));
        let (mut references, planned) = self.gateways.plan(input, settings);
        let policies = self.policies(input, planned.as_deref());
        let mut ir = Ir {
            federation: federation.clone(),
            routes: self.routes(&context, (catalog.clone(), routing.clone(), headless)),
            local_ports: workloads.ports.clone(),
            egress: routing.sidecars.clone(),
            outbound: self.settings.outbound,
            pods: workloads.pods.clone(),
            sidecars: workloads.sidecars.clone(),
            nodes: workloads.nodes.clone(),
            waypoints: context.waypoints(objects).into(),
            ingresses: planned
                .as_ref()
                .map(|planned| context.ingress_gateways(planned, &external, &policies)),
            authorizers: self.authorizers(&catalog).into(),
            telemetry: self.telemetry.get(objects.telemetries.clone(), |resources| Telemetries {
                root: self.settings.root.clone(),
                resources: crate::security::by_namespace(resources),
                providers: Arc::clone(&self.settings.telemetry),
            }),
            envoy_filters: self.envoy_filters.get(objects.envoy_filters.clone(), |resources| {
                let mut resources = crate::security::by_namespace(resources);
                resources.retain(|namespace, _| settings.allows_envoy_filters(namespace));
                EnvoyFilters { root: settings.root.clone(), resources }
            }),
            catalog,
            backends,
            client_backends,
            rules,
            external,
            policies,
        };
        if settings.may_read_secrets() {
            references.extend(client_tls::references(&ir));
        }
        self.has_secrets |= references.iter().all(|reference| contents.has(reference));
        ir.ingresses.take_if(|_| !self.has_secrets);
        Translation { ir: ir.into(), ingresses: planned.unwrap_or_default(), mesh: mesh.clone(), references }
    }

    fn routes(
        &mut self,
        context: &Context<'_>,
        key: (Arc<Catalog>, Arc<Routing>, HeadlessPods),
    ) -> Arc<RouteTable> {
        self.routes.get(key, |(catalog, routing, headless)| {
            let ports = catalog.ports().filter_map(|(id, _, entry)| {
                let resources = routing.http.get(&(id.domain, id.port.service.clone()));
                // In Envoy, the key for consistent hashing is part of a route.
                let hash = catalog.hash_key(&id).cloned();
                let needs_routes = resources.is_some() || hash.is_some();
                let hash = hash.or_else(|| {
                    context
                        .rule_for(&id, &id.port.service.namespace, Client::UNKNOWN)?
                        .0
                        .hash_key(entry.sticky)
                });
                needs_routes.then(|| (id, (resources.cloned().unwrap_or_default(), hash, catalog.clone())))
            });
            let routes = self.port_routes.update(ports, |id, (resources, hash, catalog)| {
                Routes::new(id, resources, hash.clone(), catalog)
            });
            headless::with_pod_routes(
                routes.into_iter().map(|(id, routes)| (id.clone(), routes.clone())).collect(),
                headless,
            )
        })
    }

    fn policies(&mut self, input: Input<'_>, ingresses: Option<&Ingresses>) -> Arc<Policies> {
        let mut all = SecurityPolicies {
            authorizers: self.settings.authorizers.clone(),
            jwks: input.jwks.clone(),
            shared: input.shared_policies.clone(),
            ..self.settings.security_policies(input.objects, &input.federation.trust_domain)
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
            ingresses.into_iter().flat_map(|planned| &planned.gateways).filter_map(backends::class);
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
