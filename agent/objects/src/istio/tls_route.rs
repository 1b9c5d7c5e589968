//! Istio's `TLSRoute`: one rule of a VirtualService for TLS connections that are forwarded as they
//! are.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use agent_policy::{ClientMatch, ClusterDomain, Hostname};
use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use super::places::Matches;
use super::tcp_route::{Targets, WeightedDestinations};
use super::values::Port;
use crate::Finding;
use crate::list::List;

/// The names that clients send (SNI), the port, and the clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TlsMatch(
    pub(super) Vec<Hostname>,
    pub(super) Option<NonZeroU16>,
    #[serde(default, skip_serializing_if = "ClientMatch::is_any")] pub(super) ClientMatch,
);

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
struct Match {
    sni_hosts: List<Hostname, 1_000>,
    port: Option<Port>,
    #[serde(default)]
    gateways: Vec<String>,
    #[serde(default)]
    source_labels: BTreeMap<String, String>,
    source_namespace: Option<Namespace>,
}

impl TlsRoute {
    /// The conditions and destinations in a resource of this namespace.
    pub(super) fn into_rule(
        self,
        namespace: &Namespace,
        cluster_domain: &ClusterDomain,
    ) -> Result<(Matches<TlsMatch>, WeightedDestinations), Finding> {
        let matches = self.matches.0.into_iter().map(|one| {
            let client = ClientMatch {
                namespace: one.source_namespace,
                labels: one.source_labels,
            };
            (
                one.gateways,
                TlsMatch(one.sni_hosts.0, one.port.map(|Port(port)| port), client),
            )
        });

        Ok((
            Matches::new(matches, namespace),
            self.route.into_destinations(namespace, cluster_domain)?,
        ))
    }
}
