//! Lets a server wait for its backup, so that it never starts with an empty catalog.

use std::path::Path;
use std::time::Duration;

use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure};
use federation_model::backup::RESTORE_FILE;

/// The file that a server writes at its first start.
const IDENTITY_FILE: &str = "isthmus-server";

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Waits until `data_dir` has a backup, or the data of an earlier start.
pub(super) async fn wait_for_data(data_dir: &Path, drain: &DrainWatcher) -> Result<(), Failure> {
    let has_data = || {
        [RESTORE_FILE, IDENTITY_FILE]
            .iter()
            .any(|name| data_dir.join(name).exists())
    };
    if !has_data() {
        tracing::warn!(data_dir = %data_dir.display(), "the data directory is empty; waiting for isthmus recover");
    }

    while !has_data() {
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            () = drain.wait() => return Err(Failure::new(Exit::Unavailable, "stopped before a backup was restored")),
        }
    }
    Ok(())
}
