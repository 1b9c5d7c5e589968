//! Selects the resources of one Envoy.

use std::cell::LazyCell;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError};

use agent_policy::Verdict;
use tokio::sync::watch;

use super::XdsServer;
use super::credential::Credential;
use super::feed::Current;
use crate::encoder::PodDestinations;
use crate::envoy_filter::patches::ProxyPatches;
use crate::node::NodeInfo;
use crate::open_connections::ConnectionMonitor;
use crate::resource::{ResourceType, Resources, Snapshot};
use crate::role::Role;
use crate::security::deny_all;
use crate::session::{Acknowledgement, Session};
use crate::telemetry::proxy::ProxyTelemetry;
use crate::used_clusters::ClusterNames;

/// What the resources of an Envoy depend on, apart from the configuration.
pub(super) struct Proxy {
    pub(super) node: NodeInfo,
    pub(super) destinations: PodDestinations,
    /// For a sidecar: its workload, and the clusters that the sidecars of that workload have requested.
    pub(super) used: Option<(String, watch::Receiver<ClusterNames>)>,
    pub(super) credential: Credential,
    pub(super) connections: ConnectionMonitor,
    /// The version of the filters for its policies.
    pub(super) filters: String,
    /// Whether Envoy rejected them. It would keep older rules, so it denies all clients until the policies change.
    pub(super) is_fail_closed: bool,
    pub(super) telemetry: ProxyTelemetry,
    pub(super) patches: ProxyPatches,
}

impl Proxy {
    /// Records Envoy's reaction to its listeners, and returns whether they must change. `is_accepted` is unknown while a response is in
    /// flight.
    pub(super) fn acknowledge_listeners(
        &mut self,
        reaction: &Acknowledgement,
        is_accepted: Option<bool>,
    ) -> bool {
        match reaction {
            Acknowledgement::Nack { error, .. } if self.patches.reject(error) => true,
            _ => is_accepted.is_some_and(|is_accepted| {
                self.telemetry.history.acknowledge(is_accepted) | (is_accepted && self.patches.accept())
            }),
        }
    }

    /// Returns whether a request changes the resources.
    pub(super) fn observe<S: Session>(&mut self, request: &S::Request) -> bool {
        let has_new_pods =
            self.node.meta.pod_ips.is_some() && self.destinations.add(S::requested_clusters(request));
        // Other filter chains would close the connections of the Envoy.
        let held = S::held_listeners(request);
        self.connections.generations.restore(&held) | self.telemetry.history.restore(&held) | has_new_pods
    }
}

impl XdsServer {
    /// Remembers the services that a request names. Addresses of pods change too often.
    pub(super) fn record_used(&self, proxy: &Proxy, clusters: &Resources, requested: &[String]) {
        let Some((workload, _)) = proxy.used.as_ref().filter(|_| !requested.is_empty()) else { return };
        let is_service = |name: &&String| {
            clusters.is_shared(name) || (clusters.get(name).is_some() && name.parse::<SocketAddr>().is_err())
        };
        self.used.record(workload, &requested.iter().filter(is_service).cloned().collect::<Vec<_>>());
    }

    /// Encodes the resources of one Envoy, and closes its connections that are now denied.
    pub(super) fn build_snapshot(&self, current: &Current, proxy: &mut Proxy) -> Snapshot {
        let Proxy { node, destinations, credential, connections, .. } = proxy;
        let encoder = || self.encoder.lock().unwrap_or_else(PoisonError::into_inner);
        let mut snapshot = match &current.ir {
            Some(ir) => encoder().encode(ir, node, destinations),
            None => encoder().encode_imports(&current.config.config, node),
        };
        snapshot.add(ResourceType::Secret, credential.secrets.clone());
        if let Some((_, names)) = &mut proxy.used {
            snapshot.resources_mut(ResourceType::Cluster).preload(Arc::clone(&names.borrow_and_update()));
        }
        if let Some(ir) = &current.ir {
            let role = Role::new(ir, node);
            let filters = snapshot.resources(ResourceType::Extension);
            let peers = match &role {
                Role::Sidecar { pod, .. } => Some(Arc::clone(pod)),
                Role::Ingress(Some((_, gateway))) if gateway.listeners.accepts_mesh_mtls() => {
                    Some(Arc::default())
                }
                _ => None,
            };
            // The other filters of an ingress gateway only select backends.
            let rules = if matches!(role, Role::Ingress(_)) && peers.is_none() {
                filters.shared_version()
            } else {
                filters.version()
            };
            let policies =
                LazyCell::new(|| role.class(node).map(|class| ir.policies.get(&class)).unwrap_or_default());
            connections.check(rules, |open| {
                let is_of_mesh = !node.meta.gateway || open.is_at_mesh_server();
                peers.as_ref().is_some_and(|pod| is_of_mesh && open.is_peer_denied(&ir.federation, pod))
                    || policies.decide(&ir.federation.trust_domain, open.call()).verdict == Verdict::Denied
            });
            proxy.is_fail_closed &= proxy.filters == filters.shared_version();
            filters.shared_version().clone_into(&mut proxy.filters);
            if proxy.is_fail_closed {
                snapshot.share(ResourceType::Extension, &deny_all(ir, &role));
            }
            let plain = snapshot.resources(ResourceType::Listener).clone();
            if node.has_telemetry {
                proxy.telemetry.apply(ir, node, &role, &self.instrumented, &mut snapshot);
            }
            proxy.patches.apply(ir, node, &role, &plain, &mut snapshot);
            connections.generations.apply(snapshot.resources_mut(ResourceType::Listener));
        }
        snapshot
    }
}
