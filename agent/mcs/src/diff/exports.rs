//! Conditions of ServiceExports. The controller writes the status of all ServiceExports, managed or
//! not.

use crate::action::Action;
use crate::content::Condition;
use crate::desired::DesiredObjects;
use crate::observed::{ObservedCondition, ObservedObject, ObservedObjects};

pub(super) fn actions(
    desired: &DesiredObjects,
    observed: &ObservedObjects,
    actions: &mut Vec<Action>,
) {
    for (id, conditions) in &desired.export_conditions {
        let Some(existing) = observed.exports.get(id).filter(|export| !export.deleting) else {
            continue;
        };

        if !conditions
            .iter()
            .all(|condition| has_condition(existing, condition))
        {
            actions.push(Action::ApplyExportStatus {
                id: id.clone(),
                conditions: conditions.clone(),
            });
        }
    }
}

/// Whether the export has the condition, for its current generation.
fn has_condition(existing: &ObservedObject<Vec<ObservedCondition>>, condition: &Condition) -> bool {
    existing.content.iter().flatten().any(|observed| {
        observed.condition == *condition
            && observed.observed_generation == Some(existing.generation)
    })
}
