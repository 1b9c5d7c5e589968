//! The applied state in memory. The state machine writes it; all other parts of the server read it.

use std::fmt::Debug;
use std::sync::{Arc, PoisonError, RwLock};

use federation_model::state::{Applied, ChangeLog, ChangeLogTail, Outcome};
use federation_model::{Batch, Revision, State, UnixMillis};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::metrics::Metrics;

/// Hooks around the state machine, for a simulation. They are called in log order and must not
/// block.
pub trait ApplyHooks: Debug + Send + Sync {
    /// Applies `batch` to `state`. Without hooks, servers call [`State::apply`] in the same way.
    fn apply(&self, state: &mut State, revision: Revision, batch: &Batch) -> Applied {
        state.apply(revision, batch)
    }

    /// Called after the entry at `revision` led to `state`. Entries of Raft itself have no batch.
    fn applied(
        &self,
        revision: Revision,
        batch: Option<&Batch>,
        outcomes: &[Outcome],
        state: &State,
    );

    /// Called before a snapshot replaces the state with `state`.
    fn replaced(&self, state: &State);
}

/// The catalog as of the last applied entry, with its recent changes.
///
/// Readers hold a lock while their closure runs, so the closure must not block. `applied` is
/// updated after the lock is released: a reader that it wakes sees at least that revision.
#[derive(Debug)]
pub(crate) struct CatalogStore {
    inner: RwLock<Inner>,
    applied: watch::Sender<Revision>,
    /// The last revision that changed an item of the catalog.
    last_change: watch::Sender<Revision>,
    ring: usize,
    metrics: Metrics,
    hooks: Option<Arc<dyn ApplyHooks>>,
}

#[derive(Debug)]
struct Inner {
    state: State,
    changes: ChangeLog,
    last: Option<LastBatch>,
}

/// The last applied batch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LastBatch {
    /// Revision of its entry.
    pub(crate) revision: Revision,
    /// The clusterset's time when the leader proposed it.
    pub(crate) at: UnixMillis,
    /// The sum of the clock's steps, which `at` includes.
    pub(crate) offset_ms: i64,
    /// When this server applied it.
    pub(crate) seen: Instant,
}

impl CatalogStore {
    /// Creates an empty catalog that keeps at most `ring` changes.
    pub(crate) fn new(ring: usize, metrics: Metrics) -> Self {
        let inner = Inner {
            state: State::default(),
            changes: ChangeLog::new(ring, Revision(0)),
            last: None,
        };

        let zero = || watch::Sender::new(Revision(0));
        Self {
            inner: RwLock::new(inner),
            applied: zero(),
            last_change: zero(),
            ring,
            metrics,
            hooks: None,
        }
    }

    /// Sets the hooks around the state machine.
    pub(crate) fn with_hooks(self, hooks: Option<Arc<dyn ApplyHooks>>) -> Self {
        Self { hooks, ..self }
    }

    /// Reads the state and its recent changes at one revision.
    pub(crate) fn read<T>(&self, reader: impl FnOnce(&State, &ChangeLog) -> T) -> T {
        let inner = self.inner.read().unwrap_or_else(PoisonError::into_inner);
        reader(&inner.state, &inner.changes)
    }

    /// The last applied revision.
    pub(crate) fn applied(&self) -> watch::Receiver<Revision> {
        self.applied.subscribe()
    }

    /// The last revision that changed an item of the catalog.
    pub(crate) fn last_change(&self) -> watch::Receiver<Revision> {
        self.last_change.subscribe()
    }

    /// The last applied batch, if any.
    pub(crate) fn last_batch(&self) -> Option<LastBatch> {
        self.inner
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .last
    }

    /// Applies entries in order under one lock, then publishes the last revision.
    pub(crate) fn apply<'a>(
        &self,
        entries: impl IntoIterator<Item = (Revision, Option<&'a Batch>)>,
    ) -> Vec<Applied> {
        let started = Instant::now();
        let mut inner = self.inner.write().unwrap_or_else(PoisonError::into_inner);
        let Inner {
            state,
            changes,
            last,
        } = &mut *inner;

        let mut results = Vec::new();
        let mut last_change = None;

        for (revision, batch) in entries {
            let Some(batch) = batch else {
                state.skip_to(revision);
                if let Some(hooks) = &self.hooks {
                    hooks.applied(revision, None, &[], state);
                }
                results.push(Applied::default());
                continue;
            };

            let mut applied = match &self.hooks {
                Some(hooks) => hooks.apply(state, revision, batch),
                None => state.apply(revision, batch),
            };

            *last = Some(LastBatch {
                revision,
                at: state.now(),
                offset_ms: state.clock_offset_ms(),
                seen: Instant::now(),
            });

            if let Some(hooks) = &self.hooks {
                hooks.applied(revision, Some(batch), &applied.outcomes, state);
            }

            if !applied.changed.is_empty() {
                last_change = Some(revision);
            }

            results.push(Applied {
                outcomes: std::mem::take(&mut applied.outcomes),
                ..Applied::default()
            });
            changes.record(revision, state.now(), applied);
        }

        let revision = inner.state.revision();
        drop(inner);
        self.metrics.apply.observe(started.elapsed().as_secs_f64());
        self.applied.send_replace(revision);

        if let Some(last_change) = last_change {
            self.last_change.send_replace(last_change);
        }

        results
    }

    /// Replaces the state with that of a snapshot. `tail` holds the changes before it; watchers
    /// that need older ones get a snapshot too.
    pub(crate) fn replace(&self, state: State, at: UnixMillis, tail: Option<ChangeLogTail>) {
        let revision = state.revision();
        let changes = ChangeLog::resume(self.ring, revision, tail);

        // The age of the snapshot's last batch is unknown.
        let last = Some(LastBatch {
            revision: Revision(0),
            at: at.max(state.now()),
            offset_ms: state.clock_offset_ms(),
            seen: Instant::now(),
        });

        self.metrics.snapshot_of(at);
        if let Some(hooks) = &self.hooks {
            hooks.replaced(&state);
        }

        let mut inner = self.inner.write().unwrap_or_else(PoisonError::into_inner);
        *inner = Inner {
            changes,
            state,
            last,
        };

        drop(inner);
        self.applied.send_replace(revision);
        self.last_change.send_replace(revision);
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Copies the state, its recent changes and the time of the last batch. The copy shares most of
    /// its data.
    pub(crate) fn copy(&self) -> (State, ChangeLog, UnixMillis) {
        let inner = self.inner.read().unwrap_or_else(PoisonError::into_inner);
        (
            inner.state.clone(),
            inner.changes.clone(),
            inner.last.map_or(UnixMillis(0), |last| last.at),
        )
    }
}
