//! Endpoints of an export. Only headless services and flat networks publish them.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::ids::{PortName, Zone};

/// Maximum number of endpoints of one export.
pub const MAX_ENDPOINTS: usize = 10_000;

/// One endpoint of an export.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Endpoint {
    /// Its IP address.
    pub address: IpAddr,
    /// The hostname of a pod of a headless service; a DNS label.
    pub hostname: Option<PortName>,
    /// The zone in which it runs.
    pub zone: Option<Zone>,
    /// Whether it accepts traffic.
    pub ready: bool,
}
