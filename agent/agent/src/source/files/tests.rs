//! The source on a real directory with real inotify. Every wait is for a state, never for a time.

mod invalid;
mod replaced;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use federation_kit::drain::{self, DrainTrigger};
use tempfile::TempDir;
use tokio::task::JoinHandle;

use super::*;

/// Timeout of a failing test.
const HANG: Duration = Duration::from_secs(30);

/// A running source with its own directory.
pub(super) struct Lab {
    root: TempDir,
    states: watch::Receiver<Arc<SourceState>>,
    _drain: DrainTrigger,
    running: JoinHandle<()>,
}

impl Lab {
    /// Starts with these files.
    pub(super) fn new(files: &[(&str, &str)]) -> Self {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("objects");
        fs::create_dir(&directory).unwrap();
        for (name, text) in files {
            fs::write(directory.join(name), text).unwrap();
        }

        let copies = Some(root.path().join("copies"));
        let (source, states) = FilesSource::open(&directory, copies).unwrap();
        let (trigger, watcher) = drain::channel();

        Self {
            root,
            states,
            _drain: trigger,
            running: tokio::spawn(source.run(watcher)),
        }
    }

    /// Starts the source again with these contents of `a.yaml`.
    pub(super) fn restart(&mut self, text: &str) {
        self.running.abort();
        self.write("a.yaml", text);
        let copies = Some(self.root.path().join("copies"));
        let (source, states) = FilesSource::open(&self.directory(), copies).unwrap();
        let (trigger, watcher) = drain::channel();
        self.states = states;
        self._drain = trigger;
        self.running = tokio::spawn(source.run(watcher));
    }

    pub(super) fn directory(&self) -> PathBuf {
        self.root.path().join("objects")
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory().join(name)
    }

    pub(super) fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        fs::write(self.path(name), text).unwrap();
    }

    /// Waits for a state and returns it.
    pub(super) async fn until(
        &mut self,
        what: &str,
        is: impl Fn(&SourceState) -> bool,
    ) -> Arc<SourceState> {
        let waited = tokio::time::timeout(HANG, self.states.wait_for(|state| is(state))).await;
        let found = waited.ok().map(|state| Arc::clone(&state.unwrap()));
        found.unwrap_or_else(|| panic!("never: {what}; {:#?}", *self.states.borrow()))
    }

    /// Waits until exactly these services exist.
    pub(super) async fn services(&mut self, names: &[&str]) -> Arc<SourceState> {
        self.until(&format!("services {names:?}"), |state| {
            state.loaded && service_names(state) == names
        })
        .await
    }

    /// Collects the services of all states until there is one named `last`.
    pub(super) fn history(&self) -> JoinHandle<Vec<Vec<String>>> {
        let mut states = self.states.clone();
        tokio::spawn(async move {
            let mut seen = Vec::new();
            loop {
                let names = service_names(&states.borrow_and_update());
                let last = names.iter().any(|name| name == "last");
                seen.push(names);
                if last || states.changed().await.is_err() {
                    return seen;
                }
            }
        })
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        self.running.abort();
    }
}

pub(super) fn service_names(state: &SourceState) -> Vec<String> {
    state
        .objects
        .services
        .keys()
        .map(|id| id.name.to_string())
        .collect()
}

pub(super) fn service(name: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Service\nmetadata: {{name: {name}, namespace: demo}}\nspec: {{ports: [{{port: 80}}]}}\n"
    )
}

fn rename_into(lab: &Lab, from: &Path, name: &str) {
    fs::rename(from, lab.path(name)).unwrap();
}

#[tokio::test]
async fn added_changed_and_deleted_files_are_followed() {
    let mut lab = Lab::new(&[
        ("a.yaml", &service("a")),
        ("ignored.txt", &service("no")),
        (".hidden.yaml", "{"),
    ]);
    assert!(lab.services(&["a"]).await.ok());

    lab.write("b.yml", service("b"));
    lab.services(&["a", "b"]).await;
    lab.write("b.yml", format!("{}---\n{}", service("b"), service("c")));
    lab.services(&["a", "b", "c"]).await;
    fs::remove_file(lab.path("a.yaml")).unwrap();
    lab.services(&["b", "c"]).await;

    lab.write(
        "d.json",
        r#"{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "demo"}}"#,
    );

    lab.until("the namespace", |state| state.objects.namespaces.len() == 1)
        .await;
    fs::create_dir(lab.path("directory.yaml")).unwrap();
    lab.write("e.yaml", service("e"));
    assert!(
        lab.services(&["b", "c", "e"]).await.ok(),
        "a directory with such a name is ignored"
    );
}

#[tokio::test]
async fn files_in_subdirectories_are_reported() {
    let mut lab = Lab::new(&[("A.YAML", &service("a"))]);
    lab.services(&["a"]).await;
    fs::create_dir(lab.path("more")).unwrap();
    fs::write(lab.path("more/b.yaml"), service("b")).unwrap();
    lab.write("c.yaml", service("c"));

    let state = lab
        .until("the subdirectory is reported", |state| {
            !state.problems.is_empty()
        })
        .await;

    assert!(
        state.problems[0].message.contains("subdirectory more"),
        "{:?}",
        state.problems
    );
    assert!(state.ok(), "only a warning");
}

#[tokio::test]
async fn emptied_file_has_no_objects() {
    let mut lab = Lab::new(&[("a.yaml", &service("a"))]);
    lab.services(&["a"]).await;
    lab.write("a.yaml", "");
    lab.services(&[]).await;
}

#[tokio::test]
async fn missing_directory_is_read_once_it_exists() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("later");
    let (source, mut states) = FilesSource::open(&directory, None).unwrap();
    let (_trigger, watcher) = drain::channel();
    let running = tokio::spawn(source.run(watcher));

    let state = states
        .wait_for(|state| !state.problems.is_empty())
        .await
        .unwrap()
        .clone();

    assert!(!state.loaded && !state.ok());
    assert_eq!(state.problems[0].reason, crate::source::Reason::Unreadable);

    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("a.yaml"), service("a")).unwrap();
    states
        .wait_for(|state| service_names(state) == ["a"] && state.ok())
        .await
        .unwrap();
    running.abort();
}

#[tokio::test]
async fn source_stops_at_drain() {
    let root = tempfile::tempdir().unwrap();
    let (source, _states) = FilesSource::open(root.path(), None).unwrap();
    let (trigger, watcher) = drain::channel();
    let running = tokio::spawn(source.run(watcher));
    assert_eq!(trigger.drain(HANG).await, drain::Drained::Complete);
    running.await.unwrap();
}
