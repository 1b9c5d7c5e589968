//! Sets of addresses, as CIDR blocks and as plain ranges.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::IpRange;

/// Addresses, as sorted blocks that do not overlap.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressSet(Vec<IpNet>);

impl FromIterator<IpRange> for AddressSet {
    fn from_iter<I: IntoIterator<Item = IpRange>>(blocks: I) -> Self {
        let blocks = blocks.into_iter().map(|IpRange(block)| block).collect();
        Self(IpNet::aggregate(&blocks))
    }
}

impl AddressSet {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        let index = self.0.partition_point(|block| block.broadcast() < address);
        self.0.get(index).is_some_and(|it| it.contains(&address))
    }

    pub fn blocks(&self) -> impl Iterator<Item = IpNet> {
        self.0.iter().copied()
    }
}

impl IpRange {
    /// The blocks in this range of a node from which a new pod can get its address. CNIs keep the
    /// first two addresses for the node.
    pub fn free_blocks(self, mut used: BTreeSet<IpAddr>) -> Vec<Self> {
        let first = self.0.network();
        used.insert(first);
        used.extend(step(first, 1));
        blocks_without(self.0.trunc(), &used)
    }
}

fn blocks_without(block: IpNet, used: &BTreeSet<IpAddr>) -> Vec<IpRange> {
    let mut inside = used.range(block.network()..=block.broadcast());
    if inside.next().is_none() {
        return vec![IpRange(block)];
    }

    // A single address has no halves.
    let halves = block.subnets(block.prefix_len() + 1).into_iter().flatten();
    halves.flat_map(|half| blocks_without(half, used)).collect()
}

/// The addresses for which `includes` is true. Its result may change only at the ends of `blocks`.
pub fn ranges_where<'a>(
    blocks: impl IntoIterator<Item = &'a IpRange>,
    mut includes: impl FnMut(IpAddr) -> bool,
) -> Vec<RangeInclusive<IpAddr>> {
    let mut starts = BTreeSet::from([Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]);
    for IpRange(block) in blocks {
        starts.insert(block.network());
        starts.extend(step(block.broadcast(), 1));
    }

    let mut ranges: Vec<RangeInclusive<IpAddr>> = Vec::new();
    let mut starts = starts.into_iter().peekable();
    while let Some(first) = starts.next() {
        if !includes(first) {
            continue;
        }

        let next = starts.peek().filter(|it| it.is_ipv4() == first.is_ipv4());
        let last = next
            .and_then(|next| step(*next, -1))
            .unwrap_or_else(|| last_of_family(first));

        match ranges.last_mut() {
            Some(before) if step(*before.end(), 1) == Some(first) => {
                *before = *before.start()..=last;
            }
            _ => ranges.push(first..=last),
        }
    }
    ranges
}

/// Whether the result of [`ranges_where`] has all addresses.
pub fn is_complete(ranges: &[RangeInclusive<IpAddr>]) -> bool {
    ranges == ranges_where([], |_| true)
}

/// `None` beyond the ends of the IP family.
fn step(address: IpAddr, by: i8) -> Option<IpAddr> {
    Some(match address {
        IpAddr::V4(v4) => Ipv4Addr::from_bits(v4.to_bits().checked_add_signed(by.into())?).into(),
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits().checked_add_signed(by.into())?).into(),
    })
}

fn last_of_family(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => Ipv4Addr::from_bits(u32::MAX).into(),
        IpAddr::V6(_) => Ipv6Addr::from_bits(u128::MAX).into(),
    }
}
