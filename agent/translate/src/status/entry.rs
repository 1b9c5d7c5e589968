//! Entries of `status.parents`.

use agent_objects::ParentRef;
use serde_json::{Value, json};

use super::conditions::{Cause, Condition};

/// The entry of a controller for `parent`, without times.
pub(super) fn entry(
    parent: &ParentRef,
    controller: &str,
    (accepted, resolved): (&Result<(), Cause>, &Result<(), Cause>),
    generation: i64,
) -> Value {
    let conditions = [
        Condition::new("Accepted", accepted),
        Condition::new("ResolvedRefs", resolved),
    ];
    let conditions: Vec<Value> = conditions
        .iter()
        .map(|condition| condition.render(generation))
        .collect();
    json!({ "parentRef": parent, "controllerName": controller, "conditions": conditions })
}
