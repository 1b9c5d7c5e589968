//! A store with damaged files either reports the damage or still has all of its data.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::*;
use crate::store::open::{self, Store};

/// The content of a store.
#[derive(Debug, PartialEq)]
struct Content {
    vote: Option<Vote>,
    entries: Vec<Entry>,
    revision: Revision,
    tokens: usize,
}

/// An entry of about a kilobyte. Each tenth entry is too large for sled.
fn large_entry(index: u64) -> Entry {
    let Entry { log_id, payload } = entry(index);
    let payload = match payload {
        EntryPayload::Normal(batch) => {
            let commands = batch
                .commands
                .iter()
                .cycle()
                .take(if index.is_multiple_of(10) { 100 } else { 10 })
                .cloned()
                .collect();

            EntryPayload::Normal(Arc::new(Batch {
                at: batch.at,
                commands,
            }))
        }
        other => other,
    };

    Entry { log_id, payload }
}

/// Copies the data directory of a running server, as a kill would leave it. Returns the copy, its
/// engine's file and its content.
async fn killed_server() -> (TempDir, Vec<u8>, Content) {
    let running = tempfile::tempdir().unwrap();
    let killed = tempfile::tempdir().unwrap();
    let (mut log, mut machine, _) = open(running.path()).unwrap();
    log.save_vote(&Vote::new(2, 2)).await.unwrap();
    log.blocking_append(std::iter::once(membership()).chain((1..=120).map(large_entry)))
        .await
        .unwrap();
    machine.apply((1..=60).map(entry)).await.unwrap();

    machine
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();

    log.purge(log_id(40)).await.unwrap();
    for index in 121..=200 {
        log.blocking_append([large_entry(index)]).await.unwrap();
    }

    copy(running.path(), killed.path());

    // Opening a store changes its file, so the content comes from another copy.
    let opened = tempfile::tempdir().unwrap();
    copy(killed.path(), opened.path());
    let file = std::fs::read(engine(killed.path())).unwrap();
    (killed, file, read_content(opened.path()).await.unwrap())
}

async fn read_content(dir: &Path) -> Result<Content, StoreError> {
    let Store {
        mut log, catalog, ..
    } = open::open(
        dir.to_owned(),
        identity(),
        BTreeMap::new(),
        100,
        &Metrics::default(),
    )
    .await?;

    let (revision, tokens) = catalog.read(|state, _| (state.revision(), state.tokens().count()));
    let vote = log.read_vote().await.unwrap();
    let entries = log.try_get_log_entries(..).await.unwrap();

    Ok(Content {
        vote,
        entries,
        revision,
        tokens,
    })
}

fn copy(from: &Path, to: &Path) {
    for found in std::fs::read_dir(from).unwrap() {
        let found = found.unwrap();
        let target = to.join(found.file_name());
        if found.file_type().unwrap().is_dir() {
            std::fs::create_dir_all(&target).unwrap();
            copy(&found.path(), &target);
        } else if found.file_name() != "raft.reserve" {
            std::fs::copy(found.path(), target).unwrap();
        }
    }
}

fn engine(dir: &Path) -> PathBuf {
    dir.join("raft.sled").join("db")
}

/// Opens a copy of `dir` whose engine file holds `bytes`. Returns whether the damage is reported;
/// if not, the content must be complete.
async fn reports_damage(dir: &Path, bytes: &[u8], expected: &Content, case: &str) -> bool {
    let copied = tempfile::tempdir().unwrap();
    copy(dir, copied.path());
    std::fs::write(engine(copied.path()), bytes).unwrap();

    match read_content(copied.path()).await {
        Ok(found) => {
            assert!(
                found == *expected,
                "{case}: opened with {} entries",
                found.entries.len()
            );
            false
        }
        Err(StoreError::Damaged { .. } | StoreError::Lost { .. } | StoreError::Gap { .. }) => true,
        Err(other) => panic!("{case}: {other:?}"),
    }
}

#[tokio::test]
async fn store_detects_flipped_bits() {
    let (server, good, expected) = killed_server().await;
    assert_eq!(
        (expected.entries.len(), expected.revision, expected.tokens),
        (160, Revision(60), 60)
    );

    let used: Vec<usize> = good
        .iter()
        .enumerate()
        .filter(|(_, byte)| **byte != 0)
        .map(|(at, _)| at)
        .collect();
    let mut detected = 0;
    for flip in 0..60 {
        let at = used[used.len() * flip / 60];
        let mut bad = good.clone();
        bad[at] ^= 1 << (flip % 8);

        detected += u32::from(
            reports_damage(
                server.path(),
                &bad,
                &expected,
                &format!("bit {} of {at}", flip % 8),
            )
            .await,
        );
    }
    assert!(detected > 15, "only {detected} of 60 flips were detected");
}

#[tokio::test]
async fn store_detects_truncated_files() {
    let (server, good, expected) = killed_server().await;

    let mut detected = 0;
    for cut in 1..20 {
        let kept = &good[..good.len() * cut / 20];
        detected += u32::from(
            reports_damage(
                server.path(),
                kept,
                &expected,
                &format!("{cut} of 20 parts"),
            )
            .await,
        );
    }

    // The engine may not use the end of its file.
    assert!(
        detected > 10,
        "only {detected} of 19 truncations were detected"
    );
}

#[tokio::test]
async fn truncated_log_is_not_damage() {
    let dir = tempfile::tempdir().unwrap();
    {
        let (mut log, _machine, _) = open(dir.path()).unwrap();
        log.blocking_append([membership(), entry(1), entry(2), entry(3)])
            .await
            .unwrap();
        log.truncate(log_id(2)).await.unwrap();
    }

    assert_eq!(
        read_content(dir.path()).await.unwrap().entries,
        [membership(), entry(1)]
    );
}

#[tokio::test]
async fn store_detects_a_lost_vote() {
    let old = tempfile::tempdir().unwrap();
    let new = tempfile::tempdir().unwrap();
    let (mut log, ..) = open(old.path()).unwrap();
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    copy(old.path(), new.path());
    log.save_vote(&Vote::new(2, 1)).await.unwrap();

    // The earlier engine with the current watermark.
    std::fs::copy(old.path().join("raft.mark"), new.path().join("raft.mark")).unwrap();

    let error = read_content(new.path()).await.unwrap_err();
    assert!(
        matches!(&error, StoreError::Damaged { lost, .. } if lost.contains("its vote")),
        "{error:?}"
    );
}

#[tokio::test]
async fn store_detects_a_gap_in_the_log() {
    let dir = tempfile::tempdir().unwrap();
    {
        let db = open_db(dir.path(), &identity()).unwrap();
        let mut log = LogStore::open(db.clone(), ServerId(1)).unwrap();
        log.blocking_append([membership(), entry(1)]).await.unwrap();
        db.append([(3, encode(&entry(3)).unwrap())]).unwrap();
        db.flush().await.unwrap();
    }

    let error = read_content(dir.path()).await.unwrap_err();
    assert!(
        matches!(&error, StoreError::Damaged { lost, .. } if lost == "entries 2 to 2 of its log"),
        "{error:?}"
    );
}

#[tokio::test]
async fn store_detects_damaged_value_files() {
    let (server, ..) = killed_server().await;
    let path = server.path().join("raft.values/0");
    let mut bytes = std::fs::read(&path).unwrap();
    let is_damaged = async || {
        matches!(
            read_content(server.path()).await,
            Err(StoreError::Damaged { .. })
        )
    };
    assert!(!is_damaged().await);

    *bytes.last_mut().unwrap() ^= 1;
    for content in [&bytes[..], &bytes[..100]] {
        std::fs::write(&path, content).unwrap();
        assert!(is_damaged().await);
    }
    std::fs::remove_file(&path).unwrap();
    assert!(is_damaged().await);
}

#[tokio::test]
async fn store_detects_the_loss_of_an_installed_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, mut machine, _) = open(dir.path()).unwrap();
    let earlier = std::fs::read(engine(dir.path())).unwrap();
    machine.apply([membership(), entry(1)]).await.unwrap();
    machine
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();
    log.purge(log_id(1)).await.unwrap();

    let expected = Content {
        vote: None,
        entries: Vec::new(),
        revision: Revision(1),
        tokens: 1,
    };
    let current = std::fs::read(engine(dir.path())).unwrap();
    assert!(!reports_damage(dir.path(), &current, &expected, "current file").await);
    assert!(reports_damage(dir.path(), &earlier, &expected, "earlier file").await);
}
