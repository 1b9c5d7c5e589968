//! What distance and packet loss add to the timeouts of the control plane.
//!
//! A timeout is the time that the peer needs for its work, plus [`stall_time`] and
//! [`transfer_time`]. Both are nearly zero on a LAN, so failures are noticed quickly there.

use std::time::Duration;

/// The longest supported round trip. It is assumed for a link without a measurement.
pub const MAX_ROUND_TRIP: Duration = Duration::from_millis(400);
/// Timeout for the TCP and TLS handshakes together. Three lost SYNs cost 7 s.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval of HTTP/2 pings. They also keep connections open at load balancers with an idle
/// timeout.
pub const PING_INTERVAL: Duration = Duration::from_secs(4);
/// Timeout of an HTTP/2 ping. It can wait behind 150 kB in the buffers of HTTP/2, TLS and the
/// kernel.
pub const PING_TIMEOUT: Duration = Duration::from_secs(15);

/// Longer measurements count as this, so that a bad one cannot suspend a timeout.
const ROUND_TRIP_LIMIT: Duration = Duration::from_secs(1);
/// TCP repeats a segment after about 1.5 round trips, and then after 3 more. The rest is for the
/// exchange and a new connection.
const STALL_ROUND_TRIPS: u32 = 8;
/// Less than half of what CUBIC carries at 3 % loss.
const BYTES_PER_ROUND_TRIP: u32 = 4_000;

/// How long a small request and its response can take on a healthy link with packet loss.
#[must_use]
pub fn stall_time(round_trip: Duration) -> Duration {
    round_trip.min(ROUND_TRIP_LIMIT) * STALL_ROUND_TRIPS
}

/// How long `bytes` can take on a healthy link with packet loss.
#[must_use]
pub fn transfer_time(round_trip: Duration, bytes: usize) -> Duration {
    round_trip.min(ROUND_TRIP_LIMIT) * u32::try_from(bytes).unwrap_or(u32::MAX)
        / BYTES_PER_ROUND_TRIP
}
