//! The terms of promotions. A term is an annotation, so a user can write any number. The term of
//! `isthmus promote` is a time in milliseconds whose last three digits are a checksum.
//!
//! The checksum tells a promotion from a number that a user has chosen, or copied from another
//! cluster. It is no signature: a user who may annotate an export may also run the command.

use std::ops::Range;

use super::ActiveCluster;
use crate::endpoint_list::stable_hash;
use crate::ids::{ClusterId, UnixMillis};

/// The terms that are times, from the year 2020 on.
const TIMES: Range<u64> = 1_600_000_000_000..10_000_000_000_000;
/// The terms of the promotions that follow a term which leaves no room above it. They are times
/// too, counted from the start of the range.
const RESERVED: Range<u64> = 18_000_000_000_000_000_000..18_000_010_000_000_000_000;
/// How far a reserved term may be ahead of the clusterset's time.
const MAX_AHEAD_MILLIS: u64 = 24 * 3_600 * 1_000;

impl ActiveCluster {
    /// The claim of a promotion of `cluster` at the clusterset's time `now`. It outranks the `known`
    /// claims, and each promotion that is at least a second older.
    pub fn promotion<'a>(
        cluster: &ClusterId,
        known: impl IntoIterator<Item = &'a Self>,
        now: UnixMillis,
    ) -> Self {
        let mut floor = now.0.max(TIMES.start);
        for claim in known {
            if claim.term >= RESERVED.start {
                floor = floor.max(RESERVED.start.saturating_add(now.0));
            }
            if claim.term < RESERVED.start || claim.is_reserved() {
                floor = floor.max(claim.term);
            }
        }

        Self::promotion_above(cluster, floor)
    }

    /// Whether `isthmus promote` has chosen the term for this cluster.
    pub fn is_promotion(&self) -> bool {
        (TIMES.start..RESERVED.end).contains(&self.term)
            && self.term % 1_000 == checksum(&self.cluster, self.term / 1_000)
    }

    /// The higher rank wins. It follows the term, except that a reserved term beats all others.
    pub fn rank(&self) -> impl Ord + use<> {
        (self.is_reserved(), self.term)
    }

    /// Whether it has a reserved term that no promotion can have chosen yet. The last of these terms
    /// would never be outranked.
    pub fn is_premature(&self, now: UnixMillis) -> bool {
        self.is_reserved() && self.term - RESERVED.start > now.plus(MAX_AHEAD_MILLIS).0
    }

    /// The same promotion with a checksum, if the term is a time without one, as in release 0.5.
    pub fn with_checksum(&self) -> Option<Self> {
        if self.is_promotion() || !TIMES.contains(&self.term) {
            return None;
        }
        Some(Self::promotion_above(&self.cluster, self.term))
    }

    fn promotion_above(cluster: &ClusterId, term: u64) -> Self {
        let second = term / 1_000 + 1;
        Self {
            term: second
                .saturating_mul(1_000)
                .saturating_add(checksum(cluster, second)),
            cluster: cluster.clone(),
        }
    }

    fn is_reserved(&self) -> bool {
        RESERVED.contains(&self.term) && self.is_promotion()
    }
}

/// From 1 to 999, so that no round number is a promotion.
fn checksum(cluster: &ClusterId, second: u64) -> u64 {
    stable_hash(&[cluster.as_str(), &second.to_string()]) % 999 + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::parse;

    const NOW: UnixMillis = UnixMillis(1_800_000_000_123);

    fn claim(cluster: &str, term: u64) -> ActiveCluster {
        ActiveCluster {
            term,
            cluster: parse(cluster),
        }
    }

    #[test]
    fn promotion_outranks_any_term_and_the_previous_promotion() {
        let edges = [RESERVED.start - 1, RESERVED.start, RESERVED.end];
        for term in [0, 7, NOW.0, 1 << 63, u64::MAX - 1, u64::MAX]
            .into_iter()
            .chain(edges)
        {
            let written = claim("west", term);
            let first = ActiveCluster::promotion(&parse("east"), [&written], NOW);
            let second = ActiveCluster::promotion(&parse("west"), [&written, &first], NOW);

            assert!(written.rank() < first.rank(), "{term}");
            assert!(first.rank() < second.rank(), "{term}");
            assert!(first.is_promotion() && second.is_promotion(), "{term}");
            assert!(!second.is_premature(NOW), "{term}");
        }
    }

    #[test]
    fn later_promotion_wins_without_knowing_the_earlier_one() {
        for (one, other) in [("east", "west"), ("west", "east")] {
            let earlier = ActiveCluster::promotion(&parse(one), [], NOW);
            let later = ActiveCluster::promotion(&parse(other), [], NOW.plus(1_000));
            assert!(earlier.rank() < later.rank());
        }
    }

    #[test]
    fn written_or_copied_term_is_no_promotion() {
        let copied = ActiveCluster::promotion(&parse("west"), [], NOW).term;
        for term in [0, 1, NOW.0, 1_800_000_000_000, copied, u64::MAX] {
            assert!(!claim("south", term).is_promotion(), "{term}");
        }
    }

    #[test]
    fn last_reserved_term_is_premature() {
        let last = ActiveCluster::promotion_above(&parse("west"), RESERVED.end - 2_000);
        assert!(last.is_promotion() && last.is_premature(NOW));
    }

    #[test]
    fn only_a_time_gets_a_checksum() {
        let stored = claim("west", NOW.0);
        let converted = stored.with_checksum().unwrap();

        assert!(converted.is_promotion() && converted.rank() > stored.rank());
        assert_eq!(converted.with_checksum(), None);
        assert_eq!(claim("west", 7).with_checksum(), None);
    }
}
