//! Finds the pods and ports behind the Services and waypoints that policies name in `targetRefs`.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_ir::memo::{Derived, KeySet, Memo, is_new};
use agent_ir::waypoint::{WaypointBehavior, Waypoints};
use agent_ir::{DataPlaneMode, Workloads, WorkloadsByKey};
use agent_policy::{ByNamespace, NamespaceTargets, SecurityPolicies, Selective, TargetService};
use federation_model::{Namespace, ServiceId, SharedMap};

use crate::cluster::MeshService;
use crate::ingress::NamespaceLabels;
use crate::translator::Context;

const INGRESS_LABEL: &str = "istio.io/ingress-use-waypoint";

pub(super) type Targets = BTreeMap<Namespace, NamespaceTargets>;

/// What policies know about a waypoint.
#[derive(Debug, Clone, PartialEq, Eq)]
struct WaypointIdentity {
    /// The path of its SPIFFE id.
    path: String,
    behavior: WaypointBehavior,
}

type Identities = SharedMap<(Namespace, String), WaypointIdentity>;
type TargetServices = SharedMap<ServiceId, TargetService>;

/// What decides which Services are targets, and their waypoints.
#[derive(Debug, PartialEq)]
struct Basis {
    named: Arc<BTreeSet<ServiceId>>,
    waypoints: Identities,
    service_waypoints: SharedMap<ServiceId, String>,
    namespaces: NamespaceLabels,
}

/// It has only what a policy can depend on, because each change selects all policies again.
#[derive(Debug, Default)]
pub(super) struct TargetTable {
    named: Memo<Arc<SecurityPolicies>, BTreeSet<ServiceId>>,
    waypoints: Derived<Waypoints, (Namespace, String), WaypointIdentity>,
    /// The paths of the SPIFFE ids of all gateways and waypoints.
    gateways: Derived<WorkloadsByKey, String>,
    basis: Option<Basis>,
    services: TargetServices,
    targets: Memo<(TargetServices, Identities, KeySet<String>), Targets>,
}

impl TargetTable {
    pub(super) fn update(
        &mut self,
        context: &Context<'_>,
        policies: &Arc<SecurityPolicies>,
        waypoints: &Waypoints,
    ) -> Arc<Targets> {
        let named = self.named.get(Arc::clone(policies), |policies| {
            named_services(&policies.rules)
                .chain(named_services(&policies.tokens))
                .collect()
        });

        let waypoints = self.waypoints.update(waypoints, |key, waypoint| {
            let identity = WaypointIdentity {
                path: waypoint.id.path().to_owned(),
                behavior: waypoint.behavior,
            };
            [(key.clone(), identity)]
        });

        let basis = Basis {
            named: Arc::clone(&named),
            waypoints: waypoints.clone(),
            service_waypoints: context.mesh.service_waypoints.clone(),
            namespaces: context.mesh.namespaces.clone(),
        };

        let mut stale = context.changed.services.clone();
        if is_new(&mut self.basis, basis) {
            stale.extend(self.services.keys().chain(named.iter()).cloned());
            stale.extend(context.mesh.service_waypoints.keys().cloned());
        }

        for id in &stale {
            self.services
                .set(id, target_service(id, context, &named, &waypoints));
        }

        let gateways = self.gateways.update(context.workloads.by_key(), |_, pod| {
            (pod.mode == DataPlaneMode::Gateway).then(|| (pod.id.path().to_owned(), ()))
        });

        let input = (self.services.clone(), waypoints, gateways);
        self.targets.get(input, |(services, waypoints, gateways)| {
            by_namespace(services, waypoints, gateways)
        })
    }
}

/// `None` unless a policy names the Service, or it uses one of Istio's waypoints.
fn target_service(
    id: &ServiceId,
    Context {
        mesh, workloads, ..
    }: &Context<'_>,
    named: &BTreeSet<ServiceId>,
    waypoints: &Identities,
) -> Option<TargetService> {
    let waypoint = mesh.service_waypoints.get(id).filter(|name| {
        let waypoint = waypoints.get(&(id.namespace.clone(), String::clone(name)));
        waypoint.is_some_and(|it| it.behavior == WaypointBehavior::Istio)
    });

    if waypoint.is_none() && !named.contains(id) {
        return None;
    }

    let service = mesh.services.get(id).filter(|it| !it.ports.is_empty())?;
    let ingress = service
        .waypoint_labels
        .get(INGRESS_LABEL)
        .or_else(|| mesh.namespaces.get(&id.namespace)?.get(INGRESS_LABEL));

    Some(TargetService {
        waypoint: waypoint.cloned(),
        includes_ingress: ingress.is_some_and(|value| value.eq_ignore_ascii_case("true")),
        ..pods_of(id, service, workloads)
    })
}

fn by_namespace(
    services: &TargetServices,
    waypoints: &Identities,
    gateways: &KeySet<String>,
) -> Targets {
    let of_waypoints = BTreeSet::from_iter(waypoints.values().map(|it| &it.path));
    let ingress_gateways = gateways.keys().filter(|path| !of_waypoints.contains(path));
    let ingress_gateways = Arc::new(BTreeSet::from_iter(ingress_gateways.cloned()));

    let mut all = Targets::new();
    for ((namespace, name), waypoint) in waypoints
        .iter()
        .filter(|(_, it)| it.behavior == WaypointBehavior::Istio)
    {
        let targets = all.entry(namespace.clone()).or_default();
        targets
            .waypoints
            .insert(name.clone(), waypoint.path.clone());
        targets.gateways = Arc::clone(&ingress_gateways);
    }

    for (id, service) in services {
        let targets = all.entry(id.namespace.clone()).or_default();
        targets
            .services
            .insert(id.name.to_string(), service.clone());
    }

    all
}

pub(crate) fn named_services<T: Selective>(
    policies: &ByNamespace<T>,
) -> impl Iterator<Item = ServiceId> {
    policies.iter().flat_map(|(namespace, named)| {
        let names = named
            .values()
            .flat_map(|policy| policy.selection().services());

        names.filter_map(move |name| {
            Some(ServiceId {
                namespace: namespace.parse().ok()?,
                name: name.parse().ok()?,
            })
        })
    })
}

/// The selector also covers a pod that is not an endpoint yet. Without one, the labels of each
/// endpoint stand for it.
fn pods_of(id: &ServiceId, service: &MeshService, workloads: &Workloads) -> TargetService {
    let mut target = TargetService::default();
    for port in &service.ports {
        for endpoint in port.endpoints.iter().chain(&port.unready) {
            target
                .ports
                .extend(NonZeroU16::new(endpoint.port()).map(|number| (port.port, number)));

            if service.selector.is_empty() {
                let pod = workloads
                    .at(endpoint.ip())
                    .filter(|pod| pod.namespace == id.namespace);
                target
                    .selectors
                    .extend(pod.map(|pod| pod.labels.as_ref().clone()));
            }
        }
    }

    if !service.selector.is_empty() {
        target.selectors.insert(service.selector.clone());
    }

    target
}
