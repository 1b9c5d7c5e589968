//! The rules of all resources for one port of a service.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::num::NonZeroU16;
use std::sync::Arc;

use federation_model::Namespace;

use crate::{Action, Clients, HttpMatch, HttpRoutes, Order, Precedence, Request, Source};

/// What one resource says about a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceRoutes {
    /// The resource with the routes.
    pub source: Source,
    /// Its rules.
    pub routes: Arc<HttpRoutes>,
    /// The clients to which they apply.
    pub clients: Clients,
    /// The ports that they are for; `None`: all.
    pub ports: Option<BTreeSet<NonZeroU16>>,
    /// Whether its clients follow no rules of resources without this property.
    pub replaces_others: bool,
    /// The kind of the resource.
    pub kind: RouteKind,
}

impl ServiceRoutes {
    /// The routes of the resource `key`, for all clients and ports.
    pub fn new(kind: RouteKind, key: impl Display, routes: Arc<HttpRoutes>) -> Self {
        Self {
            source: Source::new(kind.as_str(), key),
            routes,
            clients: Clients::All,
            ports: None,
            replaces_others: false,
            kind,
        }
    }
}

/// Kinds of resources with different precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteKind {
    /// A VirtualService.
    VirtualService,
    /// An HTTPRoute. It has no effect on a port for which a GRPCRoute has the same clients
    /// (GEP-1294).
    Http,
    /// A GRPCRoute.
    Grpc,
}

impl RouteKind {
    /// The kind in Kubernetes.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::VirtualService => "VirtualService",
            Self::Http => "HTTPRoute",
            Self::Grpc => "GRPCRoute",
        }
    }
}

/// The HTTP routes for one port of a service, in the order in which they are tried.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PortRoutes(pub Vec<PortRoute>);

/// A condition with its action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortRoute {
    /// The resource and the rule, for example `VirtualService shop/reviews, rule 2`.
    pub source: Arc<str>,
    /// The resource with the rule.
    pub resource: Source,
    /// The kind of the resource.
    pub kind: RouteKind,
    /// The clients to which it applies.
    pub clients: Clients,
    /// See [`ServiceRoutes::replaces_others`].
    pub replaces_others: bool,
    /// The condition.
    pub matching: HttpMatch,
    /// What happens to matching requests.
    pub action: Arc<Action>,
}

/// The client of a request.
#[derive(Debug, Clone, Copy)]
pub struct Client<'a> {
    /// Its namespace, if it has one.
    pub namespace: Option<&'a Namespace>,
    /// The labels of its pod.
    pub labels: &'a BTreeMap<String, String>,
}

impl Client<'_> {
    /// A client that follows only the rules for all clients.
    pub const UNKNOWN: Client<'static> = Client {
        namespace: None,
        labels: &BTreeMap::new(),
    };
}

impl PortRoutes {
    /// Merges resources. The order within a resource remains if it says so. Otherwise more specific
    /// conditions come first, so that a rule for all requests in one resource hides no rule of
    /// another; then older resources.
    pub fn merge(resources: &[ServiceRoutes], port: NonZeroU16) -> Self {
        let is_for_port = |ports: &BTreeSet<NonZeroU16>| ports.contains(&port);
        let mut resources: Vec<_> = resources
            .iter()
            .filter(|resource| resource.ports.as_ref().is_none_or(is_for_port))
            .collect();

        let grpc = resources
            .iter()
            .filter(|resource| resource.kind == RouteKind::Grpc);
        let grpc: Vec<&Clients> = grpc.map(|resource| &resource.clients).collect();
        resources.retain(|resource| {
            resource.kind != RouteKind::Http || !grpc.contains(&&resource.clients)
        });
        resources.sort_by_key(|resource| (&resource.routes.created, &resource.source));

        let entries = |resource: &ServiceRoutes| entries(resource, port).into_iter().peekable();
        let mut resources: Vec<_> = resources.into_iter().map(entries).collect();
        let mut merged = Vec::new();

        loop {
            let heads = resources.iter_mut().filter_map(|entries| {
                let precedence = entries.peek()?.matching.precedence();
                Some((precedence, entries))
            });

            // The first of equal ones, which is the oldest.
            let Some((_, entries)) = heads.min_by_key(|(precedence, _)| *precedence) else {
                break;
            };

            merged.extend(entries.next());
        }

        Self(merged)
    }

    /// Whether a rule can apply to requests of a client. If none does, its requests go to the
    /// service.
    pub fn applicable<'a>(&self, client: Client<'a>) -> impl Fn(&PortRoute) -> bool + use<'a> {
        let are_replaced = self
            .0
            .iter()
            .any(|route| route.replaces_others && route.applies_to(client));
        move |route| route.applies_to(client) && (route.replaces_others || !are_replaced)
    }

    /// Whether all clients have the same rules.
    pub fn are_for_all(&self) -> bool {
        self.0.iter().all(|route| {
            route.clients == Clients::All
                && route.matching.client_namespace.is_none()
                && route.matching.client_labels.is_empty()
        })
    }

    /// The rule for a request.
    pub fn select(&self, client: Client<'_>, request: &Request) -> Option<&PortRoute> {
        let applies = self.applicable(client);
        self.0
            .iter()
            .find(|route| applies(route) && route.matching.matches(request))
    }
}

impl PortRoute {
    fn applies_to(&self, client: Client<'_>) -> bool {
        let in_scope = self
            .clients
            .includes(client.namespace.map(Namespace::as_str));
        in_scope && self.matching.selects(client)
    }
}

/// The conditions of one resource for a port, in its order.
fn entries(resource: &ServiceRoutes, port: NonZeroU16) -> Vec<PortRoute> {
    let ServiceRoutes {
        routes,
        clients,
        replaces_others,
        kind,
        ..
    } = resource;

    let mut entries = Vec::new();
    for (number, rule) in (1..).zip(&routes.rules) {
        let of_rule = rule
            .name
            .as_ref()
            .map_or_else(|| format!("rule {number}"), |rule| format!("rule {rule}"));
        let source: Arc<str> = format!("{}, {of_rule}", resource.source).into();
        let action = Arc::new(rule.action.clone());
        let all = [HttpMatch::default()];

        let matches = if rule.matches.is_empty() {
            all.as_slice()
        } else {
            &rule.matches
        };

        let of_port = matches
            .iter()
            .filter(|matching| matching.port.is_none_or(|other| other == port.get()));

        entries.extend(of_port.map(|matching| PortRoute {
            source: Arc::clone(&source),
            resource: resource.source.clone(),
            kind: *kind,
            clients: clients.clone(),
            replaces_others: *replaces_others,
            matching: HttpMatch {
                port: None,
                ..matching.clone()
            },
            action: Arc::clone(&action),
        }));
    }

    if routes.order == Order::MostSpecific {
        let precedence = |entry: &PortRoute| -> Precedence { entry.matching.precedence() };
        entries.sort_by_key(precedence);
    }

    entries
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::{HttpRule, Path, Text, ValueMatch};

    fn rule(path: Path, status: u16) -> HttpRule {
        let matching = HttpMatch {
            path: Some(path),
            ..HttpMatch::default()
        };

        HttpRule {
            name: None,
            matches: vec![matching],
            action: Action::Respond {
                status,
                body: String::new(),
                headers: Default::default(),
            },
        }
    }

    fn resource(order: Order, rules: Vec<HttpRule>, clients: Clients) -> ServiceRoutes {
        let routes = HttpRoutes {
            parents: Vec::new(),
            clients: Clients::All,
            rules,
            order,
            created: String::new(),
        };

        ServiceRoutes {
            source: Source::new("HTTPRoute", "shop/web"),
            routes: routes.into(),
            clients,
            ports: None,
            replaces_others: false,
            kind: RouteKind::VirtualService,
        }
    }

    fn prefix(path: &str) -> Path {
        Path::Text(Text::Prefix(path.to_owned()))
    }

    fn status(routes: &PortRoutes, namespace: &str, path: &str) -> Option<u16> {
        let namespace = namespace.parse().unwrap();
        let client = Client {
            namespace: Some(&namespace),
            labels: &BTreeMap::new(),
        };
        let request = Request {
            path: path.to_owned(),
            ..Request::default()
        };

        routes
            .select(client, &request)
            .map(|route| match *route.action {
                Action::Respond { status, .. } => status,
                _ => 0,
            })
    }

    #[test]
    fn order_within_a_resource_remains_and_rules_of_others_are_not_hidden() {
        let written = resource(
            Order::AsWritten,
            vec![
                rule(prefix("/a"), 201),
                rule(prefix("/a/b"), 202),
                rule(prefix("/"), 203),
            ],
            Clients::All,
        );

        let sorted = resource(
            Order::MostSpecific,
            vec![
                rule(Path::Segments(String::new()), 204),
                rule(Path::Segments("/c".to_owned()), 205),
                rule(Path::Text(Text::Exact("/c/d".to_owned())), 206),
            ],
            Clients::All,
        );

        let routes = PortRoutes::merge(&[written, sorted], NonZeroU16::MIN);

        for (path, expected) in [
            ("/a/b", 201),
            ("/c", 205),
            ("/c/d", 206),
            ("/cd", 203),
            ("/", 203),
        ] {
            assert_eq!(status(&routes, "shop", path), Some(expected), "{path}");
        }
    }

    #[test]
    fn conditions_on_ports_and_clients_are_evaluated_before_requests() {
        let mut of_port = rule(prefix("/"), 201);
        of_port.matches.first_mut().unwrap().port = Some(80);

        let clients = Clients::In(["shop".parse().unwrap()].into());
        let resources = [resource(
            Order::AsWritten,
            vec![of_port, rule(prefix("/"), 202)],
            clients,
        )];

        let merged = |port: u16| PortRoutes::merge(&resources, port.try_into().unwrap());
        assert_eq!(status(&merged(80), "shop", "/"), Some(201));
        assert_eq!(status(&merged(81), "shop", "/"), Some(202));
        assert_eq!(status(&merged(80), "other", "/"), None);
        assert!(!merged(80).are_for_all());
    }

    #[test]
    fn grpc_route_has_precedence_on_its_ports() {
        let http = resource(
            Order::MostSpecific,
            vec![rule(prefix("/a"), 201)],
            Clients::All,
        );

        let grpc = resource(
            Order::MostSpecific,
            vec![rule(prefix("/"), 202)],
            Clients::All,
        );

        let resources = [
            ServiceRoutes {
                kind: RouteKind::Http,
                ..http
            },
            ServiceRoutes {
                kind: RouteKind::Grpc,
                ports: Some([NonZeroU16::MIN].into()),
                ..grpc
            },
        ];

        for (port, expected) in [(1, 202), (2, 201)] {
            let routes = PortRoutes::merge(&resources, port.try_into().unwrap());
            assert_eq!(status(&routes, "shop", "/a"), Some(expected), "port {port}");
        }
    }

    #[test]
    fn values_and_paths_are_compared_as_documented() {
        let text = |text: &str| Text::Exact(text.to_owned());
        for (condition, present, absent) in [
            (ValueMatch::Present, true, false),
            (ValueMatch::Absent, false, true),
            (ValueMatch::Is(text("a")), true, false),
            (ValueMatch::IsNot(text("a")), false, true),
        ] {
            assert_eq!(
                (condition.matches(Some("a")), condition.matches(None)),
                (present, absent)
            );
        }

        let regex = |pattern: &str| Text::Regex(pattern.to_owned().try_into().unwrap());
        assert!(
            regex("a.*|b").matches("ab") && !regex("a|b").matches("ab"),
            "the whole text"
        );

        let segments = Path::Segments("/a".to_owned());
        assert!(segments.matches("/a/b") && segments.matches("/a") && !segments.matches("/ab"));
    }
}
