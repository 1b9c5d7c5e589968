//! The decisions of operators: members, revocations, federated trust domains, drains and grants.
//!
//! Agents cannot publish these facts again. So the servers sign them, each agent stores a copy, and
//! restored servers merge the copies. For each subject, the latest decision wins.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::bundle::Bundle;
use crate::cluster_grant::ClusterGrant;
use crate::declaration::DeclaredState;
use crate::drain::{Drain, DrainScope};
use crate::global_host::{GlobalHost, HostGrant};
use crate::history::Lineage;
use crate::ids::{ClusterId, Incarnation, ServiceId, UnixMillis};
use crate::owner::Owner;
use crate::relationship::Relationship;
use crate::revocation::Revoked;
use crate::state::RemovedCluster;
use crate::trust_domain::TrustDomain;
use crate::vip::VipRanges;

/// Number of decisions that are kept although they only undo an earlier decision.
const MAX_TOMBSTONES: usize = 1_024;

/// What new servers need besides the data that agents publish.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorState {
    pub lineage: Lineage,
    pub incarnation: Incarnation,
    /// The addresses at which agents reach the servers.
    pub servers: Vec<String>,
    /// SHA-256 of the CA certificate, so that agents replace their copy when the CA changes.
    pub ca_sha256: [u8; 32],
    pub vip_ranges: VipRanges,
    /// Only the CLI of release 0.5 reads it. This release always writes true.
    pub drains_are_last_resort: bool,
    pub decisions: Arc<Decisions>,
    /// Not among the decisions, because release 0.4 cannot decode another kind of decision.
    #[serde(default, skip_serializing_if = "DeclaredState::is_empty")]
    pub declared: Arc<DeclaredState>,
}

impl OperatorState {
    /// Encodes it as MessagePack with named fields.
    pub fn to_bytes(&self) -> Result<Vec<u8>, rmp_serde::encode::Error> {
        rmp_serde::to_vec_named(self)
    }

    /// Decodes the result of [`Self::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        rmp_serde::from_slice(bytes).ok()
    }
}

/// An encoded [`OperatorState`] with the signature of a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedOperatorState {
    pub payload: Vec<u8>,
    /// The certificate of the server, leaf first, DER.
    pub chain: Vec<Vec<u8>>,
    pub signature: Vec<u8>,
}

/// What a decision is about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Member(ClusterId),
    Revocation(TrustDomain, Revoked),
    Relationship(TrustDomain),
    Drain(ClusterId, DrainScope),
    GatewayDrains(ClusterId),
    Grant(GlobalHost),
    ClusterGrant(ClusterId),
}

/// The state of a subject after an operator's command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Decision {
    Member(Member),
    Revocation {
        trust_domain: TrustDomain,
        what: Revoked,
        is_lifted: bool,
    },
    Relationship {
        trust_domain: TrustDomain,
        /// Absent after its end.
        relationship: Option<Relationship>,
        /// The bundle that authenticates the endpoint.
        bootstrap: Option<Box<Bundle>>,
    },
    Drain {
        cluster: ClusterId,
        scope: DrainScope,
        drain: Drain,
    },
    GatewayDrains {
        cluster: ClusterId,
        drains: BTreeMap<SocketAddr, Drain>,
    },
    Grant {
        host: GlobalHost,
        grants: BTreeMap<ClusterId, HostGrant>,
    },
    ClusterGrant {
        cluster: ClusterId,
        grant: ClusterGrant,
        /// The cluster's owner at that time.
        owner: Option<Owner>,
    },
}

/// The membership of one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) cluster: ClusterId,
    pub(crate) owner: Option<Owner>,
    pub(crate) removal: Option<RemovedCluster>,
    /// The trust domain with which it has registered.
    pub(crate) trust_domain: Option<TrustDomain>,
    pub(crate) assigned_domain: Option<TrustDomain>,
}

impl Decision {
    pub(crate) fn subject(&self) -> Subject {
        match self {
            Self::Member(member) => Subject::Member(member.cluster.clone()),
            Self::Revocation {
                trust_domain, what, ..
            } => Subject::Revocation(trust_domain.clone(), what.clone()),
            Self::Relationship { trust_domain, .. } => Subject::Relationship(trust_domain.clone()),
            Self::Drain { cluster, scope, .. } => Subject::Drain(cluster.clone(), scope.clone()),
            Self::GatewayDrains { cluster, .. } => Subject::GatewayDrains(cluster.clone()),
            Self::Grant { host, .. } => Subject::Grant(host.clone()),
            Self::ClusterGrant { cluster, .. } => Subject::ClusterGrant(cluster.clone()),
        }
    }

    /// The time of a decision from before the servers recorded times; zero if unknown. The time of
    /// the upgrade would let an old backup outdate later decisions.
    pub(crate) fn own_time(&self) -> UnixMillis {
        match self {
            Self::Member(Member {
                removal: Some(removal),
                ..
            }) => removal.at,
            Self::Drain { drain, .. } => drain.at,
            _ => UnixMillis(0),
        }
    }

    /// Whether it only undoes an earlier decision.
    fn is_tombstone(&self, now: UnixMillis) -> bool {
        match self {
            Self::Member(_) => false,
            Self::Revocation { is_lifted, .. } => *is_lifted,
            Self::Relationship { relationship, .. } => relationship.is_none(),
            Self::Drain { drain, .. } => !drain.current(now).is_active(now),
            Self::GatewayDrains { drains, .. } => {
                !drains.values().any(|drain| drain.is_active(now))
            }
            Self::Grant { grants, .. } => grants.is_empty(),
            Self::ClusterGrant { grant, .. } => grant.is_default(),
        }
    }
}

/// A decision with its time, by the clusterset's clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DatedDecision {
    pub(crate) at: UnixMillis,
    pub(crate) decision: Decision,
}

/// The latest decision about each subject.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "DecisionList", into = "DecisionList")]
pub struct Decisions(BTreeMap<Subject, DatedDecision>);

/// The stored form, because JSON allows only strings as keys.
#[derive(Serialize, Deserialize)]
struct DecisionList(Vec<DatedDecision>);

impl Decisions {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The decisions that `known` lacks, or that are later than its decisions.
    #[must_use]
    pub fn later_than(&self, known: &Self) -> Self {
        let mut later = self.clone();
        later
            .0
            .retain(|subject, dated| known.get(subject).is_none_or(|known| known.at < dated.at));
        later
    }

    /// The decisions that an agent with the copy `own` has missed.
    ///
    /// The servers forget decisions that have no effect any more. So an unknown subject counts only
    /// if it is not older than `own`; otherwise, an old copy could bring an ended fence back.
    #[must_use]
    pub fn missed_by(&self, own: &Self) -> Self {
        let latest = own.iter().map(|dated| dated.at).max().unwrap_or_default();

        let mut missed = self.later_than(own);
        missed
            .0
            .retain(|subject, dated| dated.at >= latest || own.get(subject).is_some());

        // A cluster that was removed and has joined again may have another CA, which only the
        // servers can send. Until then, it stays removed.
        for (subject, dated) in &mut missed.0 {
            if let Decision::Member(Member {
                removal: Some(removal),
                ..
            }) = &mut dated.decision
                && own.get(subject).is_none_or(|known| known.at < removal.at)
            {
                removal.rejoined = false;
            }
        }
        missed
    }

    /// The same decisions with all drains [hidden](DrainScope::hidden). Two copies can differ in
    /// what they hide, so only this form can be compared.
    #[must_use]
    pub fn hidden(&self) -> Self {
        self.with_scopes(DrainScope::hidden)
    }

    /// Replaces the scope of each drain. If two drains then have one subject, the later one stays.
    pub(crate) fn with_scopes(&self, replace: impl Fn(&DrainScope) -> DrainScope) -> Self {
        let mut replaced = Self::default();
        for mut dated in self.iter().cloned() {
            if let Decision::Drain { scope, .. } = &mut dated.decision {
                *scope = replace(scope);
            }

            let subject = dated.decision.subject();
            if replaced.get(&subject).is_none_or(|it| it.at < dated.at) {
                replaced.0.insert(subject, dated);
            }
        }
        replaced
    }

    /// The services that drains name, also drains that have ended.
    pub(crate) fn drained_services(&self) -> impl Iterator<Item = &ServiceId> {
        self.0.keys().filter_map(|subject| match subject {
            Subject::Drain(_, scope) if !scope.is_hidden() => scope.service(),
            _ => None,
        })
    }

    /// Takes the later decisions of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.0.extend(other.later_than(self).0);
    }

    /// The clusters whose agents are revoked by their SPIFFE IDs.
    pub fn revoked_agents(&self, clusterset: &TrustDomain) -> BTreeSet<ClusterId> {
        let mut clusters = BTreeSet::new();
        for dated in self.iter() {
            if let Decision::Revocation {
                what,
                is_lifted: false,
                ..
            } = &dated.decision
            {
                clusters.extend(what.agent_of(clusterset));
            }
        }
        clusters
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &DatedDecision> {
        self.0.values()
    }

    pub(crate) fn get(&self, subject: &Subject) -> Option<&DatedDecision> {
        self.0.get(subject)
    }

    /// Records a decision at `at`, or just after the previous decision about its subject.
    pub(crate) fn record(&mut self, decision: Decision, at: UnixMillis) {
        let subject = decision.subject();
        let earliest = self
            .get(&subject)
            .map_or(at, |previous| previous.at.plus(1));
        let at = at.max(earliest);
        self.0.insert(subject, DatedDecision { at, decision });
    }

    /// Forgets the oldest tombstones above their limit.
    pub(crate) fn prune(&mut self, now: UnixMillis) {
        let mut tombstones: Vec<(UnixMillis, Subject)> = self
            .iter()
            .filter(|dated| dated.decision.is_tombstone(now))
            .map(|dated| (dated.at, dated.decision.subject()))
            .collect();
        tombstones.sort();

        let excess = tombstones.len().saturating_sub(MAX_TOMBSTONES);
        for (_, subject) in tombstones.into_iter().take(excess) {
            self.0.remove(&subject);
        }
    }

    /// Forgets the membership and the drains of a cluster.
    pub(crate) fn forget_cluster(&mut self, cluster: &ClusterId) {
        self.0.retain(|subject, _| match subject {
            Subject::Member(of) | Subject::Drain(of, _) | Subject::GatewayDrains(of) => {
                of != cluster
            }
            Subject::Revocation(..)
            | Subject::Relationship(_)
            | Subject::Grant(_)
            | Subject::ClusterGrant(_) => true,
        });
    }

    /// Calls `change` for each drain. A changed decision outdates its copies.
    pub(crate) fn change_drains(&mut self, change: impl Fn(&mut Drain)) {
        for dated in self.0.values_mut() {
            let before = dated.decision.clone();
            match &mut dated.decision {
                Decision::Drain { drain, .. } => change(drain),
                Decision::GatewayDrains { drains, .. } => drains.values_mut().for_each(&change),
                _ => {}
            }
            if dated.decision != before {
                dated.at = dated.at.plus(1);
            }
        }
    }

    /// The clusters to which `host` is granted, also if they are not registered.
    pub(crate) fn grants_for(&self, host: &GlobalHost) -> BTreeMap<ClusterId, HostGrant> {
        let recorded = self.get(&Subject::Grant(host.clone()));
        match recorded.map(|dated| &dated.decision) {
            Some(Decision::Grant { grants, .. }) => grants.clone(),
            _ => BTreeMap::new(),
        }
    }

    /// The global hosts that are granted to `cluster`, also if it is not registered.
    pub(crate) fn grants_of(&self, cluster: &ClusterId) -> BTreeMap<GlobalHost, HostGrant> {
        let mut granted = BTreeMap::new();
        for dated in self.iter() {
            if let Decision::Grant { host, grants } = &dated.decision
                && let Some(grant) = grants.get(cluster)
            {
                granted.insert(host.clone(), *grant);
            }
        }
        granted
    }
}

impl From<DecisionList> for Decisions {
    fn from(list: DecisionList) -> Self {
        let entries = list
            .0
            .into_iter()
            .map(|dated| (dated.decision.subject(), dated));
        Self(entries.collect())
    }
}

impl From<Decisions> for DecisionList {
    fn from(decisions: Decisions) -> Self {
        Self(decisions.0.into_values().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drain::Traffic;
    use crate::testing::parse;

    fn fences(decided: &[(&str, u64)]) -> Decisions {
        let mut decisions = Decisions::default();
        for (cluster, at) in decided {
            let fence = Decision::Drain {
                cluster: parse(cluster),
                scope: DrainScope::Cluster,
                drain: Drain::constant(Traffic::NONE),
            };
            decisions.record(fence, UnixMillis(*at));
        }
        decisions
    }

    #[test]
    fn old_copy_brings_no_forgotten_decision_back() {
        let own = fences(&[("east", 5)]);
        let of_peer = fences(&[("east", 4), ("south", 3), ("west", 6)]);

        assert_eq!(of_peer.missed_by(&own), fences(&[("west", 6)]));
    }
}
