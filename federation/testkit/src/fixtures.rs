//! What the previous release sends. `docs/internals/protocols.md` describes the files and how to
//! record them.

use std::fs;
use std::path::Path;

/// The directory of the previous release, from that of any crate.
const DIRECTORY: &str = "../../federation/api/fixtures/ba4e20ca";

/// Reads a fixture. If `ISTHMUS_RECORD` names a directory, it records the result of `write` there
/// instead.
///
/// # Panics
/// If the file cannot be read or written.
pub fn load(name: &str, write: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
    if let Some(directory) = std::env::var_os("ISTHMUS_RECORD") {
        let bytes = write();
        fs::write(Path::new(&directory).join(name), &bytes).expect("the directory is writable");
        return bytes;
    }

    fs::read(
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join(DIRECTORY)
            .join(name),
    )
    .expect("the fixture is checked in")
}

/// Compares what this release has written with a fixture.
///
/// # Panics
/// If they differ.
#[track_caller]
pub fn assert_unchanged(name: &str, written: impl AsRef<[u8]>) {
    let written = written.as_ref();
    let recorded = load(name, || written.to_vec());
    assert_eq!(
        written.escape_ascii().to_string(),
        recorded.escape_ascii().to_string(),
        "{name} differs from the previous release"
    );
}
