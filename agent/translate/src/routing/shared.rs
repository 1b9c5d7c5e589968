//! Routes and DestinationRules that hold in all clusters (label `isthmus.dev/share: clusterset`).
//!
//! A cluster [publishes](publish) them with the export that they apply to, and the other clusters
//! [adopt](adopt) them for that import. Both sides check the same limits, because an importer does
//! not trust an exporter beyond its namespace.

mod adopt;
mod merge;
mod publish;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use agent_objects::{GrpcRoute, HttpRoute, LocalObjects, ObjectKey, VirtualService};
use agent_policy::{Destination, DestinationRule, Domain, HttpRoutes, RuleHost, ServiceRef};
use federation_model::Namespace;

pub(crate) use self::adopt::AdoptedRoutes;
pub(crate) use self::publish::share_routes;

/// A resource of one of the kinds that can be shared.
#[derive(Debug, Clone, PartialEq)]
enum Resource {
    Http(Arc<HttpRoute>),
    Grpc(Arc<GrpcRoute>),
    VirtualService(Arc<VirtualService>),
    DestinationRule(Arc<DestinationRule>),
}

/// The routes and DestinationRules of a cluster.
fn resources(objects: &LocalObjects) -> impl Iterator<Item = (&ObjectKey, Resource)> {
    let rules = objects.destination_rules.iter();
    let http = objects.http_routes.iter();
    let grpc = objects.grpc_routes.iter();
    let services = objects.virtual_services.iter();

    rules
        .map(|(key, it)| (key, Resource::DestinationRule(Arc::clone(it))))
        .chain(http.map(|(key, it)| (key, Resource::Http(Arc::clone(it)))))
        .chain(grpc.map(|(key, it)| (key, Resource::Grpc(Arc::clone(it)))))
        .chain(services.map(|(key, it)| (key, Resource::VirtualService(Arc::clone(it)))))
}

impl Resource {
    fn kind(&self) -> &'static str {
        match self {
            Self::Http(_) => "HTTPRoute",
            Self::Grpc(_) => "GRPCRoute",
            Self::VirtualService(_) => "VirtualService",
            Self::DestinationRule(_) => "DestinationRule",
        }
    }

    /// Its `spec`, if it has the label.
    fn shared(&self) -> Option<&Arc<str>> {
        match self {
            Self::Http(route) => route.shared.as_ref(),
            Self::Grpc(route) => route.shared.as_ref(),
            Self::VirtualService(service) => service.shared.as_ref(),
            Self::DestinationRule(rule) => rule.shared.as_ref(),
        }
    }

    /// `None` for a DestinationRule.
    fn routes(&self) -> Option<&HttpRoutes> {
        match self {
            Self::Http(route) => Some(&route.routes),
            Self::Grpc(route) => Some(&route.routes),
            Self::VirtualService(service) => Some(&service.routes),
            Self::DestinationRule(_) => None,
        }
    }

    /// The services that it applies to, without those that only a wildcard names.
    fn hosts(&self) -> Vec<&ServiceRef> {
        if let Self::DestinationRule(rule) = self
            && let RuleHost::Service(service) = &rule.host
        {
            return vec![service];
        }

        let parents = self.routes().into_iter().flat_map(|it| &it.parents);
        parents.map(|parent| &parent.service).collect()
    }

    /// Where its HTTP rules send requests and their copies.
    fn destinations(&self) -> impl Iterator<Item = &Destination> {
        let rules = self.routes().into_iter().flat_map(|it| &it.rules);
        rules.flat_map(|rule| rule.action.destinations())
    }

    /// Why the proxies of other clusters must not follow it.
    fn check_limits(&self, namespace: &Namespace) -> Result<(), &'static str> {
        let is_foreign = |to: &Destination| {
            to.service.id.namespace != *namespace || to.service.domain == Some(Domain::External)
        };
        if self.destinations().any(is_foreign) {
            return Err("it has a destination outside its namespace");
        }

        match self {
            Self::VirtualService(service) if !service.delegations.is_empty() => {
                Err("it delegates to another VirtualService")
            }
            Self::DestinationRule(rule) if !rule.selector.is_empty() => {
                Err("it has a workloadSelector")
            }
            // Only these settings can name a Secret or a file.
            Self::DestinationRule(rule) if rule.policies().any(|it| it.origination().is_some()) => {
                Err("it originates TLS")
            }
            _ => Ok(()),
        }
    }
}
