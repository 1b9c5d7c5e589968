//! Saves what the agent knows about exports beyond its objects and its view, in
//! `export-settings.json` of the data directory. It is one file, because a replica of release 0.5
//! rejects a stored state with more files.

use std::collections::BTreeMap;

use agent_exports::SavedSettings;
use agent_translate::failover::LastPods;
use agent_view::Learned;
use federation_client::last_known_good::MAX_FILE;
use federation_kit::state_file::{Format, StateFile};
use federation_model::{ClusterId, Link};
use serde::{Deserialize, Serialize};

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

pub(crate) fn file(data: &DataDir) -> StateFile<SavedExports> {
    StateFile::new(data.file(FILE), MAX_FILE, Format::json_object())
}
