//! What is read before events arrive: the marks here receive only the events that a test sends.

use notify::event::{
    AccessKind, AccessMode, CreateKind, DataChange, Event, EventKind, ModifyKind, RemoveKind,
};
use tempfile::TempDir;
use tokio::sync::Notify;

use super::*;

const ONE: &str = "apiVersion: v1\nkind: Namespace\nmetadata: {name: one}\n";
const TWO: &str = "---\napiVersion: v1\nkind: Namespace\nmetadata: {name: two}\n";

struct Fixture {
    directory: TempDir,
    marks: Arc<Marks>,
    reader: Reader,
}

impl Fixture {
    /// Has read one file with both namespaces.
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("a.yaml"), format!("{ONE}{TWO}")).unwrap();

        let path = directory.path().to_owned();
        let unused = Arc::new(Marks::new(path.clone()));
        let watcher = Watcher::new(&path, unused, Arc::new(Notify::new()));
        let marks = Arc::new(Marks::new(path.clone()));

        let mut fixture = Self {
            directory,
            marks: Arc::clone(&marks),
            reader: Reader::new(path, marks, watcher, LastValid::new(None)),
        };
        assert_eq!(fixture.names(), ["one", "two"]);

        fixture
    }

    fn names(&mut self) -> Vec<String> {
        self.reader
            .scan()
            .state
            .objects
            .namespaces
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn send(&self, name: &str, kind: EventKind) -> bool {
        self.marks.note(&Event::new(kind).add_path(self.path(name)))
    }
}

const WRITTEN: EventKind = EventKind::Modify(ModifyKind::Data(DataChange::Any));
const CLOSED: EventKind = EventKind::Access(AccessKind::Close(AccessMode::Write));

#[test]
fn file_that_is_written_during_a_scan_is_read_by_the_next_one() {
    let mut fixture = Fixture::new();
    let listed = names(fixture.directory.path()).unwrap();
    fs::write(fixture.path("b.yaml"), ONE.replace("one", "late")).unwrap();
    fixture.send("b.yaml", CLOSED);
    fixture.reader.drop_missing(&listed);
    assert_eq!(fixture.names(), ["late", "one", "two"]);
}

#[test]
fn change_is_read_once_the_file_is_closed() {
    let mut fixture = Fixture::new();
    for text in ["", ONE] {
        fs::write(fixture.path("a.yaml"), text).unwrap();
        assert_eq!(fixture.names(), ["one", "two"], "no event yet: {text:?}");
    }

    assert!(!fixture.send("a.yaml", WRITTEN), "nothing to read yet");
    assert_eq!(fixture.names(), ["one", "two"]);
    assert!(fixture.send("a.yaml", CLOSED));
    assert_eq!(fixture.names(), ["one"]);

    // The event is used up and does not cover the next change.
    fs::write(fixture.path("a.yaml"), "").unwrap();
    assert_eq!(fixture.names(), ["one"]);
}

#[test]
fn new_file_is_read_once_it_is_closed() {
    let mut fixture = Fixture::new();
    fs::write(fixture.path("b.yaml"), ONE.replace("one", "three")).unwrap();
    assert_eq!(fixture.names(), ["one", "two"]);
    assert!(!fixture.send("b.yaml", EventKind::Create(CreateKind::File)));
    assert!(fixture.send("b.yaml", CLOSED));
    assert_eq!(fixture.names(), ["one", "three", "two"]);
}

#[test]
fn only_a_deleted_file_is_dropped_at_once() {
    let mut fixture = Fixture::new();
    fs::rename(fixture.path("a.yaml"), fixture.path("a.yaml~")).unwrap();
    assert_eq!(fixture.names(), ["one", "two"], "no event yet");
    assert!(fixture.reader.scan().next_scan_in <= RENAMED_AWAY);
    assert!(fixture.send("a.yaml", EventKind::Remove(RemoveKind::File)));
    assert!(fixture.names().is_empty());
}

#[test]
fn unreadable_file_is_read_again_at_the_next_event() {
    let mut fixture = Fixture::new();
    fs::remove_file(fixture.path("a.yaml")).unwrap();
    std::os::unix::fs::symlink(fixture.path("target"), fixture.path("a.yaml")).unwrap();

    let state = fixture.reader.scan().state;
    assert_eq!(
        (state.objects.namespaces.len(), state.problems.len()),
        (2, 1)
    );

    fs::write(fixture.path("target"), ONE).unwrap();
    assert_eq!(
        fixture.names(),
        ["one"],
        "a link to another file than before"
    );

    fs::rename(fixture.path("target"), fixture.path("aside")).unwrap();
    assert_eq!(fixture.reader.scan().state.problems.len(), 1);

    fs::rename(fixture.path("aside"), fixture.path("target")).unwrap();
    assert!(
        fixture.reader.scan().state.ok(),
        "the same file as before it was away"
    );
}
