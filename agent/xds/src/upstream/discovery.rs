//! Clusters whose endpoints or server names Envoy finds itself.

use agent_envoy_api::envoy::config::cluster::v3::{Cluster, cluster};
use agent_envoy_api::envoy::config::core::v3::{
    Address, Pipe, UpstreamHttpProtocolOptions, address,
};
use agent_envoy_api::envoy::config::endpoint::v3 as eds;
use agent_envoy_api::envoy::extensions::upstreams::http::v3::HttpProtocolOptions;
use agent_ir::{Backend, Discovery, Endpoint};
use agent_policy::TlsMode;
use cluster::{DiscoveryType, DnsLookupFamily, LbConfig, LbPolicy, OriginalDstLbConfig};
use federation_model::AppProtocol;
use prost::Message;

use super::cluster::{Path, protocol};
use super::endpoint;
use crate::common::messages::{any, host_address};
use crate::common::tls;

pub(super) fn apply(backend: &Backend, cluster: &mut Cluster) {
    if let Some(TlsMode::Server(tls)) = &backend.policy.tls
        && (backend.behavior.takes_sni_from_request || backend.id.host().starts_with('*'))
        && tls.sni.is_none()
        && backend.tls.is_none()
    {
        // HTTP routes can also lead to a port for TLS.
        if cluster.typed_extension_protocol_options.is_empty() {
            let limits = backend.policy.limits.clone().unwrap_or_default();
            cluster.typed_extension_protocol_options =
                protocol(AppProtocol::Http, Path::Direct, &limits);
        }
        name_requested_host(cluster, !tls.is_unverified && tls.names.is_empty());
    }

    let discovery = match &backend.discovery {
        Discovery::Static => return,
        Discovery::Socket(path) => {
            let address = Some(address::Address::Pipe(Pipe { path: path.clone() }));
            cluster.load_assignment = Some(endpoint::inline(
                cluster.name.clone(),
                vec![endpoint::at(Address { address })],
            ));
            // These are options of TCP sockets.
            cluster.upstream_connection_options = None;
            DiscoveryType::Static
        }
        Discovery::OriginalDestination(port) => {
            let config = OriginalDstLbConfig {
                upstream_port_override: Some(port.get().into()),
            };
            cluster.lb_policy = LbPolicy::ClusterProvided.into();
            // A route can lead here from another port.
            cluster.lb_config = Some(LbConfig::OriginalDstLbConfig(config));
            DiscoveryType::OriginalDst
        }
        Discovery::Dns { hosts, first_only } => {
            // Most pods have only IPv4.
            cluster.dns_lookup_family = DnsLookupFamily::V4Preferred.into();
            cluster.respect_dns_ttl = true;

            let lb_endpoints = hosts
                .iter()
                .zip(backend.port.endpoints())
                .map(resolved)
                .collect();

            cluster.load_assignment = Some(endpoint::inline(cluster.name.clone(), lb_endpoints));
            if *first_only {
                DiscoveryType::LogicalDns
            } else {
                DiscoveryType::StrictDns
            }
        }
    };

    cluster.cluster_discovery_type = Some(cluster::ClusterDiscoveryType::Type(discovery.into()));
    cluster.eds_cluster_config = None;
    let sockets = std::mem::take(&mut cluster.transport_socket_matches).into_iter();
    cluster.transport_socket = sockets
        .filter(|socket| socket.name == tls::PLAIN)
        .find_map(|socket| socket.transport_socket);
}

/// An endpoint whose name Envoy resolves.
fn resolved((host, target): (&String, &Endpoint)) -> eds::LbEndpoint {
    let address = host_address(host.clone(), target.address.port());
    eds::LbEndpoint {
        load_balancing_weight: Some(target.weight),
        ..endpoint::at(address)
    }
}

/// Uses the host of the request as SNI, as Istio does. That of a wildcard is not known before.
fn name_requested_host(cluster: &mut Cluster, is_verified: bool) {
    for options in cluster.typed_extension_protocol_options.values_mut() {
        if let Ok(mut decoded) = HttpProtocolOptions::decode(options.value.as_slice()) {
            decoded.upstream_http_protocol_options = Some(UpstreamHttpProtocolOptions {
                auto_sni: true,
                auto_san_validation: is_verified,
            });
            *options = any(&decoded);
        }
    }
}
