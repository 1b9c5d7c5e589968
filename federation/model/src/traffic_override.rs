//! Drains that an operator writes into one cluster, for the time without federation servers.

use serde::{Deserialize, Serialize};

use crate::drain::{Drain, DrainScope, Traffic};
use crate::ids::{ClusterId, UnixMillis};

/// Replaces the drain of one scope, for the clients and the name server of one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficOverride {
    /// The cluster that receives the traffic.
    pub cluster: ClusterId,
    pub scope: DrainScope,
    /// [`Traffic::ALL`] ends the drain.
    pub traffic: Traffic,
    /// Whether the exports get no traffic even if no other exporter remains.
    pub is_fence: bool,
    /// When the catalog applies again.
    pub expires: Option<UnixMillis>,
}

impl TrafficOverride {
    pub fn is_active(&self, now: UnixMillis) -> bool {
        self.expires.is_none_or(|at| now < at)
    }

    /// The equivalent drain.
    pub fn drain(&self) -> Drain {
        let mut drain = Drain::constant(self.traffic);
        drain.options.is_last_resort = !self.is_fence;

        drain
    }
}
