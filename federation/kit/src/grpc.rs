//! Sockets for tonic: listeners that accept TLS, Unix and loopback connections, and channels that
//! reconnect.
//!
//! Listeners are streams for `serve_with_incoming_shutdown`. Each request carries information about
//! the peer in its extensions.

mod accept;
mod activity;
mod address;
mod authentication;
mod connect;
mod handshake_metrics;
mod host_port;
mod local;
mod read_budget;
#[cfg(test)]
mod tests;
mod tls_incoming;
mod tls_peer;
mod unix_incoming;

pub use activity::ChannelActivity;
pub use address::{AddressError, LocalAddr};
pub use authentication::{AUTHENTICATION_TIMEOUT, Authentication, ClientLimits};
pub use connect::{
    ChannelTimeouts, connect_local, connect_tcp, connect_tls, connect_tls_observed,
    connect_tls_with, connect_unix,
};
pub use handshake_metrics::{HandshakeFailure, HandshakeMetrics};
pub use host_port::{MAX_HOST_PORT, is_host_port};
pub use local::{LocalConnection, LocalIncoming, LocalPeer};
pub use tls_incoming::{HANDSHAKE_TIMEOUT, MAX_HANDSHAKES, TlsIncoming};
pub use tls_peer::{TlsConnection, TlsPeer};
pub use unix_incoming::{UnixIncoming, bind_unix};
