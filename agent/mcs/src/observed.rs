//! The objects in the API server, as last reported by the watches.

use std::collections::BTreeSet;
use std::sync::Arc;

use federation_model::{Namespace, ServiceId, SharedMap};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::content::{Condition, DerivedContent, ImportContent, ImportStatus, SliceContent};
use super::labeled::LabeledService;

/// The objects that this controller reads or writes. Unchanged objects are shared between
/// successive values, so that a copy is cheap.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ObservedObjects {
    /// Whether every kind that the API server serves has been listed. Until then a missing object
    /// may exist, and nothing is deleted.
    pub complete: bool,
    /// What the API server supports.
    pub capabilities: Capabilities,
    /// Namespaces that are not terminating.
    pub namespaces: BTreeSet<Namespace>,
    /// The Services of users to which a label of Isthmus applies.
    pub labeled: SharedMap<ServiceId, Arc<LabeledService>>,
    /// Whether labels start and end exports: the feature is on, and the labels can be read.
    pub exports_by_label: bool,
    /// The uid of the ClusterRole [`RELEASE_ROLE`](crate::names::RELEASE_ROLE), if it is known.
    pub release_uid: Option<String>,
    /// All ServiceExports, with their conditions of the types that this controller sets, sorted by
    /// type.
    pub exports: SharedMap<ServiceId, Arc<ObservedObject<Vec<ObservedCondition>>>>,
    /// All ServiceImports, including those of other controllers.
    pub imports: SharedMap<ServiceId, Arc<ObservedObject<ObservedImport>>>,
    /// Derived Services.
    pub derived: SharedMap<ObjectName, Arc<ObservedObject<DerivedContent>>>,
    /// EndpointSlices of this controller.
    pub slices: SharedMap<ObjectName, Arc<ObservedObject<SliceContent>>>,
    /// Values of the ClusterProperties, by name.
    pub properties: SharedMap<String, Arc<ObservedObject<String>>>,
}

/// Namespace and name of an object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectName {
    pub namespace: Namespace,
    pub name: String,
}

/// An existing object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedObject<T> {
    /// `metadata.uid`.
    pub uid: String,
    /// `metadata.resourceVersion`.
    pub resource_version: String,
    /// `metadata.generation`.
    pub generation: i64,
    /// Whether it has a deletion timestamp.
    pub deleting: bool,
    /// Whether it has our `managed-by` label. Unmanaged objects are never written or deleted, apart
    /// from the status of ServiceExports.
    pub managed: bool,
    /// The annotation `isthmus.dev/content`: the hash of the content that this controller applied
    /// last. It shows whether an additional label is from this controller or from another field
    /// manager.
    pub applied_hash: Option<String>,
    /// The uid in `ownerReferences`, if the only owner is a ServiceImport or a ClusterRole.
    pub owner_uid: Option<String>,
    /// The content; `None` if this controller would never write it.
    pub content: Option<T>,
}

/// The content of an existing ServiceImport. Spec and status are written separately.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedImport {
    /// The spec, with all labels and annotations except our own; `None` if this controller would
    /// never write it.
    pub spec: Option<ImportContent>,
    /// The status; `None` if it is missing or this controller would never write it.
    pub status: Option<ObservedImportStatus>,
}

/// The status of an existing ServiceImport.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedImportStatus {
    /// The fields that this controller writes.
    pub status: ImportStatus,
    /// `lastTransitionTime` of `Ready`, if valid.
    pub last_transition_time: Option<Time>,
    /// `observedGeneration` of `Ready`.
    pub observed_generation: Option<i64>,
}

/// A condition of an existing object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedCondition {
    /// The fields that this controller decides.
    pub condition: Condition,
    /// `lastTransitionTime`, if valid.
    pub last_transition_time: Option<Time>,
    /// `observedGeneration`.
    pub observed_generation: Option<i64>,
}

/// What the API server supports, discovered at the start and after changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Capabilities {
    /// The served version of ServiceExports.
    pub exports: Option<McsVersion>,
    /// The served version of ServiceImports.
    pub imports: Option<McsVersion>,
    /// Whether the schema has `ServiceImport.status.endpointSliceObjects`.
    pub import_slices_field: bool,
    /// Fields of `ServiceImport.spec` that the schema lacks. Applying such a field would fail.
    pub import_lacks: BTreeSet<ImportField>,
    /// Whether ClusterProperties are served.
    pub properties: bool,
}

/// Fields of `ServiceImport.spec` that older CRDs lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ImportField {
    /// `ipFamilies`.
    IpFamilies,
    /// `internalTrafficPolicy`.
    InternalTrafficPolicy,
    /// `trafficDistribution`.
    TrafficDistribution,
}

impl ImportField {
    /// All fields.
    pub const ALL: [Self; 3] = [
        Self::IpFamilies,
        Self::InternalTrafficPolicy,
        Self::TrafficDistribution,
    ];

    /// The field's name in the schema.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::IpFamilies => "ipFamilies",
            Self::InternalTrafficPolicy => "internalTrafficPolicy",
            Self::TrafficDistribution => "trafficDistribution",
        }
    }
}

/// Served versions of `multicluster.x-k8s.io`; their schemas are the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum McsVersion {
    /// `v1beta1`, preferred.
    V1Beta1,
    /// `v1alpha1`, used if no other is served.
    V1Alpha1,
}

impl McsVersion {
    /// `v1beta1` or `v1alpha1`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::V1Beta1 => "v1beta1",
            Self::V1Alpha1 => "v1alpha1",
        }
    }
}
