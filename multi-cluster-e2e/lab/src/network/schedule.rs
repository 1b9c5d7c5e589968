//! Computes when sent bytes arrive. Pure: time and random numbers are passed in.

use std::time::Duration;

use super::quality::Quality;

/// Payload of a TCP packet with an MTU of 1500 bytes.
const PACKET_BYTES: usize = 1_448;
/// The shortest retransmission timeout (Linux: `TCP_RTO_MIN`).
const MIN_TIMEOUT: Duration = Duration::from_millis(200);
/// The retransmission timeout of the handshake (RFC 6298 section 2).
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest delay that loss can cause.
const MAX_LOSS_DELAY: Duration = Duration::from_secs(60);

/// One direction of one connection. Times are relative to its start.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// When the link has accepted everything that was sent before.
    free: Duration,
    /// When the last byte sent so far arrives.
    last_arrival: Duration,
}

impl Schedule {
    /// Returns when bytes that are sent at `now` arrive. `random` returns numbers from 0 to 1.
    pub(super) fn arrival(
        &mut self,
        now: Duration,
        bytes: usize,
        quality: &Quality,
        mut random: impl FnMut() -> f64,
    ) -> Duration {
        let transfer_time = quality
            .bandwidth
            .map_or(Duration::ZERO, |bandwidth| bandwidth.transfer_time(bytes));
        self.free = self.free.max(now) + transfer_time;
        let late = quality.jitter.mul_f64(random()) + loss_delay(bytes, quality, &mut random);

        // TCP delivers in order: a packet that overtakes another one waits for it.
        self.last_arrival = self
            .last_arrival
            .max(self.free + quality.round_trip / 2 + late);
        self.last_arrival
    }
}

/// The time that a TCP handshake takes.
pub(super) fn connect_time(quality: &Quality, mut random: impl FnMut() -> f64) -> Duration {
    quality.round_trip
        + retransmission_delay(
            (HANDSHAKE_TIMEOUT, HANDSHAKE_TIMEOUT * 2),
            quality,
            &mut random,
        )
}

/// The delay that packet loss adds. Lost packets of one chunk are retransmitted together, so the
/// longest delay counts.
fn loss_delay(bytes: usize, quality: &Quality, random: &mut impl FnMut() -> f64) -> Duration {
    let packets = bytes.div_ceil(PACKET_BYTES);
    let timeout = MIN_TIMEOUT + quality.round_trip;
    let packet = |number: usize| {
        // Three packets that arrive after a lost one trigger a fast retransmit (RFC 5681 section
        // 3.2).
        let waits = if packets - number > 3 {
            (quality.round_trip, timeout)
        } else {
            (timeout, timeout * 2)
        };
        retransmission_delay(waits, quality, random)
    };

    (0..packets).map(packet).max().unwrap_or_default()
}

/// The time until a packet gets through. It is retransmitted after the first wait, then after the
/// next one, which doubles each time.
fn retransmission_delay(
    (mut wait, mut next): (Duration, Duration),
    quality: &Quality,
    random: &mut impl FnMut() -> f64,
) -> Duration {
    let mut late = Duration::ZERO;
    while late < MAX_LOSS_DELAY && random() < quality.loss.probability() {
        late += wait;
        wait = next;
        next *= 2;
    }
    late.min(MAX_LOSS_DELAY)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// Returns the given numbers, and then 1.
    fn sequence(numbers: &[f64]) -> impl FnMut() -> f64 {
        let mut numbers = numbers.iter().copied();
        move || numbers.next().unwrap_or(1.0)
    }

    #[test]
    fn delay_is_half_a_round_trip_and_order_is_kept() {
        let quality: Quality = "80ms,+10ms".parse().unwrap();
        let mut schedule = Schedule::default();

        // The second chunk has less jitter, and waits for the first.
        assert_eq!(
            schedule.arrival(ms(0), 100, &quality, sequence(&[1.0])),
            ms(50)
        );

        assert_eq!(
            schedule.arrival(ms(1), 100, &quality, sequence(&[0.0])),
            ms(50)
        );
        assert_eq!(
            schedule.arrival(ms(20), 100, &quality, sequence(&[0.5])),
            ms(65)
        );
        assert_eq!(connect_time(&quality, sequence(&[])), ms(80));
    }

    #[test]
    fn limited_bandwidth_sends_chunks_one_after_the_other() {
        let quality: Quality = "8mbit".parse().unwrap();
        let mut schedule = Schedule::default();
        for arrives in [10, 20, 30] {
            assert_eq!(
                schedule.arrival(ms(0), 10_000, &quality, sequence(&[])),
                ms(arrives)
            );
        }

        assert_eq!(
            schedule.arrival(ms(100), 10_000, &quality, sequence(&[])),
            ms(110)
        );
    }

    #[test]
    fn lost_packet_is_delayed_by_tcp_retransmission() {
        let quality: Quality = "100ms,10%".parse().unwrap();
        let arrives = |bytes, random: &[f64]| {
            Schedule::default().arrival(
                ms(0),
                bytes,
                &quality,
                sequence(&[&[0.0], random].concat()),
            )
        };

        assert_eq!(arrives(100, &[0.5]), ms(50));

        // A single packet: a timeout of 300 ms, and twice that if it is lost again.
        assert_eq!(arrives(100, &[0.0, 0.5]), ms(50 + 300));
        assert_eq!(arrives(100, &[0.0, 0.0, 0.5]), ms(50 + 300 + 600));
        assert_eq!(
            arrives(100, &[0.0, 0.0, 0.0, 0.5]),
            ms(50 + 300 + 600 + 1_200)
        );

        // With packets behind it: a fast retransmit after one round trip.
        assert_eq!(arrives(10 * PACKET_BYTES, &[0.0, 0.5]), ms(50 + 100));
        assert_eq!(
            connect_time(&quality, sequence(&[0.0, 0.5])),
            ms(100 + 1_000)
        );
        assert_eq!(connect_time(&quality, || 0.0), ms(100) + MAX_LOSS_DELAY);
    }
}
