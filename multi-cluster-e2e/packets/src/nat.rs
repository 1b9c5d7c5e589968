//! Real NAT in front of one site: nftables and connection tracking, in a network namespace between
//! two TUN devices.
//!
//! The router has already swapped the addresses of the packets that it passes in. So the site's
//! clients have addresses of the router's subnet, and all servers have the local address. The
//! namespace ends when the devices are closed.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use anyhow::Context;
use nix::sched::{CloneFlags, unshare};

use crate::device::{Device, run};

pub(crate) struct Nat {
    /// The source address that servers see.
    pub(crate) public: IpAddr,
    /// Towards the site.
    pub(crate) inside: Arc<Device>,
    /// Towards the servers.
    pub(crate) outside: Arc<Device>,
}

impl Nat {
    /// Creates a NAT without state. `public` is an address in the /24 `subnet`.
    pub(crate) fn create(public: IpAddr, local: IpAddr, subnet: Ipv4Addr) -> anyhow::Result<Self> {
        // Only this thread and its child processes are in the namespace.
        let creation = std::thread::Builder::new()
            .name("nat".to_owned())
            .spawn(move || {
                unshare(CloneFlags::CLONE_NEWNET)
                    .context("cannot create a network namespace: NAT needs root")?;
                let inside = Arc::new(Device::create()?);
                let outside = Arc::new(Device::create()?);
                run(&format!("nft {}", rules(&inside.name, public)))?;

                for (device, network) in [
                    (&inside, format!("{subnet}/24")),
                    (&outside, local.to_string()),
                ] {
                    device.set_ipv4("route_localnet", "1")?;
                    device.set_ipv4("forwarding", "1")?;
                    run(&format!("ip route add {network} dev {}", device.name))?;
                }

                Ok(Self {
                    public,
                    inside,
                    outside,
                })
            })?;

        creation
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Only a SYN from inside creates state. Other packets without state get no reset, which is the
/// harder case for both ends.
fn rules(inside: &str, public: IpAddr) -> String {
    format!(
        "table ip nat {{
            chain forward {{
                type filter hook forward priority filter; policy drop;
                ct state established accept;
                iifname {inside} tcp flags & (syn | ack) == syn ct state new accept;
            }};
            chain postrouting {{
                type nat hook postrouting priority srcnat;
                snat to {public};
            }};
        }}"
    )
}

/// Checks that this process can put a site behind NAT.
///
/// # Errors
/// Without root, TUN devices, iproute2 or nftables.
pub fn check_nat_support() -> anyhow::Result<()> {
    let subnet = Ipv4Addr::new(127, 0, 1, 0);
    Nat::create(
        Ipv4Addr::new(127, 0, 1, 1).into(),
        Ipv4Addr::LOCALHOST.into(),
        subnet,
    )
    .map(drop)
}
