//! The progress of all watches, and what follows from it for publication.

use std::collections::BTreeMap;
use std::time::Instant;

use agent_objects::service_labels::evidence;
use agent_objects::{Kind, Resource, fails_closed};
use federation_model::Namespace;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;

use super::kinds::{Nodes, Pods, kinds};
use super::message::OffReason;
use super::status::WatchState;
use crate::connect::ApiServerError;

/// The progress of each kind.
#[derive(Debug, Clone)]
pub(super) struct Board(BTreeMap<&'static Resource, Progress>);

/// The progress of a watch.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Progress {
    pub(super) state: WatchState,
    /// Whether a list was completed.
    pub(super) synced: bool,
    /// The last known `resourceVersion`.
    pub(super) version: Option<String>,
    pub(super) last_event: Option<Instant>,
    pub(super) objects: usize,
    pub(super) error: Option<ApiServerError>,
}

impl Progress {
    /// The progress of a kind that is not watched.
    pub(super) fn off(reason: OffReason) -> Self {
        let state = match reason {
            OffReason::NotServed => WatchState::NotServed,
            OffReason::NotNeeded => WatchState::NotNeeded,
        };
        Self {
            state,
            ..Self::default()
        }
    }
}

impl Default for Board {
    fn default() -> Self {
        Self(
            kinds()
                .map(|kind| (kind.resource(), Progress::default()))
                .collect(),
        )
    }
}

impl Board {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&'static Resource, &Progress)> {
        self.0.iter().map(|(kind, progress)| (*kind, progress))
    }

    pub(super) fn get_mut(&mut self, kind: &'static Resource) -> &mut Progress {
        self.0.entry(kind).or_default()
    }

    /// The kinds that exports depend on.
    fn local(&self) -> impl Iterator<Item = &Progress> {
        kinds()
            .filter(|kind| kind.is_local())
            .filter_map(|kind| self.0.get(kind.resource()))
    }

    /// Whether a kind that the start waits for has an error.
    pub(super) fn is_failing(&self) -> bool {
        let mut awaited = self.local().chain(self.0.get(&Pods::RESOURCE));
        awaited.any(|progress| progress.error.is_some())
    }

    /// Whether every local kind was listed or is not served.
    pub(super) fn is_listed(&self) -> bool {
        self.local()
            .all(|progress| progress.synced || progress.state == WatchState::NotServed)
    }

    /// Whether there is nothing to wait for: every local kind was listed, is not served, or may not
    /// be read.
    pub(super) fn is_settled(&self) -> bool {
        self.local()
            .all(|progress| progress.synced || is_out_of_reach(progress))
    }

    /// Whether the pods are listed, and all policies that set limits may be read. Without the pods,
    /// exports would change their mTLS mode, and could list the pods of other namespaces. Without
    /// the policies, workloads would be open, and requests could leave their allowed regions.
    pub(super) fn knows_pods_and_policies(&self) -> bool {
        self.0.get(&Pods::RESOURCE).is_some_and(|pods| pods.synced)
            && !self
                .0
                .keys()
                .any(|kind| fails_closed(kind) && self.is_denied(kind))
    }

    /// Whether the absence of an object means that it does not exist.
    pub(super) fn is_complete(&self) -> bool {
        let essential =
            |kind: &Resource| *kind == Service::RESOURCE || *kind == EndpointSlice::RESOURCE;
        let mut needed = self.iter().filter(|(kind, _)| **kind != Nodes::RESOURCE);
        needed.all(|(kind, progress)| {
            progress.synced || (is_out_of_reach(progress) && !essential(kind))
        })
    }

    /// Whether all Services, endpoints and pods were listed, and it is known which Services fail over.
    pub(super) fn is_mesh_listed(&self) -> bool {
        let needed = [
            &Service::RESOURCE,
            &EndpointSlice::RESOURCE,
            &Pods::RESOURCE,
        ];

        // With the labels of a saved namespace, its pods could seem to have left ambient mode.
        let has_labels = self
            .0
            .get(&Namespace::RESOURCE)
            .is_none_or(|progress| progress.synced || is_out_of_reach(progress));

        has_labels
            && self.is_evidence_settled()
            && needed
                .iter()
                .all(|kind| self.0.get(*kind).is_some_and(|progress| progress.synced))
    }

    /// Whether the Services and each kind that can show their state were listed, or may not be read.
    pub(super) fn is_evidence_settled(&self) -> bool {
        let kinds = evidence::KINDS.into_iter().chain([&Service::RESOURCE]);
        let mut watches = kinds.filter_map(|kind| self.0.get(kind));
        watches.all(|progress| progress.synced || is_out_of_reach(progress))
    }

    /// Whether one of these kinds may not be read.
    pub(super) fn lacks_evidence(&self) -> bool {
        evidence::KINDS.iter().any(|kind| self.is_denied(kind))
    }

    /// Whether the agent has never been allowed to read the kind.
    pub(super) fn is_denied(&self, kind: &Resource) -> bool {
        self.0
            .get(kind)
            .is_some_and(|progress| progress.state == WatchState::Denied && !progress.synced)
    }
}

fn is_out_of_reach(progress: &Progress) -> bool {
    matches!(progress.state, WatchState::NotServed | WatchState::Denied)
}
