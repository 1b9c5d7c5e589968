//! The Gateways that are waypoints, and the names of their objects.

use agent_inject::ambient::WAYPOINT_CLASSES;
use agent_inject::gateway::resource_name;
use agent_ir::GatewayMembers;
use agent_ir::waypoint::WaypointBehavior;
use agent_objects::{Gateway, LocalObjects};
use agent_policy::Semantics;

use super::Ingresses;

pub(crate) fn waypoint_behavior(gateway: &Gateway, semantics: Semantics) -> WaypointBehavior {
    let [_, istio_class] = WAYPOINT_CLASSES;
    if semantics.gateways().emulates_istio_classes && gateway.spec.gateway_class_name == istio_class
    {
        WaypointBehavior::Istio
    } else {
        WaypointBehavior::Isthmus
    }
}

/// The name of the Deployment, the Service and the ServiceAccount of a waypoint. Policies for Istio
/// rely on the name of the Gateway.
pub(crate) fn deployment_name(gateway: &str, behavior: WaypointBehavior) -> String {
    match behavior {
        WaypointBehavior::Isthmus => resource_name(gateway),
        WaypointBehavior::Istio => resource_name(&format!("app={gateway}")),
    }
}

/// Gives the objects of Istio's waypoints their names.
pub(super) fn rename(objects: &LocalObjects, semantics: Semantics, planned: &mut Ingresses) {
    for (key, _) in objects
        .gateways
        .iter()
        .filter(|(_, gateway)| waypoint_behavior(gateway, semantics) == WaypointBehavior::Istio)
    {
        let Some(gateway) = planned.gateways.get_mut(key) else {
            continue;
        };

        let name = deployment_name(&key.name, WaypointBehavior::Istio);
        gateway.members = GatewayMembers::Account(format!("{}/{name}", key.namespace));
        if let Some(pods) = &mut gateway.pods {
            pods.deployment.clone_from(&name);
            pods.account.clone_from(&name);
        }

        gateway.deployment = name;
    }
}
