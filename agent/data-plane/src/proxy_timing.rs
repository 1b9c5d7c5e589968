//! The timeouts of Envoys and node proxies for other clusters. They follow the round trip in a few
//! steps, because Envoy replaces a cluster whose settings change.

use std::time::Duration;

use federation_model::round_trip::RoundTrip;

use crate::DEFAULT_CONNECT_TIMEOUT;

/// Time after which an HTTP connection through a gateway gets no more requests. A proxy does not
/// learn that a gateway behind a load balancer stops, so this must be shorter than the gateway's
/// drain time, which is 30 s by default.
pub const GATEWAY_CONNECTION_DURATION: Duration = Duration::from_secs(20);

/// The round trip from which a cluster is distant. Zones of one region are closer.
const DISTANT: Duration = Duration::from_millis(5);
/// Time until TCP repeats a SYN.
const SYN_TIMEOUT: Duration = Duration::from_secs(1);
/// What Linux adds to the round trip at least before it repeats a segment.
const MIN_RETRANSMISSION_MARGIN: Duration = Duration::from_millis(200);

/// Time for a TCP and a TLS handshake. With a distant cluster, they can lose a SYN and a segment.
/// `None` is an unmeasured round trip.
pub fn connect_timeout(round_trip: Option<RoundTrip>) -> Duration {
    let round_trip = Duration::from_micros(round_trip.map_or(0, RoundTrip::micros).into());
    if round_trip < DISTANT {
        return DEFAULT_CONNECT_TIMEOUT;
    }
    // The first retransmission timeout of a connection (RFC 6298 section 2.2).
    let lost_segment = round_trip + MIN_RETRANSMISSION_MARGIN.max(2 * round_trip);
    let needed = 2 * round_trip + SYN_TIMEOUT + lost_segment;
    Duration::from_secs((needed.as_secs() + 1).next_power_of_two())
}

/// Whether an imported port with this [`connect_timeout`] has an exporter in a distant cluster.
pub fn is_distant(connect_timeout: Duration) -> bool {
    connect_timeout > DEFAULT_CONNECT_TIMEOUT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connect_timeout_outlasts_a_lost_syn_and_has_few_steps() {
        for (round_trip_ms, expected_ms) in [
            (0, 1_080),
            (4, 1_080),
            (6, 2_000),
            (80, 2_000),
            (180, 2_000),
            (220, 4_000),
            (400, 4_000),
            (700, 8_000),
        ] {
            let round_trip = Duration::from_millis(round_trip_ms);
            let timeout = connect_timeout(Some(RoundTrip::nearest(round_trip)));
            assert_eq!(timeout.as_millis(), expected_ms, "{round_trip:?}");
            assert!(timeout > SYN_TIMEOUT + 2 * round_trip);
        }
    }
}
