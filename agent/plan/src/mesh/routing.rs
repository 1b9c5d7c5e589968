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
        let routes = &with_delegates(key, service, &objects.virtual_services);
        let clients = &service.routes.clients;
        let document =
            Document { kind: RouteKind::VirtualService, key, routes, clients, replaces_others: false };
        document.add_to(&mut routing, root);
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
        Document { kind, key, routes, clients: &Clients::All, replaces_others: true }
            .add_to(&mut routing, root);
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

/// A resource with HTTP routes.
struct Document<'a> {
    kind: RouteKind,
    key: &'a ObjectKey,
    routes: &'a HttpRoutes,
    /// The clients to which the resource wants to apply.
    clients: &'a Clients,
    /// Whether the clients of a namespace follow its own rules for a service of another one instead of those of the service.
    replaces_others: bool,
}

impl Document<'_> {
    /// Adds the resource to each service that it has rules for.
    fn add_to(&self, routing: &mut Routing, root: &RootNamespaces) {
        let name: Arc<str> =
            format!("{} {}/{}", self.kind.as_str(), self.key.namespace, self.key.name).into();
        let routes = Arc::new(self.routes.clone());
        for parent in &routes.parents {
            let is_for_all = is_for_all(self.key, &parent.service, root);
            let own = || self.key.namespace.parse().into_iter().collect();
            let clients = if is_for_all { self.clients.clone() } else { Clients::In(own()) };
            for domain in domains(&parent.service) {
                let of_service = routing.http.entry((domain, parent.service.id.clone())).or_default();
                let port = parent.port.map(|port| BTreeSet::from([port]));
                match of_service.last_mut().filter(|last| Arc::ptr_eq(&last.routes, &routes)) {
                    // The resource names several ports of the service.
                    Some(ServiceRoutes { ports, .. }) => {
                        *ports = ports.take().zip(port).map(|(ports, port)| &ports | &port);
                    }
                    None => of_service.push(ServiceRoutes {
                        name: Arc::clone(&name),
                        routes: Arc::clone(&routes),
                        clients: clients.clone(),
                        ports: port,
                        replaces_others: self.replaces_others && !is_for_all,
                        kind: self.kind,
                    }),
                }
            }
        }
    }
}

pub(super) fn is_for_all(document: &ObjectKey, service: &ServiceRef, root: &RootNamespaces) -> bool {
    *document.namespace == *service.id.namespace.as_str() || root.contains(&document.namespace)
}

/// The domains of the clusterset in which a resource means the service.
pub(super) fn domains(service: &ServiceRef) -> impl Iterator<Item = Domain> {
    let domain = service.domain;
    [Domain::Cluster, Domain::Clusterset].into_iter().filter(move |one| domain.is_none_or(|own| own == *one))
}
