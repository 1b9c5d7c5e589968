//! Delay, loss and bandwidth of one direction, for kernels without netem. Pure: time and random
//! numbers are passed in.

use std::collections::VecDeque;
use std::time::Instant;

use crate::quality::Quality;

/// Maximum number of packets under way in one direction: 150 MB.
pub(crate) const MAX_PACKETS: usize = 100_000;

/// A drop-tail queue in front of a wire. Packets keep their order.
#[derive(Debug, Default)]
pub(crate) struct Emulator {
    pub(crate) quality: Quality,
    /// When the last packet has left the queue.
    busy_until: Option<Instant>,
    /// Packets with their arrival time.
    packets: VecDeque<(Instant, Vec<u8>)>,
}

impl Emulator {
    /// Accepts or drops a packet. `random` returns numbers from 0 to 1.
    pub(crate) fn send(&mut self, packet: &[u8], now: Instant, mut random: impl FnMut() -> f64) {
        let Quality {
            round_trip,
            jitter,
            loss,
            bandwidth,
        } = self.quality;

        let start = self.busy_until.unwrap_or(now).max(now);
        let is_full = start - now > self.quality.queue_time() || self.packets.len() >= MAX_PACKETS;
        if is_full || random() < loss.probability() {
            return;
        }

        let sent = bandwidth.map_or(start, |bandwidth| {
            start + bandwidth.transfer_time(packet.len())
        });
        self.busy_until = Some(sent);
        self.packets.push_back((
            sent + round_trip / 2 + jitter.mul_f64(random()),
            packet.to_vec(),
        ));
    }

    pub(crate) fn next_arrival(&self) -> Option<Instant> {
        self.packets.front().map(|(arrival, _)| *arrival)
    }

    /// The next packet, if it has arrived.
    pub(crate) fn receive(&mut self, now: Instant) -> Option<Vec<u8>> {
        self.packets
            .pop_front_if(|(arrival, _)| *arrival <= now)
            .map(|(_, packet)| packet)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Sends a packet of 1000 bytes for each random number, all at once. Returns the milliseconds
    /// at which they arrive.
    fn arrivals(quality: &str, random: &[f64]) -> Vec<u64> {
        let mut emulator = Emulator {
            quality: quality.parse().unwrap(),
            ..Emulator::default()
        };
        let start = Instant::now();

        for number in random {
            emulator.send(&[0; 1_000], start, || *number);
        }

        let mut arrivals = Vec::new();
        for millis in 0..1_000 {
            while emulator
                .receive(start + Duration::from_millis(millis))
                .is_some()
            {
                arrivals.push(millis);
            }
        }

        arrivals
    }

    #[test]
    fn jitter_keeps_the_order() {
        assert_eq!(arrivals("80ms,+10ms", &[0.0, 1.0, 0.5]), [40, 50, 50]);
    }

    #[test]
    fn lost_packet_delays_no_other() {
        assert_eq!(arrivals("80ms,1%", &[0.5, 0.009, 0.011]), [40, 40]);
    }

    #[test]
    fn queue_holds_one_round_trip() {
        assert_eq!(arrivals("40ms,800kbit", &[0.0; 9]), [30, 40, 50, 60, 70]);
    }
}
