//! Detects HTTP a second time on the web ports of a pod, if they declare no protocol.
//!
//! The inbound listener selects a chain for TCP after a pause of the client, and cannot look into
//! mTLS. These chains connect to a second listener, which waits for the data of the client. The
//! connection is already authorized and counted, so that listener only removes
//! `x-forwarded-client-cert`, validates tokens and applies rate limits. Envoy cannot wait for both
//! sides, so a server that speaks first waits for [`TIMEOUT`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::config::listener::v3 as lds;
use agent_envoy_api::envoy::extensions::filters::listener::http_inspector::v3::HttpInspector;
use agent_envoy_api::envoy::extensions::filters::listener::proxy_protocol::v3::ProxyProtocol;
use agent_ir::Workload;
use federation_model::AppProtocol;

use super::{INBOUND_PORT, http_manager};
use crate::common::filter_state;
use crate::common::listener::{chain, filter, listener_filter, tcp_proxy};
use crate::common::matcher::{self, HTTP_DETECTED, by_protocol};
use crate::common::messages::{address, duration};
use crate::outbound::capture::{APPLICATION, SERVER_FIRST};
use crate::outbound::external::proxy_protocol_cluster;
use crate::security;

/// The name of the second listener, and of its cluster.
pub(crate) const NAME: &str = "late_detection";
/// The rules of a pod hold back an early FIN only for this address. Envoy would discard the data
/// before such a FIN.
const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 6)), INBOUND_PORT);

/// The longest pause of an HTTP client. Without a limit, the clients of a server that speaks first
/// would hang.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The ports of a pod that use the second listener.
pub(super) fn ports(pod: &Workload, protocols: &BTreeMap<u16, AppProtocol>) -> BTreeSet<u16> {
    let is_detected = |port: &u16| !protocols.contains_key(port) && !SERVER_FIRST.contains(port);
    pod.web_ports.iter().copied().filter(is_detected).collect()
}

pub(super) fn cluster() -> Cluster {
    proxy_protocol_cluster(NAME, ADDRESS)
}

/// See [`super::Forwards`] for `to_client`.
pub(super) fn listener(to_client: bool) -> lds::Listener {
    let manager = http_manager(
        APPLICATION,
        false,
        security::token_and_limit_filters().collect(),
    );

    let [http, tcp] = ["http", "tcp"];
    let to_application = |name, proxy| {
        let address = to_client.then(filter_state::address_of_client);
        chain(name, address.into_iter().chain([proxy]).collect())
    };
    lds::Listener {
        name: NAME.to_owned(),
        address: Some(address(ADDRESS)),
        listener_filters: vec![
            listener_filter("proxy_protocol", &ProxyProtocol::default()),
            listener_filter("http_inspector", &HttpInspector {}),
        ],
        listener_filters_timeout: Some(duration(TIMEOUT)),
        continue_on_listener_filters_timeout: true,
        filter_chain_matcher: Some(by_protocol(
            &HTTP_DETECTED,
            matcher::chain(http),
            matcher::chain(tcp),
        )),
        filter_chains: vec![
            to_application(
                http,
                filter("envoy.filters.network.http_connection_manager", &manager),
            ),
            to_application(tcp, tcp_proxy(APPLICATION, false)),
        ],
        ..lds::Listener::default()
    }
}
