//! Saves each change of a value in the data directory.

use std::path::PathBuf;

use federation_kit::drain::DrainWatcher;
use serde::Serialize;
use tokio::sync::watch;

use super::data_dir::save_json;

/// Writes every change as JSON until the drain, then the last one. `content` is for logs.
pub(super) async fn save<T: Clone + Serialize + Send + Sync + 'static>(
    path: PathBuf,
    content: &'static str,
    mut changes: watch::Receiver<Option<T>>,
    drain: DrainWatcher,
) {
    loop {
        let draining = tokio::select! {
            changed = changes.changed() => changed.is_err(),
            () = drain.wait() => true,
        };

        // Cloned, because a borrow during the write would block the planner.
        let value = if changes.has_changed().unwrap_or(true) || !draining {
            changes.borrow_and_update().clone()
        } else {
            None
        };

        if let Some(value) = value {
            save_json(path.clone(), value, content).await;
        }

        if draining {
            return;
        }
    }
}
