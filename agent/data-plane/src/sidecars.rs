//! How sidecars reach each other.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// Some of the ports of a pod. The default has none.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PortSet {
    /// Whether it has all ports except `exceptions`, rather than only these.
    pub by_default: bool,
    /// See `by_default`.
    pub exceptions: BTreeSet<u16>,
}

impl PortSet {
    /// All ports.
    pub fn all() -> Self {
        Self {
            by_default: true,
            exceptions: BTreeSet::new(),
        }
    }

    /// Whether the port is one of them.
    pub fn contains(&self, port: u16) -> bool {
        self.by_default != self.exceptions.contains(&port)
    }

    /// The ports that are in both sets.
    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        let by_default = self.by_default && other.by_default;
        let differs = |port: &&u16| (self.contains(**port) && other.contains(**port)) != by_default;
        let exceptions = self
            .exceptions
            .union(&other.exceptions)
            .filter(differs)
            .copied()
            .collect();

        Self {
            by_default,
            exceptions,
        }
    }
}

/// What proxies do with connections to other destinations than Services and pods of the mesh.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum OutboundTrafficPolicy {
    /// Forward them unchanged.
    #[default]
    AllowAny,
    /// Close them.
    RegistryOnly,
}

/// The range around the address of a pod, as its first address and the length of its prefix.
/// The set of ranges changes only when a node gets its first pod with a sidecar, so that
/// sidecars rarely need a new listener.
pub fn range_of(pod: IpAddr) -> (IpAddr, u32) {
    match pod {
        IpAddr::V4(address) => (IpAddr::from((address.to_bits() & !0xff).to_be_bytes()), 24),
        IpAddr::V6(address) => (
            IpAddr::from((address.to_bits() & !0xffff).to_be_bytes()),
            112,
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_of_two_sets() {
        let set = |by_default, exceptions: &[u16]| PortSet {
            by_default,
            exceptions: exceptions.iter().copied().collect(),
        };

        let sets = [
            set(true, &[]),
            set(true, &[1, 2]),
            set(false, &[]),
            set(false, &[2, 3]),
        ];

        for (one, other) in sets
            .iter()
            .flat_map(|one| sets.iter().map(move |other| (one, other)))
        {
            for port in 1..5 {
                let expected = one.contains(port) && other.contains(port);
                assert_eq!(
                    one.and(other).contains(port),
                    expected,
                    "{port}: {one:?} and {other:?}"
                );
            }
        }
    }
}
