//! Problems of the paths between clusters: a missing path, a cut direct link, and relays that
//! cannot relay.

use federation_model::cluster::Cluster;
use federation_model::connectivity::Path;
use federation_model::ids::{ClusterId, ServiceId};
use federation_model::shared_map::SharedMap;

use super::calls::{CallerView, Cause};

impl CallerView<'_> {
    /// Why the cluster has no usable path to `exporter`, or [`Cause::DirectLinkCut`] if a relay
    /// replaces the direct link. With a `service`, its failover policy restricts the relays.
    pub(super) fn path_problem(
        &self,
        exporter: &ClusterId,
        service: Option<&ServiceId>,
    ) -> Option<Cause> {
        let exporter = self
            .clusters
            .get(exporter)
            .filter(|exporter| exporter.id != *self.cluster)?;

        let relayed = self
            .own
            .inputs
            .links
            .get(&exporter.id)
            .filter(|link| !link.relays.is_empty());
        if relayed.is_none() && !exporter.has_no_inbound() {
            return None;
        }

        let caller = self.clusters.get(self.cluster)?;
        let mut paths = exporter.paths_from(caller, self.clusters);
        let needs_relay = match paths.first() {
            Some(path) => path.relay().is_some(),
            None if caller.gateways_for(exporter).is_none() => return Some(Cause::NoRelay),
            None => return Some(Cause::NoInternalPort),
        };

        paths.retain(|path| relayed.is_none_or(|link| link.may_use(path)));
        if paths.is_empty() {
            return Some(Cause::GatewaysUnreachable);
        }

        let policy = service.and_then(|service| self.own.inputs.policy(service));
        let is_allowed =
            |path: &Path| match (path.relay().and_then(|id| self.clusters.get(id)), &policy) {
                (Some(relay), Some((_, policy))) => policy.allows(&relay.id, relay.region.as_ref()),
                _ => true,
            };
        if !paths.iter().any(is_allowed) {
            return Some(Cause::RelayNotAllowed);
        }

        if relayed.is_some() && !needs_relay {
            Some(Cause::DirectLinkCut)
        } else {
            None
        }
    }
}

/// The relays that `cluster` names but cannot use, each with the cause and the next step.
pub fn unusable_relays(cluster: &Cluster, clusters: &SharedMap<ClusterId, Cluster>) -> Vec<String> {
    let cause = |id: &ClusterId| {
        let Some(relay) = clusters.get(id) else {
            return Some(format!(
                "no cluster named {id} has joined; correct connectivity.relays"
            ));
        };

        if relay.relays_for(cluster) {
            return None;
        }

        let has_opted_in = relay.connectivity.as_ref().is_some_and(|it| it.is_relay);
        let cause = if has_opted_in {
            "lacks an inbound address or an internal port; add it, or name another relay"
        } else {
            "has not opted in; set connectivity.relay there"
        };

        Some(format!("{id} {cause}"))
    };

    // All clusters can share one list of relays.
    cluster
        .named_relays()
        .filter(|id| **id != cluster.id)
        .filter_map(cause)
        .collect()
}

#[cfg(test)]
mod tests;
