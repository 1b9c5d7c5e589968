use std::path::Path;
use std::sync::Mutex;

use federation_testkit::eventually;
use futures::FutureExt;
use futures::future::BoxFuture;

use super::*;

const LONG: Duration = Duration::from_secs(30);

/// A store in memory that can be made unreachable.
#[derive(Debug, Default)]
struct MemoryStore {
    files: Mutex<Option<IdentityFiles>>,
    unreachable: Mutex<bool>,
    saves: Mutex<usize>,
}

impl MemoryStore {
    fn call<T>(&self, result: impl FnOnce() -> T) -> Result<T, IdentityStoreError> {
        if *self.unreachable.lock().unwrap() {
            Err(IdentityStoreError::Failed("unreachable".into()))
        } else {
            Ok(result())
        }
    }

    fn files(&self) -> Option<IdentityFiles> {
        self.files.lock().unwrap().clone()
    }
}

impl IdentityFileStore for MemoryStore {
    fn load(&self) -> BoxFuture<'_, Result<Versioned, IdentityStoreError>> {
        async {
            self.call(|| Versioned {
                entries: self.files().unwrap_or_default(),
                version: None,
            })
        }
        .boxed()
    }

    fn replace<'a>(
        &'a self,
        _: &'a Versioned,
        files: &'a IdentityFiles,
    ) -> BoxFuture<'a, Result<(), IdentityStoreError>> {
        async {
            self.call(|| {
                *self.files.lock().unwrap() = Some(files.clone());
                *self.saves.lock().unwrap() += 1;
            })
        }
        .boxed()
    }
}

fn data(path: &Path) -> Arc<DataDir> {
    Arc::new(DataDir::open(path, &"lab".parse().unwrap(), &"east".parse().unwrap()).unwrap())
}

fn mirror(data: &Arc<DataDir>, store: &Arc<MemoryStore>, stored: StoredIdentity) -> IdentityMirror {
    IdentityMirror::new(Arc::clone(data), store.clone(), stored).unwrap()
}

#[tokio::test]
async fn mirror_copies_changes_and_skips_unchanged_files() {
    let root = tempfile::tempdir().unwrap();
    let data = data(root.path());
    let store = Arc::new(MemoryStore::default());
    let mirror = mirror(&data, &store, StoredIdentity::Known(None));
    mirror.sync().await.unwrap();
    assert_eq!(store.files().unwrap(), data.identity_files().unwrap());
    mirror.sync().await.unwrap();
    assert_eq!(*store.saves.lock().unwrap(), 1);

    let (trigger, drain) = federation_kit::drain::channel();
    let task = tokio::spawn(mirror.run(None, drain));
    std::fs::write(data.file("membership.json"), "{}").unwrap();
    data.identity_changed();
    let is_mirrored = async || {
        store
            .files()
            .is_some_and(|files| files.contains_key("membership.json"))
    };
    eventually(LONG, is_mirrored).await.unwrap();
    trigger.drain(LONG).await;
    task.await.unwrap().unwrap();
}

#[tokio::test]
async fn mirror_reports_unreachable_store_and_retries() {
    let root = tempfile::tempdir().unwrap();
    let data = data(root.path());
    let store = Arc::new(MemoryStore::default());
    *store.unreachable.lock().unwrap() = true;

    let mirror = mirror(&data, &store, StoredIdentity::Unknown);
    let mut problem = mirror.problem();
    let (trigger, drain) = federation_kit::drain::channel();
    let task = tokio::spawn(mirror.run(None, drain));
    let reported = problem.wait_for(Option::is_some).await.unwrap().clone();
    assert_eq!(
        reported.unwrap(),
        "cannot access the copy of the identity files: unreachable"
    );

    *store.unreachable.lock().unwrap() = false;
    problem.wait_for(Option::is_none).await.unwrap();
    assert_eq!(store.files().unwrap(), data.identity_files().unwrap());

    trigger.drain(LONG).await;
    task.await.unwrap().unwrap();
}

#[tokio::test]
async fn mirror_never_overwrites_files_of_another_installation() {
    let own = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let store = Arc::new(MemoryStore::default());
    *store.files.lock().unwrap() = Some(data(other.path()).identity_files().unwrap());

    let before = store.files();
    let mirror = mirror(&data(own.path()), &store, StoredIdentity::Unknown);
    assert!(matches!(
        mirror.sync().await,
        Err(MirrorError::OtherInstallation)
    ));
    assert_eq!(store.files(), before);

    let (_trigger, drain) = federation_kit::drain::channel();
    let result = mirror.run(None, drain).await;
    assert!(
        matches!(result, Err(MirrorError::OtherInstallation)),
        "the process ends and restores the copy"
    );
}

#[tokio::test]
async fn replicas_converge_and_the_first_writer_of_a_file_wins() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let a = data(a.path());
    let store = Arc::new(MemoryStore::default());
    std::fs::write(a.file("join.key"), "key").unwrap();
    let of_a = mirror(&a, &store, StoredIdentity::Known(None));
    of_a.sync().await.unwrap();
    let clusterset = "lab".parse().unwrap();
    let cluster = "east".parse().unwrap();
    let b = Arc::new(
        DataDir::open_with(b.path(), &clusterset, &cluster, store.files().as_ref()).unwrap(),
    );
    let of_b = mirror(&b, &store, StoredIdentity::Known(store.files()));
    let restores = b.identity_restores();

    std::fs::remove_file(a.file("join.key")).unwrap();
    std::fs::write(a.file("ca-next.key"), "a").unwrap();
    std::fs::write(b.file("ca-next.key"), "b").unwrap();
    std::fs::write(b.file("membership.json"), "b").unwrap();
    for mirror in [&of_a, &of_b, &of_a] {
        mirror.sync().await.unwrap();
    }
    let files = store.files().unwrap();
    assert_eq!(
        files.keys().collect::<Vec<_>>(),
        ["agent.json", "ca-next.key", "membership.json"]
    );
    assert_eq!(*files["ca-next.key"], b"a");
    assert!(
        [&a, &b]
            .iter()
            .all(|data| data.identity_files().unwrap() == files)
    );
    assert!(restores.has_changed().unwrap());

    *store.files.lock().unwrap() = None;
    of_b.sync().await.unwrap();
    assert_eq!(
        store.files().unwrap(),
        files,
        "a deleted copy is written again"
    );
}
