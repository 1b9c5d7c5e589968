use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use federation_model::testing;
use federation_model::{Batch, Command, Revision, ServerId, State, TokenHash, UnixMillis};
use federation_testkit::eventually;
use futures::FutureExt;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use openraft::testing::{StoreBuilder, Suite};
use openraft::{
    CommittedLeaderId, EntryPayload, Membership, RaftLogReader, RaftSnapshotBuilder, RaftTypeConfig,
};
use tempfile::TempDir;

use super::catalog::CatalogStore;
use super::codec::encode;
use super::db::Db;
use super::durable::DurabilityTracker;
use super::engine::Directory;
use super::error::StoreError;
use super::identity::StoreIdentity;
use super::log::LogStore;
use super::machine::StateMachine;
use super::snapshot::{SnapshotBody, SnapshotStore};
use crate::metrics::Metrics;
use crate::types::{Entry, LogId, MemberRecord, StorageError, TypeConfig, Vote};

fn identity() -> StoreIdentity {
    StoreIdentity {
        clusterset: "lab".parse().unwrap(),
        server: ServerId(1),
    }
}

fn open_db(dir: &Path, identity: &StoreIdentity) -> Result<Db, StoreError> {
    let disk = Directory::open(dir.to_owned()).unwrap();
    Db::open(&disk, identity, Metrics::default().flush)
}

fn open(dir: &Path) -> Result<(LogStore, StateMachine, Arc<CatalogStore>), StoreError> {
    let db = open_db(dir, &identity())?;
    let log = LogStore::open(db.clone(), ServerId(1))?;
    let catalog = Arc::new(CatalogStore::new(100, Metrics::default()));
    let durable = db.durability();

    let machine = StateMachine::load(
        Arc::clone(&catalog),
        SnapshotStore::new(db),
        durable,
        log.purged()?,
    )?;
    Ok((log, machine, catalog))
}

fn log_id(index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(1, 1), index)
}

/// An entry that creates a token.
fn entry(index: u64) -> Entry {
    let command = Command::CreateToken {
        hash: TokenHash([u8::try_from(index).unwrap(); 32]),
        cluster: "east".parse().unwrap(),
        expires: UnixMillis(u64::MAX),
        by: None,
    };

    let batch = Batch {
        at: UnixMillis(index),
        commands: vec![command],
    };

    Entry {
        log_id: log_id(index),
        payload: EntryPayload::Normal(Arc::new(batch)),
    }
}

/// As [`entry`], with a further command of about `bytes` that changes nothing.
fn padded_entry(index: u64, bytes: usize) -> Entry {
    let by = super::codec::decode(&encode(&"x".repeat(bytes)).unwrap()).unwrap();
    let mut entry = entry(index);
    if let EntryPayload::Normal(batch) = &mut entry.payload {
        Arc::make_mut(batch).commands.push(Command::RevokeToken {
            hash: TokenHash([255; 32]),
            by,
        });
    }

    entry
}

fn membership() -> Entry {
    let nodes = std::collections::BTreeMap::from([(1, MemberRecord::default())]);
    let membership = Membership::new(vec![[1].into()], nodes);
    Entry {
        log_id: log_id(0),
        payload: EntryPayload::Membership(membership),
    }
}

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError> {
        let dir = tempfile::tempdir().unwrap();
        let (log, machine, _) = open(dir.path()).unwrap();
        Ok((dir, log, machine))
    }
}

#[test]
fn store_conforms_to_openraft() {
    Suite::<TypeConfig, _, _, _, _>::test_all(Builder).unwrap();
}

#[tokio::test]
async fn restart_keeps_vote_log_and_snapshot() {
    let dir = tempfile::tempdir().unwrap();

    {
        let (mut log, mut machine, _) = open(dir.path()).unwrap();
        log.save_vote(&Vote::new_committed(1, 2)).await.unwrap();
        log.blocking_append([membership(), entry(1), entry(2), entry(3)])
            .await
            .unwrap();
        machine
            .apply([membership(), entry(1), entry(2)])
            .await
            .unwrap();

        machine
            .get_snapshot_builder()
            .await
            .build_snapshot()
            .await
            .unwrap();
        log.purge(log_id(1)).await.unwrap();
    }

    let (mut log, mut machine, catalog) = open(dir.path()).unwrap();
    assert_eq!(
        log.read_vote().await.unwrap(),
        Some(Vote::new_committed(1, 2))
    );

    let state = log.get_log_state().await.unwrap();
    assert_eq!(
        (state.last_purged_log_id, state.last_log_id),
        (Some(log_id(1)), Some(log_id(3)))
    );

    let (applied, members) = machine.applied_state().await.unwrap();
    assert_eq!(
        (applied, *members.log_id()),
        (Some(log_id(2)), Some(log_id(0)))
    );

    assert_eq!(
        catalog.read(|state, _| (state.revision(), state.tokens().count())),
        (Revision(2), 2)
    );
    assert_eq!(*catalog.applied().borrow(), Revision(2));
    assert_eq!(
        log.try_get_log_entries(..).await.unwrap(),
        [entry(2), entry(3)]
    );
}

#[tokio::test]
async fn restarted_leader_starts_as_follower() {
    let dir = tempfile::tempdir().unwrap();
    {
        let (mut log, ..) = open(dir.path()).unwrap();
        log.save_vote(&Vote::new_committed(4, 1)).await.unwrap();
        assert_eq!(
            log.read_vote().await.unwrap(),
            Some(Vote::new_committed(4, 1))
        );
    }

    // The vote on disk stays, however often the store is opened.
    for _ in 0..2 {
        let (mut log, ..) = open(dir.path()).unwrap();
        assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(4, 1)));
    }
}

#[tokio::test]
async fn entry_is_applied_only_after_its_flush() {
    let dir = tempfile::tempdir().unwrap();
    let db = open_db(dir.path(), &identity()).unwrap();
    let tracker = DurabilityTracker::new();
    let catalog = Arc::new(CatalogStore::new(100, Metrics::default()));
    let snapshots = SnapshotStore::new(db);
    let mut machine =
        StateMachine::load(Arc::clone(&catalog), snapshots, tracker.durability(), None).unwrap();
    tracker.begin_flush(1, 1);

    let mut applying = Box::pin(machine.apply([membership(), entry(1)]));
    assert!(applying.as_mut().now_or_never().is_none());
    assert_eq!(*catalog.applied().borrow(), Revision(0));

    tracker.finish_flush(1, Ok(()));
    applying.await.unwrap();
    assert_eq!(*catalog.applied().borrow(), Revision(1));
}

#[tokio::test]
async fn data_directory_of_another_owner_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()).unwrap());

    let other_server = StoreIdentity {
        server: ServerId(2),
        ..identity()
    };
    let other_set = StoreIdentity {
        clusterset: "prod".parse().unwrap(),
        ..identity()
    };

    for other in [other_server, other_set] {
        let refused = open_db(dir.path(), &other).unwrap_err();
        assert!(
            matches!(&refused, StoreError::WrongOwner { found, .. } if found == &identity()),
            "{refused}"
        );
    }

    // The engine stores the owner too, so another marker is not enough.
    std::fs::write(
        dir.path().join("isthmus-server"),
        "format 1\nclusterset lab\nserver 2\n",
    )
    .unwrap();

    let other = StoreIdentity {
        server: ServerId(2),
        ..identity()
    };
    assert!(matches!(
        open_db(dir.path(), &other),
        Err(StoreError::WrongOwner { .. })
    ));
}

#[tokio::test]
async fn newer_format_lost_log_and_locked_directory_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let held = open(dir.path()).unwrap();
    assert!(matches!(open(dir.path()), Err(StoreError::InUse { .. })));
    drop(held);

    let marker = dir.path().join("isthmus-server");
    let original = std::fs::read_to_string(&marker).unwrap();
    std::fs::write(&marker, "format 3\nsomething new\n").unwrap();
    assert!(matches!(
        open(dir.path()),
        Err(StoreError::NewerFormat {
            found: 3,
            supported: 2,
            ..
        })
    ));
    std::fs::write(&marker, "garbage").unwrap();
    assert!(matches!(open(dir.path()), Err(StoreError::Corrupt { .. })));
    std::fs::write(&marker, original).unwrap();
    std::fs::remove_dir_all(dir.path().join("raft.sled")).unwrap();
    assert!(matches!(open(dir.path()), Err(StoreError::Lost { .. })));
}

#[tokio::test]
async fn purge_waits_until_its_snapshot_is_saved() {
    let dir = tempfile::tempdir().unwrap();
    let opened = super::open::open(
        dir.path().to_owned(),
        identity(),
        [].into(),
        100,
        &Metrics::default(),
    )
    .await;
    let super::open::Store {
        mut log,
        mut machine,
        ..
    } = opened.unwrap();
    log.blocking_append([membership(), entry(1), entry(2)])
        .await
        .unwrap();
    assert!(log.purge(log_id(1)).now_or_never().is_none());
    assert_eq!(log.purged().unwrap(), None);

    machine.apply([membership(), entry(1)]).await.unwrap();
    machine
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();
    log.purge(log_id(1)).await.unwrap();
    drop(machine);
    log.purge(log_id(2)).await.unwrap_err();
    assert_eq!(log.purged().unwrap(), Some(log_id(1)));
}

#[tokio::test]
async fn corrupt_entry_is_named_in_the_error() {
    let dir = tempfile::tempdir().unwrap();
    let db = open_db(dir.path(), &identity()).unwrap();
    let mut log = LogStore::open(db.clone(), ServerId(1)).unwrap();
    log.blocking_append([membership(), entry(1), entry(2), entry(3)])
        .await
        .unwrap();

    // A new instance has an empty cache and reads from disk.
    let mut log = LogStore::open(db.clone(), ServerId(1)).unwrap();
    db.append([(2, vec![1, 0xc1, 0xff])]).unwrap();

    let error = log.try_get_log_entries(1..4).await.unwrap_err();
    assert!(
        error.to_string().contains("log entry 2 is corrupt"),
        "{error}"
    );

    db.append([(2, encode(&entry(3)).unwrap())]).unwrap();
    let error = log.try_get_log_entries(1..4).await.unwrap_err();
    assert!(
        error.to_string().contains("log entry 2 contains entry 3"),
        "{error}"
    );

    db.append([(2, vec![200, 1])]).unwrap();
    assert!(log.try_get_log_entries(1..4).await.is_err());
}

#[tokio::test]
async fn entries_missing_from_snapshot_and_log_are_detected() {
    let dir = tempfile::tempdir().unwrap();
    {
        let (mut log, _machine, _) = open(dir.path()).unwrap();
        log.blocking_append([membership(), entry(1), entry(2)])
            .await
            .unwrap();
        log.purge(log_id(1)).await.unwrap();
    }

    // The storage engine closes its files in the background.
    let opened = eventually(Duration::from_secs(10), async || match open(dir.path()) {
        Err(StoreError::InUse { .. }) => None,
        opened => Some(opened.map(drop)),
    });

    assert!(matches!(
        opened.await.unwrap(),
        Err(StoreError::Gap {
            after: 0,
            purged: 1
        })
    ));
}

#[tokio::test]
async fn slow_snapshot_does_not_replace_a_later_one() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let (_, mut leader, _) = open(from.path()).unwrap();
    leader
        .apply([membership(), entry(1), entry(2)])
        .await
        .unwrap();
    let later = leader
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();

    let (_, mut follower, catalog) = open(to.path()).unwrap();
    follower.apply([membership(), entry(1)]).await.unwrap();
    let mut slow = follower.get_snapshot_builder().await;
    follower
        .install_snapshot(&later.meta, later.snapshot)
        .await
        .unwrap();
    slow.build_snapshot().await.unwrap();

    assert_eq!(
        follower.get_current_snapshot().await.unwrap().unwrap().meta,
        later.meta
    );
    assert_eq!(catalog.read(|state, _| state.tokens().count()), 2);
}

/// An entry that registers a cluster, which changes an item that watchers see.
fn registration(index: u64) -> Entry {
    let command = Command::RegisterCluster(testing::registration(&format!("c{index}"), 0));
    let batch = Batch {
        at: UnixMillis(index),
        commands: vec![command],
    };

    Entry {
        log_id: log_id(index),
        payload: EntryPayload::Normal(Arc::new(batch)),
    }
}

#[tokio::test]
async fn snapshot_keeps_recent_changes_for_watchers() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let changed = |catalog: &CatalogStore, after| {
        catalog.read(|_, changes| changes.since(Revision(after)).map(|keys| keys.len()))
    };

    let snapshot = {
        let (_, mut machine, _) = open(from.path()).unwrap();
        machine
            .apply([membership(), registration(1), registration(2), entry(3)])
            .await
            .unwrap();

        machine
            .get_snapshot_builder()
            .await
            .build_snapshot()
            .await
            .unwrap()
    };

    let (_, _machine, restarted) = open(from.path()).unwrap();
    let (_, mut follower, installed) = open(to.path()).unwrap();
    follower
        .install_snapshot(&snapshot.meta, snapshot.snapshot)
        .await
        .unwrap();

    for catalog in [restarted, installed] {
        assert_eq!(
            [0, 1, 2].map(|after| changed(&catalog, after)),
            [Some(2), Some(1), Some(0)]
        );
    }
}

#[test]
fn snapshot_without_changes_is_still_read() {
    #[derive(serde::Serialize)]
    struct Old {
        state: State,
        at: UnixMillis,
    }

    let old = encode(&Old {
        state: State::default(),
        at: UnixMillis(7),
    })
    .unwrap();

    let body = SnapshotBody {
        state: State::default(),
        at: UnixMillis(7),
        tail: None,
    };
    assert_eq!(SnapshotBody::decode(&old).unwrap(), body);
}

#[tokio::test]
async fn only_item_changes_advance_last_change() {
    let dir = tempfile::tempdir().unwrap();
    let (_, mut machine, catalog) = open(dir.path()).unwrap();
    let last_change = catalog.last_change();
    machine.apply([membership(), entry(1)]).await.unwrap();
    assert!(!last_change.has_changed().unwrap());

    machine.apply([registration(2), entry(3)]).await.unwrap();
    assert_eq!(
        (*last_change.borrow(), *catalog.applied().borrow()),
        (Revision(2), Revision(3))
    );
}

#[tokio::test]
async fn unreadable_snapshot_is_not_installed() {
    let dir = tempfile::tempdir().unwrap();
    let (_, mut machine, catalog) = open(dir.path()).unwrap();
    machine.apply([membership(), entry(1)]).await.unwrap();

    let meta = machine
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap()
        .meta;

    let mut received: Box<<TypeConfig as RaftTypeConfig>::SnapshotData> =
        machine.begin_receiving_snapshot().await.unwrap();
    received.get_mut().extend([1, 2, 3]);
    assert!(machine.install_snapshot(&meta, received).await.is_err());
    assert_eq!(catalog.read(|state, _| state.tokens().count()), 1);
}

#[tokio::test]
async fn purged_log_does_not_grow_on_disk() {
    let dir = tempfile::tempdir().unwrap();
    let db = open_db(dir.path(), &identity()).unwrap();
    let mut log = LogStore::open(db.clone(), ServerId(1)).unwrap();
    let value = vec![7; 64 * 1024];
    let mut largest = 0;

    for round in 0..20_u64 {
        // Appends and purges 2.5 MiB per round, 50 MiB in total.
        db.append((0..40).map(|at| (round * 40 + at, value.clone())))
            .unwrap();
        db.flush().await.unwrap();
        log.purge(log_id(round * 40 + 39)).await.unwrap();
        largest = largest.max(db.size_on_disk());
    }

    assert!(largest < 2 * 1024 * 1024, "{largest} bytes on disk");
}

mod damage;
mod power_failure;
mod restore;
mod upgrade;
