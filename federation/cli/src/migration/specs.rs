//! The fields of the Gateway API and of Istio's resources that a comparison reads.

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value};

use crate::json::decode_lossy;
use crate::kubernetes::{Object, Reference};

/// The `spec` of a Gateway, a ListenerSet, a route, or of a class of Gateways or Ingresses.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct GatewayApiSpec {
    /// Of an IngressClass.
    pub(super) controller: String,
    pub(super) controller_name: String,
    pub(super) gateway_class_name: Option<String>,
    pub(super) listeners: Vec<Listener>,
    pub(super) infrastructure: Infrastructure,
    pub(super) parent_ref: Option<ParentRef>,
    pub(super) parent_refs: Vec<ParentRef>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Listener {
    pub(super) allowed_routes: AllowedRoutes,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct AllowedRoutes {
    pub(super) namespaces: RouteNamespaces,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct RouteNamespaces {
    pub(super) from: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Infrastructure {
    pub(super) annotations: Value,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct ParentRef {
    pub(super) kind: Option<String>,
    pub(super) namespace: Option<String>,
    pub(super) name: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct IstioGatewaySpec {
    pub(super) selector: Map<String, Value>,
}

/// The `spec` of an AuthorizationPolicy or a RequestAuthentication.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct PolicySpec {
    pub(super) selector: Selector,
    pub(super) target_ref: Option<IgnoredAny>,
    pub(super) target_refs: Vec<IgnoredAny>,
    pub(super) provider: Option<Reference>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Selector {
    pub(super) match_labels: Option<Map<String, Value>>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct TelemetrySpec {
    pub(super) metrics: Vec<TelemetryRule>,
    pub(super) access_logging: Vec<TelemetryRule>,
    pub(super) tracing: Vec<TelemetryRule>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct TelemetryRule {
    pub(super) providers: Vec<Reference>,
    pub(super) random_sampling_percentage: Option<IgnoredAny>,
}

/// Metadata as a file has it, also with values that are not strings.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct WrittenObject {
    pub(super) metadata: WrittenMetadata,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct WrittenMetadata {
    pub(super) labels: Value,
    pub(super) annotations: Map<String, Value>,
}

/// A field of another type reads as empty. The translation reports such fields.
pub(super) fn spec_of<T: DeserializeOwned + Default>(object: &Value) -> T {
    decode_lossy::<Object<T>>(object).spec
}

pub(super) fn metadata_of(object: &Value) -> WrittenMetadata {
    decode_lossy::<WrittenObject>(object).metadata
}
