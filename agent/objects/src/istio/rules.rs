//! All rules of a VirtualService, for sidecars and gateways.

use agent_policy::{
    ClientMatch, ClusterDomain, Destination, Hostname, HttpMatch, HttpRoutes, HttpRule, TcpRule,
};
use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use super::http_route::HttpRoute;
use super::places::{GatewayRef, Matches};
use super::tcp_route::{TcpMatch, TcpRoute, WeightedDestinations};
use super::tls_route::{TlsMatch, TlsRoute};
use super::virtual_service::{Delegation, TlsRule, VirtualService};
use crate::list::convert_each;
use crate::{FieldPath, Finding, ObjectKey};

/// Maximum number of matches of all rules for HTTP requests.
const MAX_MATCHES: usize = 5_000;

/// The rules, each with the places at which it applies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rules {
    http: Vec<Http>,
    tls: Vec<(Matches<TlsMatch>, WeightedDestinations)>,
    tcp: Vec<(Matches<TcpMatch>, WeightedDestinations)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Http {
    matches: Matches<HttpMatch>,
    rule: HttpRule,
    delegate: Option<ObjectKey>,
    #[serde(skip)]
    is_removed: bool,
}

impl Rules {
    pub(super) fn new(
        http: Vec<HttpRoute>,
        tls: Vec<TlsRoute>,
        tcp: Vec<TcpRoute>,
        namespace: &Namespace,
        cluster_domain: &ClusterDomain,
    ) -> Result<Self, Finding> {
        let field = FieldPath::of(&["spec", "http"]);
        if http.is_empty() && tls.is_empty() && tcp.is_empty() {
            return Err(Finding::new(field, "is missing or empty"));
        }

        let http = convert_each(&["spec", "http"], http, |route| {
            let delegate = route.delegate(namespace);
            let (matches, rule) = route.into_rule(namespace, cluster_domain)?;
            Ok(Http {
                matches,
                rule,
                delegate,
                is_removed: false,
            })
        })?;
        if http.iter().map(|one| one.matches.len()).sum::<usize>() > MAX_MATCHES {
            return Err(Finding::new(
                field,
                format!("has more than {MAX_MATCHES} matches"),
            ));
        }

        Ok(Self {
            http,
            tls: convert_each(&["spec", "tls"], tls, |route| {
                route.into_rule(namespace, cluster_domain)
            })?,
            tcp: convert_each(&["spec", "tcp"], tcp, |route| {
                route.into_rule(namespace, cluster_domain)
            })?,
        })
    }

    /// The names of TLS connections, with their fields.
    pub(super) fn sni_hosts(&self) -> impl Iterator<Item = (FieldPath, &Hostname)> {
        let rules = self.tls.iter().enumerate();
        let matches = rules.flat_map(|(rule, (matches, _))| {
            matches
                .all()
                .enumerate()
                .map(move |(index, TlsMatch(hosts, ..))| (rule, index, hosts))
        });

        matches.flat_map(|(rule, index, hosts)| {
            let field = FieldPath::of(&["spec", "tls"])
                .index(rule)
                .key("match")
                .index(index)
                .key("sniHosts");

            hosts
                .iter()
                .enumerate()
                .map(move |(index, host)| (field.clone().index(index), host))
        })
    }

    pub(super) fn destinations(&self) -> impl Iterator<Item = &Destination> {
        let streams = self
            .tls
            .iter()
            .flat_map(|(_, to)| to)
            .chain(self.tcp.iter().flat_map(|(_, to)| to));

        self.http
            .iter()
            .flat_map(|http| http.rule.action.destinations())
            .chain(streams.map(|(to, _)| to))
    }

    pub(super) fn destinations_mut(&mut self) -> impl Iterator<Item = &mut Destination> {
        let tls = self.tls.iter_mut();
        let tcp = self.tcp.iter_mut();
        let streams = tls
            .flat_map(|(_, to)| to)
            .chain(tcp.flat_map(|(_, to)| to))
            .map(|(to, _)| to);

        self.http
            .iter_mut()
            .flat_map(|http| http.rule.action.destinations_mut())
            .chain(streams)
    }

    pub(super) fn remove_delegate(&mut self, delegate: &ObjectKey) {
        // The other rules keep their positions.
        for rule in self
            .http
            .iter_mut()
            .filter(|rule| rule.delegate.as_ref() == Some(delegate))
        {
            rule.is_removed = true;
        }
    }

    /// What a resource says at a place. `routes` has its other properties.
    pub(super) fn at(&self, place: &GatewayRef, mut routes: HttpRoutes) -> VirtualService {
        let mut positions = Vec::new();
        let mut delegations = Vec::new();

        let rules = self
            .http
            .iter()
            .enumerate()
            .filter(|(_, rule)| !rule.is_removed);

        for (
            position,
            Http {
                matches,
                rule,
                delegate,
                ..
            },
        ) in rules
        {
            let Some(matches) = matches.at(place) else {
                continue;
            };

            let rule = HttpRule {
                matches,
                ..rule.clone()
            };

            if let Some(to) = delegate.clone() {
                delegations.push(Delegation { position, to, rule });
            } else {
                positions.push(position);
                routes.rules.push(rule);
            }
        }

        // The clients of a gateway have no pod in the mesh.
        let applies = |client: &ClientMatch| place.is_none() || client.is_any();

        let tls = self.tls.iter().flat_map(|(matches, to)| {
            let matches = matches.at(place).unwrap_or_default().into_iter();
            matches.map(|TlsMatch(hosts, port, client)| TlsRule {
                hosts,
                port,
                to: to.clone(),
                client,
            })
        });

        let tcp = self.tcp.iter().flat_map(|(matches, to)| {
            let ports = matches
                .at(place)
                .into_iter()
                .flat_map(TcpMatch::ports_by_client);

            ports.map(|(client, ports)| TcpRule {
                ports,
                to: to.clone(),
                client,
            })
        });

        let tls = tls.filter(|rule| applies(&rule.client)).collect();
        let tcp = tcp.filter(|rule| applies(&rule.client)).collect();

        VirtualService {
            routes,
            positions,
            tls,
            tcp,
            delegations,
            for_gateways: None,
            shared: None,
        }
    }
}
