//! The table `[connectivity]`: how the cluster reaches other clusters, and how they reach it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::num::NonZeroU16;

use federation_kit::http_proxy::HttpProxy;
use federation_model::cluster::MAX_GATEWAYS;
use federation_model::connectivity::MAX_RELAYS;
use federation_model::{Connectivity, Gateway};
use serde::Deserialize;

use super::problems::Problems;

/// NAT, relays, private addresses and HTTP proxies.
#[derive(Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawConnectivity {
    /// Whether other clusters can connect to the east-west gateways. With `false`, the cluster only
    /// dials out. Default: true.
    inbound: bool,
    /// Whether this cluster relays for the clusters that name it in `relays`.
    relay: bool,
    /// The clusters that may relay connections to this one, at most 8.
    relays: Vec<String>,
    /// Addresses of the east-west gateways (`ip:port`) for the clusters with the same `network`.
    private_gateways: Vec<String>,
    /// The port of `internal_listen` in the gateways' pods. Only on Kubernetes.
    internal_port: Option<NonZeroU16>,
    /// The `internal_listen` address of each gateway. Without these or `internal_port`, the cluster
    /// accepts no reverse sessions.
    internal_gateways: Vec<String>,
    /// Whether the agent and the gateways follow `HTTPS_PROXY` and `NO_PROXY` to servers and other
    /// clusters. Default: true without `inbound`.
    http_proxy: Option<bool>,
}

impl Default for RawConnectivity {
    fn default() -> Self {
        Self {
            inbound: true,
            relay: false,
            relays: Vec::new(),
            private_gateways: Vec::new(),
            internal_port: None,
            internal_gateways: Vec::new(),
            http_proxy: None,
        }
    }
}

/// How the cluster reaches other clusters, and how they reach it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectivityConfig {
    /// What the other clusters learn.
    pub published: Connectivity,
    /// The internal port of the gateways that the API server lists.
    pub internal_port: Option<NonZeroU16>,
    /// The internal listeners of further gateways.
    pub internal_gateways: BTreeSet<SocketAddr>,
    /// The proxy for connections to servers and other clusters, if one is in use.
    pub http_proxy: Option<HttpProxy>,
}

impl RawConnectivity {
    pub(super) fn check(
        self,
        problems: &mut Problems,
        is_on_kubernetes: bool,
    ) -> ConnectivityConfig {
        if self.internal_port.is_some() && !is_on_kubernetes {
            problems.add(
                "connectivity.internal_port",
                "is supported only with [source.kubernetes]; use internal_gateways",
            );
        }
        self.check_relays(problems);

        let private = addresses(
            problems,
            "connectivity.private_gateways",
            &self.private_gateways,
        );
        let published = Connectivity {
            no_inbound: !self.inbound,
            accepts_reverse_sessions: self.accepts_reverse_sessions(),
            is_relay: self.relay,
            relays: self
                .relays
                .iter()
                .filter_map(|id| problems.parse("connectivity.relays", id))
                .collect(),
            private_gateways: private
                .into_iter()
                .map(|address| Gateway {
                    address,
                    zone: None,
                    weight: 1,
                })
                .collect(),
        };

        // Some platforms set the variables in all pods, also where other clusters are reachable
        // only without the proxy.
        let http_proxy = if self.http_proxy.unwrap_or(!self.inbound) {
            problems
                .take("connectivity.http_proxy", HttpProxy::from_env())
                .flatten()
        } else {
            None
        };

        let internal_gateways = addresses(
            problems,
            "connectivity.internal_gateways",
            &self.internal_gateways,
        );

        ConnectivityConfig {
            published,
            internal_port: self.internal_port,
            internal_gateways,
            http_proxy,
        }
    }

    fn accepts_reverse_sessions(&self) -> bool {
        self.internal_port.is_some() || !self.internal_gateways.is_empty()
    }

    fn check_relays(&self, problems: &mut Problems) {
        if self.relay && !self.accepts_reverse_sessions() {
            problems.add(
                "connectivity.relay",
                "requires internal_port or internal_gateways",
            );
        }

        if self.relay && !self.inbound {
            problems.add("connectivity.relay", "requires inbound connections");
        }

        if self.relays.len() > MAX_RELAYS {
            problems.add(
                "connectivity.relays",
                format!(
                    "{} given, at most {MAX_RELAYS} are allowed",
                    self.relays.len()
                ),
            );
        }
    }
}

fn addresses(problems: &mut Problems, key: &str, given: &[String]) -> BTreeSet<SocketAddr> {
    if given.len() > MAX_GATEWAYS {
        problems.add(
            key,
            format!("{} given, at most {MAX_GATEWAYS} are allowed", given.len()),
        );
    }

    let all: BTreeSet<SocketAddr> = given
        .iter()
        .filter_map(|text| problems.parse(key, text))
        .collect();

    for address in all
        .iter()
        .filter(|address| address.port() == 0 || address.ip().is_unspecified())
    {
        problems.add(
            key,
            format!("{address} is not an address that clients can connect to"),
        );
    }

    all
}
