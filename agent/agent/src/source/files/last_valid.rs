//! Copies of the last valid version of each file. After a restart they replace files that have an
//! error.

use std::ffi::OsStr;
use std::fs;
use std::path::PathBuf;

use federation_kit::exit::chain;
use federation_kit::files::{read_bounded, write_atomic};

use agent_manifests::limits::MAX_FILE_BYTES;

/// The directory with the copies, which have the names of the files. `None` keeps no copies.
#[derive(Debug)]
pub(super) struct LastValid(Option<PathBuf>);

impl LastValid {
    pub(super) fn new(directory: Option<PathBuf>) -> Self {
        Self(directory)
    }

    /// Keeps a valid version. A failure is logged, because only a restart with an invalid file
    /// needs the copy.
    pub(super) fn save(&self, name: &OsStr, bytes: &[u8]) {
        let Some(directory) = &self.0 else { return };
        if self.load(name).is_some_and(|present| present == bytes) {
            return;
        }

        // If this fails, so does the write, with the reason.
        let _ = fs::create_dir_all(directory);
        if let Err(error) = write_atomic(&directory.join(name), bytes, 0o600) {
            tracing::warn!(file = %name.display(), error = %chain(&error), "cannot keep a copy of this file");
        }
    }

    /// The copy of a file.
    pub(super) fn load(&self, name: &OsStr) -> Option<Vec<u8>> {
        read_bounded(&self.0.as_ref()?.join(name), MAX_FILE_BYTES).ok()
    }

    /// Deletes the copies of all other files.
    pub(super) fn keep_only(&self, keep: impl Fn(&OsStr) -> bool) {
        let entries = self
            .0
            .iter()
            .filter_map(|directory| fs::read_dir(directory).ok())
            .flatten()
            .flatten();

        for entry in entries.filter(|entry| !keep(&entry.file_name())) {
            // A remaining copy is harmless: it is used only if a file with its name appears.
            let _ = fs::remove_file(entry.path());
        }
    }
}
