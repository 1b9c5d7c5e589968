//! The parts of an xDS resource that come from different Kubernetes resources, and that Envoy can
//! run without.

use std::collections::BTreeMap;

use agent_envoy_api::envoy::config::core::v3::TransportSocket;
use agent_envoy_api::envoy::config::listener::v3::Listener;
use agent_envoy_api::envoy::config::route::v3::{Route, RouteConfiguration, VirtualHost};
use prost::{Message, Name};

use crate::common::listener::refuse;
use crate::outbound::capture::default_host;
use crate::resource::{Resource, ResourceType};

/// The routes of one Kubernetes resource, or the TLS settings of one host of an ingress gateway.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Part {
    pub(super) routes: Vec<Route>,
    pub(super) socket: Option<TransportSocket>,
}

/// Parts by their name: the source of the routes, such as `HTTPRoute shop/web`, or the name of the
/// filter chain.
pub(super) type Parts = BTreeMap<String, Part>;
/// The same, each with Envoy's error.
pub(super) type InvalidParts = BTreeMap<String, (Part, String)>;

/// The parts of a resource. Other types than routes and listeners have none.
pub(super) fn split(kind: ResourceType, resource: &Resource) -> Parts {
    let mut parts = Parts::new();

    let hosts = match kind {
        ResourceType::Route => decode::<RouteConfiguration>(resource).virtual_hosts,
        ResourceType::VirtualHost => vec![decode(resource)],
        ResourceType::Listener => {
            let chains = decode::<Listener>(resource).filter_chains.into_iter();
            let of_hosts = chains
                .filter(|it| it.filter_chain_match.is_some() && it.transport_socket.is_some());
            return of_hosts
                .map(|it| {
                    (
                        it.name,
                        Part {
                            routes: Vec::new(),
                            socket: it.transport_socket,
                        },
                    )
                })
                .collect();
        }
        _ => Vec::new(),
    };

    for route in hosts.into_iter().flat_map(|host| host.routes) {
        if let Some(source) = source(&route) {
            parts
                .entry(source.to_owned())
                .or_default()
                .routes
                .push(route);
        }
    }

    parts
}

/// The name of a route is `HTTPRoute shop/web, rule 2`. Routes that the agent adds by itself have
/// none.
fn source(route: &Route) -> Option<&str> {
    route
        .name
        .split(", ")
        .next()
        .filter(|source| !source.is_empty())
}

fn decode<M: Message + Default>(resource: &Resource) -> M {
    M::decode(resource.body.value.as_slice()).unwrap_or_default()
}

/// The invalid parts of one resource.
#[derive(Debug, Default)]
pub(super) struct LeftOut {
    parts: InvalidParts,
    /// The last version of the resource, and the result without the parts.
    last: Option<(Resource, Resource)>,
}

impl LeftOut {
    pub(super) fn extend(&mut self, parts: InvalidParts) {
        self.parts.extend(parts);
        self.last = None;
    }

    /// The name and the error of each part.
    pub(super) fn errors(&self) -> impl Iterator<Item = (&String, &String)> {
        self.parts.iter().map(|(name, (_, error))| (name, error))
    }

    /// The resource without the invalid parts; `None` if it no longer has any. A changed part
    /// counts as valid.
    pub(super) fn remove_from(
        &mut self,
        kind: ResourceType,
        resource: &Resource,
    ) -> Option<Resource> {
        if let Some((_, rest)) = self
            .last
            .as_ref()
            .filter(|(last, _)| last.version == resource.version)
        {
            return Some(rest.clone());
        }

        let current = split(kind, resource);
        self.parts
            .retain(|name, (part, _)| current.get(name) == Some(part));
        if self.parts.is_empty() {
            return None;
        }

        let rest = match kind {
            ResourceType::Route => edit(resource, |routes: &mut RouteConfiguration| {
                routes
                    .virtual_hosts
                    .iter_mut()
                    .for_each(|host| self.remove_routes(host));
            }),
            ResourceType::VirtualHost => edit(resource, |host: &mut VirtualHost| {
                self.remove_routes(host);
                // A service without rules gets all its requests.
                if host.routes.iter().all(|route| source(route).is_none()) {
                    host.routes = default_host().routes;
                }
            }),
            _ => edit(resource, |listener: &mut Listener| {
                self.refuse_hosts(listener)
            }),
        };

        self.last = Some((resource.clone(), rest.clone()));
        Some(rest)
    }

    fn remove_routes(&self, host: &mut VirtualHost) {
        host.routes
            .retain(|route| source(route).is_none_or(|source| !self.parts.contains_key(source)));
    }

    /// The chains stay, so that their clients do not reach a wildcard host with weaker settings.
    fn refuse_hosts(&self, listener: &mut Listener) {
        for chain in listener
            .filter_chains
            .iter_mut()
            .filter(|chain| self.parts.contains_key(&chain.name))
        {
            chain.filters = vec![refuse()];
            chain.transport_socket = None;
        }
    }
}

/// The new version keeps what follows the hash in the old one: the next agent reads it.
fn edit<M: Message + Name + Default>(resource: &Resource, change: impl FnOnce(&mut M)) -> Resource {
    let mut message = decode(resource);
    change(&mut message);

    let edited = Resource::new(&message);
    let suffix = resource
        .version
        .get(edited.version.len()..)
        .unwrap_or_default();

    Resource {
        version: format!("{}{suffix}", edited.version).into(),
        ..edited
    }
}
