//! Events of a history, in the order in which the recorder saw them.

use std::fmt;

use federation_model::export::ExportScope;
use federation_model::{ClusterId, Revision, ServiceId, Vip};
use serde::{Deserialize, Serialize};

/// The export of one service by one cluster. Only that cluster writes it, one write after the
/// other.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Slot {
    pub service: ServiceId,
    /// The exporting cluster.
    pub cluster: ClusterId,
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.service, self.cluster)
    }
}

/// Identifies a write. Each written value contains its id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WriteId(pub u64);

impl fmt::Display for WriteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "write {}", self.0)
    }
}

/// What a write does to its slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "wish")]
pub enum WriteKind {
    /// Exports a value.
    Put {
        /// The clusters that may see it, besides the exporter.
        scope: ExportScope,
    },
    /// Withdraws the export.
    Remove,
}

impl WriteKind {
    /// Whether `viewer` can see the slot of `owner` after this write.
    pub fn shows(&self, owner: &ClusterId, viewer: &Viewer) -> bool {
        match (self, viewer) {
            (Self::Remove, _) => false,
            (Self::Put { .. }, Viewer::Operator) => true,
            (Self::Put { scope }, Viewer::Cluster(cluster)) => scope.includes(owner, cluster),
        }
    }
}

/// The identity of a watcher.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Viewer {
    /// A cluster. It sees exports with a matching scope.
    Cluster(ClusterId),
    /// An operator. It sees everything.
    Operator,
}

/// Identifies a watcher. It keeps its position when it connects to another server.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WatcherName(pub String);

impl fmt::Display for WatcherName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "watcher {}", self.0)
    }
}

/// Identifies a watched item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WatchedKey {
    Export(Slot),
    /// The VIP of a service.
    Vip(ServiceId),
}

/// An item received by a watcher.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WatchedItem {
    Export {
        slot: Slot,
        /// The write in its value; absent if it contains none.
        write: Option<WriteId>,
    },
    /// The VIP of a service.
    Vip {
        service: ServiceId,
        /// The addresses.
        vip: Vip,
    },
}

/// An event of a history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "event")]
pub enum Event {
    /// A client is about to send a write. Until it is acknowledged or refused, it may or may not
    /// happen.
    Proposed {
        /// A new id.
        write: WriteId,
        /// The slot to change.
        slot: Slot,
        /// The change.
        #[serde(flatten)]
        kind: WriteKind,
    },
    /// A client learned that its write is committed. This can repeat.
    Acknowledged {
        write: WriteId,
        /// Its revision, if the client learned it.
        revision: Option<Revision>,
    },
    /// A client learned that its write will never happen.
    Refused {
        write: WriteId,
        /// The reason given by the server.
        reason: String,
    },
    /// A watcher opened a new stream. Incomplete data of the previous one is dropped.
    Connected {
        watcher: WatcherName,
        /// Its identity.
        viewer: Viewer,
        /// The server, for messages: `server 2`.
        server: String,
    },
    /// A snapshot starts, which replaces all items of the watcher.
    SnapshotBegan { watcher: WatcherName },
    /// An item was added or changed.
    Upserted {
        watcher: WatcherName,
        #[serde(rename = "piece")]
        item: WatchedItem,
    },
    /// An item was removed.
    Removed {
        watcher: WatcherName,
        /// The key of the item.
        #[serde(rename = "name")]
        key: WatchedKey,
    },
    /// The snapshot is complete: the watcher has the catalog at this revision.
    SnapshotEnded {
        watcher: WatcherName,
        revision: Revision,
    },
    /// The watcher has the catalog at this revision.
    Progressed {
        watcher: WatcherName,
        revision: Revision,
    },
    /// All faults have ended, and the recorder waited until these watchers caught up.
    Settled { watchers: Vec<WatcherName> },
    /// A comment for readers, such as an injected fault.
    Note {
        /// The comment.
        text: String,
    },
}
