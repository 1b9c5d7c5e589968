//! Istio's `TLSRoute`: one rule of a VirtualService for TLS connections that are forwarded as they are.

use std::num::NonZeroU16;

use agent_policy::{Destination, Hostname};
use federation_model::Namespace;
use serde::Deserialize;

use super::places::Matches;
use super::tcp_route::Targets;
use super::values::{Port, Unsupported};
use crate::list::List;

/// The names that clients send (SNI), and the port.
pub(super) type TlsMatch = (Vec<Hostname>, Option<NonZeroU16>);

/// A rule for TLS connections.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TlsRoute {
    #[serde(rename = "match")]
    matches: List<Match, 100>,
    route: Targets,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(dead_code, reason = "unsupported fields are checked while they are read")]
struct Match {
    sni_hosts: List<Hostname, 1_000>,
    port: Option<Port>,
    #[serde(default)]
    gateways: Vec<String>,
    #[serde(default)]
    destination_subnets: Unsupported,
    #[serde(default)]
    source_labels: Unsupported,
    #[serde(default)]
    source_namespace: Unsupported,
}

impl TlsRoute {
    /// The conditions and destinations in a resource of this namespace.
    pub(super) fn into_rule(self, namespace: &Namespace) -> (Matches<TlsMatch>, Vec<(Destination, u32)>) {
        let matches = self
            .matches
            .0
            .into_iter()
            .map(|one| (one.gateways, (one.sni_hosts.0, one.port.map(|Port(port)| port))));
        (Matches::new(matches, namespace), self.route.into_destinations(namespace))
    }
}
