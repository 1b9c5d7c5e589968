//! Tells a dead session from a slow one, and from an outage of the whole link.
//!
//! A session is dead if it stays silent although its address answers on other connections. During
//! an outage it is kept, as TCP would keep a connection.

use std::time::Duration;

use crate::timing::Timing;

/// The longest pause in either direction. So the receiver of an upload pings too, while the
/// sender's PING waits behind data.
const PING_INTERVAL: Duration = Duration::from_millis(750);
/// The longest time between two measurements of an idle session. Otherwise, only one of its sides
/// might ping.
const MEASURE_INTERVAL: Duration = Duration::from_secs(3);
/// A session that has received data within this time needs no PING. It could even deadlock, because
/// h2 does not read while a PING or its response waits for a full socket.
const BUSY: Duration = Duration::from_millis(100);
/// How long a session outlasts an outage: as long as TCP keepalive keeps other connections.
const MAX_OUTAGE: Duration = Duration::from_secs(300);

/// The time since each event of a session.
#[derive(Debug, Clone, Copy, Default)]
pub struct Elapsed {
    /// The peer sent data or acknowledged it.
    pub received: Duration,
    /// Data was sent.
    pub sent: Duration,
    /// A PING was sent.
    pub pinged: Duration,
    /// Any connection to the address received data.
    pub contact: Duration,
}

impl Elapsed {
    /// Whether the next PING is due. With `is_awaited`, a new connection waits for a response.
    pub fn needs_ping(self, is_awaited: bool) -> bool {
        self.received.max(self.sent) >= PING_INTERVAL
            || (self.received >= BUSY && (is_awaited || self.pinged >= MEASURE_INTERVAL))
    }
}

/// The state of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Liveness {
    /// It takes new connections.
    Responsive,
    /// New connections avoid it, and open ones continue.
    Stalled,
    /// Its connections are reset.
    Dead,
}

/// A PING without a response.
#[derive(Debug, Clone, Copy, Default)]
pub struct PendingPing {
    /// How long the session had waited when the address answered elsewhere.
    reachable_after: Option<Duration>,
}

impl PendingPing {
    /// Judges the session. Call it several times per second.
    pub fn judge(&mut self, elapsed: Elapsed, timing: Timing) -> Liveness {
        let waited = elapsed.pinged.min(elapsed.received);
        let is_reachable = elapsed.contact < waited.min(PING_INTERVAL + timing.attempt_delay());
        self.reachable_after = is_reachable.then(|| self.reachable_after.unwrap_or(waited));

        // TCP doubles its timeout. After an outage, its next retransmission can take as long as the
        // outage.
        let has_retransmitted = self
            .reachable_after
            .is_some_and(|outage| waited >= outage * 2 + timing.round_trip);

        if (has_retransmitted && elapsed.received >= timing.silence_limit()) || waited >= MAX_OUTAGE
        {
            Liveness::Dead
        } else if waited >= timing.attempt_delay() {
            Liveness::Stalled
        } else {
            Liveness::Responsive
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMING: Timing = Timing {
        round_trip: ms(80),
        slowest: ms(80),
    };

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// The silence after which a session has this state, if other connections are silent for
    /// `outage_ms`.
    fn reached_after_ms(state: Liveness, outage_ms: u64) -> Option<u64> {
        let mut ping = PendingPing::default();
        (1_000..400_000).step_by(250).find(|&now| {
            let pinged = ms(now - 1_000);
            let contact = ms(if now < outage_ms { now } else { 100 });
            ping.judge(
                Elapsed {
                    received: ms(now),
                    sent: pinged,
                    pinged,
                    contact,
                },
                TIMING,
            ) == state
        })
    }

    #[test]
    fn silent_session_is_avoided_before_it_is_dead() {
        assert_eq!(reached_after_ms(Liveness::Stalled, 0), Some(1_750));
        assert_eq!(reached_after_ms(Liveness::Dead, 0), Some(3_500));
    }

    #[test]
    fn session_outlasts_an_outage_and_the_backoff_of_tcp() {
        assert_eq!(reached_after_ms(Liveness::Dead, 11_000), Some(21_250));
        assert_eq!(reached_after_ms(Liveness::Dead, u64::MAX), Some(301_000));
    }

    #[test]
    fn session_with_a_queued_ping_is_alive_while_it_receives_data() {
        let elapsed = Elapsed {
            pinged: ms(900_000),
            received: ms(300),
            ..Elapsed::default()
        };

        assert_eq!(
            PendingPing::default().judge(elapsed, TIMING),
            Liveness::Responsive
        );
    }

    #[test]
    fn session_that_is_busy_in_both_directions_is_not_pinged() {
        let busy = Elapsed {
            pinged: ms(60_000),
            ..Elapsed::default()
        };
        assert!(!busy.needs_ping(true));

        assert!(
            Elapsed {
                sent: ms(1_000),
                ..busy
            }
            .needs_ping(false)
        );

        let quiet = Elapsed {
            received: ms(200),
            ..Elapsed::default()
        };
        assert!(quiet.needs_ping(true) && !quiet.needs_ping(false));
    }
}
