//! Builds the clusterset's part of the IR: trust domains, imports and their endpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use agent_data_plane::client_rules::ClientRules;
use agent_data_plane::{ExpectedPeer, ExportedPort, ServicePortId, Trust, Via};
use agent_ir::{Clusterset, Endpoint, ImportedPort, PortEndpoints, Priority};
use federation_model::{AppProtocol, ExportScope};
use federation_testkit::ca::{Ca, trust_domain};
use federation_trust::infra;

/// A configuration for cluster `east` with the trust domains of these clusters.
pub fn config<'a>(clusters: impl IntoIterator<Item = (&'a str, &'a Ca)>) -> Clusterset {
    let clusters: Vec<_> = clusters.into_iter().collect();
    Clusterset::new(Trust {
        bundles: clusters
            .iter()
            .map(|(cluster, ca)| (trust_domain(cluster), ca.bundle()))
            .collect(),
        cluster_domains: clusters
            .iter()
            .map(|(name, _)| (trust_domain(name), name.parse().unwrap()))
            .collect(),
        ..Trust::new("east".parse().unwrap(), trust_domain("east"))
    })
}

pub fn port(service: &str, port: u16) -> ServicePortId {
    ServicePortId {
        service: service.parse().unwrap(),
        port: port.try_into().unwrap(),
    }
}

/// An export for all clusters, whose pods have sidecars.
pub fn exported_route() -> ExportedPort {
    ExportedPort {
        scope: ExportScope::All,
        end_to_end: true,
        endpoints: Arc::default(),
        sticky: false,
        affinity_seconds: None,
        subsets: BTreeMap::new(),
        clients: ClientRules::default(),
        proxy_protocol: false,
        traits: Default::default(),
    }
}

/// A target in this cluster, without TLS.
pub fn plain_target(address: SocketAddr) -> Endpoint {
    Endpoint {
        address,
        weight: 1,
        cluster: "east".parse().unwrap(),
        via: Via::Plain,
        remote: None,
        revoked: [].into(),
        zone: None,
        workload: None,
    }
}

/// The gateway of another cluster, as the target of a service port.
pub fn gateway_target(address: SocketAddr, cluster: &str, id: &ServicePortId) -> Endpoint {
    let via = Via::Mtls {
        sni: id.sni(),
        trust_domain: trust_domain(cluster),
        expect: ExpectedPeer::OneOf(BTreeSet::from([infra::gateway_id(&trust_domain(cluster))])),
    };

    Endpoint {
        address,
        weight: 1,
        cluster: cluster.parse().unwrap(),
        via,
        remote: None,
        revoked: [].into(),
        zone: None,
        workload: None,
    }
}

/// An imported service port with one priority per group of targets.
pub fn egress(
    vip: &str,
    app: AppProtocol,
    groups: impl IntoIterator<Item = Vec<Endpoint>>,
) -> Arc<ImportedPort> {
    let priorities = Arc::new(
        groups
            .into_iter()
            .map(|endpoints| Priority { endpoints })
            .collect(),
    );

    ImportedPort::new(PortEndpoints {
        vip: vec![vip.parse().unwrap()],
        priorities,
        ..PortEndpoints::new(app, Vec::new())
    })
    .into()
}
