//! Istio's `TCPRoute`: one rule of a VirtualService for connections.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use agent_policy::{ClientMatch, ClusterDomain, Destination};
use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use super::forward::IstioDestination;
use super::places::Matches;
use super::values::{Number, Port};
use crate::Finding;
use crate::list::{List, convert_each};

pub(super) type WeightedDestinations = Vec<(Destination, u32)>;

/// A rule for TCP connections.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TcpRoute {
    #[serde(default, rename = "match")]
    matches: List<Match, 100>,
    route: Targets,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Match {
    port: Option<Port>,
    gateways: Vec<String>,
    source_labels: BTreeMap<String, String>,
    source_namespace: Option<Namespace>,
}

/// The port and the clients of connections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum TcpMatch {
    /// All clients. A release before 0.3 has saved only this form.
    Port(Option<NonZeroU16>),
    Clients(Option<NonZeroU16>, ClientMatch),
}

impl TcpMatch {
    fn new(port: Option<NonZeroU16>, client: ClientMatch) -> Self {
        if client.is_any() {
            Self::Port(port)
        } else {
            Self::Clients(port, client)
        }
    }

    /// The ports of each kind of client; empty: all. No matches apply to all connections.
    pub(super) fn ports_by_client(
        matches: Vec<Self>,
    ) -> impl Iterator<Item = (ClientMatch, Vec<NonZeroU16>)> {
        let all = if matches.is_empty() {
            Some(Self::Port(None))
        } else {
            None
        };

        let mut ports: BTreeMap<ClientMatch, Vec<Option<NonZeroU16>>> = BTreeMap::new();
        for one in matches.into_iter().chain(all) {
            match one {
                Self::Port(port) => ports.entry(ClientMatch::default()).or_default().push(port),
                Self::Clients(port, client) => ports.entry(client).or_default().push(port),
            }
        }

        ports.into_iter().map(|(client, ports)| {
            (
                client,
                ports
                    .into_iter()
                    .collect::<Option<Vec<_>>>()
                    .unwrap_or_default(),
            )
        })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WeightedTarget {
    destination: IstioDestination,
    weight: Option<Number<0, 1_000_000>>,
}

/// The destinations of a rule. One of them has a weight.
#[derive(Deserialize)]
#[serde(try_from = "List<WeightedTarget, 100>")]
pub(super) struct Targets(Vec<(IstioDestination, u32)>);

impl TryFrom<List<WeightedTarget, 100>> for Targets {
    type Error = &'static str;

    fn try_from(List(targets): List<WeightedTarget, 100>) -> Result<Self, Self::Error> {
        let is_only = targets.len() == 1;
        let weighted = |WeightedTarget {
                            destination,
                            weight,
                        }| {
            (
                destination,
                if is_only {
                    1
                } else {
                    weight.map_or(0, |weight| weight.0)
                },
            )
        };

        let targets: Vec<(IstioDestination, u32)> = targets.into_iter().map(weighted).collect();
        if targets.iter().all(|(_, weight)| *weight == 0) {
            return Err("has no destination with a weight");
        }

        Ok(Self(targets))
    }
}

impl Targets {
    pub(super) fn into_destinations(
        self,
        namespace: &Namespace,
        cluster_domain: &ClusterDomain,
    ) -> Result<WeightedDestinations, Finding> {
        convert_each(&["route"], self.0, |(target, weight)| {
            let to = target.into_destination("destination", namespace, cluster_domain)?;
            Ok((to, weight))
        })
    }
}

impl TcpRoute {
    /// The conditions and destinations in a resource of this namespace.
    pub(super) fn into_rule(
        self,
        namespace: &Namespace,
        cluster_domain: &ClusterDomain,
    ) -> Result<(Matches<TcpMatch>, WeightedDestinations), Finding> {
        let matches = self.matches.0.into_iter().map(|one| {
            let client = ClientMatch {
                namespace: one.source_namespace,
                labels: one.source_labels,
            };
            (
                one.gateways,
                TcpMatch::new(one.port.map(|Port(port)| port), client),
            )
        });

        Ok((
            Matches::new(matches, namespace),
            self.route.into_destinations(namespace, cluster_domain)?,
        ))
    }
}
