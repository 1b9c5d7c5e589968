//! Collects what user resources say about each service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_objects::{LocalObjects, ObjectKey, Table};
use agent_policy::{
    Clients, DestinationRule, Domain, HttpRoutes, RootNamespaces, RouteKind, Routing, ServiceRef,
    ServiceRoutes,
};
use federation_model::ServiceId;

use super::delegates::with_delegates;
use super::external;

/// Only the resources that routing depends on.
pub(crate) fn routing_resources(objects: &LocalObjects) -> LocalObjects {
    LocalObjects {
        virtual_services: objects.virtual_services.clone(),
        destination_rules: objects.destination_rules.clone(),
        http_routes: objects.http_routes.clone(),
        grpc_routes: objects.grpc_routes.clone(),
        service_entries: objects.service_entries.clone(),
        workload_entries: objects.workload_entries.clone(),
        sidecars: objects.sidecars.clone(),
        ..LocalObjects::default()
    }
}

/// The rules of all resources. Those in the namespace of their service apply to all clients, and so do those in `root`.
/// Others apply only to the clients of their own namespace, and cannot redirect the requests of others.
pub(crate) fn routing(objects: &LocalObjects, root: &RootNamespaces) -> Routing {
    let mut routing = Routing::default();
    for (key, service) in &objects.virtual_services {
        let routes = with_delegates(key, service, &objects.virtual_services).into_owned();
        attach(&mut routing, RouteKind::VirtualService, key, routes, &service.routes.clients, root);
    }
    let mut services: Vec<_> = objects.virtual_services.iter().collect();
    services.sort_by_key(|(key, service)| (&service.routes.created, *key));
    for (key, service) in services {
        // All clients have the same clusters.
        let parents = service.routes.parents.iter().map(|parent| &parent.service);
        for parent in parents.filter(|parent| is_for_all(key, parent, root)) {
            for domain in domains(parent).filter(|_| !service.tcp.is_empty()) {
                let rules = routing.tcp.entry((domain, parent.id.clone())).or_default();
                rules.extend(service.tcp.iter().cloned());
            }
        }
    }
    let http = objects.http_routes.iter().map(|(key, route)| (RouteKind::Http, key, &route.routes));
    let grpc = objects.grpc_routes.iter().map(|(key, route)| (RouteKind::Grpc, key, &route.routes));
    for (kind, key, routes) in http.chain(grpc) {
        attach(&mut routing, kind, key, routes.clone(), &Clients::All, root);
    }
    routing.destination_rules = destination_rules(&objects.destination_rules, root);
    routing.external = external::hosts(objects, root);
    routing.sidecars = external::sidecars(objects, root);
    routing
}

/// The DestinationRule for each service: the oldest one in the namespace of the service or in `root`.
pub fn destination_rules(
    rules: &Table<DestinationRule>,
    root: &RootNamespaces,
) -> BTreeMap<(Domain, ServiceId), Arc<DestinationRule>> {
    let rules = applied_destination_rules(rules, root).into_iter();
    rules.map(|((domain, id), (_, rule))| ((domain, id.clone()), Arc::clone(rule))).collect()
}

/// The DestinationRule for each service, with its name: the oldest one in the namespace of the service or in `root`.
pub(super) fn applied_destination_rules<'a>(
    rules: &'a Table<DestinationRule>,
    root: &RootNamespaces,
) -> BTreeMap<(Domain, &'a ServiceId), (&'a ObjectKey, &'a Arc<DestinationRule>)> {
    let mut rules: Vec<_> = rules.iter().collect();
    rules.sort_by_key(|(key, rule)| (&rule.created, *key));
    let mut applied = BTreeMap::new();
    // All clients have the same clusters.
    for (key, rule) in rules.into_iter().filter(|(key, rule)| is_for_all(key, &rule.service, root)) {
        for domain in domains(&rule.service) {
            applied.entry((domain, &rule.service.id)).or_insert((key, rule));
        }
    }
    applied
}

/// Adds a resource to each service that it has HTTP routes for. `clients` are those to which it wants to apply.
fn attach(
    routing: &mut Routing,
    kind: RouteKind,
    key: &ObjectKey,
    routes: HttpRoutes,
    clients: &Clients,
    root: &RootNamespaces,
) {
    let routes = Arc::new(routes);
    for parent in &routes.parents {
        let is_for_all = is_for_all(key, &parent.service, root);
        let own = || key.namespace.parse().into_iter().collect();
        let clients = if is_for_all { clients.clone() } else { Clients::In(own()) };
        for domain in domains(&parent.service) {
            let of_service = routing.http.entry((domain, parent.service.id.clone())).or_default();
            let port = parent.port.map(|port| BTreeSet::from([port]));
            match of_service.last_mut().filter(|last| Arc::ptr_eq(&last.routes, &routes)) {
                // The resource names several ports of the service.
                Some(ServiceRoutes { ports, .. }) => {
                    *ports = ports.take().zip(port).map(|(ports, port)| &ports | &port);
                }
                None => of_service.push(ServiceRoutes {
                    clients: clients.clone(),
                    ports: port,
                    // In the Gateway API, the routes in the namespace of a client replace those of the service.
                    replaces_others: kind != RouteKind::VirtualService && !is_for_all,
                    ..ServiceRoutes::new(kind, key, Arc::clone(&routes))
                }),
            }
        }
    }
}

pub(super) fn is_for_all(resource: &ObjectKey, service: &ServiceRef, root: &RootNamespaces) -> bool {
    *resource.namespace == *service.id.namespace.as_str() || root.contains(&resource.namespace)
}

/// The domains of the clusterset in which a resource means the service.
pub(super) fn domains(service: &ServiceRef) -> impl Iterator<Item = Domain> {
    let domain = service.domain;
    [Domain::Cluster, Domain::Clusterset].into_iter().filter(move |one| domain.is_none_or(|own| own == *one))
}
