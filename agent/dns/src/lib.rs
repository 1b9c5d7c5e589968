//! The DNS server of the agent. It answers queries for `clusterset.local` from the plan's
//! [`DnsTable`], as the DNS specification of KEP-1645 (schema 1.0.0) defines, and forwards all
//! others to the configured upstream servers.
//!
//! It never forwards a name under `clusterset.local`. Until the first table is loaded it answers
//! such names with SERVFAIL, which clients retry, and not with NXDOMAIN.
//!
//! Reading order: [`name`] (parses the question's name) → [`answer`] (looks it up; pure) →
//! [`record`] → [`table`] → [`wire`] (packet to packet) → [`prepared`] (reuses responses) →
//! [`forward`] → [`server`] (sockets) → [`metrics`]. [`probe`] checks other servers.
//!
//! [`authoritative`] is a second, public listener for global hosts. It shares only the socket loops
//! and the wire format.
//!
//! `hickory-proto` and `hickory-resolver` implement the wire format and the upstream side. The
//! socket loops are our own, because hickory's server does not report undecodable packets and
//! bounds neither tasks nor connections.
//!
//! Tests: `answer/tests.rs` is a table of questions and answers; `tests/server.rs` uses real
//! sockets.
//!
//! [`DnsTable`]: agent_ir::dns::DnsTable

pub mod answer;
pub mod authoritative;
pub mod forward;
pub mod metrics;
pub mod name;
pub mod prepared;
pub mod probe;
pub mod record;
pub mod server;
mod sockets;
pub mod table;
mod tcp;
mod threads;
pub mod wire;

pub use server::{DnsError, DnsOptions, DnsServer};
pub use table::SharedTable;
