//! Timeouts and intervals of the client.

use std::time::Duration;

use federation_kit::grpc::ChannelTimeouts;

/// Timeouts and intervals of the client. Timeouts for responses count the time without data, and
/// grow with the round trip.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// Timeouts of connecting and of HTTP/2 keep-alive.
    pub channel: ChannelTimeouts,
    /// Timeout for the response to a call, a published item or a report.
    pub response_timeout: Duration,
    /// Timeout for the next message of a watch. A healthy server sends one every second.
    pub watch_idle_timeout: Duration,
    /// Timeout for an advance of the leader's clock on a watch. A server without a leader keeps
    /// sending messages, but with the same leader time.
    pub leader_stall_timeout: Duration,
    /// Interval of lease renewals. A lease lasts 10 s, so two renewals may fail.
    pub report_interval: Duration,
    /// Minimum and maximum delay before the next server is tried.
    pub reconnect_backoff: (Duration, Duration),
    /// Minimum and maximum delay before rejected items are sent again.
    pub rejected_backoff: (Duration, Duration),
    /// Minimum time between two writes of the last known good view.
    pub save_interval: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            channel: ChannelTimeouts::LONG_LINK,
            response_timeout: Duration::from_secs(5),
            watch_idle_timeout: Duration::from_secs(5),
            leader_stall_timeout: Duration::from_secs(15),
            report_interval: Duration::from_secs(3),
            reconnect_backoff: (Duration::from_millis(100), Duration::from_secs(5)),
            rejected_backoff: (Duration::from_secs(1), Duration::from_secs(60)),
            save_interval: Duration::from_secs(1),
        }
    }
}
