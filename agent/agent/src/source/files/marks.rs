//! The last inotify event of each file, so that no file is read while it is being written or
//! replaced.
//!
//! Writers truncate a file before they fill it. In between it is often valid YAML without half of
//! its documents, and reading it would withdraw services. So a changed file is read after the event
//! that its writer closed it or renamed it into place. Events arrive late and can be lost: without
//! one, a file is read once it has not changed for a while.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use notify::event::{AccessKind, AccessMode, EventKind, ModifyKind, RenameMode};

/// The marks of one directory. Written by the thread that receives events, read by the reader.
#[derive(Debug)]
pub(super) struct Marks {
    directory: PathBuf,
    by_name: Mutex<BTreeMap<OsString, Mark>>,
}

/// The last event of a file. A file that was renamed away has no mark: it may be deleted or about
/// to be replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mark {
    /// A writer has it open.
    Writing,
    /// It was closed after writing, or renamed into place, and has not been read since.
    Complete,
    /// It was deleted.
    Removed,
}

impl Marks {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            by_name: Mutex::default(),
        }
    }

    pub(super) fn get(&self, name: &OsStr) -> Option<Mark> {
        self.lock().get(name).copied()
    }

    /// Removes the mark [`Mark::Complete`]; returns whether there was one. Called before reading,
    /// so that a write that completes meanwhile leaves a new mark.
    pub(super) fn take_complete(&self, name: &OsStr) -> bool {
        let mut by_name = self.lock();
        let complete = by_name.get(name) == Some(&Mark::Complete);
        if complete {
            by_name.remove(name);
        }
        complete
    }

    /// Restores a mark that was taken, unless there is a newer event.
    pub(super) fn put_back(&self, name: &OsStr) {
        self.lock().entry(name.to_owned()).or_insert(Mark::Complete);
    }

    /// Drops the marks of all other files, which bounds the memory.
    pub(super) fn keep_only(&self, keep: impl Fn(&OsStr) -> bool) {
        self.lock().retain(|name, _| keep(name));
    }

    /// Records an event. Returns whether the directory should be scanned now.
    pub(super) fn note(&self, event: &notify::Event) -> bool {
        if event.need_rescan() {
            return true;
        }

        // No short circuit: every path must be recorded.
        let mut wake = false;
        for path in &event.paths {
            wake |= self.note_path(event.kind, path);
        }

        wake
    }

    fn note_path(&self, kind: EventKind, path: &Path) -> bool {
        if path == self.directory {
            return matches!(
                kind,
                EventKind::Create(_)
                    | EventKind::Remove(_)
                    | EventKind::Modify(ModifyKind::Name(_))
            );
        }

        if path.parent() != Some(&self.directory) {
            return false;
        }
        let Some(name) = path.file_name() else {
            return false;
        };

        let (mark, wake) = match kind {
            EventKind::Access(AccessKind::Close(AccessMode::Write)) => (Some(Mark::Complete), true),
            EventKind::Modify(ModifyKind::Name(RenameMode::To)) => (Some(Mark::Complete), true),
            EventKind::Modify(ModifyKind::Name(RenameMode::From)) => (None, true),
            EventKind::Modify(ModifyKind::Data(_) | ModifyKind::Any) => {
                (Some(Mark::Writing), false)
            }
            // A new link is complete. A new file is still to be written.
            EventKind::Create(_) if is_link(path) => (Some(Mark::Complete), true),
            EventKind::Create(_) => (Some(Mark::Writing), false),
            EventKind::Modify(ModifyKind::Metadata(_)) => return true,
            EventKind::Remove(_) => (Some(Mark::Removed), true),
            _ => return false,
        };

        match mark {
            Some(mark) => self.lock().insert(name.to_owned(), mark),
            None => self.lock().remove(name),
        };

        wake
    }

    /// A panic elsewhere cannot leave the marks inconsistent, so a poisoned lock is used.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<OsString, Mark>> {
        self.by_name.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_link(path: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    path.symlink_metadata()
        .is_ok_and(|found| found.is_symlink() || found.is_dir() || found.nlink() > 1)
}
