//! The Raft state machine, which applies committed entries to the catalog. The catalog is in
//! memory; a restart rebuilds it from the last snapshot and the log.

use std::io::Cursor;
use std::sync::Arc;

use federation_model::state::ChangeLog;
use federation_model::{Revision, State, UnixMillis};
use openraft::storage::RaftStateMachine;
use openraft::{
    EntryPayload, ErrorSubject, ErrorVerb, OptionalSend, RaftSnapshotBuilder, Snapshot,
    StoredMembership as Stored,
};

use super::catalog::CatalogStore;
use super::durable::DurabilityWatch;
use super::error::StoreError;
use super::snapshot::{SnapshotBody, SnapshotStore};
use crate::metrics::Metrics;
use crate::types::{
    Entry, LogId, MemberRecord, Outcomes, SnapshotMeta, StorageError, StoredMembership, TypeConfig,
    revision_of,
};

/// Changes stored with a snapshot. Watchers miss fewer while a server restarts.
const TAIL: usize = 16_384;

/// openraft's interface to the catalog.
#[derive(Debug)]
pub(crate) struct StateMachine {
    catalog: Arc<CatalogStore>,
    snapshots: Arc<SnapshotStore>,
    durability: DurabilityWatch,
    last_applied: Option<LogId>,
    membership: StoredMembership,
}

impl StateMachine {
    /// Restores the catalog from the last snapshot. `purged` is the last entry removed from the
    /// log.
    pub(crate) fn load(
        catalog: Arc<CatalogStore>,
        snapshots: SnapshotStore,
        durability: DurabilityWatch,
        purged: Option<LogId>,
    ) -> Result<Self, StoreError> {
        let mut this = Self {
            catalog,
            snapshots: Arc::new(snapshots),
            durability,
            last_applied: None,
            membership: StoredMembership::default(),
        };

        if let Some((meta, data)) = this.snapshots.load()? {
            this.restore(&meta, SnapshotBody::decode(&data)?);
        }

        if purged > this.last_applied {
            let after = revision_of(this.last_applied.as_ref());
            let purged = revision_of(purged.as_ref());
            return Err(StoreError::Gap {
                after: after.0,
                purged: purged.0,
            });
        }

        Ok(this)
    }

    fn restore(&mut self, meta: &SnapshotMeta, body: SnapshotBody) {
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        let mut state = body.state;
        // Raft's own entries do not change the state, so its revision may be lower than the
        // snapshot's index.
        state.skip_to(revision_of(meta.last_log_id.as_ref()));
        self.catalog.replace(state, body.at, body.tail);
    }
}

fn snapshot(verb: ErrorVerb) -> impl FnOnce(StoreError) -> StorageError {
    move |error| error.into_storage(ErrorSubject::Snapshot(None), verb)
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId>, Stored<u64, MemberRecord>), StorageError> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Outcomes>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        if let Some(last) = entries.last() {
            let durable = self.durability.wait_for(last.log_id.index).await;
            durable.map_err(|error| {
                error.into_storage(ErrorSubject::Log(last.log_id), ErrorVerb::Write)
            })?;
        }

        for entry in &entries {
            self.last_applied = Some(entry.log_id);
            if let EntryPayload::Membership(membership) = &entry.payload {
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
            }
        }

        let steps = entries.iter().map(|entry| {
            let batch = match &entry.payload {
                EntryPayload::Normal(batch) => Some(&**batch),
                EntryPayload::Blank | EntryPayload::Membership(_) => None,
            };
            (Revision(entry.log_id.index), batch)
        });

        let applied = self.catalog.apply(steps);
        Ok(applied
            .into_iter()
            .map(|applied| Outcomes(applied.outcomes))
            .collect())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let (state, changes, at) = self.catalog.copy();
        let id = self.last_applied.map_or_else(
            || "empty".to_owned(),
            |id| format!("{}-{}", id.leader_id, id.index),
        );

        SnapshotBuilder {
            snapshots: Arc::clone(&self.snapshots),
            meta: SnapshotMeta {
                last_log_id: self.last_applied,
                last_membership: self.membership.clone(),
                snapshot_id: id,
            },
            copy: Arc::new((state, changes, at)),
            metrics: self.catalog.metrics().clone(),
        }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        received: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError> {
        let data = received.into_inner();

        // Decode everything before replacing anything.
        let body = SnapshotBody::decode(&data).map_err(snapshot(ErrorVerb::Read))?;
        self.snapshots
            .save(meta, &data)
            .await
            .map_err(snapshot(ErrorVerb::Write))?;
        self.restore(meta, body);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        let found = self.snapshots.load().map_err(snapshot(ErrorVerb::Read))?;
        Ok(found.map(|(meta, data)| Snapshot {
            meta,
            snapshot: Box::new(Cursor::new(data)),
        }))
    }
}

/// Encodes and saves a copy of the catalog while the state machine continues.
#[derive(Debug)]
pub(crate) struct SnapshotBuilder {
    snapshots: Arc<SnapshotStore>,
    meta: SnapshotMeta,
    copy: Arc<(State, ChangeLog, UnixMillis)>,
    metrics: Metrics,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError> {
        let copy = Arc::clone(&self.copy);
        let encode = move || {
            let (state, changes, at) = &*copy;
            SnapshotBody {
                state: state.clone(),
                at: *at,
                tail: Some(changes.tail(TAIL)),
            }
            .encode()
        };
        let encoded = self.snapshots.executor().run_blocking(encode).await;
        let data = encoded.map_err(snapshot(ErrorVerb::Write))?;
        if !self.snapshots.has_room(&data) {
            tracing::error!(
                bytes = data.len(),
                "a snapshot does not fit on the disk; enlarge the disk"
            );

            // An error would stop the server. openraft ignores a snapshot that is not newer than
            // the last one.
            return Ok(Snapshot {
                meta: SnapshotMeta::default(),
                snapshot: Box::default(),
            });
        }

        self.snapshots
            .save(&self.meta, &data)
            .await
            .map_err(snapshot(ErrorVerb::Write))?;
        self.metrics.snapshot_of(self.copy.2);
        Ok(Snapshot {
            meta: self.meta.clone(),
            snapshot: Box::new(Cursor::new(data)),
        })
    }
}
