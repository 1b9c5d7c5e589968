//! Conditions of this cluster's ServiceExports (KEP-1645, `ServiceExportConditionType`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_exports::local::InvalidExport;
use federation_model::{Import, ServiceId};

use super::conflict;
use super::services::ImportedService;
use crate::catalog::{ExportValidity, Freshness};
use crate::content::{Condition, ConditionKind, ConditionStatus, PENDING};
use crate::input::{Input, PublishState};
use crate::observed::{ObservedCondition, ObservedObject, ObservedObjects};

/// Maximum length of a message, in characters. The API allows 32,768 bytes.
const MAX_MESSAGE: usize = 2_048;

/// The conditions of every ServiceExport among `ids` that was checked.
pub(super) fn conditions(
    ids: &BTreeSet<ServiceId>,
    input: &Input,
    observed: &ObservedObjects,
    services: &[ImportedService<'_>],
) -> BTreeMap<ServiceId, Vec<Condition>> {
    if observed.capabilities.exports.is_none() {
        return BTreeMap::new();
    }

    let exists = |(id, export): &(&ServiceId, &Arc<ObservedObject<Vec<ObservedCondition>>>)| {
        !export.deleting && observed.namespaces.contains(&id.namespace)
    };

    let with_conditions =
        |(id, existing): (&ServiceId, &Arc<ObservedObject<Vec<ObservedCondition>>>)| {
            let conditions = match input.catalog.own_exports.get(id)? {
                ExportValidity::Invalid(reason) => invalid_conditions(reason),
                ExportValidity::Valid(warning) => {
                    let warning = warning
                        .iter()
                        .map(|warning| format!(" {}", sentence(warning)));
                    let message = format!(
                        "The Service can be exported.{}",
                        warning.collect::<String>()
                    );

                    let valid = condition(
                        ConditionKind::Valid,
                        ConditionStatus::True,
                        "Valid",
                        &message,
                    );
                    exported_conditions(valid, id, existing, input, services)
                }
                ExportValidity::OldSettings(error) => {
                    let message = format!("{error}. The last valid settings stay in use.");
                    let invalid = condition(
                        ConditionKind::Valid,
                        ConditionStatus::False,
                        "InvalidService",
                        &message,
                    );
                    exported_conditions(invalid, id, existing, input, services)
                }
            };

            Some((id.clone(), conditions))
        };

    ids.iter()
        .filter_map(|id| Some((id, observed.exports.get(id)?)))
        .filter(exists)
        .filter_map(with_conditions)
        .collect()
}

/// An invalid export has no condition `Conflict`, because it is not exported.
fn invalid_conditions(error: &InvalidExport) -> Vec<Condition> {
    let reason = match error {
        InvalidExport::NoService => "NoService",
        InvalidExport::InvalidServiceType => "InvalidServiceType",
        InvalidExport::Metadata(_) | InvalidExport::Field { .. } => "InvalidService",
    };

    let error = error.to_string();
    let message = format!("Not exported: {error}.");

    vec![
        condition(
            ConditionKind::Valid,
            ConditionStatus::False,
            reason,
            &sentence(&error),
        ),
        condition(
            ConditionKind::Ready,
            ConditionStatus::False,
            "Failed",
            &message,
        ),
    ]
}

/// The conditions of a ServiceExport whose service is exported. `valid` is the first one.
fn exported_conditions(
    valid: Condition,
    id: &ServiceId,
    existing: &ObservedObject<Vec<ObservedCondition>>,
    input: &Input,
    services: &[ImportedService<'_>],
) -> Vec<Condition> {
    let publish_state = input.publish_states.get(id);
    if input.catalog.freshness != Freshness::Confirmed {
        return std::iter::once(valid)
            .chain(previous_conditions(existing, publish_state))
            .collect();
    }

    let service = services.binary_search_by(|service| service.id.cmp(id)).ok();
    let service = service.and_then(|at| services.get(at));
    let own = service.filter(|service| service.exporter(&input.plan.cluster).is_some());
    let ready = ready(publish_state, own.is_some());
    let conflict = own.map(|service| conflict(service.import, input));
    std::iter::once(valid)
        .chain([ready])
        .chain(conflict)
        .collect()
}

/// The existing conditions, which stay until the federation's view is confirmed. Those of an export
/// that was invalid before are replaced.
fn previous_conditions(
    existing: &ObservedObject<Vec<ObservedCondition>>,
    publish_state: Option<&PublishState>,
) -> Vec<Condition> {
    let previous = existing
        .content
        .iter()
        .flatten()
        .map(|observed| &observed.condition);

    let previous: Vec<Condition> = previous
        .filter(|c| c.kind != ConditionKind::Valid)
        .cloned()
        .collect();
    let was_ready = previous
        .iter()
        .any(|c| c.kind == ConditionKind::Ready && c.status == ConditionStatus::True);

    if was_ready {
        previous
    } else {
        vec![ready(publish_state, false)]
    }
}

/// An export in the catalog stays `Ready` while changes to it are pending. Otherwise each change of
/// an endpoint would cause two writes.
fn ready(publish_state: Option<&PublishState>, in_catalog: bool) -> Condition {
    let (status, reason, message) = match publish_state {
        Some(PublishState::Rejected(reason)) => {
            let reason = reason.trim_end_matches('.');
            (
                ConditionStatus::False,
                "Failed",
                format!("Rejected by the federation: {reason}."),
            )
        }
        Some(PublishState::Committed) => (ConditionStatus::True, "Exported", EXPORTED.to_owned()),
        _ if in_catalog => (ConditionStatus::True, "Exported", EXPORTED.to_owned()),
        _ => {
            let message = "The federation has not accepted the export yet.";
            (ConditionStatus::False, PENDING, message.to_owned())
        }
    };

    condition(ConditionKind::Ready, status, reason, &message)
}

const EXPORTED: &str = "The service is exported to the federation.";

fn conflict(import: &Import, input: &Input) -> Condition {
    if import.conflicts.is_empty() {
        let message = "All exporting clusters agree.";
        return condition(
            ConditionKind::Conflict,
            ConditionStatus::False,
            "NoConflicts",
            message,
        );
    }

    let reasons: Vec<&str> = import
        .conflicts
        .keys()
        .map(|conflict| conflict.reason())
        .collect();

    let message = conflict::message(import, &input.plan.cluster);
    condition(
        ConditionKind::Conflict,
        ConditionStatus::True,
        &reasons.join(","),
        &message,
    )
}

fn condition(
    kind: ConditionKind,
    status: ConditionStatus,
    reason: &str,
    message: &str,
) -> Condition {
    let message = message.chars().take(MAX_MESSAGE).collect();
    Condition {
        kind,
        status,
        reason: reason.to_owned(),
        message,
    }
}

/// Adds a capital letter and a full stop. A field name at the start stays as it is.
fn sentence(text: &str) -> String {
    let field = text
        .split_once(':')
        .is_some_and(|(field, _)| field.contains(['.', '[']));
    let mut chars = text.chars();
    let mut sentence: String = match chars.next() {
        Some(first) if !field => first.to_uppercase().chain(chars).collect(),
        _ => text.to_owned(),
    };

    if !sentence.ends_with('.') {
        sentence.push('.');
    }

    sentence
}
