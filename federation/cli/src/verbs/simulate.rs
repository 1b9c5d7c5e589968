//! `failover simulate`: how traffic and load would shift in a scenario.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use federation_model::failover::scenario::Scenario;
use federation_model::failover::{RankReason, RankedExporter};
use federation_model::{ClusterId, Export, ExportKind, FederationView, Import, RoundTrip, ServiceId};
use serde::Serialize;

use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, Table, format_bytes, format_share};

/// Result of a simulation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Simulation {
    /// The simulated events.
    pub scenario: String,
    /// Revision of the catalog.
    pub revision: u64,
    /// Routes that would change, by service and client cluster.
    pub moves: Vec<RouteChange>,
    /// Load of each cluster, assuming that every cluster sends the same number of requests to every reachable service.
    pub load: Vec<LoadChange>,
}

/// A changed route from a client cluster to a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RouteChange {
    /// The service.
    pub service: String,
    /// The client cluster.
    pub from: String,
    /// Current share of the requests by exporting cluster, in thousandths; empty without healthy endpoints.
    pub before: Shares,
    /// Share in the scenario.
    pub after: Shares,
    /// Current paths to the other clusters with a share.
    pub paths_before: Paths,
    /// Paths in the scenario.
    pub paths_after: Paths,
}

/// The path from a client cluster to an exporting cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ActivePath {
    /// `direct`, `reverse`, or `relay` and its name.
    pub path: String,
    /// Median round trip in microseconds, if known.
    pub round_trip_micros: Option<u32>,
    /// Current bytes per second between the two clusters, in both directions and of all services, if measured.
    pub bytes_per_second: Option<u64>,
}

/// Load of one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LoadChange {
    /// Name of the cluster.
    pub cluster: String,
    /// Current share of all requests, in thousandths.
    pub before: u32,
    /// Share in the scenario.
    pub after: u32,
    /// Whether the cluster would exceed [`MAX_LOAD_PERCENT`] of its current load.
    #[serde(rename = "strained")]
    pub overloaded: bool,
}

/// Load that a cluster can take, in percent of its current load. A cluster keeps its full share with only 70 % of its
/// endpoints ready, so all of its endpoints together are expected to handle 1 / 0.7 of that load.
const MAX_LOAD_PERCENT: u32 = 100 * 100 / 70;

/// Thousandths of the requests by cluster.
type Shares = BTreeMap<String, u32>;
/// Paths by exporting cluster.
type Paths = BTreeMap<String, ActivePath>;

/// Reads the catalog and simulates the scenario.
pub async fn fetch(
    client: &Client,
    scenario: &Scenario,
    service: Option<&ServiceId>,
) -> Result<Simulation, Failure> {
    let mut catalog = client.catalog(None).await?;
    catalog.throughput = client.throughput(None).await;
    report(&catalog, scenario, service)
}

/// Simulates a scenario for one service or for all.
///
/// # Errors
/// When the scenario or `service` names an object that does not exist.
pub fn report(
    catalog: &CatalogView,
    scenario: &Scenario,
    service: Option<&ServiceId>,
) -> Result<Simulation, Failure> {
    if let Some(service) = service.filter(|service| !catalog.view.exports.contains_key(service)) {
        return Err(Failure::new(Kind::NotFound, format!("no cluster exports {service}"))
            .hint("list services: isthmus services"));
    }
    let (view, failover_inputs) =
        scenario.apply(&catalog.view, &catalog.failover_inputs).map_err(|unknown| {
            Failure::new(Kind::NotFound, unknown.to_string())
                .hint("list existing objects: isthmus clusters, isthmus services")
        })?;
    let after = CatalogView { view, failover_inputs, now: catalog.now, ..CatalogView::default() };
    let (mut moves, mut load) = (Vec::new(), BTreeMap::<String, [u64; 2]>::new());
    let mut routes = 0_u64;
    for id in catalog.view.exports.keys().filter(|id| service.is_none_or(|service| service == *id)) {
        for from in catalog.view.clusters.keys() {
            let Some(before) = serving(catalog, id, from) else { continue };
            let exporters = [before, serving(&after, id, from).unwrap_or_default()];
            let [paths_before, paths_after] = exporters.each_ref().map(|it| paths(catalog, from, it));
            let [before, after]: [Shares; 2] =
                exporters.map(|all| all.iter().map(|it| (it.cluster.to_string(), it.share)).collect());
            routes += u64::from(!before.is_empty());
            for (index, shares) in [&before, &after].into_iter().enumerate() {
                for (cluster, share) in shares {
                    if let Some(sum) = load.entry(cluster.clone()).or_default().get_mut(index) {
                        *sum += u64::from(*share);
                    }
                }
            }
            let same_paths =
                paths_before.values().map(|it| &it.path).eq(paths_after.values().map(|it| &it.path));
            if before != after || !same_paths {
                let (service, from) = (id.to_string(), from.to_string());
                moves.push(RouteChange { service, from, before, after, paths_before, paths_after });
            }
        }
    }
    let average = |sum: u64| u32::try_from(sum / routes.max(1)).unwrap_or(u32::MAX);
    let load = load.into_iter().map(|(cluster, [before, after])| {
        let (before, after) = (average(before), average(after));
        LoadChange { cluster, before, after, overloaded: after * 100 > before * MAX_LOAD_PERCENT }
    });
    Ok(Simulation {
        scenario: scenario.to_string(),
        revision: catalog.view.revision.0,
        moves,
        load: load.collect(),
    })
}

/// The exporters that answer the requests of `from`. None if the service is headless or not exported to `from`.
fn serving(catalog: &CatalogView, service: &ServiceId, from: &ClusterId) -> Option<Vec<RankedExporter>> {
    let visible = |export: &&Arc<Export>| export.visible_to(from);
    let exporters = catalog.view.exports.get(service)?.values().filter(visible);
    let exporters: BTreeMap<_, _> =
        exporters.map(|export| (export.cluster.clone(), Arc::clone(export))).collect();
    let import = Import::merge(exporters.values().map(AsRef::as_ref))?;
    if import.kind == ExportKind::Headless {
        return None;
    }
    let port: NonZeroU16 = import.ports.first()?.port.port;
    let mut view = FederationView { clusters: catalog.view.clusters.clone(), ..FederationView::default() };
    view.exports.insert(service.clone(), Arc::new(exporters));
    let ranked = catalog.rank_in(&view, from, service, port).exporters.into_iter();
    // An unreachable exporter has a share as the last resort, but these requests fail.
    Some(ranked.filter(|it| it.share > 0 && !matches!(it.reason, RankReason::Unreachable { .. })).collect())
}

fn paths(catalog: &CatalogView, from: &ClusterId, exporters: &[RankedExporter]) -> Paths {
    let path = |exporter: &RankedExporter| {
        let to = &exporter.cluster;
        let directions = [catalog.bytes_per_second(from, to), catalog.bytes_per_second(to, from)];
        let path = ActivePath {
            path: exporter.paths.first()?.to_string(),
            round_trip_micros: exporter.round_trip.map(RoundTrip::micros),
            bytes_per_second: directions.into_iter().flatten().reduce(u64::saturating_add),
        };
        Some((to.to_string(), path))
    };
    exporters.iter().filter_map(path).collect()
}

impl Simulation {
    /// Returns a failure if a service would have no healthy endpoints for a client cluster.
    pub fn to_result(&self) -> Result<(), Failure> {
        match self.moves.iter().filter(|route| route.after.is_empty()).count() {
            0 => Ok(()),
            1 => Err(Failure::new(Kind::Refused, "1 route would have no healthy endpoints")),
            lost => {
                Err(Failure::new(Kind::Refused, format!("{lost} routes would have no healthy endpoints")))
            }
        }
    }
}

fn format_shares(shares: &Shares, paths: &Paths) -> String {
    if shares.is_empty() {
        return "no healthy endpoints".to_owned();
    }
    let part = |(cluster, share): (&String, &u32)| {
        let path = paths.get(cluster).map(|active| match active.round_trip_micros {
            None => format!(" ({})", active.path),
            Some(micros) => format!(" ({}, {})", active.path, RoundTrip::from(micros)),
        });
        format!("{cluster} {}{}", format_share(*share), path.unwrap_or_default())
    };
    shares.iter().map(part).collect::<Vec<_>>().join(", ")
}

impl RouteChange {
    /// A line for each pair of clusters whose measured traffic would take another path.
    fn rerouted_traffic(&self) -> impl Iterator<Item = String> {
        self.paths_after.iter().filter_map(|(to, after)| {
            let before = self.paths_before.get(to).filter(|before| before.path != after.path)?;
            let (from, bytes) = (&self.from, format_bytes(before.bytes_per_second?));
            Some(format!(
                "Path from {from} to {to}: {} instead of {}; both exchange {bytes}/s now\n",
                after.path, before.path
            ))
        })
    }
}

impl Report for Simulation {
    fn to_text(&self) -> String {
        let mut text = format!("Scenario: {} (revision {})\n\n", self.scenario, self.revision);
        if self.moves.is_empty() {
            text.push_str("No routes change.\n");
        } else {
            let mut table = Table::new(&["SERVICE", "FROM", "CURRENT ROUTING", "SIMULATED ROUTING"]);
            for route in &self.moves {
                let before = format_shares(&route.before, &route.paths_before);
                let after = format_shares(&route.after, &route.paths_after);
                table.row([route.service.clone(), route.from.clone(), before, after]);
            }
            text.push_str(&table.to_text());
            text.extend(self.moves.iter().flat_map(RouteChange::rerouted_traffic).collect::<BTreeSet<_>>());
        }
        let mut table = Table::new(&["CLUSTER", "CURRENT LOAD", "SIMULATED LOAD"]);
        for load in &self.load {
            table.row([load.cluster.clone(), format_share(load.before), format_share(load.after)]);
        }
        text.push_str(&format!(
            "\nLoad, assuming equal traffic between all clusters and services:\n{}",
            table.to_text()
        ));
        for load in self.load.iter().filter(|load| load.overloaded) {
            text.push_str(&format!(
                "Warning: {} would get {} of its current load; check its capacity\n",
                load.cluster,
                // Without any load today, there is no percentage.
                match load.before {
                    0 => "a multiple".to_owned(),
                    before => format!("{} %", u64::from(load.after) * 100 / u64::from(before)),
                }
            ));
        }
        text
    }
}
