//! Chooses the ports of a lab.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};

use anyhow::bail;
use rand::Rng;

/// The range of random ports. It is below the kernel's ephemeral ports, so that no outgoing
/// connection takes a port between the probe and its use. It is above the default ports, which some
/// proxies bind on all addresses.
const RANDOM_PORTS: std::ops::Range<u16> = 16_000..32_000;
/// Maximum number of random ports that are probed.
const MAX_PROBES: usize = 400;

/// Which ports are tried first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortChoice {
    /// The documented default ports. Random ones replace those that are in use.
    Defaults,
    /// Random ports, so that many labs can run at the same time.
    Random,
}

/// Assigns free ports, each only once.
#[derive(Debug)]
pub struct Ports {
    choice: PortChoice,
    assigned: BTreeSet<SocketAddr>,
}

impl Ports {
    /// Creates an empty assignment.
    pub fn new(choice: PortChoice) -> Self {
        Self {
            choice,
            assigned: BTreeSet::new(),
        }
    }

    /// Returns a free port of `ip`: with default ports `preferred`, if it is free. A port is free
    /// if both TCP and UDP can bind it.
    pub fn pick(&mut self, ip: IpAddr, preferred: u16) -> anyhow::Result<SocketAddr> {
        if self.choice == PortChoice::Defaults && self.try_assign(SocketAddr::new(ip, preferred)) {
            return Ok(SocketAddr::new(ip, preferred));
        }

        let mut random = rand::rng();
        for _ in 0..MAX_PROBES {
            let address = SocketAddr::new(ip, random.random_range(RANDOM_PORTS));
            if self.try_assign(address) {
                return Ok(address);
            }
        }

        bail!("no free port on {ip} after {MAX_PROBES} probes")
    }

    fn try_assign(&mut self, address: SocketAddr) -> bool {
        let free = !self.assigned.contains(&address)
            && TcpListener::bind(address).is_ok()
            && UdpSocket::bind(address).is_ok();
        if free {
            self.assigned.insert(address);
        }
        free
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    const LOCAL: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn used_default_port_is_replaced() {
        let holder = TcpListener::bind((LOCAL, 0)).unwrap();
        let taken = holder.local_addr().unwrap().port();
        let picked = Ports::new(PortChoice::Defaults).pick(LOCAL, taken).unwrap();
        assert_ne!(picked.port(), taken);
    }

    #[test]
    fn ports_are_assigned_once() {
        let mut ports = Ports::new(PortChoice::Random);
        let picked: BTreeSet<_> = (0..40).map(|_| ports.pick(LOCAL, 1).unwrap()).collect();
        assert_eq!(picked.len(), 40);
    }
}
