//! The clients that write and watch.
//!
//! Each cluster has exports that its writers change ([`objects`], [`writer`]) and an agent that
//! publishes them and watches ([`agent`]). The agent uses the real client library, and is killed
//! and replaced from time to time. A raw watch ([`raw_watch`]) records every single message, and an
//! operator reads whole catalogs ([`operator`]).

pub mod agent;
pub mod member;
pub mod objects;
pub mod operator;
pub mod raw_watch;
mod recorded_view;
pub mod writer;
