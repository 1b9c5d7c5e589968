//! Encodes the IR as the configuration of east-west gateways. Node proxies get service ports in the
//! same form.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::{
    EgressListener, GatewayConfig, ServicePortId, Target, TargetGroup, Trust, Via,
};

use crate::memo::MemoTable;
use crate::{Clusterset, Endpoint, ImportedPort, Imports, PortEndpoints};

type Listeners = MemoTable<ServicePortId, Arc<ImportedPort>, EgressListener>;

/// Encodes successive versions. The targets of unchanged imports keep their pointers, which makes
/// patches cheap.
#[derive(Debug, Default)]
pub struct GatewayEncoder {
    tcp: Listeners,
    udp: Listeners,
}

impl GatewayEncoder {
    /// The complete configuration.
    pub fn encode(&mut self, clusterset: &Clusterset) -> GatewayConfig {
        GatewayConfig {
            trust: Trust::clone(&clusterset.trust),
            peers: clusterset.gateways.clone(),
            paths: clusterset.paths.clone(),
            ingress: clusterset.exports.clone(),
            egress: listeners(&mut self.tcp, &clusterset.imports, clusterset),
            udp_ingress: clusterset.udp_exports.clone(),
            udp_egress: listeners(&mut self.udp, &clusterset.udp_imports, clusterset),
            drains: clusterset.drains.clone(),
            withheld_endpoints: clusterset.withheld_endpoints.clone(),
        }
    }
}

/// A gateway balances between clusters, and the exporter's gateway selects the endpoint.
fn listeners(
    cache: &mut Listeners,
    imports: &Imports,
    clusterset: &Clusterset,
) -> BTreeMap<ServicePortId, EgressListener> {
    let listeners = cache.update(imports.clone(), |_, import| {
        let mut port = PortEndpoints {
            priorities: Arc::clone(&import.by_gateway),
            ..import.port.clone()
        };

        if import.is_direct {
            port.filter_map(|endpoint| {
                (endpoint.cluster != clusterset.trust.cluster).then_some(endpoint)
            });
        }

        EgressListener::from(&port)
    });

    let with_ports = listeners.into_iter().map(|(id, listener)| {
        let listen_port = clusterset.listen_ports.get(id).copied();
        (
            id.clone(),
            EgressListener {
                listen_port,
                ..listener.as_ref().clone()
            },
        )
    });

    with_ports.collect()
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
