//! What the server adds to the encoded resources of one Envoy: its certificate, the clusters of its
//! workload, and closed connections.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use agent_ir::{Ir, Role};
use agent_policy::Verdict;
use tokio::sync::watch;

use super::XdsServer;
use super::account::ProxyAccount;
use super::bundles::RequestedBundles;
use super::credential::{Credential, Subject};
use crate::encoder::EnvoyState;
use crate::node::NodeInfo;
use crate::open_connections::ConnectionMonitor;
use crate::resource::{ResourceType, Resources, Snapshot, Version};
use crate::security::{deny_all, has_peer_filters};
use crate::session::Session;
use crate::used_clusters::ClusterNames;

/// A connected Envoy.
pub(super) struct Envoy {
    pub(super) state: EnvoyState,
    /// For a sidecar: its workload, and the clusters that the sidecars of that workload have
    /// requested.
    pub(super) used: Option<(String, watch::Receiver<ClusterNames>)>,
    pub(super) credential: Credential,
    pub(super) connections: ConnectionMonitor,
    bundles: RequestedBundles,
    /// The version of the filters for its policies.
    filters: Version,
    /// Those that Envoy rejected. It would keep older rules, so it denies all clients until the
    /// policies change.
    pub(super) rejected_filters: BTreeSet<String>,
}

impl Envoy {
    pub(super) fn new(
        server: &XdsServer,
        ir: &Ir,
        node: NodeInfo,
        account: Option<&ProxyAccount>,
    ) -> Self {
        let used = match account {
            Some(account) if !node.meta.gateway => {
                let workload = format!("{}/{}", account.namespace, account.service_account);
                Some((workload.clone(), server.used.subscribe(&workload)))
            }
            _ => None,
        };

        Self {
            used,
            credential: Credential::issue(&*server.issuer, &node, Subject::new(ir, &node)),
            connections: server.connections.monitor(&node.id),
            state: server.encoder().connect(node),
            bundles: RequestedBundles::default(),
            filters: Version::default(),
            rejected_filters: BTreeSet::new(),
        }
    }

    pub(super) fn is_fail_closed(&self) -> bool {
        !self.rejected_filters.is_empty()
    }

    /// Returns whether a request changes the resources.
    pub(super) fn observe<S: Session>(&mut self, request: &S::Request) -> bool {
        let has_new_pods = self
            .state
            .request_clusters(S::requested_clusters(request), |name| {
                !S::has_dropped_cluster(request, name)
            });

        // Other filter chains would close the connections of the Envoy.
        let listeners = S::held_resources(request, ResourceType::Listener);
        let (names, held): (Vec<_>, Vec<_>) = listeners.into_iter().unzip();
        let gets_late_chains =
            !self.state.has_late_chains && names.contains(&crate::inbound::late_detection::NAME);
        self.state.has_late_chains |= gets_late_chains;

        let endpoints = S::held_resources(request, ResourceType::Endpoint);
        let has_sessions = self.state.sessions.restore(&endpoints, Instant::now());

        self.connections.restore(&held)
            | self.state.telemetry.history.restore(&held)
            | self.bundles.request(S::requested_secrets(request))
            | gets_late_chains
            | has_new_pods
            | has_sessions
    }

    /// Remembers the services that a request names. Addresses of pods change too often.
    pub(super) fn record_used(
        &self,
        server: &XdsServer,
        clusters: &Resources,
        requested: &[String],
    ) {
        let is_service = |name: &&String| {
            clusters.shared_set().contains_key(*name)
                || (clusters.get(name).is_some() && name.parse::<SocketAddr>().is_err())
        };

        if let Some((workload, _)) = &self.used
            && !requested.is_empty()
        {
            server.used.record(
                workload,
                &requested
                    .iter()
                    .filter(is_service)
                    .cloned()
                    .collect::<Vec<_>>(),
            );
        }
    }

    /// Encodes its resources, and closes its connections that are now denied.
    pub(super) fn snapshot(&mut self, server: &XdsServer, ir: &Arc<Ir>) -> Snapshot {
        let mut snapshot = server.encoder().encode(ir, &mut self.state);
        snapshot.add(ResourceType::Secret, self.credential.secrets.clone());
        self.bundles.complete(ir.trust(), &mut snapshot);

        if let Some((_, names)) = &mut self.used {
            snapshot
                .resources_mut(ResourceType::Cluster)
                .preload(Arc::clone(&names.borrow_and_update()));
        }

        if ir.has_mesh {
            self.enforce_checks(ir, &mut snapshot);
            self.state.customize(ir, &mut snapshot);
        }

        self.connections
            .follow(ir, &self.state.node, Instant::now());
        self.connections
            .apply(snapshot.resources_mut(ResourceType::Listener));

        snapshot
    }

    fn enforce_checks(&mut self, ir: &Ir, snapshot: &mut Snapshot) {
        let proxy = self.state.node.proxy(ir);
        let filters = snapshot.resources(ResourceType::Extension);

        // The other filters of an ingress gateway only select backends.
        let rules = if has_peer_filters(proxy.role) {
            filters.version()
        } else {
            filters.shared_version()
        };

        let checks = LazyCell::new(|| proxy.checks());

        self.connections.check(rules, |open| {
            if matches!(proxy.role, Role::Sidecar(_)) || open.is_at_mesh_server() {
                checks.denies_open_connection(open.call())
            } else {
                checks
                    .policies
                    .decide(&checks.trust.trust_domain, open.call())
                    .verdict
                    == Verdict::Denied
            }
        });

        if self.filters != filters.shared_version() {
            self.filters = filters.shared_version();
            self.rejected_filters = BTreeSet::new();
        }

        if self.is_fail_closed() {
            let replacement = deny_all(ir, proxy.role, &self.rejected_filters);
            snapshot
                .resources_mut(ResourceType::Extension)
                .offer(replacement);
        }
    }
}
