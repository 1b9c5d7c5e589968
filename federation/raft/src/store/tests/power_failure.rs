//! The real engine on real ext4 file systems, which lose their power or fill up.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use federation_testkit::disks::{Disks, Volume, WriteCache, can_mount};

use super::*;
use crate::store::engine::{Disk, Engine, Pair, Tree, free_bytes};

/// Entries in each step of the workload. With the largest inline values, a few steps fill a segment
/// of sled.
const ENTRIES: u64 = 16;
/// Steps between two snapshots.
const PERIOD: u64 = 16;

fn open_engine(volume: &Volume) -> Box<dyn Engine> {
    Directory::open(volume.path().join("data"))
        .unwrap()
        .engine()
        .unwrap()
}

fn log_value(index: u64) -> Pair {
    let length = match index % 61 {
        0 => 300_000,
        1 => 2_049,
        2..10 => 40,
        _ => 2_048,
    };

    (
        index.to_be_bytes().into(),
        vec![index.to_le_bytes()[0]; length],
    )
}

fn snapshot_value(step: u64) -> Vec<u8> {
    (step / PERIOD).to_be_bytes().repeat(50_000)
}

/// Appends entries. Sometimes also replaces the snapshot and purges.
fn write_step(engine: &dyn Engine, step: u64) {
    let first = step * ENTRIES;
    let entries = (first..first + ENTRIES)
        .map(log_value)
        .map(|(key, value)| (key, Some(value)));
    engine.apply(Tree::Log, entries.collect()).unwrap();

    if step.is_multiple_of(PERIOD) {
        engine
            .apply(Tree::Snapshot, vec![(vec![], Some(snapshot_value(step)))])
            .unwrap();

        let purged = engine
            .keys(Tree::Log, &[], Some(&first.to_be_bytes()))
            .unwrap();

        engine
            .apply(
                Tree::Log,
                purged.into_iter().map(|key| (key, None)).collect(),
            )
            .unwrap();
    }
    engine.flush_now().unwrap();
}

/// Checks that the engine holds exactly the result of a number of steps, and returns that number.
fn completed_steps(engine: &dyn Engine) -> u64 {
    let Some((key, _)) = engine.last(Tree::Log).unwrap() else {
        return 0;
    };
    let step = u64::from_be_bytes(key.try_into().unwrap()) / ENTRIES;

    let expected = (step / PERIOD * PERIOD * ENTRIES..(step + 1) * ENTRIES).map(log_value);
    assert!(
        engine
            .range(Tree::Log, &[], None)
            .map(Result::unwrap)
            .eq(expected),
        "log of step {step}"
    );
    assert!(
        engine.get(Tree::Snapshot, &[]).unwrap() == Some(snapshot_value(step)),
        "snapshot of step {step}"
    );
    step + 1
}

/// `ISTHMUS_POWER_FAILURES` sets the number of copies.
#[test]
fn engine_keeps_flushed_writes_at_any_moment() {
    if !can_mount() {
        return;
    }
    let failures =
        std::env::var("ISTHMUS_POWER_FAILURES").map_or(12, |count| count.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let disks = Disks::create(dir.path(), 1, 32).unwrap();
    let volume = &disks.volumes[0];
    let flushed = AtomicU64::new(0);
    let stop = AtomicBool::new(false);

    let write = || {
        while !stop.load(Ordering::SeqCst) {
            // Starts write too.
            let engine = open_engine(volume);

            for _ in 0..PERIOD + 5 {
                write_step(&*engine, flushed.load(Ordering::SeqCst));
                flushed.fetch_add(1, Ordering::SeqCst);
                assert_eq!(
                    std::fs::read_dir(volume.path().join("data/raft.sled/blobs"))
                        .unwrap()
                        .count(),
                    0
                );
            }
        }
    };
    let fail = || {
        for failure in 0..failures {
            if failure % 4 > 1 {
                volume.commit_journal().unwrap();
            }
            let expected = flushed.load(Ordering::SeqCst);
            let copies = disks
                .after_power_failure([WriteCache::Kept, WriteCache::Lost][failure % 2])
                .unwrap();

            let engine = open_engine(&copies[0]);
            let found = completed_steps(&*engine);
            assert!(found >= expected, "{found} of {expected} steps");
            write_step(&*engine, found);
            drop(engine);
            assert_eq!(completed_steps(&*open_engine(&copies[0])), found + 1);
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(write);
        let checked = scope.spawn(fail).join();
        stop.store(true, Ordering::SeqCst);
        checked.unwrap();
    });
}

#[tokio::test]
async fn last_acknowledged_entry_survives_and_its_loss_is_detected() {
    if !can_mount() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let disks = Disks::create(dir.path(), 1, 32).unwrap();
    let data = disks.volumes[0].path();
    let (mut log, ..) = open(data).unwrap();
    log.blocking_append([membership(), padded_entry(1, 200_000)])
        .await
        .unwrap();
    let earlier = std::fs::read(data.join("raft.sled/db")).unwrap();
    log.blocking_append([padded_entry(2, 200_000)])
        .await
        .unwrap();

    let copies = disks.after_power_failure(WriteCache::Lost).unwrap();
    assert_eq!(
        open(copies[0].path()).unwrap().0.last_at_open(),
        Revision(2)
    );
    drop(copies);

    let copies = disks.after_power_failure(WriteCache::Lost).unwrap();
    std::fs::write(copies[0].path().join("raft.sled/db"), earlier).unwrap();
    let error = open(copies[0].path()).unwrap_err().to_string();
    assert!(error.contains("entries 2 to 2"), "{error}");
}

#[test]
fn engine_opens_after_an_interrupted_start_or_replacement() {
    for (database, leftover) in [
        ("raft.sled", "raft.sled/snap.00000000FFFFFFFF.generating"),
        ("raft.sled", "raft.sled.new/db"),
        ("raft.sled.new", "raft.sled.old/db"),
        ("raft.sled", "raft.sled.old/db"),
        ("raft.sled", "raft.values/77"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let disk = Directory::open(dir.path().to_owned()).unwrap();
        write_step(&*disk.engine().unwrap(), 0);
        std::fs::rename(dir.path().join("raft.sled"), dir.path().join(database)).unwrap();
        let leftover = dir.path().join(leftover);
        std::fs::create_dir_all(leftover.parent().unwrap()).unwrap();
        std::fs::write(&leftover, "").unwrap();

        assert!(disk.has_engine());
        assert_eq!(completed_steps(&*disk.engine().unwrap()), 1);
        assert!(!leftover.exists());
    }
}

#[test]
fn engine_uses_its_reserve_and_confirms_nothing_after_a_failed_flush() {
    if !can_mount() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let volume = Volume::create(dir.path().join("disk"), 32).unwrap();
    let engine = open_engine(&volume);
    volume.fill().unwrap();
    assert!(free_bytes(volume.path()).unwrap() < 64 * 1024);
    write_step(&*engine, 0);

    assert!(!engine.has_room(8 << 20));
    engine
        .apply(Tree::Snapshot, vec![(vec![], Some(vec![1; 8 << 20]))])
        .unwrap();
    engine.flush_now().unwrap_err();
    assert!(
        engine.flush_now().is_err(),
        "the second flush has nothing to write"
    );

    drop(engine);
    assert_eq!(completed_steps(&*open_engine(&volume)), 1);
}
