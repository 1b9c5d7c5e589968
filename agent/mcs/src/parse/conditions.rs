//! Conditions of the types that this controller sets.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::content::{Condition, ConditionKind, ConditionStatus};
use crate::crd;
use crate::crd::Lenient;
use crate::observed::ObservedCondition;

/// The conditions with the types `kinds`, in that order. An object has at most one of each type.
pub(super) fn conditions(
    all: Option<&Vec<Lenient<crd::Condition>>>,
    kinds: &[ConditionKind],
) -> Vec<ObservedCondition> {
    let all = all.map(Vec::as_slice).unwrap_or_default();
    let of_kind = |kind: &ConditionKind| {
        let mut known = all.iter().filter_map(Lenient::known);
        known
            .find(|condition| condition.type_ == kind.as_str())
            .and_then(|found| condition(*kind, found))
    };
    kinds.iter().filter_map(of_kind).collect()
}

fn condition(kind: ConditionKind, given: &crd::Condition) -> Option<ObservedCondition> {
    let status = match given.status.as_str() {
        "True" => ConditionStatus::True,
        "False" => ConditionStatus::False,
        "Unknown" => ConditionStatus::Unknown,
        _ => return None,
    };

    Some(ObservedCondition {
        condition: Condition {
            kind,
            status,
            reason: given.reason.clone(),
            message: given.message.clone(),
        },
        last_transition_time: given
            .last_transition_time
            .as_deref()
            .and_then(|text| text.parse().ok())
            .map(Time),
        observed_generation: given.observed_generation,
    })
}
