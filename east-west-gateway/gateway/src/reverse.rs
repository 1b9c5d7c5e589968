//! Reverse sessions: how a client reaches a gateway to which it cannot connect. See
//! `docs/internals/relays.md`.
//!
//! The exporter's gateway keeps a session with a *forwarding* gateway ([`client`], [`server`]).
//! That one sends it the ClientHello of each client ([`forward`], [`registry`]), and the exporter's
//! gateway opens a new TCP connection for it ([`callback`]). [`accept`] finds the replica that such
//! a connection is for ([`replicas`]).

pub(crate) mod accept;
mod callback;
pub(crate) mod client;
pub(crate) mod copy;
pub(crate) mod forward;
mod registry;
mod replicas;
mod server;
pub(crate) mod wire;

pub use self::client::OutboundSessions;
pub use self::registry::Registry;
pub use self::replicas::Replicas;
