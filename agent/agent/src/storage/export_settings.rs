//! Saves what the agent knows about exports beyond its objects and its view, in
//! `export-settings.json` of the data directory. It is one file, because a replica of release 0.4
//! rejects a stored state with more files.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;

use agent_exports::SavedSettings;
use agent_translate::failover::LastPods;
use agent_view::Learned;
use federation_client::last_known_good::MAX_FILE;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_kit::files;
use federation_model::{ClusterId, Link};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::DataDir;

pub(crate) const FILE: &str = "export-settings.json";

/// The content of the file.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SavedExports {
    #[serde(flatten)]
    pub settings: SavedSettings,
    #[serde(default)]
    pub learned: Learned,
    /// They rank the exporters until the gateways report again, and have the ramp-ups.
    #[serde(default)]
    pub links: BTreeMap<ClusterId, Link>,
    /// Policies select them by labels that their Service may lack.
    #[serde(default)]
    pub last_pods: LastPods,
}

/// Empty if there are none that can be read. Blocking.
pub fn load(data: &DataDir) -> SavedExports {
    let loaded = match files::read_bounded(&data.file(FILE), MAX_FILE) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| error.to_string()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(SavedExports::default()),
        Err(error) => Err(chain(&error).to_string()),
    };

    loaded.unwrap_or_else(|error| {
        tracing::error!(error, "cannot load the last valid settings of exports");
        SavedExports::default()
    })
}

/// Writes every change to disk until the drain, then the last one.
pub async fn save_changes(
    data: Arc<DataDir>,
    changes: watch::Receiver<Option<SavedExports>>,
    drain: DrainWatcher,
) {
    super::changes::save(data.file(FILE), "settings of exports", changes, drain).await;
}
