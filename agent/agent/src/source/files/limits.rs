//! Limits and intervals for the directory. Those for the contents of a file are in
//! `agent_manifests::limits`.

use std::time::Duration;

/// Maximum number of files. Further ones, by name, are ignored with an error.
pub const MAX_FILES: usize = 1_024;
/// Interval of scans without an event, in case an event was lost.
pub const POLL: Duration = Duration::from_secs(3);
/// How long the objects of a file stay after it was renamed away: some editors rename the old file
/// to a backup before they write the new one.
pub const RENAMED_AWAY: Duration = Duration::from_millis(500);
