//! Divides traffic among exporters. Near ones take all of it while enough of their endpoints are
//! ready, and pass it on in proportion when they are not.

use std::cmp::Reverse;

use crate::drain::Traffic;
use crate::policy::FailoverPolicy;

/// The sum of all shares, which are thousandths.
pub const TOTAL_SHARE: u32 = 1_000;
/// The unit of intermediate results, so that rounding errors stay far below a thousandth.
const WHOLE: u64 = 1_000_000_000;

/// The capacity that one exporter offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Offer {
    pub(super) tier: u8,
    /// Ready endpoints.
    pub(super) ready: u32,
    /// All endpoints.
    pub(super) total: u32,
    /// Its weight within the tier; absent: by ready endpoints.
    pub(super) weight: Option<u32>,
    /// Traffic allowed by drains and ramp-up.
    pub(super) traffic: Traffic,
    /// Whether it is used only if no healthy exporter remains.
    pub(super) last_resort: bool,
    /// Whether the policy's largest share applies to it.
    pub(super) limited: bool,
}

/// The limits of a policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Rules {
    /// Percentage of ready endpoints with which a tier takes all traffic.
    enough: u64,
    /// The largest share of a limited exporter, out of [`WHOLE`].
    most: u64,
}

impl Rules {
    pub(super) fn of(policy: &FailoverPolicy) -> Self {
        let percent = |percent: u8| u64::from(percent.clamp(1, 100));
        Self {
            enough: percent(policy.threshold),
            most: percent(policy.max_share) * WHOLE / 100,
        }
    }
}

impl Offer {
    /// Its capacity relative to others in the tier.
    fn capacity(&self) -> u128 {
        match self.weight {
            Some(weight) if self.ready > 0 => {
                u128::from(weight.max(1)) * u128::from(self.ready) * 1_000
                    / u128::from(self.total.max(self.ready))
            }
            Some(_) => 0,
            None => u128::from(self.ready),
        }
    }
}

/// The share of each offer in thousandths. They add up to [`TOTAL_SHARE`], or to zero if no
/// endpoint is ready. Offers must be sorted by tier.
///
/// A partly drained exporter keeps that part of its share, and the rest goes where it would go
/// after a full drain. The shares therefore change smoothly during a drain.
pub(super) fn shares(offers: &[Offer], rules: Rules) -> Vec<u32> {
    let mut sums = vec![0_u64; offers.len()];
    let mut levels: Vec<Traffic> = offers.iter().map(|offer| offer.traffic).collect();
    levels.sort_unstable();
    levels.dedup();

    let mut below = 0;
    for level in levels.into_iter().filter(|level| *level > Traffic::NONE) {
        // Weight of the traffic levels between the previous one and this one, in which only offers
        // with at least this traffic take part.
        let weight = u64::from(level.get()) - below;
        below = u64::from(level.get());
        for (sum, share) in sums.iter_mut().zip(undrained(offers, rules, level)) {
            *sum += share * weight / 100;
        }
    }

    thousandths(&sums)
}

/// The shares out of [`WHOLE`] if only offers with at least `level` of their traffic take part.
fn undrained(offers: &[Offer], rules: Rules, level: Traffic) -> Vec<u64> {
    let mut shares = vec![0; offers.len()];
    let mut left = WHOLE;
    let mut of_tiers = shares.iter_mut();

    for tier in offers.chunk_by(|a, b| a.tier == b.tier) {
        let shares: Vec<&mut u64> = of_tiers.by_ref().take(tier.len()).collect();
        let counts =
            |offer: &&Offer| offer.traffic >= level && (!offer.last_resort || left == WHOLE);
        let ready: u64 = tier
            .iter()
            .filter(counts)
            .map(|offer| u64::from(offer.ready))
            .sum();

        let total: u64 = tier
            .iter()
            .filter(counts)
            .map(|offer| u64::from(offer.total.max(offer.ready)))
            .sum();

        if ready == 0 {
            continue;
        }

        // Use 128 bits, because exporters report any number of endpoints.
        let room = u128::from(left) * u128::from(ready) * 100
            / (u128::from(total) * u128::from(rules.enough));
        let room = u64::try_from(room).map_or(left, |room| room.min(left));

        let takers = shares
            .into_iter()
            .zip(tier)
            .filter(|(_, offer)| counts(offer))
            .collect();
        left -= divide(room, takers, rules.most);
    }

    // Scale up what the exporters have no room for.
    let taken = WHOLE - left;
    if taken > 0 {
        for share in &mut shares {
            *share = u64::try_from(u128::from(*share) * u128::from(WHOLE) / u128::from(taken))
                .unwrap_or(WHOLE);
        }
    }

    shares
}

/// Divides `room` among the exporters of one tier and returns how much they took. That is less than
/// `room` if all of them reach `most`.
fn divide(room: u64, mut takers: Vec<(&mut u64, &Offer)>, most: u64) -> u64 {
    let mut left = room;
    loop {
        let parts: u128 = takers.iter().map(|(_, offer)| offer.capacity()).sum();
        if parts == 0 {
            return room - left;
        }

        let part = |offer: &Offer| {
            u64::try_from(u128::from(left) * offer.capacity() / parts).unwrap_or(left)
        };

        let (full, others): (Vec<_>, Vec<_>) = takers
            .into_iter()
            .partition(|(_, offer)| offer.limited && part(offer) >= most);
        if full.is_empty() {
            for (share, offer) in others {
                *share = part(offer);
            }
            return room;
        }

        // Exporters at the limit keep it, and the others divide the rest.
        for (share, _) in full {
            *share = most;
            left -= most;
        }

        takers = others;
    }
}

/// Rounds by the largest remainder method, so that the sum is [`TOTAL_SHARE`] and no exporter gains
/// a whole thousandth. No used exporter gets zero.
pub(super) fn thousandths(sums: &[u64]) -> Vec<u32> {
    let whole: u64 = sums.iter().sum();
    if whole == 0 {
        return vec![0; sums.len()];
    }

    let mut shares = vec![0; sums.len()];
    let mut rounded_down = Vec::new();
    let mut given = 0;
    for (share, sum) in shares.iter_mut().zip(sums) {
        let scaled = sum * u64::from(TOTAL_SHARE);
        if scaled >= whole {
            *share = u32::try_from(scaled / whole).unwrap_or(TOTAL_SHARE);
            given += *share;
            rounded_down.push((scaled % whole, share));
        } else if scaled > 0 {
            *share = 1;
            given += 1;
        }
    }

    rounded_down.sort_by_key(|(remainder, _)| Reverse(*remainder));
    let missing = TOTAL_SHARE.saturating_sub(given);
    for (_, share) in rounded_down.into_iter().take(missing as usize) {
        *share += 1;
    }

    // The minimum of one thousandth can exceed the total. The largest shares pay for it.
    for _ in TOTAL_SHARE..given {
        if let Some(largest) = shares.iter_mut().filter(|share| **share > 1).max() {
            *largest -= 1;
        }
    }

    shares
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn offer(tier: u8, ready: u32, total: u32) -> Offer {
        Offer {
            tier,
            ready,
            total,
            weight: None,
            traffic: Traffic::ALL,
            last_resort: false,
            limited: false,
        }
    }

    fn default_rules() -> Rules {
        Rules::of(&FailoverPolicy::default())
    }

    fn drained(traffic: u8, offer: Offer) -> Offer {
        Offer {
            traffic: Traffic::percent(traffic),
            ..offer
        }
    }

    #[test]
    fn near_exporters_take_all_traffic_while_enough_endpoints_are_ready() {
        let far = offer(1, 5, 5);
        let last = Offer {
            last_resort: true,
            ..offer(2, 5, 5)
        };

        for (offers, expected) in [
            (vec![], vec![]),
            (vec![offer(0, 10, 10), far], vec![1000, 0]),
            (vec![offer(0, 7, 10), far], vec![1000, 0]),
            (vec![offer(0, 6, 10), far], vec![857, 143]),
            (vec![offer(0, 1, 10), far], vec![143, 857]),
            (vec![offer(0, 0, 10), far], vec![0, 1000]),
            // No other exporter.
            (vec![offer(0, 1, 10)], vec![1000]),
            // Both are short of capacity and share the excess.
            (vec![offer(0, 1, 10), offer(1, 1, 10)], vec![538, 462]),
            // Within a tier by ready endpoints, before the next tier is used.
            (vec![offer(0, 2, 2), offer(0, 1, 1)], vec![667, 333]),
            (
                vec![offer(0, 9, 10), offer(0, 6, 10), far],
                vec![600, 400, 0],
            ),
            // Nonsensical numbers.
            (
                vec![offer(0, u32::MAX, 0), offer(0, u32::MAX, u32::MAX), far],
                vec![500, 500, 0],
            ),
            // A last resort is used only without healthy exporters.
            (vec![offer(0, 1, 10), last], vec![1000, 0]),
            (vec![offer(0, 0, 10), last], vec![0, 1000]),
        ] {
            assert_eq!(shares(&offers, default_rules()), expected, "{offers:?}");
        }
    }

    #[test]
    fn partly_drained_exporter_keeps_that_part_of_its_share() {
        let far = offer(1, 5, 5);
        for (offers, expected) in [
            (vec![drained(40, offer(0, 5, 5)), far], vec![400, 600]),
            (vec![drained(0, offer(0, 5, 5)), far], vec![0, 1000]),
            // Its own tier takes over first.
            (
                vec![drained(50, offer(0, 5, 5)), offer(0, 5, 5), far],
                vec![250, 750, 0],
            ),
            // The second exporter is drained as well and takes over only in part.
            (
                vec![
                    drained(20, offer(0, 5, 5)),
                    drained(50, offer(1, 5, 5)),
                    offer(2, 5, 5),
                ],
                vec![200, 300, 500],
            ),
            // No other exporter, until it is fully drained.
            (vec![drained(5, offer(0, 5, 5))], vec![1000]),
            (vec![drained(0, offer(0, 5, 5))], vec![0]),
        ] {
            assert_eq!(shares(&offers, default_rules()), expected, "{offers:?}");
        }
    }

    #[test]
    fn policy_limits_threshold_and_share() {
        let limited = |offer| Offer {
            limited: true,
            ..offer
        };

        let weighted = |weight, offer| Offer {
            weight: Some(weight),
            ..offer
        };
        let here = offer(0, 5, 10);
        let far = limited(offer(1, 5, 5));

        // Threshold, largest share, offers, expected shares.
        for (threshold, max_share, offers, expected) in [
            (50, 100, vec![here, far], vec![1000, 0]),
            (100, 100, vec![here, far], vec![500, 500]),
            // Each takes the largest share, and the next tier the rest.
            (
                70,
                30,
                vec![far, limited(offer(2, 5, 5)), offer(3, 5, 5)],
                vec![300, 300, 400],
            ),
            (
                70,
                40,
                vec![
                    limited(offer(0, 9, 9)),
                    limited(offer(0, 1, 1)),
                    offer(1, 1, 1),
                ],
                vec![400, 400, 200],
            ),
            // No other exporter.
            (70, 30, vec![far], vec![1000]),
            (
                70,
                100,
                vec![weighted(3, offer(0, 1, 1)), weighted(1, offer(0, 90, 90))],
                vec![750, 250],
            ),
            (
                70,
                100,
                vec![weighted(3, offer(0, 0, 1)), weighted(1, offer(0, 9, 9))],
                vec![0, 1000],
            ),
        ] {
            let rules = Rules::of(&FailoverPolicy {
                threshold,
                max_share,
                ..FailoverPolicy::default()
            });

            assert_eq!(
                shares(&offers, rules),
                expected,
                "{threshold} {max_share} {offers:?}"
            );
        }
    }

    #[test]
    fn rounding_errors_are_spread_over_the_exporters() {
        for (sums, expected) in [
            // The first exporter is at a `maxShare` of 30 %.
            (
                vec![3_000, 1_404, 1_404, 1_404, 1_394, 1_394],
                vec![300, 141, 141, 140, 139, 139],
            ),
            (vec![1; 80], [[13; 40], [12; 40]].concat()),
            (
                vec![50_000, 50_000, 1, 1, 1, 1, 0],
                vec![498, 498, 1, 1, 1, 1, 0],
            ),
        ] {
            assert_eq!(thousandths(&sums), expected, "{sums:?}");
        }
    }

    fn offers() -> impl Strategy<Value = Vec<Offer>> {
        let traffic = prop_oneof![2 => Just(100), 1 => 0..=100_u8];
        let one = (
            0..4_u8,
            0..200_u32,
            0..200_u32,
            traffic,
            prop::bool::weighted(0.2),
        );

        proptest::collection::vec(one, 1..7).prop_map(|raw| {
            let made = |(tier, ready, more, traffic, last_resort)| {
                let tier = if last_resort { 9 } else { tier };
                let traffic = Traffic::percent(traffic);
                Offer {
                    traffic,
                    last_resort,
                    ..offer(tier, ready, ready + more)
                }
            };

            let mut offers: Vec<Offer> = raw.into_iter().map(made).collect();
            offers.sort_by_key(|offer| offer.tier);
            offers
        })
    }

    proptest! {
        #[test]
        fn shares_add_up_and_skip_unready_and_drained_exporters(offers in offers()) {
            let shares = shares(&offers, default_rules());
            let can = |offer: &Offer| offer.ready > 0 && offer.traffic > Traffic::NONE;
            let sum = if offers.iter().any(can) { TOTAL_SHARE } else { 0 };
            prop_assert_eq!(shares.iter().sum::<u32>(), sum);
            for (offer, share) in offers.iter().zip(&shares) {
                prop_assert!(*share == 0 || can(offer), "{:?} gets {}", offer, share);
            }
        }

        #[test]
        fn no_exporter_exceeds_the_largest_share_while_others_have_room(offers in offers(), max_share in 1..=100_u8) {
            // The last exporter can take everything.
            let mut offers: Vec<Offer> = offers.into_iter().filter(|offer| !offer.last_resort).collect();
            offers.iter_mut().for_each(|offer| offer.limited = true);
            offers.push(offer(8, 5, 5));
            let rules = Rules::of(&FailoverPolicy { max_share, ..FailoverPolicy::default() });
            for (offer, share) in offers.iter().zip(shares(&offers, rules)) {
                let most = u32::from(max_share) * 10;
                prop_assert!(!offer.limited || share <= most, "{} of {:?}", share, offers);
            }
        }

        #[test]
        fn more_ready_endpoints_or_traffic_never_reduce_the_share(
            offers in offers(), which in any::<prop::sample::Index>(), more in 1..50_u32, traffic in 0..50_u8,
        ) {
            let which = which.index(offers.len());
            let mut better = offers.clone();
            // Existing endpoints become ready.
            better[which].ready = (offers[which].ready + more).min(offers[which].total);
            better[which].traffic = Traffic::percent(offers[which].traffic.get().saturating_add(traffic));
            let before = shares(&offers, default_rules())[which];
            let after = shares(&better, default_rules())[which];
            // Rounding can cost two thousandths.
            prop_assert!(after + 2 >= before, "{} of {:?}, then {} of {:?}", before, offers, after, better);
        }

        #[test]
        fn small_drain_step_moves_little_traffic(
            offers in offers(), traffic in 5..=100_u8, which in any::<prop::sample::Index>(),
        ) {
            // The last exporter can take everything.
            let mut offers: Vec<Offer> = offers.into_iter().filter(|offer| !offer.last_resort).collect();
            offers.push(offer(8, 5, 5));
            let which = which.index(offers.len());
            prop_assume!(which + 1 < offers.len());
            offers[which].traffic = Traffic::percent(traffic);
            let mut stepped = offers.clone();
            stepped[which].traffic = Traffic::percent(traffic - 5);
            for (before, after) in shares(&offers, default_rules()).into_iter().zip(shares(&stepped, default_rules())) {
                // A twentieth, and rounding.
                prop_assert!(before.abs_diff(after) <= 57, "{} and {} of {:?}", before, after, offers);
            }
        }
    }
}
