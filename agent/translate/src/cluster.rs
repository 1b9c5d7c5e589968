//! The decoded Services, pods and nodes of the local cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU16, NonZeroU32};
use std::sync::Arc;

use agent_data_plane::sidecars::PortSet;
use agent_data_plane::workload_info::WorkloadInfo;
use agent_inject::ProxyUser;
use agent_inject::gateway::MANAGED_LABEL;
use agent_inject::istio::Topology;
use agent_ir::{PodNetwork, TopologyHints};
use agent_objects::service_labels::{LabelSettings, Labels, metrics_ports};
use agent_objects::{LocalObjects, ObjectKey, Resource, RouteObject, Slices, Table};
use federation_model::export::{Protocol, SessionAffinity};
use federation_model::{
    AppProtocol, Namespace, PortName, ServiceId, ServicePort, SharedMap, UnixMillis, Zone,
};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Service, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

mod ambient;
pub(crate) mod endpoint_index;
pub(crate) mod endpoints;
pub mod machines;
mod pod;
mod topology;

use agent_exports::derive::{cluster_ip_ports, service_backends, session_affinity};
use agent_exports::local::InvalidExport;
pub use ambient::{AmbientSettings, Enrollment, waypoint_labels};
pub use endpoints::EndpointFilter;
pub use pod::workload_name;

use crate::ingress::NamespaceLabels;

/// The Services of a cluster.
pub type Services = SharedMap<ServiceId, Arc<MeshService>>;

/// The `podCIDRs` of each node.
pub type NodeRanges = SharedMap<Arc<str>, Vec<IpNet>>;

/// What sidecars need to know about their cluster. Successive versions share their unchanged
/// entries, so clones and comparisons are cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MeshObjects {
    /// Services, also headless and ExternalName ones.
    pub services: Services,
    /// The cluster IPs of the derived Services of imports.
    pub derived_services: SharedMap<ServiceId, Vec<IpAddr>>,
    /// The Services from which an [`EndpointFilter`] has removed endpoints, with the first of these
    /// addresses.
    pub ignored_endpoints: SharedMap<ServiceId, IpAddr>,
    /// The labels of namespaces.
    pub namespaces: NamespaceLabels,
    /// The users of proxies in the namespaces that prescribe one.
    pub proxy_users: SharedMap<Namespace, ProxyUser>,
    /// The pods that accept mTLS: those with a sidecar, and ambient pods whose connections are
    /// redirected.
    pub pods: Table<MeshPod>,
    /// The other pods, also those of gateways.
    pub pods_without_sidecar: Table<MeshPod>,
    /// The pods whose labels ask for ambient mode.
    pub ambient: Table<MeshPod>,
    /// The name of the waypoint of each Service that has one.
    pub service_waypoints: SharedMap<ServiceId, String>,
    /// The zones of nodes.
    pub zones: SharedMap<Arc<str>, Arc<Zone>>,
    pub pod_ranges: NodeRanges,
    /// The routes of services and Gateways, for their status.
    pub routes: SharedMap<RouteKey, Arc<RouteObject>>,
}

impl MeshObjects {
    /// A pod of any of the tables.
    pub(crate) fn pod(&self, key: &ObjectKey) -> Option<&Arc<MeshPod>> {
        self.pod_tables()
            .into_iter()
            .find_map(|table| table.get(key))
    }

    /// The pods that have changed since `before`, or have moved to another table.
    pub(crate) fn changed_pods<'a>(&'a self, before: &'a Self) -> BTreeSet<&'a ObjectKey> {
        let tables = self.pod_tables().into_iter().zip(before.pod_tables());
        tables
            .flat_map(|(new, old)| new.changed_keys(old))
            .collect()
    }

    /// An ambient pod is in two of them.
    pub(crate) fn pod_tables(&self) -> [&Table<MeshPod>; 3] {
        [&self.ambient, &self.pods, &self.pods_without_sidecar]
    }

    /// The Services that are not of the type `ExternalName`.
    pub(crate) fn services_with_ports(
        &self,
    ) -> impl Iterator<Item = (&ServiceId, &Arc<MeshService>)> {
        self.services
            .iter()
            .filter(|(_, service)| service.external_name.is_none())
    }

    /// The Services in files. An invalid one has no ports.
    pub fn from_files(objects: &LocalObjects) -> Self {
        let services = objects.services.iter().filter_map(|(id, service)| {
            let spec = service.spec.as_ref()?;
            let addresses = spec
                .cluster_ip
                .iter()
                .filter_map(|address| address.parse().ok())
                .collect();

            let slices = objects.slices.get(id).cloned().unwrap_or_default();
            let labels = LabelSettings::default().decide_by_own_labels(id, service);
            let mut service = MeshService::new(service, addresses, &slices)
                .transpose()?
                .unwrap_or_default();
            service.has_failover_label = labels.failover == Some(Ok(()));
            Some((id.clone(), Arc::new(service)))
        });

        Self {
            services: services.collect(),
            ..Self::default()
        }
    }
}

/// The kind of a route, with its namespace and name.
pub type RouteKey = (&'static Resource, ObjectKey);

/// A decoded Pod. The translation makes it an [`agent_ir::Workload`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeshPod {
    pub namespace: Namespace,
    /// The name of its service account.
    pub service_account: String,
    /// Its addresses; none while it starts, and after its end.
    pub addresses: Vec<IpAddr>,
    /// Whether they come from the network of its node.
    pub is_in_node_network: bool,
    pub labels: Arc<BTreeMap<String, String>>,
    pub workload: Arc<WorkloadInfo>,
    /// The ports whose connections are redirected to the sidecar.
    pub inbound_ports: PortSet,
    /// When its sidecar was last killed while an application of the pod ran.
    pub sidecar_killed_at: Option<UnixMillis>,
    /// Its node; `None` until it is scheduled.
    pub node: Option<String>,
    /// Set for a gateway whose Deployment the user owns.
    pub gateway: Option<Topology>,
    /// For the node proxy. `None` without a network namespace of its own.
    pub network: Option<Arc<PodNetwork>>,
}

impl MeshPod {
    /// Whether it belongs to an ingress or egress gateway.
    pub(crate) fn is_gateway(&self) -> bool {
        self.gateway.is_some()
            || self
                .labels
                .get(MANAGED_LABEL.0)
                .is_some_and(|manager| manager == MANAGED_LABEL.1)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MeshService {
    /// Its cluster IPs; none for a headless one, which only Gateways use.
    pub addresses: Vec<IpAddr>,
    /// Its TCP ports.
    pub ports: Vec<MeshPort>,
    /// Its UDP ports, which only Gateways use.
    pub udp: Vec<MeshPort>,
    /// The `targetPort` of each port that has one.
    pub target_ports: BTreeMap<(NonZeroU16, Protocol), TargetPort>,
    /// Whether connections of one client go to the same endpoint.
    pub sticky: bool,
    /// With `sticky`: how long an idle client keeps its endpoint.
    pub affinity_seconds: Option<NonZeroU32>,
    /// Whether clients use only endpoints on their own node (`internalTrafficPolicy: Local`).
    pub node_local: bool,
    /// Whether `isthmus.dev/cluster-local=failover` applies to it.
    pub has_failover_label: bool,
    /// Whether it has `isthmus.dev/cluster-local=only`.
    pub is_regional: bool,
    /// The ports that never fail over.
    pub metrics_ports: BTreeSet<NonZeroU16>,
    /// The endpoints that clients prefer (`trafficDistribution`, or topology aware routing).
    pub hints: TopologyHints,
    /// Its TCP ports whose name or `appProtocol` begins with `grpc-web`.
    pub grpc_web: BTreeSet<NonZeroU16>,
    /// The labels of its pods. Empty if users write its EndpointSlices.
    pub selector: BTreeMap<String, String>,
    /// Its [`waypoint_labels`].
    pub waypoint_labels: BTreeMap<String, String>,
    /// Set for the type `ExternalName`. Such a Service has nothing else.
    pub external_name: Option<ExternalName>,
}

/// The port of the pods to which a port of their Service leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TargetPort {
    Number(u16),
    Name(String),
}

/// What an ExternalName Service stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExternalName {
    /// The DNS name, without a dot at its end.
    pub host: String,
    /// The ports that the Service lists. Its clients can use all ports of the host.
    pub ports: BTreeSet<NonZeroU16>,
}

/// A port of a Service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeshPort {
    /// Its number.
    pub port: NonZeroU16,
    pub name: Option<PortName>,
    /// The application protocol.
    pub app: AppProtocol,
    /// The endpoints that may receive traffic.
    pub endpoints: BTreeSet<SocketAddr>,
    /// The others.
    pub unready: BTreeSet<SocketAddr>,
    /// The zones of the endpoints that have one.
    pub zones: BTreeMap<IpAddr, Zone>,
}

impl MeshService {
    /// The addresses of all its endpoints, ready or not. An address can appear several times.
    pub(crate) fn endpoint_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let ports = self.ports.iter().chain(&self.udp);
        ports
            .flat_map(|port| port.endpoints.iter().chain(&port.unready))
            .map(SocketAddr::ip)
    }

    /// Removes the endpoints with other addresses.
    pub(crate) fn retain_endpoints(&mut self, keep: impl Fn(IpAddr) -> bool) {
        for port in self.ports.iter_mut().chain(&mut self.udp) {
            port.endpoints.retain(|endpoint| keep(endpoint.ip()));
            port.unready.retain(|endpoint| keep(endpoint.ip()));
        }
    }

    /// A Service with the given cluster IPs; `None` if it has no TCP or UDP port and no external
    /// name.
    ///
    /// # Errors
    /// If a field of the Service or of its EndpointSlices is invalid.
    pub fn new(
        service: &Service,
        addresses: Vec<IpAddr>,
        slices: &Slices,
    ) -> Result<Option<Self>, InvalidExport> {
        let Some(spec) = service.spec.as_ref() else {
            return Ok(None);
        };

        if spec.type_.as_deref() == Some("ExternalName") {
            return Ok(Some(Self {
                external_name: Some(external_name(spec)),
                ..Self::default()
            }));
        }

        let all = cluster_ip_ports(spec)?;
        let has_udp = all.iter().any(|port| port.protocol == Protocol::Udp);
        let udp = if has_udp {
            mesh_ports(spec, &all, slices, Protocol::Udp)?
        } else {
            Vec::new()
        };

        let ports = mesh_ports(spec, &all, slices, Protocol::Tcp)?;
        let sticky = spec.session_affinity.as_deref() == Some("ClientIP");
        let node_local = spec.internal_traffic_policy.as_deref() == Some("Local");

        if ports.is_empty() && udp.is_empty() {
            return Ok(None);
        }

        Ok(Some(Self {
            addresses,
            ports,
            udp,
            target_ports: target_ports(spec),
            sticky,
            affinity_seconds: session_affinity(spec)
                .ok()
                .and_then(SessionAffinity::timeout_seconds),
            node_local,
            has_failover_label: false,
            is_regional: Labels::of_service(service).is_regional(),
            metrics_ports: metrics_ports(service),
            hints: topology::hints(slices),
            grpc_web: all
                .iter()
                .filter(|port| is_grpc_web(port))
                .map(|port| port.port)
                .collect(),
            selector: spec.selector.clone().unwrap_or_default(),
            waypoint_labels: waypoint_labels(&service.metadata),
            external_name: None,
        }))
    }
}

/// `None` for SCTP, which no proxy forwards.
fn parse_protocol(name: &str) -> Option<Protocol> {
    match name {
        "" | "TCP" => Some(Protocol::Tcp),
        "UDP" => Some(Protocol::Udp),
        _ => None,
    }
}

fn target_ports(spec: &ServiceSpec) -> BTreeMap<(NonZeroU16, Protocol), TargetPort> {
    let ports = spec.ports.iter().flatten().filter_map(|port| {
        let number = NonZeroU16::new(port.port.try_into().ok()?)?;
        let protocol = parse_protocol(port.protocol.as_deref().unwrap_or_default())?;
        let target = match port.target_port.as_ref()? {
            IntOrString::Int(target) => TargetPort::Number((*target).try_into().ok()?),
            IntOrString::String(name) => TargetPort::Name(name.clone()),
        };
        Some(((number, protocol), target))
    });
    ports.collect()
}

fn external_name(spec: &ServiceSpec) -> ExternalName {
    let host = spec
        .external_name
        .as_deref()
        .unwrap_or_default()
        .trim_end_matches('.')
        .to_owned();

    let ports = spec
        .ports
        .iter()
        .flatten()
        .filter_map(|port| NonZeroU16::new(port.port.try_into().ok()?));

    ExternalName {
        host,
        ports: ports.collect(),
    }
}

/// The ports of one protocol, with their endpoints.
fn mesh_ports(
    spec: &ServiceSpec,
    all: &[ServicePort],
    slices: &Slices,
    protocol: Protocol,
) -> Result<Vec<MeshPort>, InvalidExport> {
    let backends = service_backends(spec, all, slices, protocol)?;
    let ports = all.iter().filter(|port| port.protocol == protocol);

    let addresses = |port, ready| {
        backends
            .iter()
            .filter(|it| (it.port, it.ready) == (port, ready))
            .map(|it| it.address)
            .collect()
    };

    let port = |port: &ServicePort| MeshPort {
        port: port.port,
        name: port.name.clone(),
        app: port.application_protocol(),
        endpoints: addresses(port.port, true),
        unready: addresses(port.port, false),
        zones: backends
            .iter()
            .filter_map(|it| Some((it.address.ip(), it.zone.clone()?)))
            .collect(),
    };

    Ok(ports.map(port).collect())
}

fn is_grpc_web(port: &ServicePort) -> bool {
    let declared = port
        .app_protocol
        .as_deref()
        .or_else(|| port.name.as_ref().map(PortName::as_str));
    port.protocol == Protocol::Tcp
        && declared.is_some_and(|name| name.to_ascii_lowercase().starts_with("grpc-web"))
}

#[cfg(test)]
mod tests;
