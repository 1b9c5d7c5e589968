//! Finds the Envoys, the pods and the Services of each waypoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_inject::gateway::{GATEWAY_LABEL, label_value};
use agent_ir::waypoint::{Waypoint, Waypoints};
use agent_ir::{BackendId, DataPlaneMode, Workload, WorkloadClass};
use agent_objects::{LocalObjects, ObjectKey};
use agent_policy::{RoutedPort, USE_WAYPOINT};
use federation_model::{AppProtocol, Namespace, ServiceId, SpiffeId};

use crate::ingress::waypoints::{deployment_name, follows_istio};
use crate::ingress::{is_waypoint, owned_gateways};
use crate::translator::Context;

impl Context<'_> {
    pub(crate) fn waypoints(&self, objects: &LocalObjects) -> Waypoints {
        let gateways = owned_gateways(objects).filter(|(_, gateway)| is_waypoint(gateway));

        let mut waypoints: BTreeMap<(Namespace, String), Waypoint> = BTreeMap::new();
        for (ObjectKey { namespace, name }, gateway) in gateways {
            let Ok(namespace) = namespace.parse::<Namespace>() else {
                continue;
            };

            let waypoint = self.waypoint(
                &namespace,
                name,
                follows_istio(gateway, self.settings.semantics),
            );
            waypoints.extend(waypoint.map(|waypoint| ((namespace, name.to_string()), waypoint)));
        }

        if waypoints.values().any(|waypoint| waypoint.follows_istio) {
            for (id, ..) in self
                .catalog
                .ports()
                .filter(|(_, app, _)| *app != AppProtocol::Tcp)
            {
                self.add_routed_port(id, &mut waypoints);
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
        if let Some(waypoint) =
            waypoint.filter(|waypoint| waypoint.follows_istio && id.address.is_some())
        {
            let port = RoutedPort {
                service: service.name.to_string(),
                port: id.port.port,
            };
            let class = WorkloadClass::Routes(service.namespace.clone(), port);
            waypoint.routed.insert(id, class);
        }
    }

    fn waypoint(&self, namespace: &Namespace, name: &str, follows_istio: bool) -> Option<Waypoint> {
        let deployment = deployment_name(name, follows_istio);
        let id =
            SpiffeId::workload(&self.clusterset.trust.trust_domain, namespace, &deployment).ok()?;

        // The name of the Gateway can be that of an application's service account, whose pods could
        // then name any client.
        let is_envoy = |pod: &Workload| {
            pod.mode == DataPlaneMode::Gateway
                && pod.labels.get(GATEWAY_LABEL) == Some(&label_value(name))
        };
        if follows_istio
            && self
                .workloads
                .iter()
                .any(|pod| pod.id == id && !is_envoy(pod))
        {
            return None;
        }

        let service = self.mesh.services.get(&ServiceId {
            namespace: namespace.clone(),
            name: deployment.parse().ok()?,
        });

        let pods = self.workloads.iter().filter(|pod| {
            pod.mode.is_ambient()
                && pod.namespace == *namespace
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
            .filter(|alias| follows_istio && *alias != id.trust_domain());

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
            follows_istio,
            routed: BTreeMap::new(),
            equals,
        })
    }
}
