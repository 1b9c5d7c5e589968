//! All rules of a VirtualService, for sidecars and gateways.

use std::num::NonZeroU16;

use agent_policy::{Destination, Hostname, HttpMatch, HttpRoutes, HttpRule, TcpRule};
use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use super::http_route::HttpRoute;
use super::places::{GatewayRef, Matches};
use super::tcp_route::TcpRoute;
use super::tls_route::{TlsMatch, TlsRoute};
use super::virtual_service::{Delegation, TlsRule, VirtualService};
use crate::{FieldPath, Finding, ObjectKey};

/// Maximum number of matches of all rules for HTTP requests.
const MAX_MATCHES: usize = 5_000;

type Targets = Vec<(Destination, u32)>;

/// The rules, each with the places at which it applies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rules {
    http: Vec<Http>,
    tls: Vec<(Matches<TlsMatch>, Targets)>,
    tcp: Vec<(Matches<Option<NonZeroU16>>, Targets)>,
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
    ) -> Result<Self, Finding> {
        let field = FieldPath::of(&["spec", "http"]);
        if http.is_empty() && tls.is_empty() && tcp.is_empty() {
            return Err(Finding::new(field, "is missing or empty"));
        }
        let convert = |(index, route): (usize, HttpRoute)| {
            let delegate = route.delegate(namespace);
            let (matches, rule) = route.into_rule(namespace).map_err(|finding| Finding {
                field: field.clone().index(index).join(finding.field),
                ..finding
            })?;
            Ok(Http { matches, rule, delegate, is_removed: false })
        };
        let http: Vec<Http> = http.into_iter().enumerate().map(convert).collect::<Result<_, Finding>>()?;
        if http.iter().map(|one| one.matches.len()).sum::<usize>() > MAX_MATCHES {
            return Err(Finding::new(field, format!("has more than {MAX_MATCHES} matches")));
        }
        Ok(Self {
            http,
            tls: tls.into_iter().map(|route| route.into_rule(namespace)).collect(),
            tcp: tcp.into_iter().map(|route| route.into_rule(namespace)).collect(),
        })
    }

    /// The names of TLS connections, with their fields.
    pub(super) fn sni_hosts(&self) -> impl Iterator<Item = (FieldPath, &Hostname)> {
        let rules = self.tls.iter().enumerate();
        let matches = rules.flat_map(|(rule, (matches, _))| {
            matches.all().enumerate().map(move |(index, (hosts, _))| (rule, index, hosts))
        });
        matches.flat_map(|(rule, index, hosts)| {
            let field = FieldPath::of(&["spec", "tls"]).index(rule).key("match").index(index).key("sniHosts");
            hosts.iter().enumerate().map(move |(index, host)| (field.clone().index(index), host))
        })
    }

    pub(super) fn remove_delegate(&mut self, delegate: &ObjectKey) {
        // The other rules keep their positions.
        for rule in self.http.iter_mut().filter(|rule| rule.delegate.as_ref() == Some(delegate)) {
            rule.is_removed = true;
        }
    }

    /// What a resource says at a place. `routes` has its other properties.
    pub(super) fn at(&self, place: &GatewayRef, mut routes: HttpRoutes) -> VirtualService {
        let (mut positions, mut delegations) = (Vec::new(), Vec::new());
        let rules = self.http.iter().enumerate().filter(|(_, rule)| !rule.is_removed);
        for (position, Http { matches, rule, delegate, .. }) in rules {
            let Some(matches) = matches.at(place) else { continue };
            let rule = HttpRule { matches, ..rule.clone() };
            if let Some(to) = delegate.clone() {
                delegations.push(Delegation { position, to, rule });
            } else {
                positions.push(position);
                routes.rules.push(rule);
            }
        }
        let tls = self.tls.iter().flat_map(|(matches, to)| {
            let matches = matches.at(place).unwrap_or_default().into_iter();
            matches.map(|(hosts, port)| TlsRule { hosts, port, to: to.clone() })
        });
        let tcp = self.tcp.iter().filter_map(|(matches, to)| {
            let ports = matches.at(place)?.into_iter().collect::<Option<_>>().unwrap_or_default();
            Some(TcpRule { ports, to: to.clone() })
        });
        let (tls, tcp) = (tls.collect(), tcp.collect());
        VirtualService { routes, positions, tls, tcp, delegations, for_gateways: None }
    }
}
