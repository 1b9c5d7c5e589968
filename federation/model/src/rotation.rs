//! Rotation of a trust domain's CA without failed connections.
//!
//! ```text
//! Requested ──▶ Announced ──▶ Distributed ──▶ Active ──▶ Retiring ──▶ Removed ──▶ done
//!   by an         bundle has    both CAs are    old CA     owner must    bundle has
//!   operator      both CAs      trusted, the    is not     remove the    only the
//!                               new one signs   in use     old CA        new CA
//! ```
//!
//! The cluster that owns the trust domain starts `Announced` and `Removed` by publishing a bundle.
//! The servers start the other steps once every cluster has confirmed that its agent, gateways and
//! proxies applied the previous one. An aborted rotation continues at `Distributed` with the roles
//! of the two CAs exchanged.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, Lease};
use crate::ids::{ClusterId, Revision, UnixMillis};
use crate::lifetime::Lifetime;
use crate::revocation::Revoked;

/// The longest time for which a step waits for a disconnected cluster: 30 days.
const MAX_WAIT_MS: u64 = 30 * 24 * 3_600 * 1_000;

/// The current step of a rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Step {
    /// An operator requested a rotation; the owner has not published the new CA yet.
    Requested,
    /// The bundle contains both CAs.
    Announced,
    /// All clusters trust both CAs. The remaining one signs, and certificates issued by the other
    /// are replaced.
    Distributed,
    /// All clusters use certificates of the remaining CA.
    Active,
    /// The owner must remove the other CA from the bundle.
    Retiring,
    /// The other CA is no longer in the bundle.
    Removed,
}

impl Step {
    /// The name of the step in logs, metrics and JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Requested => "requested",
            Self::Announced => "announced",
            Self::Distributed => "distributed",
            Self::Active => "active",
            Self::Retiring => "retiring",
            Self::Removed => "removed",
        }
    }

    /// The next step after all clusters confirmed this one; `None` if the owner must act first, or
    /// if this is the last step.
    fn after_confirmation(self) -> Option<Self> {
        match self {
            Self::Announced => Some(Self::Distributed),
            Self::Distributed => Some(Self::Active),
            Self::Active => Some(Self::Retiring),
            Self::Requested | Self::Retiring | Self::Removed => None,
        }
    }
}

/// The CA that remains after the rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RotationTarget {
    /// The new CA.
    New,
    /// The old CA: the rotation was aborted.
    Old,
}

/// The progress of a rotation, as published with the bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Progress {
    /// The current step.
    pub step: Step,
    /// The CA that remains.
    #[serde(rename = "towards")]
    pub target: RotationTarget,
}

/// The rotation of a trust domain's CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// Step and target.
    pub progress: Progress,
    /// The revision at which the step started. Clusters confirm it by applying this or a later
    /// revision.
    pub since: Revision,
    /// When the step started.
    pub at: UnixMillis,
    /// Clusters that confirmed the step.
    pub confirmed: BTreeSet<ClusterId>,
    /// Clusters that the rotation does not wait for while their lease is expired.
    #[serde(rename = "excused")]
    pub skipped: BTreeSet<ClusterId>,
    /// The certificates that were revoked before the new CA existed.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub old_revocations: BTreeSet<Revoked>,
}

impl Rotation {
    pub(crate) fn new(
        step: Step,
        since: Revision,
        at: UnixMillis,
        skipped: BTreeSet<ClusterId>,
    ) -> Self {
        let progress = Progress {
            step,
            target: RotationTarget::New,
        };

        Self {
            progress,
            since,
            at,
            confirmed: BTreeSet::new(),
            skipped,
            old_revocations: BTreeSet::new(),
        }
    }

    /// Starts a step, without confirmations.
    pub(crate) fn start_step(&mut self, progress: Progress, since: Revision, at: UnixMillis) {
        self.progress = progress;
        self.since = since;
        self.at = at;
        self.confirmed.clear();
    }

    /// Clusters that have not confirmed the step. Empty while the owner must act.
    pub fn pending_clusters<'a>(
        &'a self,
        clusters: &'a BTreeMap<ClusterId, Cluster>,
    ) -> impl Iterator<Item = &'a Cluster> {
        let owner_acts = matches!(self.progress.step, Step::Requested | Step::Retiring);
        clusters.values().filter(move |cluster| {
            let skipped = !cluster.lease.is_held() && self.skipped.contains(&cluster.id);
            !owner_acts && !skipped && !self.confirmed.contains(&cluster.id)
        })
    }

    /// Whether the step has waited long enough for a disconnected cluster: a quarter of the last
    /// third of `old_ca`, in which rotations begin. The time is not read from the CA's end, because
    /// a wrong clock would then skip all clusters.
    pub fn has_waited_enough(&self, cluster: &Cluster, old_ca: Lifetime, now: UnixMillis) -> bool {
        let Lease::Expired { at } = cluster.lease else {
            return false;
        };

        let limit_ms = (old_ca.length() / 12).unsigned_abs().saturating_mul(1_000);
        now.since(at.max(self.at)) >= limit_ms.min(MAX_WAIT_MS)
    }

    /// The next step once all clusters confirmed; `None` if the rotation is complete.
    pub(crate) fn next(&self) -> Option<Progress> {
        self.progress
            .step
            .after_confirmation()
            .map(|step| Progress {
                step,
                ..self.progress
            })
    }
}
