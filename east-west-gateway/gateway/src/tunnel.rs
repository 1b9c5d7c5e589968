//! Connections between gateways as streams of HTTP/2 sessions with mTLS (HBONE).
//!
//! Each connection is a `CONNECT` request for a service port. The response says whether an endpoint
//! accepted it, and only then data is sent. So a new connection needs no TLS handshake, and a
//! failed one can be sent to another target.

pub mod client;
pub mod moves;
pub mod request;
pub mod server;

pub use client::{NotOpened, Opened};
