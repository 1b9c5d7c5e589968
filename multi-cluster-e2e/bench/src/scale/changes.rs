//! Makes changes at a constant rate and records them.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use federation_model::ServiceId;

use super::Options;
use super::fleet::Fleet;
use super::member::{endpoint_list, localities};

/// One change of a service.
#[derive(Debug, Clone)]
pub(super) struct Change {
    /// Index of the exporting cluster.
    pub(super) exporter: usize,
    pub(super) service: ServiceId,
    /// New number of ready endpoints, which differs from the last ones of this service.
    pub(super) ready: u32,
    /// When it was published.
    pub(super) made_at: Instant,
}

/// All changes so far, in order.
#[derive(Debug, Default)]
pub(super) struct Changes {
    made: Mutex<Vec<Change>>,
}

impl Changes {
    /// Changes from index `from` on.
    pub(super) fn after(&self, from: usize) -> Vec<Change> {
        let made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        made.get(from..).unwrap_or_default().to_vec()
    }

    /// Makes all changes, in turn for each cluster and service. Returns their number and the time
    /// they took.
    pub(super) async fn make(&self, fleet: &Fleet, options: &Options) -> (u64, Duration) {
        let start = tokio::time::Instant::now();
        let count = u64::from(options.changes) * options.seconds;
        let interval = Duration::from_secs(1) / options.changes;

        for (number, (exporter, service, round)) in turns(options)
            .take(usize::try_from(count).unwrap_or(0))
            .enumerate()
        {
            // Late changes follow without a pause, to keep the rate.
            tokio::time::sleep_until(start + interval * u32::try_from(number).unwrap_or(u32::MAX))
                .await;
            self.make_one(fleet, options, exporter, service, round);
        }

        (count, start.elapsed())
    }

    fn make_one(
        &self,
        fleet: &Fleet,
        options: &Options,
        exporter: usize,
        service: usize,
        round: u32,
    ) {
        let Some(member) = fleet.members.get(exporter) else {
            return;
        };
        let Some(service) = member.services.get(service) else {
            return;
        };

        let ready = ready(options.endpoints, round);
        let Ok(localities) = localities(&member.id, options.endpoints, ready) else {
            return;
        };

        let list = endpoint_list(&member.id, service, options.endpoints, ready).ok();
        let change = Change {
            exporter,
            service: service.clone(),
            ready,
            made_at: Instant::now(),
        };

        // Recorded first, because an observer may receive it at once.
        self.made
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(change);
        member.change(service, |export| {
            (export.localities, export.endpoint_list) = (localities, list)
        });
    }
}

/// Cluster, service and round of each change.
fn turns(options: &Options) -> impl Iterator<Item = (usize, usize, u32)> {
    let clusters = options.clusters;
    let services = options.services;
    (0u32..).flat_map(move |round| {
        (0..services)
            .flat_map(move |service| (0..clusters).map(move |cluster| (cluster, service, round)))
    })
}

/// Ready endpoints after the change of a round: one less each time, and all of them after zero.
fn ready(endpoints: u32, round: u32) -> u32 {
    let counts = u64::from(endpoints) + 1;
    let ready = (2 * u64::from(endpoints) - u64::from(round) % counts) % counts;
    u32::try_from(ready).unwrap_or(endpoints)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_differs_from_the_last() {
        for endpoints in 1..12 {
            let values: Vec<u32> = std::iter::once(endpoints)
                .chain((0..40).map(|round| ready(endpoints, round)))
                .collect();
            assert!(
                values.windows(2).all(|pair| pair[0] != pair[1]),
                "{values:?}"
            );
            assert!(values.iter().all(|ready| *ready <= endpoints));
        }
    }

    #[test]
    fn clusters_take_turns() {
        let options = Options {
            clusters: 2,
            services: 2,
            endpoints: 1,
            changes: 1,
            seconds: 1,
            scope: None,
            calls: 0,
        };

        let first: Vec<_> = turns(&options).take(6).collect();
        assert_eq!(
            first,
            [
                (0, 0, 0),
                (1, 0, 0),
                (0, 1, 0),
                (1, 1, 0),
                (0, 0, 1),
                (1, 0, 1)
            ]
        );
    }
}
