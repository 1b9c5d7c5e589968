//! Status of the watch stream.

use std::time::Duration;

use federation_model::cluster::LEASE_MILLIS;
use federation_model::{Revision, UnixMillis};
use tokio::time::Instant;

/// Status of the watch stream. The view may be outdated since `last_message_at`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WatchStatus {
    /// Address of the connected server.
    pub server: Option<String>,
    /// Why no server is connected.
    pub problem: Option<String>,
    /// Revision up to which the view is complete.
    pub revision: Revision,
    /// When a server last confirmed that revision; absent before the first time since the start.
    pub last_message_at: Option<Instant>,
    /// The leader's clock at that time; zero before the first time.
    pub leader_time: UnixMillis,
    /// How old `leader_time` was at that time. It grows while the servers have no quorum.
    pub catalog_age: Duration,
}

impl WatchStatus {
    /// The clusterset's time; `None` before the first message.
    pub fn now(&self) -> Option<UnixMillis> {
        let elapsed = self.catalog_age + self.last_message_at?.elapsed();
        Some(
            self.leader_time
                .plus(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)),
        )
    }

    /// Whether the catalog advanced at the last message. Each agent renews its lease every few
    /// seconds, so an older catalog has no quorum.
    pub fn has_quorum(&self) -> bool {
        self.catalog_age < Duration::from_millis(LEASE_MILLIS)
    }

    /// Whether a server is connected.
    pub fn is_connected(&self) -> bool {
        self.server.is_some()
    }
}
