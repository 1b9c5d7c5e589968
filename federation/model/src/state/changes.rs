//! The change log: which items changed at which revision. It is kept beside the state; its end is
//! part of each snapshot, so that watchers can resume after a server restarts.

mod endpoints;

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::endpoints::EndpointHistory;
use super::Applied;
use crate::endpoint_list::EndpointKey;
use crate::export::{Export, ExportScope, MAX_NAMES};
use crate::ids::{ClusterId, Revision, UnixMillis};
use crate::item::ItemKey;
use crate::shared_map::SharedMap;

/// A bounded log with the last change of each item, in order. It contains keys; readers look up the
/// present value, so that a slow watcher gets one message for many changes of an item. Clones share
/// data like those of a [`SharedMap`].
#[derive(Debug, Clone)]
pub struct ChangeLog {
    capacity: usize,
    /// The log contains all changes after this revision.
    complete_after: Revision,
    list: SharedMap<Position, Change>,
    /// The position of each key in `list`.
    positions: SharedMap<ItemKey, Position>,
}

/// A position in the log. A reader at a position knows all changes up to and including it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    revision: Revision,
    /// The number of the change within its revision.
    number: u32,
}

impl Position {
    /// The position after all changes of `revision`.
    pub fn end_of(revision: Revision) -> Self {
        Self {
            revision,
            number: u32::MAX,
        }
    }

    /// The revision of the change.
    pub fn revision(self) -> Revision {
        self.revision
    }
}

/// A change of an item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    key: ItemKey,
    /// When it happened, by the leader's clock.
    at: UnixMillis,
    #[serde(rename = "lost")]
    viewers: PastViewers,
    /// Set for an export that watchers can patch.
    #[serde(skip)]
    endpoints: Option<Box<EndpointHistory>>,
}

impl Change {
    /// The key of the changed item.
    pub fn key(&self) -> &ItemKey {
        &self.key
    }

    /// When it happened, by the leader's clock.
    pub fn at(&self) -> UnixMillis {
        self.at
    }

    /// The endpoints of an export that changed after `revision`. `None` if a watcher at that
    /// revision needs the whole export.
    pub fn endpoints_after(&self, revision: Revision) -> Option<impl Iterator<Item = EndpointKey>> {
        self.endpoints.as_ref()?.after(revision)
    }

    /// Whether `cluster` may have seen the item before. If it cannot see it now, it must get a
    /// removal. Other clusters must not learn the key.
    pub fn may_have_been_visible_to(&self, cluster: &ClusterId) -> bool {
        match &self.viewers {
            PastViewers::None => false,
            PastViewers::All => true,
            PastViewers::Clusters(named) => named.contains(cluster),
        }
    }
}

/// Clusters that may have seen an item earlier in the log and may not see it now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum PastViewers {
    #[serde(rename = "Nobody")]
    None,
    /// At most [`MAX_NAMES`] clusters.
    Clusters(BTreeSet<ClusterId>),
    #[serde(rename = "Everybody")]
    All,
}

impl PastViewers {
    fn of(export: &Export) -> Self {
        match &export.scope {
            ExportScope::All => Self::All,
            ExportScope::Clusters(named) => {
                let mut named = named.clone();
                named.insert(export.cluster.clone());
                Self::Clusters(named).bounded()
            }
        }
    }

    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::All, _) | (_, Self::All) => Self::All,
            (Self::None, viewers) | (viewers, Self::None) => viewers,
            (Self::Clusters(mut one), Self::Clusters(other)) => {
                one.extend(other);
                Self::Clusters(one).bounded()
            }
        }
    }

    /// Limits the size of the set. A superfluous removal does no harm.
    fn bounded(self) -> Self {
        match self {
            Self::Clusters(named) if named.len() > MAX_NAMES => Self::All,
            viewers => viewers,
        }
    }
}

/// The end of a log, for snapshots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeLogTail {
    complete_after: Revision,
    changes: Vec<(Position, Change)>,
}

impl ChangeLog {
    /// An empty log for at most `capacity` changes. It starts at `now`.
    pub fn new(capacity: usize, now: Revision) -> Self {
        Self {
            capacity,
            complete_after: now,
            list: SharedMap::new(),
            positions: SharedMap::new(),
        }
    }

    /// Continues a log from the `tail` in a snapshot taken at `now`. Without a tail it starts at
    /// `now`.
    pub fn resume(capacity: usize, now: Revision, tail: Option<ChangeLogTail>) -> Self {
        let Some(tail) = tail else {
            return Self::new(capacity, now);
        };
        let mut this = Self::new(capacity, tail.complete_after);
        for (position, change) in tail.changes {
            this.put(position, change);
        }
        this
    }

    /// The log contains all changes after this revision.
    pub fn complete_after(&self) -> Revision {
        self.complete_after
    }

    /// The last `most` changes.
    pub fn tail(&self, most: usize) -> ChangeLogTail {
        let left_out = self.list.len().saturating_sub(most);
        let last_left_out = left_out
            .checked_sub(1)
            .and_then(|last| self.list.iter().nth(last));
        let complete_after =
            last_left_out.map_or(self.complete_after, |(position, _)| position.revision);
        let kept = self.list.iter().skip(left_out);

        ChangeLogTail {
            complete_after,
            changes: kept
                .map(|(position, change)| (*position, change.clone()))
                .collect(),
        }
    }

    /// Records the changes of one log entry, applied at `at`.
    pub fn record(&mut self, revision: Revision, at: UnixMillis, applied: Applied) {
        let Applied {
            changed,
            previous_exports,
            changed_endpoints,
            outcomes: _,
        } = applied;

        for (number, (index, key)) in (0u32..).zip(changed.into_iter().enumerate()) {
            let viewers = match &key {
                // All clusters can see these.
                ItemKey::Cluster(_) | ItemKey::Bundle(_) => PastViewers::All,
                ItemKey::Vip(service) => past_viewers(
                    previous_exports
                        .iter()
                        .filter(|export| &export.service == service),
                ),
                ItemKey::Export(service, cluster) => past_viewers(
                    previous_exports
                        .iter()
                        .filter(|export| &export.service == service && &export.cluster == cluster),
                ),
            };

            let endpoints = changed_endpoints.get(&index).map(|changed| {
                let mut history = self.endpoint_history(&key);
                history.record(revision, changed);
                history
            });

            self.put(
                Position { revision, number },
                Change {
                    key,
                    at,
                    viewers,
                    endpoints,
                },
            );
        }
    }

    /// The history of an export until now.
    fn endpoint_history(&self, key: &ItemKey) -> Box<EndpointHistory> {
        let last = self.positions.get(key);
        let history = last.and_then(|last| self.list.get(last)?.endpoints.clone());
        history.unwrap_or_else(|| {
            EndpointHistory::new(last.map_or(self.complete_after, |last| last.revision)).into()
        })
    }

    fn put(&mut self, position: Position, mut change: Change) {
        if let Some(earlier) = self.positions.insert(change.key.clone(), position)
            && let Some(earlier) = self.list.remove(&earlier)
        {
            change.viewers = change.viewers.and(earlier.viewers);
        }

        self.list.insert(position, change);

        while self.list.len() > self.capacity {
            let Some((first, key)) = self
                .list
                .iter()
                .next()
                .map(|(at, change)| (*at, change.key.clone()))
            else {
                return;
            };

            self.list.remove(&first);
            self.positions.remove(&key);
            self.complete_after = first.revision;
        }
    }

    /// The changes after `position` in order, each key once; `None` if the log starts later.
    pub fn after(&self, position: Position) -> Option<impl Iterator<Item = (Position, &Change)>> {
        if position < Position::end_of(self.complete_after) {
            return None;
        }
        Some(
            self.list
                .after(Bound::Excluded(&position))
                .map(|(position, change)| (*position, change)),
        )
    }

    /// The keys changed after `cursor`; `None` if the log starts later.
    pub fn since(&self, cursor: Revision) -> Option<BTreeSet<&ItemKey>> {
        Some(
            self.after(Position::end_of(cursor))?
                .map(|(_, change)| change.key())
                .collect(),
        )
    }
}

fn past_viewers<'a>(exports: impl Iterator<Item = &'a Arc<Export>>) -> PastViewers {
    exports
        .map(|export| PastViewers::of(export))
        .fold(PastViewers::None, PastViewers::and)
}

#[cfg(test)]
mod tests;
