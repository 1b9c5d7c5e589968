//! The Services whose ambient clients do not fail over, because they would lose a route.

use std::collections::BTreeMap;

use agent_ir::Ir;
use agent_objects::source_state::Reason;
use agent_objects::{FieldPath, Kind, ObjectKey, Resource};
use agent_policy::Source;
use federation_model::ServiceId;
use k8s_openapi::api::core::v1::Service;

use super::Checker;

/// Each Service with one of those routes.
pub(super) type Services = BTreeMap<ServiceId, Source>;

pub(super) fn find(ir: &Ir) -> Services {
    let mut blocked = Services::new();
    if ir.waypoints.is_empty() {
        return blocked;
    }

    for id in ir.for_waypoints().routes().keys() {
        if let Some(route) = ir.route_that_blocks_failover(id) {
            blocked.insert(id.port.service.clone(), route);
        }
    }
    blocked
}

pub(super) fn check(
    blocked: &Services,
    check: &mut impl FnMut(&'static Resource, &ObjectKey, &dyn Fn(&mut Checker<'_>)),
) {
    for (id, Source { kind, key }) in blocked {
        let message = format!(
            "ambient clients do not reach its pods in other clusters: {kind} {key} changes their \
             requests, and a policy in one of the clusters keeps the waypoint from those pods; give \
             the clients a sidecar, or let them send the final request"
        );

        check(&Service::RESOURCE, &ObjectKey::from(id), &|checker| {
            let field = FieldPath::of(&["spec"]);
            checker.warn(Reason::RouteBlocksFailover, field, &message);
        });
    }
}
