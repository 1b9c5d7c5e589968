//! Session affinity: a client always gets the same target (core/v1 `sessionAffinity: ClientIP`).

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU64;

use federation_model::EndpointId;
use federation_model::endpoint_list::stable_hash;

use crate::random::mix;

/// Begins the ALPN protocol that carries a key. It is never negotiated.
const ALPN_PREFIX: &str = "isthmus-client/";

/// Identifies a client. All gateways compute the same key and therefore choose the same targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ClientKey(NonZeroU64);

impl ClientKey {
    /// The key of an IP address.
    pub fn of(client: IpAddr) -> Self {
        Self(NonZeroU64::new(number(client)).unwrap_or(NonZeroU64::MIN))
    }

    /// The key of a single port of a client.
    pub fn of_port(client: SocketAddr) -> Self {
        let number = mix(number(client.ip()) ^ u64::from(client.port()));
        Self(NonZeroU64::new(number).unwrap_or(NonZeroU64::MIN))
    }

    /// The key of a client with a name, such as a pod.
    pub fn of_name(name: &str) -> Self {
        Self(NonZeroU64::new(stable_hash(&[name])).unwrap_or(NonZeroU64::MIN))
    }

    /// The key of all clients that have selected an endpoint.
    pub fn of_endpoint(id: EndpointId) -> Self {
        Self(NonZeroU64::new(id.0).unwrap_or(NonZeroU64::MIN))
    }

    /// Encodes the key for a gateway that may forward the connection, and then reads only the
    /// ClientHello.
    pub fn to_alpn(self) -> String {
        format!("{ALPN_PREFIX}{:x}", self.0)
    }

    /// Decodes the result of [`Self::to_alpn`].
    pub fn from_alpn(protocol: &[u8]) -> Option<Self> {
        let digits = str::from_utf8(protocol).ok()?.strip_prefix(ALPN_PREFIX)?;
        NonZeroU64::new(u64::from_str_radix(digits, 16).ok()?).map(Self)
    }

    /// Encodes the key for another gateway. Zero: the client has no session affinity.
    pub fn to_bytes(key: Option<Self>) -> [u8; 8] {
        key.map_or(0, |key| key.0.get()).to_be_bytes()
    }

    /// Decodes the key from another gateway.
    pub fn from_bytes(bytes: [u8; 8]) -> Option<Self> {
        NonZeroU64::new(u64::from_be_bytes(bytes)).map(Self)
    }

    /// The first `limit` of `all` in the order for this client. The chance to be first is
    /// proportional to the weight. A new target or a higher weight only takes clients from others
    /// (weighted rendezvous hashing).
    pub fn order<T>(
        self,
        all: impl IntoIterator<Item = T>,
        limit: usize,
        target: impl Fn(&T) -> (SocketAddr, u32),
    ) -> Vec<T> {
        let mut all: Vec<(f64, T)> = all
            .into_iter()
            .map(|item| (self.distance(target(&item)), item))
            .collect();
        all.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        all.into_iter().map(|(_, item)| item).take(limit).collect()
    }

    /// A value from an exponential distribution with the weight as its rate. The smallest of
    /// several such values belongs to each target with a chance proportional to its weight.
    fn distance(self, (address, weight): (SocketAddr, u32)) -> f64 {
        let hash = mix(self.0.get() ^ mix(number(address.ip()) ^ u64::from(address.port())));
        // Above 0 and at most 1. 32 bits are enough to distinguish a few thousand targets.
        let chance = (f64::from(u32::try_from(hash >> 32).unwrap_or(0)) + 1.0) / 4_294_967_296.0;
        -chance.ln() / f64::from(weight.max(1))
    }
}

fn number(ip: IpAddr) -> u64 {
    let ip = match ip {
        IpAddr::V4(v4) => v4.to_ipv6_mapped(),
        IpAddr::V6(v6) => v6,
    };
    let [high, low] =
        [0, 64].map(|shift| u64::try_from((ip.to_bits() << shift) >> 64).unwrap_or(0));
    mix(mix(high) ^ low)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn client(number: u32) -> ClientKey {
        ClientKey::of(IpAddr::from(number.to_be_bytes()))
    }

    fn first(client: ClientKey, targets: &[(u16, u32)]) -> u16 {
        let at = |(port, weight): &(u16, u32)| (SocketAddr::from(([192, 0, 2, 1], *port)), *weight);
        client.order(targets, 1, |target| at(target))[0].0
    }

    #[test]
    fn weight_change_moves_few_clients() {
        let before = [(1, 700), (2, 200), (3, 100)];
        let after = [(1, 500), (2, 400), (3, 100)];
        let mut firsts = BTreeMap::new();
        let mut moved = 0;

        for number in 0..10_000 {
            let was = first(client(number), &before);
            let is = first(client(number), &after);
            *firsts.entry(was).or_insert(0_u32) += 1;
            moved += u32::from(was != is);
            assert!(was == is || (was != 2 && is != 1), "{was} to {is}");
            let without = first(client(number), &before[..2]);
            assert!(without == was || was == 3, "{was} to {without}");
        }

        for (target, expected) in [(1, 7_000), (2, 2_000), (3, 1_000)] {
            assert!(
                firsts[&target].abs_diff(expected) < 200,
                "{target}: {firsts:?}"
            );
        }

        // At least 2,000 clients must move.
        assert!((1_800..2_600).contains(&moved), "{moved}");
    }

    #[test]
    fn key_depends_on_the_ip_address_and_survives_encoding() {
        let [v4, mapped] =
            ["192.0.2.1", "::ffff:192.0.2.1"].map(|ip| ClientKey::of(ip.parse().unwrap()));
        assert_eq!(v4, mapped);
        assert_ne!(v4, ClientKey::of("2001:db8::1".parse().unwrap()));

        assert_eq!(
            ClientKey::from_bytes(ClientKey::to_bytes(Some(v4))),
            Some(v4)
        );
        assert_eq!(ClientKey::from_bytes(ClientKey::to_bytes(None)), None);
        assert_eq!(ClientKey::from_alpn(v4.to_alpn().as_bytes()), Some(v4));
    }
}
