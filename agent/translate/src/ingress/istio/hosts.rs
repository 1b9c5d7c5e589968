//! HTTP routes, by host.

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_objects::{ObjectKey, ServerKind};
use agent_policy::{
    Action, Client, Clients, Hostname, HttpHosts, HttpMatch, PortRoute, PortRoutes, Redirect, RedirectPort,
    RouteKind, ServiceRoutes, Source,
};

use super::Bound;

/// VirtualServices by the host that clients request, then by their own host, which can be wider.
type RoutesByHost<'a> =
    BTreeMap<&'a Hostname, BTreeMap<&'a Hostname, BTreeMap<&'a ObjectKey, ServiceRoutes>>>;

/// The HTTP routes for servers on the same port.
///
/// As in Istio, all VirtualServices with the same host apply together, and those with a wider host do not.
pub(super) fn of_servers(servers: &[Bound<'_>], port: NonZeroU16) -> HttpHosts {
    let (mut resources, mut redirected) = (RoutesByHost::new(), HttpHosts::new());
    for Bound { server, bindings } in servers {
        let is_redirected = server.server.kind == ServerKind::Http { redirect: true };
        if is_redirected {
            let routes = Arc::new(redirect(server.gateway));
            let own = server.server.hosts.iter().map(|host| &host.name);
            let common = bindings.iter().flat_map(|binding| binding.common(server.server));
            let hosts = own.chain(common.map(|(_, host)| host));
            redirected.extend(hosts.map(|host| (host.clone(), Arc::clone(&routes))));
            continue;
        }
        for binding in *bindings {
            for (own, host) in binding.common(server.server) {
                let of_host = resources.entry(host).or_default().entry(own).or_default();
                of_host.entry(binding.key).or_insert_with(|| {
                    ServiceRoutes::new(RouteKind::VirtualService, binding.key, Arc::clone(&binding.routes))
                });
            }
        }
    }
    let rules = |(host, by_own): (&Hostname, BTreeMap<_, BTreeMap<_, ServiceRoutes>>)| {
        let resources = host.covering().find_map(|own| by_own.get(&own));
        let resources: Vec<_> = resources.into_iter().flat_map(BTreeMap::values).cloned().collect();
        (host.clone(), Arc::new(merge(&resources, port)))
    };
    let mut hosts: HttpHosts = resources.into_iter().map(rules).collect();
    hosts.extend(redirected);
    hosts
}

/// Clients of a gateway have no pod in the mesh, so that conditions on pods exclude them.
fn merge(resources: &[ServiceRoutes], port: NonZeroU16) -> PortRoutes {
    let mut rules = PortRoutes::merge(resources, port);
    let applies = rules.applicable(Client::UNKNOWN);
    rules.0.retain(applies);
    rules
}

/// Tells clients to use HTTPS.
fn redirect(gateway: &ObjectKey) -> PortRoutes {
    let redirect = Redirect {
        scheme: Some("https".to_owned()),
        host: None,
        port: RedirectPort::OfScheme,
        path: None,
        status: 301,
        headers: Default::default(),
    };
    PortRoutes(vec![PortRoute {
        source: format!("Gateway {gateway}").into(),
        resource: Source::new("Gateway", gateway),
        kind: RouteKind::VirtualService,
        clients: Clients::All,
        replaces_others: false,
        matching: HttpMatch::default(),
        action: Arc::new(Action::Redirect(redirect)),
    }])
}
