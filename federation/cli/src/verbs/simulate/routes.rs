//! The routes that a scenario changes.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::failover::{RankedExporter, Routing};
use federation_model::{ClusterId, RoundTrip, ServiceId};
use serde::Serialize;

use crate::catalog::CatalogView;
use crate::output::{Table, format_bytes, format_share};

/// A changed route from a client cluster to a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RouteChange {
    pub service: String,
    /// The client cluster.
    pub from: String,
    /// Current share of the requests by exporting cluster, in thousandths; empty without healthy
    /// endpoints.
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
    /// Current bytes per second between the two clusters, in both directions and of all services,
    /// if measured.
    pub bytes_per_second: Option<u64>,
}

/// Thousandths of the requests by cluster.
type Shares = BTreeMap<String, u32>;
/// Paths by exporting cluster.
type Paths = BTreeMap<String, ActivePath>;

/// The exporters that answer the calls of one client cluster to one service, now and in the
/// scenario.
#[derive(Debug)]
pub(super) struct Route<'a> {
    pub(super) service: &'a ServiceId,
    pub(super) from: ClusterId,
    pub(super) before: Vec<RankedExporter>,
    pub(super) after: Vec<RankedExporter>,
}

impl<'a> Route<'a> {
    /// The routes of all client clusters to `service`.
    pub(super) fn all(before: &Routing, after: &Routing, service: &'a ServiceId) -> Vec<Self> {
        let mut after = after.routes(service);
        let route = |(from, before)| Self {
            service,
            after: after.remove(&from).unwrap_or_default(),
            from,
            before,
        };
        before.routes(service).into_iter().map(route).collect()
    }

    /// `None` if the shares and the paths stay the same.
    pub(super) fn change(&self, catalog: &CatalogView) -> Option<RouteChange> {
        let exporters = [&self.before, &self.after];
        let [paths_before, paths_after] = exporters.map(|all| paths(catalog, &self.from, all));

        let [before, after]: [Shares; 2] = exporters.map(|all| {
            all.iter()
                .map(|it| (it.cluster.to_string(), it.share))
                .collect()
        });

        let same_paths = paths_before
            .values()
            .map(|it| &it.path)
            .eq(paths_after.values().map(|it| &it.path));
        if before == after && same_paths {
            return None;
        }

        let service = self.service.to_string();
        let from = self.from.to_string();
        Some(RouteChange {
            service,
            from,
            before,
            after,
            paths_before,
            paths_after,
        })
    }
}

fn paths(catalog: &CatalogView, from: &ClusterId, exporters: &[RankedExporter]) -> Paths {
    let path = |exporter: &RankedExporter| {
        let to = &exporter.cluster;
        let directions = [
            catalog.bytes_per_second(from, to),
            catalog.bytes_per_second(to, from),
        ];

        let path = ActivePath {
            path: exporter.paths.first()?.to_string(),
            round_trip_micros: exporter.round_trip.map(RoundTrip::micros),
            bytes_per_second: directions.into_iter().flatten().reduce(u64::saturating_add),
        };
        Some((to.to_string(), path))
    };

    exporters.iter().filter_map(path).collect()
}

fn format_shares(shares: &Shares, paths: &Paths) -> String {
    if shares.is_empty() {
        return "no healthy endpoints".to_owned();
    }

    let part = |(cluster, share): (&String, &u32)| {
        let path = paths
            .get(cluster)
            .map(|active| match active.round_trip_micros {
                None => format!(" ({})", active.path),
                Some(micros) => format!(" ({}, {})", active.path, RoundTrip::from(micros)),
            });

        format!(
            "{cluster} {}{}",
            format_share(*share),
            path.unwrap_or_default()
        )
    };

    shares.iter().map(part).collect::<Vec<_>>().join(", ")
}

impl RouteChange {
    /// A line for each pair of clusters whose measured traffic would take another path.
    fn rerouted_traffic(&self) -> impl Iterator<Item = String> {
        self.paths_after.iter().filter_map(|(to, after)| {
            let before = self
                .paths_before
                .get(to)
                .filter(|before| before.path != after.path)?;
            let from = &self.from;

            let bytes = format_bytes(before.bytes_per_second?);
            Some(format!(
                "Path from {from} to {to}: {} instead of {}; both exchange {bytes}/s now\n",
                after.path, before.path
            ))
        })
    }
}

pub(super) fn to_text(moves: &[RouteChange]) -> String {
    if moves.is_empty() {
        return "No routes change.\n".to_owned();
    }

    let mut table = Table::new(&["SERVICE", "FROM", "CURRENT ROUTING", "SIMULATED ROUTING"]);
    for route in moves {
        let before = format_shares(&route.before, &route.paths_before);
        let after = format_shares(&route.after, &route.paths_after);
        table.row([route.service.clone(), route.from.clone(), before, after]);
    }

    let mut text = table.to_text();
    text.extend(
        moves
            .iter()
            .flat_map(RouteChange::rerouted_traffic)
            .collect::<BTreeSet<_>>(),
    );
    text
}
