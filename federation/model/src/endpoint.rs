//! The addresses of a headless export, for DNS.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::ids::{PortName, ServiceName, Zone};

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
    /// The exported service in the same namespace whose VIP leads to this endpoint, for clients in
    /// other networks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vip_service: Option<ServiceName>,
}
