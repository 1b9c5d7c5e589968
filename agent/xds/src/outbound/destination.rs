//! Selects the filter chain of a redirected connection by its original destination.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use agent_envoy_api::envoy::config::listener::v3::FilterChain;
use agent_envoy_api::envoy::extensions::matching::common_inputs::network::v3::{
    ApplicationProtocolInput, DestinationIpInput, DestinationPortInput,
};
use agent_envoy_api::xds::core::v3::CidrRange;
use agent_envoy_api::xds::r#type::matcher::v3::ip_matcher::IpRangeMatcher;
use agent_envoy_api::xds::r#type::matcher::v3::{IpMatcher, Matcher};

use super::external;
use crate::common::matcher::{
    HTTP_DETECTED, OnMatch, TreeType, by_protocol, chain, exact, extension, nested, tree,
};

/// The filter chain for HTTP.
pub(crate) const HTTP: &str = "http";
/// The filter chain for other protocols.
pub(crate) const TCP: &str = "tcp";
/// The same for an imported port without a declared protocol, whose cluster would announce HTTP.
pub(crate) const IMPORTED_TCP: &str = "imported_tcp";

/// The protocols of a service by port.
type Protocols = BTreeMap<u16, ChainSelection>;

/// The filter chains of a service port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ChainSelection {
    /// This one.
    Declared(Cow<'static, str>),
    /// [`HTTP`] if the first bytes of the connection are HTTP, and otherwise this one.
    Detected(Cow<'static, str>),
}

/// Ports of other addresses whose connections are not all the same.
#[derive(Debug, Default)]
pub(crate) struct Unknown {
    /// The host of HTTP requests says where they go.
    pub(crate) http: BTreeSet<u16>,
    /// The SNI says where TLS connections go.
    pub(crate) tls: BTreeSet<u16>,
    /// The filter chains for TCP, by port and by range with its prefix length.
    pub(crate) ranges: BTreeMap<u16, BTreeMap<(IpAddr, u8), String>>,
    /// These chains, and those of services with timeouts, by their names.
    pub(crate) chains: BTreeMap<String, FilterChain>,
}

/// Selects [`HTTP`] or [`TCP`] for connections to `ports`, and to `pods`: ranges with their prefix
/// lengths. Others use the default filter chain, unless `unknown` has their port.
///
/// Services with the same protocols share an entry, so the matcher needs little more than the list
/// of addresses.
pub(crate) fn matcher(
    ports: impl Iterator<Item = (SocketAddr, ChainSelection)>,
    pods: &BTreeSet<(IpAddr, u32)>,
    unknown: &Unknown,
) -> Matcher {
    let mut services: BTreeMap<IpAddr, Protocols> = BTreeMap::new();
    for (address, protocol) in ports {
        services
            .entry(address.ip())
            .or_default()
            .insert(address.port(), protocol);
    }

    let single = |address: &IpAddr| (*address, if address.is_ipv4() { 32_u32 } else { 128 });

    // A pod with timeouts has an entry like a service.
    let is_listed = |pod: &&(IpAddr, u32)| **pod == single(&pod.0) && services.contains_key(&pod.0);
    let pod_ranges: Vec<_> = pods
        .iter()
        .filter(|pod| !is_listed(pod))
        .copied()
        .map(range)
        .collect();

    let mut addresses: BTreeMap<(Protocols, bool), BTreeSet<IpAddr>> = BTreeMap::new();
    for (address, protocols) in services {
        addresses
            .entry((protocols, pods.contains(&single(&address))))
            .or_default()
            .insert(address);
    }

    let range_matchers = addresses
        .iter()
        .map(|((protocols, is_pod), addresses)| IpRangeMatcher {
            ranges: addresses.iter().map(single).map(range).collect(),
            // A Service refuses connections to other ports. So does the agent, which has no cluster
            // for them.
            on_match: Some(nested(by_port(
                protocols,
                if *is_pod { detect(TCP) } else { chain(TCP) },
            ))),
        });

    let pods = if pod_ranges.is_empty() {
        None
    } else {
        Some(IpRangeMatcher {
            ranges: pod_ranges,
            on_match: Some(detect(TCP)),
        })
    };

    let ranges = IpMatcher {
        range_matchers: range_matchers.chain(pods).collect(),
    };
    let others = by_unknown_port(unknown).map(nested);

    tree(
        &DestinationIpInput {},
        TreeType::CustomMatch(extension("ranges", &ranges)),
        others,
    )
}

/// Selects the filter chain for other addresses. Without one, the default filter chain applies.
fn by_unknown_port(
    Unknown {
        http, tls, ranges, ..
    }: &Unknown,
) -> Option<Matcher> {
    let ports: BTreeSet<u16> = http
        .iter()
        .chain(tls)
        .chain(ranges.keys())
        .copied()
        .collect();
    let of = |port: u16| {
        let by_sni = if tls.contains(&port) {
            Some(chain(external::TLS))
        } else {
            None
        };

        let otherwise = match ranges.get(&port) {
            None => by_sni,
            Some(ranges) => {
                // A name in the SNI is more specific than a range with all addresses.
                let ranges = ranges
                    .iter()
                    .filter(|((_, length), _)| *length > 0 || !tls.contains(&port));
                let ranges = ranges.map(|((address, length), name)| IpRangeMatcher {
                    ranges: vec![range((*address, (*length).into()))],
                    on_match: Some(chain(name)),
                });

                let ranges = extension(
                    "ranges",
                    &IpMatcher {
                        range_matchers: ranges.collect(),
                    },
                );

                Some(nested(tree(
                    &DestinationIpInput {},
                    TreeType::CustomMatch(ranges),
                    by_sni,
                )))
            }
        };

        if !http.contains(&port) {
            return otherwise;
        }

        let detected = HTTP_DETECTED.map(|protocol| (protocol.to_owned(), chain(external::HTTP)));
        Some(nested(tree(
            &ApplicationProtocolInput {},
            exact(detected),
            otherwise,
        )))
    };
    let ports: Vec<_> = ports
        .into_iter()
        .filter_map(|port| Some((port.to_string(), of(port)?)))
        .collect();
    if ports.is_empty() {
        return None;
    }

    Some(tree(&DestinationPortInput {}, exact(ports), None))
}

/// Selects the filter chain by the first bytes of the connection.
fn detect(otherwise: &str) -> OnMatch {
    nested(by_protocol(&HTTP_DETECTED, chain(HTTP), chain(otherwise)))
}

fn by_port(protocols: &Protocols, others: OnMatch) -> Matcher {
    let of = |protocol: &ChainSelection| match protocol {
        ChainSelection::Declared(name) => chain(name),
        ChainSelection::Detected(otherwise) => detect(otherwise),
    };
    let ports = protocols
        .iter()
        .map(|(port, protocol)| (port.to_string(), of(protocol)));
    tree(&DestinationPortInput {}, exact(ports), Some(others))
}

fn range((address, length): (IpAddr, u32)) -> CidrRange {
    CidrRange {
        address_prefix: address.to_string(),
        prefix_len: Some(length),
    }
}
