//! Keeps the cluster IP of an import whose last export disappears for some minutes, as when a
//! GitOps tool prunes it. Clients that resolve a name once would otherwise stay broken.
//!
//! The ServiceImport is deleted at once, as KEP-1645 requires. Before that, its derived Service
//! loses its owner, so that the garbage collector leaves it. A new leader starts the time again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::content::{DerivedContent, DerivedKind};
use crate::observed::ObjectName;
use crate::{Action, DesiredObjects, Object, ObservedObjects};

/// How long a derived Service remains after its import.
const KEEP_DERIVED_SERVICE: Duration = Duration::from_secs(300);

/// The derived Services without an import. Times count from any fixed start.
#[derive(Debug, Default)]
pub struct PrunedImports {
    kept_until: BTreeMap<ObjectName, Duration>,
    next_deletion: Option<Duration>,
}

impl PrunedImports {
    /// Replaces the deletions of these Services in `actions`.
    pub fn postpone_deletions(
        &mut self,
        actions: &mut Vec<Action>,
        desired: &DesiredObjects,
        observed: &ObservedObjects,
        now: Duration,
    ) {
        let before = std::mem::take(&mut self.kept_until);
        let mut owners = BTreeSet::new();

        actions.retain_mut(|action| {
            let Action::Delete {
                object: Object::Derived(name),
                ..
            } = action
            else {
                return true;
            };
            let Some(existing) = observed.derived.get(name) else {
                return true;
            };
            let Some(content) = existing
                .content
                .as_ref()
                .filter(|it| is_pruned(it, desired))
            else {
                return true;
            };

            let until = before
                .get(name)
                .copied()
                .unwrap_or(now + KEEP_DERIVED_SERVICE);
            self.kept_until.insert(name.clone(), until);
            if until <= now {
                return true;
            }
            if existing.owner_uid.is_none() {
                return false;
            }

            owners.insert(Object::Import(content.import.clone()));
            *action = Action::ApplyDerived {
                name: name.clone(),
                owner: None,
                content: content.clone(),
            };
            true
        });

        actions.retain(
            |action| !matches!(action, Action::Delete { object, .. } if owners.contains(object)),
        );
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

/// The imports of single pods have [their own rule](crate::AbsentPods).
fn is_pruned(service: &DerivedContent, desired: &DesiredObjects) -> bool {
    service.kind != DerivedKind::Headless
        && !desired.imports.contains_key(&service.import)
        && !service.import.name.is_of_pod()
}
