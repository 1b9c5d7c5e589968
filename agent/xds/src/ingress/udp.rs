//! UDP ports: a listener and a cluster for each. The first datagram of a client selects the
//! endpoint for all others.

use std::num::NonZeroU16;

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::config::core::v3::address::Address;
use agent_envoy_api::envoy::config::core::v3::socket_address::Protocol;
use agent_envoy_api::envoy::config::listener::v3::Listener;
use agent_envoy_api::envoy::extensions::filters::udp::udp_proxy::v3::udp_proxy_config::RouteSpecifier;
use agent_envoy_api::envoy::extensions::filters::udp::udp_proxy::v3::{Route, UdpProxyConfig};
use agent_envoy_api::xds::r#type::matcher::v3::Matcher;
use agent_envoy_api::xds::r#type::matcher::v3::matcher::on_match;
use agent_ir::PortEndpoints;

use crate::common::listener::{any_address, listener_filter};
use crate::common::matcher;
use crate::resource::Resource;
use crate::upstream::{Upstream, cluster as clusters, endpoint};

fn name(port: NonZeroU16) -> String {
    format!("ingress_udp_{port}")
}

pub(super) fn listener(port: NonZeroU16, ipv6: bool) -> Listener {
    let mut address = any_address(port.get(), ipv6);
    if let Some(Address::SocketAddress(socket)) = &mut address.address {
        socket.protocol = Protocol::Udp.into();
    }

    let route = matcher::extension(
        "route",
        &Route {
            cluster: name(port),
        },
    );

    let to_cluster = matcher::OnMatch {
        on_match: Some(on_match::OnMatch::Action(route)),
    };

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

/// The cluster of a listener.
pub(super) fn upstream((&port, settings): (&NonZeroU16, &PortEndpoints)) -> Upstream {
    let cluster = Cluster {
        // These are options of TCP sockets.
        upstream_connection_options: None,
        ..clusters::service(name(port), settings, clusters::Path::Direct, &[])
    };

    let endpoints = endpoint::assignment(name(port), settings);
    Upstream {
        name: name(port),
        cluster: Resource::new(&cluster),
        endpoints: Some(Resource::new(&endpoints)),
    }
}
