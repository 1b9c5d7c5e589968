//! The steps of the translation, and their caches.

mod scoped;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_ir::memo::{Memo, MemoTable};
use agent_ir::{
    AmbientNodes, BackendId, Backends, Catalog, ClientBackends, Clusterset, ExternalPort,
    ImportServices, Ir, RevokedIds, RouteTable, Routes, Workloads,
};
use agent_objects::source_state::Problem;
use agent_objects::{LocalObjects, ObjectKey, PeerAuthentication, Table};
use agent_policy::envoy_filter::{EnvoyFilter, EnvoyFilters};
use agent_policy::telemetry::{Providers, Telemetries, Telemetry};
use agent_policy::{
    AuthorizationPolicy, ByNamespace, DestinationRule, DestinationRules, Domain, HashKey, Routing,
    ServiceRoutes, StreamRule,
};
use federation_model::{ClusterId, ServiceId, TrustDomain};

use crate::MeshSettings;
use crate::backends::client_tls::{self, SecretErrors};
use crate::backends::headless::HeadlessPods;
use crate::catalog::catalog;
use crate::cluster::MeshObjects;
use crate::ingress::contents::{Contents, References};
use crate::ingress::planner::GatewayPlanner;
use crate::ingress::{EnvoyState, Ingresses};
use crate::routing::hosts::RouteHosts;
use crate::routing::import_services::import_services;
use crate::routing::quota::Admission;
use crate::routing::{routing, routing_resources};
use crate::security::SecurityCache;
use crate::workloads::peer_authentication::PeerPolicies;
use crate::workloads::{self, LocalPorts};

/// Everything that a translation reads.
#[derive(Debug, Clone, Copy)]
pub struct Input<'a> {
    /// The resources of users.
    pub objects: &'a LocalObjects,
    /// Services and pods.
    pub mesh: &'a Arc<MeshObjects>,
    /// Imports in the order of failover, exports and trust bundles.
    pub clusterset: &'a Arc<Clusterset>,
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
    pub references: References,
    /// Why the Secrets of DestinationRules cannot be used.
    pub(crate) secret_errors: SecretErrors,
    /// The resources and the parts of ServiceEntries that the IR leaves out.
    pub(crate) left_out: Vec<Problem>,
    /// What Telemetry resources can name.
    pub(crate) providers: Arc<Providers>,
}

/// Translates successive inputs. Each field caches one step, by the inputs of that step.
///
/// The result depends only on the last input, with one exception: gateways and
/// RequestAuthentications keep their previous version until a new Secret or JWKS has been read.
#[derive(Debug, Default)]
pub struct Translator {
    pub(crate) settings: Arc<MeshSettings>,
    admission: Admission,
    routing: Memo<(LocalObjects, RouteHosts), Routing>,
    /// For exports, which cannot wait for `routing`: it depends on the imports.
    pub(crate) export_rules: Memo<Table<DestinationRule>, DestinationRules>,
    workloads: Memo<(Arc<MeshObjects>, Table<PeerAuthentication>, TrustDomain), Workloads>,
    pub(crate) security: SecurityCache,
    local_ports: Memo<(Arc<MeshObjects>, Arc<Workloads>, ClusterId), LocalPorts>,
    nodes: Memo<Arc<Workloads>, AmbientNodes>,
    catalog: Memo<(Services, ImportServices, Arc<Routing>), Catalog>,
    backends: Memo<BackendInput, Backends>,
    port_routes: MemoTable<BackendId, RouteInput, Routes>,
    client_backends: Memo<(BackendInput, ExternalInput, Arc<Contents>), ClientBackends>,
    routes: Memo<(Arc<Catalog>, Arc<Routing>, HeadlessPods), RouteTable>,
    external: Memo<ExternalInput, Vec<Arc<ExternalPort>>>,
    gateways: GatewayPlanner,

    telemetry: Memo<Table<Telemetry>, Telemetries>,
    envoy_filters: Memo<Table<EnvoyFilter>, EnvoyFilters>,
}

type ByService<T> = BTreeMap<(Domain, ServiceId), T>;
/// Local and imported services.
type Services = (Arc<MeshObjects>, Arc<Clusterset>);
type BackendInput = (
    Services,
    Arc<Workloads>,
    Arc<Catalog>,
    Arc<DestinationRules>,
    ByService<Vec<StreamRule>>,
    HeadlessPods,
);
/// The routes of a service and of its aliases, its key for consistent hashing, and all services.
type RouteInput = (
    Vec<ServiceRoutes>,
    BTreeMap<ServiceId, Vec<ServiceRoutes>>,
    Option<HashKey>,
    Arc<Catalog>,
);
type ExternalInput = (Arc<Catalog>, Arc<Routing>, Arc<Workloads>, RevokedIds);

/// The results of the first steps, which the later ones read.
pub(crate) struct Context<'a> {
    pub(crate) mesh: &'a Arc<MeshObjects>,
    pub(crate) clusterset: &'a Arc<Clusterset>,
    pub(crate) revoked: &'a RevokedIds,
    pub(crate) workloads: &'a Arc<Workloads>,
    pub(crate) local_ports: &'a LocalPorts,
    pub(crate) routing: &'a Arc<Routing>,
    pub(crate) catalog: &'a Arc<Catalog>,
    pub(crate) settings: &'a MeshSettings,
    pub(crate) contents: &'a Arc<Contents>,
}

impl Translator {
    /// A translator for one cluster.
    pub fn new(settings: MeshSettings) -> Self {
        Self {
            settings: settings.into(),
            ..Self::default()
        }
    }

    /// Translates all resources.
    pub fn translate(&mut self, input: Input<'_>) -> Translation {
        let Input {
            objects,
            mesh,
            clusterset,
            contents,
            ..
        } = input;
        let settings = &Arc::clone(&self.settings);
        let trust = &clusterset.trust;
        let (objects, findings) =
            self.admission
                .admit(objects, mesh, &clusterset.imports, settings);
        let input = Input {
            objects: &objects,
            ..input
        };
        let objects = &*objects;
        let hosts = RouteHosts::new(objects, mesh, &clusterset.imports, settings);
        let key = (routing_resources(objects), hosts);
        let routing = self
            .routing
            .get(key, |(objects, hosts)| routing(objects, hosts, settings));
        let workloads = self.workloads(objects, mesh, &trust.trust_domain);
        let key = (mesh.clone(), workloads.clone(), trust.cluster.clone());
        let local_ports = self.local_ports.get(key, |(mesh, all, cluster)| {
            workloads::local_ports(mesh, all, cluster, &settings.cluster_domain)
        });
        let key = (
            (mesh.clone(), clusterset.clone()),
            import_services(objects),
            routing.clone(),
        );
        let catalog = self.catalog.get(key, |(_, derived, _)| {
            catalog(
                mesh,
                &clusterset.imports,
                derived.clone(),
                &routing,
                settings,
            )
        });
        let context = Context {
            mesh,
            clusterset,
            revoked: &RevokedIds::new(trust.bundles.values()),
            workloads: &workloads,
            local_ports: &local_ports,
            routing: &routing,
            catalog: &catalog,
            settings,
            contents,
        };

        let scoped = self.scoped_tables(&context, objects);
        let (mut references, planned) = self.gateways.plan(input, settings);
        let waypoints = context.waypoints(objects);
        let (policies, over_quota) =
            self.effective_policies(input, &workloads, &planned, &waypoints);
        let ingresses = context.ingress_gateways(&planned, &scoped.external, &policies);
        let secrets = client_tls::used_secrets(&scoped.client_backends, ingresses.values());
        if settings.may_read_secrets() {
            references.extend(secrets.references);
        }

        let ir = Ir {
            clusterset: clusterset.clone(),
            has_mesh: true,
            scoped: scoped.into(),
            pod_exports: workloads::pod_exports(mesh, clusterset),
            forwarded_exports: workloads::forwarded_exports(
                clusterset,
                &workloads,
                &policies.all.targets,
                settings,
            ),
            nodes: self.nodes.get(workloads.clone(), |all| {
                workloads::ambient_nodes(all, settings.ambient.as_ref())
            }),
            waypoints: waypoints.into(),
            ingresses,
            authorizers: self.authorizers(&catalog).into(),
            catalog,
            local_ports,
            workloads,
            policies,
        };
        Translation {
            ir: ir.into(),
            ingresses: planned,
            mesh: mesh.clone(),
            references,
            secret_errors: secrets.errors,
            left_out: [findings, over_quota].concat(),
            providers: settings.telemetry.clone(),
        }
    }

    pub(crate) fn workloads(
        &mut self,
        objects: &LocalObjects,
        mesh: &Arc<MeshObjects>,
        domain: &TrustDomain,
    ) -> Arc<Workloads> {
        let last = self.workloads.last().cloned().unwrap_or_default();
        self.workloads.get(
            (
                mesh.clone(),
                objects.peer_authentications.clone(),
                domain.clone(),
            ),
            |(_, policies, _)| {
                workloads::workloads(
                    mesh,
                    &PeerPolicies::new(policies, &self.settings.root),
                    domain,
                    &last,
                )
            },
        )
    }

    fn authorizers(&self, catalog: &Catalog) -> BTreeMap<String, BackendId> {
        let providers = self.settings.authorizers.iter();
        providers
            .filter_map(|(name, provider)| {
                Some((name.clone(), catalog.provider(&provider.service)?))
            })
            .collect()
    }
}
