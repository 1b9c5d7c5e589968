//! Collects what user resources say about each service.

mod admission;
pub(crate) mod aliases;
pub(crate) mod cost;
pub(crate) mod delegates;
pub(crate) mod hosts;
pub(crate) mod import_services;
pub(crate) mod quota;
pub(crate) mod scope;
pub mod service_entries;
pub(crate) mod shared;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_objects::{LocalObjects, Table};
use agent_policy::{
    DestinationRule, DestinationRules, Domain, RouteKind, Routing, RuleEntry, ServiceRef,
    ServiceRoutes, Source,
};
use federation_model::ServiceId;

use self::delegates::with_delegates;
use self::hosts::RouteHosts;
use self::scope::Attached;
use crate::MeshSettings;

/// The port for the routes of a host that declares none.
const HTTP_PORT: NonZeroU16 = NonZeroU16::new(80).expect("it is not zero");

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
pub(crate) fn routing(
    objects: &LocalObjects,
    hosts: &RouteHosts,
    settings: &MeshSettings,
) -> Routing {
    let for_sidecars = objects
        .virtual_services
        .iter()
        .filter(|(_, service)| !service.routes.parents.is_empty());

    let virtual_services: Vec<_> = for_sidecars
        .map(|(key, service)| {
            let routes = with_delegates(key, service, &objects.virtual_services).into_owned();
            Attached::virtual_service(key, service, settings.semantics.complete_routes(routes))
        })
        .collect();

    let mut rules = destination_rules(&objects.destination_rules, settings);
    for stream in virtual_services
        .iter()
        .flat_map(|resource| &resource.streams)
    {
        rules.distinguish(&stream.rule.client.labels);
    }

    let mut routing = Routing {
        destination_rules: rules.into(),
        aliases: alias_routes(&virtual_services, hosts, settings),
        external: service_entries::hosts(objects, &virtual_services, hosts, settings),
        sidecars: service_entries::sidecars(objects, settings),
        ..Routing::default()
    };

    let resources = virtual_services
        .into_iter()
        .chain(gateway_api_routes(objects));
    for (service, resources) in by_service(resources, hosts, settings) {
        let owner = service.1.namespace.as_str();
        routing
            .http
            .insert(service.clone(), scope::http(&resources, owner, settings));
        routing.tcp.insert(
            service.clone(),
            scope::service_streams(&resources, owner, settings),
        );
    }

    routing.tcp.retain(|_, rules| !rules.is_empty());
    routing
}

fn gateway_api_routes(objects: &LocalObjects) -> impl Iterator<Item = Attached<'_>> {
    let http = objects
        .http_routes
        .iter()
        .map(|(key, route)| (RouteKind::Http, key, &route.routes));
    let grpc = objects
        .grpc_routes
        .iter()
        .map(|(key, route)| (RouteKind::Grpc, key, &route.routes));

    http.chain(grpc).map(|(kind, key, routes)| Attached {
        key,
        kind,
        routes: routes.clone().into(),
        ports: None,
        streams: Vec::new(),
        wildcard: None,
    })
}

/// Groups resources by the services that they name, or that their wildcards cover.
fn by_service<'a>(
    resources: impl Iterator<Item = Attached<'a>>,
    hosts: &RouteHosts,
    settings: &MeshSettings,
) -> BTreeMap<(Domain, ServiceId), Vec<Attached<'a>>> {
    let mut by_service: BTreeMap<(Domain, ServiceId), Vec<_>> = BTreeMap::new();

    for resource in resources {
        for parent in &resource.routes.parents {
            for domain in domains(&parent.service) {
                let ports = parent.port.map(|port| BTreeSet::from([port]));
                attach(
                    by_service
                        .entry((domain, parent.service.id.clone()))
                        .or_default(),
                    Attached {
                        ports,
                        ..resource.clone()
                    },
                );
            }

            let Some(wildcard) = parent.service.service_wildcard(&settings.cluster_domain) else {
                continue;
            };

            for service in hosts.covered.get(&wildcard).into_iter().flatten() {
                let covering = Attached {
                    wildcard: Some(Reverse(wildcard.as_str().len())),
                    ..resource.clone()
                };
                attach(by_service.entry(service.clone()).or_default(), covering);
            }
        }
    }

    by_service
}

/// The routes for ExternalName Services. They apply to the same clients as routes of their
/// namespace for the target would.
fn alias_routes(
    virtual_services: &[Attached<'_>],
    hosts: &RouteHosts,
    settings: &MeshSettings,
) -> BTreeMap<(Domain, ServiceId), BTreeMap<ServiceId, Vec<ServiceRoutes>>> {
    let mut by_alias: BTreeMap<((Domain, ServiceId), ServiceId), Vec<_>> = BTreeMap::new();
    for resource in virtual_services {
        let names = || resource.routes.parents.iter().map(|parent| &parent.service);
        for (name, alias) in names().filter_map(|name| Some((name, hosts.aliases.get(name)?))) {
            let Some((domain, id)) = alias.service() else {
                continue;
            };

            if !names().any(|other| other.id == id && other.domain.is_none_or(|own| own == domain))
            {
                let of_alias = by_alias.entry(((domain, id), name.id.clone())).or_default();
                attach(
                    of_alias,
                    Attached {
                        ports: Some(alias.route_ports()),
                        ..resource.clone()
                    },
                );
            }
        }
    }

    let mut all: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for ((target, alias), resources) in by_alias {
        let routes = scope::http(&resources, target.1.namespace.as_str(), settings);
        all.entry(target).or_default().insert(alias, routes);
    }

    all
}

/// Indexes the DestinationRules.
pub fn destination_rules(
    rules: &Table<DestinationRule>,
    settings: &MeshSettings,
) -> DestinationRules {
    let entries = rules.iter().filter_map(|(key, rule)| {
        Some(RuleEntry {
            namespace: key.namespace.parse().ok()?,
            name: Arc::clone(&key.name),
            sources: vec![Source::new("DestinationRule", key)],
            rule: Arc::clone(rule),
        })
    });
    DestinationRules::new(
        entries.collect(),
        settings.root.clone(),
        settings.semantics,
        &settings.cluster_domain,
    )
}

/// A resource can name a service several times, with different ports.
fn attach<'a>(of_service: &mut Vec<Attached<'a>>, resource: Attached<'a>) {
    match of_service
        .last_mut()
        .filter(|last| Arc::ptr_eq(&last.routes, &resource.routes))
    {
        Some(Attached {
            ports, wildcard, ..
        }) => {
            *wildcard = resource.wildcard.min(*wildcard);
            *ports = ports
                .take()
                .zip(resource.ports)
                .map(|(ports, port)| &ports | &port);
        }
        None => of_service.push(resource),
    }
}

/// The domains of the clusterset in which a resource means the service.
pub(crate) fn domains(service: &ServiceRef) -> impl Iterator<Item = Domain> {
    let domain = service.domain;
    [Domain::Cluster, Domain::Clusterset]
        .into_iter()
        .filter(move |one| domain.is_none_or(|own| own == *one))
}
