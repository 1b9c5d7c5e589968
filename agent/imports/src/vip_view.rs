//! The federation's VIPs as seen in one cluster.
//!
//! The federation assigns each service one VIP. Clusters that share a kernel, as in the lab, map
//! the VIP range to a block of their own and keep the host bits.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use federation_model::Vip;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

pub use federation_model::IpFamily;

/// The IP families that the cluster uses, and the blocks that replace the federation's VIP ranges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VipView {
    v4: Option<Family<Ipv4Net>>,
    v6: Option<Family<Ipv6Net>>,
}

/// An IP family in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Family<Net> {
    /// The federation's addresses.
    Unmapped,
    /// The federation's host bits in this block.
    Mapped(Net),
}

/// Why the configured view is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidVipView {
    /// No family is configured.
    #[error("no IP family is configured; set IPv4, IPv6 or both")]
    NoFamily,
    /// The block's family is not configured.
    #[error("the family of block {0} is not in ip_families; add it or remove the block")]
    UnusedBlock(IpNet),
    /// Two blocks of one family.
    #[error("block {0} is the second one of its family; only one is allowed")]
    SecondBlock(IpNet),
}

impl VipView {
    /// A view with these families and at most one block for each. A block has the prefix length of
    /// the federation's range.
    pub fn new(families: &[IpFamily], blocks: &[IpNet]) -> Result<Self, InvalidVipView> {
        let used = |family| families.contains(&family);
        let mut view = Self {
            v4: used(IpFamily::IPv4).then_some(Family::Unmapped),
            v6: used(IpFamily::IPv6).then_some(Family::Unmapped),
        };

        if families.is_empty() {
            return Err(InvalidVipView::NoFamily);
        }

        for block in blocks {
            let mapped = match block {
                IpNet::V4(net) => map_family(&mut view.v4, *net),
                IpNet::V6(net) => map_family(&mut view.v6, *net),
            };
            mapped.map_err(|error| match error {
                MapError::UnusedFamily => InvalidVipView::UnusedBlock(*block),
                MapError::AlreadyMapped => InvalidVipView::SecondBlock(*block),
            })?;
        }

        Ok(view)
    }

    /// Both families, with the federation's addresses.
    pub fn unmapped() -> Self {
        Self {
            v4: Some(Family::Unmapped),
            v6: Some(Family::Unmapped),
        }
    }

    /// The addresses of `vip` in this cluster, IPv4 first.
    pub fn addresses(&self, vip: &Vip) -> Vec<IpAddr> {
        let v4 = self.v4.map(|family| match family {
            Family::Unmapped => vip.v4,
            Family::Mapped(net) => {
                let host = u32::from(vip.v4) & u32::from(net.hostmask());
                Ipv4Addr::from(u32::from(net.network()) | host)
            }
        });

        let v6 = self.v6.map(|family| match family {
            Family::Unmapped => vip.v6,
            Family::Mapped(net) => {
                let host = u128::from(vip.v6) & u128::from(net.hostmask());
                Ipv6Addr::from(u128::from(net.network()) | host)
            }
        });

        v4.map(IpAddr::from)
            .into_iter()
            .chain(v6.map(IpAddr::from))
            .collect()
    }

    /// Whether the cluster uses the IP family of `address`.
    pub fn uses(&self, address: IpAddr) -> bool {
        if address.is_ipv4() {
            self.v4.is_some()
        } else {
            self.v6.is_some()
        }
    }
}

enum MapError {
    UnusedFamily,
    AlreadyMapped,
}

fn map_family<Net>(family: &mut Option<Family<Net>>, net: Net) -> Result<(), MapError> {
    match family {
        Some(used @ Family::Unmapped) => {
            *used = Family::Mapped(net);
            Ok(())
        }
        Some(Family::Mapped(_)) => Err(MapError::AlreadyMapped),
        None => Err(MapError::UnusedFamily),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(families: &[IpFamily], blocks: &[&str]) -> Vec<String> {
        let blocks: Vec<IpNet> = blocks.iter().map(|b| b.parse().unwrap()).collect();
        let vip = Vip {
            v4: "240.240.3.7".parse().unwrap(),
            v6: "fd69:7374:686d::307".parse().unwrap(),
        };

        VipView::new(families, &blocks)
            .unwrap()
            .addresses(&vip)
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn addresses_keep_host_bits_and_cover_only_used_families() {
        use IpFamily::{IPv4, IPv6};

        assert_eq!(
            addresses(&[IPv4, IPv6], &[]),
            ["240.240.3.7", "fd69:7374:686d::307"]
        );
        assert_eq!(addresses(&[IPv4], &["127.241.0.0/16"]), ["127.241.3.7"]);

        assert_eq!(
            addresses(&[IPv6, IPv4], &["fd00::/48"]),
            ["240.240.3.7", "fd00::307"]
        );
        assert_eq!(addresses(&[IPv6], &[]), ["fd69:7374:686d::307"]);
    }

    #[test]
    fn contradictory_views_are_rejected() {
        let net = |text: &str| text.parse::<IpNet>().unwrap();
        let view = |families: &[IpFamily], blocks: &[IpNet]| VipView::new(families, blocks);
        assert_eq!(view(&[], &[]), Err(InvalidVipView::NoFamily));

        let v6 = net("fd00::/48");
        assert_eq!(
            view(&[IpFamily::IPv4], &[v6]),
            Err(InvalidVipView::UnusedBlock(v6))
        );

        let v4 = net("127.241.0.0/16");
        assert_eq!(
            view(&[IpFamily::IPv4], &[v4, v4]),
            Err(InvalidVipView::SecondBlock(v4))
        );
    }
}
