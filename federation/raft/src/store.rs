//! Storage of one server: vote, log and last snapshot on disk, the catalog in memory.
//!
//! openraft requires (`RaftLogStorage`, "To ensure correctness") that votes and entries are on disk
//! before they are acknowledged, that the log has no holes, and that writes stay in order. Only
//! `engine/sled.rs` names sled.

pub(crate) mod catalog;
pub(crate) mod codec;
pub(crate) mod db;
pub(crate) mod durable;
pub(crate) mod engine;
mod entry_cache;
pub(crate) mod error;
mod flush;
pub(crate) mod identity;
pub(crate) mod log;
pub(crate) mod log_sizes;
pub(crate) mod machine;
pub(crate) mod open;
pub(crate) mod restore;
mod snapshot;
mod upgrade;
mod watermark;

#[cfg(test)]
mod tests;
