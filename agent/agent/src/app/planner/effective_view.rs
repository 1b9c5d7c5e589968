//! The view that the plan uses: the catalog, with overrides, and with what the agent knows better
//! while the catalog is outdated. It is never stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use federation_client::Publication;
use federation_kit::channel::send_if_changed;
use federation_model::traffic_override::TrafficOverride;
use federation_model::view::ClusterRecord;
use federation_model::{ClusterId, FederationView, OperatorState, UnixMillis};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::peer_records::{OwnRecord, PeerRecords, ReceivedRecords};

/// How long the record of a cluster still counts after the servers are back. Its agent needs that
/// time to publish.
const GRACE: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(in crate::app) struct EffectiveView {
    cluster: ClusterId,
    records: PeerRecords,
    received: watch::Receiver<ReceivedRecords>,
    /// The clusters whose part of the catalog is outdated, or was so until some time.
    outdated: BTreeMap<ClusterId, Option<Instant>>,
    own: Option<(Arc<Publication>, Arc<ClusterRecord>)>,
    /// The last result of [`Self::with_peers`], and of [`Self::with_own`].
    with_peers: Arc<FederationView>,
    result: watch::Sender<Arc<FederationView>>,
    /// When a drain or an override changes next.
    pub(super) next_change_at: Option<UnixMillis>,
}

/// What [`EffectiveView::with_peers`] depends on besides the records.
pub(super) struct Conditions<'a> {
    pub(super) overrides: &'a [TrafficOverride],
    pub(super) is_disconnected: bool,
    pub(super) now: UnixMillis,
}

impl EffectiveView {
    /// `result` starts with the stored view.
    pub(in crate::app) fn new(
        cluster: ClusterId,
        records: PeerRecords,
        result: watch::Sender<Arc<FederationView>>,
    ) -> Self {
        Self {
            cluster,
            received: records.received(),
            records,
            outdated: BTreeMap::new(),
            own: None,
            with_peers: Arc::default(),
            result,
            next_change_at: None,
        }
    }

    /// Applies drains, overrides and the records of other clusters. The same result keeps its
    /// pointer.
    pub(super) fn with_peers(
        &mut self,
        catalog: &Arc<FederationView>,
        conditions: &Conditions<'_>,
    ) -> Arc<FederationView> {
        self.update_outdated(catalog, conditions.is_disconnected);
        let received = self.received.borrow_and_update().clone();

        self.next_change_at = None;
        if self.outdated.is_empty() && conditions.overrides.is_empty() {
            self.with_peers = Arc::clone(catalog);
            return Arc::clone(catalog);
        }

        let mut view = FederationView::clone(catalog);
        self.next_change_at = view.steer(
            conditions.overrides,
            conditions.is_disconnected,
            conditions.now,
        );
        for (_, peer) in received
            .iter()
            .filter(|(cluster, _)| self.outdated.contains_key(*cluster))
        {
            view.overlay(
                &peer.record,
                &self.cluster,
                &self.with_peers,
                conditions.now,
            );
        }

        if view != *self.with_peers {
            self.with_peers = Arc::new(view);
        }
        Arc::clone(&self.with_peers)
    }

    /// Adds this cluster's own `publication`, and VIPs for new services.
    pub(super) fn with_own(
        &mut self,
        view: &Arc<FederationView>,
        publication: &Arc<Publication>,
        now: UnixMillis,
    ) -> Arc<FederationView> {
        let record = self.own_record(publication);
        let previous = Arc::clone(&self.result.borrow());
        self.records.set_own(OwnRecord {
            record: Arc::clone(&record),
            operator_state: view.operator_state.clone(),
        });

        let mut next = Arc::clone(view);
        if self.outdated.contains_key(&self.cluster) {
            Arc::make_mut(&mut next).overlay(&record, &self.cluster, &previous, now);
        }
        if !self.outdated.is_empty()
            && !next.services_without_vip().is_empty()
            && let Some(signed) = &view.operator_state
            && let Some(state) = OperatorState::from_bytes(&signed.payload)
        {
            Arc::make_mut(&mut next).assign_provisional_vips(state.vip_ranges, &previous);
        }

        if Arc::ptr_eq(&next, view) {
            self.result
                .send_if_modified(|last| !Arc::ptr_eq(&std::mem::replace(last, next), view));
        } else {
            send_if_changed(&self.result, next);
        }
        Arc::clone(&self.result.borrow())
    }

    /// Waits for a record, or for the end of a grace period.
    pub(super) async fn changed(&mut self) {
        let grace_ends = self.outdated.values().flatten().min().copied();

        tokio::select! {
            Ok(()) = self.received.changed() => {}
            () = sleep_until(grace_ends.unwrap_or_else(Instant::now)), if grace_ends.is_some() => {}
        }
    }

    fn update_outdated(&mut self, catalog: &FederationView, is_disconnected: bool) {
        let now = Instant::now();
        let before = std::mem::take(&mut self.outdated);

        for cluster in catalog.clusters.values() {
            // While this agent reaches the servers, it publishes its own exports at once.
            let is_silent = !cluster.lease.is_held() || cluster.awaits_agent;
            if is_disconnected || (is_silent && cluster.id != self.cluster) {
                self.outdated.insert(cluster.id.clone(), None);
            } else if let Some(grace) = before.get(&cluster.id) {
                let until = grace.unwrap_or(now + GRACE);
                if now < until {
                    self.outdated.insert(cluster.id.clone(), Some(until));
                }
            }
        }

        let peers = self.outdated.keys().filter(|id| **id != self.cluster);
        self.records
            .set_wanted(peers.cloned().collect::<BTreeSet<_>>(), now);
    }

    fn own_record(&mut self, publication: &Arc<Publication>) -> Arc<ClusterRecord> {
        if let Some((last, record)) = &self.own
            && Arc::ptr_eq(last, publication)
        {
            return Arc::clone(record);
        }

        let record = Arc::new(ClusterRecord {
            registration: publication.registration.clone(),
            exports: publication.exports.clone(),
        });
        self.own = Some((Arc::clone(publication), Arc::clone(&record)));
        record
    }
}
