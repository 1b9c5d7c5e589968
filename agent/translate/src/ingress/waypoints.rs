//! The Gateways that are waypoints, and the names of their objects.

use agent_inject::ambient::WAYPOINT_CLASSES;
use agent_inject::gateway::resource_name;
use agent_ir::GatewayMembers;
use agent_objects::{Gateway, LocalObjects};
use agent_policy::Semantics;

use super::Ingresses;

/// Whether a Gateway is a waypoint with Istio's behavior.
pub(crate) fn follows_istio(gateway: &Gateway, semantics: Semantics) -> bool {
    let [_, of_istio] = WAYPOINT_CLASSES;
    semantics.gateways().emulates_istio_classes && gateway.spec.gateway_class_name == of_istio
}

/// The name of the Deployment, the Service and the ServiceAccount of a waypoint. Policies for Istio
/// rely on the name of the Gateway.
pub(crate) fn deployment_name(gateway: &str, follows_istio: bool) -> String {
    if follows_istio {
        resource_name(&format!("app={gateway}"))
    } else {
        resource_name(gateway)
    }
}

/// Gives the objects of Istio's waypoints their names.
pub(super) fn rename(objects: &LocalObjects, semantics: Semantics, planned: &mut Ingresses) {
    for (key, _) in objects
        .gateways
        .iter()
        .filter(|(_, gateway)| follows_istio(gateway, semantics))
    {
        let Some(gateway) = planned.gateways.get_mut(key) else {
            continue;
        };

        let name = deployment_name(&key.name, true);
        gateway.members = GatewayMembers::Account(format!("{}/{name}", key.namespace));
        if let Some(pods) = &mut gateway.pods {
            pods.deployment.clone_from(&name);
            pods.account.clone_from(&name);
        }

        gateway.deployment = name;
    }
}
