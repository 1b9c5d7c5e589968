//! What every replica needs from the others: probes, so that all fail over alike, the load, the
//! records of other clusters, and the clusters that workloads use.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_api::gateway::ProbedRequest;
use agent_api::replica as wire;
use federation_model::ServiceId;
use futures::future::OptionFuture;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::DataPlane;
use super::load_exchange::LoadExchange;
use super::record_exchange::RecordExchange;
use crate::control::probes::ProbeReports;
use crate::load::PeerRole;

/// A new stream starts with the probes of this time. Gateways report every 5 s.
const RECENT: Duration = Duration::from_secs(10);
/// Maximum number of workloads in a message.
const MAX_WORKLOADS: usize = 64;
/// How often the called imports are repeated, so that they do not expire.
const CALLED_INTERVAL: Duration = Duration::from_secs(60);

/// The observations of the stream to one other replica.
pub(super) struct Exchange {
    plane: DataPlane,
    peer: String,
    probes: watch::Receiver<ProbeReports>,
    /// When the last probes that were sent had arrived.
    probes_until: Option<Instant>,
    /// The last change of the used clusters that was sent.
    used_until: u64,
    load: LoadExchange,
    records: RecordExchange,
    /// Only to followers. The leader learns the calls of all proxies from the measurements.
    called: Option<watch::Receiver<BTreeMap<ServiceId, Instant>>>,
    called_due: Instant,
}

impl Exchange {
    pub(super) fn new(plane: DataPlane, peer: String, role: PeerRole) -> Self {
        let load = LoadExchange::new(plane.loads.clone(), peer.clone(), role);
        let mut probes = plane.probes.subscribe();
        probes.mark_changed();

        let is_to_follower = matches!(role, PeerRole::Follower);

        Self {
            called: is_to_follower.then(|| plane.traffic.called().subscribe()),
            called_due: Instant::now(),
            records: RecordExchange::new(plane.records.clone(), peer.clone()),
            plane,
            peer,
            probes,
            probes_until: Instant::now().checked_sub(RECENT),
            used_until: 0,
            load,
        }
    }

    /// Waits for something that the peer does not know. Cancel-safe.
    pub(super) async fn next(&mut self) -> wire::Observations {
        loop {
            tokio::select! {
                Ok(()) = self.probes.changed() => {
                    let probes = self.new_probes();
                    if !probes.is_empty() {
                        return wire::Observations { probes, ..wire::Observations::default() };
                    }
                }
                used = self.plane.used.changes(&mut self.used_until, MAX_WORKLOADS) => {
                    let used = used.into_iter().map(|(workload, names)| wire::UsedClusters { workload, clusters: names.to_vec() });
                    return wire::Observations { used_clusters: used.collect(), ..wire::Observations::default() };
                }
                Some(_) = OptionFuture::from(self.called.as_mut().map(|it| timeout_at(self.called_due, it.changed()))) => {
                    self.called_due = Instant::now() + CALLED_INTERVAL;
                    let called_imports = Vec::from_iter(self.plane.traffic.called().current().iter().map(Into::into));
                    if !called_imports.is_empty() {
                        return wire::Observations { called_imports, ..Default::default() };
                    }
                }
                load = self.load.next() => return load,
                record = self.records.next() => {
                    return wire::Observations { record: Some(record), ..Default::default() };
                }
            }
        }
    }

    fn new_probes(&mut self) -> Vec<ProbedRequest> {
        let reports = self.probes.borrow_and_update();
        let since = self.probes_until;
        self.probes_until = reports
            .values()
            .map(|report| report.received_at)
            .max()
            .max(since);

        let new = reports.iter().filter(|(_, report)| {
            Some(report.received_at) > since && report.replica.as_ref() != Some(&self.peer)
        });

        new.map(|(gateway, report)| ProbedRequest {
            gateway: gateway.clone(),
            clusters: report.message.clone(),
        })
        .collect()
    }

    /// Records the observations of the peer.
    pub(super) fn receive(&mut self, observations: wire::Observations) {
        if let Err(error) = self.load.receive(observations.demand, observations.rooms) {
            tracing::warn!(%error, replica = self.peer, "ignoring an invalid load");
        }

        if let Some(record) = observations.record {
            self.records.receive(record);
        }

        for ProbedRequest { gateway, clusters } in observations.probes {
            if let Err(error) = self
                .plane
                .probes
                .record(&gateway, clusters, Some(&self.peer))
            {
                tracing::warn!(%error, replica = self.peer, "ignoring invalid probes");
            }
        }

        let called = observations.called_imports.into_iter();
        let called = Vec::from_iter(called.filter_map(|id| ServiceId::try_from(id).ok()));
        self.plane.traffic.called().record(&called);

        for wire::UsedClusters { workload, clusters } in observations.used_clusters {
            self.plane.used.learn(&workload, &clusters);
        }
    }
}

#[cfg(test)]
mod tests {
    use agent_api::gateway::ProbedCluster;
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn probes_reach_all_other_replicas_once() {
        let [a, leader, b] = [(); 3].map(|()| DataPlane::default());
        let exchange = |plane: &DataPlane, peer: &str| {
            let role = if peer == "leader" {
                PeerRole::Leader
            } else {
                PeerRole::Follower
            };
            let mut exchange = Exchange::new(plane.clone(), peer.to_owned(), role);
            assert!(exchange.next().now_or_never().unwrap().demand.is_some());
            exchange
        };

        let mut at_a = exchange(&a, "leader");
        let mut to_a = exchange(&leader, "a");
        let mut at_b = exchange(&b, "leader");
        let mut to_b = exchange(&leader, "b");
        let west = ProbedCluster {
            cluster: "west".to_owned(),
            ..ProbedCluster::default()
        };

        a.probes.record("gateway", vec![west], None).unwrap();
        to_a.receive(at_a.next().await);
        at_b.receive(to_b.next().await);
        assert!(b.probes.subscribe().borrow().contains_key("gateway"));

        for exchange in [&mut at_a, &mut to_a, &mut at_b, &mut to_b] {
            assert_eq!(exchange.next().now_or_never(), None);
        }
    }
}
