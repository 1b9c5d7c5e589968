//! Tracks TCP connections, so that the router knows their link and can drop the packets of a single
//! one.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::packet::Segment;

/// How long a flow is kept after its last packet, once it is closed. It may still acknowledge data
/// of the opposite flow.
const KEEP_CLOSED: Duration = Duration::from_secs(600);
/// A flow that its receiver has reset sends nothing more, so a silent flow is not listed. Longer
/// than the daemons' keepalive.
const LIST_SILENT: Duration = Duration::from_secs(60);

/// One direction of a link between two sites. The caller numbers the sites.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Direction {
    /// The sender's site.
    pub from: usize,
    /// The receiver's site.
    pub to: usize,
}

impl Direction {
    /// The other direction of the same link.
    #[must_use]
    pub fn reverse(self) -> Self {
        Self {
            from: self.to,
            to: self.from,
        }
    }
}

/// One direction of a TCP connection.
#[derive(Debug, Clone, Copy)]
pub struct Flow {
    /// Where its packets go.
    pub direction: Direction,
    /// The sender's port and the receiver's port.
    pub ports: [u16; 2],
    /// Size of its packets after the SYN, with headers and retransmissions.
    pub bytes: usize,
    pub(crate) killed: bool,
    closed: bool,
    last_packet: Instant,
}

impl Flow {
    /// Whether it was established, and was neither closed nor killed.
    pub(crate) fn is_open(&self) -> bool {
        self.bytes > 0 && !self.closed && !self.killed
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_open() && self.last_packet.elapsed() < LIST_SILENT
    }
}

/// Flows by source and destination.
#[derive(Debug, Default)]
pub(crate) struct Flows(HashMap<[SocketAddr; 2], Flow>);

impl Flows {
    /// Replaces the flow of an earlier connection with the same addresses. Flows without a
    /// direction are not tracked.
    pub(crate) fn open(
        &mut self,
        addresses: [SocketAddr; 2],
        direction: Option<Direction>,
        now: Instant,
    ) {
        self.0.remove(&addresses);
        let Some(direction) = direction else { return };
        if self.0.len() == self.0.capacity() {
            self.0
                .retain(|_, flow| !flow.closed || now - flow.last_packet < KEEP_CLOSED);
        }

        let ports = addresses.map(|address| address.port());
        self.0.insert(
            addresses,
            Flow {
                direction,
                ports,
                bytes: 0,
                killed: false,
                closed: false,
                last_packet: now,
            },
        );
    }

    pub(crate) fn contains(&self, addresses: &[SocketAddr; 2]) -> bool {
        self.0.contains_key(addresses)
    }

    /// Counts a packet, and returns its flow.
    pub(crate) fn record(&mut self, segment: &Segment, bytes: usize, now: Instant) -> Option<Flow> {
        let flow = self.0.get_mut(&[segment.source, segment.destination])?;
        if !segment.opens_flow() {
            flow.bytes += bytes;
        }
        flow.closed |= segment.closes_flow();
        flow.last_packet = now;
        Some(*flow)
    }

    /// The flows in both directions of a link.
    pub(crate) fn on_link(&mut self, link: Direction) -> impl Iterator<Item = &mut Flow> {
        self.0
            .values_mut()
            .filter(move |flow| flow.direction == link || flow.direction == link.reverse())
    }
}
