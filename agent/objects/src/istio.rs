//! Istio's API `networking.istio.io`, translated into the neutral rules of `agent-policy`.
//!
//! Every type of this module deserializes one part of a resource and validates it at the same time,
//! so that an error has the path of its field. The types lack the fields that [`crate::fields`]
//! ignores or rejects.
//!
//! Reading order: `values` → `host` → `text_match` → `headers` → `http_match` → `forward` →
//! `http_route` → `places` → `rules` → `virtual_service`; `connection_pool` → `traffic_policy` →
//! `destination_rule`; `workload_entry` → `service_entry`; `sidecar`; `gateway_tls` → `gateway`;
//! `selection` → `access_values` → `access_conditions` → `authorization_policy`;
//! `request_authentication`; `telemetry`; `envoy_filter`; `unsupported`.

mod access_conditions;
mod access_values;
mod authorization_policy;
mod client_tls;
mod connection_pool;
mod cors;
mod destination_rule;
mod envoy_filter;
mod fault;
mod forward;
mod gateway;
mod gateway_tls;
mod headers;
mod host;
mod http_match;
mod http_route;
mod load_balancer;
mod locality_lb;
mod places;
mod redirect;
mod request_authentication;
mod retries;
mod rules;
mod selection;
mod service_entry;
mod sidecar;
mod tcp_route;
mod telemetry;
mod text_match;
mod tls_route;
mod traffic_policy;
mod unsupported;
mod values;
mod virtual_service;
mod workload_entry;
mod workload_group;

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::Resource;

pub(crate) use access_values::PathText;
pub use access_values::check_headers;
pub use gateway::{IstioGateway, Server, ServerHost, ServerKind, ServerTls};
pub use request_authentication::is_key_set;
pub(crate) use selection::{Selector, TargetRef, selection};
pub use unsupported::{ProxyConfig, TrafficExtension, WasmPlugin};
pub use values::parse_duration;
pub use virtual_service::{Delegation, ForGateways, TlsRule, VirtualService};
pub use workload_group::WorkloadGroup;

/// A resource with its creation time, which decides between contradicting resources.
#[derive(Deserialize)]
struct Manifest<S> {
    metadata: Metadata,
    spec: S,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    #[serde(default)]
    creation_timestamp: Option<String>,
    #[serde(default, deserialize_with = "null_as_empty")]
    annotations: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "null_as_empty")]
    labels: BTreeMap<String, String>,
}

/// In YAML, a key without entries has the value null.
fn null_as_empty<'de, D: serde::Deserializer<'de>>(
    map: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    Option::deserialize(map).map(Option::unwrap_or_default)
}

const fn resource(kind: &'static str, plural: &'static str) -> Resource {
    Resource::namespaced(
        "networking.istio.io",
        &["v1", "v1beta1", "v1alpha3"],
        kind,
        plural,
    )
}

pub(crate) const fn security_resource(kind: &'static str, plural: &'static str) -> Resource {
    Resource::namespaced("security.istio.io", &["v1", "v1beta1"], kind, plural)
}

#[cfg(test)]
mod tests;
