//! Status of the publish stream and of each published item.

use std::collections::BTreeMap;

use federation_model::{Generation, Revision, ServiceId};

/// Status of the publish stream. The states of items are kept when the connection is lost.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PublishStatus {
    /// Address of the connected server.
    pub server: Option<String>,
    /// Why no server is connected.
    pub problem: Option<String>,
    /// Whether that is because another agent publishes for the cluster.
    pub is_displaced: bool,
    /// State of the registration.
    pub registration: ItemState,
    /// State of the trust bundle; absent if none is published.
    pub bundle: Option<ItemState>,
    /// State of each export. A withdrawn export is listed until the withdrawal is committed.
    pub exports: BTreeMap<ServiceId, ItemState>,
    /// Revision at which the servers last had exactly the published exports.
    pub synced: Option<Revision>,
}

/// State of a published item.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum ItemState {
    /// Not sent yet, or no response yet.
    #[default]
    Pending,
    /// Stored on a majority of the servers.
    Committed {
        /// Generation of the item; zero for items without one.
        generation: Generation,
        /// Revision that contains the item.
        revision: Revision,
    },
    /// Rejected by the servers. The client retries after a delay.
    Refused {
        /// Generation of the item; zero for items without one.
        generation: Generation,
        /// Reason code, see `Rejection::reason`.
        reason: String,
        /// Human-readable message.
        message: String,
    },
}
