//! The steps from the catalog to the view that the plan uses. Each plan calls `with_peers`,
//! `with_claims` and `with_own` in this order, because the exports of the local cluster
//! both depend on the view and are part of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_exports::LocalView;
use agent_ir::memo::{Memo, reuse};
use federation_model::active_cluster::{Claim, ServiceHash};
use federation_model::operator_state::Decisions;
use federation_model::traffic_override::TrafficOverride;
use federation_model::view::{Admission, ClusterRecord, Source};
use federation_model::vip::MAX_PROVISIONAL_VIPS;
use federation_model::{
    ClusterId, ExportKind, FederationView, Item, ServiceId, TrustDomain, UnixMillis,
};
use serde::{Deserialize, Serialize};

use crate::Handover;
use crate::claims::{Claims, KnownClaims, Sources};
use crate::decisions::KnownDecisions;
use crate::peers::{Answer, Peers, SavedPeers};

/// Unchanged results keep their pointers.
#[derive(Debug)]
pub struct EffectiveView {
    admission: Admission,
    is_disconnected: bool,
    peers: Peers,
    decisions: KnownDecisions,
    claims: Claims,
    /// The services that were exported without servers, until the catalog has their VIPs.
    provisional_vips: BTreeSet<ServiceId>,
    /// The last arguments of [`Self::with_peers`].
    catalog: Arc<FederationView>,
    answers: BTreeMap<ClusterId, Answer>,
    /// The last result of each step.
    with_peers: Arc<FederationView>,
    with_claims: Memo<(Arc<LocalView>, KnownClaims), LocalView>,
    with_own: Arc<FederationView>,
    next_change_at: Option<UnixMillis>,
}

/// What the effective view depends on, besides the catalog and the local exports.
#[derive(Debug)]
pub struct Conditions<'a> {
    pub overrides: &'a [TrafficOverride],
    pub answers: &'a BTreeMap<ClusterId, Answer>,
    pub servers: ServerContact,
    /// The clusterset's time.
    pub now: UnixMillis,
    /// The time since the start of the agent. Unlike `now`, it never steps.
    pub uptime: Duration,
}

/// Whether the agent reaches a server with a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerContact {
    /// The agent has just started, and assumes the state of its last run.
    Pending,
    Connected,
    Lost,
}

/// What an agent stores beside the catalog, so that its first plan after a restart equals its last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Learned {
    is_disconnected: bool,
    peers: SavedPeers,
    decisions: Decisions,
    claims: KnownClaims,
    /// False in what release 0.5 has stored, whose promotions have no checksum.
    has_checksums: bool,
}

impl EffectiveView {
    /// Continues from the stored `catalog`, and from what the last run has `learned`.
    pub fn new(
        cluster: ClusterId,
        clusterset: TrustDomain,
        catalog: &Arc<FederationView>,
        learned: Learned,
    ) -> Self {
        let peers = Peers::restore(learned.peers, catalog);

        let mut last = FederationView::clone(catalog);
        for export in peers
            .records
            .values()
            .flat_map(|record| record.exports.values())
        {
            last.upsert(Item::Export(Arc::clone(export)));
        }

        let mut claims = Claims::restore(learned.claims);
        if !learned.has_checksums {
            claims.add_checksums();
        }

        Self {
            admission: Admission {
                viewer: cluster,
                revoked_agents: BTreeSet::new(),
            },
            is_disconnected: learned.is_disconnected,
            peers,
            decisions: KnownDecisions::new(clusterset, learned.decisions),
            claims,
            provisional_vips: BTreeSet::new(),
            catalog: Arc::clone(catalog),
            answers: BTreeMap::new(),
            with_peers: last.into(),
            with_claims: Memo::default(),
            with_own: Arc::clone(catalog),
            next_change_at: None,
        }
    }

    /// Applies missed decisions, drains, overrides and the records of other clusters.
    pub fn with_peers(
        &mut self,
        catalog: &Arc<FederationView>,
        conditions: &Conditions<'_>,
    ) -> Arc<FederationView> {
        self.read_inputs(catalog, conditions);
        self.next_change_at = None;

        // The servers have admitted all exports of a current catalog.
        let is_current = self.peers.outdated().next().is_none() && !catalog.awaits_agents();
        if is_current && conditions.answers.is_empty() && conditions.overrides.is_empty() {
            self.with_peers = Arc::clone(catalog);
            return Arc::clone(catalog);
        }

        let now = conditions.now;
        self.admission.revoked_agents = self.decisions.update(catalog, conditions.answers);
        let missed = &self.decisions.missed;

        let mut view = FederationView::clone(catalog);
        view.apply_decisions(missed, &self.admission.viewer, now);
        self.next_change_at = view.steer(
            conditions.overrides,
            self.is_disconnected || !missed.is_empty(),
            now,
        );

        if !missed.is_empty() || catalog.awaits_agents() {
            let decided = view.clone();
            view.remove_exports(|export| !self.admission.admits(&decided, export, Source::Catalog));
        }
        for record in self.peers.records.values() {
            view.overlay(record, &self.admission, &self.with_peers, now);
        }

        self.with_peers = reuse(Some(&self.with_peers), view);
        Arc::clone(&self.with_peers)
    }

    /// Decides which `local` exports are active, and which are standbys.
    pub fn with_claims(&mut self, local: &Arc<LocalView>, now: UnixMillis) -> Arc<LocalView> {
        let sources = Sources {
            catalog: &self.catalog,
            view: &self.with_peers,
            answers: &self.answers,
            admission: &self.admission,
            local,
        };
        self.claims.update(&sources, now);
        if self.claims.known.is_empty() {
            return Arc::clone(local);
        }

        let input = (Arc::clone(local), self.claims.known.clone());
        self.with_claims.get(input, |_| {
            self.claims.apply_to_local(local, &self.admission.viewer)
        })
    }

    /// What the servers may have missed. `local` is the result of [`Self::with_claims`].
    pub fn handover(&mut self, local: &LocalView) -> Handover {
        if self.is_disconnected {
            let without_vip = local.exports.iter().filter(|(id, own)| {
                own.export.kind == ExportKind::ClusterSetIp && !self.catalog.vips.contains_key(*id)
            });
            self.provisional_vips = without_vip
                .map(|(id, _)| id.clone())
                .take(MAX_PROVISIONAL_VIPS)
                .collect();
        } else {
            self.provisional_vips
                .retain(|id| local.exports.contains_key(id) && !self.catalog.vips.contains_key(id));
        }

        Handover {
            claims: self.claims.for_servers(&self.catalog),
            provisional_vips: self.provisional_vips.clone(),
        }
    }

    /// The claims for the record of the local cluster.
    pub fn claims_for_peers(&self) -> BTreeMap<ServiceHash, Claim> {
        self.claims.for_peers()
    }

    /// Adds the `record` of the local cluster, the latest claims, and VIPs for new services.
    pub fn with_own(
        &mut self,
        view: &Arc<FederationView>,
        record: &ClusterRecord,
        now: UnixMillis,
    ) -> Arc<FederationView> {
        let mut next = Arc::clone(view);
        if self.peers.is_outdated(&self.admission.viewer) {
            Arc::make_mut(&mut next).overlay(record, &self.admission, &self.with_own, now);
        }
        self.claims.apply_to_view(&mut next);

        if self.peers.outdated().next().is_some()
            && !next.services_without_vip().is_empty()
            && let Some(state) = self.decisions.own_state(&self.catalog).as_ref()
        {
            Arc::make_mut(&mut next).assign_provisional_vips(state.vip_ranges, &self.with_own);
        }

        if Arc::ptr_eq(&next, view) || next != self.with_own {
            self.with_own = next;
        }
        Arc::clone(&self.with_own)
    }

    /// The clusters whose records the gateways should fetch.
    pub fn wanted_records(&self) -> BTreeSet<ClusterId> {
        self.peers
            .outdated()
            .filter(|id| **id != self.admission.viewer)
            .cloned()
            .collect()
    }

    pub fn learned(&self) -> Learned {
        Learned {
            is_disconnected: self.is_disconnected,
            peers: self.peers.save(&self.catalog, &self.with_peers),
            decisions: self.decisions.missed.clone(),
            claims: self.claims.known.clone(),
            has_checksums: true,
        }
    }

    /// When a drain or an override changes next.
    pub fn next_change_at(&self) -> Option<UnixMillis> {
        self.next_change_at
    }

    /// The uptime at which the catalog next replaces a record.
    pub fn next_grace_end(&self) -> Option<Duration> {
        self.peers.next_grace_end()
    }

    fn read_inputs(&mut self, catalog: &Arc<FederationView>, conditions: &Conditions<'_>) {
        if conditions.servers != ServerContact::Pending {
            self.is_disconnected = conditions.servers == ServerContact::Lost;
        }
        self.catalog = Arc::clone(catalog);
        self.answers.clone_from(conditions.answers);

        let local = &self.admission.viewer;
        self.peers
            .update_outdated(catalog, local, self.is_disconnected, conditions.uptime);
        self.peers.update_records(conditions.answers);

        // A decision that the servers have lost for good must not live on in one cluster.
        if !self.peers.is_outdated(local) && !catalog.awaits_agents() {
            self.decisions.missed = Decisions::default();
        }
    }
}
