//! ServiceImports and their status.

use std::collections::BTreeMap;

use federation_model::export::Protocol;

use crate::action::Action;
use crate::content::{ImportContent, ImportStatus, PENDING};
use crate::desired::DesiredObjects;
use crate::observed::{ObservedImport, ObservedObject, ObservedObjects};
use crate::render;

pub(super) fn actions(
    desired: &DesiredObjects,
    observed: &ObservedObjects,
    actions: &mut Vec<Action>,
) {
    for (id, import) in &desired.imports {
        let existing = observed.imports.get(id);
        if super::must_write(existing, observed, desired.confirmed, |existing| {
            content_differs(&import.content, existing)
        }) {
            actions.push(Action::ApplyImport {
                id: id.clone(),
                content: import.content.clone(),
            });
        }

        // The status can be written once the import exists.
        let Some(existing) = existing.filter(|import| import.managed && !import.deleting) else {
            continue;
        };

        let current = existing.content.as_ref();
        let spec = current.and_then(|current| current.spec.as_ref());
        if !desired.confirmed
            && let Some(content) = spec.and_then(|it| with_new_cluster_ips(it, &import.content))
        {
            actions.push(Action::ApplyImport {
                id: id.clone(),
                content,
            });
        }

        let has_final_status = current
            .and_then(|current| current.status.as_ref())
            .is_some_and(|it| it.status.ready.reason != PENDING);

        if (desired.confirmed || !has_final_status) && status_differs(&import.status, existing) {
            actions.push(Action::ApplyImportStatus {
                id: id.clone(),
                status: import.status.clone(),
            });
        }
    }
}

/// `current` with the cluster IPs of `desired`, if they differ. They come from this cluster, so they
/// are right although the catalog is cached.
fn with_new_cluster_ips(current: &ImportContent, desired: &ImportContent) -> Option<ImportContent> {
    // An import with only SCTP ports has VIPs, which come from the catalog.
    let has_cluster_ips =
        !desired.ips.is_empty() && desired.ports.iter().any(|it| it.protocol != Protocol::Sctp);
    if !has_cluster_ips || current.kind != desired.kind || current.ips == desired.ips {
        return None;
    }

    Some(ImportContent {
        ips: desired.ips.clone(),
        families: desired.families.clone(),
        ..current.clone()
    })
}

fn content_differs(desired: &ImportContent, existing: &ObservedObject<ObservedImport>) -> bool {
    let current = existing
        .content
        .as_ref()
        .and_then(|import| import.spec.as_ref());

    let Some(current) = current else { return true };
    let same_spec = desired.kind == current.kind
        && desired.ports == current.ports
        && desired.families == current.families
        && desired.ips == current.ips
        && desired.session_affinity == current.session_affinity
        && desired.internal_traffic_policy == current.internal_traffic_policy
        && desired.traffic_distribution == current.traffic_distribution;
    if !same_spec {
        return true;
    }

    if desired.labels == current.labels && desired.annotations == current.annotations {
        return false;
    }

    // If the last applied content is the desired one, additional labels and annotations are from
    // other field managers.
    let has_all = contains(&current.labels, &desired.labels)
        && contains(&current.annotations, &desired.annotations);
    !(has_all && existing.applied_hash.as_deref() == Some(render::import_hash(desired).as_str()))
}

fn contains(all: &BTreeMap<String, String>, entries: &BTreeMap<String, String>) -> bool {
    entries
        .iter()
        .all(|(key, value)| all.get(key) == Some(value))
}

/// Additional clusters in the status may be from other field managers. Whether this controller must
/// remove one shows in the message of `Ready`, which names the exporters.
fn status_differs(desired: &ImportStatus, existing: &ObservedObject<ObservedImport>) -> bool {
    let current = existing
        .content
        .as_ref()
        .and_then(|import| import.status.as_ref());

    let Some(current) = current else { return true };
    desired.ready != current.status.ready
        || current.observed_generation != Some(existing.generation)
        || (desired.slices_present.is_some()
            && desired.slices_present != current.status.slices_present)
        || !desired.clusters.is_subset(&current.status.clusters)
}
