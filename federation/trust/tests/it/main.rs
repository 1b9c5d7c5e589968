//! Integration tests: certificate verification and TLS handshakes.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]

mod handshakes;
mod invalid_certificates;
mod properties;
