//! Counts the ready and the failed pods of an export. Importers move traffic away if too many have
//! failed, so a pod that starts or terminates must not count as failed.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::export::Locality;
use federation_model::{EndpointId, UnixMillis, Zone};
use serde::{Deserialize, Serialize};

/// A new pod that is not ready after this time has failed.
const STARTUP_MILLIS: u64 = 120_000;

/// The pods of an export, by zone. A dual-stack pod has two endpoints, and counts once.
pub(super) type Pods = BTreeMap<(Option<Zone>, EndpointId), PodState>;

/// The pods of an export that have not been ready yet.
pub(super) type StartingPods = BTreeMap<EndpointId, Startup>;

/// Sorted from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PodState {
    Ready,
    /// It terminates, and gets traffic because no pod of the cluster is ready.
    Serving,
    /// It terminates, and gets no traffic.
    Terminating,
    /// It is ready, but fails the health check or runs in a drained zone.
    Excluded,
    /// An EndpointSlice does not say whether it starts or has failed.
    NotReady,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Startup {
    since: UnixMillis,
    /// Whether the export has had no ready pod during this start. The pod then counts as missing,
    /// so that the first ready pod does not get the traffic of all.
    is_from_zero: bool,
}

/// Remembers which pods of one export are new.
#[derive(Debug, Default)]
pub(super) struct PodCounter {
    /// `None` before the first count, at which the age of a pod is unknown.
    known: Option<BTreeSet<EndpointId>>,
    pub(super) starting: StartingPods,
}

impl PodCounter {
    /// Continues an earlier run of the agent.
    pub(super) fn restore(starting: StartingPods) -> Self {
        Self {
            known: None,
            starting,
        }
    }

    pub(super) fn count(&mut self, pods: &Pods, now: UnixMillis) -> Vec<Locality> {
        let has_ready = pods.values().any(|state| *state == PodState::Ready);
        self.update_starting(pods, has_ready, now);

        let mut localities = BTreeMap::new();
        for ((zone, id), state) in pods {
            let is_counted = match self.starting.get(id) {
                Some(startup) => startup.is_from_zero && has_ready,
                None => *state != PodState::Terminating,
            };

            let locality = localities.entry(zone).or_insert_with(|| Locality {
                zone: zone.clone(),
                ready: 0,
                total: 0,
            });
            locality.ready += u32::from(matches!(state, PodState::Ready | PodState::Serving));
            locality.total += u32::from(is_counted);
        }
        localities.into_values().collect()
    }

    /// When the next starting pod counts as failed.
    pub(super) fn next_change_at(&self) -> Option<UnixMillis> {
        self.starting
            .values()
            .map(|it| it.since.plus(STARTUP_MILLIS))
            .min()
    }

    fn update_starting(&mut self, pods: &Pods, has_ready: bool, now: UnixMillis) {
        let before = std::mem::take(&mut self.starting);
        let known = self.known.replace(pods.keys().map(|(_, id)| *id).collect());

        for ((_, id), _) in pods
            .iter()
            .filter(|(_, state)| **state == PodState::NotReady)
        {
            let is_new = known.as_ref().is_some_and(|known| !known.contains(id));
            let startup = match before.get(id) {
                Some(earlier) => Startup {
                    // The clock can step back.
                    since: earlier.since.min(now),
                    is_from_zero: earlier.is_from_zero || !has_ready,
                },
                None if is_new => Startup {
                    since: now,
                    is_from_zero: !has_ready,
                },
                None => continue,
            };

            if now.since(startup.since) < STARTUP_MILLIS {
                self.starting.insert(*id, startup);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PodState::{Excluded, NotReady, Ready, Serving, Terminating};
    use super::*;

    /// `ready/total` after each step. The steps are a minute apart.
    fn counts(steps: &[&[PodState]]) -> Vec<String> {
        let mut counter = PodCounter::default();
        let mut counts = Vec::new();
        for (minute, states) in (0..).zip(steps) {
            let pods = (0..)
                .zip(*states)
                .map(|(id, state)| ((None, EndpointId(id)), *state));
            let locality = &counter.count(&pods.collect(), UnixMillis(minute * 60_000))[0];
            counts.push(format!("{}/{}", locality.ready, locality.total));
        }
        counts
    }

    #[test]
    fn rollout_has_no_failed_pods() {
        assert_eq!(
            counts(&[&[Ready], &[Ready, NotReady], &[Terminating, Ready]]),
            ["1/1"; 3]
        );
    }

    #[test]
    fn pod_fails_if_it_crashes_or_never_becomes_ready() {
        let stuck = &[Ready, NotReady];
        assert_eq!(
            counts(&[&[Ready], stuck, stuck, stuck]),
            ["1/1", "1/1", "1/1", "1/2"]
        );
        assert_eq!(counts(&[&[Ready, Ready], stuck]), ["2/2", "1/2"]);
        assert_eq!(counts(&[&[Ready], &[Ready, Excluded]]), ["1/1", "1/2"]);
    }

    #[test]
    fn first_pod_after_a_recreate_gets_only_its_share() {
        assert_eq!(
            counts(&[
                &[Serving],
                &[Terminating, NotReady, NotReady],
                &[Terminating, Ready, NotReady]
            ]),
            ["1/1", "0/0", "1/2"]
        );
    }
}
