//! Limits for the time and the size of responses.

use std::time::Duration;

/// Longest line of a watch. etcd rejects objects over 1.5 MiB.
pub(super) const MAX_LINE: usize = 8 * 1024 * 1024;
/// Largest page of a list, or other response: 500 EndpointSlices of maximum size.
pub(super) const MAX_BODY: usize = 256 * 1024 * 1024;
/// Objects in a page of a list.
pub(super) const PAGE: u32 = 500;
/// Maximum number of objects of a kind.
pub(super) const MAX_OBJECTS: usize = 1_000_000;
/// Timeout for the head of a response.
pub(super) const HEAD: Duration = Duration::from_secs(30);
/// Timeout between two parts of a list.
pub(super) const LIST_IDLE: Duration = Duration::from_secs(30);
/// Timeout between two lines of a streaming list. Servers that do not support them send nothing.
pub(super) const STREAM_IDLE: Duration = Duration::from_secs(10);
/// Timeout between two lines of a watch. The server sends a bookmark every minute.
pub(super) const WATCH_IDLE: Duration = Duration::from_secs(150);
/// Requested duration of a watch, in seconds. Up to the same time is added at random, so that
/// watches do not end together.
pub(super) const WATCH_SECONDS: u32 = 300;
/// First and longest delay between attempts.
pub(super) const BACKOFF: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_secs(10));
/// After an attempt of this duration the backoff starts again.
pub(super) const WORKED: Duration = Duration::from_secs(1);
/// Delay between attempts while the agent has no permission.
pub(super) const DENIED: Duration = Duration::from_secs(30);
