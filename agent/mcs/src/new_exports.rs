//! Lets a handwritten ServiceExport arrive before the controller generates one.
//!
//! Helm and `kubectl create` write a Service before its ServiceExport, and fail if that export
//! exists by then.

use std::collections::BTreeMap;
use std::time::Duration;

use federation_model::ServiceId;

use crate::Action;

pub(crate) const DELAY: Duration = Duration::from_secs(3);

/// The ServiceExports that are about to be generated. Times count from any fixed start.
#[derive(Debug, Default)]
pub struct NewExports {
    due_at: BTreeMap<ServiceId, Duration>,
    next_creation: Option<Duration>,
}

impl NewExports {
    /// Removes the creations that are not due yet from `actions`.
    pub fn postpone_creations(&mut self, actions: &mut Vec<Action>, now: Duration) {
        let before = std::mem::take(&mut self.due_at);

        actions.retain(|action| {
            let Action::CreateExport { id, .. } = action else {
                return true;
            };

            let due_at = before.get(id).copied().unwrap_or(now + DELAY);
            self.due_at.insert(id.clone(), due_at);
            due_at <= now
        });

        self.next_creation = self.due_at.values().copied().filter(|at| *at > now).min();
    }

    /// When the next postponed creation is due.
    pub fn next_creation(&self) -> Option<Duration> {
        self.next_creation
    }
}
