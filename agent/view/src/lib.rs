//! The effective view: the catalog, with what an agent knows better than its servers. Pure.
//!
//! Reading order: `effective` (the steps) → `peers` (the records of other clusters) → `decisions`
//! (those of operators) → `claims` (manual failover) → `startup` (a promotion during an absence).

mod claims;
mod decisions;
mod effective;
mod handover;
mod peers;
mod startup;

pub use effective::{Conditions, EffectiveView, Learned, ServerContact};
pub use handover::Handover;
pub use peers::Answer;
pub use startup::StartupCheck;
