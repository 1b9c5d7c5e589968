//! `EnvoyFilter`: inserts filters, and merges fields into listeners, the connection manager and
//! routes.

mod cluster;
mod listener;
mod matching;
mod routes;
mod value;

use agent_policy::ClusterDomain;
use agent_policy::envoy_filter::{EnvoyFilter, Operation, Patch, PatchContext, Position};
use serde::Deserialize;
use serde_json::Value;

use self::matching::Match;
use super::selection::{self, TargetRef, selection};
use super::workload_entry::Selector;
use super::{Manifest, resource};
use crate::list::{List, convert_each};
use crate::{Document, FieldPath, Finding, Kind, Resource, Verdict};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    workload_selector: Option<Selector>,
    target_refs: Vec<TargetRef>,
    priority: i32,
    config_patches: List<ConfigPatch, 100>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ConfigPatch {
    apply_to: ApplyTo,
    #[serde(default, rename = "match")]
    matching: Match,
    patch: Change,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(try_from = "String")]
enum ApplyTo {
    Listener,
    ListenerFilter,
    NetworkFilter,
    HttpFilter,
    RouteConfiguration,
    VirtualHost,
    HttpRoute,
    Cluster,
}

impl TryFrom<String> for ApplyTo {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        match name.as_str() {
            "LISTENER" => Ok(Self::Listener),
            "LISTENER_FILTER" => Ok(Self::ListenerFilter),
            "NETWORK_FILTER" => Ok(Self::NetworkFilter),
            "HTTP_FILTER" => Ok(Self::HttpFilter),
            "ROUTE_CONFIGURATION" => Ok(Self::RouteConfiguration),
            "VIRTUAL_HOST" => Ok(Self::VirtualHost),
            "HTTP_ROUTE" => Ok(Self::HttpRoute),
            "CLUSTER" => Ok(Self::Cluster),
            _ => Err(
                "is not supported: use a patch of filters, a VirtualService or a DestinationRule",
            ),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Change {
    operation: String,
    value: Value,
}

impl ConfigPatch {
    /// Errors have a field below that of the patch.
    fn into_patch(self, cluster_domain: &ClusterDomain) -> Result<Patch, Finding> {
        let Self {
            apply_to,
            matching,
            patch: Change { operation, value },
        } = self;

        if !matching.includes_this_version() {
            return Ok(Patch {
                context: matching.context,
                port: None,
                sni: None,
                proxy: None,
                operation: Operation::OtherVersion,
                clusters: Vec::new(),
            });
        }

        let position = position(&operation, matching.anchor(apply_to));
        let invalid = |message: String| error(&["patch", "value"], &message);
        let clusters = value::clusters(&value, cluster_domain).map_err(invalid)?;
        let context = matching.context;
        let mut port = matching.port();

        let operation = match (apply_to, position, operation.as_str()) {
            (ApplyTo::HttpFilter, Some(at), _) => {
                value::filter(value).map(|it| Operation::InsertHttpFilter(at, it))
            }
            (ApplyTo::NetworkFilter, Some(at), _) => {
                value::filter(value).map(|it| Operation::InsertNetworkFilter(at, it))
            }
            (ApplyTo::ListenerFilter, Some(at), _) => {
                value::filter(value).map(|it| Operation::InsertListenerFilter(at, it))
            }
            (ApplyTo::NetworkFilter, _, "MERGE") => value::proxy(value).map(Operation::Merge),
            (ApplyTo::Listener, _, "MERGE") => listener::read(value, context),
            (
                ApplyTo::RouteConfiguration | ApplyTo::VirtualHost | ApplyTo::HttpRoute,
                _,
                "MERGE",
            ) => {
                let mut routes = matching
                    .route_configuration
                    .routes(context)
                    .map_err(|message| error(&["match"], message))?;
                port = if context == PatchContext::SidecarInbound {
                    routes.port.take()
                } else {
                    None
                };
                routes::fields(value, apply_to, context)
                    .map(|it| Operation::MergeRoutes(routes, it))
            }
            (ApplyTo::Cluster, _, "ADD") => cluster::read(value).map(Operation::AddCluster),
            _ => {
                let message = "is not supported here: insert a filter, or use a VirtualService or a DestinationRule";
                return Err(error(&["patch", "operation"], message));
            }
        };

        let operation = operation.map_err(invalid)?;
        if port.is_some() {
            check_port_match(context, &operation)?;
        }

        Ok(Patch {
            context,
            port,
            sni: matching.sni(),
            proxy: matching.anchor(ApplyTo::NetworkFilter),
            operation,
            clusters,
        })
    }
}

/// Where an operation inserts a filter. `None` if it inserts none.
fn position(operation: &str, anchor: Option<String>) -> Option<Position> {
    match operation {
        "INSERT_FIRST" => Some(Position::First),
        "INSERT_BEFORE" => Some(anchor.map_or(Position::First, Position::Before)),
        "INSERT_AFTER" => Some(anchor.map_or(Position::Last, Position::After)),
        "ADD" => Some(Position::Last),
        _ => None,
    }
}

fn check_port_match(context: PatchContext, operation: &Operation) -> Result<(), Finding> {
    let is_for_sidecars = matches!(
        context,
        PatchContext::SidecarInbound | PatchContext::SidecarOutbound
    );

    let is_for_listener = matches!(
        operation,
        Operation::InsertListenerFilter(..) | Operation::MergeListener(..)
    );
    if is_for_sidecars && is_for_listener {
        return Err(error(
            &["match", "listener"],
            "a port is not supported here, because a sidecar has one listener for all ports",
        ));
    }

    Ok(())
}

fn error(field: &[&str], message: &str) -> Finding {
    Finding::new(FieldPath::of(field), message)
}

fn read(document: &Document<'_>) -> Result<EnvoyFilter, Finding> {
    let Manifest::<Spec> { metadata, spec } = document.parse()?;

    let selector = spec
        .workload_selector
        .map(|Selector { labels }| selection::Selector {
            match_labels: labels,
        });

    Ok(EnvoyFilter {
        selection: selection(selector, None, spec.target_refs)?,
        priority: spec.priority,
        created: metadata.creation_timestamp.unwrap_or_default(),
        patches: convert_each(&["spec", "configPatches"], spec.config_patches.0, |patch| {
            patch.into_patch(document.cluster_domain()).map(Into::into)
        })?,
    })
}

impl Kind for EnvoyFilter {
    const RESOURCE: Resource = Resource {
        versions: &["v1alpha3"],
        ..resource("EnvoyFilter", "EnvoyFilters")
    };

    /// Istio accepts far more, so no finding is an error.
    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        read(document).map_err(|finding| Finding {
            verdict: Verdict::Unsupported,
            ..finding
        })
    }
}
