//! Imported services as Envoys use them, with one target for each listed endpoint of another cluster. East-west gateways do not need
//! that: they balance connections, and the exporter's gateway selects the endpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use federation_model::endpoint_list::{EndpointClass, stable_hash};
use federation_model::ids::{ClusterId, NetworkId, PortName, Region, Zone};

use crate::endpoint_selector::EndpointSelector;
use crate::{EgressListener, GatewayConfig, ServicePortId, TargetGroup};

/// The part of a [`GatewayConfig`] that only Envoys get.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProxyImports {
    /// The imported TCP ports. Without an entry, Envoys use the targets of the gateways.
    pub ports: BTreeMap<ServicePortId, Arc<ProxyPort>>,
    /// Where the clusters are.
    pub localities: Arc<BTreeMap<ClusterId, ClusterLocality>>,
}

/// A port of an imported service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProxyPort {
    /// The targets by priority.
    pub groups: Arc<Vec<TargetGroup>>,
    /// Whether a FailoverPolicy sets the priorities.
    pub has_failover_policy: bool,
    /// Whether clients prefer endpoints in their zone (`trafficDistribution`).
    pub prefers_zone: bool,
    /// Exporters that are unreachable, recovering or being drained.
    pub impaired: BTreeSet<ClusterId>,
}

/// Where a cluster is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterLocality {
    /// Its network.
    pub network: NetworkId,
    /// Its region.
    pub region: Option<Region>,
    /// Its zone, if it has only one.
    pub zone: Option<Zone>,
}

/// A listed endpoint of another cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteEndpoint {
    /// The service port.
    pub port: ServicePortId,
    /// What the client names in the SNI.
    pub selector: EndpointSelector,
    /// The east-west gateways of its cluster, in the order to try them.
    pub gateways: Vec<SocketAddr>,
    /// The hostname of its pod.
    pub hostname: Option<PortName>,
    /// Its identity and labels.
    pub class: Arc<EndpointClass>,
    /// Whether changes of the list do not arrive at present, so that the pod may be unready or terminating.
    pub is_outdated: bool,
}

impl RemoteEndpoint {
    /// The SNI for connections to it.
    pub fn sni(&self) -> String {
        self.port.subset_sni(&self.selector.to_string())
    }

    /// The address of its target. Envoy tells endpoints apart by their first address, and tries further ones if that fails. A TCP
    /// connection to this multicast address fails at once, without a packet. The address changes with the gateways, so that Envoy
    /// stops using its connections to the former ones.
    pub fn placeholder(&self) -> SocketAddr {
        let gateways: Vec<String> = self.gateways.iter().map(ToString::to_string).collect();
        let [a, b, c, high, low, ..] = stable_hash(&[&self.sni(), &gateways.join(",")]).to_be_bytes();
        (Ipv4Addr::new(239, a, b, c), u16::from_be_bytes([high, low]).max(1)).into()
    }
}

/// Writes `db-0 via 192.0.2.1:15443`, or the id instead of the hostname.
impl fmt::Display for RemoteEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.hostname {
            Some(hostname) => hostname.fmt(f)?,
            None => self.selector.id.fmt(f)?,
        }
        self.gateways.first().map_or(Ok(()), |gateway| write!(f, " via {gateway}"))
    }
}

impl GatewayConfig {
    /// An imported TCP port with the targets for Envoys.
    pub fn proxy_port(&self, id: &ServicePortId) -> Option<EgressListener> {
        let port = self.egress.get(id)?;
        let groups = self.proxies.ports.get(id).map_or(&port.groups, |port| &port.groups);
        Some(EgressListener { groups: Arc::clone(groups), ..port.clone() })
    }
}
