//! Which audit records are kept. Each category has its own ring, so that a member cannot displace
//! the records of operators or of trust changes.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::{Actor, Change, Record, Values};
use crate::ids::{Revision, UnixMillis};
use crate::trust_domain::TrustDomain;

/// Number of records that each ring keeps.
const KEPT: usize = 8_192;
/// The ring of trust changes grows beyond [`KEPT`] rather than drop a younger record: 90 days.
const TRUST_RETENTION_MS: u64 = 90 * 24 * 3_600 * 1_000;
/// Maximum number of records of one trust domain that this ring takes within that time. A CA
/// rotation has about seven.
const TRUST_QUOTA: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Category<'a> {
    /// Needs an action of an operator, directly or through a token or a drain.
    Operator,
    /// Changes the CAs of a trust domain. Its cluster or federated partner can do that at any rate.
    Trust(&'a TrustDomain),
    /// Logins and denied calls. A viewer can cause them at any rate.
    Access,
    /// Registrations, leases and exports.
    Member,
    /// The most frequent changes of members.
    Endpoints,
}

impl Record {
    /// Whether this is an action of an operator, a join, a change of trust, a login or a denied
    /// call.
    pub fn is_security_relevant(&self) -> bool {
        matches!(
            self.category(),
            Category::Operator | Category::Trust(_) | Category::Access
        )
    }

    fn category(&self) -> Category<'_> {
        match &self.change {
            Change::EndpointsChanged { .. } => Category::Endpoints,
            Change::Access(_) => Category::Access,
            Change::ClusterRegistered
            | Change::LeaseExpired { .. }
            | Change::ExportAdded { .. }
            | Change::ExportChanged { .. }
            | Change::ExportRemoved { .. }
            | Change::ClockStepped { .. } => Category::Member,
            Change::BundlePublished { trust_domain, .. }
            | Change::RotationAdvanced { trust_domain, .. } => Category::Trust(trust_domain),
            Change::TokenCreated { .. }
            | Change::TokenRevoked { .. }
            | Change::TokenRedeemed
            | Change::ReplacementAllowed { .. }
            | Change::OwnerReplaced
            | Change::OwnerRecorded
            | Change::TrustDomainAssigned { .. }
            | Change::VipsConfigured
            | Change::RotationRequested { .. }
            | Change::RotationAborted { .. }
            | Change::Revoked { .. }
            | Change::Federated { .. }
            | Change::FederationEnded { .. }
            | Change::DrainRequested { .. }
            | Change::PartialDrainRequested { .. }
            | Change::DrainAborted { .. }
            | Change::HostGranted { .. }
            | Change::GatewayDrainRequested { .. }
            | Change::ClusterRemoved { .. }
            | Change::ClusterGranted { .. }
            | Change::MembersDeclared { .. }
            | Change::IntermediateLoaded { .. }
            | Change::ServerOperation(_) => Category::Operator,
        }
    }
}

/// The latest records, in bounded rings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredAudit", into = "StoredAudit")]
pub struct Audit {
    last: u64,
    operators: VecDeque<Record>,
    trust: VecDeque<Record>,
    access: VecDeque<Record>,
    members: VecDeque<Record>,
    endpoints: VecDeque<Record>,
}

impl Audit {
    pub(crate) fn record(
        &mut self,
        revision: Revision,
        at: UnixMillis,
        actor: Actor,
        change: Change,
    ) {
        self.record_with_values(revision, at, actor, change, None);
    }

    pub(crate) fn record_with_values(
        &mut self,
        revision: Revision,
        at: UnixMillis,
        actor: Actor,
        change: Change,
        values: Option<Values>,
    ) {
        self.last = self.last.saturating_add(1);
        self.insert(Record {
            number: self.last,
            revision,
            at,
            actor,
            change,
            values: values.map(Box::new),
        });
    }

    fn insert(&mut self, record: Record) {
        let (ring, retention_ms) = match record.category() {
            Category::Operator => (&mut self.operators, 0),
            Category::Access => (&mut self.access, 0),
            Category::Trust(_) if self.is_within_trust_quota(&record) => {
                (&mut self.trust, TRUST_RETENTION_MS)
            }
            Category::Trust(_) | Category::Member => (&mut self.members, 0),
            Category::Endpoints => (&mut self.endpoints, 0),
        };

        let may_drop = |oldest: &Record| record.at.since(oldest.at) >= retention_ms;
        while ring.len() >= KEPT && ring.front().is_some_and(may_drop) {
            ring.pop_front();
        }
        ring.push_back(record);
    }

    fn is_within_trust_quota(&self, new: &Record) -> bool {
        let recent = self
            .trust
            .iter()
            .rev()
            .take_while(|record| new.at.since(record.at) < TRUST_RETENTION_MS);

        recent
            .filter(|record| record.category() == new.category())
            .count()
            < TRUST_QUOTA
    }

    fn rings(&self) -> [&VecDeque<Record>; 5] {
        [
            &self.operators,
            &self.trust,
            &self.access,
            &self.members,
            &self.endpoints,
        ]
    }

    /// The number of the last record; zero if there is none.
    pub fn last(&self) -> u64 {
        self.last
    }

    /// Records before this number, latest first.
    pub fn before(&self, number: u64) -> impl Iterator<Item = &Record> {
        let mut rings = self.rings().map(|ring| {
            ring.range(..ring.partition_point(|record| record.number < number))
                .rev()
                .peekable()
        });

        std::iter::from_fn(move || {
            let next = rings
                .iter_mut()
                .filter_map(|ring| Some((ring.peek()?.number, ring)));
            next.max_by_key(|(number, _)| *number)
                .and_then(|(_, ring)| ring.next())
        })
    }

    /// Records after this number, oldest first.
    pub fn after(&self, number: u64) -> impl Iterator<Item = &Record> {
        let mut rings = self.rings().map(|ring| {
            ring.range(ring.partition_point(|record| record.number <= number)..)
                .peekable()
        });

        std::iter::from_fn(move || {
            let next = rings
                .iter_mut()
                .filter_map(|ring| Some((ring.peek()?.number, ring)));
            next.min_by_key(|(number, _)| *number)
                .and_then(|(_, ring)| ring.next())
        })
    }
}

/// The format in snapshots and backups. A server of release 0.3 would drop any further list from a
/// snapshot that it receives.
#[derive(Serialize, Deserialize)]
struct StoredAudit {
    last: u64,
    #[serde(rename = "lasting")]
    general: Vec<Record>,
    #[serde(rename = "passing")]
    endpoints: VecDeque<Record>,
}

impl From<Audit> for StoredAudit {
    fn from(audit: Audit) -> Self {
        let Audit {
            last,
            operators,
            trust,
            access,
            members,
            endpoints,
        } = audit;

        let mut general: Vec<Record> = operators
            .into_iter()
            .chain(trust)
            .chain(access)
            .chain(members)
            .collect();
        general.sort_by_key(|record| record.number);

        Self {
            last,
            general,
            endpoints,
        }
    }
}

impl From<StoredAudit> for Audit {
    fn from(stored: StoredAudit) -> Self {
        let mut audit = Self {
            last: stored.last,
            endpoints: stored.endpoints,
            ..Self::default()
        };

        for record in stored.general {
            audit.insert(record);
        }

        audit
    }
}

#[cfg(test)]
mod tests;
