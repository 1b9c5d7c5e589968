//! The guarantees that depend on Envoy's TLS, with peers and CAs that misbehave.

mod clients;
mod forwarded_exports;
mod guarded;
mod handshakes;
mod release;
mod servers;
