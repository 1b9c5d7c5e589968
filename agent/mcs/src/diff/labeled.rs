//! What the labels of Services require. The cluster knows that without the federation.

use agent_objects::service_labels::ExportDecision;

use crate::action::{Action, Object};
use crate::content::SliceRole;
use crate::desired::DesiredObjects;
use crate::observed::ObservedObjects;

/// Creates and deletes generated ServiceExports. An existing export is never replaced, because its
/// age decides conflicts.
pub(super) fn export_actions(observed: &ObservedObjects, actions: &mut Vec<Action>) {
    if !observed.exports_by_label || observed.capabilities.exports.is_none() {
        return;
    }

    for (id, service) in &observed.labeled {
        if service.export == ExportDecision::Present && !observed.exports.contains_key(id) {
            actions.push(Action::CreateExport {
                id: id.clone(),
                service_uid: service.uid.clone(),
                annotations: service.export_annotations.clone(),
            });
        }
    }

    for (id, export) in &observed.exports {
        let decision = observed.labeled.get(id).map(|service| service.export);
        let is_obsolete = decision.unwrap_or_default() == ExportDecision::Absent;
        let is_active = !export.deleting && observed.namespaces.contains(&id.namespace);

        if export.managed && is_obsolete && is_active {
            actions.push(Action::Delete {
                object: Object::Export(id.clone()),
                uid: export.uid.clone(),
            });
        }
    }
}

/// Before the catalog is confirmed: the deletion of failover slices whose import is unknown, and
/// whose Service has lost its label or has a ready pod again.
pub(super) fn obsolete_slices(
    desired: &DesiredObjects,
    observed: &ObservedObjects,
    actions: &mut Vec<Action>,
) {
    for (name, slice) in &observed.slices {
        let Some(content) = &slice.content else {
            continue;
        };
        let SliceRole::Failover { service } = &content.role else {
            continue;
        };

        let is_needed = desired.slices.contains_key(name)
            || observed
                .labeled
                .get(service)
                .is_some_and(|it| it.needs_other_clusters());

        if slice.managed && !slice.deleting && !content.endpoints.is_empty() && !is_needed {
            actions.push(Action::Delete {
                object: Object::Slice(name.clone()),
                uid: slice.uid.clone(),
            });
        }
    }
}
