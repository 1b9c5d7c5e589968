//! Planned routing: for each pair of clusters, how many services of the second the first would use.
//!
//! This follows from the failover plan. Only the gateways know the actual traffic.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::capacity::ClientLoads;
use federation_model::failover::Caller;
use federation_model::{ClusterId, Export, ExportScope, Import, Region};

use super::service::client_loads;
use crate::dashboard::snapshot::DashboardSnapshot;

/// Number of services by client cluster and serving cluster.
#[derive(Debug, Default)]
pub(crate) struct PlannedRouting {
    by_cluster: BTreeMap<(ClusterId, ClusterId), u32>,
    /// The same by region; `None` for clusters without a region.
    by_region: BTreeMap<RegionPair, u32>,
}

type RegionPair = (Option<Region>, Option<Region>);

impl PlannedRouting {
    pub(crate) fn of(snapshot: &DashboardSnapshot) -> Self {
        let exports: Vec<&Export> = snapshot.state.exports().collect();

        let mut routing = Self::default();
        for exports in exports.chunk_by(|a, b| a.service == b.service) {
            let is_public = exports
                .iter()
                .all(|export| export.scope == ExportScope::All);

            // Merged once if all clusters see the same exports.
            let public_import = is_public
                .then(|| Import::merge(exports.iter().copied()))
                .flatten();
            let mut region_pairs: BTreeSet<(Option<&Region>, Option<&Region>)> = BTreeSet::new();
            let mut loads = client_loads(snapshot, exports);

            for client in snapshot.state.clusters() {
                let loads = loads.remove(&client.id).unwrap_or_default();
                for destination in destinations(
                    snapshot,
                    &client.id,
                    exports,
                    public_import.as_ref(),
                    &loads,
                ) {
                    let to = snapshot
                        .clusters
                        .get(&destination)
                        .and_then(|cluster| cluster.region.as_ref());

                    if to != client.region.as_ref() {
                        region_pairs.insert((client.region.as_ref(), to));
                    }

                    *routing
                        .by_cluster
                        .entry((client.id.clone(), destination))
                        .or_default() += 1;
                }
            }

            for (from, to) in region_pairs {
                *routing
                    .by_region
                    .entry((from.cloned(), to.cloned()))
                    .or_default() += 1;
            }
        }

        routing
    }

    /// Client cluster, serving cluster and number of services.
    pub(crate) fn cluster_pairs(&self) -> impl Iterator<Item = (&ClusterId, &ClusterId, u32)> {
        self.by_cluster
            .iter()
            .map(|((from, to), services)| (from, to, *services))
    }

    /// The same by region.
    pub(crate) fn by_region(
        &self,
    ) -> impl Iterator<Item = (Option<&Region>, Option<&Region>, u32)> {
        self.by_region
            .iter()
            .map(|((from, to), services)| (from.as_ref(), to.as_ref(), *services))
    }
}

/// The other clusters that serve the requests of `from` to the first port of a service.
fn destinations(
    snapshot: &DashboardSnapshot,
    from: &ClusterId,
    exports: &[&Export],
    public_import: Option<&Import>,
    loads: &ClientLoads,
) -> Vec<ClusterId> {
    let visible = || {
        exports
            .iter()
            .copied()
            .filter(|export| export.visible_to(from))
    };

    let scoped_import = public_import
        .is_none()
        .then(|| Import::merge(visible()))
        .flatten();
    let Some(import) = public_import.or(scoped_import.as_ref()) else {
        return Vec::new();
    };

    let Some(port) = import.ports.first() else {
        return Vec::new();
    };

    let client = Caller {
        cluster: from,
        clusters: &snapshot.clusters,
        inputs: snapshot.failover_inputs(from),
        loads,
        now: snapshot.now,
    };

    let targets = client
        .rank_port(&import.service, visible(), port)
        .exporters
        .into_iter();

    targets
        .filter(|target| target.share > 0 && &target.cluster != from)
        .map(|target| target.cluster)
        .collect()
}

#[cfg(test)]
mod tests {
    use crate::dashboard::test_state::TestState;

    #[test]
    fn routing_follows_the_failover_plan() {
        let mut clusterset = TestState::new(&["east", "north", "west"]);
        clusterset
            .region("east", "eu")
            .region("north", "eu")
            .region("west", "us");

        // North serves its region, and west, which does not export the service.
        clusterset
            .export("north", "demo/a", 2, 2)
            .export("west", "demo/b", 2, 2);

        // Exported to north only.
        clusterset.export_for("west", "demo/c", &["north"]);

        let snapshot = clusterset.snapshot();
        let routing = snapshot.routing();
        let by_region = routing
            .by_region()
            .map(|(from, to, services)| (from.unwrap().as_str(), to.unwrap().as_str(), services));
        assert_eq!(
            by_region.collect::<Vec<_>>(),
            [("eu", "us", 2), ("us", "eu", 1)]
        );

        let routing: Vec<(&str, &str, u32)> = routing
            .cluster_pairs()
            .map(|(a, b, n)| (a.as_str(), b.as_str(), n))
            .collect();

        assert_eq!(
            routing,
            [
                ("east", "north", 1),
                ("east", "west", 1),
                ("north", "west", 2),
                ("west", "north", 1)
            ]
        );
    }
}
