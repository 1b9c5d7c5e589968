//! `services`: lists the exported services.

use federation_model::{Export, ExportKind, ExportScope, Import, MtlsMode, ServiceId};
use serde::Serialize;

use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{Report, Table};

/// The services of the clusterset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ServiceList {
    /// Revision of the catalog.
    pub revision: u64,
    /// Sorted by namespace and name.
    pub services: Vec<ServiceRow>,
}

/// One service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ServiceRow {
    /// Namespace of the service.
    pub namespace: String,
    /// Name of the service.
    pub name: String,
    /// `clusterset-ip` or `headless`; absent if the service is no longer exported.
    pub kind: Option<&'static str>,
    /// IPv4 VIP; absent if the service is headless.
    pub vip: Option<String>,
    /// For example `80/TCP` or `http:80/TCP`.
    pub ports: Vec<String>,
    /// Exporting clusters, oldest export first.
    pub exporters: Vec<Exporter>,
    /// Conflicts between the exports, as reasons of KEP-1645.
    pub conflicts: Vec<String>,
}

/// One exporting cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Exporter {
    /// Name of the cluster.
    pub cluster: String,
    /// Number of ready endpoints.
    pub ready: u32,
    /// Number of endpoints.
    pub total: u32,
    /// `Gateway` or `EndToEnd`.
    pub mtls: &'static str,
    /// Clusters that may import the service; absent means all.
    pub scope: Option<Vec<String>>,
}

/// Reads the services; with `all`, also those that no cluster exports any more.
pub async fn fetch(client: &Client, all: bool) -> Result<ServiceList, Failure> {
    Ok(listed(&client.catalog(None).await?, all))
}

/// The exported services; with `all`, also former ones.
pub fn listed(catalog: &CatalogView, all: bool) -> ServiceList {
    let mut list = report(catalog);
    list.services
        .retain(|service| all || service.kind.is_some());

    list
}

/// Creates the report from the whole catalog.
pub fn report(catalog: &CatalogView) -> ServiceList {
    let services = catalog
        .services()
        .into_iter()
        .map(|id| row(catalog, id))
        .collect();

    ServiceList {
        revision: catalog.view.revision.0,
        services,
    }
}

fn row(catalog: &CatalogView, id: &ServiceId) -> ServiceRow {
    let exports = catalog.view.exports.get(id);
    let import = exports.and_then(|exports| Import::merge(exports.values().map(AsRef::as_ref)));
    let headless = import
        .as_ref()
        .is_some_and(|import| import.kind == ExportKind::Headless);

    let vip = if headless {
        None
    } else {
        catalog.view.vips.get(id)
    };

    let mut oldest_first: Vec<_> = exports
        .into_iter()
        .flat_map(|exports| exports.values().map(AsRef::as_ref))
        .collect();
    oldest_first.sort_by_key(|export| (export.first_seen, export.cluster.clone()));

    let exporter = |export: &Export| Exporter {
        cluster: export.cluster.to_string(),
        ready: export.ready(),
        total: export.total(),
        mtls: match export.mtls {
            MtlsMode::Gateway => "Gateway",
            MtlsMode::EndToEnd { .. } => "EndToEnd",
        },
        scope: scope_of(export),
    };

    ServiceRow {
        namespace: id.namespace.to_string(),
        name: id.name.to_string(),
        kind: import.as_ref().map(|_| {
            if headless {
                "headless"
            } else {
                "clusterset-ip"
            }
        }),
        vip: vip.map(|vip| vip.v4.to_string()),
        ports: import
            .iter()
            .flat_map(|import| &import.ports)
            .map(|port| port.port.to_string())
            .collect(),
        exporters: oldest_first.into_iter().map(exporter).collect(),
        conflicts: import
            .iter()
            .flat_map(|import| import.conflicts.keys())
            .map(|conflict| conflict.reason().to_owned())
            .collect(),
    }
}

/// The clusters that may import an export; none means all.
pub(super) fn scope_of(export: &Export) -> Option<Vec<String>> {
    match &export.scope {
        ExportScope::All => None,
        ExportScope::Clusters(clusters) => Some(clusters.iter().map(ToString::to_string).collect()),
    }
}

impl Report for ServiceList {
    fn to_text(&self) -> String {
        if self.services.is_empty() {
            return "No exported services found. To export a Service, create a ServiceExport with the same name.\n"
                .to_owned();
        }

        let mut table = Table::new(&[
            "SERVICE",
            "VIP",
            "PORTS",
            "EXPORTERS (READY)",
            "SCOPE",
            "CONFLICTS",
        ]);

        for row in &self.services {
            let vip = match (row.kind, &row.vip) {
                (Some("headless"), _) => "headless".to_owned(),
                (_, vip) => vip.clone().unwrap_or_default(),
            };

            let exporter = |e: &Exporter| {
                let mode = if e.mtls == "Gateway" {
                    String::new()
                } else {
                    format!(" {}", e.mtls)
                };
                format!("{} {}/{}{mode}", e.cluster, e.ready, e.total)
            };

            let scopes: Vec<String> = row
                .exporters
                .iter()
                .filter_map(|e| Some(format!("{}: {}", e.cluster, e.scope.as_ref()?.join(","))))
                .collect();

            table.row([
                format!("{}.{}", row.name, row.namespace),
                vip,
                row.ports.join(" "),
                row.exporters
                    .iter()
                    .map(exporter)
                    .collect::<Vec<_>>()
                    .join(", "),
                if scopes.is_empty() && !row.exporters.is_empty() {
                    "all".to_owned()
                } else {
                    scopes.join("; ")
                },
                row.conflicts.join(" "),
            ]);
        }

        table.to_text()
    }
}
