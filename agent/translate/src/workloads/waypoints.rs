//! Finds the Envoys and the pods of each waypoint.

use std::sync::Arc;

use agent_inject::gateway::resource_name;
use agent_ir::waypoint::{Waypoint, Waypoints};
use agent_objects::{LocalObjects, ObjectKey};
use agent_policy::USE_WAYPOINT;
use federation_model::{Namespace, ServiceId, SpiffeId};

use crate::ingress::{is_waypoint, owned_gateways};
use crate::translator::Context;

impl Context<'_> {
    pub(crate) fn waypoints(&self, objects: &LocalObjects) -> Waypoints {
        let gateways = owned_gateways(objects).filter(|(_, gateway)| is_waypoint(gateway));
        let waypoints = gateways.filter_map(|(ObjectKey { namespace, name }, _)| {
            let namespace = namespace.parse().ok()?;
            let waypoint = self.waypoint(&namespace, name)?;
            Some(((namespace, name.to_string()), waypoint.into()))
        });
        waypoints.collect()
    }

    fn waypoint(&self, namespace: &Namespace, name: &str) -> Option<Waypoint> {
        let deployment = resource_name(name);
        let service = self
            .mesh
            .services
            .get(&ServiceId { namespace: namespace.clone(), name: deployment.parse().ok()? });
        let pods = self.workloads.iter().filter(|pod| {
            pod.mode.is_ambient()
                && pod.namespace == *namespace
                && pod.labels.get(USE_WAYPOINT).is_some_and(|used| used == name)
        });
        Some(Waypoint {
            id: SpiffeId::workload(&self.clusterset.trust.trust_domain, namespace, &deployment).ok()?,
            deployment,
            endpoints: service
                .iter()
                .flat_map(|service| &service.ports)
                .flat_map(|port| port.endpoints.clone())
                .collect(),
            addresses: pods.clone().flat_map(|pod| pod.addresses.clone()).collect(),
            pods: pods.filter_map(|pod| Some((pod.network.as_ref()?.uid.clone(), Arc::clone(pod)))).collect(),
        })
    }
}
