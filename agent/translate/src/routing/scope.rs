//! The clients to which the routes of a resource apply.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_objects::{ObjectKey, TlsRule, VirtualService};
use agent_policy::{Clients, HttpRoutes, RouteKind, ServiceRoutes, Source, StreamRule, TcpRule};
use federation_model::Namespace;

use crate::MeshSettings;

/// The routes of one resource for one service.
#[derive(Debug, Clone)]
pub(crate) struct Attached<'a> {
    pub(crate) key: &'a ObjectKey,
    pub(crate) kind: RouteKind,
    pub(crate) routes: Arc<HttpRoutes>,
    /// `None`: all.
    pub(crate) ports: Option<BTreeSet<NonZeroU16>>,
    pub(crate) streams: Vec<StreamRule>,
    /// The length of the wildcard by which it names the service. The smallest value is the most
    /// specific.
    pub(crate) wildcard: Option<Reverse<usize>>,
}

impl<'a> Attached<'a> {
    pub(crate) fn virtual_service(
        key: &'a ObjectKey,
        service: &VirtualService,
        routes: HttpRoutes,
    ) -> Self {
        let tls = service.tls.iter().flat_map(
            |TlsRule {
                 hosts,
                 port,
                 to,
                 client,
             }| {
                hosts.iter().map(|host| {
                    let ports = port.iter().copied().collect();
                    (
                        Some(host.clone()),
                        TcpRule {
                            ports,
                            to: to.clone(),
                            client: client.clone(),
                        },
                    )
                })
            },
        );

        let streams = tls.chain(service.tcp.iter().map(|rule| (None, rule.clone())));
        let source = Source::new(RouteKind::VirtualService.as_str(), key);

        let streams = streams.map(|(sni, rule)| {
            let clients = Clients::All.within(rule.client.namespace.as_ref());
            StreamRule {
                source: source.clone(),
                clients,
                sni,
                rule,
            }
        });

        let kind = RouteKind::VirtualService;
        let routes = routes.into();

        Self {
            key,
            kind,
            routes,
            ports: None,
            streams: streams.collect(),
            wildcard: None,
        }
    }

    /// Whether it is in the namespace of the service or in a root namespace.
    pub(super) fn is_trusted(&self, owner: &str, settings: &MeshSettings) -> bool {
        *self.key.namespace == *owner || settings.root.contains(&self.key.namespace)
    }

    fn namespace(&self) -> BTreeSet<Namespace> {
        self.key.namespace.parse().into_iter().collect()
    }

    /// Other resources cannot redirect the requests of other namespaces, except with Istio's
    /// semantics.
    fn clients(&self, owner: &str, settings: &MeshSettings) -> Clients {
        match (self.kind, self.is_trusted(owner, settings)) {
            (RouteKind::VirtualService, is_trusted)
                if is_trusted || settings.semantics.routes().redirects_other_namespaces =>
            {
                self.routes.clients.clone()
            }
            (_, true) => Clients::All,
            _ => Clients::In(self.namespace()),
        }
    }
}

/// The HTTP routes for a service in the namespace `owner`.
pub(crate) fn http(
    resources: &[Attached<'_>],
    owner: &str,
    settings: &MeshSettings,
) -> Vec<ServiceRoutes> {
    let mut claimed = BTreeSet::new();
    let mut has_default = false;

    // A resource for all clients hides those with a less specific host.
    let for_all = resources
        .iter()
        .filter(|resource| resource.clients(owner, settings) == Clients::All);
    let most_specific = for_all.map(|resource| resource.wildcard).min();
    let applies = |resource: &&Attached<'_>| {
        !resource.routes.rules.is_empty()
            && most_specific.is_none_or(|limit| resource.wildcard <= limit)
    };

    let scoped = by_precedence(resources)
        .filter(applies)
        .filter_map(|resource| {
            let mut clients = resource.clients(owner, settings);
            let is_exclusive = resource.kind == RouteKind::VirtualService
                && settings.semantics.routes().follows_one_virtual_service;

            // In Istio, a sidecar follows one VirtualService for each host, and prefers that of its
            // namespace.
            if is_exclusive {
                let mut namespaces = if let Clients::In(listed) = &clients {
                    listed.clone()
                } else {
                    resource.namespace()
                };

                namespaces.retain(|namespace| claimed.insert(namespace.clone()));
                if clients != Clients::All || std::mem::replace(&mut has_default, true) {
                    clients =
                        Clients::In(Some(namespaces).filter(|namespaces| !namespaces.is_empty())?);
                }
            }

            Some(ServiceRoutes {
                // In the Gateway API, the routes in the namespace of a client replace those of the
                // service.
                replaces_others: (is_exclusive || resource.kind != RouteKind::VirtualService)
                    && clients != Clients::All,
                clients,
                ports: resource.ports.clone(),
                ..ServiceRoutes::new(resource.kind, resource.key, Arc::clone(&resource.routes))
            })
        });

    scoped.collect()
}

/// The TCP and TLS routes for an external service, by precedence.
pub(crate) fn streams(
    resources: &[Attached<'_>],
    owner: &str,
    settings: &MeshSettings,
) -> Vec<StreamRule> {
    let scoped = by_precedence(resources).flat_map(|resource| {
        resource.streams.iter().map(|stream| {
            let clients = resource
                .clients(owner, settings)
                .within(stream.rule.client.namespace.as_ref());
            StreamRule {
                clients,
                ..stream.clone()
            }
        })
    });

    scoped.collect()
}

/// The same for a Service. With the semantics of Isthmus, only its own namespace and root
/// namespaces can have them.
pub(crate) fn service_streams(
    resources: &[Attached<'_>],
    owner: &str,
    settings: &MeshSettings,
) -> Vec<StreamRule> {
    if settings.semantics.routes().redirects_other_namespaces {
        return streams(resources, owner, settings);
    }

    let mut trusted: Vec<_> = resources
        .iter()
        .filter(|resource| resource.is_trusted(owner, settings))
        .collect();
    trusted.sort_by_key(|resource| (resource.wildcard, &resource.routes.created, resource.key));

    trusted
        .into_iter()
        .flat_map(|resource| resource.streams.clone())
        .collect()
}

/// Resources with a more specific host come first, then those with `exportTo`, then older ones.
fn by_precedence<'r, 'a>(resources: &'r [Attached<'a>]) -> impl Iterator<Item = &'r Attached<'a>> {
    let mut sorted: Vec<_> = resources.iter().collect();
    sorted.sort_by_key(|resource| {
        (
            resource.wildcard,
            resource.routes.clients == Clients::All,
            &resource.routes.created,
            resource.key,
        )
    });

    sorted.into_iter()
}
