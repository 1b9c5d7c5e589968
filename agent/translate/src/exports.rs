//! DOC

pub mod authorization;
pub mod subsets;
