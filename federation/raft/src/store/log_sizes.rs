//! The sizes of the log's entries, for compaction by bytes.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The encoded sizes of all entries in the log. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogSizes(Arc<Mutex<VecDeque<Position>>>);

/// The bytes that an entry would occupy if the log were one file.
#[derive(Debug)]
struct Position {
    index: u64,
    bytes: Range<u64>,
}

impl LogSizes {
    /// Adds an entry at the end.
    pub(crate) fn push(&self, index: u64, bytes: usize) {
        let mut entries = self.lock();
        let start = entries.back().map_or(0, |last| last.bytes.end);
        entries.push_back(Position {
            index,
            bytes: start..start + bytes as u64,
        });
    }

    /// Forgets all other entries.
    pub(crate) fn retain(&self, indexes: Range<u64>) {
        self.lock().retain(|entry| indexes.contains(&entry.index));
    }

    /// Counts bytes backwards from the entry `last`, and returns the first entry that exceeds
    /// `bytes`. `None` if all fit.
    pub(crate) fn newest_beyond(&self, last: u64, bytes: u64) -> Option<u64> {
        let entries = self.lock();
        let counted = entries.partition_point(|entry| entry.index <= last);
        let end = entries.get(counted.checked_sub(1)?)?.bytes.end;

        let beyond = entries.partition_point(|entry| entry.bytes.start < end.saturating_sub(bytes));
        Some(entries.get(beyond.checked_sub(1)?)?.index)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Position>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
