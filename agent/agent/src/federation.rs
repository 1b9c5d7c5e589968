//! The agent as a member of the federation: its stored [`membership`], [`joining`], the
//! [`publication`] of its cluster, and the reports of `measuring`.
//!
//! The protocol is implemented by `federation-client`.

pub mod joining;
pub(crate) mod logins;
pub(crate) mod measuring;
pub mod membership;
pub(crate) mod notices;
pub mod publication;
pub(crate) mod publish_states;

pub use membership::Membership;
