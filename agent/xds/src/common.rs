//! The messages and filters that all kinds of Envoys use.

pub(crate) mod access_log;
pub(crate) mod filter_state;
pub mod listener;
pub(crate) mod matcher;
pub(crate) mod messages;
pub mod secret;
mod server_ids;
mod strict_der;
pub mod tls;
