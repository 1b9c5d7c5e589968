//! The planned routing of client clusters. The ranking is that of the failover plan and considers
//! only the exports that the client may see.

use std::collections::BTreeMap;

use federation_model::capacity::{ClientLoads, NO_LOADS};
use federation_model::export::ServicePort;
use federation_model::failover::{Caller, RankedExporter, Ranking};
use federation_model::import::ImportPort;
use federation_model::{Cluster, ClusterId, Export, Import, Rate, reported_status};
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;
use crate::dashboard::views::capacity::{declares_capacity, total_demand};

/// Maximum number of exporting clusters whose failure is simulated.
const MAX_FAILURES: usize = 12;
/// The planned routing of some client clusters.
#[derive(Debug, Default, Serialize)]
pub(super) struct ClientRouting {
    pub(super) from: Vec<String>,
    /// The scope of the failover policy in use; absent: defaults.
    policy: Option<String>,
    /// Best first; empty if the service is not exported to these clusters.
    pub(super) places: Vec<ExporterShare>,
}

#[derive(Debug, Serialize)]
pub(super) struct ExporterShare {
    pub(super) cluster: String,
    /// Share of the requests, in thousandths.
    pub(super) share: u32,
    /// The share without spill-over.
    preferred_share: u32,
    tier: u8,
    pub(super) why: String,
    /// Smallest and largest median round trip of the client clusters, in microseconds, if measured.
    far: Option<[u32; 2]>,
}

impl ClientRouting {
    /// Merges a client cluster with the same routing, whatever its latency. Returns whether it was
    /// merged.
    pub(super) fn merge(&mut self, other: &mut Self) -> bool {
        let key = |it: &ExporterShare| {
            (
                it.cluster.clone(),
                it.share,
                it.preferred_share,
                it.tier,
                it.why.clone(),
            )
        };

        let same = self.places.iter().map(key).eq(other.places.iter().map(key));
        if !same || self.policy != other.policy {
            return false;
        }

        self.from.append(&mut other.from);
        for (target, other) in self.places.iter_mut().zip(&other.places) {
            target.far = match (target.far, other.far) {
                (Some([near, far]), Some([nearer, further])) => {
                    Some([near.min(nearer), far.max(further)])
                }
                (one, other) => one.or(other),
            };
        }

        true
    }
}

/// The routing without one exporting cluster, before spill-over.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct FailureRouting {
    without: String,
    /// Number of calling clusters by the cluster that gets most of their calls; an empty name if
    /// none is left.
    to: BTreeMap<String, u32>,
}

/// What each client cluster needs to spill over. Empty unless the service of `exports` has a
/// capacity and calls.
pub(in crate::dashboard::views) fn client_loads(
    snapshot: &DashboardSnapshot,
    exports: &[&Export],
) -> BTreeMap<ClusterId, ClientLoads> {
    let Some(Export { service, .. }) = exports.first() else {
        return BTreeMap::new();
    };

    if !declares_capacity(exports.iter().copied())
        || total_demand(snapshot.measured_routing(), service) == Rate::ZERO
    {
        return BTreeMap::new();
    }

    let loads = snapshot
        .measured_routing()
        .client_loads(service)
        .into_iter();
    loads
        .map(|(client, load)| (client, ClientLoads::from([(service.clone(), load)])))
        .collect()
}

/// Ranks `exports` for one client cluster; `None` if it may not use the service, or if they do not
/// serve the port.
pub(in crate::dashboard::views) fn rank(
    caller: Caller<'_>,
    exports: &[&Export],
    port: &ServicePort,
) -> Option<Ranking> {
    let visible = || {
        exports
            .iter()
            .copied()
            .filter(|export| export.visible_to(caller.cluster))
    };

    let import = Import::merge(visible())?;
    let same = |offered: &&ImportPort| {
        (offered.port.port, offered.port.protocol) == (port.port, port.protocol)
    };
    let served = import.ports.iter().find(same)?;
    Some(caller.rank_port(&import.service, visible(), served))
}

fn rank_now(
    snapshot: &DashboardSnapshot,
    client: &ClusterId,
    loads: &ClientLoads,
    exports: &[&Export],
    port: &ServicePort,
) -> Option<Ranking> {
    let clusters = &snapshot.clusters;
    let inputs = &snapshot.inputs(client);
    rank(
        Caller {
            cluster: client,
            clusters,
            inputs,
            loads,
            now: snapshot.now,
        },
        exports,
        port,
    )
}

/// The planned routing of `client`. The caller adds the cluster's name.
pub(super) fn routing(
    snapshot: &DashboardSnapshot,
    client: &Cluster,
    loads: &ClientLoads,
    exports: &[&Export],
    port: &ServicePort,
) -> ClientRouting {
    let ranking = rank_now(snapshot, &client.id, loads, exports, port);
    let Some((ranking, export)) = ranking.zip(exports.first()) else {
        return ClientRouting::default();
    };

    let target = |target: RankedExporter| {
        let traffic = snapshot
            .clusters
            .get(&target.cluster)
            .map(|it| it.traffic_of(&export.service))
            .unwrap_or_default();

        ExporterShare {
            why: reported_status::describe_rank(&target, traffic, snapshot.now),
            far: target.round_trip.map(|round_trip| [round_trip.micros(); 2]),
            cluster: target.cluster.to_string(),
            share: target.share,
            preferred_share: target.preferred_share,
            tier: target.tier,
        }
    };

    ClientRouting {
        from: Vec::new(),
        policy: ranking.policy.map(|scope| scope.to_string()),
        places: ranking.exporters.into_iter().map(target).collect(),
    }
}

/// Removes one exporter after another.
pub(super) fn failures(
    snapshot: &DashboardSnapshot,
    exports: &[&Export],
    port: &ServicePort,
) -> Vec<FailureRouting> {
    let without = |failed: &&Export| {
        let rest: Vec<&Export> = exports
            .iter()
            .copied()
            .filter(|export| export.cluster != failed.cluster)
            .collect();

        let mut to: BTreeMap<String, u32> = BTreeMap::new();
        for client in snapshot.state.clusters() {
            if !exports.iter().any(|export| export.visible_to(&client.id)) {
                continue;
            }

            let ranking = rank_now(snapshot, &client.id, &NO_LOADS, &rest, port);
            let targets = ranking.into_iter().flat_map(|ranking| ranking.exporters);
            let most = targets
                .filter(|target| target.share > 0)
                .max_by_key(|target| target.share);

            *to.entry(
                most.map(|target| target.cluster.to_string())
                    .unwrap_or_default(),
            )
            .or_default() += 1;
        }

        FailureRouting {
            without: failed.cluster.to_string(),
            to,
        }
    };

    exports.iter().take(MAX_FAILURES).map(without).collect()
}
