//! What a drain of a cluster would do, with the check of `isthmus drain` and the measured calls.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::capacity::ClientLoads;
use federation_model::failover::scenario::Event;
use federation_model::failover::{RankedExporter, Routing, Stranded};
use federation_model::{ClusterId, DrainScope, Export, ExportKind, Import, Rate, ServiceId};
use serde::Serialize;

use super::MAX_ROWS;
use crate::dashboard::snapshot::DashboardSnapshot;
use crate::dashboard::views::capacity::{Load, MAX_PAIRS, exports, select_busiest, total_demand};
use crate::dashboard::views::service::rank;

/// The check ranks each service before and after the drain, and the load takes one more simulation.
const SIMULATIONS: usize = 3;

/// What a drain changes for one exported service.
#[derive(Debug, Serialize)]
pub(super) struct DrainRow {
    service: String,
    /// The clusters that take over its clients, with their shares in thousandths; empty if no other
    /// cluster serves the service.
    to: Vec<(ClusterId, u32)>,
    /// The client clusters that would lose their last target.
    stranded: Vec<ClusterId>,
    /// The load after the drain; absent without calls.
    load: Option<Load>,
    /// False beyond the limit of the simulation. The row then has only `to`, which ignores
    /// capacities.
    simulated: bool,
}

/// The exports of `cluster` as if it was drained, and all other drains were complete. Rows with a
/// problem come first.
pub(super) fn preview(
    snapshot: &DashboardSnapshot,
    cluster: &ClusterId,
    own: &[&Export],
) -> Option<Vec<DrainRow>> {
    let mut before = snapshot.measured_routing().clone();
    let drains = snapshot.state.all_drains();
    before.complete_drains(
        drains.filter(|(id, scope, _)| *id != cluster || **scope != DrainScope::Cluster),
    );
    let after = before
        .after(&Event::Drained(cluster.clone(), DrainScope::Cluster).into())
        .ok()?;
    // The preview is that of `isthmus drain` without options.
    let is_fence = false;
    let mut own = own.to_vec();
    own.retain(|export| !DrainScope::Cluster.spares(&export.service, is_fence));
    let services = own.iter().map(|export| &export.service).collect();
    let simulated =
        BTreeSet::from_iter(select_busiest(&after, services, MAX_PAIRS, |_| SIMULATIONS));

    let exporters = |service: &&ServiceId| {
        Some((
            (*service).clone(),
            before.view.exports.get(*service)?.clone(),
        ))
    };
    before.view.exports = simulated.iter().filter_map(exporters).collect();
    let mut stranded: BTreeMap<ServiceId, Vec<ClusterId>> = BTreeMap::new();
    for Stranded { service, client } in before.stranded_by(cluster, &DrainScope::Cluster) {
        stranded.entry(service).or_default().push(client);
    }

    let row = |export: &&Export| {
        let service = &export.service;
        let simulated = simulated.contains(&export.service);
        let has_load = simulated
            && export.kind != ExportKind::Headless
            && total_demand(&after, service) > Rate::ZERO;

        let own_load = if has_load {
            after.client_loads(service).remove(cluster)
        } else {
            None
        };

        let loads = ClientLoads::from_iter(own_load.map(|load| (service.clone(), load)));
        DrainRow {
            service: service.to_string(),
            to: rank_other_exporters(&after, cluster, service, &loads),
            stranded: stranded.remove(service).unwrap_or_default(),
            load: has_load.then(|| after.load(service).into()),
            simulated,
        }
    };
    let mut rows: Vec<DrainRow> = own.iter().map(row).collect();
    rows.sort_by_key(|row| {
        (
            row.stranded.is_empty(),
            !row.to.is_empty(),
            row.load.as_ref().is_none_or(|it| it.fits),
        )
    });
    rows.truncate(MAX_ROWS);
    Some(rows)
}

fn rank_other_exporters(
    routing: &Routing,
    client: &ClusterId,
    service: &ServiceId,
    loads: &ClientLoads,
) -> Vec<(ClusterId, u32)> {
    let all: Vec<&Export> = exports(routing, service).collect();
    let port =
        Import::merge(all.iter().copied()).and_then(|import| import.ports.into_iter().next());
    let ranking = port.and_then(|port| rank(routing.caller(client, loads), &all, &port.port));
    let takes_over = |target: &RankedExporter| target.share > 0 && target.cluster != *client;

    let targets = ranking.into_iter().flat_map(|ranking| ranking.exporters);
    targets
        .filter(takes_over)
        .map(|target| (target.cluster, target.share))
        .collect()
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;
    use serde_json::json;

    use crate::dashboard::test_state::TestState;
    use crate::dashboard::views::cluster::cluster;

    #[test]
    fn preview_of_a_drain_lists_unavailable_services_first() {
        let mut clusterset = TestState::new(&["east", "south", "west"]);
        clusterset
            .export("west", "demo/a", 1, 1)
            .export("east", "demo/a", 1, 1);
        clusterset.export("west", "demo/b", 1, 1);

        // South may use only the export of west.
        clusterset
            .export("west", "demo/c", 1, 1)
            .export_for("east", "demo/c", &["east", "west"]);

        let snapshot = clusterset.snapshot();
        let page = cluster(&snapshot, &parse("west"), true).unwrap();
        assert_eq!(
            Vec::from_iter(page.drain.iter().flatten().map(|row| json!([
                row.service,
                row.to,
                row.stranded
            ]))),
            [
                json!(["demo/b", [], ["east", "south", "west"]]),
                json!(["demo/c", [["east", 1000]], ["south"]]),
                json!(["demo/a", [["east", 1000]], []]),
            ]
        );

        assert_eq!((page.exported, page.imported), (3, 3));
        assert!(cluster(&snapshot, &parse("absent"), false).is_none());
    }
}
