//! Routes that a failover of ambient clients must not drop.
//!
//! A waypoint may not use the pods of another cluster if that would hide the client from a policy.
//! The client could connect to them itself, but without the routes. If a route changes its requests,
//! it would then get wrong responses, so it gets an error instead.

use agent_policy::Source;
use federation_model::AppProtocol;

use crate::waypoint::{RoutingWaypoint, accepts_waypoints};
use crate::{Backend, BackendId, Ir};

/// How the HTTP connections of ambient clients get the routes of a service port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AmbientRouting {
    pub waypoint: Option<RoutingWaypoint>,
    /// A route that changes requests. With it, clients reach other clusters only through the
    /// waypoint.
    pub required_route: Option<Source>,
}

impl Ir {
    pub fn ambient_routing(&self, id: &BackendId) -> AmbientRouting {
        let waypoint = self.routing_waypoint(id);

        let mut required_route = None;
        if waypoint.is_some() || self.has_waypoint_without_pods(id) {
            required_route = self.route_that_changes_requests(id);
        }
        AmbientRouting {
            waypoint,
            required_route,
        }
    }

    /// The route that keeps ambient clients from all remote endpoints of a port.
    pub fn route_that_blocks_failover(&self, id: &BackendId) -> Option<Source> {
        let route = self.ambient_routing(id).required_route?;

        let common = self.for_waypoints().backend(id)?;
        if common.port.endpoints().any(accepts_waypoints) {
            return None;
        }

        let of_classes = self.client_backends().values();
        let mut backends = of_classes.filter_map(|own| own.get(id)).chain([common]);
        if backends.any(|backend| self.has_remote_endpoint(backend)) {
            return Some(route);
        }
        None
    }

    fn has_remote_endpoint(&self, backend: &Backend) -> bool {
        let mut endpoints = backend.port.endpoints();
        endpoints.any(|endpoint| endpoint.cluster != self.trust().cluster)
    }

    /// Whether a waypoint would route the requests to a port if the port had a local endpoint.
    fn has_waypoint_without_pods(&self, id: &BackendId) -> bool {
        let Some(backend) = self.for_waypoints().backend(id) else {
            return false;
        };

        let service = &id.port.service;
        let mut waypoints = self.waypoints.group(|(own, _)| own.cmp(&service.namespace));
        let has_istio_waypoint = waypoints.any(|(_, waypoint)| waypoint.routed.contains_key(id));

        let mut endpoints = backend.port.endpoints();
        backend.port.app != AppProtocol::Tcp
            && (has_istio_waypoint || self.waypoint_without_pods(service).is_some())
            && endpoints.all(|endpoint| endpoint.cluster != self.trust().cluster)
    }

    fn route_that_changes_requests(&self, id: &BackendId) -> Option<Source> {
        let view = self.for_waypoints();
        let rules = &view.routes().get(id)?.rules;

        let applies = rules.applicable(view.client);
        let mut applicable = rules.0.iter().filter(|rule| applies(rule));
        let rule = applicable.find(|rule| rule.action.changes_requests_to(&id.port.service))?;
        Some(rule.resource.clone())
    }
}
