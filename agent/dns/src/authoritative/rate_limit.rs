//! Limits UDP responses, so that queries with a forged source cannot flood another network.

use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Number of counters; they need 1 MiB. Prefixes with the same hash share a counter, so no query
/// can evict or add one.
const BUCKETS: usize = 65_536;
/// Ports of echo, daytime, quote of the day, chargen and time. These services reply to any
/// datagram, so a response would start a loop.
const REPLYING_PORTS: [u16; 5] = [7, 13, 17, 19, 37];

/// What a client gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The full response.
    Respond,
    /// A truncated response without records. A real resolver then asks over TCP.
    Slip,
    /// Nothing.
    Drop,
}

/// Counts the queries of each prefix in the current second.
#[derive(Debug)]
pub(super) struct RateLimiter {
    per_second: u32,
    /// Has a random key, so that a client cannot choose a prefix that shares the counter of another
    /// one.
    hasher: RandomState,
    buckets: Vec<Bucket>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Bucket {
    second: u64,
    queries: u64,
}

impl RateLimiter {
    /// Zero means no limit.
    pub(super) fn new(per_second: u32) -> Self {
        let buckets = vec![Bucket::default(); if per_second == 0 { 0 } else { BUCKETS }];
        Self {
            per_second,
            hasher: RandomState::new(),
            buckets,
        }
    }

    /// Counts a query. Above the limit, every second response slips.
    pub(super) fn check(&mut self, client: SocketAddr, second: u64) -> Verdict {
        if REPLYING_PORTS.contains(&client.port()) {
            return Verdict::Drop;
        }

        let index = self.hasher.hash_one(prefix(client.ip())) % BUCKETS as u64;
        let bucket = usize::try_from(index)
            .ok()
            .and_then(|index| self.buckets.get_mut(index));
        let Some(bucket) = bucket else {
            return Verdict::Respond;
        };

        if bucket.second != second {
            *bucket = Bucket { second, queries: 0 };
        }

        bucket.queries += 1;
        match bucket.queries.saturating_sub(self.per_second.into()) {
            0 => Verdict::Respond,
            excess if excess % 2 == 1 => Verdict::Slip,
            _ => Verdict::Drop,
        }
    }
}

/// The /24 or /56 of an address.
pub(super) fn prefix(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(v4) => Ipv4Addr::from_bits(v4.to_bits() & (u32::MAX << 8)).into(),
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() & (u128::MAX << 72)).into(),
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;

    use super::Verdict::{Drop, Respond, Slip};
    use super::*;

    #[test]
    fn prefix_over_its_limit_slips_until_the_next_second() {
        let mut limiter = RateLimiter::new(2);
        let mut check = |client: &str, second| limiter.check(parse(client), second);
        let verdicts = [1, 2, 3, 4, 5].map(|host| check(&format!("192.0.2.{host}:5000"), 7));
        assert_eq!(verdicts, [Respond, Respond, Slip, Drop, Slip]);
        // One of them may share the counter.
        assert!([check("198.51.100.1:5000", 7), check("203.0.113.1:5000", 7)].contains(&Respond));
        assert_eq!(check("192.0.2.1:5000", 8), Respond);
    }

    #[test]
    fn zero_limits_only_replying_ports() {
        let mut limiter = RateLimiter::new(0);
        assert!((0..10).all(|_| limiter.check(parse("192.0.2.1:53"), 0) == Respond));
        assert_eq!(limiter.check(parse("192.0.2.1:19"), 0), Drop);
    }

    #[test]
    fn clients_are_grouped_by_prefix() {
        for (address, expected) in [
            ("192.0.2.77", "192.0.2.0"),
            ("::ffff:192.0.2.77", "192.0.2.0"),
            ("2001:db8:1:2ff::1", "2001:db8:1:200::"),
        ] {
            assert_eq!(prefix(parse(address)), parse::<IpAddr>(expected));
        }
    }
}
