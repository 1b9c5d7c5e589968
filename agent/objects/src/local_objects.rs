//! The objects of this cluster that the plan uses, and the list of kinds.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_policy::envoy_filter::EnvoyFilter;
use agent_policy::telemetry::Telemetry;
use agent_policy::{
    AuthorizationPolicy, DestinationRule, RateLimitPolicy, RequestAuthentication, ServiceEntry,
    Sidecar, WorkloadEntry,
};
use federation_model::traffic_override::TrafficOverride;
use federation_model::{Namespace, ServiceId, SharedMap};
use k8s_openapi::api::core::v1::{Endpoints, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use serde::{Deserialize, Serialize};

use crate::serialize::{pairs, slices};
use crate::service_labels::ServiceHistory;
use crate::{
    AnyKind, BackendTlsPolicy, CniPolicies, DerivedService, FailoverPolicyResource, Gateway,
    GatewayClass, GrpcRoute, HttpRoute, IstioGateway, ListenerSet, NetworkPolicy, ObjectKey,
    PeerAuthentication, ProxyConfig, ReferenceGrant, ServiceExport, Slices, Stored, Table,
    TcpRoute, TlsRoute, TrafficExtension, UdpRoute, VirtualService, WasmPlugin, WorkloadGroup,
};

/// Declares [`LocalObjects`], [`KINDS`] and [`TABLE_KINDS`] from the list of kinds at the end of
/// this file.
macro_rules! kinds {
    ($($(#[$doc:meta])* $table:ident: $kind:ident,)*) => {
        /// The objects of this cluster, as a source last read them. Every change makes a new
        /// version, which shares unchanged objects with the one before: a copy costs pointers, and
        /// equal pointers mean equal objects.
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
        pub struct LocalObjects {
            /// Namespaces that exist and are not being deleted.
            pub namespaces: Arc<BTreeSet<Namespace>>,
            /// Services. The `kubernetes` source keeps only exported ones.
            #[serde(with = "pairs")]
            pub services: SharedMap<ServiceId, Arc<Service>>,
            /// EndpointSlices by their Service (label `kubernetes.io/service-name`), then by name.
            #[serde(with = "slices")]
            pub slices: SharedMap<ServiceId, Arc<Slices>>,
            /// ServiceExports.
            #[serde(with = "pairs")]
            pub exports: SharedMap<ServiceId, Arc<ServiceExport>>,
            /// The derived Services of imports, by their own name. Only the `kubernetes` source has
            /// them.
            #[serde(default, with = "pairs")]
            pub derived_services: SharedMap<ServiceId, Arc<DerivedService>>,
            /// What the labels of Services need of earlier objects. Only the `kubernetes` source has
            /// it.
            #[serde(default)]
            pub service_history: ServiceHistory,
            /// The network policies that only the CNI can evaluate. Only the `kubernetes` source has
            /// them.
            #[serde(default)]
            pub cni_policies: CniPolicies,
            $($(#[$doc])* #[serde(default)] pub $table: Table<$kind>,)*
        }

        $(impl Stored for $kind {
            fn store(self: Arc<Self>, key: &ObjectKey, objects: &mut LocalObjects) -> bool {
                objects.$table.set(key, Some(self))
            }
        })*

        /// Every kind of [`LocalObjects`].
        pub const KINDS: &[AnyKind] = &[
            AnyKind::of::<Namespace>(),
            AnyKind::of::<Service>(),
            AnyKind::of::<EndpointSlice>(),
            AnyKind::of::<ServiceExport>(),
            $(AnyKind::of::<$kind>(),)*
        ];

        /// The kinds that have a [`Table`] in [`LocalObjects`] and need nothing else.
        pub static TABLE_KINDS: &[TableKind] = &[$(TableKind {
            kind: AnyKind::of::<$kind>(),
            remove: |objects, key| objects.$table.remove(key).is_some(),
            keys: |objects| objects.$table.keys().cloned().collect(),
            count: |objects| objects.$table.len(),
        },)*];
    };
}

impl LocalObjects {
    /// Inserts an EndpointSlice of a Service; returns whether that changed anything.
    pub fn put_slice(
        &mut self,
        service: &ServiceId,
        name: &str,
        slice: Arc<EndpointSlice>,
    ) -> bool {
        if self.slices.get(service).and_then(|slices| slices.get(name)) == Some(&slice) {
            return false;
        }

        let slices = self.slices.get_or_insert_with(service, Arc::default);
        Arc::make_mut(slices).insert(name.to_owned(), slice);
        true
    }

    /// The TrafficOverrides, also expired ones.
    pub fn overrides(&self) -> Vec<TrafficOverride> {
        self.traffic_overrides
            .values()
            .map(|it| TrafficOverride::clone(it))
            .collect()
    }
}

/// A kind with a [`Table`] of its own in [`LocalObjects`].
#[derive(Debug, Clone, Copy)]
pub struct TableKind {
    /// How it is decoded and stored.
    pub kind: AnyKind,
    /// Removes an object; returns whether it was there.
    pub remove: fn(&mut LocalObjects, &ObjectKey) -> bool,
    /// The keys of all objects.
    pub keys: fn(&LocalObjects) -> BTreeSet<ObjectKey>,
    /// The number of objects.
    pub count: fn(&LocalObjects) -> usize,
}

/// Kinds that only files have. Of the API server, the agent reads the objects that Kubernetes makes
/// of them.
pub const FILE_KINDS: &[AnyKind] = &[AnyKind::of::<Endpoints>()];

// The snapshot on disk has these names, or those in `rename`.
kinds! {
    /// FailoverPolicies.
    policies: FailoverPolicyResource,
    /// Drains without the federation servers.
    traffic_overrides: TrafficOverride,
    /// PeerAuthentications, for sidecars.
    peer_authentications: PeerAuthentication,
    /// AuthorizationPolicies, for sidecars.
    #[serde(rename = "access_policies")]
    authorization_policies: AuthorizationPolicy,
    /// RequestAuthentications, for sidecars and Gateways.
    #[serde(rename = "token_policies")]
    request_authentications: RequestAuthentication,
    /// RateLimitPolicies, for sidecars.
    #[serde(rename = "limit_policies")]
    rate_limit_policies: RateLimitPolicy,
    /// Telemetries: what proxies report.
    telemetries: Telemetry,
    /// VirtualServices.
    virtual_services: VirtualService,
    /// DestinationRules, for sidecars.
    destination_rules: DestinationRule,
    /// ServiceEntries, for sidecars.
    service_entries: ServiceEntry,
    /// WorkloadEntries, which ServiceEntries select.
    workload_entries: WorkloadEntry,
    /// Only validated: `isthmus machine token` reads them.
    workload_groups: WorkloadGroup,
    /// Sidecars: what sidecars may connect to.
    sidecars: Sidecar,
    /// HTTPRoutes of services.
    http_routes: HttpRoute,
    /// GRPCRoutes of services.
    grpc_routes: GrpcRoute,
    /// GatewayClasses of this controller.
    gateway_classes: GatewayClass,
    /// Gateways of all classes.
    gateways: Gateway,
    /// Listeners that are added to Gateways.
    listener_sets: ListenerSet,
    /// References between namespaces that are allowed.
    reference_grants: ReferenceGrant,
    /// TLSRoutes.
    tls_routes: TlsRoute,
    /// TCPRoutes.
    tcp_routes: TcpRoute,
    /// UDPRoutes.
    udp_routes: UdpRoute,
    /// Services that expect TLS from Gateways.
    backend_tls_policies: BackendTlsPolicy,
    istio_gateways: IstioGateway,
    /// EnvoyFilters, also those of namespaces that may have none.
    envoy_filters: EnvoyFilter,
    /// NetworkPolicies, so that the east-west gateways do not bypass them.
    network_policies: NetworkPolicy,
    /// Always empty: each resource is reported as unsupported.
    proxy_configs: ProxyConfig,
    /// The same.
    wasm_plugins: WasmPlugin,
    /// The same.
    traffic_extensions: TrafficExtension,
}
