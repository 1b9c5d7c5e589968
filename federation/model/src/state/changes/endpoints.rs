//! Which endpoints of an export changed recently, so that watchers get patches.

use std::collections::VecDeque;

use crate::endpoint_list::EndpointKey;
use crate::ids::Revision;

/// Maximum number of remembered changes of an export. A watcher that has missed more gets the whole
/// export.
const MAX_CHANGES: usize = 128;

/// The last changes of an export's endpoints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EndpointHistory {
    /// It contains all changes after this revision.
    complete_after: Revision,
    changes: VecDeque<(Revision, EndpointKey)>,
}

impl EndpointHistory {
    pub(super) fn new(complete_after: Revision) -> Self {
        Self {
            complete_after,
            changes: VecDeque::new(),
        }
    }

    pub(super) fn record(&mut self, revision: Revision, endpoints: &[EndpointKey]) {
        for id in endpoints {
            if self.changes.len() == MAX_CHANGES
                && let Some((dropped, _)) = self.changes.pop_front()
            {
                self.complete_after = dropped;
            }
            self.changes.push_back((revision, *id));
        }
    }

    /// `None` if the history starts later.
    pub(super) fn after(&self, revision: Revision) -> Option<impl Iterator<Item = EndpointKey>> {
        let changes = self.changes.iter().filter(move |(at, _)| *at > revision);
        if revision >= self.complete_after {
            Some(changes.map(|(_, id)| *id))
        } else {
            None
        }
    }
}
