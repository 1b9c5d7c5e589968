//! Keeps the address of a StatefulSet's pod while the pod is recreated.
//!
//! The export of a single pod ends with the pod, and a new derived Service would get another
//! cluster IP. So its Service and ServiceImport remain for some time, without endpoints. A new
//! leader starts that time again.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use federation_model::{ExportKind, ServiceId};

use crate::{Action, DesiredObjects, Object, ObservedObjects};

/// Enough to replace a failed node, and to move a volume.
pub(crate) const KEEP: Duration = Duration::from_secs(3600);

/// The imports of pods that are no longer exported. Times count from any fixed start.
#[derive(Debug, Default)]
pub struct AbsentPods {
    kept_until: BTreeMap<ServiceId, Duration>,
    next_deletion: Option<Duration>,
}

impl AbsentPods {
    /// Removes the deletions of their objects from `actions`, while their namespace has a headless
    /// import.
    pub fn postpone_deletions(
        &mut self,
        actions: &mut Vec<Action>,
        desired: &DesiredObjects,
        observed: &ObservedObjects,
        now: Duration,
    ) {
        let namespaces: LazyCell<BTreeSet<_>, _> = LazyCell::new(|| {
            let imports = desired.imports.iter();
            let headless = imports.filter(|(_, it)| it.content.kind == ExportKind::Headless);
            headless.map(|(id, _)| &id.namespace).collect()
        });
        let before = std::mem::take(&mut self.kept_until);

        actions.retain(|action| {
            let is_absent = |id: &&ServiceId| {
                id.name.is_of_pod()
                    && namespaces.contains(&id.namespace)
                    && !desired.imports.contains_key(*id)
            };
            let Some(id) = deleted_import(action, observed).filter(is_absent) else {
                return true;
            };

            let until = before.get(id).copied().unwrap_or(now + KEEP);
            self.kept_until.insert(id.clone(), until);
            until <= now
        });

        self.next_deletion = self
            .kept_until
            .values()
            .copied()
            .filter(|until| *until > now)
            .min();
    }

    /// When the next postponed deletion is due.
    pub fn next_deletion(&self) -> Option<Duration> {
        self.next_deletion
    }
}

/// The import whose ServiceImport or derived Service the action deletes.
fn deleted_import<'a>(action: &'a Action, observed: &'a ObservedObjects) -> Option<&'a ServiceId> {
    match action {
        Action::Delete {
            object: Object::Import(id),
            ..
        } => Some(id),
        Action::Delete {
            object: Object::Derived(name),
            ..
        } => Some(&observed.derived.get(name)?.content.as_ref()?.import),
        _ => None,
    }
}
