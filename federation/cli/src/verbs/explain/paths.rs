//! The paths from the client cluster to the exporting clusters.

use std::collections::BTreeMap;

use federation_model::failover::RankedExporter;
use federation_model::{Cluster, ClusterId, Path, RoundTrip};
use serde::Serialize;

use super::{ExporterRoute, PortRouting};
use crate::catalog::CatalogView;
use crate::output::{Table, format_bytes};

/// One path to an exporting cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PathRow {
    /// `direct`, `reverse`, or `relay` and its name.
    pub path: String,
    /// Whether connections take it.
    pub state: PathState,
    /// The addresses that clients dial. Empty on the reverse path, where they dial the internal
    /// port of their own gateways.
    pub addresses: Vec<String>,
}

/// Whether connections take a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum PathState {
    /// New connections take it.
    Active,
    /// They take it if the paths before it fail.
    Standby,
    /// Its probes fail.
    Down,
}

pub(super) fn rows(
    catalog: &CatalogView,
    from: &ClusterId,
    exporter: &RankedExporter,
) -> Vec<PathRow> {
    let link = |from: &ClusterId, to: &ClusterId| catalog.failover_inputs.get(from)?.links.get(to);
    let fails = |from, to, path: &Path| {
        link(from, to).is_some_and(|link| !link.is_reachable() || !link.may_use(path))
    };

    // The link to the exporter says nothing about the relays while another path works.
    let is_relay_down =
        |relay| fails(from, relay, &Path::Direct) || fails(&exporter.cluster, relay, &Path::Direct);
    let mut rows = Vec::new();

    for path in &exporter.paths {
        let state = match path.relay() {
            _ if fails(from, &exporter.cluster, path) => PathState::Down,
            _ if rows.is_empty() => PathState::Active,
            Some(relay) if is_relay_down(relay) => PathState::Down,
            _ => PathState::Standby,
        };

        let to = catalog
            .view
            .clusters
            .get(path.relay().unwrap_or(&exporter.cluster));

        rows.push(PathRow {
            path: path.to_string(),
            state,
            addresses: host_ports(catalog, from, to),
        });
    }

    rows
}

/// Like [`addresses`], with the host names of public gateways.
fn host_ports(catalog: &CatalogView, from: &ClusterId, to: Option<&Cluster>) -> Vec<String> {
    match to.zip(catalog.view.clusters.get(from)) {
        Some((to, caller))
            if !to.has_no_inbound() && to.gateways_for(caller) == Some(&to.gateways) =>
        {
            to.gateway_host_ports()
        }
        _ => addresses(catalog, from, to),
    }
}

/// The addresses at which `from` reaches the gateways of `to`.
pub(super) fn addresses(
    catalog: &CatalogView,
    from: &ClusterId,
    to: Option<&Cluster>,
) -> Vec<String> {
    let gateways = to
        .zip(catalog.view.clusters.get(from))
        .and_then(|(to, caller)| to.gateways_for(caller));
    gateways
        .into_iter()
        .flatten()
        .map(|gateway| gateway.address.to_string())
        .collect()
}

/// One table for all ports, which have the same paths. Empty if only the client cluster exports the
/// service.
pub(super) fn to_text(from: &str, ports: &[PortRouting]) -> String {
    let routes = ports
        .iter()
        .flat_map(|port| &port.order)
        .filter(|route| route.cluster != from);

    let routes: BTreeMap<&str, &ExporterRoute> = routes
        .map(|route| (route.cluster.as_str(), route))
        .collect();
    if routes.is_empty() {
        return String::new();
    }

    let mut table = Table::new(&[
        "CLUSTER",
        "PATH",
        "STATE",
        "ADDRESSES",
        "RTT",
        "SENT/S",
        "RECEIVED/S",
    ]);

    for route in routes.into_values() {
        let bytes = |rate: Option<u64>| rate.map(format_bytes).unwrap_or_default();
        if route.paths.is_empty() {
            table.row([route.cluster.clone(), "none".to_owned()]);
        }

        for PathRow {
            path,
            state,
            addresses,
        } in &route.paths
        {
            let (state, figures) = match state {
                PathState::Active => (
                    "active",
                    [
                        route
                            .round_trip_micros
                            .map(|micros| RoundTrip::from(micros).to_string())
                            .unwrap_or_default(),
                        bytes(route.sent_bytes_per_second),
                        bytes(route.received_bytes_per_second),
                    ],
                ),
                PathState::Standby => ("standby", Default::default()),
                PathState::Down => ("down", Default::default()),
            };

            let is_reverse = *path == Path::Reverse.to_string();
            let addresses = if is_reverse {
                format!("internal port of {from}")
            } else {
                addresses.join(",")
            };

            let cells = [
                route.cluster.clone(),
                path.clone(),
                state.to_owned(),
                addresses,
            ];
            table.row(cells.into_iter().chain(figures));
        }
    }

    format!(
        "\nPaths from {from}, with the bytes of all services:\n{}",
        table.to_text()
    )
}
