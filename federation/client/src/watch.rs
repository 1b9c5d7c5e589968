//! Receives the part of the catalog that the cluster may see.
//!
//! The assembler combines messages into complete views. The watcher keeps a stream open and
//! publishes each view.

mod assembler;
mod coalesce;
mod status;
mod watcher;

pub use status::WatchStatus;
pub(crate) use watcher::Watcher;
