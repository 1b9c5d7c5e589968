//! Decides, from the progress of the rotation, which CA signs, what the bundle contains and what to
//! do next.

use std::collections::BTreeSet;
use std::sync::Arc;

use federation_model::bundle::MAX_RETIRED;
use federation_model::rotation::{Progress, RotationTarget, Step};
use federation_model::{Bundle, CaId};
use federation_trust::{BundleSet, DomainCa};

use super::store::StoredCa;

/// How often clients should poll the bundle, in seconds (`spiffe_refresh_hint`).
const REFRESH_HINT: u32 = 300;

/// The CAs of this cluster's trust domain.
#[derive(Debug, Clone)]
pub struct CaRotation {
    /// The CA in use.
    pub current: StoredCa,
    /// The CA that replaces it. After an aborted rotation: the CA that is removed.
    pub next: Option<StoredCa>,
    retired: BTreeSet<CaId>,
    last_bundle: Option<Bundle>,
}

/// The trust configuration of this cluster.
#[derive(Debug, Clone)]
pub struct ClusterTrust {
    /// The bundle of the cluster's trust domain: published to the federation, and used by local
    /// gateways and proxies.
    pub bundle: Bundle,
    /// Issues certificates.
    pub signing_ca: Arc<DomainCa>,
    /// The progress of the rotation that this configuration is based on. `None` while the key of
    /// the new CA is missing.
    pub rotation: Option<Progress>,
}

/// What [`CaManager`](super::CaManager) must do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Nothing.
    None,
    /// Obtain another CA and start a rotation.
    ObtainNext,
    /// Keep one CA and remove the other.
    Finish(RotationTarget),
}

impl CaRotation {
    /// Starts with the CAs on disk.
    pub fn new(current: StoredCa, next: Option<StoredCa>) -> Self {
        Self {
            current,
            next,
            retired: BTreeSet::new(),
            last_bundle: None,
        }
    }

    /// The next action. `replace`: the current CA should be replaced for a local reason.
    pub fn next_action(&self, progress: Option<Progress>, replace: bool) -> Action {
        match (progress, &self.next) {
            (
                Some(Progress {
                    step: Step::Requested,
                    ..
                }),
                None,
            ) => Action::ObtainNext,
            (None, None) if replace => Action::ObtainNext,
            (
                Some(Progress {
                    step: Step::Retiring,
                    target,
                }),
                Some(_),
            ) => Action::Finish(target),
            _ => Action::None,
        }
    }

    /// Records that `remaining` is the only CA on disk.
    pub fn finish(&mut self, remaining: StoredCa) {
        let removed = self.ids().into_iter().find(|id| *id != remaining.ca.id());
        if self.retired.len() >= MAX_RETIRED {
            self.retired.clear();
        }
        self.retired.extend(removed);
        self.current = remaining;
        self.next = None;
    }

    fn ids(&self) -> BTreeSet<CaId> {
        [Some(&self.current), self.next.as_ref()]
            .into_iter()
            .flatten()
            .map(|stored| stored.ca.id())
            .collect()
    }

    /// Replaces the CAs by those that another replica has stored.
    pub fn reload(&mut self, current: StoredCa, next: Option<StoredCa>) {
        self.current = current;
        self.next = next;
    }

    /// The CA that signs, and the other one. The next CA signs only after all clusters trust it.
    fn signer(&self, published: Option<&Bundle>) -> (&StoredCa, Option<&StoredCa>) {
        let Some(next) = &self.next else {
            return (&self.current, None);
        };

        // By id, because an extension changes the anchor.
        let trusted = BundleSet::from_bundles(published)
            .0
            .ca_ids(next.ca.domain());
        let is_trusted = |stored: &StoredCa| trusted.contains(&stored.ca.id());

        match published.and_then(|published| published.rotation) {
            Some(Progress {
                step: Step::Distributed | Step::Active | Step::Retiring,
                target: RotationTarget::New,
            }) => (next, Some(&self.current)),
            // The leader has finished the rotation, and its files have not arrived yet.
            _ if is_trusted(next) && !is_trusted(&self.current) => (next, Some(&self.current)),
            _ => (&self.current, Some(next)),
        }
    }

    /// The present trust configuration. `published` is the bundle in the federation.
    ///
    /// Every changed bundle gets a higher sequence than all previous ones. `now`, in seconds since
    /// the epoch, ensures this even if neither the agent nor the federation remembers the previous
    /// sequence.
    pub fn trust(&mut self, published: Option<&Bundle>, now: u64) -> ClusterTrust {
        let progress = published.and_then(|published| published.rotation);
        self.retired
            .extend(published.iter().flat_map(|published| &published.retired));

        if let Some(published) = published
            && progress.is_some_and(|progress| progress.step == Step::Retiring)
            && self.next.is_none()
        {
            // The process that removed the other CA may have ended before it published that.
            self.retired.extend(
                BundleSet::from_bundles([published])
                    .0
                    .ca_ids(&published.trust_domain),
            );
        }

        let (signer, other) = self.signer(published);
        let authorities: Vec<_> = std::iter::once(signer)
            .chain(other)
            .map(|stored| stored.anchor.clone())
            .collect();
        let domain = signer.ca.domain().clone();
        let ids = self.ids();

        let bundle = |sequence| Bundle {
            incoming: self.next.as_ref().map(|next| next.ca.id()),
            retired: self
                .retired
                .difference(&ids)
                .copied()
                .take(MAX_RETIRED)
                .collect(),
            ..Bundle::new(domain.clone(), authorities.clone(), sequence, REFRESH_HINT)
        };

        let last = self
            .last_bundle
            .iter()
            .chain(published)
            .max_by_key(|last| last.sequence);

        let bundle = match last {
            Some(last) if is_unchanged(last, &bundle(last.sequence)) => bundle(last.sequence),
            Some(last) => bundle(now.max(last.sequence.saturating_add(1))),
            None => bundle(now.max(1)),
        };

        let signing_ca = Arc::clone(&signer.ca);
        self.last_bundle = Some(bundle.clone());

        let is_incoming_known = published
            .and_then(|published| published.incoming)
            .is_none_or(|id| ids.contains(&id));
        let is_finished = progress.is_some_and(|progress| progress.step == Step::Retiring);
        let rotation = if is_incoming_known || is_finished {
            progress
        } else {
            None
        };

        ClusterTrust {
            bundle,
            signing_ca,
            rotation,
        }
    }
}

/// Compares without the fields that the servers set.
fn is_unchanged(published: &Bundle, own: &Bundle) -> bool {
    Bundle {
        rotation: None,
        revoked: BTreeSet::new(),
        ..published.clone()
    } == *own
}

#[cfg(test)]
mod tests;
