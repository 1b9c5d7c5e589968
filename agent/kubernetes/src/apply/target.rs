//! What a write is for: the object, the part of it, and the priority.

use agent_mcs::content::SliceRole;
use agent_mcs::{Action, Object, ObservedObjects};
use prometheus_client::encoding::EncodeLabelValue;
use serde::Serialize;

use super::overlay;

/// The resources that the controller writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, EncodeLabelValue, Serialize)]
#[allow(
    non_camel_case_types,
    reason = "the variants are metric label values, which are lower case"
)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    serviceimports,
    serviceexports,
    /// Derived Services.
    services,
    endpointslices,
    clusterproperties,
    namespaces,
}

impl Kind {
    /// The resource of an object.
    pub(super) fn of(object: &Object) -> Self {
        match object {
            Object::Export(_) => Self::serviceexports,
            Object::Import(_) => Self::serviceimports,
            Object::Derived(_) => Self::services,
            Object::Slice(_) => Self::endpointslices,
            Object::Property(_) => Self::clusterproperties,
            Object::Namespace(_) => Self::namespaces,
        }
    }

    /// Resource and API group, as in a rule of a ClusterRole.
    pub(super) fn resource(self) -> (&'static str, &'static str) {
        match self {
            Self::serviceimports => ("serviceimports", "multicluster.x-k8s.io"),
            Self::serviceexports => ("serviceexports", "multicluster.x-k8s.io"),
            Self::services => ("services", ""),
            Self::endpointslices => ("endpointslices", "discovery.k8s.io"),
            Self::clusterproperties => ("clusterproperties", "about.k8s.io"),
            Self::namespaces => ("namespaces", ""),
        }
    }
}

/// The part of an object that a request writes. RBAC has separate rules for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, EncodeLabelValue, Serialize)]
#[allow(
    non_camel_case_types,
    reason = "the variants are metric label values, which are lower case"
)]
#[serde(rename_all = "lowercase")]
pub enum Part {
    /// The object without its status.
    object,
    /// The subresource `status`.
    status,
    /// The deletion of the object.
    deletion,
}

/// The object and the part that a write is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct WriteTarget {
    pub(super) object: Object,
    pub(super) part: Part,
}

impl WriteTarget {
    pub(super) fn of(action: &Action) -> Self {
        let part = match action {
            Action::ApplyImport { .. }
            | Action::ApplyDerived { .. }
            | Action::ApplySlice { .. }
            | Action::CreateExport { .. }
            | Action::CreateNamespace(_)
            | Action::ApplyProperty { .. } => Part::object,
            Action::ApplyImportStatus { .. } | Action::ApplyExportStatus { .. } => Part::status,
            Action::Delete { .. } => Part::deletion,
        };

        Self {
            object: action.object(),
            part,
        }
    }

    pub(super) fn kind(&self) -> Kind {
        Kind::of(&self.object)
    }
}

/// The position of a write in the queue.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueKey {
    pub(super) priority: Priority,
    pub(super) target: WriteTarget,
}

impl QueueKey {
    pub(super) fn of(action: &Action, observed: &ObservedObjects) -> Self {
        let target = WriteTarget::of(action);
        let exists = overlay::version(observed, &target.object).is_some();
        Self {
            priority: Priority::of(action, exists),
            target,
        }
    }

    pub(super) fn after_failure(mut self) -> Self {
        if self.priority.is_low() {
            self.priority = Priority::Retry;
        }
        self
    }
}

/// The priority of a write, highest first. In a burst, the imports that work are kept current, and
/// the started imports are finished before further imports start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Priority {
    /// The gateways for a Service of a user, whose clients fail until they are written.
    Failover,
    /// Existing objects that carry traffic: derived Services and their EndpointSlices.
    Traffic,
    /// The creation of such objects.
    NewTraffic,
    /// Existing ServiceImports. They precede their status, which names their generation.
    Import,
    /// The status of imports and exports.
    Status,
    /// The first write for an import. The objects that a ServiceImport owns need its uid.
    NewImport,
    /// What no client uses yet: EndpointSlices of KEP-1645, ClusterProperties and new exports.
    Informational,
    Deletion,
    /// A write with a low priority that has failed.
    Retry,
}

impl Priority {
    fn of(action: &Action, exists: bool) -> Self {
        let traffic = if exists {
            Self::Traffic
        } else {
            Self::NewTraffic
        };

        match action {
            Action::ApplyImport { .. } if exists => Self::Import,
            Action::ApplyImport { .. } | Action::CreateNamespace(_) => Self::NewImport,
            Action::ApplyImportStatus { .. } | Action::ApplyExportStatus { .. } => Self::Status,
            Action::ApplyDerived { .. } => traffic,
            Action::ApplySlice { content, .. } => match content.role {
                SliceRole::Failover { .. } if !content.endpoints.is_empty() => Self::Failover,
                SliceRole::Derived { .. }
                | SliceRole::Direct { .. }
                | SliceRole::Failover { .. } => traffic,
                SliceRole::Mcs { .. } => Self::Informational,
            },
            Action::ApplyProperty { .. } | Action::CreateExport { .. } => Self::Informational,
            Action::Delete { .. } => Self::Deletion,
        }
    }

    /// Whether the write may use only a part of the concurrent requests.
    pub(super) fn is_low(self) -> bool {
        self > Self::Traffic
    }
}
