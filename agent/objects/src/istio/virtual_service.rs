//! `VirtualService`: routes for requests and connections to services and gateways.

use std::num::NonZeroU16;
use std::sync::Arc;

use agent_policy::{
    ClientMatch, ClusterDomain, Destination, Hostname, HttpRoutes, HttpRule, Order, Parent, TcpRule,
};
use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use super::host::{ExportTo, Host};
use super::http_route::HttpRoute;
use super::places::{GatewayRef, place};
use super::rules::Rules;
use super::tcp_route::TcpRoute;
use super::tls_route::TlsRoute;
use super::{Manifest, resource};
use crate::list::List;
use crate::sharing::shared_spec;
use crate::{Document, FieldPath, Finding, Kind, ObjectKey, Resource};

/// Maximum number of rules.
const MAX_RULES: usize = 1_000;
/// Maximum number of hosts.
const MAX_HOSTS: usize = 1_000;
/// Maximum number of gateways.
const MAX_GATEWAYS: usize = 100;

/// What a valid VirtualService says to sidecars, or [at a gateway](Self::at). Without hosts, other
/// ones can delegate to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VirtualService {
    /// Its rules.
    pub routes: HttpRoutes,
    /// The position in `spec.http` of each rule. Rules for other places are left out.
    pub positions: Vec<usize>,
    /// Rules for TLS connections.
    #[serde(default)]
    pub tls: Vec<TlsRule>,
    /// Rules for TCP connections.
    #[serde(default)]
    pub tcp: Vec<TcpRule>,
    /// Requests that follow the rules of other VirtualServices.
    #[serde(default)]
    pub delegations: Vec<Delegation>,
    /// What it says to gateways.
    #[serde(default)]
    pub for_gateways: Option<Box<ForGateways>>,
    /// Its `spec` as JSON, if it also applies in other clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<Arc<str>>,
}

/// The part of a VirtualService for gateways.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForGateways {
    /// The gateways that it names; none if others delegate to it.
    pub names: Vec<ObjectKey>,
    /// The hosts that clients request.
    pub hosts: Vec<Hostname>,
    rules: Rules,
}

/// Forwards TLS connections without terminating TLS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsRule {
    /// The names that clients send (SNI).
    pub hosts: Vec<Hostname>,
    /// The port; `None`: all.
    pub port: Option<NonZeroU16>,
    /// Where the connections go, with weights.
    pub to: Vec<(Destination, u32)>,
    /// The clients whose connections it applies to.
    #[serde(default, skip_serializing_if = "ClientMatch::is_any")]
    pub client: ClientMatch,
}

/// A rule whose requests follow the rules of another VirtualService.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegation {
    /// Its position in `spec.http`.
    pub position: usize,
    /// The other VirtualService. It must not have hosts.
    pub to: ObjectKey,
    /// The conditions, and settings for the rules that have none. It has no destinations.
    pub rule: HttpRule,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    hosts: List<String, MAX_HOSTS>,
    gateways: List<String, MAX_GATEWAYS>,
    http: List<HttpRoute, MAX_RULES>,
    tls: List<TlsRoute, MAX_RULES>,
    tcp: List<TcpRoute, MAX_RULES>,
    export_to: ExportTo,
}

impl Kind for VirtualService {
    const RESOURCE: Resource = resource("VirtualService", "VirtualServices");

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest::<Spec> { metadata, spec } = document.parse()?;
        let namespace = document.namespace()?;
        let places: Vec<GatewayRef> = spec
            .gateways
            .0
            .iter()
            .map(|name| place(name, &namespace))
            .collect();

        let is_for_sidecars = places.is_empty() || places.contains(&None);
        let names: Vec<ObjectKey> = places.into_iter().flatten().collect();
        let hosts = spec.hosts.0;
        let is_delegate = names.is_empty() && hosts.is_empty();

        let parents = if is_for_sidecars {
            parents(
                &hosts,
                !names.is_empty(),
                &namespace,
                document.cluster_domain(),
            )?
        } else {
            Vec::new()
        };

        let rules = Rules::new(
            spec.http.0,
            spec.tls.0,
            spec.tcp.0,
            &namespace,
            document.cluster_domain(),
        )?;
        let routes = HttpRoutes {
            parents,
            clients: spec.export_to.into_clients(&namespace),
            rules: Vec::new(),
            order: Order::AsWritten,
            created: metadata.creation_timestamp.unwrap_or_default(),
        };

        let no_rules = Rules::default();
        let mut service = if is_for_sidecars { &rules } else { &no_rules }.at(&None, routes);
        service.shared = shared_spec(document)?;

        if !names.is_empty() || is_delegate {
            let hosts = hostnames(hosts, is_delegate)?;
            let is_allowed = |name: &Hostname| hosts.iter().any(|host| host.covers(name));
            if let Some((field, _)) = rules.sni_hosts().find(|(_, name)| !is_allowed(name)) {
                return Err(Finding::new(field, "is not within spec.hosts"));
            }

            service.for_gateways = Some(Box::new(ForGateways {
                names,
                hosts,
                rules,
            }));
        } else if service.routes.rules.is_empty()
            && service.tcp.is_empty()
            && service.tls.is_empty()
            && service.delegations.is_empty()
        {
            let message = "applies only to gateways that spec.gateways does not name";
            return Err(Finding::unused(FieldPath::of(&["spec", "http"]), message));
        }

        Ok(service)
    }
}

impl VirtualService {
    /// What it says at a gateway. `None` if it is not for the gateway.
    pub fn at(&self, gateway: &ObjectKey) -> Option<Self> {
        let ForGateways { names, rules, .. } = self.for_gateways.as_deref()?;
        let HttpRoutes {
            clients,
            order,
            created,
            ..
        } = &self.routes;
        let applies = names.is_empty() || names.contains(gateway);
        if !applies {
            return None;
        }

        let clients = clients.clone();
        let order = *order;
        let created = created.clone();
        let routes = HttpRoutes {
            parents: Vec::new(),
            rules: Vec::new(),
            clients,
            order,
            created,
        };
        Some(rules.at(&Some(gateway.clone()), routes))
    }

    /// Removes the rules that delegate to a resource, for sidecars and for gateways.
    pub fn remove_delegate(&mut self, delegate: &ObjectKey) {
        self.delegations
            .retain(|delegation| delegation.to != *delegate);
        if let Some(for_gateways) = &mut self.for_gateways {
            for_gateways.rules.remove_delegate(delegate);
        }
    }

    /// All destinations and mirrors, for sidecars and for gateways.
    pub fn destinations(&self) -> impl Iterator<Item = &Destination> {
        let rules = self
            .routes
            .rules
            .iter()
            .chain(self.delegations.iter().map(|one| &one.rule));

        let tls = self.tls.iter().flat_map(|rule| &rule.to);
        let streams = tls
            .chain(self.tcp.iter().flat_map(|rule| &rule.to))
            .map(|(to, _)| to);
        let at_gateways = self
            .for_gateways
            .iter()
            .flat_map(|own| own.rules.destinations());

        rules
            .flat_map(|rule| rule.action.destinations())
            .chain(streams)
            .chain(at_gateways)
    }

    /// The same as [`Self::destinations`], to change them.
    pub fn destinations_mut(&mut self) -> impl Iterator<Item = &mut Destination> {
        let rules = self
            .routes
            .rules
            .iter_mut()
            .chain(self.delegations.iter_mut().map(|one| &mut one.rule));

        let tls = self.tls.iter_mut().flat_map(|rule| &mut rule.to);
        let streams = tls
            .chain(self.tcp.iter_mut().flat_map(|rule| &mut rule.to))
            .map(|(to, _)| to);
        let at_gateways = self
            .for_gateways
            .iter_mut()
            .flat_map(|own| own.rules.destinations_mut());

        rules
            .flat_map(|rule| rule.action.destinations_mut())
            .chain(streams)
            .chain(at_gateways)
    }

    /// Whether others can delegate to it.
    pub fn is_delegate(&self) -> bool {
        self.routes.parents.is_empty()
            && self
                .for_gateways
                .as_ref()
                .is_none_or(|own| own.hosts.is_empty())
    }
}

/// The services that the rules apply to; none if other resources delegate to this one. If the
/// resource is also for gateways, the hosts that sidecars cannot have, such as `*`, are for them.
fn parents(
    hosts: &[String],
    has_gateways: bool,
    namespace: &Namespace,
    cluster_domain: &ClusterDomain,
) -> Result<Vec<Parent>, Finding> {
    let parent = |(index, host): (usize, &String)| match Host::of_routes(host, cluster_domain) {
        Ok(host) => Some(Ok(Parent {
            service: host.into_service(namespace),
            port: None,
        })),
        Err(_) if has_gateways => None,
        Err(message) => Some(Err(Finding::new(
            FieldPath::of(&["spec", "hosts"]).index(index),
            message,
        ))),
    };

    hosts.iter().enumerate().filter_map(parent).collect()
}

/// The hosts that clients of gateways request.
fn hostnames(hosts: Vec<String>, is_delegate: bool) -> Result<Vec<Hostname>, Finding> {
    let field = FieldPath::of(&["spec", "hosts"]);
    if hosts.is_empty() && !is_delegate {
        return Err(Finding::new(field, "is missing or empty"));
    }

    let hostname = |(index, host): (usize, String)| {
        Hostname::try_from(host)
            .map_err(|error| Finding::new(field.clone().index(index), error.to_string()))
    };
    hosts.into_iter().enumerate().map(hostname).collect()
}
