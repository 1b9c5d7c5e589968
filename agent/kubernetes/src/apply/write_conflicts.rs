//! Detects other field managers that keep changing an object, by counting how often the same
//! content is written.

use std::collections::{HashMap, VecDeque};
use std::fmt::{self, Write as _};
use std::hash::{DefaultHasher, Hasher as _};
use std::time::Duration;

use agent_mcs::Action;
use tokio::time::Instant;

use super::target::WriteTarget;

/// The period in which writes are counted, and the pause between writes during a conflict.
pub(super) const WINDOW: Duration = Duration::from_secs(60);
/// How often the same content may be restored within [`WINDOW`].
pub(super) const MAX_RESTORES: usize = 5;

/// Recent writes by target. Entries older than two windows are removed.
#[derive(Debug, Default)]
pub(super) struct WriteConflicts {
    history: HashMap<WriteTarget, WriteHistory>,
    next_pruning: Option<Instant>,
}

#[derive(Debug)]
struct WriteHistory {
    content_hash: u64,
    /// Times of the writes of this content, oldest first: the first write and up to
    /// [`MAX_RESTORES`] + 1 restores.
    writes: VecDeque<Instant>,
    in_conflict: bool,
}

impl WriteConflicts {
    /// Records a successful write. Returns whether a conflict has just begun.
    pub(super) fn record(&mut self, target: &WriteTarget, action: &Action, now: Instant) -> bool {
        let content_hash = hash(action);
        let new = || WriteHistory {
            content_hash,
            writes: VecDeque::new(),
            in_conflict: false,
        };

        let history = self.history.entry(target.clone()).or_insert_with(new);
        if history.content_hash != content_hash {
            *history = new();
        }

        history.writes.push_back(now);
        if history.writes.len() > MAX_RESTORES + 2 {
            history.writes.pop_front();
        }

        let first = history.writes.front().copied().unwrap_or(now);
        let exceeded = history.writes.len() > MAX_RESTORES + 1 && now < first + WINDOW;
        let begins = exceeded && !history.in_conflict;
        history.in_conflict |= exceeded;
        begins
    }

    /// Whether `action` must wait because of a conflict.
    pub(super) fn blocks(&self, target: &WriteTarget, action: &Action, now: Instant) -> bool {
        self.retry_at(target, action).is_some_and(|at| now < at)
    }

    /// The end of the pause for `action` during a conflict. It may have passed.
    pub(super) fn retry_at(&self, target: &WriteTarget, action: &Action) -> Option<Instant> {
        let history = self
            .history
            .get(target)
            .filter(|history| history.in_conflict)?;
        let last = *history.writes.back()?;

        if history.content_hash == hash(action) {
            Some(last + WINDOW)
        } else {
            None
        }
    }

    /// Targets with a conflict.
    pub(super) fn targets(&self) -> impl Iterator<Item = &WriteTarget> {
        self.history
            .iter()
            .filter(|(_, history)| history.in_conflict)
            .map(|(target, _)| target)
    }

    /// Removes old entries, at most once per window. A conflict has ended if nothing was restored
    /// for two windows.
    pub(super) fn prune(&mut self, now: Instant) {
        if self.next_pruning.is_some_and(|next| now < next) {
            return;
        }

        self.next_pruning = Some(now + WINDOW);
        self.history.retain(|_, history| {
            history
                .writes
                .back()
                .is_some_and(|last| now < *last + 2 * WINDOW)
        });
    }
}

/// A hash of the action's content. For deletions the uid is left out, so that repeated deletions
/// count as the same.
fn hash(action: &Action) -> u64 {
    struct HashWriter(DefaultHasher);
    impl fmt::Write for HashWriter {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0.write(text.as_bytes());
            Ok(())
        }
    }
    let mut writer = HashWriter(DefaultHasher::new());

    // Writing to the hasher cannot fail.
    let _ = match action {
        Action::Delete { object, .. } => write!(writer, "{object:?}"),
        action => write!(writer, "{action:?}"),
    };
    writer.0.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn property(value: &str) -> Action {
        Action::ApplyProperty {
            name: "clusterset.k8s.io".into(),
            value: value.into(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn sixth_restore_within_a_minute_is_a_conflict_and_delays_writes() {
        let mut conflicts = WriteConflicts::default();
        let action = property("a");
        let target = WriteTarget::of(&action);
        let begins: Vec<bool> = (0..8)
            .map(|_| conflicts.record(&target, &action, Instant::now()))
            .collect();

        assert_eq!(
            begins,
            [false, false, false, false, false, false, true, false]
        );
        assert!(conflicts.blocks(&target, &action, Instant::now()));
        assert!(
            !conflicts.blocks(&target, &property("b"), Instant::now()),
            "new content is written at once"
        );

        tokio::time::advance(WINDOW).await;
        assert!(!conflicts.blocks(&target, &action, Instant::now()));
        assert!(!conflicts.record(&target, &action, Instant::now()));
        assert!(
            conflicts.blocks(&target, &action, Instant::now()),
            "one write a minute"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn alternating_content_is_no_conflict_and_old_entries_are_removed() {
        let mut conflicts = WriteConflicts::default();
        let target = WriteTarget::of(&property("a"));
        for round in 0..20 {
            assert!(!conflicts.record(&target, &property(["a", "b"][round % 2]), Instant::now()));
        }

        tokio::time::advance(3 * WINDOW).await;
        let other = Action::ApplyProperty {
            name: "x".into(),
            value: "y".into(),
        };
        conflicts.record(&WriteTarget::of(&other), &other, Instant::now());
        conflicts.prune(Instant::now());
        assert_eq!(conflicts.history.len(), 1);
    }
}
