//! Conditions with transition time and generation.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use crate::content::{Condition, ConditionStatus};

/// `before` is the previous status with its transition time, which is kept while the status stays
/// the same.
pub(super) fn condition(
    condition: &Condition,
    generation: i64,
    before: Option<(ConditionStatus, &Time)>,
    now: &Time,
) -> Value {
    let time = before
        .filter(|(status, _)| *status == condition.status)
        .map_or(now, |(_, time)| time);

    json!({
        "type": condition.kind.as_str(),
        "status": condition.status.as_str(),
        "reason": condition.reason,
        "message": condition.message,
        "observedGeneration": generation,
        "lastTransitionTime": time,
    })
}
