//! Exports whose endpoints all have a sidecar. Clients of other clusters then connect to the sidecars end to end, so that these
//! see the identity of the client.
//!
//! The east-west gateways of such a service terminate mTLS before, and forward it afterwards. Clients accept both identities, and
//! learn that before the gateways change. So no connection fails while sidecars are rolled out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_objects::LocalObjects;
use federation_model::export::MAX_NAMES;
use federation_model::{Export, ExportKind, MtlsMode, ServiceId, SpiffeId, TrustDomain, UnixMillis};

use super::Peers;
use crate::derive::has_mtls_annotation;
use crate::local::{Backend, LocalExport, LocalView};
use crate::plan::gateway_id;

/// How long clients have to learn the identities of the sidecars, in milliseconds.
const LEARNING_MILLIS: u64 = 10_000;

/// The exports that clients can still reach with only the identity of the gateways, and when the gateways begin to forward. `None`: not
/// all endpoints have a sidecar. Other exports need no delay: they are new, had no ready endpoint, or were forwarded before the agent
/// started.
#[derive(Debug, Default)]
pub struct EndToEndRollout(BTreeMap<ServiceId, Option<UnixMillis>>);

impl EndToEndRollout {
    /// Changes the exports whose endpoints all have a sidecar. An annotation for mTLS takes precedence. Returns when to call it
    /// again without new input.
    pub fn apply(
        &mut self,
        view: &mut LocalView,
        objects: &LocalObjects,
        peers: &Peers,
        trust_domain: &TrustDomain,
        now: UnixMillis,
    ) -> Option<UnixMillis> {
        let before = std::mem::take(&mut self.0);
        for (id, own) in automatic(view, objects) {
            let sidecar =
                |backend: &Backend| Some((backend.address, peers.identity(&backend.address)?.clone()));
            let sidecars: BTreeMap<_, _> = own.backends.iter().filter_map(sidecar).collect();
            // Pods that are not ready yet count if there are no others, so that the mode is right when they become ready.
            let is_serving = own.backends.iter().any(|backend| backend.ready);
            let endpoints = own.backends.iter().filter(|backend| backend.ready == is_serving);
            let identities = endpoints.map(|backend| sidecars.get(&backend.address).cloned());
            let identities: Option<BTreeSet<SpiffeId>> =
                identities.chain([gateway_id(trust_domain)]).collect();
            if !sidecars.is_empty() {
                Arc::make_mut(own).sidecars = sidecars;
            }
            let Some(identities) = identities.filter(|ids| (2..=MAX_NAMES).contains(&ids.len())) else {
                self.0.extend(is_serving.then(|| (id.clone(), None)));
                continue;
            };
            let forwards_at = before
                .get(id)
                .map(|at| at.unwrap_or_else(|| now.plus(LEARNING_MILLIS)))
                .filter(|at| now < *at);
            self.0.extend(forwards_at.map(|at| (id.clone(), Some(at))));
            set_mode(own, MtlsMode::EndToEnd { identities }, forwards_at.is_none());
        }
        self.0.values().flatten().min().copied()
    }

    /// Keeps the modes that the cluster has `published`, while the pods are not known.
    pub fn keep<'a>(
        view: &mut LocalView,
        objects: &LocalObjects,
        published: impl Fn(&ServiceId) -> Option<&'a Export>,
    ) {
        for (id, own) in automatic(view, objects) {
            if let Some(last) = published(id).filter(|last| last.mtls != MtlsMode::Gateway) {
                set_mode(own, last.mtls.clone(), true);
            }
        }
    }
}

/// The exports whose mode follows their pods.
fn automatic<'a>(
    view: &'a mut LocalView,
    objects: &LocalObjects,
) -> impl Iterator<Item = (&'a ServiceId, &'a mut Arc<LocalExport>)> {
    view.exports.iter_mut().filter(|(id, own)| {
        own.export.kind == ExportKind::ClusterSetIp
            && objects.exports.get(id).is_some_and(|export| !has_mtls_annotation(export))
    })
}

fn set_mode(own: &mut Arc<LocalExport>, mode: MtlsMode, gateways_forward: bool) {
    let own = Arc::make_mut(own);
    Arc::make_mut(&mut own.export).mtls = mode;
    own.gateways_forward = gateways_forward;
}
