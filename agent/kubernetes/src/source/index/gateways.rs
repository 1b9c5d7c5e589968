//! The addresses of this cluster's gateways: for its own pods, and for other clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::GatewayZones;
use agent_objects::ObjectKey;
use federation_model::cluster::MAX_GATEWAYS;
use federation_model::{Gateway, NamedGateway, ServiceId, Zone};
use k8s_openapi::api::core::v1::{Service, ServicePort};

use crate::source::LocalGateways;
use crate::source::kinds::{LeanEndpoint, LeanSlice, LoadBalancer, Node};

/// The port on which gateways accept mTLS from other clusters.
const MTLS_PORT: i32 = 15443;
/// Its name in the gateways' Service.
const MTLS_NAME: &str = "mtls";

/// The gateways' Service, its slices, and the nodes if they are watched.
#[derive(Debug, Default)]
pub(in crate::source) struct GatewayIndex {
    id: Option<ServiceId>,
    service: Option<(Arc<Service>, LoadBalancer)>,
    slices: BTreeMap<ObjectKey, LeanSlice>,
    pub(in crate::source) nodes: BTreeMap<Arc<str>, Node>,
}

impl GatewayIndex {
    pub(super) fn new(id: Option<ServiceId>) -> Self {
        Self {
            id,
            ..Self::default()
        }
    }

    pub(in crate::source) fn set_service(
        &mut self,
        id: &ServiceId,
        service: Option<&(Arc<Service>, LoadBalancer)>,
    ) -> bool {
        if self.id.as_ref() != Some(id) || self.service.as_ref() == service {
            return false;
        }
        self.service = service.cloned();
        true
    }

    pub(in crate::source) fn set_slice(
        &mut self,
        key: &ObjectKey,
        slice: Option<&(ServiceId, LeanSlice)>,
    ) -> bool {
        match slice.filter(|(service, _)| self.id.as_ref() == Some(service)) {
            Some((_, slice)) if self.slices.get(key) == Some(slice) => false,
            Some((_, slice)) => {
                self.slices.insert(key.clone(), slice.clone());
                true
            }
            None => self.slices.remove(key).is_some(),
        }
    }

    pub(in crate::source) fn set_node(&mut self, name: Arc<str>, node: Node) -> bool {
        let changed = self.nodes.get(&name) != Some(&node);
        if changed {
            self.nodes.insert(name, node);
        }
        changed
    }

    /// Whether the nodes must be watched.
    pub(in crate::source) fn needs_nodes(&self) -> bool {
        self.kind() == "NodePort"
    }

    /// The addresses to publish.
    pub(in crate::source) fn current(&self) -> LocalGateways {
        let Some(id) = &self.id else {
            return LocalGateways::default();
        };

        let ready = self.ready().map(|(address, ..)| address).collect();

        let zones = Arc::new(self.zones());
        let external = match &self.service {
            None => Err(format!("there is no Service {id} for the gateways")),
            Some((service, balancer)) => match self.kind() {
                "LoadBalancer" => balanced(service, balancer),
                "NodePort" => self.on_nodes(service),
                "ExternalName" => Err(format!("Service {id} is of type ExternalName")),
                _ => Ok(self.pods(service)),
            },
        };

        let mut named = Vec::new();
        if let Some((service, balancer)) = &self.service
            && self.kind() == "LoadBalancer"
            && balancer.ips.is_empty()
        {
            named = hosts(service, balancer);
        }

        match external {
            _ if !named.is_empty() => LocalGateways {
                ready,
                zones,
                named,
                ..LocalGateways::default()
            },
            Ok(mut external) => {
                external.sort();
                external.dedup_by_key(|gateway| gateway.address);
                external.truncate(MAX_GATEWAYS);
                LocalGateways {
                    ready,
                    zones,
                    external,
                    ..LocalGateways::default()
                }
            }
            Err(problem) => LocalGateways {
                ready,
                zones,
                problem: Some(problem),
                ..LocalGateways::default()
            },
        }
    }

    fn kind(&self) -> &str {
        let spec = self
            .service
            .as_ref()
            .and_then(|(service, _)| service.spec.as_ref());
        spec.and_then(|spec| spec.type_.as_deref())
            .unwrap_or("ClusterIP")
    }

    /// Ready endpoints, with the slice that each is in.
    fn ready(&self) -> impl Iterator<Item = (IpAddr, &LeanSlice, &LeanEndpoint)> {
        self.slices.values().flat_map(|slice| {
            let ready = slice
                .endpoints
                .iter()
                .filter(|endpoint| endpoint.conditions.ready.unwrap_or(true));

            ready.filter_map(move |endpoint| {
                let address = endpoint.addresses.first()?.parse().ok()?;
                Some((address, slice, endpoint))
            })
        })
    }

    fn zones(&self) -> GatewayZones {
        let mut zones = GatewayZones::default();
        for (address, _, endpoint) in self.ready() {
            let Some(zone) = endpoint
                .zone
                .as_ref()
                .and_then(|it| it.parse::<Zone>().ok())
            else {
                continue;
            };

            if let Some(name) = &endpoint.target_ref.name {
                zones.by_name.insert(name.to_string(), zone.clone());
            }
            zones.by_address.insert(address, zone);
        }
        zones
    }

    /// Pod addresses, for networks in which clusters can reach each other's pods.
    fn pods(&self, service: &Service) -> Vec<Gateway> {
        let name = mtls(service).and_then(|port| port.name.as_deref());
        let each = self.ready().filter_map(|(address, slice, endpoint)| {
            let named = slice.ports.iter().find(|port| port.name.as_deref() == name);
            let port = u16::try_from(named.and_then(|port| port.port).unwrap_or(MTLS_PORT)).ok()?;
            let zone = endpoint.zone.as_ref().and_then(|zone| zone.parse().ok());
            Some(Gateway {
                address: SocketAddr::new(address, port),
                zone,
                weight: 1,
            })
        });

        each.collect()
    }

    fn on_nodes(&self, service: &Service) -> Result<Vec<Gateway>, String> {
        let port = mtls(service)
            .and_then(|port| port.node_port)
            .and_then(|port| u16::try_from(port).ok());
        let port = port.ok_or("the gateways' Service has no node port yet")?;

        let local = service
            .spec
            .as_ref()
            .and_then(|spec| spec.external_traffic_policy.as_deref())
            == Some("Local");

        // With externalTrafficPolicy Local, nodes without a gateway drop the traffic.
        let with_gateway: BTreeSet<&str> = self
            .ready()
            .filter_map(|(.., endpoint)| endpoint.node_name.as_deref())
            .collect();

        // A node port also works on nodes that are excluded from load balancers, such as the only
        // node of a cluster.
        let preferred = self.nodes.values().any(|node| node.ready && !node.excluded);
        let usable = self
            .nodes
            .iter()
            .filter(|(_, node)| node.ready && (!preferred || !node.excluded));

        let reachable = usable.filter(|(name, _)| !local || with_gateway.contains(name.as_ref()));
        let families = service
            .spec
            .as_ref()
            .and_then(|spec| spec.ip_families.as_deref());
        let has_port = |address: &&IpAddr| {
            let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
            families.is_none_or(|families| families.iter().any(|name| name == family))
        };

        let gateways = reachable.flat_map(|(_, node)| {
            let each = node.addresses.iter().filter(has_port);
            each.map(|address| Gateway {
                address: SocketAddr::new(*address, port),
                zone: node.zone.clone(),
                weight: 1,
            })
        });

        let gateways: Vec<Gateway> = gateways.collect();
        if gateways.is_empty() {
            Err("no node with a gateway is ready".to_owned())
        } else {
            Ok(gateways)
        }
    }
}

fn balanced(service: &Service, balancer: &LoadBalancer) -> Result<Vec<Gateway>, String> {
    let port = mtls(service).and_then(|port| u16::try_from(port.port).ok());
    let port = port.ok_or("the gateways' Service has no TCP port")?;

    let addresses: Vec<IpAddr> = balancer
        .ips
        .iter()
        .filter_map(|ip| ip.parse().ok())
        .collect();
    if addresses.is_empty() {
        return Err("the gateways' Service has no address from its load balancer yet".to_owned());
    }

    let gateway = |address| Gateway {
        address: SocketAddr::new(address, port),
        zone: None,
        weight: 1,
    };
    Ok(addresses.into_iter().map(gateway).collect())
}

/// The host names of the load balancer.
fn hosts(service: &Service, balancer: &LoadBalancer) -> Vec<NamedGateway> {
    let Some(port) = mtls(service).and_then(|port| u16::try_from(port.port).ok()) else {
        return Vec::new();
    };
    let named = |host: &String| Some(NamedGateway::new(host.parse().ok()?, port.try_into().ok()?));
    balancer.hostnames.iter().filter_map(named).collect()
}

/// The mTLS port: by name, otherwise by number, otherwise the first TCP port.
fn mtls(service: &Service) -> Option<&ServicePort> {
    let ports = service.spec.as_ref()?.ports.as_deref()?;
    let tcp = || {
        ports
            .iter()
            .filter(|port| port.protocol.as_deref().unwrap_or("TCP") == "TCP")
    };

    tcp()
        .find(|port| port.name.as_deref() == Some(MTLS_NAME))
        .or_else(|| tcp().find(|port| port.port == MTLS_PORT))
        .or_else(|| tcp().next())
}
