//! Tracks which entries of the leader's own log are on its disk.
//!
//! A leader replicates an entry while its own disk still writes it (Ongaro's dissertation, section
//! 10.2.1), so openraft treats the entry as stored at once. Until the flush has finished, this
//! server does not apply the entry and does not report it as committed to followers. Every
//! acknowledged entry is therefore on the disks of a majority, including the leader's.

use tokio::sync::watch;

use super::error::StoreError;
use super::flush::FlushError;

/// The entries that wait for a flush.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Pending {
    /// The first and the last of them.
    range: Option<(u64, u64)>,
}

impl Pending {
    fn add(&mut self, first: u64, last: u64) {
        self.range = Some(
            self.range
                .map_or((first, last), |(earlier, _)| (earlier, last)),
        );
    }

    fn remove_up_to(&mut self, index: u64) {
        self.range = self
            .range
            .filter(|(_, last)| *last > index)
            .map(|(_, last)| (index + 1, last));
    }

    fn has_any_up_to(&self, index: u64) -> bool {
        self.range.is_some_and(|(first, _)| first <= index)
    }
}

type State = Result<Pending, FlushError>;

/// Records the start and the end of flushes, in order.
#[derive(Debug)]
pub(crate) struct DurabilityTracker(watch::Sender<State>);

/// Waits for entries to become durable. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct DurabilityWatch(watch::Receiver<State>);

impl DurabilityTracker {
    pub(crate) fn new() -> Self {
        Self(watch::Sender::new(Ok(Pending::default())))
    }

    pub(crate) fn durability(&self) -> DurabilityWatch {
        DurabilityWatch(self.0.subscribe())
    }

    /// Records that the entries `first` to `last` were written and are not yet durable.
    pub(crate) fn begin_flush(&self, first: u64, last: u64) {
        self.modify(|pending| pending.add(first, last));
    }

    /// Records the result of a flush that began after the entry `last` was written.
    pub(crate) fn finish_flush(&self, last: u64, result: Result<(), FlushError>) {
        match result {
            Ok(()) => self.modify(|pending| pending.remove_up_to(last)),
            Err(error) => drop(self.0.send_replace(Err(error))),
        }
    }

    /// Keeps the first error: after a failed flush, no entry becomes durable.
    fn modify(&self, change: impl FnOnce(&mut Pending)) {
        self.0
            .send_if_modified(|state| state.as_mut().map(change).is_ok());
    }
}

impl DurabilityWatch {
    /// Waits until no entry up to `index` is pending. Fails if a flush has failed.
    pub(crate) async fn wait_for(&self, index: u64) -> Result<(), StoreError> {
        let settled = |state: &State| {
            !state
                .as_ref()
                .is_ok_and(|pending| pending.has_any_up_to(index))
        };

        match self.0.clone().wait_for(settled).await.as_deref() {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(failed)) => Err(failed.clone().into()),
            Err(_) => Err(StoreError::NoFlusher),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::store::engine::EngineError;

    fn is_pending(watch: &DurabilityWatch, index: u64) -> bool {
        watch.wait_for(index).now_or_never().is_none()
    }

    #[test]
    fn entries_are_durable_after_their_flush() {
        let tracker = DurabilityTracker::new();
        let watch = tracker.durability();
        assert!(!is_pending(&watch, 9), "no flush has begun");

        tracker.begin_flush(4, 5);
        tracker.begin_flush(6, 6);
        assert!(!is_pending(&watch, 3) && is_pending(&watch, 4) && is_pending(&watch, 7));

        tracker.finish_flush(5, Ok(()));
        assert!(!is_pending(&watch, 5) && is_pending(&watch, 6));

        tracker.finish_flush(6, Ok(()));
        assert!(!is_pending(&watch, 6));
    }

    #[test]
    fn no_entry_is_durable_after_a_failed_flush() {
        let tracker = DurabilityTracker::new();
        let watch = tracker.durability();
        tracker.begin_flush(4, 4);

        tracker.finish_flush(
            4,
            Err(FlushError::Engine(EngineError::io(std::io::Error::other(
                "full",
            )))),
        );

        tracker.finish_flush(4, Ok(()));
        assert!(matches!(
            watch.wait_for(4).now_or_never(),
            Some(Err(StoreError::Engine { .. }))
        ));
    }
}
