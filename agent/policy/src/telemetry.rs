//! What proxies report: metrics, access logs and traces.
//!
//! Reading order: [`Telemetry`], which is one resource → [`Providers`] → [`Telemetries`], which
//! selects and merges the resources of a workload → [`Signals`].

mod merge;
mod providers;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::Namespace;
use serde::{Deserialize, Serialize};

pub use self::merge::{AccessLog, Signals, Tracing};
pub use self::providers::{
    Collector, CollectorProtocol, DefaultProviders, LogFormat, PROMETHEUS, Provider, Providers,
};
use crate::{ByNamespace, PolicyTarget, RootNamespaces, Selection, Share, Truth};

/// A `Telemetry` resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Telemetry {
    /// What it applies to.
    pub selection: Selection,
    /// Its creation time. The oldest resource of each level applies.
    pub created: String,
    /// Its rules for metrics.
    pub metrics: Vec<MetricsRule>,
    /// Its rules for access logs.
    pub access_logging: Vec<AccessLogRule>,
    /// Its rules for traces.
    pub tracing: Vec<TracingRule>,
}

/// The role of a workload in a connection. An ingress gateway is always a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Mode {
    /// Outbound traffic.
    Client,
    /// Inbound traffic.
    Server,
}

/// One of Istio's standard metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Metric {
    /// `istio_requests_total`.
    RequestCount,
    /// `istio_request_duration_milliseconds`.
    RequestDuration,
    /// `istio_request_bytes`.
    RequestSize,
    /// `istio_response_bytes`.
    ResponseSize,
    /// `istio_tcp_connections_opened_total`.
    TcpOpenedConnections,
    /// `istio_tcp_connections_closed_total`.
    TcpClosedConnections,
    /// `istio_tcp_sent_bytes_total`.
    TcpSentBytes,
    /// `istio_tcp_received_bytes_total`.
    TcpReceivedBytes,
}

impl Metric {
    /// All of them.
    pub const ALL: [Self; 8] = [
        Self::RequestCount,
        Self::RequestDuration,
        Self::RequestSize,
        Self::ResponseSize,
        Self::TcpOpenedConnections,
        Self::TcpClosedConnections,
        Self::TcpSentBytes,
        Self::TcpReceivedBytes,
    ];
}

/// Labels by name: the CEL expression for the value, or `None` to remove the label.
pub type TagOverrides = BTreeMap<String, Option<String>>;

/// An entry of `spec.metrics`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetricsRule {
    /// Empty: the inherited ones.
    pub providers: Vec<String>,
    /// They apply in order.
    pub overrides: Vec<MetricsOverride>,
}

/// A change of metrics.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetricsOverride {
    /// `None`: both.
    pub mode: Option<Mode>,
    /// `None`: all.
    pub metric: Option<Metric>,
    /// `None`: inherited.
    pub disabled: Option<bool>,
    /// They are added to the inherited ones.
    pub tags: TagOverrides,
}

/// An entry of `spec.accessLogging`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessLogRule {
    /// `None`: both.
    pub mode: Option<Mode>,
    /// Empty: the inherited ones.
    pub providers: Vec<String>,
    /// Whether these providers get no entries.
    pub disabled: bool,
    /// The CEL expression that selects requests and connections.
    pub filter: Option<String>,
}

/// An entry of `spec.tracing`. `None` inherits a value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TracingRule {
    /// `None`: both.
    pub mode: Option<Mode>,
    /// Where spans go.
    pub provider: Option<String>,
    /// The share of requests without a sampling decision that are traced.
    pub sampling: Option<Share>,
    /// Whether the proxy creates no spans.
    pub disabled: Option<bool>,
    /// They replace the inherited ones.
    pub tags: Option<BTreeMap<String, SpanTag>>,
}

/// The value of a tag of spans.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SpanTag {
    /// This text.
    Literal(String),
    /// An environment variable of the proxy, and its default.
    Environment(String, String),
    /// A request header, and its default.
    Header(String, String),
}

/// All resources and providers of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Telemetries {
    /// The namespaces whose resources without a selector apply to all namespaces.
    pub root: RootNamespaces,
    pub resources: ByNamespace<Telemetry>,
    /// What they can name.
    pub providers: Arc<Providers>,
}

impl Telemetry {
    /// Whether it applies to its whole namespace.
    pub fn has_no_selector(&self) -> bool {
        self.selection.labels().is_some_and(BTreeMap::is_empty)
    }
}

impl Telemetries {
    /// What the proxy of a workload reports. At most three resources apply: that of the mesh, of
    /// the namespace, and of the workload.
    pub fn signals(
        &self,
        namespace: &Namespace,
        workload: PolicyTarget<'_>,
        mode: Mode,
    ) -> Signals {
        let selects = |resource: &Telemetry| {
            !resource.has_no_selector() && resource.selection.includes(workload) == Truth::True
        };

        let levels = [
            self.root
                .iter()
                .find_map(|root| self.oldest(root, Telemetry::has_no_selector)),
            self.oldest(namespace, Telemetry::has_no_selector),
            self.oldest(namespace, selects),
        ];

        Signals::new(
            &levels.into_iter().flatten().collect::<Vec<_>>(),
            &self.providers,
            mode,
        )
    }

    fn oldest(
        &self,
        namespace: &Namespace,
        applies: impl Fn(&Telemetry) -> bool,
    ) -> Option<&Telemetry> {
        let resources = self
            .resources
            .get(namespace.as_str())?
            .values()
            .map(AsRef::as_ref);
        resources
            .filter(|resource| applies(resource))
            .min_by_key(|resource| &resource.created)
    }
}
