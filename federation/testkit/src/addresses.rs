//! Addresses and ports that no other test uses, whether it runs in this process or in another one.
//!
//! A reservation is a socket that listens on a marker address. Like the ports that it protects, it
//! belongs to a network namespace, and it ends with its process.

use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};
use std::num::NonZeroU16;
use std::ops::{Range, RangeInclusive};
use std::sync::Mutex;
use std::time::Duration;

use crate::eventually;

/// The port of the markers for blocks of addresses.
const MARKER_PORT: u16 = 7_998;
/// The second octet of the addresses. Labs reserve theirs from 20 on.
const ADDRESS_OCTETS: RangeInclusive<u8> = 2..=19;
/// Below the default ports, the random ports of labs, and the kernel's ephemeral ports.
const PORTS: Range<u16> = 10_000..15_000;
const PORTS_PER_BLOCK: u16 = 50;
/// Limits how long a broken test blocks the others.
const LOCK_DEADLINE: Duration = Duration::from_secs(1_800);

/// Returns a loopback address whose ports are all free. Consecutive addresses are in different /24
/// networks, because a sidecar takes the whole /24 of a pod for pods.
pub fn unused_address() -> IpAddr {
    static RESERVED: Mutex<Vec<Ipv4Addr>> = Mutex::new(Vec::new());

    let mut reserved = RESERVED.lock().unwrap();
    if reserved.is_empty() {
        *reserved = reserve_addresses();
    }
    reserved.pop().unwrap().into()
}

/// Returns a TCP and UDP port that is free on all addresses.
pub fn unused_port() -> NonZeroU16 {
    unused_ports(1).try_into().unwrap()
}

/// Returns the first of `count` consecutive ports that are free on all addresses.
pub fn unused_ports(count: u16) -> u16 {
    static RESERVED: Mutex<Range<u16>> = Mutex::new(0..0);
    assert!(
        count <= PORTS_PER_BLOCK,
        "a block has only {PORTS_PER_BLOCK} ports"
    );

    let mut reserved = RESERVED.lock().unwrap();
    loop {
        if reserved.start + count > reserved.end {
            *reserved = reserve_ports();
        }

        let first = reserved.start;
        reserved.start += count;
        if (first..first + count).all(is_free) {
            return first;
        }
    }
}

/// The exclusive use of a fixed port, until this value is dropped.
pub struct PortLock {
    _marker: TcpListener,
}

/// Waits until no other test uses a fixed port.
pub async fn lock_port(port: u16) -> PortLock {
    let marker = eventually(LOCK_DEADLINE, async || mark_port(port)).await;
    PortLock {
        _marker: marker.expect("another test keeps the port"),
    }
}

/// Reserves the addresses with the same second and fourth octet until the process ends. Returns
/// them without the marker.
fn reserve_addresses() -> Vec<Ipv4Addr> {
    for second in ADDRESS_OCTETS {
        for fourth in 1..u8::MAX {
            let address = |third| Ipv4Addr::new(127, second, third, fourth);

            if let Ok(marker) = TcpListener::bind((address(u8::MAX), MARKER_PORT)) {
                std::mem::forget(marker);
                return (0..u8::MAX).rev().map(address).collect();
            }
        }
    }

    panic!("all loopback addresses for tests are reserved");
}

/// Reserves a block of ports until the process ends.
fn reserve_ports() -> Range<u16> {
    for first in PORTS.step_by(PORTS_PER_BLOCK.into()) {
        if let Some(marker) = mark_port(first) {
            std::mem::forget(marker);
            return first..first + PORTS_PER_BLOCK;
        }
    }
    panic!("all ports for tests are reserved");
}

/// Binds the marker of a port. The port is in the marker's address, because its user may listen on
/// all addresses.
fn mark_port(port: u16) -> Option<TcpListener> {
    let [high, low] = port.to_be_bytes();
    TcpListener::bind((Ipv4Addr::new(127, 1, high, low), MARKER_PORT)).ok()
}

fn is_free(port: u16) -> bool {
    let address = (Ipv4Addr::UNSPECIFIED, port);
    TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn addresses_and_ports_are_distinct_beyond_one_block() {
        let addresses: BTreeSet<IpAddr> = (0..300).map(|_| unused_address()).collect();
        assert_eq!(addresses.len(), 300);

        let firsts = (0..30).map(|_| unused_ports(3));
        let ports: BTreeSet<u16> = firsts.flat_map(|first| first..first + 3).collect();
        assert_eq!(ports.len(), 90);
    }

    #[tokio::test]
    async fn locked_port_cannot_be_reserved_until_it_is_released() {
        let port = unused_ports(2) + 1;

        let lock = lock_port(port).await;
        assert!(mark_port(port).is_none());

        drop(lock);
        assert!(mark_port(port).is_some());
    }
}
