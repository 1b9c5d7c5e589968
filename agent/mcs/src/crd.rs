//! The custom resources as the API server sends them: ServiceExport and ServiceImport
//! (`multicluster.x-k8s.io`, v1beta1 and v1alpha1 with the same schema) and ClusterProperty
//! (`about.k8s.io`).
//!
//! The installed CRDs may be newer than this code. Unknown fields are ignored, and a part with an
//! unknown schema becomes [`Lenient::Unknown`] instead of an error, so that one object cannot stop
//! the watch of all others. Sizes are not limited here; [`parse`](super::parse) keeps only bounded
//! values.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The API group of ServiceExports and ServiceImports.
pub const MCS_GROUP: &str = "multicluster.x-k8s.io";
/// The API group of ClusterProperties.
pub const ABOUT_GROUP: &str = "about.k8s.io";
/// The version of ClusterProperties.
pub const ABOUT_VERSION: &str = "v1beta1";

/// A part of an object that is parsed only if it matches the known schema.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Lenient<T> {
    /// The part matches.
    Known(T),
    /// The part is missing or has another schema.
    Unknown(Value),
}

impl<T> Lenient<T> {
    /// The parsed part.
    pub fn known(&self) -> Option<&T> {
        match self {
            Self::Known(part) => Some(part),
            Self::Unknown(_) => None,
        }
    }
}

impl<T> Default for Lenient<T> {
    fn default() -> Self {
        Self::Unknown(Value::Null)
    }
}

/// A ServiceExport, without its spec.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ServiceExport {
    #[serde(default)]
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub status: Lenient<ServiceExportStatus>,
}

/// `ServiceExport.status`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceExportStatus {
    /// All conditions, including those of other controllers.
    #[serde(default)]
    pub conditions: Option<Vec<Lenient<Condition>>>,
}

/// A ServiceImport.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ServiceImport {
    #[serde(default)]
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: Lenient<ServiceImportSpec>,
    #[serde(default)]
    pub status: Lenient<ServiceImportStatus>,
}

/// `ServiceImport.spec`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceImportSpec {
    #[serde(default)]
    pub ports: Option<Vec<ServicePort>>,
    /// The addresses that DNS returns.
    #[serde(default)]
    pub ips: Option<Vec<String>>,
    /// `ClusterSetIP` or `Headless`.
    #[serde(default, rename = "type")]
    pub type_: String,
    /// `None` or `ClientIP`.
    #[serde(default)]
    pub session_affinity: Option<String>,
    /// The timeout of session affinity.
    #[serde(default)]
    pub session_affinity_config: Option<SessionAffinityConfig>,
    #[serde(default)]
    pub ip_families: Option<Vec<String>>,
    /// `Cluster` or `Local`.
    #[serde(default)]
    pub internal_traffic_policy: Option<String>,
    /// As `spec.trafficDistribution` of a Service.
    #[serde(default)]
    pub traffic_distribution: Option<String>,
}

/// A port of a ServiceImport.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServicePort {
    #[serde(default)]
    pub name: Option<String>,
    /// Default TCP.
    #[serde(default)]
    pub protocol: Option<String>,
    /// The application protocol.
    #[serde(default)]
    pub app_protocol: Option<String>,
    /// Its number.
    pub port: i64,
}

/// `sessionAffinityConfig` (core/v1).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionAffinityConfig {
    /// The settings of `ClientIP`.
    #[serde(default, rename = "clientIP")]
    pub client_ip: Option<ClientIpConfig>,
}

/// `sessionAffinityConfig.clientIP` (core/v1).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientIpConfig {
    #[serde(default)]
    pub timeout_seconds: Option<i64>,
}

/// `ServiceImport.status`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceImportStatus {
    /// The exporting clusters.
    #[serde(default)]
    pub clusters: Option<Vec<ClusterStatus>>,
    /// All conditions, including those of other controllers.
    #[serde(default)]
    pub conditions: Option<Vec<Lenient<Condition>>>,
    /// `Present` or `Absent`. Older CRDs lack the field.
    #[serde(default)]
    pub endpoint_slice_objects: Option<String>,
}

/// An exporting cluster in the status of a ServiceImport.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// Its id.
    pub cluster: String,
}

/// A condition (meta/v1). The time is text, so that an invalid one does not make the object
/// unreadable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    #[serde(rename = "type")]
    pub type_: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// The reason, in CamelCase.
    #[serde(default)]
    pub reason: String,
    /// A description of the reason.
    #[serde(default)]
    pub message: String,
    /// When `status` last changed.
    #[serde(default)]
    pub last_transition_time: Option<String>,
    /// `metadata.generation` at the time of the last update.
    #[serde(default)]
    pub observed_generation: Option<i64>,
}

/// A ClusterProperty.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterProperty {
    #[serde(default)]
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: Lenient<ClusterPropertySpec>,
}

/// `ClusterProperty.spec`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterPropertySpec {
    /// The value, at most 128,000 characters.
    pub value: String,
}
