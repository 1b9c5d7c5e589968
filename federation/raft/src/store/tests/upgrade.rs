//! Opens data directories of format 1.

use super::*;
use crate::store::engine::Disk;
use crate::store::watermark::{Watermark, WatermarkFile};

const MARKER: &str = "format 1\nclusterset lab\nserver 1\n";

/// Writes a directory as release 0.3 does, with a snapshot up to entry 2. Entries up to `committed`
/// are committed.
async fn write_format_1(entries: &[Entry], committed: u64) -> TempDir {
    let scratch = tempfile::tempdir().unwrap();
    let (_, mut machine, _) = open(scratch.path()).unwrap();
    machine
        .apply([membership(), entry(1), entry(2)])
        .await
        .unwrap();
    let snapshot = machine
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();

    let dir = tempfile::tempdir().unwrap();
    let db = sled::Config::new()
        .path(dir.path().join("raft.sled"))
        .flush_every_ms(None)
        .open()
        .unwrap();
    let [meta, log, pieces] = ["meta", "log", "snapshot"].map(|name| db.open_tree(name).unwrap());
    let vote = Vote::new_committed(1, 2);
    meta.insert("identity", MARKER).unwrap();
    meta.insert("vote", encode(&vote).unwrap()).unwrap();
    meta.insert("purged", encode(&log_id(1)).unwrap()).unwrap();
    meta.insert("committed", encode(&Some(log_id(committed))).unwrap())
        .unwrap();
    for entry in entries {
        log.insert(entry.log_id.index.to_be_bytes(), encode(entry).unwrap())
            .unwrap();
    }
    for (key, value) in
        crate::store::snapshot::split(&snapshot.meta, snapshot.snapshot.get_ref()).unwrap()
    {
        pieces.insert(key, value).unwrap();
    }
    db.flush().unwrap();

    let disk = Directory::open(dir.path().to_owned()).unwrap();
    let mut watermark = WatermarkFile::open(disk.watermark_file(true).unwrap(), true).unwrap();
    watermark
        .write(Watermark {
            vote,
            last: committed,
        })
        .unwrap();
    disk.write_marker(MARKER).unwrap();
    dir
}

#[tokio::test]
async fn short_log_of_format_1_is_kept() {
    let entries = [entry(2), padded_entry(3, 200_000), entry(4)];
    let dir = write_format_1(&entries, 4).await;

    for _ in 0..2 {
        let (mut log, _, catalog) = open(dir.path()).unwrap();
        assert!(log.try_get_log_entries(..).await.unwrap() == entries);
        assert_eq!(
            log.read_vote().await.unwrap(),
            Some(Vote::new_committed(1, 2))
        );
        assert_eq!(catalog.read(|state, _| state.tokens().count()), 2);
    }

    assert!(
        std::fs::read_to_string(dir.path().join("isthmus-server"))
            .unwrap()
            .starts_with("format 2")
    );

    assert_eq!(
        std::fs::read_dir(dir.path().join("raft.sled/blobs"))
            .unwrap()
            .count(),
        0
    );
}

#[tokio::test]
async fn committed_entries_of_a_long_log_become_a_snapshot() {
    let entries: Vec<Entry> = (2..=12).map(|index| padded_entry(index, 1 << 20)).collect();
    let dir = write_format_1(&entries, 7).await;

    let (mut log, mut machine, catalog) = open(dir.path()).unwrap();
    assert!(log.try_get_log_entries(..).await.unwrap() == entries[6..]);
    let (applied, members) = machine.applied_state().await.unwrap();
    assert_eq!(
        (applied, *members.log_id()),
        (Some(log_id(7)), Some(log_id(0)))
    );
    assert_eq!(catalog.read(|state, _| state.tokens().count()), 7);
}

#[tokio::test]
async fn conversion_hides_no_lost_entries() {
    let with_gap = [entry(2), entry(4), padded_entry(5, 5 << 20)];
    for entries in [&with_gap, &[entry(2), entry(3), entry(4)]] {
        let dir = write_format_1(entries, 5).await;
        assert!(matches!(open(dir.path()), Err(StoreError::Damaged { .. })));
    }
}
