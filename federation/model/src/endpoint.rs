//! The addresses of a headless export, for DNS.

use std::net::IpAddr;
use std::num::NonZeroU16;

use serde::{Deserialize, Serialize};

use crate::export::Protocol;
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
    /// The ports of the Service that have another number at this endpoint. Since
    /// [`TARGET_PORTS_COMMAND_SET`](crate::command::TARGET_PORTS_COMMAND_SET).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub target_ports: Vec<TargetPort>,
}

/// A port of a Service, and its number at one endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TargetPort {
    pub protocol: Protocol,
    /// The number in the Service.
    pub port: NonZeroU16,
    /// The number at the endpoint.
    pub target: NonZeroU16,
}
