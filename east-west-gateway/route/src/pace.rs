//! How often a gateway probes another cluster. Clusters without traffic share a fixed number of
//! bytes, so the idle traffic of a clusterset grows only in proportion to its size.

use std::time::Duration;

/// The time between two pings to a cluster in use.
pub const FAST_PINGS: Duration = Duration::from_millis(500);

/// How long a cluster counts as in use after its last traffic.
pub const USE_LIFETIME: Duration = Duration::from_secs(300);

/// With at most this many other clusters, those without traffic get a ping every few seconds.
const MAX_OFTEN_PINGED: u32 = 4;
/// With at most this many, they get rare pings.
const MAX_RARELY_PINGED: u32 = 9;
/// The time between two rare pings. It is below that of TCP keepalive, which would add packets.
const RARE_PINGS: Duration = Duration::from_secs(25);

/// How many probe intervals a connection with frequent pings lasts. The responding gateway limits
/// the duration of a connection, and the number of its messages.
const INTERVALS_PER_CONNECTION: u32 = 8;

/// The schedule of the probes of one address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    /// The time between two new connections.
    pub handshakes: Duration,
    /// The time between two pings on such a connection. `None`: it ends after its probe.
    pub pings: Option<Duration>,
}

impl Pace {
    /// For a cluster that gets traffic, or is next in the order of failover. `interval` is the
    /// configured time between probes.
    pub fn in_use(interval: Duration) -> Self {
        Self {
            handshakes: interval,
            pings: Some(FAST_PINGS),
        }
    }

    /// For the others, if this gateway probes so many `clusters`.
    pub fn idle(interval: Duration, clusters: usize) -> Self {
        let clusters = u32::try_from(clusters).unwrap_or(u32::MAX).max(2);
        if clusters <= MAX_OFTEN_PINGED {
            return Self {
                handshakes: interval.saturating_mul(INTERVALS_PER_CONNECTION),
                pings: Some(Duration::from_secs(clusters.into())),
            };
        }

        // Fewer handshakes pay for the pings.
        if clusters <= MAX_RARELY_PINGED {
            return Self {
                handshakes: interval.saturating_mul(clusters * 3),
                pings: Some(RARE_PINGS),
            };
        }

        Self {
            handshakes: interval.saturating_mul(clusters.saturating_mul(2)),
            pings: None,
        }
    }

    /// Whether a changed round trip needs further pings, because the usual ones take minutes.
    pub fn is_rare(self) -> bool {
        self.pings == Some(RARE_PINGS)
    }

    /// Whether a silence of a second means that the cluster is unreachable.
    pub fn is_fast(self) -> bool {
        self.pings == Some(FAST_PINGS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(10);

    /// With the IP bytes of a handshake and of a ping, in both directions.
    fn bytes_per_second(pace: Pace) -> f64 {
        5_600.0 / pace.handshakes.as_secs_f64()
            + pace.pings.map_or(0.0, |it| 220.0 / it.as_secs_f64())
    }

    fn idle_bytes(clusters: u16) -> f64 {
        let pairs = f64::from(clusters) * f64::from(clusters - 1);
        pairs * bytes_per_second(Pace::idle(INTERVAL, usize::from(clusters) - 1))
    }

    #[test]
    fn rare_pings_cost_no_more_than_the_handshakes_that_they_replace() {
        for clusters in 5..=9 {
            let only_handshakes = Pace {
                handshakes: INTERVAL * clusters * 2,
                pings: None,
            };
            let pace = Pace::idle(INTERVAL, clusters as usize);

            assert!(pace.is_rare());
            assert!(bytes_per_second(pace) <= bytes_per_second(only_handshakes));
        }
    }

    #[test]
    fn idle_traffic_grows_in_proportion_to_the_clusters() {
        assert!(idle_bytes(3) < 0.25 * 6.0 * bytes_per_second(Pace::in_use(INTERVAL)));
        for clusters in 3..=25 {
            assert!(
                idle_bytes(10 * clusters) <= 12.5 * idle_bytes(clusters),
                "{clusters}"
            );
        }
    }
}
