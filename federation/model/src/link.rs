//! Round-trip times and packet loss between the gateways of two clusters.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::connectivity::Path;
use crate::ids::{ClusterId, UnixMillis};
use crate::recovery::Recovery;
use crate::round_trip::RoundTrip;

/// The round trip of a link in use describes the pings of this time.
pub const ROUND_TRIP_WINDOW: Duration = Duration::from_secs(12);

/// Smallest reported change of the loss, in percentage points.
const LOSS_STEP: u8 = 10;
/// A relay stays the preferred one until another is faster by a quarter and this time. A change
/// replaces the connections of Envoys.
const RELAY_TOLERANCE: Duration = Duration::from_millis(5);

/// The link from one cluster to another, as reported to the servers. Small variations do not change
/// it, so that jitter causes no updates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// Round-trip times of the last answered probes; absent before the first answer.
    pub round_trip: Option<Percentiles>,
    /// Unanswered probes among the last ones, in percent.
    #[serde(rename = "lost")]
    pub loss_percent: u8,
    /// Whether any gateway of the other cluster is reachable.
    pub recovery: Recovery,
    /// The working relays if no other path works, the preferred one first. The round trip is then
    /// that of the nearest one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub relays: Vec<ClusterId>,
    /// Whether the link keeps losing packets. Since
    /// [`RECOVERY_COMMAND_SET`](crate::command::RECOVERY_COMMAND_SET).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lossy: bool,
}

/// Percentiles of round-trip times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Percentiles<T = RoundTrip> {
    /// The median.
    pub p50: T,
    /// The 90th percentile.
    pub p90: T,
    /// The 99th percentile.
    pub p99: T,
}

/// The latest probe results for one cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkMeasurement {
    /// Whether any gateway answered.
    pub reachable: bool,
    /// Round-trip times of the answered probes; absent without answers.
    pub round_trip: Option<Percentiles<Duration>>,
    /// Unanswered probes, in percent.
    pub loss_percent: u8,
    /// The median round trip through each working relay, if no other path works.
    pub relays: BTreeMap<ClusterId, Duration>,
    /// Whether many recent messages needed a retransmission.
    pub is_lossy: bool,
}

impl Link {
    /// The link after `measured` at `now`. Equal to `previous` if nothing changed by a full step.
    #[must_use]
    pub fn update(previous: Option<&Self>, measured: &LinkMeasurement, now: UnixMillis) -> Self {
        let LinkMeasurement {
            reachable,
            round_trip,
            loss_percent,
            relays,
            is_lossy,
        } = measured;

        let known = previous.and_then(|previous| previous.round_trip);
        let recovery = previous.map_or(Recovery::Stable, |previous| previous.recovery);

        let recovery = match recovery.observe(*reachable, now) {
            // The first answer of a new cluster is no recovery: it needs no ramp-up.
            Recovery::Recovered { .. } if known.is_none() => Recovery::Stable,
            recovery => recovery,
        };

        let round_trip = match (known, round_trip) {
            (known, None) => known,
            (None, Some(Percentiles { p50, p90, p99 })) => Some(Percentiles {
                p50: RoundTrip::nearest(*p50),
                p90: RoundTrip::nearest(*p90),
                p99: RoundTrip::nearest(*p99),
            }),
            (Some(known), Some(Percentiles { p50, p90, p99 })) => Some(Percentiles {
                p50: known.p50.update(*p50),
                p90: known.p90.update(*p90),
                p99: known.p99.update(*p99),
            }),
        };

        let unchanged = |reported: &u8| {
            reported.abs_diff(*loss_percent) < LOSS_STEP && (*reported == 0) == (*loss_percent == 0)
        };
        let reported = previous
            .map(|previous| previous.loss_percent)
            .filter(unchanged);

        let relays = order_relays(
            relays,
            previous.and_then(|previous| previous.relays.first()),
        );

        Self {
            round_trip,
            loss_percent: reported.unwrap_or(*loss_percent).min(100),
            recovery,
            relays,
            is_lossy: *is_lossy,
        }
    }

    /// False if only relays work, and `path` is not one of them.
    pub fn may_use(&self, path: &Path) -> bool {
        self.relays.is_empty()
            || path
                .relay()
                .is_some_and(|relay| self.relays.contains(relay))
    }

    /// Whether any gateway of the other cluster is reachable.
    pub fn is_reachable(&self) -> bool {
        !matches!(self.recovery, Recovery::Down { .. })
    }
}

/// The preferred relay, and then the others by name.
fn order_relays(
    measured: &BTreeMap<ClusterId, Duration>,
    preferred: Option<&ClusterId>,
) -> Vec<ClusterId> {
    let Some((nearest, fastest)) = measured.iter().min_by_key(|(_, round_trip)| **round_trip)
    else {
        return Vec::new();
    };

    let limit = *fastest + *fastest / 4 + RELAY_TOLERANCE;
    let is_near = |relay: &&ClusterId| {
        measured
            .get(*relay)
            .is_some_and(|round_trip| *round_trip <= limit)
    };

    let first = preferred.filter(is_near).unwrap_or(nearest);
    std::iter::once(first)
        .chain(measured.keys().filter(|relay| *relay != first))
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(millis: u64, loss_percent: u8) -> LinkMeasurement {
        let [p50, p90, p99] = [millis, millis + 10, millis + 20].map(Duration::from_millis);
        LinkMeasurement {
            reachable: true,
            round_trip: Some(Percentiles { p50, p90, p99 }),
            loss_percent,
            ..LinkMeasurement::default()
        }
    }

    fn unreachable(loss_percent: u8) -> LinkMeasurement {
        LinkMeasurement {
            reachable: false,
            loss_percent,
            ..LinkMeasurement::default()
        }
    }

    #[test]
    fn link_ignores_jitter() {
        let at = UnixMillis;
        let first = Link::update(None, &measured(80, 0), at(1));
        assert_eq!(first.round_trip.unwrap().p50.to_string(), "82 ms");
        assert_eq!(Link::update(Some(&first), &measured(84, 0), at(2)), first);

        let slower = Link::update(Some(&first), &measured(180, 0), at(3));
        assert_eq!(slower.round_trip.unwrap().p50.to_string(), "180 ms");
        let lossy = Link::update(Some(&slower), &measured(180, 6), at(4));
        assert_eq!((lossy.loss_percent, lossy.is_reachable()), (6, true));
        assert_eq!(Link::update(Some(&lossy), &measured(180, 12), at(5)), lossy);
    }

    #[test]
    fn link_keeps_round_trip_while_down() {
        let up = Link::update(None, &measured(180, 0), UnixMillis(1));
        let down = Link::update(Some(&up), &unreachable(40), UnixMillis(6));
        assert_eq!(
            (down.is_reachable(), down.recovery),
            (
                false,
                Recovery::Down {
                    since: UnixMillis(6)
                }
            )
        );
        assert_eq!(down.round_trip, up.round_trip);

        let recovered = Link::update(Some(&down), &measured(180, 30), UnixMillis(7));
        assert_eq!(
            recovered.recovery,
            Recovery::Recovered {
                since: UnixMillis(7)
            }
        );
    }

    #[test]
    fn link_keeps_its_relay_until_another_is_clearly_faster() {
        let mut link = None;
        for (north, south, expected) in [(90, 80, "south"), (78, 80, "south"), (50, 80, "north")] {
            let relays = [("north", north), ("south", south)];
            let relays = relays
                .map(|(id, millis)| (id.parse().unwrap(), Duration::from_millis(millis)))
                .into();

            let next = Link::update(
                link.as_ref(),
                &LinkMeasurement {
                    relays,
                    ..measured(80, 0)
                },
                UnixMillis(1),
            );
            assert_eq!((next.relays[0].as_str(), next.relays.len()), (expected, 2));

            link = Some(next);
        }

        assert_eq!(
            Link::update(link.as_ref(), &measured(80, 0), UnixMillis(2)).relays,
            []
        );
    }

    #[test]
    fn first_answer_is_no_recovery() {
        let never = Link::update(None, &unreachable(100), UnixMillis(1));
        assert!(!never.is_reachable());
        let first = Link::update(Some(&never), &measured(1, 50), UnixMillis(2));
        assert_eq!(first.recovery, Recovery::Stable);
    }
}
