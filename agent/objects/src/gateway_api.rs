//! The Gateway API: Gateways, and routes for them and for requests to services (GAMMA).
//!
//! Types in `fields` validate single values, so that serde reports the field of an error. Reading
//! order: `parents` → `matches` and `grpc_matches` → `filters` → `backends` → `rules` →
//! `stream_route`; `route_object` for the status. `listener` → `gateway` → the other kinds.

pub mod backend_tls_policy;
mod backends;
mod cors;
mod fields;
mod filters;
pub mod gateway;
mod gateway_class;
mod grpc_matches;
pub mod listener;
mod listener_set;
mod matches;
mod parents;
mod paths;
mod reference_grant;
mod route_object;
mod rules;
mod stream_route;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use agent_policy::{Hostname, HttpRoutes, HttpRule, Order};
use federation_model::Namespace;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::list::List;
use crate::sharing::shared_spec;
use crate::{Document, FieldPath, Finding, Kind, Resource, Verdict};
pub use backend_tls_policy::BackendTlsPolicy;
pub use gateway::Gateway;
pub use gateway_class::{GATEWAY_CONTROLLER, GatewayClass};
pub use listener_set::ListenerSet;
pub use parents::ParentRef;
pub use reference_grant::ReferenceGrant;
pub use route_object::{ROUTE_CONTROLLER, RouteObject};
pub use stream_route::{StreamRoute, TcpRoute, TlsRoute, UdpRoute};

const GROUP: &str = "gateway.networking.k8s.io";
/// Maximum number of matches of all rules together.
const MAX_MATCHES: usize = 128;

/// A valid HTTPRoute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpRoute {
    /// Its rules, and the services that follow them.
    pub routes: HttpRoutes,
    /// The Gateways and ListenerSets, as written.
    #[serde(default)]
    pub gateways: Vec<ParentRef>,
    /// The parents that are ServiceEntries.
    #[serde(default)]
    pub service_entries: Vec<ParentRef>,
    /// The hosts that clients of Gateways request; empty: all.
    #[serde(default)]
    pub hostnames: Vec<Hostname>,
    /// Its `spec` as JSON, if it also applies in other clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<Arc<str>>,
}

/// A valid GRPCRoute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrpcRoute {
    /// Its rules, and the services that follow them.
    pub routes: HttpRoutes,
    /// The Gateways and ListenerSets, as written.
    #[serde(default)]
    pub gateways: Vec<ParentRef>,
    /// The parents that are ServiceEntries.
    #[serde(default)]
    pub service_entries: Vec<ParentRef>,
    /// The hosts that clients of Gateways request; empty: all.
    #[serde(default)]
    pub hostnames: Vec<Hostname>,
    /// Its `spec` as JSON, if it also applies in other clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<Arc<str>>,
}

#[derive(Deserialize)]
#[serde(bound = "R: DeserializeOwned")]
struct Manifest<R> {
    metadata: Metadata,
    spec: Spec<R>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    creation_timestamp: Option<String>,
}

#[derive(Deserialize)]
#[serde(bound = "R: DeserializeOwned")]
struct Spec<R> {
    #[serde(default)]
    hostnames: List<Hostname, 16>,
    #[serde(default)]
    rules: List<R, 16>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Parents {
    #[serde(default)]
    parent_refs: List<ParentRef, 32>,
}

/// A rule of either kind of route.
trait Rule: DeserializeOwned {
    /// The rules of a route that has none.
    fn defaults() -> Vec<Self>;

    /// Backends without a namespace are in `namespace`. Errors describe the rule.
    fn translate(self, namespace: &Namespace) -> Result<HttpRule, String>;
}

fn decode<R: Rule>(document: &Document<'_>) -> Result<HttpRoute, Finding> {
    document.only_fields(
        &["spec"],
        &["hostnames", "parentRefs", "rules", "useDefaultGateways"],
    )?;
    let namespace = document.namespace()?;

    // Parents come first, because routes of other parents can have rules that only these
    // understand.
    let Parents { parent_refs } = document.spec()?;
    let (parents, clients) = parents::services(&parent_refs.0, &namespace)?;

    let service_entries: Vec<_> = parent_refs
        .0
        .iter()
        .filter(|parent| parent.is_service_entry())
        .cloned()
        .collect();

    let gateways: Vec<_> = parent_refs
        .0
        .into_iter()
        .filter(ParentRef::is_gateway)
        .collect();
    if parents.is_empty() && gateways.is_empty() && service_entries.is_empty() {
        let message = "has no Gateway, ListenerSet, Service, ServiceImport or ServiceEntry";
        return Err(Finding::unused(
            FieldPath::of(&["spec", "parentRefs"]),
            message,
        ));
    }

    let verdict = if parents.is_empty() {
        Verdict::Unsupported
    } else {
        Verdict::Invalid
    };

    let (hostnames, rules, created) = decode_rules::<R>(document, &namespace)
        .map_err(|finding| Finding { verdict, ..finding })?;
    let routes = HttpRoutes {
        parents,
        clients,
        rules,
        order: Order::MostSpecific,
        created,
    };

    Ok(HttpRoute {
        routes,
        gateways,
        service_entries,
        hostnames,
        shared: shared_spec(document)?,
    })
}

/// The hostnames, the rules, and when the route was created.
fn decode_rules<R: Rule>(
    document: &Document<'_>,
    namespace: &Namespace,
) -> Result<(Vec<Hostname>, Vec<HttpRule>, String), Finding> {
    let Manifest::<R> { metadata, spec } = document.parse()?;
    let field = FieldPath::of(&["spec", "rules"]);

    let rules = if spec.rules.0.is_empty() {
        R::defaults()
    } else {
        spec.rules.0
    };

    let translate = |(index, rule): (usize, R)| {
        rule.translate(namespace)
            .map_err(|message| Finding::new(field.clone().index(index), message))
    };

    let rules = rules
        .into_iter()
        .enumerate()
        .map(translate)
        .collect::<Result<Vec<_>, _>>()?;

    let matches: usize = rules.iter().map(|rule| rule.matches.len()).sum();
    if matches > MAX_MATCHES {
        return Err(Finding::new(
            field,
            format!("has {matches} matches, at most {MAX_MATCHES} are allowed"),
        ));
    }

    Ok((
        spec.hostnames.0,
        rules,
        metadata.creation_timestamp.unwrap_or_default(),
    ))
}

const fn resource(
    kind: &'static str,
    plural: &'static str,
    versions: &'static [&'static str],
) -> Resource {
    Resource::namespaced(GROUP, versions, kind, plural)
}

impl Kind for HttpRoute {
    const RESOURCE: Resource = resource("HTTPRoute", "HTTPRoutes", &["v1", "v1beta1"]);

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        decode::<rules::HttpRouteRule>(document)
    }
}

impl Kind for GrpcRoute {
    const RESOURCE: Resource = resource("GRPCRoute", "GRPCRoutes", &["v1"]);

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let HttpRoute {
            routes,
            gateways,
            service_entries,
            hostnames,
            shared,
        } = decode::<rules::GrpcRouteRule>(document)?;

        Ok(Self {
            routes,
            gateways,
            service_entries,
            hostnames,
            shared,
        })
    }
}
