//! Leads packets to the router's device: those between processes on one machine, or those from
//! other machines.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use crate::classifier::DirectionLookup;
use crate::device::{Device, run};
use crate::flows::Direction;

/// Which packets a router handles.
pub enum Attachment {
    /// TCP between processes on this machine, with CUBIC. The router swaps the source and
    /// destination address of each packet. So a connection to any address in `subnet` reaches the
    /// same port of `local`, and the replies pass the router too.
    Loopback {
        /// The address on which the processes listen.
        local: IpAddr,
        /// An unused /24 in 127.0.0.0/8, so that no packet can leave the machine.
        subnet: Ipv4Addr,
        /// Called for each SYN.
        lookup: DirectionLookup,
    },
    /// Packets that arrive from other machines, each of which has a router for the opposite
    /// direction. They pass the router before connection tracking and NAT. The router replaces the
    /// interface's ingress qdisc.
    Ingress {
        /// The interface on which they arrive.
        interface: String,
        /// The direction of each source address. Other packets bypass the router.
        sources: BTreeMap<IpAddr, Direction>,
    },
}

impl Attachment {
    pub(crate) fn attach(&self, device: &Device) -> anyhow::Result<()> {
        let name = &device.name;

        match self {
            Self::Loopback { local, subnet, .. } => {
                device.set_ipv4("route_localnet", "1")?;
                // The kernel looks at this table first, where it would find 127.0.0.0/8.
                run(&format!(
                    "ip route add {subnet}/24 dev {name} src {local} table local congctl lock cubic"
                ))
            }
            Self::Ingress { interface, sources } => {
                // Replies leave through the interface. Loose mode allows that, but only for a
                // device with an address.
                device.set_ipv4("rp_filter", "2")?;
                run(&format!("ip address add 127.0.0.2/32 dev {name}"))?;

                // A router that was killed has left its filters.
                self.detach();
                run(&format!("tc qdisc add dev {interface} ingress"))?;

                sources.keys().flat_map(filters).try_for_each(|filter| {
                    run(&format!(
                        "tc filter add dev {interface} parent ffff: {filter} action mirred egress redirect dev {name}"
                    ))
                })
            }
        }
    }

    /// Removes what does not end with the device.
    fn detach(&self) {
        if let Self::Ingress { interface, .. } = self {
            // Fails if there is no such qdisc.
            let _ = run(&format!("tc qdisc del dev {interface} ingress"));
        }
    }
}

fn filters(source: &IpAddr) -> Vec<String> {
    if source.is_ipv4() {
        return vec![format!("protocol ip u32 match ip src {source}/32")];
    }
    // Only TCP and UDP: neighbor discovery must stay on its interface.
    let filter = |protocol| {
        format!("protocol ipv6 u32 match ip6 src {source}/128 match ip6 protocol {protocol} 0xff")
    };
    [6, 17].map(filter).into()
}

impl Drop for Attachment {
    fn drop(&mut self) {
        self.detach();
    }
}

impl fmt::Debug for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Loopback { subnet, .. } => write!(f, "Loopback({subnet}/24)"),
            Self::Ingress { interface, .. } => write!(f, "Ingress({interface})"),
        }
    }
}
