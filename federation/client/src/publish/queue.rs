//! The messages to send. Their content is read when they are sent, so a slow server receives only
//! the latest state.

use std::collections::{BTreeSet, VecDeque};

use federation_model::ServiceId;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum QueuedItem {
    Hello,
    Bundle,
    /// The offer with this number.
    Offer(usize),
    Export(ServiceId),
    SyncPoint,
}

/// A first-in, first-out queue without duplicates.
#[derive(Debug, Default)]
pub(super) struct SendQueue {
    order: VecDeque<QueuedItem>,
    queued: BTreeSet<QueuedItem>,
}

impl SendQueue {
    /// Appends an item unless it is queued already.
    pub(super) fn push(&mut self, item: QueuedItem) {
        if self.queued.insert(item.clone()) {
            self.order.push_back(item);
        }
    }

    pub(super) fn pop(&mut self) -> Option<QueuedItem> {
        let item = self.order.pop_front()?;
        self.queued.remove(&item);
        Some(item)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.order.clear();
        self.queued.clear();
    }
}
