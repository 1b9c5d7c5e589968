//! Turns probe results into the links that failover uses.
//!
//! A cluster that was down gets its traffic back only after a ramp-up, so a few lost packets must
//! not mark it as down. Gateways and Envoys avoid a failed target on their own in the meantime.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use federation_model::link::LinkMeasurement;
use federation_model::{ClusterId, Link, UnixMillis};
use tokio::time::Instant;

/// A cluster is down when the gateways have reported it for this many round trips. On a long link,
/// that allows one more probe.
const CONFIRMATION_ROUND_TRIPS: u32 = 10;
/// Upper bound of that time.
const MAX_CONFIRMATION: Duration = Duration::from_secs(5);
/// How long a reachable link lasts without a measurement. A gateway has none after its restart, or
/// after a change of addresses, and a cluster without a round-trip time would move to the end of
/// the failover order.
const UNMEASURED_GRACE: Duration = Duration::from_secs(10);

/// Failover uses a new round trip only when it has lasted this long, so that a spike moves no
/// traffic.
const ROUND_TRIP_CONFIRMATION: Duration = Duration::from_secs(20);

type Links = BTreeMap<ClusterId, Link>;

/// Delays the end of reachable links, and the changes of their round trips.
#[derive(Debug, Default)]
pub(super) struct LinkDebouncer {
    held: BTreeMap<ClusterId, Hold>,
    /// Since when the measured round trip differs from that of the link.
    differing_since: BTreeMap<ClusterId, Instant>,
    /// The links of the last run that have not been measured again.
    restored: BTreeSet<ClusterId>,
}

#[derive(Debug, Clone, Copy)]
struct Hold {
    since: Instant,
    grace: Duration,
}

impl LinkDebouncer {
    /// Also holds the `links` that were down, until their first measurement.
    pub(super) fn restore(links: &Links) -> Self {
        Self {
            restored: links.keys().cloned().collect(),
            ..Self::default()
        }
    }

    /// The links after `measurements`. `now` and `time` are the present on the local clock and on
    /// that of the clusterset.
    pub(super) fn update(
        &mut self,
        last: &Links,
        measurements: &BTreeMap<ClusterId, LinkMeasurement>,
        now: Instant,
        time: UnixMillis,
    ) -> Links {
        let mut links: Links = measurements
            .iter()
            .map(|(cluster, measured)| {
                (
                    cluster.clone(),
                    Link::update(last.get(cluster), measured, time),
                )
            })
            .collect();

        self.hold_round_trips(last, &mut links, now);
        let held_before = std::mem::take(&mut self.held);

        self.restored
            .retain(|cluster| !measurements.contains_key(cluster));
        for (cluster, link) in last {
            if !link.is_reachable() && !self.restored.contains(cluster) {
                continue;
            }

            let grace = match measurements.get(cluster) {
                // A change to relays is confirmed too, because a policy can forbid them.
                Some(measured)
                    if measured.reachable
                        && (measured.relays.is_empty() || !link.relays.is_empty()) =>
                {
                    continue;
                }
                Some(_) => confirmation_time(link),
                None => UNMEASURED_GRACE,
            };

            let since = held_before.get(cluster).map_or(now, |hold| hold.since);
            if now < since + grace {
                self.held.insert(cluster.clone(), Hold { since, grace });
                links.insert(cluster.clone(), link.clone());
            }
        }

        links
    }

    /// Keeps the last round trips until a new median is confirmed. The other percentiles change
    /// only with it, because each change of a link is written to the Raft log.
    fn hold_round_trips(&mut self, last: &Links, links: &mut Links, now: Instant) {
        let differing_before = std::mem::take(&mut self.differing_since);

        for (cluster, link) in links {
            let Some(before) = last.get(cluster) else {
                continue;
            };
            let has_same_path = before.is_reachable() && before.relays == link.relays;
            let Some((known, measured)) = before.round_trip.zip(link.round_trip) else {
                continue;
            };

            if measured.p50 != known.p50 {
                let since = differing_before.get(cluster).copied().unwrap_or(now);
                if !has_same_path || now >= since + ROUND_TRIP_CONFIRMATION {
                    continue;
                }
                self.differing_since.insert(cluster.clone(), since);
            }
            link.round_trip = Some(known);
        }
    }

    /// When the links change without a new measurement.
    pub(super) fn next_change(&self) -> Option<Instant> {
        self.held.values().map(|hold| hold.since + hold.grace).min()
    }
}

/// Whether the links differ only in figures that failover does not use.
pub(crate) fn rank_alike(one: &Links, other: &Links) -> bool {
    one.keys().eq(other.keys())
        && one.values().zip(other.values()).all(|(one, other)| {
            one.recovery == other.recovery
                && one.is_lossy == other.is_lossy
                && one.relays == other.relays
                && one.round_trip.map(|it| it.p50) == other.round_trip.map(|it| it.p50)
        })
}

fn confirmation_time(link: &Link) -> Duration {
    let micros = link
        .round_trip
        .map_or(0, |round_trip| round_trip.p50.micros());
    (Duration::from_micros(micros.into()) * CONFIRMATION_ROUND_TRIPS).min(MAX_CONFIRMATION)
}

#[cfg(test)]
mod tests {
    use federation_model::Recovery;
    use federation_model::link::Percentiles;

    use super::*;

    /// The state of a link after reports, each with its time in milliseconds and whether the
    /// cluster answers.
    fn state_after(round_trip_micros: u64, reports: &[(u64, Option<bool>)]) -> Option<Recovery> {
        let mut debouncer = LinkDebouncer::default();
        let mut links = Links::new();
        let start = Instant::now();
        let p50 = Duration::from_micros(round_trip_micros);

        let round_trip = Some(Percentiles {
            p50,
            p90: p50,
            p99: p50,
        });

        let west = |reachable| {
            (
                "west".parse().unwrap(),
                LinkMeasurement {
                    reachable,
                    round_trip,
                    ..LinkMeasurement::default()
                },
            )
        };

        for &(millis, answers) in reports {
            let now = start + Duration::from_millis(millis);
            links = debouncer.update(
                &links,
                &answers.map(west).into_iter().collect(),
                now,
                UnixMillis(millis),
            );
            assert!(debouncer.next_change().is_none_or(|at| at > now));
        }

        links.into_values().next().map(|link| link.recovery)
    }

    /// The round trip for failover, after reports with their time in seconds and their round trip in
    /// milliseconds.
    fn round_trip_after(reports: &[(u64, u64)]) -> u32 {
        let mut debouncer = LinkDebouncer::default();
        let mut links = Links::new();
        let start = Instant::now();

        for &(seconds, millis) in reports {
            let [p50, p90, p99] = [Duration::from_millis(millis); 3];
            let measurement = LinkMeasurement {
                reachable: true,
                round_trip: Some(Percentiles { p50, p90, p99 }),
                ..LinkMeasurement::default()
            };

            let measured = [("west".parse().unwrap(), measurement)].into();
            let now = start + Duration::from_secs(seconds);
            links = debouncer.update(&links, &measured, now, UnixMillis(seconds * 1_000));
        }

        let link = links.into_values().next().unwrap();
        link.round_trip.unwrap().p50.micros() / 1_000
    }

    #[test]
    fn spike_does_not_change_the_round_trip() {
        let spikes = [(0, 33), (5, 390), (20, 390), (21, 33), (30, 390)];
        assert_eq!(round_trip_after(&spikes), 33);
        assert_eq!(round_trip_after(&[(0, 33), (5, 390), (25, 390)]), 390);
    }

    #[test]
    fn cluster_is_down_only_after_ten_round_trips() {
        let up = Some(true);
        let failed = Some(false);

        let down = |millis| {
            Some(Recovery::Down {
                since: UnixMillis(millis),
            })
        };

        assert_eq!(
            state_after(
                400_000,
                &[(0, up), (1, failed), (3_500, up), (9_000, failed)]
            ),
            Some(Recovery::Stable)
        );

        assert_eq!(
            state_after(
                400_000,
                &[(0, up), (1, failed), (2_000, failed), (4_001, failed)]
            ),
            down(4_001)
        );

        assert_eq!(
            state_after(100, &[(0, up), (1, failed), (2, failed)]),
            down(2)
        );
        assert_eq!(
            state_after(400_000, &[(0, failed)]),
            down(0),
            "the agent has restarted during an outage"
        );
    }

    #[test]
    fn link_survives_the_restart_of_a_gateway() {
        assert_eq!(
            state_after(400_000, &[(0, Some(true)), (1, None), (9_000, None)]),
            Some(Recovery::Stable)
        );
        assert_eq!(
            state_after(400_000, &[(0, Some(true)), (1, None), (10_001, None)]),
            None
        );
    }
}
