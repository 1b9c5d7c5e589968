//! Virtual IPs: one per service for the whole clusterset. It never changes while the service is
//! exported.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};

use crate::endpoint_list::stable_hash;
use crate::ids::ServiceId;

/// Maximum number of provisional VIPs in a registration.
pub const MAX_PROVISIONAL_VIPS: usize = 1_024;

/// Provisional VIPs are in the last sixteenth of the ranges, which the servers assign last.
const PROVISIONAL_DIVISOR: u32 = 16;

/// The virtual IPs of one service. Both have the same offset in their range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vip {
    /// IPv4.
    pub v4: Ipv4Addr,
    /// IPv6.
    pub v6: Ipv6Addr,
}

impl Vip {
    /// Both addresses, IPv4 first.
    pub fn addresses(&self) -> [IpAddr; 2] {
        [self.v4.into(), self.v6.into()]
    }
}

/// The ranges of VIPs. Replicated, so that all servers assign the same addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VipRanges {
    /// IPv4 range with at least four addresses.
    pub v4: Ipv4Net,
    /// IPv6 range.
    pub v6: Ipv6Net,
}

impl VipRanges {
    /// The ranges of clustersets that were created without a configured range before
    /// [`Self::FOR_NEW_CLUSTERSETS`] existed: 240.240.0.0/16 and fd69:7374:686d::/48.
    pub const DEFAULT: Self = Self {
        v4: Ipv4Net::new_assert(Ipv4Addr::new(240, 240, 0, 0), 16),
        v6: Ipv6Net::new_assert(Ipv6Addr::new(0xfd69, 0x7374, 0x686d, 0, 0, 0, 0, 0), 48),
    };

    /// 247.240.0.0/16 and fd69:7374:686d::/48. Other meshes assign addresses in the rest of
    /// 240.0.0.0/4: Istio in 240.240.0.0/16, Consul from 240.0.0.1, and Kuma in 241.0.0.0/8 to
    /// 243.0.0.0/8.
    pub const FOR_NEW_CLUSTERSETS: Self = Self {
        v4: Ipv4Net::new_assert(Ipv4Addr::new(247, 240, 0, 0), 16),
        v6: Self::DEFAULT.v6,
    };

    /// Number of VIPs: that of the smaller range, without its first and last address.
    pub fn capacity(&self) -> u32 {
        let hosts = |bits: u8| {
            1u64.checked_shl(u32::from(bits))
                .unwrap_or(u64::MAX)
                .saturating_sub(2)
        };
        let v4 = hosts(32 - self.v4.prefix_len());
        let v6 = hosts((128 - self.v6.prefix_len()).min(63));
        u32::try_from(v4.min(v6)).unwrap_or(u32::MAX)
    }

    /// The number of `vip`; `None` if it is not in the ranges.
    pub fn index_of(&self, vip: Vip) -> Option<u32> {
        let offset = u32::from(vip.v4).checked_sub(self.v4.network().into())?;
        offset
            .checked_sub(1)
            .filter(|index| self.nth(*index) == Some(vip))
    }

    /// The index of the first provisional VIP.
    pub(crate) fn first_provisional(&self) -> u32 {
        let count = (self.capacity() / PROVISIONAL_DIVISOR).max(1);
        self.capacity().saturating_sub(count)
    }

    /// The VIPs that `service` can get without the servers, best first.
    pub(crate) fn provisional(self, service: &ServiceId) -> impl Iterator<Item = Vip> + use<> {
        let first = self.first_provisional();
        let count = (self.capacity() - first).max(1);
        let hash = stable_hash(&[service.namespace.as_str(), service.name.as_str()]);
        let start = u32::try_from(hash % u64::from(count)).unwrap_or(0);

        (start..count)
            .chain(0..start)
            .filter_map(move |offset| self.nth(first + offset))
    }

    /// The VIP number `index`, from 0; `None` if the ranges are too small.
    pub fn nth(&self, index: u32) -> Option<Vip> {
        if index >= self.capacity() {
            return None;
        }

        let offset = index.checked_add(1)?;
        let v4 = u32::from(self.v4.network()).checked_add(offset)?;
        let v6 = u128::from(self.v6.network()).checked_add(u128::from(offset))?;
        Some(Vip {
            v4: v4.into(),
            v6: v6.into(),
        })
    }
}

impl Default for VipRanges {
    fn default() -> Self {
        Self::DEFAULT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vip_has_the_same_offset_in_both_families() {
        let vip = VipRanges::DEFAULT.nth(4).unwrap();
        assert_eq!(vip.v4, Ipv4Addr::new(240, 240, 0, 5));
        assert_eq!(vip.v6, "fd69:7374:686d::5".parse::<Ipv6Addr>().unwrap());
    }

    #[test]
    fn small_range_runs_out() {
        let ranges = VipRanges {
            v4: "10.0.0.0/30".parse().unwrap(),
            ..VipRanges::DEFAULT
        };
        assert_eq!(ranges.capacity(), 2);
        assert_eq!(ranges.nth(1).unwrap().v4, Ipv4Addr::new(10, 0, 0, 2));
        assert_eq!(ranges.nth(2), None);
    }

    #[test]
    fn range_without_host_addresses_has_no_vips() {
        for v4 in ["10.0.0.0/31", "10.0.0.0/32"] {
            let ranges = VipRanges {
                v4: v4.parse().unwrap(),
                ..VipRanges::DEFAULT
            };
            assert_eq!(ranges.nth(0), None, "{v4}");
        }
    }
}
