//! Encodes the IR as the xDS resources of one Envoy. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::Trust;
use agent_ir::memo::Memo;
use agent_ir::{Ir, Role};
use east_west_gateway_route::ClientKey;
use federation_model::Namespace;

use crate::common::secret;
use crate::envoy_filter::patches::ProxyPatches;
use crate::inbound::InboundBuilder;
use crate::ingress::IngressBuilder;
use crate::node::NodeInfo;
use crate::outbound::{OutboundBuilder, PodDestinations, Sessions};
use crate::resource::{Resource, ResourceType, Resources, Snapshot};
use crate::security::SecurityFilters;
use crate::session::Acknowledgement;
use crate::standalone::StandaloneBuilder;
use crate::telemetry::proxy::{InstrumentedListeners, ProxyTelemetry};
use crate::waypoint::WaypointBuilder;

/// Shares encoded resources between versions of the IR, and between Envoys. A result depends only
/// on the arguments.
#[derive(Debug, Default)]
pub struct Encoder {
    outbound: OutboundBuilder,
    inbound: InboundBuilder,
    ingresses: BTreeMap<String, IngressBuilder>,
    waypoints: BTreeMap<(Namespace, String), WaypointBuilder>,
    /// By [`Ir::has_mesh`]. An agent can serve both kinds.
    standalone: BTreeMap<bool, StandaloneBuilder>,
    security: SecurityFilters,
    trust_bundles: Memo<Arc<Trust>, Resources>,
    instrumented: Arc<InstrumentedListeners>,
}

/// What the resources of one Envoy depend on, apart from the IR.
#[derive(Debug)]
pub struct EnvoyState {
    /// Its identity and settings.
    pub node: NodeInfo,
    destinations: PodDestinations,
    pub(crate) sessions: Sessions,
    /// Whether its inbound listener has had the chains for late detection.
    pub(crate) has_late_chains: bool,
    pub(crate) telemetry: ProxyTelemetry,
    patches: ProxyPatches,
}

impl Encoder {
    /// The state of an Envoy that has just connected.
    pub fn connect(&self, node: NodeInfo) -> EnvoyState {
        let telemetry = ProxyTelemetry::new(Arc::clone(&self.instrumented));
        EnvoyState {
            sessions: Sessions::new(ClientKey::of_name(&node.id)),
            node,
            destinations: PodDestinations::default(),
            has_late_chains: false,
            telemetry,
            patches: ProxyPatches::default(),
        }
    }

    /// The resources of an Envoy without its certificate, and before [`EnvoyState::customize`].
    pub fn encode(&mut self, ir: &Arc<Ir>, envoy: &mut EnvoyState) -> Snapshot {
        let proxy = envoy.node.proxy(ir);
        let meta = &envoy.node.meta;
        let ipv6 = meta
            .pod_ips
            .as_ref()
            .is_some_and(|addresses| addresses.contains(':'));

        let mut snapshot = match proxy.role {
            Role::Sidecar(pod) => {
                let topology = pod.map(|pod| pod.topology.as_slice()).unwrap_or_default();
                let mut snapshot = self.outbound.build(
                    ir,
                    proxy.view(),
                    topology,
                    ipv6,
                    &mut envoy.destinations,
                    &mut envoy.sessions,
                );

                self.inbound.add(
                    proxy,
                    pod,
                    &envoy.node,
                    ipv6,
                    &mut envoy.has_late_chains,
                    &mut snapshot,
                );
                snapshot
            }
            // Without a Gateway, Envoy gets no listeners.
            Role::Ingress(None) => Snapshot::default(),
            Role::Ingress(Some((name, gateway))) => {
                self.ingresses.retain(|name, _| ir.ingress(name).is_some());
                self.ingresses
                    .entry(name.clone())
                    .or_default()
                    .build(ir, gateway, ipv6)
            }
            Role::Waypoint(key, waypoint) => {
                self.waypoints
                    .retain(|key, _| ir.waypoints.contains_key(key));
                self.waypoints
                    .entry(key.clone())
                    .or_default()
                    .build(ir, &key.0, waypoint, ipv6)
            }
            Role::Standalone(_) => {
                self.standalone
                    .entry(ir.has_mesh)
                    .or_default()
                    .build(ir, proxy.view(), meta)
            }
        };

        if ir.has_mesh {
            self.security.add(proxy, &mut snapshot);
            self.security
                .add_for_metrics(proxy, &envoy.node.scrape_targets, &mut snapshot);
        }

        let bundles = self.trust_bundles.get(Arc::clone(ir.trust()), |trust| {
            let secrets = secret::validation_contexts(trust).into_iter();
            Resources::shared(
                secrets
                    .map(|secret| (secret.name.clone(), Resource::new(&secret)))
                    .collect(),
            )
        });

        snapshot.share(ResourceType::Secret, &bundles);
        snapshot.add(ResourceType::Cluster, crate::http::linger::CLUSTERS.clone());
        snapshot
    }
}

impl EnvoyState {
    /// Applies telemetry and EnvoyFilters to finished resources. It needs no [`Encoder`], so
    /// streams do this in parallel.
    pub fn customize(&mut self, ir: &Ir, snapshot: &mut Snapshot) {
        let proxy = self.node.proxy(ir);
        let plain = snapshot.resources(ResourceType::Listener).clone();
        if self.node.has_telemetry {
            self.telemetry.apply(proxy, &self.node, snapshot);
        }
        self.patches.apply(proxy, &plain, snapshot);
    }

    /// Records the clusters that Envoy requests on demand. Returns whether its resources change.
    /// `is_wanted` is false for a cluster that an earlier stream has removed.
    pub fn request_clusters(&mut self, names: &[String], is_wanted: impl Fn(&str) -> bool) -> bool {
        self.node.meta.pod_ips.is_some() && self.destinations.add(names, is_wanted)
    }

    /// Records Envoy's reaction to its listeners, and returns whether they must change.
    /// `is_accepted` is unknown while a response is in flight.
    pub fn acknowledge_listeners(
        &mut self,
        reaction: &Acknowledgement,
        is_accepted: Option<bool>,
    ) -> bool {
        if let Acknowledgement::Nack { error, .. } = reaction
            && self.patches.reject(error)
        {
            return true;
        }
        let Some(is_accepted) = is_accepted else {
            return false;
        };

        let changes_telemetry = self.telemetry.history.acknowledge(is_accepted);
        let changes_patches = is_accepted && self.patches.accept();
        changes_telemetry || changes_patches
    }

    /// Whether Envoy runs without telemetry settings or a patch that it has rejected.
    pub(crate) fn has_rejected_part(&self) -> bool {
        self.telemetry.history.has_rejected() || self.patches.has_rejected()
    }
}
