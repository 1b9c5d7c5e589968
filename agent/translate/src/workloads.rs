//! From pods and Services to workloads and their endpoints.

mod forwarded_exports;
mod nodes;
pub mod peer_authentication;
mod waypoints;

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::sidecars::PortSet;
use agent_data_plane::{ServicePortId, Via};
use agent_inject::capture::PLAINTEXT_PORTS;
use agent_ir::{
    Clusterset, DataPlaneMode, Endpoint, PortEndpoints, TargetPorts, Topology, Workload, Workloads,
};
use agent_objects::ObjectKey;
use agent_policy::{ClusterDomain, Domain};
use federation_model::{AppProtocol, ClusterId, ServiceId, TrustDomain};

use self::peer_authentication::PeerPolicies;
use crate::cluster::{MeshObjects, MeshPod, MeshPort, MeshService};

pub(crate) use self::forwarded_exports::forwarded_exports;
pub(crate) use self::nodes::ambient_nodes;

/// The default port of HTTP.
const WEB_PORT: u16 = 80;

/// The ports of local Services.
pub(crate) type LocalPorts = BTreeMap<ServicePortId, PortEndpoints>;

/// All pods and virtual machines. Those that are the same in `last` keep their pointers.
pub(crate) fn workloads(
    mesh: &MeshObjects,
    policies: &PeerPolicies<'_>,
    domain: &TrustDomain,
    last: &Workloads,
) -> Workloads {
    let mut served: HashMap<IpAddr, Vec<_>> = HashMap::new();
    for (id, service) in &mesh.services {
        for port in &service.ports {
            for endpoint in port.endpoints.iter().chain(&port.unready) {
                served
                    .entry(endpoint.ip())
                    .or_default()
                    .push((id, port, endpoint.port()));
            }
        }
    }

    let behind_sidecar = PortSet {
        by_default: true,
        exceptions: PLAINTEXT_PORTS.into(),
    };

    let others = mesh
        .pods
        .iter()
        .chain(&mesh.pods_without_sidecar)
        .filter(|(key, _)| !mesh.ambient.contains_key(key));

    let workloads = others.chain(&mesh.ambient).filter_map(|(key, pod)| {
        let mut workload = Workload {
            addresses: pod.addresses.clone(),
            is_in_node_network: pod.is_in_node_network,
            labels: Arc::clone(&pod.labels),
            info: Arc::clone(&pod.workload),
            mode: mode(mesh, key, pod),
            topology: topology(mesh, pod),
            network: pod.network.clone(),
            ..Workload::new(
                domain,
                &pod.namespace,
                Arc::clone(&key.name),
                &pod.service_account,
            )?
        };

        if workload.mode.has_proxy() || workload.mode.is_ambient() {
            policies.apply(&mut workload, &pod.inbound_ports);
            if workload.mode == DataPlaneMode::Sidecar {
                workload.mtls_accepted = workload.mtls_accepted.and(&behind_sidecar);
            }

            for &(id, port, target) in pod
                .addresses
                .iter()
                .filter_map(|address| served.get(address))
                .flatten()
            {
                add_service(&mut workload, id, port, target);
                let is_grpc_web = mesh
                    .services
                    .get(id)
                    .is_some_and(|it| it.grpc_web.contains(&port.port));
                if is_grpc_web && id.namespace == workload.namespace {
                    workload.grpc_web_ports.insert(target);
                }
            }
        }

        Some(workload)
    });

    Workloads::new(workloads, last)
}

fn mode(mesh: &MeshObjects, key: &ObjectKey, pod: &MeshPod) -> DataPlaneMode {
    match (mesh.ambient.contains_key(key), mesh.pods.contains_key(key)) {
        (true, true) => DataPlaneMode::Ambient,
        (true, false) => DataPlaneMode::Joining,
        (false, true) => DataPlaneMode::Sidecar,
        (false, false) if pod.is_gateway() => DataPlaneMode::Gateway,
        (false, false) => DataPlaneMode::Outside,
    }
}

fn topology(mesh: &MeshObjects, pod: &MeshPod) -> Vec<Topology> {
    let Some(node) = &pod.node else {
        return Vec::new();
    };

    let zone = mesh
        .zones
        .get(node.as_str())
        .map(|zone| Topology::Zone(zone.to_string()));

    [Topology::Node(node.clone())]
        .into_iter()
        .chain(zone)
        .collect()
}

/// Records that the port `target` of a workload is an endpoint of a Service.
fn add_service(workload: &mut Workload, id: &ServiceId, port: &MeshPort, target: u16) {
    workload
        .services
        .entry(ServicePortId {
            service: id.clone(),
            port: port.port,
        })
        .or_default()
        .insert(target);

    // A Service of another namespace must not decide which policies apply.
    if id.namespace != workload.namespace {
        return;
    }

    workload
        .port_services
        .entry(target)
        .or_insert_with(|| id.clone());

    if port.port.get() == WEB_PORT {
        workload.web_ports.insert(target);
    }

    let app = match port.app {
        AppProtocol::Undeclared => return,
        AppProtocol::Tcp => AppProtocol::Tcp,
        AppProtocol::Http | AppProtocol::Http2 => AppProtocol::Http,
    };

    let known = workload.protocols.entry(target).or_insert(app);
    if *known != app {
        *known = AppProtocol::Undeclared;
    }
}

/// The endpoints of all TCP ports, for sidecars and node proxies.
pub(crate) fn local_ports(
    mesh: &MeshObjects,
    workloads: &Workloads,
    cluster: &ClusterId,
    cluster_domain: &ClusterDomain,
) -> LocalPorts {
    let mut ports = LocalPorts::new();
    for (id, service) in &mesh.services {
        for port in &service.ports {
            // All sidecars get the same endpoints, so kube-proxy selects those of the node. It
            // needs the address of the Service.
            let through = if service.node_local {
                service.addresses.first().copied()
            } else {
                None
            };

            let endpoints = local_port(
                id,
                service,
                port,
                through,
                workloads,
                cluster,
                cluster_domain,
            );
            ports.insert(
                ServicePortId {
                    service: id.clone(),
                    port: port.port,
                },
                endpoints,
            );
        }
    }

    ports
}

/// Clients use mTLS for endpoints whose proxy accepts it, and accept only the identity of the
/// endpoint's service account. The cluster IP `through` replaces the endpoints.
pub(crate) fn local_port(
    id: &ServiceId,
    service: &MeshService,
    MeshPort {
        port,
        app,
        endpoints,
        zones,
        ..
    }: &MeshPort,
    through: Option<IpAddr>,
    workloads: &Workloads,
    cluster: &ClusterId,
    cluster_domain: &ClusterDomain,
) -> PortEndpoints {
    let host = Domain::Cluster.host(id, cluster_domain);
    let endpoint = |address: SocketAddr| {
        let workload = workloads.at(address.ip()).cloned();
        let identity = workload
            .as_ref()
            .and_then(|pod| pod.mtls_identity(address.port()))
            .cloned();

        let endpoint = Endpoint::new(
            address,
            cluster.clone(),
            Via::sidecar(port.get(), &host, identity),
        );

        Endpoint {
            zone: zones.get(&address.ip()).cloned(),
            workload,
            ..endpoint
        }
    };

    let endpoints = match through {
        Some(address) => vec![endpoint(SocketAddr::new(address, port.get()))],
        None => endpoints.iter().copied().map(endpoint).collect(),
    };

    PortEndpoints {
        vip: service.addresses.clone(),
        sticky: service.sticky,
        affinity_seconds: service.affinity_seconds,
        ..PortEndpoints::new(*app, endpoints)
    }
}

/// The exports of single StatefulSet pods, by the address of the pod.
pub(crate) fn pod_exports(
    mesh: &MeshObjects,
    clusterset: &Clusterset,
) -> BTreeMap<IpAddr, TargetPorts> {
    let mut exports: BTreeMap<_, TargetPorts> = BTreeMap::new();
    for (id, export) in clusterset
        .exports
        .iter()
        .filter(|(id, _)| !mesh.services.contains_key(&id.service))
    {
        for endpoint in export.endpoints.iter() {
            exports
                .entry(endpoint.ip())
                .or_default()
                .entry(id.clone())
                .or_default()
                .insert(endpoint.port());
        }
    }

    exports
}
