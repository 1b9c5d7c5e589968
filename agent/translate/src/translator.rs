//! The steps of the translation, and their caches.

mod changed;
mod gateways;
mod scoped;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use agent_ir::memo::Memo;
use agent_ir::{BackendId, Catalog, Clusterset, Ir, RevokedIds, Workload, Workloads};
use agent_objects::source_state::Problem;
use agent_objects::{LocalObjects, ObjectKey, Table};
use agent_policy::telemetry::Providers;
use agent_policy::{AuthorizationPolicy, ByNamespace, DestinationRule, DestinationRules, Routing};
use federation_model::{ClusterId, FederationView, SharedMap, TrustDomain};

use self::changed::{ChangeFinder, Changed};
use self::gateways::GatewaySteps;
use self::scoped::ScopedSteps;
use crate::MeshSettings;
use crate::backends::client_tls::SecretErrors;
use crate::backends::pools::{NewPolicies, PoolStep, ShortPools};
use crate::catalog::catalog;
use crate::cluster::MeshObjects;
use crate::failover::FailoverSteps;
use crate::failover::proxies::{Ports, ProxyGuards};
use crate::ingress::contents::{Contents, References};
use crate::ingress::{EnvoyState, Ingresses};
use crate::outline::{Outline, OutlineBuilder};
use crate::routing::hosts::RouteHosts;
use crate::routing::import_services::import_services;
use crate::routing::quota::Admission;
use crate::routing::shared::AdoptedRoutes;
use crate::routing::{routing, routing_resources};
use crate::security::SecuritySteps;
use crate::workloads::{
    self, ForwardedExportTable, LocalPorts, NodeTable, PodExportTable, WaypointTable, WorkloadTable,
};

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
    pub references: Arc<References>,
    /// What the names in routes mean.
    pub(crate) hosts: Arc<RouteHosts>,
    /// Why the Secrets of DestinationRules cannot be used.
    pub(crate) secret_errors: SecretErrors,
    /// The resources and the parts of ServiceEntries that the IR leaves out.
    pub(crate) left_out: Vec<Problem>,
    /// What Telemetry resources can name.
    pub(crate) providers: Arc<Providers>,
}

/// Translates successive inputs. Each field keeps the state of one step. A step either follows the
/// [changed keys](Changed), or reads only the [`Outline`] and runs again when that changes.
///
/// The result depends only on the last input, with one exception: gateways and
/// RequestAuthentications keep their previous version until a new Secret or JWKS has been read.
#[derive(Debug, Default)]
pub struct Translator {
    pub(crate) settings: Arc<MeshSettings>,
    workloads: WorkloadTable,
    pools: PoolStep,
    changes: ChangeFinder,
    local_ports: LocalPorts,
    outline: OutlineBuilder,
    adopted: AdoptedRoutes,
    admission: Admission,
    hosts: Memo<(LocalObjects, Outline), RouteHosts>,
    routing: Memo<(LocalObjects, Arc<RouteHosts>), Routing>,
    /// For exports, which cannot wait for `routing`: it depends on the imports.
    pub(crate) export_rules: Memo<Table<DestinationRule>, DestinationRules>,
    catalog: Memo<(LocalObjects, Outline, Arc<Routing>), Catalog>,
    scoped: ScopedSteps,
    gateways: GatewaySteps,
    waypoints: WaypointTable,
    pub(crate) security: SecuritySteps,
    pub(crate) failover: FailoverSteps,
    pod_exports: PodExportTable,
    forwarded_exports: ForwardedExportTable,
    nodes: NodeTable,
}

/// The results of the first steps, which the later ones read.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) changed: &'a Changed,
    /// The workloads to which ServiceEntries can lead, by address.
    pub(crate) entry_workloads: &'a SharedMap<IpAddr, Arc<Workload>>,
    pub(crate) mesh: &'a Arc<MeshObjects>,
    pub(crate) clusterset: &'a Arc<Clusterset>,
    pub(crate) revoked: &'a RevokedIds,
    pub(crate) workloads: &'a Arc<Workloads>,
    pub(crate) local_ports: &'a LocalPorts,
    pub(crate) short_pools: &'a ShortPools,
    pub(crate) routing: &'a Arc<Routing>,
    pub(crate) catalog: &'a Arc<Catalog>,
    pub(crate) settings: &'a MeshSettings,
    pub(crate) contents: &'a Arc<Contents>,
    pub(crate) guards: &'a ProxyGuards,
    /// The guarded ports at which the present client may reach other clusters.
    pub(crate) failover_ports: &'a Ports,
}

impl Translator {
    /// A translator for one cluster.
    pub fn new(settings: MeshSettings) -> Self {
        Self {
            settings: settings.into(),
            ..Self::default()
        }
    }

    /// Reads the routes that the exporters share with the cluster `local`, for later translations.
    pub fn adopt_routes(&mut self, view: &FederationView, local: &ClusterId) {
        self.adopted.update(view, local);
    }

    /// Sets the policies that count as new in later translations.
    pub fn set_new_policies(&mut self, policies: NewPolicies) {
        self.pools.new_policies = policies;
    }

    /// Translates all resources.
    pub fn translate(&mut self, input: Input<'_>) -> Translation {
        if self.settings.has_proxies() {
            return self.translate_all(input);
        }

        // The other resources have no effect, and can belong to another mesh. The kinds that the
        // exports have read stay, so that the steps that both share keep their results.
        let objects = &LocalObjects {
            authorization_policies: input.objects.authorization_policies.clone(),
            peer_authentications: input.objects.peer_authentications.clone(),
            request_authentications: input.objects.request_authentications.clone(),
            rate_limit_policies: input.objects.rate_limit_policies.clone(),
            ..LocalObjects::default()
        };
        self.translate_all(Input { objects, ..input })
    }

    fn translate_all(&mut self, input: Input<'_>) -> Translation {
        let Input {
            objects,
            mesh,
            clusterset,
            contents,
            ..
        } = input;
        let settings = &Arc::clone(&self.settings);
        let trust = &clusterset.trust;
        let workloads = self.workloads(objects, mesh, &trust.trust_domain);
        let short_pools = self
            .pools
            .update(&objects.sidecars, &workloads, &settings.root);
        let changed = self
            .changes
            .update(&mesh.services, &workloads, clusterset, &short_pools);
        self.update_services(&changed, input, &workloads);

        let outline = self.outline.update(objects, mesh, &clusterset.imports);
        let objects = &self.adopted.add_to(objects, mesh, clusterset, settings);
        let admitted = self.admission.admit(objects, &outline, settings);
        let objects = &admitted.objects;
        let input = Input { objects, ..input };

        let hosts = self.hosts.get(
            (routing_resources(objects), outline.clone()),
            |(objects, outline)| {
                RouteHosts::new(objects, &outline.mesh, &outline.imports, settings)
            },
        );
        let routing = self.routing.get(
            (routing_resources(objects), Arc::clone(&hosts)),
            |(objects, hosts)| routing(objects, hosts, settings),
        );
        let catalog = self.catalog(objects, &outline, &routing);

        let context = Context {
            changed: &changed,
            entry_workloads: &self.outline.entry_workloads(&workloads),
            mesh,
            clusterset,
            revoked: &RevokedIds::for_envoys(trust.bundles.values()),
            workloads: &workloads,
            local_ports: &self.local_ports.clone(),
            short_pools: &short_pools,
            routing: &routing,
            catalog: &catalog,
            settings,
            contents,
            guards: &self.failover.proxies.current.clone(),
            failover_ports: &Ports::new(),
        };

        let scoped = self.scoped.update(&context, objects);
        let plan = self.gateways.plan(input, &outline, settings);
        let waypoints = self.waypoints.update(&context, objects);
        let (policies, over_quota) =
            self.effective_policies(input, &context, &plan.ingresses, &waypoints);
        let ingresses = self
            .gateways
            .resolve(&context, &plan, &scoped.external, &policies);
        let secrets = self
            .gateways
            .secrets(Arc::clone(&plan), &scoped.client_backends, settings);

        let exports = &clusterset.exports;
        let ir = Ir {
            clusterset: clusterset.clone(),
            has_mesh: settings.has_proxies(),
            scoped: scoped.into(),
            pod_exports: self.pod_exports.update(&outline.mesh.services, exports),
            forwarded_exports: self.forwarded_exports.update(
                clusterset,
                &workloads,
                &policies.all.targets,
                settings,
            ),
            nodes: self
                .nodes
                .update(&workloads, settings.node_namespace.as_ref()),
            waypoints,
            ingresses,
            authorizers: self.authorizers(&catalog).into(),
            catalog,
            local_ports: self.local_ports.clone(),
            workloads,
            policies,
        };

        Translation {
            ir: ir.into(),
            ingresses: Arc::clone(&plan.ingresses),
            mesh: mesh.clone(),
            references: Arc::clone(&secrets.references),
            hosts,
            secret_errors: secrets.errors.clone(),
            left_out: [admitted.findings.clone(), over_quota].concat(),
            providers: settings.telemetry.clone(),
        }
    }

    /// The first step of [`Self::translate`], which then reuses its result.
    pub fn workloads(
        &mut self,
        objects: &LocalObjects,
        mesh: &MeshObjects,
        domain: &TrustDomain,
    ) -> Arc<Workloads> {
        let policies = &objects.peer_authentications;
        self.workloads
            .update(mesh, policies, &self.settings.root, domain)
    }

    /// Updates the endpoints and the sizes of the changed services.
    fn update_services(&mut self, changed: &Changed, input: Input<'_>, workloads: &Workloads) {
        let Input {
            mesh, clusterset, ..
        } = input;
        let cluster = &clusterset.trust.cluster;
        let domain = &self.settings.cluster_domain;

        for id in &changed.services {
            let service = mesh.services.get(id);
            let ports =
                service.map(|it| workloads::local_ports(id, it, workloads, cluster, domain));
            self.local_ports
                .replace_group(|port| port.service.cmp(id), ports.unwrap_or_default());
            self.admission.update_sizes(id, mesh, &clusterset.imports);
        }
    }

    fn catalog(
        &mut self,
        objects: &LocalObjects,
        outline: &Outline,
        routing: &Arc<Routing>,
    ) -> Arc<Catalog> {
        let derived = LocalObjects {
            derived_services: objects.derived_services.clone(),
            ..LocalObjects::default()
        };

        let input = (derived, outline.clone(), Arc::clone(routing));
        self.catalog
            .get(input, |(derived, Outline { mesh, imports }, routing)| {
                catalog(
                    mesh,
                    imports,
                    import_services(derived),
                    routing,
                    &self.settings,
                )
            })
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
