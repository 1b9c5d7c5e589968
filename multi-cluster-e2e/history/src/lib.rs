//! Records what clients of a federation wrote and saw, and checks that a correct federation could
//! have done that.
//!
//! Histories come from the torture tests and scenarios. This crate has no runtime, clock,
//! randomness or I/O.
//!
//! [`event`] and [`history`] define the recorded data, [`writes`] and [`observations`] group it by
//! slot and by watcher, [`properties`] has one check per file, and [`mod@check`] runs them all.
//! `tests/legal_histories.rs` generates correct histories from a model, and breaks them.

pub mod check;
pub mod event;
pub mod history;
pub mod observations;
pub mod properties;
#[cfg(test)]
mod testing;
pub mod violation;
pub mod writes;

pub use check::{Counts, Report, check};
pub use event::{Event, Slot, Viewer, WatchedItem, WatchedKey, WatcherName, WriteId, WriteKind};
pub use history::{History, InvalidLine};
pub use violation::Violation;
