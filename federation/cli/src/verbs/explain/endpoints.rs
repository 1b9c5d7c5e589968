//! The endpoints that exporters list.

use std::collections::BTreeMap;

use federation_model::endpoint_list::EndpointState;
use federation_model::{Export, SpiffeId, Zone};
use serde::Serialize;

use super::ExporterRow;
use crate::output::Table;

/// Maximum number of endpoints of one exporter in the table.
const MAX_ROWS: usize = 20;

/// One listed endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct EndpointRow {
    /// The id that clients name in the SNI.
    pub id: String,
    /// `ready`, `terminating` or `not_ready`.
    pub state: EndpointState,
    pub zone: Option<Zone>,
    /// The hostname of its pod.
    pub hostname: Option<String>,
    /// The identity of its sidecar.
    pub identity: Option<SpiffeId>,
    /// The labels of its pod.
    pub labels: BTreeMap<String, String>,
}

/// Those that get no traffic come first. `None` if the export has only counts.
pub(super) fn rows(export: &Export) -> Option<Vec<EndpointRow>> {
    let rows = export
        .endpoint_list
        .as_ref()?
        .endpoints()
        .iter()
        .map(|(id, endpoint)| EndpointRow {
            id: id.to_string(),
            state: endpoint.state,
            zone: endpoint.zone.clone(),
            hostname: endpoint.hostname.as_ref().map(ToString::to_string),
            identity: endpoint.class.identity.clone(),
            labels: endpoint.class.pod_labels(),
        });

    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|row| std::cmp::Reverse(row.state));
    Some(rows)
}

/// Empty if no exporter lists an endpoint.
pub(super) fn to_text(exporters: &[ExporterRow]) -> String {
    let listed = || {
        exporters
            .iter()
            .filter_map(|exporter| Some((&exporter.cluster, exporter.endpoints.as_ref()?)))
    };
    if listed().all(|(_, rows)| rows.is_empty()) {
        return String::new();
    }

    let mut table = Table::new(&["EXPORTER", "ENDPOINT", "STATE", "ZONE", "SIDECAR", "LABELS"]);
    for (cluster, rows) in listed() {
        for row in rows.iter().take(MAX_ROWS) {
            let labels: Vec<_> = row
                .labels
                .iter()
                .map(|(key, value)| format!("{key}={value}"))
                .collect();

            table.row([
                cluster.clone(),
                row.hostname.clone().unwrap_or_else(|| row.id.clone()),
                row.state.as_str().to_owned(),
                row.zone
                    .as_ref()
                    .map(ToString::to_string)
                    .unwrap_or_default(),
                row.identity
                    .as_ref()
                    .map(ToString::to_string)
                    .unwrap_or_default(),
                labels.join(","),
            ]);
        }
    }

    match listed()
        .map(|(_, rows)| rows.len().saturating_sub(MAX_ROWS))
        .sum()
    {
        0_usize => format!("\n{}", table.to_text()),
        omitted => format!(
            "\n{}{omitted} more endpoints are in the output of `-o json`\n",
            table.to_text()
        ),
    }
}
