//! Starts incarnations after a restore or rollback, and compares the positions of agents with the
//! catalog.

use std::collections::BTreeSet;

use super::State;
use super::apply::Outcome;
use crate::audit::{Actor, Change, Operation};
use crate::command::RECOVERY_COMMAND_SET;
use crate::drain::DrainScope;
use crate::history::{HistoryPosition, Lineage, Relation, Rollback};
use crate::ids::{ClusterId, Incarnation, Revision, TimelineId, UnixMillis};
use crate::item::ItemKey;
use crate::rejection::Rejection;

impl State {
    pub fn lineage(&self) -> Lineage {
        self.history.lineage.unwrap_or(Lineage {
            founded: self.incarnation,
            restored: self.incarnation,
        })
    }

    /// Whether agents may get this catalog. It has its incarnation only after the first batch.
    pub fn has_incarnation(&self) -> bool {
        !self.is_pristine() && !self.history.is_restoring
    }

    /// Whether it was restored, and waits for its first batch.
    pub fn is_restoring(&self) -> bool {
        self.history.is_restoring
    }

    pub fn timeline_at(&self, revision: Revision) -> TimelineId {
        self.history.timeline_at(revision)
    }

    pub fn last_rollback(&self) -> Option<&Rollback> {
        self.history.last_rollback.as_ref()
    }

    /// The drains that a restore or rollback has ended, and that no operator has commented on.
    pub fn lost_drains(&self) -> &BTreeSet<(ClusterId, DrainScope)> {
        &self.history.lost_drains
    }

    /// How the view of the agent of `cluster` relates to this catalog.
    pub fn relate(&self, cluster: &ClusterId, position: HistoryPosition) -> Relation {
        if position.incarnation == Incarnation(0) && position.revision == Revision(0) {
            return Relation::Unknown;
        }
        if position.incarnation == self.incarnation {
            return self.history.relate(position, self.revision);
        }
        if position.incarnation > self.incarnation {
            return Relation::LaterIncarnation;
        }
        if position.incarnation >= self.lineage().founded {
            return Relation::EarlierIncarnation;
        }

        // The earliest agents send no incarnation.
        let is_known =
            position.incarnation == Incarnation(0) && self.clusters.contains_key(cluster);
        if is_known || self.history.admitted.contains(cluster) {
            Relation::Unknown
        } else {
            Relation::Foreign
        }
    }

    /// Prepares a backup of revision `taken_at` for new servers. All of them must compute the same
    /// state, so only their first batch gives it an incarnation.
    pub(crate) fn restored(&mut self, revision: Revision, at: UnixMillis, taken_at: Revision) {
        self.revision = revision;
        self.raise_command_set(RECOVERY_COMMAND_SET);
        self.history.is_restoring = true;
        // A token may have been used or revoked after the backup.
        self.tokens.clear();

        let change = Change::ServerOperation(Operation::Restored { taken_at });
        self.audit.record(revision, at, Actor::Servers, change);
    }

    /// Runs before the commands of each batch.
    pub(super) fn advance_history(&mut self, changed: &mut Vec<ItemKey>) {
        if std::mem::take(&mut self.history.has_new_leader) {
            self.history.start_timeline(self.revision, self.now);
        }

        if std::mem::take(&mut self.history.is_restoring) {
            let restored = Incarnation(self.now.0.max(self.incarnation.0.saturating_add(1)));
            self.history.lineage = Some(Lineage {
                restored,
                ..self.lineage()
            });
            self.start_incarnation(restored, changed);
        }
    }

    /// Leaves the incarnation `from`, in which the agent of `reporter` has seen changes that this
    /// catalog lacks. The new incarnation is just above `seen`, so that any restore replaces it.
    pub(super) fn record_rollback(
        &mut self,
        from: Incarnation,
        seen: Incarnation,
        reporter: &ClusterId,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        // Several agents report the same rollback.
        if self.incarnation != from {
            return Ok(());
        }

        // A token may have been used or revoked in the lost entries.
        if self.supports_claims() {
            self.tokens.clear();
        }

        self.history.lineage = Some(self.lineage());
        self.history.last_rollback = Some(Rollback {
            at: self.now,
            reporter: reporter.clone(),
        });
        self.start_incarnation(Incarnation(from.max(seen).0.saturating_add(1)), changed);

        let change = Change::ServerOperation(Operation::RolledBack);
        self.audit.record(
            self.revision,
            self.now,
            Actor::Agent(reporter.clone()),
            change,
        );
        Ok(())
    }

    fn start_incarnation(&mut self, incarnation: Incarnation, changed: &mut Vec<ItemKey>) {
        self.incarnation = incarnation;
        for cluster in self.clusters.values_mut() {
            cluster.awaits_agent = true;
            changed.push(ItemKey::Cluster(cluster.id.clone()));
        }
    }

    /// Records that the agent of `id` has published all of its data in this incarnation.
    pub(super) fn confirm_published(
        &mut self,
        id: &ClusterId,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        let Some(cluster) = self.clusters.get_mut(id) else {
            return Err(Rejection::UnknownCluster {
                cluster: id.clone(),
            });
        };

        if std::mem::take(&mut cluster.awaits_agent) {
            changed.push(ItemKey::Cluster(id.clone()));
        }
        Ok(())
    }
}
