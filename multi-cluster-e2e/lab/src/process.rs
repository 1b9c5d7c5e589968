//! Starts, stops and watches the lab's processes.
//!
//! Each child leads its own process group, so that Ctrl-C in a terminal reaches only the lab, which
//! then stops the children in order. If the lab itself is killed, the [`reaper`] kills them.

mod child;
pub mod proc_stat;
pub mod reaper;
pub mod socket_owner;
mod supervisor;

use std::path::Path;

pub use child::{ProcessSpec, Status};
pub use supervisor::Supervisor;

/// The last `count` lines of a log file. Empty if it cannot be read.
pub fn log_tail(log: &Path, count: usize) -> String {
    let bytes = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    lines
        .get(lines.len().saturating_sub(count)..)
        .unwrap_or_default()
        .join("\n")
}
