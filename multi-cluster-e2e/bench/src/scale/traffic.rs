//! Calls that the agents report.

use std::time::Duration;

use federation_health::measurements::{LinkSample, Measurements};
use federation_model::traffic::{Latencies, TrafficStats};
use federation_model::{ClusterId, ServiceId, testing};
use tokio::sync::mpsc;
use tokio::time::{interval, sleep};

/// Interval of the reports of an agent.
const INTERVAL: Duration = Duration::from_secs(5);
/// Calls to each service within a report.
const CALLS: u32 = 50;

/// The services that one cluster calls, with the clusters that export them.
#[derive(Debug, Clone)]
pub(super) struct CalledServices {
    pub(super) services: Vec<(ServiceId, ClusterId)>,
    /// Position of the calling cluster, from 0 to 1. Its reports are at another time than those of
    /// the others.
    pub(super) position: f64,
}

impl CalledServices {
    /// Reports calls until the agent stops.
    pub(super) async fn report(self, reports: mpsc::Sender<Measurements>) {
        sleep(INTERVAL.mul_f64(self.position)).await;
        let mut ticks = interval(INTERVAL);
        let mut seed = 0;
        while !reports.is_closed() {
            ticks.tick().await;
            seed += 1;
            let _ = reports.send(self.measurements(seed)).await;
        }
    }

    fn measurements(&self, seed: u32) -> Measurements {
        let calls = (seed..)
            .zip(&self.services)
            .map(|(seed, (service, cluster))| {
                let mut latencies = Latencies::default();
                (0..CALLS).for_each(|call| {
                    latencies.record(300 + (seed * 31 + call * call * 7) % 20_000, 1)
                });

                let calls = TrafficStats {
                    connections: 1,
                    requests: CALLS,
                    latencies,
                    ..TrafficStats::default()
                };
                ((service.clone(), Some(cluster.clone())), calls)
            });

        let sample = LinkSample {
            reachable: true,
            round_trip_micros: Some([1_000 + seed, 1_200, 1_500]),
            probes: seed.into(),
            ..LinkSample::default()
        };

        Measurements {
            links: self
                .services
                .iter()
                .map(|(_, cluster)| (cluster.clone(), sample.clone()))
                .collect(),
            ..testing::measured_imports(calls).into()
        }
    }
}
