//! The configuration of a gateway. Its lists are only limited by the size of the message
//! ([`crate::MAX_LOCAL_MESSAGE_BYTES`]), because it comes from the gateway's own agent.

mod client_access;
mod clients;
pub mod drains;
mod egress;
mod ingress;
pub mod patch;
mod paths;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use agent_data_plane::{
    ActiveExports, EgressListener, ExportedPort, GatewayConfig, ServicePortId, Trust,
};
use federation_api::convert::{ConvertError, Problem, bundle, field};
use federation_model::cluster::MAX_GATEWAYS;
use federation_model::{Bundle, ClusterId, ServiceId, TrustDomain};

use crate::gateway as wire;

impl TryFrom<wire::GatewayConfig> for GatewayConfig {
    type Error = ConvertError;
    fn try_from(from: wire::GatewayConfig) -> Result<Self, ConvertError> {
        Ok(Self {
            trust: Trust {
                cluster: field::parse("cluster", &from.cluster)?,
                trust_domain: field::parse("trust_domain", &from.trust_domain)?,
                bundles: field::map("bundles", from.bundles, usize::MAX, trust_bundle)?,
                cluster_domains: field::map(
                    "cluster_domains",
                    from.cluster_domains,
                    usize::MAX,
                    cluster_domain,
                )?,
            },
            peers: field::map("peers", from.peers, usize::MAX, peer)?,
            paths: paths::from_wire(from.paths.unwrap_or_default())
                .map_err(|error| error.under("paths"))?,
            ingress: field::map("ingress", from.ingress, usize::MAX, ingress_route)?.into(),
            egress: field::map("egress", from.egress, usize::MAX, egress_listener)?.into(),
            udp_ingress: field::map("udp_ingress", from.udp_ingress, usize::MAX, ingress_route)?
                .into(),
            udp_egress: field::map("udp_egress", from.udp_egress, usize::MAX, egress_listener)?
                .into(),
            drains: drains::from_wire(from.drains)?,
            withheld_endpoints: drains::addresses("withheld_endpoints", from.withheld_endpoints)?,
            active_exports: ActiveExports {
                services: field::texts("active_exports", from.active_exports, usize::MAX)?,
                awaits_peers: from.awaits_peers,
            },
            clients: client_access::from_wire(
                from.client_filters,
                from.udp_client_filters,
                from.pod_groups,
            )?,
        })
    }
}

impl From<&GatewayConfig> for wire::GatewayConfig {
    /// Leaves the version empty. The sender sets it to a hash of the message.
    fn from(from: &GatewayConfig) -> Self {
        Self {
            version: String::new(),
            base_version: String::new(),
            cluster: from.trust.cluster.to_string(),
            trust_domain: from.trust.trust_domain.to_string(),
            bundles: from.trust.bundles.values().map(Into::into).collect(),
            ingress: from.ingress.iter().map(Into::into).collect(),
            egress: from.egress.iter().map(Into::into).collect(),
            udp_ingress: from.udp_ingress.iter().map(Into::into).collect(),
            udp_egress: from.udp_egress.iter().map(Into::into).collect(),
            peers: peers_to_wire(&from.peers),
            paths: paths::to_wire(&from.paths),
            drains: drains::to_wire(&from.drains),
            active_exports: from
                .active_exports
                .services
                .iter()
                .map(ToString::to_string)
                .collect(),
            awaits_peers: from.active_exports.awaits_peers,
            client_filters: client_access::filters_to_wire(&from.clients.tcp),
            udp_client_filters: client_access::filters_to_wire(&from.clients.udp),
            pod_groups: from
                .clients
                .groups
                .iter()
                .map(|(address, groups)| client_access::groups_to_wire(address, Some(groups)))
                .collect(),
            withheld_endpoints: from
                .withheld_endpoints
                .iter()
                .map(ToString::to_string)
                .collect(),
            cluster_domains: from
                .trust
                .cluster_domains
                .iter()
                .map(|(domain, cluster)| wire::ClusterDomain {
                    trust_domain: domain.to_string(),
                    cluster: cluster.to_string(),
                })
                .collect(),
        }
    }
}

impl From<&Bundle> for wire::TrustBundle {
    /// Omits the progress of a rotation, which gateways do not use.
    fn from(from: &Bundle) -> Self {
        let (revoked_identities, revoked_certificates) = bundle::split_revoked(&from.revoked);
        Self {
            trust_domain: from.trust_domain.to_string(),
            authorities: from.authorities.iter().map(|a| a.0.clone()).collect(),
            sequence: from.sequence,
            refresh_hint_seconds: from.refresh_hint,
            retired: from.retired.iter().map(|id| id.0.to_vec()).collect(),
            revoked_identities,
            revoked_certificates,
        }
    }
}

fn trust_bundle(from: wire::TrustBundle) -> Result<(TrustDomain, Bundle), ConvertError> {
    let trust_domain: TrustDomain = field::parse("trust_domain", &from.trust_domain)?;
    let authorities = bundle::authorities(from.authorities)?;
    let bundle = Bundle {
        retired: bundle::retired(from.retired)?,
        revoked: bundle::revoked(from.revoked_identities, from.revoked_certificates)?,
        ..Bundle::new(
            trust_domain.clone(),
            authorities,
            from.sequence,
            from.refresh_hint_seconds,
        )
    };

    Ok((trust_domain, bundle))
}

fn ingress_route(from: wire::IngressRoute) -> Result<(ServicePortId, ExportedPort), ConvertError> {
    from.try_into()
}

fn egress_listener(
    from: wire::EgressListener,
) -> Result<(ServicePortId, EgressListener), ConvertError> {
    from.try_into()
}

fn peer(from: wire::PeerCluster) -> Result<(ClusterId, BTreeSet<SocketAddr>), ConvertError> {
    let gateways = field::list("gateways", from.gateways, MAX_GATEWAYS, |text| {
        field::socket_address("", &text)
    })?;
    Ok((field::parse("cluster", &from.cluster)?, gateways))
}

fn peers_to_wire(peers: &BTreeMap<ClusterId, BTreeSet<SocketAddr>>) -> Vec<wire::PeerCluster> {
    let peer = |(cluster, gateways): (&ClusterId, &BTreeSet<SocketAddr>)| wire::PeerCluster {
        cluster: cluster.to_string(),
        gateways: gateways.iter().map(ToString::to_string).collect(),
    };
    peers.iter().map(peer).collect()
}

fn cluster_domain(from: wire::ClusterDomain) -> Result<(TrustDomain, ClusterId), ConvertError> {
    Ok((
        field::parse("trust_domain", &from.trust_domain)?,
        field::parse("cluster", &from.cluster)?,
    ))
}

/// Converts the fields that identify a service port in ingress and egress.
fn service_port(namespace: &str, service: &str, port: u32) -> Result<ServicePortId, ConvertError> {
    let service = ServiceId {
        namespace: field::parse("namespace", namespace)?,
        name: field::parse("service", service)?,
    };
    Ok(ServicePortId {
        service,
        port: field::port("port", port)?,
    })
}
