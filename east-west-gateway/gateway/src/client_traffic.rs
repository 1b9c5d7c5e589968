//! The traffic of local clients, by their workload.
//!
//! A container can connect before the kubelet reports its address. So the counters of an unknown
//! address are separate, and each report looks for its workload again.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use east_west_gateway_data_path::traffic::{MAX_KEYS, REPORT_INTERVAL, TrafficRecorder};
use federation_model::ClusterId;
use federation_model::edge::{Edge, TrafficProtocol, WorkloadId};
use federation_model::traffic::{ImportKey, MAX_EDGES, TrafficKey, TrafficReport, TrafficStats};
use tokio::time::Instant;

/// How long the service graph waits for the workload of an address.
const NAME_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct ClientTraffic {
    pub recorder: TrafficRecorder<CounterKey>,
    /// The workload at each address of a pod. Empty unless the agent lists them.
    pub(crate) workloads: RwLock<HashMap<IpAddr, WorkloadId>>,
    /// Whether new clients stay unknown, so that the counters of the imports have room.
    is_crowded: AtomicBool,
    reporting: Mutex<Reporting>,
}

/// Where the connections of a client are counted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CounterKey {
    pub(crate) traffic: TrafficKey,
    /// The address of a client whose workload may become known.
    unnamed: Option<IpAddr>,
}

#[derive(Debug, Default)]
struct Reporting {
    last_at: Option<Instant>,
    waiting: Vec<WaitingEdge>,
}

/// Traffic that waits for the workload of its client.
#[derive(Debug)]
struct WaitingEdge {
    address: IpAddr,
    edge: Arc<Edge>,
    stats: TrafficStats,
    since: Instant,
}

impl From<TrafficKey> for CounterKey {
    fn from(traffic: TrafficKey) -> Self {
        Self {
            traffic,
            unnamed: None,
        }
    }
}

impl ClientTraffic {
    /// The workload of the pod with this address. Its cluster is not set.
    pub(crate) fn workload(&self, address: IpAddr) -> Option<WorkloadId> {
        let workloads = self
            .workloads
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        workloads.get(&address.to_canonical()).cloned()
    }

    /// The key for the connections from `client` in the local `cluster`.
    pub(crate) fn key(
        &self,
        client: IpAddr,
        cluster: Option<ClusterId>,
        import: ImportKey,
        protocol: TrafficProtocol,
    ) -> CounterKey {
        let mut source = WorkloadId::default();
        let mut unnamed = None;

        if !self.is_crowded.load(Ordering::Relaxed) {
            let workloads = self
                .workloads
                .read()
                .unwrap_or_else(PoisonError::into_inner);
            match workloads.get(&client.to_canonical()) {
                Some(workload) => source = workload.clone(),
                None if workloads.is_empty() => {}
                None => unnamed = Some(client),
            }
        }

        source.cluster = cluster;
        let traffic = TrafficKey {
            edge: Some(Edge::to_import(source, &import, protocol).into()),
            import: Some(import),
        };
        CounterKey { traffic, unnamed }
    }

    /// Removes and returns the statistics since the last time.
    pub fn take(&self) -> TrafficReport {
        let now = Instant::now();
        let mut reporting = self
            .reporting
            .lock()
            .unwrap_or_else(PoisonError::into_inner);

        // Without an agent, no report is taken for a long time.
        let elapsed = reporting.last_at.replace(now).map(|last| now - last);
        let elapsed = elapsed.unwrap_or_default().min(2 * REPORT_INTERVAL);
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);

        let mut report = TrafficReport::default();
        let mut keys = 0;
        self.recorder.take_each(|key, mut stats, open| {
            keys += 1;
            stats.open_ms = elapsed_ms.saturating_mul(open as u64);

            let mut traffic = key.traffic.clone();
            if let Some(address) = key.unnamed
                && reporting.waiting.len() < MAX_EDGES
                && let Some(edge) = traffic.edge.take()
            {
                reporting.waiting.push(WaitingEdge {
                    address,
                    edge,
                    stats: stats.clone(),
                    since: now,
                });
            }
            report.record(&traffic, &stats);
        });

        self.is_crowded
            .store(keys > MAX_KEYS / 2, Ordering::Relaxed);
        reporting
            .waiting
            .retain(|waiting| !self.report_edge(waiting, &mut report));
        report
    }

    /// Returns `false` if the edge must wait longer.
    fn report_edge(&self, waiting: &WaitingEdge, report: &mut TrafficReport) -> bool {
        let mut edge = Arc::clone(&waiting.edge);
        match self.workload(waiting.address) {
            Some(workload) => {
                let source = &mut Arc::make_mut(&mut edge).source;
                source.namespace = workload.namespace;
                source.name = workload.name;
            }
            None if waiting.since.elapsed() < NAME_TIMEOUT => return false,
            None => {}
        }

        let key = TrafficKey {
            import: None,
            edge: Some(edge),
        };
        report.record(&key, &waiting.stats);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(traffic: &ClientTraffic, address: &str, workload: &str) {
        let workload = WorkloadId::new(None, "shop", workload);
        let mut workloads = traffic.workloads.write().unwrap();
        workloads.insert(address.parse().unwrap(), workload);
    }

    fn key(traffic: &ClientTraffic, client: &str) -> CounterKey {
        let import = ("demo/echo".parse().unwrap(), "west".parse().ok());
        let east = "east".parse().ok();
        traffic.key(client.parse().unwrap(), east, import, TrafficProtocol::Tcp)
    }

    /// The name of each client, with its new connections and the milliseconds of its open ones.
    fn clients(report: &TrafficReport) -> Vec<(&str, u32, u64)> {
        let edges = report.edges.iter();
        edges
            .map(|(edge, stats)| (edge.source.name.as_str(), stats.connections, stats.open_ms))
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn connection_gets_the_name_of_a_pod_that_is_listed_later() {
        let traffic = ClientTraffic::default();
        name(&traffic, "10.0.0.1", "web");

        let _open = ["::ffff:10.0.0.1", "10.0.0.2"].map(|client| {
            traffic
                .recorder
                .connected(key(&traffic, client), Instant::now(), 0)
        });
        let first = traffic.take();
        assert_eq!(clients(&first), [("web", 1, 0)]);
        assert_eq!(first.imports.values().next().unwrap().connections, 2);

        name(&traffic, "10.0.0.2", "job");
        tokio::time::advance(REPORT_INTERVAL).await;
        assert_eq!(
            clients(&traffic.take()),
            [("job", 1, 1_000), ("web", 0, 1_000)]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn client_that_is_no_pod_is_reported_as_unknown() {
        let traffic = ClientTraffic::default();
        name(&traffic, "10.0.0.1", "web");

        traffic.recorder.failed(key(&traffic, "192.168.0.1"));
        assert_eq!(clients(&traffic.take()), []);

        tokio::time::advance(NAME_TIMEOUT).await;
        assert_eq!(clients(&traffic.take()), [("", 1, 0)]);
    }
}
