//! Which routes a listener serves.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_objects::listener::{Namespaces, NamespacesFrom};
use agent_objects::{
    GrpcRoute, HttpRoute, Kind, LocalObjects, ObjectKey, ParentRef, StreamRoute, TcpRoute,
    TlsRoute, UdpRoute,
};
use agent_policy::{Hostname, HttpRoutes, RouteKind};

use super::IngressPlanner;
use super::listeners::PlannedListener;
use crate::cluster::RouteKey;
use crate::status::conditions::Cause;

/// A route for Gateways.
#[derive(Debug, Clone)]
pub(super) struct GatewayRoute<'a> {
    pub(super) key: RouteKey,
    pub(super) parents: &'a [ParentRef],
    pub(super) hostnames: &'a [Hostname],
    created: &'a str,
    pub(super) rules: Rules<'a>,
}

/// What a route does.
#[derive(Debug, Clone)]
pub(super) enum Rules<'a> {
    Http(RouteKind, &'a HttpRoutes),
    Stream(&'a StreamRoute),
}

/// A route that a listener serves, with the hosts that both have.
#[derive(Debug, Clone)]
pub(super) struct Attached<'a> {
    pub(super) route: Arc<GatewayRoute<'a>>,
    pub(super) hostnames: Vec<Hostname>,
}

/// The routes for Gateways, the oldest first.
pub(super) fn routes(objects: &LocalObjects) -> Vec<Arc<GatewayRoute<'_>>> {
    let http = objects.http_routes.iter().map(|(key, route)| GatewayRoute {
        key: (&HttpRoute::RESOURCE, key.clone()),
        parents: &route.gateways,
        hostnames: &route.hostnames,
        created: &route.routes.created,
        rules: Rules::Http(RouteKind::Http, &route.routes),
    });

    let grpc = objects.grpc_routes.iter().map(|(key, route)| GatewayRoute {
        key: (&GrpcRoute::RESOURCE, key.clone()),
        parents: &route.gateways,
        hostnames: &route.hostnames,
        created: &route.routes.created,
        rules: Rules::Http(RouteKind::Grpc, &route.routes),
    });

    let tls = objects
        .tls_routes
        .iter()
        .map(|(key, route)| (&TlsRoute::RESOURCE, key, &route.0));

    let tcp = objects
        .tcp_routes
        .iter()
        .map(|(key, route)| (&TcpRoute::RESOURCE, key, &route.0));
    let udp = objects
        .udp_routes
        .iter()
        .map(|(key, route)| (&UdpRoute::RESOURCE, key, &route.0));

    let streams = tls
        .chain(tcp)
        .chain(udp)
        .map(|(kind, key, route)| GatewayRoute {
            key: (kind, key.clone()),
            parents: &route.parents,
            hostnames: &route.hostnames,
            created: &route.created,
            rules: Rules::Stream(route),
        });

    let mut routes: Vec<_> = http
        .chain(grpc)
        .chain(streams)
        .filter(|route| !route.parents.is_empty())
        .collect();

    routes.sort_by(|a, b| (a.created, &a.key.1).cmp(&(b.created, &b.key.1)));
    routes.into_iter().map(Arc::new).collect()
}

impl<'a> IngressPlanner<'a> {
    /// Adds the route to the listeners that `parent` selects.
    pub(super) fn attach(
        &self,
        route: &Arc<GatewayRoute<'a>>,
        parent: &ParentRef,
        listeners: &mut [PlannedListener<'a>],
    ) -> Result<(), Cause> {
        let mut failure = Cause::new("NoMatchingParent", "the parent has no such listener");
        let mut is_attached = false;
        let (kind, key) = owner(parent, &route.key.1.namespace);

        for planned in listeners
            .iter_mut()
            .filter(|planned| planned.owner == (kind, &key))
        {
            let listener = planned.listener;
            if parent
                .section_name
                .as_ref()
                .is_some_and(|name| *name != listener.name)
                || parent.port.is_some_and(|port| port != listener.port)
            {
                continue;
            }

            let namespaces = listener.allowed_routes.namespaces.as_ref();

            let own = &planned.owner.1.namespace;
            if !planned.kinds.contains(&route.key.0.kind)
                || !self.selects(
                    namespaces,
                    NamespacesFrom::Same,
                    own,
                    &route.key.1.namespace,
                )
            {
                if failure.reason == "NoMatchingParent" {
                    failure = Cause::new(
                        "NotAllowedByListeners",
                        "no listener allows this kind of route from its namespace",
                    );
                }
                continue;
            }

            let hostnames = common(&planned.hostname, route.hostnames);
            if hostnames.is_empty() {
                failure = Cause::new(
                    "NoMatchingListenerHostname",
                    "no listener has a host of the route",
                );
                continue;
            }

            is_attached = true;
            planned.routes.push(Attached {
                route: Arc::clone(route),
                hostnames,
            });
        }

        if is_attached { Ok(()) } else { Err(failure) }
    }

    /// Whether objects of the namespace `other` are selected. `own` is that of the Gateway.
    pub(super) fn selects(
        &self,
        namespaces: Option<&Namespaces>,
        default: NamespacesFrom,
        own: &str,
        other: &str,
    ) -> bool {
        match namespaces
            .and_then(|namespaces| namespaces.from)
            .unwrap_or(default)
        {
            NamespacesFrom::All => true,
            NamespacesFrom::Same => own == other,
            NamespacesFrom::None => false,
            NamespacesFrom::Selector => {
                let selector = namespaces.and_then(|namespaces| namespaces.selector.as_ref());
                let no_labels = BTreeMap::new();
                let labels = self
                    .namespaces
                    .get(other)
                    .map_or(&no_labels, |labels| &**labels);
                selector.is_some_and(|selector| selector.matches(labels))
            }
        }
    }
}

/// The hosts that a listener and a route have in common. A route without hosts takes those of the
/// listener.
fn common(listener: &Hostname, of_route: &[Hostname]) -> Vec<Hostname> {
    if of_route.is_empty() {
        return vec![listener.clone()];
    }
    of_route
        .iter()
        .filter_map(|host| listener.common(host))
        .cloned()
        .collect()
}

/// The kind and key of a parent. `own` is the namespace of the object that names it.
pub(crate) fn owner<'p>(parent: &'p ParentRef, own: &Arc<str>) -> (&'p str, ObjectKey) {
    let namespace = parent
        .namespace
        .as_ref()
        .map_or_else(|| Arc::clone(own), |other| other.as_str().into());

    (
        parent.kind.as_deref().unwrap_or("Gateway"),
        ObjectKey {
            namespace,
            name: parent.name.as_str().into(),
        },
    )
}
