//! ServiceImports (KEP-1645, "Importing Services").

use std::net::IpAddr;

use federation_model::export::Protocol;
use federation_model::{ClusterId, ExportKind, IpFamily};

use super::DesiredImport;
use super::services::ImportedService;
use crate::content::{
    Condition, ConditionKind, ConditionStatus, ImportContent, ImportStatus, PENDING,
};
use crate::input::Input;
use crate::metadata;
use crate::observed::{Capabilities, ImportField};

/// Maximum number of exporting clusters that a message lists.
const MAX_LISTED_EXPORTERS: usize = 8;

pub(super) fn import(
    service: &ImportedService<'_>,
    input: &Input,
    capabilities: &Capabilities,
) -> DesiredImport {
    let merged = service.import;
    let ips = match merged.kind {
        ExportKind::Headless => Vec::new(),
        ExportKind::ClusterSetIp => addresses(service, input),
    };

    let families = match merged.kind {
        ExportKind::Headless => headless_families(service, input),
        ExportKind::ClusterSetIp => ips.iter().copied().map(IpFamily::of).collect(),
    };
    let ready = ready(service, input, &families);
    let supported = |field: ImportField| !capabilities.import_lacks.contains(&field);

    let content = ImportContent {
        kind: merged.kind,
        ports: merged
            .ports
            .iter()
            .map(|merged| merged.port.clone())
            .collect(),
        families: if supported(ImportField::IpFamilies) {
            families
        } else {
            Vec::new()
        },
        ips,
        session_affinity: merged.session_affinity,
        internal_traffic_policy: if supported(ImportField::InternalTrafficPolicy) {
            merged.internal_traffic_policy
        } else {
            Default::default()
        },
        traffic_distribution: if supported(ImportField::TrafficDistribution) {
            merged.traffic_distribution.clone()
        } else {
            None
        },
        labels: metadata::importable_labels(&merged.labels),
        annotations: metadata::importable_annotations(&merged.annotations),
    };

    let status = ImportStatus {
        clusters: merged.exporters.iter().cloned().collect(),
        ready,
        slices_present: capabilities.import_slices_field.then_some(true),
    };
    DesiredImport { content, status }
}

/// The addresses that DNS returns for the import.
fn addresses(service: &ImportedService<'_>, input: &Input) -> Vec<IpAddr> {
    let import = service.import;

    // Without a forwarded port, there is no derived Service.
    if import
        .ports
        .iter()
        .all(|merged| merged.port.protocol == Protocol::Sctp)
    {
        return vips(service, input);
    }

    in_families(&input.access(service.id).addresses(), input)
}

pub(super) fn vips(service: &ImportedService<'_>, input: &Input) -> Vec<IpAddr> {
    service
        .vip
        .map(|vip| in_families(&input.plan.vip_view.addresses(vip), input))
        .unwrap_or_default()
}

/// One address for each IP family of this cluster, the preferred one first, as `ips` and
/// `ipFamilies` correspond (KEP-1645).
fn in_families(addresses: &[IpAddr], input: &Input) -> Vec<IpAddr> {
    let of = |family: &IpFamily| {
        addresses
            .iter()
            .copied()
            .find(|address| IpFamily::of(*address) == *family)
    };
    input.families.iter().filter_map(of).collect()
}

/// The IP families of the exporters whose service type won. If no exporter names its families,
/// those of the endpoints; if there are no endpoints either, all families of this cluster.
fn headless_families(service: &ImportedService<'_>, input: &Input) -> Vec<IpFamily> {
    let exporters = || {
        service
            .import
            .clusters
            .iter()
            .filter_map(|cluster| service.exporter(cluster))
    };

    let named =
        |family: &IpFamily| exporters().any(|exporter| exporter.ip_families.contains(family));

    let served = |family: &IpFamily| {
        exporters().any(|e| {
            e.endpoints
                .iter()
                .any(|endpoint| IpFamily::of(endpoint.address) == *family)
        })
    };

    let filter =
        |has: &dyn Fn(&IpFamily) -> bool| input.families.iter().copied().filter(has).collect();

    if exporters().any(|exporter| !exporter.ip_families.is_empty()) {
        filter(&named)
    } else if exporters().any(|exporter| !exporter.endpoints.is_empty()) {
        filter(&served)
    } else {
        input.families.clone()
    }
}

/// The condition `Ready`. Its message lists the exporters, so that it changes whenever
/// `status.clusters` does. By this `diff` finds obsolete clusters among those of other field
/// managers.
fn ready(service: &ImportedService<'_>, input: &Input, families: &[IpFamily]) -> Condition {
    let needs_address = service.import.kind == ExportKind::ClusterSetIp && families.is_empty();
    let (status, reason, message) = if needs_address && service.vip.is_none() {
        (
            ConditionStatus::False,
            PENDING,
            "The federation has not assigned a VIP yet. ",
        )
    } else if needs_address && !vips(service, input).is_empty() {
        (
            ConditionStatus::False,
            PENDING,
            "The derived Service has no cluster IP yet. ",
        )
    } else if families.is_empty() {
        let message = "The service has no address in an IP family of this cluster. ";
        (ConditionStatus::False, "IPFamilyNotSupported", message)
    } else {
        (ConditionStatus::True, "Ready", "")
    };

    Condition {
        kind: ConditionKind::Ready,
        status,
        reason: reason.to_owned(),
        message: format!(
            "{message}Exported by {}.",
            list_exporters(&service.import.exporters)
        ),
    }
}

/// `east, west and 3 more`, sorted.
fn list_exporters(clusters: &[ClusterId]) -> String {
    let mut names: Vec<&str> = clusters.iter().map(ClusterId::as_str).collect();
    names.sort_unstable();
    let more = names.len().saturating_sub(MAX_LISTED_EXPORTERS);
    names.truncate(MAX_LISTED_EXPORTERS);
    let listed = names.join(", ");

    if more > 0 {
        format!("{listed} and {more} more")
    } else {
        listed
    }
}
