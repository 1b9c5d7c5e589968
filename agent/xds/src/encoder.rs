//! Encodes the IR as the xDS resources of one Envoy. Pure.
//!
//! Reading order: [`Encoder`] → `backend` ([`cluster`], [`endpoint`], [`tls`]) → `virtual_host` → `outbound` and `inbound_capture`
//! (sidecars) → `ingress` → `waypoint` → `standalone` ([`listener`], [`route`], [`inbound`]). `access` has the filters of security policies,
//! and `telemetry` and `envoy_filter` change finished listeners.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::GatewayConfig;
use agent_data_plane::sidecars::SidecarPod;
use agent_ir::Ir;
use agent_ir::memo::Memo;
use agent_policy::Client;
use federation_model::Namespace;

use crate::common::secret;
use crate::inbound::InboundBuilder;
use crate::ingress::IngressBuilder;
use crate::node::NodeInfo;
use crate::outbound::{OutboundBuilder, capture};
use crate::resource::{Resource, ResourceType, Resources, Snapshot};
use crate::role::Role;
use crate::security::AccessFilters;
use crate::standalone::StandaloneBuilder;
use crate::waypoint::WaypointBuilder;
use crate::{http, inbound};

pub use crate::outbound::PodDestinations;

/// The beginning of the names of a gateway's filter chains for mTLS with the identities of the mesh.
pub(crate) const MESH_CHAIN: &str = "mesh_";

/// Encodes successive configurations, and shares encoded resources between versions and Envoys. A result depends only on its arguments.
#[derive(Debug, Default)]
pub struct Encoder {
    outbound: OutboundBuilder,
    inbound: InboundBuilder,
    ingresses: BTreeMap<String, IngressBuilder>,
    waypoints: BTreeMap<(Namespace, String), WaypointBuilder>,
    standalone: StandaloneBuilder,
    access: AccessFilters,
    trust_bundles: Memo<TrustOf, Resources>,
}

/// A configuration that equals those with the same trust bundles.
#[derive(Debug)]
struct TrustOf(Arc<GatewayConfig>);

impl PartialEq for TrustOf {
    fn eq(&self, Self(other): &Self) -> bool {
        Arc::ptr_eq(&self.0, other)
            || (self.0.trust_domain == other.trust_domain && self.0.bundles == other.bundles)
    }
}

impl Encoder {
    /// The resources of a standalone Envoy that follows no routes and policies, without its certificate.
    pub fn encode_imports(&mut self, config: &Arc<GatewayConfig>, node: &NodeInfo) -> Snapshot {
        let snapshot = self.standalone.without_mesh(config, &node.meta);
        self.complete(snapshot, config)
    }

    /// The resources of an Envoy in the mesh, without its certificate.
    pub fn encode(&mut self, ir: &Arc<Ir>, node: &NodeInfo, pods: &mut PodDestinations) -> Snapshot {
        let role = Role::new(ir, node);
        let ipv6 = node.meta.pod_ips.as_ref().is_some_and(|addresses| addresses.contains(':'));
        let mut snapshot = match &role {
            Role::Sidecar { pod, .. } => {
                let client = Client { namespace: node.meta.namespace.as_ref(), labels: &pod.labels };
                let mut snapshot = self.outbound.build(ir, client, &pod.topology, ipv6, pods);
                let resource = ir.egress.select(client);
                let listener = self.inbound.listener(pod, resource, &node.meta, ipv6);
                if let Some(limits) = resource.and_then(|resource| resource.inbound_limits.as_ref()) {
                    let cluster = capture::application(limits);
                    snapshot
                        .resources_mut(ResourceType::Cluster)
                        .offer([(cluster.name.clone(), Resource::new(&cluster))].into());
                }
                snapshot.add(ResourceType::Listener, [(inbound::LISTENER.to_owned(), listener)].into());
                snapshot.add(ResourceType::Extension, self.inbound.filters(&ir.federation, pod));
                snapshot
            }
            // Without a Gateway, Envoy gets no listeners.
            Role::Ingress(None) => Snapshot::default(),
            Role::Ingress(Some((name, gateway))) => {
                self.ingresses.retain(|name, _| ir.ingress(name).is_some());
                let mut snapshot =
                    self.ingresses.entry((*name).clone()).or_default().build(ir, gateway, ipv6);
                if gateway.listeners.accepts_mesh_mtls() {
                    snapshot.add(
                        ResourceType::Extension,
                        self.inbound.filters(&ir.federation, &SidecarPod::default()),
                    );
                }
                snapshot
            }
            Role::Waypoint(key, waypoint) => {
                self.waypoints.retain(|key, _| ir.waypoints.contains_key(key));
                let mut snapshot =
                    self.waypoints.entry((*key).clone()).or_default().build(ir, &key.0, waypoint, ipv6);
                snapshot.add(
                    ResourceType::Extension,
                    self.inbound.filters(&ir.federation, &SidecarPod::default()),
                );
                return self.complete(snapshot, &ir.federation);
            }
            Role::Standalone => self.standalone.build(ir, &node.meta),
        };
        snapshot.share(ResourceType::Extension, &self.access.get(ir, role.class(node)));
        self.complete(snapshot, &ir.federation)
    }

    /// Adds what all kinds of Envoys need.
    fn complete(&mut self, mut snapshot: Snapshot, config: &Arc<GatewayConfig>) -> Snapshot {
        let bundles = self.trust_bundles.get(TrustOf(Arc::clone(config)), |_| {
            let secrets = secret::validation_contexts(config).into_iter();
            Resources::shared(secrets.map(|secret| (secret.name.clone(), Resource::new(&secret))).collect())
        });
        snapshot.share(ResourceType::Secret, &bundles);
        snapshot.add(ResourceType::Cluster, http::linger::CLUSTERS.clone());
        snapshot
    }
}

/// The resources of an Envoy in the mesh that has just connected, with its telemetry and EnvoyFilters.
pub fn first_snapshot(ir: &Arc<Ir>, node: &NodeInfo) -> Snapshot {
    let mut snapshot = Encoder::default().encode(ir, node, &mut PodDestinations::default());
    let (role, plain) = (Role::new(ir, node), snapshot.resources(ResourceType::Listener).clone());
    if node.has_telemetry {
        crate::telemetry::proxy::ProxyTelemetry::default().apply(
            ir,
            node,
            &role,
            &Default::default(),
            &mut snapshot,
        );
    }
    let mut patches = crate::envoy_filter::patches::ProxyPatches::default();
    patches.apply(ir, node, &role, &plain, &mut snapshot.clone());
    patches.accept();
    patches.apply(ir, node, &role, &plain, &mut snapshot);
    snapshot
}
