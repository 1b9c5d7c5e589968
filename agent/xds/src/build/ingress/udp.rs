//! UDP ports: a listener and a cluster for each. The first datagram of a client selects the endpoint for all others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU16;

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::config::core::v3::{address::Address, socket_address::Protocol};
use agent_envoy_api::envoy::config::listener::v3::Listener;
use agent_envoy_api::envoy::extensions::filters::udp::udp_proxy::v3::{
    Route, UdpProxyConfig, udp_proxy_config::RouteSpecifier,
};
use agent_envoy_api::xds::r#type::matcher::v3::{Matcher, matcher::on_match};
use agent_policy::Targets;
use federation_model::ClusterId;
use federation_model::data_plane::{
    AppProtocol, DEFAULT_CONNECT_TIMEOUT, EgressListener, ServicePortId, Target, TargetGroup, Via,
};

use crate::build::capture::{any_address, listener_filter};
use crate::build::mesh::TOTAL_WEIGHT;
use crate::build::{cluster as clusters, endpoint, matcher};
use crate::resource::Resource;

/// The endpoint for the share of a missing destination. Nothing can listen on port 0.
const DROP: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 0);

fn name(port: NonZeroU16) -> String {
    format!("ingress_udp_{port}")
}

pub(super) fn listener(port: NonZeroU16, ipv6: bool) -> Listener {
    let mut address = any_address(port.get(), ipv6);
    if let Some(Address::SocketAddress(socket)) = &mut address.address {
        socket.protocol = Protocol::Udp.into();
    }
    let route = matcher::extension("route", &Route { cluster: name(port) });
    let to_cluster = matcher::OnMatch { on_match: Some(on_match::OnMatch::Action(route)) };
    let proxy = UdpProxyConfig {
        stat_prefix: name(port),
        route_specifier: Some(RouteSpecifier::Matcher(Matcher {
            on_no_match: Some(Box::new(to_cluster)),
            ..Matcher::default()
        })),
    };
    Listener {
        name: name(port),
        address: Some(address),
        listener_filters: vec![listener_filter("udp_proxy", &proxy)],
        ..Listener::default()
    }
}

/// The cluster with the endpoints of all destinations, and these endpoints. Their weights give each destination its share.
pub(super) fn cluster(
    port: NonZeroU16,
    targets: &Targets,
    services: &BTreeMap<ServicePortId, BTreeSet<SocketAddr>>,
    own: &ClusterId,
) -> ((String, Resource), (String, Resource)) {
    let sum: u64 = targets.iter().map(|(_, weight)| u64::from(*weight)).sum();
    let none = BTreeSet::from([DROP.into()]);
    let mut endpoints = Vec::new();
    for (to, weight) in targets.iter().filter(|(_, weight)| *weight > 0) {
        let id =
            to.as_ref().and_then(|to| Some(ServicePortId { service: to.service.id.clone(), port: to.port? }));
        let addresses = id.and_then(|id| services.get(&id)).filter(|addresses| !addresses.is_empty());
        let addresses = addresses.unwrap_or(&none);
        let share = TOTAL_WEIGHT * u64::from(*weight) / sum.max(1) / addresses.len() as u64;
        endpoints.extend(addresses.iter().map(|address| Target {
            address: *address,
            weight: u32::try_from(share.max(1)).unwrap_or(u32::MAX),
            cluster: own.clone(),
            via: Via::Plain,
        }));
    }
    let settings = EgressListener {
        vip: Vec::new(),
        listen_port: None,
        app: AppProtocol::Tcp,
        connect_timeout: DEFAULT_CONNECT_TIMEOUT,
        sticky: false,
        groups: vec![TargetGroup { targets: endpoints }].into(),
    };
    let cluster = Cluster {
        // These are options of TCP sockets.
        upstream_connection_options: None,
        ..clusters::service(name(port), &settings, false, &[])
    };
    let endpoints = endpoint::assignment(name(port), &settings);
    ((name(port), Resource::new(&cluster)), (name(port), Resource::new(&endpoints)))
}
