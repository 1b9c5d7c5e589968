//! Encodes the IR as the configuration of east-west gateways. Node proxies get service ports in the
//! same form.

mod zone;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::client_filter::{ClientAccess, FiltersByPort};
use agent_data_plane::{
    EgressListener, GatewayConfig, ServicePortId, Target, TargetGroup, Trust, Via,
};
use federation_model::{ClusterId, SharedMap};

use self::zone::ZonePreference;
use crate::memo::Derived;
use crate::{Clusterset, Endpoint, Imports, PortEndpoints};

/// What the listeners depend on, besides their imports.
#[derive(Debug, Clone, PartialEq)]
struct Settings {
    local: ClusterId,
    listen_ports: Arc<BTreeMap<ServicePortId, NonZeroU16>>,
    /// With it, an import without a port is left out.
    needs_port: bool,
    zone: Option<ZonePreference>,
    /// The filters that the gateway would ignore.
    ignored_filters: Arc<FiltersByPort>,
}

type Listeners = Derived<Imports, ServicePortId, EgressListener, Settings>;

/// Encodes successive versions. The targets of unchanged imports keep their pointers, which makes
/// patches cheap.
#[derive(Debug, Default)]
pub struct GatewayEncoder {
    /// The name of the gateway.
    gateway: String,
    tcp: Listeners,
    udp: Listeners,
    /// Whether the gateways listen on ports that the agent assigns, instead of on the VIPs.
    has_assigned_ports: bool,
    /// Set for a gateway of release 0.5. It would admit all clients, so it gets no targets in other
    /// clusters for a port with a filter.
    pub ignores_client_filters: bool,
}

impl GatewayEncoder {
    /// Encodes for the gateway with this name. With `has_assigned_ports`, it leaves out the imports
    /// that have no port yet. The gateway would listen on their VIPs.
    pub fn new(gateway: String, has_assigned_ports: bool) -> Self {
        Self {
            gateway,
            has_assigned_ports,
            ..Self::default()
        }
    }

    /// The complete configuration.
    pub fn encode(&mut self, clusterset: &Clusterset) -> GatewayConfig {
        let mut clients = clusterset.clients.clone().unwrap_or_default();
        let ignored = if self.ignores_client_filters {
            std::mem::take(&mut clients)
        } else {
            ClientAccess::default()
        };

        let tcp = Settings {
            local: clusterset.trust.cluster.clone(),
            listen_ports: Arc::clone(&clusterset.listen_ports),
            needs_port: self.has_assigned_ports,
            zone: ZonePreference::new(&self.gateway, &clusterset.gateway_zones),
            ignored_filters: ignored.tcp,
        };
        let udp = Settings {
            ignored_filters: ignored.udp,
            ..tcp.clone()
        };

        GatewayConfig {
            trust: Trust::clone(&clusterset.trust),
            peers: clusterset.gateways.clone(),
            paths: clusterset.paths.clone(),
            ingress: clusterset.exports.clone(),
            egress: listeners(&mut self.tcp, &clusterset.imports, tcp),
            udp_ingress: clusterset.udp_exports.clone(),
            udp_egress: listeners(&mut self.udp, &clusterset.udp_imports, udp),
            drains: clusterset.drains.clone(),
            withheld_endpoints: clusterset.withheld_endpoints.clone(),
            active_exports: clusterset.active_exports.clone(),
            clients,
        }
    }
}

/// A gateway balances between clusters, and the exporter's gateway selects the endpoint.
fn listeners(
    cache: &mut Listeners,
    imports: &Imports,
    settings: Settings,
) -> SharedMap<ServicePortId, EgressListener> {
    cache.update_with(settings, imports, |settings, id, import| {
        let local = &settings.local;
        let listen_port = settings.listen_ports.get(id).copied();
        if settings.needs_port && listen_port.is_none() {
            return None;
        }

        let mut port = PortEndpoints {
            priorities: Arc::clone(&import.by_gateway),
            ..import.port.clone()
        };
        if import.is_direct {
            port.filter_map(|endpoint| (endpoint.cluster != *local).then_some(endpoint));
        }

        let ignored = settings.ignored_filters.get(id);
        if ignored.is_some_and(|filters| !filters.remote.is_open()) {
            port.filter_map(|endpoint| (endpoint.cluster == *local).then_some(endpoint));
        }

        // With session affinity, all gateways must select the same endpoint for a client.
        if let Some(zone) = &settings.zone
            && import.prefers_zone
            && !port.sticky
        {
            let priorities = port.priorities.iter();
            port.priorities = Arc::new(priorities.flat_map(|it| zone.split(it, local)).collect());
        }

        let listener = EgressListener {
            listen_port,
            ..EgressListener::from(&port)
        };
        Some((id.clone(), listener))
    })
}

impl From<&PortEndpoints> for EgressListener {
    fn from(port: &PortEndpoints) -> Self {
        let groups = port.priorities.iter().map(|priority| TargetGroup {
            targets: priority.endpoints.iter().map(Target::from).collect(),
        });

        // The message has room for one address of each family. The VIP of an import precedes its
        // cluster IP.
        let mut families = BTreeSet::new();

        Self {
            vip: port
                .vip
                .iter()
                .copied()
                .filter(|address| families.insert(address.is_ipv4()))
                .collect(),
            listen_port: None,
            app: port.app,
            connect_timeout: port.connect_timeout,
            sticky: port.sticky,
            affinity_seconds: port.affinity_seconds,
            active_cluster: port.active.as_ref().map(|active| active.cluster.clone()),
            groups: Arc::new(groups.collect()),
        }
    }
}

impl From<&Endpoint> for Target {
    fn from(endpoint: &Endpoint) -> Self {
        let mut via = endpoint.via.clone();
        if let (Some(remote), Via::Mtls { sni, .. }) = (&endpoint.remote, &mut via) {
            *sni = remote.sni();
        }

        Self {
            address: endpoint.address,
            weight: endpoint.weight,
            cluster: endpoint.cluster.clone(),
            via,
        }
    }
}
