//! The writes of the controller.

use std::collections::BTreeMap;
use std::fmt;

use federation_model::{Namespace, ServiceId};

use super::content::{Condition, DerivedContent, ImportContent, ImportStatus, SliceContent};
use super::observed::ObjectName;

/// One write. Actions are independent: they may run in any order, and each may fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Creates or updates a ServiceImport.
    ApplyImport {
        /// Namespace and name.
        id: ServiceId,
        content: ImportContent,
    },
    /// Updates the status of a ServiceImport.
    ApplyImportStatus {
        /// Namespace and name.
        id: ServiceId,
        status: ImportStatus,
    },
    /// Creates or updates a derived Service.
    ApplyDerived {
        /// Namespace and name.
        name: ObjectName,
        /// The ServiceImport that owns it; `None` if the Service outlasts its import.
        owner: Option<Owner>,
        content: DerivedContent,
    },
    /// Creates or updates an EndpointSlice.
    ApplySlice {
        /// Namespace and name.
        name: ObjectName,
        owner: Owner,
        content: SliceContent,
    },
    /// Creates the ServiceExport of a labeled Service. It fails if the export exists.
    CreateExport {
        /// Namespace and name.
        id: ServiceId,
        /// The uid of the Service, which owns the export.
        service_uid: String,
        annotations: BTreeMap<String, String>,
    },
    /// Creates the namespace of an import. It fails if the namespace exists.
    CreateNamespace(Namespace),
    /// Updates the conditions of a ServiceExport.
    ApplyExportStatus {
        /// Namespace and name.
        id: ServiceId,
        /// All conditions that this controller sets.
        conditions: Vec<Condition>,
    },
    /// Creates or updates a ClusterProperty.
    ApplyProperty {
        name: String,
        /// `spec.value`.
        value: String,
    },
    /// Deletes a managed object, if its uid is still the observed one.
    Delete { object: Object, uid: String },
}

/// The object with whose deletion Kubernetes deletes another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    pub kind: OwnerKind,
    pub name: String,
    pub uid: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnerKind {
    /// A ServiceImport in the same namespace.
    Import,
    /// The ClusterRole of the agent, which an uninstallation deletes.
    Release,
}

impl Action {
    /// The ServiceImport that owns the object, if there is one.
    pub fn owner(&self) -> Option<Object> {
        let (Self::ApplyDerived {
            name,
            owner: Some(owner),
            ..
        }
        | Self::ApplySlice { name, owner, .. }) = self
        else {
            return None;
        };

        if owner.kind != OwnerKind::Import {
            return None;
        }

        let import = owner.name.parse().ok()?;
        Some(Object::Import(ServiceId {
            namespace: name.namespace.clone(),
            name: import,
        }))
    }

    /// The object that the action writes.
    pub fn object(&self) -> Object {
        match self {
            Self::ApplyImport { id, .. } | Self::ApplyImportStatus { id, .. } => {
                Object::Import(id.clone())
            }
            Self::ApplyDerived { name, .. } => Object::Derived(name.clone()),
            Self::ApplySlice { name, .. } => Object::Slice(name.clone()),
            Self::CreateExport { id, .. } | Self::ApplyExportStatus { id, .. } => {
                Object::Export(id.clone())
            }
            Self::CreateNamespace(name) => Object::Namespace(name.clone()),
            Self::ApplyProperty { name, .. } => Object::Property(name.clone()),
            Self::Delete { object, .. } => object.clone(),
        }
    }
}

/// An object that the controller writes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Object {
    /// A ServiceExport. Of a handwritten one, only the status is written.
    Export(ServiceId),
    /// A ServiceImport.
    Import(ServiceId),
    /// A derived Service.
    Derived(ObjectName),
    /// An EndpointSlice.
    Slice(ObjectName),
    /// A ClusterProperty.
    Property(String),
    /// A namespace. It is never changed or deleted.
    Namespace(Namespace),
}

impl fmt::Display for Object {
    /// `ServiceImport demo/echo`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Export(id) => write!(f, "ServiceExport {id}"),
            Self::Import(id) => write!(f, "ServiceImport {id}"),
            Self::Derived(name) => write!(f, "Service {}/{}", name.namespace, name.name),
            Self::Slice(name) => write!(f, "EndpointSlice {}/{}", name.namespace, name.name),
            Self::Property(name) => write!(f, "ClusterProperty {name}"),
            Self::Namespace(name) => write!(f, "Namespace {name}"),
        }
    }
}
