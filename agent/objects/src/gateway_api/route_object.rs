//! What the status of a route depends on. Unlike its rules, this is also known of invalid routes.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use agent_policy::{Destination, Parent};
use federation_model::Namespace;
use serde::Deserialize;
use serde_json::Value;

use super::parents::{ParentRef, backend};
use super::{GATEWAY_CONTROLLER, GrpcRoute, HttpRoute, TcpRoute, TlsRoute, UdpRoute};
use crate::list::List;
use crate::{Document, FieldPath, Finding, Kind, Resource, checks};

/// `controllerName` of the agent's entries in `status.parents` for services.
pub const ROUTE_CONTROLLER: &str = "isthmus.dev/mesh";

/// A route in the API server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteObject {
    /// `metadata.generation`.
    pub generation: i64,
    /// Why its rules cannot be used.
    pub problem: Option<String>,
    /// The entries of `spec.parentRefs` that are services, as written, with the service if the
    /// entry is valid.
    pub parents: Vec<(ParentRef, Option<Parent>)>,
    /// The entries that are Gateways or ListenerSets, as written. They can belong to other
    /// controllers.
    pub gateways: Vec<ParentRef>,
    /// The services that get requests or copies of them, or the first reference to an unsupported
    /// kind.
    pub backends: Result<BTreeSet<Destination>, String>,
    /// The agent's entries in `status.parents`.
    pub status: Vec<Value>,
}

#[derive(Deserialize)]
struct Manifest {
    metadata: Metadata,
    spec: Spec,
    #[serde(default)]
    status: Status,
}

#[derive(Deserialize)]
struct Metadata {
    #[serde(default)]
    generation: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    #[serde(default)]
    parent_refs: List<ParentRef, 32>,
    #[serde(default)]
    rules: List<Rule, 16>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    parents: List<Value, 32>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    backend_refs: List<Reference, 16>,
    filters: List<Filter, 16>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Filter {
    request_mirror: Option<Mirror>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mirror {
    backend_ref: Reference,
}

#[derive(Deserialize)]
struct Reference {
    group: Option<String>,
    kind: Option<String>,
    namespace: Option<Namespace>,
    name: String,
    port: Option<NonZeroU16>,
}

impl RouteObject {
    /// Reads an object of the kind `resource`. `problem` is the result of decoding it. `None` if it
    /// is no route, or has neither services or Gateways as parents nor entries of the agent in its
    /// status.
    pub fn read(
        resource: &Resource,
        document: &Document<'_>,
        problem: Option<&Finding>,
    ) -> Option<Self> {
        let is_for_services = [HttpRoute::RESOURCE, GrpcRoute::RESOURCE].contains(resource);
        if !is_for_services
            && ![TlsRoute::RESOURCE, TcpRoute::RESOURCE, UdpRoute::RESOURCE].contains(resource)
        {
            return None;
        }

        let Manifest {
            metadata,
            spec,
            status,
        } = document.parse().ok()?;

        let own = document.namespace().ok()?;
        let parent = |parent: ParentRef| match parent.service(&own, &FieldPath::default()) {
            Ok(None) => None,
            service => Some((parent, service.ok().flatten())),
        };

        let (gateways, others): (Vec<_>, Vec<_>) = spec
            .parent_refs
            .0
            .into_iter()
            .partition(ParentRef::is_gateway);

        let parents: Vec<_> = if is_for_services {
            others.into_iter().filter_map(parent).collect()
        } else {
            Vec::new()
        };

        let status: Vec<_> = status.parents.0.into_iter().filter(Self::is_own).collect();
        if parents.is_empty() && gateways.is_empty() && status.is_empty() {
            return None;
        }

        let references = spec.rules.0.into_iter().flat_map(
            |Rule {
                 backend_refs,
                 filters,
             }| {
                let mirrors = filters
                    .0
                    .into_iter()
                    .filter_map(|filter| Some(filter.request_mirror?.backend_ref));
                backend_refs.0.into_iter().chain(mirrors)
            },
        );

        Some(Self {
            generation: metadata.generation,
            problem: problem.map(ToString::to_string),
            parents,
            gateways,
            backends: references
                .filter_map(|reference| reference.destination(&own).transpose())
                .collect(),
            status,
        })
    }

    /// Whether the agent wrote this entry of `status.parents`.
    pub fn is_own(entry: &Value) -> bool {
        let name = entry.get("controllerName");
        name.is_some_and(|name| name == ROUTE_CONTROLLER || name == GATEWAY_CONTROLLER)
    }
}

impl Reference {
    /// `None` if no service can have this name. Decoding the rules reports that.
    fn destination(self, own: &Namespace) -> Result<Option<Destination>, String> {
        let group = self.group.unwrap_or_default();
        let kind = self.kind.as_deref().unwrap_or("Service");
        let Ok(name) = backend(&group, kind, &self.name) else {
            return Ok(None);
        };

        let Some(name) = name else {
            let group = checks::short(&group);
            let kind = checks::short(kind);
            return Err(format!("kind {kind:?} of group {group:?} is not supported"));
        };

        let service = name.in_namespace(self.namespace.unwrap_or_else(|| own.clone()));
        Ok(Some(Destination {
            service,
            port: self.port,
            subset: None,
            route_namespace: Some(own.clone()),
        }))
    }
}
