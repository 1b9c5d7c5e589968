//! Collects what user resources say about each service.

mod admission;
pub(crate) mod cost;
pub(crate) mod delegates;
pub(crate) mod quota;
pub(crate) mod scope;
pub mod service_entries;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_objects::{LocalObjects, Table};
use agent_policy::{
    DestinationRule, DestinationRules, Domain, RouteKind, Routing, RuleEntry, ServiceRef, Source,
};

use self::delegates::with_delegates;
use self::scope::Attached;
use crate::MeshSettings;

/// Only the resources that routing depends on.
pub(crate) fn routing_resources(objects: &LocalObjects) -> LocalObjects {
    LocalObjects {
        virtual_services: objects.virtual_services.clone(),
        destination_rules: objects.destination_rules.clone(),
        http_routes: objects.http_routes.clone(),
        grpc_routes: objects.grpc_routes.clone(),
        tls_routes: objects.tls_routes.clone(),
        tcp_routes: objects.tcp_routes.clone(),
        service_entries: objects.service_entries.clone(),
        workload_entries: objects.workload_entries.clone(),
        sidecars: objects.sidecars.clone(),
        ..LocalObjects::default()
    }
}

/// The rules of all resources.
pub(crate) fn routing(objects: &LocalObjects, settings: &MeshSettings) -> Routing {
    let for_sidecars =
        objects.virtual_services.iter().filter(|(_, service)| !service.routes.parents.is_empty());
    let virtual_services: Vec<_> = for_sidecars
        .map(|(key, service)| {
            let routes = with_delegates(key, service, &objects.virtual_services).into_owned();
            Attached::virtual_service(key, service, settings.semantics.complete_routes(routes))
        })
        .collect();
    let mut routing = Routing {
        destination_rules: destination_rules(&objects.destination_rules, settings).into(),
        external: service_entries::hosts(objects, &virtual_services, settings),
        sidecars: service_entries::sidecars(objects, settings),
        ..Routing::default()
    };
    let http = objects.http_routes.iter().map(|(key, route)| (RouteKind::Http, key, &route.routes));
    let grpc = objects.grpc_routes.iter().map(|(key, route)| (RouteKind::Grpc, key, &route.routes));
    let routes = http.chain(grpc).map(|(kind, key, routes)| Attached {
        key,
        kind,
        routes: routes.clone().into(),
        ports: None,
        streams: Vec::new(),
    });
    let mut by_service: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for resource in virtual_services.into_iter().chain(routes) {
        for parent in &resource.routes.parents {
            for domain in domains(&parent.service) {
                let ports = parent.port.map(|port| BTreeSet::from([port]));
                attach(
                    by_service.entry((domain, parent.service.id.clone())).or_default(),
                    Attached { ports, ..resource.clone() },
                );
            }
        }
    }
    for (service, resources) in by_service {
        let owner = service.1.namespace.as_str();
        routing.http.insert(service.clone(), scope::http(&resources, owner, settings));
        routing.tcp.insert(service.clone(), scope::service_streams(&resources, owner, settings));
    }
    routing.tcp.retain(|_, rules| !rules.is_empty());
    routing
}

/// Indexes the DestinationRules.
pub fn destination_rules(rules: &Table<DestinationRule>, settings: &MeshSettings) -> DestinationRules {
    let entries = rules.iter().filter_map(|(key, rule)| {
        Some(RuleEntry {
            namespace: key.namespace.parse().ok()?,
            name: Arc::clone(&key.name),
            sources: vec![Source::new("DestinationRule", key)],
            rule: Arc::clone(rule),
        })
    });
    DestinationRules::new(entries.collect(), settings.root.clone(), settings.semantics)
}

/// A resource can name a service several times, with different ports.
fn attach<'a>(of_service: &mut Vec<Attached<'a>>, resource: Attached<'a>) {
    match of_service.last_mut().filter(|last| Arc::ptr_eq(&last.routes, &resource.routes)) {
        Some(Attached { ports, .. }) => {
            *ports = ports.take().zip(resource.ports).map(|(ports, port)| &ports | &port)
        }
        None => of_service.push(resource),
    }
}

/// The domains of the clusterset in which a resource means the service.
pub(crate) fn domains(service: &ServiceRef) -> impl Iterator<Item = Domain> {
    let domain = service.domain;
    [Domain::Cluster, Domain::Clusterset].into_iter().filter(move |one| domain.is_none_or(|own| own == *one))
}
