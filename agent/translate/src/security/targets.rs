//! Finds the pods and ports behind the Services and waypoints that policies name in `targetRefs`.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_ir::waypoint::Waypoints;
use agent_ir::{DataPlaneMode, Workloads};
use agent_policy::{ByNamespace, NamespaceTargets, SecurityPolicies, Selective, TargetService};
use federation_model::{Namespace, ServiceId};

use crate::cluster::{MeshObjects, MeshService};

const INGRESS_LABEL: &str = "istio.io/ingress-use-waypoint";

/// It has only what a policy can depend on, because each change selects all policies again.
pub(super) fn targets(
    policies: &SecurityPolicies,
    mesh: &MeshObjects,
    workloads: &Workloads,
    waypoints: &Waypoints,
) -> BTreeMap<Namespace, NamespaceTargets> {
    let mut all: BTreeMap<Namespace, NamespaceTargets> = BTreeMap::new();
    for ((namespace, name), waypoint) in waypoints
        .iter()
        .filter(|(_, waypoint)| waypoint.follows_istio)
    {
        let path = waypoint.id.path().to_owned();
        all.entry(namespace.clone())
            .or_default()
            .waypoints
            .insert(name.clone(), path);
    }

    if !all.is_empty() {
        let gateways = Arc::new(ingress_gateways(workloads, waypoints));
        all.values_mut()
            .for_each(|targets| targets.gateways = Arc::clone(&gateways));
    }

    let with_waypoint: BTreeMap<&ServiceId, &String> = mesh
        .service_waypoints
        .iter()
        .filter(|(id, name)| {
            all.get(&id.namespace)
                .is_some_and(|it| it.waypoints.contains_key(*name))
        })
        .collect();

    let mut ids: BTreeSet<ServiceId> = named_services(&policies.rules).collect();
    ids.extend(named_services(&policies.tokens).chain(with_waypoint.keys().copied().cloned()));

    for id in ids {
        let Some(service) = mesh
            .services
            .get(&id)
            .filter(|service| !service.ports.is_empty())
        else {
            continue;
        };

        let ingress = service
            .waypoint_labels
            .get(INGRESS_LABEL)
            .or_else(|| mesh.namespaces.get(&id.namespace)?.get(INGRESS_LABEL));

        let target = TargetService {
            waypoint: with_waypoint.get(&id).copied().cloned(),
            includes_ingress: ingress.is_some_and(|value| value.eq_ignore_ascii_case("true")),
            ..pods_of(&id, service, workloads)
        };

        all.entry(id.namespace)
            .or_default()
            .services
            .insert(id.name.to_string(), target);
    }

    all
}

fn named_services<T: Selective>(policies: &ByNamespace<T>) -> impl Iterator<Item = ServiceId> {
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

fn ingress_gateways(workloads: &Workloads, waypoints: &Waypoints) -> BTreeSet<String> {
    let of_waypoints: BTreeSet<&str> = waypoints
        .values()
        .map(|waypoint| waypoint.id.path())
        .collect();
    let paths = workloads
        .iter()
        .filter(|pod| pod.mode == DataPlaneMode::Gateway)
        .map(|pod| pod.id.path());

    paths
        .filter(|path| !of_waypoints.contains(path))
        .map(str::to_owned)
        .collect()
}
