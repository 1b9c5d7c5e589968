//! Connections between gateways as streams of one HTTP/2 session with mTLS (HBONE).
//!
//! Each connection is a `CONNECT` request for a service port. The response says whether an endpoint accepted it, and only then data
//! is sent. So a new connection needs no TLS handshake, and a failed one can be sent to another target.

pub mod client;
pub mod request;
pub mod server;
mod stream;

pub use client::{NotOpened, Opened, Sessions};
pub use stream::TunnelStream;

/// How much a receiver buffers for one connection.
const STREAM_WINDOW: u32 = 512 * 1024;
/// The same for all connections of a session: the maximum of HTTP/2. Connections whose data is not read hold their part of it, so a
/// smaller window would let them stall all others.
const SESSION_WINDOW: u32 = i32::MAX.unsigned_abs();
