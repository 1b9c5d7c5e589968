//! RDS: the HTTP routes for a port, or for a host with TLS.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::UNREACHED_HEADER;
use agent_envoy_api::envoy::config::route::v3 as rds;
use agent_policy::{Action, Destination, Hostname, HttpHosts, Ingress, PortRoute, TlsHost};

use super::clusters::Clusters;
use crate::http::route::{RESET_HEADER, with_defaults};
use crate::http::rules;
use crate::http::rules::RouteContext;
use crate::outbound::capture::MAX_RESPONSE;

/// Maximum number of hosts of a port that are listed for each other one.
/// With more, all requests for unknown hosts get status 421 instead of 404.
const MAX_LISTED: usize = 64;

/// The hosts of a TLS connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct TlsConnection<'a> {
    /// The host that the client sent as SNI, and those that share their routes with it. They are
    /// sorted.
    pub(super) own: &'a [Hostname],
    /// Whether it is one of [`Ingress::shared_routes`].
    pub(super) is_shared: bool,
    /// All hosts of the port.
    pub(super) hosts: &'a BTreeMap<Hostname, TlsHost>,
}

/// The routes `name` for requests to `port`.
pub(super) fn configuration(
    name: &str,
    port: u16,
    hosts: &HttpHosts,
    tls: Option<TlsConnection<'_>>,
    (ingress, clusters): (&Ingress, &Clusters),
) -> rds::RouteConfiguration {
    let mut domains: BTreeMap<&Hostname, Vec<rds::Route>> = BTreeMap::new();
    let any = Hostname::any();

    if let Some(tls) = tls {
        let has_routes = |host: &Hostname| {
            !tls.misdirects(host) && host.covering().any(|name| hosts.contains_key(&name))
        };
        let are_few = tls.hosts.len() <= MAX_LISTED;
        let listed = tls
            .hosts
            .keys()
            .filter(|host| are_few || tls.own.iter().any(|own| own.covers(host)));

        let others = listed
            .filter(|host| !has_routes(host))
            .chain((!are_few).then_some(&any));
        domains.extend(others.map(|host| (host, vec![rules::respond_to_all(421)])));

        domains.extend(
            tls.own
                .iter()
                .filter(|host| !has_routes(host))
                .map(|host| (host, Vec::new())),
        );
    }

    let rules = hosts
        .iter()
        .filter(|(host, _)| tls.is_none_or(|tls| !tls.misdirects(host)));

    domains.extend(rules.map(|(host, routes)| {
        (
            host,
            routes
                .0
                .iter()
                .flat_map(|rule| converted(rule, port, tls.is_some(), clusters))
                .collect(),
        )
    }));

    let virtual_host = |(host, routes): (&Hostname, _)| rds::VirtualHost {
        name: host.to_string(),
        domains: vec![host.to_string()],
        routes: if ingress.security_behavior.authorizer_precedes_tokens {
            with_fallback(routes)
        } else {
            routes
        },
        ..rds::VirtualHost::default()
    };

    let virtual_hosts = domains.into_iter().map(virtual_host);
    rds::RouteConfiguration {
        name: name.to_owned(),
        virtual_hosts: virtual_hosts
            .map(|host| with_defaults(host, ingress.route_behavior))
            .collect(),
        ignore_port_in_host_matching: true,
        response_headers_to_remove: vec![UNREACHED_HEADER.to_owned(), RESET_HEADER.to_owned()],
        max_direct_response_body_size_bytes: Some(MAX_RESPONSE),
        ..rds::RouteConfiguration::default()
    }
}

/// Envoy skips the authorizer for a request without a route. If JWT validation runs after it, the
/// claims could then select a route.
fn with_fallback(mut routes: Vec<rds::Route>) -> Vec<rds::Route> {
    let mut matches = routes.iter().filter_map(|route| route.r#match.as_ref());
    if matches.any(|matching| !matching.headers.is_empty() || !matching.dynamic_metadata.is_empty())
    {
        routes.push(rules::not_found());
    }
    routes
}

impl TlsConnection<'_> {
    /// The routes of all its hosts.
    pub(super) fn routes(&self) -> HttpHosts {
        let own = self
            .own
            .iter()
            .filter_map(|host| self.hosts.get(host)?.http());
        own.flatten()
            .map(|(host, routes)| (host.clone(), Arc::clone(routes)))
            .collect()
    }

    /// Whether requests for `host` belong on a connection with another name. A browser uses one
    /// connection for all hosts that the certificate has, but each host can demand other
    /// certificates of clients (GEP-3567).
    fn misdirects(&self, host: &Hostname) -> bool {
        let Some((name, then)) = host
            .covering()
            .find_map(|name| self.hosts.get_key_value(&name))
        else {
            return false;
        };

        let accepts_all_clients = match then {
            TlsHost::Passthrough(_) => true,
            TlsHost::Mesh(_) => false,
            // A host whose CA certificates are invalid has no certificate either.
            TlsHost::Terminate {
                clients,
                certificates,
                ..
            } => clients.is_none() && !certificates.is_empty(),
        };

        self.own.binary_search(name).is_err() && !(self.is_shared && accepts_all_clients)
    }
}

fn converted(route: &PortRoute, port: u16, tls: bool, clusters: &Clusters) -> Vec<rds::Route> {
    let cluster = |to: &Destination| clusters.get(to, route.kind.into());
    let resolve = |to: &Destination| Some(cluster(to)?.name.clone());
    let destinations = match route.action.as_ref() {
        Action::Forward(forward) => forward.to.as_slice(),
        _ => &[],
    };
    let hash = destinations
        .iter()
        .find_map(|to| cluster(to.to.as_ref()?)?.hash.as_ref());

    rules::routes(
        route,
        &RouteContext {
            cluster: None,
            port,
            tls,
            hash,
            resolve: &resolve,
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise, the size of the configuration would grow with the square of the number of hosts.
    #[test]
    fn host_of_many_lists_only_those_below_it() {
        let host = |name: &str| Hostname::try_from(name.to_owned()).unwrap();
        let names: Vec<Hostname> = (0..100)
            .map(|number| host(&format!("{number}.example.com")))
            .collect();

        let wildcard = host("*.example.com");
        let any = Hostname::any();
        let all = names
            .iter()
            .chain([&wildcard])
            .map(|name| (name.clone(), TlsHost::Passthrough(Vec::new())));
        let all: BTreeMap<_, _> = all.collect();

        let domains = |host: &Hostname| {
            let tls = Some(TlsConnection {
                own: std::slice::from_ref(host),
                is_shared: false,
                hosts: &all,
            });

            let routes = configuration(
                "a",
                443,
                &HttpHosts::new(),
                tls,
                (&Ingress::default(), &Clusters::default()),
            );

            routes
                .virtual_hosts
                .into_iter()
                .flat_map(|host| host.domains)
                .collect::<Vec<_>>()
        };

        assert_eq!(domains(&names[0]), [any.to_string(), names[0].to_string()]);
        assert_eq!(domains(&wildcard).len(), names.len() + 2);
    }
}
