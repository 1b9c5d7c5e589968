//! The file `egress-ports.json` in the agent's data directory.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use agent_data_plane::ServicePortId;
use serde::{Deserialize, Serialize};

/// The current version of the format.
const VERSION: u32 = 1;

/// The content of the file: `{"version": 1, "ports": {"demo/echo:80": 16004}}`. A newer version is
/// rejected, because a partial reading could move ports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Raw")]
pub struct SavedPorts {
    version: u32,
    ports: BTreeMap<ServicePortId, NonZeroU16>,
}

/// Why the file cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSavedPorts {
    /// A newer agent wrote it.
    #[error("unsupported version {0}; this agent supports version {VERSION}")]
    Version(u32),
}

#[derive(Deserialize)]
struct Raw {
    version: u32,
    ports: BTreeMap<ServicePortId, NonZeroU16>,
}

impl TryFrom<Raw> for SavedPorts {
    type Error = InvalidSavedPorts;
    fn try_from(raw: Raw) -> Result<Self, InvalidSavedPorts> {
        match raw.version {
            VERSION => Ok(Self {
                version: VERSION,
                ports: raw.ports,
            }),
            other => Err(InvalidSavedPorts::Version(other)),
        }
    }
}

impl SavedPorts {
    pub(super) fn new(ports: &BTreeMap<ServicePortId, NonZeroU16>) -> Self {
        Self {
            version: VERSION,
            ports: ports.clone(),
        }
    }

    pub(super) fn into_ports(self) -> BTreeMap<ServicePortId, NonZeroU16> {
        self.ports
    }
}
