//! Writes that wait for a moment, because they often become unnecessary.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::content::{Condition, PENDING};
use crate::{Action, Object, ObservedObjects};

/// Lets a handwritten ServiceExport arrive before the controller generates one. Helm and `kubectl
/// create` write a Service before its ServiceExport, and fail if that export exists by then.
pub(crate) const EXPORT_DELAY: Duration = Duration::from_secs(3);
/// A new import or export is usually ready sooner, so its status takes one write instead of two.
pub(crate) const PENDING_DELAY: Duration = Duration::from_secs(1);

/// When the waiting writes are due. Times count from any fixed start.
#[derive(Debug, Default)]
pub struct PostponedWrites {
    /// By object and delay.
    due_at: BTreeMap<(Object, Duration), Duration>,
    next_write: Option<Duration>,
}

impl PostponedWrites {
    /// Removes the writes that are not due yet from `actions`.
    pub fn postpone(
        &mut self,
        actions: &mut Vec<Action>,
        observed: &ObservedObjects,
        now: Duration,
    ) {
        let before = std::mem::take(&mut self.due_at);

        actions.retain(|action| {
            let Some(delay) = delay(action, observed) else {
                return true;
            };

            let key = (action.object(), delay);
            let due_at = before.get(&key).copied().unwrap_or(now + delay);
            self.due_at.insert(key, due_at);
            due_at <= now
        });

        self.next_write = self.due_at.values().copied().filter(|at| *at > now).min();
    }

    /// When the next postponed write is due.
    pub fn next_write(&self) -> Option<Duration> {
        self.next_write
    }
}

/// Only the first status waits: an existing status must not stay wrong.
fn delay(action: &Action, observed: &ObservedObjects) -> Option<Duration> {
    let is_pending = |condition: &Condition| condition.reason == PENDING;

    let is_first_pending_status = match action {
        Action::CreateExport { .. } => return Some(EXPORT_DELAY),
        Action::ApplyImportStatus { id, status } => {
            let import = observed.imports.get(id)?.content.as_ref()?;
            import.status.is_none() && is_pending(&status.ready)
        }
        Action::ApplyExportStatus { id, conditions } => {
            let existing = observed.exports.get(id)?.content.as_ref()?;
            existing.is_empty() && conditions.iter().any(is_pending)
        }
        _ => false,
    };

    is_first_pending_status.then_some(PENDING_DELAY)
}
