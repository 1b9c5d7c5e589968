//! What each sidecar must know about its pod.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::sidecars::{SidecarPod, Topology};
use agent_data_plane::{GatewayConfig, ServicePortId};
use federation_model::AppProtocol;

use super::peer_authentication::PeerPolicies;
use crate::cluster::{MeshObjects, MeshPod};

/// The ports of exports without a Service of their own, by the address of their pod.
pub(crate) type PodExports = BTreeMap<IpAddr, Vec<ServicePortId>>;

/// Finds the exports of single StatefulSet pods.
pub(crate) fn pod_exports(objects: &MeshObjects, federation: &GatewayConfig) -> PodExports {
    let mut exports = PodExports::new();
    for (id, route) in federation.ingress.iter().filter(|(id, _)| !objects.services.contains_key(&id.service))
    {
        for endpoint in route.endpoints.iter() {
            exports.entry(endpoint.ip()).or_default().push(id.clone());
        }
    }
    exports
}

/// The pods with a sidecar or in ambient mode, by `namespace/name`.
pub(crate) fn sidecar_pods(
    objects: &MeshObjects,
    policies: &PeerPolicies<'_>,
    exports: &PodExports,
) -> BTreeMap<String, Arc<SidecarPod>> {
    let mut served: HashMap<IpAddr, Vec<_>> = HashMap::new();
    for (id, service) in &objects.services {
        for port in &service.ports {
            for endpoint in port.endpoints.iter().chain(&port.unready) {
                served.entry(endpoint.ip()).or_default().push((id, port, endpoint.port()));
            }
        }
    }
    let sidecar = |pod: &MeshPod| {
        let zone = pod.node.as_deref().and_then(|node| objects.zones.get(node)).map(ToString::to_string);
        let mut sidecar = SidecarPod {
            service_account: pod.service_account.clone(),
            labels: Arc::clone(&pod.labels),
            workload: Arc::clone(&pod.workload),
            required: policies.required(pod),
            topology: pod
                .node
                .clone()
                .map(Topology::Node)
                .into_iter()
                .chain(zone.map(Topology::Zone))
                .collect(),
            services: pod
                .addresses
                .iter()
                .filter_map(|address| exports.get(address))
                .flatten()
                .cloned()
                .collect(),
            ..SidecarPod::default()
        };
        for &(id, port, target) in pod.addresses.iter().filter_map(|address| served.get(address)).flatten() {
            sidecar.services.insert(ServicePortId { service: id.clone(), port: port.port });
            if id.namespace == pod.namespace {
                sidecar.port_services.entry(target).or_insert_with(|| id.clone());
            }
            // A Service of another namespace must not decide which policies apply.
            if port.app != AppProtocol::Undeclared && id.namespace == pod.namespace {
                let app = if port.app == AppProtocol::Tcp { AppProtocol::Tcp } else { AppProtocol::Http };
                let known = sidecar.protocols.entry(target).or_insert(app);
                if *known != app {
                    *known = AppProtocol::Undeclared;
                }
            }
        }
        Arc::new(sidecar)
    };
    let joining = objects.ambient.iter().filter(|(key, _)| !objects.pods.contains_key(key));
    objects.pods.iter().chain(joining).map(|(key, pod)| (key.to_string(), sidecar(pod))).collect()
}
