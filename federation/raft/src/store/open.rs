//! Opens a data directory. All data is read and checked before the server uses any of it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use federation_model::{Revision, ServerId};

use super::catalog::{ApplyHooks, CatalogStore};
use super::db::Db;
use super::engine::{Directory, Disk};
use super::error::StoreError;
use super::identity::StoreIdentity;
use super::log::LogStore;
use super::machine::StateMachine;
use super::restore;
use super::snapshot::SnapshotStore;
use crate::metrics::Metrics;
use crate::types::{Member, StoreId};

/// An open store.
#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) db: Db,
    pub(crate) id: StoreId,
    pub(crate) log: LogStore,
    pub(crate) machine: StateMachine,
    pub(crate) catalog: Arc<CatalogStore>,
    /// Index of the last log entry when the store was opened.
    pub(crate) replayed: Revision,
}

/// Opens or creates the data directory `dir` for `identity`, and keeps up to `ring` changes for
/// watchers. If `dir` holds only a backup, the store starts with that backup and `members`.
pub(crate) async fn open(
    dir: PathBuf,
    identity: StoreIdentity,
    members: BTreeMap<ServerId, Member>,
    ring: usize,
    metrics: &Metrics,
) -> Result<Store, StoreError> {
    let metrics = metrics.clone();

    let path = dir.clone();
    let opened = tokio::task::spawn_blocking(move || {
        let disk = Directory::open(dir.clone()).map_err(|source| StoreError::File {
            path: dir.clone(),
            doing: "created",
            source,
        })?;

        let backup = restore::find(&dir, &identity.clusterset)?;
        let db = Db::open(&disk, &identity, metrics.flush.clone())?;
        if let Some(backup) = backup {
            restore::restore(&dir, &db, backup, &members)?;
        }

        read(db, &identity, StoreId(rand::random()), ring, &metrics, None)
    })
    .await;

    // sled panics on some kinds of damage.
    opened.unwrap_or_else(|_| {
        Err(StoreError::damaged(
            &path,
            "data that the storage engine needs to read its file".to_owned(),
        ))
    })
}

/// Opens or creates the store on `disk`. Blocks. An empty disk gets `new_id`.
pub(crate) fn open_blocking(
    disk: &dyn Disk,
    identity: &StoreIdentity,
    new_id: StoreId,
    ring: usize,
    metrics: &Metrics,
    hooks: Option<Arc<dyn ApplyHooks>>,
) -> Result<Store, StoreError> {
    let db = Db::open(disk, identity, metrics.flush.clone())?;
    read(db, identity, new_id, ring, metrics, hooks)
}

fn read(
    db: Db,
    identity: &StoreIdentity,
    new_id: StoreId,
    ring: usize,
    metrics: &Metrics,
    hooks: Option<Arc<dyn ApplyHooks>>,
) -> Result<Store, StoreError> {
    let id = db.store_id(new_id)?;
    let log = LogStore::open(db.clone(), identity.server)?;
    let catalog = Arc::new(CatalogStore::new(ring, metrics.clone()).with_hooks(hooks));
    let snapshots = SnapshotStore::new(db.clone());
    let log = log.purge_only_up_to(snapshots.subscribe()?);

    let machine = StateMachine::load(
        Arc::clone(&catalog),
        snapshots,
        db.durability(),
        log.purged()?,
    )?;

    let replayed = log.last_at_open();
    Ok(Store {
        db,
        id,
        log,
        machine,
        catalog,
        replayed,
    })
}
