//! Selects the resources of one Envoy.

use std::sync::PoisonError;

use agent_policy::{Client, GatewayTarget, PolicyTarget, Verdict};
use federation_model::sidecars::{PortSet, SidecarPod};

use super::XdsServer;
use crate::build::{self, PodDestinations, Sidecar};
use crate::config::PublishedConfig;
use crate::credential::Credential;
use crate::node::NodeInfo;
use crate::open_connections::ConnectionMonitor;
use crate::open_connections::report::OpenConnection;
use crate::resource::{ByName, Snapshot};
use crate::session::Session;

/// What the resources of an Envoy depend on, apart from the configuration.
pub(super) struct Proxy {
    pub(super) node: NodeInfo,
    pub(super) destinations: PodDestinations,
    pub(super) credential: Credential,
    pub(super) connections: ConnectionMonitor,
}

impl Proxy {
    /// Returns whether a request changes the resources.
    pub(super) fn observe<S: Session>(&mut self, request: &S::Request) -> bool {
        let mut has_changed = self.destinations.add(S::requested_clusters(request));
        // Other generations would close the connections of the Envoy.
        has_changed |= self.connections.generations.restore(&S::held_listeners(request));
        has_changed && self.node.meta.pod_ips.is_some()
    }
}

impl XdsServer {
    /// The resources that an Envoy would get, without its certificate. `None` before the first configuration.
    pub fn preview(&self, node: NodeInfo) -> Option<Snapshot> {
        let current = self.config.current()?;
        let mut credential = Credential::issue(&*self.issuer, &node, &current.config.trust_domain);
        credential.secrets.clear();
        let connections = self.connections.monitor(&node.id);
        Some(self.build_snapshot(
            &current,
            &mut Proxy { node, destinations: PodDestinations::default(), credential, connections },
        ))
    }

    /// Builds the resources of one Envoy. The shared ones are built once per configuration.
    pub(super) fn build_snapshot(&self, current: &PublishedConfig, proxy: &mut Proxy) -> Snapshot {
        let mut snapshot = self.select_resources(current, proxy);
        proxy.connections.generations.apply(snapshot.listeners_mut());
        snapshot
    }

    fn select_resources(&self, current: &PublishedConfig, proxy: &mut Proxy) -> Snapshot {
        let Proxy { node, destinations, credential, connections } = proxy;
        let (sequence, config, secrets) = (current.sequence, &current.config, &credential.secrets);
        let shared = self.shared.lock().unwrap_or_else(PoisonError::into_inner).build(config);
        let Some(pod_ips) = &node.meta.pod_ips else {
            return build::snapshot(sequence, config, &shared, node, secrets);
        };
        let local = self.mesh.borrow().clone().unwrap_or_default();
        let mut builder = self.mesh_builder.lock().unwrap_or_else(PoisonError::into_inner);
        let mesh = builder.build(config, &local);
        let ipv6 = pod_ips.contains(':');
        let (namespace, account) =
            (node.meta.namespace.as_ref(), node.meta.service_account.as_deref().unwrap_or_default());
        let denies = |target, open: &OpenConnection| {
            namespace.is_some_and(|namespace| {
                local.access.decide(namespace, target, &config.trust_domain, open.call()).verdict
                    == Verdict::Denied
            })
        };
        let version = |filters: &ByName| filters.values().map(|filter| &*filter.version).collect::<String>();
        if node.meta.gateway {
            let account = format!("{}/{account}", namespace.map_or("", |namespace| namespace.as_str()));
            let unknown = GatewayTarget::default();
            let gateway = local.gateway_targets.get(&account).unwrap_or(&unknown);
            let access = builder.access(namespace, PolicyTarget::Gateway(gateway));
            connections.check(&version(&access), |open| denies(PolicyTarget::Gateway(gateway), open));
            return build::ingress_snapshot(sequence, &shared, &mesh, &account, ipv6, (secrets, &access));
        }

        let known = local.sidecars.get(&node.id).filter(|pod| pod.service_account == account);
        // Any PeerAuthentication could apply to a pod that the agent does not know.
        let unknown = SidecarPod { required: PortSet::all(), ..SidecarPod::default() };
        let pod = known.map_or(&unknown, AsRef::as_ref);
        let mut filters = builder.inbound.filters(pod);
        filters.extend(
            builder.access(namespace, PolicyTarget::Pod(known.map(|pod| &*pod.labels))).as_ref().clone(),
        );
        connections.check(&version(&filters), |open| {
            open.is_peer_denied(config, pod) || denies(PolicyTarget::Pod(Some(&pod.labels)), open)
        });
        let client = Client { namespace, labels: &pod.labels };
        let scope = builder.scope(client);
        let inbound = builder.inbound.listener(pod, ipv6);
        let nearby = builder.nearby_endpoints(&pod.topology);
        let sidecar = Sidecar { inbound, nearby, ipv6, secrets, client, scope: scope.as_deref(), filters };
        build::sidecar_snapshot((sequence, config), &local, &shared, &mesh, destinations, sidecar)
    }
}
