//! `Service`.

use std::net::IpAddr;
use std::sync::Arc;

use federation_model::ServiceName;
use k8s_openapi::api::core::v1::Service;
use serde::{Deserialize, Serialize};

use crate::{
    Document, FieldPath, Finding, Kind, LocalObjects, ObjectKey, Resource, Stored, checks,
};

/// The kind, for crates without the types of Kubernetes.
pub const SERVICE: Resource = Resource::namespaced("", &["v1"], "Service", "Services");

/// A Service that the agent has written for an import.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DerivedService {
    /// The import, which is in the same namespace.
    pub import: ServiceName,
    /// The addresses that Kubernetes has assigned.
    pub cluster_ips: Vec<IpAddr>,
    /// Whether its EndpointSlices list the local pods while these are the preferred endpoints.
    pub is_direct: bool,
}

impl Kind for Service {
    const RESOURCE: Resource = SERVICE;

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let service: Self = document.parse_fast()?;
        document.service_id()?;

        let ports = service
            .spec
            .as_ref()
            .and_then(|spec| spec.ports.as_deref())
            .unwrap_or_default();

        for (index, port) in ports.iter().enumerate() {
            let path = FieldPath::of(&["spec", "ports"]).index(index);
            checks::port(
                path,
                Some(port.port),
                port.protocol.as_deref(),
                port.name.as_deref(),
            )?;
        }

        Ok(service)
    }
}

impl Stored for Service {
    fn store(self: Arc<Self>, key: &ObjectKey, objects: &mut LocalObjects) -> bool {
        key.service_id()
            .is_some_and(|id| objects.services.set(&id, Some(self)))
    }
}
