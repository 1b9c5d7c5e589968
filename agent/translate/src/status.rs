//! The status of routes: whether sidecars and Gateways follow them, and whether their backends
//! exist.

pub mod conditions;
mod entry;
mod rejections;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_ir::{Catalog, Origin, Unresolved};
use agent_objects::source_state::Problem;
use agent_objects::{
    GATEWAY_CONTROLLER, Gateway, GrpcRoute, Kind, ListenerSet, ObjectKey, ParentRef,
    ROUTE_CONTROLLER, RouteObject, UdpRoute,
};
use agent_policy::{Destination, Domain, Parent, ServiceRef};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use self::conditions::{Cause, with_times};
use crate::Translation;
use crate::cluster::RouteKey;
use crate::ingress::Ingresses;
use crate::ingress::attachment::owner;

pub use self::rejections::Rejections;

/// What the status of routes depends on besides the route itself.
#[derive(Debug)]
pub struct RouteStatuses<'a> {
    catalog: &'a Catalog,
    ingresses: &'a Ingresses,
    left_out: &'a [Problem],
    rejections: Option<&'a Rejections>,
    /// The GRPCRoute for a port of a service, by the namespace of the route.
    grpc: BTreeMap<(&'a Arc<str>, &'a ServiceRef, NonZeroU16), &'a ObjectKey>,
}

impl<'a> RouteStatuses<'a> {
    /// The statuses of the routes of a translation.
    pub fn new(
        Translation {
            ir,
            mesh,
            ingresses,
            left_out,
            ..
        }: &'a Translation,
    ) -> Self {
        let mut statuses = Self {
            catalog: &ir.catalog,
            ingresses,
            left_out,
            rejections: None,
            grpc: BTreeMap::new(),
        };

        let mut grpc = BTreeMap::new();
        let routes = mesh
            .routes
            .iter()
            .filter(|((kind, _), _)| **kind == GrpcRoute::RESOURCE);

        for ((_, key), route) in routes.filter(|(_, route)| route.problem.is_none()) {
            for (_, parent) in &route.parents {
                let Some(Parent { service, port }) = parent else {
                    continue;
                };
                for port in statuses.ports(service, *port).unwrap_or_default() {
                    grpc.entry((&key.namespace, service, port)).or_insert(key);
                }
            }
        }

        statuses.grpc = grpc;
        statuses
    }

    /// Also reports the routes that Envoys reject.
    #[must_use]
    pub fn with_rejections(self, rejections: &'a Rejections) -> Self {
        Self {
            rejections: Some(rejections),
            ..self
        }
    }

    /// The entries that this controller should have in `status.parents`. `existing` are the ones
    /// that it has: they keep the times of conditions that have not changed.
    pub fn entries(
        &self,
        key: &RouteKey,
        route: &RouteObject,
        existing: &[Value],
        now: &Time,
    ) -> Vec<Value> {
        // Backend references of the Gateway API name their domain and port, so only the protocol
        // matters.
        let origin = if *key.0 == UdpRoute::RESOURCE {
            Origin::IngressUdp
        } else {
            Origin::Ingress
        };

        let resolved = self.resolve_backends(route, origin);
        let of_services = route.parents.iter().map(|(parent, service)| {
            let accepted = self.accept(key, route, service.as_ref());
            entry::entry(
                parent,
                ROUTE_CONTROLLER,
                (&accepted, &resolved),
                route.generation,
            )
        });

        let by_gateways = self.ingresses.routes.get(key);
        let refs = by_gateways
            .and_then(|result| result.refs.clone())
            .map_or(Ok(()), Err);

        // An unsupported kind is reported first, because no grant allows it.
        let refs = if route.backends.is_err() {
            resolved.clone()
        } else {
            refs.and_then(|()| resolved.clone())
        };

        let accepted = by_gateways
            .map(|result| result.accepted.as_slice())
            .unwrap_or_default();
        let of_gateways = accepted
            .iter()
            .filter(|(parent, _)| route.gateways.contains(parent));
        let of_gateways = of_gateways.map(|(parent, accepted)| (parent, accepted.clone()));
        let problem = self.problem(key, route);

        // The plan has no route that was never valid, or that exceeds its quota.
        let is_unplanned = problem.is_some() && by_gateways.is_none();

        let unplanned = if is_unplanned {
            route.gateways.as_slice()
        } else {
            &[]
        };

        let unplanned = unplanned
            .iter()
            .filter(|parent| self.is_own(parent, &key.1));

        let of_gateways = of_gateways
            .chain(unplanned.map(|parent| (parent, Ok(()))))
            .map(|(parent, accepted)| {
                let accepted = problem.clone().map_or(accepted, Err);
                entry::entry(
                    parent,
                    GATEWAY_CONTROLLER,
                    (&accepted, &refs),
                    route.generation,
                )
            });

        let with_rejection = |entry| match self.rejections {
            Some(rejections) => rejections.add_to(entry, key, route.generation),
            None => entry,
        };

        let entries: Vec<Value> = of_services.chain(of_gateways).map(with_rejection).collect();
        match with_times(entries.into(), &existing.into(), now) {
            Value::Array(entries) => entries,
            _ => Vec::new(),
        }
    }

    /// Why no parent can accept the route.
    fn problem(&self, (kind, key): &RouteKey, route: &RouteObject) -> Option<Cause> {
        let over_quota = self
            .left_out
            .iter()
            .find(|finding| finding.resource() == Some((*kind, key)));
        let message = route
            .problem
            .clone()
            .or_else(|| Some(format!("the route {}", over_quota?.message)));
        message.map(|message| Cause::new("UnsupportedValue", message))
    }

    /// Whether the parent of a route is a Gateway or a ListenerSet of this controller.
    fn is_own(&self, parent: &ParentRef, route: &ObjectKey) -> bool {
        let (kind, key) = owner(parent, &route.namespace);
        let kind = if kind == "Gateway" {
            &Gateway::RESOURCE
        } else {
            &ListenerSet::RESOURCE
        };
        self.ingresses.statuses.contains_key(&(kind, key))
    }

    /// Whether sidecars follow the route for requests to `parent`.
    fn accept(
        &self,
        key: &RouteKey,
        route: &RouteObject,
        parent: Option<&Parent>,
    ) -> Result<(), Cause> {
        if let Some(problem) = self.problem(key, route) {
            return Err(problem);
        }
        let Some(Parent { service, port }) = parent else {
            return Ok(());
        };

        let ports = self.ports(service, *port);
        let ports = ports.map_err(|message| Cause::new("NoMatchingParent", message))?;

        let is_headless = self
            .catalog
            .get(Domain::Cluster, &service.id)
            .is_some_and(|found| found.addresses.is_empty());
        if is_headless && service.domain != Some(Domain::Clusterset) {
            let message = format!(
                "Service {} has no cluster IP, so clients call its pods",
                service.id
            );
            return Err(Cause::new("NoMatchingParent", message));
        }

        let (kind, key) = key;
        if **kind == GrpcRoute::RESOURCE {
            return Ok(());
        }

        let others = ports
            .into_iter()
            .map(|port| self.grpc.get(&(&key.namespace, service, port)));

        match others.collect::<Option<Vec<_>>>().as_deref() {
            Some([other, ..]) => Err(Cause::new(
                "Conflicted",
                format!("GRPCRoute {other} has precedence for the same port"),
            )),
            _ => Ok(()),
        }
    }

    fn resolve_backends(&self, route: &RouteObject, origin: Origin) -> Result<(), Cause> {
        let backends = route.backends.as_ref();
        let backends = backends.map_err(|message| Cause::new("InvalidKind", message.clone()))?;
        let missing = backends.iter().find_map(|to| {
            self.resolve(to, origin)
                .err()
                .or_else(|| self.foreign_entry(route, to))
        });

        missing.map_or(Ok(()), |message| {
            Err(Cause::new("BackendNotFound", message))
        })
    }

    /// Why a route cannot use an external host: neither its namespace nor that of a Gateway gets a
    /// ServiceEntry for it.
    fn foreign_entry(&self, route: &RouteObject, to: &Destination) -> Option<String> {
        let id = self.catalog.resolve(to, Origin::Ingress).ok()?;
        let own = to.route_namespace.as_ref()?;
        let mut namespaces = route
            .gateways
            .iter()
            .flat_map(|parent| &parent.namespace)
            .chain([own]);
        let is_visible = namespaces.any(|namespace| self.catalog.is_visible(&id, namespace));
        if is_visible {
            return None;
        }

        Some(format!(
            "the ServiceEntry for {} applies only to another namespace: create one in {own}",
            to.service.name(&self.catalog.cluster_domain)
        ))
    }

    /// The ports of the service that `port` selects; `None` selects all. Errors say what does not
    /// exist.
    fn ports(
        &self,
        service: &ServiceRef,
        port: Option<NonZeroU16>,
    ) -> Result<BTreeSet<NonZeroU16>, String> {
        self.resolve(
            &Destination {
                service: service.clone(),
                port,
                subset: None,
                route_namespace: None,
            },
            Origin::Ingress,
        )
    }

    fn resolve(&self, to: &Destination, origin: Origin) -> Result<BTreeSet<NonZeroU16>, String> {
        let kind = if to.service.domain == Some(Domain::Clusterset) {
            "ServiceImport"
        } else {
            "Service"
        };

        let id = &to.service.id;
        let protocol = if origin == Origin::IngressUdp {
            "UDP"
        } else {
            "TCP"
        };

        match (self.catalog.resolve(to, origin), to.port) {
            (Ok(backend), _) => Ok([backend.port.port].into()),
            (Err(Unresolved::Port(ports)), None) => Ok(ports),
            (Err(Unresolved::Port(_)), Some(port)) => {
                Err(format!("{kind} {id} has no {protocol} port {port}"))
            }
            _ => Err(format!("there is no {kind} {id} with a {protocol} port")),
        }
    }
}

#[cfg(test)]
mod tests;
