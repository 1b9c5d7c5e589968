//! HTTP routes, by host.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_objects::{ObjectKey, ServerKind};
use agent_policy::{
    Action, Client, Clients, Hostname, HttpHosts, HttpMatch, Path, PortRoute, PortRoutes, Redirect,
    RedirectPort, RouteKind, Semantics, ServiceRoutes, Source, Text, ValueMatch,
};

use super::Bound;
use super::bindings::Binding;

/// VirtualServices by the host that clients request, then by their own host, which can be wider.
type RoutesByHost<'a> =
    BTreeMap<&'a Hostname, BTreeMap<&'a Hostname, BTreeMap<&'a ObjectKey, ServiceRoutes>>>;

/// The HTTP routes for servers on the same port.
pub(super) fn of_servers(
    servers: &[Bound<'_>],
    port: NonZeroU16,
    semantics: Semantics,
) -> HttpHosts {
    let mut hosts = if semantics.gateways().orders_routes_by_age {
        by_age(servers)
    } else {
        by_precedence(servers, port)
    };

    let mut redirected = BTreeMap::new();
    for Bound {
        server, bindings, ..
    } in servers
    {
        if server.server.kind == (ServerKind::Http { redirect: true }) {
            let own = server.server.hosts.iter().map(|host| &host.name);
            let common = bindings
                .iter()
                .flat_map(|binding| binding.common(server.server));
            redirected.extend(
                own.chain(common.map(|(_, host)| host))
                    .map(|host| (host, server.gateway)),
            );
        }
    }

    for (host, gateway) in redirected {
        let rules = Arc::make_mut(hosts.entry(host.clone()).or_default());
        rules.0.insert(0, redirect(gateway, semantics));
    }

    hosts
}

/// The VirtualServices with the most specific host apply together.
fn by_precedence(servers: &[Bound<'_>], port: NonZeroU16) -> HttpHosts {
    let mut resources = RoutesByHost::new();
    for Bound {
        server, bindings, ..
    } in servers
    {
        for binding in *bindings {
            for (own, host) in binding.common(server.server) {
                let of_host = resources.entry(host).or_default().entry(own).or_default();
                of_host
                    .entry(binding.key)
                    .or_insert_with(|| resource(binding));
            }
        }
    }

    let rules = |(host, by_own): (&Hostname, BTreeMap<_, BTreeMap<_, ServiceRoutes>>)| {
        let resources = host.covering().find_map(|own| by_own.get(&own));
        let resources: Vec<_> = resources
            .into_iter()
            .flat_map(BTreeMap::values)
            .cloned()
            .collect();

        (
            host.clone(),
            Arc::new(merge(&resources, port, Client::UNKNOWN)),
        )
    };

    resources.into_iter().map(rules).collect()
}

/// Istio's order: the rules of older resources come first, and a rule for all requests comes last.
fn by_age(servers: &[Bound<'_>]) -> HttpHosts {
    let mut hosts = BTreeMap::<&Hostname, (Vec<PortRoute>, Option<PortRoute>)>::new();

    let mut added = BTreeSet::new();
    for Bound {
        server,
        bindings,
        pods,
    } in servers
    {
        let port = server.server.port;

        for binding in *bindings {
            let common = binding.common(server.server).map(|(_, host)| host);
            let common: Vec<_> = common
                .filter(|host| added.insert((*host, server.gateway, port, binding.key)))
                .collect();
            if common.is_empty() {
                continue;
            }

            let mut rules = merge(&[resource(binding)], port, *pods).0;
            let for_all = rules.iter().position(|rule| matches_all(&rule.matching));
            let for_all = for_all.and_then(|index| rules.split_off(index).into_iter().next());

            for host in common {
                let (first, last) = hosts.entry(host).or_default();
                first.extend_from_slice(&rules);
                *last = last.take().or_else(|| for_all.clone());
            }
        }
    }

    let rules = |(host, (first, last)): (&Hostname, (Vec<PortRoute>, Option<PortRoute>))| {
        (
            host.clone(),
            Arc::new(PortRoutes(first.into_iter().chain(last).collect())),
        )
    };
    hosts.into_iter().map(rules).collect()
}

fn matches_all(matching: &HttpMatch) -> bool {
    let has_all_paths = match &matching.path {
        None => true,
        Some(Path::Text(Text::Prefix(prefix))) => prefix == "/",
        Some(Path::Text(Text::Regex(pattern))) => pattern.as_str() == ".*",
        Some(_) => false,
    };

    has_all_paths
        && HttpMatch {
            path: None,
            ignore_path_case: false,
            ..matching.clone()
        } == HttpMatch::default()
}

fn resource(binding: &Binding<'_>) -> ServiceRoutes {
    ServiceRoutes::new(
        RouteKind::VirtualService,
        binding.key,
        Arc::clone(&binding.routes),
    )
}

/// The rules whose conditions on pods `client` fulfills, without these conditions.
fn merge(resources: &[ServiceRoutes], port: NonZeroU16, client: Client<'_>) -> PortRoutes {
    let mut rules = PortRoutes::merge(resources, port);
    let applies = rules.applicable(client);
    rules.0.retain(applies);
    for PortRoute { matching, .. } in &mut rules.0 {
        matching.client_namespace = None;
        matching.client_labels = BTreeMap::new();
    }
    rules
}

/// Tells clients to use HTTPS. Envoy overwrites `X-Forwarded-Proto` unless the gateway has trusted
/// proxies.
fn redirect(gateway: &ObjectKey, semantics: Semantics) -> PortRoute {
    let redirect = Redirect {
        scheme: Some("https".to_owned()),
        host: None,
        port: if semantics.gateways().redirect_keeps_port {
            RedirectPort::Keep
        } else {
            RedirectPort::OfScheme
        },
        path: None,
        status: 301,
        headers: Default::default(),
    };

    let is_plaintext = (
        "x-forwarded-proto".to_owned(),
        ValueMatch::IsNot(Text::Exact("https".to_owned())),
    );

    PortRoute {
        source: format!("Gateway {gateway}").into(),
        resource: Source::new("Gateway", gateway),
        kind: RouteKind::VirtualService,
        clients: Clients::All,
        replaces_others: false,
        matching: HttpMatch {
            headers: vec![is_plaintext],
            ..HttpMatch::default()
        },
        action: Arc::new(Action::Redirect(redirect)),
    }
}
