//! The limits and options of the connections from a client to the endpoints of a service.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Share;

/// Limits for the connections and requests of one client. `None`: unlimited.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConnectionLimits {
    /// Open connections.
    pub connections: Option<u32>,
    /// Requests that wait for a connection.
    pub pending_requests: Option<u32>,
    /// Open requests.
    pub requests: Option<u32>,
    /// Retries at the same time.
    pub retries: Option<u32>,
    pub requests_per_connection: Option<u32>,
    /// How long an HTTP connection may be idle; zero: forever.
    pub idle_timeout: Option<Duration>,
    /// How long it may take to connect.
    pub connect_timeout: Option<Duration>,
    /// How long an HTTP connection gets new requests.
    pub max_duration: Option<Duration>,
    /// Open requests of an HTTP/2 connection.
    pub concurrent_streams: Option<u32>,
    /// TCP keepalive.
    pub keepalive: Option<Keepalive>,
    /// Pings on connections to a port that declares HTTP/2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pings: Option<Http2Pings>,
    /// `None`: the port declares it.
    pub http_version: Option<HttpVersion>,
}

/// TCP keepalive. `None` is the default of the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Keepalive {
    /// Idle time before the first probe.
    pub time: Option<Duration>,
    /// Time between probes.
    pub interval: Option<Duration>,
    /// Number of unanswered probes that end the connection.
    pub probes: Option<u32>,
}

/// The version of HTTP that endpoints get.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HttpVersion {
    /// HTTP/2.
    Http2,
    /// That of the request.
    OfClient,
}

/// HTTP/2 keepalive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Http2Pings {
    /// Time between pings.
    pub interval: Duration,
    /// Time without a response that ends the connection.
    pub timeout: Duration,
}

/// When a proxy closes a connection that it does not read as HTTP. `None`: never.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TcpTimeouts {
    /// Time without data in either direction, at least 1 ms.
    pub idle: Option<Duration>,
    /// Time since it was opened, at least 1 ms.
    pub max_duration: Option<Duration>,
    /// A hash of a service and its active cluster. The connection ends when it changes. No resource
    /// sets it.
    #[serde(skip)]
    pub while_active: Option<u64>,
}

/// A limit of parallel retries that grows with the requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetryBudget {
    /// Retries as a share of the requests.
    pub share: Share,
    /// Retries that are always allowed.
    pub min_retries: u32,
    /// How long a request counts; `None`: while it is open.
    pub interval: Option<Duration>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProxyProtocolVersion {
    /// A line of text.
    #[default]
    V1,
    /// Binary.
    V2,
}
