//! Reserves a block of loopback addresses for each cluster's VIPs and pods.
//!
//! VIPs use the services' own ports, so labs on the same machine must not share a block. A
//! listening socket marks a block as reserved; the kernel closes it however the lab ends.

use std::net::{IpAddr, Ipv4Addr, TcpListener};

use anyhow::{Context, bail};
use rand::seq::SliceRandom;

use crate::ports::PortChoice;

/// A listener on this port of `127.<octet>.255.254` reserves the block.
const LOCK_PORT: u16 = 7999;
/// The range of second octets that labs may use.
const FIRST: u8 = 20;
const LAST: u8 = 254;
/// The first octet for labs with default ports. 240 is the federation's own range.
const FIRST_DEFAULT: u8 = 241;

/// The block `127.<octet>.0.0/16`, reserved while this value exists.
#[derive(Debug)]
pub struct LoopbackBlock {
    octet: u8,
    _lock: TcpListener,
}

impl LoopbackBlock {
    /// Reserves `count` blocks.
    pub fn reserve(count: usize, choice: PortChoice) -> anyhow::Result<Vec<Self>> {
        let mut blocks = Vec::new();
        for octet in candidates(choice) {
            if blocks.len() == count {
                break;
            }
            if let Ok(lock) = TcpListener::bind((Ipv4Addr::new(127, octet, 255, 254), LOCK_PORT)) {
                blocks.push(Self { octet, _lock: lock });
            }
        }

        if blocks.len() < count {
            bail!(
                "only {} of {count} loopback address blocks are free: stop another lab first",
                blocks.len()
            );
        }

        Ok(blocks)
    }

    /// Reserves one random block, for processes outside a lab.
    pub fn reserve_one() -> anyhow::Result<Self> {
        Self::reserve(1, PortChoice::Random)?
            .pop()
            .context("no loopback address block is free")
    }

    /// The address for the listeners of daemons. Unlike on 127.0.0.1, no other lab or test can take
    /// one of its ports between the probe and its use, or while the daemon restarts.
    pub fn daemon_address(&self) -> IpAddr {
        Ipv4Addr::new(127, self.octet, 253, 1).into()
    }

    /// The second octet.
    pub fn octet(&self) -> u8 {
        self.octet
    }
}

fn candidates(choice: PortChoice) -> Vec<u8> {
    let mut others: Vec<u8> = (FIRST..FIRST_DEFAULT - 1).collect();
    others.shuffle(&mut rand::rng());
    match choice {
        PortChoice::Random => others,
        PortChoice::Defaults => (FIRST_DEFAULT..=LAST).chain(others).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn labs_do_not_share_blocks() {
        let one = LoopbackBlock::reserve(3, PortChoice::Random).unwrap();
        let two = LoopbackBlock::reserve(3, PortChoice::Random).unwrap();
        let octets: BTreeSet<u8> = one.iter().chain(&two).map(LoopbackBlock::octet).collect();
        assert_eq!(octets.len(), 6);
    }

    #[test]
    fn federation_vip_range_is_not_reserved() {
        for choice in [PortChoice::Defaults, PortChoice::Random] {
            assert!(!candidates(choice).contains(&240));
        }
    }
}
