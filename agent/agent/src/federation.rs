//! The agent as a member of the federation: its stored [`membership`], [`joining`], and the
//! [`publication`] of its cluster.
//!
//! The protocol is implemented by `federation-client`.

pub mod joining;
pub mod membership;
pub mod publication;

pub use membership::Membership;
