//! The Kubernetes objects that the agent plans with: one file per kind.
//!
//! Both sources read every kind through its [`Kind`]: the `files` source (`agent-agent`) from YAML,
//! the `kubernetes` source (`agent-kubernetes`) from the API server. What they have read is
//! [`LocalObjects`]. This crate does no I/O and knows no clock.
//!
//! # Adding a kind
//!
//! 1. Write `src/<kind>.rs`: the type that the plan receives, and its [`Kind`] (see
//!    `failover_policy.rs`):
//!
//!    ```
//!    use agent_objects::{Document, FieldPath, Finding, Kind, Resource};
//!    use serde::{Deserialize, Serialize};
//!
//!    /// `ReferenceGrant` of the Gateway API.
//!    #[derive(Debug, PartialEq, Serialize, Deserialize)]
//!    pub struct ReferenceGrant {
//!        from: Vec<Peer>,
//!    }
//!
//!    #[derive(Debug, PartialEq, Serialize, Deserialize)]
//!    struct Peer {
//!        kind: String,
//!        namespace: String,
//!    }
//!
//!    impl Kind for ReferenceGrant {
//!        const RESOURCE: Resource = Resource {
//!            group: "gateway.networking.k8s.io",
//!            versions: &["v1", "v1beta1"],
//!            kind: "ReferenceGrant",
//!            plural: "ReferenceGrants",
//!            namespaced: true,
//!            without_crd: None,
//!        };
//!
//!        fn decode(document: &Document<'_>) -> Result<Self, Finding> {
//!            let grant: Self = document.spec()?;
//!            match grant.from.iter().position(|peer| peer.kind.is_empty()) {
//!                Some(index) => {
//!                    Err(Finding::new(FieldPath::of(&["spec", "from"]).index(index).key("kind"), "is empty"))
//!                }
//!                None => Ok(grant),
//!            }
//!        }
//!    }
//!    ```
//! 2. Add the module below and a line to the list in `local_objects.rs`:
//!    `reference_grants: ReferenceGrant,`.
//!
//! The plan then finds the objects in `LocalObjects::reference_grants`. Errors are reported with
//! file, line and field, or with the object's name; the last valid version stays in use. The API
//! server is watched as soon as the CRD is installed. For that the agent needs the right to read
//! the kind: add it to `agent/kubernetes/src/permissions/rules.rs` and to the chart's role (a test
//! compares the two).
//!
//! Reading order: [`Resource`] → [`Document`] → [`Kind`] → one of the kinds → [`LocalObjects`].

pub mod admission;
mod checks;
mod cni_policy;
mod document;
mod endpoint_slice;
mod endpoints;
mod fail_closed;
mod failover_policy;
mod field_path;
pub mod fields;
mod gateway_api;
mod istio;
mod key;
mod kind;
mod label_selector;
mod list;
mod local_objects;
pub mod names;
mod namespace;
mod network_policy;
mod object_state;
mod peer_authentication;
mod rate_limit_policy;
mod resource;
mod serialize;
mod service;
mod service_export;
pub mod service_labels;
pub mod sharing;
pub mod source_state;
mod traffic_override;

pub use agent_policy::ClusterDomain;
pub use cni_policy::{CNI_POLICY_KINDS, CniPolicies};
pub use document::{DEFAULT_NAMESPACE, Document, Finding, Verdict};
pub use endpoint_slice::{
    FAILOVER_ENDPOINTS, SERVICE_NAME, SERVICE_NAME_LABEL, SLICE_MANAGED_BY, Slices,
};
pub use fail_closed::{fail_closed, fails_closed, is_security_policy};
pub use failover_policy::{FailoverPolicyResource, GLOBAL_NAMESPACE, LIMIT_FIELDS, NO_REGION};
pub use field_path::{FieldPath, Step};
pub use gateway_api::{
    BackendTlsPolicy, GATEWAY_CONTROLLER, Gateway, GatewayClass, GrpcRoute, HttpRoute, ListenerSet,
    ParentRef, ROUTE_CONTROLLER, ReferenceGrant, RouteObject, StreamRoute, TcpRoute, TlsRoute,
    UdpRoute, backend_tls_policy, gateway, listener,
};
pub use istio::{
    Delegation, ForGateways, IstioGateway, ProxyConfig, Server, ServerHost, ServerKind, ServerTls,
    TlsRule, TrafficExtension, VirtualService, WasmPlugin, WorkloadGroup, check_headers,
    is_key_set, parse_duration,
};
pub use key::{ObjectKey, Table};
pub use kind::{AnyKind, AnyObject, Kind, Stored, decode};
pub use label_selector::LabelSelector;
pub use local_objects::{FILE_KINDS, KINDS, LocalObjects, TABLE_KINDS, TableKind};
pub use network_policy::{IpBlock, NetworkPeer, NetworkPolicy, NetworkRule, PodPort};
pub use object_state::ObjectState;
pub use peer_authentication::{PeerAuthentication, PeerMode};
pub use resource::Resource;
pub use service::{DerivedService, SERVICE};
pub use service_export::ServiceExport;

#[cfg(test)]
mod tests;
