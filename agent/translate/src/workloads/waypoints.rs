//! Finds the Envoys, the pods and the Services of each waypoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_inject::gateway::{GATEWAY_LABEL, label_value};
use agent_ir::memo::{Memo, is_new};
use agent_ir::waypoint::{Waypoint, WaypointBehavior, Waypoints};
use agent_ir::{BackendId, Catalog, DataPlaneMode, Workload, WorkloadClass};
use agent_objects::LocalObjects;
use agent_policy::{RoutedPort, USE_WAYPOINT};
use federation_model::{AppProtocol, Namespace, ServiceId, SharedMap, SpiffeId, TrustDomain};

use crate::MeshSettings;
use crate::ingress::waypoints::{deployment_name, waypoint_behavior};
use crate::ingress::{is_waypoint, owned_gateways};
use crate::translator::Context;

/// The names of the waypoints of each namespace, each with whether it follows Istio.
type Declared = BTreeMap<Namespace, Vec<(Arc<str>, WaypointBehavior)>>;

/// What all waypoints depend on.
type Basis = (
    Arc<Declared>,
    Arc<Catalog>,
    SharedMap<ServiceId, String>,
    TrustDomain,
);

/// Builds the waypoints of a namespace again when one of its pods or Services changes.
#[derive(Debug, Default)]
pub(crate) struct WaypointTable {
    declared: Memo<LocalObjects, Declared>,
    basis: Option<Basis>,
    waypoints: Waypoints,
}

impl WaypointTable {
    pub(crate) fn update(&mut self, context: &Context<'_>, objects: &LocalObjects) -> Waypoints {
        let declared = self.declared.get(objects.clone(), |objects| {
            declared(objects, context.settings)
        });

        let basis = (
            Arc::clone(&declared),
            Arc::clone(context.catalog),
            context.mesh.service_waypoints.clone(),
            context.clusterset.trust.trust_domain.clone(),
        );
        if is_new(&mut self.basis, basis) {
            let all = declared
                .iter()
                .flat_map(|(namespace, names)| context.waypoints(namespace, names));
            self.waypoints.replace_all(all);
            return self.waypoints.clone();
        }

        for namespace in &context.changed.namespaces {
            if let Some(names) = declared.get(namespace) {
                let waypoints = context.waypoints(namespace, names);
                self.waypoints
                    .replace_group(|(other, _)| other.cmp(namespace), waypoints);
            }
        }

        self.waypoints.clone()
    }
}

fn declared(objects: &LocalObjects, settings: &MeshSettings) -> Declared {
    let mut declared = Declared::new();
    for (key, gateway) in owned_gateways(objects).filter(|(_, gateway)| is_waypoint(gateway)) {
        if let Ok(namespace) = key.namespace.parse() {
            let waypoint = (
                Arc::clone(&key.name),
                waypoint_behavior(gateway, settings.semantics),
            );
            declared.entry(namespace).or_default().push(waypoint);
        }
    }
    declared
}

impl Context<'_> {
    /// The waypoints of one namespace.
    fn waypoints(
        &self,
        namespace: &Namespace,
        names: &[(Arc<str>, WaypointBehavior)],
    ) -> Waypoints {
        let mut waypoints = BTreeMap::new();
        for (name, behavior) in names {
            let waypoint = self.waypoint(namespace, name, *behavior);
            waypoints.extend(waypoint.map(|it| ((namespace.clone(), name.to_string()), it)));
        }

        if waypoints
            .values()
            .any(|waypoint| waypoint.behavior == WaypointBehavior::Istio)
        {
            let services = self
                .mesh
                .service_waypoints
                .group(|id| id.namespace.cmp(namespace));
            for id in services.flat_map(|(service, _)| self.catalog.ports_of(service)) {
                let entry = self.catalog.get(id.domain, &id.port.service);
                if entry.and_then(|it| it.tcp.get(&id.port.port)) != Some(&AppProtocol::Tcp) {
                    self.add_routed_port(id, &mut waypoints);
                }
            }
        }

        waypoints
            .into_iter()
            .map(|(key, waypoint)| (key, Arc::new(waypoint)))
            .collect()
    }

    /// An import has the waypoint of the local Service with its name.
    fn add_routed_port(
        &self,
        id: BackendId,
        waypoints: &mut BTreeMap<(Namespace, String), Waypoint>,
    ) {
        let service = &id.port.service;
        let Some(name) = self.mesh.service_waypoints.get(service) else {
            return;
        };

        let waypoint = waypoints.get_mut(&(service.namespace.clone(), name.clone()));
        if let Some(waypoint) = waypoint
            .filter(|waypoint| waypoint.behavior == WaypointBehavior::Istio && id.address.is_some())
        {
            let port = RoutedPort {
                service: service.name.to_string(),
                port: id.port.port,
            };
            let class = WorkloadClass::Routes(service.namespace.clone(), port);
            waypoint.routed.insert(id, class);
        }
    }

    fn waypoint(
        &self,
        namespace: &Namespace,
        name: &str,
        behavior: WaypointBehavior,
    ) -> Option<Waypoint> {
        let deployment = deployment_name(name, behavior);
        let id =
            SpiffeId::workload(&self.clusterset.trust.trust_domain, namespace, &deployment).ok()?;

        // The name of the Gateway can be that of an application's service account, whose pods could
        // then name any client.
        let is_envoy = |pod: &Workload| {
            pod.mode == DataPlaneMode::Gateway
                && pod.labels.get(GATEWAY_LABEL) == Some(&label_value(name))
        };
        if behavior == WaypointBehavior::Istio
            && self
                .workloads
                .in_namespace(namespace)
                .any(|pod| pod.id == id && !is_envoy(pod))
        {
            return None;
        }

        let service = self.mesh.services.get(&ServiceId {
            namespace: namespace.clone(),
            name: deployment.parse().ok()?,
        });

        let pods = self.workloads.in_namespace(namespace).filter(|pod| {
            pod.mode.is_ambient()
                && pod
                    .labels
                    .get(USE_WAYPOINT)
                    .is_some_and(|used| used == name)
        });

        let aliases = self
            .settings
            .aliases
            .0
            .iter()
            .filter(|alias| behavior == WaypointBehavior::Istio && *alias != id.trust_domain());

        let equals = aliases
            .filter_map(|alias| SpiffeId::workload(alias, namespace, &deployment).ok())
            .collect();

        Some(Waypoint {
            id,
            deployment,
            endpoints: service
                .iter()
                .flat_map(|service| &service.ports)
                .flat_map(|port| port.endpoints.clone())
                .collect(),
            addresses: pods.clone().flat_map(|pod| pod.addresses.clone()).collect(),
            pods: pods
                .filter_map(|pod| Some((pod.network.as_ref()?.uid.clone(), Arc::clone(pod))))
                .collect(),
            behavior,
            services: self
                .mesh
                .service_waypoints
                .group(|id| id.namespace.cmp(namespace))
                .filter(|(_, named)| *named == name)
                .map(|(id, _)| id.clone())
                .collect(),
            routed: BTreeMap::new(),
            equals,
        })
    }
}
