//! Builds the workloads whose pod, node or Services have changed.

use std::collections::BTreeSet;
use std::mem::replace;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_data_plane::sidecars::PortSet;
use agent_inject::capture::PLAINTEXT_PORTS;
use agent_ir::memo::{Derived, is_new};
use agent_ir::{DataPlaneMode, Topology, Workload, Workloads};
use agent_objects::{ObjectKey, PeerAuthentication, Table};
use agent_policy::RootNamespaces;
use federation_model::{AppProtocol, ServiceId, TrustDomain};

use super::peer_authentication::PeerPolicies;
use crate::cluster::{MeshObjects, MeshPod, MeshService, Services};

/// The default port of HTTP.
const WEB_PORT: u16 = 80;

/// An endpoint of a service port, ready or not.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Served {
    address: IpAddr,
    port: ServicePortId,
    target: u16,
}

/// What a Service says about the protocol of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Declared {
    app: AppProtocol,
    is_grpc_web: bool,
}

/// All pods and virtual machines.
#[derive(Debug, Default)]
pub(crate) struct WorkloadTable {
    /// What all workloads depend on.
    basis: Option<(Table<PeerAuthentication>, TrustDomain)>,
    mesh: MeshObjects,
    served: Derived<Services, Served, Declared>,
    workloads: Arc<Workloads>,
}

impl WorkloadTable {
    /// Workloads that stay the same keep their pointers.
    pub(crate) fn update(
        &mut self,
        mesh: &MeshObjects,
        policies: &Table<PeerAuthentication>,
        root: &RootNamespaces,
        domain: &TrustDomain,
    ) -> Arc<Workloads> {
        let before = replace(&mut self.mesh, mesh.clone());
        let mut stale = BTreeSet::from_iter(mesh.changed_pods(&before).into_iter().cloned());

        let was_served = self.served.table().clone();
        let served = self.served.update(&mesh.services, endpoints);
        for endpoint in served.changed_keys(&was_served) {
            stale.extend(
                self.workloads
                    .all_at(endpoint.address)
                    .iter()
                    .map(|it| object_key(it)),
            );
        }

        let nodes = BTreeSet::from_iter(mesh.zones.changed_keys(&before.zones).map(AsRef::as_ref));
        let has_new_basis = is_new(&mut self.basis, (policies.clone(), domain.clone()));
        if has_new_basis || !nodes.is_empty() {
            let has_new_zone =
                |pod: &MeshPod| pod.node.as_deref().is_some_and(|it| nodes.contains(it));
            let pods = mesh.pod_tables().into_iter().flatten();
            let concerned = pods.filter(|(_, pod)| has_new_basis || has_new_zone(pod));
            stale.extend(concerned.map(|(key, _)| key.clone()));
        }

        if !stale.is_empty() {
            let policies = PeerPolicies::new(policies, root);
            let mut workloads = Workloads::clone(&self.workloads);
            for key in &stale {
                workloads.set(&key.to_string(), self.workload(key, &policies, domain));
            }
            self.workloads = Arc::new(workloads);
        }

        Arc::clone(&self.workloads)
    }

    fn workload(
        &self,
        key: &ObjectKey,
        policies: &PeerPolicies<'_>,
        domain: &TrustDomain,
    ) -> Option<Workload> {
        let pod = self.mesh.pod(key)?;
        let mut workload = Workload {
            addresses: pod.addresses.clone(),
            is_in_node_network: pod.is_in_node_network,
            labels: Arc::clone(&pod.labels),
            info: Arc::clone(&pod.workload),
            mode: mode(&self.mesh, key, pod),
            sidecar_killed_at: pod.sidecar_killed_at,
            topology: topology(&self.mesh, pod),
            network: pod.network.clone(),
            ..Workload::new(
                domain,
                &pod.namespace,
                Arc::clone(&key.name),
                &pod.service_account,
            )?
        };

        if !workload.mode.has_proxy() && !workload.mode.is_ambient() {
            return Some(workload);
        }

        policies.apply(&mut workload, &pod.inbound_ports);
        if workload.mode == DataPlaneMode::Sidecar {
            let behind_sidecar = PortSet {
                by_default: true,
                exceptions: PLAINTEXT_PORTS.into(),
            };
            workload.mtls_accepted = workload.mtls_accepted.and(&behind_sidecar);
        }

        for address in &pod.addresses {
            for (served, declared) in self.served.table().group(|it| it.address.cmp(address)) {
                add_service(&mut workload, served, *declared);
            }
        }

        Some(workload)
    }
}

fn endpoints(id: &ServiceId, service: &Arc<MeshService>) -> Vec<(Served, Declared)> {
    let ports = service.ports.iter().flat_map(|port| {
        let declared = Declared {
            app: port.app,
            is_grpc_web: service.grpc_web.contains(&port.port),
        };

        let served = move |endpoint: &SocketAddr| Served {
            address: endpoint.ip(),
            port: ServicePortId {
                service: id.clone(),
                port: port.port,
            },
            target: endpoint.port(),
        };
        let endpoints = port.endpoints.iter().chain(&port.unready);
        endpoints.map(move |endpoint| (served(endpoint), declared))
    });
    ports.collect()
}

fn object_key(workload: &Workload) -> ObjectKey {
    ObjectKey {
        namespace: workload.namespace.as_str().into(),
        name: Arc::clone(&workload.name),
    }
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

/// Records that a port of a workload is an endpoint of a Service.
fn add_service(workload: &mut Workload, served: &Served, declared: Declared) {
    let ServicePortId { service, port } = &served.port;
    let target = served.target;
    workload
        .services
        .entry(served.port.clone())
        .or_default()
        .insert(target);

    // A Service of another namespace must not decide which policies apply.
    if service.namespace != workload.namespace {
        return;
    }

    workload
        .port_services
        .entry(target)
        .or_insert_with(|| service.clone());
    if port.get() == WEB_PORT {
        workload.web_ports.insert(target);
    }
    if declared.is_grpc_web {
        workload.grpc_web_ports.insert(target);
    }

    let app = match declared.app {
        AppProtocol::Undeclared => return,
        AppProtocol::Tcp => AppProtocol::Tcp,
        AppProtocol::Http | AppProtocol::Http2 => AppProtocol::Http,
    };

    let known = workload.protocols.entry(target).or_insert(app);
    if *known != app {
        *known = AppProtocol::Undeclared;
    }
}
