//! How pods without a proxy reach imports on Kubernetes: the address of each import, and whether a
//! gateway is on the path.
//!
//! A NetworkPolicy that admits the east-west gateways would admit every local client that connects
//! through them. So clients connect directly to the local pods of such a service, and the gateways
//! forward them only to other clusters. A service with one active cluster is the exception: only a
//! gateway can close its connections after a promotion, so the gateways apply the policy.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::client_filter::ClientAccess;
use agent_data_plane::{GatewayZones, ServicePortId};
use agent_ir::ImportedPort;
use agent_ir::dns::{DnsKind, DnsService};
use federation_model::export::Protocol;
use federation_model::{ClusterId, IpFamily, ServiceId, SharedMap, Zone};

/// Maximum length of a DNS label.
const MAX_LABEL: usize = 63;

/// The settings of the cluster, and the state of its imports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PodAccess {
    /// Whether the agent writes derived Services. The name of an import then resolves to the
    /// cluster IPs of its Service, and otherwise to its VIPs.
    pub has_derived_services: bool,
    /// The imports that have a derived Service or a NetworkPolicy.
    pub services: SharedMap<ServiceId, ServiceAccess>,
    /// `None` if these pods ignore `trafficDistribution`.
    pub gateway_zones: Option<Arc<GatewayZones>>,
    /// Which clients the gateways admit.
    pub clients: ClientAccess,
    /// Whether `clients` is unknown, because the pods are not listed yet.
    pub awaits_pods: bool,
}

/// How pods reach one import.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceAccess {
    /// The addresses of its derived Service, in the IP families that pods use.
    pub cluster_ips: Vec<IpAddr>,
    /// The path to its local pods.
    pub local_path: LocalPath,
    /// The IP family of these pods, if clients connect directly and their Service has only one.
    pub only_family: Option<IpFamily>,
    /// Whether its local Service has a network policy that the gateways cannot evaluate, so that no
    /// client may fail over under the name of that Service.
    pub has_unevaluated_policy: bool,
}

/// The path from local clients without a proxy to the local pods of an import.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LocalPath {
    /// Through the east-west gateways.
    #[default]
    Gateway,
    /// Through the east-west gateways, which apply the NetworkPolicies of the pods.
    FilteringGateway,
    /// Direct. The gateways still forward to the pods, until kube-proxy has applied the change.
    BecomingDirect,
    /// Only direct.
    Direct,
}

impl LocalPath {
    /// Whether the derived Service lists the local pods.
    pub fn is_direct(self) -> bool {
        matches!(self, Self::BecomingDirect | Self::Direct)
    }
}

impl PodAccess {
    /// See [`agent_ir::Clusterset::clients`].
    pub(crate) fn clients(&self) -> Option<ClientAccess> {
        if self.awaits_pods {
            None
        } else {
            Some(self.clients.clone())
        }
    }
}

impl ServiceAccess {
    /// The cluster IPs that clients get.
    pub fn addresses(&self) -> Vec<IpAddr> {
        let of_pods = self
            .cluster_ips
            .iter()
            .find(|address| Some(IpFamily::of(**address)) == self.only_family);
        of_pods.map_or_else(|| self.cluster_ips.clone(), |address| vec![*address])
    }
}

/// The endpoints that derived Services list instead of the gateways.
pub type DirectEndpoints = SharedMap<ServiceId, Arc<[DirectEndpoint]>>;

/// A local pod, or an endpoint of a headless import.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirectEndpoint {
    pub address: IpAddr,
    /// Its DNS label under the name of a headless Service.
    pub hostname: Option<String>,
    /// Set for a local pod whose node has a zone.
    pub zone: Option<Zone>,
    /// Its own port for each port of the import that it serves. Empty for a headless import.
    pub ports: BTreeMap<(NonZeroU16, Protocol), NonZeroU16>,
}

/// What each import offers to a local Service that fails over under its own name.
pub type RemoteTargets = SharedMap<ServiceId, Arc<RemotePorts>>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemotePorts {
    /// The ports for which the gateways have a target in another cluster.
    pub served: BTreeSet<(NonZeroU16, Protocol)>,
    /// Whether the service has one active cluster.
    pub is_manual: bool,
}

pub(crate) fn remote_ports<'a>(
    local: &ClusterId,
    ports: impl Iterator<Item = (Protocol, &'a (ServicePortId, Arc<ImportedPort>))>,
) -> RemotePorts {
    let mut remote = RemotePorts::default();
    for (protocol, (id, import)) in ports {
        let mut targets = import.by_gateway.iter().flat_map(|it| &it.endpoints);
        if targets.any(|target| target.cluster != *local) {
            remote.served.insert((id.port, protocol));
        }
        remote.is_manual |= import.is_manual;
    }
    remote
}

/// Whether a value of `trafficDistribution` prefers the client's zone. A client has no endpoints of
/// other clusters on its node, so it also does for `PreferSameNode`.
pub fn prefers_zone(traffic_distribution: Option<&str>) -> bool {
    matches!(
        traffic_distribution,
        Some("PreferClose" | "PreferSameZone" | "PreferSameNode")
    )
}

/// The local pods, with the ports for which the local cluster has the first priority.
pub(crate) fn preferred_pods<'a>(
    local: &ClusterId,
    ports: impl Iterator<Item = (Protocol, &'a (ServicePortId, Arc<ImportedPort>))>,
) -> Arc<[DirectEndpoint]> {
    let mut pods: BTreeMap<(IpAddr, Option<&Zone>), BTreeMap<_, _>> = BTreeMap::new();
    for (protocol, (id, import)) in ports {
        let preferred = import
            .by_gateway
            .iter()
            .take(1)
            .flat_map(|priority| &priority.endpoints);

        for endpoint in preferred.filter(|endpoint| endpoint.cluster == *local) {
            let target = NonZeroU16::new(endpoint.address.port());
            pods.entry((endpoint.address.ip(), endpoint.zone.as_ref()))
                .or_default()
                .extend(target.map(|port| ((id.port, protocol), port)));
        }
    }

    pods.into_iter()
        .map(|((address, zone), ports)| DirectEndpoint {
            address,
            zone: zone.cloned(),
            hostname: None,
            ports,
        })
        .collect()
}

/// The addresses in the DNS records of a headless import. The label of each is `HOSTNAME-CLUSTER`.
pub(crate) fn headless_endpoints(records: &DnsService) -> Option<Arc<[DirectEndpoint]>> {
    let DnsKind::Headless(endpoints) = &records.kind else {
        return None;
    };

    let endpoints = endpoints.iter().map(|endpoint| {
        let label = format!("{}-{}", endpoint.hostname, endpoint.cluster);
        let hostname = if label.len() <= MAX_LABEL {
            Some(label)
        } else {
            None
        };

        DirectEndpoint {
            address: endpoint.address,
            hostname,
            zone: None,
            ports: BTreeMap::new(),
        }
    });

    Some(endpoints.collect())
}
