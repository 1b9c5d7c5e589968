//! The few fields of IP and TCP headers that the router reads or changes.

use std::net::{IpAddr, SocketAddr};

const TCP: u8 = 6;
const FIN: u8 = 0x01;
const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;
/// Offsets in the TCP header.
const FLAGS: usize = 13;
const CHECKSUM: usize = 16;

/// The headers of an IPv4 or IPv6 packet.
#[derive(Debug)]
pub(crate) struct Headers {
    pub(crate) source: IpAddr,
    pub(crate) tcp: Option<Segment>,
}

/// The header of a TCP segment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Segment {
    pub(crate) source: SocketAddr,
    pub(crate) destination: SocketAddr,
    flags: u8,
    /// Where the header starts in the packet.
    offset: usize,
}

fn field<const N: usize>(packet: &[u8], offset: usize) -> Option<[u8; N]> {
    packet.get(offset..)?.first_chunk().copied()
}

impl Headers {
    pub(crate) fn parse(packet: &[u8]) -> Option<Self> {
        let first = packet.first()?;
        let v4 = |offset| field::<4>(packet, offset).map(IpAddr::from);
        let v6 = |offset| field::<16>(packet, offset).map(IpAddr::from);

        let (protocol, source, destination, offset) = match first >> 4 {
            4 => (
                packet.get(9)?,
                v4(12)?,
                v4(16)?,
                usize::from(first & 0x0f) * 4,
            ),
            6 => (packet.get(6)?, v6(8)?, v6(24)?, 40),
            _ => return None,
        };

        if *protocol != TCP {
            return Some(Self { source, tcp: None });
        }

        let port = |offset| field(packet, offset).map(u16::from_be_bytes);
        let segment = Segment {
            source: (source, port(offset)?).into(),
            destination: (destination, port(offset + 2)?).into(),
            flags: *packet.get(offset + FLAGS)?,
            offset,
        };

        Some(Self {
            source,
            tcp: Some(segment),
        })
    }
}

impl Segment {
    /// Whether this is the first segment of a client.
    pub(crate) fn opens_connection(&self) -> bool {
        self.flags & (SYN | ACK) == SYN
    }

    /// Whether this is the first segment of a client or server.
    pub(crate) fn opens_flow(&self) -> bool {
        self.flags & SYN != 0
    }

    pub(crate) fn closes_flow(&self) -> bool {
        self.flags & (FIN | RST) != 0
    }

    /// A copy of `packet` that resets the receiver's socket. `None` if the receiver has none yet,
    /// or if `packet` is a reset.
    pub(crate) fn to_reset(self, packet: &[u8]) -> Option<Vec<u8>> {
        if self.flags & (ACK | RST) != ACK {
            return None;
        }

        let mut reset = packet.to_vec();
        *reset.get_mut(self.offset + FLAGS)? = ACK | RST;

        // An incremental update (RFC 1624).
        let add = |one: u16, other: u16| {
            let (sum, carry) = one.overflowing_add(other);
            sum + u16::from(carry)
        };
        let checksum = reset.get_mut(self.offset + CHECKSUM..)?.first_chunk_mut()?;
        let without_flags = add(!u16::from_be_bytes(*checksum), !u16::from(self.flags));
        *checksum = (!add(without_flags, u16::from(ACK | RST))).to_be_bytes();
        Some(reset)
    }
}

/// Swaps the addresses of an IPv4 packet. Its checksums stay valid, because they are sums.
pub(crate) fn swap_addresses(packet: &mut [u8]) {
    if let Some(addresses) = packet.get_mut(12..20) {
        addresses.rotate_left(4);
    }
}
