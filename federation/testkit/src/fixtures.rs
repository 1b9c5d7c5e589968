//! What the previous release sends. `docs/internals/protocols.md` describes the files, and
//! `make fixtures` records them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Has one directory for each release.
const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../api/fixtures");

/// A fixture, as one release has written it.
#[derive(Debug)]
pub struct Recording {
    pub path: PathBuf,
    pub bytes: Vec<u8>,
}

impl Recording {
    /// # Panics
    /// If the fixture is binary.
    pub fn text(&self) -> &str {
        str::from_utf8(&self.bytes).expect("the fixture is text")
    }
}

/// Returns the recordings of a format. A format that is newer than all releases has none.
///
/// If `ISTHMUS_RECORD` names a directory, the result of `write` is saved there, and is the only
/// recording.
///
/// # Panics
/// If a file cannot be read or written.
pub fn load_if_released(name: &str, write: impl FnOnce() -> Vec<u8>) -> Vec<Recording> {
    let Some(directory) = std::env::var_os("ISTHMUS_RECORD") else {
        return read_all(name);
    };

    let path = Path::new(&directory).join(name);
    let bytes = write();
    fs::write(&path, &bytes).expect("the directory is writable");
    vec![Recording { path, bytes }]
}

/// Calls [`load_if_released`] for a format that must have a recording.
///
/// # Panics
/// If no release has the fixture.
#[track_caller]
pub fn load(name: &str, write: impl FnOnce() -> Vec<u8>) -> Vec<Recording> {
    let recordings = load_if_released(name, write);
    assert!(!recordings.is_empty(), "no release has the fixture {name}");
    recordings
}

/// Returns the recordings of a fixture that another test writes.
///
/// # Panics
/// If no release has the fixture.
#[track_caller]
pub fn read(name: &str) -> Vec<Recording> {
    let recordings = read_all(name);
    assert!(!recordings.is_empty(), "no release has the fixture {name}");
    recordings
}

fn read_all(name: &str) -> Vec<Recording> {
    let mut recordings = Vec::new();
    for release in fs::read_dir(RELEASES).expect("the fixtures are checked in") {
        let path = release.expect("the entry is readable").path().join(name);
        if path.exists() {
            let bytes = fs::read(&path).expect("the fixture is readable");
            recordings.push(Recording { path, bytes });
        }
    }

    recordings.sort_by(|one, other| one.path.cmp(&other.path));
    recordings
}

/// Compares what the current code has written with each recording.
///
/// # Panics
/// If they differ.
#[track_caller]
pub fn assert_unchanged(name: &str, written: impl AsRef<[u8]>) {
    let written = written.as_ref();
    for recording in load(name, || written.to_vec()) {
        assert_eq!(
            written.escape_ascii().to_string(),
            recording.bytes.escape_ascii().to_string(),
            "the current code differs from {}",
            recording.path.display()
        );
    }
}

/// Compares a list that can grow with each recording.
///
/// # Panics
/// If `lines` lacks a recorded line.
#[track_caller]
pub fn assert_lines_remain(name: &str, lines: &BTreeSet<String>) {
    let write = || {
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        text.into_bytes()
    };

    for recording in load(name, write) {
        let recorded = recording.text().lines();
        let missing: Vec<_> = recorded.filter(|line| !lines.contains(*line)).collect();
        assert!(
            missing.is_empty(),
            "removed or changed since {}: {missing:#?}",
            recording.path.display()
        );
    }
}
