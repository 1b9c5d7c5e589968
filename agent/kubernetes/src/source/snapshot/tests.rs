//! Complete and damaged files.

use std::path::Path;

use federation_kit::state_file::StateFileError;

use super::*;

fn read(path: &Path) -> Result<Option<Snapshot>, StateFileError> {
    file(path.to_owned()).load()
}

fn write(path: &Path, objects: LocalObjects) {
    let snapshot = Snapshot {
        objects,
        age_at_start: Duration::ZERO,
    };
    file(path.to_owned()).save(&snapshot).unwrap();
}

fn objects() -> LocalObjects {
    let mut objects = LocalObjects::default();
    Arc::make_mut(&mut objects.namespaces).insert("demo".parse().unwrap());
    objects
        .exports
        .insert("demo/echo".parse().unwrap(), Arc::default());
    objects
}

#[test]
fn snapshot_is_read_as_written() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot");
    assert!(read(&path).unwrap().is_none());
    write(&path, objects());
    assert_eq!(read(&path).unwrap().unwrap().objects, objects());
}

#[test]
fn damaged_snapshot_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot");
    write(&path, objects());

    let complete = std::fs::read(&path).unwrap();
    let newer =
        String::from_utf8(complete.clone())
            .unwrap()
            .replacen("\"version\":1", "\"version\":2", 1);

    let cases: [(&[u8], &str); 5] = [
        (&complete[..complete.len() - 1], "damaged"),
        (b"", "damaged"),
        (b"{}\n{}", "damaged"),
        (&[&complete[..], b" "].concat(), "damaged"),
        (newer.as_bytes(), "version 2"),
    ];

    for (bytes, expected) in cases {
        std::fs::write(&path, bytes).unwrap();
        let error = read(&path).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn last_change_before_the_drain_is_written() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot");
    let (live, states) = watch::channel(None);
    let (trigger, watcher) = federation_kit::drain::channel();
    let keeping = tokio::spawn(keep(path.clone(), states, no_owners(), watcher));
    let state = SourceState {
        objects: objects(),
        ..SourceState::default()
    };

    live.send_replace(Some(Arc::new(state)));
    trigger.drain(Duration::from_secs(60)).await;
    keeping.await.unwrap();
    assert_eq!(read(&path).unwrap().unwrap().objects, objects());
}

/// The paused clock stands still while a write is in progress.
#[tokio::test(start_paused = true)]
async fn each_change_is_written_within_a_second() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot");
    let (live, states) = watch::channel(None);
    let (_trigger, watcher) = federation_kit::drain::channel();
    let mut keeping = std::pin::pin!(keep(path.clone(), states, no_owners(), watcher));

    for (objects, millis) in [(LocalObjects::default(), 10), (objects(), 1_000)] {
        live.send_replace(Some(Arc::new(SourceState {
            objects: objects.clone(),
            ..SourceState::default()
        })));
        tokio::time::timeout(Duration::from_millis(millis), &mut keeping)
            .await
            .unwrap_err();
        assert_eq!(read(&path).unwrap().unwrap().objects, objects);
    }
}

fn no_owners() -> EndpointOwners {
    EndpointOwners::new(RootNamespaces::default(), watch::channel(None).1)
}
