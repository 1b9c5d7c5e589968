//! Where metrics, access logs and traces go.

use std::collections::BTreeMap;

use agent_data_plane::ServicePortId;
use serde::{Deserialize, Serialize};

/// The only provider of metrics.
pub const PROMETHEUS: &str = "prometheus";

/// The providers of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Providers {
    /// Those of access logs and traces.
    pub by_name: BTreeMap<String, Provider>,
    /// What applies unless a resource names others.
    pub defaults: DefaultProviders,
}

/// The names of the providers for workloads without a Telemetry.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DefaultProviders {
    /// Default: `["prometheus"]`. An empty list disables the standard metrics.
    pub metrics: Vec<String>,
    /// Default: no access logs.
    pub access_logging: Vec<String>,
    /// At most one. Default: no traces.
    pub tracing: Vec<String>,
}

/// A destination of access logs or traces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Provider {
    /// Access logs on the standard output of the proxy.
    Stdout(LogFormat),
    /// Access logs and traces for an OpenTelemetry collector.
    Otlp(Collector, LogFormat),
    /// Traces for Zipkin's API.
    Zipkin(ServicePortId),
}

/// A Service that receives telemetry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Collector {
    /// A port of a local Service, or else of an imported one.
    pub service: ServicePortId,
    /// What it accepts.
    pub protocol: CollectorProtocol,
}

/// The protocol of a collector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CollectorProtocol {
    /// OTLP over gRPC.
    OtlpGrpc,
    /// OTLP over HTTP.
    OtlpHttp,
    /// Zipkin's JSON API, version 2.
    Zipkin,
}

/// The format of an access log, with Envoy's command operators.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LogFormat {
    /// A line of text. `None`: Istio's default format.
    Text(Option<String>),
    /// JSON fields or OTLP attributes. Empty: Istio's default fields.
    Fields(BTreeMap<String, String>),
}

impl Default for DefaultProviders {
    fn default() -> Self {
        Self {
            metrics: vec![PROMETHEUS.to_owned()],
            access_logging: Vec::new(),
            tracing: Vec::new(),
        }
    }
}

impl Default for Providers {
    /// The built-in ones.
    fn default() -> Self {
        let stdout = [
            ("envoy", LogFormat::Text(None)),
            ("envoy-json", LogFormat::Fields(BTreeMap::new())),
        ];
        let by_name = stdout
            .map(|(name, format)| (name.to_owned(), Provider::Stdout(format)))
            .into();

        Self {
            by_name,
            defaults: DefaultProviders::default(),
        }
    }
}

impl Providers {
    /// The collector and the format, if the provider takes access logs. No collector means standard
    /// output.
    pub fn for_logs(&self, name: &str) -> Option<(Option<&Collector>, &LogFormat)> {
        match self.by_name.get(name)? {
            Provider::Stdout(format) => Some((None, format)),
            Provider::Otlp(collector, format) => Some((Some(collector), format)),
            Provider::Zipkin(_) => None,
        }
    }

    /// The collector, if the provider takes traces.
    pub fn for_traces(&self, name: &str) -> Option<Collector> {
        match self.by_name.get(name)? {
            Provider::Stdout(_) => None,
            Provider::Otlp(collector, _) => Some(collector.clone()),
            Provider::Zipkin(service) => Some(Collector {
                service: service.clone(),
                protocol: CollectorProtocol::Zipkin,
            }),
        }
    }
}
