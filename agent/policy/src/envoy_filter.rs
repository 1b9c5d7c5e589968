//! Changes of Envoy's configuration that users write in Envoy's own API.

use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use federation_model::Namespace;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{ByNamespace, Destination, Keepalive, PolicyTarget, RootNamespaces, Selection, Truth};

/// What `proxyVersion` is compared with: the release of Istio that has the same Envoy.
pub const ISTIO_VERSION: &str = "1.32.0";

/// An `EnvoyFilter` resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnvoyFilter {
    /// What it applies to.
    pub selection: Selection,
    /// Lower ones are applied first.
    pub priority: i32,
    /// Its creation time. Of those with the same priority, older ones are applied first.
    pub created: String,
    /// In the order of `spec.configPatches`.
    pub patches: Vec<Arc<Patch>>,
}

/// One change, and the filter chains that it is for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Patch {
    /// The kind of listener.
    pub context: PatchContext,
    /// The destination port of connections.
    pub port: Option<NonZeroU16>,
    /// The host of a gateway's server.
    pub sni: Option<String>,
    /// The name of a network filter that the chain must have.
    pub proxy: Option<String>,
    /// What it changes.
    pub operation: Operation,
    /// The services that it names in Istio's format for clusters, with these names.
    pub clusters: Vec<(String, Destination)>,
}

/// A kind of listener.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum PatchContext {
    /// All.
    #[default]
    Any,
    /// For connections to the application.
    SidecarInbound,
    /// For connections of the application.
    SidecarOutbound,
    /// Those of ingress and egress gateways.
    Gateway,
}

/// What a [`Patch`] does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Adds a listener filter, unless one of its type exists.
    InsertListenerFilter(Position, Extension),
    /// Adds a network filter.
    InsertNetworkFilter(Position, Extension),
    /// Adds an HTTP filter.
    InsertHttpFilter(Position, Extension),
    /// Merges fields into the connection manager or the TCP proxy.
    Merge(Extension),
    /// Merges fields into virtual hosts or routes.
    MergeRoutes(RouteMatch, RouteFields),
    /// Adds a cluster that a filter can name.
    AddCluster(Cluster),
    /// Changes the settings of a listener, and can add a first listener filter.
    MergeListener(ListenerSettings, Option<Extension>),
    /// Nothing, because its `proxyVersion` does not match [`ISTIO_VERSION`].
    OtherVersion,
}

/// Fields of a listener. `None` keeps a value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenerSettings {
    /// The buffer of each connection.
    pub buffer_limit_bytes: Option<u32>,
    /// How long listener filters wait for data.
    pub filters_timeout: Option<Duration>,
    /// Whether a connection continues after that time.
    pub continues_after_timeout: bool,
    /// TCP keepalive.
    pub keepalive: Option<Keepalive>,
    /// Whether all worker threads get the same number of connections.
    pub has_exact_balance: bool,
}

/// Some routes of a gateway. A sidecar has one inbound route for all requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteMatch {
    /// The virtual host.
    pub host: Option<String>,
    /// The port of the server, or its target port.
    pub port: Option<NonZeroU16>,
    /// The name of the rule.
    pub rule: Option<String>,
}

/// The headers that routes change, and what they tell to inserted filters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteFields {
    /// Whether the virtual host gets the fields, instead of its routes.
    pub is_for_host: bool,
    /// Whether the route configuration gets them, instead of its virtual hosts and routes. It has
    /// no rate limits.
    #[serde(default)]
    pub is_for_configuration: bool,
    /// Changes of requests.
    #[serde(default)]
    pub request: HeaderPatch,
    /// Changes of responses.
    #[serde(default)]
    pub response: HeaderPatch,
    /// Envoy's `RateLimit` messages.
    pub rate_limits: Vec<Value>,
    /// The entries of `typed_per_filter_config`.
    pub filters: Vec<Extension>,
}

/// Changes of headers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeaderPatch {
    /// Names, and values in Envoy's format syntax.
    pub add: Vec<(String, String, AppendAction)>,
    /// Names.
    pub remove: Vec<String>,
}

/// Envoy's `HeaderAppendAction`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum AppendAction {
    /// Keeps the existing values.
    #[default]
    AppendIfExistsOrAdd,
    /// Changes no existing header.
    AddIfAbsent,
    /// Replaces the existing values.
    OverwriteIfExistsOrAdd,
    /// Adds no header.
    OverwriteIfExists,
}

/// A server that Envoy finds by DNS and connects to in plaintext.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Its name in the configuration of filters.
    pub name: String,
    /// A host name or an address.
    pub host: String,
    pub port: NonZeroU16,
    /// Whether it gets HTTP/2 instead of HTTP/1.1.
    pub is_http2: bool,
    /// Envoy's default is 5 s.
    pub connect_timeout: Option<Duration>,
}

/// A place in a list of filters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    /// At the beginning.
    First,
    /// At the end, but before a router or proxy.
    Last,
    /// Before the filter with this name.
    Before(String),
    /// After it.
    After(String),
}

/// The configuration of a filter. Only Envoy knows its schema.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extension {
    pub name: String,
    /// The type of `config`.
    pub type_url: String,
    /// A JSON object.
    pub config: Value,
}

/// The EnvoyFilters of the namespaces that may have some.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EnvoyFilters {
    /// The namespaces whose resources apply to all namespaces.
    pub root: RootNamespaces,
    pub resources: ByNamespace<EnvoyFilter>,
}

impl EnvoyFilters {
    /// The patches for a workload in the order of their application, each with a name such as
    /// `shop/headers[0]`.
    pub fn patches(
        &self,
        namespace: &Namespace,
        workload: PolicyTarget<'_>,
    ) -> Vec<(String, Arc<Patch>)> {
        let in_scope = self
            .root
            .with(namespace)
            .filter_map(|namespace| self.resources.get_key_value(namespace));

        let all = in_scope.flat_map(|(namespace, named)| {
            named
                .iter()
                .map(move |(name, filter)| (namespace, name, filter))
        });

        let mut selected: Vec<_> = all
            .filter(|(.., filter)| filter.selection.includes(workload) == Truth::True)
            .collect();

        selected.sort_by_key(|(namespace, _, filter)| {
            (
                filter.priority,
                !self.root.contains(namespace),
                &filter.created,
            )
        });

        let named = selected.into_iter().flat_map(|(namespace, name, filter)| {
            let patches = filter.patches.iter().cloned().enumerate();
            patches.map(move |(index, patch)| (format!("{namespace}/{name}[{index}]"), patch))
        });
        named
            .filter(|(_, patch)| patch.operation != Operation::OtherVersion)
            .collect()
    }
}
