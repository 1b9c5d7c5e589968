//! Saves the last valid settings of the ServiceExports, in `export-settings.json` of the data
//! directory.

use std::io::ErrorKind;
use std::sync::Arc;

use agent_exports::SavedSettings;
use federation_client::last_known_good::MAX_FILE;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_kit::files;
use tokio::sync::watch;

use super::DataDir;

pub(crate) const FILE: &str = "export-settings.json";

/// Empty if there are none that can be read. Blocking.
pub fn load(data: &DataDir) -> SavedSettings {
    let loaded = match files::read_bounded(&data.file(FILE), MAX_FILE) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| error.to_string()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(SavedSettings::default()),
        Err(error) => Err(chain(&error).to_string()),
    };

    loaded.unwrap_or_else(|error| {
        tracing::error!(error, "cannot load the last valid settings of exports");
        SavedSettings::default()
    })
}

/// Writes every change to disk until the drain, then the last one.
pub async fn save_changes(
    data: Arc<DataDir>,
    changes: watch::Receiver<Option<SavedSettings>>,
    drain: DrainWatcher,
) {
    super::changes::save(data.file(FILE), "settings of exports", changes, drain).await;
}
