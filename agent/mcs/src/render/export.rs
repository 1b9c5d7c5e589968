//! Generated ServiceExports, and the status of all ServiceExports.

use std::collections::BTreeMap;

use federation_model::ServiceId;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::{conditions, mcs_version, name_metadata};
use crate::content::Condition;
use crate::names::{MANAGED_BY, MANAGED_BY_VALUE};
use crate::observed::{McsVersion, ObservedCondition, ObservedObject};

/// It has no label of the Service, because a GitOps tool would take it for one of its objects.
pub(super) fn body(
    version: McsVersion,
    id: &ServiceId,
    service_uid: &str,
    annotations: &BTreeMap<String, String>,
) -> Value {
    json!({
        "apiVersion": mcs_version(version),
        "kind": "ServiceExport",
        "metadata": {
            "namespace": id.namespace,
            "name": id.name,
            "labels": { MANAGED_BY: MANAGED_BY_VALUE },
            "annotations": annotations,
            "ownerReferences": [
                { "apiVersion": "v1", "kind": "Service", "name": id.name, "uid": service_uid },
            ],
        },
    })
}

pub(super) fn status(
    version: McsVersion,
    id: &ServiceId,
    conditions: &[Condition],
    existing: Option<&ObservedObject<Vec<ObservedCondition>>>,
    now: &Time,
) -> Value {
    let generation = existing
        .map(|existing| existing.generation)
        .unwrap_or_default();

    let render = |condition: &Condition| {
        let observed = existing.and_then(|existing| existing.content.as_ref());
        let before = observed
            .into_iter()
            .flatten()
            .find(|before| before.condition.kind == condition.kind);

        let before = before.and_then(|before| {
            Some((
                before.condition.status,
                before.last_transition_time.as_ref()?,
            ))
        });
        conditions::condition(condition, generation, before, now)
    };

    json!({
        "apiVersion": mcs_version(version),
        "kind": "ServiceExport",
        "metadata": name_metadata(id.name.as_str(), Some(id.namespace.as_str())),
        "status": { "conditions": conditions.iter().map(render).collect::<Vec<_>>() },
    })
}
