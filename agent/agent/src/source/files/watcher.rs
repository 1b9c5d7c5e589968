//! The inotify watches: one of the directory, and one of its parent, which reports that the
//! directory was replaced.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use notify::{Config, RecommendedWatcher, RecursiveMode, Watcher as _};
use tokio::sync::Notify;

use super::marks::Marks;

/// Keeps the watches in place. Without inotify the directory is only polled.
#[derive(Debug)]
pub(super) struct Watcher {
    inner: Result<RecommendedWatcher, notify::Error>,
    directory: PathBuf,
    /// Device and inode of the watched directory. A new directory of the same name needs a new
    /// watch.
    watched: Option<(u64, u64)>,
    parent_watched: bool,
}

impl Watcher {
    /// Records events in `marks` and notifies `wake` when the directory should be scanned.
    pub(super) fn new(directory: &Path, marks: Arc<Marks>, wake: Arc<Notify>) -> Self {
        let handler = move |event: notify::Result<notify::Event>| {
            // After an error events may be missing.
            if event.map_or(true, |event| marks.note(&event)) {
                wake.notify_one();
            }
        };

        let inner = RecommendedWatcher::new(handler, Config::default().with_follow_symlinks(true));
        Self {
            inner,
            directory: directory.to_owned(),
            watched: None,
            parent_watched: false,
        }
    }

    /// Watches the directory that has this name now. Must be called before each scan, so that no
    /// change is missed. Returns whether it is a new directory. An error is the reason why changes
    /// are only found by polling.
    pub(super) fn renew(&mut self) -> Result<bool, String> {
        let inner = self.inner.as_mut().map_err(|error| error.to_string())?;
        if !self.parent_watched
            && let Some(parent) = self.directory.parent()
        {
            inner
                .watch(parent, RecursiveMode::NonRecursive)
                .map_err(|error| error.to_string())?;
            self.parent_watched = true;
        }

        let present = self
            .directory
            .metadata()
            .ok()
            .map(|found| (found.dev(), found.ino()));
        if present == self.watched {
            return Ok(false);
        }

        if self.watched.take().is_some() {
            // Usually the kernel has removed the watch with the directory.
            let _ = inner.unwatch(&self.directory);
        }

        if present.is_some() {
            inner
                .watch(&self.directory, RecursiveMode::NonRecursive)
                .map_err(|error| error.to_string())?;
            self.watched = present;
        }

        Ok(present.is_some())
    }
}
