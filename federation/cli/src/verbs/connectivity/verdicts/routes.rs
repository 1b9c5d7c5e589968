//! The path of the requests from one cluster to another, and what that path needs.

use std::num::NonZeroU16;

use federation_model::{Cluster, ClusterId, Path, ServiceId};

use super::Verdict;
use crate::catalog::CatalogView;
use crate::setup::abbreviate;
use crate::setup::probes::PORT;

/// How the gateways of one cluster reach those of another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Route {
    /// Requests must work on this path. `next` is the next step if they fail.
    Expected { path: Path, next: String },
    /// The clusters have no path. The verdict says how to get one.
    Missing(Verdict),
}

/// For a cluster that calls itself, or that has not registered.
impl Default for Route {
    fn default() -> Self {
        Self::Expected {
            path: Path::Direct,
            next: "isthmus check".to_owned(),
        }
    }
}

impl Route {
    /// The route to `service` in the cluster `to`, whose context in the kubeconfig is `context`.
    pub(crate) fn find(
        catalog: &CatalogView,
        [from, to]: [&ClusterId; 2],
        service: Option<&ServiceId>,
        context: &str,
    ) -> Self {
        let clusters = &catalog.view.clusters;
        let (Some(caller), Some(exporter), true) =
            (clusters.get(from), clusters.get(to), from != to)
        else {
            return Self::default();
        };

        let possible = exporter.paths_from(caller, clusters);

        // The ranking also knows the policies and the links, but only after the export has arrived.
        let ranking = service
            .zip(NonZeroU16::new(PORT))
            .map(|(service, port)| catalog.rank(from, service, port));
        let ranked = ranking
            .iter()
            .flat_map(|it| &it.exporters)
            .find(|it| it.cluster == *to);

        let join = format!("isthmus join --context {context}");
        let Some(path) = ranked.map_or(&possible, |it| &it.paths).first().cloned() else {
            let (cause, next) = if !possible.is_empty() {
                (
                    format!("allowedRegions of a FailoverPolicy in {from} excludes its relays"),
                    format!(
                        "allow the region of a relay, or name another one: {join} --relays CLUSTER"
                    ),
                )
            } else {
                let is_usable = |relay: &&Cluster| relay.is_relay() && relay.id != *from;
                let next = match clusters.values().find(is_usable) {
                    Some(relay) => format!("name a relay: {join} --relays {}", relay.id),
                    None => format!(
                        "make a third cluster a relay with isthmus join --context CONTEXT --relay, and name it: {join} --relays CLUSTER"
                    ),
                };

                (
                    format!("it can open no reverse session to {from}, and has no working relay"),
                    next,
                )
            };

            let problem =
                format!("{from} has no path to {to}, which has no inbound address: {cause}");
            return Self::Missing(Verdict::inconclusive(problem, next, 0));
        };

        let internal = "allow TCP port 15444 between the gateway pods of";
        let next = match (&path, path.relay().and_then(|relay| clusters.get(relay))) {
            (_, Some(relay)) => format!(
                "let {from} and {to} reach the east-west gateways of the relay {} at {}, and {internal} the relay",
                relay.id,
                addresses(relay, caller)
            ),
            (Path::Reverse, _) => format!(
                "let {to} reach the east-west gateways of {from} at {} for its reverse sessions, and {internal} {from}",
                addresses(caller, exporter)
            ),
            _ if is_private(exporter, caller) => format!(
                "let {from} reach the east-west gateways of {to} at {}, or correct these with connectivity.privateGateways",
                addresses(exporter, caller)
            ),
            _ => format!(
                "let {from} reach the east-west gateways of {to} at {}, or correct these with agent.gateways; \
                 if {to} has no inbound address: {join} --no-inbound",
                addresses(exporter, caller)
            ),
        };

        Self::Expected { path, next }
    }

    pub(crate) fn path(&self) -> Option<&Path> {
        match self {
            Self::Expected { path, .. } => Some(path),
            Self::Missing(_) => None,
        }
    }
}

/// Whether `caller` connects to the private addresses of `cluster`.
fn is_private(cluster: &Cluster, caller: &Cluster) -> bool {
    !cluster.private_gateways().is_empty()
        && cluster.gateways_for(caller) == Some(cluster.private_gateways())
}

fn addresses(cluster: &Cluster, caller: &Cluster) -> String {
    if is_private(cluster, caller) {
        return abbreviate(&Vec::from_iter(
            cluster
                .private_gateways()
                .iter()
                .map(|it| it.address.to_string()),
        ));
    }

    abbreviate(&cluster.gateway_host_ports())
}

#[cfg(test)]
mod tests;
