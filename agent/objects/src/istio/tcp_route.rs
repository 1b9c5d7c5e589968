//! Istio's `TCPRoute`: one rule of a VirtualService for connections.

use std::num::NonZeroU16;

use agent_policy::Destination;
use federation_model::Namespace;
use serde::Deserialize;

use super::forward::IstioDestination;
use super::places::Matches;
use super::values::{Number, Port, Unsupported};
use crate::list::List;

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
    destination_subnets: Unsupported,
    source_subnet: Unsupported,
    source_labels: Unsupported,
    source_namespace: Unsupported,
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
        let weighted = |WeightedTarget { destination, weight }| {
            (destination, if is_only { 1 } else { weight.map_or(0, |weight| weight.0) })
        };
        let targets: Vec<(IstioDestination, u32)> = targets.into_iter().map(weighted).collect();
        if targets.iter().all(|(_, weight)| *weight == 0) {
            return Err("has no destination with a weight");
        }
        Ok(Self(targets))
    }
}

impl Targets {
    pub(super) fn into_destinations(self, namespace: &Namespace) -> Vec<(Destination, u32)> {
        self.0.into_iter().map(|(target, weight)| (target.into_destination(namespace), weight)).collect()
    }
}

impl TcpRoute {
    /// The ports and destinations in a resource of this namespace.
    pub(super) fn into_rule(
        self,
        namespace: &Namespace,
    ) -> (Matches<Option<NonZeroU16>>, Vec<(Destination, u32)>) {
        let ports = self.matches.0.into_iter().map(|one| (one.gateways, one.port.map(|Port(port)| port)));
        (Matches::new(ports, namespace), self.route.into_destinations(namespace))
    }
}
