//! The current measurements of each cluster, and which agents are connected to any server.
//!
//! Agents report to one server, which passes their reports on to the others. This needs no quorum,
//! and costs no disk writes. A server that was started just now knows everything after the agents'
//! next reports, within seconds.

mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use federation_api::federation as wire;
use federation_health::measurements::{ClusterSignals, LinkSample, Measurements};
use federation_model::{
    Cluster, ClusterId, FailoverInputs, Rate, ServerId, ServiceId, State, UnixMillis,
};
use federation_raft::Node;
use prost::Message;
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use self::state::{Live, LiveCluster, SERVER_LIFETIME};
use crate::history::History;
use crate::request_counts::RequestCounts;

/// Maximum interval between two updates to the other servers.
const SHARE_INTERVAL: Duration = Duration::from_secs(1);
/// How long changes are collected before they are sent.
const SHARE_DELAY: Duration = Duration::from_millis(50);
/// Timeout for an update on a LAN. A slower server delays the next update for at most this time.
const SHARE_TIMEOUT: Duration = Duration::from_millis(500);

/// Clones share the measurements.
#[derive(Debug, Clone)]
pub struct LiveMeasurements {
    live: Arc<watch::Sender<Live>>,
    /// Receives the calls of each report.
    history: History,
    /// Requests that count against limits for all clusters.
    pub(crate) counts: RequestCounts,
}

/// An agent's connection to this server. Dropping it records the disconnection.
#[derive(Debug)]
pub(crate) struct ConnectedAgent {
    live: LiveMeasurements,
    cluster: ClusterId,
}

/// Notifies about changed measurements.
#[derive(Debug)]
pub(super) struct Changes(watch::Receiver<Live>);

impl Changes {
    pub(super) async fn next(&mut self) {
        // Cannot fail while the measurements exist.
        let _ = self.0.changed().await;
    }
}

impl LiveMeasurements {
    pub(crate) fn new(history: History) -> Self {
        Self {
            live: Arc::new(watch::Sender::new(Live::default())),
            history,
            counts: RequestCounts::default(),
        }
    }

    /// Records that the agent of `cluster` has connected to this server.
    pub(crate) fn connect(&self, cluster: &ClusterId) -> ConnectedAgent {
        self.live.send_modify(|live| {
            let streams = live.connected.entry(cluster.clone()).or_default();
            *streams = streams.saturating_add(1);
        });
        ConnectedAgent {
            live: self.clone(),
            cluster: cluster.clone(),
        }
    }

    /// Records a report that an agent sent to this server.
    pub(crate) fn record(&self, cluster: &ClusterId, measurements: Measurements, now: UnixMillis) {
        let measurements = Arc::new(measurements);
        self.history.add(cluster, &measurements, now);

        self.live.send_modify(|live| {
            live.record(cluster, &measurements);
            live.unshared
                .entry(cluster.clone())
                .or_default()
                .push(measurements);
        });
    }

    /// Notifies about each change.
    pub(super) fn changes(&self) -> Changes {
        Changes(self.live.subscribe())
    }

    /// The last measurements of `cluster`, unless they are outdated.
    pub(crate) fn of(&self, cluster: &ClusterId) -> Option<Arc<Measurements>> {
        Some(Arc::clone(
            &self.live.borrow().current(cluster)?.measurements,
        ))
    }

    /// A link as last reported, with its present age. A cluster without a gateway measures none.
    pub(crate) fn link(&self, from: &ClusterId, to: &ClusterId) -> Option<LinkSample> {
        let live = self.live.borrow();
        let cluster = live.current(from)?;
        if cluster.measurements.gateways_stopped() {
            return None;
        }

        let mut link = cluster.measurements.links.get(to)?.clone();
        let report_age = u32::try_from(cluster.received_at.elapsed().as_millis()).ok()?;
        link.age_ms = link.age_ms.map(|age| age.saturating_add(report_age));
        Some(link)
    }

    /// The last measurements of each cluster whose agent is connected, at any age.
    pub(crate) fn last_of_connected_clusters(&self) -> Vec<(ClusterId, Arc<Measurements>)> {
        let live = self.live.borrow();
        let connected = live.clusters.iter().filter(|(id, _)| live.is_connected(id));
        connected
            .map(|(id, it)| (id.clone(), Arc::clone(&it.measurements)))
            .collect()
    }

    /// The milliseconds by which the wall clock of each agent is ahead of the clusterset's clock.
    pub(crate) fn clock_offsets(&self) -> BTreeMap<ClusterId, i64> {
        let live = self.live.borrow();
        let offset =
            |id: &ClusterId| Some((id.clone(), live.current(id)?.measurements.clock_offset_ms?));
        live.clusters.keys().filter_map(offset).collect()
    }

    /// The clusters whose agents were connected, and are not at this moment.
    pub(crate) fn unconnected(&self) -> Vec<ClusterId> {
        let live = self.live.borrow();
        let known = live.last_connected.keys();
        known.filter(|id| !live.is_connected(id)).cloned().collect()
    }

    /// The demand by which the agent of `cluster` spills over, unless it is outdated.
    pub(super) fn reported_demand(&self, cluster: &ClusterId) -> BTreeMap<ServiceId, Rate> {
        self.live
            .borrow()
            .clusters
            .get(cluster)
            .and_then(LiveCluster::demand)
            .cloned()
            .unwrap_or_default()
    }

    /// Whether any cluster has a [`Self::reported_demand`].
    pub(super) fn has_reported_demand(&self) -> bool {
        self.live
            .borrow()
            .clusters
            .values()
            .filter_map(LiveCluster::demand)
            .any(|demand| !demand.is_empty())
    }

    pub(super) fn history(&self) -> &History {
        &self.history
    }

    /// Links and policies: as measured, or else as replicated.
    pub(crate) fn inputs(&self, state: &State, cluster: &ClusterId) -> Arc<FailoverInputs> {
        let measured = self
            .of(cluster)
            .map(|measurements| Arc::clone(&measurements.inputs));
        measured
            .or_else(|| state.failover_inputs().get(cluster).cloned())
            .unwrap_or_default()
    }

    /// The servers that have sent an update recently.
    pub(super) fn sharing_servers(&self) -> BTreeSet<ServerId> {
        let live = self.live.borrow();
        live.servers
            .iter()
            .filter(|(_, (at, _))| at.elapsed() < SERVER_LIFETIME)
            .map(|(id, _)| *id)
            .collect()
    }

    /// What health is derived from. `connections_known`: all servers that agents may be connected
    /// to share their state.
    pub(crate) fn signals(
        &self,
        state: &State,
        now: UnixMillis,
        connections_known: bool,
    ) -> BTreeMap<ClusterId, ClusterSignals> {
        let mut signals = BTreeMap::new();
        self.live.send_if_modified(|live| {
            live.update_connections();
            live.forget_removed_clusters(state);
            let of = |cluster: &Cluster| {
                (
                    cluster.id.clone(),
                    live.signals(state, cluster, now, connections_known),
                )
            };

            signals = state.clusters().map(of).collect();
            false
        });

        signals
    }

    /// Exchanges measurements with the other servers, forever.
    pub(crate) async fn exchange(&self, node: &Node) {
        let mut messages = node.shared_messages();
        let receive = async {
            loop {
                match messages.recv().await {
                    Ok(message) => self.receive(&message, node.now()),
                    // The next updates contain newer measurements.
                    Err(broadcast::error::RecvError::Lagged(_)) => {}
                    Err(broadcast::error::RecvError::Closed) => return,
                }
            }
        };

        let send = async {
            let mut changes = self.changes();

            let mut updates = JoinSet::new();
            loop {
                let update = self.next_update(node.id()).encode_to_vec();
                let node = node.clone();

                // An update to a distant server continues beside the next ones.
                updates.spawn(async move { node.share(&update, SHARE_TIMEOUT).await });

                let _ = timeout(SHARE_TIMEOUT, async {
                    while updates.join_next().await.is_some() {}
                })
                .await;

                let changed = async {
                    tokio::select! {
                        () = changes.next() => {}
                        () = self.counts.wait_unshared() => {}
                    }
                };

                let _ = timeout(SHARE_INTERVAL, changed).await;
                sleep(SHARE_DELAY).await;
            }
        };

        tokio::join!(receive, send);
    }

    fn next_update(&self, me: ServerId) -> wire::LiveUpdate {
        let counts = self.counts.take_unshared();
        let mut update = wire::LiveUpdate {
            server: me.0,
            counts,
            ..wire::LiveUpdate::default()
        };

        self.live.send_if_modified(|live| {
            update.connected = live.connected.keys().map(ToString::to_string).collect();
            for (cluster, reports) in std::mem::take(&mut live.unshared) {
                let to_wire = |report: &Arc<Measurements>| wire::Measurements {
                    cluster: cluster.to_string(),
                    ..wire::Measurements::from(report.as_ref())
                };
                update.measurements.extend(reports.iter().map(to_wire));
            }

            false
        });

        update
    }

    /// Records an update of another server. The TLS handshake has verified that it is a server of
    /// the clusterset.
    fn receive(&self, message: &[u8], now: UnixMillis) {
        let Ok(update) = wire::LiveUpdate::decode(message) else {
            tracing::debug!("ignoring an invalid update of another server");
            return;
        };

        self.counts.learn(update.counts, now);

        self.live.send_if_modified(|live| {
            let connected: BTreeSet<ClusterId> = update
                .connected
                .iter()
                .filter_map(|cluster| cluster.parse().ok())
                .collect();

            let before = live
                .servers
                .insert(ServerId(update.server), (Instant::now(), connected.clone()));
            let mut changed = before.is_none_or(|(_, before)| before != connected);

            for report in update.measurements {
                let cluster = report.cluster.parse();
                if let (Ok(cluster), Ok(measurements)) = (cluster, Measurements::try_from(report)) {
                    self.history.add(&cluster, &measurements, now);
                    live.record(&cluster, &Arc::new(measurements));
                    changed = true;
                }
            }

            changed
        });
    }
}

impl Drop for ConnectedAgent {
    fn drop(&mut self) {
        self.live.live.send_modify(|live| {
            live.last_connected
                .insert(self.cluster.clone(), Instant::now());
            match live.connected.get_mut(&self.cluster) {
                Some(streams) if *streams > 1 => *streams -= 1,
                _ => drop(live.connected.remove(&self.cluster)),
            }
        });
    }
}

#[cfg(test)]
mod tests;
